//! The rule for a quorum that may not return.

use super::missing_voters;
use crate::advice::installation::Procedure;
use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{OutageRole, RuleId};
use crate::diagnose::repair::{Repair, advise, alternatives, choose_repair, repair_evidence};
use crate::diagnose::rules::data::split;
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::{ClusterEvidence, ClusterView, MemberState, Outage, Part, Sentence, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::QuorumRecovery,
    meaning: "A voter counts for the quorum from the moment when it is added. Without a quorum it cannot \
        be removed, and its URL cannot be changed. `etcdtop recover quorum` makes a new cluster from the \
        data of one member, which can be a learner.",
    past: Past::Sentence("voters were missing for a quorum"),
    find: quorum_recovery,
    role: Some(OutageRole::LastResort),
    is_hidden: |_, _| false,
    ..Rule::DEFAULT
}];

const GONE: &str = "if the other voters are gone for good, the quorum cannot return";
const NO_VOTERS: &str = "the quorum is lost: too few voters respond to the host of this learner";

fn quorum_recovery(input: &Evidence<'_>, found: &mut FindingCollector) {
    add_choices(input, found);
    // If the other voters are only cut off, they are not gone for good.
    for note in found.list.iter_mut().filter(|f| f.severity == Severity::Note) {
        note.members = split::unhealthy(input.view);
    }
}

fn add_choices(input: &Evidence<'_>, found: &mut FindingCollector) {
    let view = input.view;
    if split::is_left_behind(view) || split::has_second_cluster(view) {
        return;
    }
    // A learner returns no member list and may report a dead leader, so only the evidence of its host shows
    // the outage.
    let is_hidden = view.outage().is_none() && has_only_learners(view);
    let blocked = describe_unstarted_voters(view).or_else(|| is_hidden.then(|| NO_VOTERS.into()));
    let severity = if blocked.is_some() { Severity::Critical } else { Severity::Note };
    let Some(evidence) = repair_evidence(view) else {
        if let Some(next) = advise_from_afar(view, blocked.is_some()) {
            found.add(severity, None, blocked.unwrap_or_else(|| GONE.into()), next);
        }
        return;
    };
    let choice = choose_repair(&evidence);
    let next = advise(&evidence, &choice);
    let is_needed = match choice.repair {
        Repair::NewCluster(_) => view.outage().is_some() || is_hidden,
        Repair::StartOthers { .. } => blocked.is_some(),
        _ => false,
    };
    if is_needed {
        let (line, next) = match (blocked, missing_voters::find(view).and_then(|missing| missing.unstarted)) {
            (Some(line), Some(_)) => (line, next.after("continue only if the new voter cannot start")),
            (None, Some(urls)) => (format!("if {urls} cannot start, the quorum cannot return").into(), next),
            (line, None) => (line.unwrap_or_else(|| GONE.into()), next),
        };
        found.add(severity, None, line, next);
    }
    for (number, alternative) in (1..).zip(alternatives(&evidence, &choice)) {
        let f = found.add(Severity::Note, None, alternative.condition, alternative.next);
        f.key.subject = Some(format!("alternative {number}"));
    }
}

fn has_only_learners(view: &ClusterView) -> bool {
    view.has_responses() && view.responding().all(|m| m.learner)
}

/// Returns `None` if the voters that were started are enough for a quorum.
fn describe_unstarted_voters(view: &ClusterView) -> Option<Sentence> {
    let Some(Outage::QuorumLost { quorum, voters, .. }) = view.outage() else { return None };
    let unstarted: Vec<_> = view.voters().filter(|m| m.state == MemberState::Unstarted).collect();
    (voters - unstarted.len() < quorum).then(|| {
        sentence!("the quorum cannot return until {} starts at exactly this URL", Part::members(unstarted))
    })
}

/// Only the host of a member can compare the copies of the data. `recover quorum` does that too.
fn advise_from_afar(evidence: &ClusterEvidence, has_wrong_url: bool) -> Option<NextStep> {
    let (condition, place) = match evidence.outage()? {
        _ if has_wrong_url => ("if the URL is wrong", "the host of a member that has data"),
        _ if has_only_learners(evidence) => ("if the voters are lost", "the host of the learner"),
        Outage::QuorumLost { responding: 1.., .. } => ("if the others are lost", "a host that is left"),
        _ => return None,
    };
    let installation = evidence.installation();
    match (installation.manual(Procedure::RecoverQuorum), evidence.describe_newest_member()) {
        (Some(manual), Some(newest)) if !installation.row().can_inspect_host => {
            Some(NextStep::from(newest).then(format!("{condition}, make a new cluster")).then(manual))
        }
        _ => Some(installation.new_cluster_step(condition, place)),
    }
}
