//! Says that the cause of a symptom is unknown, and lists the unusual signals and log lines.
//!
//! Only one finding gets these lines: the worst lasting problem that is only a symptom, and has no culprit.
//! No finding gets them while the process of a member has a lasting problem, which can explain any symptom.
//! If another finding names a program on the host of the same member or of the leader, it is the `possible cause`.
//! So is a problem that can keep one of its members from joining. The symptom gets the steps of a possible cause
//! that is less severe, because a short report has only the steps of the worst findings.
//!
//! Example: requests are slow on m1, and no finding explains that. The user reads `cause unknown`, then up to three
//! unusual signals from the layers before Raft, then the three most frequent warnings in the log of m1.

use std::cmp::Reverse;

use itertools::Itertools;

use crate::advice::causes::CauseKind;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Finding, Layer, MemberKey};
use crate::diagnose::log::{JudgedLog, RecentGroup};
use crate::model::log::{Tally, WarningGroup};
use crate::model::{Ordered, Part, Sentence, sentence};

/// The limit applies to the signals, and to the log of each member.
const MAX_LINES: usize = 3;

pub(super) fn add_unknown_cause(input: &RuleInput<'_>, findings: &mut [Finding]) {
    if findings.iter().any(|f| is_lasting_problem(f) && f.layer == Some(Layer::Process)) {
        return;
    }
    let Some(index) = findings.iter().position(|f| is_unexplained_symptom(input, f)) else { return };
    let symptom = &findings[index];
    let cause = findings.iter().find(|f| is_possible_cause(input, f, symptom));
    let mut lines = vec![match cause {
        Some(cause) => sentence!("possible cause: {}", cause.full_line()),
        None => "cause unknown".into(),
    }];
    lines.extend(describe_unusual_signals(input));
    lines.extend(describe_logs(input, symptom));
    if let Some(cause) = cause.filter(|cause| cause.is_problem() && cause.severity < symptom.severity) {
        findings[index].next = symptom.next.clone().then(cause.next.clone());
    }
    findings[index].context.unknown_cause = lines;
}

fn is_possible_cause(input: &RuleInput<'_>, finding: &Finding, symptom: &Finding) -> bool {
    if finding.key == symptom.key {
        return false;
    }
    if finding.cause.is_some_and(|cause| cause.row().kind == CauseKind::Join) {
        return is_lasting_problem(finding) && finding.is_about_any(&symptom.members);
    }
    if finding.context.resource.as_ref().is_none_or(|report| report.culprit_observations.is_empty()) {
        return false;
    }
    // All requests wait for the leader.
    let is_on_leader = input.evidence.leader.is_some_and(|id| finding.members.contains(&MemberKey::Id(id)));
    is_on_leader || finding.is_about_any(&symptom.members)
}

fn is_lasting_problem(finding: &Finding) -> bool {
    finding.is_problem() && finding.life.is_lasting()
}

fn is_unexplained_symptom(input: &RuleInput<'_>, finding: &Finding) -> bool {
    is_lasting_problem(finding) && finding.culprit().is_none() && (finding.rule().is_symptom)(finding, input)
}

fn describe_unusual_signals(input: &RuleInput<'_>) -> Vec<Sentence> {
    input
        .signals
        .iter()
        .filter(|reading| reading.severity().is_some() && reading.signal.layer < Layer::Raft)
        .ordered_by_key(|reading| Reverse(reading.severity()))
        .unique_by(|reading| reading.signal.name)
        .take(MAX_LINES)
        .map(|reading| reading.describe_with_member(input.evidence))
        .collect()
}

fn describe_logs(input: &RuleInput<'_>, finding: &Finding) -> Vec<Sentence> {
    let mut lines = Vec::new();
    for log in finding.rows(input.evidence).into_iter().filter_map(|m| JudgedLog::from_member(input, m)) {
        let groups = log.recent_groups();
        // A log has the same warning for each peer.
        for text in groups.iter().map(|recent| describe_warning(recent.group)).unique().take(MAX_LINES) {
            let same = groups.iter().filter(|recent| describe_warning(recent.group) == text);
            let tally: Tally = same.map(RecentGroup::tally).sum();
            lines.push(sentence!("log of {}: {} ({tally})", log.named_member(), Part::Quote(text.into())));
        }
    }
    lines
}

/// Only a warning about a peer has its error. A client can choose the text of other errors.
fn describe_warning(group: &WarningGroup) -> String {
    if group.peer.is_some() { group.quote.to_string() } else { group.describe_message() }
}
