//! Reports of several endpoints become one cluster, never a mix of two.

use proptest::prelude::*;

use super::*;
use crate::model::{
    Bytes, MemberId, MemberStatus, MetricsSample, RaftIndex, Revision, Role, Term, VerdictKind,
};
use crate::poll::endpoint::report::{ReportBody, ScrapeError};
use crate::testing::assess_cluster;

const T0: i64 = 1_800_000_000;

fn at(ms: i64) -> Timestamp {
    Timestamp::from_millisecond(T0 * 1000 + ms).unwrap()
}

fn endpoint(text: &str) -> Endpoint {
    Endpoint::parse(text).unwrap()
}

fn status(member: u64, leader: u64) -> MemberStatus {
    MemberStatus {
        member_id: MemberId(member),
        cluster_id: ClusterId(0xc1),
        version: "3.6.5".into(),
        storage_version: None,
        db_size: Some(Bytes(1 << 20)),
        db_size_in_use: Some(Bytes(1 << 19)),
        db_quota: None,
        leader: MemberId::non_zero(leader),
        raft_term: Term(3),
        raft_index: RaftIndex(100),
        raft_applied_index: RaftIndex(100),
        revision: Revision(50),
        is_learner: false,
        errors: Vec::new(),
        downgrade_target: None,
    }
}

fn listed(id: u64, name: &str, url: &str) -> ListedMember {
    ListedMember {
        id: MemberId(id),
        name: name.into(),
        peer_urls: vec![],
        client_urls: if url.is_empty() { vec![] } else { vec![url.into()] },
        learner: false,
    }
}

fn three() -> Vec<ListedMember> {
    vec![
        listed(1, "m1", "http://10.0.0.1:2379"),
        listed(2, "m2", "http://10.0.0.2:2379"),
        listed(3, "m3", "http://10.0.0.3:2379"),
    ]
}

struct TestMembers(Merger, i64);

impl TestMembers {
    fn typed(endpoints: &[&str]) -> Self {
        let mut merger = Merger::new(&endpoints.iter().map(|e| endpoint(e)).collect::<Vec<_>>());
        merger.sync_endpoints();
        Self(merger, 0)
    }

    fn source(&self, text: &str) -> EndpointId {
        *self.0.sources.iter().find(|(_, s)| s.endpoint.raw() == text).unwrap().0
    }

    fn report(&mut self, source: &str, body: ReportBody) -> &mut Self {
        self.1 += 1;
        let now = at(self.1);
        let report =
            EndpointReport { source: self.source(source), requested_at: now, at: now, awaited: false, body };
        if self.0.apply(report) {
            self.0.sync_endpoints();
        }
        self
    }

    fn responds(&mut self, source: &str, status: MemberStatus) -> &mut Self {
        self.report(source, ReportBody::Status(Box::new(status), Duration::from_millis(1)))
    }

    fn lists(&mut self, source: &str, list: Vec<ListedMember>) -> &mut Self {
        self.report(source, ReportBody::Members(Ok(list)))
    }

    fn view(&self) -> ClusterEvidence {
        self.0.view(at(self.1))
    }
}

const HUNG_TIMEOUT: Duration = Duration::from_secs(2);

fn refused() -> EtcdError {
    EtcdError::Refused { address: ([10, 0, 0, 2], 2379).into() }
}

#[test]
fn one_endpoint_is_enough_to_find_all_members() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", three());
    assert_eq!(w.0.sources.len(), 3, "{:?}", w.0);
    assert!(!w.0.is_complete(false, HUNG_TIMEOUT), "two members have not been heard");
    w.responds("http://10.0.0.2:2379", status(2, 1)).responds("http://10.0.0.3:2379", status(3, 1));
    let view = w.view();
    assert!(w.0.is_complete(false, HUNG_TIMEOUT));
    assert_eq!(view.members.iter().map(|m| m.name.raw()).collect::<Vec<_>>(), ["m1", "m2", "m3"]);
    assert_eq!(view.leader, Some(MemberId(1)));
    assert_eq!((view.healthy_voter_count(), view.tolerated_failures()), (3, Some(1)));
    assert_eq!(assess_cluster(&view).kind, VerdictKind::Healthy);
}

