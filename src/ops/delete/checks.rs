//! What must be true before a deletion. No I/O.

use crate::model::revisions::format_revision;
use crate::model::{ClusterId, ClusterView};
use crate::ops::conditions::Condition::{self, Met, NotYet};
use crate::ops::conditions::{all, has_leader, no_corrupt};
use crate::ops::plan::{Plan, PlanRequest, StepAction};

pub(in crate::ops) fn check_before(cluster: ClusterId, view: &ClusterView) -> Condition {
    all([has_leader(view, cluster), no_corrupt(view)])
}

/// The snapshot before a deletion must contain the counted keys, so its member must have applied their revision.
pub(in crate::ops) fn has_keys_to_delete(plan: &Plan, action: &StepAction, view: &ClusterView) -> Condition {
    let (PlanRequest::Delete(request), StepAction::Snapshot { member, .. }) = (&plan.request, action) else {
        return Met;
    };
    let applied = view.member(*member).and_then(|m| Some(m.status.as_ref()?.revision));
    request.size.filter(|size| applied < Some(size.revision)).map_or(Met, |size| {
        let (name, revision) = (view.name_of(*member), format_revision(size.revision));
        NotYet(format!("{name} has not reached revision {revision}, so its snapshot could lack the keys"))
    })
}
