//! Collects the evidence about the etcd of this host. It only reads.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;

use super::containers::Container;
use super::data_dir::{DataDir, resolve};
use super::data_files::DataReader;
use super::files::HostFiles;
use super::log::without_exit;
use super::manifest::PodManifest;
use super::old_error::{DataFileTimes, forget_error_of_former_files};
use super::process::{DB_FILE, HostProcess};
use super::repair_evidence::{MemberFiles, RememberedState, is_literal};
use super::seen_process::SeenProcess;
use super::settings::EtcdSettings;
use super::static_pods::{API_SERVER, MANIFEST_DIRECTORY, STOPPED_DIRECTORY, StaticPods};
use super::trust::HostTrust;
use super::values::{free_space, lacks_inodes};
use crate::model::endpoint::Transport;
use crate::model::installation::{Installation, InstallationKind};
use crate::model::local_etcd::{
    CertificateFile, CertificateRole, LocalContainer, LocalEtcd, LocalRestore, UnmountedFile,
};
use crate::model::log::LogReport;
use crate::model::messages::{Cause, Remedy};
use crate::model::repair::{OwnData, OwnRole, RepairEvidence};
use crate::model::settings::{DEFAULT_PEER_URL, covers, is_true};
use crate::model::units::time_between;
use crate::model::{ClusterView, Endpoint};
use crate::os::IS_LINUX;

/// Nearly all errors of a start come within this time. An older process is not in the crash loop that its log may show.
const START_TIME: Duration = Duration::from_secs(10);
/// After this time, a member with another cluster id has a new problem, and must not get the old snapshot.
const MAX_RESTORE_AGE: Duration = Duration::from_secs(3 * 86_400);
/// The kubelet starts a container again within five minutes. An older error may be about other data.
const MAX_ERROR_AGE: Duration = Duration::from_secs(600);
pub(super) const DEFAULT_CLIENT_URL: &str = "http://127.0.0.1:2379";

/// The settings of one etcd on this host.
#[derive(Debug)]
pub struct EtcdSetup {
    pub settings: EtcdSettings,
    pub(super) kind: InstallationKind,
    pub(super) pod: Option<PodManifest>,
    /// Whether the host name stands for a `--name` that no file has.
    pub(super) is_name_guessed: bool,
    pub(super) container: Option<Container>,
    /// See [`LocalEtcd::containers`].
    pub(super) containers: Vec<LocalContainer>,
    /// The file to which a plain process writes its standard error, and the owner of that file.
    pub(super) output: Option<(PathBuf, u32)>,
}

impl EtcdSetup {
    pub(super) const fn new(kind: InstallationKind, settings: EtcdSettings) -> Self {
        Self {
            settings,
            kind,
            pod: None,
            is_name_guessed: false,
            container: None,
            containers: Vec::new(),
            output: None,
        }
    }

    /// Returns whether other hosts can reach this etcd. With the defaults of a package they cannot.
    pub(super) fn has_network_address(&self) -> bool {
        let urls = self.settings.get("listen-client-urls").unwrap_or_default().split(',');
        urls.chain(self.peer_urls()).any(|url| Endpoint::parse(url).is_ok_and(|url| !url.is_loopback()))
    }

    /// Returns `--name`, or etcd's default.
    pub fn name(&self) -> &str {
        self.settings.get("name").unwrap_or("default")
    }

    /// Returns `--initial-advertise-peer-urls`, or etcd's default. `member update` does not change them.
    pub fn peer_urls(&self) -> impl Iterator<Item = &str> {
        self.settings.get("initial-advertise-peer-urls").unwrap_or(DEFAULT_PEER_URL).split(',')
    }

    /// Returns what starts this etcd.
    pub fn installation(&self) -> Installation {
        if let Some(container) = &self.container {
            return container.installation();
        }
        let moved = self.kind.layout().static_pod.as_ref().map(|files| Path::new(files.moved));
        Installation {
            kind: self.kind,
            is_manifest_moved: self.pod.as_ref().is_some_and(|pod| Some(pod.path.as_path()) == moved),
            data_dir: self.path("data-dir"),
            ..Installation::default()
        }
    }

    pub(super) fn has_force_new_cluster(&self) -> bool {
        self.settings.get("force-new-cluster").is_some_and(is_true)
    }

