//! Rules about the way from the followers to the leader. They read the calls of `poll/lease_path.rs`.
//!
//! Slow round trips count for the leader if all of its followers have them, and otherwise for the followers.
//! With only one measured follower, they count for both ends.
//!
//! Example: m1 leads. A round trip takes 400 ms from m2, and 1 ms from m3. Only m2 has a slow network.

use std::time::Duration;

use itertools::Itertools;

use crate::advice::change::{Change, harmless};
use crate::advice::network::{name_advice, open_port_advice};
use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Finding, Layer, MemberKey, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::endpoint::parse_urls;
use crate::model::lease_call::{LEASE_CALL_TIMEOUT, LeaseOutcome, SLOW_ROUND_TRIP};
use crate::model::log::Cause;
use crate::model::text::shell_quoted;
use crate::model::units::{age, latency};
use crate::model::{Endpoint, MemberId, MemberView, NamedMember, Part, Sentence, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::LeasePathFails,
        label: "leases fail",
        meaning: "A follower forwards each lease renewal to the peer URL of the leader, and not over the open \
            streams of Raft. If new connections fail, reads and writes still work, but the leases of its \
            clients expire.",
        past: Past::OfMembers("could not forward lease calls to the leader"),
        find: failed_paths,
        layer: Some(Layer::Network),
        is_measured,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::SlowNetwork,
        label: "slow network",
        meaning: "Each write and each linearizable read through a follower waits for its round trip to the \
            leader. All of them wait for the round trip from the leader to the nearest majority.",
        past: Past::Sentence("a round trip was slow"),
        find: slow_paths,
        layer: Some(Layer::Network),
        is_measured,
        ..Rule::DEFAULT
    },
];

/// Returns `None` for a call during planned work.
fn outcome_of(input: &RuleInput<'_>, m: &MemberView) -> Option<LeaseOutcome> {
    let call = m.lease_call?;
    if call.outcome.has_problem() && input.timeline.has_operation_at(call.at) {
        return None;
    }
    Some(call.outcome)
}

/// The leader's own call does not use the network.
fn followers<'a>(input: &RuleInput<'a>) -> impl Iterator<Item = &'a MemberView> + use<'a> {
    let evidence = input.evidence;
    evidence.voters().filter(move |m| m.id != evidence.leader)
}

/// Returns whether each follower of a finding has a result.
fn is_measured(finding: &Finding, input: &RuleInput<'_>) -> bool {
    let ends = finding.members.iter().chain(&finding.peers).filter_map(|key| key.find(input.evidence));
    let mut voters = ends.filter(|m| m.is_voter() && m.state.is_healthy());
    voters.all(|m| outcome_of(input, m).is_some_and(|outcome| outcome != LeaseOutcome::Unknown))
}

fn single_id(members: &[&MemberView]) -> Option<MemberId> {
    if let [member] = members { member.id } else { None }
}

fn peer_url(m: &MemberView) -> Option<Endpoint> {
    parse_urls(&m.peer_urls).into_iter().find(|url| url.tcp_port().is_some())
}

/// Only the host of a member can test its way to a peer.
fn on_host_of(input: &RuleInput<'_>, m: &MemberView, steps: NextStep) -> NextStep {
    if input.evidence.is_local(m) { steps } else { steps.on(NamedMember::of(m)) }
}

fn failed_paths(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some(leader) = input.evidence.leader.and_then(|id| input.evidence.member(id)) else { return };
    let failed =
        followers(input).filter(|m| outcome_of(input, m) == Some(LeaseOutcome::Failed)).collect_vec();
    let Some(first) = failed.first() else { return };
    let names = Part::members(failed.iter().copied());
    let line = sentence!("{} cannot forward lease calls to the leader {}", names.clone(), leader)
        .with_detail(": ", "leases that are renewed there expire");
    let next = on_host_of(input, first, advise_on_failure(leader));
    let f = found.add(Severity::Warning, single_id(&failed), line, next);
    f.past_statement = sentence!("{} could not forward lease calls to the leader", names);
    f.members = failed.iter().copied().map(MemberKey::of).collect();
    f.peers = vec![MemberKey::of(leader)];
    f.add_evidence(format!(
        "LeaseTimeToLive got no response within {}, several times; a linearizable read works",
        age(LEASE_CALL_TIMEOUT)
    ));
}

