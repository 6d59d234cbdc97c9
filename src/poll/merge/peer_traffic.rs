//! Finds out from which peers a member receives messages. Pure.
//!
//! `etcd_network_active_peers` stays 1 for a peer that hangs or was switched off.
//! Only the counters of received bytes show that.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use crate::model::MemberId;

/// Even an idle peer sends a keepalive every 1.7 s. etcd counts it for the sender 0.
const SILENT_AFTER: Duration = Duration::from_secs(4);

/// What the scrapes of one member say about a peer. Stronger evidence is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PeerActivity {
    /// The next scrapes will tell.
    Undecided,
    Silent,
    /// A message has arrived after this time.
    Heard(Timestamp),
}

/// The scrapes of one member since it has its current or last leader.
#[derive(Debug)]
pub(crate) struct PeerTraffic {
    member: MemberId,
    leader: Option<MemberId>,
    /// Time of the first scrape with this value of `leader`.
    since: Timestamp,
    /// When the last scrape was requested.
    requested_at: Timestamp,
    counters: BTreeMap<MemberId, Counter>,
}

#[derive(Debug)]
struct Counter {
    bytes: u64,
    unchanged_since: Timestamp,
    grown_after: Option<Timestamp>,
}

impl PeerTraffic {
    pub(crate) const fn new(member: MemberId, at: Timestamp) -> Self {
        Self { member, leader: None, since: at, requested_at: at, counters: BTreeMap::new() }
    }

    /// Adds a scrape. `leader` comes from the `Status` of the member.
    pub(crate) fn push(
        &mut self,
        leader: Option<MemberId>,
        received: &[(MemberId, u64)],
        requested_at: Timestamp,
        at: Timestamp,
    ) {
        // The clock was set back.
        if requested_at < self.requested_at {
            *self = Self::new(self.member, at);
        }
        if self.leader != leader {
            self.leader = leader;
            self.since = at;
        }
        let mut before = std::mem::take(&mut self.counters);
        for &(peer, bytes) in received {
            let counter = match before.remove(&peer) {
                Some(old) if old.bytes == bytes => old,
                old => {
                    let grown_after = old.filter(|old| old.bytes < bytes).map(|_| self.requested_at);
                    Counter { bytes, unchanged_since: at, grown_after }
                }
            };
            self.counters.insert(peer, counter);
        }
        self.requested_at = requested_at;
    }

    /// Returns `None` without counters, and between two followers, which send each other only keepalives.
    pub(crate) fn activity(&self, peer: MemberId) -> Option<PeerActivity> {
        if self.is_old(self.counters.values().map(|c| c.unchanged_since).max()?) {
            return Some(PeerActivity::Silent);
        }
        // A peer that still has a leader ignores the requests for votes, and sends only keepalives.
        let keepalive_at = self.counters.get(&MemberId(0)).and_then(|counter| counter.grown_after);
        if self.leader.is_none() && keepalive_at >= Some(self.since) {
            return None;
        }
        if self.leader.is_some_and(|leader| leader != peer && leader != self.member) {
            return None;
        }
        let counter = self.counters.get(&peer);
        if self.is_old(counter.map_or(self.since, |c| c.unchanged_since.max(self.since))) {
            return Some(PeerActivity::Silent);
        }
        Some(counter.and_then(|c| c.grown_after).map_or(PeerActivity::Undecided, PeerActivity::Heard))
    }

    fn is_old(&self, at: Timestamp) -> bool {
        at.checked_add(SILENT_AFTER).is_ok_and(|end| end <= self.requested_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: MemberId = MemberId(1);
    const PEER: MemberId = MemberId(2);

    /// Returns the activity of a peer that sends no raft message, after scrapes at these seconds.
    fn with_only_keepalives(leader: Option<MemberId>, seconds: &[i64]) -> Option<PeerActivity> {
        let mut traffic = PeerTraffic::new(OWN, Timestamp::UNIX_EPOCH);
        for (keepalives, second) in (0..).zip(seconds) {
            let at = Timestamp::from_second(*second).unwrap();
            traffic.push(leader, &[(MemberId(0), keepalives), (PEER, 7)], at, at);
        }
        traffic.activity(PEER)
    }

    #[test]
    fn peer_that_ignores_an_election_is_not_silent() {
        assert_eq!(with_only_keepalives(None, &[0, 5, 10]), None);
    }

    #[test]
    fn silent_follower_is_found_after_the_clock_was_set_back() {
        assert_eq!(with_only_keepalives(Some(OWN), &[3_600, 0, 5]), Some(PeerActivity::Silent));
    }
}
