//! Measures the Fleet screen with 50, 500 and 5,000 generated clusters in a real Prometheus and a real `VictoriaMetrics`. The
//! peer is curl with the same queries, and as many at a time. Run it with `make bench-fleet`. Prints a Markdown table.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use color_eyre::Result;
use color_eyre::eyre::{bail, ensure};
use etcdtop::config::{HostFiles, Inputs, load_without_cluster};
use etcdtop::prometheus::{PARALLEL_QUERIES, fleet_queries};
use jiff::Timestamp;

use crate::run::{Run, program, quantile_of};
use crate::series::{GeneratedSeries, MemberMetrics, MetricsServer, ServerKind};

const MAX_RATIO: f64 = 1.5;
const PEAK_MIB: f64 = 96.0;
const RUNS: usize = 5;

/// Every fiftieth cluster has a member that is down.
fn generate(clusters: u64) -> GeneratedSeries {
    let (mut series, now) = (GeneratedSeries::default(), Timestamp::now().as_second());
    // The later samples keep the data current while the benchmark runs.
    for minute in -3..=3_i64 {
        let at = now + minute * 60;
        for (cluster, index) in itertools::iproduct!(0..clusters, 0..3) {
            let ids = [1, 2, 3].map(|member| 0x8e9e_05c5_2160_0000 + cluster * 16 + member);
            let mut member =
                MemberMetrics { revision: at.unsigned_abs(), ..MemberMetrics::healthy(&ids, index) };
            if cluster % 50 == 0 {
                member.is_up = index != 2;
                member.peers.iter_mut().for_each(|(id, is_connected)| *is_connected = *id != ids[2]);
            }
            let address = format!("10.{}.{}.{index}:2381", cluster / 256, cluster % 256);
            let labels = format!(
                r#"cluster="prod-eu-{cluster:04}",namespace="kube-system",job="kube-etcd",instance="{address}",pod="etcd-cp{index}""#
            );
            series.add(at, &labels, &member);
            if member.is_up {
                series.add_other(
                    at,
                    &format!("process_start_time_seconds{{{labels}}}"),
                    1_790_000_000 + cluster,
                );
            }
        }
    }
    series
}

fn queries_of_fleet(url: &str) -> Result<Vec<String>> {
    let flags = [("prometheus", url.to_owned())].into();
    let inputs = Inputs { flags, context: None, config: None, env: &|_| None, host: HostFiles::this() };
    let settings = load_without_cluster(&inputs)?.prometheus;
    Ok(fleet_queries(&color_eyre::eyre::OptionExt::ok_or_eyre(settings, "the URL of Prometheus is empty")?))
}

fn curl(url: &str) -> Result<f64> {
    let mut command = Command::new("curl");
    command.args([
        "--silent",
        "--fail",
        "--noproxy",
        "*",
        "--parallel",
        "--parallel-max",
        &PARALLEL_QUERIES.to_string(),
    ]);
    for query in queries_of_fleet(url)? {
        command
            .arg(url::Url::parse_with_params(&format!("{url}/api/v1/query"), [("query", query)])?.as_str());
    }
    let start = Instant::now();
    ensure!(command.stdout(Stdio::null()).stderr(Stdio::null()).status()?.success(), "curl has failed");
    Ok(start.elapsed().as_secs_f64())
}

/// Returns the seconds until all rows are on screen, the peak of the memory after two updates, and the number of queries in one.
fn dashboard(url: &str, clusters: u64) -> Result<(f64, f64, usize)> {
    let log = tempfile::NamedTempFile::new()?;
    let args = [
        "RUST_LOG=debug",
        &program()?,
        "--prometheus",
        url,
        "--all-contexts",
        "--log-file",
        &log.path().to_string_lossy(),
    ];
    let mut run = Run::start("env", &args)?;
    let seconds = run.wait(&format!("{} healthy", clusters - clusters / 50), Duration::from_secs(120))?;
    let queries = std::fs::read_to_string(log.path())?.matches("Prometheus query:").count();
    run.write("r")?;
    std::thread::sleep(seconds * 2);
    Ok((seconds.as_secs_f64(), run.peak()?, queries))
}

pub fn main() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    println!(
        "| server | clusters | queries | curl | etcdtop | ratio, budget {MAX_RATIO} | memory, budget {PEAK_MIB:.0} MiB |"
    );
    println!("|---|---|---|---|---|---|---|");
    let mut is_over = false;
    for (kind, clusters) in
        itertools::iproduct!([ServerKind::Prometheus, ServerKind::VictoriaMetrics], [50, 500, 5_000])
    {
        let launcher = program()?;
        let server =
            runtime.block_on(MetricsServer::start(kind, &generate(clusters), "", &[], Path::new(&launcher)));
        // The first queries fill the caches of the server.
        curl(server.url())?;
        let (mut peer, mut own, mut peak, mut queries) = (Vec::new(), Vec::new(), 0.0, 0);
        for _ in 0..RUNS {
            peer.push(curl(server.url())?);
            let (seconds, memory, count) = dashboard(server.url(), clusters)?;
            own.push(seconds);
            peak = memory.max(peak);
            queries = count;
        }
        let (peer, own) = (quantile_of(peer, 0.5), quantile_of(own, 0.5));
        println!(
            "| {kind:?} | {clusters} | {queries} | {peer:.3} s | {own:.3} s | {:.2} | {peak:.0} MiB |",
            own / peer
        );
        is_over |=
            own > peer * MAX_RATIO || peak > PEAK_MIB || queries != queries_of_fleet(server.url())?.len();
    }
    if is_over {
        bail!("over the budget");
    }
    println!("\nwithin the budget");
    Ok(())
}
