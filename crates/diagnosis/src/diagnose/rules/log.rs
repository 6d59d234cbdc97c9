//! The rule about the log of a member, or about a log that the user has named.
//!
//! Each known cause gives one finding, and all unknown warnings share one note. `diagnose/log.rs` decides
//! which lines count, and how severe they are. If all members have the same problem, they share its finding.

use itertools::Itertools;

use super::rule::{FindingCollector, Past, Rule, has_unhealthy_member, involved_members};
use crate::advice::causes::CauseKind;
use crate::advice::change::harmless;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Finding, FindingKind, Layer, MemberKey, Pane, RuleId};
use crate::diagnose::log::{JudgedLog, RecentGroup};
use crate::model::host::clients::ClientOrder;
use crate::model::log::{Cause, Tally};
use crate::model::{ClusterView, Ordered, Part, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::LogWarning,
    label: "error in log",
    meaning: "etcd logs most problems itself. Lines from a start, a stop or a defragmentation do not \
        count, and neither do those about a peer, a leader or free space that is back.",
    past: Past::OfMembers("logged warnings"),
    pane: Pane::Log,
    find: warnings,
    kind: FindingKind::Log,
    explains,
    is_symptom: |f, _| f.layer >= Some(Layer::Raft),
    is_hidden,
    is_measured,
    ..Rule::DEFAULT
}];

fn warnings(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for log in JudgedLog::all(input) {
        let known = log.recent_groups().into_iter().filter(|recent| recent.cause != Cause::Internal);
        for (cause, groups) in &known.ordered_by_key(|recent| recent.cause).chunk_by(|recent| recent.cause) {
            add_cause(&log, cause, groups.collect(), found);
        }
        add_unknown(&log, found);
        add_unfinished_script(&log, found);
    }
    found.join_common(input.evidence);
}

fn add_cause(
    log: &JudgedLog<'_>,
    cause: Cause,
    mut groups: Vec<RecentGroup<'_>>,
    found: &mut FindingCollector,
) {
    let mut life = log.split_episodes(cause, &mut groups);
    // An alarm lasts without new lines, and a member in trouble may log nothing.
    if log.is_healthy() && !matches!(cause, Cause::Corruption | Cause::QuotaFull) {
        life.mark_quiet_if_overdue(log.read_at);
    }
    let groups = groups.as_slice();
    let Some(severity) = log.severity(cause, groups) else { return };
    let tally: Tally = groups.iter().map(RecentGroup::tally).sum();
    let details = log.subject(groups).into_iter().chain([tally.to_string()]).join("; ");
    let statement = sentence!("{} ({details})", log.headline(cause));
    let f = found.add_from_log(log, severity, statement, log.advise(cause));
    f.key.subject = Some(<&str>::from(cause).into());
    f.past_statement = cause.describe_past(&log.named_member()).with_detail(" ", format!("({details})"));
    let delay = tally.worst.filter(|worst| !worst.is_zero());
    f.measurement = delay.map(|delay| Measurement::new(delay.as_secs_f64(), None, Unit::Seconds));
    f.cause = Some(cause);
    f.layer = layer_of(cause);
    f.since = tally.first_at;
    f.life = life;
    if cause == Cause::SlowRequests {
        f.pane = Pane::Clients(ClientOrder::Traffic);
    }
    f.peers = groups.iter().filter_map(|recent| recent.group.peer).unique().map(MemberKey::Id).collect();
    if let Some(first) = tally.first_at
        && let Some(last) = tally.last_at
    {
        f.add_evidence(format!("from {first:.0} to {last:.0}"));
    }
    f.extend_evidence(log.describe(groups));
}

fn layer_of(cause: Cause) -> Option<Layer> {
    Some(match cause {
        Cause::SlowDisk => Layer::Disk,
        Cause::SlowNetwork | Cause::PeerRefuses | Cause::PeerUnreachable | Cause::PeerLost => Layer::Network,
        Cause::LateHeartbeats
        | Cause::Stalled
        | Cause::NoLeader
        | Cause::LeaderChanges
        | Cause::Killed
        | Cause::StartTimesOut => Layer::Raft,
        Cause::SlowReads | Cause::SlowRequests | Cause::RequestsTimeOut => Layer::Requests,
        other => match other.row().kind {
            CauseKind::Exit | CauseKind::Join => Layer::Process,
            _ => return None,
        },
    })
}

fn add_unknown(log: &JudgedLog<'_>, found: &mut FindingCollector) {
    let mut groups = log.recent_groups();
    groups.retain(|recent| recent.cause == Cause::Internal);
    let (message, tally) = match (groups.first(), log.repeated_error()) {
        (Some(commonest), _) => {
            (commonest.group.describe_message(), groups.iter().map(RecentGroup::tally).sum())
        }
        (None, Some((error, tally))) => (error.text.to_string(), tally),
        (None, None) => return,
    };
    let message: String = message.chars().take(70).collect();
    let line =
        sentence!("{} logs warnings without a known cause ({tally}), such as: {message}", log.named_member());
    let next = harmless!("list the warnings, if something fails")
        .by_etcdtop("diagnose --explain")
        .then(harmless!("search etcd's issues for these warnings"));
    let f = found.add_from_log(log, Severity::Note, line, next);
    f.can_wait = log.member.is_some_and(|m| m.state.is_healthy());
    f.extend_evidence(log.describe(&groups));
}

/// The script may have failed, or the log may have been copied while it ran.
fn add_unfinished_script(log: &JudgedLog<'_>, found: &mut FindingCollector) {
    let Some(last_line) = &log.report.last_script_line else { return };
    if log.member.is_some() || log.report.exit_error.is_some() {
        return;
    }
    let line = sentence!(
        "the log of {} ends in its start script, before etcd runs. Its last line: {}",
        log.named_member(),
        Part::Quote(last_line.clone())
    );
    let next = harmless!("keep its volume")
        .then(harmless!("check whether the container has exited, or the script still runs"))
        .then(harmless!("search the issues of that image for this line"));
    found.add_from_log(log, Severity::Warning, line, next).key.subject = Some("start script".into());
}

/// The log can say why a member exits, or cannot join.
fn explains(cause: &Finding, effect: &Finding, _: &ClusterView) -> bool {
    cause.layer == Some(Layer::Process)
        && cause.is_about_all(&effect.members)
        && effect.is_unavailability()
        && effect.cause.is_none_or(|c| c == Cause::NoLeader)
}

/// A log that was read before the state of its member changed proves nothing.
fn is_hidden(finding: &Finding, input: &RuleInput<'_>) -> bool {
    let members = involved_members(finding, input.evidence);
    members.iter().any(|m| input.evidence.known_log(m).is_some_and(|log| log.read_at < m.since))
        || has_unhealthy_member(finding, input)
}

fn is_measured(finding: &Finding, input: &RuleInput<'_>) -> bool {
    let members = involved_members(finding, input.evidence);
    members.iter().all(|m| finding.peers.contains(&MemberKey::of(m)) || input.evidence.log_of(m).is_some())
}
