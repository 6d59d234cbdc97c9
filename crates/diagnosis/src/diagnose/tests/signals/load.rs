//! Large reads, the calls of etcdtop itself, and the load of a member.

use std::sync::Arc;

use itertools::Itertools;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::{Cluster, DAY, m2, method, observed, problems, reading, values};
use crate::diagnose::evidence::{RuleInput, Sources};
use crate::diagnose::finding::life::LifeStage;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::host_rows::{Topic, host_rows};
use crate::diagnose::incident::combine;
use crate::diagnose::readings::calls_by_method;
use crate::diagnose::readings::resources::{MemberLoad, member_load};
use crate::diagnose::tests::history::{always, at, extend_history, found, ms};
use crate::diagnose::tests::read_signals;
use crate::model::log::entry::{RequestKind, SlowRequests};
use crate::model::member::MemberLog;
use crate::model::{Bytes, ClusterEvidence, Severity};
use crate::testing::cluster_without_findings;

/// Returns 12 slow lists of all pods, by one client.
pub(super) fn slow_lists(at: Timestamp) -> SlowRequests {
    SlowRequests {
        first_at: at,
        last_at: at,
        kind: RequestKind::List,
        range: "/registry/pods/".into(),
        key: "/registry/pods/".into(),
        has_several_keys: false,
        apply_lines: 12,
        stats_lines: 1,
        slowest: ms(1_200),
        largest_response: Some(Bytes(39 << 20)),
        clients: vec![[10, 0, 4, 17].into()],
    }
}

/// Gives m2 a log with a list of `mib` at each of these seconds before now.
fn log_lists(evidence: &mut ClusterEvidence, ages: &[i64], mib: u64, kind: RequestKind) {
    let mut log = MemberLog { read_at: evidence.at, ..MemberLog::default() };
    let lists = ages.iter().map(|age| {
        let at = evidence.at - jiff::SignedDuration::from_secs(*age);
        let largest_response = Some(Bytes(mib << 20));
        SlowRequests { kind, apply_lines: 1, largest_response, ..slow_lists(at) }
    });
    log.report.slow_requests = lists.collect();
    evidence.of_mut(1).log = Some(Arc::new(Ok(log)));
}

fn load_of_m2((view, history): &Cluster) -> MemberLoad {
    member_load(view, &read_signals(view, history), &view.members[1])
}

#[test]
fn large_read_is_a_note_only_while_it_is_repeated() {
    for (ages, mib, kind, is_found) in [
        (&[13, 8, 3][..], 19, RequestKind::List, true),
        (&[130, 70, 10], 19, RequestKind::List, true),
        (&[13, 8, 3], 2, RequestKind::List, false),
        (&[13, 8, 3], 19, RequestKind::Write, false),
        (&[50, 45, 40], 19, RequestKind::List, false),
        // The pages of an API server that starts.
        (&[6, 5, 4, 3], 19, RequestKind::List, false),
    ] {
        let found = found(&observed(DAY, 5, |_, view| log_lists(view, ages, mib, kind)));
        let expected = Vec::from_iter(is_found.then(|| ("large_reads m2 19 MiB".to_owned(), Severity::Note)));
        assert_eq!(found.iter().map(|f| (values(f), f.severity)).collect_vec(), expected, "{ages:?} {mib}");
        assert!(found.iter().all(|f| f.line_details() == ["slow: list /registry/pods/"]), "{found:?}");
    }
}

#[test]
fn load_stays_in_the_line_of_a_finding_that_does_not_last_now() {
    let cluster = observed(DAY, 5, |_, view| log_lists(view, &[13, 8, 3], 19, RequestKind::List));
    let (view, history) = &cluster;
    let input = RuleInput {
        evidence: view,
        history,
        timeline: &crate::diagnose::Timeline::default(),
        sources: &Sources::default(),
        signals: &[],
    };
    for stage in [LifeStage::Recurring, LifeStage::Unknown] {
        let mut findings = found(&cluster);
        findings[0].life.stage = stage;
        assert_eq!(combine(&input, findings)[0].line_details(), ["slow: list /registry/pods/"]);
    }
}

#[test]
fn repeated_large_read_explains_slow_requests() {
    let cluster = observed(DAY, 60, |s, view| {
        log_lists(view, &[13, 8, 3], 19, RequestKind::List);
        m2(view).slow_applies = Some(s / 5);
        m2(view).proposals_applied = Some(s);
    });
    assert_eq!(problems(&cluster), ["large_reads m2 19 MiB"]);
}

