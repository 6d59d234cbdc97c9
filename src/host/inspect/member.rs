//! Puts the evidence about the member of this host together in a [`LocalEtcd`].
//!
//! A member *has started* if it responds, or if its process is older than 10 s. The checks depend on that:
//!
//! | evidence | is read |
//! |---|---|
//! | settings, certificates, free space, earlier restores | always |
//! | the largest files of a disk | if that disk is nearly full |
//! | the log | if the member is not healthy |
//! | the exit error in that log, permissions, mounts, OOM kills | if it has not started |
//! | the contents of WAL and db | if it has not started, and its log shows no clean stop |
//! | the evidence for a repair | if the member or the cluster has a problem, or may get one |
//!
//! If a path of the member is on a mount that hangs, only the log is read.
//!
//! For example, a member has had a process for a minute, and does not respond. Its log is read, but an exit
//! error in it is of an earlier process, and is dropped. Its WAL and db are not verified.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;

use super::certificates::MemberTls;
use super::conflicts::{find_blocker, find_other_etcd};
use super::definition::{report_invalid_manifest, report_invalid_unit};
use super::error_context::with_error_context;
use super::exit_error::{
    DataFileTimes, Present, explain_unrepaired_wal, forget_errors_before, judge_exit_error,
};
use super::file_access::{denied_file, explain_unseen_wal, has_selinux, unmounted_files};
use super::file_times::find_baseline;
use super::invalid_settings::{etcd_with_invalid_config, etcd_with_invalid_manifest, etcd_with_invalid_unit};
use super::selection::{HostMember, MemberSearch};
use super::settings::settings_report;
use crate::host::data::directory::{DataDir, wal_directory};
use crate::host::data::reader::DataReader;
use crate::host::data::repair_evidence::{MemberFiles, RememberedState, read_repair_evidence};
use crate::host::data::unused::members_before_reset;
use crate::host::files::{HostFiles, free_space};
use crate::host::log::sources::{read_setup_log, read_setup_oom_kills};
use crate::host::log::supervisor::read_supervisor;
use crate::host::log::without_exit;
use crate::host::process::procfs::HostProcess;
use crate::host::process::record::SeenProcess;
use crate::host::process::search::process_of;
use crate::host::process::trust::etcd_processes;
use crate::host::settings::reader::is_literal;
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::static_pods::StaticPods;
use crate::host::settings::unit::member_units;
use crate::model::host::local_etcd::{LocalEtcd, LocalRestore, RunState};
use crate::model::host::repair::RepairEvidence;
use crate::model::member::DefragmentationSpace;
use crate::model::units::time_between;
use crate::model::{Bytes, ClusterEvidence, MemberState, MemberView, UntrustedText};
use crate::os::IS_LINUX;

/// Nearly all errors of a start come within this time.
/// An older process is not in the crash loop that its log may show.
const START_TIME: Duration = Duration::from_secs(10);
/// After this time, a member with another cluster id has a new problem, and must not get the old snapshot.
const MAX_RESTORE_AGE: Duration = Duration::from_hours(3 * 24);

/// Returns `None` if no etcd of this host belongs to the cluster of `evidence`. `is_found_here` means that
/// the user has not selected the cluster. The files of a member are verified only if it is down, and has
/// not been stopped on purpose. `memory` gets whether this is the first etcd of the host.
pub fn inspect_host(
    host: &HostFiles,
    evidence: &ClusterEvidence,
    is_found_here: bool,
    last_process: Option<&SeenProcess>,
    reader: &mut DataReader,
    memory: impl FnOnce(bool) -> RememberedState,
) -> Option<LocalEtcd> {
    if !IS_LINUX {
        // Without `/proc`, a running etcd would count as stopped.
        return None;
    }
    let processes = etcd_processes(host);
    let search = MemberSearch { host, view: evidence, is_found_here };
    if processes.is_empty()
        && let Some(mut etcd) =
            etcd_with_invalid_manifest(host).and_then(|etcd| search.match_by_address(etcd))
    {
        etcd.settings.files = report_invalid_manifest(host);
        return Some(etcd);
    }
    if processes.is_empty()
        && let Some(etcd) =
            etcd_with_invalid_config(host, evidence.at).and_then(|etcd| search.match_by_address(etcd))
    {
        return Some(etcd);
    }
    let Some(member) = search.find(&processes, last_process) else {
        if !processes.is_empty() {
            return None;
        }
        let mut etcd = search.match_by_address(etcd_with_invalid_unit(host, evidence.at)?)?;
        etcd.settings.files = report_invalid_unit(host);
        return Some(etcd);
    };
    let host = host.with_unit(member.setup.unit.clone());
    // The user of a second unit is trusted only for the member of that unit.
    let is_other_unit = !member.is_default && member.setup.unit.is_some();
    let processes = if is_other_unit { etcd_processes(&host) } else { processes };
    inspect_member(&host, evidence, member, processes, reader, memory)
}

