//! Simulates 60 nights with the included cron job, then the loss of all disks and a restore. After that,
//! the same with the restored cluster.

use std::collections::BTreeSet;
use std::fs;

use etcd_client::{Client, GetOptions, LeaseGrantOptions, PutOptions, Txn, TxnOp};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::common::clock::MovedClock;
use crate::support::cluster::TestCluster;
use crate::support::restore_hosts::{Hosts, NAMESPACE};

const CRONTAB: &str = include_str!("../../../assets/cron/etcdtop");
/// The retention policy in the included cron file. `kept_nights` computes the same result.
const KEEP: &str = "--keep-last 3 --keep-daily 7 --keep-weekly 4";
/// The first night, a Monday. Sixty nights later it is another year, in the middle of a week.
const FIRST_NIGHT: &str = "2029-11-12T02:10:00Z";
const ALL_NIGHTS: i64 = 60;
/// Enough for compactions, a defragmentation, drills and pruning. The calendar does not depend on the version of etcd.
const NIGHTS_ON_OLDER_VERSIONS: i64 = 20;

/// The nights whose snapshots are kept, if there was one in each night from `first` to `last`: the last seven nights, and the
/// last three Sundays before the current week.
fn kept_nights(first: i64, last: i64) -> BTreeSet<i64> {
    let monday = last - last % 7;
    let sundays = [1, 8, 15].map(|days| monday - days);
    (last - 6..=last).chain(sundays).filter(|night| *night >= first).collect()
}

fn start_of(night: i64) -> Timestamp {
    FIRST_NIGHT.parse::<Timestamp>().unwrap() + SignedDuration::from_hours(24 * night)
}

/// The number of the night of this time.
fn night_of(time: Timestamp) -> i64 {
    time.duration_since(start_of(0)).as_hours().div_euclid(24)
}

