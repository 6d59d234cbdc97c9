//! Compares findings and quantiles with the alerts of etcd's mixin, on scrapes of real clusters.
//!
//! The expected values are those of Prometheus 3.13 for `contrib/mixin` of etcd 3.6.10, at the end of each recording.
//! `diagnose/tests/mixin.rs` has the thresholds.

use std::io::Read;
use std::time::Duration;

use etcdtop::diagnose::history::ClusterHistory;
use etcdtop::diagnose::history::series::calls;
use etcdtop::diagnose::signals::Subject;
use etcdtop::diagnose::{Diagnoser, Finding, Sources};
use etcdtop::etcd::metrics::parse;
use etcdtop::model::metrics::GrpcMethod;
use etcdtop::model::{
    ClusterEvidence, ClusterId, ClusterView, MemberId, MemberState, MemberStatus, MemberView, RaftIndex,
    Revision, Role, Severity, Term,
};
use itertools::Itertools;
use jiff::Timestamp;

use crate::common::diagnosis_watch::name_of;

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// Reads the scrapes of a recording: member, time and body.
fn recording(name: &str) -> Vec<(usize, Timestamp, Vec<u8>)> {
    let file = std::fs::File::open(format!("tests/data/scrapes/{name}.txt.gz")).unwrap();
    let mut unpacked = Vec::new();
    flate2::read::GzDecoder::new(file).read_to_end(&mut unpacked).unwrap();
    let mut scrapes: Vec<(usize, Timestamp, Vec<u8>)> = Vec::new();
    for line in unpacked.split_inclusive(|b| *b == b'\n') {
        let text = String::from_utf8_lossy(line);
        if let Some(head) = text.strip_prefix("# scrape ") {
            let (member, at) = head.trim().split_once(' ').unwrap();
            let member = NAMES.iter().position(|n| *n == member).unwrap();
            scrapes.push((member, Timestamp::from_millisecond(at.parse().unwrap()).unwrap(), Vec::new()));
        } else if let Some((.., body)) = scrapes.last_mut()
            && !line.starts_with(b"#")
        {
            body.extend_from_slice(line);
        }
    }
    assert!(scrapes.len() > 60, "{name}: {} scrapes", scrapes.len());
    scrapes
}

/// The history that a poller would have. The recording has no `Status`, so sizes and quota come from the scrapes.
fn history(name: &str) -> (ClusterEvidence, ClusterHistory) {
    let mut history = ClusterHistory::default();
    let mut members: Vec<MemberView> = Vec::new();
    for (i, name) in NAMES.iter().enumerate() {
        let mut m = MemberView::unknown(Timestamp::UNIX_EPOCH);
        m.id = Some(MemberId(i as u64 + 1));
        m.name = (*name).into();
        m.listed = true;
        m.role = Role::Follower;
        m.state = MemberState::Ok;
        members.push(m);
    }
    let mut view = ClusterEvidence::empty(Timestamp::UNIX_EPOCH);
    for (i, at, body) in recording(name) {
        let m = &mut members[i];
        match parse(&body) {
            Ok(sample) => {
                m.id = sample.server_id.or(m.id);
                m.status = Some(MemberStatus {
                    member_id: m.id.unwrap(),
                    cluster_id: ClusterId(1),
                    version: "3.6.16".into(),
                    storage_version: None,
                    db_size: sample.db_size,
                    db_size_in_use: sample.db_size_in_use,
                    db_quota: sample.quota,
                    leader: None,
                    raft_term: Term(2),
                    raft_index: RaftIndex(1),
                    raft_applied_index: RaftIndex(1),
                    revision: Revision(1),
                    is_learner: false,
                    errors: Vec::new(),
                    downgrade_target: None,
                });
                m.metrics = Some(sample.into());
                m.metrics_at = Some(at);
                m.status_at = Some(at);
                m.state = MemberState::Ok;
            }
            Err(_) => m.state = MemberState::Refused,
        }
        view = ClusterView { at, members: members.clone(), ..ClusterView::empty(at) }.into();
        history.push(&view);
    }
    (view, history)
}

#[test]
fn quantiles_match_prometheus() {
    const MIXIN_WINDOW: Duration = Duration::from_secs(300);
    let fsync = &("fsync", Subject::None);
    let commit = &("commit", Subject::None);
    let rtt = &("round_trip", Subject::Peer(MemberId(0x37c0_0be1_2fbf_3f5e)));
    let put = &("call_time", Subject::Method(GrpcMethod("KV/Put".into())));
    for (name, member, quantiles) in [
        ("slow-disk", 2, &[(fsync, 0.919_68), (commit, 0.975_67), (put, 0.999_62)][..]),
        ("slower-disk", 2, &[(fsync, 1.849_79), (commit, 1.937_66), (put, 3.825)]),
        ("slow-link", 0, &[(rtt, 0.407_55)]),
    ] {
        let (view, history) = history(name);
        for ((signal, subject), expected) in quantiles {
            let periods = history.periods_of(view.members[member].id.unwrap(), signal, subject);
            let p99 = calls(periods.iter().filter(|period| period.from > view.at - MIXIN_WINDOW))
                .estimate(0.99)
                .unwrap()
                .number;
            // Prometheus extrapolates each bucket to the ends of its window, and etcdtop keeps fewer old scrapes.
            assert!((p99 - expected).abs() <= 0.01 * expected, "{name}: {p99}, expected {expected}");
        }
    }
}

#[test]
fn findings_match_the_alerts_that_fire() {
    const RULES: [&str; 9] = [
        "fsync",
        "commit",
        "round_trip",
        "failed_calls",
        "call_time",
        "failed_proposals",
        "leader_changes",
        "quota_nearly_full",
        "fragmented",
    ];
    for (name, expected) in [
        ("healthy", ""),
        ("restart", ""),
        // The mixin also fires for two slow compactions on m1. etcdtop needs 20 calls.
        // It calls requests critical from 150 ms on. etcdtop has the limits of OpenShift.
        ("slow-disk", "Warning call_time m3, Warning commit m3, Warning fsync m3"),
        ("slower-disk", "Critical fsync m3, Warning call_time m3, Warning commit m3"),
        // The mixin fires for etcd's round trips to m3, which are no measurement of now.
        ("slow-link", ""),
        // The mixin also fires for the fragmentation. The finding about the quota has that cause already.
        ("failing", "Critical failed_calls, Critical quota_nearly_full"),
        ("churn", "Warning leader_changes"),
    ] {
        let (view, history) = history(name);
        let describe = |f: &Finding| match f.key.member {
            Some(id) => format!("{:?} {} {}", f.severity, name_of(f), view.name_of(id)),
            None => format!("{:?} {}", f.severity, name_of(f)),
        };
        // The mixin has no notes.
        let is_alert = |f: &&Finding| f.severity > Severity::Note && RULES.contains(&name_of(f));
        let mut diagnoser = Diagnoser::default();
        diagnoser.set_history(history);
        let found = diagnoser.check(&view, &Sources::default()).findings().to_vec();
        assert_eq!(
            found.iter().flat_map(Finding::parts).filter(is_alert).map(describe).sorted().dedup().join(", "),
            expected,
            "{name}"
        );
    }
}
