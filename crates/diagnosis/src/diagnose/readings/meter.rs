//! Goes through all signals and members: first it measures, then it judges.

use super::calls::is_own_polling;
use super::compare::{blame_common_end, compare_link_ends, compare_members};
use super::excuses::Excuses;
use super::judge::judge;
use super::measure::{SignalSamples, measure};
use super::reading::Reading;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::signals::{Scope, Signal, all_signals};
use crate::diagnose::timeline::entries::Timeline;
use crate::model::ClusterEvidence;

/// Returns the readings of all members, in the order of the signals.
/// A signal without a value now and in the last hour has no reading.
pub fn read_signals(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    timeline: &Timeline,
) -> Vec<Reading> {
    let excuses = Excuses::new(timeline);
    all_signals().flat_map(|signal| read_signal(signal, evidence, history, &excuses)).collect()
}

/// Like [`read_signals`], but the signals of scrapes keep the `known` readings.
pub(super) fn read_between_scrapes(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    timeline: &Timeline,
    known: &[Reading],
) -> Vec<Reading> {
    let excuses = Excuses::new(timeline);
    let mut all = Vec::with_capacity(known.len());
    let mut known = known.chunk_by(|a, b| std::ptr::eq(a.signal, b.signal)).peekable();
    for signal in all_signals() {
        let own = known.next_if(|readings| std::ptr::eq(readings[0].signal, signal));
        if signal.is_scraped() {
            all.extend_from_slice(own.unwrap_or_default());
        } else {
            all.extend(read_signal(signal, evidence, history, &excuses));
        }
    }
    all
}

fn read_signal(
    signal: &'static Signal,
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    excuses: &Excuses<'_>,
) -> Vec<Reading> {
    let mut readings = Vec::new();
    for m in &evidence.members {
        let mut subjects = signal.subjects(evidence, m, m.metrics.as_deref());
        // After a restart, the metrics lack the methods that no client has called yet.
        if let Some(id) = m.id
            && signal.is_of_method()
        {
            subjects.extend(history.subjects(id, signal.name).into_iter().cloned());
            subjects.sort();
            subjects.dedup();
        }
        for subject in &subjects {
            let samples = SignalSamples::new(evidence, history, m, signal, subject);
            if let Some(mut reading) = measure(&samples)
                && !is_own_polling(&reading)
            {
                judge(&mut reading, &samples, excuses);
                readings.push(reading);
            }
        }
    }
    if signal.is_of_link() {
        compare_link_ends(&mut readings);
    }
    if signal.scope == Scope::Peer {
        blame_common_end(&mut readings, evidence);
    }
    compare_members(&mut readings, evidence.at);
    readings
}
