//! The rule about the disk of a member on this host.

use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Hazard, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, has_unhealthy_member, involved_members};
use crate::model::host::WAL_SEGMENT;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::log::Cause;
use crate::model::member::DefragmentationSpace;
use crate::model::{Bytes, Part, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::DiskNearlyFull,
    meaning: "The quota does not protect the disk. etcd needs 64 MB for each new WAL segment, and \
        exits when it cannot write. A defragmentation first copies what is in use into a second file.",
    past: Past::OfMembers("had little free disk space"),
    find: disk_space,
    settings: &["data-dir", "wal-dir"],
    is_hidden: |f, input| input.history.is_in_maintenance() || has_unhealthy_member(f, input),
    is_measured: |f, input| involved_members(f, input.view).iter().all(|m| input.view.data_disk(m).is_some()),
    hazard: Some((Hazard::FullDisk, Severity::Critical)),
    ..Rule::DEFAULT
}];

const LOW_SPACE: Bytes = Bytes(4 * WAL_SEGMENT.0);

fn disk_space(input: &Evidence<'_>, found: &mut FindingCollector) {
    for m in &input.view.members {
        let Some(disk) = input.view.data_disk(m) else { continue };
        let local = input.view.local_etcd_of(m);
        let of_restore = local.and_then(LocalEtcd::advise_on_restore_directory);
        let next = of_restore.unwrap_or_else(|| {
            NextStep::from("free space on that disk, or enlarge it")
                .then("delete nothing in etcd's data directory")
        });
        if let Some(free) = disk.wal_free.filter(|free| *free < LOW_SPACE) {
            let line = sentence!("the WAL disk of {} has only {} free", m, Part::VALUE);
            let f = found.add(severity(free), m.id, line, next.clone());
            f.past_statement = sentence!("the WAL disk of {} had only {} free", m, Part::VALUE);
            f.measurement = Some(measure(free, LOW_SPACE));
            f.key.subject = Some("WAL".into());
        }
        // During a defragmentation the member does not respond, and the copy already takes its space.
        let is_settled = m.state.is_responding() && !input.history.is_in_maintenance();
        let needed = m.space_to_defragment().filter(|needed| is_settled && disk.free < needed.total());
        let space = match needed {
            Some(needed) => sentence!("{} free, and a defragmentation needs {needed}", Part::VALUE),
            None if disk.free < LOW_SPACE => sentence!("only {} free", Part::VALUE),
            None => continue,
        };
        let f = found.add(severity(disk.free), m.id, sentence!("the disk of {} has {}", m, space), next);
        f.past_statement = sentence!("the disk of {} had only {} free", m, Part::VALUE);
        f.measurement = Some(measure(disk.free, needed.map_or(LOW_SPACE, DefragmentationSpace::total)));
        f.cause = Some(Cause::DiskFull);
        f.add_evidence(format!("{} of {} are free", disk.free, disk.size));
    }
    found.join_common(input.view);
}

fn measure(free: Bytes, warning_limit: Bytes) -> Measurement {
    let limit = if severity(free) == Severity::Critical { WAL_SEGMENT } else { warning_limit };
    Measurement::from_count(free.0, limit.0, Unit::Bytes).lower_is_worse()
}

fn severity(free: Bytes) -> Severity {
    if free < WAL_SEGMENT { Severity::Critical } else { Severity::Warning }
}
