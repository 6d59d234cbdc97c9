//! The signals that no table shows. Charts and rules read their history.

use super::load::{calls, revision};
use super::names;
use super::signal::Measure::{Events, Gauge, Level, Poll, Progress, Rate};
use super::signal::{ONE, ROW, Scope, Signal, Subject, float};
use crate::model::metrics::GrpcMethod;
use crate::model::{ClusterEvidence, MemberView, MetricsSample};

pub(super) static SIGNALS: &[Signal] = &[
    // Its periods are the times between the scrapes.
    Signal { name: names::SCRAPES, measure: Rate(|_, _| Some(0), ONE), is_detailed: true, ..ROW },
    Signal { name: names::IN_USE, measure: Poll(|m| Some(m.in_use()?.as_f64())), is_detailed: true, ..ROW },
    Signal { name: names::REVISION, measure: Poll(|m| revision(m).map(float)), is_detailed: true, ..ROW },
    Signal {
        name: names::RAFT_ENTRIES,
        measure: Progress(|m| Some(m.status.as_ref()?.known_index()?.0)),
        ..ROW
    },
    Signal {
        name: names::COMPACT_REVISION,
        measure: Gauge(|s| Some(float(s.compact_revision?.0.unsigned_abs()))),
        ..ROW
    },
    Signal { name: names::COMPACTIONS, measure: Events(|s, _| s.compactions, 0.0), ..ROW },
    Signal { name: names::DEFRAGMENTATIONS, measure: Events(|s, _| s.defragmentations, 0.0), ..ROW },
    Signal {
        name: names::DEFRAGMENTATION_MILLIS,
        measure: Events(|s, _| s.defragmentation_millis, 0.0),
        ..ROW
    },
    Signal { name: names::DEFRAGMENTING, measure: Gauge(|s| s.defrag_inflight.map(f64::from)), ..ROW },
    Signal { name: names::LEADER_MOVES, measure: Events(leader_moves, 0.0), ..ROW },
    Signal { name: names::CALL_ERRORS, measure: Rate(call_errors, ONE), scope: Scope::Error, ..ROW },
    Signal { name: names::HOST_CPU, measure: Level(|view, m| view.totals_beside(m)?.cpu_busy_now), ..ROW },
    Signal { name: names::HOST_MEMORY, measure: Level(host_memory), ..ROW },
];

fn host_memory(evidence: &ClusterEvidence, m: &MemberView) -> Option<f64> {
    Some(evidence.totals_beside(m)?.memory.ok()?.used().as_f64())
}

fn leader_moves(sample: &MetricsSample, _: &Subject) -> Option<u64> {
    calls(sample, &Subject::Method(GrpcMethod("Maintenance/MoveLeader".into())))
}

fn call_errors(sample: &MetricsSample, subject: &Subject) -> Option<u64> {
    let Subject::Error(method, code) = subject else { return None };
    let mut errors = sample.calls(method).into_iter().flat_map(|calls| &calls.errors);
    Some(errors.find(|(other, _)| other == code).map_or(0, |(_, count)| *count))
}
