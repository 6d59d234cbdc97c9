//! A client has a lease, and only a move before the defragmentation of the leader can protect it.

use etcd_client::Client;
use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use crate::common::held_call::HeldCall;
use crate::common::job::JobHost;
use crate::common::proxy::{FaultProxy, ProxyFault, endpoints_of};
use crate::common::wait_timeout;
use crate::support::cluster::{TestCluster, behind_proxies};
use crate::support::slow_defragmentation::SlowDefragmentation;

/// As on k0s, the advertised URLs lead to no other member.
async fn start_hidden_members() -> (TestCluster, Vec<FaultProxy>) {
    let (cluster, advertised) = behind_proxies(SandboxOptions::default()).await;
    for proxy in &advertised {
        proxy.set(ProxyFault::Cut);
    }
    (cluster, advertised)
}

fn host_of(cluster: &TestCluster, member: usize) -> JobHost {
    JobHost::new(cluster.members()[member].client.raw())
}

/// Returns the action and the state of each step, such as `move_leader failed`.
fn steps(report: &Value) -> Vec<String> {
    let steps = report["steps"].as_array().unwrap().iter();
    steps
        .map(|step| format!("{} {}", step["action"].as_str().unwrap(), step["state"].as_str().unwrap()))
        .collect()
}

async fn defragment(job: &JobHost, flags: &[&str]) -> Vec<String> {
    let (code, report, err) = job.start(&[&["defrag", "--yes"], flags].concat()).wait_for_exit().await;
    assert_eq!(code, 0, "{report}\n{err}");
    steps(&report)
}

fn count_defragmentations(cluster: &TestCluster, member: usize) -> u32 {
    let metrics = cluster.metrics(member).unwrap();
    let mut lines = metrics.lines();
    let count = lines.find_map(|line| line.strip_prefix("etcd_disk_backend_defrag_duration_seconds_count "));
    count.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: root"]
async fn lease_is_renewed_while_the_only_reachable_member_stalls() {
    let (cluster, _advertised) = start_hidden_members().await;
    let leader = cluster.leader();
    let mut client = Client::connect([cluster.endpoints()[cluster.follower()].raw()], None).await.unwrap();
    let job = host_of(&cluster, leader);
    assert_eq!(defragment(&job, &[]).await, ["defragment done"], "without a lease the leader stays");

    let lease = client.lease_grant(600, None).await.unwrap().id();
    let stall = SlowDefragmentation::new(&cluster, leader);
    let mut running = job.start(&["defrag", "--yes"]);
    running.while_running(stall.wait()).await;
    assert!(cluster.metrics(leader).unwrap().contains("\netcd_server_is_leader 0"));
    // After a write, a stalled leader would renew no lease.
    client.put("a", "b", None).await.unwrap();
    tokio::time::timeout(wait_timeout(), client.lease_keep_alive(lease)).await.unwrap().unwrap();
    drop(stall);
    let (code, report, err) = running.wait_for_exit().await;
    assert_eq!(code, 0, "{report}\n{err}");
    assert_eq!(steps(&report), ["move_leader done", "defragment done"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn jobs_of_three_hosts_defragment_all_members_while_the_leader_moves_between_them() {
    let (cluster, _advertised) = start_hidden_members().await;
    cluster.etcdctl(&["lease", "grant", "600"]);
    // In the worst order, each job finds that its member is the leader.
    for member in 0..3 {
        let leader = cluster.leader();
        if leader != member {
            host_of(&cluster, leader)
                .expect_exit(0, &["move-leader", &cluster.members()[member].name, "--yes"])
                .await;
        }
        assert_eq!(
            defragment(&host_of(&cluster, member), &[]).await,
            ["move_leader done", "defragment done"]
        );
    }
    // The timers can also start at the same time.
    let hosts = [0, 1, 2].map(|member| host_of(&cluster, member));
    futures_util::future::join_all(hosts.iter().map(|host| defragment(host, &[]))).await;
    assert_eq!([0, 1, 2].map(|member| count_defragmentations(&cluster, member)), [2; 3]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: root"]
async fn move_to_a_hidden_voter_that_etcdctl_defragments_fails_the_run() {
    let (cluster, _advertised) = start_hidden_members().await;
    cluster.etcdctl(&["lease", "grant", "600"]);
    let leader = cluster.leader();
    let mut stalls = Vec::new();
    for follower in (0..3).filter(|member| *member != leader) {
        let stall = SlowDefragmentation::new(&cluster, follower);
        let mut client = Client::connect([cluster.endpoints()[follower].raw()], None).await.unwrap();
        tokio::spawn(async move { client.defragment().await });
        stall.wait().await;
        stalls.push(stall);
    }
    let (code, report, err) = host_of(&cluster, leader).start(&["defrag", "--yes"]).wait_for_exit().await;
    assert_eq!((code, count_defragmentations(&cluster, leader)), (1, 0), "{report}\n{err}");
    assert_eq!(steps(&report)[0], "move_leader done");

    drop(stalls);
    assert_eq!(defragment(&host_of(&cluster, leader), &[]).await, ["defragment done"]);
}

/// The first calls of `MoveLeader` never reach etcd. Returns the exit code and the report.
async fn defragment_with_lost_moves(cluster: &TestCluster, count: usize) -> (i32, Value) {
    let leader = cluster.members()[cluster.leader()].client.raw();
    let proxies = [FaultProxy::to(leader.replace("http://", "")).await];
    let job = JobHost::new(endpoints_of(&proxies));
    let mut call = HeldCall::new(&proxies, "MoveLeader");
    let mut running = job.start(&["defrag", "--yes"]);
    for _ in 0..count {
        running.while_running(call.wait()).await;
        call = call.discard(&proxies);
    }
    drop(call);
    let (code, report, _) = running.wait_for_exit().await;
    (code, report)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn failed_move_is_tried_again() {
    let (cluster, _advertised) = start_hidden_members().await;
    cluster.etcdctl(&["lease", "grant", "600"]);
    let (code, report) = defragment_with_lost_moves(&cluster, 1).await;
    assert_eq!(code, 0, "{report}");
    assert_eq!(steps(&report), ["move_leader failed", "move_leader done", "defragment done"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn leader_that_cannot_be_moved_is_skipped_unless_leases_may_expire() {
    let (cluster, _advertised) = start_hidden_members().await;
    cluster.etcdctl(&["lease", "grant", "600"]);
    let leader = cluster.leader();
    let (code, report) = defragment_with_lost_moves(&cluster, 3).await;
    assert_eq!((code, count_defragmentations(&cluster, leader)), (1, 0), "{report}");
    assert_eq!(steps(&report), [&["move_leader failed"; 3][..], &["defragment skipped"]].concat());

    let advised = report["reason"].as_str().unwrap().rsplit_once(" defrag ").unwrap().1;
    let flags: Vec<_> = advised.split(' ').collect();
    assert_eq!(defragment(&host_of(&cluster, leader), &flags).await, ["defragment done"]);
    assert_eq!(cluster.leader(), leader);
}
