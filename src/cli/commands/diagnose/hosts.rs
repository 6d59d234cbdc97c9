//! The host of each member, in `diagnose -o json`.

use serde::Serialize;

use crate::diagnose::readings::resources::MemberResources;
use crate::model::{Bytes, ClusterEvidence, MemberId, MemberView, UntrustedText};

#[derive(Serialize)]
pub(super) struct HostJson<'a> {
    member_id: Option<MemberId>,
    #[serde(flatten)]
    resources: MemberResources,
    #[serde(flatten)]
    process: ProcessJson<'a>,
}

impl<'a> HostJson<'a> {
    pub(super) fn new(evidence: &'a ClusterEvidence, m: &MemberView, resources: MemberResources) -> Self {
        Self { member_id: m.id, resources, process: ProcessJson::read(evidence, m).unwrap_or_default() }
    }
}

/// What only the process of a member on this host shows.
#[derive(Default, Serialize)]
struct ProcessJson<'a> {
    pid: Option<u32>,
    data_dir: Option<&'a UntrustedText>,
    disk_free: Option<Bytes>,
    disk_size: Option<Bytes>,
    file_system: Option<&'a UntrustedText>,
    disk_kind: Option<&'a str>,
    disk_busy: Option<f64>,
    memory_total: Option<Bytes>,
    memory_available: Option<Bytes>,
    memory_limit: Option<Bytes>,
    cpu_limit: Option<f64>,
    cpu_throttled: Option<f64>,
    cpu_waiting: Option<f64>,
    cpu_pressure: Option<f64>,
    cpu_steal: Option<f64>,
    quota_backend_bytes: Option<&'a UntrustedText>,
    auto_compaction_mode: Option<&'a UntrustedText>,
    auto_compaction_retention: Option<&'a UntrustedText>,
    api_server_compaction_interval: Option<&'a UntrustedText>,
    log_warnings: Option<Vec<String>>,
    unknown: Vec<String>,
}

impl<'a> ProcessJson<'a> {
    fn read(evidence: &'a ClusterEvidence, m: &MemberView) -> Option<Self> {
        let mut json = Self::default();
        let Some(host) = json.known("process", evidence.of(m).host.as_deref()?) else { return Some(json) };
        json.pid = Some(host.pid);
        if let Some(disk) = json.known("disk", &host.disk) {
            json.disk_free = Some(disk.free);
            json.disk_size = Some(disk.size);
            json.data_dir = Some(&disk.directory);
            json.file_system = disk.file_system.as_ref();
            json.disk_kind = json.known("disk_kind", &disk.kind).copied();
            json.disk_busy = json.known("disk_busy", &disk.busy).copied().map(rounded);
        }
        if let Some(memory) = json.known("memory", &evidence.host_totals.memory) {
            json.memory_total = Some(memory.total);
            json.memory_available = Some(memory.available);
        }
        json.memory_limit = json.known("memory_limit", &host.memory_limit).copied().flatten();
        json.cpu_limit = json.known("cpu_limit", &host.cpu_limit).copied().flatten();
        if let Some(wait) = json.known("cpu_wait", &host.cpu_wait) {
            json.cpu_throttled = wait.throttled.map(rounded);
            json.cpu_waiting = wait.waiting.map(rounded);
            json.cpu_pressure = evidence.host_totals.pressure.cpu.map(rounded);
            json.cpu_steal = wait.steal.map(rounded);
        }
        if let Some(flags) = json.known("flags", &host.flags) {
            json.quota_backend_bytes = flags.quota.as_ref();
            json.auto_compaction_mode = flags.compaction_mode.as_ref();
            json.auto_compaction_retention = flags.compaction_retention.as_ref();
        }
        json.api_server_compaction_interval = json.known("api_server", &host.api_server_interval);
        json.log_warnings = evidence
            .of(m)
            .log
            .as_deref()
            .and_then(|log| json.known("log_warnings", log))
            .and(evidence.logged_warnings(m));
        Some(json)
    }

    /// Notes the reason if the value is unknown.
    fn known<T>(&mut self, name: &str, value: &'a Result<T, impl std::fmt::Display>) -> Option<&'a T> {
        value.as_ref().inspect_err(|reason| self.unknown.push(format!("{name}: {reason}"))).ok()
    }
}

fn rounded(share: f64) -> f64 {
    (share * 100.0).round() / 100.0
}
