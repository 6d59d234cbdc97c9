//! The next step for each state of a member.

use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::Evidence;
use crate::diagnose::rules::data::split;
use crate::diagnose::rules::network::peer_links::mtu_advice;
use crate::diagnose::rules::rule::member_command;
use crate::model::log::LogEvent;
use crate::model::{
    ClusterEvidence, ClusterView, Endpoint, MemberState, MemberView, Part, Sentence, Severity, sentence,
};

/// With a quorum, a restart of the one member is safe.
const IF_HUNG: &str = "if it stays hung, restart this member";
const KEEP_HUNG: &str = "do not restart it while the cluster has a leader: it may still vote";
const HUNG_IN_OPERATION: &str = "wait, and do not restart it: the operation may keep its disk busy";

/// `None` if another finding covers the state of the member. `host` is the name of its host, if it is known.
pub fn advise_on_member(
    input: &Evidence<'_>,
    m: &MemberView,
    host: Option<String>,
) -> Option<(Severity, NextStep)> {
    let has_outage = has_outage(input.view);
    let if_hung = if input.view.may_need_hung_voters() { KEEP_HUNG } else { IF_HUNG };
    let installation = input.view.installation_of(m);
    let (read_log, find_cause) = (installation.log_advice(), input.view.cause_advice(m));
    let is_elsewhere = input.view.can_host_tell_more(m);
    let host = host.unwrap_or_else(|| "its host".into());
    Some(match m.state {
        // The finding about the outage has the reason already.
        MemberState::NoLeader if has_outage => return None,
        _ if input.view.members.iter().all(is_rejected) => return None,
        // A signal judges slow members, from more than one poll. A removed member is not in
        // the member list and counts as an unmatched endpoint.
        MemberState::Ok
        | MemberState::Connecting
        | MemberState::Defragmenting
        | MemberState::OutOfReach
        | MemberState::Removed
        | MemberState::Slow => return None,
        MemberState::Refused | MemberState::Unreachable if split::may_have_only_copy(input.view, m) => {
            critical(find_cause.after("do not start it"))
        }

        MemberState::Hung | MemberState::Starting if has_outage => {
            let next = if is_elsewhere { read_log.on(&host) } else { read_log };
            critical(if m.may_wait_for_peers() { next.after(advise_on_waiting(input.view)) } else { next })
        }
        MemberState::Starting => (Severity::Note, "wait: it loads its data".into()),
        MemberState::Restarting => critical(advise_on_restarts(input.view, m)),
        MemberState::Hung
            if input.history.is_in_maintenance() && input.history.has_maintenance_at(m.since) =>
        {
            critical(HUNG_IN_OPERATION)
        }
        MemberState::Hung if is_elsewhere => {
            let read_kernel_log = NextStep::shell("read the kernel log", "dmesg");
            critical(installation.diagnose_advice(&host).then(read_kernel_log).on(&host).then(if_hung))
        }
        MemberState::Hung if m.may_wait_for_peers() && !input.view.peer_links.is_empty() => {
            let next = read_log.then(advise_on_links(input.view));
            // A restart only starts the same wait again.
            critical(if is_still_joining(input.view, m) { next } else { next.then(if_hung) })
        }
        MemberState::Hung => critical(read_log.then(if_hung)),
        MemberState::Refused if input.sources.is_lab => {
            let start = NextStep::with_action("start the member, if it has its data", Action::StartInLab);
            critical(start.then(find_cause.only_if("if it exits")))
        }
        MemberState::Refused => critical(advise_on_refusal(input.view, m)),
        MemberState::Unreachable if input.view.container_of(m).is_some() => critical(find_cause),
        MemberState::Unreachable if input.view.is_from_prometheus => {
            critical(find_cause.only_if("if that fails").after("connect to the cluster"))
        }
        MemberState::Unreachable if m.listed && m.client_urls.is_empty() => {
            critical(find_cause.only_if("because it has never joined this cluster"))
        }
        MemberState::Unreachable if is_closed_on_loopback(m) => critical(advise_on_loopback(input.view, m)),
        MemberState::Unreachable
            if m.has_peers == Some(false)
                && m.is_voter()
                && !has_outage
                && m.remedy_steps.is_empty()
                && installation.row().can_inspect_host =>
        {
            let remove = NextStep::new("if it is gone for good, remove it", member_command("remove", m));
            critical(remove.after("check host, network and firewall"))
        }
        MemberState::Unreachable => {
            critical(m.remedy_advice().unwrap_or_else(|| "check host, network and firewall".into()))
        }
        MemberState::Tls => (Severity::Critical, check_certificates()),
        MemberState::Auth => critical("check --user and its role"),
        // See `poll/merge/former_leader.rs`.
        MemberState::NoLeader if m.status.as_ref().is_some_and(|s| s.leader.is_some()) => {
            critical("its disk may hang: check disk and log, then restart it")
        }
        MemberState::NoLeader => critical(find_cause.after("check its network and peer URLs")),
        MemberState::Unstarted if m.learner => {
            let by_user = NextStep::new("start it, or remove it", member_command("remove", m));
            let wait = find_cause.only_if("if it does not").after("wait until it has joined");
            (Severity::Note, installation.by_owner(by_user, wait))
        }
        // Removing it needs a quorum too.
        MemberState::Unstarted if has_outage => critical("start it: the quorum needs its vote"),
        MemberState::Unstarted => {
            let text = installation.by_owner(
                "it counts for the quorum: start it, or remove it",
                "it blocks each join: unless it is starting now, remove it",
            );
            (Severity::Warning, NextStep::new(text, member_command("remove", m)))
        }
        MemberState::Failing if !m.listed => critical("use a member's client URL instead"),
        MemberState::Failing => critical(read_log),
    })
}

