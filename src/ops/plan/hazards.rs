//! The table of hazards: what each known problem of a cluster means for each kind of step.
//! Every plan is checked against it.
//!
//! The conditions of an operation cover what only that operation needs, such as a quorum or enough disk
//! space.

use std::time::Duration;

use itertools::Itertools;
use strum::IntoEnumIterator;

use super::builder::{PlanBuilder, PlanInput};
use super::conditions::{
    Condition, Refusal, check_member, command_step, compare_hashes, diagnose, no_corrupt,
};
use super::{Plan, StepAction};
use crate::advice::next_step::NextStep;
use crate::diagnose::Unit;
use crate::diagnose::repair::advise_on_learner;
use crate::diagnose::{Finding, Hazard, MemberKey};
use crate::model::cluster::verdict::conflict_line;
use crate::model::log::Cause;
use crate::model::units::{age, time_between};
use crate::model::{
    ClusterEvidence, ClusterView, Conflict, MemberId, MemberView, Part, Sentence, Severity, sentence,
};
use crate::ops::operations::member::MemberChange;
use crate::ops::operations::member::checks::{listed, may_be_healthy_voter, member_at};
use crate::ops::operations::move_leader::move_to_best_voter;

/// The columns of the table, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumIter, strum::EnumCount, strum::Display)]
#[strum(serialize_all = "lowercase")]
enum Column {
    Compact,
    Defrag,
    #[strum(to_string = "move leader")]
    MoveLeader,
    Disarm,
    Snapshot,
    #[strum(to_string = "hash check")]
    HashCheck,
    Delete,
    Add,
    Promote,
    Update,
    Remove,
    #[strum(to_string = "check perf")]
    CheckPerf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "lowercase")]
enum Response {
    #[strum(to_string = "-")]
    Ignore,
    Warn,
    /// The member counts as down.
    /// The step is blocked if the other voters are then too few, and has a warning otherwise.
    Quorum,
    Block,
}

#[derive(Clone, Copy)]
struct Cell {
    /// For a hazard of the step's own member.
    /// In an addition or a promotion that is also the leader, because it sends the data.
    own: Response,
    /// For a hazard of any other member, or of the whole cluster.
    other: Response,
}

impl Hazard {
    #[rustfmt::skip]
    const fn cell(self, column: Column) -> Cell {
        use Response::{Block, Ignore, Quorum, Warn};
        const II: Cell = Cell { own: Ignore, other: Ignore };
        const WI: Cell = Cell { own: Warn, other: Ignore };
        const IW: Cell = Cell { own: Ignore, other: Warn };
        const WW: Cell = Cell { own: Warn, other: Warn };
        const IQ: Cell = Cell { own: Ignore, other: Quorum };
        const BI: Cell = Cell { own: Block, other: Ignore };
        const BW: Cell = Cell { own: Block, other: Warn };
        const BB: Cell = Cell { own: Block, other: Block };
        let row: [Cell; <Column as strum::EnumCount>::COUNT] = match self {
            //                      compact defrag leader disarm snapshot hash delete add promote update remove perf
            Self::DifferentData => [WW,     WW,    BI,    WW,    WI,      II,  WW,    BW, BW,     II,    IW,    BB],
            Self::UnknownDifference
                                => [II,     II,    WW,    II,    WW,      II,  WW,    BB, BB,     II,    WW,    BB],
            Self::Corrupt       => [BB,     BB,    II,    II,    II,      II,  BB,    WW, WW,     WW,    WW,    BB],
            Self::NoSpace       => [II,     II,    II,    II,    II,      II,  II,    WW, II,     II,    II,    BB],
            Self::LostData      => [WW,     WW,    WW,    WW,    WW,      WW,  WW,    WW, WW,     WW,    WW,    BB],
            Self::Split         => [WW,     II,    II,    II,    WI,      II,  WW,    WW, WW,     WW,    IW,    BB],
            Self::UnsafeSetting => [II,     II,    II,    II,    II,      II,  II,    WW, WW,     II,    II,    II],
            Self::ClosedPeerUrl => [II,     II,    II,    II,    II,      II,  II,    WW, WW,     IQ,    IQ,    II],
            Self::PeerCut       => [II,     II,    WI,    II,    II,      II,  II,    WW, WW,     WW,    WW,    WW],
            Self::Certificate   => [II,     II,    II,    II,    II,      II,  II,    WW, II,     WW,    II,    II],
            Self::FullDisk      => [II,     II,    WI,    II,    II,      II,  WW,    II, WI,     II,    IW,    BB],
            Self::SlowDisk      => [II,     WI,    WI,    II,    II,      WI,  II,    II, WI,     II,    II,    II],
        };
        row[column as usize]
    }

