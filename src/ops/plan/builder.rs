//! What a plan is made from, and the builder to which each operation adds its steps and checks. No I/O.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use thiserror::Error;

use super::conditions::{Condition, Refusal};
use super::run_options::RunOptions;
use super::{CheckResult, OnStepFailure, Plan, PlanId, PlanRequest, PreflightCheck, Step, StepAction};
use crate::advice::change::harmless;
use crate::advice::next_step::NextStep;
use crate::diagnose::Finding;
use crate::diagnose::history::defragmentations::DefragmentationHistory;
use crate::etcd::EtcdError;
use crate::model::{ClusterEvidence, ClusterId, MemberId, MemberState, MemberView, Part, Sentence, sentence};
use crate::ops::table::StepKind;
use crate::poll::PlanProbes;
use crate::snapshot::{DirectoryError, DirectorySpace};

/// Everything that the checks of a plan use, at one time.
#[derive(Clone, Debug, Default)]
pub struct PlanInput {
    pub evidence: Arc<ClusterEvidence>,
    pub probes: PlanProbes,
    /// The name that must be typed to confirm a dangerous plan.
    pub cluster_name: String,
    /// See [`Plan::endpoints`].
    pub endpoints: String,
    pub defragmentations: DefragmentationHistory,
    /// Whether the dashboard has seen no write lately. A command leaves it `false`.
    pub is_idle: bool,
    /// The lab adds this time to each defragmentation.
    pub defrag_delay: Option<Duration>,
    /// The last snapshot of this cluster that is known on this host.
    pub last_snapshot: Option<Timestamp>,
    pub last_snapshot_file: Option<PathBuf>,
    pub snapshot_directory: PathBuf,
    /// Whether a compaction or a defragmentation saves a snapshot into that directory first.
    pub has_snapshot: bool,
    /// Members whose data differed from that of the majority in the last hash check.
    /// No snapshot is saved from them.
    pub different_data: Vec<MemberId>,
    /// The space in the snapshot directory, or why no snapshot can be saved there. None if it is unknown.
    pub snapshot_space: Option<Result<DirectorySpace, DirectoryError>>,
    /// The running operation of this process. It blocks every plan.
    pub own_operation: Option<Refusal>,
    /// The running operation of another process. It blocks the plans that need the cluster lock.
    pub other_operation: Option<Refusal>,
    /// Findings, possibly from a longer observation than the view.
    pub findings: Vec<Finding>,
    /// Whether the cluster lock was read. Without it, operations of other hosts are unknown.
    pub is_lock_read: bool,
    pub test_key: String,
    pub options: RunOptions,
}

impl PlanInput {
    /// Nothing is known but the view.
    pub fn new(evidence: &ClusterEvidence, cluster_name: &str, test_key: &str) -> Self {
        let evidence = Arc::new(evidence.clone());
        Self { evidence, cluster_name: cluster_name.into(), test_key: test_key.into(), ..Self::default() }
    }
}

/// Why a request has no plan. The texts are messages for the user.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PlanError {
    #[error("{0}")]
    NothingToDo(Sentence),
    #[error("{0}")]
    Impossible(Refusal),
    /// The member that was asked did not respond.
    #[error("{0}")]
    Unreachable(String),
}

impl PlanError {
    pub(in crate::ops) fn impossible(reason: impl fmt::Display) -> Self {
        Self::Impossible(reason.to_string().into())
    }

    /// Returns the error for a failed read of the cluster.
    pub(in crate::ops) fn from_read(cause: &EtcdError, message: String) -> Self {
        use MemberState::{Hung, OutOfReach, Refused, Restarting, Starting, Tls, Unreachable};
        match cause.state() {
            Refused | Unreachable | OutOfReach | Tls | Hung | Starting | Restarting => {
                Self::Unreachable(message)
            }
            _ => Self::Impossible(message.into()),
        }
    }
}

impl From<Refusal> for PlanError {
    fn from(refusal: Refusal) -> Self {
        Self::Impossible(refusal)
    }
}

impl From<&str> for PlanError {
    fn from(reason: &str) -> Self {
        Self::Impossible(reason.into())
    }
}

/// A dialog must have space for the name twice: in the text and in the input field.
const MAX_NAME_CHARS: usize = 32;

/// Returns the name if it can be typed on any keyboard, else the id.
pub fn name_to_type(name: &str, id: &str) -> String {
    let is_on_keyboard = name.chars().all(|c| c.is_ascii_graphic() || c == ' ');
    let can_be_typed = is_on_keyboard && name.trim() == name && (1..=MAX_NAME_CHARS).contains(&name.len());
    if can_be_typed { name.to_owned() } else { id.to_owned() }
}

/// Returns the value of `--confirm` for a change of one member. It is the same on a terminal and in a pipe.
pub fn member_confirmation_name(id: MemberId, m: &MemberView) -> String {
    // Only its own host knows the name of a new member, and the removed member often had the same.
    let label = if m.name.is_empty() { m.address_label() } else { m.full_label() };
    name_to_type(&label, &id.to_string())
}

/// Returns the name that the user types to confirm a change of the whole cluster.
pub(crate) fn confirmation_name(evidence: &ClusterEvidence, cluster: ClusterId, name: &str) -> String {
    // A name that many clusters have would also confirm a plan for the wrong one.
    let is_shared = evidence.connection.pods.as_ref().is_some_and(|pods| pods.context.has_default_name());
    name_to_type(if is_shared { "" } else { name }, &cluster.short_name())
}

