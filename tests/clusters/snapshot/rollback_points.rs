//! Retention keeps the snapshot from before a deletion, a recovery or a restore for seven days.

use etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use etcdtop::snapshot::{RiskyOperation, list};
use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};

use crate::common::clock::MovedClock;
use crate::common::wait_timeout;
use crate::support::saving_host::SavingHost;

const ETCDTOP: &str = "etcdtop --context=prod --snapshot-dir=b";

/// Returns the names of the snapshots, the newest first, each with the operation for which it is kept.
fn snapshots(host: &SavingHost) -> Vec<(String, Option<RiskyOperation>)> {
    let saved = list(&host.directory.path().join("b")).unwrap().snapshots;
    let metadata = saved.into_iter().map(|s| s.metadata.unwrap());
    metadata.map(|m| (m.file, m.rollback.map(|point| point.before))).collect()
}

fn operations(host: &SavingHost) -> Vec<Option<RiskyOperation>> {
    snapshots(host).into_iter().map(|(_, operation)| operation).collect()
}

/// Saves two newer snapshots, and applies the strictest policy with both commands.
fn run_nightly_jobs(host: &SavingHost) -> String {
    let save = format!("{ETCDTOP} snapshot save --keep-last=1");
    host.expect(&format!("{save}; {save}; {ETCDTOP} snapshot prune --keep-last=1 --yes"), 0, "")
}

fn prune_after(host: &SavingHost, hours: i64) {
    let clock = MovedClock::new();
    let variables = clock.env(Timestamp::now() + SignedDuration::from_hours(hours));
    let variables = variables.iter().map(|(name, value)| format!("{name}={value}")).join(" ");
    host.expect(&format!("{variables} {ETCDTOP} snapshot prune --keep-last=1 --yes"), 0, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_before_a_deletion_stays_for_seven_days() {
    let host = SavingHost::new().await;
    host.put_many("/keep", 40, 0).await;
    host.put_many("/orders", 5, 0).await;
    host.expect(&format!("{ETCDTOP} snapshot save"), 0, "");
    let deleted = host.expect(&format!("{ETCDTOP} delete --prefix /orders/ --yes"), 0, "retention");
    let (file, operation) = snapshots(&host).remove(0);
    assert_eq!(operation, Some(RiskyOperation::Deletion));
    let day = host.metadata(&format!("b/{file}")).rollback.unwrap().keep_until.strftime("%F").to_string();
    assert!(deleted.contains(&day), "{deleted}");

    let nightly = run_nightly_jobs(&host);
    assert_eq!(nightly.matches(&day).count(), 3, "{nightly}");
    prune_after(&host, 7 * 24 - 1);
    assert_eq!(snapshots(&host)[1..], [(file.clone(), operation)]);
    assert_eq!(host.expect(&format!("etcdtop snapshot get b/{file} /orders/1 --raw"), 0, ""), "x");
    prune_after(&host, 7 * 24 + 1);
    assert_eq!(operations(&host), [None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_before_a_recovery_from_nospace_stays() {
    let host = SavingHost::new().await;
    host.put(&["1", "2"]);
    let mut client = host.client().await;
    let mut alarm = AlarmOptions::new();
    alarm.with_member(client.status().await.unwrap().header().unwrap().member_id());
    client.alarm(AlarmAction::Activate, AlarmType::Nospace, Some(alarm)).await.unwrap();
    host.expect(&format!("{ETCDTOP} recover nospace --confirm=prod"), 0, "retention");
    let first = snapshots(&host).remove(0);
    assert_eq!(first.1, Some(RiskyOperation::Recovery));
    run_nightly_jobs(&host);
    assert_eq!(snapshots(&host)[1..], [first]);
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_file_and_last_snapshot_before_a_restore_or_a_new_quorum_stay() {
    let mut host = SavingHost::new().await;
    host.expect("mkdir b manifests", 0, "");
    for name in ["1", "2", "3"] {
        host.put(&[name]);
        host.expect(&format!("{ETCDTOP} snapshot save b/{name}.db"), 0, "");
    }
    host.cluster.shut_down(0).await;
    let data = host.cluster.directory().join("m1");
    let flags = format!("--data-dir={} --manifest-dir=manifests --confirm=m1", data.display());

    host.expect(&format!("{ETCDTOP} snapshot restore b/1.db {flags} --dry-run"), 0, "1.db");
    assert_eq!(operations(&host), [None; 3]);
    host.expect(&format!("{ETCDTOP} snapshot restore b/1.db {flags}"), 0, "3.db");
    host.expect(&format!("{ETCDTOP} snapshot prune --keep-last=1 --yes"), 0, "");
    let restore = Some(RiskyOperation::Restore);
    assert_eq!(snapshots(&host), [("3.db".into(), restore), ("1.db".into(), restore)]);

    host.cluster.restart(0).unwrap();
    host.cluster.wait_ready(wait_timeout()).await.unwrap();
    host.put(&["4"]);
    host.expect("etcdtop --endpoints=$URL snapshot save b/4.db --no-hold", 0, "4.db");
    host.cluster.shut_down(0).await;
    host.expect(&format!("{ETCDTOP} recover quorum {flags}"), 0, "4.db");
    assert_eq!(operations(&host), [Some(RiskyOperation::Recovery), restore, restore]);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_keeps_the_last_snapshot_of_its_own_context() {
    let mut host = SavingHost::new().await;
    host.expect(
        r#"mkdir b; printf '[contexts.pay]\nendpoints = ["%s"]\n' $URL >>etcdtop/config.toml"#,
        0,
        "",
    );
    for (name, context) in [("1", "prod"), ("2", "prod"), ("3", "pay")] {
        host.put(&[name]);
        host.expect(&format!("etcdtop --context={context} snapshot save b/{name}.db"), 0, "");
    }
    host.cluster.shut_down(0).await;
    let data = host.cluster.directory().join("m1");
    let flags = format!("--data-dir={} --manifest-dir=manifests --confirm=m1", data.display());
    host.expect(&format!("{ETCDTOP} snapshot restore b/1.db {flags}"), 0, "1.db");
    let restore = Some(RiskyOperation::Restore);
    assert_eq!(operations(&host), [None, restore, restore]);
}