    fn listens_at(&self, peer_url: &str) -> bool {
        let listeners = self.settings.get("listen-peer-urls").unwrap_or(DEFAULT_PEER_URL).split(',');
        let mut listeners = listeners.filter_map(|url| Endpoint::parse(url).ok());
        Endpoint::parse(peer_url).is_ok_and(|url| listeners.any(|listener| covers(&listener, &url)))
    }

    /// Returns the evidence that the settings alone give.
    fn to_local_etcd(&self) -> LocalEtcd {
        LocalEtcd {
            name: self.name().into(),
            peer_urls: self.peer_urls().map(Into::into).collect(),
            initial_peer_urls: self.settings.initial_cluster().map(|(_, url)| url.into()).collect(),
            installation: self.installation(),
            has_force_new_cluster: self.has_force_new_cluster(),
            listens_at_peer_url: self.peer_urls().any(|url| self.listens_at(url)),
            peer_credentials: self.peer_credentials(),
            containers: self.containers.clone(),
            container_problem: self.container.as_ref().and_then(Container::problem),
            data_dir: self.path("data-dir"),
            ..LocalEtcd::default()
        }
    }

    /// Returns the URL for a client on this host, or etcd's default. `None` if it does not parse.
    pub fn client_url(&self) -> Option<Endpoint> {
        Endpoint::parse(self.settings.client_url().as_deref().unwrap_or(DEFAULT_CLIENT_URL)).ok()
    }

    /// Returns the path on the host that a setting names. It is `None` for a relative path.
    pub fn path(&self, setting: &str) -> Option<PathBuf> {
        self.host_path(self.settings.get(setting)?.as_ref())
    }

    /// Returns the path on the host for a path as etcd sees it.
    pub(super) fn host_path(&self, path: &Path) -> Option<PathBuf> {
        match (&self.container, &self.pod) {
            (Some(container), _) => container.host_path(path),
            _ if !path.is_absolute() => None,
            (None, Some(pod)) => pod.host_path(path),
            (None, None) => Some(path.into()),
        }
    }
}

impl HostFiles {
    /// Returns the settings that root has stored, those in use first. It needs no running etcd.
    pub fn stored_setups(&self) -> impl Iterator<Item = EtcdSetup> {
        self.installed_setups().into_iter()
    }

    /// Returns the manifest of the etcd with this data directory, if the user has moved it away.
    pub fn moved_manifest(&self, data: &DataDir) -> Option<PodManifest> {
        let setup = self.stored_setups().find(|setup| setup.installation().is_manifest_moved)?;
        (resolve(&setup.path("data-dir")?) == data.path).then_some(setup.pod?)
    }

    /// A restore may have stopped the pod.
    pub(super) fn manifest(&self, name: &str) -> Option<PodManifest> {
        let paths = [Path::new(MANIFEST_DIRECTORY).join(name), stopped_manifests().join(name)];
        paths.iter().find_map(|path| self.read_manifest(path))
    }

    pub(super) fn read_manifest(&self, path: &Path) -> Option<PodManifest> {
        PodManifest::parse(path, &self.read(path).ok()?).ok()
    }

