//! Adds to each view what only this host knows: the evidence about its own etcd, and how the cluster has
//! changed since earlier runs.

mod peer_links;
pub(super) mod peer_ports;

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use itertools::Itertools;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::endpoint::peer_port::PeerPort;
use super::host::reading::HostDemand;
use super::memory::{
    Comparison, MemoryFile, PollRound, PolledRecord, RememberedInstallation, remembered_installation,
};
use super::peer_check::{PeerCheckOptions, compare_polled_members};
use crate::advice::installation::layout::is_name_of_talos;
use crate::advice::programs::OPTIONAL_PROGRAMS;
use crate::config::{Settings, state_directory};
use crate::etcd::Dialer;
use crate::etcd::probe::{probe_addresses, probe_peer_port};
use crate::host::{
    DataReader, HostFiles, SeenProcess, has_changed_files, inspect_host, is_own_address, may_be_tunnel,
    may_have_containers, pod_setups, report_log, search_units, stored_setups,
};
use crate::kubectl::read_evidence;
use crate::model::cluster::change::ClusterChange;
use crate::model::host::liveness::LivenessProbe;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::peer_link::PeerLink;
use crate::model::host::peer_probe::{PeerProbe, PortState};
use crate::model::host::pods::{KubeContext, PodReport};
use crate::model::host::repair::RepairEvidence;
use crate::model::installation::InstallationKind;
use crate::model::metrics::totals::ClusterTotals;
use crate::model::{
    ClusterEvidence, ClusterView, Endpoint, MemberId, MemberState, MemberView, UntrustedText,
};
use crate::os::activity::unless_stalled;
use crate::os::blocking::BlockingState;
use crate::os::{IS_LINUX, mounts, programs, stored};
use peer_links::LinkReader;
use peer_ports::{needs_probes, probe_peers};

/// A disk that does nothing for this time hangs.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
const MEMORY_TIMEOUT: Duration = Duration::from_secs(2);
const MANIFEST_TIMEOUT: Duration = Duration::from_secs(2);
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(10);
const TOTALS_INTERVAL: Duration = Duration::from_secs(300);
const MEMORY_INTERVAL: Duration = Duration::from_secs(30);
/// A new leader learns within this time which entries are committed.
const CONFIRM_DELAY: Duration = Duration::from_secs(1);
/// An open dashboard inspects this host at these intervals, and also when the state of a member changes.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(5);
const POD_INTERVAL: Duration = Duration::from_secs(15);
const HEALTHY_INTERVAL: Duration = Duration::from_secs(300);
/// Between two inspections, it checks only the times of the files that define the member.
const FILE_INTERVAL: Duration = Duration::from_secs(20);

/// The last etcd that ran as a plain process. The path is relative to the state directory of etcdtop.
const PROCESS_FILE: &str = "process.json";

type Views = watch::Receiver<Arc<ClusterEvidence>>;

/// The default is for a cluster that has nothing to do with the settings, such as that of a lab.
#[derive(Clone, Debug, Default)]
pub struct LocalOptions {
    /// The user has not selected the cluster, so the endpoint is that of this host.
    is_found_here: bool,
    /// The member at that endpoint has these peer URLs.
    pub(super) peer_urls: Vec<UntrustedText>,
    pub(super) peer_port: Option<Arc<PeerPort>>,
    chosen_kind: Option<InstallationKind>,
    remembered_kind: Option<RememberedInstallation>,
    memory: Option<MemoryFile>,
    pub(super) peer_check: Box<PeerCheckOptions>,
    /// Names are shortened last, because the settings of this host can add some.
    pub(super) has_short_names: bool,
}

impl LocalOptions {
    pub(super) fn new(settings: &Settings) -> Self {
        let is_found_here = settings.is_for_this_host();
        let peer_check = Box::new(PeerCheckOptions::new(settings));
        let mut peer_urls = Vec::new();
        let mut peer_port = None;
        if is_found_here && let [endpoint] = settings.endpoints.value.as_slice() {
            let host = HostFiles::this();
            let setup =
                stored_setups(&host).find(|s| s.client_url().is_some_and(|url| url.same_address(endpoint)));
            peer_urls.extend(setup.iter().flat_map(|setup| setup.peer_urls().map(Into::into)));
            let credentials = setup.and_then(|setup| setup.peer_credentials());
            peer_port =
                peer_urls.first().map(|url| Arc::new(peer_check.own_peer_port(url, credentials.as_ref())));
        }
        Self {
            is_found_here,
            peer_urls,
            peer_port,
            chosen_kind: settings.chosen_installation(),
            remembered_kind: remembered_installation(settings),
            memory: MemoryFile::new(settings),
            peer_check,
            has_short_names: settings.has_short_names(),
        }
    }