    /// Returns the hazard that a finding means.
    /// The other hazards come from the view, so that the engine can check them too.
    fn of(f: &Finding) -> Option<Self> {
        let (hazard, min_severity) = match f.cause {
            Some(Cause::SlowDisk) if f.has_own_times() => (Self::SlowDisk, Severity::Warning),
            Some(Cause::PeerUnreachable) if f.has_own_times() => (Self::PeerCut, Severity::Warning),
            _ => f.rule().hazard?,
        };
        (f.severity >= min_severity).then_some(hazard)
    }
}

struct FoundHazard {
    hazard: Hazard,
    /// `None` for the whole cluster, and if the member is unknown.
    member: Option<MemberId>,
    refusal: Refusal,
    /// A hazard that is not measured now only warns.
    is_lasting: bool,
}

/// `different_data` has the members that the last hash check has named.
fn find_in_view(evidence: &ClusterEvidence, different_data: &[MemberId]) -> Vec<FoundHazard> {
    let mut found = Vec::new();
    let mut add =
        |hazard, member, refusal| found.push(FoundHazard { hazard, member, refusal, is_lasting: true });
    let has_hash_result = different_data.iter().any(|id| listed(evidence, *id).is_some());
    for m in evidence.members.iter().filter(|m| m.listed) {
        let Some(id) = m.id else { continue };
        if different_data.contains(&id)
            || evidence.conflicts.contains(&Conflict::RevisionsDiffer { member: m.id })
        {
            let reason = sentence!("{} has different data than the majority", m);
            add(
                Hazard::DifferentData,
                m.id,
                Refusal::new(reason, advise_repair(evidence, m, different_data)),
            );
        } else if evidence.has_different_data(m) && !has_hash_result {
            let reason = sentence!("according to the CORRUPT alarm, {} has different data", m);
            // A hash check compares only the voters.
            let next = if m.learner {
                advise_repair(evidence, m, different_data)
            } else {
                advise_hash_check(evidence)
            };
            add(Hazard::DifferentData, m.id, Refusal::new(reason, next));
        }
    }
    let without_majority = Conflict::RevisionsDiffer { member: None };
    if evidence.conflicts.contains(&without_majority) {
        let next = compare_hashes(evidence);
        add(Hazard::UnknownDifference, None, Refusal::new(conflict_line(evidence, &without_majority), next));
    }
    if let Condition::Failed(refusal) = no_corrupt(evidence) {
        if different_data.is_empty() {
            let reason = "it is unknown which members have the right data";
            add(Hazard::UnknownDifference, None, Refusal::new(reason, advise_hash_check(evidence)));
        }
        add(Hazard::Corrupt, None, refusal);
    }
    if evidence.has_no_space() {
        let next = command_step(evidence, "first free space", "recover nospace");
        add(Hazard::NoSpace, None, Refusal::new("NOSPACE is raised", next));
    }
    if let Some(change) = evidence.alarming_change() {
        add(Hazard::LostData, None, Refusal::new(change.describe(), diagnose(evidence)));
    }
    found
}

/// The table lets this hazard block only through the quorum of a plan, so the engine does not probe.
fn find_closed_peer_urls(input: &PlanInput) -> Vec<FoundHazard> {
    let mut found = Vec::new();
    for m in input.probes.closed_peer_urls.iter().filter_map(|id| listed(&input.view, *id)) {
        let reason = sentence!("{} does not listen at its peer URL, so it counts as down", m);
        let change = input.view.installation().by_owner("that URL in --listen-peer-urls", "that address");
        let next = format!("restart it with {change}, or run this on a host that reaches all peer URLs");
        let refusal = Refusal::new(reason, next);
        found.push(FoundHazard { hazard: Hazard::ClosedPeerUrl, member: m.id, refusal, is_lasting: true });
    }
    found
}

fn advise_hash_check(evidence: &ClusterEvidence) -> NextStep {
    compare_hashes(evidence).then("disarm CORRUPT if all members agree, or after the repair that it prints")
}

