//! Defragmentation together with etcdctl, which changes the cluster meanwhile or supplies the id of a member.

use serde_json::Value;

use crate::common::job::JobHost;
use crate::common::pty::Pty;
use crate::common::run::json;
use crate::support::cluster::TestCluster;
use crate::support::operate::fill;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn defragmentation_continues_after_an_overtaken_compaction() {
    let cluster = TestCluster::new().await;
    fill(&cluster, 4, 12, 1);
    let job = JobHost::new("");
    let state = job.directory().join("state").display().to_string();
    let args = ["defrag", "--compaction", "--keep", "10", "--endpoints", &cluster.endpoints_text()];
    let mut terminal = Pty::with_env(120, 50, &args, &[("XDG_STATE_HOME", &state)]);
    terminal.wait("and press Enter:");
    // The current revision is 49, so the plan compacts less than this.
    cluster.etcdctl(&["compact", "--physical", "48"]);
    terminal.keys(&format!("{}\r", cluster.short_name()));
    assert_eq!(terminal.exit().exit_code(), 0, "{}", terminal.screen());
    let journal = job.journal();
    let outcomes: Vec<_> =
        journal.iter().filter(|e| e["event"] == "step_ended").map(|e| e["outcome"].clone()).collect();
    assert_eq!(
        outcomes[0]["not_needed"], "another client has already compacted this revision",
        "{outcomes:?}"
    );
    assert_eq!(outcomes[1..], ["done"; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn decimal_id_from_etcdctl_selects_the_member() {
    let cluster = TestCluster::shared().await;
    let list: Value = serde_json::from_str(&cluster.etcdctl(&["member", "list", "-w", "json"])).unwrap();
    let member = list["members"].as_array().unwrap().iter().find(|m| m["name"] == "m2").unwrap();
    let id = member["ID"].as_u64().unwrap().to_string();
    let args = ["defrag", "--dry-run", "--member", &id, "-o", "json"];
    let report = json(&JobHost::new(cluster.endpoints_text()).expect_exit(0, &args).await);
    assert_eq!(report["steps"].as_array().unwrap().len(), 1, "{report}");
    assert!(report["steps"][0]["title"].as_str().unwrap().starts_with("defragment m2"), "{report}");
}
