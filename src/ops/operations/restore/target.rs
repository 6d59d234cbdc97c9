//! Decides what is restored where, from the request, the snapshot and the files of this host.
//!
//! Each value comes from the first source that has it:
//!
//! | value | sources |
//! |---|---|
//! | data directory | `--data-dir`; etcd's static pod. Other settings only give a hint in the error. |
//! | WAL directory | `--wal-dir`; the settings of the etcd with this data directory; `member/wal` |
//! | name | `--name`; etcd's static pod; the only member of the new cluster |
//! | restore id | `--restore-id`; the last restore here, if it had the same data and members; a new id |
//!
//! A finished restore also gets a new id if its data is gone again: see `must_start_again`.
//!
//! Example: a restore was killed, and the user repeats its command. It gets the same id, so it continues.
//! With another snapshot it gets a new id, and starts from the beginning.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use itertools::Itertools;
use jiff::Timestamp;
use thiserror::Error;

use super::request::{DeleteChoice, KUBERNETES_NEEDS_BUMP, MAX_REVISION, RestoreId, RestoreRequest, bump_at};
use super::uncommitted_writes::UncommittedWrites;
use super::wal::{WalSetting, has_data_dir};
use super::wal_writes::WalWrites;
use crate::advice::installation::Repairs;
use crate::host::data::directory::DataDir;
use crate::host::data::restore::{RestoreStage, resolve};
use crate::host::static_pods::{ETCD, StaticPods};
use crate::host::{
    DataReader, EtcdSettings, EtcdSetup, Etcdutl, HostFiles, PodManifest, ProgramError, ReplayedWal,
    SettingsError, container_with_data, member_with_other_directory, moved_manifest, stored_setups,
};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::membership::MemberRecord;
use crate::model::text::{quoted_path, shell_quoted};
use crate::model::version::Release;
use crate::model::{ClusterId, MemberId, RaftIndex, Revision};
use crate::os::{PathRule, is_own_user};
use crate::snapshot::{
    Damage, IntegrityCheck, Platform, RestoredState, Snapshot, SnapshotError, SnapshotMetadata,
    SnapshotStatus, UnknownMembersError, V2Keys, VerifyDepth, check_trailer_and_metadata, compact_revision,
    inspect, needed_release, restored_cluster_id, restored_members, stored_members, verify_file,
};

