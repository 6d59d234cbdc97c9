//! Rules about the network between members, and about clocks.

use std::time::Duration;

use super::FlapPolicy::{DelayShow, DelayShowAndHide, Immediate};
use super::settings::urls::local_client_urls;
use super::thresholds::RTT;
use super::{Chart, DiagnosisInput, FindingCollector, MemberKey, Rule, RuleId, describe_latency, details};
use crate::model::member::join_labels;
use crate::model::metrics::LatencySummary;
use crate::model::next_step::NextStep;
use crate::model::units::{latency, time_between};
use crate::model::verdict::proxy_line;
use crate::model::{Conflict, MemberId, MemberState, MemberView, MetricsSample, Severity};
use crate::poll::scrapes::MIXIN_WINDOW;

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::GrpcProxy,
        meaning: "A proxy sends each call to any member. Reads work, but etcdtop cannot tell which member responds. \
            So it shows no single members, and it changes nothing through a proxy.",
        flap_policy: Immediate,
        chart: Chart::MemberScreen,
        find: grpc_proxy,
    },
    Rule {
        id: RuleId::MemberOutOfReach,
        meaning: "A member that this host cannot reach may still work: there may be a tunnel, a load balancer or a \
            firewall. Its size, lag and latencies are unknown here.",
        flap_policy: Immediate,
        chart: Chart::MemberScreen,
        find: out_of_reach,
    },
    Rule {
        id: RuleId::PeerCut,
        meaning: "Both members run, but messages do not reach the peer URL, or not fast enough: a network partition, \
            a firewall, a peer certificate, or a slow peer. Raft works while a majority is connected, and the other \
            member gets a lag. Without --pre-vote (on by default since 3.5), it also causes elections when it returns.",
        flap_policy: DelayShowAndHide,
        chart: Chart::RaftStates,
        find: peer_cut,
    },
    Rule {
        id: RuleId::RttSlow,
        meaning: "Every write waits for the round trip from the leader to the fastest majority, and so do \
            heartbeats. etcd measures a smoothed value every 30 s, so an outage of a member stays in it for minutes. \
            The election timeout should be ten times the round trip.",
        flap_policy: DelayShowAndHide,
        chart: Chart::RoundTrip,
        find: rtt,
    },
    Rule {
        id: RuleId::ClocksDiffer,
        meaning: "Raft and leases work with different clocks, because members measure only durations. But each host \
            checks certificates and login tokens with its own clock, and logs with different clocks are hard to \
            compare.",
        flap_policy: DelayShow,
        chart: Chart::MemberScreen,
        find: clocks,
    },
];

fn grpc_proxy(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let is_hiding = input.view.blocking_proxy().is_some();
    let severity = if is_hiding { Severity::Warning } else { Severity::Note };
    for conflict in &input.view.conflicts {
        if let Conflict::Proxy { endpoint } = conflict {
            let next = "use the members' client URLs with --endpoints";
            found.add(severity, None, proxy_line(endpoint), next).key.subject = Some(endpoint.to_string());
        }
    }
}

fn out_of_reach(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let remedy = input.view.unreached_pod().and_then(|m| m.remedy.as_ref()).map(ToString::to_string);
    // If kubectl reaches no pod, the rule `unreachable` says why.
    if remedy.is_some() && !input.view.has_responses() {
        return;
    }
    // The rule `url_unusable` names the cause for these members.
    let is_explained = |m: &MemberView| {
        let count = local_client_urls(input.view, m).len();
        m.has_peers == Some(true) && remedy.is_none() && count > 0 && count == m.client_urls.len()
    };
    let mut report = |has_peers, severity, problem: &str, next: &str| {
        let next = remedy.as_deref().unwrap_or(next);
        let hidden = input.view.members.iter().filter(|m| m.state == MemberState::OutOfReach);
        let members = hidden.filter(|m| m.has_peers == has_peers && !is_explained(m));
        let names = join_labels(members.clone());
        if !names.is_empty() {
            let f = found.add(severity, None, format!("{names}: {problem}"), NextStep::parse(next));
            f.key.subject = Some(problem.to_owned());
            f.evidence = details(members);
        }
    };
    if input.view.is_from_prometheus {
        let problem = "running, but without metrics in Prometheus";
        return report(Some(true), Severity::Warning, problem, "check its target in Prometheus");
    }
    let problem = "running, but not reachable from this host";
    if input.view.installation().row().hidden_members.is_none() {
        report(Some(true), Severity::Note, problem, "use --endpoints with a tunnel or another URL for each");
    }
    let problem = "not reachable from this host, and no member reports a connection to it";
    report(None, Severity::Warning, problem, "start it, or use --endpoints with its tunnel");
}

