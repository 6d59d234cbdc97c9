//! The effect of a plan in a few sentences, for the dialog of the dashboard and for the command line.

use std::path::Path;

use itertools::Itertools;

use super::{Plan, PlanRequest, StepAction};
use crate::model::keys::revisions::format_revision;
use crate::model::units::quantity;
use crate::model::{Bytes, ClusterView, Sentence, sentence};
use crate::ops::operations::compact::count_removed;
use crate::ops::operations::defrag::leader::describe_leader_effect;
use crate::ops::operations::member::MemberRequest;
use crate::ops::table::StepKind;
use crate::ops::table::properties::Scope;

/// What a plan does to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlanEffect {
    pub summary: Vec<Sentence>,
    /// The consequences that are not in `summary`. A dialog has them only in its details.
    pub remarks: Vec<Sentence>,
}

impl Plan {
    /// `view` is the view from which the plan was made. `defragment` is the key or the command that starts a
    /// defragmentation.
    pub fn effect(&self, view: &ClusterView, defragment: &str) -> PlanEffect {
        let (resumes, consequences) = self.consequences.split_at(usize::from(self.continues.is_some()));
        let mut effect = PlanEffect { summary: resumes.to_vec(), remarks: Vec::new() };
        if let Some(summary) = self.summarize(view, defragment) {
            effect.summary.extend(summary);
            // No step shows a move of the leader, and each choice has a risk.
            effect.remarks.extend(describe_leader_effect(self, view).map(Sentence::from));
            return effect;
        }
        let mut others = consequences.iter();
        effect.summary.push(Sentence::join(others.by_ref().take(2), " "));
        effect.remarks = others.cloned().collect();
        effect
    }

    /// Returns whether it can lose data, a member or the quorum. A refusal then shows the effect too, because
    /// the user may do the same with another tool.
    pub fn can_cause_loss(&self) -> bool {
        self.has_step(StepKind::Compact)
            || self.describe_risk().is_some()
            || matches!(self.request, PlanRequest::Member(MemberRequest::AddVoter { .. }))
    }

    /// Returns why the name must be typed. The summary of a plan that frees space already says that.
    pub fn describe_risk(&self) -> Option<&Sentence> {
        if self.request.properties().scope == Scope::Space {
            return None;
        }
        self.confirm_reason.as_ref()
    }

    /// Returns the directory of the snapshot that keeps what the later steps remove.
    pub fn backup_directory(&self) -> Option<&Path> {
        match &self.steps.first()?.action {
            StepAction::Snapshot { file, .. } if self.can_cause_loss() => file.parent(),
            _ => None,
        }
    }

    /// Returns `None` if the consequences are short enough.
    fn summarize(&self, view: &ClusterView, defragment: &str) -> Option<Vec<Sentence>> {
        let compaction = self.steps.iter().rev().find_map(|step| match step.action {
            StepAction::Compact { revision } => Some(revision),
            _ => None,
        });
        let stall = self.describe_stall();
        Some(match (&self.request, compaction) {
            (PlanRequest::Compact(_), Some(revision)) => vec![
                sentence!(
                    "Removes {} for good. Every key keeps its newest value.",
                    quantity(count_removed(view, revision), "old revision")
                ),
                sentence!("Watchers older than revision {} are cancelled.", format_revision(revision)),
                sentence!("The files shrink only after a defragmentation ({defragment})."),
            ],
            (PlanRequest::Defragment(_) | PlanRequest::RecoverNoSpace { .. }, Some(_)) => {
                let mut sentences = vec![
                    "Removes old revisions for good, and cancels the watchers that need them.".into(),
                    "Every key keeps its newest value.".into(),
                ];
                sentences.extend(stall);
                sentences
            }
            (PlanRequest::Defragment(_), None) => match self.reclaimable() {
                Bytes(0) => vec![sentence!("Reclaims nothing. {}", stall?)],
                size => vec![sentence!("Reclaims about {}. {}", size.to_string(), stall?)],
            },
            (PlanRequest::RecoverNoSpace { .. }, None) => vec![stall?],
            (PlanRequest::Snapshot { .. }, _) => vec!["Changes nothing in the cluster.".into()],
            _ => return None,
        })
    }

    /// Returns `None` if no step defragments a member.
    fn describe_stall(&self) -> Option<Sentence> {
        let steps = self.steps.iter().filter(|s| s.action.defragmented_member().is_some()).collect_vec();
        let is_non_blocking = self.is_non_blocking();
        let stall = match steps[..] {
            [] => return None,
            [only] => {
                let name = only.defragmented_name().map_or("The member".into(), Sentence::from);
                let effect =
                    if is_non_blocking { "stalls only at the end" } else { "stops responding for a time" };
                sentence!("{} {effect}", name)
            }
            _ if is_non_blocking => "Each member stalls only at the end of its turn".into(),
            _ => "Members stop responding, one at a time".into(),
        };
        // The dialog of a longer plan has no row for each member, so the sentence has the longest time.
        Some(match steps.iter().filter_map(|step| step.forecast).max_by_key(|stall| stall.longest()) {
            Some(forecast) if !self.is_plain_defragmentation() => sentence!("{}: {forecast}.", stall),
            _ => sentence!("{}.", stall),
        })
    }

    /// Returns whether each of its members copies the db in the background. See [`StallForecast::stall_percent`].
    ///
    /// [`StallForecast::stall_percent`]: crate::model::cluster::stall_forecast::StallForecast::stall_percent
    pub(in crate::ops) fn is_non_blocking(&self) -> bool {
        let mut forecasts = self.steps.iter().filter_map(|step| step.forecast).peekable();
        forecasts.peek().is_some() && forecasts.all(|forecast| forecast.stall_percent.is_some())
    }

    pub(in crate::ops) fn describe_blocking(&self) -> &'static str {
        if self.is_non_blocking() {
            return "each member blocks its clients at the end of its defragmentation";
        }
        "each member blocks its clients while it is defragmented"
    }

    /// Returns whether it only defragments, possibly after a snapshot.
    pub(crate) fn is_plain_defragmentation(&self) -> bool {
        matches!(self.request, PlanRequest::Defragment(_))
            && self.steps.iter().all(|s| s.action.is_rolling() || s.action.kind() == StepKind::Snapshot)
    }

    /// Returns the bytes that all steps together are expected to reclaim.
    pub(in crate::ops) fn reclaimable(&self) -> Bytes {
        let steps = self.steps.iter().filter(|s| s.action.defragmented_member().is_some());
        Bytes(steps.filter_map(|s| Some(s.before?.saturating_sub(s.after?).0)).fold(0, u64::saturating_add))
    }
}
