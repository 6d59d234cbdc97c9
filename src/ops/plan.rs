//! A plan and what it consists of: plain data, which does not change after the plan was made. Journals and recordings store it.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::defrag_rule::DefragRule;
use super::delete::{DeleteRequest, DeleteSize, DeleteTarget};
use super::member_request::{MemberChange, MemberRequest};
use super::perf::{ClusterUsage, PerfOptions};
use super::restart::RestartRequest;
use super::run_options::{Permille, RunOptions};
use crate::model::text::shell_quoted;
use crate::model::{AlarmKind, Bytes, ClusterId, ClusterView, MemberId, Revision};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlanRequest {
    Compact(KeepRevisions),
    /// A rolling defragmentation: one member at a time.
    Defragment(DefragOptions),
    MoveLeader {
        to: MemberId,
    },
    Disarm,
    Snapshot {
        /// None: the healthiest follower.
        member: Option<MemberId>,
        folder: PathBuf,
        /// The name of the file. None: cluster, time and revision.
        name: Option<String>,
        #[serde(default)]
        verify: VerifyLevel,
    },
    HashCheck,
    /// Snapshot, compact, defragment, disarm, and a test write.
    RecoverNoSpace {
        /// For the snapshot. None: no snapshot.
        folder: Option<PathBuf>,
        /// Number of revisions.
        keep: u64,
    },
    Delete(DeleteRequest),
    Member(MemberRequest),
    CheckPerf {
        options: PerfOptions,
        /// `None` until the cluster is observed. A plan needs it.
        usage: Option<ClusterUsage>,
    },
    Restart(RestartRequest),
}

impl PlanRequest {
    /// Whether it belongs to `etcdtop member`. Such a plan has no sizes and no estimates.
    pub const fn is_member_operation(&self) -> bool {
        matches!(self, Self::Member(_) | Self::Restart(_))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DefragOptions {
    /// Empty: every voter.
    pub members: Vec<MemberId>,
    #[serde(rename = "without", skip_serializing_if = "Vec::is_empty")]
    pub excluded: Vec<MemberId>,
    /// Move the leader before its member is defragmented.
    pub move_leader: bool,
    /// Defragment only members for which this is true when it is their turn.
    pub rule: Option<DefragRule>,
    /// The quota that the rule assumes for members that do not report theirs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<Bytes>,
    /// Compact first, and keep this number of revisions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compact: Option<u64>,
    /// Disarm NOSPACE afterwards, if it is raised.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disarm: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeepRevisions {
    /// The newest revisions, by number.
    Last(u64),
    /// This revision and all newer ones.
    From(Revision),
}

/// How a snapshot is verified before it gets its final name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VerifyLevel {
    /// The checksum of the stream, and every page.
    Fast,
    /// Also everything else that can be checked in the file.
    #[default]
    Full,
}

/// What a step does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(tag = "do", rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum StepAction {
    /// `KV.Compact` with `physical`, so that the member responds when it has finished.
    Compact {
        /// Older revisions are removed.
        revision: Revision,
    },
    /// `Maintenance.Defragment` on one member.
    Defragment {
        /// A voter: learners cannot be defragmented.
        member: MemberId,
    },
    MoveLeader {
        /// The leader when the plan was made. The call is sent to the current leader.
        from: MemberId,
        to: MemberId,
    },
    Disarm {
        /// None: all members that raise it at that time, as etcdctl does it. That is right for NOSPACE. A CORRUPT alarm that was raised
        /// after the plan was made must stay.
        member: Option<MemberId>,
        alarm: AlarmKind,
        /// NOSPACE is only disarmed while every db is below this share of its quota.
        #[serde(default)]
        below: Permille,
    },
    /// `Maintenance.Snapshot` into a file.
    Snapshot {
        member: MemberId,
        file: PathBuf,
        /// Whether the revision is added to the name: `x.db` becomes `x-rev1285023.db`.
        #[serde(default)]
        numbered: bool,
        #[serde(default)]
        verify: VerifyLevel,
    },
    /// `Maintenance.HashKV`, one voter at a time.
    HashCheck,
    /// A put and a delete of a key of etcdtop.
    #[serde(rename = "prove_write")]
    #[strum(serialize = "prove_write")]
    TestWrite {
        /// `etcdtop/proof`, or with another prefix by `--test-key-prefix`.
        key: String,
    },
    /// `KV.DeleteRange` in batches, for the keys that no client has written since they were counted.
    Delete { target: DeleteTarget, size: DeleteSize },
    /// A change of the member list.
    Member { change: MemberChange },
    /// `KV.Put` at a fixed rate, and the removal of these keys.
    CheckPerf { options: PerfOptions },
    /// No call: the user restarts the member.
    Restart {
        member: MemberId,
        /// The user has confirmed that the other voters are too few for a quorum.
        has_downtime: bool,
    },
}

