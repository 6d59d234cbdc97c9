//! Rules about members that do not respond, lost quorum and missing leaders.

use super::advice::{
    self, advise_on_member, advise_on_restarts, advise_on_waiting, check_certificates, is_rejected,
};
use super::file_limit::FileShortage;
use super::{missing_voters, pod};
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{Finding, Layer, MemberKey, OutageRole, Pane, RuleId};
use crate::diagnose::repair::host_of;
use crate::diagnose::rules::data::split::{self, unhealthy};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, details, local_member};
use crate::model::cluster::verdict::unknown_state_line;
use crate::model::log::Cause;
use crate::model::units::age;
use crate::model::{
    ClusterEvidence, ClusterView, MemberState, MemberView, Outage, Part, Sentence, Severity, Term, sentence,
};

const OUTAGE: Rule = Rule {
    pane: Pane::Log,
    role: Some(OutageRole::Outage),
    layer: Some(Layer::Raft),
    // It ends before all members are back.
    is_hidden: |_, _| false,
    has_own_event: true,
    ..Rule::DEFAULT
};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::Unreachable,
        meaning: "This host cannot reach the cluster. The cluster may still work for other clients.",
        past: Past::Sentence("the cluster was unreachable"),
        find: unreachable,
        explains: unreachable_explains,
        is_symptom,
        ..OUTAGE
    },
    Rule {
        id: RuleId::QuorumLost,
        meaning: "Without a majority of the voters etcd can commit nothing: no writes, no linearizable \
            reads. Serializable reads and snapshots of a responding member still work. If a majority is \
            lost permanently, `etcdtop recover quorum` leads to a new cluster with the data of a member \
            that is left.",
        past: Past::Sentence("the quorum was lost"),
        find: quorum_lost,
        explains: |_, effect, _| effect.key.rule == RuleId::NoLeader,
        ..OUTAGE
    },
    Rule {
        id: RuleId::NoLeader,
        meaning: "An election takes about a second. If it does not end, the voters cannot reach each other \
            on their peer URLs, or their disks are too slow for the election timeout.",
        past: Past::Sentence("the cluster had no leader"),
        find: no_leader,
        is_symptom,
        ..OUTAGE
    },
    Rule {
        id: RuleId::MemberNotServing,
        meaning: "An unhealthy voter still counts for the quorum. The cluster works only while a majority \
            of the voters is healthy.",
        past: Past::OfMembers("did not respond or had no leader"),
        pane: Pane::Log,
        find: unhealthy_members,
        // The member may have hung in one episode, and crashed in another.
        past_of_episodes: Some(Past::OfMembers("became unhealthy")),
        role: Some(OutageRole::MissingMember),
        layer: Some(Layer::Raft),
        is_symptom,
        has_own_event: true,
        ..Rule::DEFAULT
    },
];

fn unreachable(input: &Evidence<'_>, found: &mut FindingCollector) {
    let Some(outage @ Outage::Unreachable) = input.view.outage() else { return };
    if input.view.has_peer_quorum() {
        return;
    }
    if let Some(shortage) = FileShortage::find(input) {
        shortage.report(input.view, found);
        return;
    }
    // A member that was never started has no endpoint that could fail.
    let mut failing: Vec<_> = input.view.members.iter().collect();
    failing.retain(|m| !m.state.is_responding() && m.state != MemberState::Unstarted);

    if input.view.is_from_prometheus {
        let next = "connect to the cluster: etcd may be down, or only Prometheus cannot reach it";
        found.add(Severity::Critical, None, "unreachable: Prometheus cannot scrape any voter", next);
        return;
    }
    if let Some(line) = unknown_state_line(input.view)
        && let Some(next) = input.view.unreached_pod().and_then(MemberView::remedy_advice)
    {
        found.add(Severity::Critical, None, line, next);
        return;
    }
    // The credentials are the same for all members, so one refusal is enough.
    if let Some(m) = failing.iter().find(|m| m.state == MemberState::Auth) {
        let reason = m.detail.as_ref().map_or_else(|| outage.to_string(), ToString::to_string);
        let next = "check --user, its password and its role";
        found.add(Severity::Critical, None, format!("unreachable: {reason}"), next);
        return;
    }
    if let Some(m) = failing.first()
        && failing.iter().all(|m| is_rejected(m))
    {
        let (reason, next) = reason_and_remedy(m);
        found.add(Severity::Critical, None, format!("unreachable: {reason}"), next).evidence =
            details(failing);
        return;
    }
    if let Some((m, (cause, next))) = failing.iter().find_map(|m| Some((m, pod::find_cause(input.view, m)?)))
    {
        let line = sentence!("unreachable: {outage}; {}: {cause}", *m);
        found.add(Severity::Critical, None, line, next);
        return;
    }
    if let Some((etcd, row)) = input.view.local_row()
        && row.may_wait_for_peers()
        && let Some(missing) = missing_voters::find(input.view)
    {
        let line = sentence!("{} waits for a quorum: {}", local_member(input.view, etcd), missing.states);
        let f = found.add(Severity::Critical, None, line, missing.next);
        f.past_statement = sentence!("{} waited for a quorum", local_member(input.view, etcd));
        f.members = unhealthy(input.view);
        f.cause = Some(Cause::PeerUnreachable);
        return;
    }
    let next = advise_on_unreachable(input.view, &failing);
    // Without a voter there is no member list, so the quorum may exist elsewhere.
    let line = if input.view.has_responses() {
        "only a learner responds to this host".into()
    } else {
        outage.to_string()
    };
    let f = found.add(Severity::Critical, None, format!("unreachable: {line}"), next);
    f.members = unhealthy(input.view);
    name_stall(input, f);
}

