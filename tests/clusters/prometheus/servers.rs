//! Prometheus beside a real cluster: a server that is slow or fails.

use std::net::TcpListener;

use crate::common::pty::Pty;
use crate::common::screen::shows;
use crate::support::cluster::TestCluster;

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_and_contexts_work_while_prometheus_hangs_or_is_down() {
    let endpoints = TestCluster::shared_single().await.endpoints_text();
    // The kernel accepts the connections, and nothing answers.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let hung = format!("http://{}", listener.local_addr().unwrap());
    for (url, lines) in
        [(&*hung, ["is slow", "did not respond"]), ("http://127.0.0.1:1", ["cannot be read"; 2])]
    {
        let mut dashboard = Pty::etcdtop(160, 40, &["--endpoints", &endpoints, "--prometheus", url]);
        dashboard.wait_until("the line", |screen| {
            lines.iter().any(|line| shows(screen, line)) && screen.contains("★ leader")
        });
        let output = String::from_utf8_lossy(&dashboard.bytes()).into_owned();
        assert!(output.find("did not respond within").is_none_or(|timeout| output[..timeout].contains('★')));
        dashboard.open_plan("s", "Save a snapshot");
    }
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &config,
        format!("prometheus = \"{hung}\"\n[contexts.prod]\nendpoints = [\"{endpoints}\"]\n"),
    )
    .unwrap();
    let mut fleet = Pty::etcdtop(120, 40, &["--all-contexts", "--config", config.path().to_str().unwrap()]);
    fleet.wait_until("the context", |screen| screen.contains("1/1") && screen.contains(&hung));
    fleet.keys("q");
    assert!(fleet.exit().success());
}
