//! `recover quorum` on a leader whose last writes have timed out, because its followers were gone.

use etcd_client::{Client, DeleteOptions, Txn, TxnOp};
use etcdtop::snapshot::read_wal;

use super::RestoreHost;
use super::recovery::{
    NO_COMMITS, WRITES, cluster_with_leader_m1, commands, commit_db, count_keys, data_of, last_command,
    put_keys, recover,
};
use super::single_member::SingleMember;
use crate::common::pty::Pty;
use crate::common::run::json;
use crate::common::wait_for;
use crate::support::cluster::{NEWEST, TestCluster, test_each_version};

enum Write {
    Put,
    Delete,
    DeletePrefix,
    DeletePrefixInTxn,
}

async fn send(mut client: Client, write: &Write) {
    let prefix = Some(DeleteOptions::new().with_prefix());
    // The calls fail without a quorum.
    match write {
        Write::Put => drop(client.put("new/last", "secret", None).await),
        Write::Delete => drop(client.delete("new/0", None).await),
        Write::DeletePrefix => drop(client.delete("new/", prefix).await),
        Write::DeletePrefixInTxn => {
            let operations = [TxnOp::delete("new/", prefix), TxnOp::delete("other", None)];
            drop(client.txn(Txn::new().and_then(operations)).await);
        }
    }
}

/// Returns three killed members with `WRITES` keys. Only the WAL of m1 has `writes`.
async fn cluster_with(host: &RestoreHost, version: &str, writes: &'static [Write]) -> TestCluster {
    let (mut cluster, mut client) = cluster_with_leader_m1(host, version, NO_COMMITS).await;
    put_keys(&mut client).await;
    let wal = data_of(&cluster).join("member/wal");
    let last_index = || read_wal(&wal).unwrap().unwrap().last_index;
    (1..3).for_each(|member| cluster.kill(member));
    for write in writes {
        let before = last_index();
        tokio::spawn(send(client.clone(), write));
        wait_for("the write in the WAL", || (last_index() > before).then_some(()));
    }
    cluster.kill(0);
    cluster
}

fn keys_after_start(cluster: &mut TestCluster) -> i64 {
    cluster.restart(0).unwrap();
    count_keys(cluster, &[])
}

async fn skip_delete_of_a_prefix(version: &str) {
    let host = RestoreHost::new();
    let mut cluster = cluster_with(&host, version, &[Write::DeletePrefix, Write::Put]).await;
    let refusal = host.confirm(&recover(&cluster), 3);
    let reason = json(&refusal)["reason"].to_string();
    assert!(reason.contains("new/") && reason.contains(&format!("{WRITES} keys")), "{reason}");
    assert_eq!(std::fs::read_dir(data_of(&cluster)).unwrap().count(), 1, "only member");
    let [skip, _] = commands(&refusal)[..] else { panic!("{}", refusal.err) };
    assert_eq!(json(&host.confirm(skip, 0))["wal_entries_skipped"], 1);
    assert_eq!(keys_after_start(&mut cluster), WRITES + 1);
}

test_each_version!(skipped_delete_of_a_prefix_keeps_its_keys, skip_delete_of_a_prefix, guard);

#[tokio::test(flavor = "multi_thread")]
async fn delete_of_a_prefix_in_a_transaction_is_applied_only_on_request() {
    let host = RestoreHost::new();
    let mut cluster = cluster_with(&host, NEWEST, &[Write::DeletePrefixInTxn]).await;
    let refusal = host.confirm(&recover(&cluster), 3);
    assert!(json(&refusal)["reason"].to_string().contains("writes other"), "{}", refusal.err);
    let [skip, apply] = commands(&refusal)[..] else { panic!("{}", refusal.err) };
    assert_eq!(json(&host.confirm(apply, 0))["wal_entries_skipped"], 0);
    assert_eq!(keys_after_start(&mut cluster), 0);

    cluster.kill(0);
    let regret = host.confirm(skip, 0);
    assert!(json(&regret)["checks"].to_string().contains("old-1"), "{}", regret.all());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn choice_can_change_only_until_the_old_data_is_moved_aside() {
    let host = RestoreHost::new();
    let mut cluster = cluster_with(&host, NEWEST, &[Write::DeletePrefix]).await;
    let with = |choice: &str| format!("{} --uncommitted-deletes={choice}", recover(&cluster));
    // The first rename of a run completes its new data, and the second moves the old data aside.
    for choice in ["apply", "skip", "skip"] {
        host.kill_after_rename(&with(choice));
    }
    assert!(!data_of(&cluster).join("member").exists());
    let refusal = host.confirm(&with("apply"), 3);
    host.confirm(last_command(&refusal), 0);
    assert_eq!(keys_after_start(&mut cluster), WRITES);
}

#[tokio::test(flavor = "multi_thread")]
async fn prompt_asks_about_the_delete_before_the_plan() {
    let host = RestoreHost::new();
    let mut cluster = cluster_with(&host, NEWEST, &[Write::DeletePrefix]).await;
    let start = || host.with_arguments(&recover(&cluster), |args, env| Pty::with_env(200, 60, args, env));
    let mut program = start();
    program.wait("Type skip");
    program.keys("\r");
    assert_eq!(program.exit().exit_code(), 3, "{}", program.screen());

    let mut program = start();
    program.wait("Type skip");
    program.keys("keep\r");
    program.wait_until("the second question", |screen| screen.matches("Type skip").count() == 2);
    program.keys("skip\r");
    program.wait("Type m1 and press Enter");
    program.keys("m1\r");
    assert!(program.exit().success(), "{}", program.screen());
    assert_eq!(keys_after_start(&mut cluster), WRITES);
}

#[tokio::test(flavor = "multi_thread")]
async fn put_and_single_delete_are_named_and_need_no_choice() {
    let host = RestoreHost::new();
    let mut cluster = cluster_with(&host, NEWEST, &[Write::Delete, Write::Put]).await;
    let output = host.confirm(&recover(&cluster), 0);
    let notes = json(&output)["notes"].to_string();
    assert!(notes.contains("new/0") && notes.contains("new/last"), "{notes}");
    assert!(!output.all().contains("secret"), "{}", output.all());
    assert_eq!(keys_after_start(&mut cluster), WRITES);
}

#[tokio::test(flavor = "multi_thread")]
async fn last_delete_of_the_only_member_needs_no_choice() {
    let mut member = SingleMember::start(NEWEST, &[NO_COMMITS]).await;
    member.host.install_etcd(NEWEST, "");
    let mut client = commit_db(&member.cluster, &member.host).await;
    put_keys(&mut client).await;
    send(client, &Write::DeletePrefix).await;
    member.cluster.kill(0);
    member.host.confirm(&recover(&member.cluster), 0);
    assert_eq!(keys_after_start(&mut member.cluster), 0);
}