    fn inspect(&self, evidence: &ClusterEvidence, reader: &mut DataReader) -> Option<LocalEtcd> {
        let host = HostFiles::this();
        let file = state_directory().map(|directory| directory.join(PROCESS_FILE));
        let before = file.as_deref().and_then(|file| stored::read(file).ok()?);
        let memory = |is_first| self.peer_check.memory(is_first);
        let etcd = inspect_host(&host, evidence, self.is_found_here, before.as_ref(), reader, memory)?;
        let lacks_own_address = etcd.client_url.as_ref().is_some_and(|url| !is_own_address(url.host()));
        if etcd.is_found_by_endpoint && lacks_own_address && self.remembers_other_cluster(&etcd) {
            return None;
        }
        let seen = SeenProcess::find(&host, &etcd).filter(|seen| Some(seen) != before.as_ref());
        if let Some((file, seen)) = file.zip(seen) {
            stored::write_or_log(&file, &seen);
        }
        Some(etcd)
    }

    /// A tunnel that has closed leaves no other trace.
    fn remembers_other_cluster(&self, etcd: &LocalEtcd) -> bool {
        let Some(record) = self.memory.clone().and_then(|file| file.current().ok()?.record()) else {
            return false;
        };
        match etcd.repair.as_ref().and_then(|evidence| evidence.own.cluster_id) {
            Some(id) => id != record.cluster_id,
            None => record.members.iter().all(|(_, name)| *name != etcd.name),
        }
    }

    /// `--installation` holds for one run, because the user may only try it.
    fn kind_to_remember(&self, evidence: &ClusterEvidence) -> InstallationKind {
        match (self.chosen_kind, self.remembered_kind) {
            (None, _) => evidence.installation().kind,
            (Some(_), Some(known)) if known.applies_to(evidence) => known.kind,
            (Some(_), _) => InstallationKind::Unknown,
        }
    }

    /// The choice of the user comes first, then what this run has found, then earlier runs, and last the
    /// names of the members.
    fn kind_of(&self, view: &ClusterView, found: InstallationKind) -> InstallationKind {
        if let Some(chosen) = self.chosen_kind {
            return chosen;
        }
        if found != InstallationKind::Unknown {
            return found;
        }
        if let Some(known) = self.remembered_kind
            && known.applies_to(view)
        {
            return known.kind;
        }
        let names = view.members.iter().map(|m| m.name.raw()).filter(|name| !name.is_empty()).collect_vec();
        if !names.is_empty() && names.into_iter().all(is_name_of_talos) {
            return InstallationKind::Talos;
        }
        InstallationKind::default()
    }
}

/// Returns the probe of the static pod on this host, if that has the peer URL of a member.
fn find_liveness_probe(view: &ClusterView) -> Option<LivenessProbe> {
    let member_urls = view.members.iter().flat_map(|m| &m.peer_urls).map(UntrustedText::raw).collect_vec();
    let host = HostFiles::this();
    let setups = pod_setups(&host).filter(|setup| setup.peer_urls().any(|url| member_urls.contains(&url)));
    setups.filter_map(|setup| setup.pod).map(|pod| pod.liveness_probe()).next()
}

fn find_missing_programs() -> Vec<&'static str> {
    // The image of etcdtop has no shell, so the user runs the steps somewhere else.
    if !programs::is_in_path("sh") {
        return Vec::new();
    }
    OPTIONAL_PROGRAMS.into_iter().filter(|name| !programs::is_in_path(name)).collect()
}

