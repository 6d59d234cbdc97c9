//! Commands that etcdtop prints reach the same cluster when they are pasted unchanged.

use etcdtop::sandbox::SandboxOptions;

use crate::common::clean_command;
use crate::common::job::JobHost;
use crate::common::run::{json, program};
use crate::support::cluster::TestCluster;
use crate::support::writes::client;

#[tokio::test]
async fn compaction_after_a_deletion_does_not_reach_the_default_cluster() {
    let one = || SandboxOptions { members: 1, ..SandboxOptions::default() };
    let (meant, other) = TestCluster::start_two(one(), one()).await;
    for cluster in [&meant, &other] {
        let mut client = client(cluster).await;
        for key in ["jobs/a", "jobs/b", "stays"].repeat(5) {
            client.put(key, "x", None).await.unwrap();
        }
    }
    let job = JobHost::new(meant.endpoints_text());
    let report = json(&job.expect_exit(0, &["delete", "jobs/", "--prefix", "--yes", "-o", "json"]).await);
    let (_, printed) = report["steps"][1]["note"].as_str().unwrap().split_once("run: ").unwrap();

    // The function stands for the user who confirms each plan.
    let mut shell = clean_command("bash");
    shell.args(["-c", &format!("etcdtop() {{ \"$0\" \"$@\" --yes; }}; {printed}")]).arg(program());
    shell.env("XDG_STATE_HOME", job.directory()).env("ETCDCTL_ENDPOINTS", other.endpoints_text());
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{printed}: {output:?}");

    for (cluster, has_old_revision) in [(&meant, false), (&other, true)] {
        let mut client = client(cluster).await;
        let old = client.get("jobs/a", Some(etcd_client::GetOptions::new().with_revision(2))).await;
        assert_eq!(old.is_ok(), has_old_revision, "{printed}");
    }
}
