//! Adds the process table to a sample of the host: what each service, pod, container and program uses.
//!
//! Each process belongs to one consumer. The first match decides:
//! 1. the etcd of a member;
//! 2. its pod, container or service, unless that also has etcdtop, or etcd beside other programs;
//! 3. the kernel, or this etcdtop;
//! 4. all other processes with its name.
//!
//! | value | from the cgroup of the consumer | if no cgroup counts it |
//! |---|---|---|
//! | CPU | its CPU time, which includes processes that no reading has seen | the sum of its processes |
//! | memory | anonymous plus shared memory | the sum of anonymous memory, plus the largest shared memory |
//! | disk | the bytes on the disks of etcd | the sum of its processes, on all disks |
//!
//! The memory of etcd is always the anonymous memory of its process. Rates are the average of the last 30 s.
//!
//! Example: postgres runs from a login, with ten processes. Each has 1 MiB of its own, and maps the same
//! 800 MiB of buffers. The consumer `program postgres` uses 810 MiB.

mod cgroups;
pub(super) mod groups;
mod processes;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::path::Path;
use std::time::Duration;

use itertools::Itertools;
use procfs_core::FromRead;
use procfs_core::process::Status;

use self::cgroups::{GroupTable, GroupUsage};
use self::groups::ProcessGroup;
use self::processes::{ProcessSample, ProcessTable, Work, read_processes};
use super::cgroup::{CGROUP_ROOT, has_io_controller};
use super::data_disk::{DataPaths, DiskReader};
use super::disks::{DiskCounters, busiest, is_on_disks};
use super::kernel_log::{KernelLog, device_of};
use super::procfs::hidepid_advice;
use super::sample::HostSample;
use crate::host::files::{HostFiles, read_kernel_file};
use crate::model::Bytes;
use crate::model::host::DiskDevice;
use crate::model::host::usage::{Consumer, ConsumerName, DiskRates, DiskTraffic, HostUsage, KernelMessage};
use crate::model::metrics::NOW;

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

/// What one process or one cgroup has done between two readings.
#[derive(Debug)]
struct WorkItem {
    consumer: ConsumerName,
    /// `None` for a cgroup.
    pid: Option<u32>,
    work: Work,
}

#[derive(Debug)]
struct TableReading {
    uptime: Duration,
    disks: Option<Vec<DiskCounters>>,
    /// The busy time of each of [`DiskDevice::layers`].
    layers: Vec<Duration>,
    /// The work since the reading before.
    work: Vec<WorkItem>,
}

/// Reads all processes repeatedly. Rates need two readings.
#[derive(Debug)]
pub struct ConsumerReader {
    host: HostFiles,
    disks: Vec<DiskDevice>,
    stopped_disk: DiskReader,
    processes: ProcessTable,
    groups: GroupTable,
    /// A consumer stays in this set after its processes have exited.
    essential: HashSet<ConsumerName>,
    /// The readings within [`NOW`], or else the last two.
    readings: VecDeque<TableReading>,
    kernel_log: Option<KernelLog>,
    kernel_messages: Vec<KernelMessage>,
}

impl ConsumerReader {
    pub fn new(host: HostFiles) -> Self {
        Self {
            kernel_log: KernelLog::open(&host),
            kernel_messages: Vec::new(),
            host,
            disks: Vec::new(),
            stopped_disk: DiskReader::default(),
            processes: ProcessTable::new(),
            groups: GroupTable::default(),
            essential: HashSet::new(),
            readings: VecDeque::new(),
        }
    }

    /// `members` are the ids of the etcd processes, and `disks` hold their data.
    /// Without disks, as while etcd restarts, the previous ones stay.
    pub fn read(&mut self, sample: &HostSample, members: &[u32], disks: &[DiskDevice]) -> HostUsage {
        if !disks.is_empty() && disks != self.disks {
            self.disks = disks.to_vec();
            self.groups.forget_disks();
            self.readings.clear();
        }
        self.processes = read_processes(&self.host.path("/proc"), std::mem::take(&mut self.processes));
        self.remember_supervisors(members);
        self.read_groups(members, sample.uptime);
        self.remember_essential(members);
        self.add_reading(sample, members);
        HostUsage {
            consumers: self.consumers(members),
            span: self.span(),
            blind_spot: self.blind_spot(),
            disk: self.disk_traffic(),
            has_io_controller: has_io_controller(&self.host.path(CGROUP_ROOT)),
            stopped_disk: None,
            totals: sample.totals,
            kernel_messages: self.read_kernel_messages(),
        }
    }

