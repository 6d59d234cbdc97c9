//! Measures what the services, pods, containers and programs of this host use.

mod groups;
mod processes;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::path::{Path, PathBuf};
use std::time::Duration;

use itertools::Itertools;
use procfs_core::{FromRead, Meminfo, parse_pressure_record};

use self::groups::ProcessGroup;
use self::processes::{ProcessSample, ProcessTable, Work, read_processes};
use super::cgroup::{CGROUP_ROOT, anonymous_memory, disk_bytes, own_limits};
use super::cpu::CpuTicks;
use super::data_disk::{DataPaths, DiskReader};
use super::disks::{DiskCounters, busiest, read_counters};
use super::kernel_log::KernelLog;
use crate::host::files::{HostFiles, read_text};
use crate::model::Bytes;
use crate::model::host::DiskDevice;
use crate::model::host::usage::{
    BytesWritten, Consumer, ConsumerName, DiskRates, DiskTraffic, HostUsage, KernelMessage, Pressure,
};
use crate::model::metrics::NOW;

/// A limit can change, and the kubelet creates the directory with the name of a pod after its cgroup.
const MAX_DETAILS_AGE: Duration = Duration::from_secs(30);
/// etcdtop starts this child as `/proc/self/exe`.
const MOUNT_PROBE: &str = "exe";
const MAX_KERNEL_MESSAGES: usize = 20;
/// Name prefixes of the programs that a user must not stop: the control plane, and launchers such as cron.
const ESSENTIAL_PROGRAMS: [&str; 16] = [
    "atd",
    "containerd",
    "crio",
    "cron",
    "dockerd",
    "hyperkube",
    "k0s",
    "k3s",
    "kube",
    "microshift",
    "openshift-",
    "rke2",
    "sshd",
    "sudo",
    "systemd",
    "tmux",
];

/// The work of a consumer, with its process id. The id is `None` for the counters of a cgroup.
type WorkItem = (ConsumerName, Option<u32>, Work);

/// The totals of the host at one time, and the work since the reading before.
#[derive(Debug)]
struct UsageSample {
    uptime: Duration,
    cpu: Option<CpuTicks>,
    disks: Option<Vec<DiskCounters>>,
    work: Vec<WorkItem>,
}

#[derive(Debug)]
struct GroupDetails {
    name: ConsumerName,
    cpu_limit: Option<f64>,
    memory_limit: Option<Bytes>,
}

/// Reads all processes repeatedly. Rates need two readings, and cover the same time as the signals.
#[derive(Debug)]
pub struct UsageReader {
    host: HostFiles,
    disks: Vec<DiskDevice>,
    stopped_disk: DiskReader,
    processes: ProcessTable,
    details: HashMap<ProcessGroup, GroupDetails>,
    details_read_at: Duration,
    /// The bytes of each group on `disks`, if its cgroup counts them.
    group_bytes: HashMap<ProcessGroup, Work>,
    /// A consumer stays in this set after its processes have exited.
    essential: HashSet<ConsumerName>,
    samples: VecDeque<UsageSample>,
    kernel: Option<(KernelLog, VecDeque<KernelMessage>)>,
}

impl UsageReader {
    pub fn new(host: HostFiles) -> Self {
        Self {
            kernel: KernelLog::open(&host).map(|log| (log, VecDeque::new())),
            host,
            disks: Vec::new(),
            stopped_disk: DiskReader::default(),
            processes: ProcessTable::new(),
            details: HashMap::new(),
            details_read_at: Duration::ZERO,
            group_bytes: HashMap::new(),
            essential: HashSet::new(),
            samples: VecDeque::new(),
        }
    }

