//! Compares the snapshot commands with etcdctl and etcdutl, on a file of about 1.4 GB. Prints the last rows of `make bench`:
//! the best time of three runs, and the peak memory of the process. It also measures the fsync calls of etcd during a save.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use color_eyre::Result;
use color_eyre::eyre::{OptionExt, bail};
use etcd_client::{Client, Txn, TxnOp};
use etcdtop::kubernetes::sample_object;
use etcdtop::sandbox::{Sandbox, SandboxOptions};
use etcdtop::snapshot::SnapshotMetadata;
use tokio::task::JoinSet;

/// The size of a value in bytes. etcd stores three of them in a page, which gives a file of about 1.4 GB.
const VALUE_SIZE: usize = 1_100;
const KEYS: usize = 200_000;
const PUTS: usize = 1_000_000;
const BATCH: usize = 64;
/// One of so many puts is an object of the namespace `shop`, which gives 2,000 objects in all parts of the file.
const SHOP_INTERVAL: usize = 500;

fn shop_object(number: usize) -> TxnOp {
    let (key, kind, namespace, name) = match number {
        0 => ("namespaces", "Namespace", "", "shop".to_owned()),
        _ => ("configmaps/shop", "ConfigMap", "shop", number.to_string()),
    };
    let value = sample_object(kind, namespace, &name, "bench", jiff::Timestamp::UNIX_EPOCH, VALUE_SIZE);
    TxnOp::put(format!("/registry/{key}/{name}"), value, None)
}

