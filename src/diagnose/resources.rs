//! Disk, CPU, memory and load of a member, each with its top consumer. No threshold decides what they show.

mod load;

use itertools::Itertools;
use serde::Serialize;

pub use self::load::{MemberLoad, member_load};
use super::finding::{Finding, Layer, MemberKey};
use super::readings::{Aggregate, Reading};
use super::signals::{all_signals, names};
use crate::model::host::usage::{Consumer, HostUsage, Resource};
use crate::model::host::{MemberHost, cores};
use crate::model::log::Cause;
use crate::model::units::percent;
use crate::model::{ClusterEvidence, MemberView, Severity};

/// Returns the resource of a host that a finding is about. Of merged findings, the cause comes first.
pub fn resource_of(finding: &Finding) -> Option<Resource> {
    finding.parts().iter().find_map(|part| match part.cause {
        Some(Cause::SlowDisk) => Some(Resource::Disk),
        Some(Cause::DiskFull) => Some(Resource::Space),
        Some(Cause::OutOfMemory) => Some(Resource::Memory),
        Some(Cause::LateHeartbeats | Cause::Stalled) => Some(Resource::Cpu),
        _ => {
            let (name, _) = part.signal.as_ref()?;
            all_signals().find(|signal| signal.name == *name)?.resource
        }
    })
}

/// Returns the severity of the worst finding above a note that a member has about a resource.
pub fn severity_of(findings: &[Finding], m: &MemberView, resource: Resource) -> Option<Severity> {
    problems_of(findings, m).filter(|f| resource_of(f) == Some(resource)).map(|f| f.severity).max()
}

fn problems_of<'a>(findings: &'a [Finding], m: &MemberView) -> impl Iterator<Item = &'a Finding> + use<'a> {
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
    /// The top consumer with its amount, such as `pod logging/loki-0, 118 MiB/s`.
    pub top: Option<String>,
    pub top_consumer: Option<String>,
    /// Bytes per second, cores or bytes.
    pub top_value: Option<f64>,
}

/// The four rows of one member.
#[derive(Clone, Debug, Serialize)]
pub struct MemberResources {
    pub member: String,
    /// Whether the member is on this host. Other members have only the values of `/metrics`.
    pub is_local: bool,
    /// What the consumers lack, and why.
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
            usage: evidence.usage_beside(m),
        };
        let severity = |resource| severity_of(findings, m, resource);
        let load_problems = problems_of(findings, m).filter(|f| f.layer == Some(Layer::Load));
        let load = member_load(evidence, signals, m);
        Self {
            member: m.label(),
            is_local: evidence.is_local(m),
            blind_spot: sources.usage.and_then(|usage| usage.blind_spot),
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

/// What is known about one member.
struct MemberSources<'a> {
    signals: Vec<&'a Reading>,
    host: Option<&'a MemberHost>,
    usage: Option<&'a HostUsage>,
}

impl MemberSources<'_> {
    fn now(&self, signal: &str) -> Option<String> {
        self.signals.iter().find(|r| r.signal.name == signal)?.format(Aggregate::Now)
    }

    fn row(&self, resource: Resource, parts: Vec<Option<String>>, severity: Option<Severity>) -> ResourceRow {
        let summary = parts.into_iter().flatten().join(", ");
        let top = self.usage.and_then(|usage| usage.culprit(resource).or(usage.top(resource)));
        ResourceRow {
            summary: if summary.is_empty() { "unknown".into() } else { summary },
            severity,
            top: top.and_then(|consumer| self.describe_top(consumer, resource)),
            top_consumer: top.map(|consumer| consumer.label(self.host)),
            top_value: top.and_then(|consumer| consumer.amount(resource)),
        }
    }

    fn describe_top(&self, consumer: &Consumer, resource: Resource) -> Option<String> {
        let scope = if resource == Resource::Disk && !consumer.is_per_disk { " (all disks)" } else { "" };
        Some(format!("{}, {}{scope}", consumer.label(self.host), consumer.format_amount(resource)?))
    }

    fn disk(&self) -> Vec<Option<String>> {
        match self.host.and_then(|host| host.disk.as_ref().ok()) {
            Some(disk) => vec![
                disk.busy.ok().map(|busy| format!("{} {} busy", disk.name(), percent(busy))),
                Some(format!("{} free", disk.free)),
            ],
            None => vec![
                self.now(names::FSYNC).map(|time| format!("fsync p99 {time}")),
                self.now(names::DB_SIZE).map(|size| format!("db {size}")),
            ],
        }
    }

    fn cpu(&self, m: &MemberView) -> Vec<Option<String>> {
        let own = self.now(names::CPU).map(|used| format!("etcd {used}"));
        let Some(usage) = self.usage else {
            let max_cores = m.metrics.as_ref().and_then(|metrics| metrics.max_cores);
            return vec![own.map(|own| max_cores.iter().fold(own, |own, max| format!("{own} of {max}")))];
        };
        let limit = self.host.and_then(|host| host.cpu_limit.ok()?);
        let busy = usage.cpu_busy.map(|busy| format!("host {} of {}", percent(busy), usage.core_count));
        vec![own, limit.map(|limit| format!("limit {}", cores(limit))).or(busy)]
    }

    fn memory(&self) -> Vec<Option<String>> {
        let own = match self.host.and_then(|host| host.memory.ok()) {
            Some(memory) => Some(format!("etcd {}", memory.anonymous)),
            None => self.now(names::MEMORY).map(|size| format!("etcd {size} resident")),
        };
        let limit = self.host.and_then(|host| host.memory_limit.ok()?);
        match self.usage {
            Some(usage) if limit.is_none_or(|limit| limit > usage.memory_available) => {
                vec![own, Some(format!("{} available", usage.memory_available))]
            }
            _ => vec![own, limit.map(|limit| format!("limit {limit}"))],
        }
    }
}
