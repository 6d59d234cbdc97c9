//! Turns the scrapes of all members into the cluster views that polls would have given.

use std::collections::BTreeSet;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::member_rows::{
    Absence, AlarmSigns, TargetSample, add_peers, cluster_view, is_running, leader_count, row_from_sample,
    row_without_metrics,
};
use super::targets::{MemberScrapes, TargetScrape};
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberState, MemberView, Role};

#[derive(Clone, Copy)]
struct GoodScrape<'a> {
    at: Timestamp,
    sample: &'a TargetSample,
}

/// Position in the scrapes of one member.
struct MemberCursor<'a> {
    member: &'a MemberScrapes,
    /// A member without `etcd_server_id` gets its number, because the history needs an id.
    row_id: MemberId,
    next: usize,
    /// The last three successful scrapes.
    newest: Option<GoodScrape<'a>>,
    second_newest: Option<GoodScrape<'a>>,
    third_newest: Option<GoodScrape<'a>>,
    /// All its scrapes have failed from this time on.
    failed_since: Option<Timestamp>,
    /// Its newest scrape is in no view yet.
    is_pending: bool,
}

impl<'a> MemberCursor<'a> {
    fn new(number: u64, member: &'a MemberScrapes) -> Self {
        let row_id = member.id.unwrap_or(MemberId(number));
        Self {
            member,
            row_id,
            next: 0,
            newest: None,
            second_newest: None,
            third_newest: None,
            failed_since: None,
            is_pending: false,
        }
    }

    fn upcoming(&self) -> Option<&'a TargetScrape> {
        self.member.scrapes.get(self.next)
    }

    fn advance(&mut self, at: Timestamp) {
        let Some(scrape) = self.upcoming().filter(|scrape| scrape.at == at) else { return };
        self.next += 1;
        self.is_pending = true;
        if let Some(sample) = scrape.sample.as_deref() {
            self.failed_since = None;
            self.third_newest = self.second_newest;
            self.second_newest = self.newest;
            self.newest = Some(GoodScrape { at, sample });
        } else if self.failed_since.is_none() {
            self.failed_since = Some(at);
        }
    }

    fn current(&self, at: Timestamp) -> Option<&'a TargetScrape> {
        let scrape = self.member.scrapes.get(self.next.checked_sub(1)?)?;
        if time_between(scrape.at, at) <= scrape.max_age { Some(scrape) } else { None }
    }

    fn sample(&self, at: Timestamp) -> Option<&'a TargetSample> {
        self.current(at)?.sample.as_deref()
    }

    fn is_about_to_appear(&self, at: Timestamp) -> bool {
        self.current(at).is_none()
            && self.upcoming().is_some_and(|next| time_between(at, next.at) < next.interval)
    }

    /// Returns whether a counter has grown within the last interval.
    fn has_grown(&self, counter: impl Fn(&TargetSample) -> Option<u64>) -> Option<bool> {
        self.has_grown_since(self.second_newest?.sample, counter)
    }

    fn has_grown_in_two_intervals(&self, counter: impl Fn(&TargetSample) -> Option<u64>) -> Option<bool> {
        self.has_grown_since(self.third_newest.or(self.second_newest)?.sample, counter)
    }

    fn has_grown_since(
        &self,
        before: &TargetSample,
        counter: impl Fn(&TargetSample) -> Option<u64>,
    ) -> Option<bool> {
        let now = self.newest?.sample;
        // etcd exports some counters only from their first increase on.
        let start = if now.metrics.same_process(&before.metrics) { counter(before).unwrap_or(0) } else { 0 };
        Some(counter(now)? > start)
    }
}

/// What the members with current metrics say about the others.
struct PeerReports<'a> {
    at: Timestamp,
    reporters: Vec<(&'a MemberCursor<'a>, &'a TargetSample)>,
}