/// Runs a command line on the first host and returns its standard output.
fn run(hosts: &Hosts, line: &str) -> String {
    let output = hosts.run(0, line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Lists the snapshots in the directory, the newest first. Panics if one of them has a problem.
fn snapshots(hosts: &Hosts) -> Vec<Value> {
    let listed: Vec<Value> = serde_json::from_str(&run(hosts, "etcdtop snapshot list -o json")).unwrap();
    assert!(listed.iter().all(|s| s["problem"].is_null()), "{listed:?}");
    listed
}

/// Checks that there is one snapshot for each of these nights.
fn assert_nights(snapshots: &[Value], expected: &BTreeSet<i64>) {
    let taken_at = |s: &Value| s["taken_at"].as_str().unwrap().parse().unwrap();
    let nights: Vec<_> = snapshots.iter().rev().map(|s| night_of(taken_at(s))).collect();
    assert_eq!(nights, expected.iter().copied().collect::<Vec<_>>());
}

async fn connect(cluster: &TestCluster) -> Client {
    let endpoints = cluster.endpoints_text();
    Client::connect(endpoints.split(',').collect::<Vec<_>>(), None).await.unwrap()
}

/// The key, value and lease of all keys.
async fn contents(cluster: &TestCluster) -> Vec<(Vec<u8>, Vec<u8>, i64)> {
    let all = Some(GetOptions::new().with_all_keys());
    let found = connect(cluster).await.get("", all).await.unwrap();
    found.kvs().iter().map(|kv| (kv.key().to_vec(), kv.value().to_vec(), kv.lease())).collect()
}

/// Writes, deletes and compacts keys, like a Kubernetes cluster does during a day.
async fn change_keys(cluster: &TestCluster, night: i64) {
    let mut client = connect(cluster).await;
    let pod = |i: i64| format!("/registry/pods/default/{}", i % 50);
    let puts = (0..20).map(|i| TxnOp::put(pod(night * 7 + i), format!("night {night} ").repeat(50), None));
    client.txn(Txn::new().and_then(puts.collect::<Vec<_>>())).await.unwrap();
    client.delete(pod(night), None).await.unwrap();
    // Revoke the lease of the previous night, which also deletes its event.
    let lease = night + 1;
    client.lease_grant(86_400, Some(LeaseGrantOptions::new().with_id(lease))).await.unwrap();
    let event = format!("/registry/events/default/{night}");
    let put = client.put(event, "x", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    if night > 0 {
        client.lease_revoke(night).await.unwrap();
    }
    if night % 5 == 4 {
        client.compact(put.header().unwrap().revision(), None).await.unwrap();
    }
    if night % 20 == 19 {
        cluster.etcdctl(&["defrag"]);
    }
}

/// Runs the command of the included cron file, and checks its metrics.
fn back_up(hosts: &Hosts, night: i64) {
    let line = CRONTAB.lines().find(|l| l.contains("etcdtop snapshot save")).unwrap();
    assert!(line.contains(KEEP), "{line}");
    let (_, command) = line.split_once(" root ").unwrap();
    let directory = hosts.directory.path().to_str().unwrap();
    let output = run(hosts, &command.replace("/var/lib/etcdtop", directory));
    assert_eq!(output, "", "cron would send this output as a mail");
    let metrics = fs::read_to_string(hosts.directory.path().join("snapshot.prom")).unwrap();
    let value = |name: &str| {
        let line =
            metrics.lines().find(|l| l.starts_with(name)).unwrap_or_else(|| panic!("{name}: {metrics}"));
        line.rsplit_once(' ').unwrap().1.parse::<i64>().unwrap()
    };
    assert_eq!((value("etcdtop_run_success{"), value("etcdtop_snapshot_verified{")), (1, 1), "{metrics}");
    for time in ["etcdtop_snapshot_timestamp_seconds{", "etcdtop_last_success_timestamp_seconds{"] {
        assert_eq!(night_of(Timestamp::from_second(value(time)).unwrap()), night, "{metrics}");
    }
}

/// Runs a restore drill with the newest snapshot, and prunes with the same policy.
fn drill_and_prune(hosts: &Hosts) {
    let newest = snapshots(hosts).remove(0);
    run(hosts, &format!("etcdtop snapshot drill {}", newest["file"]));
    assert_eq!(snapshots(hosts)[0]["verified"], "drill");
    run(hosts, &format!("etcdtop snapshot prune {KEEP} --yes"));
    run(hosts, "etcdtop health");
}

async fn lose_and_restore_cluster_twice(version: &str, nights: i64) {
    let mut hosts = Hosts::start(version).await;
    let clock = MovedClock::new();
    let data_home = ("XDG_DATA_HOME", hosts.directory.path().display().to_string());
    hosts.cluster.etcdctl(&["put", NAMESPACE, "a"]);
    // The snapshots of a lost cluster are kept, because etcdtop does not remove snapshots of another cluster.
    let mut nights_of_lost_clusters = BTreeSet::new();
    for first in [0, nights] {
        let last = first + nights - 1;
        for night in first..=last {
            hosts.env = [clock.env(start_of(night)).to_vec(), vec![data_home.clone()]].concat();
            change_keys(&hosts.cluster, night).await;
            if night == last {
                // The test compares the keys of this snapshot.
                hosts.cluster.wait_for_followers();
            }
            back_up(&hosts, night);
            // Old snapshots are removed before the new one is saved.
            let mut expected = &kept_nights(first, night - 1) | &nights_of_lost_clusters;
            expected.insert(night);
            assert_nights(&snapshots(&hosts), &expected);
            if night % 7 == 6 || night == last {
                drill_and_prune(&hosts);
                assert_nights(&snapshots(&hosts), &(&kept_nights(first, night) | &nights_of_lost_clusters));
            }
        }
        nights_of_lost_clusters.extend(kept_nights(first, last));
        let saved = contents(&hosts.cluster).await;
        hosts.cluster.etcdctl(&["put", "/registry/pods/default/later", "lost"]);

        for host in 0..3 {
            hosts.cluster.kill(host);
            hosts.cluster.delete_data(host).unwrap();
        }
        let kept = snapshots(&hosts);
        hosts.restore(&kept[0]["file"].to_string()).await;
        assert!(
            contents(&hosts.cluster).await == saved,
            "the restored keys differ from those in the snapshot"
        );

        for snapshot in &kept {
            run(&hosts, &format!("etcdtop snapshot verify {}", snapshot["file"]));
        }
        // There is one metadata file for each snapshot, and no other file.
        let directory = fs::read_dir(hosts.directory.path().join("etcdtop/snapshots")).unwrap();
        assert_eq!(directory.count(), 2 * kept.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn cluster_of_3_4_is_restored_twice_from_nightly_snapshots() {
    Box::pin(lose_and_restore_cluster_twice("3.4", NIGHTS_ON_OLDER_VERSIONS)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn cluster_of_3_5_is_restored_twice_from_nightly_snapshots() {
    Box::pin(lose_and_restore_cluster_twice("3.5", NIGHTS_ON_OLDER_VERSIONS)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn cluster_of_3_6_is_restored_twice_from_nightly_snapshots() {
    Box::pin(lose_and_restore_cluster_twice("3.6", NIGHTS_ON_OLDER_VERSIONS)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn cluster_of_3_7_is_restored_twice_from_nightly_snapshots() {
    Box::pin(lose_and_restore_cluster_twice("3.7", ALL_NIGHTS)).await;
}