fn advise_on_unreachable(evidence: &ClusterEvidence, failing: &[&MemberView]) -> NextStep {
    use MemberState::{Failing, Hung, Refused, Restarting, Starting};
    let Some(first) = failing.first() else { return evidence.installation().log_advice() };
    let read_log = evidence.installation_of(first).log_advice();
    if failing.iter().all(|m| m.is_in_pod()) {
        read_log
    } else if failing.iter().all(|m| m.state == Refused) {
        "nothing listens there: if etcd runs, correct --endpoints".into()
    } else if failing.iter().all(|m| m.state == Restarting) {
        advise_on_restarts(evidence, first)
    } else if failing.iter().all(|m| matches!(m.state, Hung | Starting | Restarting)) {
        if failing.iter().any(|m| m.may_wait_for_peers()) {
            return read_log.after(advise_on_waiting(evidence));
        }
        read_log.after("check the disk: etcd runs and does not respond, as with hung I/O")
    } else if failing.iter().all(|m| matches!(m.state, Refused | Hung | Starting | Restarting)) {
        "first repair the members that refuse connections: the others may wait for a quorum".into()
    } else if failing.iter().all(|m| m.state == Failing) {
        "use the members' client URLs with --endpoints, usually port 2379".into()
    } else if failing.iter().all(|m| advice::is_closed_on_loopback(m)) {
        advice::advise_on_loopback(evidence, first)
    } else if evidence.members.len() == 1 && evidence.member_count() == 0 {
        "check network, firewall and certificates, or use another endpoint".into()
    } else {
        "check network, firewall, certificates and endpoints from this host".into()
    }
}

fn quorum_lost(input: &Evidence<'_>, found: &mut FindingCollector) {
    let Some(outage @ Outage::QuorumLost { .. }) = input.view.outage() else { return };
    // If the old quorum returned, two clusters would accept writes.
    if split::is_left_behind(input.view) || split::has_second_cluster(input.view) {
        return;
    }
    let responding = Part::members(input.view.responding().filter(|m| m.is_voter()));
    let line = format!("quorum lost: {outage}");
    if responding.is_empty() {
        let next = "repair the voters: without a quorum no learner can be promoted";
        found.add(Severity::Critical, None, line, next);
        return;
    }
    // After a restart, a member answers no client until there is a quorum. Then no snapshot is possible.
    let repair = sentence!("repair the other voters, and meanwhile do not restart {}", &responding);
    let next = if input.sources.backup_revision.is_some()
        && input.sources.backup_revision == input.view.revision
    {
        repair.into()
    } else {
        NextStep::with_action("save a snapshot now: it needs no quorum", Action::SaveSnapshot).then(repair)
    };
    let (line, next) = check_cut_off_first(input.view, line, next);
    let f = found.add(Severity::Critical, None, line, next);
    doubt_past_outage(input.view, f);
    f.members = unhealthy(input.view);
    // The findings of the missing voters become a part of this one.
    f.evidence = input
        .view
        .voters()
        .filter(|m| m.state.is_responding() || !m.state.has_problem())
        .map(|m| m.describe_state().with(leadership(input.view, m)))
        .collect();
}

