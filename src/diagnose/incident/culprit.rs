//! Names the program behind a finding about disk, CPU or memory, or says where the user can find it.

use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::finding::life::LifeStage;
use crate::diagnose::finding::{Culprit, Finding, Pane};
use crate::diagnose::resources::resource_of;
use crate::model::host::usage::{Consumer, HostUsage, Resource};
use crate::model::host::{DataDisk, cores};
use crate::model::{ClusterEvidence, MemberView, Sentence, sentence};

/// From this share of throttled periods on, etcd waits for its own limit, and not for other programs.
const MIN_THROTTLED: f64 = 0.25;

pub(super) fn add_culprit(evidence: &ClusterEvidence, finding: &mut Finding) {
    let Some(resource) = resource_of(finding) else { return };
    if finding.life.stage == LifeStage::Ended {
        return;
    }
    let members = finding.rows(evidence);
    let Some(m) = members.iter().find(|m| evidence.is_local(m)) else {
        return advise_on_other_host(evidence, finding, resource, members.first().copied());
    };
    finding.pane = Pane::Host(resource);
    if resource == Resource::Space {
        finding.observations.extend(evidence.data_disk(m).and_then(describe_space));
    }
    if resource == Resource::Cpu && is_throttled(evidence, m) {
        return;
    }
    let Some(usage) = evidence.usage_beside(m) else {
        if is_contended(resource) && finding.next.action().is_none() {
            let look =
                NextStep::with_action(format!("see the top consumers of the {resource}"), Action::ShowHost);
            finding.next.insert_after_actions(look);
        }
        return;
    };
    let own = evidence.known_host(m).and_then(|host| usage.of_etcd(host.pid));
    match usage.culprit(resource) {
        Some(consumer) => {
            let mut line = describe(usage, consumer, resource, m);
            if let Some(amount) = own.and_then(|own| own.format_amount(resource)) {
                line.push(format!("; etcd {amount}"));
            }
            finding.observations.insert(0, line.clone());
            finding.top_load = vec![format!("top consumer: {consumer}")];
            finding.culprit = Some(Culprit { name: consumer.to_string(), line });
            if !consumer.is_essential {
                finding.next.insert_after_actions(format!("stop or limit {consumer}").into());
            }
        }
        // Rates need a second reading.
        None if usage.ranked(resource).is_empty() => {}
        None => finding.observations.push(describe_absence(usage, resource, m)),
    }
}

/// The findings about memory and space have their steps without a look at other programs.
const fn is_contended(resource: Resource) -> bool {
    matches!(resource, Resource::Disk | Resource::Cpu)
}

fn is_throttled(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    evidence.known_host(m).and_then(|host| host.cpu_wait.ok()?.throttled) >= Some(MIN_THROTTLED)
}

/// A finding about a log file has no member.
fn advise_on_other_host(
    evidence: &ClusterEvidence,
    finding: &mut Finding,
    resource: Resource,
    m: Option<&MemberView>,
) {
    if !is_contended(resource) || !evidence.installation().row().can_inspect_host {
        return;
    }
    let host = match m {
        Some(m) => sentence!("the host of {}", m),
        None => "its host".into(),
    };
    let look = NextStep::shell(format!("find the top consumers of the {resource}"), "etcdtop diagnose");
    finding.next.insert_after_actions(look.on(host));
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

fn describe_absence(usage: &HostUsage, resource: Resource, m: &MemberView) -> Sentence {
    let line = match resource {
        Resource::Disk => sentence!("no other consumer stands out on the disk of {}", m),
        Resource::Space => sentence!("no other writer stands out on the disk of {} now", m),
        _ => sentence!("no other consumer of {resource} stands out on the host of {}", m),
    };
    match usage.blind_spot {
        Some(reason) => line.with(format!(" ({reason})")),
        None => line,
    }
}

fn describe_space(disk: &DataDisk) -> Option<Sentence> {
    Some(format!("on the file system of {}: {}", disk.directory, disk.describe_contents()?).into())
}
