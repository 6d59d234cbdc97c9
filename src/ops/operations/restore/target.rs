//! Decides what is restored where, from the request, the snapshot and the files of this host.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use itertools::Itertools;
use jiff::Timestamp;
use thiserror::Error;

use super::request::{RestoreId, RestoreRequest};
use super::wal::{WalSetting, has_data_dir};
use crate::advice::installation::Repairs;
use crate::advice::next_step::NextStep;
use crate::host::data::directory::DataDir;
use crate::host::data::restore::{RestoreStage, resolve};
use crate::host::static_pods::{API_SERVER, ETCD, MANIFEST_DIRECTORY, StaticPods};
use crate::host::{
    DataReader, EtcdSettings, HostFiles, PodManifest, SettingsError, container_with_data, moved_manifest,
    stored_setups,
};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::membership::MemberRecord;
use crate::model::text::{quoted_path, shell_quoted};
use crate::model::{ClusterId, MemberId, Revision};
use crate::os::{PathRule, is_own_user};
use crate::snapshot::{
    Damage, IntegrityCheck, Platform, RestoredState, Snapshot, SnapshotError, SnapshotMetadata,
    SnapshotStatus, UnknownMembersError, VerifyDepth, check_trailer_and_metadata, compact_revision, inspect,
    needed_release, restored_cluster_id, restored_members, stored_members, verify_file,
};

/// The reason why a request does not describe a restore. Nothing was changed.
#[derive(Debug, Error)]
pub enum RestoreError {
    #[error(
        "the data directory is unknown: on the host of a member, use --data-dir; elsewhere, use \
         --installation KIND to get the steps or the manual"
    )]
    UnknownDataDirectory,
    #[error("choose the container: {}", .0.iter().map(|(name, path)| format!("--data-dir={} for {}", quoted_path(path), shell_quoted(name))).collect::<Vec<_>>().join(", "))]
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

/// A request, completed from the snapshot and the files of this host.
pub struct MemberRestore {
    pub(super) request: RestoreRequest,
    pub(super) file: PathBuf,
    pub(super) snapshot: Snapshot,
    pub(super) status: SnapshotStatus,
    /// The file needs this minor release. It is `None` for 3.5 and older.
    pub(super) release: Option<(u32, u32)>,
    pub(super) metadata: Option<SnapshotMetadata>,
    pub(super) platform: Platform,
    /// The snapshot has namespaces of Kubernetes below these values of `--etcd-prefix`.
    pub(super) kubernetes_roots: BTreeSet<Vec<u8>>,
    pub(super) state: RestoredState,
    pub(super) damage: Option<Damage>,
    compact_revision: Revision,
    /// The snapshot has these members.
    pub(super) former_members: Vec<MemberRecord>,
    /// The names and peer URLs of the new members are sorted by name, and there is at least one member.
    pub(super) members: Vec<(String, Vec<String>)>,
    pub(super) initial_cluster: String,
    pub name: String,
    pub(super) peer_urls: String,
    pub(super) data: DataDir,
    pub(super) wal_setting: WalSetting,
    /// `None` if the WAL is in `member/wal`.
    pub(super) wal_dir: Option<PathBuf>,
    /// `Ok(None)` if etcd has no manifest.
    pub(super) etcd_pod: Result<Option<EtcdPod>, SettingsError>,
    /// The manifest of etcd, if the user has stopped the pod by hand.
    pub(super) moved_manifest: Option<PodManifest>,
    pub(super) id: RestoreId,
    /// A restore that starts now would get this id.
    pub(super) new_id: RestoreId,
    pub(super) stage: RestoreStage,
    /// Keeps the results of full verifications between the checks before each step.
    pub(super) reader: Mutex<DataReader>,
}

