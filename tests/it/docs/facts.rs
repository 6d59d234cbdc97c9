//! Checks claims about etcd in the pages and explanations on real members.

use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, Client, Compare, CompareOp, GetOptions, PutOptions, Txn, TxnOp};
use etcdtop::etcd::http::HttpConnection;
use etcdtop::etcd::metrics;
use etcdtop::sandbox::SandboxOptions;

use crate::cli::run_with;
use crate::support::cluster::{TestCluster, test_each_version};
use crate::support::operate::{dialer, fill};
use crate::support::wait_timeout;

async fn client_of(cluster: &TestCluster, member: usize) -> Client {
    Client::connect([cluster.members()[member].client.raw()], None).await.unwrap()
}

/// `docs/runbooks/rolling-defragmentation.md`: a defragmentation waits until a snapshot of the member has ended. While the
/// leader is defragmented, no lease of the cluster is renewed.
async fn leases_expire_during_defragmentation_of_leader(cluster: &TestCluster) {
    let (leader, follower) = (cluster.leader(), cluster.follower());
    // The snapshot must be larger than the buffers between the member and the client, which does not read it.
    fill(cluster, 32, 1, 512);
    let mut other = client_of(cluster, follower).await;
    let lease = other.lease_grant(10, None).await.unwrap().id();
    other.put("leased", "x", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    // If the lease is not renewed here, this returns an error.
    let (mut keeper, mut renewed) = other.lease_keep_alive(lease).await.unwrap();

    let snapshot = client_of(cluster, leader).await.snapshot().await.unwrap();
    let mut client = client_of(cluster, leader).await;
    let defragmentation = tokio::spawn(async move { client.defragment().await });
    let renewing = tokio::spawn(async move {
        while keeper.keep_alive().await.is_ok() && renewed.message().await.is_ok_and(|r| r.is_some()) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    let lease_expired = async {
        // Writes through the other members still work.
        while !other
            .get("leased", Some(GetOptions::new().with_serializable()))
            .await
            .unwrap()
            .kvs()
            .is_empty()
        {
            other.put("written", "x", None).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let lease_expired = tokio::time::timeout(wait_timeout(), lease_expired).await;
    assert!(lease_expired.is_ok(), "the lease is renewed during the defragmentation");
    assert!(!defragmentation.is_finished(), "the defragmentation does not wait for the snapshot");
    drop(snapshot);
    tokio::time::timeout(wait_timeout(), defragmentation).await.unwrap().unwrap().unwrap();
    renewing.abort();
}

/// Explanation of `slow_requests`: etcd also counts slow reads. In this test all requests count as slow, and nothing is written.
async fn slow_reads_count_as_slow_applies(cluster: &TestCluster) {
    let follower = cluster.follower();
    let (endpoint, dialer) = (&cluster.endpoints()[follower], dialer(cluster));
    let count = async || {
        let reply = HttpConnection::default().get(&dialer, endpoint, "/metrics", wait_timeout()).await;
        metrics::parse(&reply.unwrap().body).unwrap().slow_applies.unwrap()
    };
    let before = count().await;
    let mut client = client_of(cluster, follower).await;
    for _ in 0..100 {
        client.get("written", Some(GetOptions::new().with_serializable())).await.unwrap();
    }
    assert!(count().await >= before + 100);
}

/// `docs/runbooks/nospace.md`: the transactions of the Kubernetes API server under NOSPACE.
async fn transactions_with_a_put_fail_under_nospace(cluster: &TestCluster) {
    let mut client = client_of(cluster, 0).await;
    client.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.unwrap();
    let key_exists = || Compare::version("written", CompareOp::Greater, 0);
    // The API server uses this transaction to delete a pod or start a compaction.
    let put = Txn::new().when([key_exists()]).and_then([TxnOp::put("written", "deletionTimestamp", None)]);
    let refused = client.txn(put).await.unwrap_err().to_string();
    assert!(refused.contains("database space exceeded"), "{refused}");
    let refused = client.lease_grant(60, None).await.unwrap_err().to_string();
    assert!(refused.contains("database space exceeded"), "{refused}");
    // The API server deletes objects without finalizers in this way.
    let delete = Txn::new().when([key_exists()]).and_then([TxnOp::delete("written", None)]);
    assert!(client.txn(delete).await.unwrap().succeeded());
}

/// `docs/runbooks/restore.md`: without a new token, a restored member gets the old data from a member that was not restored.
/// `TestCluster::restore` uses the old token.
async fn restore_with_old_token_returns_old_data(cluster: &mut TestCluster) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("x.db");
    let state = [("XDG_STATE_HOME", directory.path().to_str().unwrap())];
    let endpoints = cluster.endpoints_text();
    let saved = run_with(&["snapshot", "save", file.to_str().unwrap(), "--endpoints", &endpoints], &state);
    assert_eq!(saved.code, 0, "{}", saved.all());
    cluster.etcdctl(&["put", "later", "x"]);
    // After a linearizable read, this member has the key.
    assert_eq!(client_of(cluster, 2).await.get("later", None).await.unwrap().kvs().len(), 1);
    (0..3).for_each(|member| cluster.kill(member));
    for member in 0..2 {
        cluster.delete_data(member).unwrap();
        cluster.restore(member, &file);
    }
    // The third member was not restored. It has the longest log, so it becomes the leader.
    for member in [2, 0] {
        cluster.restart(member).unwrap();
    }
    // A starting member accepts connections but does not respond, so each attempt needs a new connection.
    let count_key = async || {
        let serializable = GetOptions::new().with_serializable();
        client_of(cluster, 0).await.get("later", Some(serializable)).await.map_or(0, |found| found.count())
    };
    let key_returned = async {
        while tokio::time::timeout(Duration::from_secs(1), count_key()).await != Ok(1) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let key_returned = tokio::time::timeout(wait_timeout(), key_returned).await;
    assert!(
        key_returned.is_ok(),
        "the restored member does not have the key that was written after the snapshot"
    );
    cluster.restart(1).unwrap();
    cluster.wait_ready(wait_timeout()).await.unwrap();
}

async fn check_claims(version: &str) {
    let flag = if ["3.4", "3.5"].contains(&version) { "experimental-warning" } else { "warning" };
    let extra_args = vec![format!("--{flag}-apply-duration=1ns")];
    let mut cluster = TestCluster::start(SandboxOptions {
        version: Some(version.into()),
        extra_args,
        ..SandboxOptions::default()
    })
    .await;
    leases_expire_during_defragmentation_of_leader(&cluster).await;
    slow_reads_count_as_slow_applies(&cluster).await;
    Box::pin(restore_with_old_token_returns_old_data(&mut cluster)).await;
    transactions_with_a_put_fail_under_nospace(&cluster).await;
}

test_each_version!(claims_about_etcd_hold, check_claims);