#[test]
fn known_members_are_polled_until_a_member_list_arrives() {
    let typed = [endpoint("http://10.0.0.1:2379")];
    let mut w = TestMembers(Merger { known_members: three(), ..Merger::new(&typed) }, 0);
    w.0.sync_endpoints();
    // The typed endpoint hangs, and the other members show the state.
    w.report(
        "http://10.0.0.1:2379",
        ReportBody::Failed(EtcdError::ConnectTimeout { after: Duration::from_secs(2) }),
    );
    w.responds("http://10.0.0.2:2379", status(2, 2)).responds("http://10.0.0.3:2379", status(3, 2));
    let view = w.view();
    assert_eq!(view.members.iter().map(|m| m.name.raw()).collect::<Vec<_>>(), ["m1", "m2", "m3"]);
    assert_eq!(assess_cluster(&view).kind, VerdictKind::Degraded);
    // Once a member returns a list, only that list counts.
    w.lists("http://10.0.0.2:2379", three()[1..].to_vec());
    let view = w.view();
    let listed = view.members.iter().filter(|m| m.listed).map(|m| m.name.raw());
    assert_eq!(listed.collect::<Vec<_>>(), ["m2", "m3"]);
}

#[test]
fn typed_endpoints_of_a_tunnel_are_kept() {
    // A tunnel: the advertised URLs do not work here, and each member has a local port.
    let mut w = TestMembers::typed(&["localhost:1", "localhost:2", "localhost:3"]);
    for (port, id) in [("localhost:1", 1), ("localhost:2", 2), ("localhost:3", 3)] {
        w.responds(port, status(id, 1)).lists(port, three());
    }
    assert_eq!(w.0.sources.len(), 3, "no advertised url is tried while the typed one answers");
    let view = w.view();
    assert_eq!(view.members.len(), 3);
    assert_eq!(view.members[1].endpoint, Some(endpoint("localhost:2")));
    // If a typed endpoint stops responding, the advertised URL is tried and fails too.
    // There is still one row.
    w.report("localhost:2", ReportBody::Failed(refused()));
    assert_eq!(w.0.sources.len(), 4);
    w.report(
        "http://10.0.0.2:2379",
        ReportBody::Failed(EtcdError::ConnectTimeout { after: Duration::from_secs(2) }),
    );
    let view = w.view();
    assert_eq!(view.members.len(), 3);
    assert_eq!(view.members[1].state, MemberState::Refused, "the typed endpoint tells the story");
    assert!(view.members[1].status.is_some(), "its last values are kept");
}

#[test]
fn two_endpoints_of_one_member_are_one_row() {
    let mut w = TestMembers::typed(&["10.0.0.1:2379", "m1.example:2379"]);
    w.responds("10.0.0.1:2379", status(1, 1)).responds("m1.example:2379", status(1, 1));
    w.lists("10.0.0.1:2379", vec![listed(1, "m1", "http://10.0.0.1:2379")]);
    let view = w.view();
    assert_eq!(view.members.len(), 1);
    assert_eq!(view.members[0].other_endpoints, [endpoint("m1.example:2379")]);
    assert_eq!(w.0.active().len(), 1, "the second way is on standby");
}

#[test]
fn endpoint_of_another_cluster_is_reported_and_ignored() {
    let mut w = TestMembers::typed(&["a:1", "b:2"]);
    let mut other = status(9, 9);
    other.cluster_id = ClusterId(0xc2);
    w.responds("a:1", status(1, 1)).responds("b:2", other.clone());
    w.lists("a:1", vec![listed(1, "m1", "http://a:1")]).lists("b:2", vec![listed(9, "x", "http://b:2")]);
    let view = w.view();
    assert_eq!(view.members.len(), 1);
    assert_eq!(
        view.conflicts,
        [Conflict::OtherCluster { endpoint: endpoint("b:2"), cluster_id: ClusterId(0xc2) }]
    );
    assert_eq!(assess_cluster(&view).kind, VerdictKind::Degraded);
}

