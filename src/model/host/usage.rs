//! What the services, pods and processes of this host use, and what else only its kernel knows.
//!
//! The culprit for a resource is the largest consumer that stands out. It is never an etcd, or this etcdtop.
//!
//! | resource | a consumer stands out if |
//! |---|---|
//! | disk | it reads plus writes at least 1 MiB/s, and twice as much as etcd |
//! | disk space | the same, but only writes count |
//! | CPU | the CPUs are at least 80% busy, and it uses at least 20% of them, and as much as etcd |
//! | memory | at most 15% is available, and it uses at least 20% of all memory |
//!
//! The rate of a consumer can be for all disks together. It then stands out only if the disks of etcd have at
//! least half of that rate as unexplained traffic, or if their traffic is unknown.
//!
//! Example: a job writes 30 MiB/s to some disk, and the disk of etcd transfers 7 MiB/s. It is not the culprit.

use std::fmt;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::{DataDisk, HostTotals, MemberHost, cores};
use crate::model::text::printable;
use crate::model::{Bytes, UntrustedText};

/// Below this rate, a program does not slow down even a small cloud volume.
const MIN_DISK_RATE: Bytes = Bytes(1 << 20);
/// A smaller amount would be shown as `0.00 cores`.
const MIN_AMOUNT: f64 = 0.005;
/// Programs write less than this when they start.
const MIN_EARLIER_BYTES: Bytes = Bytes(30 << 20);
/// Above this share of busy time, programs wait for a CPU.
const BUSY_CPUS: f64 = 0.8;
/// Below this share of available memory, the kernel drops the pages of the db.
const LOW_MEMORY: f64 = 0.15;
/// A consumer of CPU or memory stands out from this share of the host on.
const LARGE_SHARE: f64 = 0.2;

/// Something that the programs of a host share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub enum Resource {
    #[strum(to_string = "disk")]
    Disk,
    #[strum(to_string = "CPU")]
    Cpu,
    #[strum(to_string = "memory")]
    Memory,
    #[strum(to_string = "disk space")]
    Space,
}

/// The name of a group of processes. It never contains a command line, which can have secrets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConsumerName {
    Pod {
        namespace: UntrustedText,
        name: UntrustedText,
    },
    /// A pod whose name is unknown. It has the start of its UID.
    UnnamedPod(UntrustedText),
    /// Its name, or the start of its id.
    Container(UntrustedText),
    /// A systemd unit, with `.service`.
    Service(UntrustedText),
    /// All processes with this name that belong to none of the above.
    Process(UntrustedText),
    /// The process with this id, and the rest of its service, pod or container.
    Etcd(u32),
    /// The threads of the kernel.
    Kernel,
    /// This process.
    Etcdtop,
}

/// Bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskRates {
    pub reads: Bytes,
    pub writes: Bytes,
}

impl DiskRates {
    pub const fn total(self) -> Bytes {
        Bytes(self.reads.0.saturating_add(self.writes.0))
    }
}

/// What a process and its children have written to all disks since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BytesWritten {
    pub bytes: Bytes,
    pub age: Duration,
}

impl BytesWritten {
    /// In bytes per second.
    fn rate(self) -> f64 {
        self.bytes.as_f64() / self.age.as_secs_f64().max(1.0)
    }
}

/// A service, pod, container or program, and what it uses. Rates are the average of the last 30 s or less.
#[derive(Clone, Debug, PartialEq)]
pub struct Consumer {
    pub name: ConsumerName,
    /// `None` if several of its processes are active, or none is left.
    pub pid: Option<u32>,
    /// Whether the user must not stop it: it has an etcd, a part of a control plane, or something that these need.
    pub is_essential: bool,
    /// `None` until the second reading, and without permission.
    pub disk: Option<DiskRates>,
    /// Whether `disk` counts only the disks of etcd. The kernel tells disks apart only for a cgroup v2 with
    /// the `io` controller.
    pub is_per_disk: bool,
    /// `None` until the second reading.
    pub cores: Option<f64>,
    /// The total of the process that has written most.
    pub written: Option<BytesWritten>,
    /// In cores.
    pub cpu_limit: Option<f64>,
    /// Anonymous and shared memory. The kernel can drop the page cache, so that does not count.
    pub memory: Bytes,
    pub memory_limit: Option<Bytes>,
}

impl fmt::Display for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.name, self.pid) {
            (ConsumerName::Pod { namespace, name }, _) => write!(f, "pod {namespace}/{name}"),
            (ConsumerName::UnnamedPod(uid), _) => write!(f, "pod {uid}"),
            (ConsumerName::Container(name), _) => write!(f, "container {name}"),
            (ConsumerName::Service(name), _) => write!(f, "{name}"),
            (ConsumerName::Process(name), Some(pid)) => write!(f, "{name} (pid {pid})"),
            (ConsumerName::Process(name), None) => write!(f, "program {name}"),
            (ConsumerName::Etcd(pid), _) => write!(f, "etcd (pid {pid})"),
            (ConsumerName::Kernel, _) => f.write_str("the kernel"),
            (ConsumerName::Etcdtop, _) => f.write_str("this etcdtop"),
        }
    }
}

