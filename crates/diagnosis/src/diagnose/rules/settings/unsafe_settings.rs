//! The rule about settings on this host that can cause an outage later.

use itertools::Itertools;

use crate::advice::change::Change;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Hazard, RuleId};
use crate::diagnose::repair::REMOVE_FORCE_FLAG;
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, local_member};
use crate::model::installation::Installation;
use crate::model::{Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::UnsafeSetting,
    label: "unsafe flag",
    meaning: "With --force-new-cluster, each start removes all other members, and \
            loses the writes that this member has missed.",
    past: Past::OfMembers("had an unsafe setting"),
    find: unsafe_settings,
    hazard: Some((Hazard::UnsafeSetting, Severity::Warning)),
    ..Rule::DEFAULT
}];

fn unsafe_settings(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some((etcd, row)) = input.evidence.local_row() else { return };
    let is_alone = input.evidence.member_count() == 1;
    if etcd.has_force_new_cluster {
        let line = sentence!(
            "{} has --force-new-cluster: each start removes all other members",
            local_member(input.evidence, etcd)
        );
        let severity = if is_alone { Severity::Warning } else { Severity::Critical };
        let f = found.add(severity, row.id, line, Change::new(REMOVE_FORCE_FLAG).measured());
        f.settings.push("force-new-cluster".into());
        f.past_statement = sentence!("{} had --force-new-cluster", local_member(input.evidence, etcd));
    }
    let unmounted =
        etcd.containers.iter().map(|c| &c.installation).filter(|c| c.unmounted_data_dir.is_some());
    // The advice stops a member.
    if input.evidence.members.iter().all(|m| m.state.is_healthy())
        && let Some(advice) = unmounted.clone().find_map(Installation::volume_advice).map(Change::measured)
    {
        let names = unmounted.map(|c| c.fill("{container}", &[])).join(", ");
        let line = format!("no volume has the data of {names}: a new container starts empty");
        found.add(Severity::Note, None, line, advice.only_if("for one member at a time"));
    }
}
