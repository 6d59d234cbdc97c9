//! The start, the end and the return of findings, as a dashboard follows them.

use std::collections::BTreeMap;
use std::sync::Arc;

use itertools::Itertools;
use jiff::tz::TimeZone;

use super::{DAY, fsyncs, m2, observed, values};
use crate::advice::next_step::Action;
use crate::diagnose::host_rows::{Topic, host_rows};
use crate::diagnose::tests::describe;
use crate::diagnose::tests::history::{always, at, ms};
use crate::diagnose::{Diagnoser, Diagnosis, Finding, LifeStage, RuleId, Sources};
use crate::model::host::clients::{ClientDetails, ClientLoad, ClientName};
use crate::model::metrics::totals::ClusterTotals;
use crate::model::{Bytes, ClusterEvidence, MemberState, Severity, VerdictKind};
use crate::testing::{usage_with_writer, with_host, with_state};

/// Returns the diagnosis of every fifth second.
fn follow(seconds: i64, mut change: impl FnMut(u64, &mut ClusterEvidence)) -> BTreeMap<u64, Diagnosis> {
    let mut diagnoser = Diagnoser::default();
    let mut all = BTreeMap::new();
    observed(DAY, seconds, |second, view| {
        change(second, view);
        all.insert(second, diagnoser.follow(view, &Sources::default()));
    });
    all
}

fn values_of(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(values).collect()
}

/// Returns each change of the verdict, with its second.
fn verdicts(all: &BTreeMap<u64, Diagnosis>) -> Vec<(u64, VerdictKind)> {
    all.iter().map(|(second, d)| (*second, d.verdict.kind)).dedup_by(|a, b| a.1 == b.1).skip(1).collect()
}

/// Commits of m2 take 1.2 s from 100 to 120 s, and 600 ms until 200 s.
fn slow_commits(second: u64, evidence: &mut ClusterEvidence) {
    let mut all = always(ms(4), 1_000 + second - (second.clamp(100, 200) - 100));
    all.add(&always(ms(1_190), second.clamp(100, 120) - 100));
    all.add(&always(ms(590), second.clamp(120, 200) - 120));
    m2(evidence).backend_commit = Some(all);
}

#[test]
fn finding_has_the_value_of_now_and_ends_with_its_peak_and_its_times() {
    let all = follow(600, slow_commits);
    assert_eq!(verdicts(&all), [(110, VerdictKind::Warning), (230, VerdictKind::Healthy)]);
    assert_eq!(values_of(&all[&190].findings), ["commit m2 600 ms"]);
    assert_eq!(all[&230].findings, []);
    let ended = all[&230].ended.iter().exactly_one().unwrap();
    assert_eq!(values(ended), "commit m2 1.2 s");
    assert_eq!([ended.since, ended.life.ended_at()], [Some(at(100)), Some(at(200))]);
    assert_eq!(ended.next.steps(), []);
    assert_eq!([500, 505].map(|s| all[&s].just_ended().len()), [1, 0]);
}

#[test]
fn counter_that_no_longer_rises_is_quiet_before_its_finding_ends() {
    let all = follow(300, slow_commits);
    let stages = all.iter().filter_map(|(second, d)| Some((*second, d.findings.first()?.life.stage)));
    let changes = stages.dedup_by(|a, b| a.1 == b.1).collect_vec();
    assert_eq!(changes, [(110, LifeStage::Lasting), (215, LifeStage::Quiet)]);
    let quiet = &all[&215].findings[0];
    assert_eq!((&*values(quiet), quiet.life.last_at()), ("commit m2 1.2 s", Some(at(200))));
}

/// Returns the report of a command that observes for 300 s.
fn report(mut change: impl FnMut(u64, &mut ClusterEvidence)) -> Diagnosis {
    let mut diagnoser = Diagnoser::default();
    let mut last = None;
    observed(DAY, 300, |second, view| {
        change(second, view);
        diagnoser.follow(view, &Sources::default());
        last = Some(view.clone());
    });
    diagnoser.report(&last.unwrap(), &Sources::default())
}

fn expect_past_warning(report: &Diagnosis, rule: RuleId, until: i64) {
    let f = report.findings.iter().exactly_one().unwrap();
    assert_eq!((f.key.rule, f.life.stage, f.life.last_at()), (rule, LifeStage::Quiet, Some(at(until))));
    assert_eq!((report.verdict.kind, f.severity), (VerdictKind::Warning, Severity::Warning));
}