/// The reason why a request does not describe a restore. Nothing was changed.
#[derive(Debug, Error)]
pub enum RestoreError {
    #[error(
        "the data directory is unknown: run this on the host of a member, with --data-dir. For k3s, RKE2, \
         k0s, OpenShift, Talos or a StatefulSet, --installation KIND shows the steps or the manual"
    )]
    UnknownDataDirectory,
    #[error("choose the container: {}", list_containers(.0))]
    UnnamedContainer(Vec<(String, PathBuf)>),
    #[error("no data directory was given. For the etcd of this host, add --data-dir={}", quoted_path(.0))]
    UnnamedDataDirectory(PathBuf),
    #[error("the data directory is unknown, because {0}. Correct that, or use --data-dir")]
    Manifest(SettingsError),
    #[error(transparent)]
    UnknownMembers(#[from] UnknownMembersError),
    #[error("name the member of this host with --name: {}", .0.join(", "))]
    UnknownName(Vec<String>),
    #[error(
        "--restore-id {0} is mistyped, or is for another snapshot or other members: use the same file and \
         --initial-cluster on all hosts"
    )]
    WrongId(RestoreId),
    #[error(
        "--initial-advertise-peer-urls contradicts the plan, in which {name} has {planned}: correct it, or \
         --name, or --initial-cluster"
    )]
    WrongPeerUrls { name: String, planned: String },
    #[error(
        "this restore has started without a higher revision, and all members need the same one: remove \
         --bump-revision and --mark-compacted"
    )]
    NoBump,
    #[error(
        "this restore has started with a higher revision, and all members need the same one: remove \
         --bump-revision"
    )]
    HasBump,
    #[error("{}", KUBERNETES_NEEDS_BUMP)]
    KubernetesNeedsBump,
    #[error("--bump-revision is more than the {0} that this restore can add: remove it and --mark-compacted")]
    SmallerBump(i64),
    #[error("{0}. Use another file: etcdtop snapshot list shows the saved snapshots")]
    Snapshot(SnapshotError),
    #[error(
        "{0}, and that user could choose or read the restored data. Use a path that only root and the user \
         of etcd control"
    )]
    UntrustedPath(std::io::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

fn list_containers(containers: &[(String, PathBuf)]) -> String {
    containers
        .iter()
        .map(|(name, path)| format!("--data-dir={} for {}", quoted_path(path), shell_quoted(name)))
        .join(", ")
}

impl RestoreError {
    /// Returns whether the user must correct a flag.
    pub const fn is_usage(&self) -> bool {
        match self {
            Self::UnknownDataDirectory
            | Self::UnnamedContainer(_)
            | Self::UnnamedDataDirectory(_)
            | Self::UntrustedPath(_)
            | Self::UnknownMembers(_)
            | Self::UnknownName(_)
            | Self::WrongPeerUrls { .. }
            | Self::NoBump
            | Self::HasBump
            | Self::KubernetesNeedsBump
            | Self::SmallerBump(_)
            | Self::WrongId(_) => true,
            Self::Manifest(_) | Self::Snapshot(_) | Self::Io(_) => false,
        }
    }
}

/// The static pod of etcd, with the settings that it gives etcd.
pub(super) struct EtcdPod {
    pub(super) manifest: PodManifest,
    pub(super) settings: EtcdSettings,
}

impl EtcdPod {
    fn read(pods: &StaticPods) -> Result<Option<Self>, SettingsError> {
        let Some(manifest) = pods.read(ETCD)? else { return Ok(None) };
        Ok(Some(Self { settings: manifest.etcd_settings(&HostFiles::this())?, manifest }))
    }

    pub(super) fn data_directory(&self) -> Option<PathBuf> {
        self.manifest.data_directory(&self.settings).map(|directory| resolve(&directory))
    }
}

/// The member of this host, if the restore writes into another directory.
pub(super) struct UntouchedMember {
    pub(super) setup: EtcdSetup,
    pub(super) data: DataDir,
    pub(super) wal: PathBuf,
}

impl UntouchedMember {
    fn find(request: &RestoreRequest, target: &DataDir, pod: Option<&EtcdPod>) -> Option<Self> {
        let is_of_pod = pod.and_then(EtcdPod::data_directory).as_ref() == Some(&target.path);
        if request.is_recovery() || request.moves_pods || is_of_pod || target.is_in_use().unwrap_or(false) {
            return None;
        }
        let (setup, data) = member_with_other_directory(&HostFiles::this(), &target.path)?;
        let wal = setup.path("wal-dir").unwrap_or_else(|| data.wal());
        Some(Self { setup, data, wal })
    }
}

/// A request, completed from the snapshot and the files of this host.
pub struct MemberRestore {
    pub(super) request: RestoreRequest,
    pub(super) file: PathBuf,
    /// After a replay of the WAL, this is the copy with its writes.
    pub(super) snapshot: Snapshot,
    pub(super) status: SnapshotStatus,
    /// The revision of `file`, also after a replay.
    pub(super) file_revision: Revision,
    pub(super) wal_writes: WalWrites,
    pub(super) uncommitted: UncommittedWrites,
    /// The old data has them, and the new data does not. `None` if the old data is gone.
    pub(super) v2_keys: Option<V2Keys>,
    /// The last write in the WAL of a recovery, when the plan was made.
    pub(super) last_wal_write: Option<RaftIndex>,
    /// What the last recovery on this host has replayed.
    pub(super) earlier_replay: Option<ReplayedWal>,
    /// The error has the reason for each program that was not accepted.
    pub(super) etcdutl: Result<Etcdutl, Vec<ProgramError>>,
    /// The etcd of the replay, if only the running member leads to it.
    pub(super) etcd_in_process: Option<PathBuf>,
    /// The highest known revision of the cluster that is replaced, or 0.
    pub(super) old_revision: Revision,
    /// The file needs this minor release. It is `None` for 3.5 and older.
    pub(super) release: Option<(u32, u32)>,
    pub(super) metadata: Option<SnapshotMetadata>,
    pub(super) platform: Platform,
    /// The snapshot has namespaces of Kubernetes below these values of `--etcd-prefix`.
    pub(super) kubernetes_roots: BTreeSet<Vec<u8>>,
    pub(super) state: RestoredState,
    pub(super) damage: Option<Damage>,
    pub(super) compact_revision: Revision,
    /// The snapshot has these members.
    pub(super) former_members: Vec<MemberRecord>,
    /// The names and peer URLs of the new members are sorted by name, and there is at least one member.
    pub(super) members: Vec<(String, Vec<String>)>,
    pub(super) initial_cluster: String,
    pub name: String,
    pub(super) peer_urls: String,
    pub(super) data: DataDir,
    pub(super) untouched_member: Option<UntouchedMember>,
    pub(super) wal_setting: WalSetting,
    /// `None` if the WAL is in `member/wal`.
    pub(super) wal_dir: Option<PathBuf>,
    /// `Ok(None)` if etcd has no manifest.
    pub(super) etcd_pod: Result<Option<EtcdPod>, SettingsError>,
    /// The manifest of etcd, if the user has stopped the pod by hand.
    pub(super) moved_manifest: Option<PodManifest>,
    /// The data and the members, which the checksum of an id covers.
    pub(super) contents: String,
    pub(super) id: RestoreId,
    /// A restore that starts now would get this id.
    pub(super) new_id: RestoreId,
    pub(super) stage: RestoreStage,
    /// Keeps the results of full verifications between the checks before each step.
    pub(super) reader: Mutex<DataReader>,
}

impl MemberRestore {
    /// Reads the whole snapshot and changes nothing. Most damage is not an error here: the checks block it.
    /// [`Self::complete`] must follow.
    pub fn new(request: RestoreRequest) -> Result<Self, RestoreError> {
        let etcd_pod = EtcdPod::read(&request.pods);
        let pod = etcd_pod.as_ref().ok().and_then(Option::as_ref);
        let Some(data) = choose_data_dir(&request, pod) else {
            return Err(explain_missing_data_dir(etcd_pod.err()));
        };
        let wal_setting = find_wal_setting(&data, pod);
        let wal_dir = request.wal_dir.as_deref().or(wal_setting.directory()).map(resolve);
        check_paths_are_trusted(&request, &data, wal_dir.as_deref())?;

        let snapshot = Snapshot::open(&request.file).map_err(RestoreError::Snapshot)?;
        let report = verify_file(&snapshot, VerifyDepth::Full).map_err(RestoreError::Snapshot)?;
        let inspected = inspect(&snapshot);
        let damage = first_damage(&request, &snapshot, &report.damages, inspected.as_ref().err());
        let inspected = inspected.unwrap_or_default();
        let metadata = SnapshotMetadata::from_snapshot(&snapshot);

        let mut members = restored_members(metadata.as_ref(), &request.members)?;
        members.sort();
        let (name, urls) = choose_member(&request, pod, &members)?;
        let initial_cluster = format_members(&members);

        let last_id = data.restore_ids().filter_map(|id| RestoreId::parse(&id).ok()).max();
        let earlier_replay =
            last_id.as_ref().and_then(|id| data.restore_start(&id.to_string())?.replayed_wal);
        let hash = match (&request.survivor, earlier_replay) {
            // The stop of a static pod can change the hash, and a new id would lose the replayed writes.
            (Some(survivor), Some(replay)) if survivor.is_resumed => replay.db_hash,
            _ => report.status.hash,
        };
        let contents = format!("{hash} {} {initial_cluster}", report.status.revision.0);
        let new_id = new_id_after(last_id.as_ref(), &contents);
        let id = if let Some(named) = &request.restore_id {
            named.clone()
        } else if let Some(last) = last_id
            && last.is_for(&contents)
            && !must_start_again(&request, &data, &last, members.len())
        {
            last
        } else {
            new_id.clone()
        };
        // Damage changes the contents. The checks then report the damage, which is the real cause.
        if damage.is_none() && !id.is_for(&contents) {
            return Err(RestoreError::WrongId(id));
        }
        let restore = Self {
            file: request.file.canonicalize()?,
            release: needed_release(&snapshot),
            file_revision: report.status.revision,
            status: report.status,
            wal_writes: WalWrites::None,
            uncommitted: UncommittedWrites::default(),
            v2_keys: None,
            last_wal_write: None,
            earlier_replay,
            etcdutl: Err(Vec::new()),
            etcd_in_process: None,
            old_revision: Revision(0),
            contents,
            metadata,
            platform: Platform::from_contents(&inspected),
            kubernetes_roots: inspected.kubernetes_roots,
            state: RestoredState::read(&snapshot),
            damage,
            compact_revision: compact_revision(&snapshot),
            former_members: stored_members(&snapshot).unwrap_or_default(),
            snapshot,
            initial_cluster,
            name: name.clone(),
            peer_urls: urls.join(","),
            members,
            wal_dir: wal_dir.filter(|wal| *wal != data.wal()),
            wal_setting,
            stage: data.stage(&id.to_string()),
            moved_manifest: moved_manifest(&HostFiles::this(), &data),
            untouched_member: UntouchedMember::find(&request, &data, pod),
            data,
            etcd_pod,
            id,
            new_id,
            request,
            reader: Mutex::default(),
        };
        restore.check_peer_url_flag()?;
        // Damage changes the contents that the id is compared with. The checks report it.
        if restore.damage.is_none() {
            restore.check_bump_flag()?;
        }
        Ok(restore)
    }

    /// Starts again with the answer of the user. [`Self::complete`] must follow.
    pub fn with_delete_choice(self, choice: DeleteChoice) -> Result<Self, RestoreError> {
        let mut request = self.request;
        request.recovery.uncommitted_deletes = Some(choice);
        Self::new(request)
    }

    fn check_peer_url_flag(&self) -> Result<(), RestoreError> {
        let pasted = &self.request.pasted;
        let urls = pasted.peer_urls.iter().map(String::as_str).sorted();
        if !pasted.peer_urls.is_empty() && !urls.eq(self.peer_urls.split(',').sorted()) {
            return Err(RestoreError::WrongPeerUrls {
                name: self.name.clone(),
                planned: self.peer_urls.clone(),
            });
        }
        Ok(())
    }

    /// Returns whether another host or an earlier run has decided the revision.
    const fn has_started(&self) -> bool {
        self.request.restore_id.is_some()
            || matches!(self.stage, RestoreStage::Prepared | RestoreStage::Replaced)
    }

    pub(super) fn can_keep_revision(&self) -> bool {
        self.platform == Platform::Other && !self.has_started()
    }

    fn check_bump_flag(&self) -> Result<(), RestoreError> {
        let has_started = self.has_started();
        if self.request.keeps_revision && self.platform != Platform::Other {
            return Err(RestoreError::KubernetesNeedsBump);
        }
        if self.request.keeps_revision && has_started && self.bump().is_some() {
            return Err(RestoreError::HasBump);
        }
        let pasted = &self.request.pasted;
        if pasted.bump == 0 {
            return Ok(());
        }
        // A new id leaves room for the flag.
        let room = (MAX_REVISION - 1).saturating_sub(self.status.revision.0).max(0);
        let bump = if has_started { self.bump().ok_or(RestoreError::NoBump)? } else { room };
        if pasted.bump > bump {
            return Err(RestoreError::SmallerBump(bump));
        }
        Ok(())
    }

    /// Says how far an earlier run of this restore got, if it has not finished.
    pub fn earlier_progress(&self) -> Option<&'static str> {
        let has_started = self.data.restore_directory(&self.id.to_string()).exists();
        match self.stage {
            RestoreStage::NotPrepared if has_started => Some("it has not changed the old data"),
            RestoreStage::Prepared if self.data.member().is_dir() => {
                Some("the new data is ready, but not in place")
            }
            RestoreStage::Prepared => {
                Some("the new data is ready, and no data is in place. Do not start etcd")
            }
            RestoreStage::Replaced => Some("it has moved the new data into place"),
            RestoreStage::NotPrepared | RestoreStage::Finished => None,
        }
    }

    /// Says how to continue, and where the manifests of stopped pods are.
    pub fn advice_after_failure(&self) -> String {
        let advice = "Nothing was deleted, and the same command continues the restore";
        let pods = &self.request.pods;
        if pods.has_stopped_pods() {
            return format!("{advice}. The manifests of the stopped pods are in {}", pods.stopped.display());
        }
        advice.into()
    }

    /// Returns the member whose data the file has, if that is known.
    pub(super) fn source(&self) -> Option<MemberId> {
        let survivor = self.request.survivor.as_ref().map(|survivor| survivor.member.id);
        survivor.or(self.metadata.as_ref().map(|metadata| metadata.taken_from))
    }

    /// Returns the installation that uses the data directory.
    pub(super) fn installation(&self) -> Installation {
        if self.request.moves_pods {
            return InstallationKind::Kubeadm.into();
        }
        let host = HostFiles::this();
        let stored = stored_setups(&host).find(|setup| has_data_dir(setup, &self.data.path));
        let setup = stored.or_else(|| container_with_data(&host, &self.data.path));
        let mut installation = setup.map_or_default(|setup| setup.installation());
        if let Some(chosen) = self.request.installation
            && chosen.row().repairs == Repairs::Etcdtop
        {
            installation.kind = chosen;
        }
        installation
    }

    /// Returns the directory of the WAL that is replaced.
    pub(super) fn wal(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.data.wal())
    }

    /// Returns the data directory and the WAL with which etcd has run so far.
    pub(super) fn old_files(&self) -> (&DataDir, PathBuf) {
        match &self.untouched_member {
            Some(member) => (&member.data, member.wal.clone()),
            None => (&self.data, self.wal()),
        }
    }

    /// Reads from the disk whether the data is still to be replaced. `stage` is from the start of this run.
    pub(super) fn has_old_data(&self) -> bool {
        self.data.stage(&self.id.to_string()) < RestoreStage::Replaced
    }

    /// Returns whether this host has the first member by name, whose restore makes the id for all.
    pub(super) fn is_first_member(&self) -> bool {
        self.name == self.members[0].0
    }

    pub(super) fn is_of_static_pod(&self) -> bool {
        matches!(&self.etcd_pod, Ok(Some(pod)) if pod.data_directory().as_ref() == Some(&self.data.path))
    }

    /// Returns the new members of the other hosts.
    pub(super) fn other_names(&self) -> impl Iterator<Item = &String> {
        self.members.iter().map(|(name, _)| name).filter(|name| **name != self.name)
    }

    pub(super) fn token(&self) -> String {
        format!("restored-{}", self.id)
    }

    pub(super) fn cluster_id(&self) -> ClusterId {
        restored_cluster_id(&self.members, &self.token())
    }

    /// Returns the manifest that names the image of etcd.
    pub(super) const fn manifest(&self) -> Option<&PodManifest> {
        match &self.etcd_pod {
            Ok(Some(pod)) => Some(&pod.manifest),
            Ok(None) | Err(_) => self.moved_manifest.as_ref(),
        }
    }

    /// Files of 3.4 and 3.5 have no storage version, and 3.4 has no etcdutl. 3.5.10 added `--bump-revision`.
    pub(super) fn oldest_etcdutl(&self, with_bump: bool) -> Release {
        match self.release.unwrap_or((3, 5)) {
            (3, 5) if with_bump => Release(3, 5, 10),
            (major, minor) => Release(major, minor, 0),
        }
    }

    /// Returns the value of `--bump-revision`. See `preparation.rs`.
    pub(super) fn bump(&self) -> Option<i64> {
        if self.id.has_bump_mark(&self.contents) {
            return Some(bump_at(self.id.started_at, self.status.revision));
        }
        // Such an id for Kubernetes is of etcdtop 0.2, which has added the time on the other members.
        if self.platform == Platform::Other { None } else { Some(self.id.started_at) }
    }

    /// Returns whether a watcher may wait for a revision that the new cluster has not reached.
    pub(super) fn may_lower_revision(&self) -> bool {
        self.bump().is_none() || self.revision() < self.old_revision
    }

    /// Returns the newest revision in the restored database.
    pub(super) fn newest_revision(&self) -> Revision {
        Revision(self.status.revision.0.saturating_add(self.bump().unwrap_or(0)))
    }

    /// Returns the revision that etcd starts with.
    pub(super) fn revision(&self) -> Revision {
        self.newest_revision().max(self.compact_revision).max(Revision(1))
    }
}

