//! The rule about a member on this host whose writes do not reach a disk.
//!
//! A member that responds gets one note for `--unsafe-no-fsync`, and one for a data directory on tmpfs.
//! Their steps restart a member, so the notes can wait while any member is not healthy.

use crate::advice::change::Change;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::RuleId;
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::host::settings::is_true;
use crate::model::{MemberView, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::NotDurable,
    label: "not durable",
    meaning: "Raft needs each confirmed write on disk. Without fsync, or with its data in memory, a member \
        can lose such writes. If a majority loses them, they are gone.",
    past: Past::OfMembers("did not keep writes on disk"),
    find: not_durable,
    has_restart_that_can_wait: |_, _| true,
    ..Rule::DEFAULT
}];

/// A setting with which etcd can lose confirmed writes.
struct DurabilityRisk {
    setting: &'static str,
    /// The words after the name of the member.
    problem: &'static str,
    remedy: &'static str,
}

const NO_FSYNC: DurabilityRisk = DurabilityRisk {
    setting: "unsafe-no-fsync",
    problem: "runs without fsync: a crash of its host can lose or damage its data",
    remedy: "remove that setting, and restart one member at a time",
};

const DATA_ON_TMPFS: DurabilityRisk = DurabilityRisk {
    setting: "data-dir",
    problem: "has its data on tmpfs: a reboot deletes it",
    remedy: "save a snapshot, and move the data directory to a disk",
};

fn not_durable(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    let Some((etcd, m)) = evidence.local_row() else { return };
    if !m.state.is_responding() {
        return;
    }
    if etcd.settings.settings.get(NO_FSYNC.setting).is_some_and(is_true) {
        report(m, &NO_FSYNC, found);
    }
    let file_system = evidence.data_disk(m).and_then(|disk| disk.file_system.as_ref());
    if file_system.is_some_and(|name| name.raw() == "tmpfs") {
        report(m, &DATA_ON_TMPFS, found);
    }
}

fn report(m: &MemberView, risk: &DurabilityRisk, found: &mut FindingCollector) {
    let next = Change::new(risk.remedy).only_if("unless this cluster is for tests");
    let finding = found.add(Severity::Note, m.id, sentence!("{} {}", m, risk.problem), next);
    finding.key.subject = Some(risk.setting.into());
    finding.settings.push(risk.setting.into());
}