impl MemberRestore {
    /// Reads the whole snapshot and changes nothing. Most damage is not an error here: the checks block it.
    pub fn new(request: RestoreRequest) -> Result<Self, RestoreError> {
        let etcd_pod = EtcdPod::read(&request.pods);
        let pod = etcd_pod.as_ref().ok().and_then(Option::as_ref);
        let Some(path) = request.data_dir.as_deref().map(resolve).or_else(|| pod?.data_directory()) else {
            let stored = stored_setups(&HostFiles::this()).find_map(|setup| setup.path("data-dir"));
            let missing =
                stored.map_or(RestoreError::UnknownDataDirectory, RestoreError::UnnamedDataDirectory);
            return Err(etcd_pod.err().map_or(missing, RestoreError::Manifest));
        };
        let data = DataDir { path };
        let wal_setting = match pod.filter(|pod| pod.data_directory().as_ref() == Some(&data.path)) {
            Some(pod) => WalSetting::from_pod(&pod.manifest, &pod.settings),
            None => WalSetting::find(&data.path),
        };
        let wal_dir = request.wal_dir.as_deref().or(wal_setting.directory()).map(resolve);

        // The user of etcd may have a link to its own data.
        let is_of_etcd = matches!(data.path_rule(), PathRule::Data { etcd_user } if !is_own_user(etcd_user));
        let as_named = if is_of_etcd { None } else { request.data_dir.as_ref() };
        for directory in [as_named, Some(&data.path), wal_dir.as_ref()].into_iter().flatten() {
            // The checks explain the errors of the system.
            if let Err(reason) = data.path_rule().check(directory)
                && reason.raw_os_error().is_none()
            {
                return Err(RestoreError::UntrustedPath(reason));
            }
        }

        let snapshot = Snapshot::open(&request.file).map_err(RestoreError::Snapshot)?;
        let report = verify_file(&snapshot, VerifyDepth::Full).map_err(RestoreError::Snapshot)?;
        let inspected = inspect(&snapshot);
        let damages = check_trailer_and_metadata(&snapshot, request.is_raw);
        // A member can start with one damaged meta page. A snapshot has none.
        let in_pages =
            report.damages.iter().find(|d| request.survivor.is_none() || d.check != IntegrityCheck::Meta);
        let damage = damages.first().or(in_pages).or(inspected.as_ref().err()).cloned();
        let inspected = inspected.unwrap_or_default();
        let metadata = SnapshotMetadata::from_snapshot(&snapshot);
        let mut members = restored_members(metadata.as_ref(), &request.members)?;
        members.sort();
        let names: Vec<_> = members.iter().map(|(name, _)| name.clone()).collect();
        let name = request.name.clone().or_else(|| pod?.settings.get("name").map(str::to_owned));
        let name = name.or_else(|| names.iter().exactly_one().ok().cloned());
        let Some((name, urls)) = members.iter().find(|(member, _)| Some(member) == name.as_ref()) else {
            return Err(RestoreError::UnknownName(names));
        };
        let initial_cluster = format_members(&members);

        let contents = format!("{} {} {initial_cluster}", report.status.hash, report.status.revision.0);
        let last_id = data.restore_ids().filter_map(|id| RestoreId::parse(&id).ok()).max();
        // The last id can come from a clock that is ahead, and the checks block an earlier id.
        let earliest = last_id.as_ref().map_or(0, |id| id.started_at + 1);
        let new_id = RestoreId::new(Timestamp::now().as_millisecond().max(earliest), &contents);
        // `recover quorum` has no --restore-id, so it restarts if the user has gone back to the old data.
        let last_id = last_id.filter(|id| request.survivor.is_none() || !is_undone(&data, &id.to_string()));
        // An only member needs no common id, so it can get the same file again after a second loss.
        let last_id = last_id.filter(|id| members.len() > 1 || !is_lost_again(&data, &id.to_string()));
        let id = request.restore_id.clone().or(last_id.filter(|id| id.is_for(&contents)));
        let id = id.unwrap_or_else(|| new_id.clone());
        if damage.is_none() && !id.is_for(&contents) {
            return Err(RestoreError::WrongId(id));
        }
        Ok(Self {
            file: request.file.canonicalize()?,
            release: needed_release(&snapshot),
            status: report.status,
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
            data,
            etcd_pod,
            id,
            new_id,
            request,
            reader: Mutex::default(),
        })
    }

    /// Says how far an earlier run of this restore got, if it has not finished.
    pub fn earlier_progress(&self) -> Option<&'static str> {
        let has_started = self.data.restore_directory(&self.id.to_string()).exists();
        match self.stage {
            RestoreStage::NotPrepared => has_started.then_some("it has not changed the old data"),
            RestoreStage::Prepared if self.data.member().is_dir() => {
                Some("the new data is ready, but not in place")
            }
            RestoreStage::Prepared => {
                Some("the new data is ready, and no data is in place. Do not start etcd")
            }
            RestoreStage::Replaced => Some("it has moved the new data into place"),
            RestoreStage::Finished => None,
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
        let setup = stored_setups(&HostFiles::this()).find(|setup| has_data_dir(setup, &self.data.path));
        let setup = setup.or_else(|| container_with_data(&HostFiles::this(), &self.data.path));
        let found = setup.map(|setup| setup.installation()).unwrap_or_default();
        let chosen = self.request.installation.filter(|kind| kind.row().repairs == Repairs::Etcdtop);
        Installation { kind: chosen.unwrap_or(found.kind), ..found }
    }

