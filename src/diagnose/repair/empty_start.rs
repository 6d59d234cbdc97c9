//! The search that comes before each step that makes or starts an empty data directory.
//!
//! An etcd without data starts a new cluster, and is healthy. But its data may only be in another directory.
//! 1. If a data directory is beside that of the settings, or one level below it, the table shows it.
//!    A step gives it to etcd, unless it is in use or belongs to another member.
//! 2. For data in any other place, the operator gets the command that searches the whole host.
//!
//! Example: etcd was run by hand with `/srv/etcd/a.etcd`, and its service names `/srv/etcd/default.etcd`.
//! The first step sets `--data-dir` to `/srv/etcd/a.etcd`, if that has the data (1).

use super::choice::Repair;
use super::copies::{MAX_FILES, list_copies, search_files, search_members};
use crate::advice::change::{Change, harmless};
use crate::advice::copy_table::CopyRow;
use crate::advice::next_step::NextStep;
use crate::model::host::repair::{NearbyData, OwnData, RepairEvidence};
use crate::model::text::quoted_path;

const FIND_DATA: &str = "find / -path /proc -prune -o -path '*/member/wal' -print";

/// Returns `steps` after the search for the data of this member, if it has none.
/// A supervisor starts etcd as soon as it can, so the search also comes before the repair of any other error.
pub fn search_before_empty_start(evidence: &RepairEvidence, repair: &Repair, steps: NextStep) -> NextStep {
    if evidence.own.data != OwnData::Missing {
        return steps;
    }
    let condition = match repair {
        Repair::FindDataOrStart => "this cluster has never run",
        Repair::NewCluster(_) | Repair::StartOthers { .. } => "you have found no data of this member",
        // A running cluster has the data.
        _ => return steps,
    };
    let mut copies = list_copies(evidence);
    copies.splice(1..1, nearby_rows(evidence));
    search(evidence).then(Change::from(steps).continue_only_if(condition)).with_copies(copies)
}

fn search(evidence: &RepairEvidence) -> NextStep {
    let find = harmless!("find its data").by_shell(FIND_DATA);
    let mut next = NextStep::default();
    for data in evidence.nearby_data.iter().filter(|data| is_usable(evidence, data)).take(MAX_FILES) {
        next = next.then(use_path(evidence, &quoted_path(&data.path)).only_if("if that data is yours"));
    }
    if !next.steps().is_empty() {
        return next.then(find.only_if("if it has run with another directory"));
    }
    let backups = harmless!("see how to restore it").by_etcdtop("diagnose --snapshot-dir=DIR");
    search_files(evidence, None)
        .then(find.only_if("if this cluster has run"))
        .then(use_path(evidence, "the directory that has member/wal").only_if("if you find it"))
        .then(backups.only_if("if you have only a backup"))
        .then(search_members(evidence))
}

fn use_path(evidence: &RepairEvidence, path: &str) -> Change {
    Change::new(evidence.own.setup.installation.data_dir_advice(path) + ", and diagnose again")
}

fn is_usable(evidence: &RepairEvidence, data: &NearbyData) -> bool {
    !data.is_in_use && evidence.peers.iter().all(|peer| Some(&peer.record.name) != data.name.as_ref())
}

fn nearby_rows(evidence: &RepairEvidence) -> Vec<CopyRow> {
    let mut rows = Vec::new();
    for data in &evidence.nearby_data {
        // The table has it already.
        if evidence.copies.iter().any(|copy| copy.path.starts_with(data.path.join("member"))) {
            continue;
        }
        let row = CopyRow::new(quoted_path(&data.path), data.revision, describe_state(data));
        rows.push(row.written_at(data.written_at, evidence.read_at));
    }
    rows
}

fn describe_state(data: &NearbyData) -> String {
    if data.is_in_use {
        return "another etcd runs with it".into();
    }
    match &data.name {
        Some(name) => format!("data of the member {name}"),
        None => "data of an unknown member".into(),
    }
}