#[test]
fn different_member_list_is_a_conflict_after_a_delay() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", three());
    w.responds("http://10.0.0.2:2379", status(2, 1)).lists("http://10.0.0.2:2379", three());
    let mut grown = three();
    grown.push(listed(4, "m4", "http://10.0.0.4:2379"));
    let mut ahead = status(1, 1);
    ahead.raft_applied_index = RaftIndex(200);
    w.responds("http://10.0.0.1:2379", ahead).lists("http://10.0.0.1:2379", grown);
    assert_eq!(w.view().member_count(), 4, "the member that has applied more knows better");
    assert_eq!(w.view().conflicts, [], "the other has not been asked again yet");
    w.1 += 15_000;
    w.lists("http://10.0.0.2:2379", three());
    assert_eq!(w.view().conflicts, [Conflict::MemberListsDiffer { member: MemberId(2) }]);
}

#[test]
fn quorum_is_not_lost_while_a_member_has_a_leader() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 3)).lists("http://10.0.0.1:2379", three());
    for dead in ["http://10.0.0.2:2379", "http://10.0.0.3:2379"] {
        w.report(dead, ReportBody::Failed(refused()));
    }
    assert_eq!(w.view().outage(), None, "m1 still follows m3: it may live, unseen from here");
    w.responds("http://10.0.0.1:2379", status(1, 0));
    let verdict = assess_cluster(&w.view());
    assert_eq!((verdict.kind, verdict.headline.as_str()), (VerdictKind::QuorumLost, "QUORUM LOST"));
    assert!(matches!(
        w.view().outage(),
        Some(crate::model::Outage::QuorumLost { responding: 1, voters: 3, .. })
    ));
    assert!(verdict.reason.member_names().contains(&"m2".into()), "{verdict:?}");
}

#[test]
fn quorum_without_a_leader_is_reported_as_no_leader() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 0)).lists("http://10.0.0.1:2379", three());
    w.responds("http://10.0.0.2:2379", status(2, 0));
    w.report("http://10.0.0.3:2379", ReportBody::Failed(EtcdError::Hung { after: Duration::from_secs(3) }));
    assert_eq!(assess_cluster(&w.view()).kind, VerdictKind::NoLeader);
}

#[test]
fn unstarted_members_count_as_voters_and_learners_do_not() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    let mut list = three();
    list[2] = listed(3, "", "");
    list.push(ListedMember { learner: true, ..listed(4, "l4", "http://10.0.0.4:2379") });
    let mut learner = status(4, 1);
    learner.is_learner = true;
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", list);
    w.responds("http://10.0.0.2:2379", status(2, 1)).responds("http://10.0.0.4:2379", learner);
    let view = w.view();
    assert_eq!(
        (view.voter_count(), view.member_count(), view.quorum(), view.tolerated_failures()),
        (3, 4, Some(2), Some(0))
    );
    let roles: Vec<_> = view.members.iter().map(|m| m.role).collect();
    assert!(roles.contains(&Role::Unstarted) && roles.contains(&Role::Learner), "{roles:?}");
}

#[test]
fn alarm_reported_by_all_members_is_listed_once() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    let mut full = status(1, 1);
    full.errors = vec!["memberID:2 alarm:NOSPACE ".into()];
    let mut second = full.clone();
    second.member_id = MemberId(2);
    w.responds("http://10.0.0.1:2379", full).lists("http://10.0.0.1:2379", three());
    w.responds("http://10.0.0.2:2379", second).responds("http://10.0.0.3:2379", status(3, 1));
    let view = w.view();
    assert_eq!(view.alarms.len(), 1);
    assert_eq!(assess_cluster(&view).kind, VerdictKind::ReadOnly);
    assert_eq!(assess_cluster(&view).reason.member_names(), ["m2"]);
    // A member that stopped responding keeps its last values, but not its old alarms.
    w.responds("http://10.0.0.1:2379", status(1, 1));
    w.report("http://10.0.0.2:2379", ReportBody::Failed(refused()));
    assert_eq!(w.view().alarms, []);
}

