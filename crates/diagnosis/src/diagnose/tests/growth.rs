//! A db that is full or fills again: its cause, its writer, and the advice that stays.

use std::sync::Arc;
use std::time::Duration;

use super::{changed, quota, size};
use crate::advice::next_step::Action;
use crate::diagnose::{Diagnoser, Finding, Input, Purpose, RuleId, Sources};
use crate::model::host::clients::{ClientDetails, ClientLoad, ClientName};
use crate::model::keys::{KeyGroup, SizeEstimate, WriteCounts, WriteReport};
use crate::model::{Alarm, AlarmKind, Bytes, ClusterEvidence, MemberId, Revision};
use crate::testing::{test_time, with_time};

const MIB: u64 = 1 << 20;
const QUOTA: u64 = 64 * MIB;

/// Returns the view at `second`. Clients have sent `received` bytes to m1. It has 100 keys and 1,000 revisions.
fn view_at(second: u64, db_size: u64, received: u64) -> ClusterEvidence {
    let at = test_time() + Duration::from_secs(second);
    let view = changed(|view| {
        view.revision = Some(Revision(1_000));
        for i in 0..3 {
            size(view, i, db_size, db_size);
            quota(view, i, QUOTA);
            let metrics = view.members[i].metrics_mut();
            metrics.keys = Some(100);
            metrics.compact_revision = Some(Revision(0));
            metrics.compactions = Some(0);
            metrics.compacted_at = None;
            metrics.started_at = Some(test_time() - Duration::from_hours(1));
            metrics.client_received = Some(if i == 0 { received } else { 0 });
        }
        view.compact_revision = Some(Revision(0));
        if db_size >= QUOTA {
            view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
        }
    });
    let mut view = with_time(view, at);
    for m in &mut view.members {
        m.status_at = Some(at);
        m.metrics_at = Some(at);
    }
    view
}

fn observe(diagnoser: &mut Diagnoser, view: ClusterEvidence, sources: Sources<'_>) -> Vec<Finding> {
    diagnoser.observe(&Input { sources, ..Input::new(Arc::new(view), Purpose::Follow) }).findings().to_vec()
}

fn writes_to(prefix: &str) -> WriteReport {
    let total = WriteCounts { updates: 8, bytes: Bytes(MIB), ..WriteCounts::default() };
    WriteReport {
        at: test_time(),
        span: Duration::ZERO,
        member: MemberId(1),
        groups: vec![(KeyGroup::prefix(prefix), total.clone())],
        total,
        missed: 0,
        is_sample: false,
        is_exact: true,
        writers: Vec::new(),
    }
}

fn live_keys(mib: u64) -> SizeEstimate {
    SizeEstimate { groups: vec![(KeyGroup::prefix("/live/"), Bytes(mib * MIB))], others: Bytes(0) }
}

fn actions(finding: &Finding) -> Vec<&Action> {
    finding.next.steps().iter().filter_map(|step| step.action()).collect()
}

fn has_compaction_setting(finding: &Finding) -> bool {
    finding.next.to_string().contains("auto-compaction")
}

#[test]
fn db_that_fills_again_is_a_warning_below_half_of_its_quota() {
    let writes = writes_to("/app/");
    // The other members are defragmented during the pause.
    for pause in [0, 30] {
        let mut diagnoser = Diagnoser::default();
        let mut sizes = (0..120_u64).map(|second| match second.checked_sub(40) {
            None if second < 30 => MIB / 2,
            None => QUOTA,
            Some(since) => MIB + 2 * MIB * since.saturating_sub(pause),
        });
        let mut second = 0;
        let (db_size, finding) = loop {
            let db_size = sizes.next().unwrap();
            let sources = Sources { last_writes: Some(&writes), ..Sources::default() };
            let found = observe(&mut diagnoser, view_at(second, db_size, 0), sources);
            if let Some(finding) = found.into_iter().find(|f| f.key.rule == RuleId::QuotaSoon) {
                break (db_size, finding);
            }
            second += 1;
        };
        assert!(db_size < QUOTA / 2, "{db_size} after a pause of {pause} s");
        assert_eq!(
            Duration::from_secs_f64(finding.measurement.unwrap().value).as_secs(),
            (QUOTA - db_size) / (2 * MIB)
        );
        assert!(finding.line().contains("/app/"), "{finding:#?}");
    }
}

