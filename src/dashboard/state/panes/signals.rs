//! The state of the Members screen.

use std::cmp::Reverse;
use std::collections::HashMap;

use crate::diagnose::MemberKey;
use crate::diagnose::readings::{Aggregate, Reading};
use crate::diagnose::signals::{Signal, all_signals};
use crate::model::Order;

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

/// The parts of the table, from the top.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SignalGroup {
    Unusual,
    Main,
    ByLayer,
    NoValue,
}

#[derive(Clone, Debug, Default)]
pub struct SignalTable {
    pub aggregate: Aggregate,
    pub order: Vec<&'static Signal>,
    groups: HashMap<&'static str, SignalGroup>,
    pub(crate) unusual_members: Vec<MemberKey>,
}

impl SignalTable {
    pub(crate) fn group_title(&self, signal: &Signal) -> &'static str {
        match self.groups.get(signal.name) {
            Some(SignalGroup::Unusual) => "unusual",
            Some(SignalGroup::Main) => "main",
            Some(SignalGroup::ByLayer) => signal.layer.into(),
            Some(SignalGroup::NoValue) | None => "no value",
        }
    }

    /// Puts unusual signals first, and those without a value last. Each part is in the order from cause to
    /// effect.
    pub(crate) fn sort(&mut self, readings: &[Reading]) {
        let mut rows = Vec::new();
        for signal in all_signals() {
            let own = readings.iter().filter(|r| r.signal.name == signal.name);
            let worst = own.map(|r| (r.severity(), r.is_unusual())).max();
            let is_main = MAIN_SIGNALS.contains(&signal.name);
            let group = match worst {
                None => SignalGroup::NoValue,
                Some((_, true)) => SignalGroup::Unusual,
                Some(_) if is_main => SignalGroup::Main,
                Some(_) => SignalGroup::ByLayer,
            };
            self.groups.insert(signal.name, group);
            rows.push(((group, Reverse((worst, is_main)), signal.layer), signal));
        }
        rows.order_by_key(|(place, _)| *place);
        self.order = rows.into_iter().map(|(_, signal)| signal).collect();
        let unusual = readings.iter().filter(|r| r.is_unusual() && !r.signal.is_of_cluster());
        self.unusual_members =
            unusual.map(|r| r.blamed_peer.map_or_else(|| r.member.clone(), MemberKey::Id)).collect();
    }
}
