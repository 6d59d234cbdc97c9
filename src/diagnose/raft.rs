//! Rules about lag, leader changes and proposals.

use std::time::Duration;

use itertools::Itertools;

use super::FlapPolicy::{DelayShowAndHide, Immediate};
use super::requests::RECENT;
use super::thresholds::{GROWING_LAG_WARNING, LAG_CRITICAL, LAG_WARNING, RECOVERY_TIME};
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId, disk, slowness};
use crate::model::units::thousands;
use crate::model::{MemberView, Severity};
use crate::poll::history::LEADERS_SPAN;
use crate::poll::scrapes::{MIXIN_WINDOW, SCRAPES_SPAN};

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::Lag,
        meaning: "The member has not applied all entries that the leader has committed. Serializable reads through \
            it return old data, and linearizable reads wait. Its disk, its CPU or its network is too slow.",
        flap_policy: DelayShowAndHide,
        chart: Chart::Lag,
        find: lag,
    },
    Rule {
        id: RuleId::LeaderChanges,
        meaning: "Each election stops writes for about a second. The cluster loses its leader when heartbeats come \
            too late: slow disks, a bad network, or too little CPU.",
        flap_policy: Immediate,
        chart: Chart::RaftStates,
        find: leader_changes,
    },
    Rule {
        id: RuleId::ProposalsFailed,
        meaning: "A proposal fails when it is not committed and applied in time: the leader was lost meanwhile, or \
            there is no quorum. The client gets an error and cannot know whether the change was applied.",
        flap_policy: DelayShowAndHide,
        chart: Chart::RaftStates,
        find: proposals_failed,
    },
    Rule {
        id: RuleId::ProposalsPending,
        meaning: "Writes wait until a majority has them on disk and the member has applied them. Clients notice \
            higher latency before anything fails.",
        flap_policy: DelayShowAndHide,
        chart: Chart::RaftScreen,
        find: proposals_pending,
    },
    Rule {
        id: RuleId::SlowApplies,
        meaning: "A member applies a write after its commit. A slow disk, large transactions or a busy CPU make that \
            slow. etcd also counts slow reads here, such as large ranges. It logs each slow request.",
        flap_policy: DelayShowAndHide,
        chart: Chart::RaftScreen,
        find: slow_applies,
    },
];

fn lag(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    // A member applies nothing while it is defragmented, and catches up afterwards.
    if input.history.is_in_maintenance() {
        return;
    }
    // A new learner has to catch up. Its lag is part of the rule `learner`.
    for m in input.view.responding().filter(|m| !m.learner) {
        let Some(status) = &m.status else { continue };
        // Its own apply queue is known also without the index of the leader.
        let lag =
            m.lag.max(status.known_applied_index().map(|index| index.behind(status.raft_index))).unwrap_or(0);
        let growth = describe_growth(input, m, lag);
        let threshold = if growth.is_some() { GROWING_LAG_WARNING } else { LAG_WARNING };
        if lag <= threshold {
            continue;
        }
        let severity = if lag > LAG_CRITICAL { Severity::Critical } else { Severity::Warning };
        let more = growth.as_ref().map_or("", |_| ", and growing");
        let line = format!("{} has a lag of {} entries{more}", m.label(), thousands(lag));
        let f = found.add(severity, m.id, line, slowness::advise(input, m));
        f.evidence.extend(growth);
        f.evidence
            .push(format!("committed {}, applied {}", status.raft_index.0, status.raft_applied_index.0));
        f.evidence.push("warning above 1,000, critical above 10,000".into());
    }
}

