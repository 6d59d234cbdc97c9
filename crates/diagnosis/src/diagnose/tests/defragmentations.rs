//! The defragmentations of other tools: what is listed, and when they are a problem.

use std::time::Duration;

use itertools::Itertools;

use crate::diagnose::history::defragmentations::DefragmentationHistory;
use crate::diagnose::{Diagnoser, Diagnosis, RuleId, Sources, list_recent_events};
use crate::model::cluster::defragmentation::{Defragmentation, StallSource};
use crate::model::cluster::stall_forecast::ForecastSource;
use crate::model::host::liveness::LivenessProbe;
use crate::model::{ClusterEvidence, MemberId, MemberState, VerdictKind};
use crate::testing::{healthy, test_time, view_with_job, with_state};

pub(super) fn watch_job(interval: u64, gain_mib: u64, end: u64) -> (Diagnoser, Diagnosis) {
    let mut diagnoser = Diagnoser::default();
    // Nothing changes between two runs of the job.
    for second in
        (0..end).filter(|second| (9..=32).contains(&(second % interval)) || second.is_multiple_of(5))
    {
        diagnoser.follow(&view_with_job(second, interval, gain_mib), &Sources::default());
    }
    let diagnosis = diagnoser.follow(&view_with_job(end, interval, gain_mib), &Sources::default());
    (diagnoser, diagnosis)
}

fn recent_stalls(diagnoser: &Diagnoser, evidence: &ClusterEvidence) -> String {
    let diagnosis = diagnoser.check(evidence, &Sources::default());
    let events = list_recent_events(&diagnosis, &diagnoser.history);
    events.iter().map(|e| format!("{} {}", e.subject(evidence), e.line)).join("\n")
}

#[test]
fn nightly_run_is_listed_once_and_only_our_step_is_planned() {
    let (mut diagnoser, diagnosis) = watch_job(86_400, 1, 40);
    assert_eq!((diagnosis.verdict.kind, diagnosis.ended()), (VerdictKind::Healthy, &[][..]));
    let view = view_with_job(40, 86_400, 1);
    // The second step belongs to another cluster with the same id.
    for (index, start) in [(1, 17), (2, 2)] {
        let [from, to] = [start, start + 7].map(|second| test_time() + Duration::from_secs(second));
        let step = Defragmentation::new(view.members[index].id.unwrap(), from, to, StallSource::Journal);
        diagnoser.history.defragmentations.journal.push(step);
    }
    insta::assert_snapshot!(recent_stalls(&diagnoser, &view));
}

#[test]
fn third_long_stall_without_gain_is_a_warning() {
    for (gain_mib, end, expected) in
        [(1, 170, VerdictKind::Healthy), (1, 290, VerdictKind::Warning), (150, 290, VerdictKind::Healthy)]
    {
        assert_eq!(watch_job(120, gain_mib, end).1.verdict.kind, expected, "{gain_mib} MiB, {end} s");
    }
}

#[test]
fn warning_ends_when_the_job_has_stopped() {
    let (mut diagnoser, _) = watch_job(120, 1, 290);
    for (pause, expected) in [(200, VerdictKind::Warning), (300, VerdictKind::Healthy)] {
        let mut view = view_with_job(290, 120, 1);
        view.at += Duration::from_secs(pause);
        assert_eq!(diagnoser.follow(&view, &Sources::default()).verdict.kind, expected, "{pause} s");
    }
}

#[test]
fn command_finds_the_job_in_the_counters_only_if_they_prove_its_time() {
    let mut view = view_with_job(290, 120, 1);
    let findings = Diagnoser::once(&view, &Sources::default()).findings;
    assert_eq!(findings.iter().map(|f| f.key.rule).collect_vec(), [RuleId::DefragmentedTooOften]);
    for m in &mut view.members {
        m.metrics_mut().started_at = Some(test_time() - Duration::from_hours(3 * 24));
    }
    assert_eq!(Diagnoser::once(&view, &Sources::default()).findings, []);
}

