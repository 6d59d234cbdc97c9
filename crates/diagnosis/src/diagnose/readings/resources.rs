//! Disk, CPU, memory and load of a member, each with its top consumer. No threshold decides what they show.

mod load;

use itertools::Itertools;
use serde::Serialize;

pub use self::load::{MemberLoad, member_load};
use super::reading::{Aggregate, Reading};
use crate::diagnose::finding::{Finding, Layer, MemberKey};
use crate::diagnose::signals::names;
use crate::model::host::usage::{Consumer, ConsumerName, HostUsage, Resource};
use crate::model::host::{DataDisk, MemberHost, cores};
use crate::model::units::{percent, quantity};
use crate::model::{ClusterEvidence, MemberView, Severity};

/// Returns the severity of the worst finding above a note that a member has about a resource.
pub fn severity_of(findings: &[Finding], m: &MemberView, resource: Resource) -> Option<Severity> {
    problems_of(findings, m).filter(|f| f.resource() == Some(resource)).map(|f| f.severity).max()
}

/// Returns the findings above a note that are about a member.
pub fn problems_of<'a>(
    findings: &'a [Finding],
    m: &MemberView,
) -> impl Iterator<Item = &'a Finding> + use<'a> {
    let key = MemberKey::of(m);
    findings.iter().filter(move |f| f.is_problem() && f.members.contains(&key))
}

/// The state of one resource. All texts are safe to print.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ResourceRow {
    /// The values of now, such as `nvme0n1 99% busy, 31 GiB free`.
    pub summary: String,
    /// The severity of the worst finding about it, above a note.
    pub severity: Option<Severity>,
    /// The top consumer with its amount, such as `pod logging/loki-0 118 MiB/s`.
    pub top: Option<String>,
    pub top_consumer: Option<String>,
    /// Bytes per second, cores or bytes.
    pub top_value: Option<f64>,
    #[serde(skip)]
    pub top_name: Option<ConsumerName>,
}

/// The four rows of one member.
#[derive(Clone, Debug, Serialize)]
pub struct MemberResources {
    pub member: String,
    /// Whether the member is on this host. Other members have only the values of `/metrics`.
    pub is_local: bool,
    /// Says which top consumers are missing, and why.
    pub blind_spot: Option<&'static str>,
    pub disk: ResourceRow,
    pub cpu: ResourceRow,
    pub memory: ResourceRow,
    pub load: LoadRow,
}

/// The row about the load, with its numbers.
#[derive(Clone, Debug, Serialize)]
pub struct LoadRow {
    pub summary: String,
    pub severity: Option<Severity>,
    pub top: Option<String>,
    #[serde(flatten)]
    pub values: MemberLoad,
}

impl MemberResources {
    pub fn new(
        evidence: &ClusterEvidence,
        signals: &[Reading],
        findings: &[Finding],
        m: &MemberView,
    ) -> Self {
        let key = MemberKey::of(m);
        let sources = MemberSources {
            signals: signals.iter().filter(|r| r.member == key && !r.is_since_start).collect(),
            host: evidence.known_host(m),
            disk: evidence.shown_disk(m),
            usage: evidence.usage_beside(m),
        };
        let severity = |resource| severity_of(findings, m, resource);
        let load_problems = problems_of(findings, m).filter(|f| f.layer == Some(Layer::Load));
        let load = member_load(evidence, signals, m);
        Self {
            member: m.label(),
            is_local: evidence.is_local(m),
            blind_spot: blind_spot(evidence, m),
            disk: sources.row(
                Resource::Disk,
                sources.disk(),
                severity(Resource::Disk).max(severity(Resource::Space)),
            ),
            cpu: sources.row(Resource::Cpu, sources.cpu(m), severity(Resource::Cpu)),
            memory: sources.row(Resource::Memory, sources.memory(), severity(Resource::Memory)),
            load: LoadRow {
                summary: load.describe(),
                severity: load_problems.map(|f| f.severity).max(),
                top: load.describe_top(),
                values: load,
            },
        }
    }
}

fn blind_spot(evidence: &ClusterEvidence, m: &MemberView) -> Option<&'static str> {
    Some(match evidence.usage_beside(m) {
        Some(usage) if usage.span.is_zero() => "the top consumers need a longer --for",
        Some(usage) => usage.blind_spot?,
        None if evidence.is_local(m) => "the processes of this host were not read",
        None if evidence.can_host_tell_more(m) => "for the top consumers, run etcdtop there",
        None => "etcdtop cannot inspect its host",
    })
}

/// What is known about one member.
struct MemberSources<'a> {
    signals: Vec<&'a Reading>,
    host: Option<&'a MemberHost>,
    disk: Option<&'a DataDisk>,
    usage: Option<&'a HostUsage>,
}

