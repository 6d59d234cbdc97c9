//! The rule about the disk of a member on this host.
//!
//! A data disk or a WAL disk with less free space than four WAL segments (256 MiB) is a warning. So is a data
//! disk with too little space for a defragmentation. Less than one segment (64 MiB) is critical.
//!
//! Example: a db has 1 GB in use, and its disk has 500 MB free. That is a warning. During an operation, or
//! while the member does not respond, it is no finding.

use std::path::Path;

use crate::advice::change::{Change, harmless};
use crate::advice::full_disk::advise_on_unsearched_disk;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Finding, Hazard, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, has_unhealthy_member, involved_members};
use crate::model::host::full_disk::{FullDisk, LOW_SPACE};
use crate::model::host::{DataDisk, WAL_SEGMENT};
use crate::model::log::Cause;
use crate::model::{Bytes, MemberView, Part, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::DiskNearlyFull,
    label: "low on disk",
    meaning: "The quota does not protect the disk. etcd needs 64 MB for each new WAL segment, and \
        exits when it cannot write. A defragmentation first copies what is in use into a second file.",
    past: Past::OfMembers("had little free disk space"),
    find: disk_space,
    settings: &["data-dir", "wal-dir"],
    is_hidden: |f, input| input.history.is_in_maintenance() || has_unhealthy_member(f, input),
    is_measured: |f, input| {
        involved_members(f, input.evidence).iter().all(|m| input.evidence.data_disk(m).is_some())
    },
    hazard: Some((Hazard::FullDisk, Severity::Critical)),
    ..Rule::DEFAULT
}];

fn disk_space(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for m in &input.evidence.members {
        let Some(disk) = input.evidence.data_disk(m) else { continue };
        check_wal_disk(input, m, disk, found);
        check_data_disk(input, m, disk, found);
    }
    found.join_common(input.evidence);
}

fn check_wal_disk(input: &RuleInput<'_>, m: &MemberView, disk: &DataDisk, found: &mut FindingCollector) {
    let Some(free) = disk.wal_free else { return };
    if free >= LOW_SPACE {
        return;
    }
    let line = sentence!("the WAL disk of {} has only {} free", m, Part::VALUE);
    let searched = full_disks(input, m).iter().find(|full| full.member.is_none());
    let next = match searched {
        Some(full) => full.advice(),
        None => Change::new("free space on that disk, or enlarge it")
            .measured()
            .then(harmless!("delete no file of the WAL")),
    };
    let finding = found.add(severity(free), m.id, line, next);
    add_large_files(finding, searched);
    finding.past_statement = sentence!("the WAL disk of {} had only {} free", m, Part::VALUE);
    finding.measurement = Some(measure(free, LOW_SPACE));
    finding.key.subject = Some("WAL".into());
}

fn check_data_disk(input: &RuleInput<'_>, m: &MemberView, disk: &DataDisk, found: &mut FindingCollector) {
    // During a defragmentation the member does not respond, and the copy already takes its space.
    let is_settled = m.state.is_responding() && !input.history.is_in_maintenance();
    let (space, limit) = match m.space_to_defragment() {
        Some(needed) if is_settled && disk.free < needed.total() => {
            (sentence!("{} free, and a defragmentation needs {needed}", Part::VALUE), needed.total())
        }
        _ => (sentence!("only {} free", Part::VALUE), LOW_SPACE),
    };
    if disk.free >= limit {
        return;
    }
    let line = sentence!("the disk of {} has {}", m, space);
    let searched = full_disks(input, m).iter().find(|full| full.member.is_some());
    let next = match searched {
        Some(full) => full.advice(),
        None => advise_on_unsearched_disk(Path::new(disk.directory.raw())),
    };
    let finding = found.add(severity(disk.free), m.id, line, next);
    add_large_files(finding, searched);
    finding.past_statement = sentence!("the disk of {} had only {} free", m, Part::VALUE);
    finding.measurement = Some(measure(disk.free, limit));
    finding.cause = Some(Cause::DiskFull);
    finding.add_evidence(format!("{} of {} are free", disk.free, disk.size));
}

fn full_disks<'a>(input: &RuleInput<'a>, m: &MemberView) -> &'a [FullDisk] {
    input.evidence.local_etcd_of(m).map_or(&[], |etcd| &etcd.storage.full_disks)
}

/// Shows what takes the space of `disk` below the line of the finding.
pub(crate) fn add_large_files(finding: &mut Finding, disk: Option<&FullDisk>) {
    finding.observations.extend(disk.iter().flat_map(|disk| disk.describe()).map(Into::into));
}

fn measure(free: Bytes, warning_limit: Bytes) -> Measurement {
    let limit = if severity(free) == Severity::Critical { WAL_SEGMENT } else { warning_limit };
    Measurement::from_count(free.0, limit.0, Unit::Bytes).lower_is_worse()
}

fn severity(free: Bytes) -> Severity {
    if free < WAL_SEGMENT { Severity::Critical } else { Severity::Warning }
}
