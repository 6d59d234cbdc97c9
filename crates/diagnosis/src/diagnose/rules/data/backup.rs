//! The rule about snapshots. A damaged newest snapshot is a warning. For the newest one that is not damaged,
//! there is at most one finding, for the first case that applies:
//! 1. No snapshot of this cluster is known.
//! 2. It is older than `max_snapshot_age`, or else than 26 h. This finding cannot wait.
//! 3. It is not verified.
//! 4. No restore drill has passed, or the last one is older than 30 days.
//!
//! Cases 1 and 2 are warnings with `max_snapshot_age`. All others are notes.
//! Cases 3 and 4 need the metadata file of the snapshot.
//!
//! Example: the last snapshot is 2 h old and not verified, and no drill has run. The note asks to verify it.

use std::path::Path;
use std::time::Duration;

use crate::advice::change::harmless;
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::{LatestSnapshot, MAX_SNAPSHOT_AGE, RuleInput};
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Finding, FindingKind, Pane, RuleId};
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
        other tools count without a verification. With max_snapshot_age, an older or missing snapshot is a \
        warning.",
    past: Past::Sentence("no recent, tested snapshot was known"),
    pane: Pane::Snapshots,
    find: no_backup,
    kind: FindingKind::Backup,
    is_about_setup: true,
    ..Rule::DEFAULT
}];

const MAX_DRILL_AGE: Duration = Duration::from_hours(30 * 24);

fn no_backup(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let file = input.sources.backup_file;
    let chosen_limit = input.sources.max_backup_age;
    if let Some(damaged) = input.sources.damaged_backup {
        report_damaged_snapshot(damaged, found);
    }
    match input.sources.backup {
        LatestSnapshot::Unknown if chosen_limit.is_some() => {
            let next = harmless!("see the error").by_etcdtop("snapshot list");
            found.add(Severity::Warning, None, "the snapshot directory cannot be read", next);
        }
        LatestSnapshot::None => {
            report_late_job("no known snapshot of this cluster".into(), chosen_limit, found);
        }
        LatestSnapshot::Taken { age: old, .. } | LatestSnapshot::AgeOnly { age: old }
            if old > chosen_limit.unwrap_or(MAX_SNAPSHOT_AGE) =>
        {
            let line = format!("the last known snapshot is {} old{}", age(old), describe_place(file));
            let finding = report_late_job(line, chosen_limit, found);
            finding.measurement = Some(measure_age(old, chosen_limit.unwrap_or(MAX_SNAPSHOT_AGE)));
            // A job that has stopped needs an action.
            finding.can_wait = false;
        }
        LatestSnapshot::Taken { verified: false, .. } => report_unverified_snapshot(file, found),
        LatestSnapshot::Taken { verified: true, drill_age, .. } => {
            report_missing_drill(drill_age, file, found);
        }
        LatestSnapshot::AgeOnly { .. } | LatestSnapshot::Unknown => {}
    }
}

fn report_late_job(
    line: String,
    chosen_limit: Option<Duration>,
    found: &mut FindingCollector,
) -> &mut Finding {
    let Some(limit) = chosen_limit else { return found.add(Severity::Note, None, line, save_step()) };
    let next = save_step().then(harmless!("check the schedule and the log of your backup job"));
    let finding = found.add(Severity::Warning, None, line, next);
    finding.add_evidence(format!("max_snapshot_age is {}", age(limit)));
    finding
}

fn report_damaged_snapshot(file: &Path, found: &mut FindingCollector) {
    let line = format!("the newest snapshot is damaged{}", describe_place(Some(file)));
    let next = save_step().then(harmless!("check the disk of that file, and each job that writes there"));
    found.add(Severity::Warning, None, line, next).key.subject = Some("damaged".into());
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