fn rtt(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let mut notes: Vec<(String, LatencySummary)> = Vec::new();
    // For a peer that was removed or is down, etcd keeps exporting the last round trip. etcd also smooths the value, so
    // after an outage it shows the outage for minutes, and not the network.
    let stable = || input.view.responding().filter(|m| !input.history.came_back(m, 2 * MIXIN_WINDOW));
    for m in stable() {
        for to in stable().filter_map(|peer| peer.id) {
            let recent =
                input.undisturbed_window(m, MIXIN_WINDOW).and_then(|window| window.spread(|s| s.rtt_to(to)));
            let Some(spread) = recent else {
                if input.window(m, MIXIN_WINDOW).and_then(|window| window.spread(|s| s.rtt_to(to))).is_none()
                {
                    rtt_since_start(input, m, to, found);
                }
                continue;
            };
            let Some(severity) = RTT.severity(&spread) else { continue };
            let pair = format!("{} to {}", m.label(), input.view.name_of(to));
            if severity == Severity::Note {
                notes.push((pair, spread));
                continue;
            }
            let line = format!("round trip {pair} takes {} (p99)", latency(spread.p99));
            let f = found.add(severity, m.id, line, "check the network between them");
            f.key.subject = Some(format!("to {to}"));
            f.evidence = vec![describe_latency(&spread), RTT.describe()];
        }
    }
    // Notes of several pairs become one finding.
    notes.sort_by_key(|(_, spread)| std::cmp::Reverse(spread.p99));
    let Some((pair, spread)) = notes.first() else { return };
    let more = match notes.len() - 1 {
        0 => String::new(),
        1 => "; one other pair too".to_owned(),
        n => format!("; {n} other pairs too"),
    };
    let line = format!("round trip {pair} takes {} (p99){more}", latency(spread.p99));
    let f = found.add(Severity::Note, None, line, "not urgent: members in one region stay below 10 ms");
    f.evidence.extend(notes.iter().map(|(pair, spread)| format!("{pair}: {}", describe_latency(spread))));
    f.evidence.push(RTT.describe());
}

/// A short run sees no new sample. The totals also contain old outages, so only their median counts.
fn rtt_since_start(input: &DiagnosisInput<'_>, m: &MemberView, to: MemberId, found: &mut FindingCollector) {
    /// Two probers each take a sample every 30 s. One outage can decide the median of fewer samples.
    const MIN_SAMPLES: u64 = 20;
    let totals = input.fresh(m).and_then(|metrics| metrics.rtt_to(to)?.spread(Duration::ZERO));
    let Some(totals) = totals.filter(|totals| totals.p50 > RTT.warning) else { return };
    let pair = format!("{} to {}", m.label(), input.view.name_of(to));
    let median = latency(totals.p50);
    let severity = if totals.count >= MIN_SAMPLES { Severity::Warning } else { Severity::Note };
    let line = format!("round trip {pair} takes {median} (median since its start)");
    let f = found.add(severity, m.id, line, "check the network between them");
    f.key.subject = Some(format!("to {to}"));
    f.evidence = vec![format!("{} samples; a warning needs {MIN_SAMPLES}", totals.count), RTT.describe()];
}

/// Failures count only while they go on. After a member has recovered, the window still contains its failures for
/// minutes.
fn peer_cut(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    const WINDOW: Duration = Duration::from_secs(120);
    const RECENT: Duration = Duration::from_secs(25);
    /// Failed messages to a member that was down appear in one more scrape after its return.
    const MIN_UPTIME: Duration = Duration::from_secs(45);
    let is_old = |at| time_between(at, input.view.at) > MIN_UPTIME;
    let is_stable = |m: &&MemberView| {
        let started = m.metrics.as_ref().and_then(|x| x.started_at);
        m.listed && m.state.is_responding() && is_old(m.since) && started.is_none_or(is_old)
    };
    let members: Vec<&MemberView> = input.view.members.iter().filter(is_stable).collect();
    for m in &members {
        let Some(id) = m.id else { continue };
        let failures = |span, to: MemberId| {
            let count = |s: &MetricsSample| s.send_failures.iter().find(|(id, _)| *id == to).map(|(_, n)| *n);
            let window = input.history.window(id, span)?;
            Some((window.rate(count)?, window.increase(count)?))
        };
        for to in members.iter().filter_map(|p| p.id).filter(|to| *to != id) {
            let Some((rate, count)) = failures(WINDOW, to).filter(|(rate, n)| *rate > 0.01 && *n > 1) else {
                continue;
            };
            if failures(RECENT, to).is_none_or(|(_, now)| now == 0) {
                continue;
            }
            let peer = input.view.name_of(to);
            let line =
                format!("messages from {} to {peer} fail or are dropped, although both respond", m.label());
            let f = found.add(Severity::Warning, m.id, line, "check the network between their peer URLs");
            f.key.subject = Some(format!("to {to}"));
            f.peers.push(MemberKey::Id(to));
            f.evidence.push(format!("{count} failures, {rate:.2} a second over 2 min; warning above 0.01"));
        }
    }
}

fn clocks(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let known: Vec<_> = input.view.responding().filter_map(|m| Some((m, m.clock?))).collect();
    let Some((ahead, latest)) = known.iter().max_by(|(_, a), (_, b)| a.low.total_cmp(&b.low)) else { return };
    let Some((behind, earliest)) = known.iter().min_by(|(_, a), (_, b)| a.high.total_cmp(&b.high)) else {
        return;
    };
    let difference = latest.min_difference(*earliest);
    if difference > 1.0 {
        let (ahead, behind) = (ahead.label(), behind.label());
        let line = format!("the clock of {ahead} is at least {difference:.1} s ahead of that of {behind}");
        let f = found.add(Severity::Warning, None, line, "synchronise them with NTP");
        for (m, offset) in &known {
            f.evidence.push(format!(
                "{}: {:+.1} to {:+.1} s against this host",
                m.label(),
                offset.low,
                offset.high
            ));
        }
    }
}