/// The majority may be the wrong side, so the comparison comes first.
/// The leader cannot be replaced while another voter is down, and a hash check skips learners.
fn advise_repair(evidence: &ClusterEvidence, m: &MemberView, different_data: &[MemberId]) -> NextStep {
    if m.learner {
        return advise_on_learner(m).with_flags(&evidence.connection);
    }
    let compare = compare_hashes(evidence);
    if let Some(leader) = evidence.leader
        && m.id == Some(leader)
        && let Some(step) = move_to_best_voter(evidence, leader, different_data, &[])
        && let Some(to) = step.action.member().and_then(|id| evidence.member(id))
    {
        let text = "if you keep the data of the majority, first move the leader";
        return compare.then(command_step(evidence, text, &format!("move-leader {}", to.argument())));
    }
    compare
}

fn find(input: &PlanInput) -> Vec<FoundHazard> {
    let mut found = find_closed_peer_urls(input);
    found.extend(find_in_view(&input.view, &input.different_data));
    for f in input.findings.iter().flat_map(Finding::parts) {
        let Some(hazard) = Hazard::of(f) else { continue };
        let is_lasting = f.life.is_lasting();
        // Several signals can have shown the same hazard.
        let mut known = found.iter().filter(|other| other.hazard == hazard && other.member.is_some());
        if !is_lasting && f.peers.is_empty() && known.any(|other| other.member == f.key.member) {
            continue;
        }
        let refusal = match f.life.ended_at() {
            Some(at) => Refusal::new(
                sentence!("{}, until {} ago", f.line(), age(time_between(at, input.view.at))),
                "continue only if the cause is fixed",
            ),
            None => Refusal::new(f.line(), f.next.clone().with_flags(&input.view.connection)),
        };
        // A broken connection is a problem of both of its ends.
        let peers = if hazard == Hazard::PeerCut { f.peers.as_slice() } else { &[] };
        for key in f.members.iter().chain(peers) {
            let member = if let MemberKey::Id(id) = key { Some(*id) } else { None };
            found.push(FoundHazard { hazard, member, refusal: refusal.clone(), is_lasting });
        }
        if f.members.is_empty() {
            found.push(FoundHazard { hazard, member: None, refusal, is_lasting });
        }
    }
    found
}

/// Returns how long an fsync of a member takes, if a finding calls its disk slow now.
pub(in crate::ops) fn find_slow_sync(input: &PlanInput, m: &MemberView) -> Option<Duration> {
    /// etcd logs a slow fsync from this time on.
    const LOGGED_SYNC: Duration = Duration::from_secs(1);
    let findings = input.findings.iter().flat_map(Finding::parts).filter(|f| {
        Hazard::of(f) == Some(Hazard::SlowDisk)
            && f.life.ended_at().is_none()
            && f.members.contains(&MemberKey::of(m))
    });
    let times = findings.filter_map(|f| match f.measurement {
        Some(measured) if measured.unit == Unit::Seconds => Duration::try_from_secs_f64(measured.value).ok(),
        _ => Some(LOGGED_SYNC),
    });
    // A commit has several calls of fsync.
    times.min()
}

/// Returns the column of a step, and its own members. `leader` is the leader when the step runs.
fn classify(
    action: &StepAction,
    view: &ClusterView,
    leader: Option<MemberId>,
) -> Option<(Column, Vec<MemberId>)> {
    let mut own = Vec::from_iter(action.member());
    let column = match action {
        StepAction::Compact { .. } => Column::Compact,
        StepAction::Defragment { .. } => Column::Defrag,
        StepAction::MoveLeader { .. } => Column::MoveLeader,
        StepAction::Disarm { .. } => Column::Disarm,
        StepAction::Snapshot { .. } => Column::Snapshot,
        StepAction::HashCheck => {
            own.extend(view.voters().filter_map(|m| m.id));
            Column::HashCheck
        }
        // A test write only proves that the steps before it have worked.
        StepAction::TestWrite { .. } => return None,
        StepAction::Delete { .. } => Column::Delete,
        StepAction::CheckPerf { .. } => Column::CheckPerf,
        StepAction::Member { change } => match change {
            MemberChange::AddLearner { .. } | MemberChange::AddVoter { .. } => {
                own.extend(leader);
                Column::Add
            }
            MemberChange::PromoteLearner { peer_urls } => {
                own.extend(leader);
                own.extend(member_at(view, peer_urls).filter(|m| m.learner).and_then(|m| m.id));
                Column::Promote
            }
            MemberChange::UpdateMember { .. } => Column::Update,
            MemberChange::RemoveMember { .. } => Column::Remove,
        },
    };
    Some((column, own))
}

impl FoundHazard {
    fn response(&self, column: Column, own: &[MemberId]) -> Response {
        let cell = self.hazard.cell(column);
        let response = if self.member.is_some_and(|id| own.contains(&id)) { cell.own } else { cell.other };
        if self.is_lasting { response } else { response.min(Response::Warn) }
    }

