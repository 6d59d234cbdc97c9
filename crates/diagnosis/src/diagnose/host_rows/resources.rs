//! The disk, CPU, memory and load of a member, and its flags for quota and compaction.

use super::row::{HostRow, Topic};
use crate::diagnose::finding::Finding;
use crate::diagnose::readings::Reading;
use crate::diagnose::readings::resources::MemberResources;
use crate::model::cluster::upgrade::minor_of;
use crate::model::host::usage::ConsumerName;
use crate::model::host::{DataDisk, HostTotals, HostValue, MemberHost, StorageFlags, cores, is_zero};
use crate::model::log::entry::SlowRequests;
use crate::model::units::percent;
use crate::model::{Bytes, ClusterEvidence, MemberView, UntrustedText};

/// Each row has its top consumer, unless that is etcd or a finding names it.
pub(super) fn describe_resources(
    evidence: &ClusterEvidence,
    signals: &[Reading],
    findings: &[Finding],
    m: &MemberView,
) -> Vec<HostRow> {
    if !evidence.is_local(m) && !m.state.can_be_measured() {
        return Vec::new();
    }
    let MemberResources { disk, cpu, memory, load, .. } =
        MemberResources::new(evidence, signals, findings, m);
    let host = evidence.known_host(m);
    let is_named = |name: &ConsumerName| {
        host.is_some_and(|host| *name == ConsumerName::Etcd(host.pid))
            || findings.iter().any(|f| f.names_consumer(name))
    };
    let totals = &evidence.host_totals;
    let mut rows = Vec::new();
    for (topic, resource, details) in [
        (Topic::Disk, disk, describe_disk(evidence, m)),
        (Topic::Cpu, cpu, host.map_or_default(|host| describe_cpu(host, totals))),
        (Topic::Memory, memory, host.map_or_default(|host| describe_memory(host, totals))),
    ] {
        let top = resource.top.filter(|_| !resource.top_name.as_ref().is_some_and(is_named));
        let row = HostRow::new(topic, with_top(resource.summary, top));
        rows.push(HostRow { details, mark: resource.severity, ..row });
    }
    if m.state.can_be_measured() {
        let mut values = load.values;
        if values.top_client.take_if(|client| findings.iter().any(|f| f.names_client(&client.name))).is_some()
        {
            values.sent_bytes_per_second = None;
        }
        // A slow write or a small read is usually an effect. A large read is often the cause.
        let slow =
            values.top_request.take_if(|request| request.largest_response <= Some(SlowRequests::LARGE));
        let details = slow.iter().map(|request| format!("slow: {}", request.describe())).collect();
        let row = HostRow::new(Topic::Load, with_top(load.summary, values.describe_top()));
        rows.push(HostRow { details, mark: load.severity, ..row });
    }
    rows
}

fn with_top(summary: String, top: Option<String>) -> String {
    match top {
        Some(top) => format!("{summary}; {top}"),
        None => summary,
    }
}

fn describe<T>(value: &HostValue<T>, text: impl FnOnce(&T) -> String) -> String {
    match value {
        Ok(value) => text(value),
        Err(reason) => format!("unknown ({reason})"),
    }
}

fn describe_disk(evidence: &ClusterEvidence, m: &MemberView) -> Vec<String> {
    if let Some(disk) = evidence.shown_disk(m) {
        let mut lines = describe_file_system(disk);
        let limit = evidence.known_host(m).and_then(MemberHost::describe_io_limit);
        lines.extend(limit.map(|limit| format!("limit: {limit}")));
        return lines;
    }
    let reason = evidence.known_host(m).and_then(|host| host.disk.as_ref().err());
    reason.iter().map(|reason| format!("free space unknown ({reason})")).collect()
}

fn describe_file_system(disk: &DataDisk) -> Vec<String> {
    let file_system = disk.file_system.as_ref().map_or_default(|name| format!("{name}, "));
    let kind = describe(&disk.kind, ToString::to_string);
    let mut lines = vec![format!("{} on {} ({file_system}{kind})", disk.directory, disk.size)];
    lines.extend(disk.describe_contents());
    lines.extend(disk.busy.err().map(|reason| format!("busy time unknown ({reason})")));
    lines.extend(disk.wal_free.map(|free| format!("the disk of the WAL has {free} free")));
    lines
}

fn describe_cpu(host: &MemberHost, totals: &HostTotals) -> Vec<String> {
    let mut limit = describe(&host.cpu_limit, |limit| limit.map_or("none".into(), cores));
    if let (Ok(Some(_)), Some(share)) = (host.cpu_limit, host.cpu_wait.ok().and_then(|wait| wait.throttled)) {
        limit += &format!(", {} throttled", percent(share));
    }
    let wait = describe(&host.cpu_wait, |wait| wait.describe(totals.pressure.cpu));
    vec![format!("limit: {limit}; wait: {wait}")]
}

fn describe_memory(host: &MemberHost, totals: &HostTotals) -> Vec<String> {
    let limit = describe(&host.memory_limit, |_| host.describe_memory_limits().unwrap_or("none".into()));
    let total =
        describe(&totals.memory, |memory| format!("{} of {} available", memory.available, memory.total));
    vec![format!("limit: {limit}; host: {total}")]
}

pub(super) fn describe_storage_flags(evidence: &ClusterEvidence, m: &MemberView) -> Option<HostRow> {
    let host = evidence.known_host(m)?;
    let text = describe(&host.flags, |flags| {
        format!("quota {}; auto-compaction {}", describe_quota(flags), describe_compaction(flags, m))
    });
    let details = vec![format!("API server: {}", describe(&host.api_server_interval, describe_interval))];
    Some(HostRow { details, ..HostRow::new(Topic::Flags, text) })
}

fn describe_quota(flags: &StorageFlags) -> String {
    let Some(text) = &flags.quota else { return "not set (2 GiB)".into() };
    match text.raw().parse::<i64>() {
        Ok(0) => "0 (2 GiB)".into(),
        Ok(..0) => format!("{text} (no quota)"),
        Ok(bytes) => Bytes(bytes.unsigned_abs()).to_string(),
        Err(_) => text.to_string(),
    }
}

fn describe_compaction(flags: &StorageFlags, m: &MemberView) -> String {
    let Some(kept) = flags.compaction_retention.as_ref().filter(|kept| !is_zero(kept)) else {
        return "off".into();
    };
    if flags.lacks_compaction_mode(minor_of(m)) {
        return "off: the config file lacks auto-compaction-mode".into();
    }
    if flags.compaction_mode.as_ref().is_some_and(|mode| mode.raw() == "revision") {
        format!("keeps {kept} revisions")
    } else {
        // A number without a unit means hours.
        format!("keeps {kept}{}", if kept.raw().parse::<u64>().is_ok() { "h" } else { "" })
    }
}

fn describe_interval(interval: &UntrustedText) -> String {
    if is_zero(interval) { "does not compact".into() } else { format!("compacts every {interval}") }
}
