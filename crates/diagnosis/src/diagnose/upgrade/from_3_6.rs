//! Checks for the upgrade from 3.6 to 3.7.
//!
//! Each start of etcd 3.5 writes a v2 request into the WAL of all members. At its start, a member replays the
//! entries after its last raft snapshot, and 3.7.0 to 3.7.3 panic at such an entry with "unmarshal should
//! never fail". Later releases skip it. The patch release of the upgrade is unknown, so this is a warning.

use itertools::Itertools;

use super::check::UpgradeCheck;
use super::evidence::UpgradeEvidence;
use crate::advice::change::Change;
use crate::model::cluster::upgrade::minor_of;
use crate::model::version::V3_6;
use crate::model::{ClusterView, MemberView, Part, Severity};

/// The default of `--snapshot-count` in 3.6.
const SNAPSHOT_COUNT: u64 = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum OldEntries {
    Found,
    /// The WAL was not read. The cluster has run 3.5, and the member has saved no raft snapshot since.
    Likely,
    Unknown,
    None,
}

fn old_entries(m: &MemberView, evidence: &UpgradeEvidence) -> OldEntries {
    let local = m.id.and_then(|id| evidence.local.get(&id)?.as_ref().ok());
    if let Some(has_v2_entries) = local.and_then(|local| local.has_v2_entries) {
        return if has_v2_entries { OldEntries::Found } else { OldEntries::None };
    }
    let (Some(metrics), None) = (&m.metrics, &m.metrics_error) else { return OldEntries::Unknown };
    // A raft snapshot alone proves nothing: etcd may have saved it in the middle of the replay.
    // Only new entries cause an fsync.
    let has_written_enough = metrics.wal_fsync.as_ref().is_some_and(|h| h.count() > SNAPSHOT_COUNT);
    match metrics.raft_snapshots {
        Some(0) if metrics.was_cluster_3_5 => OldEntries::Likely,
        Some(1..) if has_written_enough => OldEntries::None,
        _ => OldEntries::Unknown,
    }
}

/// Returns `None` if no member runs 3.6.
pub(super) fn check_wal(view: &ClusterView, evidence: &UpgradeEvidence) -> Option<UpgradeCheck> {
    let mut check = UpgradeCheck::new("wal", "entries of 3.5 that 3.7 would have to replay");
    let members = view.members.iter().filter(|m| m.listed && minor_of(m) == Some(V3_6)).collect_vec();
    if members.is_empty() {
        return None;
    }
    // All members get the same entries, so the cure is also for those whose WAL was not read.
    let suspects = members.iter().copied().filter(|m| old_entries(m, evidence) != OldEntries::None);
    let restart = Change::new(format!(
        "restart {} with 3.6 and --snapshot-count=1 (in a config file, snapshot-count: 1), one at a time, and \
         remove it at the next start",
        Part::members(suspects)
    ));
    let cure =
        Change::new("use 3.7.4 or later").measured().then(restart.only_if("if you need an earlier 3.7"));
    if let Some(labels) = labels_with(&members, evidence, OldEntries::Found) {
        let line = format!("3.7.0 to 3.7.3 would panic at entries of 3.5 in the WAL of {labels}");
        check.add("wal_has_3_5_entries", Severity::Warning, line, cure.clone());
    }
    if let Some(labels) = labels_with(&members, evidence, OldEntries::Likely) {
        let line = format!(
            "3.7.0 to 3.7.3 can panic at entries of 3.5 in the WAL of {labels}: no raft snapshot since the \
             upgrade to 3.6"
        );
        check.add("no_raft_snapshot", Severity::Warning, line, cure);
    }
    if let Some(labels) = labels_with(&members, evidence, OldEntries::Unknown) {
        check.not_checked.push(format!(
            "the WAL of {labels} was not read, and 3.7.0 to 3.7.3 panic at entries of 3.5. If the cluster \
             has ever run 3.5, use 3.7.4 or later, or run upgrade-check on each host"
        ));
    }
    Some(check)
}

fn labels_with(members: &[&MemberView], evidence: &UpgradeEvidence, state: OldEntries) -> Option<Part> {
    let labels = Part::members(members.iter().copied().filter(|m| old_entries(m, evidence) == state));
    if labels.is_empty() { None } else { Some(labels) }
}
