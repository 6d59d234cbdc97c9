//! Makes the timeline from all sources, the most exact one first: logs, polls, start times, counters.

use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};

use super::entries::Timeline;
use super::entry::{Entry, EntryKind, Source, Start, Work};
use super::from_log;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::history::series::{Period, within};
use crate::diagnose::signals::{Subject, names};
use crate::model::cluster::defragmentation::{Defragmentation, StallSource};
use crate::model::log::LogReport;
use crate::model::metrics::{RECENT, SAME_START};
use crate::model::units::{shift_time, time_between};
use crate::model::{ClusterEvidence, MemberId, MemberKey, MemberView, TimeSpan};

const DEFRAGMENTATION: EntryKind = EntryKind::Operation(Work::Defragmentation);

impl Timeline {
    pub fn new(evidence: &ClusterEvidence, history: &ClusterHistory) -> Self {
        let mut timeline = Self::default();
        // The history has joined the sources of each defragmentation, because it also keeps their sizes.
        timeline.insert(history.defragmentations.list(evidence).iter().map(from_defragmentation));
        for (member, log) in logs(evidence) {
            for read in
                [from_log::runs, from_log::leaders, from_log::defragmentations, from_log::lost_connections]
            {
                timeline.add(read(log, &member));
            }
        }
        timeline.add(history.watched.timeline.0.clone());
        for m in &evidence.members {
            if let Some(id) = m.id {
                timeline.add_metrics(evidence, history, id);
            }
            let booted_at = if evidence.is_local(m) { evidence.host_totals.booted_at } else { None };
            timeline.mark_starts(&MemberKey::of(m), booted_at);
        }
        timeline
    }

    fn add_metrics(&mut self, evidence: &ClusterEvidence, history: &ClusterHistory, id: MemberId) {
        let member = || Some(MemberKey::Id(id));
        // The clock of a member can be ahead.
        let starts = history.starts(id).iter().filter(|at| time_between(evidence.at, **at) <= SAME_START);
        // Linux has its boot time in whole seconds, so a start time can be a second early.
        let time =
            |at| TimeSpan::new(at, shift_time(at, SignedDuration::from_secs(1)).min(evidence.at).max(at));
        let start = EntryKind::Start(Start::default());
        let mut new =
            self.confirm(starts.map(|at| Entry::new(start, member(), time(*at), Source::Process)).collect());
        if let Some(m) = evidence.member(id) {
            new.retain(|entry| !self.has_logged_run(evidence, m, entry.time.earliest));
        }
        self.insert(new);

        let counted =
            |kind, name| history.periods(id, name).iter().filter_map(move |p| from_counter(kind, id, p));
        let running = times_above_zero(history.periods(id, names::DEFRAGMENTING)).into_iter();
        self.add(running.map(|time| Entry::new(DEFRAGMENTATION, member(), time, Source::Counter)).collect());
        // Prometheus has no durations, so the history has not listed these.
        self.add(counted(DEFRAGMENTATION, names::DEFRAGMENTATIONS).collect());
        self.add(counted(EntryKind::Operation(Work::LeaderMove), names::LEADER_MOVES).collect());
        for subject in history.subjects(id, names::LOST_CONNECTIONS) {
            let Subject::Peer(peer) = subject else { continue };
            let periods = dated(history.periods_of(id, names::LOST_CONNECTIONS, subject), evidence);
            self.add(periods.filter_map(|p| from_counter(EntryKind::LostConnection(*peer), id, p)).collect());
        }
        self.add_counted_elections(evidence, history, id);
    }

    /// Returns whether the log has the process whose metrics have this start time, although at another time.
    /// A jump of the clock moves that time, and k3s runs for long before it starts its etcd.
    fn has_logged_run(&self, evidence: &ClusterEvidence, m: &MemberView, started_at: Timestamp) -> bool {
        let Some(log) = evidence.known_log(m) else { return false };
        let is_scraped_process =
            m.metrics.as_ref().is_some_and(|sample| sample.started_at == Some(started_at));
        let runs = self.runs(&MemberKey::of(m));
        runs.iter().filter(|run| run.entry.is_from(Source::Log)).any(|run| {
            let logged_at = run.entry.time.latest;
            if started_at < logged_at {
                return is_scraped_process && Some(logged_at) <= m.metrics_at;
            }
            match run.stop {
                Some((stopped_at, _)) => started_at < stopped_at,
                // A new process needs a moment for its first line.
                None => time_between(started_at, log.read_at) > SAME_START,
            }
        })
    }

    /// A member also counts the old leader when it reconnects. So while polls show the term, the counter can only
    /// add to an election that they have seen.
    fn add_counted_elections(&mut self, evidence: &ClusterEvidence, history: &ClusterHistory, id: MemberId) {
        let kind = EntryKind::Election { term: None, is_transfer: false };
        let periods = dated(history.periods(id, names::LEADER_CHANGES), evidence);
        let counted = periods.filter_map(|p| Some(Entry { member: None, ..from_counter(kind, id, p)? }));
        let mut new = self.confirm(counted.collect_vec());
        new.retain(|entry| {
            let is_watched =
                !evidence.is_from_prometheus && history.started_at() <= Some(entry.time.earliest);
            !is_watched || self.0.iter().any(|known| known.may_be(entry))
        });
        self.insert(new);
    }
}

/// A log that the user has named belongs to no row.
fn logs(evidence: &ClusterEvidence) -> Vec<(MemberKey, &LogReport)> {
    if evidence.members.is_empty()
        && let Some(etcd) = &evidence.local_etcd
    {
        return etcd.log.iter().map(|log| (MemberKey::Label(etcd.name.to_string()), log)).collect();
    }
    evidence.members.iter().filter_map(|m| Some((MemberKey::of(m), evidence.log_of(m)?))).collect()
}

fn dated<'a>(periods: &'a [Period], evidence: &ClusterEvidence) -> impl Iterator<Item = &'a Period> {
    within(periods, RECENT, evidence.at).iter().filter(|period| period.is_dated)
}

/// Each time starts just before its first sample. The scrape before that can be minutes old.
fn times_above_zero(gauge: &[Period]) -> Vec<TimeSpan> {
    let runs = gauge.chunk_by(|a, b| (a.max > 0.0) == (b.max > 0.0)).filter(|same| same[0].max > 0.0);
    runs.map(|same| {
        TimeSpan::new(shift_time(same[0].from, SignedDuration::from_secs(-1)), same[same.len() - 1].to)
    })
    .collect()
}

fn from_counter(kind: EntryKind, id: MemberId, period: &Period) -> Option<Entry> {
    if period.sum < 1.0 {
        return None;
    }
    let entry = Entry::new(kind, Some(MemberKey::Id(id)), period.time(), Source::Counter);
    Some(Entry { count: period.count(), ..entry })
}

fn from_defragmentation(known: &Defragmentation) -> Entry {
    let source = match known.source {
        StallSource::Polls => Source::Poll,
        StallSource::Metrics => Source::Counter,
        StallSource::Log => Source::Log,
        StallSource::Journal => Source::Journal,
    };
    let time = TimeSpan::new(known.from, known.to);
    Entry {
        duration: Some(known.stall.saturating_mul(known.count)),
        count: known.count.into(),
        ..Entry::new(DEFRAGMENTATION, Some(MemberKey::Id(known.member)), time, source)
    }
}
