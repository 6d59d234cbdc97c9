//! Proves that a running cluster is the restored one. The revision alone does not: the old cluster usually has a higher one.

use itertools::Itertools;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use crate::model::next_step::ConnectionFlags;
use crate::model::{ClusterId, Revision};

/// Computes the id that etcdutl gives a cluster with these names and peer URLs, as `computeMemberID` and `genID` in etcd's package
/// `membership` do (3.4 to 3.7).
pub fn restored_cluster_id(members: &[(String, Vec<String>)], token: &str) -> ClusterId {
    let hash = |bytes: &[u8]| {
        let sum = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
        sum.as_ref().first_chunk().map_or(0, |start| u64::from_be_bytes(*start))
    };
    let ids = members.iter().map(|(_, urls)| hash((urls.iter().sorted().join("") + token).as_bytes()));
    ClusterId(hash(&ids.sorted().flat_map(u64::to_be_bytes).collect_vec()))
}

/// Returns a shell command that prints `restored` only if the cluster has this id and at least this revision.
pub fn proof_command(flags: &ConnectionFlags, cluster: ClusterId, revision: Revision) -> String {
    let (status, revision) = (flags.etcdtop("status -o json"), revision.0);
    format!(
        r#"{status} | grep -q '"cluster_id":"{cluster}"' && [ "$({status} | grep -o '"revision":[0-9]*' | head -n 1 | cut -d: -f2)" -ge {revision} ] && echo restored"#
    )
}