#[test]
fn lag_is_none_if_the_leader_was_polled_earlier() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    let mut behind = status(2, 1);
    behind.raft_applied_index = RaftIndex(60);
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", three());
    w.responds("http://10.0.0.2:2379", behind.clone());
    assert_eq!(w.view().members[1].lag, Some(40));
    w.1 += 5_000;
    w.responds("http://10.0.0.2:2379", behind);
    assert_eq!(w.view().members[1].lag, None, "the leader was read five seconds earlier");
}

#[test]
fn members_with_the_same_advertised_url_are_separate_rows() {
    // Copied unit files: every member advertises localhost.
    let mut w = TestMembers::typed(&["http://localhost:2379"]);
    let list = vec![
        listed(1, "m1", "http://localhost:2379"),
        listed(2, "m2", "http://localhost:2379"),
        listed(3, "", ""),
    ];
    w.responds("http://localhost:2379", status(1, 1)).lists("http://localhost:2379", list);
    let view = w.view();
    let labels: Vec<_> = view.members.iter().map(|m| (m.label(), m.state)).collect();
    assert_eq!(labels[0], ("m1".into(), MemberState::Ok));
    assert_eq!(labels[1], ("m2".into(), MemberState::OutOfReach));
    assert_eq!(labels[2].1, MemberState::Unstarted, "those without a name come last");
    let detail = view.members[1].detail.as_ref().unwrap();
    assert!(detail.raw().contains("leads to another member"), "{detail}");
    assert!(w.0.is_complete(false, HUNG_TIMEOUT), "there is nothing to wait for");
}

#[test]
fn member_that_is_being_defragmented_is_not_hung() {
    let mut w = TestMembers::typed(&["localhost:1"]);
    w.responds("localhost:1", status(1, 1)).lists("localhost:1", vec![listed(1, "m1", "localhost:1")]);
    w.report("localhost:1", ReportBody::Failed(EtcdError::Hung { after: Duration::from_millis(1_200) }));
    let scrape = |inflight, id| {
        let sample = MetricsSample {
            defrag_inflight: Some(inflight),
            server_id: Some(MemberId(id)),
            ..MetricsSample::default()
        };
        ReportBody::Metrics(Ok(Box::new(sample)))
    };
    w.report("localhost:1", scrape(false, 1));
    assert_eq!(w.view().members[0].state, MemberState::Hung);
    w.report("localhost:1", scrape(true, 2));
    assert_eq!(w.view().members[0].state, MemberState::Hung, "the scrape is of another member");
    w.report("localhost:1", scrape(true, 1));
    let view = w.view();
    assert_eq!(view.members[0].state, MemberState::Defragmenting);
    assert!(assess_cluster(&view).reason.is_empty(), "{:?}", assess_cluster(&view));
    // The member freezes during its defragmentation, and its scrapes fail. One lost scrape is allowed.
    w.1 += 1_000;
    w.report("localhost:1", ReportBody::Metrics(Err(ScrapeError::UnusableUrl)));
    assert_eq!(w.view().members[0].state, MemberState::Defragmenting);
    w.1 += 3_000;
    w.report("localhost:1", ReportBody::Metrics(Err(ScrapeError::UnusableUrl)));
    assert_eq!(w.view().members[0].state, MemberState::Hung);
    w.responds("localhost:1", status(1, 1));
    assert_eq!(w.view().members[0].state, MemberState::Ok);
}

