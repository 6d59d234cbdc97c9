//! Rules about the alarms of etcd. Each alarm is critical, and the rule chooses its steps.
//!
//! **CORRUPT** is disarmed only after a hash check that is less than a minute old, is at the current
//! revision, and has found the same data on every member.
//! If a check has found different data, its steps come first.
//! Otherwise the step is a hash check.
//!
//! **NOSPACE** while a db takes at least 90% of its quota. The first case that applies:
//! 1. Live keys, or a long retention, fill at least half of the quota, and a larger quota of another member
//!    would not help. The steps also keep the alarm from returning. Live keys are the cause only from 80% on.
//! 2. Only the user can free space, for example with a larger quota: do that, then disarm.
//! 3. Compact, defragment and disarm.
//!
//! If the alarm is back within an hour of a recovery, a second one alone would end like the first. So the steps
//! start with the cause: live keys from half of the quota on (1), or else the client that writes (3).
//! They also start with that client if it would fill the db again within minutes (`growth.rs`).
//!
//! **NOSPACE** while no db is known to be that full:
//! 1. A member that has raised the alarm does not respond: defragment it first, when it responds again.
//! 2. Each member that has raised it responds with its size, and no known db is near its quota: only disarm.
//! 3. Compact, defragment and disarm.
//!
//! Example: m3 has raised NOSPACE and is down, and m1 and m2 were defragmented. m3 must be
//! defragmented too, because it would raise the alarm again.

use std::time::Duration;

use super::growth::{self, Refill};
use super::live_keys;
use super::quota::{
    QUOTA_SETTINGS, QuotaUse, advise_on_space, describe_free_pages, describe_sizes, full_db, is_write_load,
};
use super::retention::{self, FULL_IN_USE, LongRetention};
use crate::advice::change::{Change, harmless};
use crate::advice::guide::make_room;
use crate::advice::liveness::{ignore_probe, raise_probe};
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::SizeThreshold::PercentOfQuota;
use crate::diagnose::finding::{Finding, FindingKind, Layer, Pane, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::cluster::MOSTLY_IN_USE;
use crate::model::cluster::hashes::{HashCheck, HashCheckResult};
use crate::model::log::Cause;
use crate::model::units::{age, time_between};
use crate::model::{Alarm, AlarmKind, ClusterView, MemberGroup, Part, Sentence, Severity, sentence};

const MAX_HASH_AGE: Duration = Duration::from_secs(60);

const ALARM: Rule = Rule {
    layer: Some(Layer::Requests),
    // It ends also while the member that has raised it is down.
    is_hidden: |_, _| false,
    has_own_event: true,
    ..Rule::DEFAULT
};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::AlarmCorrupt,
        label: "CORRUPT",
        meaning: "Members have different data at the same revision. etcd refuses writes until the alarm is \
            disarmed, which does not repair the data. A hash check shows which members differ, but not \
            which are right.",
        past: Past::Sentence("CORRUPT was raised"),
        pane: Pane::MemberDetails,
        find: corrupt,
        kind: FindingKind::Alarm(AlarmKind::Corrupt),
        ..ALARM
    },
    Rule {
        id: RuleId::AlarmNospace,
        label: "NOSPACE",
        meaning: "The db size of a member is above its quota. Every member refuses puts until the alarm is \
            disarmed. If the db is still above the quota, the alarm returns. On Kubernetes the API server \
            can neither delete pods nor compact meanwhile, because both write a key first. So compact by \
            hand.",
        past: Past::Sentence("NOSPACE was raised"),
        pane: Pane::Sizes(PercentOfQuota(100)),
        find: no_space,
        needs_keys: true,
        settings: QUOTA_SETTINGS,
        kind: FindingKind::Alarm(AlarmKind::NoSpace),
        explains: no_space_explains,
        ..ALARM
    },
];

fn no_space_explains(_: &Finding, effect: &Finding, _: &ClusterView) -> bool {
    matches!(effect.key.rule, RuleId::QuotaSoon | RuleId::Fragmented | RuleId::RevisionsPileUp)
        || is_write_load(effect)
}

/// Returns `None` if the alarm is not raised.
fn name_raisers(view: &ClusterView, kind: AlarmKind) -> Option<Sentence> {
    if is_of_whole_cluster(view, kind) {
        return Some(view.alarm_members(kind));
    }
    let group = MemberGroup::new(view, view.alarm_member_ids(kind).map(|id| view.named(id)));
    if group.members.is_empty() {
        return None;
    }
    Some(Part::Members(group).into())
}

fn is_of_whole_cluster(view: &ClusterView, kind: AlarmKind) -> bool {
    view.alarm_member_ids(kind).any(|id| id == Alarm::WHOLE_CLUSTER)
}

fn corrupt(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some(raisers) = name_raisers(input.evidence, AlarmKind::Corrupt) else { return };
    let line = sentence!("CORRUPT raised by {}: writes fail", &raisers);
    let finding = found.add(Severity::Critical, None, line, advise_on_corruption(input));
    finding.cause = Some(Cause::Corruption);
    finding.past_statement = sentence!("CORRUPT was raised by {}", raisers);
    if is_of_whole_cluster(input.evidence, AlarmKind::Corrupt) {
        finding.add_evidence(
            "etcd names no member: the data differs, and no majority shows which member is wrong",
        );
    }
}

