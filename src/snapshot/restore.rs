//! The cluster that a restore of a snapshot makes: its platform, its members, its id and its alarms.

use std::path::Path;

use itertools::Itertools;
use prost::Message;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use super::bbolt::file::Snapshot;
use super::bbolt::lookup::entries_from_end;
use super::contents::inspect::SnapshotContents;
use super::directory::metadata::SnapshotMetadata;
use crate::model::installation::InstallationKind;
use crate::model::{Alarm, AlarmKind, ClusterId, MemberId};

/// Each member can raise two alarms.
const MAX_ALARMS: usize = 1_000;

/// The clients of the cluster decide which steps stop and start them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Platform {
    Other,
    /// Has objects of an API server, with any `--etcd-prefix`.
    Kubernetes,
    /// k3s and RKE2 start etcd themselves, unless they have a `--datastore-endpoint`.
    K3s,
    /// Has its objects below `/kubernetes.io/` and `/openshift.io/`.
    OpenShift,
}

impl Platform {
    pub(crate) fn from_contents(contents: &SnapshotContents) -> Self {
        if contents.is_openshift {
            Self::OpenShift
        } else if contents.prefixes.iter().any(|p| p.prefix == "addons.k3s.cattle.io") {
            Self::K3s
        } else if contents.has_kubernetes_objects || !contents.kubernetes_roots.is_empty() {
            Self::Kubernetes
        } else {
            Self::Other
        }
    }

    /// Returns the distribution that manages an etcd with this data in `data_dir`.
    /// An external etcd of k3s has none.
    pub(crate) fn manager_of(self, data_dir: &Path) -> Option<InstallationKind> {
        let kind = match self {
            Self::K3s => InstallationKind::K3s,
            Self::OpenShift => InstallationKind::OpenShift,
            Self::Kubernetes | Self::Other => return None,
        };
        kind.is_own_data_dir(data_dir).then_some(kind)
    }
}

/// Neither a flag nor a metadata file names a member.
#[derive(Debug, thiserror::Error)]
#[error(
    "the members are unknown, because the snapshot has no metadata file: use --initial-cluster \
     m1=https://10.0.0.1:2380,..."
)]
pub struct UnknownMembersError;

/// Returns names and peer URLs. Each entry of `named` has a name and one peer URL. Without entries, the
/// result has the started voters of the metadata file, because etcdutl restores every member as a voter.
pub fn restored_members(
    metadata: Option<&SnapshotMetadata>,
    named: &[(String, String)],
) -> Result<Vec<(String, Vec<String>)>, UnknownMembersError> {
    let mut members = Vec::new();
    if named.is_empty() {
        let listed = metadata.map_or_default(|s| s.members.as_slice());
        let voters = listed.iter().filter(|m| !m.learner && !m.name.is_empty() && !m.peer_urls.is_empty());
        members = voters.map(|m| (m.name.clone(), m.peer_urls.clone())).collect();
    }
    for (name, url) in named {
        match members.iter_mut().find(|(n, _)| n == name) {
            Some((_, urls)) => urls.push(url.clone()),
            None => members.push((name.clone(), vec![url.clone()])),
        }
    }
    if members.is_empty() {
        return Err(UnknownMembersError);
    }
    Ok(members)
}

/// Computes the id that etcdutl gives a cluster with these names and peer URLs, as `computeMemberID` and
/// `genID` in etcd's package `membership` do (3.4 to 3.7).
pub fn restored_cluster_id(members: &[(String, Vec<String>)], token: &str) -> ClusterId {
    let ids = members.iter().map(|(_, urls)| sha1_id((urls.iter().sorted().join("") + token).as_bytes()));
    ClusterId(sha1_id(&ids.sorted().flat_map(u64::to_be_bytes).collect_vec()))
}

fn sha1_id(bytes: &[u8]) -> u64 {
    let sum = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
    sum.as_ref().first_chunk().map_or(0, |start| u64::from_be_bytes(*start))
}

/// What a restore brings back that blocks the new cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredState {
    pub alarms: Vec<Alarm>,
}

impl RestoredState {
    /// Ignores what cannot be read: the verification reports damage.
    pub fn read(snapshot: &Snapshot) -> Self {
        let entries = entries_from_end(snapshot, b"alarm", vec![u8::MAX]).take(MAX_ALARMS);
        Self { alarms: entries.flatten().filter_map(|(key, _)| read_alarm(&key)).collect() }
    }

    pub fn has_alarm(&self, kind: AlarmKind) -> bool {
        self.alarms.iter().any(|alarm| alarm.kind == kind)
    }

    /// The user reads these before the restore. The file has the data of the member `source`.
    pub fn warnings(&self, source: Option<MemberId>) -> Vec<String> {
        let mut lines = Vec::new();
        if self.has_alarm(AlarmKind::Corrupt) {
            let is_source = source
                .is_some_and(|member| self.alarms.contains(&Alarm { member, kind: AlarmKind::Corrupt }));
            let risk =
                if is_source { "It is from the member with different data" } else { "Its data may be wrong" };
            lines.push(format!(
                "the file has a CORRUPT alarm, so the restored cluster refuses writes until you disarm it. \
                 {risk}: use a snapshot from before the alarm if you have one"
            ));
        }
        if self.has_alarm(AlarmKind::NoSpace) {
            lines.push(
                "the file has a NOSPACE alarm, so the restored cluster refuses puts until you free space \
                 and disarm it. The last steps say how"
                    .into(),
            );
        }
        lines
    }
}

/// `etcdserverpb.AlarmMember`, a key of the bucket `alarm`.
#[derive(Message)]
struct AlarmMember {
    #[prost(uint64, tag = "1")]
    member_id: u64,
    #[prost(uint64, tag = "2")]
    alarm: u64,
}

fn read_alarm(key: &[u8]) -> Option<Alarm> {
    let stored = AlarmMember::decode(key).ok()?;
    let kind = match stored.alarm {
        1 => AlarmKind::NoSpace,
        2 => AlarmKind::Corrupt,
        _ => return None,
    };
    Some(Alarm { member: MemberId(stored.member_id), kind })
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn error_without_members_names_the_flag() {
        let error = restored_members(None, &[]).unwrap_err();
        assert!(error.to_string().contains("--initial-cluster"), "{error}");
    }

    #[test]
    fn started_voters_are_restored_unless_members_are_named() {
        let mut metadata = crate::testing::listing().snapshots.remove(0).metadata.unwrap();
        metadata.members[1].learner = true;
        metadata.members[2].name.clear();
        let voters = restored_members(Some(&metadata), &[]).unwrap();
        assert_eq!(voters, [("m1".into(), vec!["https://10.0.0.1:2380".into()])]);
        let named = [("x".into(), "a".into()), ("x".into(), "b".into())];
        let members = restored_members(Some(&metadata), &named).unwrap();
        assert_eq!(members, [("x".into(), vec!["a".into(), "b".into()])]);
    }
}
