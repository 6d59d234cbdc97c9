//! The rule about free pages in the db, which a defragmentation reclaims.
//!
//! `thresholds::fragmentation` judges each responding member, by its largest free part in the last 15 min.
//! A large db with less than half in use is a warning, and smaller gains are a note.
//! A learner is at most a note.
//!
//! All members share one finding, because one rolling defragmentation ends it. It names learners only if no
//! voter is fragmented.
//! There is no finding if a db is near its quota, and the step for that is already to defragment.
//!
//! Example: m1 has a db of 1 GiB with 300 MiB in use, and m3 is down. That is a warning, and the step is
//! "defragment when all members are healthy again".

use super::quota::{advise_on_space, describe_sizes, near_quota};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::SizeThreshold::PercentOfDbSize;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{FindingKind, Pane, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, has_unhealthy_member};
use crate::diagnose::signals::thresholds::{self, IN_USE_NOTE, IN_USE_WARNING, to_share};
use crate::model::{Bytes, MemberView, Order, Part, Sentence, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::Fragmented,
    label: "fragmented",
    meaning: "A compaction frees pages inside the file. Only a defragmentation makes the file smaller. \
        etcd uses free pages first, so a half empty file does not grow. It costs disk space, memory \
        and time for copies. etcd does not defragment learners.",
    past: Past::Sentence("the db was fragmented"),
    pane: Pane::Sizes(PercentOfDbSize(IN_USE_WARNING)),
    find: fragmentation,
    kind: FindingKind::Fragmentation,
    is_hidden: |f, input| input.evidence.members.iter().any(is_fragmented) || has_unhealthy_member(f, input),
    ..Rule::DEFAULT
}];

struct FragmentedDb<'a> {
    member: &'a MemberView,
    size: Bytes,
    reclaimable_now: Bytes,
    /// The most within 15 min, since the last defragmentation. A compaction frees pages and each write takes
    /// some, so the value of now would cross the threshold again and again.
    max_reclaimable: Bytes,
    severity: Severity,
}

impl<'a> FragmentedDb<'a> {
    fn find(input: &RuleInput<'_>, member: &'a MemberView) -> Option<Self> {
        let size = member.db_size()?;
        let reclaimable_now = size.saturating_sub(member.in_use()?);
        let earlier = member.id.and_then(|id| input.history.max_reclaimable(id, size));
        let max_reclaimable = reclaimable_now.max(earlier.unwrap_or_default());
        let min_in_use = size.saturating_sub(max_reclaimable);
        let severity = thresholds::fragmentation(size, min_in_use, member.quota().bytes())?;
        let severity = if member.learner { Severity::Note } else { severity };
        Some(Self { member, size, reclaimable_now, max_reclaimable, severity })
    }

    fn share_in_use(&self) -> f64 {
        self.size.saturating_sub(self.reclaimable_now).share_of(self.size)
    }
}

/// Returns the dbs of the finding. The one with the smallest share in use is first.
fn fragmented_dbs<'a>(input: &RuleInput<'a>) -> Vec<FragmentedDb<'a>> {
    let mut dbs: Vec<_> = input.evidence.responding().filter_map(|m| FragmentedDb::find(input, m)).collect();
    // etcd does not defragment learners.
    if dbs.iter().any(|db| !db.member.learner) {
        dbs.retain(|db| !db.member.learner);
    }
    dbs.order_by(|a, b| a.share_in_use().total_cmp(&b.share_in_use()));
    dbs
}

