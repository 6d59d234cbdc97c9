//! Rules about the defragmentations of other tools.
//!
//! - A member that another client defragments now is a warning. Several voters share one finding.
//!   It is critical if all voters are being defragmented.
//! - Three or more long defragmentations of a member within an hour are a warning, if they still go on and
//!   reclaim little. If the gain is unknown, they must be less than 5 min apart.
//!
//! Example: a job defragments m1 every minute, and each run blocks it for 5 s and reclaims 1 MiB. The third
//! run gives the warning. It ends when the job has missed two runs.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use crate::advice::change::{Change, harmless};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{FindingKind, Layer, MemberKey, Pane, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, details};
use crate::model::cluster::defragmentation::{Defragmentation, LONG_STALL};
use crate::model::metrics::RECENT;
use crate::model::units::{latency, time_between};
use crate::model::{Bytes, MemberId, MemberState, Part, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::MemberDefragmented,
        label: "defragmented",
        meaning: "A member responds to no client while it is being defragmented, but it still votes. Its \
            clients wait or use another member. If several voters are defragmented at once, they may find none.",
        past: Past::OfMembers("did not respond during a defragmentation by another client"),
        pane: Pane::MemberDetails,
        find: running,
        kind: FindingKind::Defragmentation,
        layer: Some(Layer::Raft),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::DefragmentedTooOften,
        label: "many defrags",
        meaning: "Each defragmentation blocks its member, also if it reclaims nothing. etcd uses the free \
            pages of its file again, so a defragmentation helps only if much of the file is free.",
        past: Past::Sentence("defragmentations kept blocking clients"),
        find: repeated,
        ..Rule::DEFAULT
    },
];

const MIN_REPEATS: u32 = 3;
/// OpenShift does not defragment a db that is smaller than this.
const MIN_GAIN: Bytes = Bytes(100 << 20);
/// Kubernetes compacts at this interval. A more frequent job is a problem also if its gain is unknown.
const MIN_USEFUL_INTERVAL: Duration = Duration::from_secs(300);
/// A job has stopped if it has missed two runs, and at least this time has passed.
const MIN_PAUSE: Duration = Duration::from_secs(60);

fn running(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let members =
        input.evidence.members.iter().filter(|m| m.state == MemberState::Defragmenting).collect_vec();
    // An endpoint without an id can lead to one of these voters.
    let voters = members.iter().copied().filter(|m| m.is_voter()).collect_vec();
    let are_all_blocked = !voters.is_empty() && voters.len() == input.evidence.voter_count();
    let severity = if are_all_blocked { Severity::Critical } else { Severity::Warning };
    if voters.len() > 1 {
        let place = Part::place(input.evidence, voters.iter().copied());
        let line = sentence!("defragmentations run at the same time{}", place.clone());
        let next = harmless!("wait, and restart no member").then(
            Change::new("let them defragment one member at a time").only_if("if jobs have started them"),
        );
        let f = found.add(severity, None, line, next);
        f.past_statement = sentence!("defragmentations ran at the same time{}", place);
        f.key.subject = Some("several voters".into());
        f.members = voters.iter().map(|m| MemberKey::of(m)).collect();
        f.evidence = details(voters);
        return;
    }
    for m in members.into_iter().filter(|m| m.id.is_none() || m.id != input.history.defragmented_by_us) {
        let line = sentence!("{} does not respond: another client defragments it", m);
        let f = found.add(severity, m.id, line, harmless!("wait until the defragmentation ends"));
        if let Some(detail) = &m.detail {
            f.add_evidence(detail);
        }
    }
}

fn repeated(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    let all = input.history.defragmentations.list(evidence);
    let mut members = Vec::new();
    let mut stalls = Vec::<&Defragmentation>::new();
    // The history has the whole time of a defragmentation, which says little about a non-blocking one.
    for m in evidence.members.iter().filter(|m| !m.has_non_blocking_defrag()) {
        if let Some(series) = m.id.and_then(|id| find_series(&all, id, evidence.at)) {
            members.push(m);
            stalls.extend(series);
        }
    }
    let Some(longest) = stalls.iter().map(|run| run.stall).max() else { return };
    let line = sentence!(
        "repeated defragmentations block clients for up to {}{}",
        latency(longest),
        Part::place(evidence, members.iter().copied())
    );
    let find = match stalls.iter().find_map(|run| Some((run.client?, run.member))) {
        Some((client, member)) if client.is_loopback() => {
            harmless!("find the job on the host of {}", evidence.named(member))
        }
        Some((client, _)) => harmless!("find the job that connects from {client}"),
        None => harmless!("find the job: a cron job, a timer or an operator"),
    };
    let next = find.then(Change::new("let it run only when much of the db is reclaimable").measured());
    let f = found.add(Severity::Warning, None, line, next);
    f.members = members.into_iter().map(MemberKey::of).collect();
    for series in stalls.chunk_by(|a, b| a.member == b.member) {
        let count = series.iter().map(|run| run.count).fold(0, u32::saturating_add);
        let gain = match series[0].reclaimed() {
            Some(size) => format!("the last one reclaimed {size}"),
            None => "the reclaimed space is unknown".into(),
        };
        f.add_evidence(sentence!("{}: {count} within an hour; {gain}", evidence.named(series[0].member)));
    }
}

/// Returns the long stalls of a member back to the last useful one, which is included. The newest is first.
/// The result is `None` if they are few, have stopped, or may be useful.
fn find_series(all: &[Defragmentation], id: MemberId, now: Timestamp) -> Option<Vec<&Defragmentation>> {
    let mut series = Vec::new();
    for run in all.iter().rev().filter(|run| run.member == id && !run.is_planned) {
        if run.is_running() || run.stall <= LONG_STALL || time_between(run.from, now) > RECENT {
            continue;
        }
        series.push(run);
        if is_useful(run) {
            break;
        }
    }
    let count = series.iter().map(|run| run.count).fold(0, u32::saturating_add);
    if count < MIN_REPEATS {
        return None;
    }
    let newest = series.first()?;
    let interval = time_between(series.last()?.from, newest.to) / (count - 1);
    if interval >= MIN_USEFUL_INTERVAL && newest.reclaimed().is_none() {
        return None;
    }
    let has_stopped = time_between(newest.to, now) > MIN_PAUSE.max(2 * interval);
    if has_stopped {
        return None;
    }
    Some(series)
}

fn is_useful(run: &Defragmentation) -> bool {
    let (Some(gain), Some(before)) = (run.reclaimed(), run.before) else { return false };
    gain >= MIN_GAIN && gain.share_of(before) >= 0.1
}