#[derive(Debug, Default)]
struct LocalEvidence {
    pod_reports: Vec<PodReport>,
    etcd: Option<Arc<LocalEtcd>>,
    liveness_probe: Option<LivenessProbe>,
    has_stalled: bool,
    lacks_etcd: bool,
    missing_programs: Vec<&'static str>,
    change: Option<Arc<ClusterChange>>,
    totals: Option<Arc<ClusterTotals>>,
    closed_peer_urls: Vec<MemberId>,
    peer_probes: Vec<PeerProbe>,
    peer_links: Vec<PeerLink>,
    separate_new_members: Vec<MemberId>,
    members_at_own_address: Vec<MemberId>,
    peer_urls: Vec<Vec<UntrustedText>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct LocalPoller {
    options: Arc<LocalOptions>,
    dialer: Option<Arc<Dialer>>,
    evidence: Arc<Mutex<LocalEvidence>>,
    data_reader: BlockingState<DataReader>,
    link_reader: LinkReader,
    memory_access: BlockingState<()>,
    file_access: BlockingState<()>,
    tunnel_search: BlockingState<()>,
}

impl LocalPoller {
    pub(super) fn new(options: LocalOptions, dialer: Dialer) -> Self {
        Self { options: Arc::new(options), dialer: Some(Arc::new(dialer)), ..Self::default() }
    }

    fn evidence(&self) -> MutexGuard<'_, LocalEvidence> {
        self.evidence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn has_stalled(&self) -> bool {
        self.evidence().has_stalled
    }

    pub(super) fn closed_peer_urls(&self) -> Vec<MemberId> {
        self.evidence().closed_peer_urls.clone()
    }

    pub(super) fn separate_new_members(&self) -> Vec<MemberId> {
        self.evidence().separate_new_members.clone()
    }

    pub(super) fn attach(&self, evidence: &mut ClusterEvidence) {
        let mut own = self.evidence();
        // The reply can come through a new tunnel, so the next inspection must find the member again.
        if own.etcd.take_if(|etcd| etcd.is_found_by_endpoint && !evidence.is_unidentified()).is_some() {
            own.peer_links.clear();
            own.peer_probes.clear();
        }
        evidence.connection.installation = self.options.kind_of(evidence, evidence.connection.installation);
        evidence.local_etcd.clone_from(&own.etcd);
        if let Some(etcd) = &own.etcd {
            name_rows(evidence, etcd);
            name_new_member(evidence, etcd);
        }
        if self.options.has_short_names {
            evidence.shorten_names();
        }
        evidence.liveness_probe = own.liveness_probe;
        evidence.pod_reports.clone_from(&own.pod_reports);
        evidence.change.clone_from(&own.change);
        evidence.stored_totals.clone_from(&own.totals);
        evidence.peer_probes.clone_from(&own.peer_probes);
        evidence.peer_links.clone_from(&own.peer_links);
        evidence.hung_mounts = mounts::hung_mounts().iter().map(|hung| hung.to_string().into()).collect();
        evidence.lacks_local_etcd = own.lacks_etcd && evidence.hung_mounts.is_empty();
        evidence.missing_programs.clone_from(&own.missing_programs);
        evidence.members_at_own_address.clone_from(&own.members_at_own_address);
    }

    /// After `member update`, a member is healthy until its old connections break.
    /// If no peer URL is open, this host is probably not in the network of the peers.
    pub(super) async fn probe_peer_urls(&self, evidence: &ClusterEvidence) {
        let members = members_to_probe(evidence).filter(|m| m.listed && m.state.is_healthy());
        let probes = join_all(members.map(async |m| (m.id, probe_peer_port(&m.peer_urls).await))).await;
        let (open, closed): (Vec<_>, Vec<_>) =
            probes.into_iter().partition(|(_, state)| *state == PortState::Open);
        let closed = closed.into_iter().filter_map(|(id, _)| id);
        self.evidence().closed_peer_urls = if open.is_empty() { Vec::new() } else { closed.collect() };
    }

    /// Returns whether an etcd of this cluster answers at the peer URL of a member.
    pub(super) async fn answers_peers(&self, evidence: &ClusterEvidence, m: &MemberView) -> bool {
        let credentials = evidence.local_etcd.as_ref().and_then(|etcd| etcd.peering.credentials.as_ref());
        let reply = self.options.peer_check.ask_peer_urls(&m.peer_urls, credentials).await;
        reply.is_some_and(|(cluster, members)| {
            Some(cluster) == evidence.cluster_id && members.len() == evidence.member_count()
        })
    }

