//! The rule about the last hash check.

use super::FlapPolicy::Immediate;
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId};
use crate::model::Severity;
use crate::model::hashes::HashCheckResult;
use crate::model::next_step::{Action, NextStep};

pub(super) const RULES: &[Rule] = &[Rule {
    id: RuleId::HashDiffers,
    meaning: "Members that applied the same entries must have the same data. If they do not, a read depends on the \
        member that answers it. etcd does not repair this. Replace the member with different data: remove it, delete \
        its data, and add it again.",
    flap_policy: Immediate,
    chart: Chart::MemberScreen,
    find: differ,
}];

fn differ(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let Some(check) = input.hashes else { return };
    let HashCheckResult::Differ { different_members: members } = check.agreement() else { return };
    // A member that was replaced since the check does not count.
    if !members.is_empty() && members.iter().all(|id| input.view.member(*id).is_none()) {
        return;
    }
    let save = |text: &str| NextStep::with_action(text, Action::SaveSnapshot);
    let next = if members.is_empty() {
        save("save a snapshot of each member, and find out which one is right").after("stop all writes")
    } else {
        save("save a snapshot of another member").then("then replace the member that differs")
    };
    let member = members.first().copied().filter(|_| members.len() == 1);
    let f = found.add(Severity::Critical, member, check.describe(), next);

    for answer in &check.answers {
        let result = match (answer.hash, answer.compact_revision, &answer.problem) {
            (Some(hash), Some(revision), _) => format!("hash {hash:08x}, compacted up to {}", revision.0),
            (_, _, Some(problem)) => problem.clone(),
            _ => "no response".to_owned(),
        };
        f.evidence.push(format!("{}: {result}", answer.name));
    }
    f.evidence.push(format!("compared on {}", check.at));
}