    /// Returns `None` if no etcd of this host belongs to the cluster of `view`. `is_found_here` means that the user has not selected
    /// the cluster. The files of a member are verified only if it is down, and has not been stopped on purpose. `memory` gets
    /// whether this is the first etcd of the host.
    pub fn inspect(
        &self,
        view: &ClusterView,
        is_found_here: bool,
        last_process: Option<&SeenProcess>,
        reader: &mut DataReader,
        memory: impl FnOnce(bool) -> RememberedState,
    ) -> Option<LocalEtcd> {
        if !IS_LINUX {
            // Without `/proc`, a running etcd would count as stopped.
            return None;
        }
        let processes = self.etcd_processes();
        if is_found_here
            && processes.is_empty()
            && let Some(etcd) = self.etcd_with_invalid_manifest()
            && view.row_of(&etcd).is_some_and(|m| !m.state.is_responding())
        {
            return Some(etcd);
        }
        let (mut setup, is_default, mut etcd) =
            self.find_member(view, is_found_here, &processes, last_process)?;
        let row = view.row_of(&etcd)?;
        if setup.is_name_guessed && row.listed && !row.name.is_empty() {
            setup.settings.set("name", row.name.raw());
            etcd.name = row.name.clone();
        }
        let process = self.process_of(&setup, processes);
        let process = process.as_ref();
        let has_started = row.state.is_responding() || process.is_some_and(|p| p.age() > START_TIME);
        etcd.has_process = process.is_some();
        etcd.certificates = self.certificates(&setup);
        etcd.settings = self.settings_report(&setup, process, row);
        if !has_started {
            etcd.unmounted_files = self.unmounted_files(&setup);
            etcd.denied_file = self.denied_file(&setup);
            etcd.supervisor = process.is_none().then(|| self.supervisor(setup.kind, view.at)).flatten();
        }
        let data = etcd.data_dir.as_ref().map(|path| DataDir { path: self.path(path) });
        let file_times =
            data.as_ref().map(|data| DataFileTimes::read(&data.database(), &self.wal_of(&setup, data)));
        if !row.state.is_healthy() {
            etcd.setting_places = self.setting_places(&setup);
            let log = self.log_of(&setup);
            etcd.holder = log
                .as_ref()
                .filter(|_| !row.state.is_responding())
                .and_then(|log| self.find_holder(&setup, log));
            etcd.log = if has_started { log.map(without_exit) } else { log };
            etcd.oom_kills = if has_started {
                None
            } else {
                setup.container.as_ref().map_or_else(|| self.oom_kills(), Container::oom_kills)
            };
        }
        if etcd.holder.is_none() && (row.state.is_responding() || row.separate.is_some()) {
            etcd.holder = self.find_other_etcd(&setup, view.alarming_change().is_some());
        }
        let Some((data, file_times)) = data.zip(file_times) else {
            return Some(self.with_mentions(&setup, etcd));
        };
        let wal = self.wal_of(&setup, &data);
        etcd.disk_free = [&data.path, &wal].into_iter().filter_map(|path| free_space(path)).min();
        etcd.lacks_inodes = [&data.path, &wal].into_iter().any(|path| lacks_inodes(path));
        etcd.has_deleted_db =
            process.is_some() && !data.database().exists() && data.has_etcd_with_deleted_database();
        etcd.restore_directories = data.restore_directories();
        read_last_restore(&data, &mut etcd, view.at);
        let pods =
            StaticPods { running: self.path(MANIFEST_DIRECTORY), stopped: self.path(stopped_manifests()) };
        if pods.has_stopped_pods() || !has_started {
            etcd.interrupted_restore = data.interrupted_restore(&pods);
        }
        if !has_started && !etcd.log.as_ref().is_some_and(|log| log.is_stopped) {
            etcd.data = Some(reader.read(&data.database(), &wal));
        }
        // A learner still reports a leader that is dead.
        let has_problem = !row.state.is_healthy()
            || row.learner
            || view.outage().is_some()
            || view.alarming_change().is_some();
        let may_be_split = view.member_count() == 1 && etcd.initial_peer_urls.len() > etcd.peer_urls.len();
        // After a restore, the members of the old cluster may start again.
        if has_problem || may_be_split || !etcd.restore_directories.is_empty() {
            let files = MemberFiles {
                data: &data,
                wal: &wal,
                setup: Some(&setup),
                report: etcd.data.as_ref(),
                is_copy_needed: view.leader.is_none() || view.change.is_some(),
            };
            let mut evidence = self.repair_evidence(files, &memory(is_default), reader);
            evidence.own.setup.is_default = is_default;
            let stored = &evidence.own.peer_urls;
            let is_served = stored.iter().any(|url| {
                etcd.peer_urls.contains(url) || setup.listens_at(url.raw()) && !etcd.has_left(url)
            });
            etcd.old_peer_url =
                stored.first().filter(|_| !is_served && setup.peer_urls().all(is_literal)).cloned();
            if let Some(log) = &mut etcd.log {
                let changed_at = self.settings_changed_at().filter(|at| !etcd.has_process && *at <= view.at);
                forget_error_of_former_files(log, &file_times);
                forget_old_error(log, evidence.own.data, changed_at, view.at);
                apply_exit_error(log, &mut evidence);
            }
            etcd.repair = Some(evidence);
        }
        Some(self.with_mentions(&setup, etcd))
    }

