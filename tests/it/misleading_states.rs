//! States of real clusters that look like another problem, or like none.

use etcd_client::{AlarmAction, AlarmType, Client};
use etcdtop::lab::LabClusterOptions;
use etcdtop::model::{MemberState, Severity, VerdictKind};

use crate::support::cluster::TestCluster;
use crate::support::diagnosis_watch::DiagnosisWatch;
use crate::support::operate::fill;
use crate::support::proxy::{FaultProxy, ProxyFault, free_port};
use crate::support::watch::PollWatch;
use crate::support::{wait_for, wait_timeout};

async fn client_of(cluster: &TestCluster, member: usize) -> Client {
    Client::connect([cluster.members()[member].client.raw()], None).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn defragmentation_by_another_client_is_a_warning_until_the_member_hangs() {
    let cluster = TestCluster::with_stable_leader("3.6").await;
    let follower = cluster.follower();
    fill(&cluster, 32, 1, 512);
    let mut watch = DiagnosisWatch::start(cluster.access(), &cluster.endpoints());
    watch.wait_healthy().await;
    // A defragmentation waits for a snapshot that its client does not read.
    let _snapshot = client_of(&cluster, follower).await.snapshot().await.unwrap();
    let mut client = client_of(&cluster, follower).await;
    tokio::spawn(async move { client.defragment().await });
    let found = watch.wait_for_finding("member_defragmented", |f| f.severity == Severity::Warning).await;
    cluster.suspend(follower).unwrap();
    watch.wait_for_finding("member_not_serving", |f| f.key.member == found.key.member).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_a_small_quota_and_the_name_of_another_is_named_by_its_address() {
    let mut cluster = TestCluster::with_version("3.6").await;
    cluster.set_flag(2, "--quota-backend-bytes", &(16 << 20).to_string());
    cluster.set_flag(2, "--name", "m1");
    cluster.restart(2).unwrap();
    cluster.wait_ready(wait_timeout()).await.unwrap();
    let address = cluster.members()[2].client.raw().trim_start_matches("http://");
    let mut watch = DiagnosisWatch::start(cluster.access(), &cluster.endpoints());
    watch.wait_for_finding("quotas_differ", |f| f.line.contains(&format!("{address} has 16 MiB"))).await;
    fill(&cluster, 128, 1, 256);
    let advice = format!("set --quota-backend-bytes of {address} to 2.00 GiB");
    watch.wait_for_finding("alarm_nospace", |f| f.next.starts_with(&advice)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_is_cut_off_keeps_neither_its_alarm_nor_its_membership() {
    let (mut peers, mut proxies) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        let port = free_port();
        let proxy = FaultProxy::to(format!("127.0.0.1:{port}")).await;
        peers.push((port, proxy.address.clone()));
        proxies.push(proxy);
    }
    let options = LabClusterOptions {
        version: Some("3.6".into()),
        peers: peers.clone(),
        ..LabClusterOptions::default()
    };
    let cluster = TestCluster::start(options).await;
    let etcdctl = |args: &[&str]| {
        let mut command = std::process::Command::new(&cluster.binaries().etcdctl);
        command.args(["--endpoints", cluster.members()[0].client.raw()]).args(args);
        wait_for("m1 to accept the change", || command.output().unwrap().status.success().then_some(()));
    };
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    let view = watch.wait_for_verdict(VerdictKind::Healthy).await;
    let id = |i: usize| view.members[i].id.unwrap().to_string();
    client_of(&cluster, 2).await.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.unwrap();
    watch.wait_for_verdict(VerdictKind::ReadOnly).await;

    // m3 loses its connections. Then m1 and m2 move to peer URLs that m3 does not know.
    cluster.suspend(2).unwrap();
    let set = |proxies: &[FaultProxy], fault| proxies.iter().for_each(|proxy| proxy.set(fault));
    set(&proxies, ProxyFault::Cut);
    watch.wait_for_verdict(VerdictKind::NoLeader).await;
    set(&proxies[..2], ProxyFault::Pass);
    for (i, (port, _)) in peers[..2].iter().enumerate() {
        etcdctl(&["member", "update", &id(i), &format!("--peer-urls=http://127.0.0.1:{port}")]);
    }
    etcdctl(&["alarm", "disarm"]);
    set(&proxies, ProxyFault::Cut);
    cluster.resume(2).unwrap();

    let view = watch.wait_for_state("m3", MemberState::NoLeader).await;
    assert_eq!(view.members[2].status.as_ref().unwrap().alarms().count(), 1, "m3 still lists the alarm");
    watch.wait_for_verdict(VerdictKind::Degraded).await;

    etcdctl(&["member", "remove", &id(2)]);
    let mut watch = DiagnosisWatch::start(cluster.access(), &cluster.endpoints());
    watch.wait_for_finding("stray_endpoint", |f| f.next.starts_with("stop it")).await;
}