    /// `members` are the ids of the etcd processes, and `disks` hold their data.
    /// Without disks, as while etcd restarts, the previous ones stay.
    pub fn read(&mut self, members: &[u32], disks: &[DiskDevice]) -> HostUsage {
        if !disks.is_empty() && disks != self.disks {
            self.disks = disks.to_vec();
            self.group_bytes.clear();
            self.samples.clear();
        }
        let uptime = self.uptime();
        self.processes = read_processes(&self.host.path("/proc"), std::mem::take(&mut self.processes));
        self.split_mixed_groups(members);
        self.read_details(members, uptime);
        let (mut consumers, work) = self.split_work(members, uptime);
        let cpu = CpuTicks::parse(&self.read_kernel_file("stat"));
        self.samples.push_back(UsageSample {
            uptime,
            cpu,
            disks: read_counters(&self.host, &self.disks),
            work,
        });
        while self.samples.len() > 2 && uptime.saturating_sub(self.samples[0].uptime) > NOW {
            self.samples.pop_front();
        }
        let mut usage = self.read_totals();
        self.add_rates(&mut consumers, &mut usage);
        for (name, consumer) in consumers {
            usage.consumers.push(Consumer { is_essential: self.essential.contains(&name), ..consumer });
        }
        usage
    }

    /// Like [`Self::read`], for a member that serves no client. It also reads the disk of its data directory.
    pub fn read_with_directory(&mut self, members: &[u32], data_dir: &Path) -> HostUsage {
        let disk = self.stopped_disk.read(DataPaths::from_directories(data_dir, None), None).ok();
        let usage = self.read(members, disk.as_ref().map_or(&[], |disk| &disk.disks));
        HostUsage { stopped_disk: disk, ..usage }
    }

    fn read_kernel_file(&self, name: &str) -> String {
        read_text(self.host.path("/proc").join(name))
    }

    fn cgroup_root(&self) -> PathBuf {
        self.host.path(CGROUP_ROOT)
    }

    /// Unlike the wall clock, this time is never set.
    fn uptime(&self) -> Duration {
        let seconds = self.read_kernel_file("uptime").split(' ').next().and_then(|text| text.parse().ok());
        Duration::try_from_secs_f64(seconds.unwrap_or(0.0)).unwrap_or_default()
    }

    /// Lists the processes of a group by name if the group has etcdtop, or etcd beside other programs.
    /// The first happens in a container, and the second with k0s.
    fn split_mixed_groups(&mut self, members: &[u32]) {
        let mut mixed = Vec::from_iter(ProcessGroup::find(&self.read_kernel_file("self/cgroup")));
        for group in members
            .iter()
            .filter_map(|pid| self.processes.get(pid).filter(|p| p.name == "etcd")?.group.as_ref())
        {
            let own =
                self.processes.values().filter(|p| p.group.as_ref() == Some(group) && p.name != "pause");
            if own.count() > 1 {
                mixed.push(group.clone());
            }
        }
        self.details.retain(|group, _| !mixed.contains(group));
        for process in self.processes.values_mut() {
            process.group.take_if(|group| mixed.contains(group));
        }
    }

    fn read_details(&mut self, members: &[u32], uptime: Duration) {
        if uptime.saturating_sub(self.details_read_at) > MAX_DETAILS_AGE {
            self.details.clear();
            self.details_read_at = uptime;
        }
        let root = self.cgroup_root();
        for (pid, process) in &self.processes {
            let Some(group) = &process.group else { continue };
            if !self.details.contains_key(group) {
                let (cpu_limit, memory_limit) = own_limits(&group.cgroups, &root);
                let name = group.resolve_name(&self.host);
                self.details.insert(group.clone(), GroupDetails { name, cpu_limit, memory_limit });
            }
            if is_member(*pid, process, members)
                && let Some(details) = self.details.get_mut(group)
            {
                details.name = ConsumerName::Etcd(*pid);
            }
        }
    }

    /// Returns the consumers that have a process now, without rates, and all work since the last reading.
    fn split_work(
        &mut self,
        members: &[u32],
        uptime: Duration,
    ) -> (BTreeMap<ConsumerName, Consumer>, Vec<WorkItem>) {
        let mut work = self.read_group_bytes();
        let mut consumers = BTreeMap::new();
        for (name, own) in
            self.processes.iter().into_group_map_by(|(pid, process)| self.name_of(**pid, process, members))
        {
            let consumer = self.describe(name.clone(), &own, uptime);
            for (pid, process) in own {
                let ticks = process.increase.ticks;
                let increase =
                    if consumer.is_per_disk { Work { ticks, ..Work::default() } } else { process.increase };
                if increase != Work::default() {
                    work.push((name.clone(), Some(*pid), increase));
                }
                if is_essential(process, &name) {
                    self.essential.insert(name.clone());
                }
            }
            consumers.insert(name, consumer);
        }
        (consumers, work)
    }