#[test]
fn two_voters_at_once_are_one_warning_also_if_one_is_ours() {
    let view = with_state(view_with_job(12, 120, 1), 1, MemberState::Defragmenting, "why");
    let mut diagnoser = Diagnoser::default();
    diagnoser.history.defragmented_by_us = view.members[0].id;
    diagnoser.history.push(&view);
    let Diagnosis { verdict, findings, .. } = diagnoser.check(&view, &Sources::default());
    assert_eq!((verdict.kind, findings.len()), (VerdictKind::Warning, 1));
    assert_eq!(findings[0].key.rule, RuleId::MemberDefragmented);
    assert_eq!(verdict.reason.member_names(), ["m1", "m2"]);
}

#[test]
fn stall_that_etcd_does_not_count_is_unfinished() {
    let (mut diagnoser, _) = watch_job(120, 1, 14);
    // The same times without a job.
    let mut view = view_with_job(0, 120, 1);
    for second in [15, 16] {
        view.at = test_time() + Duration::from_secs(second);
        view.members[0].status_at = Some(view.at);
        view.members[0].metrics_at = Some(view.at);
        view.members[0].metrics_requested_at = Some(view.at);
        diagnoser.follow(&view, &Sources::default());
    }
    insta::assert_snapshot!(recent_stalls(&diagnoser, &view));
}

#[test]
fn all_voters_at_once_are_critical() {
    let view =
        (1..3).fold(view_with_job(12, 120, 1), |view, i| with_state(view, i, MemberState::Defragmenting, ""));
    assert_eq!(Diagnoser::once(&view, &Sources::default()).verdict.kind, VerdictKind::Critical);
}

#[test]
fn rare_job_with_an_unknown_gain_is_no_warning() {
    assert_eq!(Diagnoser::once(&view_with_job(1_900, 900, 1), &Sources::default()).findings, []);
}

#[test]
fn frequent_job_has_one_row_for_each_member() {
    let rows = recent_stalls(&watch_job(60, 150, 220).0, &view_with_job(220, 60, 150));
    insta::assert_snapshot!(rows);
}

#[test]
fn stall_of_a_removed_member_is_no_forecast_for_its_successor() {
    let view = healthy(3);
    for (member, expected) in
        [(view.members[1].id.unwrap(), ForecastSource::OtherMember), (MemberId(99), ForecastSource::Size)]
    {
        let mut history = DefragmentationHistory::default();
        history.journal = vec![Defragmentation::new(
            member,
            view.at - Duration::from_mins(5),
            view.at,
            StallSource::Journal,
        )];
        assert_eq!(history.forecast(&view, &view.members[0], None).source, expected);
    }
}

#[test]
fn stall_of_a_non_blocking_defragmentation_is_its_blocking_time() {
    let mut view = healthy(3);
    let mut history = DefragmentationHistory::default();
    let m2 = view.members[1].id.unwrap();
    history.journal =
        vec![Defragmentation::new(m2, view.at - Duration::from_secs(200), view.at, StallSource::Journal)];
    view.liveness_probe = Some(LivenessProbe::KUBEADM);
    for m in &mut view.members[..2] {
        m.metrics_mut().has_non_blocking_defrag = true;
    }
    let stalls = |view: &ClusterEvidence| {
        [0, 1, 2].map(|i| {
            let forecast = history.forecast(view, &view.members[i], None);
            (
                forecast.time.as_secs(),
                forecast.longest().as_secs(),
                view.find_fatal_stall(&view.members[i], forecast).is_some(),
            )
        })
    };
    assert_eq!(stalls(&view), [(200, 50, false), (200, 50, false), (200, 200, true)]);
    let metrics = view.members[1].metrics_mut();
    metrics.defragmentation_millis = Some(200_000);
    metrics.blocking_millis = Some(2_000);
    assert_eq!(stalls(&view), [(200, 2, false), (200, 2, false), (200, 200, true)]);
}