impl Consumer {
    /// Returns its name. The etcd of `host` is only `etcd`.
    pub fn label(&self, host: Option<&MemberHost>) -> String {
        match host {
            Some(host) if self.name == ConsumerName::Etcd(host.pid) => "etcd".into(),
            _ => self.to_string(),
        }
    }

    /// Like [`Self::label`], for a narrow column. A component of Kubernetes has no namespace.
    pub fn short_label(&self, host: Option<&MemberHost>) -> String {
        if let ConsumerName::Pod { namespace, name } = &self.name
            && namespace.raw() == "kube-system"
            && name.raw().starts_with("kube-")
        {
            return name.to_string();
        }
        self.label(host)
    }

    const fn can_be_culprit(&self) -> bool {
        !matches!(self.name, ConsumerName::Etcd(_) | ConsumerName::Etcdtop)
    }

    /// Returns bytes per second, cores or bytes. For disk space, it is the write rate.
    pub fn amount(&self, resource: Resource) -> Option<f64> {
        match resource {
            Resource::Disk => Some(self.disk?.total().as_f64()),
            Resource::Space => Some(self.disk?.writes.as_f64()),
            Resource::Cpu => self.cores,
            Resource::Memory => Some(self.memory.as_f64()),
        }
    }

    /// Returns [`Self::amount`] with its unit.
    pub fn format_amount(&self, resource: Resource) -> Option<String> {
        let amount = self.amount(resource)?;
        Some(match resource {
            Resource::Disk | Resource::Space => format!("{}/s", Bytes::from_f64(amount)),
            Resource::Cpu => cores(amount),
            Resource::Memory => self.memory.to_string(),
        })
    }
}

/// The requests of all programs to the disks of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskTraffic {
    pub rates: DiskRates,
    /// The mean time of a write, as `w_await` of iostat. `None` without writes.
    pub write_time: Option<Duration>,
}

/// A message of the kernel about an OOM kill, an I/O error or a blocked task.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct KernelMessage {
    pub at: Timestamp,
    pub text: UntrustedText,
}

impl KernelMessage {
    /// Returns its text, or a shorter one for an OOM kill. It is safe to print.
    pub fn summary(&self) -> String {
        let kill = self.text.raw().split_once(": Killed process ").and_then(|(reason, process)| {
            let (pid, name) = process.split_once(") total-vm:")?.0.split_once(" (")?;
            let place = if reason.contains("cgroup") { "at a memory limit" } else { "for lack of memory" };
            Some(format!("{name} (pid {pid}) OOM-killed {place}"))
        });
        printable(kill.as_deref().unwrap_or(self.text.raw())).into_owned()
    }
}

/// A sample of this host with its process table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostUsage {
    pub consumers: Vec<Consumer>,
    /// The time that the rates cover. It is zero after the first reading.
    pub span: Duration,
    /// Says which values are missing, and why.
    pub blind_spot: Option<&'static str>,
    /// `None` until the second reading, and if etcd's file system has no block device.
    pub disk: Option<DiskTraffic>,
    /// The file system of a member whose process was not found.
    pub stopped_disk: Option<DataDisk>,
    /// The totals of the same sample.
    pub totals: HostTotals,
    /// The newest is last. `None` if this user may not read them.
    pub kernel_messages: Option<Vec<KernelMessage>>,
}

impl HostUsage {
    /// Returns the consumers with a known amount, the largest first.
    pub fn ranked(&self, resource: Resource) -> Vec<&Consumer> {
        let known = self.consumers.iter().filter_map(|c| Some((c.amount(resource)?, c)));
        known.sorted_by(|a, b| b.0.total_cmp(&a.0)).map(|(_, consumer)| consumer).collect()
    }

    /// Returns the largest consumer that uses anything. Our own work is not load.
    pub fn top(&self, resource: Resource) -> Option<&Consumer> {
        let mut ranked = self.ranked(resource).into_iter();
        ranked.find(|c| c.name != ConsumerName::Etcdtop && c.amount(resource) >= Some(MIN_AMOUNT))
    }

    /// Returns the consumer with the etcd process that has this id. Inside k3s, etcd has none.
    pub fn of_etcd(&self, pid: u32) -> Option<&Consumer> {
        self.consumers.iter().find(|consumer| consumer.name == ConsumerName::Etcd(pid))
    }

    /// Returns the consumer that takes so much of a resource that an etcd can suffer. It is never an etcd.
    pub fn culprit(&self, resource: Resource) -> Option<&Consumer> {
        let of_etcd = self.consumers.iter().filter(|c| matches!(c.name, ConsumerName::Etcd(_)));
        let own = of_etcd.filter_map(|c| c.amount(resource)).sum();
        self.ranked(resource).into_iter().find(|c| c.can_be_culprit() && self.stands_out(c, resource, own))
    }