    fn name_of(&self, pid: u32, process: &ProcessSample, members: &[u32]) -> ConsumerName {
        let own_pid = std::process::id();
        match process.group.as_ref().and_then(|group| self.details.get(group)) {
            _ if is_member(pid, process, members) => ConsumerName::Etcd(pid),
            Some(details) => details.name.clone(),
            None if process.is_kernel => ConsumerName::Kernel,
            None if pid == own_pid || process.parent == own_pid && process.name == MOUNT_PROBE => {
                ConsumerName::Etcdtop
            }
            None => ConsumerName::Process(process.name.as_str().into()),
        }
    }

    /// Returns a consumer without its rates.
    fn describe(&self, name: ConsumerName, own: &[(&u32, &ProcessSample)], uptime: Duration) -> Consumer {
        let mut processes = own.iter().map(|(_, process)| process);
        let group = processes.clone().find_map(|process| process.group.as_ref());
        let details = group.and_then(|group| self.details.get(group));
        let is_per_disk = group.is_some_and(|group| self.group_bytes.contains_key(group));
        let memory = match group {
            // Processes that were forked share their memory.
            Some(group) if own.len() > 1 => anonymous_memory(&group.cgroups, &self.cgroup_root()),
            _ => None,
        };
        let written = processes.clone().map(|process| BytesWritten {
            bytes: Bytes(process.bytes_written()),
            age: uptime.saturating_sub(process.start_time()),
        });
        Consumer {
            pid: own.iter().map(|(pid, _)| **pid).exactly_one().ok(),
            written: written.max_by_key(|written| written.bytes),
            memory: memory.unwrap_or_else(|| Bytes(processes.clone().map(|process| process.memory).sum())),
            disk: (is_per_disk || processes.any(|process| process.has_disk_counters))
                .then(DiskRates::default),
            is_per_disk,
            cpu_limit: details.and_then(|details| details.cpu_limit),
            memory_limit: details.and_then(|details| details.memory_limit),
            ..idle_consumer(name)
        }
    }

    /// Returns the bytes since the last reading, of each group whose cgroup tells the disks apart.
    fn read_group_bytes(&mut self) -> Vec<WorkItem> {
        let before = std::mem::take(&mut self.group_bytes);
        let root = self.cgroup_root();
        let mut work = Vec::new();
        for (group, details) in &self.details {
            let Some((bytes_read, bytes_written)) = disk_bytes(&group.cgroups, &root, &self.disks) else {
                continue;
            };
            let total = Work { ticks: 0, bytes_read, bytes_written };
            self.group_bytes.insert(group.clone(), total);
            // A job that has started since the last reading has a new cgroup.
            let is_new = || self.processes.values().all(|p| p.is_new || p.group.as_ref() != Some(group));
            let increase = match before.get(group) {
                Some(before) => total.since(*before),
                None if is_new() => total,
                None => continue,
            };
            if increase != Work::default() {
                work.push((details.name.clone(), None, increase));
            }
        }
        work
    }

    /// Also adds the consumers that have worked in the last 30 s, and have no process now.
    fn add_rates(&self, consumers: &mut BTreeMap<ConsumerName, Consumer>, usage: &mut HostUsage) {
        let (Some(first), Some(last)) = (self.samples.front(), self.samples.back()) else { return };
        let span = last.uptime.saturating_sub(first.uptime);
        usage.span = span;
        if span.is_zero() {
            for consumer in consumers.values_mut() {
                consumer.disk = None;
            }
            return;
        }
        let items = self.samples.iter().skip(1).flat_map(|sample| &sample.work);
        let items = items.into_group_map_by(|(name, ..)| name);
        for name in items.keys() {
            consumers.entry((*name).clone()).or_insert_with(|| Consumer {
                disk: Some(DiskRates::default()),
                ..idle_consumer((*name).clone())
            });
        }
        for consumer in consumers.values_mut() {
            let own = items.get(&consumer.name).map_or(&[][..], Vec::as_slice);
            let mut sum = Work::default();
            for (_, _, work) in own {
                sum += *work;
            }
            consumer.cores = Some(Duration::from_millis(sum.ticks.saturating_mul(10)).div_duration_f64(span));
            consumer.disk = consumer.disk.and(Some(rates(sum.bytes_read, sum.bytes_written, span)));
            if let Ok(active) = own.iter().filter_map(|(_, pid, _)| *pid).all_equal_value() {
                consumer.pid = self.processes.contains_key(&active).then_some(active);
            }
        }
        usage.cpu_busy = last.cpu.zip(first.cpu).map(|(now, before)| now.busy_since(before));
        if let (Some(now), Some(before)) = (&last.disks, &first.disks) {
            usage.disk = busiest(now, before).map(|disk| DiskTraffic {
                rates: rates(disk.bytes_read, disk.bytes_written, span),
                write_time: disk.write_time.checked_div(disk.writes.try_into().unwrap_or(u32::MAX)),
            });
        }
    }

