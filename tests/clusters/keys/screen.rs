//! The Keys screen in a terminal.

use etcdtop::model::Bytes;
use etcdtop::sandbox::SandboxOptions;

use super::writers::{hot_loop, recorded_keys};
use super::{TEMP_DIR, options};
use crate::common::pty::Pty;
use crate::common::wait_for;
use crate::support::cluster::{NEWEST, TestCluster};
use crate::support::writes::client;

pub fn wait_for_watchers(cluster: &TestCluster, count: u32) {
    wait_for(&format!("{count} watchers"), || {
        cluster.metrics(0)?.contains(&format!("\netcd_debugging_mvcc_watcher_total {count}\n")).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn screen_leads_to_the_hot_key_and_watches_only_while_it_is_open() {
    let cluster = TestCluster::start(options(NEWEST, 1)).await;
    let _load = hot_loop(client(&cluster).await);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("recording").display().to_string();
    let mut p = Pty::etcdtop(
        80,
        24,
        &["--endpoints", &cluster.endpoints_text(), "--temp-dir", TEMP_DIR, "--record", &file],
    );
    p.wait("m1 ★");
    wait_for_watchers(&cluster, 0);
    p.keys("5");
    p.wait_words("widgets.acme.io 10 acme-operator");
    wait_for_watchers(&cluster, 1);
    p.wait("press u (reads");
    p.keys("u");
    p.wait("sizes: read ");
    for text in ["NAMESPACE", "▸invoice-", "prints the value"] {
        p.keys("\r");
        p.wait(text);
    }
    p.wait("Pod");
    p.keys("1");
    wait_for_watchers(&cluster, 0);
    p.keys("q");
    assert!(p.exit().success());
    let recorded = recorded_keys(&file);
    assert!(recorded.contains("widgets") && !recorded.contains("payments"), "{recorded}");
}

#[tokio::test(flavor = "multi_thread")]
async fn nospace_screen_leads_to_the_delete_of_one_resource() {
    let cluster =
        TestCluster::start(SandboxOptions { quota: Some(Bytes(2 << 20)), ..options(NEWEST, 1) }).await;
    let mut client = client(&cluster).await;
    client.put("/registry/pods/shop/web", "", None).await.unwrap();
    let mut events = 0;
    while client.put(format!("/registry/events/shop/{events}"), vec![0; 50_000], None).await.is_ok() {
        events += 1;
    }
    let (directory, endpoint) = (tempfile::tempdir().unwrap(), cluster.endpoints_text());
    let env = ["XDG_STATE_HOME", "XDG_DATA_HOME"].map(|name| (name, directory.path().to_str().unwrap()));
    let mut p = Pty::with_env(120, 40, &["--endpoints", &endpoint], &env);
    p.wait("press 5 to find and delete them");
    p.keys("5");
    p.wait("▸events");
    p.open_plan("X", " and press enter:");
    let name = cluster.short_name();
    p.keys(&name);
    p.wait(&format!("press enter: {name}"));
    p.keys("\r");
    p.wait(": done");
    assert_eq!(cluster.etcdctl(&["get", "/", "--prefix", "--keys-only"]).trim(), "/registry/pods/shop/web");
}
