//! Measures `etcdtop keys` beside a pipeline with etcdctl, and `etcdtop writers` during 2,000 writes a second.
//! The members do not call fsync, so that the disk neither limits the load nor hides a stall.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::run;
use color_eyre::Result;
use color_eyre::eyre::{OptionExt, ensure};
use etcd_client::{Client, Txn, TxnOp};
use etcdtop::kubernetes::sample_object;
use etcdtop::sandbox::{Sandbox, SandboxOptions};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

/// etcdtop does not know the last three.
const RESOURCES: [&str; 10] = [
    "events",
    "events",
    "pods",
    "pods",
    "secrets",
    "configmaps",
    "replicasets",
    "cilium.io/ciliumendpoints",
    "ingress",
    "roles",
];

#[tokio::main]
pub async fn main() -> Result<()> {
    measure_writers().await?;
    measure_counts().await
}

pub async fn start(members: usize) -> Result<(Sandbox, String, Client)> {
    let (launcher, extra_args) = (Some(run::program()?.into()), vec!["--unsafe-no-fsync".into()]);
    let cluster =
        Sandbox::start(&SandboxOptions { members, launcher, extra_args, ..Default::default() }).await?;
    let endpoint = cluster.endpoints()[0].raw().to_owned();
    let client = Client::connect([&endpoint], None).await?;
    Ok((cluster, endpoint, client))
}

async fn measure_counts() -> Result<()> {
    let (cluster, endpoint, mut client) = start(1).await?;
    let pipeline = format!(
        "exec {} --endpoints {endpoint} --command-timeout 5m get / --prefix --keys-only > >(cut -s -d/ -f3 | sort | uniq -c)",
        cluster.binaries().etcdctl.display()
    );
    let ours = format!("exec {} --endpoints {endpoint} keys -o json", run::program()?);
    for keys in [0..200_000, 200_000..2_000_000] {
        for first in keys.clone().step_by(125) {
            let key = |i: usize| format!("/registry/{}/team-{}/object-{i}", RESOURCES[i % 10], i / 10 % 200);
            let puts: Vec<_> = (first..first + 125).map(|i| TxnOp::put(key(i), [0; 200], None)).collect();
            client.txn(Txn::new().and_then(puts)).await?;
        }
        let (peer, etcdtop) = (best_of_three(&pipeline, &client)?, best_of_three(&ours, &client)?);
        let expected = peer.output.lines().filter_map(|line| line.trim().split_once(' '));
        let expected: BTreeMap<_, _> = expected.map(|(count, name)| (name, count.parse().ok())).collect();
        let report: Value = serde_json::from_str(&etcdtop.output)?;
        let groups = report["groups"].as_array().ok_or_eyre("no groups")?.iter();
        let found = groups.filter_map(|g| Some((g["path"].as_str()?.split('/').nth(2)?, g["keys"].as_u64())));
        ensure!(found.collect::<BTreeMap<_, _>>() == expected, "the counts differ: {report}");
        let ratio = etcdtop.time.div_duration_f64(peer.time);
        println!(
            "| {} keys by resource | {peer} | {etcdtop}: ratio {ratio:.3} | ratio 0.1, 20 MiB |",
            keys.end
        );
        println!(
            "| the pods of these by namespace | - | {} | - |",
            best_of_three(&format!("{ours} /registry/pods/"), &client)?
        );
    }
    Ok(())
}

#[derive(Default)]
pub struct Measurement {
    pub time: Duration,
    peak_kib: u64,
    pub longest_put: Duration,
    output: String,
}

impl std::fmt::Display for Measurement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (time, put) = (self.time.as_millis(), self.longest_put.as_millis());
        write!(f, "{time} ms, {} MiB, longest put {put} ms", self.peak_kib / 1024)
    }
}

/// The best time of a shell command, and the worst of the other values.
pub fn best_of_three(command: &str, client: &Client) -> Result<Measurement> {
    best_of(3, command, client)
}

/// Starts a client that puts a key every 5 ms until the tasks are dropped. The value is its longest put.
pub fn probe_writes(client: &Client) -> (JoinSet<()>, Arc<Mutex<Duration>>) {
    let longest = Arc::new(Mutex::new(Duration::ZERO));
    let (mut kv, shared) = (client.kv_client(), Arc::clone(&longest));
    let writer = JoinSet::from_iter([async move {
        loop {
            let started_at = Instant::now();
            let _ = kv.put("probe", "", None).await;
            let _ = shared.lock().map(|mut longest| *longest = longest.max(started_at.elapsed()));
            sleep(Duration::from_millis(5)).await;
        }
    }]);
    (writer, longest)
}

