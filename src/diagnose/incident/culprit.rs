//! Names the program behind a finding about disk, CPU or memory, or says where the user can find it.

use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{Culprit, Finding, MemberKey, Pane};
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

pub(super) fn add_culprit(input: &Evidence<'_>, finding: &mut Finding) {
    let view = input.view;
    let mut members = finding.rows(view);
    // An outage has all members that do not serve, and only some of them stall.
    if finding.is_unavailability() && members.len() > 1 {
        members.retain(|m| input.stall_of(m).is_some());
    }
    let proven = resource_of(input, finding);
    let Some(resource) = proven.or_else(|| suspect_of_delays(input, finding, members.first()?)) else {
        return;
    };
    finding.resource = proven;
    let (local, remote): (Vec<_>, Vec<_>) = members.into_iter().partition(|m| view.is_local(m));
    if local.is_empty() || !remote.is_empty() {
        advise_on_other_host(view, finding, resource, remote.first().copied());
    }
    let Some(m) = local.first() else { return };
    finding.pane = Pane::Host;
    match resource {
        Resource::Space => add_space(view, finding, m),
        Resource::Cpu if is_throttled(view, m) => {}
        _ => add_consumer(view, finding, resource, m),
    }
    if let Some(culprit) = &finding.culprit {
        finding.resource = Some(resource);
        // A part can last longer than the finding that explains it.
        for part in finding.merged.iter_mut().filter(|part| resource_of(input, part) == Some(resource)) {
            if part.rows(view).iter().any(|m| view.is_local(m)) {
                part.culprit = Some(culprit.clone());
            }
        }
        if let Some(step) = culprit.step.clone() {
            let step = if remote.is_empty() { step } else { step.on(sentence!("the host of {}", *m)) };
            finding.next.insert_after_actions(step);
        }
    }
}

/// Only a problem that lasts is compared with the consumers of now.
fn add_consumer(view: &ClusterEvidence, finding: &mut Finding, resource: Resource, m: &MemberView) {
    let usage = if finding.life.is_lasting() { view.usage_beside(m) } else { None };
    if let Some(top) = usage.and_then(|usage| find(view, usage, resource, m)) {
        finding.observations.insert(0, top.line.clone());
        match finding.culprit.as_ref().filter(|earlier| earlier.resource == resource) {
            Some(earlier) if earlier.name == top.name => {
                finding.culprit = Some(Culprit { peak: top.peak.max(earlier.peak), ..top });
            }
            // A finding lasts for some time after its culprit has stopped. The next consumer has not caused it.
            Some(earlier) if top.peak < earlier.peak / 2.0 => {
                finding.observations.insert(0, sentence!("earlier: {}", &earlier.line));
            }
            _ => finding.culprit = Some(top),
        }
    } else if let Some(earlier) = &finding.culprit {
        finding.observations.insert(0, sentence!("earlier: {}", &earlier.line));
    } else if let Some(usage) = usage {
        finding.observations.extend(describe_absence(view, usage, resource, m));
    } else if view.host_usage.is_none() && resource != Resource::Memory && finding.next.action().is_none() {
        let look = format!("see the top consumers of the {resource}");
        finding.next.insert_after_actions(NextStep::with_action(look, Action::ShowHost));
    }
}

/// Only the cause counts. The findings that it explains can be about anything.
fn resource_of(input: &Evidence<'_>, finding: &Finding) -> Option<Resource> {
    match finding.cause {
        Some(Cause::SlowDisk) => Some(Resource::Disk),
        Some(Cause::DiskFull) => Some(Resource::Space),
        Some(Cause::OutOfMemory) => Some(Resource::Memory),
        _ => input.signal_of(finding)?.resource,
    }
}

/// A member responds late if it waits for its disk or for a CPU.
fn suspect_of_delays(input: &Evidence<'_>, finding: &Finding, m: &MemberView) -> Option<Resource> {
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

/// A finding about a log file has no member.
fn advise_on_other_host(
    view: &ClusterEvidence,
    finding: &mut Finding,
    resource: Resource,
    m: Option<&MemberView>,
) {
    if !matches!(resource, Resource::Disk | Resource::Cpu) {
        return;
    }
    let host = match m {
        Some(m) if view.can_host_tell_more(m) => sentence!("the host of {}", m),
        None if view.installation().row().can_inspect_host => "its host".into(),
        _ => return,
    };
    let look = NextStep::shell(format!("find the top consumers of the {resource}"), "etcdtop diagnose");
    finding.next.insert_after_actions(look.on(host));
}

/// The kernel does not say to which file system of a disk a program writes, so no writer is blamed.
fn add_space(view: &ClusterEvidence, finding: &mut Finding, m: &MemberView) {
    if let Some(disk) = view.shown_disk(m)
        && let Some(contents) = disk.describe_contents()
    {
        finding.observations.push(format!("on the file system of {}: {contents}", disk.directory).into());
    }
    if let Some(usage) = view.usage_beside(m)
        && let Some(writer) = usage.culprit(Resource::Space)
    {
        finding.observations.push(describe(usage, writer, Resource::Space, m));
    }
}

fn find(view: &ClusterEvidence, usage: &HostUsage, resource: Resource, m: &MemberView) -> Option<Culprit> {
    let consumer = usage.culprit(resource)?;
    let mut line = describe(usage, consumer, resource, m);
    let own = view.known_host(m).and_then(|host| usage.of_etcd(host.pid)?.format_amount(resource));
    if let Some(amount) = own {
        line.push(format!("; etcd {amount}"));
    }
    let stop = NextStep::from(format!("stop or limit {consumer}"));
    let has_unknown_disk = resource == Resource::Disk && usage.disk.is_none() && !consumer.is_per_disk;
    let stop = if has_unknown_disk { stop.only_if("if it uses the disk of etcd") } else { stop };
    Some(Culprit {
        name: consumer.to_string(),
        line,
        step: (!consumer.is_essential).then_some(stop),
        resource,
        peak: consumer.amount(resource)?,
    })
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
        Resource::Cpu => format!("uses {} of {}", cores(consumer.cores.unwrap_or(0.0)), usage.core_count),
        Resource::Memory => format!("uses {} of {}", consumer.memory, usage.memory_total),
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
