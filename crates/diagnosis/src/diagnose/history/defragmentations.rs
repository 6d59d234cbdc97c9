//! The defragmentations of all members, whichever tool has started them.
//!
//! Polls show when a member stalls, and its metrics say afterwards for how long. The log and the journal
//! know more about some of them, and reach further into the past.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::model::cluster::defragmentation::{Defragmentation, DefragmentationState, StallSource};
use crate::model::cluster::stall_forecast::StallForecast;
use crate::model::member::HUNG_AFTER;
use crate::model::metrics::totals::Scrape;
use crate::model::units::{shift_time, time_between};
use crate::model::{Bytes, ClusterEvidence, MemberId, MemberState, MemberView, Order};

/// For each member. A job that runs each minute fills this in an hour.
const MAX_COUNT: usize = 60;
/// The longest pause between two members in one run. OpenShift waits for 36 s.
pub const MAX_MEMBER_PAUSE: Duration = Duration::from_secs(60);
/// Two sources can differ by this much about the time of one defragmentation.
const TOLERANCE: Duration = Duration::from_secs(2);

/// What the polls and scrapes have shown, and what the journal has.
#[derive(Clone, Debug, Default)]
pub struct DefragmentationHistory {
    members: BTreeMap<MemberId, MemberDefragmentations>,
    /// The steps of etcdtop on this host. Another cluster with the same id shares the journal.
    pub journal: Vec<Defragmentation>,
    /// Those whose result the newest view has shown.
    just_measured: Vec<Defragmentation>,
}

#[derive(Clone, Debug, Default)]
struct MemberDefragmentations {
    /// The oldest is first.
    measured: Vec<Defragmentation>,
    /// A stall that etcd has not counted yet.
    open: Option<Defragmentation>,
    first_scrape: Option<Scrape>,
    last_scrape: Option<Scrape>,
    db_size: Option<Bytes>,
    /// The last scrape at which no defragmentation was running.
    idle_at: Option<Timestamp>,
    /// When a poll has last shown a smaller file.
    shrunk_at: Option<Timestamp>,
    /// The last time at which it belonged to an operation of etcdtop.
    planned_at: Option<Timestamp>,
}

impl DefragmentationHistory {
    pub(super) fn push(&mut self, evidence: &ClusterEvidence) {
        self.just_measured.clear();
        self.members.retain(|id, _| evidence.member(*id).is_some());
        for m in &evidence.members {
            let Some(id) = m.id else { continue };
            let member = self.members.entry(id).or_default();
            member.add_poll(id, m, evidence.at);
            if let Some(measured) = member.add_scrape(id, m) {
                if member.measured.len() == MAX_COUNT {
                    member.measured.remove(0);
                }
                member.measured.push(measured);
                self.just_measured.push(measured);
            }
        }
        add_journal(&mut self.just_measured, &self.journal);
    }

    /// Records that a defragmentation of this member at this time is a step of etcdtop.
    pub(crate) fn mark_planned(&mut self, id: MemberId, at: Timestamp) {
        let member = self.members.entry(id).or_default();
        member.planned_at = member.planned_at.max(Some(at));
        for known in member.measured.last_mut().into_iter().chain(&mut member.open) {
            known.is_planned |= known.from <= at && at <= known.to;
        }
    }

    pub(in crate::diagnose) fn just_measured(&self) -> &[Defragmentation] {
        &self.just_measured
    }

    /// Returns whether another tool has just stalled a member, and may go on with the next one.
    pub(crate) fn is_other_tool_active(&self, now: Timestamp) -> bool {
        let mut all = self.members.keys().flat_map(|id| self.watched(*id));
        all.any(|known| {
            !known.is_planned && known.is_noticeable() && time_between(known.to, now) <= MAX_MEMBER_PAUSE
        })
    }

    /// Returns those of a member that this run of etcdtop has watched.
    pub fn watched(&self, id: MemberId) -> impl Iterator<Item = &Defragmentation> {
        self.members.get(&id).into_iter().flat_map(|member| member.measured.iter().chain(&member.open))
    }

    /// Returns the defragmentations from all sources, each once, in the order of their ends.
    pub fn list(&self, evidence: &ClusterEvidence) -> Vec<Defragmentation> {
        let mut all = Vec::new();
        for m in &evidence.members {
            let Some(id) = m.id else { continue };
            let first_scrape = self.members.get(&id).and_then(|member| member.first_scrape.clone());
            if let Some(first) = first_scrape.or_else(|| scrape_of(m)) {
                all.extend(count_before(evidence, id, &first));
            }
            all.extend(self.watched(id));
            for logged in evidence.log_of(m).iter().flat_map(|log| &log.defragmentations) {
                let exact = Defragmentation {
                    before: logged.before,
                    after: logged.after,
                    client: logged.client,
                    ..Defragmentation::new(id, logged.started_at, logged.finished_at, StallSource::Log)
                };
                if !replace(&mut all, exact) {
                    all.push(exact);
                }
            }
        }
        add_journal(&mut all, &self.journal);
        all.order_by_key(|known| known.to);
        all
    }

