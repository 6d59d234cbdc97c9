//! Counts the writes and leases that a rolling defragmentation costs its clients, with etcdctl and with etcdtop.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use color_eyre::Result;
use color_eyre::eyre::ensure;
use etcd_client::{Client, SnapshotStreaming};
use etcdtop::sandbox::{Sandbox, SandboxOptions};
use itertools::Itertools;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const WRITERS: usize = 12;
/// In seconds. Patroni uses 30, and the API server of Kubernetes 15.
const LEASE_TTLS: [u64; 4] = [5, 10, 15, 30];
/// The holders renew at different times.
const LEASES_PER_TTL: u32 = 6;
/// The arguments of `defrag`. The first variant is that of etcdctl.
const VARIANTS: [&str; 4] = ["--cluster", "", "--move-leader=false", "--move-leader=true"];

#[derive(Default)]
struct Damage {
    failed_writes: u32,
    longest_wait: Duration,
    /// The number for each time to live.
    lost_leases: BTreeMap<u64, u32>,
}

/// Writes through one member. Returns the number of failed puts, and the longest put.
async fn write(mut client: Client, key: String, stop: Arc<AtomicBool>) -> (u32, Duration) {
    let (mut failed, mut longest) = (0, Duration::ZERO);
    while !stop.load(Ordering::Relaxed) {
        let sent_at = Instant::now();
        failed += u32::from(client.put(key.as_str(), "x", None).await.is_err());
        longest = longest.max(sent_at.elapsed());
        sleep(Duration::from_millis(100)).await;
    }
    (failed, longest)
}

/// Renews a lease after a third of its time, as etcd's client does. Tries the next member if one does not respond, as
/// Patroni does. Returns whether the lease was lost.
async fn hold_lease(mut clients: Vec<Client>, ttl: u64, number: u32, stop: Arc<AtomicBool>) -> Result<bool> {
    let id = clients[0].lease_grant(ttl.try_into()?, None).await?.id();
    let interval = Duration::from_secs(ttl) / 3;
    let mut due = Instant::now() + interval * number / LEASES_PER_TTL;
    let mut member = number as usize;
    while !stop.load(Ordering::Relaxed) {
        if Instant::now() >= due {
            member %= clients.len();
            match timeout(Duration::from_secs(1), clients[member].lease_keep_alive(id)).await {
                Ok(Ok(_)) => due = Instant::now() + interval,
                _ => member += 1,
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(clients[0].lease_keep_alive(id).await.is_err())
}

/// Makes the next defragmentation of a member take `stall`: etcd replaces its file only when no snapshot is open.
async fn stall_member(snapshot: SnapshotStreaming, directory: PathBuf, stall: Duration) -> Result<()> {
    while !std::fs::read_dir(&directory)?
        .flatten()
        .any(|f| f.file_name().to_string_lossy().contains("db.tmp"))
    {
        sleep(Duration::from_millis(10)).await;
    }
    sleep(stall).await;
    drop(snapshot);
    Ok(())
}

async fn defragment(cluster: &Sandbox, variant: &str, stall: Duration) -> Result<()> {
    let mut command;
    if variant == VARIANTS[0] {
        command = Command::new(&cluster.binaries().etcdctl);
        command.args(["defrag", "--command-timeout=600s"]);
    } else {
        command = Command::new(crate::run::program()?);
        command.args(["defrag", "--yes"]).env("XDG_STATE_HOME", cluster.directory());
        if !stall.is_zero() {
            // With /metrics, etcdtop would see the open snapshots, and wait for their end.
            command.arg("--metrics-interval=0");
        }
    }
    command.args(variant.split_whitespace()).args(["--endpoints", cluster.endpoints()[0].raw()]);
    let output = command.output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

async fn measure(cluster: &Sandbox, variant: &str, stall: Duration, damage: &mut Damage) -> Result<()> {
    let mut clients = Vec::new();
    let mut stalls = JoinSet::new();
    for member in cluster.members() {
        clients.push(Client::connect([member.client.raw()], None).await?);
        if !stall.is_zero() {
            let mut snapshot = Client::connect([member.client.raw()], None).await?.snapshot().await?;
            snapshot.message().await?;
            stalls.spawn(stall_member(
                snapshot,
                cluster.directory().join(&member.name).join("member/snap"),
                stall,
            ));
        }
    }
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::new();
    for (i, client) in clients.iter().cycle().take(WRITERS).enumerate() {
        writers.spawn(write(client.clone(), format!("/w/{i}"), Arc::clone(&stop)));
        sleep(Duration::from_millis(8)).await;
    }
    let mut holders = Vec::new();
    for (ttl, number) in LEASE_TTLS.into_iter().cartesian_product(0..LEASES_PER_TTL) {
        holders.push((ttl, tokio::spawn(hold_lease(clients.clone(), ttl, number, Arc::clone(&stop)))));
    }
    sleep(Duration::from_secs(1)).await;
    defragment(cluster, variant, stall).await?;
    sleep(Duration::from_secs(1)).await;
    stop.store(true, Ordering::Relaxed);
    for (failed, longest) in writers.join_all().await {
        damage.failed_writes += failed;
        damage.longest_wait = damage.longest_wait.max(longest);
    }
    for (ttl, holder) in holders {
        *damage.lost_leases.entry(ttl).or_default() += u32::from(holder.await??);
    }
    stalls.join_all().await.into_iter().collect()
}

/// Prints a Markdown table. `stalls` are the seconds that each member's defragmentation is held; 0 is a small db as it is.
#[tokio::main]
pub async fn compare(stalls: &[&str]) -> Result<()> {
    let options =
        SandboxOptions { launcher: Some(crate::run::program()?.into()), ..SandboxOptions::default() };
    let cluster = Sandbox::start(&options).await?;
    // A snapshot stays open only if it is larger than the buffers of its stream.
    let mut client = Client::connect([cluster.endpoints()[0].raw()], None).await?;
    for i in 0..12 {
        client.put(format!("/f/{i}"), vec![0; 1 << 20], None).await?;
    }
    let ttls = LEASE_TTLS.iter().join(", ");
    println!("| stall | runs | command | failed writes | longest write | lost leases of {ttls} s |");
    println!("|---|---|---|---|---|---|");
    for stall in stalls {
        let seconds: u64 = stall.parse()?;
        let runs = if seconds == 0 { 5 } else { 1 };
        for variant in VARIANTS {
            let mut damage = Damage::default();
            for _ in 0..runs {
                Box::pin(measure(&cluster, variant, Duration::from_secs(seconds), &mut damage)).await?;
            }
            let program = if variant == VARIANTS[0] { "etcdctl" } else { "etcdtop" };
            println!(
                "| {seconds} s | {runs} | `{}` | {} | {:.2} s | {} |",
                format!("{program} defrag {variant}").trim_end(),
                damage.failed_writes,
                damage.longest_wait.as_secs_f64(),
                damage.lost_leases.values().join(", ")
            );
        }
    }
    Ok(())
}
