//! Prometheus as a source: generated series in real servers, and servers that misbehave. `alone/prometheus.rs` has a real incident.

pub mod fleet;
mod past;
mod servers;

use serde_json::Value;

use crate::replay::etcdtop;
use crate::support::capacity::reserve_blocking;
use crate::support::cluster::program;
use crate::support::lab::StableEtcd;
use crate::support::process::children;
use crate::support::pty::Pty;
use crate::support::series::{GeneratedSeries, MetricsServer, ServerKind};
use crate::support::{require_test_rest, wait_for};

pub const SERVERS: [ServerKind; 2] = [ServerKind::Prometheus, ServerKind::VictoriaMetrics];

pub async fn start_with(kind: ServerKind, series: &GeneratedSeries, config: &str) -> MetricsServer {
    require_test_rest("Prometheus");
    MetricsServer::start(kind, series, config, &[], &program()).await
}

/// Returns the summary as JSON, or the error message.
pub fn replay_summary(url: &str, args: &[&str]) -> Result<Value, String> {
    let output =
        etcdtop(&["replay", "--prometheus", url, "--summary", "-o", "json"]).args(args).output().unwrap();
    serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
#[ignore = "make test-rest: Prometheus"]
fn commands_of_a_lab_with_prometheus_work() {
    let _reservation = reserve_blocking(3);
    let program = etcdtop::lab::find_tool("prometheus").unwrap();
    let path = format!("{}:{}", program.parent().unwrap().display(), std::env::var("PATH").unwrap());
    let etcd = StableEtcd::new();
    let mut lab = etcd.pty(200, 40, &["lab", "--prometheus", "--no-dashboard"], &[("PATH", &path)]);
    let screen = lab.wait("Ctrl-C stops");
    let run = |purpose: &str| {
        let line = screen.lines().find(|line| line.trim_end().ends_with(purpose)).unwrap();
        Pty::etcdtop(120, 40, &line.split('#').next().unwrap().split_whitespace().skip(1).collect::<Vec<_>>())
    };
    run("# the fleet").repeat_until("r", "the lab", |screen| screen.contains("3/3"));
    run("# a replay").wait(" REPLAY ");
    run("# the past on a second dashboard").wait("of history from Prometheus (lab)");
    let processes = children(lab.pid());
    lab.send("\x03");
    assert!(lab.exit().success());
    wait_for("all processes to end", || {
        processes.iter().all(|pid| !std::path::Path::new(&format!("/proc/{pid}")).exists()).then_some(())
    });
}
