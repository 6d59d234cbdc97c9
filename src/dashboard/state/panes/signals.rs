//! The state of the Members screen.

use std::cmp::Reverse;

use crate::diagnose::MemberKey;
use crate::diagnose::readings::{Aggregate, Reading};
use crate::diagnose::signals::{Signal, all_signals};

/// A small terminal has rows for about these signals.
const MAIN_SIGNALS: [&str; 9] = [
    "fsync",
    "commit",
    "cpu",
    "memory",
    "round_trip",
    "client_reads",
    "leader_changes",
    "election_timeout",
    "lag",
];

#[derive(Clone, Debug, Default)]
pub struct SignalTable {
    pub aggregate: Aggregate,
    pub order: Vec<&'static Signal>,
    pub(crate) unusual_members: Vec<MemberKey>,
}

impl SignalTable {
    /// Puts unusual signals first, and those without a value last. Each part is in the order from cause to
    /// effect.
    pub(crate) fn sort(&mut self, readings: &[Reading]) {
        self.order = all_signals().collect();
        self.order.sort_by_cached_key(|signal| {
            let own = readings.iter().filter(|r| r.signal.name == signal.name);
            let worst = own.map(|r| (r.severity(), r.is_unusual())).max();
            Reverse((worst, MAIN_SIGNALS.contains(&signal.name)))
        });
        let unusual = readings.iter().filter(|r| r.is_unusual() && !r.signal.is_of_cluster());
        self.unusual_members = unusual.map(|r| r.member.clone()).collect();
    }
}
