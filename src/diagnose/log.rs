//! Rules about the log of a member, or about a log that the user has named.

mod recent;
mod restarts;

use std::cmp::Reverse;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use self::recent::{RecentGroup, is_lost_peer, is_rejected_client};
use super::FlapPolicy::Immediate;
use super::finding::MemberKey;
use super::thresholds::RECOVERY_TIME;

use super::{Chart, DiagnosisInput, Finding, FindingCollector, Rule, RuleId};
use crate::model::installation::Installation;
use crate::model::log::{LogReport, Tally};
use crate::model::messages::Cause;
use crate::model::next_step::{Means, NextStep};
use crate::model::units::{age, time_between};
use crate::model::{MemberView, Severity};

pub(super) use self::restarts::RULES as RESTART_RULES;

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::LogWarning,
        meaning: "etcd logs most problems itself. Lines from a start, a stop or a defragmentation do not count, and neither do \
                  those about a peer, a leader or free space that is back.",
        flap_policy: Immediate,
        chart: Chart::None,
        find: known_warnings,
    },
    Rule {
        id: RuleId::LogUnknown,
        meaning: "They may be harmless. If the cluster has a problem, put them into your report.",
        flap_policy: Immediate,
        chart: Chart::None,
        find: unknown_warnings,
    },
];

const MAX_GROUPS: usize = 5;

/// A log, and the member that has written it.
struct JudgedLog<'a> {
    input: &'a DiagnosisInput<'a>,
    /// `None` for a log that the user has named.
    member: Option<&'a MemberView>,
    name: String,
    report: &'a LogReport,
    /// Later lines are unknown.
    read_at: Timestamp,
}

impl<'a> JudgedLog<'a> {
    /// The inspection of a member that is not healthy needs no process, and is repeated more often.
    fn from_member(input: &'a DiagnosisInput<'a>, m: &'a MemberView) -> Option<Self> {
        if !input.judges_logs {
            return None;
        }
        let inspected = input.view.inspected_log(m).map(|report| (report, input.view.at));
        let followed = m.known_log().map(|log| (&log.report, log.read_at));
        let (report, read_at) = inspected.or(followed)?;
        let local = input.view.local_etcd.as_ref().filter(|_| inspected.is_some() && m.name.is_empty());
        let name = local.map_or_else(|| m.label(), |etcd| etcd.name.to_string());
        Some(Self { input, member: Some(m), name, report, read_at })
    }

    fn from_named_file(input: &'a DiagnosisInput<'a>) -> Option<Self> {
        let etcd = input.view.local_etcd.as_deref().filter(|_| input.view.members.is_empty())?;
        let report = etcd.log.as_ref()?;
        Some(Self { input, member: None, name: etcd.name.to_string(), report, read_at: input.view.at })
    }

    fn all(input: &'a DiagnosisInput<'a>) -> impl Iterator<Item = Self> {
        let of_members = input.view.members.iter().filter_map(|m| Self::from_member(input, m));
        of_members.chain(Self::from_named_file(input))
    }

    fn is_healthy(&self) -> bool {
        self.member.is_some_and(|m| m.state.is_healthy())
    }

    fn installation(&self) -> Installation {
        let view = self.input.view;
        self.member.map_or_else(|| view.installation(), |m| view.installation_of(m))
    }

    /// A log alone never leads to a repair that replaces data.
    fn advise(&self, cause: Cause) -> NextStep {
        let installation = self.installation();
        let failure = self.report.last_failure.as_ref().and_then(|error| error.known);
        if cause == Cause::QuotaFull
            && failure == Some(cause)
            && (!self.is_healthy() || self.input.view.has_no_space())
            && let Some(advice) = installation.no_space_exit_advice()
        {
            return advice;
        }
        let keep_data = || installation.diagnose_advice("each host").after("keep the data of all members");
        let advice = cause.row().remedy.advice(&installation).unwrap_or_else(keep_data);
        let has_tls = self.input.view.connection.etcdctl.iter().any(|flag| flag.name == "cacert");
        if is_rejected_client(cause) && self.is_healthy() && has_tls {
            return advice.then(NextStep::new(
                "compare its flags with these, which work",
                Means::Etcdctl("endpoint status".into()),
            ));
        }
        advice
    }

    fn add<'f>(
        &self,
        found: &'f mut FindingCollector,
        severity: Severity,
        line: String,
        next: NextStep,
    ) -> &'f mut Finding {
        let f = found.add(severity, self.member.and_then(|m| m.id), line, next);
        f.members = vec![self.member.map_or_else(|| MemberKey::Label(self.name.clone()), MemberKey::of)];
        f.evidence.push(format!("log: {}", self.report.source));
        f
    }

    fn headline(&self, cause: Cause) -> String {
        let (name, text) = (&self.name, cause.row().text);
        if is_lost_peer(cause) && !self.is_healthy() && self.report.has_leader == Some(false) {
            return format!("{name} has no leader: {text}");
        }
        text.strip_prefix("it ").map_or_else(|| format!("{name}: {text}"), |rest| format!("{name} {rest}"))
    }

    /// Returns one line for each of the first groups.
    fn describe(&self, groups: &[RecentGroup<'_>]) -> Vec<String> {
        let describe = |recent: &RecentGroup<'_>| {
            format!("{}: {}", recent.tally(), recent.group.example(self.input.view))
        };
        groups.iter().take(MAX_GROUPS).map(describe).collect()
    }

    /// Returns the peers, or else the client or the key range of the worst example.
    fn subject(&self, groups: &[RecentGroup<'_>]) -> Option<String> {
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
        let key = worst.group.key.as_ref().filter(|_| worst.cause == Cause::SlowRequests);
        let range = key
            .map(|key| key.to_string().split_inclusive('/').take(3).flat_map(str::chars).take(24).collect());
        range.or_else(|| worst.group.client.map(|client| client.to_string()))
    }
}

