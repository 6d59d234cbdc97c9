use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::model::cluster::defragmentation::{Defragmentation, StallSource};
use crate::model::{Alarm, AlarmKind, ClusterEvidence, MetricsSample};
use crate::ops::plan::planner::{PlanInput, plan};
use crate::ops::plan::{CheckResult, Plan, PlanRequest};
use crate::testing::healthy;

/// Each member has a db size, and a reclaimable size. Both are in KiB.
fn with_sizes(sizes: [(u64, u64); 3]) -> ClusterEvidence {
    let mut view = healthy(3);
    for (m, (size, gain)) in view.members.iter_mut().zip(sizes) {
        let status = m.status.as_mut().unwrap();
        status.db_size = Some(Bytes(size << 10));
        status.db_size_in_use = Some(Bytes((size - gain) << 10));
    }
    view
}

fn half_done() -> ClusterEvidence {
    with_sizes([(30_000, 20_000), (10_000, 24), (10_000, 24)])
}

fn needing_gain() -> DefragOptions {
    DefragOptions { needs_gain: true, ..DefragOptions::default() }
}

fn plan_with(input: &PlanInput, options: DefragOptions) -> Plan {
    plan(&PlanRequest::Defragment(options), input).unwrap()
}

fn planned(input: &PlanInput, options: DefragOptions) -> String {
    plan_with(input, options)
        .steps
        .iter()
        .filter_map(|step| Some(step.defragmented_name()?.label()))
        .join(",")
}

fn input(view: &ClusterEvidence) -> PlanInput {
    PlanInput { last_snapshot: Some(view.at), ..PlanInput::new(view, "prod", "k") }
}

#[test]
fn gain_needs_a_share_and_a_size() {
    let view = with_sizes([(2_000, 1_000), (1_000_000, 19_000), (1_000_000, 21_000)]);
    assert_eq!(planned(&input(&view), needing_gain()), "m3");
}

#[test]
fn choice_of_the_user_beats_the_gain() {
    let view = half_done();
    let [m1, m2] = [0, 1].map(|i| view.members[i].id.unwrap());
    let mut options = needing_gain();
    for (member, is_selected, expected) in
        [(m2, true, "m2,m1"), (m1, false, "m2"), (m1, true, "m2,m1"), (m2, false, "m1")]
    {
        options.select(member, is_selected);
        assert_eq!(planned(&input(&view), options.clone()), expected);
    }
}

#[test]
fn member_that_is_selected_again_is_still_judged_after_the_compaction() {
    let m1 = half_done().members[0].id.unwrap();
    let mut options = DefragOptions { compact: Some(0), ..needing_gain() };
    options.select(m1, false);
    options.select(m1, true);
    assert_eq!(options, DefragOptions { compact: Some(0), ..needing_gain() });
}

#[test]
fn no_member_is_skipped_before_a_compaction_or_under_nospace() {
    let mut view = half_done();
    assert_eq!(planned(&input(&view), DefragOptions { compact: Some(0), ..needing_gain() }), "m2,m3,m1");
    view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
    assert_eq!(planned(&input(&view), needing_gain()), "m2,m3,m1");
}

#[test]
fn idle_member_is_skipped_only_if_its_last_defragmentation_follows_its_last_compaction() {
    let mut view = half_done();
    let minutes_ago = |minutes| healthy(1).at - Duration::from_mins(minutes);
    for m in &mut view.members {
        let sample = MetricsSample {
            compactions: Some(1),
            compacted_at: Some(minutes_ago(5)),
            ..MetricsSample::default()
        };
        m.metrics = Some(Arc::new(sample));
    }
    let mut input = input(&view);
    input.defragmentations.journal = [(1, 9), (2, 1)]
        .map(|(i, ago)| {
            Defragmentation::new(
                view.members[i].id.unwrap(),
                minutes_ago(ago),
                minutes_ago(ago),
                StallSource::Journal,
            )
        })
        .into();
    assert_eq!(planned(&input, needing_gain()), "m1");
    assert_eq!(planned(&PlanInput { is_idle: true, ..input.clone() }, needing_gain()), "m2,m1");
    view.compact_revision = view.revision;
    assert_eq!(planned(&PlanInput { evidence: Arc::new(view), ..input }, needing_gain()), "m2,m1");
}

#[test]
fn command_keeps_all_members_and_its_warning_names_the_flag() {
    let warning = |view: &ClusterEvidence, options| {
        let checks = plan_with(&input(view), options).checks;
        let line = checks.into_iter().find(|check| check.result == CheckResult::Warn)?.line;
        let flag = line
            .shown_parts()
            .into_iter()
            .find_map(|part| if let Part::Command(flag) = part { Some(flag) } else { None });
        Some((line.member_names().join(","), flag))
    };
    let view = half_done();
    assert_eq!(planned(&input(&view), DefragOptions::default()), "m2,m3,m1");
    assert_eq!(
        warning(&view, DefragOptions::default()),
        Some(("m2,m3".into(), Some("--exclude=m2,m3".into())))
    );
    let excluded = view.members[1..].iter().filter_map(|m| m.id).collect();
    assert_eq!(warning(&view, DefragOptions { excluded, ..DefragOptions::default() }), None);
    let forced = Vec::from_iter(view.members[1].id);
    assert_eq!(warning(&view, DefragOptions { forced, ..needing_gain() }), Some(("m2".into(), None)));
}
