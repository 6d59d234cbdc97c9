//! Finds the source of a load that lasts: the top client, the slow requests in the log, and streamed reads.
//!
//! The top client is named only if it makes at least a quarter of the load that the metrics count. A monitoring
//! client is never named. Slow requests count only if they are current, and of the same kind as the load.
//! Both also follow the line of the finding, unless the finding is about Raft or requests: a slow disk can
//! cause those.
//!
//! Example: clients read 64 MiB/s from m2. A client that reads 60 MiB/s is named. If the top client reads only
//! 2 MiB/s, the load comes from short connections, and no client is named.

use itertools::Itertools;

use crate::advice::open_files::find_process;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::reports::{LoadReport, TopLoad};
use crate::diagnose::finding::{Finding, Layer, MemberKey};
use crate::diagnose::readings::{Reading, StreamedReads};
use crate::diagnose::signals::names;
use crate::model::host::clients::{ClientLoad, ClientName, ClientOrder};
use crate::model::log::Cause;
use crate::model::log::entry::{RequestKind, SlowRequests};
use crate::model::metrics::NOW;
use crate::model::units::{latency, thousands};
use crate::model::{Bytes, MemberView, Sentence, sentence};

/// The report is empty unless the finding is about a load that lasts.
pub(super) fn find_source(input: &RuleInput<'_>, finding: &Finding) -> LoadReport {
    let mut report = LoadReport::default();
    let Some(order) = finding.client_order() else { return report };
    let mut top = TopLoad::default();
    if let Some((m, client)) = top_client(input, finding, order)
        && is_main_client(input, finding, client, order)
    {
        report.observations.push(describe_client(m, client));
        report.clients.push(client.name.clone());
        top.client = Some(client.name.clone());
        if let ClientName::Address(address) = client.name {
            report.find_process = find_process(address, m);
        }
    }
    if let Some(requests) = top_slow_requests(input, finding, order) {
        report.observations.push(describe_slow_requests(&requests));
        report.clients.extend(requests.clients.iter().copied().map(ClientName::Address));
        top.slow_requests = Some(requests.label());
    }
    let readings = input.signals.iter().filter(|r| finding.members.contains(&r.member));
    if matches!(order, ClientOrder::Reads | ClientOrder::Traffic)
        && let Some(streams) = StreamedReads::find(readings)
        && streams.rate > 0.0
    {
        report.observations.push(streams.describe().into());
    }
    if finding.layer < Some(Layer::Raft) || finding.has_writer {
        report.top = top;
    }
    report
}

fn top_client<'a>(
    input: &RuleInput<'a>,
    finding: &Finding,
    order: ClientOrder,
) -> Option<(&'a MemberView, &'a ClientLoad)> {
    let evidence = input.evidence;
    let members = evidence.members.iter().filter(|m| is_about(finding, &MemberKey::of(m)));
    let clients = members.flat_map(|m| evidence.known_clients(m).iter().map(move |client| (m, client)));
    clients.filter(|(_, client)| !client.is_monitoring()).max_by_key(|(_, client)| client.value(order))
}

/// An alarm is about the whole cluster.
fn is_about(finding: &Finding, member: &MemberKey) -> bool {
    finding.members.contains(member) || finding.has_writer && finding.members.is_empty()
}

/// The load can pause, use short connections, or go to another member. The top client is then a harmless one.
fn is_main_client(input: &RuleInput<'_>, finding: &Finding, client: &ClientLoad, order: ClientOrder) -> bool {
    if client.value(order) < min_client_value(order) {
        return false;
    }
    let value = Bytes(client.value(order)).as_f64();
    // The log can have a read from before the first reading of the clients.
    if large_read_size(finding).is_some_and(|size| value * NOW.as_secs_f64() < 0.8 * size) {
        return false;
    }
    let signals = signals_of_load(order);
    let readings =
        input.signals.iter().filter(|r| signals.contains(&r.signal.name) && is_about(finding, &r.member));
    let whole_load = readings.map(Reading::number).fold(0.0, f64::max);
    value >= whole_load / 4.0
}

/// Returns connections, bytes per second or bytes, as [`ClientLoad::value`] does.
const fn min_client_value(order: ClientOrder) -> u64 {
    match order {
        ClientOrder::Connections => 20,
        ClientOrder::Writes | ClientOrder::Reads => 1,
        ClientOrder::Traffic | ClientOrder::Total => 1 << 20,
        ClientOrder::Unsent => 64 << 10,
    }
}

/// Returns the signals that count the same load for all clients.
const fn signals_of_load(order: ClientOrder) -> &'static [&'static str] {
    match order {
        ClientOrder::Connections => &["open_files"],
        ClientOrder::Writes => &["client_writes"],
        ClientOrder::Reads => &["client_reads"],
        ClientOrder::Traffic | ClientOrder::Total => &["client_reads", "client_writes"],
        ClientOrder::Unsent => &[],
    }
}

/// Returns the size in bytes, if the finding is about a large read that is repeated.
fn large_read_size(finding: &Finding) -> Option<f64> {
    let (name, _) = finding.signal.as_ref()?;
    if *name == names::LARGE_READS { Some(finding.measurement?.value) } else { None }
}

/// The row may have got its name after its clients were read.
fn describe_client(m: &MemberView, client: &ClientLoad) -> Sentence {
    let mut values = Vec::new();
    if let Some(rate) = client.reads {
        values.push(format!("reads {rate}/s"));
    }
    if let Some(rate) = client.writes {
        values.push(format!("writes {rate}/s"));
    }
    if client.connections > 1 {
        values.push(format!("{} connections", thousands(client.connections)));
    }
    sentence!("top client of {}: {}, {}", m, client.name.to_string(), values.join(", "))
}

fn top_slow_requests(input: &RuleInput<'_>, finding: &Finding, order: ClientOrder) -> Option<SlowRequests> {
    let evidence = input.evidence;
    let logs = finding.rows(evidence).into_iter().filter_map(|m| evidence.log_of(m));
    let related = logs.flat_map(|log| &log.slow_requests).filter(|requests| {
        requests.is_current(evidence.at)
            && is_during(requests, finding)
            && is_of_same_kind(requests, finding, order)
    });
    SlowRequests::sum_recent(related, evidence.at).into_iter().next()
}

fn is_during(requests: &SlowRequests, finding: &Finding) -> bool {
    // A finding about slow requests starts after the lines that show them.
    if finding.cause == Some(Cause::SlowRequests) {
        return true;
    }
    finding.life.episodes.last().is_none_or(|episode| episode.from <= requests.last_at)
}

fn is_of_same_kind(requests: &SlowRequests, finding: &Finding, order: ClientOrder) -> bool {
    if large_read_size(finding).is_some() {
        return requests.is_large_read();
    }
    match order {
        ClientOrder::Reads => requests.kind.is_read(),
        ClientOrder::Writes => requests.kind == RequestKind::Write,
        ClientOrder::Traffic => true,
        ClientOrder::Connections | ClientOrder::Total | ClientOrder::Unsent => false,
    }
}

fn describe_slow_requests(requests: &SlowRequests) -> Sentence {
    let mut details = format!("{}x, up to {}", thousands(requests.count()), latency(requests.slowest));
    if let Some(size) = requests.largest_response {
        details += &format!(" and {size}");
    }
    if !requests.clients.is_empty() {
        details += &format!(", from {}", requests.clients.iter().join(", "));
    }
    format!("slow requests: {} ({details})", requests.label()).into()
}
