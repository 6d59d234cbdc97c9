//! The request for a restore, and the id that all members of the restored cluster share.

use std::fmt;
use std::path::PathBuf;

use ring::digest::{SHA256, digest};

use super::survivor::Survivor;
use crate::host::static_pods::StaticPods;
use crate::model::installation::InstallationKind;
use crate::model::{ConnectionFlags, Revision};
use crate::poll::peer_check::PeerCheckOptions;
use crate::snapshot::hex;

/// The revision of a restore rises faster than a cluster writes on average. It stays below 10^14, because
/// some JSON libraries keep only 14 digits.
const REVISIONS_PER_MILLISECOND: i64 = 10;
/// etcd's guide raises the revision by this number, for the writes that a snapshot lacks.
const UNSEEN_WRITES: i64 = 1_000_000_000;
/// An id has 13 digits for its time.
pub(super) const MAX_REVISION: i64 = 9_000_000_000_000 * REVISIONS_PER_MILLISECOND;

pub(super) const KUBERNETES_NEEDS_BUMP: &str = "this is data of Kubernetes, whose caches stay wrong if the revision \
    goes back: remove --bump-revision";

/// Returns the value of `--bump-revision` for a file with `revision`, at a time in milliseconds since 1970.
pub(super) const fn bump_at(time: i64, revision: Revision) -> i64 {
    let target = time * REVISIONS_PER_MILLISECOND;
    if target > revision.0 { target.saturating_sub(revision.0) } else { UNSEEN_WRITES }
}

/// A field that is `None` or empty is taken from etcd's static pod, the metadata file or an earlier run.
pub struct RestoreRequest {
    pub file: PathBuf,
    /// The file is a copy of a member's db file, which has no checksum.
    pub is_raw: bool,
    pub pasted: PastedFlags,
    pub name: Option<String>,
    pub data_dir: Option<PathBuf>,
    pub wal_dir: Option<PathBuf>,
    /// Each entry has the name of a member and one of its peer URLs.
    pub members: Vec<(String, String)>,
    pub restore_id: Option<RestoreId>,
    pub pods: StaticPods,
    /// The restore stops and starts the control plane by moving its manifests.
    pub moves_pods: bool,
    pub etcdutl: Option<PathBuf>,
    /// Without `etcdutl`, the search includes this cache directory of etcdtop.
    pub cache: PathBuf,
    /// Set if `file` is the db of the member itself.
    pub survivor: Option<Survivor>,
    pub recovery: RecoveryFlags,
    /// `--bump-revision 0`: the new cluster continues with the revision and the history of the file.
    pub keeps_revision: bool,
    /// The printed commands reach the restored cluster with these flags.
    pub connection: ConnectionFlags,
    pub peer_check: PeerCheckOptions,
    /// The value of `--installation`.
    pub installation: Option<InstallationKind>,
}

/// What the user has decided about the data that `recover quorum` may lose.
#[derive(Clone, Copy, Default)]
pub struct RecoveryFlags {
    /// The db is used alone if the WAL cannot be replayed.
    pub accepts_wal_loss: bool,
    pub skips_v2_keys: bool,
    pub uncommitted_deletes: Option<DeleteChoice>,
}

/// What a recovery does with the deletes of ranges that may not be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "lowercase")]
pub enum DeleteChoice {
    Skip,
    Apply,
}

/// Flags of etcdutl for values that etcdtop chooses itself. They must not contradict the plan.
#[derive(Default)]
pub struct PastedFlags {
    pub peer_urls: Vec<String>,
    pub has_token: bool,
    /// The value of `--bump-revision`, or 0.
    pub bump: i64,
}

impl RestoreRequest {
    /// Returns whether this is `recover quorum`, which restores the member's own db in place of a snapshot.
    pub(super) const fn is_recovery(&self) -> bool {
        self.survivor.is_some()
    }
}

/// The cluster token contains the whole id.
/// So members with different data or revisions can never form one cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RestoreId {
    /// The time is in milliseconds since 1970, or later. It decides the revision of the new cluster.
    pub(super) started_at: i64,
    /// The checksum covers the snapshot and the members.
    checksum: String,
}

/// A text that is not a [`RestoreId`].
#[derive(Debug, thiserror::Error)]
#[error("copy the id that the restore of the first member has printed")]
pub struct RestoreIdError;

impl RestoreId {
    /// Reads the value of `--restore-id`: 13 digits of the time, a dash, and 12 hex digits.
    pub fn parse(text: &str) -> Result<Self, RestoreIdError> {
        let (time, checksum) = text.split_once('-').ok_or(RestoreIdError)?;
        if time.len() != 13 || checksum.len() != 12 || !checksum.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(RestoreIdError);
        }
        Ok(Self { started_at: time.parse().map_err(|_| RestoreIdError)?, checksum: checksum.into() })
    }

    /// The checksum includes the time, so that it also detects a typing error.
    pub(super) fn new(started_at: i64, contents: &str) -> Self {
        let checksum = digest(&SHA256, format!("{started_at} {contents}").as_bytes());
        Self { started_at, checksum: hex(&checksum.as_ref()[..6]) }
    }

    /// Returns the time of this id, or a later one if a cluster with `revision` is ahead of the clock.
    pub(super) fn time_above(&self, revision: Revision) -> i64 {
        if (self.started_at * REVISIONS_PER_MILLISECOND..MAX_REVISION).contains(&revision.0) {
            return (revision.0 + UNSEEN_WRITES) / REVISIONS_PER_MILLISECOND;
        }
        self.started_at
    }

    /// The mark tells all hosts to raise the revision to that of the time.
    pub(super) fn with_bump_mark(started_at: i64, contents: &str) -> Self {
        Self::new(started_at, &format!("{contents} bump"))
    }

    pub(super) fn has_bump_mark(&self, contents: &str) -> bool {
        *self == Self::with_bump_mark(self.started_at, contents)
    }

    pub(super) fn is_for(&self, contents: &str) -> bool {
        *self == Self::new(self.started_at, contents) || self.has_bump_mark(contents)
    }
}

impl fmt::Display for RestoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:013}-{}", self.started_at, self.checksum)
    }
}
