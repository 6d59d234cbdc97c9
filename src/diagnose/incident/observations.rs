//! The evidence that a maintainer would ask for first: the source of a load, or what is unusual if no rule
//! knows a cause.

use std::cmp::Reverse;

use itertools::Itertools;

use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{Finding, Layer, Pane};
use crate::diagnose::log::JudgedLog;
use crate::diagnose::readings::{Reading, StreamedReads};
use crate::diagnose::signals::names;
use crate::model::host::clients::{ClientLoad, ClientOrder};
use crate::model::log::Cause;
use crate::model::log::entry::{RequestKind, SlowRequests};
use crate::model::metrics::NOW;
use crate::model::units::{latency, thousands};
use crate::model::{Bytes, MemberView, Sentence, sentence};

/// The limit applies to the signals, and to the log of each member.
const MAX_LINES: usize = 3;

pub(super) fn add_observations(input: &Evidence<'_>, findings: &mut [Finding]) {
    for finding in findings.iter_mut().filter(|f| f.needs_clients()) {
        add_top_load(input, finding);
    }
    add_unknown_cause(input, findings);
    // These members have no rows, so nothing else shows that the cluster works.
    if let Some(first) = findings.first_mut() {
        first.observations.extend(input.view.peer_quorum().map(|quorum| sentence!("{quorum}")));
    }
}

fn add_top_load(input: &Evidence<'_>, finding: &mut Finding) {
    let Pane::Clients(order) = finding.pane else { return };
    let members = finding.rows(input.view);
    // Slow requests can also come from a slow disk, so their line blames no client.
    let is_cause = finding.layer < Some(Layer::Raft);
    let clients = members.iter().flat_map(|m| input.view.known_clients(m).iter().map(move |c| (*m, c)));
    if let Some((m, top)) = clients.filter(|(_, c)| !c.is_monitoring()).max_by_key(|(_, c)| c.value(order))
        && is_main_client(input, finding, top, order)
    {
        finding.observations.push(describe_client(m, top));
        if is_cause {
            finding.top_load.push(format!("top client: {}", top.name));
        }
    }
    let logged = members.iter().filter_map(|m| input.view.log_of(m)).flat_map(|log| &log.slow_requests);
    // Old requests, and those of another kind, have nothing to do with this load.
    let logged = logged.filter(|part| part.is_current(input.view.at));
    // A finding about slow requests starts after the lines that show them.
    let logged = logged.filter(|part| {
        finding.cause == Some(Cause::SlowRequests)
            || finding.life.episodes.last().is_none_or(|own| own.from <= part.last_at)
    });
    let logged = logged.filter(|part| match order {
        _ if large_read(finding).is_some() => part.is_large_read(),
        ClientOrder::Reads => part.kind.is_read(),
        ClientOrder::Writes => part.kind == RequestKind::Write,
        order => order == ClientOrder::Traffic,
    });
    if let Some(top) = SlowRequests::sum_recent(logged, input.view.at).first() {
        let mut observation = format!(
            "slow requests: {} ({}x, up to {}",
            top.label(),
            thousands(top.count()),
            latency(top.slowest)
        );
        observation.extend(top.largest_response.map(|size| format!(" and {size}")));
        if !top.clients.is_empty() {
            observation += &format!(", from {}", top.clients.iter().join(", "));
        }
        finding.observations.push(sentence!("{observation})"));
        if is_cause {
            finding.top_load.push(format!("slow: {}", top.label()));
        }
    }
    let own = input.signals.iter().filter(|r| finding.members.contains(&r.member));
    if matches!(order, ClientOrder::Reads | ClientOrder::Traffic)
        && let Some(streams) = StreamedReads::find(own)
        && streams.rate > 0.0
    {
        finding.observations.push(streams.describe().into());
    }
}

/// Returns the size in bytes, if the finding is about a large read that is repeated.
fn large_read(finding: &Finding) -> Option<f64> {
    let (name, _) = finding.signal.as_ref()?;
    if *name == names::LARGE_READS { Some(finding.measurement?.value) } else { None }
}

/// The load can pause, use short connections, or go to another member. The top client is then a harmless one.
fn is_main_client(input: &Evidence<'_>, finding: &Finding, client: &ClientLoad, order: ClientOrder) -> bool {
    let (least, signals): (u64, &[&str]) = match order {
        ClientOrder::Connections => (20, &["open_files"]),
        ClientOrder::Writes => (1, &["client_writes"]),
        ClientOrder::Reads => (1, &["client_reads"]),
        ClientOrder::Traffic | ClientOrder::Total => (1 << 20, &["client_reads", "client_writes"]),
        ClientOrder::Unsent => (64 << 10, &[]),
    };
    let counted = input
        .signals
        .iter()
        .filter(|r| signals.contains(&r.signal.name) && finding.members.contains(&r.member));
    let value = client.value(order);
    // The log can have a read from before the first reading of the clients.
    if large_read(finding).is_some_and(|size| Bytes(value).as_f64() * NOW.as_secs_f64() < 0.8 * size) {
        return false;
    }
    value >= least && Bytes(value).as_f64() >= counted.map(Reading::number).fold(0.0, f64::max) / 4.0
}

/// The row may have got its name after its clients were read.
fn describe_client(m: &MemberView, client: &ClientLoad) -> Sentence {
    let mut values = Vec::from_iter(client.reads.map(|rate| format!("reads {rate}/s")));
    values.extend(client.writes.map(|rate| format!("writes {rate}/s")));
    if client.connections > 1 {
        values.push(format!("{} connections", thousands(client.connections)));
    }
    sentence!("top client of {}: {}, {}", m, client.name.to_string(), values.join(", "))
}

/// Says once that a cause is unknown, below the worst finding that is only a symptom.
fn add_unknown_cause(input: &Evidence<'_>, findings: &mut [Finding]) {
    if findings.iter().any(|f| f.is_problem() && f.life.is_lasting() && f.layer == Some(Layer::Process)) {
        return;
    }
    let mut problems = findings.iter_mut().filter(|f| f.is_problem() && f.life.is_lasting());
    let Some(finding) = problems.find(|f| f.culprit.is_none() && (f.rule().is_symptom)(f, input)) else {
        return;
    };
    let members = finding.rows(input.view);
    let mut observations = vec![Sentence::from("cause unknown")];
    let unusual = input.signals.iter().filter(|r| r.severity().is_some() && r.signal.layer < Layer::Raft);
    for reading in
        unusual.sorted_by_key(|r| Reverse(r.severity())).unique_by(|r| r.signal.name).take(MAX_LINES)
    {
        observations.push(reading.describe_with_member(input.view));
    }
    for log in members.into_iter().filter_map(|m| JudgedLog::from_member(input, m)) {
        // These messages have no text that a client has chosen.
        for recent in log.recent_groups().iter().take(MAX_LINES) {
            observations.push(sentence!(
                "log of {}: {} ({})",
                log.named_member(),
                recent.group.describe_message(),
                recent.tally().to_string()
            ));
        }
    }
    finding.observations.splice(..0, observations);
}
