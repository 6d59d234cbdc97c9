//! The log of a member as evidence: which lines still count, and how much.
//!
//! A line counts if it is from the last 15 min, unless one of these is true:
//! - The state now contradicts it, for example because its peer is back or was removed.
//! - A later event has solved it, such as a restart or a new leader.
//! - The timeline explains it, for example with a stop, a defragmentation or an operation.
//!
//! The lines of one cause get the severity of its row in `etcd-causes.toml` if they are frequent and lasting,
//! or show a stall of the disk. For a healthy member, that is at most a warning.
//! Fewer lines are a note or nothing.
//! Slow requests and late heartbeats need repeated delays of a second. Constant late heartbeats count too.
//! `JudgedLog::severity` has all cases.
//!
//! Example: a healthy member has logged one fsync of 4 s, 5 min ago. That is a stall, and so a warning. A
//! restart since then does not solve it, but the same line from a defragmentation does not count.

use std::cmp::Reverse;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::evidence::Evidence;
use super::finding::life::{Episode, Life};
use super::repair::advise_on_unknown_cluster;
use super::timeline::windows::Effect;
use crate::advice::causes::{CauseKind, Remedy};
use crate::advice::change::harmless;
use crate::advice::next_step::{Means, NextStep};
use crate::model::endpoint::parse_urls;
use crate::model::installation::Installation;
use crate::model::log::entry::LogEntry;
use crate::model::log::{Cause, LogError, LogEvent, LogReport, Tally, WarningGroup};
use crate::model::metrics::NOW;
use crate::model::units::time_between;
use crate::model::{
    MemberId, MemberKey, MemberState, MemberView, NamedMember, Sentence, Severity, TimeSpan, sentence,
};

const MAX_LOG_EVENT_AGE: Duration = Duration::from_mins(15);
/// etcd repeats its warnings about a peer every 5 s, and those about a request every 7 s.
const MAX_REPEAT_INTERVAL: Duration = Duration::from_secs(15);
/// Lines of a running member within less time are a hiccup.
const MIN_SPAN: Duration = Duration::from_secs(20);
const MIN_PERIODS: usize = 3;
const MIN_REPEATS: u64 = 3;
/// Late heartbeats in this many periods count, even if each delay is short.
const MIN_CONSTANT_PERIODS: usize = 30;
/// etcd's default election timeout. etcd already logs delays of 100 ms, which most clusters have.
const HARMFUL_DELAY: Duration = Duration::from_secs(1);
/// Within [`HARMFUL_SPAN`]. One large read in each minute is not enough.
const MIN_HARMFUL_PERIODS: usize = 4;
/// During one such delay of the disk, a leader loses its leadership, and short leases expire.
const STALL: Duration = Duration::from_secs(3);

const MAX_GROUPS: usize = 5;

const HARMFUL_SPAN: Duration = Duration::from_secs(120);

/// A log, and the member that has written it.
pub struct JudgedLog<'a> {
    pub input: &'a Evidence<'a>,
    /// `None` for a log that the user has named.
    pub member: Option<&'a MemberView>,
    pub name: String,
    pub report: &'a LogReport,
    /// Later lines are unknown.
    pub read_at: Timestamp,
}

impl<'a> JudgedLog<'a> {
    /// The inspection of a member that is not healthy needs no process, and is repeated more often.
    pub fn from_member(input: &'a Evidence<'a>, m: &'a MemberView) -> Option<Self> {
        if input.sources.is_lab {
            return None;
        }
        let inspected = input.view.inspected_log(m).map(|report| (report, input.view.at));
        let followed = input.view.known_log(m).map(|log| (&log.report, log.read_at));
        let (report, read_at) = inspected.or(followed)?;
        let name = match &input.view.local_etcd {
            Some(etcd) if inspected.is_some() && m.name.is_empty() => {
                input.view.label_of_name(etcd.name.raw())
            }
            _ => m.label(),
        };
        Some(Self { input, member: Some(m), name, report, read_at })
    }

    pub fn from_named_file(input: &'a Evidence<'a>) -> Option<Self> {
        if !input.view.members.is_empty() {
            return None;
        }
        let etcd = input.view.local_etcd.as_deref()?;
        let report = etcd.log.as_ref()?;
        Some(Self { input, member: None, name: etcd.name.to_string(), report, read_at: input.view.at })
    }