#[test]
fn restored_cluster_replaces_the_old_one() {
    let mut w = TestMembers::typed(&["localhost:1", "localhost:2"]);
    w.responds("localhost:1", status(1, 1)).lists("localhost:1", three());
    w.report("localhost:1", ReportBody::Failed(refused()));
    let mut restored = status(2, 2);
    restored.cluster_id = ClusterId(0xbee);
    w.responds("localhost:2", restored).lists("localhost:2", vec![listed(2, "m2", "localhost:2")]);
    let view = w.view();
    assert_eq!(view.cluster_id, Some(ClusterId(0xbee)));
    assert!(view.conflicts.is_empty(), "{:?}", view.conflicts);
    let names: Vec<_> = view.members.iter().map(MemberView::label).collect();
    assert_eq!(names, ["m2", "localhost:1"], "{view:#?}");
    assert_eq!(view.leader, Some(MemberId(2)));
}

/// The list of a new connection arrives before its first `Status`.
#[test]
fn restored_member_keeps_only_a_list_that_names_it() {
    for (list, expected) in [(vec![listed(7, "m1", "localhost:1")], Some(1)), (three(), None)] {
        let mut w = TestMembers::typed(&["localhost:1"]);
        w.responds("localhost:1", status(1, 1)).lists("localhost:1", three());
        w.report("localhost:1", ReportBody::Failed(refused()));
        let restored = MemberStatus { cluster_id: ClusterId(0xbee), ..status(7, 7) };
        w.lists("localhost:1", list).responds("localhost:1", restored);
        assert_eq!(w.0.list().map(<[_]>::len), expected);
    }
}

#[test]
fn https_endpoint_never_leads_to_plain_http() {
    let merger = Merger { only_tls: true, ..Merger::new(&[endpoint("https://m1:2379")]) };
    let mut w = TestMembers(merger, 0);
    let mut list = three();
    list[1].client_urls = vec!["https://10.0.0.2:2379".into()];
    w.responds("https://m1:2379", status(1, 1)).lists("https://m1:2379", list);
    let started: Vec<_> = w.0.sources.values().map(|s| s.endpoint.to_string()).collect();
    assert!(started.contains(&"https://10.0.0.2:2379".into()), "{started:?}");
    assert!(!started.iter().any(|e| e.starts_with("http://")), "{started:?}");
    let view = w.view();
    let m3 = view.members.iter().find(|m| m.label() == "m3").unwrap();
    assert!(m3.detail.as_ref().unwrap().raw().contains("without TLS"), "{m3:?}");
}

#[test]
fn voter_with_a_certificate_error_may_be_healthy() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "http://10.0.0.2:2379", "http://10.0.0.3:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 0)).lists("http://10.0.0.1:2379", three());
    w.report("http://10.0.0.2:2379", ReportBody::Failed(EtcdError::tls("expired", None)));
    w.report("http://10.0.0.3:2379", ReportBody::Failed(refused()));
    assert_eq!(assess_cluster(&w.view()).kind, VerdictKind::NoLeader);
}

#[test]
fn partitioned_member_does_not_change_the_term() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "http://10.0.0.2:2379", "http://10.0.0.3:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", three());
    w.responds("http://10.0.0.2:2379", status(2, 1));
    let mut cut_off = status(3, 0);
    cut_off.raft_term = Term(99);
    w.responds("http://10.0.0.3:2379", cut_off);
    let view = w.view();
    assert_eq!((view.leader, view.term), (Some(MemberId(1)), Some(status(1, 1).raft_term)));
    assert_eq!(assess_cluster(&view).kind, VerdictKind::Degraded);
}

#[test]
fn resumed_member_does_not_restore_its_old_leader() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "http://10.0.0.2:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 0)).lists("http://10.0.0.1:2379", three());
    w.responds("http://10.0.0.2:2379", status(2, 1));
    assert_eq!(w.view().leader, None, "m1 itself says that there is no leader");
}

#[test]
fn refused_member_list_is_shown_with_its_reason() {
    let mut w = TestMembers::typed(&["localhost:1"]);
    w.responds("localhost:1", status(1, 1))
        .report("localhost:1", ReportBody::Members(Err(EtcdError::Learner)));
    let verdict = assess_cluster(&w.view());
    assert!(verdict.reason.contains("the endpoint of a voter"), "{verdict:?}");
}

