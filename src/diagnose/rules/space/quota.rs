//! Rules about alarms, quota and fragmentation.

use std::time::Duration;

use itertools::Itertools;

use super::live_keys;
use super::retention::{self, FULL_IN_USE, LongRetention, MOSTLY_IN_USE};
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::SizeThreshold::{PercentOfDbSize, PercentOfQuota};
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Finding, FindingKind, Layer, MemberKey, Onset, Pane, RuleId};
use crate::diagnose::history::forecast::{AHEAD, forecast};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, has_unhealthy_member};
use crate::diagnose::signals::thresholds::{
    self, IN_USE_NOTE, IN_USE_WARNING, QUOTA_CRITICAL, QUOTA_WARNING, to_share,
};
use crate::model::cluster::FULL_SHARE;
use crate::model::cluster::hashes::{HashCheck, HashCheckResult};
use crate::model::host::clients::ClientOrder;
use crate::model::log::Cause;
use crate::model::units::time_between;
use crate::model::{
    Alarm, AlarmKind, Bytes, ClusterView, MemberGroup, MemberView, Part, Quota, Sentence, Severity, sentence,
};

const MAX_HASH_AGE: Duration = Duration::from_secs(60);

const ALARM: Rule = Rule {
    layer: Some(Layer::Requests),
    // It ends also while the member that has raised it is down.
    is_hidden: |_, _| false,
    has_own_event: true,
    ..Rule::DEFAULT
};

const QUOTA_SETTINGS: &[&str] = &["quota-backend-bytes", "auto-compaction-retention"];

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::AlarmCorrupt,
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
        meaning: "The db size of a member is above its quota. Every member refuses puts until the alarm is \
            disarmed. If the db is still above the quota, the alarm returns. On Kubernetes the API server \
            can neither delete pods nor compact meanwhile, because both write a key first. So compact by \
            hand.",
        past: Past::Sentence("NOSPACE was raised"),
        pane: Pane::Sizes(PercentOfQuota(100)),
        find: no_space,
        settings: QUOTA_SETTINGS,
        kind: FindingKind::Alarm(AlarmKind::NoSpace),
        explains: no_space_explains,
        ..ALARM
    },
    Rule {
        id: RuleId::QuotaNearlyFull,
        meaning: "At the quota etcd raises NOSPACE and refuses puts. A compaction removes old revisions \
            and frees pages inside the file. A defragmentation then makes the file smaller. Neither \
            removes live keys: then delete keys, or raise the quota (etcd suggests at most 8 GiB). Raise \
            it where your installation keeps its settings, or the next upgrade can revert it.",
        past: Past::Sentence("the db was near its quota"),
        pane: Pane::Sizes(PercentOfQuota(QUOTA_WARNING)),
        find: quota,
        settings: QUOTA_SETTINGS,
        is_hidden: is_hidden_by_alarm,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::QuotaSetting,
        meaning: "Each member compares its db size with its own --quota-backend-bytes, and the alarm of \
            one member stops all writes. So the smallest quota counts for the cluster. etcd reads the flag \
            at its start. Above 8 GiB, a start, a snapshot and a defragmentation take long.",
        past: Past::Sentence("the quotas differed"),
        find: quota_settings,
        settings: &["quota-backend-bytes"],
        is_about_setup: true,
        has_restart_that_can_wait: |_, _| true,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::QuotaSoon,
        meaning: "A linear forecast with one size per minute. After a defragmentation the file takes some \
            pages back, which does not count as growth. The confidence is low if the growth comes in \
            bursts or was observed for minutes only.",
        past: Past::Sentence("the db grew quickly"),
        onset: Onset::Delayed,
        pane: Pane::Sizes(PercentOfQuota(100)),
        find: quota_soon,
        settings: QUOTA_SETTINGS,
        explains: |_, effect, _| is_write_load(effect),
        is_hidden: is_hidden_by_alarm,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::Fragmented,
        meaning: "A compaction frees pages inside the file. Only a defragmentation makes the file smaller. \
            etcd uses free pages first, so a half empty file does not grow. It costs disk space, memory \
            and time for copies. etcd does not defragment learners.",
        past: Past::Sentence("the db was fragmented"),
        pane: Pane::Sizes(PercentOfDbSize(IN_USE_WARNING)),
        find: fragmentation,
        kind: FindingKind::Fragmentation,
        is_hidden: |f, input| input.view.members.iter().any(is_fragmented) || has_unhealthy_member(f, input),
        ..Rule::DEFAULT
    },
];