    pub fn all(input: &'a Evidence<'a>) -> impl Iterator<Item = Self> {
        let of_members = input.view.members.iter().filter_map(|m| Self::from_member(input, m));
        of_members.chain(Self::from_named_file(input))
    }

    pub fn is_healthy(&self) -> bool {
        self.member.is_some_and(|m| m.state.is_healthy())
    }

    pub fn installation(&self) -> Installation {
        let view = self.input.view;
        match self.member {
            Some(m) => view.installation_of(m),
            None => view.installation(),
        }
    }

    /// A log alone never leads to a repair that replaces data.
    pub fn advise(&self, cause: Cause) -> NextStep {
        let installation = self.installation();
        let failure = self.report.last_failure.as_ref().and_then(|error| error.known);
        if cause == Cause::QuotaFull
            && failure == Some(cause)
            && (!self.is_healthy() || self.input.view.has_no_space())
            && let Some(advice) = installation.no_space_exit_advice()
        {
            return advice.measured();
        }
        let example = self.report.warnings.iter().find(|group| group.cause == Some(cause));
        let error = LogError {
            known: Some(cause),
            quote: example.map_or_default(|group| group.quote.clone()),
        };
        let advice = match error.advice(&installation) {
            Some(advice) => advice,
            None if cause.row().remedy == Remedy::UnknownCluster => {
                advise_on_unknown_cluster(self.input.view, self.member)
            }
            None => {
                installation.diagnose_advice("each host").after(harmless!("keep the data of all members"))
            }
        };
        let has_tls = self.input.view.connection.etcdctl.iter().any(|flag| flag.name == "cacert");
        if is_rejected_client(cause) && self.is_healthy() && has_tls {
            let compare = harmless!("compare its flags with these, which work");
            return advice.then(compare.by(Means::Etcdctl("endpoint status".into())));
        }
        advice
    }

    pub fn headline(&self, cause: Cause) -> Sentence {
        let member = self.named_member();

        if is_lost_peer(cause) && !self.is_healthy() && self.report.has_leader == Some(false) {
            return sentence!("{} has no leader: {}", member, &cause.row().text);
        }
        cause.describe(&member)
    }

    /// Returns its member in the timeline.
    pub fn member_key(&self) -> MemberKey {
        self.member.map_or_else(|| MemberKey::Label(self.name.clone()), MemberKey::of)
    }

    pub fn named_member(&self) -> NamedMember {
        NamedMember::with_label(self.member, self.name.clone())
    }