async fn fill(cluster: &Sandbox) -> Result<()> {
    let endpoint = cluster.endpoints()[0].raw().to_owned();
    let mut tasks = JoinSet::new();
    for worker in 0..8_usize {
        let mut client = Client::connect([endpoint.clone()], None).await?;
        tasks.spawn(async move {
            let mut value = vec![b'v'; VALUE_SIZE];
            for batch in (worker..PUTS / BATCH).step_by(8) {
                let puts = (batch * BATCH..(batch + 1) * BATCH).map(|i| {
                    if i % SHOP_INTERVAL == 0 {
                        return shop_object(i);
                    }
                    value[..8].copy_from_slice(&(i as u64).to_le_bytes());
                    TxnOp::put(format!("/registry/pods/ns/{:06}", i % KEYS), value.clone(), None)
                });
                let puts: Vec<_> = puts.collect();
                client.txn(Txn::new().and_then(puts)).await?;
            }
            Ok::<_, etcd_client::Error>(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(())
}

pub(super) struct TimedRun {
    seconds: f64,
    peak_kib: u64,
}

pub(super) fn run(program: &Path, args: &[&str], env: &[(&str, &str)]) -> Result<TimedRun> {
    let started = Instant::now();
    let mut child = Command::new(program)
        .args(args)
        .envs(env.iter().copied())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let status_file = format!("/proc/{}/status", child.id());
    let mut peak_kib = 0;
    let status = loop {
        let text = std::fs::read_to_string(&status_file).unwrap_or_default();
        let peak =
            text.lines().find_map(|l| l.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok());
        peak_kib = peak_kib.max(peak.unwrap_or(0));
        if let Some(status) = child.try_wait()? {
            break status;
        }
        std::thread::sleep(Duration::from_millis(2));
    };
    if !status.success() {
        let output = child.wait_with_output()?;
        bail!("{}: {}", program.display(), String::from_utf8_lossy(&output.stderr));
    }
    Ok(TimedRun { seconds: started.elapsed().as_secs_f64(), peak_kib })
}

/// Removes a file from the page cache.
fn evict(file: &str) -> Result<()> {
    let file = std::fs::File::open(file)?;
    file.sync_all()?;
    Ok(rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?)
}

pub(super) fn best(runs: &[TimedRun]) -> (f64, u64) {
    let seconds = runs.iter().map(|r| r.seconds).fold(f64::INFINITY, f64::min);
    (seconds, runs.iter().map(|r| r.peak_kib).max().unwrap_or_default() / 1024)
}

/// Removes a snapshot and its metadata file, if they exist.
fn remove(snapshot: &str) {
    let _ = std::fs::remove_file(snapshot);
    let _ = std::fs::remove_file(SnapshotMetadata::path_of(Path::new(snapshot)));
}

/// The total time of all WAL fsync calls in seconds, and their number.
fn fsyncs(endpoint: &str) -> Result<(f64, f64)> {
    let mut stream = TcpStream::connect(endpoint.trim_start_matches("http://"))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let value = |name: &str| {
        let prefix = format!("etcd_disk_wal_fsync_duration_seconds_{name} ");
        text.lines().find_map(|l| l.strip_prefix(&prefix)?.parse::<f64>().ok())
    };
    Ok((value("sum").ok_or_eyre("no fsync metrics")?, value("count").ok_or_eyre("no fsync metrics")?))
}

/// Runs `save` while clients write small values. Returns the mean time of a WAL fsync and the longest put, as text.
async fn fsync_time(endpoint: &str, save: impl FnOnce() -> Result<()>) -> Result<String> {
    let longest_ms = Arc::new(AtomicU64::new(0));
    let mut writers = JoinSet::new();
    for _ in 0..4 {
        let mut client = Client::connect([endpoint], None).await?;
        let longest_ms = Arc::clone(&longest_ms);
        writers.spawn(async move {
            let mut sent_at = Instant::now();
            while client.put("small", "value", None).await.is_ok() {
                longest_ms.fetch_max(
                    sent_at.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
                    Ordering::Relaxed,
                );
                tokio::time::sleep(Duration::from_millis(5)).await;
                sent_at = Instant::now();
            }
        });
    }
    let before = fsyncs(endpoint)?;
    tokio::task::block_in_place(save)?;
    let after = fsyncs(endpoint)?;
    writers.shutdown().await;
    let mean = 1_000.0 * (after.0 - before.0) / (after.1 - before.1);
    Ok(format!("{mean:.1} ms, {} ms", longest_ms.load(Ordering::Relaxed)))
}

#[tokio::main]
pub async fn main() -> Result<()> {
    let program = std::path::PathBuf::from(crate::run::program()?);
    let quota = Some(etcdtop::model::Bytes(8 << 30));
    let launcher = Some(program.clone());
    let cluster =
        Sandbox::start(&SandboxOptions { members: 1, launcher, quota, ..SandboxOptions::default() }).await?;
    eprintln!("snapshot: etcd {}, {PUTS} puts of {VALUE_SIZE} bytes", cluster.binaries().version);
    fill(&cluster).await?;
    let directory = tempfile::tempdir()?;
    let home = directory.path().display().to_string();
    let env = [
        ("XDG_STATE_HOME", home.as_str()),
        ("XDG_DATA_HOME", home.as_str()),
        ("XDG_CONFIG_HOME", home.as_str()),
    ];
    let endpoint = cluster.endpoints()[0].raw().to_owned();
    let etcdctl = cluster.binaries().etcdctl.clone();
    let offline_tool = cluster.binaries().etcdutl.clone().ok_or_eyre("no etcdutl")?;
    let file = |name: &str| directory.path().join(name).display().to_string();
    let (etcdctl_file, etcdtop_file) = (file("etcdctl.db"), file("etcdtop.db"));
    let save_with_etcdctl = || {
        remove(&etcdctl_file);
        run(&etcdctl, &["--endpoints", &endpoint, "snapshot", "save", &etcdctl_file], &[])
    };
    let save_with_etcdtop = |verify: &str| {
        remove(&etcdtop_file);
        run(
            &program,
            &["--endpoints", &endpoint, "snapshot", "save", &etcdtop_file, "--verify", verify],
            &env,
        )
    };
    let mut saves: [Vec<TimedRun>; 3] = Default::default();
    for _ in 0..3 {
        saves[0].push(save_with_etcdctl()?);
        saves[1].push(save_with_etcdtop("fast")?);
        saves[2].push(save_with_etcdtop("full")?);
    }
    let idle = fsync_time(&endpoint, || {
        std::thread::sleep(Duration::from_secs(3));
        Ok(())
    });
    let idle = idle.await?;
    let mut fsync_times: [Vec<String>; 2] = Default::default();
    for _ in 0..3 {
        fsync_times[0].push(fsync_time(&endpoint, || save_with_etcdctl().map(drop)).await?);
        fsync_times[1].push(fsync_time(&endpoint, || save_with_etcdtop("full").map(drop)).await?);
    }
    let [etcdctl_fsync, etcdtop_fsync] = fsync_times.map(|times| times.join("; "));
    let mut cached: [Vec<TimedRun>; 4] = Default::default();
    let mut uncached: [Vec<TimedRun>; 4] = Default::default();
    for (reads, is_cached) in [(&mut uncached, false), (&mut cached, true)] {
        for _ in 0..3 {
            let read = |program: &Path, args: &[&str]| {
                if !is_cached {
                    evict(&etcdtop_file)?;
                }
                run(program, args, &env)
            };
            reads[0].push(read(&offline_tool, &["snapshot", "status", &etcdtop_file, "-w", "json"])?);
            reads[1].push(read(&program, &["snapshot", "status", &etcdtop_file, "-o", "json"])?);
            reads[2].push(read(&program, &["snapshot", "verify", &etcdtop_file, "-o", "json"])?);
            reads[3].push(read(&program, &["snapshot", "get", &etcdtop_file, "--namespace", "shop"])?);
        }
    }
    eprintln!("snapshot: {} bytes", std::fs::metadata(&etcdtop_file)?.len());
    let row = |what: &str, etcdctl_runs: &[TimedRun], runs: &[TimedRun], budget: &str| {
        let ((etcdctl_time, etcdctl_memory), (time, memory)) = (best(etcdctl_runs), best(runs));
        let ratio = time / etcdctl_time;
        println!(
            "| {what} | {etcdctl_time:.2} s, {etcdctl_memory} MiB | {time:.2} s, {memory} MiB: ratio {ratio:.2} | {budget} |"
        );
    };
    row("snapshot save and etcdctl, --verify fast", &saves[0], &saves[1], "ratio 0.6, 32 MiB");
    row("the same, --verify full", &saves[0], &saves[2], "ratio 0.9, 32 MiB");
    let ratios: Vec<_> =
        saves[2].iter().zip(&saves[0]).map(|(ours, peer)| ours.seconds / peer.seconds).collect();
    println!("| the same, ratio of each run | - | {ratios:.2?} | 0.9 |");
    println!(
        "| mean WAL fsync and longest put during a save (without one: {idle}) | {etcdctl_fsync} | {etcdtop_fsync} | not slower |"
    );
    for (reads, state) in [(&cached, "cached"), (&uncached, "not cached")] {
        row(&format!("snapshot status and etcdutl, file {state}"), &reads[0], &reads[1], "ratio 0.2, 32 MiB");
        row(&format!("snapshot verify and etcdutl status, file {state}"), &reads[0], &reads[2], "-");
        let export = format!("snapshot get --namespace and snapshot verify, file {state}");
        row(&export, &reads[2], &reads[3], "ratio 2, 64 MiB");
    }
    Ok(())
}