/// Changes the line and the steps of an outage that may exist only on this side of a partition.
fn check_cut_off_first(view: &ClusterView, line: String, next: NextStep) -> (String, NextStep) {
    let Some(cut_off) = view.describe_cut_off() else { return (line, next) };
    let check = NextStep::shell("check whether the cluster works", "etcdtop diagnose")
        .on("another member's host")
        .then(sentence!(
            "if the cluster works there, repair only the network of {}",
            Part::members(view.responding())
        ))
        .then("continue only if the cluster does not work there");
    (cut_off, check.then(next))
}

/// The members on the other side of a partition may have had a quorum and a leader.
fn doubt_past_outage(view: &ClusterView, finding: &mut Finding) {
    if view.describe_cut_off().is_some() {
        finding.past_statement = sentence!("{} reached no quorum", Part::members(view.responding()));
    }
}

fn no_leader(input: &Evidence<'_>, found: &mut FindingCollector) {
    if let Some(outage @ Outage::NoLeader { .. }) = input.view.outage() {
        let next = NextStep::from("wait a few seconds").then("then check network and disks of the members");
        let (line, next) = check_cut_off_first(input.view, format!("no leader: {outage}"), next);
        let f = found.add(Severity::Critical, None, line, next);
        doubt_past_outage(input.view, f);
        f.members = unhealthy(input.view);
        name_stall(input, f);
    }
}

/// A finding shows the remedy as its next step, so the reason does not repeat it.
fn reason_and_remedy(m: &MemberView) -> (String, NextStep) {
    let reason = m.reason.as_ref().or(m.detail.as_ref());
    let reason = reason.map_or_else(|| "TLS fails".to_owned(), ToString::to_string);
    (reason, m.remedy_advice().unwrap_or_else(check_certificates))
}

/// If no member has a leader, the cluster has one finding instead of one for each member.
fn unhealthy_members(input: &Evidence<'_>, found: &mut FindingCollector) {
    let shortage = FileShortage::find(input);
    if let Some(shortage) = &shortage
        && !advice::has_outage(input.view)
    {
        shortage.report(input.view, found);
    }
    for mut group in input.view.problem_groups() {
        group.retain(|m| !shortage.as_ref().is_some_and(|shortage| shortage.covers(m)));
        group.retain(|m| m.separate.is_none() && !split::waits_for_restore(input.view, m));
        let Some(&m) = group.first() else { continue };
        let Some((severity, next)) = advise_on_member(input, m, None) else { continue };
        // Few members get one finding each, so that each can disappear on its own.
        // Many members share one line.
        if group.len() <= 3 || !input.view.pod_reports.is_empty() {
            for m in group {
                let host = host_of(m).map(|host| host.to_string());
                let next = advise_on_member(input, m, host).map_or_else(|| next.clone(), |(_, own)| own);
                let (state, next) = describe_with_pod(input.view, m, next);
                let line = state.with(leadership(input.view, m));
                let f = found.add(severity, m.id, line, next);
                f.past_statement = sentence!("{} {}", m, past_state(m.state));
                if m.id.is_none() {
                    // The label changes when the settings of this host give the row a name.
                    f.key.subject =
                        Some(m.endpoint.as_ref().map_or_else(|| m.full_label(), ToString::to_string));
                }
                f.evidence = member_evidence(input, m);
                f.cause = input.view.pod_report_of(m).and_then(|pod| pod.log.as_ref()?.cause());
                set_members(f, input.view, &[m]);
                name_stall(input, f);
            }
            continue;
        }
        let line =
            sentence!("etcd {}{}", m.state.predicate(1), Part::place(input.view, group.iter().copied()));
        let f = found.add(severity, None, line, next);
        f.past_statement =
            sentence!("etcd {}{}", past_state(m.state), Part::place(input.view, group.iter().copied()));
        f.key.subject = Some(m.state.label().to_owned());
        set_members(f, input.view, &group);
        f.evidence = details(group);
    }
}

/// Returns the words after the name of a member that has left this state.
fn past_state(state: MemberState) -> String {
    match state {
        MemberState::Refused => "refused connections".into(),
        MemberState::NoLeader => "had no leader".into(),
        MemberState::Tls => "failed the TLS handshake".into(),
        MemberState::Auth => "rejected the credentials".into(),
        MemberState::Unstarted => "had not joined".into(),
        _ => format!("was {}", state.label()),
    }
}

