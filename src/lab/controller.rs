//! Injects faults into the lab and runs the actions of the user.
//! Where etcdctl has a command, that command is used.

mod network;
pub(super) mod setup;

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::actions::{
    DiagramKind, InjectedFault, LabAction, MISTYPED_ADDRESS, MemberSlot, NETWORK_DELAY, SHORT_KEY,
    SlotAssignment, UPGRADE_FROM, UPGRADE_TO,
};
use super::clients::consumer::Consumer;
use super::clients::fill_data::{self, MAINTENANCE_QUOTA, WAIT_TIMEOUT, put_many, retry};
use super::clients::load::{Load, LoadKind, permit};
use super::clients::reader::{self, ALL_PODS, ONE_POD};
use super::clients::write_probe::WriteProbes;
use super::diagrams::LabDiagrams;
use super::directories::snapshot_directory;
use super::error::ActionError::Impossible;
use super::error::{ActionError, ActionResult};
use super::scenario::{ProxyMode, ScenarioCluster};
use crate::etcd::Connection;
use crate::host::binaries::Binaries;
use crate::host::child::{self, ChildError, KillOnDrop, ProcessOutput};
use crate::host::data::directory::DataDir;
use crate::model::units::thousands;
use crate::model::{AlarmKind, Bytes, ClusterEvidence, Endpoint, MemberId, MemberStatus};
use crate::os::files;
use crate::sandbox::{CertValidity, Sandbox, SandboxError, SandboxOptions, free_ports, parse_endpoint};
use network::LabNetwork;
use setup::{LabSetup, MemberSetup, ProcessCondition};

/// etcd has this quota without `--quota-backend-bytes`.
const ETCD_QUOTA: Bytes = Bytes(2 << 30);
/// With a fuller quota, NOSPACE would return soon.
const MAX_SHARE_TO_DISARM: f64 = 0.9;
/// A lowered quota has this much room above the db size.
const LOWERED_ROOM: Bytes = Bytes(16 << 20);
const FIRST_WAL_FILE: &str = "0000000000000000-0000000000000000.wal";

