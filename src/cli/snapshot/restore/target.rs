//! What is restored where, from the flags, the snapshot and the files of this host.

use std::fmt;
use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use color_eyre::Result;
use itertools::Itertools;
use jiff::Timestamp;
use ring::digest::{SHA256, digest};

use super::static_pods::{ETCD, PodManifest, StaticPods};
use crate::cli::snapshot::restore_plan::{parse_members, platform};
use crate::model::text::shell_quoted;
use crate::model::upgrade::MemberRecord;
use crate::model::{Bytes, Revision};
use crate::snapshot::data_folder::{DataFolder, RestoreStage};
use crate::snapshot::{
    Platform, Snapshot, SnapshotMetadata, SnapshotStatus, VerifyDepth, check_trailer_and_metadata,
    compact_revision, hex, inspect, needed_release, restored_members, stored_members, verify_file,
};

const MANIFEST_FOLDER: &str = "/etc/kubernetes/manifests";

#[derive(Args, Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // flags
pub struct MemberRestoreArgs {
    /// The snapshot file to restore
    #[arg(value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// The member of this host [default: from etcd's static pod, or the only member]
    #[arg(long, value_name = "NAME", value_hint = ValueHint::Other)]
    name: Option<String>,
    /// etcd's data folder on this host [default: the folder that etcd's static pod mounts]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
    /// All members of the new cluster as `NAME=PEER_URL`, comma-separated [default: from the metadata file]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_hint = ValueHint::Other)]
    initial_cluster: Vec<String>,
    /// Gives all members the same token and revision; the restore of the first member prints it
    #[arg(long, value_name = "ID", value_parser = RestoreId::parse, value_hint = ValueHint::Other)]
    pub(super) restore_id: Option<RestoreId>,
    /// Stop and start the control plane of kubeadm on this host, by moving its manifests
    #[arg(long)]
    pub(super) static_pods: bool,
    /// The folder with the manifests of the static pods
    #[arg(long, value_name = "DIR", default_value = MANIFEST_FOLDER, value_hint = ValueHint::DirPath)]
    manifest_dir: PathBuf,
    /// The etcdutl to run [default: from PATH, the cache, the running etcd of this member, or its image]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(super) etcdutl: Option<PathBuf>,
    /// The file is a copy of a member's db file, which has no checksum
    #[arg(long)]
    raw: bool,
    /// Show the plan and its checks, and change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Confirm a plan without warnings
    #[arg(short, long)]
    pub(super) yes: bool,
    /// Confirm the plan and its warnings with the name of the member
    #[arg(long, value_name = "NAME", value_hint = ValueHint::Other)]
    pub(super) confirm: Option<String>,
}

/// The cluster token contains the whole id. So members with different data or revisions can never form one cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RestoreId {
    /// Milliseconds since 1970. It is also the value of `--bump-revision`, as in `restore-plan`.
    started_at: i64,
    /// Of the snapshot and the members.
    checksum: String,
}

impl RestoreId {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let parts = text.split_once('-').filter(|(time, checksum)| {
            time.len() == 13 && checksum.len() == 12 && checksum.bytes().all(|b| b.is_ascii_hexdigit())
        });
        let id =
            parts.and_then(|(time, sum)| Some(Self { started_at: time.parse().ok()?, checksum: sum.into() }));
        id.ok_or("copy the id that the restore of the first member has printed")
    }

    /// The checksum includes the time, so that it also detects a typing error.
    fn new(started_at: i64, contents: &str) -> Self {
        let checksum = digest(&SHA256, format!("{started_at} {contents}").as_bytes());
        Self { started_at, checksum: hex(&checksum.as_ref()[..6]) }
    }

    fn is_for(&self, contents: &str) -> bool {
        *self == Self::new(self.started_at, contents)
    }
}

impl fmt::Display for RestoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:013}-{}", self.started_at, self.checksum)
    }
}

pub(super) struct MemberRestore<'a> {
    pub(super) args: &'a MemberRestoreArgs,
    pub(super) file: PathBuf,
    pub(super) size: Bytes,
    pub(super) status: SnapshotStatus,
    /// The minor release that the file needs. `None`: 3.5 or older.
    pub(super) release: Option<(u32, u32)>,
    pub(super) metadata: Option<SnapshotMetadata>,
    pub(super) platform: Platform,
    pub(super) damage: Option<String>,
    compact_revision: Revision,
    /// The members in the snapshot.
    pub(super) former_members: Vec<MemberRecord>,
    /// Sorted, and not empty.
    pub(super) names: Vec<String>,
    pub(super) initial_cluster: String,
    pub(super) name: String,
    pub(super) peer_urls: String,
    pub(super) data: DataFolder,
    pub(super) pods: StaticPods,
    pub(super) manifest: Option<PodManifest>,
    pub(super) id: RestoreId,
    /// The id for a restore that starts now.
    pub(super) new_id: RestoreId,
    pub(super) stage: RestoreStage,
}