impl DiagnosisInput<'_> {
    /// Returns the newest report about the log of a member, whether it runs or not.
    pub fn log<'s>(&'s self, m: &'s MemberView) -> Option<&'s LogReport> {
        JudgedLog::from_member(self, m).map(|log| log.report)
    }
}

/// Returns the recent warnings of a member, the commonest first. They have no text that a client has chosen.
pub(super) fn commonest_warnings(input: &DiagnosisInput<'_>, m: &MemberView) -> Vec<String> {
    let Some(log) = JudgedLog::from_member(input, m) else { return Vec::new() };
    let groups = log.recent_groups().into_iter();
    groups.take(MAX_GROUPS).map(|recent| format!("{} ({})", recent.group.message, recent.tally())).collect()
}

/// Returns the key range of the slowest recent request of a member.
pub(super) fn slowest_range(input: &DiagnosisInput<'_>, m: &MemberView) -> Option<String> {
    let log = JudgedLog::from_member(input, m)?;
    let mut groups = log.recent_groups();
    groups.retain(|recent| recent.cause == Cause::SlowRequests && recent.group.key.is_some());
    log.subject(&groups)
}

/// Returns whether a member has logged a write of more than a second in the last half minute.
pub(super) fn has_new_disk_stall(input: &DiagnosisInput<'_>, m: &MemberView) -> bool {
    let is_new = |at| time_between(at, input.view.at) <= Duration::from_secs(30);
    let groups = JudgedLog::from_member(input, m).map(|log| log.recent_groups()).unwrap_or_default();
    groups.iter().any(|recent| recent.cause == Cause::SlowDisk && recent.tally().last_at.is_some_and(is_new))
}

/// Returns whether the log of a member warns about its disk, with a line from the last two minutes.
pub(super) fn has_slow_disk(input: &DiagnosisInput<'_>, m: &MemberView) -> bool {
    let Some(log) = JudgedLog::from_member(input, m) else { return false };
    let is_new = |at| time_between(at, input.view.at) <= RECOVERY_TIME;
    let mut groups = log.recent_groups();
    groups.retain(|recent| recent.cause == Cause::SlowDisk && recent.tally().last_at.is_some_and(is_new));
    log.severity(Cause::SlowDisk, &groups) > Some(Severity::Note)
}

fn known_warnings(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for log in JudgedLog::all(input) {
        let known = log.recent_groups().into_iter().filter(|recent| recent.cause != Cause::Internal);
        for groups in
            known.sorted_by_key(|recent| recent.cause).collect_vec().chunk_by(|a, b| a.cause == b.cause)
        {
            add_cause(&log, groups[0].cause, groups, found);
        }
    }
}

fn add_cause(log: &JudgedLog<'_>, cause: Cause, groups: &[RecentGroup<'_>], found: &mut FindingCollector) {
    let Some(severity) = log.severity(cause, groups) else { return };
    let tally: Tally = groups.iter().map(RecentGroup::tally).sum();
    let ended_at = tally.last_at.filter(|_| log.has_faded(cause, groups));
    let details = [
        ended_at
            .map(|at| format!("until {} ago", age(time_between(at, log.input.view.at))))
            .or_else(|| log.subject(groups)),
        (tally.count > 1 || tally.worst > Some(Duration::ZERO)).then(|| tally.to_string()),
    ];
    let details = details.into_iter().flatten().join("; ");
    let line =
        if details.is_empty() { log.headline(cause) } else { format!("{} ({details})", log.headline(cause)) };
    let f =
        log.add(found, if ended_at.is_some() { Severity::Note } else { severity }, line, log.advise(cause));
    f.key.subject = Some(<&str>::from(cause).into());
    (f.cause, f.is_over) = (Some(cause), ended_at.is_some());
    f.peers = groups.iter().filter_map(|recent| recent.group.peer).unique().map(MemberKey::Id).collect();
    f.evidence.extend(
        tally.first_at.zip(tally.last_at).map(|(first, last)| format!("from {first:.0} to {last:.0}")),
    );
    f.evidence.extend(log.describe(groups));
}

fn unknown_warnings(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for log in JudgedLog::all(input) {
        let mut groups = log.recent_groups();
        groups.retain(|recent| recent.cause == Cause::Internal);
        let Some(commonest) = groups.first() else { continue };
        let tally: Tally = groups.iter().map(RecentGroup::tally).sum();
        let message: String = commonest.group.message.to_string().chars().take(70).collect();
        let line = format!("{} logs warnings without a known cause ({tally}), such as: {message}", log.name);
        let next = NextStep::parse(
            "if something fails, list them $ etcdtop diagnose --explain; search etcd's issues for them",
        );
        log.add(found, Severity::Note, line, next).evidence.extend(log.describe(&groups));
    }
}