impl PeerReports<'_> {
    fn ids(&self) -> BTreeSet<MemberId> {
        let mut ids = BTreeSet::new();
        for (_, sample) in &self.reporters {
            ids.extend(sample.metrics.active_peers.iter().chain(&sample.known_peers).map(|(id, _)| *id));
            ids.extend(sample.metrics.send_failures.iter().map(|(id, _)| *id));
        }
        ids
    }

    fn is_connected(&self, id: MemberId) -> bool {
        self.reporters.iter().any(|(_, s)| s.is_connected_to(id))
    }

    /// Only scrapes from `since` on count.
    fn is_running(&self, id: MemberId, since: Option<Timestamp>) -> bool {
        let mut is_sending = false;
        let mut is_connected = false;
        for (cursor, sample) in &self.reporters {
            let interval_start = cursor.second_newest.map(|scrape| scrape.at);
            if interval_start < since {
                continue;
            }
            is_connected |= sample.is_connected_to(id);
            if interval_start.is_some() {
                is_sending |= cursor.has_grown(|s| count_of(&s.received_bytes, id)) == Some(true);
            } else {
                // The first scrape of a range has only the sum since the start of the process.
                is_sending |= sample.is_connected_to(id);
            }
        }
        is_running(is_sending, is_connected, self.reporters.iter().map(|(_, s)| *s))
    }

    /// Returns whether the id is in the member list. The result is `None` before etcd 3.6.
    fn is_listed(&self, id: MemberId) -> Option<bool> {
        let lists = self.reporters.iter().map(|(_, s)| &s.known_peers).filter(|list| !list.is_empty());
        lists.map(|list| list.contains(&(id, true))).max()
    }

    /// The leader and candidates still send to a member that is down, but not to a removed one.
    fn is_member(&self, id: MemberId) -> bool {
        let has_failures = self.reporters.iter().any(|(cursor, _)| {
            cursor.has_grown_in_two_intervals(|s| count_of(&s.metrics.send_failures, id)) == Some(true)
        });
        self.is_listed(id).unwrap_or_else(|| self.is_connected(id) || has_failures)
    }

    fn alarm_signs(&self) -> AlarmSigns {
        let newest = self.reporters.iter().max_by_key(|(cursor, _)| cursor.newest.map(|scrape| scrape.at));
        AlarmSigns {
            has_no_new_puts: newest.and_then(|(cursor, _)| cursor.has_grown(|s| s.puts)) == Some(false),
            quota_share: self.reporters.iter().map(|(_, s)| s.quota_share()).fold(0.0, f64::max),
            has_exhausted_calls: self.has_grown(|s| Some(s.exhausted_calls)) == Some(true),
            has_data_loss_calls: self.has_grown(|s| Some(s.data_loss_calls)) == Some(true),
            has_no_puts: self.has_grown(|s| s.puts) == Some(false),
        }
    }

    /// Returns whether the counter of any member has grown, or `None` if that is unknown for all of them.
    fn has_grown(&self, counter: fn(&TargetSample) -> Option<u64>) -> Option<bool> {
        self.reporters.iter().filter_map(|(cursor, _)| cursor.has_grown(counter)).max()
    }
}

/// Calls `each` with the views between two times, and with the time for which each is valid.
/// There is a view for each scrape interval and for each change.
/// A time without samples begins with a view that [is a gap](ClusterView::is_gap).
///
/// Returns whether most views had several leaders. Then the members belong to several clusters.
pub(super) fn for_each_view(
    members: &[MemberScrapes],
    from: Timestamp,
    to: Timestamp,
    mut each: impl FnMut(&ClusterEvidence, Duration),
) -> bool {
    let mut cursors: Vec<MemberCursor<'_>> =
        (1..).zip(members).map(|(number, member)| MemberCursor::new(number, member)).collect();
    let first_max_age = cursors.iter().filter_map(|c| Some(c.upcoming()?.max_age)).min().unwrap_or_default();
    let mut last = gap_view(from, &ClusterEvidence::default());
    if next_time(&cursors).is_none_or(|first| time_between(from, first) > first_max_age) {
        each(&last, Duration::ZERO);
    }
    let mut views = 0;
    let mut views_with_several_leaders = 0;
    while let Some(at) = next_time(&cursors) {
        for cursor in &mut cursors {
            cursor.advance(at);
        }
        // After a gap, the members appear one after the other.
        if last.is_gap() && cursors.iter().any(|cursor| cursor.is_about_to_appear(at)) {
            continue;
        }
        let (view, has_several_leaders) = view_at(&cursors, at, &last);
        let next = next_time(&cursors);
        let current = cursors.iter().filter_map(|cursor| cursor.current(at));
        let valid_until = current
            .clone()
            .filter_map(|scrape| scrape.at.checked_add(scrape.max_age).ok())
            .max()
            .unwrap_or(at);
        let has_gap = next.unwrap_or(to) > valid_until;
        // The next scrape would replace one that no view has shown yet.
        let is_replaced =
            cursors.iter().any(|c| c.is_pending && c.upcoming().map(|scrape| scrape.at) == next);
        if has_gap || next.is_none() || is_replaced || is_change(&last, &view) {
            each(&view, current.map(|scrape| scrape.max_age).max().unwrap_or_default());
            for cursor in &mut cursors {
                cursor.is_pending = false;
            }
            views += 1;
            views_with_several_leaders += usize::from(has_several_leaders);
            last = view;
        }
        if has_gap {
            last = gap_view(valid_until, &last);
            each(&last, Duration::ZERO);
        }
    }
    views_with_several_leaders > 2 && views_with_several_leaders * 2 > views
}

