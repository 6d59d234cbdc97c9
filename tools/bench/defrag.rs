//! Compares a rolling defragmentation with `etcdctl defrag --cluster`, on a real cluster with writers: `make
//! bench-defrag`. Prints a Markdown table with the duration, and the longest time that a writer of each member waited
//! for a put. With `--overhead` it only prints the time for the conditions between steps, which is the last row of
//! `make bench`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use color_eyre::eyre::{OptionExt, bail};
use color_eyre::{Report, Result};
use etcd_client::{Client, CompactionOptions};
use etcdtop::etcd::Dialer;
use etcdtop::model::{Bytes, ClusterEvidence, ClusterView, ConnectionFlags};
use etcdtop::ops::engine::live_cluster::LiveCluster;
use etcdtop::ops::journal::{Journal, OperationOutcome};
use etcdtop::ops::plan::planner::{self, PlanInput};
use etcdtop::ops::plan::{DefragOptions, PlanRequest};
use etcdtop::ops::{AccessMode, Engine, EngineTimeouts, OperationEvent, Progress, confirm};
use etcdtop::poll::{ClusterPoller, HUNG_TIMEOUT, PollOptions};
use etcdtop::sandbox::{Sandbox, SandboxOptions};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The size of a value in bytes.
const VALUE: usize = 64 << 10;

#[derive(Clone, Copy)]
pub struct Fill {
    /// The number of writes (`--puts`). The default gives files of about one gigabyte.
    puts: usize,
    /// How often each key is written (`--rounds`). Only the newest value is kept.
    rounds: usize,
}

impl Fill {
    pub const ONE_GIB_IN_USE: Self = Self { puts: (1 << 30) / VALUE, rounds: 1 };

    fn from_args() -> Result<Self> {
        let args: Vec<_> = std::env::args().collect();
        let value = |flag: &str, default: usize| match args.iter().position(|a| a == flag) {
            Some(at) => Ok::<_, Report>(args.get(at + 1).ok_or_eyre("a number is missing")?.parse()?),
            None => Ok(default),
        };
        Ok(Self { puts: value("--puts", 16_384)?, rounds: value("--rounds", 5)? })
    }
}