/// Only the sender sees that its packets are lost.
fn advise_on_links(evidence: &ClusterEvidence) -> NextStep {
    let check =
        NextStep::shell("check the link to this member", "etcdtop diagnose").on("the host of the leader");
    match evidence.peer_links.iter().filter_map(|link| Some(link.traffic?.mtu)).max() {
        Some(mtu) => check.then(mtu_advice(mtu)),
        None => check,
    }
}

/// Returns whether the log has the last start, and etcd has not become ready since.
fn is_still_joining(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    // A member that has never joined has a second row, for its endpoint.
    let etcd = evidence.local_etcd.as_deref().filter(|etcd| m.has_endpoint_of(etcd));
    let Some(log) = evidence.log_of(m).or_else(|| etcd?.log.as_ref()) else { return false };
    log.times_of(LogEvent::Started).next_back() > log.times_of(LogEvent::Ready).next_back()
}

/// Returns whether neither the polls nor the peer check have found a cluster that works.
pub fn has_outage(evidence: &ClusterEvidence) -> bool {
    evidence.outage().is_some() && !evidence.has_peer_quorum()
}

pub fn is_closed_on_loopback(m: &MemberView) -> bool {
    matches!(m.state, MemberState::Unreachable | MemberState::Refused)
        && m.remedy_steps.is_empty()
        && m.endpoint.as_ref().is_some_and(Endpoint::is_loopback)
}

pub fn advise_on_loopback(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    evidence.cause_advice(m).then("if you use a tunnel, check it")
}

/// etcd listens as soon as it starts. It responds after it has loaded its data and joined a quorum.
pub fn advise_on_waiting(view: &ClusterView) -> Sentence {
    let stopped =
        view.members.iter().filter(|m| m.state == MemberState::Refused && !view.is_unmatched_endpoint(m));
    let first = match Part::members(stopped) {
        stopped if stopped.is_empty() => "check that the members reach each other".into(),
        stopped => sentence!("repair {}", &stopped),
    };
    sentence!("{}: after a start, etcd waits for a quorum", &first)
}

fn advise_on_refusal(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    let find_cause = evidence.cause_advice(m);
    // A member without its data can start an empty cluster, and the leader can overwrite the only copy of a
    // write.
    let check_first = NextStep::shell("check the data", "etcdtop diagnose")
        .on("that host")
        .then("start etcd there if its data is good");
    match (evidence.outage(), evidence.can_host_tell_more(m)) {
        _ if !evidence.installation().row().can_inspect_host => find_cause,
        (Some(_), false) => find_cause.only_if("if it exits").after("start etcd there if it has its data"),
        // `kubeadm reset` leaves the member in the list if it cannot reach the cluster.
        (None, true) if m.listed && evidence.installation().by_owner(true, !m.learner) => {
            let remove = NextStep::shell(
                "if the host was reset, see how to remove it",
                "etcdtop member remove --help",
            );
            check_first.then(remove)
        }
        (_, true) => check_first,
        (None, false) => find_cause.only_if("if it exits").after("start etcd there"),
    }
}

pub fn advise_on_restarts(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    evidence.cause_advice(m).only_if("because etcd exits")
}

fn critical(next: impl Into<NextStep>) -> (Severity, NextStep) {
    (Severity::Critical, next.into())
}

pub fn check_certificates() -> NextStep {
    NextStep::etcdtop("check certificates", "config show")
}

/// Returns whether the server was reached, but TLS failed or its user is not trusted.
pub fn is_rejected(m: &MemberView) -> bool {
    m.state == MemberState::Tls || m.state == MemberState::Unreachable && !m.remedy_steps.is_empty()
}
