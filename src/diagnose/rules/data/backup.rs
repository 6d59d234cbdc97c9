//! The rule about snapshots. It makes at most one note, for the first case that applies:
//! 1. No snapshot of this cluster is known.
//! 2. The last snapshot is older than 26 h. Only this note cannot wait.
//! 3. It is not verified.
//! 4. No restore drill has passed, or the last one is older than 30 days.
//!
//! Cases 3 and 4 need the metadata file of the snapshot. There is no note if no directory was read.
//!
//! Example: the last snapshot is 2 h old and not verified, and no drill has run. The note asks to verify it.

use std::path::Path;
use std::time::Duration;

use crate::advice::change::harmless;
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::{Evidence, LatestSnapshot, MAX_SNAPSHOT_AGE};
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{FindingKind, Pane, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::Severity;
use crate::model::text::{printable, quoted_path};
use crate::model::units::age;

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::NoBackup,
    label: "no backup",
    meaning: "You need a snapshot if all members lose their data, or if a client overwrites or deletes \
        data by mistake. A restore loses all writes after the snapshot. Only a restore drill proves that \
        etcd starts from it. etcdtop looks in the snapshot directory and in that of the distribution. It \
        also finds the last snapshot that it saved from this host into another directory. Snapshots of \
        other tools count without a verification.",
    past: Past::Sentence("no recent, tested snapshot was known"),
    pane: Pane::Snapshots,
    find: no_backup,
    kind: FindingKind::Backup,
    is_about_setup: true,
    ..Rule::DEFAULT
}];

const MAX_DRILL_AGE: Duration = Duration::from_secs(30 * 24 * 3600);

fn no_backup(input: &Evidence<'_>, found: &mut FindingCollector) {
    let file = input.sources.backup_file;
    match input.sources.backup {
        LatestSnapshot::None => {
            found.add(Severity::Note, None, "no known snapshot of this cluster", save_step());
        }
        LatestSnapshot::Taken { age, .. } | LatestSnapshot::AgeOnly { age } if age > MAX_SNAPSHOT_AGE => {
            report_old_snapshot(age, file, found);
        }
        LatestSnapshot::Taken { verified: false, .. } => report_unverified_snapshot(file, found),
        LatestSnapshot::Taken { verified: true, drill_age, .. } => {
            report_missing_drill(drill_age, file, found);
        }
        LatestSnapshot::AgeOnly { .. } | LatestSnapshot::Unknown => {}
    }
}

fn report_old_snapshot(snapshot_age: Duration, file: Option<&Path>, found: &mut FindingCollector) {
    let line = format!("the last known snapshot is {} old{}", age(snapshot_age), describe_place(file));
    let finding = found.add(Severity::Note, None, line, save_step());
    finding.measurement = Some(measure_age(snapshot_age, MAX_SNAPSHOT_AGE));
    // A job that has stopped needs an action.
    finding.can_wait = false;
}

fn report_unverified_snapshot(file: Option<&Path>, found: &mut FindingCollector) {
    let line = format!("the last known snapshot is not verified{}", describe_place(file));
    let verify = Action::VerifySnapshot(file.map(|file| file.display().to_string()));
    found.add(Severity::Note, None, line, harmless!("verify the snapshot").by_action(verify));
}

fn report_missing_drill(drill_age: Option<Duration>, file: Option<&Path>, found: &mut FindingCollector) {
    let line = match drill_age {
        None => "snapshots never restored in a drill here".to_owned(),
        Some(old) if old > MAX_DRILL_AGE => format!("the last restore drill passed {} ago", age(old)),
        Some(_) => return,
    };
    let command = match file {
        Some(file) => format!("snapshot drill {}", quoted_path(file)),
        None => "snapshot drill".to_owned(),
    };
    let finding = found.add(
        Severity::Note,
        None,
        line,
        harmless!("test the snapshot in a restore drill").by_offline(command),
    );
    finding.measurement = drill_age.map(|age| measure_age(age, MAX_DRILL_AGE));
    finding.key.subject = Some("drill".into());
}

fn save_step() -> NextStep {
    harmless!("save a snapshot").by_action(Action::SaveSnapshot)
}

fn describe_place(file: Option<&Path>) -> String {
    match file {
        Some(file) => format!(", in {}", printable(&file.display().to_string())),
        None => String::new(),
    }
}

fn measure_age(age: Duration, limit: Duration) -> Measurement {
    Measurement::from_count(age.as_secs(), limit.as_secs(), Unit::AgeSeconds)
}
