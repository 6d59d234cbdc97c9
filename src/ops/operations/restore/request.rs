//! The request for a restore, and the id that all members of the restored cluster share.

use std::fmt;
use std::path::PathBuf;

use ring::digest::{SHA256, digest};

use super::survivor::Survivor;
use crate::host::static_pods::StaticPods;
use crate::model::ConnectionFlags;
use crate::model::installation::InstallationKind;
use crate::poll::peer_check::PeerCheckOptions;
use crate::snapshot::hex;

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
    /// A recovery may use the db alone if the WAL cannot be replayed.
    pub accepts_wal_loss: bool,
    /// The printed commands reach the restored cluster with these flags.
    pub connection: ConnectionFlags,
    pub peer_check: PeerCheckOptions,
    /// The value of `--installation`.
    pub installation: Option<InstallationKind>,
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
    /// The time is in milliseconds since 1970, or later. It is also the value of `--bump-revision`.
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

    /// The mark tells all hosts to raise the revision. Data of Kubernetes needs none: it is always raised.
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