/// `Some` if the lag grew in each third of the last half minute, or of the last nine polls.
fn describe_growth(input: &DiagnosisInput<'_>, m: &MemberView, now: u64) -> Option<String> {
    const SPAN: Duration = Duration::from_secs(30);
    let fine = input.history.ring(m.id?)?.fine();
    let newest = fine.back()?.at;
    let ago = |at: jiff::Timestamp| newest.duration_since(at).unsigned_abs();
    let samples: Vec<_> = fine.iter().rev().filter_map(|s| Some((s.at, s.lag?))).collect();
    let recent = samples.iter().take_while(|(at, _)| ago(*at) <= SPAN).count();
    let samples = samples.get(..recent.max(9))?;
    // The newest sample is first.
    let median = |third: &[(_, u64)]| third.iter().map(|(_, lag)| *lag).sorted().nth(third.len() / 2);
    let (c, b, a) = samples.chunks(samples.len().div_ceil(3)).filter_map(median).next_tuple()?;
    let span = ago(samples.last()?.0).as_secs();
    (a < b && b < c && now >= c / 2).then(|| format!("lag in the last {span} s: {a}, {b}, {c}"))
}

fn leader_changes(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let seen = input.history.leader_changes() as u64;
    // The counters of the members include leader changes between two polls.
    let members = input.view.members.iter();
    let counted = members
        .filter_map(|m| input.undisturbed_window(m, SCRAPES_SPAN)?.increase(|s| s.leader_changes))
        .max();
    let changes = seen.max(counted.unwrap_or(0));
    if changes >= 4 {
        let minutes = LEADERS_SPAN.as_secs() / 60;
        let line = format!("{changes} leader changes in the last {minutes} min");
        let is_calm =
            |m| input.window(m, RECOVERY_TIME).and_then(|w| w.increase(|s| s.leader_changes)) == Some(0);
        let is_over = input.view.voters().any(|m| is_calm(m) && disk::has_recovered(input, m));
        let f = if is_over {
            found.add(Severity::Note, None, line, "wait: they have ended, and the disk is fast again")
        } else {
            found.add(Severity::Warning, None, line, slowness::advise_on_cluster(input))
        };
        f.is_over = is_over;
        f.evidence.push(format!("{seen} seen from here"));
        f.evidence.extend(counted.map(|n| format!("{n} counted by a member")));
        f.evidence.push("warning from 4 in 15 min".into());
    }
}

fn proposals_failed(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in &input.view.members {
        let Some(window) = input.window(m, SCRAPES_SPAN) else { continue };
        let Some(rate) = window.rate(|s| s.proposals_failed).filter(|rate| *rate > 5.0) else { continue };
        // The window contains failures of an outage for 15 minutes.
        if input.window(m, RECENT).and_then(|w| w.increase(|s| s.proposals_failed)) == Some(0) {
            continue;
        }
        let line = format!("{}: {rate:.1} proposals fail a second", m.label());
        // At least a minute of history. The mixin needs fifteen.
        let is_long = window.span() >= Duration::from_secs(60);
        let severity = if is_long { Severity::Warning } else { Severity::Note };
        let f = found.add(severity, m.id, line, "look for a lost leader or quorum");
        let total = thousands(window.increase(|s| s.proposals_failed).unwrap_or_default());
        let seconds = window.span().as_secs();
        f.evidence.push(format!("{total} failed in {seconds} s; warning above 5 a second"));
    }
}

fn proposals_pending(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    if input.history.is_in_maintenance() {
        return;
    }
    for m in &input.view.members {
        let Some(pending) = input.fresh(m).and_then(|x| x.proposals_pending).filter(|n| *n > 100) else {
            continue;
        };
        let line = format!("{}: {} pending proposals", m.label(), thousands(pending));
        let f = found.add(Severity::Note, m.id, line, slowness::advise(input, m));
        f.evidence.push("note above 100".into());
    }
}

fn slow_applies(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in &input.view.members {
        let Some(window) = input.undisturbed_window(m, MIXIN_WINDOW) else { continue };
        let Some(slow) = window.increase(|s| s.slow_applies).filter(|n| *n >= 20) else { continue };
        let seconds = window.span().as_secs();
        let line = format!("{}: {} slow requests in {seconds} s", m.label(), thousands(slow));
        let f = found.add(Severity::Note, m.id, line, slowness::advise(input, m));
        f.evidence.push("note from 20 in 5 min that took longer than 100 ms".into());
    }
}
