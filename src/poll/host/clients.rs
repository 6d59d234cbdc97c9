//! Turns the byte counters of connections into the load of each client, and decides how often they are read.
//!
//! The rate of a client is its average of the last 30 s. Its bytes stay for that time after it disconnects.
//! Traffic in `/metrics` that no reading has seen gets the row `closed connections`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use crate::model::host::clients::{ClientDetails, ClientLoad, ClientName};
use crate::model::metrics::{MAX_SCRAPE_AGE, NOW};
use crate::model::units::time_between;
use crate::model::{Bytes, MemberView, Ordered};
use crate::os::traffic::SocketTraffic;

/// Readings come a little late. The window must still have a whole number of them.
const JITTER: Duration = Duration::from_millis(500);

/// The kernel forgets a connection when it closes. etcdctl holds one for about this long for a large read.
const SHORT_CLIENT_INTERVAL: Duration = Duration::from_millis(100);
const SHORT_CLIENT_SEARCH: Duration = Duration::from_secs(10);
/// The search reads at most 5,000 connections in a second. That costs less than one `ss` for them.
const PAUSE_PER_CONNECTION: Duration = Duration::from_micros(200);
const MAX_LISTED_SOCKETS: usize = 20;

/// Returns the time until the next reading. `members` has the clients of each member, the busiest first.
///
/// The pause is `interval`, except during a search for short connections: in the first 10 s, and while a top
/// client is disconnected. It is then 100 ms up to 500 connections, and grows to 1 s for 5,000.
pub(crate) fn next_pause(members: &[&[ClientLoad]], since_start: Duration, interval: Duration) -> Duration {
    let mut top_clients = members.iter().filter_map(|clients| clients.first());
    let has_short_client = top_clients.any(|client| client.connections == 0);
    if since_start >= SHORT_CLIENT_SEARCH && !has_short_client {
        return interval;
    }
    let connections: u64 = members.iter().copied().flatten().map(|client| client.connections).sum();
    let pause = PAUSE_PER_CONNECTION.saturating_mul(connections.try_into().unwrap_or(u32::MAX));
    pause.max(SHORT_CLIENT_INTERVAL).min(interval)
}

/// Bytes that a member has sent and received.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct ByteCounts {
    sent: u64,
    received: u64,
}

impl ByteCounts {
    const fn add(&mut self, more: Self) {
        self.sent = self.sent.saturating_add(more.sent);
        self.received = self.received.saturating_add(more.received);
    }

    const fn without(self, part: Self) -> Self {
        Self {
            sent: self.sent.saturating_sub(part.sent),
            received: self.received.saturating_sub(part.received),
        }
    }

    fn set_rates(self, load: &mut ClientLoad, span: Duration) {
        let milliseconds = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        load.reads = self.sent.saturating_mul(1_000).checked_div(milliseconds).map(Bytes);
        load.writes = self.received.saturating_mul(1_000).checked_div(milliseconds).map(Bytes);
    }
}

/// The counters of etcd in one scrape.
#[derive(Debug)]
struct ScrapedBytes {
    requested_at: Timestamp,
    received_at: Timestamp,
    counted: ByteCounts,
}

/// The recent traffic of the clients of one member.
#[derive(Debug, Default)]
pub(crate) struct ClientMeter {
    /// The counters of each connection at the last reading.
    counters: HashMap<[u8; 8], ByteCounts>,
    /// The bytes of each client from a reading to the next one.
    intervals: VecDeque<(Timestamp, HashMap<ClientName, ByteCounts>)>,
    /// The bytes of all clients up to each reading.
    sums: VecDeque<(Timestamp, ByteCounts)>,
    /// The scrapes within [`NOW`].
    scrapes: VecDeque<ScrapedBytes>,
}

