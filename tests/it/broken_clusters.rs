//! The verdict for clusters with stopped members, network faults and alarms.

use std::sync::Arc;

use etcdtop::etcd::ConnectionOptions;
use etcdtop::model::cluster::verdict::assess_cluster;
use etcdtop::model::{AlarmKind, Bytes, Endpoint, MemberState, Outage, Role, VerdictKind};
use etcdtop::sandbox::SandboxOptions;

use crate::cli::{json, run, run_blocking};
use crate::support::cluster::{TestCluster, test_each_version};
use crate::support::fake::{FakeEtcd, FakeReplies};
use crate::support::learner::Learner;
use crate::support::operate::fill;
use crate::support::proxy::{FaultProxy, ProxyFault, free_port};
use crate::support::watch::PollWatch;

#[tokio::test(flavor = "multi_thread")]
async fn suspended_member_is_hung_until_it_is_resumed() {
    let cluster = TestCluster::new().await;
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    watch.wait_for_verdict(VerdictKind::Healthy).await;
    cluster.suspend(1).unwrap();
    watch.wait_for_state("m2", MemberState::Hung).await;
    // If m2 was the leader, the others must elect a new one first.
    let view = watch.wait_for_verdict(VerdictKind::Degraded).await;
    let verdict = assess_cluster(&view);
    assert_eq!(view.tolerated_failures(), Some(0), "{verdict:?}");
    assert!(verdict.reason.contains("m2 is hung: accepts TCP, no response for"), "{}", verdict.reason);
    let m2 = view.members.iter().find(|m| m.label() == "m2").unwrap();
    assert!(m2.status.is_some() && m2.latency.is_none(), "the last status is kept, but the latency is not");
    cluster.resume(1).unwrap();
    watch.wait_for_verdict(VerdictKind::Healthy).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_is_lost_with_two_dead_members_and_returns() {
    let mut cluster = TestCluster::new().await;
    // etcdtop gets only one endpoint, and finds the others in the member list.
    let typed = [cluster.endpoints()[0].clone()];
    let watch = PollWatch::start(cluster.access(), &typed);
    watch.wait_for_verdict(VerdictKind::Healthy).await;
    cluster.kill(1);
    cluster.kill(2);
    let view = watch.wait_for_verdict(VerdictKind::QuorumLost).await;
    let verdict = assess_cluster(&view);
    assert_eq!(verdict.headline, "QUORUM LOST");
    assert!(verdict.reason.starts_with("1 of 3 voters responds"), "{verdict:?}");
    assert!(
        verdict.reason.contains("m2 refuses connections")
            && verdict.reason.contains("m3 refuses connections"),
        "{}",
        verdict.reason
    );
    cluster.restart(1).unwrap();
    cluster.restart(2).unwrap();
    let view = watch.wait_for_verdict(VerdictKind::Healthy).await;
    assert_eq!(view.healthy_voter_count(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_leader_is_replaced_in_a_higher_term() {
    let mut cluster = TestCluster::new().await;
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    let view = watch.wait_for_verdict(VerdictKind::Healthy).await;
    let leader = view.leader_view().unwrap().label();
    let index = cluster.members().iter().position(|m| m.name == leader).unwrap();
    cluster.kill(index);
    let term = view.term;
    let view = watch
        .wait_until("another leader", |v| {
            v.leader_view().is_some_and(|m| m.label() != leader) && v.term > term
        })
        .await;
    assert_eq!(assess_cluster(&view).kind, VerdictKind::Degraded);
}

/// Fills the database up to its quota. On 3.5, etcdtop reads the quota from `/metrics`, and on 3.7 from `Status`.
async fn check_nospace(version: &str) {
    let quota = Bytes(16 << 20);
    let spec =
        SandboxOptions { version: Some(version.into()), quota: Some(quota), ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    watch
        .wait_until("the quota", |v| {
            v.members.len() == 3 && v.members.iter().all(|m| m.quota().bytes() == Some(quota))
        })
        .await;
    fill(&cluster, 64, 1, 1024);
    // One member is enough for the verdict. The sizes of the others can be from before the writes.
    let view = watch
        .wait_until("the alarm on all members", |v| {
            v.members.iter().all(|m| m.status.as_ref().is_some_and(|status| !status.errors.is_empty()))
        })
        .await;
    assert_eq!(assess_cluster(&view).headline, "READ-ONLY (NOSPACE)");
    let alarm = view.alarms.iter().find(|a| a.kind == AlarmKind::NoSpace).unwrap();
    let raiser = view.member(alarm.member).unwrap();
    assert!(assess_cluster(&view).reason.contains(&raiser.label()), "{}", assess_cluster(&view).reason);
    assert!(raiser.status.as_ref().unwrap().db_size.unwrap() >= Bytes(12 << 20));
    // `status` and etcdctl report the same.
    let report = json(&run(&["status", "-o", "json", "--endpoints", &cluster.endpoints_text()]));
    assert_eq!(report["verdict"], "read_only", "{report}");
    let alarms = cluster.etcdctl(&["alarm", "list"]);
    assert!(alarms.contains(&alarm.member.0.to_string()), "{alarms}");
    assert_eq!(run(&["health", "--endpoints", &cluster.endpoints_text()]).code, 2);
}

test_each_version!(nospace_is_shown, check_nospace);

#[tokio::test(flavor = "multi_thread")]
async fn typed_endpoints_are_used_through_a_tunnel() {
    let cluster = TestCluster::shared().await;
    let mut proxies = Vec::new();
    for member in cluster.members() {
        proxies.push(FaultProxy::to(member.client.raw().trim_start_matches("http://").to_owned()).await);
    }
    let typed: Vec<_> = proxies.iter().map(|p| Endpoint::parse(&p.address).unwrap()).collect();
    let watch = PollWatch::start(&ConnectionOptions::default(), &typed);
    let view = watch.wait_for_verdict(VerdictKind::Healthy).await;
    assert_eq!(view.members.len(), 3, "the advertised URLs have no additional rows");
    for m in &view.members {
        assert!(typed.contains(m.endpoint.as_ref().unwrap()), "{m:?}");
    }
    // The tunnel to one member stops responding. Its advertised URL works if this host can reach it.
    proxies[0].set(ProxyFault::Blackhole);
    let is_advertised = |e: Option<&Endpoint>| e.is_some_and(|e| !typed.contains(e));
    watch
        .wait_until("a member at its advertised URL", |v| {
            v.members.iter().any(|m| m.state == MemberState::Ok && is_advertised(m.endpoint.as_ref()))
        })
        .await;
    proxies[0].set(ProxyFault::Pass);
    watch
        .wait_until("all members at the typed endpoints", |v| {
            v.members.iter().all(|m| !is_advertised(m.endpoint.as_ref()))
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_member_is_slow_and_not_down() {
    let cluster = TestCluster::shared_single().await;
    let proxy =
        FaultProxy::to(cluster.members()[0].client.raw().trim_start_matches("http://").to_owned()).await;
    let watch = PollWatch::start(&ConnectionOptions::default(), &[Endpoint::parse(&proxy.address).unwrap()]);
    watch.wait_for_state("m1", MemberState::Ok).await;
    proxy.set(ProxyFault::Delay(std::time::Duration::from_millis(400)));
    let view = watch.wait_for_state("m1", MemberState::Slow).await;
    let m1 = view.members.iter().find(|m| m.label() == "m1").unwrap();
    assert!(m1.detail.as_ref().unwrap().raw().starts_with("Status took"), "{m1:?}");
    proxy.set(ProxyFault::Pass);
    watch.wait_for_state("m1", MemberState::Ok).await;
    proxy.set(ProxyFault::Cut);
    // The proxy closes all connections. etcdtop then reaches the member at its advertised URL.
    let advertised = &cluster.endpoints()[0];
    watch
        .wait_until("the member at its advertised URL", |v| {
            v.members.iter().any(|m| m.state == MemberState::Ok && m.endpoint.as_ref() == Some(advertised))
        })
        .await;
}

/// The server and the poller share one thread. So they stall only together, and the poller does not count that time.
#[tokio::test]
async fn very_slow_connection_does_not_make_a_member_hung() {
    let fake = FakeEtcd::start(FakeReplies::single_member()).await;
    let proxy = FaultProxy::to(fake.address.clone()).await;
    // A request and its response take longer than the timeout after which a member is hung.
    proxy.set(ProxyFault::Delay(std::time::Duration::from_millis(700)));
    let report = json(
        &run_blocking(&["status", "-o", "json", "--command-timeout=60s", "--endpoints", &proxy.address])
            .await,
    );
    let states: Vec<_> = report["members"].as_array().unwrap().iter().map(|m| &m["state"]).collect();
    assert_eq!(states, ["slow"], "{report}");
    assert_eq!(report["verdict"], "warning", "{report}");
    let watch = PollWatch::start(&ConnectionOptions::default(), &[Endpoint::parse(&proxy.address).unwrap()]);
    watch.wait_for_state("m1", MemberState::Slow).await;
    for view in watch.next_views(6).await {
        assert_eq!(view.members.len(), 1, "{view:#?}");
        assert_eq!(view.members[0].state, MemberState::Slow, "{view:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn learner_and_unstarted_member_are_shown_as_such() {
    let cluster = TestCluster::new().await;
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    watch.wait_for_verdict(VerdictKind::Healthy).await;
    // etcd accepts a new member only when its members have been connected for some time.
    crate::support::wait_for("etcd to accept a new member", || {
        cluster.try_etcdctl(&["member", "add", "m4", "--learner", "--peer-urls=http://127.0.0.1:9"]).ok()
    });
    let view = watch.wait_until("the unstarted learner", |v| v.member_count() == 4).await;
    let new = view.members.iter().find(|m| m.role == Role::Unstarted).unwrap();
    assert_eq!((new.state, new.learner, new.endpoint.is_none()), (MemberState::Unstarted, true, true));
    assert_eq!((view.voter_count(), view.tolerated_failures()), (3, Some(1)), "a learner has no vote");
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_of_two_clusters_are_an_error() {
    let spec = SandboxOptions { members: 1, ..SandboxOptions::default() };
    let (a, b) = TestCluster::start_two(spec.clone(), spec).await;
    let both = format!("{},{}", a.endpoints_text(), b.endpoints_text());
    let output = run(&["status", "--endpoints", &both]);
    assert_eq!(output.code, 2, "{}", output.all());
    assert!(output.err.contains("different clusters") && output.out.is_empty(), "{}", output.all());
    // The dashboard shows the first cluster and reports the other one.
    let endpoints = [a.endpoints(), b.endpoints()].concat();
    let watch = PollWatch::start(&ConnectionOptions::default(), &endpoints);
    let view = watch.wait_until("the conflict", |v| !v.conflicts.is_empty()).await;
    assert_eq!(view.members.len(), 1);
    assert!(assess_cluster(&view).reason.contains("another cluster"), "{}", assess_cluster(&view).reason);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_endpoints_of_one_member_are_one_row() {
    let cluster = TestCluster::shared_single().await;
    let proxy =
        FaultProxy::to(cluster.members()[0].client.raw().trim_start_matches("http://").to_owned()).await;
    let typed = [cluster.endpoints()[0].clone(), Endpoint::parse(&proxy.address).unwrap()];
    let watch = PollWatch::start(&ConnectionOptions::default(), &typed);
    let view: Arc<_> = watch
        .wait_until("both endpoints of the member", |v| {
            v.members.iter().any(|m| m.other_endpoints.len() == 1)
        })
        .await;
    assert_eq!(view.members.len(), 1, "{view:#?}");
}

/// Both directions are proxied: each member connects to the others through their proxies.
#[tokio::test(flavor = "multi_thread")]
async fn partitioned_cluster_is_not_shown_as_unreachable() {
    let mut peers = Vec::new();
    let mut proxies = Vec::new();
    for _ in 0..3 {
        let port = free_port();
        let proxy = FaultProxy::to(format!("127.0.0.1:{port}")).await;
        peers.push((port, proxy.address.clone()));
        proxies.push(proxy);
    }
    let spec = SandboxOptions { peers, ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    watch.wait_for_verdict(VerdictKind::Healthy).await;
    // The members cannot reach each other. All of them respond, but there is no leader.
    for proxy in &proxies {
        proxy.set(ProxyFault::Cut);
    }
    let view = watch.wait_for_verdict(VerdictKind::NoLeader).await;
    assert_eq!((view.responding_voter_count(), view.tolerated_failures()), (3, Some(0)));
    assert!(assess_cluster(&view).reason.starts_with("3 of 3 voters respond, none has a leader"));
    for proxy in &proxies {
        proxy.set(ProxyFault::Pass);
    }
    watch.wait_for_verdict(VerdictKind::Healthy).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn login_without_a_quorum_is_not_reported_as_wrong_password() {
    // m1 must notice the loss of the quorum before the login times out.
    let mut cluster = TestCluster::with_fast_elections().await;
    for args in
        [&["user", "add", "root:s3cret"][..], &["user", "grant-role", "root", "root"], &["auth", "enable"]]
    {
        cluster.etcdctl(args);
    }
    cluster.kill(1);
    cluster.kill(2);
    let endpoint = cluster.endpoints()[0].raw().to_owned();
    let report = json(&run(&["status", "-o", "json", "--user", "root:s3cret", "--endpoints", &endpoint]));
    let member = &report["members"][0];
    let detail = member["detail"].as_str().unwrap();
    assert!(detail.contains("no quorum") || detail.contains("no leader"), "{member}");
    assert_ne!(member["state"], "auth", "{member}");
}

/// A learner keeps reporting the last leader, because it takes part in no election.
#[tokio::test(flavor = "multi_thread")]
async fn responding_learner_does_not_hide_a_lost_quorum() {
    let mut cluster = TestCluster::new().await;
    let learner = Learner::join(&cluster);
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    let view = watch.wait_for_state("m4", MemberState::Ok).await;
    assert_eq!(view.members.iter().find(|m| m.label() == "m4").unwrap().role, Role::Learner);
    // Kill the leader and a follower. The learner still reports this leader.
    let leader = view.leader_view().unwrap().label();
    let names: Vec<_> = cluster.members().iter().map(|m| m.name.clone()).collect();
    let index = |name: &str| names.iter().position(|n| n == name).unwrap();
    let other = index(names.iter().find(|n| **n != leader).unwrap());
    cluster.kill(index(&leader));
    cluster.kill(other);
    let view = watch.wait_for_verdict(VerdictKind::QuorumLost).await;
    assert_eq!(view.outage(), Some(Outage::QuorumLost { responding: 1, voters: 3, quorum: 2 }));
    assert_eq!((view.leader, view.tolerated_failures()), (None, Some(0)));
    // `health` reports the same, although the learner is healthy.
    let endpoints = format!("{},{}", cluster.endpoints_text(), learner.url);
    let health = run_blocking(&["health", "--command-timeout=2s", "--endpoints", &endpoints]).await;
    assert_eq!(health.code, 2, "{}", health.all());
    // The last voter stops, so no member returns the member list.
    let last = (0..3).find(|i| ![index(&leader), other].contains(i)).unwrap();
    cluster.kill(last);
    watch
        .wait_until("the verdict without a responding voter", |v| {
            v.outage() == Some(Outage::QuorumLost { responding: 0, voters: 3, quorum: 2 })
        })
        .await;
    let diagnosis = run_blocking(&["diagnose", "--for", "0s", "--endpoints", &endpoints]).await;
    assert!(diagnosis.code == 2 && diagnosis.out.starts_with("UNREACHABLE"), "{}", diagnosis.all());
    assert!(!diagnosis.out.contains("promote it when"), "{}", diagnosis.all());
}