fn next_time(cursors: &[MemberCursor<'_>]) -> Option<Timestamp> {
    cursors.iter().filter_map(|c| Some(c.upcoming()?.at)).min()
}

fn is_change(before: &ClusterView, after: &ClusterView) -> bool {
    before.alarms != after.alarms || before.members.iter().map(state).ne(after.members.iter().map(state))
}

fn state(m: &MemberView) -> (Option<MemberId>, MemberState, Role) {
    (m.id, m.state, m.role)
}

fn count_of(counters: &[(MemberId, u64)], peer: MemberId) -> Option<u64> {
    counters.iter().find(|(id, _)| *id == peer).map(|(_, count)| *count)
}

/// The members keep their rows, so that the screens keep their history and selection.
fn gap_view(at: Timestamp, last: &ClusterView) -> ClusterEvidence {
    let rows =
        last.members.iter().map(|m| MemberView { id: m.id, name: m.name.clone(), ..MemberView::unknown(at) });
    cluster_view(at, rows.collect(), Vec::new())
}

/// Also returns whether several members say that they lead.
fn view_at(cursors: &[MemberCursor<'_>], at: Timestamp, last: &ClusterView) -> (ClusterEvidence, bool) {
    let reports =
        PeerReports { at, reporters: cursors.iter().filter_map(|c| Some((c, c.sample(at)?))).collect() };
    let (row_ids, mut rows): (Vec<_>, Vec<_>) =
        cursors.iter().filter_map(|cursor| Some((cursor.row_id, row(cursor, &reports, last)?))).unzip();
    let mut unknown = reports.ids();
    unknown.retain(|id| cursors.iter().all(|c| c.member.id != Some(*id)) && reports.is_member(*id));
    let (running, down): (Vec<_>, Vec<_>) = unknown.into_iter().partition(|id| reports.is_running(*id, None));
    add_peers(&mut rows, &running, &down, at);
    for (row, id) in rows.iter_mut().zip(row_ids) {
        row.id = Some(id);
    }
    if reports.reporters.is_empty() {
        // No member can report the others, and no member was removed without a quorum.
        let missing = last.members.iter().filter(|m| m.listed && rows.iter().all(|row| row.id != m.id));
        let missing = missing.map(|m| row_without_metrics(m.id, m.name.raw(), at, Absence::NotScraped));
        rows.extend(missing.collect_vec());
    }
    for row in &mut rows {
        let before = row.id.and_then(|id| last.member(id)).filter(|before| before.state == row.state);
        row.since = before.map_or(at, |before| before.since);
    }
    let alarms = if reports.reporters.is_empty() {
        last.alarms.clone()
    } else {
        reports.alarm_signs().alarms(&last.alarms)
    };
    let has_several_leaders = leader_count(&rows) > 1;
    (cluster_view(at, rows, alarms), has_several_leaders)
}

/// Returns `None` if the member is not in the cluster at this time.
fn row(cursor: &MemberCursor<'_>, reports: &PeerReports<'_>, last: &ClusterView) -> Option<MemberView> {
    let at = reports.at;
    let MemberScrapes { id, name, .. } = cursor.member;
    let last_good = cursor.newest.map(|scrape| row_from_sample(*id, name, scrape.at, scrape.sample));
    if cursor.sample(at).is_some() {
        return last_good;
    }
    let is_target = cursor.current(at).is_some();
    let is_member = match *id {
        // A scrape configuration can still have a member that was removed.
        Some(id) if is_target => reports.is_listed(id) != Some(false),
        Some(id) if reports.reporters.is_empty() => last.member(id).is_some_and(|m| m.listed),
        Some(id) => reports.is_member(id),
        None => is_target,
    };
    if !is_member {
        return None;
    }
    // The peers can hear from a member a moment before its next scrape succeeds.
    let is_returning = cursor
        .upcoming()
        .is_some_and(|next| next.sample.is_some() && time_between(at, next.at) <= next.interval)
        && last.member(cursor.row_id).is_some_and(|m| m.state == MemberState::Unreachable);
    let since = if cursor.newest.is_some() { cursor.failed_since } else { None };
    let absence = if !is_returning && id.is_some_and(|id| reports.is_running(id, since)) {
        Absence::StillRunning
    } else if is_target {
        Absence::ScrapeFails
    } else {
        Absence::NotScraped
    };
    let row = row_without_metrics(*id, name, at, absence);
    // As on the live dashboard, its last values stay.
    let MemberView { learner, status, status_at, metrics, metrics_at, .. } = last_good.unwrap_or_default();
    Some(MemberView { learner, status, status_at, metrics, metrics_at, ..row })
}