    fn read_totals(&mut self) -> HostUsage {
        let pressure = |resource: &str| {
            let text = self.read_kernel_file(&format!("pressure/{resource}"));
            Some(f64::from(parse_pressure_record(text.lines().next()?).ok()?.avg10) / 100.0)
        };
        let mut usage = HostUsage {
            blind_spot: self.blind_spot(),
            core_count: self.samples.back().and_then(|sample| sample.cpu).map_or(0, |cpu| cpu.core_count),
            pressure: Pressure { io: pressure("io"), cpu: pressure("cpu"), memory: pressure("memory") },
            ..HostUsage::default()
        };
        if let Ok(memory) = Meminfo::from_read(self.read_kernel_file("meminfo").as_bytes()) {
            usage.memory_total = Bytes(memory.mem_total);
            usage.memory_available = Bytes(memory.mem_available.unwrap_or(memory.mem_free));
            let swap_used = Bytes(memory.swap_total.saturating_sub(memory.swap_free));
            usage.swap_used = (memory.swap_total > 0).then_some(swap_used);
        }
        if let Some((log, messages)) = &mut self.kernel {
            messages.extend(log.read_problems());
            messages.drain(..messages.len().saturating_sub(MAX_KERNEL_MESSAGES));
            usage.kernel_messages = Some(messages.iter().cloned().collect());
        }
        usage
    }

    fn blind_spot(&self) -> Option<&'static str> {
        let is_counted = |process: &ProcessSample| {
            process.has_disk_counters
                || process.group.as_ref().is_some_and(|g| self.group_bytes.contains_key(g))
        };
        if !rustix::process::geteuid().is_root() && !self.processes.values().all(is_counted) {
            Some("the disk I/O of other users is missing: run etcdtop as root")
        } else if !self.processes.values().any(|process| process.is_kernel) {
            Some("/proc hides some processes, as it does in a container")
        } else if !self.processes.values().all(is_counted) {
            Some("the disk I/O of some processes is missing: it needs CAP_SYS_PTRACE")
        } else {
            None
        }
    }
}

/// k3s has etcd in its own process, and most of what that process uses is not for etcd.
fn is_member(pid: u32, process: &ProcessSample, members: &[u32]) -> bool {
    members.contains(&pid) && process.name == "etcd"
}

fn is_essential(process: &ProcessSample, name: &ConsumerName) -> bool {
    let is_system_pod = match name {
        ConsumerName::Pod { namespace, .. } => namespace.raw() == "kube-system",
        // It can be in that namespace too.
        ConsumerName::UnnamedPod(_) => true,
        _ => false,
    };
    is_system_pod
        || process.is_kernel
        || matches!(process.name.as_str(), "etcd" | "init")
        || ESSENTIAL_PROGRAMS.iter().any(|start| process.name.starts_with(start))
}

const fn idle_consumer(name: ConsumerName) -> Consumer {
    Consumer {
        name,
        pid: None,
        is_essential: false,
        disk: None,
        is_per_disk: false,
        cores: None,
        written: None,
        cpu_limit: None,
        memory: Bytes(0),
        memory_limit: None,
    }
}

fn rates(bytes_read: u64, bytes_written: u64, span: Duration) -> DiskRates {
    let rate = |bytes| Bytes::from_f64(Bytes(bytes).as_f64() / span.as_secs_f64());
    DiskRates { reads: rate(bytes_read), writes: rate(bytes_written) }
}

#[cfg(test)]
mod tests;