#[test]
fn command_warns_of_each_problem_that_has_ended_while_it_observed() {
    expect_past_warning(&report(slow_commits), RuleId::UnusualSignal, 200);
    let hang = report(|second, view| {
        let is_hung = (50..60).contains(&second) || (100..110).contains(&second);
        view.members[1].state = if is_hung { MemberState::Hung } else { MemberState::Ok };
    });
    expect_past_warning(&hang, RuleId::MemberNotServing, 110);
    assert_eq!(report(|_, _| {}).findings, []);
}

#[test]
fn command_does_not_warn_of_a_hang_that_was_a_defragmentation() {
    let report = report(|second, view| {
        view.members[1].state =
            if (100..110).contains(&second) { MemberState::Hung } else { MemberState::Ok };
        let done = u64::from(second >= 110);
        m2(view).defragmentations = Some(done);
        m2(view).defragmentation_millis = Some(done * 12_000);
    });
    assert_eq!(report.verdict.kind, VerdictKind::Healthy, "{:#?}", report.findings);
}

/// The pod stops at 140 s, and the fsyncs recover. The commits stay slow, beside another writer.
#[test]
fn only_a_writer_that_saturates_the_disk_replaces_the_culprit() {
    let pod = "pod logging/loki-0";
    for (busy, expected) in [(0.1, vec![pod]), (0.99, vec![pod, "containerd.service"])] {
        let all = follow(260, |second, view| {
            slow_commits(second, view);
            m2(view).wal_fsync = Some(fsyncs(1_000 + second, second.clamp(90, 140) - 90));
            *view = with_host(view.clone(), 1, |_| {});
            let mut usage = usage_with_writer(1, 118);
            if second > 140 {
                usage = usage_with_writer(3, 80);
                usage.disk.as_mut().unwrap().busy = busy;
            }
            view.host_usage = Some(Arc::new(Ok(usage)));
        });
        assert_eq!(values(&all[&190].findings[0]), "commit m2 600 ms");
        let findings = all.values().flat_map(|d| d.findings.iter().chain(d.ended()));
        let culprits = findings.filter_map(|f| Some(f.culprit()?.label.as_str()));
        assert_eq!(culprits.unique().collect_vec(), expected);
    }
}

#[test]
fn value_below_its_warning_is_no_finding() {
    let all = follow(400, |second, view| {
        slow_commits(second, view);
        m2(view).backend_commit.as_mut().unwrap().add(&always(ms(90), second.min(300)));
    });
    assert_eq!(values_of(&all[&400].ended), ["commit m2 1.2 s"]);
}

#[test]
fn slow_responses_that_are_over_before_the_delay_are_no_finding() {
    for (end, changes) in [(110, 0), (115, 2)] {
        let all = follow(200, |second, view| {
            view.members[1].latency = Some(ms(if (100..=end).contains(&second) { 900 } else { 2 }));
        });
        assert_eq!(verdicts(&all).len(), changes, "until {end}");
    }
}

#[test]
fn unknown_value_ends_nothing() {
    for state in [MemberState::Ok, MemberState::Refused] {
        let all = follow(500, |second, view| {
            let is_silent = (150..400).contains(&second);
            slow_commits(if is_silent { 145 } else { second }, view);
            if is_silent {
                view.members[1].metrics_at = Some(at(145));
                view.members[1].state = state;
            }
        });
        let commit = all[&395].findings.iter().flat_map(Finding::parts).find(|f| f.signal.is_some()).unwrap();
        assert_eq!((&*values(commit), commit.life.stage), ("commit m2 1.2 s", LifeStage::Unknown));
        assert_eq!((commit.severity, all[&395].ended()), (Severity::Warning, &[][..]));
        assert_eq!(all[&440].findings, []);
    }
}

#[test]
fn disk_that_stops_completely_does_not_end_its_finding() {
    for (state, ended) in [(MemberState::Ok, 1), (MemberState::Hung, 0)] {
        let all = follow(300, |second, view| {
            slow_commits(second.min(150), view);
            if second > 150 {
                view.members[1].state = state;
            }
        });
        assert_eq!(all[&300].ended.len(), ended, "{state:?}");
    }
}

