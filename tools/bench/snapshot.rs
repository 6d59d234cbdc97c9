//! Compares the snapshot commands with etcdctl and etcdutl, on a file of about 1.4 GB. Prints
//! the best time of three runs, and the peak memory of the process. It also measures the fsync calls of etcd during a save.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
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
    run_with_exit_code(program, args, env, 0)
}

pub(super) fn run_with_exit_code(
    program: &Path,
    args: &[&str],
    env: &[(&str, &str)],
    exit_code: i32,
) -> Result<TimedRun> {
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
    if status.code() != Some(exit_code) {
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

fn print_row(what: &str, peer_runs: &[TimedRun], runs: &[TimedRun], budget: &str) {
    let (peer_time, peer_memory) = best(peer_runs);
    let (time, memory) = best(runs);
    let ratio = time / peer_time;
    println!(
        "| {what} | {peer_time:.2} s, {peer_memory} MiB | {time:.2} s, {memory} MiB: ratio {ratio:.2} | {budget} |"
    );
}

struct SnapshotBench<'a> {
    cluster: &'a Sandbox,
    program: &'a Path,
    env: &'a [(&'a str, &'a str)],
}

impl SnapshotBench<'_> {
    fn endpoint(&self) -> String {
        self.cluster.endpoints()[0].raw().to_owned()
    }

    fn save_with_etcdctl(&self, file: &str) -> Result<TimedRun> {
        remove(file);
        run(
            &self.cluster.binaries().etcdctl,
            &["--endpoints", &self.endpoint(), "snapshot", "save", file],
            &[],
        )
    }

    fn save_with_etcdtop(&self, file: &str) -> Result<TimedRun> {
        remove(file);
        run(self.program, &["--endpoints", &self.endpoint(), "snapshot", "save", file], self.env)
    }

    fn compare_saves(&self, file: &str, place: &str, budget: &str) -> Result<()> {
        let mut peer_runs = Vec::new();
        let mut runs = Vec::new();
        for _ in 0..3 {
            peer_runs.push(self.save_with_etcdctl(file)?);
            runs.push(self.save_with_etcdtop(file)?);
        }
        print_row(&format!("snapshot save and etcdctl, to {place}"), &peer_runs, &runs, budget);
        let ratios: Vec<_> =
            runs.iter().zip(&peer_runs).map(|(own, peer)| own.seconds / peer.seconds).collect();
        println!("| the same, ratio of each run | - | {ratios:.2?} | - |");
        Ok(())
    }

    async fn compare_fsyncs(&self, file: &str) -> Result<()> {
        let endpoint = self.endpoint();
        let idle = fsync_time(&endpoint, || {
            std::thread::sleep(Duration::from_secs(3));
            Ok(())
        });
        let idle = idle.await?;
        let mut peer = Vec::new();
        let mut own = Vec::new();
        for _ in 0..3 {
            // Removing a large file also delays the fsync calls.
            remove(file);
            peer.push(fsync_time(&endpoint, || self.save_with_etcdctl(file).map(drop)).await?);
            remove(file);
            own.push(fsync_time(&endpoint, || self.save_with_etcdtop(file).map(drop)).await?);
        }
        println!(
            "| mean WAL fsync and longest put during a save (without one: {idle}) | {} | {} | not slower |",
            peer.join("; "),
            own.join("; ")
        );
        Ok(())
    }

    fn compare_reads(&self, file: &str, is_cached: bool) -> Result<()> {
        let etcdutl = self.cluster.binaries().etcdutl.as_deref().ok_or_eyre("no etcdutl")?;
        let commands = [
            (etcdutl, ["snapshot", "status", file, "-w", "json"]),
            (self.program, ["snapshot", "status", file, "-o", "json"]),
            (self.program, ["snapshot", "verify", file, "-o", "json"]),
            (self.program, ["snapshot", "get", file, "--namespace", "shop"]),
        ];
        let mut all_runs: [Vec<TimedRun>; 4] = Default::default();
        for _ in 0..3 {
            for ((program, args), runs) in commands.iter().zip(&mut all_runs) {
                if !is_cached {
                    evict(file)?;
                }
                runs.push(run(program, args, self.env)?);
            }
        }
        let [peer, status, verify, get] = &all_runs;
        let state = if is_cached { "file cached" } else { "file not cached" };
        print_row(&format!("snapshot status and etcdutl, {state}"), peer, status, "ratio 1, 32 MiB");
        print_row(&format!("snapshot verify and etcdutl status, {state}"), peer, verify, "-");
        print_row(&format!("snapshot get --namespace and verify, {state}"), verify, get, "ratio 2, 64 MiB");
        Ok(())
    }
}

#[tokio::main]
pub async fn main() -> Result<()> {
    // On a machine with one disk, memory stands for the second one.
    let other_disk = std::env::var("BENCH_OTHER_DISK").unwrap_or_else(|_| "/dev/shm".into());
    let other_directory = tempfile::tempdir_in(&other_disk)?;
    let directory = tempfile::tempdir()?;
    if other_directory.path().metadata()?.dev() == directory.path().metadata()?.dev() {
        bail!("{other_disk} is on the disk of etcd: set BENCH_OTHER_DISK to a directory on another disk");
    }
    let program = std::path::PathBuf::from(crate::run::program()?);
    let quota = Some(etcdtop::model::Bytes(8 << 30));
    let launcher = Some(program.clone());
    let cluster =
        Sandbox::start(&SandboxOptions { members: 1, launcher, quota, ..SandboxOptions::default() }).await?;
    eprintln!("snapshot: etcd {}, {PUTS} puts of {VALUE_SIZE} bytes", cluster.binaries().version);
    fill(&cluster).await?;
    let home = directory.path().display().to_string();
    let env = ["XDG_STATE_HOME", "XDG_DATA_HOME", "XDG_CONFIG_HOME"].map(|name| (name, home.as_str()));
    let bench = SnapshotBench { cluster: &cluster, program: &program, env: &env };

    let other_file = format!("{}/bench.db", other_directory.path().display());
    bench.compare_saves(&other_file, &other_disk, "ratio 0.9, 32 MiB")?;
    drop(other_directory);
    let file = format!("{home}/bench.db");
    bench.compare_saves(&file, "the disk of etcd", "ratio 1.6, 32 MiB")?;
    bench.compare_fsyncs(&file).await?;
    eprintln!("snapshot: {} bytes", std::fs::metadata(&file)?.len());
    bench.compare_reads(&file, false)?;
    bench.compare_reads(&file, true)
}
