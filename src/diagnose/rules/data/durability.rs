//! The rule about a member on this host whose writes do not reach a disk.

use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::RuleId;
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::host::settings::is_true;
use crate::model::{Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::NotDurable,
    meaning: "Raft needs each confirmed write on disk. Without fsync, or with its data in memory, a member \
        can lose such writes. If a majority loses them, they are gone.",
    past: Past::OfMembers("did not keep writes on disk"),
    find: not_durable,
    ..Rule::DEFAULT
}];

fn not_durable(input: &Evidence<'_>, found: &mut FindingCollector) {
    let Some((etcd, m)) = input.view.local_row() else { return };
    if !m.state.is_responding() {
        return;
    }
    let mut add_note = |setting: &str, text: &str, next: &str| {
        let next = format!("unless this cluster is for tests, {next}");
        let f = found.add(Severity::Note, m.id, sentence!("{} {text}", m), next);
        f.key.subject = Some(setting.into());
        f.settings.push(setting.into());
        // The steps restart a member.
        f.can_wait = input.view.members.iter().any(|m| !m.state.is_healthy());
    };
    if etcd.settings.settings.get("unsafe-no-fsync").is_some_and(is_true) {
        add_note(
            "unsafe-no-fsync",
            "runs without fsync: a crash of its host can lose or damage its data",
            "remove that setting, and restart one member at a time",
        );
    }
    let file_system = input.view.data_disk(m).and_then(|disk| disk.file_system.as_ref());
    if file_system.is_some_and(|name| name.raw() == "tmpfs") {
        add_note(
            "data-dir",
            "has its data on tmpfs: a reboot deletes it",
            "save a snapshot, and move the data directory to a disk",
        );
    }
}
