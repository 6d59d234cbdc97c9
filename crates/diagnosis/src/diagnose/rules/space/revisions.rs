//! The rule about old revisions that nothing compacts.
//!
//! It applies if more than 100,000 revisions are kept, or old revisions fill the db. There is no finding if:
//! - a compaction ran in the last 75 min, because many revisions are then normal;
//! - the configured retention explains them;
//! - NOSPACE is raised, and live keys fill the db, so a compaction frees little.
//!
//! More than 100,000 revisions are a warning when nothing was compacted for 75 min, or for 25 h if all
//! members have restarted since the last compaction. Everything else is a note. A member of this host also
//! gets a note if both its settings and those of the API server turn compaction off.
//! After a recovery from NOSPACE, a note stays until something is known to compact, and for 25 h at most.
//!
//! Example: 500,000 revisions are kept, and the last compaction was 3 h ago. That is a warning.
//! With `--auto-compaction-retention=24h` there is no finding.

use std::time::Duration;

use super::quota::describe_free_pages;
use super::{live_keys, retention};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::advice::setting::AdvisedSetting;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Pane, RuleId, SizeThreshold};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::diagnose::signals::names;
use crate::model::cluster::upgrade::minor_of;
use crate::model::host::{Retention, is_zero};
use crate::model::units::{age, time_between};
use crate::model::{Part, Revision, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::RevisionsPileUp,
    label: "not compacted",
    meaning: "etcd keeps every version of a key until a compaction removes it. The db grows with every \
        write, and a start takes longer. On Kubernetes the API server compacts: if it stopped, read its \
        log (it cannot compact under a NOSPACE alarm). Otherwise etcd compacts with \
        --auto-compaction-mode and --auto-compaction-retention. After a start, the first compaction comes \
        after the retention time.",
    past: Past::Sentence("old revisions were not compacted"),
    pane: Pane::Sizes(SizeThreshold::None),
    find: old_revisions,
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
const MAX_COMPACTION_AGE: Duration = Duration::from_mins(75);
/// After a start, etcd waits for the whole retention time before its first compaction. A day is common.
const MAX_FIRST_COMPACTION_AGE: Duration = Duration::from_hours(25);

fn old_revisions(input: &RuleInput<'_>, found: &mut FindingCollector) {
    compaction_off(input, found);
    if input.evidence.has_no_space() && live_keys::fill_db(input) {
        return;
    }
    pile_up(input, found);
    if found.list.is_empty() {
        after_recovery(input, found);
    }
}

/// The compaction of the recovery has hidden the cause, and has not removed it.
fn after_recovery(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some(recovered_at) = input.history.no_space_recovered_at else { return };
    if time_between(recovered_at, input.evidence.at) > MAX_FIRST_COMPACTION_AGE
        || retention::has_api_server(input)
        || retention::configured(input).is_some()
    {
        return;
    }
    let is_off = retention::is_off(input);
    // A restart may have set the flag.
    let may_be_on =
        input.fresh_metrics().any(|sample| sample.compacted_at.max(sample.started_at) > Some(recovered_at));
    if may_be_on && !is_off {
        return;
    }
    let cause = if is_off { "auto-compaction is off" } else { "no auto-compaction is known" };
    let line = format!("{cause}, so NOSPACE can return");
    found.add(Severity::Note, None, line, advise_on_compactions(input)).key.subject = Some("recovery".into());
}

fn pile_up(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some((kept, compact_revision)) = input.kept_revisions() else { return };
    let are_many = kept > MAX_KEPT;
    let is_full = is_full_of_old_revisions(input);
    if !are_many && !is_full {
        return;
    }
    let Some(uncompacted_for) = time_without_compaction(input, compact_revision) else { return };
    if is_as_configured(input, kept, uncompacted_for) {
        return;
    }
    let max_age = max_compaction_age(input, compact_revision);
    let (severity, words) = if are_many && uncompacted_for >= max_age {
        (Severity::Warning, format!(", nothing compacted for {}", age(uncompacted_for)))
    } else if is_full {
        (Severity::Note, ", and a compaction may free space".to_owned())
    } else {
        (Severity::Note, ", and the time of the last compaction is unknown".to_owned())
    };
    let line = sentence!("{} revisions are kept{words}", Part::VALUE);
    let compact = Change::new("compact").by_action(retention::compaction(input));
    let next = advise_on_compactions(input).then(compact.only_if("if no client needs the old revisions"));
    let f = found.add(severity, None, line, next);
    let limit = if are_many { Some(MAX_KEPT) } else { None };
    f.measurement = Some(Measurement::from_count(kept, limit, Unit::Number));
    f.past_statement = sentence!("up to {} revisions were kept", Part::VALUE);

    f.add_evidence(format!("compact revision {}", compact_revision.0));
    if let Some((age_of, exact)) = input.history.age_of(Revision(compact_revision.0.saturating_add(1))) {
        let at_least = if exact { "" } else { "at least " };
        f.add_evidence(format!("the oldest was written {at_least}{} ago", age(age_of)));
    }
    let warns_after = age(max_age);
    f.add_evidence(format!("note above 100,000, warning when nothing was compacted for {warns_after}"));
}

fn is_full_of_old_revisions(input: &RuleInput<'_>) -> bool {
    // A few large keys that are overwritten can fill a db that has many small ones.
    let is_measured = input.evidence.has_no_space()
        && describe_free_pages(input).is_none()
        && live_keys::are_old_revisions_measured(input).is_some();
    is_measured
        || retention::share_of_old_revisions(input).is_some_and(|share| share >= retention::full_share(input))
}

/// Returns whether the auto-compaction is meant to keep these revisions.
fn is_as_configured(input: &RuleInput<'_>, kept: u64, uncompacted_for: Duration) -> bool {
    match retention::configured(input) {
        None => false,
        Some(Retention::Period(time)) => uncompacted_for < time.saturating_add(MAX_COMPACTION_AGE),
        // etcd never reaches a count that was meant as a duration. In a full db, `retention.rs` reports it.
        Some(Retention::Revisions(count)) if count >= 1_000_000_000 && !is_full_of_old_revisions(input) => {
            false
        }
        Some(Retention::Revisions(count)) => kept / 2 < count,
    }
}

fn advise_on_compactions(input: &RuleInput<'_>) -> NextStep {
    let set_period = advise_hourly_compaction(input);
    match retention::configured(input) {
        Some(Retention::Revisions(_)) => {
            let set_count = input.evidence.change_setting(&AdvisedSetting::RetentionCount(10_000));
            harmless!("keep fewer revisions: the retention is a count, and not a time")
                .then(set_count.measured())
        }
        Some(Retention::Period(_)) => {
            harmless!("check the auto-compaction of the leader: only the leader compacts")
                .then(set_period.only_if("if it is off"))
        }
        None if retention::has_api_server(input) => {
            harmless!("look for failed compactions in the log of the API server")
                .then(set_period.only_if("if it does not compact"))
        }
        None => set_period.only_if("unless a client should compact"),
    }
}

fn advise_hourly_compaction(input: &RuleInput<'_>) -> Change {
    input.evidence.change_setting(&AdvisedSetting::RetentionPeriod("1h".into()))
}

/// How long a cluster with automatic compactions may be without one.
fn max_compaction_age(input: &RuleInput<'_>, compact_revision: Revision) -> Duration {
    let mut metrics = input.fresh_metrics();
    let has_restarted = compact_revision > Revision(0) && metrics.all(|x| x.compactions == Some(0));
    if has_restarted { MAX_FIRST_COMPACTION_AGE } else { MAX_COMPACTION_AGE }
}

/// Returns `None` after a compaction within [`MAX_COMPACTION_AGE`].
///
/// Each member has up to three sources for this time. The longest counts, because a restarted member knows
/// only its own uptime.
fn time_without_compaction(input: &RuleInput<'_>, compact_revision: Revision) -> Option<Duration> {
    let mut longest = Duration::ZERO;
    for m in &input.evidence.members {
        let Some(metrics) = input.fresh(m) else { continue };
        let Some(scraped_at) = m.metrics_at else { continue };

        // The member reports the time of its last compaction.
        if let Some(compacted_at) = metrics.compacted_at {
            let time = time_between(compacted_at, scraped_at);
            if time < MAX_COMPACTION_AGE {
                return None;
            }
            longest = longest.max(time);
        }
        // The history shows when its compact revision has changed.
        if let Some(id) = m.id
            && metrics.compact_revision == Some(compact_revision)
            && let periods @ [.., newest] = input.history.periods(id, names::COMPACT_REVISION)
        {
            // The compaction was between these two periods, which can be days apart.
            let last_before = periods.iter().rfind(|period| period.min < newest.last);
            let first_after = periods.iter().find(|period| period.min >= newest.last).unwrap_or(newest);
            if last_before.is_some_and(|period| time_between(period.to, scraped_at) < MAX_COMPACTION_AGE) {
                return None;
            }
            longest = longest.max(time_between(first_after.from, scraped_at));
        }
        // It has compacted nothing since its start.
        if metrics.compactions == Some(0)
            && let Some(started_at) = metrics.started_at
        {
            longest = longest.max(time_between(started_at, scraped_at));
        }
    }
    Some(longest)
}

fn compaction_off(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for m in &input.evidence.members {
        if let Some(host) = input.evidence.known_host(m)
            && host.api_server_interval.as_ref().is_ok_and(is_zero)
            && host.flags.as_ref().is_ok_and(|flags| !flags.has_auto_compaction(minor_of(m)))
        {
            let line = sentence!("neither {} nor the API server on its host compacts", m);
            let next = Change::new("remove --etcd-compaction-interval=0 from the API server")
                .then(advise_hourly_compaction(input).only_if("if that must stay"))
                .only_if("if no other API server compacts");
            found.add(Severity::Note, m.id, line, next).key.subject = Some("settings".into());
        }
    }
    found.join_common(input.evidence);
}
