//! Puts the evidence about the member of this host together in a [`LocalEtcd`].

use std::io;
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;

use super::certificates::MemberTls;
use super::conflicts::{find_blocker, find_other_etcd};
use super::definition::{report_invalid_manifest, report_invalid_unit};
use super::error_context::with_error_context;
use super::exit_error::{
    DataFileTimes, apply_exit_error, exit_cause, forget_error_of_former_files, forget_old_error,
    forget_removal,
};
use super::file_access::{denied_file, explain_unseen_wal, unmounted_files};
use super::file_times::find_baseline;
use super::selection::{HostMember, MemberSearch, is_down};
use super::settings::settings_report;
use crate::host::data::directory::{DataDir, wal_directory};
use crate::host::data::reader::DataReader;
use crate::host::data::repair_evidence::{MemberFiles, RememberedState, read_repair_evidence};
use crate::host::discovery::distribution::{etcd_with_invalid_manifest, etcd_with_invalid_unit};
use crate::host::discovery::settings_source::settings_changed_at;
use crate::host::files::{HostFiles, free_space, lacks_inodes};
use crate::host::log::sources::read_setup_log;
use crate::host::log::supervisor::read_supervisor;
use crate::host::log::without_exit;
use crate::host::process::kernel_log::read_oom_kills;
use crate::host::process::procfs::HostProcess;
use crate::host::process::record::SeenProcess;
use crate::host::process::search::process_of;
use crate::host::process::trust::etcd_processes;
use crate::host::settings::container::Container;
use crate::host::settings::reader::is_literal;
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::static_pods::StaticPods;
use crate::host::settings::unit::member_units;
use crate::model::host::local_etcd::{LocalEtcd, LocalRestore};
use crate::model::units::time_between;
use crate::model::{Bytes, ClusterEvidence, MemberState, UntrustedText};
use crate::os::IS_LINUX;

/// Nearly all errors of a start come within this time.
/// An older process is not in the crash loop that its log may show.
const START_TIME: Duration = Duration::from_secs(10);
/// After this time, a member with another cluster id has a new problem, and must not get the old snapshot.
const MAX_RESTORE_AGE: Duration = Duration::from_secs(3 * 86_400);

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
    if is_found_here
        && processes.is_empty()
        && let Some(mut etcd) = etcd_with_invalid_manifest(host)
        && is_down(evidence, &etcd)
    {
        etcd.settings.files = report_invalid_manifest(host);
        return Some(etcd);
    }
    let search = MemberSearch { host, view: evidence, is_found_here };
    let Some(member) = search.find(&processes, last_process) else {
        let mut etcd = etcd_with_invalid_unit(host, evidence.at)?;
        etcd.settings.files = report_invalid_unit(host);
        return (is_found_here && processes.is_empty() && is_down(evidence, &etcd)).then_some(etcd);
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
    let has_started = row.state.is_responding() || process.is_some_and(|p| p.age() > START_TIME);
    etcd.has_process = process.is_some();
    etcd.pid = process.map(|process| process.pid);
    etcd.units = member_units(host).map(|unit| unit.name).collect();
    // A file that was skipped must not count as missing.
    etcd.hung_file = find_hung_file(host, &setup);
    if etcd.hung_file.is_some() {
        etcd.log = read_setup_log(host, &setup).map(without_exit);
        return Some(etcd);
    }
    let tls = MemberTls { host, setup: &setup };
    etcd.certificates = tls.certificates();
    etcd.peer_authority = tls.peer_authority();
    etcd.settings = settings_report(host, &setup, process, row);
    if !has_started {
        etcd.unmounted_files = unmounted_files(host, &setup);
        etcd.denied_file = denied_file(host, &setup);
        if process.is_none() {
            etcd.supervisor = read_supervisor(host, &setup, evidence.at);
        }
    }
    let data = DataDir::from_setup(host, &setup);
    let file_times =
        data.as_ref().map(|data| DataFileTimes::read(&data.database(), &wal_directory(host, &setup, data)));
    if !row.state.is_healthy() {
        etcd.log = read_setup_log(host, &setup);
        if let Some(log) = &etcd.log
            && !row.state.is_responding()
        {
            etcd.blocker = find_blocker(host, &setup, log);
        }
        if has_started {
            etcd.log = etcd.log.map(without_exit);
        } else {
            etcd.oom_kills =
                setup.container.as_ref().map_or_else(|| read_oom_kills(host), Container::oom_kills);
        }
    }
    // A process that fails our handshake is not in a crash loop.
    if !has_started && row.state != MemberState::Tls {
        let wal = data.as_ref().map(|data| wal_directory(host, &setup, data));
        etcd.settings.files.baseline = find_baseline(etcd.log.as_ref(), wal.as_deref());
    }
    if etcd.blocker.is_none() && (row.state.is_responding() || row.separate.is_some()) {
        etcd.blocker = find_other_etcd(host, &setup, evidence.alarming_change().is_some());
    }
    let Some((data, file_times)) = data.zip(file_times) else {
        return Some(with_error_context(host, &setup, etcd));
    };
    let wal = wal_directory(host, &setup, &data);
    explain_unseen_wal(host, &data.database(), &wal, &mut etcd);
    let created = data.member().metadata().and_then(|directory| directory.created());
    etcd.data_created_at = created.ok().and_then(|at| at.try_into().ok());
    etcd.db_size = data.database().metadata().ok().map(|stat| Bytes(stat.len()));
    etcd.disk_free = [&data.path, &wal].into_iter().filter_map(|path| free_space(path)).min();
    etcd.lacks_inodes = [&data.path, &wal].into_iter().any(|path| lacks_inodes(path));
    etcd.has_deleted_db =
        process.is_some() && !data.database().exists() && data.has_etcd_with_deleted_database();
    etcd.restore_directories = data.restore_directories();
    read_last_restore(&data, &mut etcd, evidence.at);
    let pods = StaticPods::on_host(host);
    if pods.has_stopped_pods() || !has_started {
        etcd.interrupted_restore = data.interrupted_restore(&pods);
    }
    if !has_started && !etcd.log.as_ref().is_some_and(|log| log.is_stopped) {
        etcd.data = Some(reader.read(&data.database(), &wal));
    }
    // A learner still reports a leader that is dead.
    let is_cluster_broken = evidence.outage().is_some() || evidence.alarming_change().is_some();
    let has_problem = !row.state.is_healthy() || row.learner || is_cluster_broken;
    let may_be_split = evidence.member_count() == 1 && etcd.initial_peer_urls.len() > etcd.peer_urls.len();
    // After a restore, the members of the old cluster may start again.
    if has_problem || may_be_split || !etcd.restore_directories.is_empty() {
        let files = MemberFiles {
            data: &data,
            wal: &wal,
            setup: Some(&setup),
            report: etcd.data.as_ref(),
            is_copy_needed: evidence.leader.is_none() || evidence.change.is_some(),
        };
        let mut repair = read_repair_evidence(host, files, &memory(is_default), reader);
        repair.own.setup.is_default = is_default;
        etcd.old_peer_url = old_peer_url(&setup, &etcd, &repair.own.peer_urls);
        if let Some(log) = &mut etcd.log {
            let changed_at = settings_changed_at(host).filter(|at| !etcd.has_process && *at <= evidence.at);
            if etcd.has_process || row.state == MemberState::Unstarted {
                forget_removal(log, &file_times);
            }
            forget_error_of_former_files(log, &file_times);
            forget_old_error(log, repair.own.data, changed_at, evidence.at);
            apply_exit_error(log, &mut repair);
        }
        etcd.repair = Some(repair);
    }
    Some(with_error_context(host, &setup, etcd))
}

