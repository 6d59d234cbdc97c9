//! The dashboard and the commands, while another tool or another etcdtop defragments a member.

use std::time::Duration;

use etcd_client::Client;

use crate::common::job::JobHost;
use crate::common::pty::Pty;
use crate::common::run::json;
use crate::common::screen::{pane_text, shows};
use crate::support::cluster::{TestCluster, test_each_version};
use crate::support::operate::fill;
use crate::support::slow_defragmentation::SlowDefragmentation;

async fn assert_commands_agree(job: &JobHost, code: i32, verdict: &str) {
    for args in [&["health", "-o", "json"][..], &["diagnose", "--for", "0s", "-o", "json"]] {
        let report = json(&job.expect_exit(code, args).await);
        assert_eq!(report["verdict"], verdict, "{report}");
    }
}

async fn watch_another_tool(version: &str) {
    let cluster = TestCluster::with_version(version).await;
    cluster.etcdctl(&["put", "/registry/namespaces/kube-system", "x"]);
    fill(&cluster, 24, 1, 512);
    cluster.wait_for_followers();
    let mut p = Pty::with_env(120, 40, &["--endpoints", &cluster.endpoints_text()], &[]);
    p.wait_healthy(3);
    // A defragmentation waits for a snapshot that its client does not read.
    let mut reader = Client::connect([cluster.endpoints()[1].raw()], None).await.unwrap();
    let mut stall = reader.snapshot().await.unwrap();
    stall.message().await.unwrap();
    let mut client = Client::connect([cluster.endpoints()[1].raw()], None).await.unwrap();
    let call = tokio::spawn(async move { client.defragment().await });
    p.wait("Defragmentation by another client  running for");
    // This time is the fault: it is long enough to endanger the controllers of Kubernetes.
    tokio::time::sleep(Duration::from_secs(9)).await;
    drop(stall);
    call.await.unwrap().unwrap();
    p.wait_until("the result", |s| s.contains("1 of 3 done in") && s.contains("1 ✓ "));
    p.keys("\x1b");
    let shown = p.wait_until("the event", |s| pane_text(s, "Events").contains("m2 defragmented in"));
    assert!(shown.contains('▓') && !shown.contains("planned"), "{shown}");
    p.open_plan_for_all_members("can make Kubernetes controllers restart");

    let job = JobHost::new(cluster.endpoints_text());
    let report = json(&job.run(&["diagnose", "--for", "0s", "-o", "json"]).await);
    assert_eq!(report["recent"].to_string().matches("defragmented in").count(), 1, "{}", report["recent"]);
    let ran = job.expect_exit(0, &["defrag", "--yes"]).await;
    assert_eq!(ran.err.matches("Kubernetes controllers").count(), 1, "{}", ran.all());
}

test_each_version!(stall_of_another_tool_is_shown_and_warns_the_next_plan, watch_another_tool);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: root"]
async fn commands_and_dashboard_agree_during_a_defragmentation() {
    let cluster = TestCluster::new().await;
    let leader = cluster.leader();
    let [first, second] = [1, 2].map(|i| (leader + i) % 3);
    let [own_stall, _other_stall] = [first, second].map(|member| SlowDefragmentation::new(&cluster, member));
    let p = Pty::with_env(120, 40, &["--endpoints", &cluster.endpoints_text()], &[]);
    p.wait("HEALTHY");
    let monitor = JobHost::new(cluster.endpoints_text()).with_slow_clock();
    let job = JobHost::new(cluster.endpoints_text());
    let mut running = job.start(&["defrag", "--yes", "--member", &cluster.members()[first].name]);
    running.while_running(own_stall.wait()).await;
    p.wait_until("planned work", |s| s.contains("HEALTHY") && s.contains("▸ defragmenting"));
    assert_commands_agree(&monitor, 0, "healthy").await;

    let mut client = Client::connect([cluster.endpoints()[second].raw()], None).await.unwrap();
    tokio::spawn(async move { client.defragment().await });
    p.wait_until("two voters at once", |s| s.contains("WARNING") && shows(s, "run at the same time"));
    assert_commands_agree(&monitor, 1, "warning").await;

    drop(own_stall);
    assert_eq!(running.wait_for_exit().await.0, 0);
    p.wait_until("only the other tool", |s| {
        s.contains("WARNING") && s.contains("Defragmentation by another")
    });
    assert_commands_agree(&monitor, 1, "warning").await;
}