pub struct PlanBuilder<'a> {
    pub input: &'a PlanInput,
    pub plan: Plan,
}

impl<'a> PlanBuilder<'a> {
    pub fn new(input: &'a PlanInput, cluster: ClusterId, request: &PlanRequest) -> Self {
        let at = input.evidence.at;
        let nanoseconds = Timestamp::now().subsec_nanosecond();
        let process = std::process::id();
        let plan = Plan {
            id: PlanId(format!("{}.{nanoseconds:09}-{process:x}", at.strftime("%Y%m%dT%H%M%S"))),
            request: request.clone(),
            continues: None,
            made_at: at,
            cluster,
            cluster_name: input.cluster_name.clone(),
            endpoints: input.endpoints.clone(),
            title: Sentence::default(),
            consequences: Vec::new(),
            data_consequences: Vec::new(),
            copy_rows: Vec::new(),
            steps: Vec::new(),
            instructions: Vec::new(),
            skipped: Vec::new(),
            missing: Vec::new(),
            checks: Vec::new(),
            different_data: input.different_data.clone(),
            is_locked_out: false,
            confirm_reason: None,
            confirm_name: confirmation_name(&input.evidence, cluster, &input.cluster_name),
            after_failure: OnStepFailure::Stop,
            options: input.options.clone(),
        };
        Self { input, plan }
    }

    pub fn finish(mut self) -> Plan {
        let blocks_clients = self.plan.steps.iter().any(|s| s.action.blocks_clients());
        if blocks_clients && let Some(window) = self.plan.options.window {
            if window.is_open(self.input.evidence.at) {
                self.pass(format!("within {window}"));
            } else {
                let now = self.input.evidence.at.to_zoned_datetime(TimeZone::system());
                self.block(
                    format!("it is {}, outside the window {window}", now.strftime("%H:%M %Z")),
                    harmless!("run it again within the window, or without --window"),
                );
            }
        }
        // Under an alarm, other hosts cannot write the lock.
        let knows_all_hosts = self.input.is_lock_read && self.input.evidence.alarms.is_empty();
        let needs_lock = self.plan.request.properties().needs_lock;
        let other_operation = if needs_lock { self.input.other_operation.as_ref() } else { None };
        match self.input.own_operation.as_ref().or(other_operation) {
            Some(running) => {
                self.plan.is_locked_out = true;
                self.block(
                    sentence!("another operation is running: {}", &running.reason),
                    running.next.clone(),
                );
            }
            None if !needs_lock => {}
            None if knows_all_hosts => self.pass("no other operation is running"),
            None => self.pass("no other operation is running on this host"),
        }
        self.plan
    }

    /// Returns the cluster as a part of a title.
    pub fn of_cluster(&self) -> Part {
        Part::Cluster(self.input.cluster_name.clone())
    }

    pub fn pass(&mut self, line: impl Into<Sentence>) {
        self.plan.checks.push(PreflightCheck::new(CheckResult::Pass, line));
    }

    pub fn warn(&mut self, line: impl Into<Sentence>) {
        self.plan.checks.push(PreflightCheck::new(CheckResult::Warn, line));
    }

    /// `next` tells the user how to get further.
    pub fn block(&mut self, reason: impl Into<Sentence>, next: NextStep) {
        let next = next.with_flags(&self.input.evidence.connection);
        self.plan.checks.push(PreflightCheck::from_refusal(Refusal::new(reason, next)));
    }

    pub fn block_or_warn(&mut self, blocks: bool, reason: impl Into<Sentence>, next: NextStep) {
        if blocks {
            self.block(reason, next);
        } else {
            self.warn(Refusal::new(reason, next).line());
        }
    }

    pub fn require(&mut self, condition: Condition, pass_line: impl Into<Sentence>) {
        match condition {
            Condition::Met => self.pass(pass_line),
            Condition::NotYet(refusal) | Condition::Failed(refusal) => {
                self.block(refusal.reason, refusal.next);
            }
        }
    }

    pub fn add_consequence(&mut self, consequence: impl Into<Sentence>) {
        self.plan.consequences.push(consequence.into());
    }

    /// See [`Plan::data_consequences`].
    pub fn add_data_consequence(&mut self, consequence: Sentence) {
        self.plan.data_consequences.push(consequence);
    }

    pub fn step(&mut self, action: StepAction, title: impl Into<Sentence>, etcdctl: String) {
        self.plan.steps.push(Step::new(action, title.into(), etcdctl));
    }

    pub fn compacts(&self) -> bool {
        self.plan.has_step(StepKind::Compact)
    }

    pub fn voters(&self) -> Vec<&'a MemberView> {
        self.input.evidence.voters().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_that_cannot_be_typed_is_replaced_by_the_id() {
        assert_eq!(name_to_type("prod-eu1", "c1"), "prod-eu1");
        for name in ["", " a", "früh", "\u{202e}x", &"n".repeat(33)] {
            assert_eq!(name_to_type(name, "c1"), "c1", "{name:?}");
        }
    }

    #[test]
    fn lost_connection_is_no_refusal() {
        for (cause, is_unreachable) in [
            (EtcdError::ConnectionLost { reason: "reset".into() }, true),
            (EtcdError::Timeout { after: std::time::Duration::ZERO }.not_sent(), true),
            (EtcdError::PermissionDenied, false),
            (EtcdError::NoLeader, false),
        ] {
            let error = PlanError::from_read(&cause, String::new());
            assert_eq!(matches!(error, PlanError::Unreachable(_)), is_unreachable, "{cause}");
        }
    }
}