    /// Like [`Self::read`], for a member that serves no client. It also reads the disk of its data directory.
    pub fn read_with_directory(
        &mut self,
        sample: &HostSample,
        members: &[u32],
        data_dir: &Path,
    ) -> HostUsage {
        let paths = DataPaths::from_directories(data_dir, None);
        let Ok(disk) = self.stopped_disk.read(sample, paths, None) else {
            return self.read(sample, members, &[]);
        };
        let usage = self.read(sample, members, &disk.disks);
        HostUsage { stopped_disk: Some(disk), ..usage }
    }

    fn read_groups(&mut self, members: &[u32], uptime: Duration) {
        for mixed in self.mixed_groups(members) {
            self.groups.remove(&mixed);
            for process in self.processes.values_mut() {
                process.group.take_if(|group| *group == mixed);
            }
        }
        self.groups.read(&self.host, &self.processes, &self.disks, uptime);
        for process in self.processes.values() {
            if is_member(process, members)
                && let Some(group) = &process.group
            {
                self.groups.rename(group, ConsumerName::Etcd(process.pid));
            }
        }
    }

    /// Returns the group of etcdtop, and each group that has a member beside other programs.
    /// etcdtop has a group in a container, and k0s runs etcd in its own service.
    fn mixed_groups(&self, members: &[u32]) -> Vec<ProcessGroup> {
        let own_cgroups = read_kernel_file(self.host.path("/proc/self/cgroup"));
        let mut mixed = Vec::from_iter(ProcessGroup::find(&own_cgroups));
        for member in self.processes.values().filter(|process| is_member(process, members)) {
            let Some(group) = &member.group else { continue };
            let mut in_group = self.processes.values().filter(|process| process.group == member.group);
            // Each pod has a process `pause`.
            if in_group.any(|process| process.pid != member.pid && process.name != "pause") {
                mixed.push(group.clone());
            }
        }
        mixed
    }

    fn consumer_of(&self, process: &ProcessSample, members: &[u32]) -> ConsumerName {
        if is_member(process, members) {
            return ConsumerName::Etcd(process.pid);
        }
        if let Some(group) = self.groups.of(process) {
            return group.details.name.clone();
        }
        if process.is_kernel {
            return ConsumerName::Kernel;
        }
        if is_this_etcdtop(process) {
            return ConsumerName::Etcdtop;
        }
        ConsumerName::Process(process.name.as_str().into())
    }

    /// A member can stop with its ancestors, and with the other programs of its service, pod or container.
    /// It must run before [`Self::read_groups`], which takes these programs out of their group.
    fn remember_supervisors(&mut self, members: &[u32]) {
        for member in members.iter().filter_map(|pid| self.processes.get(pid)) {
            let ancestors =
                std::iter::successors(Some(member), |process| self.processes.get(&process.parent));
            let siblings = self.processes.values().filter(|p| p.group.is_some() && p.group == member.group);
            // Ids are used again, so the parents can form a circle.
            for process in ancestors.take(self.processes.len()).chain(siblings) {
                self.essential.insert(ConsumerName::Process(process.name.as_str().into()));
                self.essential.extend(process.group.as_ref().map(|group| group.resolve_name(&self.host)));
            }
        }
    }

    fn remember_essential(&mut self, members: &[u32]) {
        for process in self.processes.values() {
            let name = self.consumer_of(process, members);
            if is_essential_program(process) || can_be_system_pod(&name) {
                self.essential.insert(name);
            }
        }
    }

    fn add_reading(&mut self, sample: &HostSample, members: &[u32]) {
        let uptime = sample.uptime;
        let work = self.new_work(members);
        let layers = self.disks.iter().flat_map(|disk| &disk.layers).unique();
        let layers = layers.map(|number| sample.busy_time_of(number).unwrap_or_default()).collect();
        self.readings.push_back(TableReading {
            uptime,
            disks: sample.counters_of(&self.disks),
            layers,
            work,
        });
        while self.readings.len() > 2 && uptime.saturating_sub(self.readings[0].uptime) > NOW {
            self.readings.pop_front();
        }
    }

