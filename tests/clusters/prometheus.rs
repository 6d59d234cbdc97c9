//! Prometheus as a source: generated series in real servers, and servers that misbehave. `quiet/prometheus.rs` has a real incident.

pub mod fleet;
mod past;
mod servers;

use etcdtop::config::{HostFiles, Inputs, load_without_cluster};
use etcdtop::model::Endpoint;
use etcdtop::poll::merge::Merger;
use etcdtop::prometheus::{PastReader, PrometheusClient, PrometheusError, find_cluster, find_only_cluster};
use etcdtop::recording::Recording;
use jiff::Timestamp;

use crate::common::process::children;
use crate::common::pty::Pty;
use crate::common::run::program;
use crate::common::wait_for;
use crate::support::capacity::reserve_blocking;
use crate::support::series::{GeneratedSeries, MetricsServer, ServerKind};
use crate::support::tools::require_ignored;
use crate::support::wrapped_etcd::WrappedEtcd;

pub const SERVERS: [ServerKind; 2] = [ServerKind::Prometheus, ServerKind::VictoriaMetrics];

pub async fn start_with(kind: ServerKind, series: &GeneratedSeries, config: &str) -> MetricsServer {
    require_ignored("Prometheus");
    MetricsServer::start(kind, series, config, &[], &program()).await
}

/// How a replay finds its cluster in Prometheus.
#[derive(Clone, Copy)]
pub enum ClusterChoice<'a> {
    Only,
    Selector(&'a str),
    Endpoint(&'a str),
}

/// Reads the recording that `replay --from --to` shows. The runtime of the test must have several threads.
pub fn read_past(
    url: &str,
    choice: ClusterChoice<'_>,
    from: Timestamp,
    to: Timestamp,
) -> Result<Recording, PrometheusError> {
    let flags = [("prometheus", url.to_owned())].into();
    let mut inputs = Inputs { flags, context: None, config: None, env: &|_| None, host: HostFiles::this() };
    if let ClusterChoice::Selector(selector) = choice {
        inputs.flags.insert("prometheus_selector", selector.into());
    }
    let settings = load_without_cluster(&inputs).unwrap().prometheus.unwrap();
    let span = to.duration_since(from).unsigned_abs();
    let read = async {
        let client = PrometheusClient::new(&settings)?;
        let cluster = if let ClusterChoice::Endpoint(endpoint) = choice {
            let view = Merger::new(&[Endpoint::parse(endpoint).unwrap()]).view(to);
            find_cluster(&client, &view, to, span).await?
        } else {
            find_only_cluster(&client, to, span).await?
        };
        let mut reader = PastReader::new(&client, &cluster, to);
        reader.read(span).await?;
        reader.skip_empty_start()?;
        Ok(reader.recording()?.recording)
    };
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(read))
}

/// Starts a replay of the last hour.
pub fn replay_last_hour(url: &str, args: &[&str]) -> Pty {
    Pty::etcdtop(200, 50, &[&["replay", "--prometheus", url, "--from", "-1h"], args].concat())
}

#[test]
#[ignore = "make test-all: Prometheus"]
fn commands_of_a_lab_with_prometheus_work() {
    let _reservation = reserve_blocking(3);
    let program = etcdtop::lab::find_tool("prometheus").unwrap();
    let path = format!("{}:{}", program.parent().unwrap().display(), std::env::var("PATH").unwrap());
    let etcd = WrappedEtcd::stable();
    let mut lab = etcd.pty(200, 40, &["lab", "--prometheus", "--no-dashboard"], &[("PATH", &path)]);
    let screen = lab.wait("Ctrl-C stops");
    let run = |purpose: &str| {
        let line = screen.lines().find(|line| line.trim_end().ends_with(purpose)).unwrap();
        Pty::etcdtop(120, 40, &line.split('#').next().unwrap().split_whitespace().skip(1).collect::<Vec<_>>())
    };
    run("# the fleet").repeat_until("r", "the lab", |screen| screen.contains("3/3"));
    run("# a replay").wait(" REPLAY ");
    run("# the metric history on a second dashboard").wait("of history from Prometheus (lab)");
    let processes = children(lab.pid());
    assert!(processes.len() > 3, "the members and Prometheus: {processes:?}");
    lab.send("\x03");
    assert!(lab.exit().success());
    wait_for("all processes to end", || {
        processes.iter().all(|pid| !std::path::Path::new(&format!("/proc/{pid}")).exists()).then_some(())
    });
}
