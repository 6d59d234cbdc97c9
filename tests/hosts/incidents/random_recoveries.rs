//! Random sequences of failures, partitions, recoveries and returning members. At the end a user follows etcdtop on each host.
//!
//! - A recovery or restore that runs must have named each other member, and no host that it reaches may have a quorum.
//! - A host that can see two clusters must say so.
//! - A new cluster that etcdtop advises must have the highest revision of all hosts. A choice between two histories must name it.
//! - The advice must lead to one cluster of three members, and may lose only writes after the revision that a plan has kept.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use fastrand::Rng;
use itertools::Itertools;

use super::{Diagnosis, WIPE, join_with, save_snapshot};
use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};
use crate::host::Host;
use crate::wait_for_within;

const START: &str = "start etcd (systemctl start etcd)";
const STEPS: usize = 6;
const MAX_REPAIRS: usize = 12;
/// A sequence mostly waits for timeouts.
const SEQUENCES_PER_CORE: usize = 4;

#[derive(Clone, Copy, Debug)]
enum Step {
    Stop(usize),
    /// The hosts of all other members lose their power.
    StopOthers(usize),
    StartAll,
    DamageWal(usize),
    /// The firewall of the host drops all packets, or only those of peers.
    CutOff(usize),
    ClosePeerPort(usize),
    Snapshot(usize),
    /// The user runs `recover quorum` and confirms its warnings, whatever the state is.
    Recover(usize),
}

struct RecoverySite {
    seed: u64,
    cluster: EtcdHosts,
    /// The keys that a cluster has acknowledged, with their revisions.
    keys: BTreeMap<String, i64>,
    /// The lowest revision that the plan of a recovery or of a restore has announced to keep.
    kept_revision: i64,
    is_cut_off: [bool; 3],
}

/// Returns the cluster id if the member of this host has a quorum.
fn working_cluster(host: &Host) -> Option<String> {
    let read = etcdctl(host, "get key -w fields --dial-timeout 2s --command-timeout 2s");
    let output = host.try_run(&format!("systemctl is-active etcd && {read}")).into_result().ok()?;
    output.lines().find(|line| line.contains("ClusterID")).map(str::to_owned)
}

/// Returns the revision of the db of this host, as etcdutl reads it.
fn stored_revision(host: &Host) -> Option<i64> {
    let status = host.try_run("cp /var/lib/etcd/member/snap/db copy; etcdutl snapshot status copy -w json");
    Some(number_after("\"revision\":", &status.into_result().ok()?))
}

fn number_after(label: &str, text: &str) -> i64 {
    let (_, rest) = text.split_once(label).unwrap_or_else(|| panic!("no {label:?} in {text}"));
    let digits = rest.chars().filter(|c| *c != ',').take_while(char::is_ascii_digit);
    digits.collect::<String>().parse().unwrap()
}

/// Returns the revision of the new cluster that a next step makes.
fn kept_revision(next: &str) -> Option<i64> {
    let label = "writes after revision ";
    next.contains(label).then(|| number_after(label, next))
}

impl RecoverySite {
    fn start(seed: u64) -> Self {
        let cluster = EtcdHosts::start_with("ETCD_HEARTBEAT_INTERVAL=100\nETCD_ELECTION_TIMEOUT=1000", 3);
        let mut site =
            Self { seed, cluster, keys: BTreeMap::new(), kept_revision: i64::MAX, is_cut_off: [false; 3] };
        site.write();
        site
    }

    fn write(&mut self) {
        for host in &self.cluster.hosts {
            let key = format!("key{}-{}", self.keys.len(), host.name);
            let put =
                etcdctl(host, &format!("put {key} value -w json --dial-timeout 1s --command-timeout 1s"));
            if let Ok(reply) = host.try_run(&format!("systemctl is-active etcd && {put}")).into_result() {
                self.keys.insert(key, number_after("\"revision\":", &reply));
            }
        }
    }

    fn apply(&mut self, step: Step) {
        let hosts = &self.cluster.hosts;
        match step {
            Step::Stop(i) => _ = hosts[i].run("systemctl stop etcd"),
            Step::StopOthers(i) => {
                (0..3).filter(|j| *j != i).for_each(|j| _ = hosts[j].run("systemctl stop etcd"));
            }
            Step::StartAll => hosts.iter().for_each(|host| _ = host.run("systemctl start etcd")),
            // The WAL of a restored member has no put, but each WAL has the peer URLs.
            Step::DamageWal(i) => {
                _ = hosts[i].try_run(&format!("systemctl stop etcd; {}", super::damage_wal("peerURLs")));
            }
            Step::CutOff(i) => {
                hosts[i].run("ip link set eth0 down");
                self.is_cut_off[i] = true;
            }
            Step::ClosePeerPort(i) => {
                _ = hosts[i].try_run(
                    "ip rule add pref 10 dport 2380 prohibit; ip rule add pref 11 sport 2380 prohibit",
                );
            }
            Step::Snapshot(i) if working_cluster(&hosts[i]).is_some() => _ = save_snapshot(&hosts[i]),
            Step::Snapshot(_) => {}
            Step::Recover(i) => self.recover(i),
        }
        self.write();
    }

