//! `recover quorum` on a member that has crashed before it renamed a snapshot from the leader to `db`.

use std::fs;
use std::path::{Path, PathBuf};

use etcd_client::Client;
use etcdtop::sandbox::SandboxOptions;
use etcdtop::snapshot::{Snapshot, applied_index, read_wal};

use super::recovery::{WRITES, commit_db, count_keys, data_of, put_keys, recover};
use super::{RestoreHost, retry};
use crate::common::run::json;
use crate::common::{clean_command, wait_for};
use crate::support::cluster::{NEWEST, TestCluster};

/// The files of m1 before and after it has received the snapshot.
struct Crash {
    cluster: TestCluster,
    before: PathBuf,
    member: PathBuf,
}

async fn receive_snapshot(host: &RestoreHost) -> Crash {
    host.install_etcdutl(NEWEST, "");
    host.install_etcd(NEWEST, "");
    // With fewer entries, a follower that starts slowly gets a snapshot. Then the leader keeps its log for 30 s.
    let extra_args = vec!["--snapshot-count=5".into(), "--snapshot-catchup-entries=50".into()];
    let mut cluster = TestCluster::start(SandboxOptions { extra_args, ..SandboxOptions::default() }).await;
    commit_db(&cluster, host).await;
    cluster.shut_down(0).await;
    let (member, before) = (data_of(&cluster).join("member"), host.path("before"));
    assert!(clean_command("cp").arg("-a").args([&member, &before]).status().unwrap().success());
    let mut client = Client::connect([cluster.members()[1].client.raw()], None).await.unwrap();
    retry(&cluster, &["put", "after the election", ""]);
    put_keys(&mut client).await;
    // etcd 3.6 and later shorten the log in memory only every 100 entries.
    for _ in 0..120 {
        client.put("filler", "", None).await.unwrap();
    }
    let written = client.status().await.unwrap().raft_index();
    cluster.restart(0).unwrap();
    wait_for("the snapshot", || {
        let applied = applied_index(&Snapshot::open(&member.join("snap/db")).ok()?)?;
        (applied.0 >= written).then_some(())
    });
    (0..3).for_each(|member| cluster.kill(member));
    assert!(read_wal(&member.join("wal")).unwrap().unwrap().last_snapshot.0 >= written);
    Crash { cluster, before, member }
}

/// Gives the received db of `from` its first name, in the directory `to`.
fn undo_rename(from: &Path, to: &Path) -> PathBuf {
    let index = read_wal(&from.join("wal")).unwrap().unwrap().last_snapshot;
    let received = to.join(format!("snap/{:016x}.snap.db", index.0));
    fs::rename(from.join("snap/db"), &received).unwrap();
    received
}

#[tokio::test(flavor = "multi_thread")]
async fn received_snapshot_is_used_as_etcd_does() {
    let host = RestoreHost::new();
    let Crash { mut cluster, before, member } = receive_snapshot(&host).await;
    undo_rename(&member, &member);
    fs::rename(before.join("snap/db"), member.join("snap/db")).unwrap();
    assert_eq!(json(&host.confirm(&recover(&cluster), 0))["wal_entries_lost"], 0);
    cluster.restart(0).unwrap();
    assert_eq!(count_keys(&cluster, &[]), WRITES);
}

#[tokio::test(flavor = "multi_thread")]
async fn received_snapshot_does_not_hide_a_damaged_db() {
    let host = RestoreHost::new();
    let Crash { cluster, member, .. } = receive_snapshot(&host).await;
    undo_rename(&member, &member);
    fs::write(member.join("snap/db"), [0xff; 16_384]).unwrap();
    let diagnosis = host.run(&format!("diagnose --data-dir={} -o json", data_of(&cluster).display()), &[]);
    assert_eq!(diagnosis.code, 2, "{}", diagnosis.all());
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_that_the_wal_does_not_name_yet_is_used_unless_it_is_damaged() {
    let host = RestoreHost::new();
    let Crash { mut cluster, before, member } = receive_snapshot(&host).await;
    let name = undo_rename(&member, &before).file_name().unwrap().to_owned();
    fs::remove_dir_all(&member).unwrap();
    fs::rename(&before, &member).unwrap();

    let received = member.join("snap").join(name);
    let whole = fs::read(&received).unwrap();
    fs::write(&received, &whole[..8_192]).unwrap();
    let plan = json(&host.confirm(&format!("{} --dry-run", recover(&cluster)), 0));
    assert_eq!(plan["copies"][0]["revision"], 2);

    fs::write(&received, whole).unwrap();
    host.confirm(&recover(&cluster), 0);
    cluster.restart(0).unwrap();
    assert_eq!(count_keys(&cluster, &[]), WRITES);
}
