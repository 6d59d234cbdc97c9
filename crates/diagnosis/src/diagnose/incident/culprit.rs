//! Names the program behind a finding about disk, CPU or memory, or says where the user can find it.
//!
//! The rule:
//! 1. The cause or the signal of the finding names the resource. A member that only responds late is suspected
//!    to wait for its disk (an fsync of 100 ms or more), or else for a CPU.
//!    A hung member that gets almost no CPU time is always suspected to wait for a CPU.
//! 2. Only a member of this host gets a culprit. For the disk or the CPUs of another host, a step says to look there.
//! 3. The culprit is the checked cause of now (`HostUsage::attribute`). Only it gets a step without a condition,
//!    and not in a note. Suspects get their lines, the look that decides, and steps with a condition.
//!    A full disk gets no new culprit.
//! 4. A culprit stays while it pauses, until another consumer is checked.
//! 5. The user is never told to stop an essential consumer.
//!
//! Example: fsyncs are slow while `export.service` saturates the disk, so it is the culprit. It stops, and the
//! finding lasts. A pod that then writes 2 MiB/s to the idle disk does not replace it.

mod steps;

use crate::advice::change::harmless;
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::reports::{Culprit, ResourceReport};
use crate::diagnose::finding::{Finding, FindingKind, Layer, MemberKey};
use crate::diagnose::signals::names;
use crate::model::host::cores;
use crate::model::host::usage::{Attribution, Consumer, ConsumerName, HostUsage, Resource};
use crate::model::log::Cause;
use crate::model::text::quoted_path;
use crate::model::units::{age, percent};
use crate::model::{ClusterEvidence, MemberState, MemberView, Sentence, sentence};

const MAX_SUSPECTS: usize = 3;
/// From this share of time in the run queue on, the lack of a CPU can explain why a member is hung.
const STARVED: f64 = 0.9;
/// etcd's default heartbeat interval, in seconds. A longer fsync makes a heartbeat late.
const HEARTBEAT: f64 = 0.1;

/// Returns `None` if the finding is about no resource.
pub(super) fn search_consumers(input: &RuleInput<'_>, finding: &Finding) -> Option<ResourceReport> {
    let evidence = input.evidence;
    let members = affected_members(input, finding);
    let proven = proven_resource(input, finding);
    let resource = match proven {
        Some(resource) => resource,
        None => suspected_resource(input, finding, members.first()?)?,
    };
    let local = members.iter().copied().find(|m| evidence.is_local(m));
    let remote = members.iter().copied().find(|m| !evidence.is_local(m));
    let mut report = ResourceReport {
        resource,
        is_proven: proven.is_some(),
        is_on_this_host: local.is_some(),
        culprit: None,
        culprit_observations: Vec::new(),
        other_observations: Vec::new(),
        consumers: Vec::new(),
        blind_spot: None,
        steps: NextStep::default(),
        has_unexplained_traffic: false,
    };
    if let Some(m) = local {
        report.culprit = finding.culprit().cloned();
        if resource == Resource::Space {
            add_space(evidence, m, &mut report);
        } else {
            compare_consumers(evidence, finding, m, &mut report);
        }
        if remote.is_some() && report.steps.action().is_none() {
            report.steps = report.steps.on(sentence!("the host of {}", m));
        }
    }
    let needs_other_host = remote.is_some() || local.is_none();
    if needs_other_host && let Some(look) = steps::look_on_other_host(evidence, resource, remote) {
        report.steps = report.steps.then(look);
    }
    Some(report)
}

/// Gives the culprit to the parts about the same resource of this host.
/// A part can last longer than the finding that explains it.
pub(super) fn share_with_parts(input: &RuleInput<'_>, finding: &mut Finding) {
    let Some(ResourceReport { resource, culprit: Some(culprit), .. }) = &finding.context.resource else {
        return;
    };
    for part in &mut finding.context.parts {
        let is_local = part.rows(input.evidence).iter().any(|m| input.evidence.is_local(m));
        if is_local && proven_resource(input, part) == Some(*resource) {
            part.context.kept_culprit = Some(culprit.clone());
        }
    }
}