    fn recover(&mut self, i: usize) {
        let hosts = &self.cluster.hosts;
        let is_visible = |j: &usize| *j != i && !self.is_cut_off[i] && !self.is_cut_off[*j];
        hosts[i].run("systemctl stop etcd");
        let working =
            (0..3).filter(is_visible).filter(|j| working_cluster(&hosts[*j]).is_some()).collect_vec();
        let is_first = hosts[i].try_run("ls /var/lib/etcd/restore-*").code != Some(0);
        let output = hosts[i].try_run(&format!("etcdtop recover quorum --confirm {}", hosts[i].name));
        println!(
            "seed {}: exit {:?}: {}",
            self.seed,
            output.code,
            output.err.lines().last().unwrap_or_default()
        );
        if output.code != Some(3) {
            let output = output.expect_code(0);
            assert!(working.is_empty(), "a second cluster beside {working:?}: {output}");
            let warning =
                output.err.lines().find(|line| line.contains("not in the new cluster")).unwrap_or_default();
            let is_named = |j: usize| j == i || warning.contains(&hosts[j].name);
            assert!(!is_first || (0..3).all(is_named), "a member that may return is not named: {output}");
            self.kept_revision = self.kept_revision.min(number_after("Kept: revision ", &output.err));
        }
        hosts[i].run("systemctl start etcd");
    }

    fn heal(&self) {
        for host in &self.cluster.hosts {
            host.run(
                "ip link set eth0 up; ip route replace default dev eth0; ip neighbour flush all
                 for pref in 10 11; do ip rule delete pref $pref 2>/dev/null || true; done",
            );
        }
    }

    /// Starts the members again. Before that, one host or two hosts may lose their disks.
    fn finish(&mut self, rng: &mut Rng) {
        let (lost_disks, i) = (rng.choice([0, 0, 1, 2]).unwrap(), rng.usize(..3));
        println!("seed {}: {lost_disks} lost disks, host {i}", self.seed);
        if lost_disks == 0 {
            return self.apply(Step::StartAll);
        }
        let hosts = &self.cluster.hosts;
        let others = [&hosts[(i + 1) % 3], &hosts[(i + 2) % 3]];
        hosts[i].run("systemctl stop etcd");
        for host in if lost_disks == 1 { vec![&hosts[i]] } else { others.to_vec() } {
            host.run(&format!("systemctl stop etcd; {WIPE}"));
        }
        for host in others {
            host.run("systemctl start etcd");
        }
        if lost_disks == 2 {
            others.map(std::slice::from_ref).into_iter().for_each(wait_until_healthy);
        }
    }

    fn is_repaired(&self) -> bool {
        self.cluster.hosts.iter().map(working_cluster).all_equal_value().is_ok_and(|id| id.is_some())
    }

    /// Follows the first advice that asks for a change, on any host.
    fn repair_once(&mut self) -> Result<(), String> {
        let hosts = &self.cluster.hosts;
        let mut found = Vec::new();
        for (i, host) in hosts.iter().enumerate() {
            let report = host.try_run("etcdtop diagnose --for 0s -o json").json();
            let names = ["separate_cluster", "local_member_down", "quorum_recovery"];
            let findings = report["findings"].as_array().unwrap().iter();
            let relevant = findings.positions(|f| names.iter().any(|name| f["name"] == *name));
            found.extend(relevant.map(|at| (i, Diagnosis::at(report.clone(), at))));
        }
        let texts =
            found.iter().map(|(i, f)| format!("{}: {}: {}", hosts[*i].name, f.line, f.next)).collect_vec();
        let clusters = hosts.iter().filter_map(working_cluster).unique().count();
        if clusters > 1 && !found.iter().any(|(_, f)| f.line.starts_with("two clusters")) {
            return Err(format!("{clusters} clusters, and no host says so: {texts:#?}"));
        }
        for text in &texts {
            println!("seed {}: found on {text}", self.seed);
        }
        // A user starts what can be started before any step that loses writes, and then keeps the newest data.
        found.sort_by_key(|(_, f)| (!f.next.ends_with(START), kept_revision(&f.next).map(Reverse)));
        for (i, finding) in found {
            if self.follow(i, &finding)? {
                println!(
                    "seed {}: host {i}: {}: {}: {}",
                    self.seed, finding.line, finding.next, finding.command
                );
                return Ok(());
            }
        }
        if self.is_repaired() { Ok(()) } else { Err(format!("no advice can be followed: {texts:#?}")) }
    }

