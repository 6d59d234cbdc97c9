//! Keys of the v2 API are in no db, so a restore and a recovery leave them behind.

use super::recovery::{WRITES, cluster_with_leader_m1, commands, count_keys, data_of, put_keys, recover};
use super::single_member::SingleMember;
use super::{ALONE, RestoreHost};
use crate::common::run::json;
use crate::common::{clean_command, wait_for};
use crate::support::cluster::TestCluster;

/// Returns the response of m1, or `None` if the request has failed.
fn try_v2(cluster: &TestCluster, method: &str, path: &str) -> Option<String> {
    let url = format!("{}/v2/keys{path}", cluster.members()[0].client.raw());
    let output = clean_command("curl").args(["-sf", "-X", method, &url]).output().unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

#[track_caller]
fn v2(cluster: &TestCluster, method: &str, path: &str) {
    assert!(try_v2(cluster, method, path).is_some(), "{method} {path}");
}

/// Returns three killed members, which have three keys of the v2 API and `WRITES` others.
async fn cluster_with_v2_keys(host: &RestoreHost) -> TestCluster {
    let (mut cluster, mut client) = cluster_with_leader_m1(host, "3.5", "--enable-v2").await;
    for key in ["config", "leader", "members/pg-1"] {
        v2(&cluster, "PUT", &format!("/service/{key}?value=old-api"));
    }
    put_keys(&mut client).await;
    client.put("last", "", None).await.unwrap();
    (0..3).for_each(|member| cluster.kill(member));
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: older etcd"]
async fn recovery_is_refused_and_both_of_its_ways_work() {
    let host = RestoreHost::new();
    let mut cluster = cluster_with_v2_keys(&host).await;
    let refusal = host.confirm(&recover(&cluster), 3);
    assert_eq!(json(&refusal)["v2_keys_lost"], 3);
    assert_eq!(std::fs::read_dir(data_of(&cluster)).unwrap().count(), 1, "only member");

    // The first way. Its copy goes to the directory of the host, and is the start of the second way.
    assert!(refusal.err.contains("--force-new-cluster"), "{}", refusal.err);
    let copy = refusal.err.lines().find_map(|line| line.trim().split_once(" \"$(mktemp")).unwrap().0;
    let copy = format!("{copy} {}", host.path("copy").display());
    assert!(clean_command("sh").args(["-c", &copy]).status().unwrap().success(), "{copy}");
    cluster.set_flag(0, "--force-new-cluster", "true");
    cluster.restart(0).unwrap();
    assert_eq!(count_keys(&cluster, &[]), WRITES);
    let keys = wait_for("the v2 keys", || try_v2(&cluster, "GET", "/service?recursive=true"));
    assert_eq!(keys.matches("old-api").count(), 3);
    let add = commands(&refusal).into_iter().find(|command| command.starts_with("member add")).unwrap();
    let endpoint = cluster.members()[0].client.raw();
    let plan = host.run(&format!("{add} --dry-run --endpoints={endpoint}"), &[]);
    assert_eq!(plan.code, 0, "{}", plan.all());

    cluster.kill(0);
    cluster.remove_flag(0, "--force-new-cluster");
    let member = data_of(&cluster).join("member");
    std::fs::remove_dir_all(&member).unwrap();
    std::fs::rename(host.path("copy"), member).unwrap();
    let skip = commands(&refusal).into_iter().find(|command| command.starts_with("recover")).unwrap();
    assert_eq!(json(&host.confirm(skip, 0))["v2_keys_lost"], 3);
    cluster.restart(0).unwrap();
    assert_eq!(count_keys(&cluster, &[]), WRITES);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: older etcd"]
async fn cluster_that_can_return_gets_no_step_with_force_new_cluster() {
    let host = RestoreHost::new();
    let mut cluster = cluster_with_v2_keys(&host).await;
    cluster.restart(1).unwrap();
    wait_for("the port of m2", || peer_version(&cluster));
    let refusal = host.confirm(&recover(&cluster), 3);
    assert!(!refusal.all().contains("--force-new-cluster"), "{}", refusal.all());
}

/// Without a quorum, a member responds only at its peer URL.
fn peer_version(cluster: &TestCluster) -> Option<String> {
    let url = format!("{}/version", cluster.members()[1].peer_url);
    let output = clean_command("curl").args(["-sf", "-m", "1", &url]).output().unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: older etcd"]
async fn restore_on_a_new_host_names_the_v2_keys_that_the_save_has_seen() {
    let member = SingleMember::start("3.5", &["--enable-v2"]).await;
    let names_v2_keys = |code| {
        let host = RestoreHost::new();
        host.install_etcdutl("3.5", "");
        let saved = host
            .run(&format!("snapshot save @/prod.db --endpoints={}", member.cluster.endpoints_text()), &[]);
        assert_eq!(saved.code, code, "{}", saved.all());
        let plan = json(&host.expect(&format!("{ALONE} --dry-run -o json"), 0, ""));
        plan["notes"].to_string().contains("v2 API")
    };
    member.put("key", "value");
    assert!(!names_v2_keys(0));
    v2(&member.cluster, "PUT", "/service/config?value=1");
    assert!(names_v2_keys(1));
}

/// With a low `--snapshot-count`, the keys are in a raft snapshot. Otherwise they are in the WAL.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: older etcd"]
async fn only_keys_of_clients_that_still_exist_are_counted() {
    for (version, count) in [("3.5", "100000"), ("3.5", "3"), ("3.4", "3")] {
        let mut member =
            SingleMember::start(version, &["--enable-v2", &format!("--snapshot-count={count}")]).await;
        let count_lost = |member: &SingleMember| {
            (0..5).for_each(|_| member.put("key", "commits the entries before it"));
            member.save("prod.db");
            let plan =
                member.host.with_command(&format!("{} --dry-run -o json", member.flags), super::run_with);
            json(&plan)["v2_keys_lost"].clone()
        };
        assert_eq!(count_lost(&member), 0, "etcd's own entries");
        for path in ["/a/1?value=1", "/a/2/3?value=1", "/ab?value=1", "/ab?value=2", "/empty?dir=true"] {
            v2(&member.cluster, "PUT", path);
        }
        v2(&member.cluster, "POST", "/queue?value=1");
        v2(&member.cluster, "PUT", "/lock?value=1&ttl=1");
        wait_for("the end of the TTL", || try_v2(&member.cluster, "GET", "/lock").is_none().then_some(()));
        assert_eq!(count_lost(&member), 4, "{version}, {count}");
        v2(&member.cluster, "DELETE", "/a?recursive=true");
        assert_eq!(count_lost(&member), 2, "{version}, {count}");
        v2(&member.cluster, "DELETE", "/queue?recursive=true");
        v2(&member.cluster, "DELETE", "/ab");
        assert_eq!(count_lost(&member), 0, "{version}, {count}");
        member.stop();
        member.host.confirm(&recover(&member.cluster), 0);
    }
}
