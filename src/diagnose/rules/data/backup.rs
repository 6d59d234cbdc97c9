//! The rule about snapshots.

use std::time::Duration;

use crate::advice::next_step::{Action, Means, NextStep};
use crate::diagnose::evidence::{Evidence, LatestSnapshot, MAX_SNAPSHOT_AGE};
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{FindingKind, Pane, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::Severity;
use crate::model::text::{printable, quoted_path};
use crate::model::units::age;

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::NoBackup,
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
    never_restored(input, found);
    let place = input
        .sources
        .backup_file
        .map_or_else(String::new, |file| format!(", in {}", printable(&file.display().to_string())));
    let save = NextStep::with_action("save a snapshot", Action::SaveSnapshot);
    let (line, next) = match input.sources.backup {
        LatestSnapshot::None => ("no known snapshot of this cluster".to_owned(), save),
        LatestSnapshot::Taken { age: old, .. } | LatestSnapshot::OfOtherTool { age: old }
            if old > MAX_SNAPSHOT_AGE =>
        {
            (format!("the last known snapshot is {} old{place}", age(old)), save)
        }
        LatestSnapshot::Taken { verified: false, .. } => {
            let verify =
                Action::VerifySnapshot(input.sources.backup_file.map(|file| file.display().to_string()));
            let next = NextStep::with_action("verify the snapshot", verify);
            (format!("the last known snapshot is not verified{place}"), next)
        }
        LatestSnapshot::Unknown | LatestSnapshot::Taken { .. } | LatestSnapshot::OfOtherTool { .. } => return,
    };
    let f = found.add(Severity::Note, None, line, next);
    if let LatestSnapshot::Taken { age, .. } | LatestSnapshot::OfOtherTool { age } = input.sources.backup
        && age > MAX_SNAPSHOT_AGE
    {
        f.measurement = Some(measure_age(age, MAX_SNAPSHOT_AGE));
        // A job that has stopped needs an action.
        f.can_wait = false;
    }
}

fn measure_age(age: Duration, limit: Duration) -> Measurement {
    Measurement::from_count(age.as_secs(), limit.as_secs(), Unit::AgeSeconds)
}

fn never_restored(input: &Evidence<'_>, found: &mut FindingCollector) {
    // Without a recent and verified snapshot, the user needs that first.
    let drill_age = match input.sources.backup {
        LatestSnapshot::Taken { age, verified: true, drill_age } if age <= MAX_SNAPSHOT_AGE => drill_age,
        _ => return,
    };
    let line = match drill_age {
        None => "snapshots never restored in a drill here".to_owned(),
        Some(old) if old > MAX_DRILL_AGE => format!("the last restore drill passed {} ago", age(old)),
        Some(_) => return,
    };
    let file = input.sources.backup_file.map(|file| format!(" {}", quoted_path(file)));
    let drill = Means::Offline(format!("snapshot drill{}", file.unwrap_or_default()));
    let f = found.add(Severity::Note, None, line, NextStep::new("run a restore drill", drill));
    f.measurement = drill_age.map(|age| measure_age(age, MAX_DRILL_AGE));
    f.key.subject = Some("drill".into());
}