/// Dropping it stops the whole lab.
#[derive(Debug)]
pub struct LabController {
    // Dropped in this order: clients first, the members last.
    pub(super) write_probes: Option<WriteProbes>,
    pub(super) consumer: Option<Consumer>,
    pub(super) diagrams: LabDiagrams,
    pub load: Load,
    operators: BTreeMap<&'static str, Load>,
    readers: BTreeMap<&'static str, KillOnDrop>,
    network: Option<LabNetwork>,
    pub cluster: Sandbox,
    pub(super) slots: SlotAssignment,
    /// Endpoints of the members, or of the proxies in front of them.
    pub(super) endpoints: Vec<Endpoint>,
    suspended: BTreeSet<usize>,
    quota: Bytes,
    /// The quota before [`LabAction::FillQuota`] lowered it.
    original_quota: Option<Bytes>,
    /// The newest view has the member list, also while no member responds.
    pub(super) view: watch::Sender<Option<Arc<ClusterEvidence>>>,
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
            Consumer::start(dialer.clone(), endpoint)
        });
        Ok(Self {
            write_probes,
            consumer,
            diagrams: LabDiagrams::new(&cluster, slots.clone()),
            load: Load::default(),
            operators: BTreeMap::new(),
            readers: BTreeMap::new(),
            network,
            cluster,
            slots,
            endpoints,
            suspended: BTreeSet::new(),
            quota: scenario.quota.unwrap_or(ETCD_QUOTA),
            original_quota: None,
            view: watch::Sender::default(),
        })
    }

    async fn member_status(&self, slot: MemberSlot) -> ActionResult<MemberStatus> {
        Ok(self.connect_to(slot).await?.status(WAIT_TIMEOUT).await?)
    }

    async fn connect_to(&self, slot: MemberSlot) -> ActionResult<Connection> {
        Ok(self.cluster.dialer().connect(&self.cluster.members()[self.slots.index(slot)].client).await?)
    }

    async fn member_id(&self, slot: MemberSlot) -> ActionResult<MemberId> {
        match self.observed_id(slot) {
            Some(id) => Ok(id),
            None => Ok(self.member_status(slot).await?.member_id),
        }
    }

    fn observed_id(&self, slot: MemberSlot) -> Option<MemberId> {
        self.slots.id(slot, self.view.borrow().as_ref()?)
    }

    /// Returns the indexes of the members that are in the member list, or that run.
    fn current_members(&self) -> Vec<usize> {
        let all = 0..self.cluster.members().len();
        all.filter(|i| self.cluster.is_running(*i) || self.observed_id(MemberSlot::At(*i)).is_some())
            .collect()
    }

    /// Returns the index for a member that was added and never started. It has only a peer URL, and no name.
    fn unstarted_index(&self) -> Option<usize> {
        let view = self.view.borrow().clone()?;
        let added = view.members.iter().find(|m| m.listed && m.name.raw().is_empty())?;
        let url = added.peer_urls.first()?.raw();
        let members = self.cluster.members();
        Some(members.iter().position(|member| member.peer_url == url).unwrap_or(members.len()))
    }

    pub(super) fn setup(&self) -> LabSetup {
        let indexes: BTreeSet<_> = self.current_members().into_iter().chain(self.unstarted_index()).collect();
        LabSetup {
            members: indexes.into_iter().map(|index| self.member_setup(index)).collect(),
            has_proxies: self.network.is_some(),
            load: self.load.kind,
            is_quota_lowered: self.original_quota.is_some(),
        }
    }

    fn member_setup(&self, index: usize) -> MemberSetup {
        let process = if !self.cluster.is_running(index) {
            if self.unstarted_index() == Some(index) {
                ProcessCondition::Unstarted
            } else {
                ProcessCondition::Stopped
            }
        } else if self.suspended.contains(&index) {
            ProcessCondition::Suspended
        } else {
            ProcessCondition::Running
        };
        MemberSetup {
            slot: MemberSlot::At(index),
            process,
            is_cut_off: self.network.as_ref().is_some_and(|network| network.is_isolated(index)),
            is_slow: self.network.as_ref().is_some_and(|network| network.is_slow(index)),
        }
    }

    /// Connects to the first member that responds.
    async fn connect(&self) -> ActionResult<Connection> {
        let mut reason = Impossible("no member runs");
        for member in self.cluster.members().iter().filter(|m| m.is_running()) {
            match self.cluster.dialer().connect(&member.client).await {
                Ok(connection) => return Ok(connection),
                Err(error) => reason = error.into(),
            }
        }
        Err(reason)
    }

    /// Runs etcdctl on the running members, except for the one with the name `excluded`.
    async fn run_etcdctl_without(&self, excluded: &str, args: &[&str]) -> ActionResult<String> {
        let members = self.cluster.members().iter().filter(|m| m.is_running() && m.name != excluded);
        self.run_etcdctl_at(&members.map(|m| &m.client).join(","), args).await
    }

    async fn run_etcdctl(&self, args: &[&str]) -> ActionResult<String> {
        self.run_etcdctl_without("", args).await
    }

    async fn run_etcdctl_at(&self, endpoints: &str, args: &[&str]) -> ActionResult<String> {
        let mut command = self.cluster.command(&self.cluster.binaries().etcdctl)?;
        command.arg(format!("--endpoints={endpoints}"));
        command.args(["--dial-timeout=2s", "--command-timeout=5s"]);
        if let Some(ca) = &self.cluster.access().tls.cacert {
            command.arg(format!("--cacert={}", ca.display()));
        }
        command.args(args);
        Ok(child::run(command).await?)
    }

    /// Returns the hex id of a member from `etcdctl member list`.
    async fn listed_id(&self, slot: MemberSlot) -> ActionResult<String> {
        let list = self.run_etcdctl(&["member", "list"]).await?;
        let name = self.slots.name(slot);
        // The columns are id, state, name, peer URLs, client URLs, learner.
        // A member that was never started has no name.
        let url = self.cluster.members().get(self.slots.index(slot)).map(|m| m.peer_url.as_str());
        let mut lines = list.lines().map(|line| line.split(", ").collect::<Vec<_>>());
        let line = lines.find(|fields| {
            fields.get(2) == Some(&name.as_str()) || fields.get(3).is_some_and(|urls| Some(*urls) == url)
        });
        Ok(line.ok_or(ActionError::NotListed(name))?[0].to_owned())
    }

    pub(super) async fn inject_fault(&mut self, fault: InjectedFault) -> ActionResult {
        match fault {
            InjectedFault::MakeLeader(slot) => self.make_leader(slot).await?,
            InjectedFault::Isolate(slot) => {
                self.network()?.isolate(self.slots.index(slot), self.member_id(slot).await?);
            }
            InjectedFault::Slow(slot, delay) => {
                self.network()?.slow(self.slots.index(slot), self.member_id(slot).await?, delay);
            }
            InjectedFault::Expire(slot) => {
                self.cluster.issue_cert(self.slots.index(slot), CertValidity::Expired)?;
                self.cluster.restart(self.slots.index(slot))?;
            }
            InjectedFault::FillWithHistory => drop(self.fill_quota().await?),
            InjectedFault::FillWithKeys => fill_data::fill_with_keys(&self.connect().await?).await?,
            InjectedFault::Write { size, per_second } => {
                self.load = Load::start(&self.cluster, LoadKind::Steady { size, per_second });
            }
            InjectedFault::HotLoop(hot) => {
                fill_data::fill_as_operator(&self.connect().await?, self.slots.operator(hot)).await?;
                for slot in [MemberSlot::A, MemberSlot::B, MemberSlot::C] {
                    let name = self.slots.operator(slot);
                    let load = Load::start(&self.cluster, LoadKind::Operator { name, is_hot: slot == hot });
                    self.operators.insert(name, load);
                }
            }
            InjectedFault::ReadLoop(heavy) => self.start_readers(heavy).await?,
            InjectedFault::Seed => fill_data::seed(&self.connect().await?, 100).await?,
            InjectedFault::AddMistypedLearner => self.add_mistyped_learner().await?,
            InjectedFault::ConsumerSleeps => {
                let consumer = self.consumer.as_ref().ok_or(Impossible("no client watches"))?;
                fill_data::seed(&self.connect().await?, 50).await?;
                // The client must have read this far, so that it misses enough events later, and not more.
                wait_until("the consumer has received all events so far", || {
                    consumer.view.borrow().next_revision > 50
                })
                .await?;
                consumer.awake.send_replace(false);
                fill_data::seed(&self.connect().await?, 300).await?;
            }
            InjectedFault::FillWithReports => fill_data::fill_with_reports(&self.connect().await?).await?,
            InjectedFault::DamageWal(slot) => {
                let (index, name) = (self.slots.index(slot), self.slots.name(slot));
                let wal = DataDir { path: self.cluster.directory().join(name) }.wal();
                wait_until("the WAL has a value", || damage_value(&wal).is_some()).await?;
                self.cluster.restart(index)?;
                wait_until("the member has exited", || !self.cluster.is_running(index)).await?;
            }
            InjectedFault::Run(action) => drop(Box::pin(self.run_action(action)).await?),
            InjectedFault::ShowDiagram(kind) => self.diagrams.show(kind),
        }
        Ok(())
    }

    async fn start_readers(&mut self, heavy: MemberSlot) -> ActionResult {
        fill_data::fill_with_pods(&self.connect().await?).await?;
        for slot in [MemberSlot::A, MemberSlot::B, MemberSlot::C] {
            let name = self.slots.reader(slot);
            let prefix = if slot == heavy { ALL_PODS } else { ONE_POD };
            self.readers.insert(name, reader::start(&self.cluster, name, prefix)?);
        }
        Ok(())
    }

    async fn add_mistyped_learner(&self) -> ActionResult {
        let urls = format!("--peer-urls=http://{MISTYPED_ADDRESS}:{}", free_ports(1)?[0]);
        let name = self.slots.name(MemberSlot::New);
        let deadline = Instant::now() + WAIT_TIMEOUT;
        // etcd refuses until all members have been connected for 5 s.
        // A call that timed out may have added the learner.
        while self.find_unstarted().await.is_none() {
            match self.run_etcdctl(&["member", "add", &name, "--learner", &urls]).await {
                Err(error) if Instant::now() > deadline => return Err(error),
                _ => sleep(Duration::from_millis(500)).await,
            }
        }
        Ok(())
    }

    fn network(&self) -> ActionResult<&LabNetwork> {
        self.network.as_ref().ok_or(Impossible("this lab's network has no proxies"))
    }

    async fn make_leader(&self, slot: MemberSlot) -> ActionResult {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let status = self.member_status(slot).await?;
            if status.leader == Some(status.member_id) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(ActionError::NotElected(self.slots.name(slot)));
            }
            // The call must go to the leader, which may change in between.
            let target = status.member_id.to_string();
            for member in self.cluster.members() {
                if self.run_etcdctl_at(&member.client.to_string(), &["move-leader", &target]).await.is_ok() {
                    break;
                }
            }
        }
    }

    /// Returns the result as text for the user.
    pub(super) async fn run_action(&mut self, action: LabAction) -> ActionResult<String> {
        match action {
            LabAction::Put => {
                self.run_etcdctl(&["put", "lab/hello", "world"]).await?;
                Ok("lab/hello was written".into())
            }
            LabAction::DeleteReports => {
                let deleted = self.run_etcdctl(&["del", "--prefix", "lab/reports/"]).await?;
                Ok(format!("{} reports were deleted", deleted.trim()))
            }
            LabAction::DisarmByHand => self.disarm_alarms().await,
            LabAction::RaiseQuota => self.set_quota(Bytes(64 << 20)).await,
            LabAction::Start(slot) => self.start_or_join(slot).await,
            LabAction::ShutDown(slot) => self.stop_member(slot).await,
            LabAction::Restart(slot) => {
                if self.cluster.is_running(self.slots.index(slot)) {
                    self.stop_member(slot).await?;
                }
                self.start_member(slot, "was restarted").await
            }
            LabAction::Elect(slot) => self.elect(slot).await,
            LabAction::RepairNetwork(slot) => Ok(self.repair_network(slot)),
            LabAction::Join(slot) => self.join_without_data(slot).await,
            LabAction::Kill(slot) => self.kill_member(slot),
            LabAction::Hang(slot) => self.suspend_member(slot),
            LabAction::Resume(slot) => self.resume_member(slot),
            LabAction::SlowNetwork(slot) => self.slow_down(slot).await,
            LabAction::SetLoad(kind) => Ok(self.set_load(kind)),
            LabAction::FillQuota => self.fill_quota().await,
            LabAction::FreeSpace => Box::pin(self.free_space()).await,
            LabAction::RepairAll => self.repair_all().await,
            LabAction::Show(kind) => Ok(self.replace_diagram(Some(kind)).await),
            LabAction::HideDiagram => Ok(self.replace_diagram(None).await),
            LabAction::Remove(slot) => {
                let id = self.listed_id(slot).await?;
                self.run_etcdctl(&["member", "remove", &id]).await?;
                Ok(format!("{} was removed", self.slots.name(slot)))
            }
            LabAction::AddVoter => self.add_member("voter", None).await,
            LabAction::AddLearner => self.add_member("learner", Some("--learner")).await,
            LabAction::StartNew => self.start_new_member().await,
            LabAction::Promote => self.promote().await,
            LabAction::WakeConsumer => self.wake_consumer().await,
            LabAction::DestroyAllDisks => {
                for index in 0..self.cluster.members().len() {
                    self.cluster.kill(index);
                    self.cluster.delete_data(index)?;
                }
                Ok("all members were stopped, and all data was deleted".into())
            }
            LabAction::DestroyDisk(slot) => self.destroy_disk(slot),
            LabAction::StartAll => self.start_all(),
            LabAction::UpgradeCheck => self.check_upgrade().await,
            LabAction::Upgrade(slot) => {
                let index = self.slots.index(slot);
                let binaries = Binaries::find(Some(UPGRADE_TO))?;
                let result = format!("was started with etcd {}", binaries.version);
                self.cluster.shut_down(index).await;
                self.cluster.restart_as(index, binaries)?;
                self.check_started(slot, &result).await
            }
            LabAction::StopOperator(slot) => self.stop_operator(slot),
            LabAction::StopReader(slot) => self.stop_reader(slot),
            LabAction::PutKey(key, value) => self.change_key(key, Some(value)).await,
            LabAction::PutThrough(slot, key, value) => self.put_through(slot, key, value).await,
            LabAction::CutOffAndPut(slot) => self.cut_off_and_put(slot).await,
            LabAction::DeleteKey(key) => self.change_key(key, None).await,
            LabAction::Shop(shop, request) => self.diagrams.send_as_shop(shop, request).await,
            LabAction::TracePut => self.diagrams.trace_put().await,
            LabAction::PutMany(count) => {
                put_many(&self.connect_to(MemberSlot::A).await?, count).await?;
                Ok(format!("{} puts were written", thousands(count as u64)))
            }
            LabAction::CutOff(slot) => {
                self.inject_fault(InjectedFault::Isolate(slot)).await?;
                Ok(format!("{} is cut off; clients still reach it", self.slots.name(slot)))
            }
            LabAction::StopLockHolder | LabAction::StartLockHolder => {
                let is_renewed = action == LabAction::StartLockHolder;
                self.diagrams.set_keep_alives(is_renewed);
                let sent = if is_renewed { "keep-alives again" } else { "no keep-alives" };
                Ok(format!("the worker sends {sent}"))
            }
            LabAction::Diagnose(slot) => self.diagnose_files(slot).await,
            LabAction::StartEmpty(slot) => self.start_empty(slot).await,
            LabAction::RecoverQuorum(slot) => self.recover_quorum(slot).await,
            LabAction::Renew(slot) => {
                self.cluster.issue_cert(self.slots.index(slot), CertValidity::TenYears)?;
                Ok(format!("{} has a new certificate, valid for ten years", self.slots.name(slot)))
            }
        }
    }

    fn running_index(&self, slot: MemberSlot) -> ActionResult<usize> {
        let index = self.slots.index(slot);
        if !self.cluster.is_running(index) {
            return Err(ActionError::NotRunning(self.slots.name(slot)));
        }
        Ok(index)
    }

    fn kill_member(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let index = self.running_index(slot)?;
        self.suspended.remove(&index);
        self.cluster.kill(index);
        Ok(format!("{} was killed", self.slots.name(slot)))
    }

    fn suspend_member(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let index = self.running_index(slot)?;
        self.cluster.suspend(index)?;
        self.suspended.insert(index);
        Ok(format!("the process of {} is suspended", self.slots.name(slot)))
    }

    fn resume_member(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let index = self.running_index(slot)?;
        self.cluster.resume(index)?;
        self.suspended.remove(&index);
        Ok(format!("the process of {} runs", self.slots.name(slot)))
    }

    async fn slow_down(&mut self, slot: MemberSlot) -> ActionResult<String> {
        self.inject_fault(InjectedFault::Slow(slot, NETWORK_DELAY)).await?;
        Ok(format!(
            "the network of {} has a delay of {} ms",
            self.slots.name(slot),
            NETWORK_DELAY.as_millis()
        ))
    }

    fn repair_network(&self, slot: MemberSlot) -> String {
        let name = self.slots.name(slot);
        if self.network.as_ref().is_some_and(|network| network.clear_faults(self.slots.index(slot))) {
            format!("the network of {name} works again")
        } else {
            format!("there was no fault in the network of {name}")
        }
    }

    fn set_load(&mut self, kind: LoadKind) -> String {
        self.load = Load::start(&self.cluster, kind);
        if kind == LoadKind::None { "the load has stopped" } else { "the new load runs" }.into()
    }

    pub(super) async fn replace_diagram(&mut self, kind: Option<DiagramKind>) -> String {
        self.diagrams.reset(&self.cluster, &self.current_members()).await;
        let Some(kind) = kind else { return "the diagram is hidden".into() };
        self.diagrams.show(kind);
        "the Internals screen has the diagram".into()
    }

    async fn fill_quota(&mut self) -> ActionResult<String> {
        let status = self.connect().await?.status(WAIT_TIMEOUT).await?;
        // A larger quota would take minutes, and could fill the disk of the user.
        if self.quota > MAINTENANCE_QUOTA {
            self.original_quota.get_or_insert(self.quota);
            self.set_quota(Bytes(status.db_size.unwrap_or_default().0 + LOWERED_ROOM.0)).await?;
        }
        let room = self.quota.saturating_sub(status.db_size_in_use.unwrap_or_default());
        match fill_data::fill_with_history(&self.connect().await?, room).await {
            // A small quota is full before the last large values.
            Err(ActionError::Etcd(error)) if error.is_no_space() => {}
            filled => filled?,
        }
        Ok(format!("the quota of {} is full", self.quota))
    }

    async fn free_space(&mut self) -> ActionResult<String> {
        let connection = self.connect().await?;
        let quota = self.original_quota.unwrap_or(self.quota);
        for index in self.current_members() {
            let member = self.connect_to(MemberSlot::At(index)).await?;
            // A compaction waits only for the member that gets the call.
            fill_data::remove_history(&member).await?;
            member.defragment(&permit(), WAIT_TIMEOUT).await?;
            let size = member.status(WAIT_TIMEOUT).await?.db_size.unwrap_or_default();
            if size.share_of(quota) > MAX_SHARE_TO_DISARM {
                return Err(Impossible("other keys still fill the quota: delete some, and try again"));
            }
        }
        retry(|| fill_data::disarm(&connection)).await?;
        self.restore_quota().await?;
        Ok(format!("the space is free, and the quota is {}", self.quota))
    }

    async fn restore_quota(&mut self) -> ActionResult {
        if let Some(quota) = self.original_quota {
            self.set_quota(quota).await?;
            self.original_quota = None;
        }
        Ok(())
    }

    async fn join_without_data(&mut self, slot: MemberSlot) -> ActionResult<String> {
        self.check_not_running(slot)?;
        let new = self.find_unstarted().await.ok_or(Impossible("no new member was added yet"))?;
        let index = self.slots.index(slot);
        if index == self.cluster.members().len() {
            self.cluster.add_member_slot()?;
        }
        self.cluster.delete_data(index)?;
        self.join(slot, &new).await
    }

    async fn repair_member(&mut self, member: &MemberSetup) -> ActionResult<String> {
        let slot = member.slot;
        self.repair_network(slot);
        let has_data = self.cluster.directory().join(self.slots.name(slot)).exists();
        match member.process {
            // The user may have sent SIGSTOP without the menu.
            ProcessCondition::Running | ProcessCondition::Suspended => self.resume_member(slot),
            ProcessCondition::Unstarted => self.join_without_data(slot).await,
            ProcessCondition::Stopped if has_data => self.start_member(slot, "was started").await,
            ProcessCondition::Stopped => {
                Err(Impossible("a member has lost its data: replace it, or restore a snapshot"))
            }
        }
    }

    async fn repair_all(&mut self) -> ActionResult<String> {
        let mut members = self.setup().members;
        // A member that joins needs the others.
        members.sort_by_key(|member| member.process == ProcessCondition::Unstarted);
        let mut errors = Vec::new();
        for member in &members {
            errors.extend(self.repair_member(member).await.err());
        }
        if let Some(error) = errors.into_iter().next() {
            return Err(error);
        }
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut is_full = false;
        for index in self.current_members() {
            self.cluster.wait_member_ready(&self.cluster.members()[index], deadline).await?;
            let status = self.member_status(MemberSlot::At(index)).await?;
            is_full |= status.alarms().any(|alarm| alarm.kind == AlarmKind::NoSpace);
        }
        if is_full {
            Box::pin(self.free_space()).await?;
        }
        self.restore_quota().await?;
        Ok("all faults are repaired".into())
    }

    async fn elect(&self, slot: MemberSlot) -> ActionResult<String> {
        self.run_etcdctl(&["move-leader", &self.listed_id(slot).await?]).await?;
        Ok(format!("{} was elected", self.slots.name(slot)))
    }

    async fn wake_consumer(&self) -> ActionResult<String> {
        let consumer = self.consumer.as_ref().ok_or(Impossible("no client watches"))?;
        let before = consumer.view.borrow().clone();
        consumer.awake.send_replace(true);
        if before.paused {
            wait_until("the consumer watches again", || {
                let now = consumer.view.borrow();
                now.next_revision > before.next_revision || now.cancelled_at.is_some()
            })
            .await?;
        }
        Ok("the consumer was resumed".into())
    }

    async fn put_through(&self, slot: MemberSlot, key: &str, value: &str) -> ActionResult<String> {
        let member = &self.cluster.members()[self.slots.index(slot)];
        self.run_etcdctl_at(&member.client.to_string(), &["put", key, value]).await?;
        Ok(format!("{key} is now {value}"))
    }

    async fn cut_off_and_put(&mut self, slot: MemberSlot) -> ActionResult<String> {
        // On a busy machine, the leader could step down while etcdctl starts.
        let connection = self.connect_to(slot).await?;
        Box::pin(self.run_action(LabAction::CutOff(slot))).await?;
        self.diagrams.set_setup(&self.cluster, &self.setup());
        let permit = permit();
        let put = connection.put_with_long_timeout(&permit, SHORT_KEY, "blue");
        // No other action can start meanwhile, so the client gives up before the election of the lesson.
        let outcome = match timeout(Duration::from_secs(2), put).await {
            Ok(Ok(())) => "got OK".into(),
            Ok(Err(error)) => format!("failed: {error}"),
            Err(_) => "got no answer in 2 s".into(),
        };
        Ok(format!("{} is cut off; the put of {SHORT_KEY}=blue {outcome}", self.slots.name(slot)))
    }

    /// Without a value, the key is deleted.
    async fn change_key(&self, key: &str, value: Option<&str>) -> ActionResult<String> {
        let connection = self.connect_to(MemberSlot::A).await?;
        if let Some(value) = value {
            connection.put_with_long_timeout(&permit(), key, value).await?;
            return Ok(format!("{key} is now {value}"));
        }
        retry(|| async { connection.delete(&permit(), key).await }).await?;
        Ok(format!("{key} was deleted"))
    }

    fn destroy_disk(&mut self, slot: MemberSlot) -> ActionResult<String> {
        self.cluster.kill(self.slots.index(slot));
        self.cluster.delete_data(self.slots.index(slot))?;
        Ok(format!("{} was killed, and its data was deleted", self.slots.name(slot)))
    }

    async fn start_empty(&mut self, slot: MemberSlot) -> ActionResult<String> {
        self.check_not_running(slot)?;
        let index = self.slots.index(slot);
        self.cluster.delete_data(index)?;
        self.cluster.restart(index)?;
        // The member asks its peers before it exits.
        let deadline = Instant::now() + Duration::from_secs(20);
        let _ = self.cluster.wait_member_ready(&self.cluster.members()[index], deadline).await;
        self.check_started(slot, "was started without data").await
    }

    async fn disarm_alarms(&self) -> ActionResult<String> {
        Ok(match self.run_etcdctl(&["alarm", "disarm"]).await?.lines().count() {
            0 => "no alarm was raised".into(),
            1 => "etcdctl disarmed 1 alarm".into(),
            alarms => format!("etcdctl disarmed {alarms} alarms"),
        })
    }

    fn stop_operator(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let name = self.slots.operator(slot);
        self.operators.remove(name).ok_or_else(|| ActionError::NotRunning(name.into()))?;
        Ok(format!("{name} was stopped"))
    }

    fn stop_reader(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let name = self.slots.reader(slot);
        self.readers.remove(name).ok_or_else(|| ActionError::NotRunning(name.into()))?;
        Ok(format!("{name} was stopped"))
    }

    async fn stop_member(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let index = self.running_index(slot)?;
        // A suspended process does not handle SIGTERM. A service manager sends SIGKILL after its timeout.
        if self.suspended.remove(&index) {
            self.cluster.kill(index);
        } else {
            self.cluster.shut_down(index).await;
        }
        Ok(format!("{} was stopped", self.slots.name(slot)))
    }

    fn check_not_running(&self, slot: MemberSlot) -> ActionResult {
        if self.cluster.is_running(self.slots.index(slot)) {
            return Err(ActionError::AlreadyRunning(self.slots.name(slot)));
        }
        Ok(())
    }

    async fn start_member(&mut self, slot: MemberSlot, result: &str) -> ActionResult<String> {
        self.suspended.remove(&self.slots.index(slot));
        self.cluster.restart(self.slots.index(slot))?;
        self.check_started(slot, result).await
    }

    /// Waits a moment. A process that exits at once was not started successfully.
    async fn check_started(&self, slot: MemberSlot, result: &str) -> ActionResult<String> {
        let (index, name) = (self.slots.index(slot), self.slots.name(slot));
        let deadline = Instant::now() + Duration::from_millis(500);
        while Instant::now() < deadline {
            if !self.cluster.is_running(index) {
                let reason = exit_reason(&self.cluster.log_end(index));
                return Err(ActionError::MemberExited { name, action: result.to_owned(), reason });
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(format!("{name} {result}"))
    }

    async fn set_quota(&mut self, quota: Bytes) -> ActionResult<String> {
        self.quota = quota;
        let mut skipped = Vec::new();
        for index in 0..self.cluster.members().len() {
            self.cluster.set_flag(index, "--quota-backend-bytes", &quota.0.to_string());
            if !self.cluster.is_running(index) || self.suspended.contains(&index) {
                skipped.push(self.cluster.members()[index].name.clone());
                continue;
            }
            self.cluster.shut_down(index).await;
            self.cluster.restart(index)?;
            // One at a time: wait until this member is back.
            let member = &self.cluster.members()[index];
            match self.cluster.wait_member_ready(member, Instant::now() + WAIT_TIMEOUT).await {
                Err(SandboxError::NotReady { member, reason, .. }) => {
                    return Err(ActionError::Unhealthy { member, reason });
                }
                ready => ready?,
            }
        }
        Ok(if skipped.is_empty() {
            format!("every member has a quota of {quota}")
        } else {
            let names = skipped.join(", ");
            format!("a quota of {quota}; {names} was not restarted: it did not respond before")
        })
    }

    /// Returns the index of the new member.
    fn reserve_new_member(&mut self) -> ActionResult<usize> {
        let index = self.slots.index(MemberSlot::New);
        if index == self.cluster.members().len() {
            self.cluster.add_member_slot()?;
        }
        Ok(index)
    }

    async fn find_unstarted(&self) -> Option<UnstartedMember> {
        for member in self.cluster.members().iter().filter(|m| m.is_running()) {
            let list =
                async { self.cluster.dialer().connect(&member.client).await?.members(WAIT_TIMEOUT).await };
            let list = list.await.unwrap_or_default();
            if let Some(new) = list.iter().find(|m| m.unstarted()) {
                let others = list.iter().filter(|m| m.id != new.id);
                let mut entries =
                    others.flat_map(|m| m.peer_urls.iter().map(|url| format!("{}={url}", m.id)));
                let peer_url = new.peer_urls.iter().join(",");
                return Some(UnstartedMember { peer_url, others: entries.join(",") });
            }
        }
        None
    }

    async fn join(&mut self, slot: MemberSlot, new: &UnstartedMember) -> ActionResult<String> {
        let UnstartedMember { peer_url: url, others } = new;
        // The user has typed the URL, and other hosts must not reach the lab.
        if url.strip_prefix("http://127.0.0.1:").is_none_or(|port| port.parse::<u16>().is_err()) {
            return Err(Impossible(
                "the peer URL must be http://127.0.0.1:PORT: remove the learner, and add it again",
            ));
        }
        let (index, name) = (self.slots.index(slot), self.slots.name(slot));
        self.cluster.set_peer_url(index, url);
        if let Some(network) = &mut self.network {
            let address = network.add_peer(index, url.trim_start_matches("http://"))?;
            self.cluster.set_flag(index, "--listen-peer-urls", &format!("http://{address}"));
        }
        self.cluster.join(index, &format!("{others},{name}={url}"))?;
        self.check_started(slot, "was started").await
    }

    /// A member without data joins as a new one if its peer URL was added again.
    async fn start_or_join(&mut self, slot: MemberSlot) -> ActionResult<String> {
        self.check_not_running(slot)?;
        let member = &self.cluster.members()[self.slots.index(slot)];
        if !self.cluster.directory().join(&member.name).exists()
            && let Some(new) = self.find_unstarted().await
            && new.peer_url == member.peer_url
        {
            return self.join(slot, &new).await;
        }
        self.start_member(slot, "was started").await
    }

    async fn promote(&self) -> ActionResult<String> {
        let learner = self.slots.name(MemberSlot::New);
        let id = self.listed_id(MemberSlot::New).await?;
        // A learner does not support this call, and etcdctl 3.4 does not try another endpoint.
        let promoted = self.run_etcdctl_without(&learner, &["member", "promote", &id]).await;
        promoted.map_err(ActionError::from_promotion)?;
        Ok(format!("{learner} is a voter now"))
    }

    async fn start_new_member(&mut self) -> ActionResult<String> {
        self.check_not_running(MemberSlot::New)?;
        let new = self.find_unstarted().await.ok_or(Impossible("no new member was added yet"))?;
        self.reserve_new_member()?;
        self.join(MemberSlot::New, &new).await
    }

    async fn add_member(&mut self, role: &str, flag: Option<&str>) -> ActionResult<String> {
        let index = self.reserve_new_member()?;
        let member = &self.cluster.members()[index];
        let urls = format!("--peer-urls={}", member.peer_url);
        let mut args = vec!["member", "add", &member.name, &urls];
        args.extend(flag);
        self.run_etcdctl(&args).await?;
        Ok(format!("{} was added as a {role}; it does not run yet", member.name))
    }

    fn start_all(&mut self) -> ActionResult<String> {
        let mut all = 0..self.cluster.members().len();
        if let Some(index) = all.clone().find(|index| self.cluster.is_running(*index)) {
            return Err(ActionError::AlreadyRunning(self.cluster.members()[index].name.clone()));
        }
        all.try_for_each(|index| self.cluster.restart(index))?;
        Ok("every member was started".into())
    }

    /// Prepares a command of etcdtop itself, as the user would run it in a second terminal.
    /// It reads neither the configuration nor the journal of the user, which belong to real clusters.
    fn etcdtop(&self) -> ActionResult<Command> {
        let program = self.cluster.launcher().ok_or(Impossible("the path of etcdtop is unknown"))?;
        let mut command = self.cluster.command(program)?;
        let directory = self.cluster.directory();
        command.env("ETCDTOP_LAB", directory);
        command.env("ETCDTOP_SNAPSHOT_DIR", snapshot_directory(directory));
        command.env("ETCDTOP_ENDPOINTS", self.endpoints.iter().join(","));
        Ok(command)
    }

    /// Runs a command that gives the member with this name new data.
    async fn replace_data(&self, mut command: Command, name: &str) -> ActionResult<String> {
        let directory = self.cluster.directory();
        command.args(["-o", "json", "--name", name, "--confirm", name]);
        command.arg("--data-dir").arg(directory.join(name));
        let etcdutl = self.cluster.binaries().etcdutl.as_ref();
        command.args(etcdutl.map(|path| format!("--etcdutl={}", path.display())));
        child::run(command).await.map_err(ActionError::Etcdtop)
    }

    async fn recover_quorum(&self, slot: MemberSlot) -> ActionResult<String> {
        let mut command = self.etcdtop()?;
        let name = self.slots.name(slot);
        command.args(["recover", "quorum"]);
        self.replace_data(command, &name).await?;
        Ok(format!("{name} has the data of a new cluster; it does not run yet"))
    }

    /// Returns the worst finding.
    async fn diagnose_files(&self, slot: MemberSlot) -> ActionResult<String> {
        let mut command = self.etcdtop()?;
        let name = self.slots.name(slot);
        let data = self.cluster.directory().join(&name);
        command.args(["diagnose", "-o", "json", "--data-dir"]).arg(&data);
        command.arg("--log").arg(data.with_extension("log"));
        let report = read_report(&child::output(command).await?)?;
        let line = report["findings"][0]["line"].as_str().unwrap_or("no findings");
        Ok(format!("diagnose on {name}: {line}"))
    }

    /// Returns the result and the worst finding.
    async fn check_upgrade(&self) -> ActionResult<String> {
        let mut command = self.etcdtop()?;
        command.args(["upgrade-check", "-o", "json"]);
        let output = child::output(command).await?;
        let report = read_report(&output)?;
        let checks = report["checks"].as_array().into_iter().flatten();
        let mut findings = checks.flat_map(|check| check["findings"].as_array().into_iter().flatten());
        let worst = findings.find(|finding| finding["severity"] == report["severity"]);
        Ok(match worst.and_then(|f| f["severity"].as_str().zip(f["line"].as_str())) {
            Some((severity, line)) => format!("upgrade-check, {severity}: {line}"),
            None if output.is_success => "upgrade-check found no problem".into(),
            None => return Err(Impossible("upgrade-check is incomplete: run it again")),
        })
    }
}

/// Changes one byte of the first value that [`InjectedFault::Seed`] wrote.
/// Returns `None` if the WAL does not have it yet.
fn damage_value(wal: &Path) -> Option<()> {
    let file = files::open_writable(&wal.join(FIRST_WAL_FILE)).ok()?;
    let mut start = vec![0; 64 << 10];
    file.read_exact_at(&mut start, 0).ok()?;
    let offset = start.windows(100).position(|bytes| bytes.iter().all(|byte| *byte == b'x'))?;
    file.write_all_at(b"y", offset as u64 + 50).ok()
}

async fn wait_until(what: &'static str, mut reached: impl FnMut() -> bool) -> ActionResult {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !reached() {
        if Instant::now() > deadline {
            return Err(ActionError::Timeout(what));
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// A member that was added and never started.
struct UnstartedMember {
    peer_url: String,
    /// The entries of all other members for `--initial-cluster`.
    others: String,
}

/// Returns the error of the fatal line at the start of `log_end`.
/// etcd 3.4 does not log JSON, and its last line is the reason.
fn exit_reason(log_end: &str) -> String {
    let first: Value = serde_json::from_str(log_end.lines().next().unwrap_or_default()).unwrap_or_default();
    let is_fatal = first["level"] == "fatal" || first["level"] == "panic";
    if is_fatal && let Some(reason) = first["error"].as_str().or(first["msg"].as_str()) {
        return reason.to_owned();
    }
    log_end.lines().last().unwrap_or_default().to_owned()
}

/// Ignores the exit code, which is not 0 for a report with a finding.
fn read_report(output: &ProcessOutput) -> Result<serde_json::Value, ChildError> {
    serde_json::from_str(&output.stdout).map_err(|_| ChildError::Failed { last_line: output.last_error() })
}