    /// Returns the finished defragmentations of the current members. Some are listed twice.
    pub fn finished(&self, evidence: &ClusterEvidence) -> Vec<Defragmentation> {
        // After a restart of etcd, only the journal may know the last defragmentation.
        let mut all = [self.list(evidence), self.journal.clone()].concat();
        // A member may have been replaced because its disk was slow.
        all.retain(|old| old.state == DefragmentationState::Done && evidence.member(old.member).is_some());
        all
    }

    /// See [`StallForecast::new`].
    pub fn forecast(
        &self,
        evidence: &ClusterEvidence,
        m: &MemberView,
        slow_sync: Option<Duration>,
    ) -> StallForecast {
        StallForecast::new(m, &self.finished(evidence), slow_sync).with_gate_of(m, &evidence.members)
    }

    pub(super) fn forget_from(&mut self, at: Timestamp) {
        for member in self.members.values_mut() {
            member.measured.retain(|known| known.to < at);
            *member = MemberDefragmentations {
                measured: std::mem::take(&mut member.measured),
                first_scrape: member.first_scrape.take_if(|first| first.at < at),
                ..MemberDefragmentations::default()
            };
        }
    }

    pub(super) fn set_clock(&mut self, by: SignedDuration) {
        for member in self.members.values_mut() {
            let known = member.measured.iter_mut().chain(&mut member.open);
            let mut times: Vec<_> = known.flat_map(|known| [&mut known.from, &mut known.to]).collect();
            times.extend(member.first_scrape.iter_mut().chain(&mut member.last_scrape).map(|s| &mut s.at));
            times
                .extend(member.shrunk_at.iter_mut().chain(&mut member.planned_at).chain(&mut member.idle_at));
            for at in times {
                *at = shift_time(*at, by);
            }
        }
    }
}

impl MemberDefragmentations {
    fn add_poll(&mut self, id: MemberId, m: &MemberView, now: Timestamp) {
        if m.db_size().is_some() && m.db_size() < self.db_size {
            self.shrunk_at = m.status_at;
        }
        self.db_size = m.db_size();
        if m.state == MemberState::Defragmenting {
            return self.add_stall(id, m, now);
        }
        let Some(open) = &mut self.open else { return };
        if m.state.is_responding() {
            if open.is_running() {
                open.to = m.status_at.unwrap_or(now).max(open.to);
                open.stall = time_between(open.from, open.to);
                open.state = DefragmentationState::Done;
            }
            // The response that has waited for the end can still have the old size.
            if open.after.is_none() && (m.db_size() < open.before || m.status_requested_at >= Some(open.to)) {
                open.after = m.db_size();
            }
        } else if open.is_running() {
            open.state = DefragmentationState::Unfinished;
        }
    }

    fn add_stall(&mut self, id: MemberId, m: &MemberView, now: Timestamp) {
        let last_end = self.measured.last().map(|last| last.to);
        let is_inflight = m.metrics.as_ref().is_some_and(|sample| sample.defrag_inflight == Some(true));
        // The dashboard keeps this state until its own engine reports the end.
        if self.open.is_none() && !is_inflight && last_end >= Some(m.since) {
            return;
        }
        let from = match self.open {
            Some(open) if open.state != DefragmentationState::Done => open.from,
            _ => m.since.checked_sub(HUNG_AFTER).ok().max(m.status_at).max(last_end).unwrap_or(now),
        };
        self.open = Some(Defragmentation {
            state: DefragmentationState::Running,
            before: m.db_size().or_else(|| m.metrics.as_ref()?.db_size),
            is_planned: self.planned_at >= Some(from),
            ..Defragmentation::new(id, from, now, StallSource::Polls)
        });
    }