impl ClientMeter {
    /// Adds a reading. Returns all clients, the busiest first.
    pub(crate) fn measure(
        &mut self,
        now: Timestamp,
        m: &MemberView,
        connections: &[(ClientName, SocketTraffic)],
    ) -> Vec<ClientLoad> {
        self.add_reading(now, connections);
        let span = time_between(self.intervals.front().map_or(now, |(from, _)| *from), now);
        let member = m.label();
        let mut loads = BTreeMap::new();
        for (name, socket) in connections {
            let load = loads.entry(name.clone()).or_insert_with(|| idle_load(name, &member));
            load.connections += 1;
            load.total.0 += socket.sent + socket.received;
            load.unsent.0 += socket.unsent;
            if load.details.sockets.len() < MAX_LISTED_SOCKETS {
                load.details.sockets.push((socket.remote, Bytes(socket.sent + socket.received)));
            }
        }
        let mut recent = HashMap::<ClientName, ByteCounts>::new();
        for (name, bytes) in self.intervals.iter().flat_map(|(_, clients)| clients) {
            // Processes that have disconnected share one row for each program.
            let name = match name {
                ClientName::Process { name: program, parent, .. } if !loads.contains_key(name) => {
                    ClientName::Process { name: program.clone(), pid: None, parent: parent.clone() }
                }
                _ => name.clone(),
            };
            loads.entry(name.clone()).or_insert_with(|| idle_load(&name, &member));
            recent.entry(name).or_default().add(*bytes);
        }
        for (name, load) in &mut loads {
            recent.remove(name).unwrap_or_default().set_rates(load, span);
        }
        let all = loads.into_values().chain(self.unexplained_load(m));
        all.ordered_by_key(|load| Reverse(load.rank())).collect()
    }

    fn add_reading(&mut self, now: Timestamp, connections: &[(ClientName, SocketTraffic)]) {
        if self.sums.back().is_some_and(|(at, _)| *at > now) {
            // The clock was set back.
            *self = Self::default();
        }
        let before = std::mem::replace(&mut self.counters, HashMap::with_capacity(connections.len()));
        let mut sum = self.sums.back().map_or_default(|(_, sum)| *sum);
        let mut clients = HashMap::<ClientName, ByteCounts>::new();
        for (name, socket) in connections {
            let counters = ByteCounts { sent: socket.sent, received: socket.received };
            self.counters.insert(socket.cookie, counters);
            let new = counters.without(before.get(&socket.cookie).copied().unwrap_or_default());
            if new != ByteCounts::default() {
                clients.entry(name.clone()).or_default().add(new);
                sum.add(new);
            }
        }
        self.intervals.retain(|(from, _)| time_between(*from, now) <= NOW + JITTER);
        if let Some((from, _)) = self.sums.back() {
            self.intervals.push_back((*from, clients));
        }
        self.sums.retain(|(at, _)| time_between(*at, now) <= MAX_SCRAPE_AGE);
        self.sums.push_back((now, sum));
    }

    /// Compares the scrapes with the readings around them. So a burst on an open connection never counts
    /// here.
    fn unexplained_load(&mut self, m: &MemberView) -> Option<ClientLoad> {
        if m.metrics_error.is_some() || !m.state.is_responding() {
            return None;
        }
        let (metrics, requested_at) = (m.metrics.as_ref()?, m.metrics_requested_at?);
        let counted = ByteCounts { sent: metrics.client_sent?, received: metrics.client_received? };
        if self.scrapes.back().is_none_or(|last| last.requested_at != requested_at) {
            self.scrapes.push_back(ScrapedBytes { requested_at, received_at: m.metrics_at?, counted });
        }
        let first_reading_at = self.sums.front()?.0;
        self.scrapes.retain(|scrape| (first_reading_at..=requested_at).contains(&scrape.requested_at));
        while self.scrapes.len() > 2
            && time_between(self.scrapes[0].requested_at, requested_at) > NOW + 2 * JITTER
        {
            self.scrapes.pop_front();
        }
        let from = self.scrapes.front()?.requested_at;
        let mut rest = ByteCounts::default();
        for (earlier, later) in self.scrapes.iter().tuple_windows() {
            let (_, first) = self.sums.iter().rfind(|(at, _)| *at <= earlier.requested_at)?;
            let (_, last) = self.sums.iter().find(|(at, _)| *at >= later.received_at)?;
            rest.add(later.counted.without(earlier.counted).without(last.without(*first)));
        }
        if rest == ByteCounts::default() {
            return None;
        }
        let mut load = idle_load(&ClientName::ClosedConnections, &m.label());
        rest.set_rates(&mut load, time_between(from, requested_at));
        Some(load)
    }
}

