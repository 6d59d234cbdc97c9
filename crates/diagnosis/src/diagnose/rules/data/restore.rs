//! Rules about a restore that is finished, or only half done.
//!
//! A restore gives the cluster a new id. If the member of this host was restored and responds:
//! - with the new id, it gets a note until the directory with its old data is deleted;
//! - with another id, it does not use the restored data. That is critical.
//!
//! Each member that is not restored yet gets a critical finding:
//! - If the polls show the rest of the old cluster, these are the members that respond. The rest has an
//!   outage, and is listed by another cluster that runs at the URLs of its other members.
//! - If the polls show the restored cluster of this host, these are the members that have not joined it.
//!
//! Example: m1 and m2 are restored, and m3 still runs with its old data. m1 reports "m3 has not joined
//! the restored cluster", with the command that restores m3. m3 reports "m3 is not restored yet", and says to
//! get that command from `diagnose` on m1.

use super::split::{is_left_behind, waits_for_restore};
use crate::advice::change::{Change, harmless};
use crate::advice::installation::{Procedure, Repairs};
use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{FindingKind, Hazard, RuleId};
use crate::diagnose::repair::{diagnose_on, host_of};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, local_member};
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::text::quoted_path;
use crate::model::units::{age, time_between};
use crate::model::{ClusterEvidence, MemberView, Part, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::NotRestored,
        label: "not restored",
        meaning: "A restore makes a new cluster. A member with the old data cannot join it.",
        past: Past::OfMembers("did not have the restored data"),
        find: not_restored,
        kind: FindingKind::ForeignData,
        hazard: Some((Hazard::Split, Severity::Critical)),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::Restored,
        label: "old data kept",
        meaning: "A restore gives the cluster a new id. So this note proves that etcd uses the restored \
            data. It ends when you delete the directory with the old data.",
        past: Past::OfMembers("kept the old data of a restore"),
        find: restored,
        ..Rule::DEFAULT
    },
];

/// The data with which the member of this host runs after its restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DataInUse {
    Restored,
    Other,
}

/// Returns `None` unless the member of this host responds, and the cluster id of its restore is known.
fn data_in_use(evidence: &ClusterEvidence) -> Option<DataInUse> {
    let (etcd, m) = evidence.local_row()?;
    if !m.state.is_responding() {
        return None;
    }
    let restored_id = etcd.restores.last.as_ref()?.cluster_id?;
    let current_id = m.status.as_ref()?.cluster_id;
    Some(if current_id == restored_id { DataInUse::Restored } else { DataInUse::Other })
}

fn restored(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    if data_in_use(evidence) != Some(DataInUse::Restored) {
        return;
    }
    let Some(etcd) = &evidence.local_etcd else { return };
    let Some(restore) = &etcd.restores.last else { return };
    let name = format!("restore-{}", restore.id.raw());
    let Some((path, size)) = etcd.restores.directories.iter().find(|(path, _)| path.ends_with(&name)) else {
        return;
    };
    let ago = age(time_between(restore.at, evidence.at));
    let line = sentence!("{} runs with the restored data (restored {ago} ago)", local_member(evidence, etcd));
    let path = quoted_path(path);
    // etcdtop finds the old members in the old data.
    let next = Change::new(format!("delete the old data ({size}): {path}"))
        .only_if("when the keys are right and no old member can return");
    found.add(Severity::Note, None, line, next);
}

fn not_restored(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    if let Some(etcd) = evidence.local_etcd.as_deref()
        && data_in_use(evidence) == Some(DataInUse::Other)
    {
        let line = sentence!(
            "{} runs without its restored data: it has the id of another cluster",
            local_member(evidence, etcd)
        );
        // The operator can also have replaced the data on purpose since then.
        let again =
            Change::new("stop etcd, and restore it again with the --data-dir and --wal-dir of its settings");
        let next = harmless!("check its keys").then(again.only_if("if they are wrong"));
        found.add(Severity::Critical, None, line, next);
    }
    let restored = Part::members(evidence.members.iter().filter(|m| m.separate.is_some()));
    for m in evidence.members.iter().filter(|m| has_old_data(evidence, m)) {
        // A member that does not respond can be restored, and only lack its start or its network.
        let state = if m.state.is_responding() {
            "is not restored yet"
        } else {
            "has not joined the restored cluster"
        };
        let line = sentence!("{} {}", m, state);
        let finding = found.add(Severity::Critical, m.id, line, advise_on_old_data(evidence, m));
        if !restored.is_empty() {
            finding.add_evidence(sentence!("{} run as a new cluster that lists it", &restored));
        }
    }
}

fn has_old_data(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    if is_left_behind(evidence) { m.state.is_responding() } else { waits_for_restore(evidence, m) }
}

fn advise_on_old_data(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    let installation = evidence.installation();
    if installation.row().repairs != Repairs::Etcdtop {
        return installation
            .repair_step(Procedure::Restore, "finish the steps of the restore", Means::Advice)
            .measured();
    }
    if let Some(etcd) = &evidence.local_etcd
        && !is_left_behind(evidence)
    {
        return advise_restore_of(etcd, m);
    }
    let first_restored = evidence.members.iter().find(|m| m.separate.is_some());
    let host = first_restored.and_then(host_of).unwrap_or_else(|| "a restored host".into());
    diagnose_on(host, "get the command for the restore")
}

/// `etcd` has been restored, and the member `m` must get the same snapshot.
fn advise_restore_of(etcd: &LocalEtcd, m: &MemberView) -> NextStep {
    let copy = harmless!("copy the same snapshot to that host");
    let stop = if etcd.installation.is_active_static_pod() {
        NextStep::default().into()
    } else {
        Change::new("stop etcd")
    };
    let restore_it = match &etcd.restores.last {
        None => Change::new("restore that snapshot"),
        Some(restore) => match restore.other_members.iter().find(|(member, _)| *member == m.name) {
            Some((_, arguments)) => Change::new("restore it").by_offline(arguments.to_string()),
            None => Change::new(format!("restore it with --restore-id={}", restore.id)),
        },
    };
    let steps = Change::from(copy).then(stop).then(restore_it).on(m);
    diagnose_on(m, "see whether it is restored")
        .then(steps.continue_only_if(sentence!("{} is not restored yet", m)))
}