    /// Returns the defragmentation whose result a new scrape shows.
    fn add_scrape(&mut self, id: MemberId, m: &MemberView) -> Option<Defragmentation> {
        let scrape = scrape_of(m)?;
        self.first_scrape.get_or_insert_with(|| scrape.clone());
        let last = self.last_scrape.replace(scrape.clone())?;
        if last.sample.defrag_inflight == Some(false) {
            self.idle_at = Some(last.at);
        }
        let Some(mut counted) = count_between(id, &last, &scrape) else {
            let is_inflight = scrape.sample.defrag_inflight == Some(true);
            let mut open =
                self.open.take_if(|open| !is_inflight && m.metrics_requested_at > Some(open.to))?;
            // Views from Prometheus have the count, but no durations.
            if scrape.sample.defragmentations <= last.sample.defragmentations {
                open.state = DefragmentationState::Unfinished;
            }
            return Some(open);
        };
        counted.from = counted.from.max(self.idle_at.unwrap_or(counted.from));
        let open = self.open.take();
        let finished_at = match open {
            Some(open) if open.state == DefragmentationState::Done => Some(open.to),
            _ => self.shrunk_at,
        };
        if let Some(at) = finished_at.filter(|at| *at > last.at) {
            counted.to = counted.to.min(at);
        }
        counted.before = open.and_then(|open| open.before).or(counted.before);
        counted.after = open.and_then(|open| open.after).or(counted.after);
        counted.is_planned = self.planned_at >= Some(counted.from);
        Some(counted)
    }
}

fn scrape_of(m: &MemberView) -> Option<Scrape> {
    Some(Scrape { at: m.metrics_at?, sample: Arc::clone(m.metrics.as_ref()?) })
}

/// Returns what a member has counted from its start until `first`. Earlier runs of etcdtop divide that time.
fn count_before(evidence: &ClusterEvidence, id: MemberId, first: &Scrape) -> Vec<Defragmentation> {
    let stored = evidence.stored_totals.iter().flat_map(|totals| totals.of(id));
    let mut scrapes: Vec<_> = stored.filter(|scrape| scrape.at < first.at).collect();
    scrapes.push(first);
    let later = scrapes.windows(2).filter_map(|pair| count_between(id, pair[0], pair[1]));
    count_since_start(id, scrapes[0]).into_iter().chain(later).collect()
}

fn count_since_start(id: MemberId, scrape: &Scrape) -> Option<Defragmentation> {
    let sample = &scrape.sample;
    let count = u32::try_from(sample.defragmentations?).ok()?;
    let stall = Duration::from_millis(sample.defragmentation_millis?).checked_div(count)?;
    let from = sample.started_at.unwrap_or_default();
    Some(Defragmentation { count, stall, ..Defragmentation::new(id, from, scrape.at, StallSource::Metrics) })
}

fn count_between(id: MemberId, last: &Scrape, scrape: &Scrape) -> Option<Defragmentation> {
    let old = &last.sample;
    let new = &scrape.sample;
    if new.defragmentations == old.defragmentations {
        return None;
    }
    if !old.same_process(new) || new.defragmentations < old.defragmentations {
        return count_since_start(id, scrape);
    }
    let count = u32::try_from(new.defragmentations? - old.defragmentations?).ok()?;
    let millis = new.defragmentation_millis?.checked_sub(old.defragmentation_millis?)?;
    let stall = Duration::from_millis(millis) / count;
    let from = if old.defrag_inflight == Some(false) { last.at } else { last.at.checked_sub(stall).ok()? };
    let mut counted =
        Defragmentation { count, stall, ..Defragmentation::new(id, from, scrape.at, StallSource::Metrics) };
    // Over a longer time, the writes of clients hide the gain.
    if counted.is_dated() {
        counted.before = old.db_size;
        counted.after = new.db_size;
    }
    Some(counted)
}

fn add_journal(all: &mut Vec<Defragmentation>, journal: &[Defragmentation]) {
    for step in journal {
        replace(all, *step);
    }
}

/// Puts `exact` in the place of the same defragmentation from another source. Returns false if there is none.
fn replace(all: &mut Vec<Defragmentation>, exact: Defragmentation) -> bool {
    let candidates =
        all.iter_mut().filter(|known| known.member == exact.member && known.source != exact.source);
    let nearest = candidates.min_by_key(|known| (distance(known, exact.to), known.to));
    let Some(known) = nearest.filter(|known| distance(known, exact.to) <= TOLERANCE) else { return false };
    if known.count > 1 {
        let rest = known.stall.saturating_mul(known.count).saturating_sub(exact.stall);
        known.count -= 1;
        known.stall = rest / known.count;
        all.push(exact);
    } else {
        *known = Defragmentation {
            before: exact.before.or(known.before),
            after: exact.after.or(known.after),
            is_planned: exact.is_planned || known.is_planned,
            ..exact
        };
    }
    true
}

/// Returns zero if `at` is within the time of a defragmentation.
fn distance(known: &Defragmentation, at: Timestamp) -> Duration {
    time_between(at, known.from).max(time_between(known.to, at))
}