impl StepAction {
    /// The value of `do` in JSON reports.
    pub fn name(&self) -> &'static str {
        self.member_change().map_or_else(|| self.into(), Into::into)
    }

    pub const fn member_change(&self) -> Option<&MemberChange> {
        match self {
            Self::Member { change } => Some(change),
            _ => None,
        }
    }

    /// The member that the step is shown at.
    pub const fn member(&self) -> Option<MemberId> {
        match self {
            Self::Defragment { member } | Self::Snapshot { member, .. } | Self::Restart { member, .. } => {
                Some(*member)
            }
            Self::Disarm { member, .. } => *member,
            Self::MoveLeader { to, .. } => Some(*to),
            Self::Member { change } => change.member(),
            Self::Compact { .. }
            | Self::HashCheck
            | Self::TestWrite { .. }
            | Self::Delete { .. }
            | Self::CheckPerf { .. } => None,
        }
    }

    pub const fn defragmented_member(&self) -> Option<MemberId> {
        match self {
            Self::Defragment { member } => Some(*member),
            _ => None,
        }
    }

    pub const fn restarted_member(&self) -> Option<MemberId> {
        match self {
            Self::Restart { member, .. } => Some(*member),
            _ => None,
        }
    }

    /// False for a snapshot and a hash check, which only read.
    pub const fn changes_cluster(&self) -> bool {
        !matches!(self, Self::Snapshot { .. } | Self::HashCheck)
    }

    /// Whether it needs the cluster lock and is refused in read-only mode, because it changes the cluster or makes writes wait.
    pub const fn is_exclusive(&self) -> bool {
        self.changes_cluster() || self.blocks_clients()
    }

    /// Whether it is part of a rolling defragmentation.
    pub const fn is_rolling(&self) -> bool {
        matches!(self, Self::Defragment { .. } | Self::MoveLeader { .. })
    }

    /// Whether clients may have to wait for it. It only starts within the window of the plan.
    pub const fn blocks_clients(&self) -> bool {
        self.is_rolling()
            || matches!(
                self,
                Self::Compact { .. } | Self::HashCheck | Self::Delete { .. } | Self::CheckPerf { .. }
            )
    }

    /// Whether it goes through Raft, so that any voter can forward it.
    pub const fn runs_on_any_voter(&self) -> bool {
        !matches!(
            self,
            Self::Defragment { .. } | Self::Restart { .. } | Self::Snapshot { .. } | Self::HashCheck
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub action: StepAction,
    /// For example `defragment m1`.
    pub title: String,
    /// From the last defragmentation of the member.
    pub estimate: Option<Duration>,
    /// The db size when the plan was made.
    pub before: Option<Bytes>,
    /// The expected db size after the step.
    pub after: Option<Bytes>,
    /// Whether the member may be defragmented while it is the leader.
    #[serde(rename = "as_leader")]
    pub can_be_leader: bool,
    /// The same as a shell command.
    pub etcdctl: String,
    /// Shown beside the title, such as the quorum after the step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckResult {
    Pass,
    /// The user can run the plan anyway.
    Warn,
    /// The plan cannot run.
    Block,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreflightCheck {
    #[serde(rename = "verdict")]
    pub result: CheckResult,
    pub line: String,
    /// Whether it blocks the plan because too few voters are healthy. No file stores a blocked plan.
    #[serde(skip)]
    pub is_quorum_block: bool,
}

impl PreflightCheck {
    pub fn new(result: CheckResult, line: impl Into<String>) -> Self {
        Self { result, line: line.into(), is_quorum_block: false }
    }
}

impl Step {
    pub(super) fn new(action: StepAction, title: String, etcdctl: String) -> Self {
        Self {
            action,
            title,
            estimate: None,
            before: None,
            after: None,
            can_be_leader: false,
            etcdctl,
            note: None,
        }
    }

    /// A move of the leader from one member to another.
    pub(super) fn move_leader(view: &ClusterView, from: MemberId, to: MemberId) -> Self {
        let title = format!("move leader {} to {}", view.name_of(from), view.name_of(to));
        let etcdctl = format!("etcdctl move-leader {to} --endpoints={}", endpoint_argument(view, from));
        Self::new(StepAction::MoveLeader { from, to }, title, etcdctl)
    }
}

/// The member's endpoint as an argument of a shell command.
pub(super) fn endpoint_argument(view: &ClusterView, id: MemberId) -> String {
    let endpoint = view.member(id).and_then(|m| m.endpoint.as_ref());
    endpoint.map_or_else(|| "ENDPOINT".to_owned(), |e| shell_quoted(e.raw()))
}

/// What happens to the other steps when one fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnStepFailure {
    Stop,
    /// The other steps run if their own conditions are met.
    #[serde(rename = "go_on")]
    Continue,
}

/// The time at which the plan was made, nanoseconds and the process id.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PlanId(pub String);

impl fmt::Display for PlanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub id: PlanId,
    pub request: PlanRequest,
    /// The interrupted plan that this one resumes.
    pub continues: Option<PlanId>,
    pub made_at: Timestamp,
    pub cluster: ClusterId,
    pub cluster_name: String,
    /// The endpoints that the user gave, in short. It is empty if a context names the cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub endpoints: String,
    /// `Rolling defragmentation of prod-eu1`.
    pub title: String,
    /// What it does to the cluster, one sentence each.
    pub consequences: Vec<String>,
    pub steps: Vec<Step>,
    /// How the user starts a new member after it was added, or restarts a member, line by line.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instructions: Vec<String>,
    /// What is not done, and why: `m4: a learner cannot be defragmented`.
    pub skipped: Vec<String>,
    /// Members that were asked for by name and are down. They are in `skipped`, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    pub checks: Vec<PreflightCheck>,
    /// Why the name must be typed although no check warns.
    #[serde(rename = "danger")]
    pub confirm_reason: Option<String>,
    #[serde(rename = "name_to_type")]
    pub confirm_name: String,
    pub after_failure: OnStepFailure,
    #[serde(rename = "terms", default)]
    pub options: RunOptions,
}

