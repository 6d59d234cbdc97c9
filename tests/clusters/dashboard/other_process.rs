//! An operation of another process, as the dashboard and commands on another host see it.

use etcdtop::sandbox::SandboxOptions;
use rustix::process::Signal;

use crate::common::job::JobHost;
use crate::common::process::send;
use crate::common::pty::Pty;
use crate::common::run::json;
use crate::common::screen::{pane_text, summary, verdict};
use crate::support::cluster::TestCluster;

#[tokio::test(flavor = "multi_thread")]
async fn operation_of_another_host_is_visible_and_blocks_plans_until_it_ends() {
    let cluster = TestCluster::new().await;
    // Each host has its own journal and knows only one member.
    let [here, there] = [0, 1].map(|i| JobHost::new(cluster.endpoints()[i].to_string()));
    let state = here.directory().join("state").display().to_string();
    let endpoint = cluster.endpoints()[0].to_string();
    let mut p = Pty::with_env(80, 24, &["--endpoints", &endpoint], &[("XDG_STATE_HOME", &state)]);
    let name = cluster.short_name();
    p.wait_until("the name and the endpoint", |s| {
        s.contains(&format!("etcdtop {name} ")) && s.contains(&endpoint)
    });

    // The operation waits after its first member.
    let mut run = there.start(&["defrag", "--confirm", &name, "--wait", "10m"]);
    let planned = run.wait_for_event("the plan", |e| e["event"] == "planned").await;
    let second = planned["steps"][1]["title"].as_str().unwrap();
    // With 80 columns, the header has no room for what the operation waits for.
    p.resize(160, 24);
    p.wait(&format!(" reclaimed; waiting to {second}"));
    p.wait(&format!(", process {}", run.pid()));
    p.resize(80, 24);
    p.wait_until("the progress in 80 columns", |s| {
        let (header, steps) = (summary(s), pane_text(s, "Storage"));
        let progress = ["Rolling defragmentation  ━", "━─", "2 of 3", "runs in another etcdtop"];
        verdict(s).chars().count() <= 80
            && progress.iter().all(|text| header.contains(text))
            && ["  1 ✓ ", "  2 ○ about "].iter().all(|text| steps.contains(text))
    });
    p.keys("x");
    p.wait("stop it there");

    let refused = here.expect_exit(3, &["compact", "--keep", "0", "--dry-run"]).await;
    let expected = format!("another operation is running: Rolling defragmentation of {name} by ");
    assert!(refused.err.contains(&expected), "{}", refused.all());
    let saved = json(&here.expect_exit(0, &["snapshot", "save", "-o", "json"]).await);
    assert!(saved["file"].as_str().unwrap().starts_with(&format!("{name}-2")), "{saved}");

    p.open_plan_for_all_members("blocked: another operation is running");
    send(run.pid(), Signal::INT);
    assert_eq!(run.wait_for_exit().await.0, 130);
    p.wait_until("the new plan", |s| {
        s.contains(&format!("Type {name} and press enter")) && !s.contains("another etcdtop")
    });
    p.keys(&format!("{name}\r"));
    p.wait("Rolling defragmentation  done in");
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_removes_a_lock_that_does_not_expire() {
    let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    let job = JobHost::new(cluster.endpoints_text());
    cluster.etcdctl(&["put", "etcdtop/lock", "by hand"]);
    let refused = job.expect_exit(3, &["defrag", "--dry-run"]).await;
    let (_, advice) = refused.err.trim().rsplit_once("etcdctl ").unwrap();
    cluster.etcdctl(&advice.split(' ').collect::<Vec<_>>());
    let planned = job.expect_exit(0, &["defrag", "--dry-run", "--explain"]).await;
    assert!(planned.out.contains("no other operation is running\n"), "{}", planned.all());
}
