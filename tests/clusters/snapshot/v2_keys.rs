//! No snapshot has the keys of the v2 API.

use std::fs;

use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use crate::common::pty::Pty;
use crate::common::wait_timeout;
use crate::support::cluster::{TestCluster, fast_election_args, test_each_version};
use crate::support::saving_host::SavingHost;

const V2: &str = "ETCDCTL_API=2 etcdctl --timeout=60s --total-timeout=60s --endpoints=$URL";
const SAVE: &str = "etcdtop --context=prod --command-timeout=60s snapshot save";

async fn host_with_v2_api(version: &str) -> SavingHost {
    let extra_args = [fast_election_args(), vec!["--enable-v2=true".into()]].concat();
    let options =
        SandboxOptions { members: 1, version: Some(version.into()), extra_args, ..Default::default() };
    let host = SavingHost::with_cluster(TestCluster::start(options).await);
    host.expect("mkdir a copies", 0, "");
    host
}

fn read(host: &SavingHost, name: &str) -> String {
    fs::read_to_string(host.directory.path().join(name)).unwrap()
}

fn last_document(host: &SavingHost, name: &str) -> Value {
    serde_json::from_str(read(host, name).lines().last().unwrap()).unwrap()
}

async fn check_only_keys_fail(version: &str) {
    let host = host_with_v2_api(version).await;
    for (change, code) in [
        ("ls", 0),
        ("set /service/pg/leader db1", 1),
        // The directories stay.
        ("rm /service/pg/leader", 0),
        ("set /top ''", 1),
    ] {
        // An equal file is not copied again.
        host.put(&[change]);
        host.expect(&format!("{V2} {change}; {SAVE} a/s.db --copy-to=copies"), code, "");
        let lacks_keys = ["a/s.db", "copies/s.db"].map(|file| host.metadata(file).lacks_v2_keys);
        assert_eq!(lacks_keys, [code == 1; 2], "{change}");
    }
}

mod save_fails_only_while_the_cluster_has_v2_keys {
    super::test_each_version!(on_3_4 = check_only_keys_fail("3.4"), "make test-guards: older etcd");
    super::test_each_version!(on_3_5 = check_only_keys_fail("3.5"), "make test-guards: older etcd");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: older etcd"]
async fn each_way_to_save_reports_v2_keys_unless_they_are_skipped() {
    let host = host_with_v2_api("3.5").await;
    host.put(&["a"]);
    host.expect(&format!("{V2} set /app/key value"), 0, "");
    let saves = [
        format!("{SAVE} a/ --keep-last=1 --metrics-file=a.prom -o jsonl >run.json"),
        format!("{SAVE} - >piped.db"),
        "etcdtop --command-timeout=60s snapshot save b/ --all-contexts -o jsonl >fleet.json".into(),
    ];
    for save in &saves {
        host.expect(save, 1, "--skip-v2-keys");
    }
    host.expect("etcdtop snapshot verify piped.db", 0, "");
    assert_eq!(last_document(&host, "run.json")["result"], "saved_without_v2_keys");
    assert_eq!(last_document(&host, "fleet.json")["snapshot"]["lacks_v2_keys"], true);
    let metrics = read(&host, "a.prom");
    let value = |name: &str| metrics.lines().find(|line| line.starts_with(name))?.rsplit(' ').next();
    assert_eq!(["etcdtop_run_success", "etcdtop_snapshot_revision"].map(value), [Some("0"), Some("2")]);

    // A snapshot inside another plan.
    host.cluster.etcdctl(&["put", "other", "value"]);
    host.expect("etcdtop --context=prod delete other --yes --snapshot-dir=$PWD/copies", 0, "");
    assert_eq!(host.names("copies").len(), 2);

    let config = host.directory.path().join("etcdtop/config.toml");
    let directory = host.directory.path().join("c");
    let args = ["--context=prod", "--command-timeout=60s", "--snapshot-dir", directory.to_str().unwrap()];
    let mut p = Pty::with_env(160, 40, &args, &[("ETCDTOP_CONFIG", config.to_str().unwrap())]);
    p.wait_healthy(1);
    p.open_plan("s", "Save a snapshot");
    p.keys("\r");
    p.wait("lacks the v2 keys");

    for save in &saves {
        host.expect(&format!("{save} --skip-v2-keys"), 0, "");
    }
    host.expect("echo 'skip_v2_keys = true' >>etcdtop/config.toml", 0, "");
    for save in &saves {
        host.expect(save, 0, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: older etcd"]
async fn v2_store_that_is_too_large_to_list_has_keys() {
    let host = host_with_v2_api("3.5").await;
    let fill =
        format!("for key in $(seq 9); do head -c 1000000 /dev/zero | tr '\\0' x | {V2} set /$key; done");
    host.expect(&format!("{fill} >/dev/null; {SAVE} a/s.db"), 1, "v2");
    assert!(host.metadata("a/s.db").lacks_v2_keys);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: older etcd"]
async fn v2_keys_that_cannot_be_seen_fail_no_save() {
    let mut host = host_with_v2_api("3.5").await;
    host.expect(&format!("{V2} set /app/key value; {V2} user add root:secret; {V2} auth enable"), 0, "");
    host.expect(&format!("{V2} --username=root:secret role remove guest"), 0, "");
    host.expect(&format!("{SAVE} a/s.db"), 0, "warning");
    host.expect(&format!("{SAVE} a/s.db --skip-v2-keys"), 0, "");

    host.cluster.kill(0);
    host.cluster.set_flag(0, "--enable-v2", "false");
    host.cluster.restart(0).unwrap();
    host.cluster.wait_ready(wait_timeout()).await.unwrap();
    host.expect(&format!("{SAVE} a/s.db"), 0, "");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: older etcd"]
async fn v2_api_of_another_member_counts() {
    let options = SandboxOptions { members: 2, version: Some("3.5".into()), ..SandboxOptions::default() };
    let mut cluster = TestCluster::start(options).await;
    let follower = cluster.follower();
    cluster.kill(follower);
    cluster.set_flag(follower, "--enable-v2", "true");
    cluster.restart(follower).unwrap();
    cluster.wait_ready(wait_timeout()).await.unwrap();
    let [with_api, other] = [follower, 1 - follower].map(|index| cluster.members()[index].client.to_string());
    let host = SavingHost::with_cluster(cluster);
    host.expect(&format!("URL={with_api}; {V2} --no-sync set /key value"), 0, "");
    host.expect(&format!("etcdtop --endpoints={other} --command-timeout=60s snapshot save s.db"), 1, "v2");
    assert!(host.metadata("s.db").lacks_v2_keys);
}
