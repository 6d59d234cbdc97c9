//! Rules about snapshots.

use std::time::Duration;

use super::FlapPolicy::Immediate;
use super::{DiagnosisInput, FindingCollector, LatestSnapshot, Rule};
use crate::model::Severity;
use crate::model::text::printable;
use crate::model::units::age;

pub(super) const RULES: &[Rule] = &[Rule {
    name: "no_backup",
    when: "the newest known snapshot of this cluster is older than 24 h, was never verified, or there is none: note",
    source: "backup practice: every 1 to 24 h",
    from: "the snapshot folder (--snapshot-dir) and the journal of etcdtop on this host",
    meaning: "You need a snapshot if all members lose their data, or if a client overwrites or deletes data by mistake. \
        A restore loses all writes after the snapshot. A snapshot that was never verified may be damaged. etcdtop looks \
        in the snapshot folder. It also finds the last snapshot that it saved from this host into another folder.",
    flap_policy: Immediate,
    find: no_backup,
}];

const MAX_SNAPSHOT_AGE: Duration = Duration::from_secs(24 * 3600);

fn no_backup(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let place = input
        .backup_file
        .map_or_else(String::new, |file| format!(", in {}", printable(&file.display().to_string())));
    let (line, next, action) = match input.backup {
        LatestSnapshot::None => {
            ("no known snapshot of this cluster".to_owned(), "save a snapshot", "snapshot")
        }
        LatestSnapshot::Taken { age: old, .. } if old > MAX_SNAPSHOT_AGE => {
            (format!("the last known snapshot is {} old{place}", age(old)), "save a snapshot", "snapshot")
        }
        LatestSnapshot::Taken { verified: false, .. } => {
            (format!("the last known snapshot is not verified{place}"), "verify it", "snapshots")
        }
        LatestSnapshot::Unknown | LatestSnapshot::Taken { .. } => return,
    };
    found.add(Severity::Note, None, line, next).action = Some(action);
}