fn no_space_explains(_: &Finding, effect: &Finding, _: &ClusterView) -> bool {
    matches!(effect.key.rule, RuleId::QuotaSoon | RuleId::Fragmented | RuleId::RevisionsPileUp)
        || is_write_load(effect)
}

fn is_write_load(finding: &Finding) -> bool {
    finding.layer == Some(Layer::Load) && finding.pane == Pane::Clients(ClientOrder::Writes)
}

fn is_hidden_by_alarm(finding: &Finding, input: &Evidence<'_>) -> bool {
    input.view.has_no_space() || has_unhealthy_member(finding, input)
}

/// The finding about the quota replaces the one about fragmentation.
fn is_fragmented(m: &MemberView) -> bool {
    let (Some(size), Some(in_use)) = (m.db_size(), m.in_use()) else { return false };
    !m.learner && thresholds::fragmentation(size, in_use, m.quota().bytes()) == Some(Severity::Warning)
}

/// Returns `None` if the alarm is not raised.
fn name_raisers(input: &Evidence<'_>, kind: AlarmKind) -> Option<Sentence> {
    let view = input.view;
    if view.alarm_member_ids(kind).any(|id| id == Alarm::WHOLE_CLUSTER) {
        return Some(view.alarm_members(kind));
    }
    let group = MemberGroup::new(view, view.alarm_member_ids(kind).map(|id| view.named(id)));
    (!group.members.is_empty()).then(|| Part::Members(group).into())
}

fn corrupt(input: &Evidence<'_>, found: &mut FindingCollector) {
    if let Some(raisers) = name_raisers(input, AlarmKind::Corrupt) {
        let line = sentence!("CORRUPT raised by {}: writes fail", raisers.clone());
        let next = if input.sources.hashes.is_some_and(|check| proves_same_data(input, check)) {
            NextStep::with_action(
                "disarm the alarm: the hash check found the same data on all members",
                Action::Disarm,
            )
        } else if input.sources.hashes.is_some_and(|check| check.severity() == Severity::Critical) {
            NextStep::from("follow the steps for the different data")
                .then(NextStep::with_action("compare the data again", Action::HashCheck))
        } else {
            NextStep::with_action("find the member with different data", Action::HashCheck)
        };
        let f = found.add(Severity::Critical, None, line, next);
        f.cause = Some(Cause::Corruption);
        f.past_statement = sentence!("CORRUPT was raised by {}", raisers);
        if input.view.alarm_member_ids(AlarmKind::Corrupt).any(|id| id == Alarm::WHOLE_CLUSTER) {
            let reason =
                "etcd names no member: the data differs, and no majority shows which member is wrong";
            f.add_evidence(reason);
        }
    }
}

/// The dashboard keeps an old hash check. A check also skips learners, and members that do not respond.
fn proves_same_data(input: &Evidence<'_>, check: &HashCheck) -> bool {
    let HashCheckResult::Same { members, .. } = check.agreement() else { return false };
    members == input.view.member_count()
        && Some(check.revision) >= input.view.revision
        && time_between(check.at, input.view.at) < MAX_HASH_AGE
}

