//! Long member names are short on a terminal, and whole in pipes and files.

use crate::member::start;
use crate::support::cluster::NEWEST;
use crate::support::job::JobHost;
use crate::support::pty::Pty;
use crate::support::wait_for;

const FULL: &str = "ip-10-0-143-217.eu-central-1.compute.internal";
const SHORT: &str = "ip-10-0-143-217";

#[tokio::test(flavor = "multi_thread")]
async fn name_is_short_only_in_tables_on_a_terminal() {
    let mut cluster = start(NEWEST, 1).await;
    // A member publishes its name at each start.
    cluster.kill(0);
    cluster.set_flag(0, "--name", FULL);
    cluster.restart(0).unwrap();
    wait_for("the new name", || {
        cluster.try_etcdctl(&["member", "list"]).ok().filter(|list| list.contains(FULL))
    });
    let endpoints = cluster.endpoints_text();

    let table = Pty::etcdtop(200, 40, &["--endpoints", &endpoints, "status"]).wait(SHORT);
    assert!(!table.contains(FULL), "{table}");
    Pty::etcdtop(
        200,
        200,
        &["--endpoints", &endpoints, "defrag", "--dry-run", "--member", SHORT, "--output", "json"],
    )
    .wait(&format!("Defragmentation of {FULL}"));

    let job = JobHost::new(&endpoints);
    for name in [SHORT, FULL] {
        let output = job.run(&["defrag", "--dry-run", "--member", name]).await;
        assert!(output.out.contains(&format!("Defragmentation of {FULL}")), "{}", output.all());
    }

    let mut dashboard = Pty::etcdtop(80, 24, &["--endpoints", &endpoints]);
    dashboard.wait(SHORT);
    let dialog = dashboard.open_plan("d", &format!("Type {SHORT} and press enter"));
    assert!(!dialog.contains("compute.internal"), "{dialog}");
}
