//! Turns a request into a plan, with preflight checks. No I/O: everything comes from [`PlanInput`].

use std::collections::BTreeMap;
use std::path::Path;

use itertools::Itertools;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use thiserror::Error;

use super::conditions::{self, Condition};
use super::plan::{
    CheckResult, KeepRevisions, OnStepFailure, Plan, PlanId, PlanRequest, PreflightCheck, Step, StepAction,
};
use super::run_options::RunOptions;
use crate::model::revisions::format_revision;
use crate::model::units::thousands;
use crate::model::verdict::proxy_line;
use crate::model::{ClusterId, ClusterView, MemberId, MemberState, MemberView, Revision};
use crate::snapshot::FolderSpace;

mod defrag;
mod delete;
mod disk_space;
mod member;
mod perf;
mod recovery;
mod restart;
mod snapshot;

pub use snapshot::is_generated_name;

/// What a plan is made from.
#[derive(Clone, Copy, Debug)]
pub struct PlanInput<'a> {
    pub view: &'a ClusterView,
    /// The name that must be typed to confirm a dangerous plan.
    pub cluster_name: &'a str,
    /// See [`Plan::endpoints`].
    pub endpoints: &'a str,
    /// Bytes a second that each member wrote in its last defragmentation.
    pub rates: &'a BTreeMap<MemberId, f64>,
    /// The last snapshot of this cluster that is known on this host.
    pub last_snapshot: Option<Timestamp>,
    pub last_snapshot_file: Option<&'a Path>,
    /// Save a snapshot into this folder first.
    pub snapshot_first: Option<&'a Path>,
    /// Members whose data differed from that of the majority in the last hash check. No snapshot is saved from them.
    pub different_data: &'a [MemberId],
    /// The space in the snapshot folder, or why no snapshot can be saved there. None if it is unknown.
    pub snapshot_space: Option<&'a Result<FolderSpace, String>>,
    /// The title of the running operation.
    pub running_operation: Option<&'a str>,
    /// Whether the cluster lock was read. Without it, operations of other hosts are unknown.
    pub is_lock_read: bool,
    /// The key for the test write.
    pub test_key: &'a str,
    pub options: Option<&'a RunOptions>,
}

const NO_RATES: &BTreeMap<MemberId, f64> = &BTreeMap::new();

