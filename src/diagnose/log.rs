//! The log of a member as evidence: which lines still count, and how much.

use std::cmp::Reverse;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::evidence::Evidence;
use super::finding::life::{Episode, Life};
use super::readings::SETTLE_TIME;
use super::repair::advise_on_unknown_cluster;
use crate::advice::causes::{CauseKind, Remedy};
use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::history::maintenance::CATCH_UP_TIME;
use crate::model::installation::Installation;
use crate::model::log::{Cause, LogEvent, LogReport, Tally, WarningGroup};
use crate::model::metrics::NOW;
use crate::model::units::time_between;
use crate::model::{MemberId, MemberState, MemberView, NamedMember, Sentence, Severity, sentence};

const MAX_LOG_EVENT_AGE: Duration = Duration::from_secs(15 * 60);
/// etcd repeats its warnings about a peer every 5 s, and those about a request every 7 s.
const MAX_REPEAT_INTERVAL: Duration = Duration::from_secs(15);
/// Lines of a running member within less time are a hiccup.
const MIN_SPAN: Duration = Duration::from_secs(20);
const MIN_PERIODS: usize = 3;
/// etcd's default election timeout. etcd already logs delays of 100 ms, which most clusters have.
const HARMFUL_DELAY: Duration = Duration::from_secs(1);
/// Within [`HARMFUL_SPAN`]. One large read in each minute is not enough.
const MIN_HARMFUL_PERIODS: usize = 4;
const MAX_STOP_TIME: Duration = Duration::from_secs(60);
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
        self.member.map_or_else(|| view.installation(), |m| view.installation_of(m))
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
            return advice;
        }
        let advice = match cause.advice(&installation) {
            Some(advice) => advice,
            None if cause.row().remedy == Remedy::UnknownCluster => {
                advise_on_unknown_cluster(self.input.view, self.member)
            }
            None => installation.diagnose_advice("each host").after("keep the data of all members"),
        };
        let has_tls = self.input.view.connection.etcdctl.iter().any(|flag| flag.name == "cacert");
        if is_rejected_client(cause) && self.is_healthy() && has_tls {
            return advice.then(NextStep::new(
                "compare its flags with these, which work",
                Means::Etcdctl("endpoint status".into()),
            ));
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
            return Some(
                key.to_string().split_inclusive('/').take(3).flat_map(str::chars).take(24).collect(),
            );
        }
        worst.group.client.map(|client| client.to_string())
    }

    /// Returns the groups with lines that count, the commonest first.
    /// Other rules explain a member that has exited.
    pub fn recent_groups(&self) -> Vec<RecentGroup<'a>> {
        if self.report.exit_error.is_some() && !self.is_healthy()
            || self.member.is_some_and(|m| m.state == MemberState::Refused)
        {
            return Vec::new();
        }
        let groups = self.report.warnings.iter().filter_map(|group| self.recent_part(group));
        groups.sorted_by_cached_key(|recent| Reverse(recent.tally().count)).collect()
    }

    fn recent_part(&self, group: &'a WarningGroup) -> Option<RecentGroup<'a>> {
        let cause = match group.cause.unwrap_or(Cause::Internal) {
            Cause::ClusterIdMismatch if self.has_leader() => Cause::ForeignPeer,
            cause => cause,
        };
        if !group.total.last_at.is_none_or(|at| self.is_recent(at)) || self.has_ended(cause, group) {
            return None;
        }
        let solved_at = self.solved_at(cause, group);
        let mut periods = group
            .periods
            .iter()
            .filter(|period| {
                period
                    .last_at
                    .is_none_or(|at| self.is_recent(at) && Some(at) > solved_at && !self.is_expected_at(at))
            })
            .copied()
            .collect_vec();
        if is_repeated(cause) && self.member.is_some() {
            periods = periods
                .chunk_by(|a, b| (*a + *b).span() <= a.span() + b.span() + MAX_REPEAT_INTERVAL)
                .next_back()?
                .to_vec();
        }
        (!periods.is_empty()).then_some(RecentGroup { group, cause, periods })
    }

    fn is_recent(&self, at: Timestamp) -> bool {
        time_between(at, self.input.view.at) <= MAX_LOG_EVENT_AGE
    }

    fn has_leader(&self) -> bool {
        self.member.map_or(self.report.has_leader == Some(true), |m| m.state.is_healthy())
    }

    /// Returns whether the state now contradicts the lines.
    fn has_ended(&self, cause: Cause, group: &WarningGroup) -> bool {
        let view = self.input.view;
        // Users cut lines out of a log.
        let max_silence = if self.member.is_some() { MAX_REPEAT_INTERVAL } else { 4 * MAX_REPEAT_INTERVAL };
        let is_silent = group.total.last_at.is_some_and(|at| time_between(at, self.read_at) > max_silence);
        match cause {
            Cause::NoLeader if self.has_leader() => true,
            Cause::QuotaFull => view.has_responses() && !view.has_no_space(),
            _ if is_lost_peer(cause)
                && view.member_count() > 0
                && group.peer.is_some_and(|id| view.member(id).is_none()) =>
            {
                true
            }
            _ => {
                is_repeated(cause)
                    && (is_silent
                        || group
                            .peer
                            .into_iter()
                            .chain(self.member.and_then(|m| m.id))
                            .any(|id| self.is_back(id)))
            }
        }
    }

    fn is_back(&self, id: MemberId) -> bool {
        self.input.view.member(id).is_some_and(|m| m.state.is_healthy() && m.since > self.read_at)
    }

    /// Returns the time of the last event that makes earlier lines void.
    fn solved_at(&self, cause: Cause, group: &WarningGroup) -> Option<Timestamp> {
        // Requests wait while there is no leader, and etcd logs them some seconds later.
        if matches!(cause, Cause::SlowReads | Cause::SlowRequests | Cause::RequestsTimeOut)
            && self.is_healthy()
            && let Some(at) = self.report.times_of(LogEvent::LeaderFound).next_back()
            && self.report.times_of(LogEvent::LeaderLost).next_back()
                > self.report.times_of(LogEvent::Ready).next_back()
        {
            return at.checked_add(SETTLE_TIME).ok();
        }
        self.report.events.iter().rfind(|(_, event)| solves(*event, cause, group)).map(|(at, _)| *at)
    }

    /// Returns whether the member was stopping, was being defragmented, or took part in an operation.
    fn is_expected_at(&self, at: Timestamp) -> bool {
        let mut earlier = self.report.events.iter().rev().filter(|(time, _)| *time <= at);
        let is_busy = earlier.find_map(|(time, event)| match event {
            // The line that ends these can be in a part of a long log that was not read.
            LogEvent::Stopped => Some(time_between(*time, at) <= MAX_STOP_TIME),
            LogEvent::DefragmentationStarted => Some(time_between(*time, at) <= MAX_LOG_EVENT_AGE),
            LogEvent::DefragmentationEnded => Some(time_between(*time, at) <= CATCH_UP_TIME),
            LogEvent::Started | LogEvent::Ready | LogEvent::DefragmentationFailed => Some(false),
            _ => None,
        });
        is_busy == Some(true) || self.input.history.has_maintenance_at(at)
    }

    /// A busy cluster logs short delays all day, and sometimes a long one.
    fn has_harmful_delays(&self, groups: &[RecentGroup<'_>]) -> bool {
        let harmful = periods_of(groups).filter(|period| period.worst >= Some(HARMFUL_DELAY)).collect_vec();
        let new = harmful
            .iter()
            .filter(|period| period.last_at.is_some_and(|at| time_between(at, self.read_at) <= HARMFUL_SPAN));
        count_periods(new.copied()) >= MIN_HARMFUL_PERIODS
            || self.member.is_none() && 4 * harmful.len() >= periods_of(groups).count()
    }

    /// Returns `None` if the lines are not worth a finding.
    /// A log that the user has named can be a short excerpt, so it needs less.
    pub fn severity(&self, cause: Cause, groups: &[RecentGroup<'_>]) -> Option<Severity> {
        let row = cause.row();
        let tally: Tally = groups.iter().map(RecentGroup::tally).sum();
        let is_frequent = tally.count >= u64::from(row.min_lines);
        if is_delay(cause) && !self.has_harmful_delays(groups) {
            let is_constant = count_periods(periods_of(groups)) >= 10 * MIN_PERIODS;
            if is_frequent && is_constant && cause == Cause::LateHeartbeats {
                return Some(row.severity);
            }
            // Short delays of a member need no action. The Log screen has them.
            return (is_frequent && self.member.is_none()).then_some(Severity::Note);
        }
        let is_stall = cause == Cause::SlowDisk && tally.worst >= Some(STALL);

        if self.member.is_none() {
            return Some(if is_frequent || is_stall { row.severity } else { Severity::Note });
        }
        let mut peers = groups.iter().map(|recent| self.input.view.member(recent.group.peer?));
        let is_shown_by_polls =
            !self.is_healthy() || peers.all(|peer| peer.is_some_and(|m| m.state.has_problem()));
        if row.kind == CauseKind::Advice || row.kind == CauseKind::Passing && is_shown_by_polls {
            return None;
        }
        let is_lasting = tally.span() >= MIN_SPAN && count_periods(periods_of(groups)) >= MIN_PERIODS;
        if is_stall || is_frequent && (is_lasting || row.min_lines <= 1 && !is_repeated(cause)) {
            return Some(if self.is_healthy() { row.severity.min(Severity::Warning) } else { row.severity });
        }
        (row.kind != CauseKind::Passing
            && (is_frequent || is_rejected_client(cause) || tally.worst >= Some(HARMFUL_DELAY)))
        .then_some(Severity::Note)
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

fn solves(event: LogEvent, cause: Cause, group: &WarningGroup) -> bool {
    match event {
        // A restart makes no disk faster, and can be the effect of a slow one.
        LogEvent::Started | LogEvent::Ready if matches!(cause, Cause::SlowDisk | Cause::LateHeartbeats) => {
            false
        }
        LogEvent::Started => true,
        LogEvent::Ready => cause.row().kind != CauseKind::Advice,
        LogEvent::LeaderFound => cause == Cause::NoLeader,
        LogEvent::AlarmDisarmed => matches!(cause, Cause::QuotaFull | Cause::Corruption),
        LogEvent::PeerSettled(peer) => is_repeated(cause) && group.peer == Some(peer),
        _ => false,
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
    )
}

/// Returns whether etcd repeats the line for as long as the problem lasts.
fn is_repeated(cause: Cause) -> bool {
    matches!(cause.row().kind, CauseKind::Passing | CauseKind::Join)
}

fn periods_of<'a>(groups: &'a [RecentGroup<'_>]) -> impl Iterator<Item = &'a Tally> {
    groups.iter().flat_map(|recent| &recent.periods)
}

/// Periods of several groups at the same time count once.
fn count_periods<'a>(periods: impl Iterator<Item = &'a Tally>) -> usize {
    let starts = periods.filter_map(|period| period.first_at);
    starts.map(|at| at.as_second().unsigned_abs() / WarningGroup::PERIOD.as_secs()).unique().count()
}