fn no_space(input: &Evidence<'_>, found: &mut FindingCollector) {
    let Some(raisers) = name_raisers(input, AlarmKind::NoSpace) else { return };
    // If the db is below its quota again, only the alarm is left.
    let fill = quota_use(input).into_iter().next().filter(|fill| fill.share >= FULL_SHARE);
    let raising = input.view.alarm_raisers(AlarmKind::NoSpace);
    let down = Part::members(raising.filter(|m| m.state.has_problem() && !m.state.is_responding()));
    let cause = fill.as_ref().and_then(|fill| explain_no_space(input, fill));
    let free_pages = describe_free_pages(input);
    let next = match fill.map(|fill| advise_on_space(input, &fill)) {
        // Its db may still be above the quota. Then it raises the alarm again.
        None if !down.is_empty() => {
            sentence!("start and defragment {} first, then disarm the alarm", &down).into()
        }
        None if input.view.is_below_quota_again() => {
            NextStep::with_action("disarm the alarm: the db is below the quota again", Action::Disarm)
        }
        Some(first) if first.action().is_none() => NextStep::from("disarm the alarm").after(first),
        _ if free_pages.is_some() => {
            NextStep::with_action("compact if needed, defragment, then disarm the alarm", Action::Recover)
        }
        _ => NextStep::with_action("compact, defragment each member, then disarm the alarm", Action::Recover),
    };
    let (effect, next) = match (cause, free_pages) {
        (Some((cause, next)), _) => (sentence!("puts fail; {cause}"), next),
        (None, Some(cause)) => (sentence!("puts fail; {}", cause), next),
        (None, None) => ("puts fail on every member".into(), next),
    };
    let line = sentence!("NOSPACE raised by {}: {}", &raisers, effect);
    let f = found.add(Severity::Critical, None, line, next);

    f.cause = Some(Cause::QuotaFull);
    f.past_statement = sentence!("NOSPACE was raised by {}", raisers);
    f.extend_evidence(sizes(input).map(|(m, size)| describe_sizes(m, size)));
}

/// Returns what fills the db, and the next step, if a recovery alone does not help for long.
fn explain_no_space(input: &Evidence<'_>, full: &QuotaUse<'_>) -> Option<(String, NextStep)> {
    let in_use = full.member.in_use()?;
    let share = in_use.share_of(full.quota);
    // Free pages fill it, or its quota is smaller than that of the others.
    if share < MOSTLY_IN_USE || input.view.advise_larger_quota(full.size).is_some() {
        return None;
    }
    if let Some(keys) = live_keys::find(input, in_use) {
        let recover = live_keys::recover().then("then delete keys or raise the quota");
        return Some((keys.cause, if share < FULL_IN_USE { recover } else { keys.next }));
    }
    let LongRetention { cause, remedy } = retention::find(input)?;
    let next = live_keys::recover().then(format!("then {remedy}"));
    Some((format!("{cause}, which is too much"), next))
}

/// Returns a text such as `m1: db 1.45 GiB, 45 MiB in use, quota 2.00 GiB`.
fn describe_sizes(m: &MemberView, size: Bytes) -> Sentence {
    let in_use = m.in_use().map(|in_use| format!(", {in_use} in use")).unwrap_or_default();
    let quota = m.quota().bytes().map(|quota| format!(", quota {quota}")).unwrap_or_default();
    sentence!("{}: db {size}{in_use}{quota}", m)
}

/// Returns the step that frees space. It depends on the cause: a smaller quota than the other members have,
/// free pages, old revisions, or live keys.
fn advise_on_space(input: &Evidence<'_>, full: &QuotaUse<'_>) -> NextStep {
    if let Some(next) = input.view.advise_larger_quota(full.size) {
        return next;
    }
    let in_use = full.member.in_use().unwrap_or(full.size);
    if in_use.share_of(full.quota) < FULL_IN_USE {
        let free = full.size.saturating_sub(in_use);
        return defragment(&format!("defragment one member at a time: that frees {free}"));
    }
    if live_keys::find(input, in_use).is_some() {
        let next = "live keys fill it: raise the quota, or delete keys before you compact and defragment";
        return input.view.quota_advice(next);
    }
    let compact = NextStep::with_action("compact, then defragment", retention::compaction(input));
    if let Some(LongRetention { cause, remedy }) = retention::find(input) {
        return compact.then(format!("keep fewer revisions: {cause}")).then(remedy);
    }
    input.view.quota_advice(compact.then("if that frees little, delete keys or raise the quota"))
}

