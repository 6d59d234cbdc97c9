//! What the services, pods and processes of this host use, and what else only its kernel knows.

mod attribution;

use std::fmt;
use std::time::Duration;

use jiff::Timestamp;

pub use self::attribution::Attribution;
use super::{DataDisk, HostTotals, MemberHost, cores};
use crate::model::text::printable;
use crate::model::{Bytes, Ordered, UntrustedText};

/// A smaller amount would be shown as `0.00 cores`.
const MIN_AMOUNT: f64 = 0.005;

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

/// A service, pod, container or program, and what it uses. Rates are the average of the last 30 s or less.
#[derive(Clone, Debug, PartialEq)]
pub struct Consumer {
    pub name: ConsumerName,
    /// `None` if several of its processes are active, or none is left.
    pub pid: Option<u32>,
    /// Whether it has a process now.
    pub is_running: bool,
    /// Whether the user must not stop it: it has or supervises an etcd, a part of a control plane, or something
    /// that these need.
    pub is_essential: bool,
    /// `None` until the second reading, and without permission.
    pub disk: Option<DiskRates>,
    /// Whether `disk` counts only the disks of etcd. The kernel tells disks apart only for a cgroup v2 with
    /// the `io` controller.
    pub is_per_disk: bool,
    /// `None` until the second reading.
    pub cores: Option<f64>,
    /// In cores.
    pub cpu_limit: Option<f64>,
    /// Anonymous and shared memory. The kernel can drop the page cache, so that does not count.
    pub memory: Bytes,
    pub memory_limit: Option<Bytes>,
}

impl fmt::Display for ConsumerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pod { namespace, name } => write!(f, "pod {namespace}/{name}"),
            Self::UnnamedPod(uid) => write!(f, "pod {uid}"),
            Self::Container(name) => write!(f, "container {name}"),
            Self::Service(name) => write!(f, "{name}"),
            Self::Process(name) => write!(f, "program {name}"),
            Self::Etcd(pid) => write!(f, "etcd (pid {pid})"),
            Self::Kernel => f.write_str("the kernel"),
            Self::Etcdtop => f.write_str("this etcdtop"),
        }
    }
}

impl fmt::Display for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.name, self.pid) {
            (ConsumerName::Process(name), Some(pid)) => write!(f, "{name} (pid {pid})"),
            (name, _) => name.fmt(f),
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
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct DiskTraffic {
    pub rates: DiskRates,
    /// The share of the time with a request, as `%util` of iostat.
    pub busy: f64,
    /// The same for the busiest of etcd's logical volumes, RAIDs and partitions. Requests also queue there.
    pub layer_busy: f64,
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
    /// If the kernel kills a whole cgroup, as that of a pod, it logs its first victim twice.
    pub fn repeats(&self, earlier: &Self) -> bool {
        self.at.duration_since(earlier.at).as_secs() < 1 && self.summary() == earlier.summary()
    }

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
    /// Whether the kernel can count the disks of each cgroup. systemd must still turn that on.
    pub has_io_controller: bool,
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
        known.ordered_by(|a, b| b.0.total_cmp(&a.0)).map(|(_, consumer)| consumer).collect()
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

    /// Returns a text such as `writes 8.0 MiB/s, and etcd 4.0 KiB/s of it`, about the disks of this etcd.
    pub(crate) fn describe_disk_traffic(&self, etcd_pid: Option<u32>) -> Option<String> {
        let disk = self.disk?.rates;
        let own = etcd_pid.and_then(|pid| self.of_etcd(pid)?.disk);
        let (verb, total, own) = if disk.reads > disk.writes {
            ("reads", disk.reads, own.map(|own| own.reads))
        } else {
            ("writes", disk.writes, own.map(|own| own.writes))
        };
        // The kernel counts the write of a process before the disk gets it.
        Some(match own.filter(|own| *own <= total) {
            Some(own) => format!("{verb} {total}/s, and etcd {own}/s of it"),
            None => format!("{verb} {total}/s"),
        })
    }
}