fn inspect_member(
    host: &HostFiles,
    evidence: &ClusterEvidence,
    member: HostMember,
    processes: Vec<HostProcess>,
    reader: &mut DataReader,
    memory: impl FnOnce(bool) -> RememberedState,
) -> Option<LocalEtcd> {
    let HostMember { mut setup, mut etcd, is_default } = member;
    let row = evidence.row_of(&etcd)?;
    if setup.is_name_guessed && row.listed && !row.name.is_empty() {
        setup.settings.set("name", row.name.raw());
        etcd.name = row.name.clone();
    }
    let process = process_of(host, &setup, processes);
    let process = process.as_ref();
    if let Some(process) = process {
        etcd.state = RunState::Running { pid: Some(process.pid), has_deleted_db: false };
    }
    etcd.units = member_units(host).map(|unit| unit.name).collect();
    // A file that was skipped must not count as missing.
    etcd.obstacles.hung_file = find_hung_file(host, &setup);
    if etcd.obstacles.hung_file.is_some() {
        etcd.log = read_setup_log(host, &setup).unwrap_or_default().map(without_exit);
        return Some(etcd);
    }

    let has_started = row.state.is_responding() || process.is_some_and(|p| p.age() > START_TIME);
    let inspection = Inspection { host, evidence, setup: &setup, row, process, has_started };
    inspection.read_settings(&mut etcd);
    if !has_started {
        inspection.check_start_conditions(&mut etcd);
    }
    let paths = DataPaths::read(host, &setup);
    if !row.state.is_healthy() {
        inspection.read_log(&mut etcd);
    }
    // A process that fails our handshake is not in a crash loop.
    if !has_started && row.state != MemberState::Tls {
        let wal = paths.as_ref().map(|paths| paths.wal.as_path());
        etcd.settings.files.baseline = find_baseline(etcd.log.as_ref(), wal);
    }
    if etcd.obstacles.blocker.is_none() && (row.state.is_responding() || row.separate.is_some()) {
        etcd.obstacles.blocker = find_other_etcd(host, &setup, evidence.alarming_change().is_some());
    }
    if let Some(paths) = &paths {
        inspection.read_data(paths, &mut etcd, reader);
        if inspection.may_need_repair(&etcd, &paths.data) {
            let mut repair = inspection.read_repair_evidence(paths, &etcd, &memory(is_default), reader);
            repair.own.setup.is_default = is_default;
            etcd.peering.old_url = old_peer_url(&setup, &etcd, &repair.own.peer_urls);
            etcd.repair = Some(repair);
        }
    }
    let present = Present {
        files: paths.as_ref().map(|paths| &paths.file_times),
        has_process: process.is_some(),
        is_unstarted: row.state == MemberState::Unstarted,
        now: evidence.at,
    };
    judge_exit_error(host, &setup, &mut etcd, &present);
    Some(with_error_context(host, &setup, etcd))
}

struct DataPaths {
    data: DataDir,
    wal: PathBuf,
    file_times: DataFileTimes,
}

impl DataPaths {
    fn read(host: &HostFiles, setup: &EtcdSetup) -> Option<Self> {
        let data = DataDir::from_setup(host, setup)?;
        let wal = wal_directory(host, setup, &data);
        let file_times = DataFileTimes::read(&data.database(), &wal);
        Some(Self { data, wal, file_times })
    }
}

struct Inspection<'a> {
    host: &'a HostFiles,
    evidence: &'a ClusterEvidence,
    setup: &'a EtcdSetup,
    row: &'a MemberView,
    process: Option<&'a HostProcess>,
    has_started: bool,
}