    /// Returns the directory of the WAL that is replaced.
    pub(super) fn wal(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.data.wal())
    }

    /// Reads from the disk whether the data is still to be replaced. `stage` is from the start of this run.
    pub(super) fn has_old_data(&self) -> bool {
        self.data.stage(&self.id.to_string()) < RestoreStage::Replaced
    }

    pub(super) fn token(&self) -> String {
        format!("restored-{}", self.id)
    }

    pub(super) fn cluster_id(&self) -> ClusterId {
        restored_cluster_id(&self.members, &self.token())
    }

    pub(super) fn bump(&self) -> Option<i64> {
        (self.platform != Platform::Other).then_some(self.id.started_at)
    }

    /// Returns the newest revision in the restored database.
    pub(super) fn newest_revision(&self) -> Revision {
        Revision(self.status.revision.0.saturating_add(self.bump().unwrap_or(0)))
    }

    /// Returns the revision that etcd starts with.
    pub(super) fn revision(&self) -> Revision {
        self.newest_revision().max(self.compact_revision).max(Revision(1))
    }

    /// The caller adds `--data-dir`.
    pub(super) fn etcdutl_flags(&self) -> Vec<String> {
        let mut flags = vec![
            format!("--name={}", self.name),
            format!("--initial-cluster={}", self.initial_cluster),
            format!("--initial-cluster-token={}", self.token()),
            format!("--initial-advertise-peer-urls={}", self.peer_urls),
        ];
        flags.extend(self.request.is_raw.then(|| "--skip-hash-check".into()));
        if let Some(bump) = self.bump() {
            flags.extend([format!("--bump-revision={bump}"), "--mark-compacted".into()]);
        }
        flags
    }

    /// The arguments of etcdtop name all members, so that the other host needs no metadata file.
    /// `--etcdutl` is left out: on the other host, any user could own that path.
    pub(super) fn arguments_for(&self, member: &str) -> String {
        self.arguments(member, &format!("--restore-id={}", self.id), &self.members)
    }

    /// Returns the command for this host and a new cluster without its first member.
    pub(super) fn command_without_first_member(&self) -> String {
        let etcdutl = self.request.etcdutl.as_ref().map(|path| format!("--etcdutl={}", quoted_path(path)));
        format!("etcdtop {}", self.arguments(&self.name, &etcdutl.unwrap_or_default(), &self.members[1..]))
    }

    fn arguments(&self, member: &str, flag: &str, members: &[(String, Vec<String>)]) -> String {
        let mut words = vec![
            format!("snapshot restore {}", quoted_path(&self.file)),
            format!("--name={}", shell_quoted(member)),
            flag.into(),
            format!("--initial-cluster={}", shell_quoted(&format_members(members))),
        ];
        words.extend(self.request.installation.map(|kind| format!("--installation={kind}")));
        if self.request.data_dir.is_some() {
            words.push(format!("--data-dir={}", quoted_path(&self.data.path)));
        }
        if let Some(wal) = &self.request.wal_dir {
            words.push(format!("--wal-dir={}", quoted_path(&resolve(wal))));
        }
        if self.request.pods.running != Path::new(MANIFEST_DIRECTORY) {
            words.push(format!("--manifest-dir={}", quoted_path(&self.request.pods.running)));
        }
        words.extend(self.request.moves_pods.then(|| "--static-pods".into()));
        words.extend(self.request.is_raw.then(|| "--raw".into()));
        words.iter().filter(|word| !word.is_empty()).join(" ")
    }

    /// Returns the next step if etcdtop cannot stop the static pods.
    /// It ends with the same restore, without `--static-pods`.
    pub(super) fn advice_to_stop_pods(&self, before_start: Option<&str>) -> NextStep {
        let request = &self.request;
        let mut words = match request.survivor {
            Some(_) => vec!["etcdtop recover quorum".to_owned()],
            None => vec![
                format!("etcdtop snapshot restore {}", quoted_path(&self.file)),
                format!("--initial-cluster={}", shell_quoted(&self.initial_cluster)),
            ],
        };
        words.push(format!("--name={}", shell_quoted(&self.name)));
        words.push(format!("--data-dir={}", quoted_path(&self.data.path)));
        words.push(format!("--manifest-dir={}", quoted_path(&request.pods.running)));
        words.extend(self.wal_dir.as_ref().map(|wal| format!("--wal-dir={}", quoted_path(wal))));
        words.extend(request.etcdutl.as_ref().map(|path| format!("--etcdutl={}", quoted_path(path))));
        words.extend(request.restore_id.as_ref().map(|id| format!("--restore-id={id}")));
        if request.is_raw && request.survivor.is_none() {
            words.push("--raw".into());
        }
        let manifests = request.pods.running.display();
        NextStep::from(format!("move {API_SERVER} and {ETCD} from {manifests} into its parent"))
            .then(NextStep::shell("when both pods have stopped, restore", words.join(" ")))
            .then(before_start.map(NextStep::from).unwrap_or_default())
            .then(format!("move {ETCD} back, and {API_SERVER} when all members run"))
    }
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
fn format_members(members: &[(String, Vec<String>)]) -> String {
    let pairs = members.iter().flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
    pairs.sorted().join(",")
}