impl Plan {
    pub const fn instructions_heading(&self) -> &'static str {
        match self.request {
            PlanRequest::Restart(_) => "When etcdtop names a member",
            _ => "When the member has been added",
        }
    }

    /// The lines of the checks that block the plan.
    pub fn blocking_checks(&self) -> impl Iterator<Item = &str> {
        self.checks.iter().filter(|c| c.result == CheckResult::Block).map(|c| c.line.as_str())
    }

    /// The name that must be typed to confirm the plan. None if pressing the button is enough.
    pub fn required_name(&self) -> Option<&str> {
        let has_warning = || self.checks.iter().any(|c| c.result == CheckResult::Warn);
        let is_required = self.changes_cluster() && (self.confirm_reason.is_some() || has_warning());
        is_required.then_some(self.confirm_name.as_str())
    }

    pub fn changes_cluster(&self) -> bool {
        self.steps.iter().any(|s| s.action.changes_cluster())
    }

    pub fn is_exclusive(&self) -> bool {
        self.steps.iter().any(|s| s.action.is_exclusive())
    }

    /// Whether a step may only start when it is in the journal. Reading and moving the leader leave nothing unfinished that the next
    /// start must know of, so they are possible with a full disk.
    pub fn needs_journal(&self) -> bool {
        self.steps
            .iter()
            .any(|s| s.action.changes_cluster() && !matches!(s.action, StepAction::MoveLeader { .. }))
    }

    /// The sum over all steps. None if one is unknown.
    pub fn estimate(&self) -> Option<Duration> {
        self.steps.iter().map(|s| s.estimate).sum()
    }
}
