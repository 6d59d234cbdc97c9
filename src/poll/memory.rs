//! Remembers the id, the members and the revision of a cluster between runs.
//! A cluster that has lost its data is healthy in every other respect.
//!
//! A poll contradicts the memory if it has another cluster id, if the leader has a lower revision even with
//! its pending entries, or if the former data directory has writes that the current one lacks.
//! A second poll must confirm the change.
//! With an alarm, the change stays until the user accepts it, the old cluster is back,
//! or etcdtop has restored a member of it on this host.
//! Endpoints that may be a tunnel raise no alarm: their change is reported once, and accepted.
//! Each project of Docker Compose has its own memory, unless a context names the cluster.
//!
//! Example: the memory has revision 900, and two polls show a leader at revision 5. That is a change.

use std::io;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use crate::config::{Origin, Settings, state_directory};
use crate::host::lab::current_lab;
use crate::host::{
    DirectoryStamp, HostFiles, RememberedState, compose_project, has_etcd, has_unique_writes, is_port_taken,
    stored_setups, used_data_dir,
};
use crate::model::cluster::change::{ClusterChange, ClusterRecord};
use crate::model::installation::InstallationKind;
use crate::model::metrics::totals::ClusterTotals;
use crate::model::text::hex;
use crate::model::{ClusterId, ClusterView, Endpoint, Revision};
use crate::os::{Directory, PathRule, mounts, stored};

/// The path is relative to the state directory of etcdtop.
const DIRECTORY: &str = "clusters";
/// The file for the cluster of this host.
/// Its name has no endpoint, so that another etcd at another endpoint counts as a change.
const THIS_HOST: &str = "this-host.json";
/// The path is relative to the state directory of etcdtop.
const SNAPSHOT_DIRECTORIES_FILE: &str = "snapshot-directories.json";
const MAX_SNAPSHOT_DIRECTORIES: usize = 8;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Memory {
    pub(crate) record: ClusterRecord,
    /// The cluster has changed into this one. The change stays when new writes reach the old revision.
    pub(crate) changed_into: Option<ClusterRecord>,
    /// The directory `member` with which the etcd of this host ran when the change was noticed.
    changed_data: Option<DirectoryStamp>,
    /// etcdtop has restored the member of this host, so a new cluster with at least this revision is
    /// intended.
    pub(crate) restored_revision: Option<Revision>,
    /// The id of that new cluster. Without it, each id counts.
    pub(crate) restored_id: Option<ClusterId>,
    /// The directory `member` with which the etcd of this host last ran.
    /// After a change, it is kept only if that data was not in place any more.
    data: Option<DirectoryStamp>,
    /// The `--data-dir` of `data`.
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) installation: InstallationKind,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    compose_project: Option<String>,
}

/// The part of a [`Memory`] that shows a loss of data.
#[derive(Deserialize)]
struct MemoryRecords {
    record: ClusterRecord,
    changed_into: Option<ClusterRecord>,
}

impl Memory {
    /// A value that only a later release knows, such as a kind of installation, must not hide a loss of data.
    fn read(file: &Path) -> io::Result<Option<Self>> {
        if let Some(memory) = stored::read(file)? {
            return Ok(Some(memory));
        }
        let Some(MemoryRecords { record, changed_into }) = stored::read(file)? else { return Ok(None) };
        Ok(Some(Self {
            record,
            changed_into,
            changed_data: None,
            restored_revision: None,
            restored_id: None,
            data: None,
            data_dir: None,
            installation: InstallationKind::Unknown,
            compose_project: None,
        }))
    }

    pub(crate) fn has_seen(&self, cluster: ClusterId) -> bool {
        self.record.cluster_id == cluster
            || self.changed_into.as_ref().is_some_and(|r| r.cluster_id == cluster)
    }

    /// Takes the values of a poll that shows no change. The revision never goes back.
    fn update(&mut self, newer: Self) {
        let revision = self.record.revision.max(newer.record.revision);
        self.record = ClusterRecord { revision, ..newer.record };
        self.installation = newer.installation;
        if newer.compose_project.is_some() {
            self.compose_project = newer.compose_project;
        }
        if newer.data.is_some() {
            self.data = newer.data;
            self.data_dir = newer.data_dir;
        }
    }
}