fn choose_data_dir(request: &RestoreRequest, pod: Option<&EtcdPod>) -> Option<DataDir> {
    let path = match &request.data_dir {
        Some(named) => resolve(named),
        None => pod?.data_directory()?,
    };
    Some(DataDir { path })
}

fn explain_missing_data_dir(manifest_error: Option<SettingsError>) -> RestoreError {
    if let Some(error) = manifest_error {
        return RestoreError::Manifest(error);
    }
    match stored_setups(&HostFiles::this()).find_map(|setup| setup.path("data-dir")) {
        Some(path) => RestoreError::UnnamedDataDirectory(path),
        None => RestoreError::UnknownDataDirectory,
    }
}

fn find_wal_setting(data: &DataDir, pod: Option<&EtcdPod>) -> WalSetting {
    if let Some(pod) = pod
        && pod.data_directory().as_ref() == Some(&data.path)
    {
        return WalSetting::from_pod(&pod.manifest, &pod.settings);
    }
    WalSetting::find(&data.path)
}

/// Fails if another user controls a part of the path to the data or the WAL.
fn check_paths_are_trusted(
    request: &RestoreRequest,
    data: &DataDir,
    wal_dir: Option<&Path>,
) -> Result<(), RestoreError> {
    let mut paths = Vec::new();
    // A separate user of etcd may have a link to its own data. Then only the resolved path is checked.
    let has_etcd_user = matches!(data.path_rule(), PathRule::Data { etcd_user } if !is_own_user(etcd_user));
    if !has_etcd_user {
        paths.extend(request.data_dir.as_deref());
    }
    paths.push(data.path.as_path());
    paths.extend(wal_dir);
    for path in paths {
        // The checks explain the errors of the system.
        if let Err(reason) = data.path_rule().check(path)
            && reason.raw_os_error().is_none()
        {
            return Err(RestoreError::UntrustedPath(reason));
        }
    }
    Ok(())
}