    /// Returns the worst response of all steps, until a step has ended the hazard.
    fn response_of_plan<'a>(
        &self,
        input: &PlanInput,
        steps: impl Iterator<Item = &'a StepAction>,
    ) -> Response {
        let view = &input.view;
        let mut leader = view.leader;
        let mut worst = Response::Ignore;
        for action in steps {
            let Some((column, own)) = classify(action, view, leader) else { continue };
            worst = worst.max(match self.response(column, &own) {
                Response::Quorum if can_spare(input, &own) => Response::Warn,
                response => response,
            });
            let is_own = self.member.is_some() && self.member == action.member();
            match column {
                Column::MoveLeader => leader = action.member(),
                Column::Remove if is_own => break,
                _ => {}
            }
        }
        worst
    }
}

/// A member that is already down costs no vote. One with a lag, or with an unknown lag, still votes.
fn can_spare(PlanInput { view, probes, .. }: &PlanInput, own: &[MemberId]) -> bool {
    let voters = view.voters().filter(|m| m.id.is_some_and(|id| !probes.closed_peer_urls.contains(&id)));
    let (spared, others): (Vec<_>, Vec<_>) = voters.partition(|m| m.id.is_some_and(|id| own.contains(&id)));
    let healthy = others.into_iter().filter(|m| check_member(view, m) == Condition::Met).count();
    !spared.into_iter().any(may_be_healthy_voter) || Some(healthy) >= view.quorum()
}

impl PlanBuilder<'_> {
    pub(in crate::ops) fn hazard_checks(&mut self) {
        for found in find(self.input) {
            let line = found.refusal.line();
            match found.response_of_plan(self.input, self.plan.steps.iter().map(|step| &step.action)) {
                Response::Ignore => {}
                // The condition of a step, or the same finding for another member, has said the same.
                _ if self.plan.checks.iter().any(|check| check.line == line) => {}
                Response::Warn => self.warn(line),
                Response::Quorum | Response::Block => self.block(found.refusal.reason, found.refusal.next),
            }
        }
    }

    /// Warns if a step takes away the member that etcdtop's own connection depends on.
    ///
    /// kubectl connects through the API server. While its member does not respond, the API server opens no
    /// new connection. After 80 s, the kubelet of kubeadm restarts the API server.
    pub(in crate::ops) fn own_connection_check(&mut self) {
        let view = &self.input.view;
        let Some(pods) = &view.connection.pods else { return };
        let stopped = self.plan.steps.iter().filter_map(|step| match step.action {
            StepAction::Defragment { member }
            | StepAction::Member { change: MemberChange::RemoveMember { member } } => Some(member),
            _ => None,
        });
        let healthy = stopped.unique().filter_map(|id| view.member(id)).filter(|m| m.state.is_healthy());
        let needed = healthy
            .filter(|m| m.endpoint.as_ref().is_some_and(|e| pods.is_needed_by_api_server(e.host())))
            .collect_vec();
        let members = match needed.as_slice() {
            [] => return,
            [only] => Sentence::from(*only),
            _ => sentence!("one of {}", Part::members(needed)),
        };
        self.warn(
            sentence!("this plan can interrupt etcdtop's connection: your API server uses {}", members)
                .with_detail(". ", "To avoid that, run etcdtop as root on a control-plane host"),
        );
    }
}

/// The engine checks right before each step whether a hazard has appeared that blocks it.
pub(in crate::ops) fn check_before(
    plan: &Plan,
    action: &StepAction,
    evidence: &ClusterEvidence,
) -> Condition {
    let Some((column, own)) = classify(action, evidence, evidence.leader) else { return Condition::Met };
    let mut found = find_in_view(evidence, &plan.different_data).into_iter();
    found
        .find(|found| found.response(column, &own) == Response::Block)
        .map_or(Condition::Met, |found| Condition::Failed(found.refusal))
}

/// Returns the table in Markdown.
pub fn markdown() -> String {
    let rule = "---|".repeat(Column::iter().len());
    let mut table = format!("| hazard | {} |\n|---|{rule}\n", Column::iter().join(" | "));
    for hazard in Hazard::iter() {
        let mut cells = Column::iter().map(|column| {
            let Cell { own, other } = hazard.cell(column);
            if own == other { own.to_string() } else { format!("{own} / {other}") }
        });
        table += &format!("| {hazard} | {} |\n", cells.join(" | "));
    }
    table
}

#[cfg(test)]
mod tests;