/// The values of one poll that are compared with the memory.
#[derive(Clone, Debug)]
pub(super) struct PolledRecord {
    pub(super) record: ClusterRecord,
    /// The leader has committed entries up to this revision at most.
    /// It is `None` if the leader does not respond to this host.
    max_revision: Option<Revision>,
    /// While the member of this host is down, its data directory can be a wrong one.
    pub(super) is_own_member_down: bool,
    /// The search for this is slow, so it is `false` until a poll has contradicted the memory.
    pub(super) may_be_tunnel: bool,
    installation: InstallationKind,
}

impl PolledRecord {
    /// Returns `None` without a leader: a member that is cut off can have old data.
    pub(super) fn from_view(view: &ClusterView, installation: InstallationKind) -> Option<Self> {
        let members = view.members.iter().filter(|m| m.listed).filter_map(|m| Some((m.id?, m.name.clone())));
        let members = members.collect_vec();
        let leader = view.leader_view().filter(|m| m.state.is_healthy()).and_then(|m| m.status.as_ref());
        let revision = leader.map(|status| status.revision).or(view.revision)?;
        let record = ClusterRecord { at: view.at, cluster_id: view.cluster_id?, members, revision };
        let pending = leader.map(|status| status.raft_applied_index.behind(status.raft_index));
        let max_revision = pending.map(|entries| Revision(revision.0.saturating_add_unsigned(entries)));
        if view.leader.is_none() || record.members.is_empty() {
            return None;
        }
        Some(Self { record, max_revision, is_own_member_down: false, may_be_tunnel: false, installation })
    }