impl Inspection<'_> {
    fn read_settings(&self, etcd: &mut LocalEtcd) {
        let tls = MemberTls { host: self.host, setup: self.setup };
        etcd.certificates = tls.certificates();
        etcd.peering.authority = tls.peer_authority();
        etcd.settings = settings_report(self.host, self.setup, self.process, self.row);
    }

    fn check_start_conditions(&self, etcd: &mut LocalEtcd) {
        etcd.obstacles.unmounted_files = unmounted_files(self.host, self.setup);
        etcd.obstacles.denied_file = denied_file(self.host, self.setup);
        etcd.obstacles.has_selinux = has_selinux(self.host);
        if let RunState::Down { supervisor, .. } = &mut etcd.state {
            *supervisor = read_supervisor(self.host, self.setup, self.evidence.at);
        }
    }

    fn read_log(&self, etcd: &mut LocalEtcd) {
        let log = read_setup_log(self.host, self.setup);
        etcd.obstacles.has_slow_journal = log.is_err();
        let log = log.unwrap_or_default();
        if let Some(log) = &log
            && !self.row.state.is_responding()
        {
            etcd.obstacles.blocker = find_blocker(self.host, self.setup, log);
        }
        etcd.log = if self.has_started { log.map(without_exit) } else { log };
        if !self.row.state.is_responding() {
            etcd.obstacles.oom_kills = read_setup_oom_kills(self.host, self.setup);
        }
    }

    fn read_data(&self, paths: &DataPaths, etcd: &mut LocalEtcd, reader: &mut DataReader) {
        let DataPaths { data, wal, .. } = paths;
        let db = data.database();
        explain_unseen_wal(self.host, &db, wal, etcd);

        let created = data.member().metadata().and_then(|directory| directory.created());
        etcd.storage.created_at = created.ok().and_then(|at| at.try_into().ok());
        etcd.storage.db_size = db.metadata().ok().map(|stat| Bytes(stat.len()));
        etcd.storage.disk_free = free_space(&data.path).into_iter().chain(free_space(wal)).min();
        let needed = self.row.space_to_defragment().map_or_default(DefragmentationSpace::total);
        etcd.storage.full_disks = reader.full_disks.read(self.host, data, wal, needed);
        if let Some(log) = &mut etcd.log {
            explain_unrepaired_wal(log, etcd.storage.disk_free);
        }
        if let RunState::Running { has_deleted_db, .. } = &mut etcd.state {
            *has_deleted_db = !db.exists() && data.has_etcd_with_deleted_database();
        }

        etcd.restores.directories = data.restore_directories();
        read_last_restore(data, etcd, self.evidence.at);
        if let Some(at) = self.setup.reset_at {
            forget_errors_before(at, etcd);
        }
        let pods = StaticPods::on_host(self.host);
        if pods.has_stopped_pods() || !self.has_started {
            etcd.restores.interrupted = data.interrupted_restore(&pods);
        }

        let is_stopped = etcd.log.as_ref().is_some_and(|log| log.is_stopped);
        // A clean stop leaves a whole db. But a running etcd never reads its WAL, so it misses damage there.
        if !self.has_started && (!is_stopped || reader.has_damaged_wal(wal)) {
            let newest = reader.newest_database(data, wal);
            etcd.storage.report = Some(reader.read(&newest, wal));
        }
    }

    fn may_need_repair(&self, etcd: &LocalEtcd, data: &DataDir) -> bool {
        // A learner still reports a leader that is dead.
        if !self.row.state.is_healthy() || self.row.learner {
            return true;
        }
        if self.evidence.outage().is_some() || self.evidence.alarming_change().is_some() {
            return true;
        }
        if self.evidence.members.iter().any(|m| self.may_run_in_other_cluster(m)) {
            return true;
        }
        // After a restore, the members of the old cluster may start again.
        if !etcd.restores.directories.is_empty() {
            return true;
        }
        // The same holds after a reset, until they have joined again.
        for former in members_before_reset(self.setup, data) {
            if !self.evidence.members.iter().any(|m| m.listed && former.has_peer_url(&m.peer_urls)) {
                return true;
            }
        }
        // A member that is alone, although its settings name peers, may have split from them.
        self.evidence.member_count() == 1 && etcd.peering.initial_urls.len() > etcd.peer_urls.len()
    }

    /// Returns whether only the peer URL of `m` can show a second cluster. The polls need its client URL for
    /// that, and the metrics of the other members.
    fn may_run_in_other_cluster(&self, m: &MemberView) -> bool {
        if m.separate.is_some() || m.has_peers == Some(true) {
            return false;
        }
        let serves_only_own_host = self.setup.kind.row().hidden_members.is_some();
        m.state == MemberState::OutOfReach || (serves_only_own_host && m.state == MemberState::Unreachable)
    }

    fn read_repair_evidence(
        &self,
        paths: &DataPaths,
        etcd: &LocalEtcd,
        memory: &RememberedState,
        reader: &mut DataReader,
    ) -> RepairEvidence {
        let files = MemberFiles {
            data: &paths.data,
            wal: &paths.wal,
            setup: Some(self.setup),
            report: etcd.storage.report.as_ref(),
            is_copy_needed: self.evidence.leader.is_none() || self.evidence.change.is_some(),
        };
        read_repair_evidence(self.host, files, memory, reader)
    }
}

