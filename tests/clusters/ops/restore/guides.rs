//! The command lines of guides for etcdctl and etcdutl.

use super::single_member::SingleMember;
use super::{ALONE, RestoreHost};
use crate::common::run::{json, run_with};

#[tokio::test(flavor = "multi_thread")]
async fn all_usual_flags_restore_a_member() {
    let mut member = SingleMember::newest().await;
    member.put("key", "saved");
    member.save("prod.db");
    member.put("key", "later");
    member.stop();
    let url = &member.cluster.members()[0].peer_url;
    let (report, _) = member.restore(&format!(
        "--name m1 --initial-advertise-peer-urls {url} --initial-cluster-token etcd-cluster-1 \
         --skip-hash-check=true --bump-revision 1000000000 --mark-compacted --confirm=m1"
    ));
    let notes = report["notes"].to_string();
    assert!(notes.contains("--initial-cluster-token") && notes.contains("--bump-revision"), "{notes}");
    assert!(report["revision"].as_i64().unwrap() > 1_000_000_000, "{report}");
    member.restart().await;
    assert!(member.has_restored_data(&report));
    assert_eq!(member.get("key"), "saved");
}

#[test]
fn command_for_another_member_keeps_the_path_and_the_skipped_hash_check() {
    let host = RestoreHost::without_cluster();
    let flags = format!("{ALONE},m2=http://127.0.0.1:2 --name=m1 --confirm=m1 --skip-hash-check");
    let printed = host.expect(&flags, 0, "paths of this host").out;
    let command = printed.lines().find(|line| line.contains("--name=m2")).unwrap();
    let data_dir = format!("--data-dir={}", host.path("data").display());
    assert!(command.contains(&data_dir) && command.contains("--raw"), "{command}");
}

#[test]
fn flag_that_contradicts_the_plan_is_wrong_usage() {
    let host = RestoreHost::without_cluster();
    for (flags, named) in [
        ("--initial-advertise-peer-urls=http://127.0.0.1:2", "http://127.0.0.1:1"),
        ("--bump-revision=9000000000000000 --mark-compacted", "--bump-revision"),
    ] {
        host.expect(&format!("{ALONE} --confirm=m1 {flags}"), 2, named);
    }
    assert!(!host.path("has-run").exists());
}

#[test]
fn flags_work_before_the_command_and_their_variables_get_a_warning() {
    let host = RestoreHost::without_cluster();
    let output = host.with_command(&format!("{ALONE} --dry-run -o json"), |args, env| {
        let (command, flags) = args.split_at(3);
        run_with(&[flags, command].concat(), &[env, &[("ETCDCTL_NAME", "m2")]].concat())
    });
    assert_eq!((output.code, &json(&output)["member"]), (0, &"m1".into()), "{}", output.all());
    assert!(output.err.contains("ETCDCTL_NAME") && output.err.contains("--name"), "{}", output.err);
}