    pub(super) fn contradicts(&self, before: &ClusterRecord) -> bool {
        self.record.cluster_id != before.cluster_id
            || self.max_revision.is_some_and(|max| max < before.revision)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PollRound {
    First,
    /// The poll after [`Comparison::Unconfirmed`].
    Second,
}

#[derive(Debug, PartialEq)]
pub(super) enum Comparison {
    Same,
    /// The poll contradicts the memory.
    /// Another process may have stored a newer one, so the caller must poll again.
    Unconfirmed,
    Changed(ClusterChange),
}

#[derive(Clone, Debug, Default)]
pub struct MemoryFile {
    path: PathBuf,
    /// Without an alarm, a change is accepted at once.
    raises_alarm: bool,
    /// The endpoints of a flag or a variable. Only these can count as a tunnel.
    pub(super) typed_endpoints: Vec<Endpoint>,
    /// `None` unless the cluster was found on this host.
    host: Option<HostFiles>,
    /// Different projects of Compose can use these endpoints in turn. Empty for a context.
    shared_endpoints: Vec<Endpoint>,
    /// Set by [`Self::of_project`].
    compose_project: Option<String>,
}

impl MemoryFile {
    /// Returns the memory for this host, for a context with its endpoints, or for typed endpoints.
    /// It is `None` without a state directory.
    pub fn new(settings: &Settings) -> Option<Self> {
        let directory = state_directory()?.join(DIRECTORY);
        let origin = settings.target_origin();
        let host = HostFiles::this();
        let path = directory.join(THIS_HOST);
        if settings.is_for_this_host()
            && (*origin != Origin::Default || mounts::exists(&path) || has_etcd(&host))
        {
            // An ordinary user without stored settings runs test clusters.
            let raises_alarm = rustix::process::geteuid().is_root() || stored_setups(&host).next().is_some();
            let shared_endpoints = settings.endpoints.value.clone();
            return Some(Self { path, raises_alarm, host: Some(host), shared_endpoints, ..Self::default() });
        }
        let path = find_file(&directory, settings);
        if let Some(pods) = &settings.pods {
            // A tunnel to an API server leads to another cluster tomorrow.
            let is_tunnel = Endpoint::parse(&pods.context.server).is_ok_and(|server| server.is_loopback());
            return Some(Self { path, raises_alarm: !is_tunnel, ..Self::default() });
        }
        let typed_endpoints =
            if origin.is_config_file() { Vec::new() } else { settings.endpoints.value.clone() };
        let shared_endpoints = typed_endpoints.clone();
        // The lessons of a lab destroy its data on purpose.
        let raises_alarm = current_lab().is_none();
        Some(Self { path, raises_alarm, typed_endpoints, shared_endpoints, ..Self::default() })
    }

    /// Returns the memory of the cluster that runs now. The project can change while a dashboard is open.
    pub(super) fn current(self) -> io::Result<Self> {
        let project = compose_project(&HostFiles::this(), &self.shared_endpoints);
        self.of_project(project)
    }

    /// The first project keeps the plain file. So it is also compared with the etcd that it has replaced.
    fn of_project(mut self, project: Option<String>) -> io::Result<Self> {
        if let Some(project) = &project
            && let Some(first) = Memory::read(&self.path)?.and_then(|memory| memory.compose_project)
            && first != *project
        {
            self.path.set_extension(file_name(project));
        }
        Ok(Self { compose_project: project, ..self })
    }

    /// Returns the cluster to which the same endpoints have led in an earlier run.
    pub(super) fn record(&self) -> Option<ClusterRecord> {
        Some(Memory::read(&self.path).ok()??.record)
    }

    fn memory_of(&self, now: &PolledRecord) -> Memory {
        let data_dir = match &self.host {
            Some(host) if !now.is_own_member_down => used_data_dir(host),
            _ => None,
        };
        let data = data_dir.as_ref().and_then(|path| DirectoryStamp::read(&path.join("member")));
        Memory {
            record: now.record.clone(),
            changed_into: None,
            changed_data: None,
            restored_revision: None,
            restored_id: None,
            data,
            data_dir,
            installation: now.installation,
            compose_project: self.compose_project.clone(),
        }
    }

    /// Adds the scrapes of a view to the stored totals, and returns all.
    /// If two processes do this at once, one reading is lost.
    pub(super) fn store_totals(&self, view: &ClusterView) -> io::Result<ClusterTotals> {
        let path = self.path.with_extension("totals");
        let mut totals: ClusterTotals = stored::read(&path)?.unwrap_or_default();
        view.add_scrapes_to(&mut totals);
        stored::write_or_log(&path, &totals);
        Ok(totals)
    }

    /// Replaces the memory by the cluster as it is now.
    pub(super) fn accept(&self, now: &PolledRecord) -> io::Result<()> {
        stored::write(&self.path, &self.memory_of(now))
    }

    /// After a higher revision of another etcd on the same port, the intact data of this host would count as
    /// lost.
    fn store_unless_foreign(&self, memory: &Memory) {
        if !self.host.as_ref().is_some_and(is_port_taken) {
            stored::write_or_log(&self.path, memory);
        }
    }

    /// Compares a poll with the memory, and stores it. A change is stored only in the second round.
    pub(super) fn compare(&self, now: &PolledRecord, round: PollRound) -> io::Result<Comparison> {
        let accepted = self.memory_of(now);
        let known = Memory::read(&self.path)?.filter(|memory| !is_restored(memory, &now.record));
        let Some(mut memory) = known else {
            self.store_unless_foreign(&accepted);
            return Ok(Comparison::Same);
        };
        let is_contradicted = now.contradicts(&memory.record) || has_other_history(&memory, &accepted);
        // A disk that was not mounted, or a directory that was moved away, is back.
        let has_same_data = memory.data.is_some() && memory.data == accepted.data;
        let is_back = !is_contradicted && (has_same_data || has_returned(&memory, now));
        if is_back {
            memory.changed_into = None;
        }
        if memory.changed_into.is_none() && !is_contradicted {
            memory.update(accepted);
            self.store_unless_foreign(&memory);
            return Ok(Comparison::Same);
        }

        // An alarm that was raised ends only by the rule of this file.
        let is_alarm = memory.changed_into.is_some() || (self.raises_alarm && !now.may_be_tunnel);
        // A repair on another host may have made a third cluster.
        let known_change =
            memory.changed_into.take().filter(|after| after.cluster_id == now.record.cluster_id);
        if known_change.is_none() {
            if round == PollRound::First {
                return Ok(Comparison::Unconfirmed);
            }
            memory.changed_data = accepted.data;
        }
        let after = known_change.unwrap_or_else(|| now.record.clone());
        memory.changed_into = Some(after.clone());
        if has_same_data {
            memory.data = None;
        }
        stored::write_or_log(&self.path, if is_alarm { &memory } else { &accepted });
        Ok(Comparison::Changed(ClusterChange { before: memory.record, after, is_alarm }))
    }
}

/// Returns the memory for a cluster that the user has selected.
pub(crate) fn find_file(directory: &Path, settings: &Settings) -> PathBuf {
    if let Some(pods) = &settings.pods {
        // The pods of a cluster come and go, and a proxy such as Teleport has one URL for many clusters.
        let kubeconfig = pods.context.kubeconfig.as_deref().unwrap_or_default();
        return directory.join(file_name(&format!(
            "{} {} {kubeconfig}",
            settings.selector(),
            pods.context.name
        )));
    }
    let endpoints = &settings.endpoints.value;
    // Release 0.2.0 has used the endpoints as they were typed.
    let old = directory.join(file_name(&format!("{} {}", settings.selector(), endpoints.iter().join(","))));
    if endpoints.is_empty() {
        return old;
    }
    let addresses = endpoints.iter().map(normal_address).sorted().dedup().join(",");
    let file =
        directory.join(file_name(&format!("{} {addresses}", settings.context_name().unwrap_or_default())));
    if mounts::exists(&old)
        && let Err(e) = migrate(directory, &old, &file)
    {
        tracing::warn!("{} cannot be renamed: {e}", old.display());
        return if mounts::exists(&old) { old } else { file };
    }
    file
}

fn file_name(key: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, key.as_bytes());
    format!("{}.json", hex(&digest.as_ref()[..8]))
}

/// Returns the same text for each spelling of an endpoint.
fn normal_address(endpoint: &Endpoint) -> String {
    let host = if endpoint.host() == "localhost" { "127.0.0.1" } else { endpoint.host() };
    format!("{host}/{}", endpoint.tcp_port().unwrap_or_default())
}

/// Another spelling may have made `new` since. Then the memory stays that can show a loss of data.
fn migrate(directory: &Path, old: &Path, new: &Path) -> io::Result<()> {
    let directory = Directory::with_rule(directory, PathRule::Own)?;
    let mut keeps_new = false;
    if !directory.lacks(new) {
        // A file that cannot be read is never replaced or removed.
        let (Some(old), Some(new)) = (stored::read::<Memory>(old)?, stored::read::<Memory>(new)?) else {
            return Ok(());
        };
        let continues_old = old.changed_into.is_none()
            && new.record.cluster_id == old.record.cluster_id
            && new.record.revision >= old.record.revision;
        keeps_new = continues_old || new.changed_into.is_some();
    }
    for extension in ["totals", "json"] {
        let (old, new) = (old.with_extension(extension), new.with_extension(extension));
        let result = if keeps_new { directory.remove(&old) } else { directory.rename(&old, &new) };
        match result {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }
    }
    Ok(())
}

/// After a change of `--data-dir`, new writes can hide the loss of the old ones. The old directory shows it.
fn has_other_history(before: &Memory, now: &Memory) -> bool {
    let (Some(old), Some(new)) = (&before.data_dir, &now.data_dir) else { return false };
    old != new && has_unique_writes(&old.join("member"), &new.join("member"))
}

fn is_restored(memory: &Memory, now: &ClusterRecord) -> bool {
    memory.record.cluster_id != now.cluster_id
        && memory.restored_id.is_none_or(|id| id == now.cluster_id)
        && memory.restored_revision.is_some_and(|min| now.revision >= min)
}

/// Returns whether the remembered cluster responds again.
/// The revision alone does not show that, because new writes raise it too.
fn has_returned(memory: &Memory, now: &PolledRecord) -> bool {
    let Some(changed_into) = &memory.changed_into else { return false };
    let mut lost = memory.record.members.iter().filter(|m| !changed_into.members.contains(m));
    changed_into.cluster_id != memory.record.cluster_id || lost.any(|m| now.record.members.contains(m))
}

/// The kind of installation that a cluster had in an earlier run.
#[derive(Clone, Copy, Debug)]
pub struct RememberedInstallation {
    pub kind: InstallationKind,
    cluster_id: ClusterId,
    /// A tunnel can lead to another cluster today.
    may_be_tunnel: bool,
}

impl RememberedInstallation {
    pub(super) fn applies_to(&self, view: &ClusterView) -> bool {
        view.cluster_id.map_or(!self.may_be_tunnel, |id| id == self.cluster_id)
    }
}

/// Returns `None` if no earlier run with these endpoints knew the kind.
pub fn remembered_installation(settings: &Settings) -> Option<RememberedInstallation> {
    let file = MemoryFile::new(settings)?;
    let memory = Memory::read(&file.path).ok()?.filter(|m| m.installation != InstallationKind::Unknown)?;
    let is_fixed = file.raises_alarm && file.typed_endpoints.is_empty();
    let may_be_tunnel = !is_fixed && settings.endpoints.value.iter().any(Endpoint::is_loopback);
    Some(RememberedInstallation {
        kind: memory.installation,
        cluster_id: memory.record.cluster_id,
        may_be_tunnel,
    })
}

fn file_of_this_host() -> Option<PathBuf> {
    Some(state_directory()?.join(DIRECTORY).join(THIS_HOST))
}

/// Returns the cluster and the data directory that this host last had.
/// A change counts only when the user has accepted it.
pub fn state_of_this_host() -> RememberedState {
    let memory = file_of_this_host().and_then(|file| Memory::read(&file).ok()?);
    let Some(memory) = memory else { return RememberedState::default() };
    RememberedState {
        cluster: Some(memory.record),
        changed_at: memory.changed_into.as_ref().map(|after| after.at),
        changed_data: memory.changed_data.zip(memory.changed_into.map(|after| after.revision)),
        data_dir: memory.data_dir,
        member_directory: memory.data,
        ..RememberedState::default()
    }
}

/// Returns what an earlier run has seen with the same context or endpoints.
pub(crate) fn memory_of_selected_cluster(settings: &Settings) -> Option<Memory> {
    Memory::read(&MemoryFile::new(settings)?.current().ok()?.path).ok()?
}

/// The files of further projects of Compose have one more extension.
fn is_of_this_host(file: &Path) -> bool {
    file.with_extension("").with_extension("json").ends_with(THIS_HOST)
}

/// Notes the result of a restore in the memory of this host, and in each memory of the replaced cluster.
pub(crate) fn expect_restored_cluster(
    id: ClusterId,
    revision: Revision,
    is_replaced: impl Fn(&Memory) -> bool,
) {
    let Some(state) = state_directory() else { return };
    let Ok(directory) = Directory::with_rule(&state.join(DIRECTORY), PathRule::Own) else { return };
    for file in directory.entries().unwrap_or_default() {
        if file.extension().is_some_and(|extension| extension == "json")
            && let Ok(Some(memory)) = Memory::read(&file)
            && (is_of_this_host(&file) || is_replaced(&memory))
        {
            stored::write_or_log(
                &file,
                &Memory { restored_id: Some(id), restored_revision: Some(revision), ..memory },
            );
        }
    }
}

pub(super) fn remembered_snapshot_directories(state: &Path) -> Vec<PathBuf> {
    stored::read(&state.join(SNAPSHOT_DIRECTORIES_FILE)).ok().flatten().unwrap_or_default()
}

/// Notes that snapshots are saved into `directory`, so that a later repair finds them.
/// `state` is the state directory of etcdtop.
pub fn remember_snapshot_directory(state: &Path, directory: &Path) {
    let Ok(directory) = std::path::absolute(directory) else { return };
    let file = state.join(SNAPSHOT_DIRECTORIES_FILE);
    let Ok(known) = stored::read::<Vec<PathBuf>>(&file) else { return };
    let mut directories = known.unwrap_or_default();
    if directories.first() == Some(&directory) {
        return;
    }
    directories.retain(|known| *known != directory);
    directories.insert(0, directory);
    directories.truncate(MAX_SNAPSHOT_DIRECTORIES);
    if let Err(e) = stored::write(&file, &directories) {
        tracing::warn!("the directory of the snapshot cannot be remembered: {e}");
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::model::MemberId;

    fn polled(cluster: u64, members: u64, revision: i64) -> PolledRecord {
        let members = (1..=members).map(|i| (MemberId(i), format!("m{i}").into())).collect();
        let (at, cluster_id) = (crate::testing::test_time(), ClusterId(cluster));
        let record = ClusterRecord { at, cluster_id, members, revision: Revision(revision) };
        PolledRecord {
            record,
            max_revision: Some(Revision(revision)),
            is_own_member_down: false,
            may_be_tunnel: false,
            installation: InstallationKind::Unknown,
        }
    }

    fn file_in(directory: &Path) -> MemoryFile {
        MemoryFile { path: directory.join("a.json"), raises_alarm: true, ..MemoryFile::default() }
    }

    /// Returns the change at each poll, or an empty text.
    fn changes(raises_alarm: bool, polls: &[PolledRecord]) -> Vec<String> {
        let directory = tempfile::tempdir().unwrap();
        let file = MemoryFile { raises_alarm, ..file_in(directory.path()) };
        let describe = |poll| match file.compare(poll, PollRound::Second).unwrap() {
            Comparison::Changed(change) => change.describe(),
            _ => String::new(),
        };
        polls.iter().map(describe).collect()
    }

    const LOST: &str = "the cluster has lost data: the revision fell from 334 to 28";

    #[test]
    fn alarm_stays_when_new_writes_pass_the_old_revision() {
        let polls = [polled(1, 1, 334), polled(1, 1, 28), polled(1, 1, 500)];
        assert_eq!(changes(true, &polls), ["", LOST, LOST]);
        assert_eq!(changes(false, &polls), ["", LOST, ""]);
    }

    #[test]
    fn each_project_of_compose_is_compared_only_with_itself() {
        let directory = tempfile::tempdir().unwrap();
        for (project, cluster, revision, is_changed) in [
            // Release 0.2.0 has stored no project.
            (None, 1, 300, false),
            (Some("shop"), 1, 334, false),
            (Some("orders"), 2, 5, false),
            (Some("same-settings"), 1, 7, false),
            (Some("shop"), 1, 334, false),
            (Some("orders"), 2, 1, true),
            (Some("shop"), 1, 1, true),
            (Some("same-settings"), 1, 7, false),
        ] {
            let file = file_in(directory.path()).of_project(project.map(str::to_owned)).unwrap();
            let comparison = file.compare(&polled(cluster, 1, revision), PollRound::Second).unwrap();
            assert_eq!(comparison != Comparison::Same, is_changed, "{project:?} at {revision}");
        }
    }

    #[test]
    fn move_of_an_etcd_into_compose_can_lose_its_data() {
        let directory = tempfile::tempdir().unwrap();
        file_in(directory.path()).compare(&polled(1, 1, 334), PollRound::Second).unwrap();
        let file = file_in(directory.path()).of_project(Some("shop".into())).unwrap();
        assert_ne!(file.compare(&polled(1, 1, 1), PollRound::Second).unwrap(), Comparison::Same);
    }

    #[test]
    fn tunnel_raises_no_alarm_and_ends_none() {
        let tunnel = |cluster, revision| PolledRecord { may_be_tunnel: true, ..polled(cluster, 1, revision) };
        assert_eq!(changes(true, &[polled(1, 1, 334), tunnel(1, 28), polled(1, 1, 28)]), ["", LOST, ""]);
        let polls = [polled(1, 1, 334), polled(1, 1, 28), tunnel(2, 7), polled(1, 1, 28)];
        assert_eq!(changes(true, &polls)[3], LOST);
    }

    #[test]
    fn alarm_ends_when_the_other_members_are_back() {
        let separate = "m1 is a separate cluster, without m2, m3: the revision fell from 334 to 1";
        for cluster in [1, 2] {
            let polls = [polled(1, 3, 334), polled(cluster, 1, 1), polled(1, 3, 340)];
            assert_eq!(changes(true, &polls), ["", separate, ""]);
        }
    }

    fn open_db(member: &std::path::Path) -> fs::File {
        fs::create_dir_all(member.join("snap")).unwrap();
        let db = fs::File::create(member.join("snap/db")).unwrap();
        db.lock().unwrap();
        db
    }

    #[test]
    fn alarm_ends_only_when_the_old_data_directory_is_back() {
        let directory = tempfile::tempdir().unwrap();
        let [member, old, empty] = ["member", "old", "empty"].map(|name| directory.path().join(name));
        let file =
            MemoryFile { host: Some(HostFiles::tree(directory.path(), "m1")), ..file_in(directory.path()) };
        fs::create_dir_all(directory.path().join("etc/default")).unwrap();
        fs::write(directory.path().join("etc/default/etcd"), "ETCD_DATA_DIR=/").unwrap();
        let has_alarm =
            |revision| file.compare(&polled(1, 1, revision), PollRound::Second).unwrap() != Comparison::Same;
        let _lock = open_db(&member);
        assert!(!has_alarm(334));
        fs::rename(&member, &old).unwrap();
        let _lock = open_db(&member);
        assert!(has_alarm(1) && has_alarm(400));
        fs::rename(&member, &empty).unwrap();
        fs::rename(&old, &member).unwrap();
        assert!(!has_alarm(334));
        assert!(has_alarm(28) && has_alarm(400), "the files in the same directory were replaced");
    }

    #[test]
    fn lag_of_a_follower_or_of_a_new_leader_is_no_loss() {
        let behind = |max_revision| PolledRecord { max_revision, ..polled(1, 3, 300) };
        assert_eq!(
            changes(true, &[polled(1, 3, 334), behind(None), behind(Some(Revision(334)))]),
            ["", "", ""]
        );
    }

    #[test]
    fn unconfirmed_change_is_not_stored() {
        let directory = tempfile::tempdir().unwrap();
        let file = file_in(directory.path());
        file.compare(&polled(1, 1, 334), PollRound::First).unwrap();
        assert_eq!(file.compare(&polled(1, 1, 333), PollRound::First).unwrap(), Comparison::Unconfirmed);
        assert_eq!(file.compare(&polled(1, 1, 335), PollRound::Second).unwrap(), Comparison::Same);
    }
}