fn idle_load(name: &ClientName, member: &str) -> ClientLoad {
    ClientLoad {
        name: name.clone(),
        member: member.into(),
        connections: 0,
        reads: None,
        writes: None,
        total: Bytes(0),
        unsent: Bytes(0),
        details: ClientDetails::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{healthy, test_time};

    fn at(second: u64) -> Timestamp {
        test_time() + Duration::from_secs(second)
    }

    fn socket(pid: u32, cookie: u8, sent: u64) -> (ClientName, SocketTraffic) {
        let local = "10.0.0.1:2379".parse().unwrap();
        let traffic = SocketTraffic {
            local,
            remote: local,
            cookie: [cookie; 8],
            inode: 0,
            sent,
            received: sent / 10,
            unsent: 0,
            path: crate::os::traffic::SocketPath::default(),
        };
        (ClientName::Process { name: "app".into(), pid: Some(pid), parent: None }, traffic)
    }

    #[test]
    fn search_for_short_connections_slows_down_with_their_number() {
        for (connections, second, milliseconds) in [
            (20, 0, 100),
            (20, 10, 1_000),
            (0, 10, 100),
            (2_000, 0, 400),
            (5_000, 0, 1_000),
            (90_000, 0, 1_000),
        ] {
            let clients = [ClientLoad { connections, ..idle_load(&ClientName::Etcdtop, "m1") }];
            let pause = next_pause(&[&clients], Duration::from_secs(second), Duration::from_secs(1));
            assert_eq!(pause.as_millis(), milliseconds, "{connections} connections after {second} s");
        }
    }

    #[test]
    fn rates_have_only_recent_bytes_and_the_busiest_is_first() {
        let (mut meter, m) = (ClientMeter::default(), MemberView::default());
        let mut top = |second, sent| {
            let sockets = [socket(1, 1, 1 << 30), socket(2, 2, sent), socket(2, 3, sent)];
            let top = meter.measure(at(second), &m, &sockets).remove(0);
            (top.connections, top.reads.zip(top.writes))
        };
        assert_eq!(top(0, 500), (1, None));
        assert_eq!(top(2, 1_500), (2, Some((Bytes(1_000), Bytes(100)))));
        assert_eq!(top(31, 1_500), (1, Some((Bytes(0), Bytes(0)))));
        assert_eq!(top(1, 1_500), (1, None), "the clock was set back");
    }

    #[test]
    fn client_that_lists_every_ten_seconds_has_its_average_in_each_frame() {
        for is_connected in [true, false] {
            let mut meter = ClientMeter::default();
            let mut m = healthy(1).members.remove(0);
            for second in 0..90 {
                let sent = (second + 3) / 10 * 10_000;
                if second % 5 == 0 {
                    m.metrics_requested_at = Some(at(second));
                    m.metrics_at = Some(at(second));
                    m.metrics_mut().client_sent = Some(sent);
                    m.metrics_mut().client_received = Some(0);
                }
                let sockets = Vec::from_iter(is_connected.then(|| socket(1, 1, sent)));
                let loads = meter.measure(at(second), &m, &sockets);
                assert!(second < 30 || loads[0].reads == Some(Bytes(1_000)), "at {second}: {loads:?}");
            }
        }
    }

    #[test]
    fn new_connection_counts_from_zero_and_its_bytes_outlast_it() {
        let (mut meter, m) = (ClientMeter::default(), MemberView::default());
        meter.measure(at(0), &m, &[socket(1, 1, 9_000)]);
        assert_eq!(meter.measure(at(1), &m, &[socket(1, 2, 400)])[0].reads, Some(Bytes(400)));
        let gone = meter.measure(at(2), &m, &[]).remove(0);
        assert_eq!((gone.name.to_string().as_str(), gone.reads), ("app (disconnected)", Some(Bytes(200))));
        assert_eq!(gone.known_total(), None);
    }

    #[test]
    fn closed_connections_never_count_a_burst_on_an_open_connection() {
        for (burst_at, closed_rate) in itertools::iproduct!(1..16, [0, 700]) {
            let (mut meter, mut m) = (ClientMeter::default(), healthy(1).members.remove(0));
            let sent = |second| if second >= burst_at { 1 << 30 } else { 0 };
            let mut rates = Vec::new();
            for second in 0..60 {
                // Scrapes and readings have different times.
                if second % 5 == 1 {
                    m.metrics_requested_at = Some(at(second));
                    m.metrics_at = Some(at(second));
                    m.metrics_mut().client_sent = Some(sent(second) + closed_rate * second);
                    m.metrics_mut().client_received = Some(0);
                }
                if second % 2 == 0 {
                    let loads = meter.measure(at(second), &m, &[socket(1, 1, sent(second))]);
                    let closed = loads.iter().find(|load| load.name == ClientName::ClosedConnections);
                    rates.push(closed.map_or(0, |load| load.reads.unwrap().0));
                }
            }
            assert_eq!(rates.iter().max(), Some(&closed_rate), "burst at {burst_at}: {rates:?}");
        }
    }
}