impl MemberSources<'_> {
    fn now(&self, signal: &str) -> Option<String> {
        self.signals.iter().find(|r| r.signal.name == signal)?.format(Aggregate::Now)
    }

    fn row(&self, resource: Resource, parts: Vec<Option<String>>, severity: Option<Severity>) -> ResourceRow {
        let summary = parts.into_iter().flatten().join(", ");
        let summary = if summary.is_empty() { "unknown".into() } else { summary };
        let mut top = self.usage.and_then(|usage| usage.top(resource));
        if resource == Resource::Disk
            && let Some(usage) = self.usage
        {
            let is_unknown =
                usage.has_unexplained_disk_traffic() && usage.large_consumers(resource).is_empty();
            top = if is_unknown { None } else { usage.main_disk_user().or(top) };
        }
        ResourceRow {
            summary,
            severity,
            top: top.and_then(|consumer| self.describe_top(consumer, resource)),
            top_consumer: top.map(|consumer| consumer.label(self.host)),
            top_value: top.and_then(|consumer| consumer.amount(resource)),
            top_name: top.map(|consumer| consumer.name.clone()),
        }
    }

    fn describe_top(&self, consumer: &Consumer, resource: Resource) -> Option<String> {
        let scope = if resource == Resource::Disk && !consumer.is_per_disk { " (all disks)" } else { "" };
        Some(format!("{} {}{scope}", consumer.short_label(self.host), consumer.format_amount(resource)?))
    }

    fn disk(&self) -> Vec<Option<String>> {
        match self.disk {
            Some(disk) => vec![
                disk.busy.ok().map(|busy| format!("{} {} busy", disk.name(), percent(busy))),
                self.unexplained_traffic(),
                Some(format!("{} free", disk.free)),
            ],
            None => vec![
                self.now(names::FSYNC).map(|time| format!("fsync p99 {time}")),
                self.now(names::DB_SIZE).map(|size| format!("db {size}")),
            ],
        }
    }

    /// Returns the rate of a saturated disk, if that of the top consumer cannot stand for it.
    fn unexplained_traffic(&self) -> Option<String> {
        let usage =
            self.usage.filter(|usage| usage.is_disk_saturated() && usage.has_unexplained_disk_traffic())?;
        usage.describe_disk_traffic(None)
    }

    /// Returns the row of etcd in the process table. The top consumer comes from that table too.
    fn etcd_consumer(&self) -> Option<&Consumer> {
        self.usage?.of_etcd(self.host?.pid)
    }

    fn cpu(&self, m: &MemberView) -> Vec<Option<String>> {
        let own = self.etcd_cores().map(|used| match self.core_count(m) {
            Some(count) => format!("etcd {used:.2} of {}", quantity(count, "core")),
            None => format!("etcd {}", cores(used)),
        });
        if let Some(limit) = self.host.and_then(|host| host.cpu_limit.ok()?) {
            return vec![own, Some(format!("limit {limit:.2}"))];
        }
        let busy = self.usage.and_then(|usage| usage.totals.cpu_busy);
        vec![own, busy.map(|busy| format!("host {} busy", percent(busy)))]
    }

    fn etcd_cores(&self) -> Option<f64> {
        if let Some(used) = self.etcd_consumer().and_then(|etcd| etcd.cores) {
            return Some(used);
        }
        Some(self.signals.iter().find(|r| r.signal.name == names::CPU)?.now?.number)
    }

    fn core_count(&self, m: &MemberView) -> Option<u64> {
        match self.usage {
            Some(usage) => Some(usage.totals.core_count.into()),
            // For a member on another host, GOMAXPROCS stands for the number of cores.
            None => m.metrics.as_ref()?.max_cores,
        }
    }

    fn memory(&self) -> Vec<Option<String>> {
        let own = self.etcd_memory();
        let limit = self.host.and_then(|host| host.lowest_memory_limit().ok()?);
        match self.usage.and_then(|usage| usage.totals.memory.ok()) {
            Some(memory) if limit.is_none_or(|limit| limit > memory.available) => {
                vec![own, Some(format!("{} available", memory.available))]
            }
            _ => vec![own, limit.map(|limit| format!("limit {limit}"))],
        }
    }

    fn etcd_memory(&self) -> Option<String> {
        if let Some(etcd) = self.etcd_consumer() {
            return Some(format!("etcd {}", etcd.memory));
        }
        if let Some(memory) = self.host.and_then(|host| host.memory.ok()) {
            return Some(format!("etcd {}", memory.anonymous));
        }
        Some(format!("etcd {} resident", self.now(names::MEMORY)?))
    }
}
