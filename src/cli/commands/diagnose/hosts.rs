//! The members on this host, in the output of `diagnose`.

use serde::Serialize;

use super::layout::{paragraph, row};
use crate::model::host::HostValue;
use crate::model::{Bytes, ClusterEvidence, MemberId, MemberView, UntrustedText};
use crate::os::require_linux;

#[derive(Default, Serialize)]
pub(super) struct HostJson<'a> {
    member_id: Option<MemberId>,
    member: String,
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

impl<'a> HostJson<'a> {
    pub(super) fn from_member(evidence: &'a ClusterEvidence, m: &MemberView) -> Option<Self> {
        let mut json = Self { member_id: m.id, member: m.label(), ..Self::default() };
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
    fn known<T>(&mut self, name: &str, value: &'a HostValue<T>) -> Option<&'a T> {
        value.as_ref().inspect_err(|reason| self.unknown.push(format!("{name}: {reason}"))).ok()
    }
}

fn rounded(share: f64) -> f64 {
    (share * 100.0).round() / 100.0
}

/// Returns how to check a log, unless one was read.
/// The findings about members that are down say that already.
pub(super) fn advise_on_unread_logs(evidence: &ClusterEvidence) -> Option<String> {
    if evidence.members.iter().any(|m| evidence.log_of(m).is_some()) {
        return None;
    }
    let m = evidence.responding().min_by_key(|m| {
        (evidence.of(m).log.is_none(), evidence.of(m).host.is_none(), m.id != evidence.leader)
    })?;
    Some(format!("  {}\n", evidence.log_check_advice(m)))
}

pub(super) fn format_table(evidence: &ClusterEvidence) -> String {
    if let Err(reason) = require_linux("inspecting a host", "run etcdtop on the Linux host of a member") {
        return format!("\n{}", paragraph("", reason.to_string()));
    }
    let mut out = String::new();
    for m in &evidence.members {
        match evidence.of(m).host.as_deref() {
            None => {
                for line in evidence.log_lines(m) {
                    out += &paragraph("", format!("log of {}: {line}", m.label()));
                }
            }
            Some(Err(reason)) => {
                out += "\n";
                out += &paragraph("", format!("the host of {} is unknown: {reason}", m.label()));
            }
            Some(Ok(host)) => {
                out.push_str(&format!("\n{} runs on this host as process {}\n", m.label(), host.pid));
                let log = evidence.log_lines(m).into_iter().map(|line| ("log", line));
                let totals = &evidence.host_totals;
                for (label, value) in
                    host.disk_rows(totals).into_iter().chain(host.setting_rows(totals)).chain(log)
                {
                    out += &row(&[&format!("  {label:<15}")], value);
                }
            }
        }
    }
    out
}
