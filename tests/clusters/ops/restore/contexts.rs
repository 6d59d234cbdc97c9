//! The commands after a restore lead to the restored cluster, and its contexts expect it.

use std::fs;

use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use crate::common::wait_timeout;
use crate::support::cluster::{TestCluster, fast_election_args};
use crate::support::saving_host::SavingHost;

/// Stops the member, runs the command, and starts the member. Returns the report, and the printed check.
async fn replace_data(host: &mut SavingHost, command: &str) -> (Value, String) {
    // With the same data as last time, the command would be a repetition.
    host.put(&["new"]);
    host.cluster.shut_down(0).await;
    let data = host.cluster.directory().join("m1");
    let flags = format!("--data-dir={} --manifest-dir=manifests --confirm=m1 -o json", data.display());
    let report = json(host, &format!("{command} {flags}"));
    host.cluster.restart(0).unwrap();
    host.cluster.wait_ready(wait_timeout()).await.unwrap();
    let mut lines = report["next"].as_array().unwrap().iter();
    let check = lines.find_map(|line| line.as_str()?.strip_prefix("  ")).unwrap().to_owned();
    (report, check)
}

fn json(host: &SavingHost, command: &str) -> Value {
    let line = format!("{command} >out 2>err || {{ cat out err; exit 1; }}");
    host.expect(&line, 0, "");
    serde_json::from_slice(&fs::read(host.directory.path().join("out")).unwrap()).unwrap()
}

/// The many restarts of these tests are a warning, which has exit code 1.
fn expect_no_alarm(host: &SavingHost, etcdtop: &str) {
    host.expect(&format!("{etcdtop} health >out 2>&1 || [ $? = 1 ] || {{ cat out; exit 1; }}"), 0, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_commands_never_lead_to_the_cluster_of_another_context() {
    let options =
        || SandboxOptions { members: 1, extra_args: fast_election_args(), ..SandboxOptions::default() };
    let (prod, stage) = TestCluster::start_two(options(), options()).await;
    let (prod_url, stage_url) = (prod.endpoints_text(), stage.endpoints_text());
    let peer_url = stage.members()[0].peer_url.clone();
    let mut host = SavingHost { cluster: stage, directory: tempfile::tempdir().unwrap() };
    // Only the memory shows where the context stage leads: no member advertises this name.
    let config = format!(
        "current_context = 'prod'\n[contexts.prod]\nendpoints = ['{prod_url}']\n[contexts.stage]\nendpoints = ['{}']\n",
        stage_url.replace("127.0.0.1", "localhost")
    );
    fs::create_dir(host.directory.path().join("etcdtop")).unwrap();
    fs::write(host.directory.path().join("etcdtop/config.toml"), config).unwrap();
    host.put(&["a"]);
    host.expect(&format!("etcdtop --endpoints={prod_url} health"), 0, "");
    host.expect("etcdtop snapshot save prod.db; etcdtop --context=stage snapshot save stage.db", 0, "");

    let restore_prod = format!("snapshot restore prod.db --initial-cluster=m1={peer_url}");
    let own_url = format!("--endpoints={stage_url}");
    for (command, flag) in [
        ("recover quorum", &*own_url),
        ("snapshot restore stage.db", &own_url),
        (&restore_prod, &own_url),
        (&format!("--endpoints={prod_url} recover quorum"), &own_url),
        (&format!("--context=stage {restore_prod}"), "--context=stage"),
        ("--context=stage recover quorum", "--context=stage"),
    ] {
        let (report, check) = replace_data(&mut host, &format!("etcdtop {command}")).await;
        assert_eq!(check, format!("etcdtop {flag} status"), "{command}");
        assert_eq!(json(&host, &format!("{check} -o json"))["cluster_id"], report["cluster_id"], "{command}");
        expect_no_alarm(&host, "etcdtop --context=stage");
        host.expect("etcdtop health", 0, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_context_and_endpoint_expects_the_restored_cluster_and_no_later_wipe() {
    let mut host = SavingHost::new().await;
    let programs = ["etcdtop --context=prod", "etcdtop --endpoints=$URL"];
    host.put(&["a", "b"]);
    for etcdtop in programs {
        host.expect(&format!("{etcdtop} snapshot save old.db"), 0, "");
    }
    // No poll sees the cluster between the last two.
    for commands in [&["recover quorum"][..], &["snapshot restore old.db"], &["recover quorum"; 2]] {
        for command in commands {
            let (report, _) = replace_data(&mut host, &format!("{} {command}", programs[0])).await;
            assert!(report["next"].to_string().contains("diagnose --accept-change"));
        }
        for etcdtop in programs {
            expect_no_alarm(&host, etcdtop);
            host.expect(&format!("{etcdtop} snapshot save >out 2>&1 || {{ cat out; exit 1; }}"), 0, "");
        }
    }
    replace_data(&mut host, &format!("{} recover quorum", programs[0])).await;
    // Only the context has seen the restored cluster before the wipe.
    expect_no_alarm(&host, programs[0]);
    host.wipe().await;
    for etcdtop in programs {
        host.expect(&format!("{etcdtop} health >out 2>&1"), 2, "");
    }
}