    /// Returns one line for each of the first groups.
    pub fn describe(&self, groups: &[RecentGroup<'_>]) -> Vec<String> {
        let first = groups.iter().take(MAX_GROUPS);
        first.map(|recent| format!("{}: {}", recent.tally(), recent.group.example(self.input.view))).collect()
    }

    /// Returns the peers, or else the client or the key range of the worst example.
    pub fn subject(&self, groups: &[RecentGroup<'_>]) -> Option<String> {
        let view = self.input.view;
        let peers =
            groups.iter().filter(|recent| recent.is_about_peer()).filter_map(|recent| recent.group.peer);
        let peers = peers.sorted().dedup().collect_vec();
        match peers[..] {
            [] => {}
            [peer] => return Some(view.name_of(peer)),
            _ => return Some(format!("{} peers", peers.len())),
        }
        let worst = groups.iter().min_by_key(|recent| Reverse(recent.tally().worst))?;
        if worst.cause == Cause::SlowRequests
            && let Some(key) = &worst.group.key
        {
            return Some(key_range(&key.to_string()));
        }
        let client = worst.group.client?;
        let urls = self.member.map_or_default(|m| parse_urls(&m.client_urls));
        if !client.is_loopback() && urls.iter().any(|url| url.host().parse() == Ok(client)) {
            return Some(format!("{client}, its own address"));
        }
        Some(client.to_string())
    }

    /// Returns the groups with lines that count, the commonest first.
    /// Other rules explain a member that has exited.
    pub fn recent_groups(&self) -> Vec<RecentGroup<'a>> {
        let has_exited = self.report.exit_error.is_some() && !self.is_healthy();
        if has_exited || self.member.is_some_and(|m| m.state == MemberState::Refused) {
            return Vec::new();
        }
        let groups = self.report.warnings.iter().filter_map(|group| self.recent_part(group));
        groups.sorted_by_cached_key(|recent| Reverse(recent.tally().count)).collect()
    }

    /// Returns an error without a cause of its own that a named log repeats until its end.
    pub fn repeated_error(&self) -> Option<(&'a LogEntry, Tally)> {
        if self.member.is_some() || self.report.exit_error.is_some() {
            return None;
        }
        let ready_at = self.report.times_of(LogEvent::Ready).next_back();
        let entries = self.report.entries.iter().filter(|entry| Some(entry.last_at) > ready_at);
        for entry in entries.clone().rev().filter(|entry| matches!(entry.cause, None | Some(Cause::Noise))) {
            let repeats = entries.clone().filter(|other| other.pattern_hash == entry.pattern_hash);
            let tally: Tally = repeats.map(|other| other.tally()).sum();
            if tally.count >= MIN_REPEATS && tally.span() >= MIN_SPAN && !self.has_stopped(tally) {
                return Some((entry, tally));
            }
        }
        None
    }

    fn recent_part(&self, group: &'a WarningGroup) -> Option<RecentGroup<'a>> {
        let cause = match group.cause.unwrap_or(Cause::Internal) {
            Cause::ClusterIdMismatch if self.has_leader() => Cause::ForeignPeer,
            cause => cause,
        };
        let is_old = group.total.last_at.is_some_and(|at| !self.is_recent(at));
        if is_old || self.has_ended(cause, group) {
            return None;
        }
        let solved_at =
            self.report.events.iter().rfind(|(_, event)| solves(*event, cause, group)).map(|(at, _)| *at);
        let expected = self.expected_times(cause);
        let counts = |at| {
            self.is_recent(at)
                && solved_at < Some(at)
                && !expected.iter().any(|time| time.overlaps(TimeSpan::point(at)))
        };
        let mut periods =
            group.periods.iter().copied().filter(|period| period.last_at.is_none_or(counts)).collect_vec();
        if is_repeated(cause) && self.member.is_some() {
            // The lines before a pause are about a problem that has ended.
            periods = periods.chunk_by(follow_without_pause).next_back()?.to_vec();
        }
        if periods.is_empty() {
            return None;
        }
        Some(RecentGroup { group, cause, periods })
    }

    fn is_recent(&self, at: Timestamp) -> bool {
        time_between(at, self.input.view.at) <= MAX_LOG_EVENT_AGE
    }

    fn has_leader(&self) -> bool {
        match self.member {
            Some(m) => m.state.is_healthy(),
            None => self.report.has_leader == Some(true),
        }
    }

    /// Returns whether the state now contradicts the lines.
    fn has_ended(&self, cause: Cause, group: &WarningGroup) -> bool {
        let view = self.input.view;
        if cause == Cause::NoLeader && self.has_leader() {
            return true;
        }
        if cause == Cause::QuotaFull {
            return view.has_responses() && !view.has_no_space();
        }
        let is_peer_removed =
            view.member_count() > 0 && group.peer.is_some_and(|id| view.member(id).is_none());
        if is_lost_peer(cause) && is_peer_removed {
            return true;
        }
        if !is_repeated(cause) {
            return false;
        }
        let own_id = self.member.and_then(|m| m.id);
        self.has_stopped(group.total)
            || group.peer.is_some_and(|id| self.is_back(id))
            || own_id.is_some_and(|id| self.is_back(id))
    }

    /// Returns whether etcd no longer repeats the line.
    fn has_stopped(&self, lines: Tally) -> bool {
        // Users cut lines out of a log.
        let max_silence = if self.member.is_some() { MAX_REPEAT_INTERVAL } else { 4 * MAX_REPEAT_INTERVAL };
        lines.last_at.is_some_and(|at| time_between(at, self.read_at) > max_silence)
    }

    /// Returns whether a member has become healthy since the log was read.
    fn is_back(&self, id: MemberId) -> bool {
        self.input.view.member(id).is_some_and(|m| m.state.is_healthy() && m.since > self.read_at)
    }

    /// Returns the times in which the timeline explains lines of this cause.
    fn expected_times(&self, cause: Cause) -> Vec<TimeSpan> {
        let member = self.member_key();
        let timeline = self.input.timeline;
        let mut causes = timeline.causes(Effect::LogLine(&member)).collect_vec();
        // Requests wait while there is no leader, and etcd logs them some seconds later.
        if matches!(cause, Cause::SlowReads | Cause::SlowRequests | Cause::RequestsTimeOut)
            && self.is_healthy()
        {
            causes.extend(timeline.causes(Effect::FailedCalls(&member)));
        }
        causes.iter().map(|explanation| explanation.reach).collect()
    }

    /// A busy cluster logs short delays all day, and sometimes a long one.
    fn has_harmful_delays(&self, groups: &[RecentGroup<'_>]) -> bool {
        let harmful = periods_of(groups).filter(|period| period.worst >= Some(HARMFUL_DELAY)).collect_vec();
        let new = harmful
            .iter()
            .filter(|period| period.last_at.is_some_and(|at| time_between(at, self.read_at) <= HARMFUL_SPAN));
        if count_periods(new.copied()) >= MIN_HARMFUL_PERIODS {
            return true;
        }
        // In a log that the user has named, a quarter of the periods is enough.
        self.member.is_none() && 4 * harmful.len() >= periods_of(groups).count()
    }

    /// Returns `None` if the lines are not worth a finding.
    pub fn severity(&self, cause: Cause, groups: &[RecentGroup<'_>]) -> Option<Severity> {
        let lines = CauseLines::new(cause, groups);
        if is_delay(cause) && !self.has_harmful_delays(groups) {
            return self.severity_of_short_delays(&lines);
        }
        // A log that the user has named can be a short excerpt, so its lines need not last.
        if self.member.is_none() {
            return Some(if lines.are_frequent() || lines.show_stall() {
                cause.row().severity
            } else {
                Severity::Note
            });
        }
        match cause.row().kind {
            CauseKind::Advice => None,
            CauseKind::Passing if self.is_shown_by_polls(groups) => None,
            _ => self.severity_for_member(&lines),
        }
    }

    fn severity_of_short_delays(&self, lines: &CauseLines) -> Option<Severity> {
        if !lines.are_frequent() {
            return None;
        }
        if lines.cause == Cause::LateHeartbeats && lines.period_count >= MIN_CONSTANT_PERIODS {
            return Some(lines.cause.row().severity);
        }
        // Short delays of a member need no action. The Log screen has them.
        if self.member.is_some() {
            return None;
        }
        Some(Severity::Note)
    }

    fn severity_for_member(&self, lines: &CauseLines) -> Option<Severity> {
        let row = lines.cause.row();
        if lines.show_stall() || lines.show_lasting_problem() {
            return Some(if self.is_healthy() { row.severity.min(Severity::Warning) } else { row.severity });
        }
        if row.kind == CauseKind::Passing {
            return None;
        }
        let has_harmful_delay = lines.tally.worst >= Some(HARMFUL_DELAY);
        if lines.are_frequent() || has_harmful_delay || is_rejected_client(lines.cause) {
            return Some(Severity::Note);
        }
        None
    }

    /// Returns whether this member is not healthy, or each line is about a peer with a problem.
    fn is_shown_by_polls(&self, groups: &[RecentGroup<'_>]) -> bool {
        let mut peers = groups.iter().map(|recent| self.input.view.member(recent.group.peer?));
        !self.is_healthy() || peers.all(|peer| peer.is_some_and(|m| m.state.has_problem()))
    }

    /// Returns the episodes of a cause, and removes the lines of earlier problems from `groups`.
    /// A log that the user has named has no present, and so no episodes.
    pub fn split_episodes(&self, cause: Cause, groups: &mut Vec<RecentGroup<'_>>) -> Life {
        if self.member.is_none() {
            return Life::default();
        }
        // Short delays go on when the harmful ones have ended.
        let needs_harm = is_delay(cause) && self.has_harmful_delays(groups);
        let periods = periods_of(groups).filter(|period| !needs_harm || period.worst >= Some(HARMFUL_DELAY));
        let times =
            periods.filter_map(|period| Some(Episode { from: period.first_at?, to: period.last_at? }));
        // etcd repeats some warnings every 30 s.
        let mut life = Life::from_times(times, NOW + Duration::from_secs(1));
        let Some(extent) = life.extent() else { return life };
        groups.retain_mut(|recent| {
            recent.periods.retain(|period| period.last_at >= Some(extent.from));
            !recent.periods.is_empty()
        });
        // Silence does not disprove a corruption.
        if time_between(extent.to, self.read_at) > NOW && cause != Cause::Corruption {
            life.mark_absent(self.input.view.at);
        }
        life
    }
}

/// Returns the start of a key, such as `/registry/pods/`.
fn key_range(key: &str) -> String {
    key.split_inclusive('/').take(3).flat_map(str::chars).take(24).collect()
}

fn solves(event: LogEvent, cause: Cause, group: &WarningGroup) -> bool {
    match event {
        // A restart makes no disk faster, and can be the effect of a slow one.
        LogEvent::Started | LogEvent::Ready if matches!(cause, Cause::SlowDisk | Cause::LateHeartbeats) => {
            false
        }
        LogEvent::Started => true,
        LogEvent::Ready => cause.row().kind != CauseKind::Advice,
        LogEvent::LeaderFound(..) => cause == Cause::NoLeader,
        LogEvent::AlarmDisarmed => matches!(cause, Cause::QuotaFull | Cause::Corruption),
        LogEvent::PeerSettled(peer) => is_repeated(cause) && group.peer == Some(peer),
        _ => false,
    }
}

/// The sum of all lines that count for one cause.
struct CauseLines {
    cause: Cause,
    tally: Tally,
    period_count: usize,
}

impl CauseLines {
    fn new(cause: Cause, groups: &[RecentGroup<'_>]) -> Self {
        let tally = groups.iter().map(RecentGroup::tally).sum();
        Self { cause, tally, period_count: count_periods(periods_of(groups)) }
    }

    fn are_frequent(&self) -> bool {
        self.tally.count >= u64::from(self.cause.row().min_lines)
    }

    fn show_stall(&self) -> bool {
        self.cause == Cause::SlowDisk && self.tally.worst >= Some(STALL)
    }

    fn show_lasting_problem(&self) -> bool {
        if !self.are_frequent() {
            return false;
        }
        let is_one_line_enough = self.cause.row().min_lines <= 1 && !is_repeated(self.cause);
        is_one_line_enough || (self.tally.span() >= MIN_SPAN && self.period_count >= MIN_PERIODS)
    }
}

/// The periods of a group that count.
pub struct RecentGroup<'a> {
    pub group: &'a WarningGroup,
    /// `Internal` for an unknown message too.
    pub cause: Cause,
    periods: Vec<Tally>,
}

impl RecentGroup<'_> {
    pub fn tally(&self) -> Tally {
        self.periods.iter().copied().sum()
    }

    /// A late heartbeat names its receiver, which is not to blame.
    pub fn is_about_peer(&self) -> bool {
        self.cause != Cause::LateHeartbeats
    }
}

const fn is_delay(cause: Cause) -> bool {
    matches!(cause, Cause::SlowRequests | Cause::LateHeartbeats)
}

pub const fn is_lost_peer(cause: Cause) -> bool {
    matches!(cause, Cause::PeerRefuses | Cause::PeerUnreachable | Cause::PeerLost)
}

/// Returns whether a client needs another URL, CA or certificate.
pub const fn is_rejected_client(cause: Cause) -> bool {
    matches!(
        cause,
        Cause::ClientScheme
            | Cause::ClientDistrusts
            | Cause::ClientWithoutCertificate
            | Cause::ClientOfOtherCa
            | Cause::ClientCertificate
            | Cause::ClientKeyUsage
    )
}

/// Returns whether etcd repeats the line for as long as the problem lasts.
fn is_repeated(cause: Cause) -> bool {
    matches!(cause.row().kind, CauseKind::Passing | CauseKind::Join)
}

fn follow_without_pause(a: &Tally, b: &Tally) -> bool {
    (*a + *b).span() <= a.span() + b.span() + MAX_REPEAT_INTERVAL
}

fn periods_of<'a>(groups: &'a [RecentGroup<'_>]) -> impl Iterator<Item = &'a Tally> {
    groups.iter().flat_map(|recent| &recent.periods)
}

/// Periods of several groups at the same time count once.
fn count_periods<'a>(periods: impl Iterator<Item = &'a Tally>) -> usize {
    let starts = periods.filter_map(|period| period.first_at);
    starts.map(|at| at.as_second().unsigned_abs() / WarningGroup::PERIOD.as_secs()).unique().count()
}