#[test]
fn poll_waits_for_a_member_until_it_is_hung() {
    let mut w = TestMembers::typed(&["localhost:1"]);
    w.report("localhost:1", ReportBody::Failed(EtcdError::Hung { after: Duration::from_millis(1_200) }));
    assert!(!w.0.is_complete(false, HUNG_TIMEOUT), "it may be slow");
    w.report("localhost:1", ReportBody::Failed(EtcdError::Hung { after: Duration::from_millis(2_200) }));
    assert!(w.0.is_complete(false, HUNG_TIMEOUT), "it hangs");
    w.responds("localhost:1", status(1, 1)).lists("localhost:1", vec![listed(1, "m1", "localhost:1")]);
    assert!(w.0.is_complete(false, HUNG_TIMEOUT), "it answered after all");
}

#[test]
fn endpoint_of_a_removed_member_is_dropped() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", three());
    assert_eq!(w.0.sources.len(), 3);
    w.lists("http://10.0.0.1:2379", three()[..2].to_vec());
    assert_eq!(w.0.sources.len(), 2);
}

proptest! {
    #![proptest_config(crate::testing::stored_cases(32))]
    /// For any reports in any order: no panic, each listed member exactly once, unique ids, never more
    /// healthy voters than voters, and never a member of another cluster.
    #[test]
    fn any_reports_give_a_consistent_view(
        story in proptest::collection::vec((0_usize..4, 0_u8..6, 1_u64..5, 0_u64..5, 0_u64..2), 0..40)
    ) {
        let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "b:2", "c:3"]);
        for (source, what, member, leader, cluster) in story {
            let ids: Vec<_> = w.0.sources.keys().copied().collect();
            let id = ids[source % ids.len()];
            let body = match what {
                0 => ReportBody::Failed(EtcdError::NoLeader),
                1 => ReportBody::Failed(refused()),
                2 => ReportBody::Members(Ok(three())),
                3 => ReportBody::Members(Ok(three()[..2].to_vec())),
                _ => {
                    let mut s = status(member, leader);
                    s.cluster_id = ClusterId(0xc1 + cluster);
                    ReportBody::Status(Box::new(s), Duration::from_millis(700 * leader))
                }
            };
            w.0.apply(EndpointReport { source: id, requested_at: at(0), at: at(0), awaited: false, body });
            w.0.sync_endpoints();
            let view = w.view();
            let mut seen = BTreeSet::new();
            for m in view.members.iter().filter_map(|m| m.id) {
                prop_assert!(seen.insert(m), "member {m} twice in {view:?}");
            }
            prop_assert!(view.healthy_voter_count() <= view.voter_count());
            prop_assert!(view.members.iter().filter(|m| m.role == Role::Leader).count() <= 1);
            for m in &view.members {
                if let Some(s) = &m.status {
                    prop_assert_eq!(Some(s.cluster_id), view.cluster_id);
                }
            }
            let _ = assess_cluster(&view);
        }
    }
}

/// The list is requested before the first `Status` is reported, so that one member does not look like a whole
/// cluster.
#[test]
fn member_list_before_the_first_status_is_kept() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    w.lists("http://10.0.0.1:2379", three()).responds("http://10.0.0.1:2379", status(1, 1));
    assert_eq!(w.view().member_count(), 3);
}

#[test]
fn members_with_the_same_name_have_different_labels() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    let mut list = three();
    list[0].name = "default".into();
    list[1].name = "default".into();
    w.lists("http://10.0.0.1:2379", list.clone());
    let labels = |w: &TestMembers| w.view().members.iter().map(MemberView::label).collect::<Vec<_>>();
    assert_eq!(labels(&w), ["10.0.0.1:2379", "10.0.0.2:2379", "m3"]);
    list[1].client_urls = list[0].client_urls.clone();
    w.lists("http://10.0.0.1:2379", list);
    assert_eq!(labels(&w), ["1", "2", "m3"], "by id where the address is the same, too");
}

mod member_states;
mod reach;
mod same_cluster;