    fn with_mentions(&self, setup: &EtcdSetup, etcd: LocalEtcd) -> LocalEtcd {
        let error = etcd.log.as_ref().and_then(|log| log.exit_error.as_ref());
        LocalEtcd {
            mentions: error.map(|error| self.describe_mentions(setup, error)).unwrap_or_default(),
            ..etcd
        }
    }

    /// Tries the stored settings, the containers, the processes, and last the process of an earlier run. The flag in the result is
    /// true for the first etcd of the host.
    fn find_member(
        &self,
        view: &ClusterView,
        is_found_here: bool,
        processes: &[HostProcess],
        last_process: Option<&SeenProcess>,
    ) -> Option<(EtcdSetup, bool, LocalEtcd)> {
        let member = |setup: EtcdSetup, is_default, client_url| {
            let etcd = LocalEtcd { client_url, ..setup.to_local_etcd() };
            view.row_of(&etcd).map(|_| (setup, is_default, etcd))
        };
        let on_host = |setup: EtcdSetup, is_default| {
            let client_url = setup.client_url().filter(|_| is_found_here);
            member(setup, is_default, client_url)
        };
        let is_down = |etcd: &LocalEtcd| view.row_of(etcd).is_some_and(|m| !m.state.is_responding());
        self.stored_setups()
            .enumerate()
            // Only a program can list the containers of Podman.
            .filter(|(_, s)| {
                s.kind != InstallationKind::Systemd
                    || !self.yields_to_container(&s.settings, Self::containers)
            })
            .find_map(|(i, setup)| on_host(setup, i == 0))
            .or_else(|| self.container_of(view).and_then(|(setup, endpoint)| member(setup, false, endpoint)))
            .or_else(|| {
                processes.iter().find_map(|process| on_host(EtcdSetup::from_process(process)?, false))
            })
            .or_else(|| on_host(last_process?.to_setup(), false).filter(|(_, _, etcd)| is_down(etcd)))
    }

    pub(super) fn process_of(&self, setup: &EtcdSetup, processes: Vec<HostProcess>) -> Option<HostProcess> {
        if let Some(container) = &setup.container {
            return HostProcess::from_directory(self.path(format!("/proc/{}", container.pid()?)));
        }
        // The settings of a protected process are unknown, so it may be this etcd.
        let is_same = |p: &HostProcess| {
            p.is_protected()
                || p.etcd_settings().is_ok_and(|s| s.get("data-dir") == setup.settings.get("data-dir"))
        };
        self.embedding_process(setup.kind).or_else(|| processes.into_iter().find(is_same))
    }

    /// k3s also runs while its etcd has stopped, or waits to join.
    fn embedding_process(&self, kind: InstallationKind) -> Option<HostProcess> {
        let name = kind.layout().embedding_process?;
        let trust = HostTrust::new(self);
        let has_db =
            |p: &HostProcess| p.is_protected() || p.open_files().any(|file| file.target.contains(DB_FILE));
        trust.trusted_servers().find(|p| p.name == name && trust.has_host_network(p) && has_db(p))
    }

    fn wal_of(&self, setup: &EtcdSetup, data: &DataDir) -> PathBuf {
        setup.path("wal-dir").map_or_else(|| data.wal(), |path| self.path(path))
    }

    /// Adds what only the recent log shows: the member was removed before its db had that, or its db is too old for its WAL.
    pub fn apply_logged_error(&self, setup: &EtcdSetup, data: &DataDir, evidence: &mut RepairEvidence) {
        let file_times = DataFileTimes::read(&data.database(), &self.wal_of(setup, data));
        let Some(mut log) = self.log_of(setup).filter(|log| log.last_line_at > data.restored_at()) else {
            return;
        };
        forget_error_of_former_files(&mut log, &file_times);
        forget_old_error(&mut log, evidence.own.data, self.settings_changed_at(), Timestamp::now());
        let known = log.exit_error.as_ref().and_then(|error| error.known);
        if known.is_some_and(|known| known.row().remedy == Remedy::Membership || known == Cause::DbBehindWal)
        {
            apply_exit_error(&log, evidence);
        }
    }

