//! Rules about members that contradict each other.
//!
//! - Different data is critical. The polls show it as different revisions after the same entries, and a hash
//!   check as different hashes. Each of the two gives its own finding.
//! - A member with another member list is critical.
//! - Two leaders in one term are a warning.
//!
//! Example: a hash check has found that m3 differs from m1 and m2. The finding is about m3. It ends when m3
//! is replaced, because the new member has another id.

use crate::advice::change::{Change, harmless};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Hazard, RuleId};
use crate::diagnose::repair::{advise_on_different_data, advise_on_two_clusters, list_members};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::cluster::hashes::{HashCheckResult, MemberHash};
use crate::model::cluster::verdict::conflict_line;
use crate::model::{Conflict, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::DataDiffers,
        label: "data differs",
        meaning: "Members that applied the same entries must have the same revision and hash. If they do \
            not, a read depends on the member that answers it. etcd does not repair this. The majority \
            can be the side that lacks writes. Without --member, etcdtop saves snapshots from the majority.",
        past: Past::Sentence("members had different data"),
        find: data_differs,
        explains: |cause, effect, _| effect.key.rule == RuleId::DataDiffers && cause.next == effect.next,
        is_hidden: |_, input| input.evidence.voters().any(|m| !m.state.is_healthy() && !m.is_hidden()),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::MembersDisagree,
        label: "other leader",
        meaning: "A cluster has one member list, and a term has one leader. A member that reports another \
            one was removed, was restored alone, or is cut off.",
        past: Past::Sentence("members reported different leaders"),
        find: members_disagree,
        hazard: Some((Hazard::Split, Severity::Critical)),
        ..Rule::DEFAULT
    },
];

fn members_disagree(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for conflict in &input.evidence.conflicts {
        let line = conflict_line(input.evidence, conflict);
        match conflict {
            Conflict::MemberListsDiffer { member } => {
                let first = input.evidence.member(*member).map_or_default(|m| input.evidence.cause_advice(m));
                let next = first
                    .then(
                        Change::from(advise_on_two_clusters())
                            .continue_only_if("this member runs as a separate cluster"),
                    )
                    .with_copies(list_members(input.evidence));
                let f = found.add(Severity::Critical, Some(*member), line, next);
                f.conflict = Some(conflict.clone());
                f.past_statement = sentence!("{} had another member list", input.evidence.named(*member));
            }
            Conflict::LeadersDiffer { .. } => {
                let f = found.add(Severity::Warning, None, line, harmless!("wait until the election ends"));
                f.conflict = Some(conflict.clone());
            }
            _ => {}
        }
    }
}

fn data_differs(input: &RuleInput<'_>, found: &mut FindingCollector) {
    revisions_differ(input, found);
    hashes_differ(input, found);
}

fn hashes_differ(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some(check) = input.sources.hashes else { return };
    // The list is empty if no majority agrees.
    let HashCheckResult::Differ { different_members } = check.agreement() else { return };
    let are_all_replaced = different_members.iter().all(|id| input.evidence.member(*id).is_none());
    if !different_members.is_empty() && are_all_replaced {
        return;
    }
    let member = match different_members[..] {
        [only] => Some(only),
        _ => None,
    };
    let next = advise_on_different_data(input.evidence, Some(check));
    let f = found.add(Severity::Critical, member, check.describe(), next);
    if let Some(id) = member {
        f.past_statement = sentence!("{} had different data", input.evidence.named(id));
    }
    f.key.subject = Some("hash".into());
    for answer in &check.answers {
        f.add_evidence(format!("{}: {}", answer.name, describe_hash(answer)));
    }
    f.add_evidence(format!("compared on {}", check.at));
}

fn describe_hash(answer: &MemberHash) -> String {
    if let Some(hash) = answer.hash
        && let Some(revision) = answer.compact_revision
    {
        return format!("hash {hash:08x}, compact revision {}", revision.0);
    }
    answer.problem.clone().unwrap_or_else(|| "no response".to_owned())
}

fn revisions_differ(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for conflict in &input.evidence.conflicts {
        let Conflict::RevisionsDiffer { member } = conflict else { continue };
        let next = advise_on_different_data(input.evidence, input.sources.hashes);
        let f = found.add(Severity::Critical, *member, conflict_line(input.evidence, conflict), next);
        f.conflict = Some(conflict.clone());
        if let Some(id) = *member {
            f.past_statement = sentence!("{} had different data", input.evidence.named(id));
        }
        for m in input.evidence.responding() {
            let Some(status) = &m.status else { continue };
            let applied = status.raft_applied_index.0;
            f.add_evidence(sentence!("{}: applied {applied}, revision {}", m, status.revision.0.to_string()));
        }
    }
}
