//! Rules about versions: different ones, releases that corrupt data, and downgrades.
//! Each is a warning. `upgrade-check` reports all other defects.
//!
//! With different versions, the step is the first that applies: finish or cancel a downgrade; wait until all
//! voters are healthy and in sync; update a patch release that is too old for the upgrade; upgrade the next
//! member.

use itertools::Itertools;

use super::rule::{FindingCollector, Past, Rule};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Action, Means, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{FindingKind, Pane, RuleId};
use crate::model::cluster::hashes::HashCheck;
use crate::model::cluster::upgrade::{describe_order, members_below, release_of};
use crate::model::version::known_defects::{DefectCondition, UPGRADE_TO_3_6, UPGRADE_TO_3_7, defects_of};
use crate::model::version::{MinorVersion, Release};
use crate::model::{ClusterView, Sentence, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::VersionsDiffer,
        label: "other version",
        meaning: "Different versions are only for the time of a rolling upgrade or downgrade. The cluster \
            uses the features of the oldest version. Upgrade one member at a time, the leader last, and \
            only while all voters are healthy.",
        past: Past::Sentence("members ran different versions"),
        pane: Pane::MemberDetails,
        find: versions_differ,
        kind: FindingKind::Upgrade,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::VersionKnownBad,
        label: "bad version",
        meaning: "With this release, members can have different data after a crash. A patch release does \
            not change the data format: update one member at a time. The command upgrade-check lists the \
            other known defects.",
        past: Past::Sentence("members ran a release that can corrupt data"),
        pane: Pane::MemberDetails,
        find: version_known_bad,
        kind: FindingKind::Defect,
        has_restart_that_can_wait: |_, _| true,
        ..Rule::DEFAULT
    },
];

/// The rollback of an upgrade shows the same versions.
const IS_UPGRADE: &str = "unless this is a rollback";

fn versions_differ(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let versions = input.evidence.versions();
    if versions.len() > 1 {
        let line = sentence!("members run different versions").with_detail(": ", versions.iter().join(", "));
        let next = match downgrade_target(input) {
            Some(_) => Change::new("finish or cancel the downgrade").measured(),
            None => next_upgrade_step(input.evidence)
                .unwrap_or_else(|| Change::new("finish the upgrade").only_if(IS_UPGRADE)),
        };
        let f = found.add(Severity::Warning, None, line, next);
        f.extend_evidence(version_of_each(input));
    }
    downgrade(input, found);
}

/// `None` if the versions do not show which members are older.
fn next_upgrade_step(view: &ClusterView) -> Option<NextStep> {
    let (oldest, newest) = view.members.iter().filter_map(release_of).minmax().into_option()?;
    let left = members_below(view, newest);
    let next = left.first()?;
    let minor = MinorVersion::from(oldest);
    let is_too_early = defects_of(oldest).any(|d| [UPGRADE_TO_3_6, UPGRADE_TO_3_7].contains(&d.condition));
    let step = if let Some(m) = view.voters().find(|m| !m.state.is_healthy() || m.is_lagging()) {
        harmless!("do not stop a member until {} is healthy and in sync", m)
    } else if is_too_early && minor < newest.into() {
        Change::new(format!("update the members of {minor} to its newest patch release first"))
            .only_if(IS_UPGRADE)
    } else {
        Change::new(sentence!("upgrade {} next", next)).only_if(IS_UPGRADE)
    };
    Some(step.then(harmless!("keep this order: {}", describe_order(view, &left))))
}

fn version_of_each(input: &RuleInput<'_>) -> impl Iterator<Item = Sentence> {
    let members = input.evidence.members.iter();
    members.filter_map(|m| Some(sentence!("{}: {}", m, &m.status.as_ref()?.version)))
}

fn version_known_bad(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for version in &input.evidence.versions() {
        let Some(release) = Release::parse(version.raw()) else { continue };
        let Some(defect) = defects_of(release).find(|d| d.condition == DefectCondition::AlwaysDataLoss)
        else {
            continue;
        };
        let minor = MinorVersion::from(release);
        let update = format!("update to the newest {minor} patch release, not to a later minor version");
        let next = if input.sources.hashes.is_some_and(HashCheck::all_same) {
            Change::new(update).measured()
        } else {
            harmless!("compare the data")
                .by_action(Action::HashCheck)
                .then(Change::new(format!("then {update}")).measured())
        };
        let f = found.add(Severity::Warning, None, format!("etcd {version}: {}", defect.what), next);
        f.key.subject = Some(version.to_string());
        f.add_evidence(defect.describe(release));
    }
}

fn downgrade_target(input: &RuleInput<'_>) -> Option<String> {
    let mut members = input.evidence.members.iter();
    members.find_map(|m| m.status.as_ref()?.downgrade_target.as_ref().map(ToString::to_string))
}

fn downgrade(input: &RuleInput<'_>, found: &mut FindingCollector) {
    if let Some(target) = downgrade_target(input) {
        let line = format!("a downgrade to {target} is in progress");
        let next = Change::new("finish the downgrade, one member at a time")
            .then(Change::new("or cancel the downgrade"))
            .by(Means::Etcdctl("downgrade cancel".into()))
            .measured();
        let f = found.add(Severity::Warning, None, line, next);
        f.past_statement = format!("a downgrade to {target} was in progress").into();
        f.key.subject = Some("downgrade".into());
        f.kind = FindingKind::Downgrade;
        f.evidence = version_of_each(input).collect();
    }
}