    /// Returns whether the finding of this host asks for a change. Fails if its command is refused.
    fn follow(
        &mut self,
        i: usize,
        Diagnosis { line, next, command, steps, copies, .. }: &Diagnosis,
    ) -> Result<bool, String> {
        let (hosts, host) = (&self.cluster.hosts, &self.cluster.hosts[i]);
        let place = steps.iter().rfind(|step| step["command"] == **command).map(|step| &step["host"]);
        let runner = hosts.iter().find(|h| place.is_some_and(|place| *place == h.name)).unwrap_or(host);
        let is_own = line.starts_with(&format!("{} ", host.name)) && !line.contains("separate");
        if line.starts_with("two clusters") {
            let own = working_cluster(host);
            for member in hosts.iter().filter(|h| working_cluster(h) == own).collect_vec() {
                member.run("systemctl stop etcd");
            }
        } else if next.starts_with("copy its data") {
            host.run(steps[0]["command"].as_str().unwrap());
        } else if next.ends_with(START) && !next.contains("only if") {
            host.run("systemctl start etcd");
        } else if is_own && command.contains(" member ") {
            host.run("systemctl stop etcd");
            runner.try_run(&format!("{command} --dry-run")).into_result()?;
            join_with(runner, host, command);
        } else if command.contains("recover quorum") || command.contains("snapshot restore") {
            let stops = steps.iter().filter(|step| step["command"] == "systemctl stop etcd");
            let names = stops.map(|step| &step["host"]).join(", ");
            for member in hosts.iter().filter(|h| names.contains(&h.name) || h.name == host.name) {
                member.run("systemctl stop etcd");
            }
            let newest = hosts.iter().filter_map(stored_revision).max();
            let plan = runner.run(&format!("{command} --confirm {} 2>&1; systemctl start etcd", runner.name));
            let kept = number_after("Kept: revision ", &plan);
            // The revisions of two histories do not show which one is better, so the user chooses.
            let is_choice = line.starts_with("to keep")
                && newest.is_some_and(|newest| copies.iter().any(|row| row["revision"] == newest));
            assert!(Some(kept) >= newest || is_choice, "another host has revision {newest:?}: {next}");
            self.kept_revision = self.kept_revision.min(kept);
            wait_until_healthy(std::slice::from_ref(runner));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Waits until each running member has a leader, has exited, or cannot get one.
    fn settle(&self) {
        for host in &self.cluster.hosts {
            working_cluster(host).or_else(|| working_cluster(host));
        }
    }
}

fn run_sequence(seed: u64) {
    let (mut rng, mut site) = (Rng::with_seed(seed), RecoverySite::start(seed));
    for _ in 0..STEPS {
        use Step::{ClosePeerPort, CutOff, DamageWal, Recover, Snapshot, StartAll, Stop, StopOthers};
        let i = rng.usize(..3);
        let choices = [
            &[Stop(i)][..],
            &[StartAll],
            &[DamageWal(i)],
            &[CutOff(i)],
            &[ClosePeerPort(i)],
            &[Snapshot(i)],
            &[Recover(i)],
            &[StopOthers(i), Recover(i)],
        ];
        for step in rng.choice(choices).unwrap() {
            println!("seed {seed}: {step:?}");
            site.apply(*step);
        }
    }
    site.heal();
    site.finish(&mut rng);
    for repairs in 0.. {
        site.settle();
        if site.is_repaired() {
            break;
        }
        assert!(repairs < MAX_REPAIRS, "seed {seed}: the advice does not end");
        // Elections and crash loops need time before they show, and each try waits for the timeouts of three diagnoses.
        wait_for_within(Duration::from_secs(180), "advice", || site.repair_once());
    }
    let host = &site.cluster.hosts[0];
    let keys = host.run(&etcdctl(host, "get key --prefix --keys-only"));
    let promised = site.keys.iter().filter(|(_, revision)| **revision <= site.kept_revision);
    let lost = promised.filter(|(key, _)| !keys.lines().contains(&key.as_str())).collect_vec();
    assert!(lost.is_empty(), "seed {seed}: {lost:?} are lost without a word");
    println!("seed {seed}: passed");
}

/// `RECOVERY_SEEDS` is one seed, or a range such as `1-200`.
#[test]
fn sequences_do_no_harm() {
    let seeds = std::env::var("RECOVERY_SEEDS").unwrap_or_else(|_| "1".into());
    let (first, last) = seeds.split_once('-').unwrap_or((&seeds, &seeds));
    let (seeds, failed) =
        (Mutex::new(first.parse().unwrap()..=last.parse().unwrap()), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..SEQUENCES_PER_CORE * std::thread::available_parallelism().unwrap().get() {
            scope.spawn(|| {
                for seed in std::iter::from_fn(|| seeds.lock().unwrap().next()) {
                    let thread = std::thread::Builder::new().name(format!("seed {seed}"));
                    if thread.spawn(move || run_sequence(seed)).unwrap().join().is_err() {
                        failed.lock().unwrap().push(seed);
                    }
                }
            });
        }
    });
    assert_eq!(failed.into_inner().unwrap(), [0_u64; 0], "these seeds have failed");
}