    /// A new member with its old data or its old flags never joins, and has no client URL in the member list.
    async fn find_separate_new_members(&self, evidence: &ClusterEvidence) {
        let credentials = evidence.local_etcd.as_ref().and_then(|etcd| etcd.peering.credentials.as_ref());
        let new = members_to_probe(evidence).filter(|m| m.state == MemberState::Unstarted);
        let separate = join_all(new.map(async |m| {
            let (cluster, members) = self.options.peer_check.ask_peer_urls(&m.peer_urls, credentials).await?;
            if Some(cluster) != evidence.cluster_id || members.len() == 1 { m.id } else { None }
        }))
        .await;
        self.evidence().separate_new_members = separate.into_iter().flatten().collect();
    }

    pub(super) async fn follow_new_members(self, views: Views) {
        loop {
            let view = Arc::clone(&views.borrow());
            self.find_separate_new_members(&view).await;
            sleep(PROBLEM_INTERVAL).await;
        }
    }

    /// A member with TLS logs a warning for each probe.
    /// So they are repeated only after a change, and while a peer URL is closed.
    pub(super) async fn follow_peer_urls(self, views: Views, demand: HostDemand) {
        let mut is_due = demand == HostDemand::MemberPlan;
        loop {
            let view = Arc::clone(&views.borrow());
            let urls: Vec<_> =
                view.members.iter().filter(|m| m.is_voter()).map(|m| m.peer_urls.clone()).collect();
            let before = std::mem::replace(&mut self.evidence().peer_urls, urls.clone());
            let has_changed = !before.is_empty() && before != urls;
            let has_closed_url = !self.evidence().closed_peer_urls.is_empty();
            if is_due || has_changed || has_closed_url {
                self.probe_peer_urls(&view).await;
            }
            is_due = false;
            sleep(PROBLEM_INTERVAL).await;
        }
    }

    pub(super) async fn inspect(&self, evidence: Arc<ClusterEvidence>) {
        self.prepare_inspection(&evidence).await;
        self.finish_inspection(evidence).await;
    }

    /// Does the part of [`Self::inspect`] that needs no other reading of this host.
    pub(super) async fn prepare_inspection(&self, evidence: &Arc<ClusterEvidence>) {
        if let Some(missing) = self.file_access.run(MANIFEST_TIMEOUT, |()| find_missing_programs()).await {
            self.evidence().missing_programs = missing;
        }
        if evidence.connection.pods.is_some() {
            return;
        }
        self.read_liveness_probe(evidence).await;
        if self.may_have_member(evidence) {
            self.file_access.run(MANIFEST_TIMEOUT, |()| search_units(&HostFiles::this())).await;
        }
    }

    pub(super) async fn finish_inspection(&self, evidence: Arc<ClusterEvidence>) {
        // The etcd of this host is not the cluster of the kubeconfig, even if it has one of its URLs.
        if let Some(pods) = &evidence.connection.pods {
            let reports = report_pods(&pods.context, &evidence).await;
            self.evidence().pod_reports = reports;
            return;
        }
        let probes = if self.may_have_member(&evidence) {
            self.inspect_member(&evidence).await
        } else {
            probe_peers(&evidence, None).await
        };
        self.evidence().peer_probes = probes;
        self.link_reader.forget_addresses();
        self.read_links(&evidence).await;
    }

    /// Reads only the manifest, so a plan can wait for it also during an incident.
    pub(super) async fn read_liveness_probe(&self, evidence: &Arc<ClusterEvidence>) {
        let view = Arc::clone(evidence);
        let read = self.file_access.run(MANIFEST_TIMEOUT, move |()| find_liveness_probe(&view));
        if let Some(probe) = read.await {
            self.evidence().liveness_probe = probe;
        }
    }

    /// Returns whether a member of the polled cluster can be on this host.
    fn may_have_member(&self, evidence: &ClusterEvidence) -> bool {
        let has_network_peers = evidence.members.iter().flat_map(|m| &m.peer_urls).any(is_remote);
        if self.options.is_found_here || has_network_peers || evidence.is_unidentified() {
            return true;
        }
        // Any endpoint on this host can be the published port of a container.
        evidence.members.iter().filter_map(|m| m.endpoint.as_ref()).any(is_here)
            && may_have_containers(&HostFiles::this())
    }