#[test]
fn follower_in_a_restart_loop_does_not_excuse_the_calls_of_another_member() {
    let all = follow(100, |second, view| {
        m2(view).methods = vec![super::method("KV/Put", second * 10, second * 5)];
        if second % 10 == 5 {
            *view = with_state(view.clone(), 2, MemberState::Refused, "why");
        }
    });
    assert_eq!(values(&all[&100].findings[0]), "failed_calls KV/Put m2 50%");
}

#[test]
fn recurring_problem_ends_with_the_removal_of_its_member() {
    let all = follow(220, |second, view| match second {
        220 => view.members[1].id = Some(crate::model::MemberId(77)),
        60.. if second % 60 < 10 => *view = with_state(view.clone(), 1, MemberState::Hung, "why"),
        _ => {}
    });
    assert_eq!([215, 220].map(|s| all[&s].verdict.kind), [VerdictKind::Warning, VerdictKind::Healthy]);
}

#[test]
fn ended_load_keeps_the_client_of_its_own_time() {
    let all = follow(300, |second, view| {
        m2(view).client_sent = Some((second.clamp(100, 160) - 100) << 26);
        let client = ClientLoad {
            name: ClientName::Address([10, 0, 0, if second <= 175 { 9 } else { 2 }].into()),
            member: "m2".into(),
            connections: 1,
            reads: Some(Bytes(64 << 20)),
            writes: None,
            total: Bytes(0),
            unsent: Bytes(0),
            details: ClientDetails::default(),
        };
        view.of_mut(1).clients = Some(Arc::new(Ok(vec![client])));
    });
    assert_eq!(all[&190].findings, []);
    assert_eq!(values_of(&all[&300].ended), ["client_reads m2 64 MiB/s"]);
    assert!(all[&300].ended[0].full_line().ends_with("10.0.0.9"));
}

#[test]
fn load_row_has_its_top_client_unless_a_finding_names_that_client() {
    let mut last = None;
    let all = follow(160, |second, view| {
        m2(view).client_sent = Some((second.max(100) - 100) << 26);
        for (index, host) in [(0, 1), (1, 12)] {
            let client = ClientLoad {
                name: ClientName::Address([10, 0, 0, host].into()),
                member: view.members[index].label(),
                connections: 1,
                reads: Some(Bytes(64 << 20)),
                writes: Some(Bytes(0)),
                total: Bytes(0),
                unsent: Bytes(0),
                details: ClientDetails::default(),
            };
            view.of_mut(index).clients = Some(Arc::new(Ok(vec![client])));
        }
        last = Some(view.clone());
    });
    let (view, Diagnosis { signals, findings, .. }) = (last.unwrap(), &all[&160]);
    assert!(findings[0].full_line().ends_with("10.0.0.12"));
    let clients = [0, 1].map(|index| {
        let rows = host_rows(&view, signals, findings, &view.members[index], &TimeZone::UTC);
        let load = rows.into_iter().find(|row| row.topic == Topic::Load).unwrap();
        load.text.split(' ').find(|word| word.starts_with("10.")).map(str::to_owned)
    });
    assert_eq!(clients, [Some("10.0.0.1".into()), None]);
}

#[test]
fn flapping_link_is_one_warning_from_its_third_episode_until_twice_its_longest_gap() {
    let episodes = [100, 220, 400, 520, 640];
    let all = follow(1_100, |second, view| {
        let peer = view.members[0].id.unwrap();
        let failed: u64 = episodes.iter().map(|start| second.clamp(*start, start + 20) - start).sum();
        m2(view).send_failures = vec![(peer, 10 * failed)];
    });
    let changes = verdicts(&all).into_iter().map(|(second, _)| second).collect_vec();
    assert_eq!(changes, [125, 150, 245, 270, 425, 660 + 2 * 160 + 5]);
    assert_eq!(all[&600].ended(), []);
    insta::assert_snapshot!(describe(&all[&600].findings));
    assert_eq!(all[&1_100].ended.iter().map(|f| f.since).collect_vec(), [Some(at(100))]);
}

#[test]
fn member_that_fails_again_and_again_is_a_warning_without_the_steps_of_its_failure() {
    let all = follow(400, |second, view| {
        if (60..200).contains(&second) && second % 60 < 10 {
            *view = with_state(view.clone(), 1, MemberState::Hung, "why");
        }
    });
    let kinds = [150, 250, 300].map(|second| all[&second].verdict.kind);
    assert_eq!(kinds, [VerdictKind::Healthy, VerdictKind::Warning, VerdictKind::Healthy]);
    let finding = &all[&250].findings[0];
    assert_eq!((finding.life.stage, finding.life.current_episodes().len()), (LifeStage::Recurring, 3));
    assert_eq!(finding.next.action(), Some(&Action::ShowSignals));
    insta::assert_snapshot!(describe([finding]));
}