#[test]
fn short_burst_is_no_warning() {
    let mut diagnoser = Diagnoser::default();
    for second in 0..90_u64 {
        let view = view_at(second, MIB + 4 * MIB * (second.clamp(30, 35) - 30), 0);
        let found = observe(&mut diagnoser, view, Sources::default());
        assert!(found.iter().all(|f| f.key.rule != RuleId::QuotaSoon), "{second}: {found:#?}");
    }
}

#[test]
fn one_finding_names_what_fills_the_db_and_has_only_steps_that_help() {
    let writes = writes_to("/app/");
    for (mib, prefix, is_about_revisions) in [(1, "/app/", true), (60, "/live/", false)] {
        let estimate = live_keys(mib);
        let sources =
            Sources { size_estimate: Some(&estimate), last_writes: Some(&writes), ..Sources::default() };
        let found = observe(&mut Diagnoser::default(), view_at(0, QUOTA, 0), sources);
        let [finding] = &found[..] else { panic!("{found:#?}") };
        assert!(finding.line().contains(prefix), "{finding:#?}");
        assert_eq!(finding.next.action() == Some(&Action::Recover), is_about_revisions);
        assert_eq!(has_compaction_setting(finding), is_about_revisions, "{finding:#?}");
        assert_eq!(finding.recovery_warnings.is_empty(), is_about_revisions, "{finding:#?}");
    }
}

#[test]
fn client_that_still_writes_comes_before_the_recovery_if_the_space_would_not_last() {
    use Action::{Recover, ShowWriters};
    let client = ClientName::Process { name: "sync".into(), pid: Some(7), parent: None };
    // Each case has the bytes per second before and after the second 20.
    for (rates, expected) in [
        ([2 * MIB; 2], vec![&ShowWriters, &Recover]),
        ([20 << 10; 2], vec![&Recover, &ShowWriters]),
        ([2 * MIB, 100], vec![&Recover]),
    ] {
        let mut diagnoser = Diagnoser::default();
        let mut found = Vec::new();
        for second in (0..=25).step_by(5) {
            let mut view =
                view_at(second, QUOTA, rates[0] * second.min(20) + rates[1] * second.saturating_sub(20));
            let load = ClientLoad {
                name: client.clone(),
                member: "m1".into(),
                connections: 1,
                reads: None,
                writes: Some(Bytes(rates[0])),
                total: Bytes(0),
                unsent: Bytes(0),
                details: ClientDetails::default(),
            };
            view.of_mut(0).clients = Some(Arc::new(Ok(vec![load])));
            found = observe(&mut diagnoser, view, Sources::default());
        }
        let goes_on = expected.len() > 1;
        assert_eq!(actions(&found[0]), expected, "{rates:?}");
        assert_eq!(
            [!found[0].recovery_warnings.is_empty(), found[0].names_client(&client)],
            [goes_on; 2],
            "{rates:?}"
        );
    }
}

#[test]
fn live_keys_shorten_the_time_that_the_space_lasts() {
    // At this rate, the whole quota lasts for 22 min.
    const RATE: u64 = 50 << 10;
    for (mib, is_urgent) in [(1, false), (48, true)] {
        let (mut diagnoser, estimate) = (Diagnoser::default(), live_keys(mib));
        let mut found = Vec::new();
        for second in [0, 5, 10] {
            let sources = Sources { size_estimate: Some(&estimate), ..Sources::default() };
            found = observe(&mut diagnoser, view_at(second, QUOTA, RATE * second), sources);
        }
        assert_eq!(found[0].next.action() == Some(&Action::ShowWriters), is_urgent, "{found:#?}");
    }
}

#[test]
fn advice_on_auto_compaction_stays_after_a_recovery_until_something_compacts() {
    let recovered_at = test_time();
    for (compacted_at, expected) in
        [(recovered_at - Duration::from_secs(2), 1), (recovered_at + Duration::from_secs(60), 0)]
    {
        let mut view = view_at(120, MIB, 0);
        for m in &mut view.members {
            m.metrics_mut().compacted_at = Some(compacted_at);
        }
        let mut diagnoser = Diagnoser::default();
        diagnoser.history.no_space_recovered_at = Some(recovered_at);
        let found = observe(&mut diagnoser, view, Sources::default());
        assert_eq!(found.iter().filter(|f| has_compaction_setting(f)).count(), expected, "{found:#?}");
    }
}