/// One finding for all members, because they hold the same data.
fn quota(input: &Evidence<'_>, found: &mut FindingCollector) {
    // The finding about the alarm contains the sizes already.
    if input.view.has_no_space() {
        return;
    }
    let mut over = quota_use(input);
    over.retain(|u| u.share > to_share(QUOTA_WARNING));
    let Some(worst) = over.first() else { return };
    let place = Part::place(input.view, over.iter().map(|u| u.member));
    let QuotaUse { size, quota, .. } = worst;
    let start = if over.len() > 1 { "db at up to " } else { "db at " };
    let line = sentence!("{}{} of quota{}", start, Part::VALUE, place.clone())
        .with_detail(" ", sentence!("({size} of {quota})"));
    let severity =
        if worst.share > to_share(QUOTA_CRITICAL) { Severity::Critical } else { Severity::Warning };
    let f = found.add(severity, None, line, advise_on_space(input, worst));
    let limit = if severity == Severity::Critical { QUOTA_CRITICAL } else { QUOTA_WARNING };
    f.pane = Pane::Sizes(PercentOfQuota(limit));
    f.measurement = Some(Measurement::new(worst.share, to_share(limit), Unit::Share));
    f.past_statement = sentence!("db was at {} of quota{}", Part::VALUE, place);
    for u in &over {
        f.add_evidence(describe_sizes(u.member, u.size));
    }
}

/// A quota of `None` means that the member has no limit.
fn quotas<'a>(input: &Evidence<'a>) -> Vec<(&'a MemberView, Option<Bytes>)> {
    input.view.responding().filter(|m| m.quota() != Quota::Unknown).map(|m| (m, m.quota().bytes())).collect()
}

fn describe_quota(quota: Option<Bytes>) -> String {
    quota.map_or_else(|| "no limit".into(), |quota| quota.to_string())
}

fn quota_settings(input: &Evidence<'_>, found: &mut FindingCollector) {
    quota_large(input, found);
    let quotas = quotas(input);
    // `None` means no limit, which is the largest.
    let extremes = quotas.iter().minmax_by_key(|(_, quota)| quota.map_or(u64::MAX, |q| q.0));
    let Some((smallest, largest)) = extremes.into_option() else { return };
    if smallest.1 == largest.1 {
        return;
    }
    let (small, large) = (describe_quota(smallest.1), describe_quota(largest.1));
    let line = sentence!("quotas differ: {} has {small}, {} has {large}", smallest.0, largest.0);
    let setting = input.view.quota_flag_or("quota");
    let next = format!("set the same {setting} on every member, and restart one at a time");
    let f = found.add(Severity::Warning, None, line, input.view.quota_advice(next));
    f.extend_evidence(quotas.iter().map(|(m, quota)| sentence!("{}: quota {}", m, describe_quota(*quota))));
}

fn quota_large(input: &Evidence<'_>, found: &mut FindingCollector) {
    const SUGGESTED: Bytes = Bytes(8 << 30);
    let mut large = quotas(input);
    large.retain(|(_, quota)| quota.is_none_or(|q| q > SUGGESTED));
    let Some((_, quota)) = large.first() else { return };
    let place = Part::place(input.view, large.iter().filter(|(_, own)| own == quota).map(|(m, _)| *m));
    let (line, next) = match quota {
        Some(quota) => (
            sentence!("the quota is {quota}{}, and etcd suggests at most {SUGGESTED}", place),
            "lower the quota if possible, or test how long a restart and a restore take".into(),
        ),
        None => (
            sentence!("there is no quota{}, so the db may grow until the disk is full", place),
            format!(
                "set {}, and watch the free disk space until then",
                input.view.quota_flag_or("the quota")
            ),
        ),
    };
    let f = found.add(Severity::Note, None, line, input.view.quota_advice(next));
    f.measurement = quota.map(|quota| Measurement::from_count(quota.0, SUGGESTED.0, Unit::Bytes));
    f.key.subject = Some("large".into());
}