impl<'a> MemberRestore<'a> {
    pub(super) fn from_args(args: &'a MemberRestoreArgs) -> Result<Self> {
        let pods = StaticPods::new(&args.manifest_dir)?;
        // First, so that the user also reads this if the snapshot is gone or a flag is wrong.
        if pods.has_stopped_pods() {
            stderr_line!(
                "etcdtop: a restore has stopped static pods, and starts them when it finishes. Their manifests are in {}",
                pods.stopped.display()
            );
        }
        let manifest = pods.read(ETCD)?;
        let data = args.data_dir.clone().or_else(|| manifest.as_ref()?.data_folder());
        let data =
            data.ok_or_else(|| usage_error!("the data folder is unknown: use --data-dir, as etcd does"))?;
        let data = DataFolder { path: resolve(&data) };

        let snapshot = Snapshot::open(&args.file)?;
        let report = verify_file(&snapshot, VerifyDepth::Full)?;
        let platform = inspect(&snapshot).map(|contents| platform(&contents));
        let damages = check_trailer_and_metadata(&snapshot, args.raw);
        let damage =
            damages.first().or(report.damages.first()).or(platform.as_ref().err()).map(ToString::to_string);
        let metadata = SnapshotMetadata::read_valid(&args.file);
        let members = restored_members(metadata.as_ref(), &parse_members(&args.initial_cluster)?);
        let members = members.map_err(|reason| usage_error!("{reason}"))?;
        let names: Vec<_> = members.iter().map(|(name, _)| name.clone()).sorted().collect();
        let name = args.name.clone().or_else(|| manifest.as_ref()?.flag("name"));
        let name = name.or_else(|| names.iter().exactly_one().ok().cloned());
        let Some((name, urls)) = members.iter().find(|(member, _)| Some(member) == name.as_ref()) else {
            return Err(usage_error!("name the member of this host with --name: {}", names.join(", ")));
        };
        let pairs =
            members.iter().flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
        let initial_cluster = pairs.sorted().join(",");

        let contents = format!("{} {} {initial_cluster}", report.status.hash, report.status.revision.0);
        let new_id = RestoreId::new(Timestamp::now().as_millisecond(), &contents);
        let last_id = data.restore_ids().filter_map(|id| RestoreId::parse(&id).ok()).max();
        let id = args.restore_id.clone().or(last_id.filter(|id| id.is_for(&contents)));
        let id = id.unwrap_or_else(|| new_id.clone());
        if damage.is_none() && !id.is_for(&contents) {
            return Err(usage_error!(
                "--restore-id {id} is mistyped, or is for another snapshot or other members: use the same file and --initial-cluster on all hosts"
            ));
        }
        Ok(Self {
            args,
            file: args.file.canonicalize()?,
            size: snapshot.size(),
            release: needed_release(&snapshot),
            status: report.status,
            metadata,
            platform: platform.unwrap_or(Platform::Other),
            damage,
            compact_revision: compact_revision(&snapshot),
            former_members: stored_members(&snapshot).unwrap_or_default(),
            names,
            initial_cluster,
            name: name.clone(),
            peer_urls: urls.join(","),
            stage: data.stage(&id.to_string()),
            data,
            pods,
            manifest,
            id,
            new_id,
        })
    }

    /// How far an earlier run of this restore got, if it has not finished.
    pub(super) fn earlier_progress(&self) -> Option<&'static str> {
        let has_started = self.data.restore_folder(&self.id.to_string()).exists();
        match self.stage {
            RestoreStage::NotPrepared => has_started.then_some("it has not changed the old data"),
            RestoreStage::Prepared if self.data.member().exists() => {
                Some("the new data is ready, but not in place")
            }
            RestoreStage::Prepared => {
                Some("the new data is ready, and no data is in place. Do not start etcd")
            }
            RestoreStage::Replaced => Some("it has moved the new data into place"),
            RestoreStage::Finished => None,
        }
    }

    pub(super) fn bump(&self) -> Option<i64> {
        (self.platform != Platform::Other).then_some(self.id.started_at)
    }

    /// The newest revision in the restored database.
    pub(super) fn newest_revision(&self) -> Revision {
        Revision(self.status.revision.0.saturating_add(self.bump().unwrap_or(0)))
    }

    /// The revision that etcd starts with.
    pub(super) fn revision(&self) -> Revision {
        self.newest_revision().max(self.compact_revision).max(Revision(1))
    }

    /// Without `--data-dir`.
    pub(super) fn etcdutl_flags(&self) -> Vec<String> {
        let mut flags = vec![
            format!("--name={}", self.name),
            format!("--initial-cluster={}", self.initial_cluster),
            format!("--initial-cluster-token=restored-{}", self.id),
            format!("--initial-advertise-peer-urls={}", self.peer_urls),
        ];
        flags.extend(self.args.raw.then(|| "--skip-hash-check".into()));
        if let Some(bump) = self.bump() {
            flags.extend([format!("--bump-revision={bump}"), "--mark-compacted".into()]);
        }
        flags
    }

    /// It names all members, so that the other host needs no metadata file. It has no `--etcdutl`: on the other host, that path
    /// could belong to any user.
    pub(super) fn command_for(&self, member: &str) -> String {
        let quoted = |path: &Path| shell_quoted(&path.display().to_string());
        let mut words = vec![
            format!("etcdtop snapshot restore {}", quoted(&self.file)),
            format!("--name={}", shell_quoted(member)),
            format!("--restore-id={}", self.id),
            format!("--initial-cluster={}", shell_quoted(&self.initial_cluster)),
        ];
        words.extend(self.args.data_dir.as_ref().map(|_| format!("--data-dir={}", quoted(&self.data.path))));
        if self.pods.running != Path::new(MANIFEST_FOLDER) {
            words.push(format!("--manifest-dir={}", quoted(&self.pods.running)));
        }
        words.extend(self.args.static_pods.then(|| "--static-pods".into()));
        words.extend(self.args.raw.then(|| "--raw".into()));
        words.join(" ")
    }
}

/// The absolute path of a folder that may not exist.
pub(super) fn resolve(path: &Path) -> PathBuf {
    path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or_else(|_| path.to_owned())
}