    /// Stores the evidence about the member of this host, and returns the probes of the peer ports.
    async fn inspect_member(&self, evidence: &Arc<ClusterEvidence>) -> Vec<PeerProbe> {
        let own = evidence.members.iter().filter(|m| m.peer_urls.iter().any(has_own_address));
        self.evidence().members_at_own_address = own.filter_map(|m| m.id).collect();
        let Some(mut etcd) = self.read_host(evidence).await else {
            self.evidence().etcd = None;
            return probe_peers(evidence, None).await;
        };
        etcd.installation.kind = self.options.kind_of(evidence, etcd.installation.kind);
        etcd.settings.peer_addresses = resolve_peer_url(evidence, &etcd).await;
        let mut repair = etcd.repair.take();
        let (probes, ()) = tokio::join!(
            probe_peers(evidence, Some(&etcd)),
            self.check_peers(evidence, &etcd, repair.as_mut())
        );
        etcd.repair = repair;
        self.evidence().etcd = Some(Arc::new(etcd));
        probes
    }

    /// Returns `None` if this host has no member, or if the reading has not ended.
    async fn read_host(&self, evidence: &Arc<ClusterEvidence>) -> Option<LocalEtcd> {
        let inspected = Arc::clone(evidence);
        let options = Arc::clone(&self.options);
        let inspect = self.data_reader.run(Duration::MAX, move |reader| options.inspect(&inspected, reader));
        let outcome = unless_stalled(STALL_TIMEOUT, Box::pin(inspect)).await;
        self.evidence().has_stalled = outcome.is_none();
        let finished = outcome.flatten();
        self.evidence().lacks_etcd = self.options.is_found_here && IS_LINUX && matches!(finished, Some(None));
        finished.flatten()
    }

    /// Adds the state of the other members to the evidence for a repair.
    async fn check_peers(
        &self,
        evidence: &ClusterEvidence,
        etcd: &LocalEtcd,
        repair: Option<&mut RepairEvidence>,
    ) {
        let Some(repair) = repair else { return };
        repair.own.setup.installation.kind = etcd.installation.kind;
        repair.merge_view(evidence, etcd);
        self.options.peer_check.ask_peers(repair, etcd.peering.credentials.as_ref()).await;
        if evidence.has_only_stopped_member(etcd) {
            self.options.peer_check.ask_for_health(repair).await;
        }
        if !repair.own.has_quorum
            && let Some(dialer) = &self.dialer
        {
            compare_polled_members(repair, evidence, dialer).await;
        }
    }

    /// Uses the process that [`Self::inspect`] has found.
    pub(super) async fn read_links(&self, view: &ClusterView) {
        let etcd = self.evidence().etcd.clone();
        let links = match etcd {
            Some(etcd) => self.link_reader.read(view, &etcd).await,
            None => None,
        };
        self.evidence().peer_links = links.unwrap_or_default();
    }

    pub(super) async fn follow_etcd(self, mut views: Views) {
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let before = health_checks(&view);
            let has_failing_pod = view.members.iter().any(|m| m.failing_pod().is_some());
            self.inspect(view).await;
            let has_problem = self.evidence().etcd.is_some() && before.contains(&false);
            let has_probes = !self.evidence().peer_probes.is_empty();
            let interval = if has_problem || has_probes {
                PROBLEM_INTERVAL
            } else if has_failing_pod {
                POD_INTERVAL
            } else {
                HEALTHY_INTERVAL
            };
            let changed = views.wait_for(|view| health_checks(view) != before);
            let is_closed = tokio::select! {
                view = timeout(interval, changed) => view.is_ok_and(|view| view.is_err()),
                () = self.wait_for_changed_file() => false,
            };
            if is_closed {
                return;
            }
        }
    }

    async fn wait_for_changed_file(&self) {
        loop {
            sleep(FILE_INTERVAL).await;
            let Some(etcd) = self.evidence().etcd.clone() else { continue };
            let check =
                self.file_access.run(FILE_INTERVAL, move |()| has_changed_files(&etcd.settings.files));
            if check.await == Some(true) {
                return;
            }
        }
    }

    /// While the member of this host is down, its former peers can lead to a cluster without it.
    /// That is not the cluster of this host.
    fn record_of(&self, evidence: &ClusterEvidence) -> Option<PolledRecord> {
        let own_urls = &self.options.peer_urls;
        let own = evidence.members.iter().find(|m| m.peer_urls.iter().any(|url| own_urls.contains(url)));
        let is_down = evidence.members.iter().any(|m| !m.listed && !m.state.is_healthy());
        if !own_urls.is_empty() && own.is_none() && is_down {
            return None;
        }
        let mut polled = PolledRecord::from_view(evidence, self.options.kind_to_remember(evidence))?;
        polled.is_own_member_down = own.is_some_and(|m| !m.state.is_healthy());
        Some(polled)
    }

