//! What must be true before and during a performance check. No I/O.

use super::PerfOptions;
use crate::model::units::percent;
use crate::model::{Bytes, ClusterId, ClusterView, Quota};
use crate::ops::conditions::Condition::{self, Failed, Met};
use crate::ops::conditions::{all, has_leader, is_healthy, is_steady};

pub(super) const DEFAULT_QUOTA: Bytes = Bytes(2 << 30);

/// The rest of the quota is for other clients, and for the removal of the test keys.
pub(super) const MAX_PERF_QUOTA_SHARE: f64 = 0.8;

pub(in crate::ops) fn check_before(
    cluster: ClusterId,
    view: &ClusterView,
    options: &PerfOptions,
) -> Condition {
    all([can_keep_writing(view, cluster), is_steady(view), can_grow(view, options.max_growth())])
}

/// Returns whether a performance check may continue. A lag is normal under its load.
pub(super) fn can_keep_writing(view: &ClusterView, cluster: ClusterId) -> Condition {
    let no_alarm = view.alarms.first().map_or(Met, |a| {
        Failed(format!("{} is raised: run {}", a.kind, view.connection.etcdtop("diagnose")))
    });
    let voters = all(view.members.iter().filter(|m| m.is_voter()).map(is_healthy));
    all([no_alarm, voters, has_leader(view, cluster), can_grow(view, Bytes(0))])
}

/// Learners count too, because they also raise NOSPACE.
fn can_grow(view: &ClusterView, growth: Bytes) -> Condition {
    all(view.members.iter().filter(|m| m.listed && m.quota() != Quota::Unlimited).filter_map(|m| {
        let size = Bytes(m.db_size()?.0.saturating_add(growth.0));
        let quota = m.quota().bytes().unwrap_or(DEFAULT_QUOTA);
        let (verb, advice) = match growth.0 {
            0 => ("is", "compact and defragment"),
            _ => ("could reach", "use a smaller --load or --duration"),
        };
        let (name, limit) = (m.label(), percent(MAX_PERF_QUOTA_SHARE));
        (size.share_of(quota) > MAX_PERF_QUOTA_SHARE).then(|| {
            Failed(format!(
                "the db size of {name} {verb} {size}, above {limit} of its quota {quota}: {advice}"
            ))
        })
    }))
}