    /// Returns all work since the previous reading. What a cgroup counts is left out of its processes.
    fn new_work(&self, members: &[u32]) -> Vec<WorkItem> {
        let mut items = Vec::new();
        for group in self.groups.iter() {
            let work = group.new_work();
            if work != Work::NONE {
                items.push(WorkItem { consumer: group.details.name.clone(), pid: None, work });
            }
        }
        for process in self.processes.values() {
            let group = self.groups.of(process);
            let mut work = process.increase;
            if group.is_some_and(GroupUsage::is_per_disk) {
                work.bytes_read = 0;
                work.bytes_written = 0;
            }
            if work == Work::NONE {
                continue;
            }
            // The item stays without its ticks, because it shows which process is active.
            if group.is_some_and(|group| group.new_ticks.is_some()) {
                work.ticks = 0;
            }
            items.push(WorkItem {
                consumer: self.consumer_of(process, members),
                pid: Some(process.pid),
                work,
            });
        }
        items
    }

    /// Returns the time that the rates cover.
    fn span(&self) -> Duration {
        match (self.readings.front(), self.readings.back()) {
            (Some(first), Some(last)) => last.uptime.saturating_sub(first.uptime),
            _ => Duration::ZERO,
        }
    }

    /// Returns the consumers that have a process now, or have worked in the last 30 s.
    fn consumers(&self, members: &[u32]) -> Vec<Consumer> {
        let mut consumers = BTreeMap::new();
        for (name, processes) in self.processes.values().into_group_map_by(|p| self.consumer_of(p, members)) {
            consumers.insert(name.clone(), self.running_consumer(name, &processes));
        }
        if self.span().is_zero() {
            for consumer in consumers.values_mut() {
                consumer.disk = None;
            }
        } else {
            self.add_rates(&mut consumers);
        }
        consumers.into_values().collect()
    }

    /// Returns a consumer without its rates.
    fn running_consumer(&self, name: ConsumerName, processes: &[&ProcessSample]) -> Consumer {
        let group = processes.iter().find_map(|process| self.groups.of(process));
        let mut consumer = self.idle_consumer(name);
        consumer.is_running = true;
        consumer.memory = memory_of(&consumer.name, group, processes);
        if let [only] = processes {
            consumer.pid = Some(only.pid);
        }
        if let Some(group) = group {
            consumer.is_per_disk = group.is_per_disk();
            consumer.cpu_limit = group.details.cpu_limit;
            consumer.memory_limit = group.details.memory_limit;
        }
        if !processes.iter().any(|process| self.is_disk_counted(process)) {
            consumer.disk = None;
        }
        consumer
    }

    fn idle_consumer(&self, name: ConsumerName) -> Consumer {
        Consumer {
            is_essential: self.essential.contains(&name),
            name,
            pid: None,
            is_running: false,
            disk: Some(DiskRates::default()),
            is_per_disk: false,
            cores: None,
            cpu_limit: None,
            memory: Bytes(0),
            memory_limit: None,
        }
    }

    /// Also adds the consumers that have worked, and have no process now.
    fn add_rates(&self, consumers: &mut BTreeMap<ConsumerName, Consumer>) {
        // The work in the first reading was done before the span.
        let items = self.readings.iter().skip(1).flat_map(|reading| &reading.work);
        let items_by_consumer = items.into_group_map_by(|item| &item.consumer);
        for &name in items_by_consumer.keys() {
            consumers.entry(name.clone()).or_insert_with(|| self.idle_consumer(name.clone()));
        }
        for consumer in consumers.values_mut() {
            let items = items_by_consumer.get(&consumer.name).map_or_default(Vec::as_slice);
            self.set_rates(consumer, items);
        }
    }

    fn set_rates(&self, consumer: &mut Consumer, items: &[&WorkItem]) {
        let mut sum = Work::NONE;
        for item in items {
            sum += item.work;
        }
        consumer.cores = Some(sum.cpu_time().div_duration_f64(self.span()));
        if consumer.disk.is_some() {
            consumer.disk = Some(rates(sum.bytes_read, sum.bytes_written, self.span()));
        }
        // If only one process has worked, the consumer has its id while it runs.
        if let Ok(active_pid) = items.iter().filter_map(|item| item.pid).all_equal_value() {
            consumer.pid = self.processes.get(&active_pid).map(|process| process.pid);
        }
    }