/// Looks at the trailer and the metadata file first, then at the pages, and then at the contents.
fn first_damage(
    request: &RestoreRequest,
    snapshot: &Snapshot,
    in_pages: &[Damage],
    in_contents: Option<&Damage>,
) -> Option<Damage> {
    if let Some(damage) = check_trailer_and_metadata(snapshot, request.is_raw).into_iter().next() {
        return Some(damage);
    }
    for damage in in_pages {
        // A member can start with one damaged meta page. A snapshot has none.
        let is_tolerated = request.is_recovery() && damage.check == IntegrityCheck::Meta;
        if !is_tolerated {
            return Some(damage.clone());
        }
    }
    in_contents.cloned()
}

/// Returns the name and the peer URLs of the member of this host.
fn choose_member<'a>(
    request: &RestoreRequest,
    pod: Option<&EtcdPod>,
    members: &'a [(String, Vec<String>)],
) -> Result<&'a (String, Vec<String>), RestoreError> {
    let name_of_pod = pod.and_then(|pod| pod.settings.get("name"));
    let member = match request.name.as_deref().or(name_of_pod) {
        Some(wanted) => members.iter().find(|(name, _)| name == wanted),
        None => members.iter().exactly_one().ok(),
    };
    member.ok_or_else(|| RestoreError::UnknownName(members.iter().map(|(name, _)| name.clone()).collect()))
}

