//! Counts the writes and leases that a rolling defragmentation costs its clients, with etcdtop and with other tools.
//!
//! The goal for etcdtop: no lost lease, and no more failed writes than with etcdctl.

mod clients;
mod cluster;

use std::collections::BTreeMap;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::{bail, ensure, eyre};
use itertools::Itertools;
use jiff::Timestamp;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::sleep;

use self::clients::{LeaseHolder, write};
use self::cluster::SlowCluster;
use super::defrag::defrag_command;
use super::defrag_log::read_stalls;

const WRITERS: usize = 12;
/// In seconds. Patroni uses 30, and the API server of Kubernetes 15.
const LEASE_TTLS: [u64; 4] = [5, 10, 15, 30];
const LEASES_PER_TTL: u8 = 6;
/// The clients also run for this time before and after the tool.
const MARGIN: Duration = Duration::from_secs(2);
/// A run is repeated if a stall differs from the planned one by more than this share.
const MAX_STALL_ERROR: f64 = 0.1;
const MAX_ATTEMPTS: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Setup {
    Plain,
    SlowWal,
    Tls,
    Authentication,
}

/// The stalls are in seconds. With 0, a member has its real speed.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    leader_stall: u64,
    follower_stall: u64,
    setup: Setup,
    runs: usize,
}

const SLOW_LEADER: Case =
    Case { name: "leader", leader_stall: 30, follower_stall: 0, setup: Setup::Plain, runs: 1 };
const CASES: [Case; 7] = [
    Case { name: "small", leader_stall: 0, follower_stall: 0, setup: Setup::Plain, runs: 5 },
    Case { name: "2s", leader_stall: 2, follower_stall: 2, setup: Setup::Plain, runs: 5 },
    Case { name: "30s", follower_stall: 30, ..SLOW_LEADER },
    Case { runs: 3, ..SLOW_LEADER },
    Case { name: "wal", setup: Setup::SlowWal, ..SLOW_LEADER },
    Case { name: "tls", setup: Setup::Tls, ..SLOW_LEADER },
    Case { name: "auth", setup: Setup::Authentication, ..SLOW_LEADER },
];

#[derive(Clone, Copy, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "kebab-case")]
enum DefragTool {
    Etcdctl,
    /// With `--move-leader`. Without that flag, it does the same as etcdctl.
    EtcdDefrag,
    Etcdtop,
}

impl DefragTool {
    async fn run(self, cluster: &SlowCluster) -> Result<()> {
        let mut command = match self {
            Self::Etcdctl => Command::new(&cluster.sandbox.binaries().etcdctl),
            Self::EtcdDefrag => Command::new("etcd-defrag"),
            Self::Etcdtop => defrag_command(&cluster.sandbox)?,
        };
        match self {
            Self::Etcdctl => command.args(["defrag", "--cluster", "--command-timeout=600s"]),
            Self::EtcdDefrag => command.args(["--cluster", "--move-leader", "--command-timeout=600s"]),
            Self::Etcdtop => command.arg("--yes"),
        };
        let output = command.args(cluster.connection_flags()).output().await?;
        let text = String::from_utf8_lossy(&output.stderr) + String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success(), "{self}: {text}");
        if std::env::var_os("BENCH_VERBOSE").is_some() {
            eprintln!("{text}");
        }
        Ok(())
    }
}

/// The sum of several runs.
#[derive(Clone, Default)]
struct Damage {
    runs: u32,
    /// Of the slow members, or of all if none is slow.
    stalls: Vec<Duration>,
    has_wrong_stall: bool,
    failed_through_stalled: u32,
    failed_through_others: u32,
    longest_write: Duration,
    /// The number for each time to live.
    lost_leases: BTreeMap<u64, u32>,
    runs_with_move: u32,
}

impl Damage {
    const fn failed_writes(&self) -> u32 {
        self.failed_through_stalled + self.failed_through_others
    }

    /// With the result of etcdctl, marks the cells that miss the goal.
    fn print(&self, case: Case, tool: &str, etcdctl: Option<&Self>) {
        let has_more_failures = etcdctl.is_some_and(|etcdctl| self.failed_writes() > etcdctl.failed_writes());
        let has_lost_leases = etcdctl.is_some() && self.lost_leases.values().any(|lost| *lost > 0);
        let (shortest, longest) = self.stalls.iter().copied().minmax().into_option().unwrap_or_default();
        println!(
            "| {} | {tool} | {:.2} to {:.2} s | {}, {}{} | {:.2} s | {}{} | {} of {} |",
            case.name,
            shortest.as_secs_f64(),
            longest.as_secs_f64(),
            self.failed_through_stalled,
            self.failed_through_others,
            if has_more_failures { " **missed**" } else { "" },
            self.longest_write.as_secs_f64(),
            self.lost_leases.values().join(", "),
            if has_lost_leases { " **missed**" } else { "" },
            self.runs_with_move,
            self.runs
        );
    }
}