fn find_hung_file(host: &HostFiles, setup: &EtcdSetup) -> Option<UntrustedText> {
    let names = setup.settings.names().filter(|name| name.ends_with("-file") || name.ends_with("-dir"));
    let mut paths: Vec<_> = names.filter_map(|name| setup.path(name)).collect();
    if let Some(path) = setup.path("data-dir") {
        let data = DataDir { path };
        paths.extend([data.database(), data.wal()]);
    }
    paths.iter().find_map(|path| Some(with_path(path, &host.checked_path(path).err()?).to_string().into()))
}

/// Returns the first of the peer URLs in the db, if etcd serves none of them.
fn old_peer_url(setup: &EtcdSetup, etcd: &LocalEtcd, stored: &[UntrustedText]) -> Option<UntrustedText> {
    let is_served = stored
        .iter()
        .any(|url| etcd.peer_urls.contains(url) || setup.listens_at(url.raw()) && !etcd.has_left(url));
    if is_served || !setup.peer_urls().all(is_literal) {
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
        etcd.restore = Some(LocalRestore { id: id.into(), at, cluster_id, other_members });
    }
    // An older error is about the data before the restore, unless it is an error of the host.
    let Some(log) = &mut etcd.log else { return };
    let known = exit_cause(log);
    if log.last_line_at.is_some_and(|last| last < at) && known.is_none_or(|cause| !cause.rules_out_damage()) {
        log.exit_error = None;
        log.join_error = None;
        log.is_stopped = true;
    }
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
        etcd.has_process = data.is_database_open().map_err(|e| with_path(&data.database(), &e))?;
        let wal = wal_dir.map_or_else(|| data.wal(), Path::to_owned);
        etcd.data = (!etcd.has_process).then(|| DataReader::default().read(&data.database(), &wal));
        etcd.data_dir = Some(data.path);
    }
    Ok(etcd)
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
