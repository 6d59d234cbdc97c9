//! Rules about the quota: a db near it, a db that grows towards it, and the setting itself.
//!
//! - A db above 80% of its quota is a warning, and above 95% it is critical. All members share one finding,
//!   and the fullest decides. With a NOSPACE alarm there is none, because `alarms.rs` reports the sizes.
//! - A db that will reach its quota within 4 h is a warning.
//! - Different quotas are a warning. A quota above 8 GiB, or no quota, is a note.
//!
//! The step that frees space is that of the first case that applies:
//! 1. Another member has a larger quota, of which this db would fill less than 80%: raise the smaller quota.
//! 2. Less than 80% of the quota is in use, so free pages fill the db: defragment.
//! 3. Live keys fill it: raise the quota, or delete keys. If they only seem to, measure them first.
//! 4. Compact, then defragment. If auto-compaction keeps too much, also shorten its retention.
//!
//! Example: all quotas are 2 GiB, and a db has 1.8 GiB, of which 0.5 GiB are in use. 90% is a warning, and
//! the step is to defragment (2).

use itertools::Itertools;

use super::retention::{self, FULL_IN_USE, LongRetention};
use super::{growth, live_keys};
use crate::advice::change::{Change, harmless};
use crate::advice::guide::{RAISE_QUOTA, make_room};
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::SizeThreshold::PercentOfQuota;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Finding, FindingKind, Layer, MemberKey, Onset, Pane, RuleId};
use crate::diagnose::history::forecast::{AHEAD, forecast};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, has_unhealthy_member};
use crate::diagnose::signals::thresholds::to_share;
use crate::model::cluster::{FULL_SHARE, MOSTLY_IN_USE, QUOTA_CRITICAL, QUOTA_WARNING, quota_severity};
use crate::model::host::clients::ClientOrder;
use crate::model::{Bytes, ClusterView, MemberView, Order, Part, Quota, Sentence, Severity, sentence};

/// The largest quota that etcd suggests.
const MAX_QUOTA: Bytes = Bytes(8 << 30);

pub(super) const QUOTA_SETTINGS: &[&str] = &["quota-backend-bytes", "auto-compaction-retention"];

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::QuotaNearlyFull,
        label: "near quota",
        meaning: "At the quota etcd raises NOSPACE and refuses puts. A compaction removes old revisions \
            and frees pages inside the file. A defragmentation then makes the file smaller. Neither \
            removes live keys: then delete keys, or raise the quota (etcd suggests at most 8 GiB). Raise \
            it where your installation keeps its settings, or the next upgrade can revert it.",
        past: Past::Sentence("the db was near its quota"),
        pane: Pane::Sizes(PercentOfQuota(QUOTA_WARNING)),
        find: nearly_full,
        kind: FindingKind::NearQuota,
        settings: QUOTA_SETTINGS,
        is_hidden: is_hidden_by_alarm,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::QuotaSetting,
        label: "quota differs",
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
        label: "db grows fast",
        meaning: "A linear forecast with one size per minute. It starts again after a defragmentation. \
            The confidence is low if the growth comes in bursts or was observed for minutes only.",
        past: Past::Sentence("the db grew quickly"),
        onset: Onset::Delayed,
        pane: Pane::Sizes(PercentOfQuota(100)),
        find: quota_soon,
        needs_keys: true,
        settings: QUOTA_SETTINGS,
        explains: |_, effect, _| is_write_load(effect),
        is_hidden: is_hidden_by_alarm,
        ..Rule::DEFAULT
    },
];

pub(super) fn is_write_load(finding: &Finding) -> bool {
    finding.layer == Some(Layer::Load) && finding.pane == Pane::Clients(ClientOrder::Writes)
}

fn is_hidden_by_alarm(finding: &Finding, input: &RuleInput<'_>) -> bool {
    input.evidence.has_no_space() || has_unhealthy_member(finding, input)
}

/// How much of its quota the db of a member takes.
pub(super) struct QuotaUse<'a> {
    pub member: &'a MemberView,
    pub size: Bytes,
    pub quota: Bytes,
}

impl QuotaUse<'_> {
    fn share(&self) -> f64 {
        self.size.share_of(self.quota)
    }

    pub(super) fn describe_use(&self, in_use: Bytes) -> Sentence {
        sentence!("{} uses only {in_use} of its {} db", self.member, self.size.to_string())
    }
}