    fn disk_traffic(&self) -> Option<DiskTraffic> {
        if self.span().is_zero() {
            return None;
        }
        let (first, last) = (self.readings.front()?, self.readings.back()?);
        let disk = busiest(last.disks.as_ref()?, first.disks.as_ref()?)?;
        let layers = last.layers.iter().zip(&first.layers).map(|(now, before)| now.saturating_sub(*before));
        let share = |time: Duration| time.div_duration_f64(self.span()).min(1.0);
        Some(DiskTraffic {
            rates: rates(disk.bytes_read, disk.bytes_written, self.span()),
            busy: share(disk.busy_time),
            layer_busy: share(layers.max().unwrap_or_default()),
            write_time: disk.write_time.checked_div(disk.writes.try_into().unwrap_or(u32::MAX)),
        })
    }

    /// Leaves out the errors of other disks, if the disks of etcd are known.
    fn read_kernel_messages(&mut self) -> Option<Vec<KernelMessage>> {
        for message in self.kernel_log.as_mut()?.read_problems() {
            if !self.kernel_messages.iter().tail(MAX_KERNEL_MESSAGES).any(|known| message.repeats(known)) {
                self.kernel_messages.push(message);
            }
        }
        if !self.disks.is_empty() {
            self.kernel_messages.retain(|message| {
                device_of(message).is_none_or(|name| is_on_disks(&self.host, name, &self.disks))
            });
        }
        let excess = self.kernel_messages.len().saturating_sub(MAX_KERNEL_MESSAGES);
        self.kernel_messages.drain(..excess);
        Some(self.kernel_messages.clone())
    }

    fn is_disk_counted(&self, process: &ProcessSample) -> bool {
        process.has_disk_counters || self.groups.of(process).is_some_and(GroupUsage::is_per_disk)
    }

    fn blind_spot(&self) -> Option<&'static str> {
        let lacks_disk_counters = !self.processes.values().all(|process| self.is_disk_counted(process));
        if lacks_disk_counters && !rustix::process::geteuid().is_root() {
            return Some("the disk I/O of other users is missing: run etcdtop as root");
        }
        if lacks_disk_counters && !has_ptrace_capability() {
            return Some("to name every disk consumer, etcdtop needs CAP_SYS_PTRACE");
        }
        if !self.processes.values().any(|process| process.is_kernel) {
            return hidepid_advice(&self.host)
                .or(Some("/proc hides some processes, as it does in a container"));
        }
        if lacks_disk_counters {
            return Some("the kernel hides the disk I/O of some processes");
        }
        None
    }
}

fn has_ptrace_capability() -> bool {
    const CAP_SYS_PTRACE: u64 = 1 << 19;
    Status::from_read(read_kernel_file("/proc/self/status").as_bytes())
        .is_ok_and(|status| status.capeff & CAP_SYS_PTRACE != 0)
}

fn memory_of(name: &ConsumerName, group: Option<&GroupUsage>, processes: &[&ProcessSample]) -> Bytes {
    let anonymous: u64 = processes.iter().map(|process| process.memory.anonymous).sum();
    // On a tmpfs, the mapped db of etcd would count as shared memory.
    if matches!(name, ConsumerName::Etcd(_)) {
        return Bytes(anonymous);
    }
    if let Some(memory) = group.and_then(|group| group.memory) {
        return memory;
    }
    // The processes of one program map the same shared memory, so a sum would count it many times.
    let shared = processes.iter().map(|process| process.memory.shared).max().unwrap_or(0);
    Bytes(anonymous + shared)
}

/// k3s has etcd in its own process, and most of what that process uses is not for etcd.
fn is_member(process: &ProcessSample, members: &[u32]) -> bool {
    members.contains(&process.pid) && process.name == "etcd"
}

fn is_this_etcdtop(process: &ProcessSample) -> bool {
    let own_pid = std::process::id();
    process.pid == own_pid || (process.parent == own_pid && process.name == MOUNT_PROBE)
}

fn is_essential_program(process: &ProcessSample) -> bool {
    process.is_kernel
        || matches!(process.name.as_str(), "etcd" | "init")
        || ESSENTIAL_PROGRAMS.iter().any(|start| process.name.starts_with(start))
}

fn can_be_system_pod(name: &ConsumerName) -> bool {
    match name {
        ConsumerName::Pod { namespace, .. } => namespace.raw() == "kube-system",
        ConsumerName::UnnamedPod(_) => true,
        _ => false,
    }
}

fn rates(bytes_read: u64, bytes_written: u64, span: Duration) -> DiskRates {
    DiskRates { reads: per_second(bytes_read, span), writes: per_second(bytes_written, span) }
}

fn per_second(bytes: u64, span: Duration) -> Bytes {
    Bytes::from_f64(Bytes(bytes).as_f64() / span.as_secs_f64())
}

#[cfg(test)]
mod tests;