    /// Returns the consumer that has written far more than an etcd, on average since their starts.
    pub fn heavy_earlier_writer(&self, etcd_pid: u32) -> Option<(&Consumer, BytesWritten)> {
        let least = MIN_DISK_RATE.as_f64() / 2.0;
        let least = least.max(2.0 * self.of_etcd(etcd_pid)?.written?.rate());
        let others = self.consumers.iter().filter(|consumer| consumer.can_be_culprit());
        let writers = others.filter_map(|consumer| Some((consumer, consumer.written?)));
        let heavy =
            writers.filter(|(_, written)| written.rate() >= least && written.bytes >= MIN_EARLIER_BYTES);
        heavy.max_by(|a, b| a.1.rate().total_cmp(&b.1.rate()))
    }

    /// Returns the traffic of etcd's disks that neither etcd nor a consumer with counters per disk explains.
    fn unexplained_disk_rate(&self) -> Option<f64> {
        let known =
            self.consumers.iter().filter(|c| c.is_per_disk || matches!(c.name, ConsumerName::Etcd(_)));
        Some(self.disk?.rates.total().as_f64() - known.filter_map(|c| c.amount(Resource::Disk)).sum::<f64>())
    }

    fn stands_out(&self, consumer: &Consumer, resource: Resource, of_etcd: f64) -> bool {
        let Some(amount) = consumer.amount(resource) else { return false };
        match resource {
            Resource::Disk | Resource::Space => {
                // Bytes that go to another disk are missing in the traffic of etcd's disks.
                let can_be_on_disk = consumer.is_per_disk
                    || self.unexplained_disk_rate().is_none_or(|rest| rest >= amount / 2.0);
                can_be_on_disk && amount >= MIN_DISK_RATE.as_f64().max(2.0 * of_etcd)
            }
            Resource::Cpu => {
                self.totals.cpu_busy >= Some(BUSY_CPUS)
                    && amount >= of_etcd.max(LARGE_SHARE * f64::from(self.totals.core_count))
            }
            Resource::Memory => {
                let Ok(memory) = self.totals.memory else { return false };
                memory.available.share_of(memory.total) <= LOW_MEMORY
                    && consumer.memory.share_of(memory.total) >= LARGE_SHARE
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::host_usage;

    const MIB: u64 = 1 << 20;

    fn culprit(resource: Resource, change: impl FnOnce(&mut HostUsage)) -> Option<String> {
        let mut usage = host_usage();
        change(&mut usage);
        usage.culprit(resource).map(ToString::to_string)
    }

    fn writes(bytes: u64) -> DiskRates {
        DiskRates { reads: Bytes(0), writes: Bytes(bytes) }
    }

    #[test]
    fn writer_stands_out_only_if_its_bytes_can_be_on_the_disk_of_etcd() {
        for (rate, is_per_disk, on_disk, is_named) in [
            (7 * MIB, true, Some(8 * MIB), true),
            (7 * MIB, false, Some(8 * MIB), true),
            (7 * MIB, false, None, true),
            (7 * MIB, false, Some(MIB / 2), false),
            (30 * MIB, false, Some(7 * MIB), false),
            (MIB / 2, true, Some(MIB), false),
        ] {
            let named = culprit(Resource::Disk, |usage| {
                usage.consumers[1].disk = Some(writes(rate));
                usage.consumers[1].is_per_disk = is_per_disk;
                usage.disk = on_disk.map(|bytes| DiskTraffic { rates: writes(bytes), write_time: None });
            });
            assert_eq!(named.as_deref(), is_named.then_some("pod logging/loki-0"), "{rate} of {on_disk:?}");
        }
    }

    #[test]
    fn etcd_and_etcdtop_are_never_the_culprit() {
        for name in [ConsumerName::Etcd(7), ConsumerName::Etcdtop] {
            let named = culprit(Resource::Disk, |usage| {
                usage.consumers[1].disk = Some(writes(90 * MIB));
                usage.consumers[1].name = name;
            });
            assert_eq!(named, None);
        }
    }

    #[test]
    fn large_consumer_stands_out_only_if_the_host_is_short() {
        for (resource, is_short) in
            [Resource::Cpu, Resource::Memory].into_iter().cartesian_product([false, true])
        {
            let named = culprit(resource, |usage| {
                usage.consumers[1].cores = Some(2.0);
                usage.consumers[1].memory = Bytes(3_000 * MIB);
                if is_short {
                    usage.totals.cpu_busy = Some(0.97);
                    usage.totals.memory.as_mut().unwrap().available = Bytes(300 * MIB);
                }
            });
            assert_eq!(named.as_deref(), is_short.then_some("pod logging/loki-0"), "{resource}");
        }
    }
}