/// Adds the signal that explains why a running member of the finding fails.
fn name_stall(input: &Evidence<'_>, finding: &mut Finding) {
    let members = finding.members.iter().filter_map(|key| key.find(input.view));
    let mut running = members.filter(|m| matches!(m.state, MemberState::Hung | MemberState::NoLeader));
    let Some((m, stall)) = running.find_map(|m| Some((m, input.stall_of(m)?))) else { return };
    let peak = stall.describe_stall();
    let line = if finding.is_outage() {
        sentence!("{}; {peak} on {}", &finding.statement, m)
    } else {
        sentence!("{}: {peak}{}", m.describe_state(), leadership(input.view, m))
    };

    finding.extend_evidence(m.detail.as_ref().map(ToString::to_string));
    finding.statement = line;
    finding.next = stall.next_step(input.view);
    finding.cause = stall.signal.cause;
}

fn set_members(finding: &mut Finding, evidence: &ClusterEvidence, members: &[&MemberView]) {
    finding.members = members.iter().map(|m| MemberKey::of(m)).collect();
    if members.iter().all(|m| m.may_wait_for_peers() && pod::find_cause(evidence, m).is_none()) {
        finding.cause = Some(Cause::NoLeader);
    }
}

/// Returns the state of a member and its next step. A cause that its pod shows replaces the general words.
fn describe_with_pod(evidence: &ClusterEvidence, m: &MemberView, general: NextStep) -> (Sentence, NextStep) {
    let state = m.describe_state();
    match (pod::find_cause(evidence, m), &m.detail) {
        (Some((cause, next)), _) => (state.with_detail(": ", cause), next),
        (None, Some(detail)) => (state.with_detail(": ", detail), general),
        (None, None) => (state, general),
    }
}

/// Returns the end of the line about an unhealthy member that is or was the leader.
fn leadership(view: &ClusterView, m: &MemberView) -> &'static str {
    let last_term = view.members.iter().filter(|m| !m.state.is_responding()).filter_map(term_as_leader).max();
    if m.id.is_some() && m.id == view.leader {
        "; it is the leader"
    } else if term_as_leader(m).is_some_and(|term| Some(term) >= last_term) {
        "; it was the leader"
    } else {
        ""
    }
}

fn term_as_leader(m: &MemberView) -> Option<Term> {
    m.status.as_ref().filter(|last| last.leader == Some(last.member_id)).map(|last| last.raft_term)
}

fn member_evidence(input: &Evidence<'_>, m: &MemberView) -> Vec<Sentence> {
    let evidence = input.view;
    let response = match m.status_age(evidence.at) {
        Some(time) => format!("last response {} ago", age(time)),
        None if evidence.is_from_prometheus => "no successful scrape is known".to_owned(),
        None => "no response since the start of etcdtop".to_owned(),
    };
    let mut lines =
        vec![m.endpoint.as_ref().map_or_else(|| response.clone(), |e| format!("{e}: {response}")).into()];
    if let Some((quorum, leader)) = evidence.quorum().zip(evidence.leader)
        && evidence.outage().is_none()
    {
        let healthy = evidence.healthy_voter_count();
        let voters = evidence.voter_count();
        let leader = evidence.named(leader);
        lines.push(sentence!("healthy voters: {healthy} of {voters}, needed: {quorum}, leader: {}", &leader));
    }
    // The poller notices the restart of a member that has responded before.
    if m.state == MemberState::Hung && m.status.is_none() && input.stall_of(m).is_none() {
        lines
            .push("a member that just started looks the same until it has loaded its data: then wait".into());
    }
    lines.extend(pod::evidence(evidence, m).into_iter().map(Sentence::from));
    lines
}

fn unreachable_explains(cause: &Finding, effect: &Finding, _: &ClusterView) -> bool {
    match effect.key.rule {
        RuleId::NoLeader => true,
        // These members only wait for their peers, or have the stall that the outage names.
        RuleId::MemberNotServing => {
            cause.is_about_all(&effect.members)
                && (effect.cause == Some(Cause::NoLeader)
                    || effect.cause.is_some() && effect.next == cause.next)
        }
        _ => false,
    }
}

fn is_symptom(finding: &Finding, input: &Evidence<'_>) -> bool {
    let members = finding.rows(input.view);
    finding.cause.is_none_or(|cause| cause == Cause::NoLeader)
        && !members.is_empty()
        && members.iter().all(|m| fails_without_cause(input, m))
}

fn fails_without_cause(input: &Evidence<'_>, m: &MemberView) -> bool {
    let is_quorum_stopped = input.view.outage().is_some() && input.view.has_member_in(MemberState::Refused);
    match m.state {
        _ if m.may_wait_for_peers() && is_quorum_stopped => false,
        MemberState::Hung | MemberState::NoLeader | MemberState::Starting => input.stall_of(m).is_none(),
        _ => false,
    }
}