    /// Returns `None` if the memory cannot be read now. That neither raises nor ends an alarm.
    async fn compare(&self, polled: PolledRecord, round: PollRound) -> Option<Comparison> {
        let file = self.options.memory.clone()?;
        self.memory_access.run(MEMORY_TIMEOUT, move |()| file.current()?.compare(&polled, round)).await?.ok()
    }

    /// A search that does not end must not hide a loss of data, so its result is `false`.
    async fn may_be_tunnel(&self, evidence: Arc<ClusterEvidence>) -> bool {
        let Some(file) = self.options.memory.clone() else { return false };
        let search =
            self.tunnel_search.run(TUNNEL_TIMEOUT, move |()| may_be_tunnel(&file.typed_endpoints, &evidence));
        search.await == Some(true)
    }

    /// Compares the newest view with the memory. Before it reports a change, it waits for one more poll.
    pub(super) async fn check_memory(&self, mut views: Views) -> Option<()> {
        let polled = self.record_of(&views.borrow())?;
        let mut comparison = self.compare(polled, PollRound::First).await?;
        if comparison == Comparison::Unconfirmed {
            let since = jiff::Timestamp::now();
            sleep(CONFIRM_DELAY).await;
            let next = views.wait_for(|view| view.responding().all(|m| m.status_requested_at > Some(since)));
            let view = Arc::clone(&*timeout(MEMORY_INTERVAL, next).await.ok()?.ok()?);
            let mut polled = self.record_of(&view)?;
            polled.may_be_tunnel = self.may_be_tunnel(view).await;
            comparison = self.compare(polled, PollRound::Second).await?;
        }
        let mut evidence = self.evidence();
        if let Comparison::Changed(change) = comparison {
            evidence.change = Some(Arc::new(change));
        } else {
            // A change without an alarm is accepted at once. Its note stays until the program ends.
            evidence.change.take_if(|change| change.is_alarm);
        }
        Some(())
    }

    pub(super) async fn store_totals(&self, evidence: Arc<ClusterEvidence>) {
        if !has_scrape(&evidence) {
            return;
        }
        let Some(file) = self.options.memory.clone() else { return };
        let totals =
            self.memory_access.run(MEMORY_TIMEOUT, move |()| file.current()?.store_totals(&evidence)).await;
        self.evidence().totals = totals.and_then(Result::ok).map(Arc::new);
    }

    pub(super) async fn follow_totals(self, mut views: Views) {
        // The first view may lack the scrapes of some members.
        let mut pause = PROBLEM_INTERVAL;
        while views.wait_for(|view| has_scrape(view)).await.is_ok() {
            let view = Arc::clone(&views.borrow());
            self.store_totals(view).await;
            sleep(std::mem::replace(&mut pause, TOTALS_INTERVAL)).await;
        }
    }

    pub(super) async fn accept_change(&self, evidence: &ClusterEvidence) -> io::Result<()> {
        let Some(file) = self.options.memory.clone() else { return Ok(()) };
        let polled = PolledRecord::from_view(evidence, self.options.kind_to_remember(evidence))
            .ok_or_else(|| io::Error::other("no member with a leader responds; try again when one does"))?;
        let result = self.memory_access.run(STALL_TIMEOUT, move |()| file.current()?.accept(&polled)).await;
        result.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))?;
        self.evidence().change = None;
        Ok(())
    }

    pub(super) async fn follow_memory(self, mut views: Views) {
        let mut last = None::<PolledRecord>;
        let mut due_at = Instant::now();
        while self.options.memory.is_some() && views.changed().await.is_ok() {
            let Some(now) = self.record_of(&views.borrow_and_update()) else { continue };
            let contradicted = last.replace(now.clone()).filter(|last| now.contradicts(&last.record));
            if let Some(last) = contradicted {
                // The file can be older than the last poll.
                self.compare(last, PollRound::First).await;
                due_at = Instant::now();
            }
            if Instant::now() >= due_at {
                due_at = Instant::now() + MEMORY_INTERVAL;
                self.check_memory(views.clone()).await;
            }
        }
    }
}

