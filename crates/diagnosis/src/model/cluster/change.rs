//! What etcdtop remembers of a cluster between runs, and how the cluster has changed since.

use itertools::Itertools;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::keys::revisions::{format_revision, is_emptied};
use crate::model::{ClusterId, MemberId, Revision, UntrustedText};

/// Id, members and revision of a cluster at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    pub at: Timestamp,
    pub cluster_id: ClusterId,
    pub members: Vec<(MemberId, UntrustedText)>,
    pub revision: Revision,
}

/// The cluster has a different id or a lower revision than in an earlier run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterChange {
    pub before: ClusterRecord,
    /// The cluster at the time when etcdtop noticed the change.
    pub after: ClusterRecord,
    /// `false` for endpoints that may be a tunnel, and for a test cluster.
    pub is_alarm: bool,
}

impl ClusterChange {
    /// Returns whether the cluster has started again without its data.
    pub fn is_emptied(&self) -> bool {
        is_emptied(self.after.revision, self.before.revision)
    }

    /// Returns the name of a member that is now alone, and was one of several before.
    pub(crate) fn separate_member(&self) -> Option<&UntrustedText> {
        let [(_, name)] = self.after.members.as_slice() else { return None };
        let was_member = self.before.members.iter().any(|(_, former)| former == name);
        if was_member && self.before.members.len() > 1 && self.is_emptied() {
            return Some(name);
        }
        None
    }

    /// Returns a text such as `the cluster has lost data: the revision fell from 900 to 1`.
    pub fn describe(&self) -> String {
        let Self { before, after, .. } = self;
        let (old, new) = (format_revision(before.revision), format_revision(after.revision));
        let revisions = if after.revision < before.revision {
            format!("the revision fell from {old} to {new}")
        } else {
            format!("the revision was {old}, and is {new}")
        };
        if let Some(name) = self.separate_member() {
            let others =
                before.members.iter().map(|(_, name)| name).filter(|other| *other != name).join(", ");
            format!("{name} is a separate cluster, without {others}: {revisions}")
        } else if before.cluster_id == after.cluster_id {
            format!("the cluster has lost data: {revisions}")
        } else {
            format!(
                "the cluster id has changed from {} to {}: {revisions}",
                before.cluster_id, after.cluster_id
            )
        }
    }
}
