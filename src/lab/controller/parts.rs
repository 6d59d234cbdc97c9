//! The parts of a running lab, and their start.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::watch;

use super::network::LabNetwork;
use crate::host::binaries::Binaries;
use crate::lab::actions::{MemberSlot, SlotAssignment, UPGRADE_FROM, UPGRADE_TO};
use crate::lab::clients::consumer::WatchClient;
use crate::lab::clients::load::Load;
use crate::lab::clients::write_probe::WriteProbes;
use crate::lab::diagrams::LabDiagrams;
use crate::lab::scenario::{ProxyMode, ScenarioCluster};
use crate::model::{Bytes, ClusterEvidence, Endpoint};
use crate::os::runner::KillOnDrop;
use crate::sandbox::{Sandbox, SandboxError, SandboxOptions, free_ports, parse_endpoint};

/// etcd has this quota without `--quota-backend-bytes`.
const ETCD_QUOTA: Bytes = Bytes(2 << 30);

/// Dropping it stops the whole lab.
#[derive(Debug)]
pub struct LabController {
    // Dropped in this order: clients first, the members last.
    pub(in crate::lab) write_probes: Option<WriteProbes>,
    pub(in crate::lab) consumer: Option<WatchClient>,
    pub(in crate::lab) diagrams: LabDiagrams,
    pub load: Load,
    pub(super) operators: BTreeMap<&'static str, Load>,
    pub(super) readers: BTreeMap<&'static str, KillOnDrop>,
    /// The strace of each member with a slow disk, by the index of the member.
    pub(super) fsync_tracers: BTreeMap<usize, KillOnDrop>,
    pub(super) network: Option<LabNetwork>,
    pub cluster: Sandbox,
    pub(in crate::lab) slots: SlotAssignment,
    /// Endpoints of the members, or of the proxies in front of them.
    pub(in crate::lab) endpoints: Vec<Endpoint>,
    /// The processes that have got SIGSTOP. A new process of the same member does not hang.
    pub(super) hung_pids: BTreeSet<u32>,
    pub(super) quota: Bytes,
    /// The quota before "fill the quota" lowered it.
    pub(super) original_quota: Option<Bytes>,
    /// The newest view has the member list, also while no member responds.
    pub(in crate::lab) view: watch::Sender<Option<Arc<ClusterEvidence>>>,
}

impl LabController {
    /// Starts the members, and waits until they have a leader.
    pub async fn start(
        scenario: &ScenarioCluster,
        version: Option<String>,
        launcher: Option<PathBuf>,
        slots: SlotAssignment,
    ) -> Result<Self, SandboxError> {
        let mut options = SandboxOptions {
            members: scenario.members,
            version,
            quota: scenario.quota,
            launcher,
            has_member_certs: scenario.tls,
            extra_args: scenario.flags.iter().map(ToString::to_string).collect(),
            ..SandboxOptions::default()
        };
        if scenario.is_upgraded {
            // A missing version must be reported before the user starts.
            Binaries::find(Some(UPGRADE_TO))?;
            options.version = Some(UPGRADE_FROM.into());
        }
        let mut binaries = if scenario.needs_etcdctl {
            Binaries::find_with_etcdctl(options.version.as_deref())?
        } else {
            Binaries::find(options.version.as_deref())?
        };
        if scenario.is_restored && binaries.etcdutl.is_none() {
            // 3.4 has no etcdutl.
            binaries.etcdutl = Binaries::find(Some("3.5"))?.etcdutl;
        }
        options.binaries = Some(binaries);
        let mut network = None;
        if scenario.proxies != ProxyMode::Direct {
            let proxies = LabNetwork::start(scenario.members, scenario.proxies)
                .map_err(SandboxError::host("cannot start the proxies"))?;
            let ports = free_ports(scenario.members).map_err(SandboxError::host("cannot find free ports"))?;
            // The proxies must have a target before the members look for each other.
            for (i, port) in ports.iter().enumerate() {
                proxies.peers[i].set_target(&format!("127.0.0.1:{port}"));
            }
            options.peers = ports.into_iter().zip(proxies.peers.iter().map(|p| p.address.clone())).collect();
            options.advertised = proxies.clients.iter().map(|p| format!("http://{}", p.address)).collect();
            network = Some(proxies);
        }
        let cluster = Sandbox::start(&options).await?;
        let mut endpoints = cluster.endpoints();
        if let Some(network) = &network {
            for (i, proxy) in network.clients.iter().enumerate() {
                proxy.set_target(endpoints[i].raw().trim_start_matches("http://"));
                endpoints[i] = parse_endpoint(&format!("http://{}", proxy.address))?;
            }
        }
        let dialer = cluster.dialer().clone();
        let names = cluster.members().iter().map(|m| m.name.clone());
        let write_probes =
            scenario.write_probes.then(|| WriteProbes::start(&dialer, names.zip(endpoints.clone())));
        let consumer = scenario.consumer.then(|| {
            let endpoint = cluster.members()[slots.index(MemberSlot::B)].client.clone();
            WatchClient::start(dialer.clone(), endpoint)
        });
        Ok(Self {
            write_probes,
            consumer,
            diagrams: LabDiagrams::new(&cluster, slots.clone()),
            load: Load::default(),
            operators: BTreeMap::new(),
            readers: BTreeMap::new(),
            fsync_tracers: BTreeMap::new(),
            network,
            cluster,
            slots,
            endpoints,
            hung_pids: BTreeSet::new(),
            quota: scenario.quota.unwrap_or(ETCD_QUOTA),
            original_quota: None,
            view: watch::Sender::default(),
        })
    }
}
