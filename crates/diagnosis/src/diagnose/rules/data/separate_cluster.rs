//! The rule about members that run as two clusters.
//!
//! If another cluster responds at the URLs of a member, that member gets a critical finding:
//!
//! | the other cluster | this cluster | steps |
//! |---|---|---|
//! | has started empty | in any state | give that member the data of this cluster |
//! | has data | works | the user chooses between the two |
//! | has data | has an outage | keep that member running, and diagnose the other hosts |
//!
//! There is no such finding if this cluster is the rest of a half-done restore: `restore.rs` reports that.
//!
//! Without such a finding, and if the member of this host has a quorum, the rule asks at the peer URLs of its
//! present and former members. If another cluster has a quorum there, that is critical.
//! If former members only run, and this host was restored, it is a warning.
//!
//! Example: `recover quorum` has made m1 a new cluster. m2 returns with its old data: a warning. Then m3
//! returns too, and the two have a quorum: "two clusters accept writes".

use super::split::{is_empty_cluster, is_left_behind};
use crate::advice::change::harmless;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Finding, FindingKind, Hazard, MemberKey, RuleId};
use crate::diagnose::repair::{
    Repair, advise, advise_on_emptied_member, advise_on_old_members, advise_on_two_clusters, choose_repair,
    host_of, list_members, old_members, repair_evidence,
};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::host::repair::{CopyKind, Peer, RepairEvidence};
use crate::model::keys::revisions::format_revision;
use crate::model::{ClusterEvidence, ClusterView, MemberView, Part, Sentence, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::SeparateCluster,
    label: "other cluster",
    meaning: "A member that has lost its data starts a cluster of its own if its --initial-cluster \
        names only itself. After `recover quorum`, old members that return can have a quorum too. The \
        clients of each cluster then read and write other data, and the writes of one cluster are lost \
        when the two become one.",
    past: Past::Sentence("there were two separate clusters"),
    find: separate,
    kind: FindingKind::ForeignData,
    hazard: Some((Hazard::Split, Severity::Critical)),
    explains,
    ..Rule::DEFAULT
}];

fn explains(cause: &Finding, effect: &Finding, view: &ClusterView) -> bool {
    match effect.key.rule {
        RuleId::MemberOutOfReach => view.out_of_reach().all(|m| cause.members.contains(&MemberKey::of(m))),
        RuleId::MemberNotServing => cause.is_about_all(&effect.members),
        _ => false,
    }
}

fn separate(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    if !is_left_behind(evidence) {
        for m in &evidence.members {
            report_separate_member(evidence, m, found);
        }
    }
    if found.list.is_empty()
        && let Some(facts) = repair_evidence(evidence)
        && facts.own.has_quorum
    {
        report_former_members(evidence, &facts, found);
    }
}

fn report_separate_member(evidence: &ClusterEvidence, m: &MemberView, found: &mut FindingCollector) {
    let Some(other) = m.separate else { return };
    // Another etcd on this host has taken the ports of the member.
    if evidence.local_etcd_of(m).is_some_and(|etcd| etcd.obstacles.blocker.is_some()) {
        return;
    }
    if is_empty_cluster(evidence, m) {
        let host = match host_of(m) {
            Some(host) => host.to_string(),
            None => m.label(),
        };
        let line = sentence!("{} is a separate cluster: its clients use other data", m);
        found.add(Severity::Critical, m.id, line, advise_on_emptied_member(evidence, m, &host));
        return;
    }
    let revision = format_revision(other.revision);
    let ours = describe_own_cluster(evidence);
    if evidence.outage().is_none() {
        let line = sentence!("two clusters accept writes: {} at revision {revision}, and {}", m, ours);
        found.add(
            Severity::Critical,
            m.id,
            line,
            advise_on_two_clusters().with_copies(list_members(evidence)),
        );
    } else {
        let line = sentence!("{} is a separate cluster at revision {revision}, without {}", m, ours);
        let next =
            evidence.installation().diagnose_advice("the other hosts").after(harmless!("keep {} running", m));
        found.add(Severity::Critical, m.id, line, next);
    }
}

/// The member list of a restored cluster does not have the former members, so only the old data of this host
/// leads to them.
fn report_former_members(evidence: &ClusterEvidence, facts: &RepairEvidence, found: &mut FindingCollector) {
    let choice = choose_repair(facts);
    let Repair::KeepOneCluster { others, revision } = &choice.repair else {
        report_members_with_old_data(evidence, facts, found);
        return;
    };
    let revision = match revision {
        Some(revision) => format_revision(*revision),
        None => "unknown".to_owned(),
    };
    let line = sentence!(
        "two clusters accept writes: {}, and {} at revision {revision}",
        describe_own_cluster(evidence),
        Sentence::from_names(others).with_rows(evidence)
    );
    let finding = found.add(Severity::Critical, None, line, advise(facts, &choice));
    let rows =
        evidence.members.iter().filter(|m| m.listed && others.iter().any(|name| name.raw() == m.label()));
    finding.members = rows.map(MemberKey::of).collect();
    if facts.own.is_restored()
        && let Some(old_data) = facts.copies.iter().find(|copy| copy.kind == CopyKind::OldData)
    {
        let revision = format_revision(old_data.revision);
        finding.add_evidence(format!("this host left the old cluster at revision {revision}"));
    }
}

fn report_members_with_old_data(
    evidence: &ClusterEvidence,
    facts: &RepairEvidence,
    found: &mut FindingCollector,
) {
    let old = Sentence::from_names(old_members(facts).into_iter().map(Peer::label)).with_rows(evidence);
    if !facts.own.is_restored() || old.is_empty() {
        return;
    }
    let line = sentence!("etcd on {} runs with the data from before the restore", &old);
    let finding = found.add(Severity::Warning, None, line, advise_on_old_members(&old));
    finding.past_statement = sentence!("etcd on {} ran with the data from before the restore", old);
}

/// Returns a text such as `m1, m2 at revision 900`.
fn describe_own_cluster(view: &ClusterView) -> Sentence {
    let revision = format_revision(view.revision.unwrap_or_default());
    sentence!("{} at revision {revision}", Part::members(view.responding()))
}