/// Returns the responding members with a known size and quota, the fullest first.
fn quota_use(view: &ClusterView) -> Vec<QuotaUse<'_>> {
    let mut all = Vec::new();
    for member in view.responding() {
        if let Some(size) = member.db_size()
            && let Some(quota) = member.quota().bytes()
        {
            all.push(QuotaUse { member, size, quota });
        }
    }
    all.order_by(|a, b| b.share().total_cmp(&a.share()));
    all
}

/// Returns the members above 80% of their quota, the fullest first.
pub(super) fn near_quota(view: &ClusterView) -> Vec<QuotaUse<'_>> {
    quota_use(view).into_iter().filter(|db| quota_severity(db.share()).is_some()).collect()
}

/// Returns the fullest db, if it takes at least 90% of its quota.
pub(super) fn full_db(view: &ClusterView) -> Option<QuotaUse<'_>> {
    quota_use(view).into_iter().find(|db| db.share() >= FULL_SHARE)
}

/// One finding for all members, because they hold the same data.
fn nearly_full(input: &RuleInput<'_>, found: &mut FindingCollector) {
    if input.evidence.has_no_space() {
        return;
    }
    let near = near_quota(input.evidence);
    let Some(fullest) = near.first() else { return };
    let Some(severity) = quota_severity(fullest.share()) else { return };
    let limit = if severity == Severity::Critical { QUOTA_CRITICAL } else { QUOTA_WARNING };

    let place = Part::place(input.evidence, near.iter().map(|db| db.member));
    let start = if near.len() > 1 { "db at up to " } else { "db at " };
    let line = sentence!("{}{} of quota{}", start, Part::VALUE, &place)
        .with_detail(" ", format!("({} of {})", fullest.size, fullest.quota));
    let finding = found.add(severity, None, line, advise_on_space(input, fullest));
    finding.pane = Pane::Sizes(PercentOfQuota(limit));
    finding.measurement = Some(Measurement::new(fullest.share(), to_share(limit), Unit::Share));
    finding.past_statement = sentence!("db was at {} of quota{}", Part::VALUE, place);
    for db in &near {
        finding.add_evidence(describe_sizes(db.member, db.size));
    }
}

/// Returns the steps that free space. The cases are at the top of this file.
pub(super) fn advise_on_space(input: &RuleInput<'_>, db: &QuotaUse<'_>) -> NextStep {
    if let Some(next) = input.evidence.advise_larger_quota(db.size) {
        return next;
    }
    let in_use = db.member.in_use().unwrap_or(db.size);
    if in_use.share_of(db.quota) < FULL_IN_USE {
        let free = db.size.saturating_sub(in_use);
        let text = format!("defragment one member at a time: that frees {free}");
        return Change::new(text).by_action(Action::Defragment).measured();
    }
    let compact = Change::new("compact, then defragment").by_action(retention::compaction(input)).measured();
    if let Some(keys) = live_keys::find(input, in_use) {
        let reclaim = Change::new("compact, then defragment").only_if("if you have deleted keys");
        return keys.advice(input).then(if keys.is_known { reclaim } else { compact });
    }
    if let Some(LongRetention { cause, remedy }) = retention::find(input) {
        return compact.then(harmless!("keep fewer revisions: {cause}")).then(remedy.measured());
    }
    input.evidence.quota_advice(compact.then(make_room().only_if("if that frees little")))
}

/// Returns a text such as `m1: db 1.45 GiB, 45 MiB in use, quota 2.00 GiB`.
pub(super) fn describe_sizes(m: &MemberView, size: Bytes) -> Sentence {
    let in_use = m.in_use().map_or_default(|in_use| format!(", {in_use} in use"));
    let quota = m.quota().bytes().map_or_default(|quota| format!(", quota {quota}"));
    sentence!("{}: db {size}{in_use}{quota}", m)
}

/// Returns `None` unless a db is full, and less than half of its quota is in use.
pub(crate) fn describe_free_pages(input: &RuleInput<'_>) -> Option<Sentence> {
    let db = full_db(input.evidence)?;
    let in_use = db.member.in_use()?;
    if in_use.share_of(db.quota) >= MOSTLY_IN_USE {
        return None;
    }
    Some(db.describe_use(in_use))
}