#[test]
fn few_slow_requests_continue_a_problem_and_start_none() {
    for (first_slow_at, expected) in [(0, &["slow_applies m2 20%"][..]), (600, &[])] {
        let mut history = ClusterHistory::default();
        let view = extend_history(&mut history, [0, 600, 605].into_iter(), |s, view| {
            m2(view).started_at = Some(at(-DAY));
            m2(view).slow_applies = Some((s - first_slow_at).max(0).unsigned_abs() / 5);
            m2(view).proposals_applied = Some(s.unsigned_abs());
        });
        assert_eq!(problems(&(view, history)), expected);
    }
}

#[test]
fn own_polls_are_no_calls_but_a_client_in_a_loop_is() {
    for (rate, expected) in [(2, &["Put"][..]), (300, &["MemberList", "Status", "Put"])] {
        let cluster = observed(DAY, 10, |s, view| {
            let own = ["Cluster/MemberList", "Maintenance/Status"].map(|name| method(name, s * rate, 0));
            let others = [method("KV/Put", s, 0), method("KV/Range", s * 3, 0)];
            m2(view).methods = own.into_iter().chain(others).collect();
            m2(view).own_reads = Some(s * 3);
        });
        let (view, history) = &cluster;
        let readings = read_signals(view, history);
        let names = calls_by_method(&readings, view, history).iter().map(|calls| calls.name).collect_vec();
        assert_eq!(names, expected);
        assert_eq!(reading(&cluster, "all_calls").now.map(|now| now.number), Some(1.0));
    }
}

#[test]
fn few_failed_calls_have_no_share() {
    for (failed, expected) in [(2, None), (40, Some(1.0))] {
        let mut history = ClusterHistory::default();
        let view = extend_history(&mut history, [0, 5, 10].into_iter(), |s, view| {
            let count = if s == 10 { failed } else { 0 };
            let mut range = method("KV/Range", count, count);
            range.1.errors = vec![("Unknown".into(), count)];
            m2(view).started_at = Some(at(-DAY));
            m2(view).methods = vec![range];
        });
        let readings = read_signals(&view, &history);
        let methods = calls_by_method(&readings, &view, &history);
        assert_eq!(methods.iter().find_map(|calls| Some(calls.error?.1)), expected, "{failed}");
    }
}

#[test]
fn range_stream_is_a_read_and_is_slow_only_if_etcd_measures_it() {
    for (is_extensive, slow) in [(true, Some(10)), (false, None)] {
        let load = load_of_m2(&observed(DAY, 10, |s, view| {
            let mut streams = method("KV/RangeStream", s + 1, 0);
            streams.1.handling = is_extensive.then(|| always(ms(590), s + 1));
            m2(view).methods = vec![method("KV/Range", s * 2, 0), streams];
            m2(view).client_sent = Some(s << 20);
            m2(view).slow_applies = Some(0);
            m2(view).proposals_applied = Some(s);
        }));
        assert_eq!((load.reads_per_second, load.slow_requests), (Some(3.0), slow));
        let top = load.describe_top().unwrap();
        assert!(top.contains("RangeStream") && top.contains("p99") == is_extensive, "{top}");
    }
}

#[test]
fn one_scrape_gives_no_rate_but_the_log_gives_the_top_request() {
    let load = load_of_m2(&observed(DAY, 0, |_, view| {
        log_lists(view, &[3], 19, RequestKind::List);
        m2(view).methods = vec![method("KV/Range", 9_000, 0)];
        m2(view).client_sent = Some(1 << 40);
    }));
    assert_eq!((load.reads_per_second, load.sent_bytes_per_second, load.slow_requests), (None, None, None));
    let top = load.top_request.unwrap();
    assert_eq!((top.prefix.as_str(), top.largest_response), ("/registry/pods/", Some(Bytes(19 << 20))));
}

#[test]
fn row_of_the_load_names_only_a_large_read() {
    for (mib, is_named) in [(1, false), (19, true)] {
        let mut evidence = cluster_without_findings(3);
        log_lists(&mut evidence, &[3], mib, RequestKind::List);
        let rows = host_rows(&evidence, &[], &[], &evidence.members[1], &TimeZone::UTC);
        let load = rows.iter().find(|row| row.topic == Topic::Load).unwrap();
        assert_eq!(load.text.contains("/registry/pods/"), is_named, "{load:?}");
        assert_eq!(load.details.len(), usize::from(!is_named), "{load:?}");
    }
}