#[test]
fn effects_of_a_lost_quorum_end_with_it() {
    let all = follow(300, |second, view| {
        // One more read waits, long after the outage.
        let waited = 50 * (second.clamp(100, 165) - 100) + u64::from(second >= 250);
        m2(view).slow_reads = Some(waited);
        m2(view).proposals_failed = Some(waited);
        if (100..160).contains(&second) {
            for (index, state) in
                [MemberState::Hung, MemberState::NoLeader, MemberState::Hung].into_iter().enumerate()
            {
                *view = with_state(view.clone(), index, state, "why");
            }
        }
    });
    assert_eq!(verdicts(&all), [(100, VerdictKind::QuorumLost), (160, VerdictKind::Healthy)]);
    assert_eq!(all[&160].ended[0].key.rule, RuleId::QuorumLost);
}

#[test]
fn dashboard_and_command_agree_that_a_stall_is_over() {
    let mut stored = ClusterTotals::default();
    let mut commands = BTreeMap::new();
    let all = follow(200, |second, view| {
        m2(view).wal_fsync = Some(fsyncs(1_000 + second, second.clamp(100, 140) - 100));
        if second % 20 == 0 {
            view.add_scrapes_to(&mut stored);
            let view = ClusterEvidence { stored_totals: Some(Arc::new(stored.clone())), ..view.clone() };
            commands.insert(second, Diagnoser::once(&view, &Sources::default()));
        }
    });
    for diagnoses in [all, commands] {
        assert_eq!(
            [140, 180].map(|s| diagnoses[&s].verdict.kind),
            [VerdictKind::Critical, VerdictKind::Healthy]
        );
        let ended = diagnoses[&180].ended.iter().exactly_one().unwrap();
        assert_eq!((&*values(ended), ended.life.stage), ("fsync m2 8.2 s", LifeStage::Ended));
    }
}

#[test]
fn command_that_observes_for_some_seconds_ends_a_slow_disk_since_its_last_run() {
    let mut stored = ClusterTotals::default();
    let mut diagnoser = Diagnoser::default();
    let (view, _) = observed(DAY, 45, |second, view| {
        let mut all = always(ms(4), 1_000 + second);
        all.add(&always(ms(1_190), second.min(5)));
        m2(view).wal_fsync = Some(all);
        if second == 0 {
            view.add_scrapes_to(&mut stored);
        } else if second >= 40 {
            view.stored_totals = Some(Arc::new(stored.clone()));
            diagnoser.follow(view, &Sources::default());
        }
    });
    let diagnosis = diagnoser.check(&view, &Sources::default());
    assert_eq!((diagnosis.verdict.kind, diagnosis.ended.len()), (VerdictKind::Healthy, 1));
}

#[test]
fn clock_that_is_set_moves_the_times_of_an_ended_finding() {
    let mut diagnoser = Diagnoser::default();
    let (mut view, _) = observed(DAY, 240, |second, view| {
        slow_commits(second, view);
        diagnoser.follow(view, &Sources::default());
    });
    diagnoser.set_clock(jiff::SignedDuration::from_hours(-2));
    view.at = at(241 - 7_200);
    let ended = diagnoser.follow(&view, &Sources::default()).ended;
    assert_eq!(ended[0].life.ended_at(), Some(at(200 - 7_200)));
}

#[test]
fn client_with_many_connections_is_looked_for_on_its_own_host() {
    let all = follow(60, |_, view| {
        view.members[1].client_urls = vec!["http://10.0.0.2:2379".into()];
        m2(view).open_fds = Some(380);
        m2(view).max_fds = Some(512);
        let client = ClientLoad {
            name: ClientName::Address([10, 0, 0, 9].into()),
            member: "m2".into(),
            connections: 360,
            reads: None,
            writes: None,
            total: Bytes(0),
            unsent: Bytes(0),
            details: ClientDetails::default(),
        };
        view.of_mut(1).clients = Some(Arc::new(Ok(vec![client])));
    });
    let next = &all[&60].findings[0].next;
    assert_eq!(next.commands()[0], "ss -tnp dst 10.0.0.2:2379");
    assert_eq!(next.steps()[0].host, Some("10.0.0.9".into()));
    next.assert_short_steps();
}