fn find_hung_file(host: &HostFiles, setup: &EtcdSetup) -> Option<UntrustedText> {
    let names = setup.settings.names().filter(|name| name.ends_with("-file") || name.ends_with("-dir"));
    let mut paths: Vec<_> = names.filter_map(|name| setup.path(name)).collect();
    if let Some(path) = setup.path("data-dir") {
        let data = DataDir { path };
        paths.extend([data.database(), data.wal()]);
    }
    for path in &paths {
        if let Err(error) = host.checked_path(path) {
            return Some(with_path(path, &error).to_string().into());
        }
    }
    None
}

/// Returns the first of the peer URLs in the db, if etcd serves none of them.
fn old_peer_url(setup: &EtcdSetup, etcd: &LocalEtcd, stored: &[UntrustedText]) -> Option<UntrustedText> {
    let is_advertised = stored.iter().any(|url| etcd.peer_urls.contains(url));
    let has_listener = stored.iter().any(|url| setup.listens_at(url.raw()) && !etcd.has_left(url));
    if is_advertised || has_listener || !setup.peer_urls().all(is_literal) {
        return None;
    }
    stored.first().cloned()
}

fn read_last_restore(data: &DataDir, etcd: &mut LocalEtcd, now: Timestamp) {
    let Some(((id, _), at)) = data.last_restore().zip(data.restored_at()) else { return };
    if time_between(at, now) < MAX_RESTORE_AGE {
        let start = data.restore_start(&id);
        let cluster_id = start.as_ref().and_then(|start| start.cluster_id);
        let others = start.into_iter().flat_map(|start| start.other_members);
        let other_members = others.map(|(name, arguments)| (name.into(), arguments.into())).collect();
        etcd.restores.last = Some(LocalRestore { id: id.into(), at, cluster_id, other_members });
    }
    forget_errors_before(at, etcd);
}

/// Collects the evidence from a data directory that the user names. It can be a copy from another host.
///
/// # Errors
/// Fails if a path cannot be read.
pub fn inspect_files(data_dir: Option<&Path>, wal_dir: Option<&Path>) -> io::Result<LocalEtcd> {
    let mut etcd = LocalEtcd { name: "etcd".into(), ..LocalEtcd::default() };
    if let Some(path) = data_dir {
        let data = DataDir { path: std::path::absolute(path)? };
        data.member().read_dir().map_err(|e| with_path(&data.member(), &e))?;
        if data.is_database_open().map_err(|e| with_path(&data.database(), &e))? {
            etcd.state = RunState::Running { pid: None, has_deleted_db: false };
        } else {
            let wal = match wal_dir {
                Some(path) => path.to_owned(),
                None => data.wal(),
            };
            let mut reader = DataReader::default();
            let newest = reader.newest_database(&data, &wal);
            etcd.storage.report = Some(reader.read(&newest, &wal));
        }
        etcd.storage.data_dir = Some(data.path);
    }
    Ok(etcd)
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
