//! The rule about old revisions that nothing compacts.

use std::time::Duration;

use super::{live_keys, retention};
use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Pane, RuleId, SizeThreshold};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::diagnose::signals::names;
use crate::model::host::{Retention, is_zero};
use crate::model::units::{age, time_between};
use crate::model::{Part, Revision, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::RevisionsPileUp,
    meaning: "etcd keeps every version of a key until a compaction removes it. The db grows with every \
        write, and a start takes longer. On Kubernetes the API server compacts: if it stopped, read its \
        log (it cannot compact under a NOSPACE alarm). Otherwise etcd compacts with \
        --auto-compaction-retention. After a start, the first compaction comes after the retention time.",
    past: Past::Sentence("old revisions were not compacted"),
    pane: Pane::Sizes(SizeThreshold::None),
    find: pile_up,
    settings: &["auto-compaction-mode", "auto-compaction-retention"],
    // Without its steps, NOSPACE would return after the recovery.
    keeps_steps: true,
    is_measured: |_, input| input.kept_revisions().is_some(),
    ..Rule::DEFAULT
}];

const MAX_KEPT: u64 = 100_000;
/// A cluster with any automatic compaction has one more often than this.
/// With a retention of an hour or more, etcd compacts every hour, up to two checks of 6 min later
/// (`server/etcdserver/api/v3compactor/periodic.go`).
const MAX_COMPACTION_AGE: Duration = Duration::from_secs(75 * 60);
/// After a start, etcd waits for the whole retention time before its first compaction. A day is common.
const MAX_FIRST_COMPACTION_AGE: Duration = Duration::from_secs(25 * 3_600);

fn pile_up(input: &Evidence<'_>, found: &mut FindingCollector) {
    compaction_off(input, found);
    let is_full =
        retention::share_of_old_revisions(input).is_some_and(|share| share >= retention::full_share(input));
    let Some((kept, compact_revision)) =
        input.kept_revisions().filter(|(kept, _)| is_full || *kept > MAX_KEPT)
    else {
        return;
    };
    // With regular compactions and many writes, many kept revisions are normal.
    let Some(quiet) = time_without_compaction(input, compact_revision) else { return };
    let max_age = max_compaction_age(input, compact_revision);
    let is_as_configured = retention::configured(input).is_some_and(|retention| match retention {
        Retention::Period(time) => quiet < time.saturating_add(MAX_COMPACTION_AGE),
        // etcd never reaches a count that was meant as a duration.
        Retention::Revisions(count) => kept / 2 < count && (is_full || count < 1_000_000_000),
    });
    // A compaction frees nothing if each revision has created a key.
    if is_as_configured || live_keys::count_if_most(input).is_some() && input.view.has_no_space() {
        return;
    }
    let (severity, words) = if quiet >= max_age && kept > MAX_KEPT {
        (Severity::Warning, format!(", nothing compacted for {}", age(quiet)))
    } else if is_full {
        (Severity::Note, ", and they probably fill the db".to_owned())
    } else {
        (Severity::Note, ", and the time of the last compaction is unknown".to_owned())
    };
    let line = sentence!("{} revisions are kept{words}", Part::VALUE);
    let next =
        NextStep::with_action("compact", retention::compaction(input)).after(advise_on_compactions(input));
    let f = found.add(severity, None, line, next);
    f.measurement = Some(Measurement::from_count(kept, (kept > MAX_KEPT).then_some(MAX_KEPT), Unit::Number));
    f.past_statement = sentence!("up to {} revisions were kept", Part::VALUE);

    f.add_evidence(format!("compact revision {}", compact_revision.0));
    if let Some((age_of, exact)) = input.history.age_of(Revision(compact_revision.0.saturating_add(1))) {
        let at_least = if exact { "" } else { "at least " };
        f.add_evidence(format!("the oldest was written {at_least}{} ago", age(age_of)));
    }
    let warns_after = age(max_age);
    f.add_evidence(format!("note above 100,000, warning when nothing was compacted for {warns_after}"));
}

fn advise_on_compactions(input: &Evidence<'_>) -> NextStep {
    match retention::configured(input) {
        Some(Retention::Revisions(_)) => {
            format!("{} everywhere: its mode counts revisions", retention::advise(input, "10000")).into()
        }
        Some(Retention::Period(_)) => {
            "check the auto-compaction of the leader: only the leader compacts".into()
        }
        None if retention::has_api_server(input) => {
            NextStep::from("find out why the API server stopped compacting")
                .then(format!("or {}", retention::advise(input, "1h")))
        }
        None => format!("unless a client should compact, {}", retention::advise(input, "1h")).into(),
    }
}

/// How long a cluster with automatic compactions may be without one.
fn max_compaction_age(input: &Evidence<'_>, compact_revision: Revision) -> Duration {
    let mut metrics = input.fresh_metrics();
    let has_restarted = compact_revision > Revision(0) && metrics.all(|x| x.compactions == Some(0));
    if has_restarted { MAX_FIRST_COMPACTION_AGE } else { MAX_COMPACTION_AGE }
}

/// The time since the last compaction that a member reports. Without one: how long the compact revision has
/// not changed, or the uptime of a member that has compacted nothing. The longest known time counts, because
/// a restarted member knows only its own uptime. `None` after a compaction within [`MAX_COMPACTION_AGE`].
fn time_without_compaction(input: &Evidence<'_>, compact_revision: Revision) -> Option<Duration> {
    let mut was_compacted = false;
    let mut longest = Duration::ZERO;
    for m in &input.view.members {
        let (Some(metrics), Some(scraped)) = (input.fresh(m), m.metrics_at) else { continue };
        if let Some(at) = metrics.compacted_at {
            was_compacted |= time_between(at, scraped) < MAX_COMPACTION_AGE;
            longest = longest.max(time_between(at, scraped));
        }
        let periods = m.id.map_or(&[][..], |id| input.history.periods(id, names::COMPACT_REVISION));
        if let Some(last) = periods.last()
            && metrics.compact_revision == Some(compact_revision)
        {
            // The compaction was between these two periods, which can be days apart.
            let before = periods.iter().rfind(|period| period.min < last.last);
            let reached = periods.iter().find(|period| period.min >= last.last).unwrap_or(last);
            longest = longest.max(time_between(reached.from, scraped));
            was_compacted |=
                before.is_some_and(|period| time_between(period.to, scraped) < MAX_COMPACTION_AGE);
        }
        if metrics.compactions == Some(0)
            && let Some(started) = metrics.started_at
        {
            longest = longest.max(time_between(started, scraped));
        }
    }
    (!was_compacted).then_some(longest)
}

fn compaction_off(input: &Evidence<'_>, found: &mut FindingCollector) {
    for m in &input.view.members {
        if let Some(host) = input.view.known_host(m)
            && host.api_server_interval.as_ref().is_ok_and(is_zero)
            && host.flags.as_ref().is_ok_and(|flags| !flags.has_auto_compaction())
        {
            let line = sentence!("neither {} nor the API server on its host compacts", m);
            let set = retention::advise(input, "1h");
            let next = NextStep::from("remove --etcd-compaction-interval=0 from the API server")
                .then(format!("or {set}"));
            found.add(Severity::Note, m.id, line, next).key.subject = Some("settings".into());
        }
    }
    found.join_common(input.view);
}