/// The last id can come from a clock that is ahead, and the checks block an earlier id.
fn new_id_after(last: Option<&RestoreId>, contents: &str) -> RestoreId {
    let earliest = last.map_or(0, |id| id.started_at + 1);
    RestoreId::new(Timestamp::now().as_millisecond().max(earliest), contents)
}

/// Returns whether a request gets a new id, although the `last` restore had the same data and members.
fn must_start_again(request: &RestoreRequest, data: &DataDir, last: &RestoreId, member_count: usize) -> bool {
    let last = last.to_string();
    // `recover quorum` has no --restore-id, so it restarts if the user has gone back to the old data.
    if request.is_recovery() && is_undone(data, &last) {
        return true;
    }
    // An only member needs no common id, so it can get the same file again after a second loss.
    member_count <= 1 && is_lost_again(data, &last)
}

/// Returns whether the data of a restore was in place, and is not any more.
fn is_undone(data: &DataDir, id: &str) -> bool {
    data.stage(id) >= RestoreStage::Replaced && data.restored_name(id).is_none()
}

/// Returns whether a restore has finished, and its db is now missing or damaged.
fn is_lost_again(data: &DataDir, id: &str) -> bool {
    data.stage(id) == RestoreStage::Finished && (data.restored_name(id).is_none() || is_damaged(data))
}

fn is_damaged(data: &DataDir) -> bool {
    data.is_database_open().is_ok_and(|is_open| !is_open)
        && DataReader::default().read(&data.database(), &data.wal()).db.is_none()
}

/// Returns the value of `--initial-cluster`.
pub(super) fn format_members(members: &[(String, Vec<String>)]) -> String {
    let pairs = members.iter().flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
    pairs.sorted().join(",")
}