/// Writes data and compacts all old revisions. With the default of five rounds, a fifth of each file stays in use.
pub async fn fragment(cluster: &Sandbox, fill: Fill) -> Result<()> {
    let endpoint = cluster.endpoints()[0].raw().to_owned();
    let mut tasks = JoinSet::new();
    for worker in 0..16_usize {
        let mut client = Client::connect([endpoint.clone()], None).await?;
        tasks.spawn(async move {
            let mut value = vec![0_u8; VALUE];
            for i in (worker..fill.puts).step_by(16) {
                value[..8].copy_from_slice(&(i as u64).to_le_bytes());
                client.put(format!("/f/{}", i % (fill.puts / fill.rounds)), value.clone(), None).await?;
            }
            Ok::<_, etcd_client::Error>(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    let mut client = Client::connect([endpoint], None).await?;
    let revision = client.get("x", None).await?.header().map_or(0, etcd_client::ResponseHeader::revision);
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await?;
    for key in ["/a", "/b"] {
        client.put(key, "x", None).await?;
    }
    Ok(())
}

/// Returns `etcdtop defrag` without the user's configuration, and with a journal that is as new as the cluster.
pub fn defrag_command(cluster: &Sandbox) -> Result<tokio::process::Command> {
    let mut command = tokio::process::Command::new(crate::run::program()?);
    command.arg("defrag");
    for name in ["XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME"] {
        command.env(name, cluster.directory());
    }
    Ok(command)
}

/// One writer for each member. Each one measures the longest time that it waited for a successful put.
struct Writers {
    stop: Arc<AtomicBool>,
    tasks: Vec<tokio::task::JoinHandle<Duration>>,
}

impl Writers {
    async fn start(cluster: &Sandbox) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for (i, endpoint) in cluster.endpoints().iter().enumerate() {
            let mut client = Client::connect([endpoint.raw()], None).await?;
            let stop = Arc::clone(&stop);
            tasks.push(tokio::spawn(async move {
                let mut longest_wait = Duration::ZERO;
                let mut since = Instant::now();
                while !stop.load(Ordering::Relaxed) {
                    // A failed put is repeated, and the waiting time continues until one succeeds.
                    if client.put(format!("/w/{i}"), "x", None).await.is_ok() {
                        longest_wait = longest_wait.max(since.elapsed());
                        tokio::time::sleep(Duration::from_millis(5)).await;
                        since = Instant::now();
                    }
                }
                longest_wait
            }));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(Self { stop, tasks })
    }

    async fn stop(self) -> Result<Vec<Duration>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut longest_wait = Vec::new();
        for task in self.tasks {
            longest_wait.push(task.await?);
        }
        Ok(longest_wait)
    }
}

fn sizes(view: &ClusterView) -> String {
    let size = |m: &etcdtop::model::MemberView| m.status.as_ref().and_then(|s| s.db_size).unwrap_or_default();
    view.members.iter().map(|m| size(m).to_string()).collect::<Vec<_>>().join(", ")
}

fn leader(view: &ClusterView) -> usize {
    view.members.iter().position(|m| m.id == view.leader).unwrap_or_default()
}

struct Measurement {
    what: String,
    total: Duration,
    calls: Vec<Duration>,
    stalls: Vec<Duration>,
    sizes: (String, String),
    /// The index of the leader before the defragmentation.
    leader: usize,
}

async fn wait_healthy(poll: &ClusterPoller) -> Result<Arc<ClusterEvidence>> {
    let mut views = poll.views();
    let is_healthy = |v: &Arc<ClusterEvidence>| {
        v.member_count() == 3
            && v.leader.is_some()
            && v.members.iter().all(|m| m.lag == Some(0) && m.state.is_healthy())
    };
    Ok(Arc::clone(&*tokio::time::timeout(Duration::from_secs(60), views.wait_for(is_healthy)).await??))
}

/// The longest wait of each writer without a defragmentation.
async fn baseline(cluster: &Sandbox) -> Result<Vec<Duration>> {
    let writers = Writers::start(cluster).await?;
    tokio::time::sleep(Duration::from_secs(5)).await;
    writers.stop().await
}

async fn run_etcdctl(cluster: &Sandbox, poll: &ClusterPoller) -> Result<Measurement> {
    let view = wait_healthy(poll).await?;
    let (before, leader) = (sizes(&view), leader(&view));
    let writers = Writers::start(cluster).await?;
    let started = Instant::now();
    let endpoint = cluster.endpoints()[0].raw().to_owned();
    let output = tokio::process::Command::new(&cluster.binaries().etcdctl)
        .args(["--endpoints", &endpoint, "defrag", "--cluster", "--command-timeout=120s"])
        .output()
        .await?;
    let total = started.elapsed();
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr));
    }
    let stalls = writers.stop().await?;
    let after = sizes(&*wait_healthy(poll).await?);
    Ok(Measurement {
        what: "etcdctl defrag --cluster".into(),
        total,
        calls: Vec::new(),
        stalls,
        sizes: (before, after),
        leader,
    })
}

