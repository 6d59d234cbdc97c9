//! What the cgroup of each service, pod or container counts for all of its processes together.
//!
//! A group is found through one of its processes. It stays known until it has had no process and no CPU time
//! for 30 s. So the CPU time of a restart loop counts also if a reading falls between two of its processes.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use itertools::Itertools;

use super::groups::ProcessGroup;
use super::processes::{ProcessSample, ProcessTable, Work};
use crate::host::files::HostFiles;
use crate::host::process::cgroup::{CGROUP_ROOT, CgroupCpu, cpu_time, disk_bytes, own_limits, used_memory};
use crate::model::Bytes;
use crate::model::host::DiskDevice;
use crate::model::host::usage::ConsumerName;
use crate::model::metrics::NOW;

/// A limit can change, and the kubelet creates the directory with the name of a pod after its cgroup.
const MAX_DETAILS_AGE: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct GroupDetails {
    pub name: ConsumerName,
    pub cpu_limit: Option<f64>,
    pub memory_limit: Option<Bytes>,
    read_at: Duration,
}

impl GroupDetails {
    fn read(group: &ProcessGroup, host: &HostFiles, uptime: Duration) -> Self {
        let (cpu_limit, memory_limit) = own_limits(&group.cgroups, &host.path(CGROUP_ROOT));
        Self { name: group.resolve_name(host), cpu_limit, memory_limit, read_at: uptime }
    }
}

/// The values of one cgroup. Where a value is `None`, the processes of the group count in its place.
#[derive(Debug)]
pub(super) struct GroupUsage {
    pub details: GroupDetails,
    pub memory: Option<Bytes>,
    /// The CPU time since the previous reading, in hundredths of a second.
    pub new_ticks: Option<u64>,
    /// The bytes on the disks of etcd since the previous reading.
    new_bytes: Work,
    cpu_total: Option<CgroupCpu>,
    bytes_total: Option<Work>,
    /// A container engine can have its containers below its own cgroup, which then counts them too.
    has_inner_group: bool,
    /// The last uptime at which it had a process, or had used a CPU.
    active_at: Duration,
}

impl GroupUsage {
    const fn new(details: GroupDetails) -> Self {
        Self {
            active_at: details.read_at,
            details,
            memory: None,
            new_ticks: None,
            new_bytes: Work::NONE,
            cpu_total: None,
            bytes_total: None,
            has_inner_group: false,
        }
    }

    /// Returns whether the cgroup counts the bytes of each disk.
    pub const fn is_per_disk(&self) -> bool {
        self.bytes_total.is_some()
    }

    /// Returns the work since the previous reading, as far as the cgroup counts it.
    pub fn new_work(&self) -> Work {
        Work { ticks: self.new_ticks.unwrap_or(0), ..self.new_bytes }
    }

    fn read_cpu_and_memory(&mut self, group: &ProcessGroup, root: &Path) {
        self.memory = None;
        self.new_ticks = None;
        if self.has_inner_group {
            return;
        }
        self.memory = used_memory(&group.cgroups, root);
        let total = cpu_time(&group.cgroups, root);
        if let (Some(now), Some(before)) = (total, self.cpu_total) {
            self.new_ticks = now.ticks_since(before);
        }
        self.cpu_total = total;
    }

    fn set_disk_bytes(&mut self, total: Option<Work>, processes: &[&ProcessSample]) {
        self.new_bytes = match (total, self.bytes_total) {
            (Some(now), Some(before)) => now.since(before),
            // A job that has started since the previous reading has a new cgroup.
            (Some(now), None) if processes.iter().all(|process| process.is_new) => now,
            _ => Work::NONE,
        };
        self.bytes_total = total;
    }
}

#[derive(Debug, Default)]
pub(super) struct GroupTable(HashMap<ProcessGroup, GroupUsage>);

impl GroupTable {
    pub fn of(&self, process: &ProcessSample) -> Option<&GroupUsage> {
        self.0.get(process.group.as_ref()?)
    }

    pub fn iter(&self) -> impl Iterator<Item = &GroupUsage> {
        self.0.values()
    }

    pub fn remove(&mut self, group: &ProcessGroup) {
        self.0.remove(group);
    }

    pub fn rename(&mut self, group: &ProcessGroup, name: ConsumerName) {
        if let Some(usage) = self.0.get_mut(group) {
            usage.details.name = name;
        }
    }

    /// Drops the totals of the disks, because etcd has other disks now.
    pub fn forget_disks(&mut self) {
        for usage in self.0.values_mut() {
            usage.bytes_total = None;
        }
    }

    pub fn read(
        &mut self,
        host: &HostFiles,
        processes: &ProcessTable,
        disks: &[DiskDevice],
        uptime: Duration,
    ) {
        let by_group = processes.values().filter_map(|p| Some((p.group.as_ref()?, p))).into_group_map();
        for group in by_group.keys() {
            if !self.0.contains_key(*group) {
                self.add(group, GroupDetails::read(group, host, uptime));
            }
        }
        let root = host.path(CGROUP_ROOT);
        let known = self.0.keys().cloned().collect_vec();
        for (group, usage) in &mut self.0 {
            let own_processes = by_group.get(group).map_or_default(Vec::as_slice);
            if uptime.saturating_sub(usage.details.read_at) > MAX_DETAILS_AGE {
                usage.details = GroupDetails::read(group, host, uptime);
            }
            usage.read_cpu_and_memory(group, &root);
            if known.iter().any(|other| group.is_part_of(other)) {
                // The other group counts the same CPU time.
                usage.new_ticks = Some(0);
            }
            let bytes = disk_bytes(&group.cgroups, &root, disks);
            let bytes = bytes.map(|(bytes_read, bytes_written)| Work { ticks: 0, bytes_read, bytes_written });
            usage.set_disk_bytes(bytes, own_processes);
            if !own_processes.is_empty() || usage.new_work().ticks > 0 {
                usage.active_at = uptime;
            }
        }
        self.0.retain(|_, usage| uptime.saturating_sub(usage.active_at) <= NOW);
    }

    fn add(&mut self, group: &ProcessGroup, details: GroupDetails) {
        let mut usage = GroupUsage::new(details);
        for (other, other_usage) in &mut self.0 {
            usage.has_inner_group |= group.contains(other);
            other_usage.has_inner_group |= other.contains(group);
        }
        self.0.insert(group.clone(), usage);
    }
}
