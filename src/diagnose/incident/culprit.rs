//! Names the program behind a finding about disk, CPU or memory, or says where the user can find it.
//!
//! The rule:
//! 1. The cause or the signal of the finding names the resource. A member that only responds late is suspected
//!    to wait for its disk (an fsync of 100 ms or more), or else for a CPU.
//!    A hung member that gets almost no CPU time is always suspected to wait for a CPU.
//! 2. Only a member of this host gets a culprit. For the disk or the CPUs of another host, a step says to look there.
//! 3. The culprit is the top consumer that stands out now (`HostUsage::culprit`).
//!    A full disk gets no new culprit, nor does an etcd that its own CPU limit throttles.
//! 4. A culprit stays while it pauses. Another consumer of the same resource replaces it only with at least half
//!    of its peak.
//! 5. The user is told to stop or limit the culprit, unless it is essential.
//!
//! Example: fsyncs are slow while `export.service` writes 118 MiB/s, so it is the culprit. It stops, and the finding
//! lasts. A pod that then writes 2 MiB/s does not replace it. A pod that writes 80 MiB/s does.

use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::reports::{Culprit, ResourceReport};
use crate::diagnose::finding::{Finding, MemberKey};
use crate::diagnose::signals::names;
use crate::model::host::cores;
use crate::model::host::usage::{Consumer, HostUsage, Resource};
use crate::model::log::Cause;
use crate::model::units::age;
use crate::model::{ClusterEvidence, MemberState, MemberView, Sentence, sentence};

/// From this share of throttled periods on, etcd waits for its own limit, and not for other programs.
const MIN_THROTTLED: f64 = 0.25;
/// From this share of time in the run queue on, the lack of a CPU can explain why a member is hung.
const STARVED: f64 = 0.9;
/// etcd's default heartbeat interval, in seconds. A longer fsync makes a heartbeat late.
const HEARTBEAT: f64 = 0.1;

/// Returns `None` if the finding is about no resource.
pub(super) fn search_consumers(input: &Evidence<'_>, finding: &Finding) -> Option<ResourceReport> {
    let view = input.view;
    let members = affected_members(input, finding);
    let proven = proven_resource(input, finding);
    let resource = match proven {
        Some(resource) => resource,
        None => suspected_resource(input, finding, members.first()?)?,
    };
    let local = members.iter().copied().find(|m| view.is_local(m));
    let remote = members.iter().copied().find(|m| !view.is_local(m));
    let mut report = ResourceReport {
        resource,
        is_proven: proven.is_some(),
        is_on_this_host: local.is_some(),
        culprit: None,
        culprit_observations: Vec::new(),
        other_observations: Vec::new(),
        steps: NextStep::default(),
    };
    if let Some(m) = local {
        report.culprit = finding.culprit().cloned();
        match resource {
            Resource::Space => report.other_observations = describe_space(view, m),
            Resource::Cpu if is_throttled(view, m) => {}
            Resource::Disk | Resource::Cpu | Resource::Memory => {
                compare_consumers(view, finding, m, &mut report);
            }
        }
        if let Some(stop) = report.culprit.as_ref().and_then(|culprit| culprit.step.clone()) {
            report.steps = if remote.is_some() { stop.on(sentence!("the host of {}", m)) } else { stop };
        }
    }
    let needs_other_host = remote.is_some() || local.is_none();
    if needs_other_host && let Some(look) = look_on_other_host(view, resource, remote) {
        report.steps = report.steps.then(look);
    }
    Some(report)
}

/// Gives the culprit to the parts about the same resource of this host.
/// A part can last longer than the finding that explains it.
pub(super) fn share_with_parts(input: &Evidence<'_>, finding: &mut Finding) {
    let Some(ResourceReport { resource, culprit: Some(culprit), .. }) = &finding.context.resource else {
        return;
    };
    for part in &mut finding.context.parts {
        let is_local = part.rows(input.view).iter().any(|m| input.view.is_local(m));
        if is_local && proven_resource(input, part) == Some(*resource) {
            part.context.kept_culprit = Some(culprit.clone());
        }
    }
}