fn fragmentation(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    if is_quota_reached_by_free_pages(input) {
        return;
    }
    let dbs = fragmented_dbs(input);
    let Some(worst) = dbs.first() else { return };
    let is_warning = dbs.iter().any(|db| db.severity == Severity::Warning);
    let severity = if is_warning { Severity::Warning } else { Severity::Note };
    let min_percent_in_use = if is_warning { IN_USE_WARNING } else { IN_USE_NOTE };

    let place = Part::place(evidence, dbs.iter().map(|db| db.member));
    let line = describe_reclaimable(worst, dbs.len(), &place);
    let finding = found.add(severity, None, line, advise(input, &dbs));
    finding.pane = Pane::Sizes(PercentOfDbSize(min_percent_in_use));
    finding.measurement = Some(measure(worst.share_in_use(), min_percent_in_use));
    // Writes have used some of the free pages since, and the panes show only the rest.
    if worst.reclaimable_now.share_of(worst.max_reclaimable) < 0.9 {
        finding.add_evidence(format!("{} were reclaimable within the last 15 min", worst.max_reclaimable));
    }
    finding.past_statement = sentence!("up to {} of the db size was reclaimable{}", Part::VALUE, place);
    for db in &dbs {
        finding.add_evidence(describe_sizes(db.member, db.size));
    }
    // etcd maps the whole file into its memory.
    if evidence.installation().row().embedded_in.is_none()
        && let Some(memory) = worst.member.metrics.as_ref().and_then(|sample| sample.resident_memory)
    {
        finding.add_evidence(sentence!("{} uses {memory} of memory", worst.member));
    }
}

/// Returns whether the finding about the quota or about NOSPACE already leads to a defragmentation.
fn is_quota_reached_by_free_pages(input: &RuleInput<'_>) -> bool {
    let near = near_quota(input.evidence);
    let Some(fullest) = near.first() else { return false };
    advise_on_space(input, fullest).action() == Some(&Action::Defragment)
}

fn describe_reclaimable(worst: &FragmentedDb<'_>, member_count: usize, place: &Part) -> Sentence {
    let now = worst.reclaimable_now;
    let start = if member_count > 1 { "up to " } else { "" };
    sentence!("{}{} of the db size is reclaimable{}", start, Part::VALUE, place)
        .with_detail(" ", sentence!("({now})"))
}

/// Measures the reclaimable share.
fn measure(share_in_use: f64, min_percent_in_use: u8) -> Measurement {
    // Near the quota, a finding can be below the usual limit. Then it shows no limit.
    let is_above_limit = share_in_use < to_share(min_percent_in_use);
    let limit = if is_above_limit { Some(to_share(100 - min_percent_in_use)) } else { None };
    Measurement::new(1.0 - share_in_use, limit, Unit::Share)
}

fn advise(input: &RuleInput<'_>, dbs: &[FragmentedDb<'_>]) -> NextStep {
    let evidence = input.evidence;
    if dbs.iter().all(|db| db.member.learner) {
        let promote = Change::new("promote it first: etcd does not defragment learners");
        return evidence.installation().learner_advice(promote).only_if("if it should become a voter");
    }
    if evidence.lacks_only_hidden_voters() {
        return Change::new("defragment on each host, one at a time")
            .by_action(Action::Defragment)
            .measured();
    }
    if evidence.healthy_voter_count() < evidence.voter_count() {
        if evidence.out_of_reach().next().is_some() {
            return harmless!("use --endpoints with a tunnel or another URL for each member")
                .then(Change::new("then defragment").measured());
        }
        return Change::new("defragment when all members are healthy again").measured();
    }
    if input.sources.compacts_first {
        return Change::new("compact first, then defragment").by_action(Action::Compact(1_000)).measured();
    }
    let text = if dbs.len() == 1 { "defragment the member" } else { "defragment one member at a time" };
    Change::new(text).by_action(Action::Defragment).measured()
}

/// Returns whether a voter is still worth a warning, while the finding about the quota replaces this one.
fn is_fragmented(m: &MemberView) -> bool {
    let Some(size) = m.db_size() else { return false };
    let Some(in_use) = m.in_use() else { return false };
    !m.learner && thresholds::fragmentation(size, in_use, m.quota().bytes()) == Some(Severity::Warning)
}
