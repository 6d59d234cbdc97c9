//! `recover quorum` keeps the writes that only the WAL has. The members commit their db only for a snapshot.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use etcd_client::{AlarmAction, AlarmType, Client, PutOptions};
use etcdtop::sandbox::SandboxOptions;
use etcdtop::snapshot::read_wal;
use serde_json::Value;

use super::recovery::{
    NO_COMMITS, WRITES, cluster_with_leader_m1, commit_db, count_keys, data_of, kept_revision, last_command,
    put_keys, recover,
};
use super::single_member::SingleMember;
use super::{POD, RestoreHost, retry};
use crate::common::process::{install, is_alive};
use crate::common::run::json;
use crate::common::{clean_command, wait_for, wait_timeout};
use crate::support::cluster::{NEWEST, TestCluster, binaries, test_each_version};
use crate::support::restore_hosts::NAMESPACE;

/// Returns a member that was killed with revision 2 in its db, and `WRITES` later puts in its WAL.
async fn killed_member() -> SingleMember {
    let mut member = SingleMember::start(NEWEST, &[NO_COMMITS]).await;
    put_keys(&mut commit_db(&member.cluster, &member.host).await).await;
    member.cluster.kill(0);
    member
}

async fn recover_after_power_cut(version: &str) {
    let host = RestoreHost::new();
    host.install_etcdutl(version, "");
    host.install_etcd(version, "");
    let (version, extra_args) = (Some(version.into()), vec![NO_COMMITS.into()]);
    let mut cluster =
        TestCluster::start(SandboxOptions { version, extra_args, ..SandboxOptions::default() }).await;
    let mut client = commit_db(&cluster, &host).await;
    let lease = client.lease_grant(60, None).await.unwrap().id();
    client.put("leased", "value", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    put_keys(&mut client).await;
    (0..3).for_each(|member| cluster.kill(member));

    let report = json(&host.confirm(&recover(&cluster), 0));
    assert_eq!(kept_revision(&report), 3 + WRITES);
    assert!(report["wal_entries_replayed"].as_i64() > Some(WRITES) && report["wal_entries_lost"] == 0);
    // etcd logs the URL of each peer before it connects to it.
    let log = fs::read_to_string(host.path("private.log")).unwrap();
    assert!(log.contains("remote-peer-urls"), "{log}");
    assert!(!cluster.members().iter().any(|m| log.contains(&m.peer_url)), "{log}");

    cluster.restart(0).unwrap();
    cluster.wait_ready(wait_timeout()).await.unwrap();
    assert_eq!(count_keys(&cluster, &[]), WRITES);
    let left = retry(&cluster, &["lease", "timetolive", &format!("{lease:x}"), "--keys", "-w", "json"]);
    let left: Value = serde_json::from_str(&left).unwrap();
    assert!(left["granted-ttl"] == 60 && left["keys"].as_array().unwrap().len() == 1, "{left}");
}

test_each_version!(all_acknowledged_writes_are_kept, recover_after_power_cut, guard);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn no_lease_expires_during_a_slow_replay() {
    let mut member = SingleMember::start(NEWEST, &[NO_COMMITS]).await;
    let mut client = commit_db(&member.cluster, &member.host).await;
    let lease = client.lease_grant(3, None).await.unwrap().id();
    client.put("leased", "value", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    member.cluster.kill(0);
    member.host.install_etcd(NEWEST, "(kill -STOP $PPID; /bin/sleep 7; kill -CONT $PPID) &");
    assert_eq!(kept_revision(&json(&member.host.confirm(&recover(&member.cluster), 0))), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn separate_wal_is_replayed_with_its_users_and_alarms() {
    let mut member = SingleMember::start(NEWEST, &[NO_COMMITS, "--wal-dir=@/wal"]).await;
    member.host.install_etcd(NEWEST, "");
    let mut client = commit_db(&member.cluster, &member.host).await;
    member.cluster.etcdctl(&["user", "add", "root:secret"]);
    member.cluster.etcdctl(&["auth", "enable"]);
    let root = etcd_client::ConnectOptions::new().with_user("root", "secret");
    assert!(client.put("new/denied", "", None).await.is_err());
    client = Client::connect([member.cluster.endpoints_text()], Some(root)).await.unwrap();
    put_keys(&mut client).await;
    client.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.unwrap();
    assert!(client.put("new/refused", "", None).await.is_err());
    member.cluster.kill(0);

    let unnamed = member.host.confirm(&recover(&member.cluster), 3);
    assert!(!unnamed.err.contains("--accept-wal-loss"), "{}", unnamed.err);
    let report = json(&member.host.confirm(&format!("{} --wal-dir=@/wal", recover(&member.cluster)), 0));
    assert!(report["wal_entries_replayed"].as_i64() >= Some(WRITES), "{report}");
    assert!(report["next"].to_string().contains("recover nospace"), "{report}");
    member.restart().await;
    assert_eq!(count_keys(&member.cluster, &["--user=root:secret"]), WRITES);
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_without_a_working_etcd_counts_the_loss_and_needs_its_flag() {
    let mut member = killed_member().await;
    let (host, command) = (&member.host, recover(&member.cluster));
    let refusal = host.confirm(&command, 3);
    assert_eq!(json(&refusal)["wal_entries_lost"], WRITES);
    host.install_etcd(NEWEST, "exit 1");
    assert_eq!(json(&host.confirm(&command, 3))["wal_entries_lost"], WRITES);
    assert_eq!(fs::read_dir(data_of(&member.cluster)).unwrap().count(), 1, "only member");

    // The flag gives up only a WAL that cannot be replayed.
    fs::remove_file(host.path("bin/etcd")).unwrap();
    let copy = host.path(&format!("etcd/{NEWEST}/etcd"));
    assert!(refusal.err.contains(copy.to_str().unwrap()), "{}", refusal.err);
    fs::create_dir_all(copy.parent().unwrap()).unwrap();
    install(&binaries(NEWEST).etcd, &copy);
    let plan = json(&host.confirm(&format!("{} --dry-run", last_command(&refusal)), 0));
    assert!(plan["wal_entries_replayed"] == WRITES && plan["wal_entries_lost"] == 0, "{plan}");

    fs::remove_file(copy).unwrap();
    assert_eq!(kept_revision(&json(&host.confirm(last_command(&refusal), 0))), 2);
    member.restart().await;
    assert_eq!((member.get(NAMESPACE).as_str(), count_keys(&member.cluster, &[])), ("value", 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_with_a_damaged_wal_counts_the_loss_and_needs_its_flag() {
    let member = killed_member().await;
    member.host.install_etcd(NEWEST, "");
    let file = data_of(&member.cluster).join("member/wal/0000000000000000-0000000000000000.wal");
    let mut bytes = fs::read(&file).unwrap();
    let at = memchr::memmem::find(&bytes, b"value-5").unwrap();
    bytes[at] ^= 1;
    fs::write(&file, bytes).unwrap();
    let refusal = member.host.confirm(&recover(&member.cluster), 3);
    assert_eq!(json(&refusal)["wal_entries_lost"], WRITES);
    assert_eq!(kept_revision(&json(&member.host.confirm(last_command(&refusal), 0))), 2);
}

/// Returns the range of the frame that has `text`.
fn find_frame(wal: &[u8], text: &str) -> Range<usize> {
    let at = memchr::memmem::find(wal, text.as_bytes()).unwrap();
    let mut frame = 0..0;
    while frame.end <= at {
        let length = u32::from_le_bytes(*wal[frame.end..].first_chunk().unwrap()) as usize;
        frame = frame.end..frame.end + 8 + length.next_multiple_of(8);
    }
    frame
}

#[tokio::test(flavor = "multi_thread")]
async fn hole_in_the_wal_needs_the_flag_and_a_torn_last_write_does_not() {
    let mut member = SingleMember::start(NEWEST, &[NO_COMMITS]).await;
    member.host.install_etcd(NEWEST, "");
    let mut client = Client::connect([member.cluster.endpoints_text()], None).await.unwrap();
    for prefix in ["old", "new"] {
        commit_db(&member.cluster, &member.host).await;
        for number in 0..WRITES {
            client.put(format!("{prefix}/{number}"), "v".repeat(2_000), None).await.unwrap();
        }
    }
    member.cluster.kill(0);
    let file = data_of(&member.cluster).join("member/wal/0000000000000000-0000000000000000.wal");
    let whole = fs::read(&file).unwrap();
    let plan = |bytes: Vec<u8>, code| {
        fs::write(&file, bytes).unwrap();
        let plan = json(&member.host.confirm(&format!("{} --dry-run", recover(&member.cluster)), code));
        [&plan["wal_entries_replayed"], &plan["wal_entries_lost"]].map(|count| count.as_i64().unwrap())
    };
    let with_zeros = |key: &str, length: usize| {
        let mut bytes = whole.clone();
        let sector = (find_frame(&whole, key).start + 100).next_multiple_of(512);
        bytes[sector..sector + length].fill(0);
        bytes
    };
    let mut wrong_length = whole.clone();
    wrong_length[find_frame(&whole, "new/10").start + 4] ^= 1;

    for bytes in [with_zeros("new/10", 512), with_zeros("old/10", 512), wrong_length] {
        assert_eq!(plan(bytes, 3), [0, WRITES]);
    }
    plan(with_zeros("old/10", 1 << 20), 3);
    for length in [512, 1 << 20] {
        assert_eq!(plan(with_zeros("new/19", length), 0), [WRITES - 1, 0]);
    }
}

/// A script plays containerd's ctr.
#[tokio::test(flavor = "multi_thread")]
async fn static_pod_replays_with_the_etcd_of_its_image() {
    let member = killed_member().await;
    let host = &member.host;
    let script = format!(
        "#!/bin/sh\nPATH=/usr/bin:/bin; umask 022\n[ $3 = unmount ] && exec rm -r \"${{5:?}}/usr\"\n\
         install -D '{}' \"$5/usr/local/bin/etcd\"\n",
        binaries(NEWEST).etcd.display()
    );
    fs::write(host.path("script"), script).unwrap();
    install(&host.path("script"), &host.path("bin/ctr"));
    let manifest = POD.replace("HOST_PATH", data_of(&member.cluster).to_str().unwrap());
    fs::write(host.path("manifests/etcd.yaml"), manifest).unwrap();
    fs::write(host.path("manifests/kube-apiserver.yaml"), "spec: {containers: [args: []]}").unwrap();
    let plan = json(&host.confirm(&format!("{} --dry-run", recover(&member.cluster)), 0));
    assert_eq!(plan["wal_entries_replayed"], WRITES);
}

#[tokio::test(flavor = "multi_thread")]
async fn complete_db_needs_no_etcd_and_no_flag() {
    let mut member = SingleMember::newest().await;
    member.put("key", "value");
    member.stop();
    let report = json(&member.host.confirm(&recover(&member.cluster), 0));
    assert_eq!((kept_revision(&report), &report["wal_entries_lost"]), (2, &0.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_that_is_newer_than_the_db_alone_does_not_replace_the_wal() {
    let mut member = SingleMember::start(NEWEST, &[NO_COMMITS]).await;
    member.host.install_etcd(NEWEST, "");
    let db = data_of(&member.cluster).join("member/snap/db");
    let mut client = commit_db(&member.cluster, &member.host).await;
    let old = fs::read(&db).unwrap();
    put_keys(&mut client).await;
    fs::create_dir(member.host.path("backups")).unwrap();
    member.save("backups/newer.db");
    client.put("last", "value", None).await.unwrap();
    member.cluster.kill(0);
    fs::write(&db, old).unwrap();
    let command = format!("{} --snapshot-dir=@/backups", recover(&member.cluster));
    let report = json(&member.host.confirm(&command, 0));
    assert!(report["copies"].as_array().unwrap().iter().any(|row| row["revision"] == 2 + WRITES), "{report}");
    assert_eq!(kept_revision(&report), 3 + WRITES);
}

fn save_backup(cluster: &TestCluster, member: usize, host: &RestoreHost) {
    let mut etcdctl = clean_command(&cluster.binaries().etcdctl);
    etcdctl.args(["--endpoints", cluster.members()[member].client.raw(), "snapshot", "save"]);
    assert!(etcdctl.arg(host.path("backups/last.db")).output().unwrap().status.success());
}

/// Returns three killed members. Only the WAL of m1 has the puts after revision 2, and none is committed.
async fn cluster_with_failed_writes(host: &RestoreHost) -> TestCluster {
    let (mut cluster, client) = cluster_with_leader_m1(host, NEWEST, NO_COMMITS).await;
    let wal = data_of(&cluster).join("member/wal");
    let last_index = || read_wal(&wal).unwrap().unwrap().last_index.0.cast_signed();
    let before = last_index();
    (1..3).for_each(|member| cluster.kill(member));
    for number in 0..2 * WRITES {
        let mut client = client.clone();
        tokio::spawn(async move { client.put(format!("failed/{number}"), "", None).await });
    }
    wait_for("the puts in the WAL", || (last_index() >= before + 2 * WRITES).then_some(()));
    cluster.kill(0);
    cluster
}

/// The other members can have given the later revisions to other writes, and those are lost.
#[tokio::test(flavor = "multi_thread")]
async fn plan_counts_the_loss_from_the_last_committed_revision() {
    let host = RestoreHost::new();
    let cluster = cluster_with_failed_writes(&host).await;
    let plan = json(&host.confirm(&format!("{} --dry-run", recover(&cluster)), 0));
    let words = plan["notes"][0].as_str().unwrap().split([' ', ',', '.']);
    let numbers: Vec<i64> = words.filter_map(|word| word.parse().ok()).collect();
    assert_eq!(numbers, [2, 2 * WRITES], "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn failed_writes_of_a_cut_off_leader_do_not_outweigh_a_snapshot() {
    let host = RestoreHost::new();
    let mut cluster = cluster_with_failed_writes(&host).await;
    (1..3).for_each(|member| cluster.restart(member).unwrap());
    let m2 = cluster.members()[1].client.raw();
    wait_for("a new leader", || {
        let mut etcdctl = clean_command(&cluster.binaries().etcdctl);
        etcdctl.args(["--endpoints", m2, "get", "key"]).output().unwrap().status.success().then_some(())
    });
    put_keys(&mut Client::connect([m2], None).await.unwrap()).await;
    save_backup(&cluster, 1, &host);
    (1..3).for_each(|member| cluster.kill(member));

    let refusal = host.confirm(&format!("{} --snapshot-dir=@/backups", recover(&cluster)), 3);
    host.confirm(last_command(&refusal), 0);
    cluster.restart(0).unwrap();
    assert_eq!(count_keys(&cluster, &[]), WRITES);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_with_the_last_acknowledged_write_does_not_replace_the_wal() {
    let host = RestoreHost::new();
    let (mut cluster, mut client) = cluster_with_leader_m1(&host, NEWEST, NO_COMMITS).await;
    let member = data_of(&cluster).join("member");
    let old = fs::read(member.join("snap/db")).unwrap();
    put_keys(&mut client).await;
    save_backup(&cluster, 0, &host);
    (0..3).for_each(|member| cluster.kill(member));
    fs::write(member.join("snap/db"), old).unwrap();
    let wal = read_wal(&member.join("wal")).unwrap().unwrap();
    assert!(wal.committed < wal.last_write, "{wal:?}");
    let report = json(&host.confirm(&format!("{} --snapshot-dir=@/backups", recover(&cluster)), 0));
    assert!(report["copies"].as_array().unwrap().iter().any(|row| row["revision"] == 2 + WRITES), "{report}");
    assert_eq!(kept_revision(&report), 2 + WRITES);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn interrupted_recovery_keeps_the_writes_and_leaves_no_copy() {
    let mut member = killed_member().await;
    let (host, command) = (&member.host, recover(&member.cluster));
    host.install_etcd(NEWEST, &format!("echo $$ $2 >'{}'; kill -TERM $PPID", host.path("private").display()));
    host.confirm(&command, -1);
    let private = fs::read_to_string(host.path("private")).unwrap();
    let (pid, directory) = private.trim().split_once(" --data-dir=").unwrap();
    wait_for("the end of the private etcd", || {
        let is_left = is_alive(pid.parse().unwrap()) || fs::exists(directory).unwrap();
        (!is_left).then_some(())
    });

    // The state after a kill between the swap and the result. No etcd is left for a second replay.
    host.install_etcd(NEWEST, "");
    let first = json(&host.confirm(&command, 0));
    let directory = PathBuf::from(first["old_data"].as_str().unwrap());
    fs::remove_file(directory.join("finished")).unwrap();
    fs::hard_link(directory.join("old-1/snap/db"), data_of(&member.cluster).join("recover-quorum.db"))
        .unwrap();
    fs::remove_file(host.path("bin/etcd")).unwrap();
    let resumed = json(&host.confirm(&command, 0));
    assert_eq!((&resumed["restore_id"], kept_revision(&resumed)), (&first["restore_id"], 2 + WRITES));
    member.restart().await;
    assert_eq!(count_keys(&member.cluster, &[]), WRITES);
}