/// Without a member list, the settings of this host have the names of the members.
fn name_rows(view: &mut ClusterView, etcd: &LocalEtcd) {
    if view.member_count() > 0 {
        return;
    }
    let entries = etcd.settings.settings.get("initial-cluster").unwrap_or_default().split(',');
    let peers = entries
        .filter_map(|entry| entry.trim().split_once('='))
        .filter_map(|(name, url)| Some((name, Endpoint::parse(url).ok()?)));
    let peers: Vec<_> = peers.filter(|(_, url)| !url.is_loopback()).collect();
    for m in view.members.iter_mut().filter(|m| m.name.is_empty()) {
        if m.has_endpoint_of(etcd) {
            m.distinct_name = Some(etcd.name.raw().into());
        } else if let Some(endpoint) = &m.endpoint
            && let Some(name) = name_on_host(&peers, endpoint.host())
        {
            m.distinct_name = Some(name.into());
        }
    }
}

/// Returns the name of the only peer on `host`, unless that name has several URLs.
fn name_on_host<'a>(peers: &[(&'a str, Endpoint)], host: &str) -> Option<&'a str> {
    let on_host = peers.iter().filter(|(_, url)| url.host() == host);
    let name = on_host.map(|(name, _)| *name).all_equal_value().ok()?;
    if peers.iter().filter(|(other, _)| *other == name).count() > 1 {
        return None;
    }
    Some(name)
}

/// The member list has the name of a member only after it has joined.
fn name_new_member(view: &mut ClusterView, etcd: &LocalEtcd) {
    let Some(id) = view.row_of(etcd).and_then(|m| m.id) else { return };
    if view.members.iter().any(|m| m.name == etcd.name) {
        return;
    }
    if let Some(m) = view.members.iter_mut().find(|m| m.id == Some(id) && m.name.is_empty()) {
        m.distinct_name = Some(etcd.name.clone());
    }
}

fn has_scrape(view: &ClusterView) -> bool {
    view.responding().any(|m| m.metrics.is_some())
}

/// Returns the checks whose change is a reason to inspect this host again. `false` is a problem.
fn health_checks(evidence: &ClusterEvidence) -> Vec<bool> {
    let mut checks =
        vec![evidence.alarming_change().is_none(), !needs_probes(evidence), !evidence.is_unidentified()];
    checks.extend(evidence.members.iter().flat_map(|m| [m.state.is_healthy(), m.failing_pod().is_none()]));
    checks.push(!evidence.members.iter().any(|m| evidence.has_low_space(m)));
    checks
}

/// This host cannot resolve the names in a network of containers.
async fn resolve_peer_url(view: &ClusterView, etcd: &LocalEtcd) -> Option<Vec<IpAddr>> {
    let [url] = view.row_of(etcd)?.peer_urls.as_slice() else { return None };
    let url =
        Endpoint::parse(url.raw()).ok().filter(|url| !url.is_loopback() && etcd.containers.is_empty())?;
    probe_addresses(url.host()).await
}

fn has_own_address(url: &UntrustedText) -> bool {
    Endpoint::parse(url.raw()).is_ok_and(|url| is_own_address(url.host()))
}

fn is_remote(url: &UntrustedText) -> bool {
    Endpoint::parse(url.raw()).is_ok_and(|url| !url.is_loopback())
}

fn is_here(url: &Endpoint) -> bool {
    url.is_loopback() || is_own_address(url.host())
}

/// From outside of Kubernetes, the peer URLs of pods lead nowhere, or to other hosts.
fn members_to_probe(evidence: &ClusterEvidence) -> impl Iterator<Item = &MemberView> {
    if evidence.connection.pods.is_some() { [].iter() } else { evidence.members.iter() }
}

/// Limits the number of kubectl processes.
const MAX_PODS: usize = 5;

/// Asks Kubernetes about the pods of members that are not healthy.
async fn report_pods(context: &KubeContext, view: &ClusterView) -> Vec<PodReport> {
    let names = view.members.iter().filter_map(MemberView::failing_pod).unique().take(MAX_PODS).collect_vec();
    let evidence = join_all(names.into_iter().map(|name| read_evidence(context, name))).await;
    let found = evidence.into_iter().flatten();
    found.map(|(report, log)| PodReport { log: report_log("kubectl", &log), ..report }).collect()
}