fn affected_members<'a>(input: &Evidence<'a>, finding: &Finding) -> Vec<&'a MemberView> {
    let mut members = finding.rows(input.view);
    // An outage has all members that do not serve, and only some of them stall.
    if finding.is_unavailability() && members.len() > 1 {
        members.retain(|m| input.stall_of(m).is_some());
    }
    members
}

/// Only the cause counts. The findings that it explains can be about anything.
fn proven_resource(input: &Evidence<'_>, finding: &Finding) -> Option<Resource> {
    match finding.cause {
        Some(Cause::SlowDisk) => Some(Resource::Disk),
        Some(Cause::DiskFull) => Some(Resource::Space),
        Some(Cause::OutOfMemory) => Some(Resource::Memory),
        _ => input.signal_of(finding)?.resource,
    }
}

/// A member responds late if it waits for its disk or for a CPU.
fn suspected_resource(input: &Evidence<'_>, finding: &Finding, m: &MemberView) -> Option<Resource> {
    let waiting = input.view.known_host(m).and_then(|host| host.cpu_wait.ok()?.waiting);
    if finding.is_unavailability() && m.state == MemberState::Hung && waiting >= Some(STARVED) {
        return Some(Resource::Cpu);
    }
    if !matches!(finding.cause, Some(Cause::LateHeartbeats | Cause::Stalled)) {
        return None;
    }
    let mut own = input.signals.iter().filter(|r| r.member == MemberKey::of(m));
    let has_slow_fsync = own.any(|r| r.signal.name == names::FSYNC && r.number() >= HEARTBEAT);
    Some(if has_slow_fsync { Resource::Disk } else { Resource::Cpu })
}

fn is_throttled(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    evidence.known_host(m).and_then(|host| host.cpu_wait.ok()?.throttled) >= Some(MIN_THROTTLED)
}

/// Updates the culprit in `report` with the consumers of now.
fn compare_consumers(view: &ClusterEvidence, finding: &Finding, m: &MemberView, report: &mut ResourceReport) {
    let resource = report.resource;
    // The consumers of now say nothing about a problem of the past.
    let usage = if finding.life.is_lasting() { view.usage_beside(m) } else { None };
    let top = usage.and_then(|usage| top_consumer(view, usage, resource, m));
    match (finding.culprit(), top) {
        (Some(earlier), Some(top)) if outweighs(earlier, &top) => {
            report.culprit_observations = vec![describe_earlier(earlier), top.line];
        }
        (earlier, Some(mut top)) => {
            if let Some(earlier) = earlier
                && is_same_culprit(earlier, &top)
            {
                top.peak = top.peak.max(earlier.peak);
            }
            report.culprit_observations = vec![top.line.clone()];
            report.culprit = Some(top);
        }
        (Some(earlier), None) => report.culprit_observations = vec![describe_earlier(earlier)],
        (None, None) => {
            if let Some(usage) = usage {
                report.other_observations = describe_absence(view, usage, resource, m);
            } else if view.host_usage.is_none()
                && resource != Resource::Memory
                && finding.next.action().is_none()
            {
                let look = format!("see the top consumers of the {resource}");
                report.steps = NextStep::with_action(look, Action::ShowHost);
            }
        }
    }
}

fn is_same_culprit(a: &Culprit, b: &Culprit) -> bool {
    a.resource == b.resource && a.consumer == b.consumer
}

/// A finding lasts for some time after its culprit has stopped. A much smaller consumer has not caused it.
fn outweighs(earlier: &Culprit, top: &Culprit) -> bool {
    earlier.resource == top.resource && earlier.consumer != top.consumer && top.peak < earlier.peak / 2.0
}

fn describe_earlier(culprit: &Culprit) -> Sentence {
    sentence!("earlier: {}", &culprit.line)
}