fn advise_on_corruption(input: &RuleInput<'_>) -> NextStep {
    if let Some(check) = input.sources.hashes {
        if proves_same_data(input, check) {
            let text = "disarm the alarm: the hash check found the same data on all members";
            return Change::new(text).by_action(Action::Disarm).measured();
        }
        if check.severity() == Severity::Critical {
            return harmless!("see the steps of the finding about the different data")
                .then(harmless!("compare the data again").by_action(Action::HashCheck));
        }
    }
    harmless!("find the member with different data").by_action(Action::HashCheck)
}

/// The dashboard keeps an old hash check. A check also skips learners, and members that do not respond.
fn proves_same_data(input: &RuleInput<'_>, check: &HashCheck) -> bool {
    let HashCheckResult::Same { members, .. } = check.agreement() else { return false };
    members == input.evidence.member_count()
        && Some(check.revision) >= input.evidence.revision
        && time_between(check.at, input.evidence.at) < MAX_HASH_AGE
}

/// What NOSPACE does and why, and the steps that end it.
struct NoSpaceAdvice {
    effect: Sentence,
    next: NextStep,
}

const PUTS_FAIL: &str = "puts fail on every member";

fn no_space(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    let Some(raisers) = name_raisers(evidence, AlarmKind::NoSpace) else { return };
    let NoSpaceAdvice { effect, mut next } = match full_db(evidence) {
        Some(db) => advise_on_full_db(input, &db),
        None => NoSpaceAdvice { effect: PUTS_FAIL.into(), next: advise_without_full_db(evidence) },
    };
    let refill = full_db(evidence).and_then(|db| Refill::find(input, db.quota));
    if let Some(refill) = refill
        && next.action() != Some(&Action::ShowWriters)
    {
        let stop = find_writer().then(Change::new("stop or throttle it").measured());
        next = if refill.is_urgent() { stop.then(next) } else { next.then(stop) };
    }
    let recovers = next.steps().iter().any(|step| step.action() == Some(&Action::Recover));
    let fatal_stall = if recovers { find_fatal_stall(input) } else { None };
    if let Some(FatalStall { is_certain, .. }) = fatal_stall {
        // A change of the probe restarts each member, so it waits until the compaction has not helped.
        next = if is_certain {
            raise_probe().then(next)
        } else {
            let raise = Change::new("raise its failureThreshold on each member in turn, and run it again");
            next.then(raise.only_if("if the recovery stops because of the liveness probe"))
        };
        next = next.then(ignore_probe(Some("recover nospace")));
    }
    let again = if has_returned(input) { " again" } else { "" };
    let mut line = sentence!("NOSPACE raised{again} by {}: {}", &raisers, effect);
    let writes = growth::last_writes(input);
    if let Some(writer) = writes.as_ref().and_then(|writes| writes.writer.as_ref()) {
        line = line.with_detail("; ", format!("last written by {writer}"));
    }
    let finding = found.add(Severity::Critical, None, line, next);
    if let Some(refill) = refill.map(Refill::describe) {
        finding.has_writer = true;
        finding.observations.push(refill.clone());
        finding.recovery_warnings.push(refill.with_detail(". ", "Stop or throttle the client that writes"));
    }
    if input.sources.size_estimate.is_some() && live_keys::fill_db(input) {
        let warning = "live keys seem to fill the db: unless you have deleted some, this frees little";
        finding.recovery_warnings.push(warning.into());
    }
    finding.extend_evidence(writes.map(|writes| writes.evidence));
    if let Some(FatalStall { problem, .. }) = fatal_stall {
        finding.add_evidence(problem);
    }
    if let Some(since) = input.history.time_since_failed_recovery(evidence) {
        finding.add_observation(format!("the last recovery ended {} ago", age(since)));
    }
    finding.cause = Some(Cause::QuotaFull);
    finding.past_statement = sentence!("NOSPACE was raised by {}", raisers);
    for m in evidence.responding() {
        if let Some(size) = m.db_size() {
            finding.add_evidence(describe_sizes(m, size));
        }
    }
}

/// Why the liveness probe may stop a recovery.
struct FatalStall {
    problem: Sentence,
    /// No compaction can prevent it.
    is_certain: bool,
}

fn find_fatal_stall(input: &RuleInput<'_>) -> Option<FatalStall> {
    let evidence = input.evidence;
    let is_compacted = evidence.revision.is_some() && evidence.compact_revision >= evidence.revision;
    let mut found = None;
    for m in evidence.voters().filter(|m| m.state.is_responding()) {
        let forecast = input.history.defragmentations.forecast(evidence, m, None);
        let Some(problem) = evidence.find_fatal_stall(m, forecast) else { continue };
        if is_compacted || evidence.is_stall_fatal_after_compaction(m, forecast) {
            return Some(FatalStall { problem, is_certain: true });
        }
        let problem = sentence!("unless the compaction frees enough, {}", problem);
        found.get_or_insert(FatalStall { problem, is_certain: false });
    }
    found
}