impl<'a> PlanInput<'a> {
    /// Nothing is known but the view.
    pub const fn new(view: &'a ClusterView, cluster_name: &'a str, test_key: &'a str) -> Self {
        Self {
            view,
            cluster_name,
            endpoints: "",
            rates: NO_RATES,
            last_snapshot: None,
            last_snapshot_file: None,
            snapshot_first: None,
            different_data: &[],
            snapshot_space: None,
            running_operation: None,
            is_lock_read: false,
            test_key,
            options: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PlanError {
    #[error("{0}")]
    NothingToDo(String),
    #[error("{0}")]
    Impossible(String),
}

impl From<&str> for PlanError {
    fn from(reason: &str) -> Self {
        Self::Impossible(reason.to_owned())
    }
}

/// The reason to type a name before a compaction.
const COMPACTION_IS_FINAL: &str = "removed revisions cannot be restored";

/// A dialog must have space for the name twice: in the text and in the input field.
const MAX_NAME_CHARS: usize = 32;

/// The name if it can be typed on any keyboard, else the id.
fn name_to_type(name: &str, id: &str) -> String {
    let is_on_keyboard = |c: char| c.is_ascii_graphic() || c == ' ';
    let can_be_typed =
        name.chars().all(is_on_keyboard) && name.trim() == name && (1..=MAX_NAME_CHARS).contains(&name.len());
    if can_be_typed { name.to_owned() } else { id.to_owned() }
}

/// # Errors
/// When there is nothing to do, or too little is known of the cluster.
pub fn plan(request: &PlanRequest, input: PlanInput<'_>) -> Result<Plan, PlanError> {
    let cluster = input.view.cluster_id.ok_or("no member has responded yet")?;
    if let Some(endpoint) = input.view.blocking_proxy() {
        return Err(PlanError::Impossible(proxy_line(endpoint)));
    }
    if input.view.member_count() == 0 {
        return Err("the member list is unknown".into());
    }
    let mut builder = PlanBuilder::new(input, cluster, request);
    match request {
        PlanRequest::Compact(keep) => builder.compact(*keep)?,
        PlanRequest::Delete(request) => builder.delete(request)?,
        PlanRequest::Defragment(options) => builder.defragment(options),
        PlanRequest::MoveLeader { to } => builder.move_leader(*to),
        PlanRequest::Member(request) => builder.change_members(request)?,
        PlanRequest::Restart(request) => builder.restart(request)?,
        PlanRequest::CheckPerf { options, usage } => {
            builder.check_perf(options, usage.ok_or("the cluster was not observed")?);
        }
        PlanRequest::Disarm => builder.disarm()?,
        PlanRequest::HashCheck => builder.hash_check(),
        PlanRequest::Snapshot { member, folder, name, verify } => {
            builder.snapshot(*member, folder, name.as_deref(), *verify)?;
        }
        PlanRequest::RecoverNoSpace { folder, keep } => builder.recover(folder.as_deref(), *keep)?,
    }
    Ok(builder.finish())
}

struct PlanBuilder<'a> {
    input: PlanInput<'a>,
    plan: Plan,
}

impl<'a> PlanBuilder<'a> {
    fn new(input: PlanInput<'a>, cluster: ClusterId, request: &PlanRequest) -> Self {
        let at = input.view.at;
        let (nanoseconds, process) = (Timestamp::now().subsec_nanosecond(), std::process::id());
        let plan = Plan {
            id: PlanId(format!("{}.{nanoseconds:09}-{process:x}", at.strftime("%Y%m%dT%H%M%S"))),
            request: request.clone(),
            continues: None,
            made_at: at,
            cluster,
            cluster_name: input.cluster_name.to_owned(),
            endpoints: input.endpoints.to_owned(),
            title: String::new(),
            consequences: Vec::new(),
            steps: Vec::new(),
            instructions: Vec::new(),
            skipped: Vec::new(),
            missing: Vec::new(),
            checks: Vec::new(),
            confirm_reason: None,
            confirm_name: name_to_type(input.cluster_name, &cluster.short_name()),
            after_failure: OnStepFailure::Stop,
            options: input.options.cloned().unwrap_or_default(),
        };
        Self { input, plan }
    }

    fn finish(mut self) -> Plan {
        let blocks_clients = self.plan.steps.iter().any(|s| s.action.blocks_clients());
        if let Some(window) = self.plan.options.window.filter(|_| blocks_clients) {
            if window.is_open(self.input.view.at) {
                self.pass(format!("within {window}"));
            } else {
                let now = self.input.view.at.to_zoned(TimeZone::system());
                self.block(format!("it is {}, outside the window {window}", now.strftime("%H:%M %Z")));
            }
        }
        // Under an alarm, other hosts cannot write the lock.
        let knows_all_hosts = self.input.is_lock_read && self.input.view.alarms.is_empty();
        match self.input.running_operation {
            Some(title) => self.block(format!("another operation is running: {title}")),
            None if matches!(self.plan.request, PlanRequest::Snapshot { .. }) => {}
            None if knows_all_hosts => self.pass("no other operation is running"),
            None => self.pass("no other operation is running on this host"),
        }
        self.plan
    }

    fn add_check(&mut self, result: CheckResult, line: impl Into<String>) {
        self.plan.checks.push(PreflightCheck::new(result, line));
    }

    fn pass(&mut self, line: impl Into<String>) {
        self.add_check(CheckResult::Pass, line);
    }

    fn warn(&mut self, line: impl Into<String>) {
        self.add_check(CheckResult::Warn, line);
    }

    fn block(&mut self, line: impl Into<String>) {
        self.add_check(CheckResult::Block, line);
    }

    /// Blocks the plan unless the condition is met that the engine checks right before this action.
    fn condition_check(&mut self, action: &StepAction, pass_line: impl Into<String>) {
        self.require(conditions::check_before(self.plan.cluster, action, self.input.view), pass_line);
    }

    fn require(&mut self, condition: Condition, pass_line: impl Into<String>) {
        match condition {
            Condition::Met => self.pass(pass_line),
            Condition::NotYet(reason) | Condition::Failed(reason) => self.block(reason),
        }
    }

    fn add_consequence(&mut self, consequence: impl Into<String>) {
        self.plan.consequences.push(consequence.into());
    }

    fn step(&mut self, action: StepAction, title: String, etcdctl: String) {
        self.plan.steps.push(Step::new(action, title, etcdctl));
    }

    fn voters(&self) -> Vec<&'a MemberView> {
        self.input.view.members.iter().filter(|m| m.is_voter()).collect()
    }

    /// Checks that the voters are healthy and have caught up, that there is one leader, and that CORRUPT is not raised. An unhealthy
    /// voter blocks only a defragmentation that could cost the quorum.
    fn health_checks(&mut self) {
        let view = self.input.view;
        let voters = self.voters();
        let mut defragmented = self.plan.steps.iter().filter_map(|s| s.action.defragmented_member());
        let is_safe = defragmented.all(|m| conditions::can_defragment(view, m) == Condition::Met);
        let result = if is_safe { CheckResult::Warn } else { CheckResult::Block };
        let (healthy, unhealthy): (Vec<_>, Vec<_>) =
            voters.iter().copied().partition(|m| m.state.is_healthy());
        let count = format!("{} of {} voters healthy", healthy.len(), voters.len());
        let out_of_reach = view.out_of_reach_names();
        let check = |line: String| PreflightCheck { result, line, is_quorum_block: !is_safe };
        if unhealthy.is_empty() {
            self.pass(count);
        } else if out_of_reach.is_empty() {
            let names = labels(&unhealthy);
            let advice = if view.outage().is_some() {
                "Restore the quorum first, and do not remove a member while the quorum is lost".into()
            } else if is_safe && view.tolerated_failures() == Some(0) {
                "If another member fails now, the quorum is lost".into()
            } else if is_safe {
                "The others keep the quorum while one of them is defragmented".into()
            } else {
                format!(
                    "Repair {names}, then run this again: the quorum could be lost while another member is defragmented"
                )
            };
            let states = unhealthy.iter().map(|m| m.describe_state()).join(", ");
            self.plan.checks.push(check(format!("{states} ({count}). {advice}")));
        } else {
            self.plan.checks.push(check(format!(
                "{count}, and the health of {out_of_reach} is unknown: not reachable from this host; add a tunnel or another URL for each to --endpoints"
            )));
        }
        let leader = view.leader.map(|id| view.name_of(id)).unwrap_or_default();
        let term = view.term.map_or_else(String::new, |t| format!(", term {}", t.0));
        self.require(conditions::has_leader(view, self.plan.cluster), format!("one leader, {leader}{term}"));
        let (known, unknown): (Vec<_>, Vec<_>) =
            healthy.into_iter().partition(|m| conditions::lag(view, m).is_some());
        match known.iter().filter_map(|m| conditions::lag(view, m)).max() {
            _ if !unknown.is_empty() => self.warn(format!("the lag of {} is unknown", labels(&unknown))),
            None => self.warn("no voter is healthy, so the lag is unknown"),
            Some(lag) if lag <= conditions::MAX_LAG => self.pass(format!("lag {lag}")),
            Some(lag) => self.add_check(result, format!("a voter has a lag of {} entries", thousands(lag))),
        }
        self.require(conditions::no_corrupt(view), "no CORRUPT alarm");
    }

    fn compact(&mut self, keep: KeepRevisions) -> Result<(), PlanError> {
        let current = self.input.view.revision.ok_or("the current revision is unknown")?;
        let revision = match keep {
            KeepRevisions::From(revision) => revision,
            KeepRevisions::Last(n) => Revision(current.0.saturating_sub_unsigned(n)),
        };
        self.plan.title = format!("Compaction of {}", self.input.cluster_name);
        let compacted = self.input.view.compact_revision.map_or(0, |r| r.0);
        let shown = |r: i64| format_revision(Revision(r));
        let available = current.0.saturating_sub(compacted);
        if revision.0 <= compacted.max(0) {
            self.plan.skipped.push(match keep {
                KeepRevisions::Last(n) => format!(
                    "there are only {} revisions, and {} are to be kept: keep fewer",
                    shown(available),
                    thousands(n)
                ),
                KeepRevisions::From(_) => format!(
                    "revision {} is already compacted: the compact revision is {}",
                    shown(revision.0),
                    shown(compacted)
                ),
            });
            return Ok(());
        }
        let removed = revision.0.saturating_sub(compacted.max(1)).min(available);
        self.add_consequence(format!(
            "Removes about {} of {} revisions: all before revision {}. Every key keeps its newest value.",
            shown(removed),
            shown(available),
            shown(revision.0)
        ));
        self.add_consequence("Watchers from an older revision are cancelled. The db size stays the same until a defragmentation.");
        self.add_consequence(
            "The API server of Kubernetes compacts every five minutes by itself, but not under NOSPACE.",
        );
        self.plan.confirm_reason = Some(COMPACTION_IS_FINAL.into());
        self.compact_step(revision);
        let pass_line = format!("revision {} can be compacted", shown(revision.0));
        self.condition_check(&StepAction::Compact { revision }, pass_line);
        // A member that is only unreachable from this host can be healthy.
        let is_down = |m: &&MemberView| !m.state.is_responding() && m.state != MemberState::OutOfReach;
        let down: Vec<_> = self.voters().into_iter().filter(is_down).collect();
        let out_of_reach = self.input.view.out_of_reach_names();
        if !down.is_empty() {
            self.warn(format!("no response from {}: it compacts when it is back", labels(&down)));
        } else if out_of_reach.is_empty() {
            self.pass("every voter responds");
        } else {
            self.pass(format!("every voter responds except {out_of_reach}, not reachable from this host"));
        }
        self.snapshot_check();
        Ok(())
    }

    fn compact_step(&mut self, revision: Revision) {
        self.step(
            StepAction::Compact { revision },
            format!("compact to revision {}", format_revision(revision)),
            format!("etcdctl compact {} --physical", revision.0),
        );
    }

    fn hash_check(&mut self) {
        self.plan.title = format!("Hash check of {}", self.input.cluster_name);
        let mut voters = self.voters();
        voters.sort_by_key(|m| m.id == self.input.view.leader);
        let (responding, down): (Vec<_>, Vec<_>) = voters.into_iter().partition(|m| m.state.is_responding());
        let order = labels(&responding);
        self.add_consequence(format!(
            "Compares the data of {order} at one revision, in this order, and names the member with different data. It changes nothing."
        ));
        self.add_consequence("Each member reads all its keys, and clients of that member wait with their writes until it has finished.");
        let etcdctl = "etcdctl endpoint hashkv --cluster".into();
        self.step(StepAction::HashCheck, format!("compare {order}"), etcdctl);
        self.condition_check(&StepAction::HashCheck, "two voters or more respond");
        self.plan.skipped = down.iter().map(|m| format!("{}: {}", m.label(), m.state.label())).collect();
    }

    fn move_leader(&mut self, to: MemberId) {
        let name = self.input.view.name_of(to);
        self.plan.title = format!("Moving the leader to {name}");
        self.add_consequence("Writes wait during the election, usually 10 to 300 ms.");
        let Some(from) = self.input.view.leader else {
            self.block("no leader, so it cannot be moved");
            return;
        };
        if from == to {
            self.plan.skipped.push(format!("{name} is already the leader"));
            return;
        }
        self.plan.steps.push(Step::move_leader(self.input.view, from, to));
        self.condition_check(&StepAction::MoveLeader { from, to }, format!("{name} is healthy"));
        match self.input.view.member(to).and_then(|m| conditions::lag(self.input.view, m)) {
            None => self.warn(format!("the lag of {name} is unknown")),
            Some(..=conditions::MAX_LAG) => self.pass(format!("{name} has caught up")),
            Some(lag) => self.warn(format!(
                "{name} has a lag of {} entries: the leader accepts no writes until {name} has caught up, or until the election timeout",
                thousands(lag)
            )),
        }
    }
}

fn labels(members: &[&MemberView]) -> String {
    members.iter().map(|m| m.label()).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_is_not_moved_to_a_hung_member() {
        let healthy = crate::testing::healthy(3);
        let mut view = crate::testing::with_state(healthy, 1, MemberState::Hung, "no response");
        view.members[1].lag = None;
        view.members[1].status_at = None;
        let request = PlanRequest::MoveLeader { to: view.members[1].id.unwrap() };
        let plan = crate::testing::defrag_plan(&view, &request);
        assert!(plan.blocking_checks().any(|line| line.starts_with("m2 is hung")), "{:?}", plan.checks);
        assert!(plan.checks.iter().any(|c| c.line == "the lag of m2 is unknown"), "{:?}", plan.checks);
    }

    #[test]
    fn name_that_cannot_be_typed_is_replaced_by_the_id() {
        assert_eq!(name_to_type("prod-eu1", "c1"), "prod-eu1");
        for name in ["", " a", "früh", "\u{202e}x", &"n".repeat(33)] {
            assert_eq!(name_to_type(name, "c1"), "c1", "{name:?}");
        }
    }
}