fn quota_soon(input: &Evidence<'_>, found: &mut FindingCollector) {
    let growing = input.view.responding().filter_map(|m| Some((m, forecast(m, input.history).growth()?)));
    let soon = growing.filter(|(_, f)| f.is_full_soon).sorted_by_key(|(_, f)| f.full_in).collect_vec();
    let Some((_, f)) = soon.first() else { return };
    let mut line = sentence!("the db will be full in about {}", Part::VALUE);
    // All members store the same writes.
    if soon.len() < input.view.responding().count() {
        line.push(Part::place(input.view, soon.iter().map(|(m, _)| *m)));
    }
    line.push(format!(": it grows by {}", f.describe_rate()));
    let next = NextStep::with_action("see the top writers", Action::ShowWriters)
        .then("compact if no other client does");
    let finding = found.add(Severity::Warning, None, line, next);
    finding.measurement =
        Some(Measurement::new(f.full_in.as_secs_f64(), AHEAD, Unit::AgeSeconds).lower_is_worse());

    finding.members = soon.iter().map(|(m, _)| MemberKey::of(m)).collect();
    finding.extend_evidence(soon.iter().map(|(m, f)| sentence!("{}: {}", m, f.describe())));
    finding.add_evidence("warning if the db reaches the quota within 4 h");
}

/// The largest free part of the file within 15 min. A compaction frees pages and each write takes some, so a
/// single value would cross the threshold again and again. Only a defragmentation makes the file smaller, and
/// older values do not count after it.
fn max_reclaimable(input: &Evidence<'_>, m: &MemberView, size: Bytes) -> Option<Bytes> {
    let now = size.saturating_sub(m.in_use()?);
    m.id.and_then(|id| input.history.max_reclaimable(id, size)).max(Some(now))
}

fn defragment(text: &str) -> NextStep {
    NextStep::with_action(text, Action::Defragment)
}

/// Returns the severity for a db of `size` with `free` reclaimable bytes.
fn fragmentation_severity(m: &MemberView, size: Bytes, free: Bytes) -> Option<Severity> {
    let severity = thresholds::fragmentation(size, size.saturating_sub(free), m.quota().bytes())?;
    Some(if m.learner { Severity::Note } else { severity })
}

/// Returns whether the finding about the quota or about NOSPACE already leads to a defragmentation.
fn is_quota_reached_by_free_pages(input: &Evidence<'_>) -> bool {
    quota_use(input).first().is_some_and(|fullest| {
        fullest.share > to_share(QUOTA_WARNING)
            && advise_on_space(input, fullest).action() == Some(&Action::Defragment)
    })
}

/// `peak` is the result of [`max_reclaimable`] for `m`, the worst of `member_count` members.
fn describe_reclaimable(m: &MemberView, peak: Bytes, member_count: usize, place: Part) -> Sentence {
    let now = m.db_size().zip(m.in_use()).map_or(peak, |(size, in_use)| size.saturating_sub(in_use));
    // Writes have used some of the free pages since, and the panes show only the rest.
    if now.share_of(peak) < 0.9 {
        return sentence!("up to {} of the db size was reclaimable in the last 15 min{}", Part::VALUE, place)
            .with_detail(" ", sentence!("({peak}, now {now})"));
    }
    let start = if member_count > 1 || now.share_of(peak) < 0.98 { "up to " } else { "" };
    sentence!("{}{} of the db size is reclaimable{}", start, Part::VALUE, place)
        .with_detail(" ", sentence!("({now})"))
}

