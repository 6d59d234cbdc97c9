//! The requests that a member serves now, with the top key range and the top client.

use itertools::Itertools;
use serde::{Serialize, Serializer};

use crate::diagnose::finding::MemberKey;
use crate::diagnose::finding::measurement::Unit;
use crate::diagnose::readings::calls::StreamedReads;
use crate::diagnose::readings::reading::{Judgement, Reading};
use crate::diagnose::signals::names;
use crate::model::host::clients::{ClientName, ClientOrder};
use crate::model::log::entry::SlowRequests;
use crate::model::metrics::GrpcMethod;
use crate::model::units::thousands;
use crate::model::{Bytes, ClusterEvidence, MemberView};

/// Bytes per second. The polls of etcdtop alone can cause a lower rate.
const MIN_SENT: f64 = 4_096.0;

/// The load of one member in the time of its signals, which is at most about 30 s. `None` means unknown.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct MemberLoad {
    /// New revisions. Each member applies all writes of the cluster.
    pub writes_per_second: Option<f64>,
    /// `Range` and `RangeStream` calls to this member.
    pub reads_per_second: Option<f64>,
    /// The responses and watch events of all clients.
    pub sent_bytes_per_second: Option<f64>,
    /// Whether planned work, such as a snapshot, has caused those bytes.
    #[serde(skip)]
    pub is_sent_excused: bool,
    /// The number of requests that took over 100 ms.
    pub slow_requests: Option<u64>,
    /// `None` also if etcd has logged no slow request in the last minute.
    pub top_request: Option<TopRequest>,
    /// `None` also if only etcdtop has traffic.
    pub top_client: Option<TopClient>,
    /// JSON has their values among the signals.
    #[serde(skip)]
    streamed_reads: Option<StreamedReads>,
}

/// The likeliest cause among the slow requests in the log.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TopRequest {
    /// `get`, `list`, `write` or `request`.
    pub kind: String,
    /// The common start of the keys. For the kind `request`, its name.
    pub prefix: String,
    /// Only for a read.
    pub largest_response: Option<Bytes>,
    #[serde(skip)]
    label: String,
}

/// The client with the most traffic.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TopClient {
    /// A process of this host, or an address.
    #[serde(serialize_with = "as_text")]
    pub name: ClientName,
    pub read_bytes_per_second: Bytes,
    pub written_bytes_per_second: Bytes,
}

fn as_text<S: Serializer>(name: &ClientName, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(name)
}

/// The top request needs the log of the member, and the top client needs its host.
pub fn member_load(evidence: &ClusterEvidence, signals: &[Reading], m: &MemberView) -> MemberLoad {
    let own = signals.iter().filter(|r| r.member == MemberKey::of(m)).collect_vec();
    let sent = current_rate(&own, names::CLIENT_READS);
    let calls = own.iter().filter(|r| r.signal.name == names::CALLS);
    let reads = calls.filter(|r| r.method().is_some_and(GrpcMethod::is_read)).filter_map(|r| r.current());
    let reads = reads.fold(0.0, |sum, rate| sum + rate.number);
    let streamed_reads = StreamedReads::find(own.iter().copied()).filter(|streams| streams.rate > 0.0);
    MemberLoad {
        writes_per_second: current_rate(&own, names::WRITES),
        // A method without calls has no reading. The bytes show whether rates are known.
        reads_per_second: if sent.is_some() { Some(reads) } else { None },
        sent_bytes_per_second: sent,
        is_sent_excused: own
            .iter()
            .any(|r| r.signal.name == names::CLIENT_READS && r.judgement == Judgement::Excused),
        slow_requests: count_slow_requests(&own, streamed_reads),
        top_request: find_top_request(evidence, m),
        top_client: find_top_client(evidence, m),
        streamed_reads,
    }
}