/// `remote` is `None` for a finding about a log file, which has no member.
fn look_on_other_host(
    view: &ClusterEvidence,
    resource: Resource,
    remote: Option<&MemberView>,
) -> Option<NextStep> {
    if !matches!(resource, Resource::Disk | Resource::Cpu) {
        return None;
    }
    let host = match remote {
        Some(m) if view.can_host_tell_more(m) => sentence!("the host of {}", m),
        None if view.installation().row().can_inspect_host => "its host".into(),
        _ => return None,
    };
    Some(NextStep::shell(format!("find the top consumers of the {resource}"), "etcdtop diagnose").on(host))
}

/// The kernel does not say to which file system of a disk a program writes, so no writer is blamed.
fn describe_space(view: &ClusterEvidence, m: &MemberView) -> Vec<Sentence> {
    let mut lines = Vec::new();
    if let Some(disk) = view.shown_disk(m)
        && let Some(contents) = disk.describe_contents()
    {
        lines.push(format!("on the file system of {}: {contents}", disk.directory).into());
    }
    if let Some(usage) = view.usage_beside(m)
        && let Some(writer) = usage.culprit(Resource::Space)
    {
        lines.push(describe(usage, writer, Resource::Space, m));
    }
    lines
}

fn top_consumer(
    view: &ClusterEvidence,
    usage: &HostUsage,
    resource: Resource,
    m: &MemberView,
) -> Option<Culprit> {
    let consumer = usage.culprit(resource)?;
    let mut line = describe(usage, consumer, resource, m);
    let of_etcd = view.known_host(m).and_then(|host| usage.of_etcd(host.pid)?.format_amount(resource));
    if let Some(amount) = of_etcd {
        line.push(format!("; etcd {amount}"));
    }
    Some(Culprit {
        consumer: consumer.name.clone(),
        label: consumer.to_string(),
        line,
        step: stop_step(usage, consumer, resource),
        resource,
        peak: consumer.amount(resource)?,
    })
}

fn stop_step(usage: &HostUsage, consumer: &Consumer, resource: Resource) -> Option<NextStep> {
    if consumer.is_essential {
        return None;
    }
    let stop = NextStep::from(format!("stop or limit {consumer}"));
    let has_unknown_disk = resource == Resource::Disk && usage.disk.is_none() && !consumer.is_per_disk;
    Some(if has_unknown_disk { stop.only_if("if it uses the disk of etcd") } else { stop })
}

fn describe(usage: &HostUsage, consumer: &Consumer, resource: Resource, m: &MemberView) -> Sentence {
    let rates = consumer.disk.unwrap_or_default();
    let (transfer, preposition) = if resource == Resource::Disk && rates.reads > rates.writes {
        (format!("reads {}/s", rates.reads), "from")
    } else {
        (format!("writes {}/s", rates.writes), "to")
    };
    let amount = match resource {
        Resource::Disk | Resource::Space if consumer.is_per_disk => {
            return sentence!("{consumer} {transfer} {preposition} the disk of {}", m);
        }
        Resource::Disk | Resource::Space => format!("{transfer} (all disks)"),
        Resource::Cpu => {
            format!("uses {} of {}", cores(consumer.cores.unwrap_or(0.0)), usage.totals.core_count)
        }
        Resource::Memory => {
            format!("uses {} of {}", consumer.memory, usage.totals.memory.unwrap_or_default().total)
        }
    };
    sentence!("{consumer} {amount} on the host of {}", m)
}

/// Returns nothing before the second reading. A job can pause for longer than a command looks.
fn describe_absence(
    view: &ClusterEvidence,
    usage: &HostUsage,
    resource: Resource,
    m: &MemberView,
) -> Vec<Sentence> {
    if usage.span.is_zero() {
        return Vec::new();
    }
    let time = age(usage.span);
    let gap = usage.blind_spot.map(|reason| format!(" ({reason})")).unwrap_or_default();
    let mut lines = vec![sentence!("no other consumer of the {resource} stood out in the last {time}{gap}")];
    if resource == Resource::Disk
        && let Some(pid) = view.known_host(m).map(|host| host.pid)
        && let Some((writer, written)) = usage.heavy_earlier_writer(pid)
    {
        let time = age(written.age);
        lines.push(sentence!(
            "but {writer} has written {} (all disks) since its start {time} ago",
            written.bytes.to_string()
        ));
    }
    lines
}