/// One finding for all members, because one rolling defragmentation fixes it.
fn fragmentation(input: &Evidence<'_>, found: &mut FindingCollector) {
    if is_quota_reached_by_free_pages(input) {
        return;
    }
    let view = input.view;
    let mut is_warning = false;
    let mut over: Vec<(f64, &MemberView, Bytes)> = Vec::new();
    for (m, size) in sizes(input) {
        let Some(free) = max_reclaimable(input, m, size) else { continue };
        let Some(severity) = fragmentation_severity(m, size, free) else { continue };
        over.push((size.saturating_sub(free).share_of(size), m, free));
        is_warning |= severity == Severity::Warning;
    }
    // etcd does not defragment learners.
    if over.iter().any(|(_, m, _)| !m.learner) {
        over.retain(|(_, m, _)| !m.learner);
    }
    over.sort_by(|a, b| a.0.total_cmp(&b.0));
    let Some((in_use, m, free)) = over.first() else { return };
    let place = Part::place(view, over.iter().map(|(_, m, _)| *m));
    let line = describe_reclaimable(m, *free, over.len(), place.clone());
    let all_healthy = view.healthy_voter_count() == view.voter_count();
    let next = match over.len() {
        _ if m.learner => {
            let first: String = view.installation().learner_advice("promote it first");
            format!("{first}: etcd does not defragment learners").into()
        }
        _ if view.lacks_only_hidden_voters() => defragment("defragment on each host, one at a time"),
        _ if !all_healthy && !view.out_of_reach_names().is_empty() => {
            "use --endpoints with a tunnel or another URL for each member, then defragment".into()
        }
        _ if !all_healthy => "defragment when all members are healthy again".into(),
        _ if input.sources.compacts_first => {
            NextStep::with_action("compact first, then defragment", Action::Compact(1_000))
        }
        1 => defragment("defragment the member"),
        _ => defragment("defragment one member at a time"),
    };
    let severity = if is_warning { Severity::Warning } else { Severity::Note };
    let f = found.add(severity, None, line, next);
    let min_in_use = if is_warning { IN_USE_WARNING } else { IN_USE_NOTE };
    f.pane = Pane::Sizes(PercentOfDbSize(min_in_use));
    // Near the quota, a smaller share is enough for a finding.
    let max_share = (*in_use < to_share(min_in_use)).then(|| to_share(100 - min_in_use));
    f.measurement = Some(Measurement::new(1.0 - in_use, max_share, Unit::Share));
    f.past_statement = sentence!("up to {} of the db size was reclaimable{}", Part::VALUE, place);
    f.extend_evidence(over.iter().filter_map(|(_, m, _)| Some(describe_sizes(m, m.db_size()?))));
    // etcd maps the whole file into its memory.
    if view.installation().row().embedded_in.is_none()
        && let Some(memory) = m.metrics.as_ref().and_then(|s| s.resident_memory)
    {
        f.add_evidence(sentence!("{} uses {memory} of memory", m));
    }
}

fn sizes<'a>(input: &Evidence<'a>) -> impl Iterator<Item = (&'a MemberView, Bytes)> + use<'a> {
    input.view.responding().filter_map(|m| Some((m, m.db_size()?)))
}

/// The share of its quota that a member's db uses.
struct QuotaUse<'a> {
    share: f64,
    member: &'a MemberView,
    size: Bytes,
    quota: Bytes,
}

/// Returns the responding members, the fullest first.
fn quota_use<'a>(input: &Evidence<'a>) -> Vec<QuotaUse<'a>> {
    let all = sizes(input).filter_map(|(member, size)| {
        let quota = member.quota().bytes()?;
        Some(QuotaUse { share: size.share_of(quota), member, size, quota })
    });
    all.sorted_by(|a, b| b.share.total_cmp(&a.share)).collect()
}

/// Returns `None` unless a db is full, and free pages fill most of it.
pub fn describe_free_pages(input: &Evidence<'_>) -> Option<Sentence> {
    let full = quota_use(input).into_iter().next().filter(|fill| fill.share >= FULL_SHARE)?;
    let in_use = full.member.in_use()?;
    (in_use.share_of(full.quota) < MOSTLY_IN_USE)
        .then(|| sentence!("{} uses only {in_use} of its {} db", full.member, full.size.to_string()))
}