fn current_rate(readings: &[&Reading], signal: &str) -> Option<f64> {
    let reading = readings.iter().find(|r| r.signal.name == signal)?;
    Some(reading.current()?.number)
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // the increase of counters
fn count_slow_requests(own: &[&Reading], streams: Option<StreamedReads>) -> Option<u64> {
    let applies = own.iter().find(|r| r.signal.name == names::SLOW_APPLIES)?.increase?;
    if applies == 0.0 && streams.is_some_and(|streams| streams.time.is_none()) {
        return None;
    }
    let mut calls = own.iter().filter(|r| r.signal.name == names::SLOW_CALLS);
    let streamed = calls.find(|r| r.method().is_some_and(GrpcMethod::is_streamed_read));
    Some((applies + streamed.and_then(|r| r.increase).unwrap_or(0.0)) as u64)
}

fn find_top_request(evidence: &ClusterEvidence, m: &MemberView) -> Option<TopRequest> {
    let logged = evidence.log_of(m)?.slow_requests.iter().filter(|part| part.is_current(evidence.at));
    let top = SlowRequests::sum_recent(logged, evidence.at).into_iter().next()?;
    Some(TopRequest {
        kind: top.kind.to_string(),
        prefix: top.key.to_string(),
        largest_response: if top.kind.is_read() { top.largest_response } else { None },
        label: top.label(),
    })
}

fn find_top_client(evidence: &ClusterEvidence, m: &MemberView) -> Option<TopClient> {
    let mut clients = evidence.known_clients(m).iter();
    let top = clients.find(|client| !client.is_monitoring() && client.value(ClientOrder::Traffic) > 0)?;
    Some(TopClient {
        name: top.name.clone(),
        read_bytes_per_second: top.reads?,
        written_bytes_per_second: top.writes?,
    })
}

impl MemberLoad {
    /// Returns a text such as `96 writes/s, 212 reads/s, 14 slow`.
    pub fn describe(&self) -> String {
        if self.writes_per_second.is_none() && self.reads_per_second.is_none() {
            return "unknown".into();
        }
        let mut parts = vec![
            describe_rate(self.writes_per_second, "writes"),
            describe_rate(self.reads_per_second, "reads"),
        ];
        parts.extend(self.slow_requests.map(|count| format!("{} slow", thousands(count))));
        parts.join(", ")
    }

    /// Returns a text such as `list /registry/pods/, 39 MiB; 10.0.4.17 reads 7.8 MiB/s`.
    /// That client may not be the source of that request.
    pub fn describe_top(&self) -> Option<String> {
        let mut parts = Vec::from_iter(self.top_request.as_ref().map(TopRequest::describe));
        parts.extend(self.streamed_reads.map(|streams| streams.label()));
        match (&self.top_client, self.sent_bytes_per_second) {
            (Some(client), _) => parts.push(client.describe()),
            (None, Some(sent)) if sent >= MIN_SENT && !self.is_sent_excused => {
                parts.push(format!("clients read {}", Unit::BytesPerSecond.format(sent)));
            }
            (None, _) => {}
        }
        if parts.is_empty() { None } else { Some(parts.join("; ")) }
    }
}

fn describe_rate(rate: Option<f64>, noun: &str) -> String {
    match rate {
        None => format!("{noun} unknown"),
        Some(rate) if rate > 0.0 && rate < 10.0 => format!("{:.1} {noun}/s", rate.max(0.1)),
        Some(rate) => format!("{} {noun}/s", Unit::Number.format(rate)),
    }
}

impl TopRequest {
    pub(in crate::diagnose) fn describe(&self) -> String {
        match self.largest_response {
            Some(size) => format!("{}, {size}", self.label),
            None => self.label.clone(),
        }
    }
}

impl TopClient {
    fn describe(&self) -> String {
        if self.read_bytes_per_second >= self.written_bytes_per_second {
            format!("{} reads {}/s", self.name, self.read_bytes_per_second)
        } else {
            format!("{} writes {}/s", self.name, self.written_bytes_per_second)
        }
    }
}