fn advise_on_failure(leader: &MemberView) -> NextStep {
    let renew = Change::new("issue a peer certificate without that error").only_if("if the log refuses it");
    let search = harmless!("search the log of etcd for \"rejected connection\"");
    let read_log = search.on(NamedMember::of(leader)).then(renew);
    let Some(url) = peer_url(leader) else { return read_log };
    let port = url.tcp_port().unwrap_or_default().to_string();
    let mut steps = NextStep::default();
    if url.host().parse::<std::net::IpAddr>().is_err() {
        let correct = Change::new("correct DNS or /etc/hosts, also in the container of etcd");
        steps = name_advice([&url]).then(correct.only_if("if the address is missing or wrong"));
    }
    let connect = harmless!("test the peer port of the leader")
        .by_shell(format!("nc -zv -w 3 {} {port}", shell_quoted(url.host())));
    steps
        .then(connect)
        .then(open_port_advice(&port).only_if("if it does not connect"))
        .then(read_log.only_if("if it connects"))
}

/// Prometheus has only etcd's own value, which is no measurement of now.
fn note_slow_round_trip(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let known = input.signals.iter().filter(|r| r.signal.is_round_trip() && !r.is_since_start);
    if let Some(worst) = known.max_by(|a, b| a.number().total_cmp(&b.number()))
        && worst.number() > SLOW_ROUND_TRIP.as_secs_f64()
    {
        let next = harmless!("measure the latency between these members, for example with ping");
        found.add(Severity::Note, None, worst.describe_with_member(input.evidence), next);
    }
}

fn slow_paths(input: &RuleInput<'_>, found: &mut FindingCollector) {
    if input.evidence.is_from_prometheus {
        return note_slow_round_trip(input, found);
    }
    let Some(leader) = input.evidence.leader.and_then(|id| input.evidence.member(id)) else { return };
    let mut measured: Vec<(&MemberView, Duration)> = Vec::new();
    for m in followers(input) {
        if let Some(LeaseOutcome::Answered(time)) = outcome_of(input, m) {
            measured.push((m, time));
        }
    }
    let Some(&(slowest, time)) = measured.iter().max_by_key(|(_, time)| *time) else { return };
    if time <= SLOW_ROUND_TRIP {
        return;
    }
    let slow = measured.iter().filter(|(_, time)| *time > SLOW_ROUND_TRIP).map(|(m, _)| *m).collect_vec();
    let names = Part::members(slow.iter().copied());
    let slow_voters = slow.iter().filter(|m| m.is_voter()).count();
    let has_fast_path = slow.len() < measured.len();
    let (members, peers, subject): (_, _, Sentence) = if has_fast_path {
        (slow, vec![leader], sentence!("from {} to the leader", names))
    } else if slow.len() > 1 {
        (vec![leader], slow, sentence!("to the leader {}", leader))
    } else {
        (vec![slowest, leader], Vec::new(), sentence!("between {} and {}", names, leader))
    };
    let prefix = if members.len() + peers.len() > 2 { "up to " } else { "" };
    let line = sentence!("a round trip {} takes {prefix}{}", subject.clone(), Part::VALUE);
    let mut ping = harmless!("measure the latency and the packet loss to the leader");
    if let Some(url) = peer_url(leader) {
        ping = ping.by_shell(format!("ping -c 20 {}", shell_quoted(url.host())));
    }
    let next = on_host_of(input, slowest, ping)
        .then(Change::new("repair that link, or move the member closer").only_if("if the network is slow"))
        .then(harmless!("check the CPU of both members").only_if("if the network is fast"));
    let f = found.add(Severity::Warning, single_id(&members), line, next);
    f.past_statement = sentence!("a round trip {} took up to {}", subject, Part::VALUE);
    f.members = members.into_iter().map(MemberKey::of).collect();
    f.peers = peers.into_iter().map(MemberKey::of).collect();
    f.cause = Some(Cause::SlowNetwork);
    // If all paths are slow, the cause can be the leader.
    if has_fast_path {
        f.add_effect_of_slow_followers(input.evidence, slow_voters);
    }
    f.measurement = Some(Measurement::new(time.as_secs_f64(), SLOW_ROUND_TRIP.as_secs_f64(), Unit::Seconds));
    for (m, time) in measured {
        f.add_evidence(sentence!("{}: a call to the leader takes {} longer than Status", m, latency(time)));
    }
}
