//! Rules about members that run on the host of etcdtop.

use super::FlapPolicy::{DelayShowAndHide, Immediate};
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId};
use crate::model::host::{WAL_SEGMENT, is_zero};
use crate::model::local_etcd::LocalEtcd;
use crate::model::next_step::NextStep;
use crate::model::{Bytes, Severity};

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::DiskNearlyFull,
        meaning: "The quota does not protect the disk. etcd needs 64 MB for each new segment of its log, and exits \
            when it cannot write. A defragmentation first copies what is in use into a second file.",
        flap_policy: Immediate,
        chart: Chart::None,
        find: disk_space,
    },
    Rule {
        id: RuleId::MemoryNearLimit,
        meaning: "Near the limit the kernel drops the database file from memory, so reads wait for the disk. At the \
            limit it kills etcd. One large range can be enough.",
        flap_policy: DelayShowAndHide,
        chart: Chart::None,
        find: memory,
    },
    Rule {
        id: RuleId::CompactionOff,
        meaning: "Without compactions the db grows with every write until it reaches the quota. An API server on \
            another host or a job may still compact.",
        flap_policy: Immediate,
        chart: Chart::None,
        find: compaction_off,
    },
];

const LOW_SPACE: Bytes = Bytes(4 * WAL_SEGMENT.0);

fn disk_space(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in &input.view.members {
        let Some(disk) = m.data_disk() else { continue };
        let local = input.view.local_etcd.as_deref().filter(|etcd| input.view.row_of(etcd) == Some(m));
        let of_restore = local.and_then(LocalEtcd::advise_on_restore_directory);
        let next = of_restore.unwrap_or_else(|| {
            NextStep::parse("free space on that disk, or enlarge it; delete nothing in etcd's data directory")
        });
        let severity = |free| if free < WAL_SEGMENT { Severity::Critical } else { Severity::Warning };
        if let Some(free) = disk.wal_free.filter(|free| *free < LOW_SPACE) {
            let line = format!("the WAL disk of {} has only {free} free", m.label());
            found.add(severity(free), m.id, line, next.clone()).key.subject = Some("WAL".into());
        }
        // During a defragmentation the member does not respond, and the copy already takes its space.
        let shortage =
            m.disk_shortage().filter(|_| m.state.is_responding() && !input.history.is_in_maintenance());
        let low =
            (disk.free < LOW_SPACE).then(|| format!("the disk of {} has only {} free", m.label(), disk.free));
        let Some(line) = shortage.or(low) else { continue };
        let f = found.add(severity(disk.free), m.id, line, next);
        f.evidence.push(format!("{} of {} are free", disk.free, disk.size));
    }
}

fn memory(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in &input.view.members {
        let Some(host) = m.known_host() else { continue };
        let Ok(memory) = host.memory else { continue };
        let limit = host.memory_limit.ok().flatten().map_or(memory.total, |limit| limit.min(memory.total));
        if memory.anonymous.share_of(limit) > 0.8 {
            let line =
                format!("{} uses {} of memory, and can get at most {limit}", m.label(), memory.anonymous);
            let next = "give it more memory, and look for slow watchers and large ranges";
            let f = found.add(Severity::Warning, m.id, line, next);
            f.evidence.push(format!("the host has {} of {} available", memory.available, memory.total));
        }
    }
}

fn compaction_off(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in &input.view.members {
        if let Some(host) = m.known_host()
            && host.api_server_interval.as_ref().is_ok_and(is_zero)
            && host.flags.as_ref().is_ok_and(|flags| !flags.has_auto_compaction())
        {
            let line = format!("neither {} nor the API server on its host compacts", m.label());
            let set = input.view.installation().flag_advice("auto-compaction-retention", "1h");
            let next = NextStep::from("remove --etcd-compaction-interval=0 from the API server")
                .then(format!("or {set}"));
            found.add(Severity::Note, m.id, line, next);
        }
    }
}
