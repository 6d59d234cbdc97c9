//! A rule, and the words that all rules share.

use itertools::Itertools;

use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::measurement::Measurement;
use crate::diagnose::finding::{
    Finding, FindingKind, Hazard, Layer, MemberKey, Onset, OutageRole, Pane, RuleId,
};
use crate::diagnose::log::JudgedLog;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::{
    ClusterView, MemberGroup, MemberId, MemberState, MemberView, NamedMember, Order, Part, Sentence,
    Severity, sentence,
};

/// What a finding says after it has ended. A rule that knows more sets [`Finding::past_statement`].
#[derive(Clone, Copy, Debug)]
pub enum Past {
    /// The place of the statement follows it.
    Sentence(&'static str),
    /// The words after the members of the statement. They fit one member and several.
    OfMembers(&'static str),
}

impl Past {
    pub(crate) fn to_statement(self, present: &Sentence) -> Sentence {
        let members = present.members().cloned().collect_vec();
        match self {
            Self::Sentence(text) => match present.place() {
                Some(place) => sentence!("{}{}", text, Part::Place(place.clone())),
                None => text.into(),
            },
            Self::OfMembers(text) if members.is_empty() => sentence!("a member {}", text),
            Self::OfMembers(text) => sentence!("{} {}", Part::Members(members.into()), text),
        }
    }
}

/// One state or proven cause: the function that finds it, and all that is special about its findings.
/// A row names only the fields that differ from `Rule::DEFAULT`.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the columns of a table")]
pub struct Rule {
    pub id: RuleId,
    /// At most 13 characters. See [`Finding::label`].
    pub label: &'static str,
    /// What it means, and what etcd does internally.
    pub meaning: &'static str,
    pub past: Past,
    /// Replaces the past statement after several episodes, which may have had different causes.
    pub(crate) past_of_episodes: Option<Past>,
    pub onset: Onset,
    /// Each finding shows their values and files, if the member of this host sets them.
    pub settings: &'static [&'static str],
    pub(super) find: fn(&RuleInput<'_>, &mut FindingCollector),

    // Each finding starts with these values. `find` can change them.
    pub(super) pane: Pane,
    pub(super) kind: FindingKind,
    pub(super) role: Option<OutageRole>,
    /// The first layer that such a problem disturbs.
    pub(super) layer: Option<Layer>,
    /// Whether its notes are about how the cluster is set up, and not about its state now. They can wait.
    pub(super) is_about_setup: bool,
    /// Whether its findings name the keys that fill the db. The caller then reads `Sources::last_writes`.
    pub needs_keys: bool,

    /// Whether its finding, the first argument, is the cause of the second, which then becomes a part of it.
    /// Signals and logs also follow the order of [`Layer`].
    pub explains: fn(&Finding, &Finding, &ClusterView) -> bool,
    /// Whether its steps stay when another finding explains it.
    pub(crate) keeps_steps: bool,
    /// Whether a finding says only that something fails or is slow, and not why.
    pub(crate) is_symptom: fn(&Finding, &RuleInput<'_>) -> bool,
    /// Whether its steps restart a member, and must wait for the repair of the given voters.
    /// Returns false if the finding may have caused their failure.
    pub(crate) has_restart_that_can_wait: fn(&Finding, &[&MemberView]) -> bool,

    /// Whether a worse problem or planned work keeps the rule from finding a problem again.
    pub is_hidden: fn(&Finding, &RuleInput<'_>) -> bool,
    /// Whether its source can be read. A problem ends only if it is measured, and not hidden.
    pub is_measured: fn(&Finding, &RuleInput<'_>) -> bool,

    /// Whether the timeline already shows it as a change of members, verdict or alarms.
    pub(crate) has_own_event: bool,
    /// What it means for plans, from this severity on.
    pub hazard: Option<(Hazard, Severity)>,
}

impl Rule {
    /// Each rule sets `id`, `label`, `meaning`, `past` and `find`. The notices of etcdtop itself have this row.
    pub(super) const DEFAULT: Self = Self {
        id: RuleId::Settings,
        label: "",
        meaning: "",
        past: Past::Sentence(""),
        past_of_episodes: None,
        onset: Onset::Immediate,
        settings: &[],
        find: |_, _| {},
        pane: Pane::Explanation,
        kind: FindingKind::Other,
        role: None,
        layer: None,
        is_about_setup: false,
        needs_keys: false,
        explains: |_, _, _| false,
        keeps_steps: false,
        is_symptom: |_, _| false,
        has_restart_that_can_wait: |_, _| false,
        is_hidden: has_unhealthy_member,
        is_measured: |_, _| true,
        has_own_event: false,
        hazard: None,
    };

    pub fn run(&'static self, input: &RuleInput<'_>) -> Vec<Finding> {
        let mut found = FindingCollector { rule: self, list: Vec::new() };
        (self.find)(input, &mut found);
        found.list
    }
}

pub struct FindingCollector {
    rule: &'static Rule,
    pub(super) list: Vec<Finding>,
}

impl FindingCollector {
    /// Returns the new finding, so that the rule can add more to it.
    pub(super) fn add(
        &mut self,
        severity: Severity,
        id: Option<MemberId>,
        line: impl Into<Sentence>,
        next: impl Into<NextStep>,
    ) -> &mut Finding {
        let rule = self.rule;
        let finding = Finding::new(rule.id, id, severity, line, next, rule.meaning);
        self.list.push(Finding {
            past_statement: rule.past.to_statement(&finding.statement),
            pane: rule.pane,
            kind: rule.kind,
            role: rule.role,
            layer: rule.layer,
            can_wait: rule.is_about_setup && !finding.is_problem(),
            ..finding
        });
        let last = self.list.len() - 1;
        &mut self.list[last]
    }

    /// Adds a finding about the member that has written a log.
    pub(super) fn add_from_log(
        &mut self,
        log: &JudgedLog<'_>,
        severity: Severity,
        line: impl Into<Sentence>,
        next: NextStep,
    ) -> &mut Finding {
        let f = self.add(severity, log.member.and_then(|m| m.id), line, next);
        f.members = vec![log.member.map_or_else(|| MemberKey::Label(log.name.clone()), MemberKey::of)];
        f.add_evidence(format!("log: {}", log.report.source));
        f
    }

    /// Makes one finding of a problem that all members have. Its key has no member.
    pub(super) fn join_common(&mut self, view: &ClusterView) {
        let all = view.members.iter().filter(|m| m.listed).map(MemberKey::of).collect_vec();
        if all.len() < 2 {
            return;
        }
        let mut index = 0;
        while let Some(first) = self.list.get(index) {
            let same = self.list.iter().positions(|f| is_same_problem(first, f)).collect_vec();
            if all.iter().all(|key| same.iter().any(|at| self.list[*at].members.contains(key))) {
                let mut group = same.iter().rev().map(|at| self.list.remove(*at)).collect_vec();
                group.reverse();
                self.list.insert(index, join(view, group));
            }
            index += 1;
        }
    }
}

/// Plans judge each member of a finding by its severity, and its steps must be right for each of them.
fn is_same_problem(a: &Finding, b: &Finding) -> bool {
    a.key.member.is_some()
        && b.key.member.is_some()
        && a.key.subject == b.key.subject
        && a.severity == b.severity
        && (a.life.stage == b.life.stage || a.life.is_current() && b.life.is_current())
        && a.next == b.next
}

fn rank(finding: &Finding) -> f64 {
    finding.measurement.map_or(f64::MIN, Measurement::rank)
}

/// The statement is that of the worst member. The lines of the others become evidence.
fn join(view: &ClusterView, mut group: Vec<Finding>) -> Finding {
    group.order_by(|a, b| rank(b).total_cmp(&rank(a)));
    let all = MemberGroup::new(view, view.members.iter().filter(|m| m.listed).map(NamedMember::of));
    let mut joined = group.remove(0);
    joined.key.member = None;
    joined.statement.extend_to(all.clone());
    joined.past_statement.extend_to(all);
    for f in group {
        joined.add_evidence(f.line());
        if joined.life.is_quiet() && (f.life.is_lasting() || f.life.last_at() > joined.life.last_at()) {
            joined.life = f.life;
        }
        joined.extend_evidence(f.evidence);
        joined.members.extend(f.members);
        joined.peers = joined.peers.into_iter().chain(f.peers).unique().collect();
        joined.since = joined.since.into_iter().chain(f.since).min();
    }
    joined
}

/// Returns the members of a finding, its peers, and the members in its statement.
pub(crate) fn involved_members<'a>(finding: &Finding, view: &'a ClusterView) -> Vec<&'a MemberView> {
    let keys = [finding.members.clone(), finding.peers.clone(), finding.named_members()].concat();
    view.members.iter().filter(|m| keys.contains(&MemberKey::of(m))).collect()
}

/// Most problems cannot be seen on a member that is unhealthy.
pub(crate) fn has_unhealthy_member(finding: &Finding, input: &RuleInput<'_>) -> bool {
    let members = involved_members(finding, input.evidence);
    members.iter().any(|m| !m.state.is_healthy() && m.state != MemberState::OutOfReach)
}

/// Returns a command such as `member remove m2`.
pub(crate) fn member_command(verb: &str, m: &MemberView) -> Means {
    m.id.map_or(Means::Advice, |_| Means::Etcdtop(format!("member {verb} {}", m.argument())))
}

/// The reason for the state of each member, as evidence.
pub fn details<'a>(members: impl IntoIterator<Item = &'a MemberView>) -> Vec<Sentence> {
    members.into_iter().filter_map(|m| Some(sentence!("{}: {}", m, m.detail.as_ref()?))).collect()
}

/// Returns the member of this host, with the name that its settings have.
pub fn local_member(view: &ClusterView, etcd: &LocalEtcd) -> NamedMember {
    NamedMember::with_label(view.row_of(etcd), view.label_of_name(etcd.name.raw()))
}