/// Writes fill each db alike. If one is still small, the full member has only missed the recovery.
fn has_returned(input: &RuleInput<'_>) -> bool {
    let mut shares =
        input.evidence.responding().filter_map(|m| Some(m.db_size()?.share_of(m.quota().bytes()?)));
    input.history.time_since_failed_recovery(input.evidence).is_some()
        && shares.all(|share| share >= MOSTLY_IN_USE)
}

fn advise_on_full_db(input: &RuleInput<'_>, db: &QuotaUse<'_>) -> NoSpaceAdvice {
    if let Some(advice) = advise_on_too_much_data(input, db) {
        return advice;
    }
    let free_pages = describe_free_pages(input);
    let free_space = advise_on_space(input, db);
    let can_only_user_free_space = free_space.action().is_none();
    let next = if can_only_user_free_space {
        free_space.then(Change::new("disarm the alarm").measured())
    } else if has_returned(input) {
        let text = match live_keys::are_old_revisions_measured(input) {
            Some(_) => "stop or throttle it, or raise the quota",
            None => "throttle it or delete its keys, or raise the quota",
        };
        let limit = Change::new(text).measured();
        find_writer().then(input.evidence.quota_advice(limit)).then(recover_step())
    } else if free_pages.is_some() {
        Change::new("compact if needed, defragment, then disarm the alarm")
            .by_action(Action::Recover)
            .measured()
    } else {
        recover_step()
    };
    let mut effect = match free_pages {
        Some(cause) => with_last_writes(input, sentence!("puts fail; {}", cause)),
        None => describe_old_revisions(input).unwrap_or(PUTS_FAIL.into()),
    };
    if input.sources.size_estimate.is_some()
        && let Some(compaction) = retention::describe(input)
    {
        effect = effect.with_detail("; ", compaction);
    }
    NoSpaceAdvice { effect, next }
}

fn with_last_writes(input: &RuleInput<'_>, effect: Sentence) -> Sentence {
    let Some(writes) = growth::last_writes(input) else { return effect };
    effect.with_detail("; ", format!("the last writes went to {}", writes.prefix))
}

fn describe_old_revisions(input: &RuleInput<'_>) -> Option<Sentence> {
    if live_keys::are_old_revisions_measured(input)? {
        return Some(with_last_writes(input, "puts fail; old revisions fill the db".into()));
    }
    let prefix = growth::last_writes(input).map_or_default(|writes| format!(" of {}", writes.prefix));
    Some(sentence!("puts fail; old revisions{prefix} seem to fill it"))
}

fn find_writer() -> NextStep {
    harmless!("find the client that writes so much").by_action(Action::ShowWriters)
}

/// Returns `None` unless live keys or a long retention fill the db. Then a recovery alone does not help for
/// long.
fn advise_on_too_much_data(input: &RuleInput<'_>, db: &QuotaUse<'_>) -> Option<NoSpaceAdvice> {
    let in_use = db.member.in_use()?;
    let share_in_use = in_use.share_of(db.quota);
    if share_in_use < MOSTLY_IN_USE || input.evidence.advise_larger_quota(db.size).is_some() {
        return None;
    }
    if let Some(keys) = live_keys::find(input, in_use) {
        if share_in_use < FULL_IN_USE && !has_returned(input) {
            let next = live_keys::recover().then(make_room().only_if("if the db fills again"));
            let mut effect = sentence!("puts fail; {}", db.describe_use(in_use));
            if !keys.groups.is_empty() {
                effect = sentence!("{}; of the keys, {}", effect, keys.groups.join(", "));
            }
            return Some(NoSpaceAdvice { effect, next });
        }
        let recover = if keys.is_known { live_keys::recover_after_deletion() } else { live_keys::recover() };
        let next = keys.advice(input).then(recover);
        return Some(NoSpaceAdvice { effect: sentence!("puts fail; {}", keys.cause), next });
    }
    let LongRetention { cause, remedy } = retention::find(input)?;
    let effect = with_last_writes(input, sentence!("puts fail; {cause}, which is too much"));
    Some(NoSpaceAdvice { effect, next: live_keys::recover().then(remedy.measured()) })
}

fn advise_without_full_db(view: &ClusterView) -> NextStep {
    let raisers = view.alarm_raisers(AlarmKind::NoSpace);
    let down = Part::members(raisers.filter(|m| m.state.has_problem() && !m.state.is_responding()));
    // Its db may still be above the quota. Then it raises the alarm again.
    if !down.is_empty() {
        let defragment = Change::new("defragment it, then disarm the alarm");
        return harmless!("find out why {} does not respond", down)
            .then(defragment.only_if("when it responds again"));
    }
    if view.is_below_quota_again() {
        return Change::new("disarm the alarm: the db is below the quota again")
            .by_action(Action::Disarm)
            .measured();
    }
    recover_step()
}

fn recover_step() -> NextStep {
    Change::new("compact, defragment each member, then disarm the alarm")
        .by_action(Action::Recover)
        .measured()
}
