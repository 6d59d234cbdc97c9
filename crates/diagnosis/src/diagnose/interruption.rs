//! The finding about an operation that has not finished.

use super::finding::{Finding, FindingKind, MemberKey, RuleId};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Action, Means, NextStep};
use crate::model::{ClusterEvidence, MemberId, Sentence, Severity};

const MEANING: &str = "etcdtop was killed, its terminal was closed, or its host went down. etcd finishes a \
    call that was sent. Nothing resumes by itself: etcdtop makes a new plan for the remaining steps, and you \
    confirm it.";

/// An interrupted operation from the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interruption {
    pub plan: String,
    /// Which operation was interrupted, and where.
    pub line: Sentence,
    pub may_be_of_other_cluster: bool,
    pub remaining: RemainingSteps,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemainingSteps {
    /// `to_defragment` is `None` unless the operation is a defragmentation.
    Resumable { to_defragment: Option<Vec<MemberId>>, resumption: Resumption },
    /// Its request cannot be read, for this reason.
    Unknown(String),
    /// Nothing is left, for this reason.
    None(String),
}

/// How the user resumes an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// With a key of this dashboard.
    Key,
    /// With these arguments of etcdtop.
    Command(String),
    /// With this key, after opening the dashboard.
    InDashboard(String),
    /// Its plan cannot start now, for this reason.
    Blocked(String),
}

impl Interruption {
    /// A command has it only as a note: the journal of one host must not change its exit code.
    pub(super) fn add_to(
        &self,
        findings: &mut Vec<Finding>,
        evidence: &ClusterEvidence,
        is_on_dashboard: bool,
    ) {
        let mut severity = if is_on_dashboard { Severity::Warning } else { Severity::Note };
        let mut line = self.line.clone().with_short_names(evidence);
        let mut obstacle = None;
        let next = match &self.remaining {
            RemainingSteps::Resumable { to_defragment, resumption } => {
                if self.may_be_of_other_cluster {
                    line.push(", here or on another cluster with the same id");
                }
                let next = self.resume_step(to_defragment.is_some(), resumption, evidence);
                if let Resumption::Blocked(reason) = resumption {
                    obstacle = Some(reason);
                } else if let Some(members) = to_defragment {
                    resume_instead_of_defragmenting(findings, &next, members);
                }
                next
            }
            RemainingSteps::Unknown(_) | RemainingSteps::None(_) if !is_on_dashboard => return,
            RemainingSteps::Unknown(reason) => {
                line.push(format!("; {reason}"));
                harmless!("check the cluster, and plan it again")
            }
            RemainingSteps::None(reason) => {
                severity = Severity::Note;
                line.push(format!("; nothing left to resume: {reason}"));
                NextStep::default()
            }
        };
        let mut finding = Finding::new(RuleId::Interrupted, None, severity, line, next, MEANING);
        finding.kind = FindingKind::Interrupted;
        finding.observations.extend(obstacle.map(Sentence::from));
        // It is the first of its severity, so that the header has it.
        let is_last = finding.next.steps().is_empty();
        let at = findings.partition_point(|f| is_last || f.severity > severity);
        findings.insert(at, finding.with_subject(&self.plan));
    }

    fn resume_step(
        &self,
        defragments: bool,
        resumption: &Resumption,
        evidence: &ClusterEvidence,
    ) -> NextStep {
        let mut step = if defragments { "resume the defragmentation" } else { "resume it" }.to_owned();
        let means = match resumption {
            Resumption::Key => Means::Action(Action::Resume),
            Resumption::Command(arguments) => Means::Etcdtop(arguments.clone()),
            Resumption::InDashboard(key) => {
                step = format!("open the dashboard, and press {key} to {step}");
                Means::Shell(evidence.connection.etcdtop("").trim_end().into())
            }
            Resumption::Blocked(_) => {
                return Change::new("resume it later: its plan cannot start now").measured();
            }
        };
        if self.may_be_of_other_cluster {
            step += ", if it was this cluster";
        }
        Change::new(step).by(means).measured()
    }
}

/// Gives the step `resume` to the findings that advise a defragmentation for the `remaining` members.
/// A new one would stall the finished members again.
fn resume_instead_of_defragmenting(findings: &mut [Finding], resume: &NextStep, remaining: &[MemberId]) {
    let remaining: Vec<_> = remaining.iter().copied().map(MemberKey::Id).collect();
    for finding in findings.iter_mut().filter(|f| f.next.action() == Some(&Action::Defragment)) {
        if finding.line().members().all(|m| remaining.contains(&m.key)) {
            finding.next.clone_from(resume);
        }
    }
}