    pub(super) fn unmounted_files(&self, setup: &EtcdSetup) -> Vec<UnmountedFile> {
        let names =
            setup.settings.names().filter(|name| name.ends_with("-file") && setup.path(name).is_none());
        let paths = names.filter_map(|name| setup.settings.get(name)).map(Path::new);
        paths
            .filter(|path| path.is_absolute() && self.path(path).is_file())
            .map(|path| UnmountedFile {
                path: path.into(),
                mount: setup.container.as_ref().and_then(|c| c.mount_with(path)),
            })
            .collect()
    }

    fn certificates(&self, setup: &EtcdSetup) -> Vec<CertificateFile> {
        let urls = setup.peer_urls().filter_map(|url| Endpoint::parse(url).ok());
        let hosts: Vec<_> =
            urls.filter(|url| url.transport() == Transport::Tls).map(|url| url.host().into()).collect();
        let of_api_server = self.manifest(API_SERVER).filter(|_| setup.pod.is_some());
        let of_api_server = of_api_server.and_then(|pod| pod.flag("etcd-certfile")).map(PathBuf::from);
        let files = [
            (CertificateRole::Server, setup.path("cert-file"), &[][..]),
            (CertificateRole::Peer, setup.path("peer-cert-file").filter(|_| !hosts.is_empty()), &hosts),
            (CertificateRole::ApiServer, of_api_server, &[]),
        ];
        files.into_iter().filter_map(|(role, path, hosts)| self.certificate(role, &path?, hosts)).collect()
    }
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
    let known = log.exit_error.as_ref().and_then(|error| error.known);
    if log.last_line_at.is_some_and(|last| last < at) && known.is_none_or(|cause| !cause.rules_out_damage()) {
        log.exit_error = None;
        log.join_error = None;
        log.is_stopped = true;
    }
}

/// An error about the data counts less than files that are valid now, if it is old or from before the last change of the settings.
fn forget_old_error(
    log: &mut LogReport,
    data: OwnData,
    settings_changed_at: Option<Timestamp>,
    now: Timestamp,
) {
    let Some((known, at)) = log.exit_error.as_ref().and_then(|error| error.known).zip(log.last_line_at)
    else {
        return;
    };
    let has_new_settings = settings_changed_at > Some(at);
    let is_old = if known.row().remedy.needs_new_data() {
        // etcd logs this error only if it has no WAL.
        has_new_settings || time_between(at, now) > MAX_ERROR_AGE || known == Cause::AlreadyBootstrapped
    } else {
        has_new_settings && known == Cause::NoPermission
    };
    if is_old && matches!(data, OwnData::Good(_)) {
        (log.exit_error, log.is_stopped) = (None, true);
    }
}

/// etcd finds problems that valid files do not show.
fn apply_exit_error(log: &LogReport, evidence: &mut RepairEvidence) {
    evidence.own.is_running &= log.exit_error.is_none();
    let known = log.exit_error.as_ref().and_then(|error| error.known);
    let Some(remedy) = known.map(|known| known.row().remedy).filter(|remedy| remedy.needs_new_data()) else {
        return;
    };
    evidence.own.data = evidence.own.data.rejected();
    if remedy == Remedy::Membership {
        evidence.own.role = OwnRole::Removed;
    }
}

fn stopped_manifests() -> PathBuf {
    Path::new(MANIFEST_DIRECTORY).with_file_name(STOPPED_DIRECTORY)
}

/// Collects the evidence from a data directory that the user names. It can be a copy from another host.
///
/// # Errors
/// Fails if a path cannot be read.
pub fn inspect_files(data_dir: Option<&Path>, wal_dir: Option<&Path>) -> io::Result<LocalEtcd> {
    let with_path = |path: &Path, e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", path.display()));
    let mut etcd = LocalEtcd { name: "etcd".into(), ..LocalEtcd::default() };
    if let Some(path) = data_dir {
        let data = DataDir { path: std::path::absolute(path)? };
        data.member().read_dir().map_err(|e| with_path(&data.member(), e))?;
        etcd.has_process = data.is_database_open().map_err(|e| with_path(&data.database(), e))?;
        let wal = wal_dir.map_or_else(|| data.wal(), Path::to_owned);
        etcd.data = (!etcd.has_process).then(|| DataReader::default().read(&data.database(), &wal));
        etcd.data_dir = Some(data.path);
    }
    Ok(etcd)
}