fn quota_soon(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    let mut filling = Vec::new();
    for m in evidence.responding() {
        if let Some(growth) = forecast(m, input.history).growth()
            && growth.is_full_soon
        {
            filling.push((m, growth));
        }
    }
    filling.order_by_key(|(_, growth)| growth.full_in);
    let Some((_, earliest)) = filling.first() else { return };

    let mut line = if earliest.full_in.as_secs() == 0 {
        sentence!("the db has reached its quota")
    } else {
        sentence!("the db may be full in about {}", Part::VALUE)
    };
    // All members store the same writes, so the line names members only if some are not affected.
    if filling.len() < evidence.responding().count() {
        line.push(Part::place(evidence, filling.iter().map(|(m, _)| *m)));
    }
    let writes = growth::last_writes(input);
    line.push(match &writes {
        Some(writes) => format!(": {} adds {}", writes.prefix, earliest.describe_rate()),
        None => format!(": it grows by {}", earliest.describe_rate()),
    });
    if let Some(writer) = writes.as_ref().and_then(|writes| writes.writer.as_ref()) {
        line = line.with_detail("; ", format!("written by {writer}"));
    }
    let next = harmless!("see the top writers")
        .by_action(Action::ShowWriters)
        .then(Change::new("compact").only_if("if they overwrite keys and nothing compacts"))
        .then(Change::new("throttle them, or raise the quota").by(RAISE_QUOTA).only_if("if they add keys"));
    let finding = found.add(Severity::Warning, None, line, next);
    finding.measurement =
        Some(Measurement::new(earliest.full_in.as_secs_f64(), AHEAD, Unit::AgeSeconds).lower_is_worse());
    finding.has_writer = true;
    finding.extend_evidence(writes.map(|writes| writes.evidence));
    for (m, growth) in &filling {
        finding.members.push(MemberKey::of(m));
        finding.add_evidence(sentence!("{}: {}", m, growth.describe()));
    }
    finding.add_evidence("warning if the db reaches the quota within 4 h");
}

fn quota_settings(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let members = input.evidence.responding().filter(|m| m.quota() != Quota::Unknown).collect_vec();
    report_large_quota(input, &members, found);
    report_different_quotas(input, &members, found);
}

/// The note has the quota of the first such member, and names all members with that quota.
fn report_large_quota(input: &RuleInput<'_>, members: &[&MemberView], found: &mut FindingCollector) {
    let evidence = input.evidence;
    let Some(first) = members.iter().find(|m| max_db_size(m) > MAX_QUOTA) else { return };
    let quota = first.quota().bytes();
    let place = Part::place(evidence, members.iter().copied().filter(|m| m.quota().bytes() == quota));
    let (line, next) = match quota {
        Some(quota) => (
            sentence!("the quota is {quota}{}, and etcd suggests at most {MAX_QUOTA}", place),
            harmless!("test how long a restart and a restore take")
                .then(Change::new("lower the quota").only_if("if they take too long and the db is smaller")),
        ),
        None => (
            sentence!("there is no quota{}, so the db may grow until the disk is full", place),
            harmless!("watch the free disk space")
                .then(Change::new("set a quota").only_if("unless this is intended")),
        ),
    };
    let finding = found.add(Severity::Note, None, line, evidence.quota_advice(next));
    finding.measurement = quota.map(|quota| Measurement::from_count(quota.0, MAX_QUOTA.0, Unit::Bytes));
    finding.key.subject = Some("large".into());
}

fn report_different_quotas(input: &RuleInput<'_>, members: &[&MemberView], found: &mut FindingCollector) {
    let Some(smallest) = members.iter().min_by_key(|m| max_db_size(m)) else { return };
    let Some(largest) = members.iter().max_by_key(|m| max_db_size(m)) else { return };
    if smallest.quota().bytes() == largest.quota().bytes() {
        return;
    }
    let small = describe_quota(smallest);
    let large = describe_quota(largest);
    let line = sentence!("quotas differ: {} has {small}, {} has {large}", *smallest, *largest);
    let next = Change::new("give all members the same quota").measured();
    let finding = found.add(Severity::Warning, None, line, input.evidence.quota_advice(next));
    for &m in members {
        finding.add_evidence(sentence!("{}: quota {}", m, describe_quota(m)));
    }
}

/// Returns the quota, or the largest size for a member without a limit.
fn max_db_size(m: &MemberView) -> Bytes {
    m.quota().bytes().unwrap_or(Bytes(u64::MAX))
}

fn describe_quota(m: &MemberView) -> String {
    match m.quota().bytes() {
        Some(quota) => quota.to_string(),
        None => "no limit".to_owned(),
    }
}
