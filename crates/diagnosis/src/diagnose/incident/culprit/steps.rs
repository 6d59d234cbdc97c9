//! The steps about the other programs of a host.

use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::diagnose::finding::Finding;
use crate::diagnose::finding::reports::Culprit;
use crate::model::host::usage::{Consumer, HostUsage, Resource};
use crate::model::{ClusterEvidence, MemberView, sentence};

pub(super) fn stop_culprit(finding: &Finding, culprit: &Culprit, consumer: &Consumer) -> NextStep {
    if culprit.is_essential {
        return NextStep::default();
    }
    // The rates cover 30 s, so all of its processes can have exited.
    if !consumer.is_running {
        return stop_if_still_busy(culprit);
    }
    let stop = Change::new(format!("stop or limit {consumer}"));
    // A note shows no harm to clients, and can be about an earlier time.
    if finding.is_problem() { stop.measured() } else { stop.only_if("if requests are slow") }
}

pub(super) fn stop_if_still_busy(culprit: &Culprit) -> NextStep {
    if culprit.is_essential {
        return NextStep::default();
    }
    Change::new("stop or limit it").only_if(format!("if {} is still busy", culprit.label))
}

/// Returns the look that decides, and a step for each suspect that the user may stop.
pub(super) fn check_suspects(usage: &HostUsage, resource: Resource, suspects: &[&Consumer]) -> NextStep {
    let (mut steps, condition) = match resource {
        Resource::Disk | Resource::Space if usage.disk.is_none() => {
            (list_files(suspects), "saturates the storage of etcd")
        }
        Resource::Disk | Resource::Space => (list_files(suspects), "uses etcd's disk most"),
        Resource::Cpu => (
            harmless!("watch the run queue (r) and the steal time (st) while etcd is slow")
                .by_shell("vmstat 1 30"),
            "fills the run queue then",
        ),
        Resource::Memory => (
            harmless!("see whether the host or a cgroup has run out of memory")
                .by_shell("dmesg -T | grep -i 'out of memory'"),
            "exhausts the host's memory",
        ),
    };
    for suspect in suspects.iter().filter(|c| !c.is_essential && c.is_running) {
        steps = steps.then(Change::new("stop or limit it").only_if(format!("if {suspect} {condition}")));
    }
    steps
}

/// The command has no process ids, because a job can start a new process for each file.
fn list_files(suspects: &[&Consumer]) -> NextStep {
    if !suspects.iter().any(|suspect| suspect.is_running) {
        return look_at_write_back();
    }
    let has_reader = suspects.iter().filter_map(|c| c.disk).any(|rates| rates.reads > rates.writes);
    let filter = if has_reader { "-size +1M" } else { "-size +0 -mmin -1" };
    harmless!("list the files in use, to see which disk each program uses")
        .by_shell(format!("find -L /proc/[0-9]*/fd -maxdepth 1 -type f {filter} -exec ls -l {{}} +"))
}

pub(super) fn look_at_write_back() -> NextStep {
    harmless!("see whether the kernel still writes back the data of an earlier program")
        .by_shell("grep -E '^(Dirty|Writeback):' /proc/meminfo")
        .then(harmless!("wait until it has finished").only_if("if a value is above 100,000 kB"))
        .then(
            Change::new("find the program with top or iotop outside all containers, and limit it")
                .only_if("if both are lower"),
        )
}

/// Returns no step for a file system without a block device.
pub(super) fn watch_disk(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    if evidence.shown_disk(m).is_none_or(|disk| disk.disks.is_empty()) {
        return NextStep::default();
    }
    harmless!("watch the disk traffic (bi, bo) and the I/O wait (wa)").by_shell("vmstat 1 30").then(
        Change::new("limit the program that causes it").only_if("if the traffic is high while etcd is slow"),
    )
}

/// `remote` is `None` for a finding about a log file, which has no member.
pub(super) fn look_on_other_host(
    evidence: &ClusterEvidence,
    resource: Resource,
    remote: Option<&MemberView>,
) -> Option<NextStep> {
    if !matches!(resource, Resource::Disk | Resource::Cpu) {
        return None;
    }
    let host = match remote {
        Some(m) if evidence.can_host_tell_more(m) => sentence!("the host of {}", m),
        None if evidence.installation().row().can_inspect_host => "its host".into(),
        _ => return None,
    };
    Some(harmless!("find the top consumers of the {resource}").by_shell("etcdtop diagnose").on(host))
}