/// Adds one run to `damage`.
async fn measure_run(cluster: &SlowCluster, tool: DefragTool, damage: &mut Damage) -> Result<()> {
    cluster.restore_leader().await?;
    cluster.stalled_member.send_replace(None);
    let term = cluster.term().await?;
    let members = cluster.clients.len();
    let stop = watch::Sender::new(false);
    let mut writers = Vec::new();
    for (i, client) in cluster.clients.iter().cycle().take(WRITERS).enumerate() {
        writers.push((i % members, tokio::spawn(write(client.clone(), format!("/w/{i}"), stop.subscribe()))));
        sleep(Duration::from_millis(8)).await;
    }
    let mut holders = Vec::new();
    for (ttl, number) in LEASE_TTLS.into_iter().cartesian_product(0..LEASES_PER_TTL) {
        let holder = LeaseHolder {
            clients: cluster.clients.clone(),
            member: usize::from(number) % members,
            stalled_member: cluster.stalled_member.subscribe(),
            ttl: Duration::from_secs(ttl),
            phase: f64::from(number) / f64::from(LEASES_PER_TTL),
        };
        holders.push((ttl, tokio::spawn(holder.hold(stop.subscribe()))));
    }
    sleep(MARGIN).await;
    cluster.prepare_stalls().await?;
    let started_at = Timestamp::now();
    tool.run(cluster).await?;
    sleep(MARGIN).await;
    stop.send_replace(true);

    let stalls = read_stalls(&cluster.sandbox, started_at)?;
    for (member, stall) in stalls.iter().enumerate() {
        if let Some(planned) = cluster.planned_stall(member) {
            damage.stalls.push(stall.duration());
            if stall.duration().abs_diff(planned) > planned.mul_f64(MAX_STALL_ERROR) {
                eprintln!(
                    "{tool}: a stall of {planned:?} took {:.2?}: this run is ignored",
                    stall.duration()
                );
                damage.has_wrong_stall = true;
            }
        } else if cluster.planned_stall(cluster.first_leader).is_none() {
            damage.stalls.push(stall.duration());
        }
    }
    for (member, writer) in writers {
        for put in writer.await? {
            damage.longest_write = damage.longest_write.max(put.duration);
            if stalls[member].is_during(put.sent_at, put.duration) {
                damage.failed_through_stalled += u32::from(put.has_failed);
            } else {
                damage.failed_through_others += u32::from(put.has_failed);
            }
        }
    }
    for (ttl, holder) in holders {
        *damage.lost_leases.entry(ttl).or_default() += u32::from(holder.await??);
    }
    damage.runs += 1;
    damage.runs_with_move += u32::from(cluster.term().await? > term);
    Ok(())
}

/// Starts a new cluster, and adds one run on it to each of `rows`.
async fn measure_cluster(case: Case, tool: DefragTool, rows: &[Damage]) -> Result<Vec<Damage>> {
    for _ in 0..MAX_ATTEMPTS {
        let cluster = Box::pin(SlowCluster::start(case)).await?;
        let mut rows = rows.to_vec();
        for damage in &mut rows {
            Box::pin(measure_run(&cluster, tool, damage)).await?;
        }
        if !rows.iter().any(|damage| damage.has_wrong_stall) {
            return Ok(rows);
        }
    }
    bail!("{}: wrong stalls in {MAX_ATTEMPTS} attempts: this machine is too busy", case.name)
}

/// With authentication etcdtop cannot move late, so a second row shows what it has learned from the first run.
async fn measure_case(case: Case, tool: DefragTool) -> Result<Vec<Damage>> {
    let mut rows = vec![Damage::default()];
    if tool == DefragTool::Etcdtop && case.setup == Setup::Authentication {
        rows.push(Damage::default());
    }
    for _ in 0..case.runs {
        rows = measure_cluster(case, tool, &rows).await?;
    }
    Ok(rows)
}

fn find_case(name: &str) -> Result<Case> {
    let case = CASES.into_iter().find(|case| case.name == name);
    case.ok_or_else(|| eyre!("{name} is not a case: use {}", CASES.map(|case| case.name).join(", ")))
}

/// Prints a Markdown table of the named cases, or of all. With `BENCH_VERBOSE=1`, also prints the output of the tools.
#[tokio::main]
pub async fn compare(names: &[&str]) -> Result<()> {
    let cases =
        if names.is_empty() { CASES.to_vec() } else { names.iter().copied().map(find_case).try_collect()? };
    let has_etcd_defrag = Command::new("etcd-defrag").arg("--version").output().await.is_ok();
    println!(
        "| case | tool | stalls | failed writes: through the stalled member, through the others | longest write \
         | lost leases of {} s ({LEASES_PER_TTL} each per run) | runs in which the leader moved |",
        LEASE_TTLS.iter().join(", ")
    );
    println!("|---|---|---|---|---|---|---|");
    for case in cases {
        let etcdctl = measure_case(case, DefragTool::Etcdctl).await?.remove(0);
        etcdctl.print(case, "etcdctl", None);
        if has_etcd_defrag {
            measure_case(case, DefragTool::EtcdDefrag).await?[0].print(
                case,
                "etcd-defrag --move-leader",
                None,
            );
        }
        let rows = measure_case(case, DefragTool::Etcdtop).await?;
        for (damage, tool) in rows.iter().zip(["etcdtop", "etcdtop, second run"]) {
            damage.print(case, tool, Some(&etcdctl));
        }
    }
    println!();
    Ok(())
}