fn affected_members<'a>(input: &RuleInput<'a>, finding: &Finding) -> Vec<&'a MemberView> {
    let mut members = finding.rows(input.evidence);
    // An outage has all members that do not serve, and only some of them stall.
    if finding.is_unavailability() && members.len() > 1 {
        members.retain(|m| input.stall_of(m).is_some());
    }
    members
}

/// Only the cause counts. The findings that it explains can be about anything.
fn proven_resource(input: &RuleInput<'_>, finding: &Finding) -> Option<Resource> {
    match finding.cause {
        Some(Cause::SlowDisk) => Some(Resource::Disk),
        Some(Cause::DiskFull) => Some(Resource::Space),
        Some(Cause::OutOfMemory) => Some(Resource::Memory),
        _ => input.signal_of(finding)?.resource,
    }
}

/// A member responds late if it waits for its disk or for a CPU.
fn suspected_resource(input: &RuleInput<'_>, finding: &Finding, m: &MemberView) -> Option<Resource> {
    let waiting = input.evidence.known_host(m).and_then(|host| host.cpu_wait.ok()?.waiting);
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

/// Updates the culprit in `report` with the consumers of now.
fn compare_consumers(
    evidence: &ClusterEvidence,
    finding: &Finding,
    m: &MemberView,
    report: &mut ResourceReport,
) {
    let resource = report.resource;
    if let Some(earlier) = &report.culprit {
        report.culprit_observations = vec![sentence!("earlier: {}", &earlier.line)];
        report.steps = steps::stop_if_still_busy(earlier);
    }
    // The consumers of now say nothing about a problem of the past.
    let Some(usage) = evidence.usage_beside(m).filter(|_| finding.life.is_lasting()) else {
        let can_show_host = resource != Resource::Memory && finding.next.action().is_none();
        if report.culprit.is_none() && evidence.host_usage.is_none() && can_show_host {
            report.steps = harmless!("see the top consumers of the {resource}").by_action(Action::ShowHost);
        }
        return;
    };
    let mut suspects = match usage.attribute(resource, evidence.known_host(m)) {
        Attribution::Checked(consumer) => {
            let culprit = new_culprit(evidence, usage, consumer, resource, m);
            report.culprit_observations = vec![culprit.line.clone()];
            report.steps = steps::stop_culprit(finding, &culprit, consumer);
            report.culprit = Some(culprit);
            return;
        }
        Attribution::Suspects(suspects) => suspects,
    };
    suspects.truncate(MAX_SUSPECTS);
    if resource == Resource::Disk {
        report.other_observations.extend(describe_disk(evidence, usage, m));
        report.other_observations.extend(describe_io_accounting(usage, &suspects));
    }
    if !suspects.is_empty() {
        report.culprit_observations.extend(suspects.iter().map(|c| describe(usage, c, resource, m)));
        report.consumers.extend(suspects.iter().map(|c| c.name.clone()));
        report.steps = steps::check_suspects(usage, resource, &suspects);
    } else if resource == Resource::Disk && usage.has_unexplained_disk_traffic() {
        report.has_unexplained_traffic = true;
        report.other_observations.push("no program that etcdtop sees explains this traffic".into());
        report.blind_spot = usage.blind_spot;
        report.steps = steps::look_at_write_back();
    } else if report.culprit.is_none() && !usage.span.is_zero() {
        add_absence(usage, report);
        if resource == Resource::Disk {
            report.other_observations.extend(describe_data_directory(evidence, m));
        }
        // A cause in the log has its own look, and a limit of the process needs none.
        if resource == Resource::Disk
            && finding.kind != FindingKind::Log
            && finding.layer != Some(Layer::Process)
        {
            report.steps = steps::watch_disk(evidence, m);
        }
    }
}

/// The kernel does not say to which file system of a disk a program writes, so no writer is blamed.
fn add_space(evidence: &ClusterEvidence, m: &MemberView, report: &mut ResourceReport) {
    let lines = &mut report.other_observations;
    if let Some(disk) = evidence.shown_disk(m)
        && let Some(contents) = disk.describe_contents()
    {
        lines.push(format!("on the file system of {}: {contents}", disk.directory).into());
    }
    if let Some(usage) = evidence.usage_beside(m) {
        for writer in usage.large_consumers(Resource::Space).into_iter().take(MAX_SUSPECTS) {
            lines.push(describe(usage, writer, Resource::Space, m));
            report.consumers.push(writer.name.clone());
        }
    }
}

fn new_culprit(
    evidence: &ClusterEvidence,
    usage: &HostUsage,
    consumer: &Consumer,
    resource: Resource,
    m: &MemberView,
) -> Culprit {
    let mut line = describe(usage, consumer, resource, m);
    let of_etcd = evidence.known_host(m).and_then(|host| usage.of_etcd(host.pid)?.format_amount(resource));
    if let Some(amount) = of_etcd {
        line.push(format!("; etcd {amount}"));
    }
    Culprit {
        consumer: consumer.name.clone(),
        label: consumer.to_string(),
        line,
        is_essential: consumer.is_essential,
        resource,
    }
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

fn describe_disk(evidence: &ClusterEvidence, usage: &HostUsage, m: &MemberView) -> Option<Sentence> {
    let traffic = usage.describe_disk_traffic(evidence.known_host(m).map(|host| host.pid))?;
    Some(sentence!("the disk of {} is {} busy now: it {traffic}", m, percent(usage.disk?.busy)))
}

/// Returns a text such as `the data directory /var/lib/etcd is on the mount /var (ext4, sda)`.
fn describe_data_directory(evidence: &ClusterEvidence, m: &MemberView) -> Option<Sentence> {
    let disk = evidence.shown_disk(m)?;
    // A container has its own path.
    let on_host = evidence.local_etcd_of(m).and_then(|etcd| etcd.installation.data_dir.as_deref());
    let directory = if let Some(path) = on_host { quoted_path(path) } else { disk.directory.to_string() };
    let mut line = sentence!("the data directory {directory} is on ");
    line.push(
        disk.mount_point.as_ref().map_or("an unknown mount".into(), |path| format!("the mount {path}")),
    );
    if let Some(file_system) = &disk.file_system {
        line.push(format!(" ({file_system})"));
    }
    if disk.wal_free.is_some() {
        line.push(", and the WAL on another one");
    }
    Some(line)
}

/// Says in the worst such finding which consumers etcdtop cannot see.
pub(super) fn name_blind_spot(findings: &mut [Finding]) {
    let mut reports = findings.iter_mut().filter_map(|f| f.context.resource.as_mut());
    if let Some(report) = reports.find(|report| report.blind_spot.is_some()) {
        report.other_observations.extend(report.blind_spot.map(Sentence::from));
    }
}

fn add_absence(usage: &HostUsage, report: &mut ResourceReport) {
    let resource = report.resource;
    if usage.large_consumers(resource).is_empty() {
        let line = format!("no other consumer of the {resource} stood out in the last {}", age(usage.span));
        report.other_observations.push(line.into());
        report.blind_spot = usage.blind_spot;
    }
}

/// Returns `None` unless that setting of systemd would tell the disks of a suspect apart.
fn describe_io_accounting(usage: &HostUsage, suspects: &[&Consumer]) -> Option<Sentence> {
    let is_uncounted = |c: &&Consumer| matches!(c.name, ConsumerName::Service(_)) && !c.is_per_disk;
    if !usage.has_io_controller || !suspects.iter().any(is_uncounted) {
        return None;
    }
    Some(
        "with DefaultIOAccounting=yes in /etc/systemd/system.conf, etcdtop sees the disk of each service"
            .into(),
    )
}