pub fn best_of(runs: usize, command: &str, client: &Client) -> Result<Measurement> {
    let (_writer, longest) = probe_writes(client);
    let mut best = Measurement { time: Duration::MAX, ..Measurement::default() };
    let home = tempfile::tempdir()?;
    for _ in 0..runs {
        let started_at = Instant::now();
        let directories = ["XDG_STATE_HOME", "XDG_CONFIG_HOME"].map(|name| (name, home.path()));
        let mut child =
            Command::new("bash").args(["-c", command]).envs(directories).stdout(Stdio::piped()).spawn()?;
        while child.try_wait()?.is_none() {
            let status = std::fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
            let peak = status
                .lines()
                .find_map(|l| l.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok());
            best.peak_kib = best.peak_kib.max(peak.unwrap_or(0));
            std::thread::sleep(Duration::from_millis(1));
        }
        let output = child.wait_with_output()?;
        best.output = String::from_utf8(output.stdout)?;
        ensure!(output.status.success(), "{command}: {}", best.output);
        best.time = best.time.min(started_at.elapsed());
    }
    best.longest_put = longest.lock().map_or_default(|longest| *longest);
    Ok(best)
}

fn metric(endpoint: &str, name: &str) -> Result<f64> {
    let mut stream = TcpStream::connect(endpoint.trim_start_matches("http://"))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    text.lines().find_map(|l| l.strip_prefix(name)?.trim().parse().ok()).ok_or_eyre("no such metric")
}

/// Twenty clients make 100 writes a second each, five at a time. Twelve of them belong to the hot controller.
async fn measure_writers() -> Result<()> {
    let (cluster, endpoint, client) = start(3).await?;
    let hot_writes = Arc::new(AtomicU32::new(0));
    let mut load = JoinSet::new();
    for worker in 0..20 {
        let (mut kv, hot_writes, is_hot) = (client.kv_client(), Arc::clone(&hot_writes), worker < 12);
        let (resource, manager, keys) =
            if is_hot { ("configmaps", "hot-operator", 5) } else { ("pods", "kubelet", 5_000) };
        load.spawn(async move {
            let mut ticks = interval(Duration::from_millis(50));
            for first in (0..keys).step_by(5).cycle() {
                ticks.tick().await;
                let value = sample_object("Pod", "shop", "web", manager, jiff::Timestamp::now(), 2_000);
                let put =
                    |i| TxnOp::put(format!("/registry/{resource}/team-{worker}/{i}"), value.clone(), None);
                if kv.txn(Txn::new().and_then((first..first + 5).map(put).collect::<Vec<_>>())).await.is_ok()
                    && is_hot
                {
                    hot_writes.fetch_add(5, Ordering::Relaxed);
                }
            }
        });
    }
    let mut dashboard = run::Run::start(&run::program()?, &["--endpoints", &endpoint])?;
    dashboard.wait("follower", Duration::from_secs(30))?;
    let opened_after = dashboard.started.elapsed();
    dashboard.write("5")?;
    let named_after = dashboard.wait("hot-operator", Duration::from_secs(30))?.saturating_sub(opened_after);
    println!("| hot controller named on the Keys screen | - | {named_after:.1?} | 10 s |");
    let endpoints = cluster.endpoints();
    let has_watcher = |url: &&str| metric(url, "etcd_debugging_mvcc_watcher_total").is_ok_and(|n| n > 0.0);
    let watched =
        endpoints.iter().map(etcdtop::model::Endpoint::raw).find(has_watcher).ok_or_eyre("no watch")?;
    for (key, screen) in [("5", "Keys"), ("1", "Overview")] {
        dashboard.write(key)?;
        let (own_cpu, member_cpu) = (dashboard.cpu()?, metric(watched, "process_cpu_seconds_total")?);
        let (started_at, mut slow_watchers) = (Instant::now(), 0.0_f64);
        for _ in 0..15 {
            sleep(Duration::from_secs(1)).await;
            slow_watchers = slow_watchers.max(metric(watched, "etcd_debugging_mvcc_slow_watcher_total")?);
        }
        let percent = |seconds: f64| 100.0 * seconds / started_at.elapsed().as_secs_f64();
        println!(
            "| on the {screen} screen | member: {:.0}% CPU, {:.0} MiB heap, {slow_watchers} slow watchers | {:.1}% CPU, {:.0} MiB | - |",
            percent(metric(watched, "process_cpu_seconds_total")? - member_cpu),
            metric(watched, "go_memstats_heap_inuse_bytes")? / 1_048_576.0,
            percent(dashboard.cpu()? - own_cpu),
            dashboard.memory()?
        );
    }
    hot_writes.store(0, Ordering::Relaxed);
    let command = run::Run::start(&run::program()?, &["--endpoints", &endpoint, "writers", "-o", "json"])?;
    let time = command.wait("]}\r\n", Duration::from_secs(30))?;
    let made = f64::from(hot_writes.load(Ordering::Relaxed)) / time.as_secs_f64();
    let report: Value =
        serde_json::from_str(String::from_utf8(command.output())?.lines().last().unwrap_or_default())?;
    let rate = |counts: &Value| {
        ["creates", "updates"]
            .iter()
            .filter_map(|kind| Some(counts[kind].as_f64()? / report["seconds"].as_f64()?))
            .sum::<f64>()
    };
    let (seen, all) = (rate(&report["writers"][0]), rate(&report["total"]));
    println!(
        "| writes of the hot controller, among {all:.0}/s | made: {made:.0}/s | {seen:.0}/s | within 5% |"
    );
    Ok(())
}