async fn run_etcdtop(cluster: &Sandbox, poll: &ClusterPoller, move_leader: bool) -> Result<Measurement> {
    let view = wait_healthy(poll).await?;
    let input = PlanInput { last_snapshot: Some(view.at), ..PlanInput::new(&view, "bench", "k") };
    let request =
        PlanRequest::Defragment(DefragOptions { move_leader: Some(move_leader), ..DefragOptions::default() });
    let plan = planner::plan(&request, &input)?;
    let id = plan.cluster;
    let confirmed = confirm(plan, &AccessMode::ReadWrite, "bench")?;
    let directory = tempfile::tempdir()?;
    let dialer = Dialer::new(cluster.access().clone(), &cluster.endpoints())?;
    let live_cluster = LiveCluster::new(dialer, poll.handle(), confirmed.plan(), None);
    let journal = Journal::open(directory.path(), id)?;
    let (_stop, stop) = watch::channel(None);
    let (event_sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let on_event = move |event| {
        let _ = event_sender.send(event);
    };
    let engine = Engine::new(
        confirmed,
        live_cluster,
        journal,
        on_event,
        EngineTimeouts::default(),
        stop,
        watch::Sender::new(Progress::default()),
    );
    let writers = Writers::start(cluster).await?;
    let started = Instant::now();
    let outcome = Box::pin(engine.run("bench")).await;
    let total = started.elapsed();
    let stalls = writers.stop().await?;
    if outcome != OperationOutcome::Done {
        bail!("{outcome:?}");
    }
    let mut calls = Vec::new();
    while let Some(event) = events.recv().await {
        if let OperationEvent::StepEnded { stats, .. } = event {
            calls.push(Duration::from_millis(stats.took_ms.unwrap_or_default()));
        }
    }
    let what = format!("etcdtop, {}", if move_leader { "leader moved first" } else { "leader in place" });
    let after = sizes(&*wait_healthy(poll).await?);
    Ok(Measurement { what, total, calls, stalls, sizes: (sizes(&view), after), leader: leader(&view) })
}

fn ms(d: Duration) -> String {
    format!("{:.0} ms", d.as_secs_f64() * 1e3)
}

#[tokio::main]
pub async fn main() -> Result<()> {
    let spec = SandboxOptions {
        launcher: Some(std::path::PathBuf::from(crate::run::program()?)),
        ..SandboxOptions::default()
    };
    let cluster = Sandbox::start(&spec).await?;
    let options = PollOptions {
        dialer: Dialer::new(cluster.access().clone(), &cluster.endpoints())?,
        endpoints: cluster.endpoints(),
        interval: Duration::from_secs(1),
        metrics_interval: Some(Duration::from_secs(5)),
        hung_timeout: HUNG_TIMEOUT,
        known_members: Vec::new(),
        configured_members: Vec::new(),
        local: etcdtop::poll::LocalOptions::default(),
        connection: ConnectionFlags::default(),
    };
    let poll = ClusterPoller::start(options);
    if std::env::args().any(|a| a == "--overhead") {
        let small = Fill { puts: 1_024, rounds: 5 };
        fragment(&cluster, small).await?;
        let etcdctl_run = run_etcdctl(&cluster, &poll).await?;
        fragment(&cluster, small).await?;
        let etcdtop_run = run_etcdtop(&cluster, &poll, false).await?;
        let overhead = etcdtop_run.total.saturating_sub(etcdtop_run.calls.iter().sum());
        println!(
            "| a rolling defragmentation of 3 members, beyond its calls | {:.1} s with them | {:.1} s | 1 s |",
            etcdctl_run.total.as_secs_f64(),
            overhead.as_secs_f64()
        );
        return Ok(());
    }
    let mut rows = Vec::new();
    let fill = Fill::from_args()?;
    eprintln!(
        "defrag: etcd {}, about {} in {} puts",
        cluster.binaries().version,
        Bytes((VALUE * fill.puts) as u64),
        fill.puts
    );
    let idle = baseline(&cluster).await?;
    let idle: Vec<_> = idle.iter().map(|d| ms(*d)).collect();
    println!("Longest wait of each writer in 5 s without any defragmentation: {}\n", idle.join(", "));
    // Each variant runs four times, each time in another order. The first round is not counted, because the files are still
    // growing.
    for round in 0..4_usize {
        for position in 0..3_usize {
            fragment(&cluster, fill).await?;
            let variant = (round + position) % 3;
            eprintln!("defrag: round {round}, variant {variant}");
            let measured = match variant {
                0 => run_etcdctl(&cluster, &poll).await?,
                1 => run_etcdtop(&cluster, &poll, false).await?,
                _ => run_etcdtop(&cluster, &poll, true).await?,
            };
            if round > 0 {
                rows.push((variant, measured));
            }
        }
    }
    rows.sort_by_key(|(variant, _)| *variant);
    println!(
        "| what | seconds | in the calls | longest wait of the writers: of the leader's, of the others' | files before | after |"
    );
    println!("|---|---|---|---|---|---|");
    for (_, m) in rows {
        let calls: Duration = m.calls.iter().sum();
        let calls = if m.calls.is_empty() { "-".into() } else { format!("{:.1}", calls.as_secs_f64()) };
        let waits = |is_leader: bool| {
            let chosen = m.stalls.iter().enumerate().filter(|(i, _)| (*i == m.leader) == is_leader);
            chosen.map(|(_, d)| ms(*d)).collect::<Vec<_>>().join(", ")
        };
        println!(
            "| {} | {:.1} | {calls} | {}; {} | {} | {} |",
            m.what,
            m.total.as_secs_f64(),
            waits(true),
            waits(false),
            m.sizes.0,
            m.sizes.1
        );
    }
    Ok(())
}
