//! Rules about a cluster that has lost data or has split, although its members may respond.

use itertools::Itertools;

use super::split::{is_empty_cluster, is_left_behind, may_have_only_copy, waits_for_restore};
use crate::advice::installation::{Procedure, Repairs};
use crate::advice::next_step::{Action, Means, NextStep};
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{FindingKind, Hazard, RuleId};
use crate::diagnose::repair::{
    Repair, advise, advise_on_emptied_member, advise_on_lone_member, advise_on_old_members,
    advise_on_two_clusters, advise_remote_restore, choose_repair, diagnose_on, host_of, list_members,
    old_members, repair_evidence,
};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, local_member};
use crate::model::cluster::change::ClusterChange;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::repair::{CopyKind, Peer, PeerState, RepairEvidence};
use crate::model::keys::revisions::format_revision;
use crate::model::text::quoted_path;
use crate::model::units::{age, time_between};
use crate::model::{ClusterEvidence, MemberView, Part, Sentence, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::ClusterChanged,
        meaning: "An etcd that finds no data starts as a new, empty cluster, and is healthy. Its clients \
            then lose their objects, and new snapshots are empty. First check that the disk with the data \
            directory is mounted. If the change is intended, run `etcdtop diagnose --accept-change`. A \
            restore by etcdtop does that on its host.",
        past: Past::Sentence("the cluster had lost data, or was replaced"),
        find: changed,
        is_hidden: |_, input| input.view.alarming_change().is_some(),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::DataDeleted,
        meaning: "etcd keeps its files open, so it works for some time. The data is lost when the process \
            ends.",
        past: Past::OfMembers("ran with a deleted db"),
        find: data_deleted,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::SeparateCluster,
        meaning: "A member that has lost its data starts a cluster of its own if its --initial-cluster \
            names only itself. After `recover quorum`, old members that return can have a quorum too. The \
            clients of each cluster then read and write other data, and the writes of one cluster are lost \
            when the two become one.",
        past: Past::Sentence("there were two separate clusters"),
        find: separate,
        kind: FindingKind::ForeignData,
        hazard: Some((Hazard::Split, Severity::Critical)),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::NotRestored,
        meaning: "A restore makes a new cluster. A member with the old data cannot join it.",
        past: Past::OfMembers("did not have the restored data"),
        find: not_restored,
        kind: FindingKind::ForeignData,
        hazard: Some((Hazard::Split, Severity::Critical)),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::Restored,
        meaning: "A restore gives the cluster a new id. So this note proves that etcd uses the restored \
            data. It ends when you delete the directory with the old data.",
        past: Past::OfMembers("kept the old data of a restore"),
        find: restored,
        ..Rule::DEFAULT
    },
];

fn changed(input: &Evidence<'_>, found: &mut FindingCollector) {
    let Some(change) = &input.view.change else { return };
    // The responses come from another etcd.
    if input.view.blocker().is_some_and(|blocker| blocker.port.is_some()) {
        return;
    }
    // The old data may be back, or the user may have added members to the new cluster.
    let is_still_empty = change.is_emptied() && input.view.revision < Some(change.before.revision);
    let repair = repair_evidence(input.view).map(|evidence| (choose_repair(&evidence), evidence));
    // Another member is on screen, and the finding about the member of this host says what to do.
    if repair.as_ref().is_some_and(|(choice, e)| {
        !e.own.has_quorum && (matches!(choice.repair, Repair::Join(_)) || choice.repair.has_data_to_save())
    }) {
        return;
    }
    let is_local = repair.is_some();
    let advice_on_keys = advise_on_keys(input, change, repair.as_ref().map(|(_, evidence)| evidence));
    let down = Part::members(input.view.members.iter().filter(|m| may_have_only_copy(input.view, m)));
    let repair = repair.filter(|(choice, e)| e.own.has_quorum && choice.repair != Repair::Nothing);
    // If this host reaches none of the other members, they probably still run.
    let repair = repair.filter(|(_, evidence)| {
        change.separate_member().is_none()
            || evidence.peers.iter().any(|peer| peer.state != PeerState::Unreachable)
    });
    let next = match (change.separate_member(), repair) {
        _ if !change.is_alarm => "check that these endpoints lead to the cluster that you mean".into(),
        (_, Some((choice, evidence))) => advise(&evidence, &choice),
        (Some(name), _) if input.view.member_count() == 1 => advise_on_lone_member(input.view, name, change),
        _ if !down.is_empty() && !input.view.installation().row().can_inspect_host => {
            sentence!("keep etcd stopped on {}, and copy that data: it may have the lost writes", &down)
                .into()
        }
        _ if !down.is_empty() => diagnose_on(&down, "check the data")
            .after(sentence!("keep etcd stopped on {}: that data may have the lost writes", &down)),
        _ if is_still_empty && !is_local => {
            advise_remote_restore(input.view, input.sources.restore_candidates)
        }
        _ => advice_on_keys,
    };
    let accept =
        if change.is_alarm && is_still_empty { " (if intended: diagnose --accept-change)" } else { "" };
    let severity = if change.is_alarm { Severity::Critical } else { Severity::Note };
    let f = found.add(severity, None, format!("{}{accept}", change.describe()), next);
    for record in [&change.before, &change.after] {
        let at = record.at.strftime("%F %T UTC");
        let revision = format_revision(record.revision);
        f.add_evidence(format!("{at}: cluster {}, revision {revision}", record.cluster_id));
    }
}

/// Names the last file and the held files from before the change, if they are newer than the data that the
/// change has left.
fn advise_on_keys(
    input: &Evidence<'_>,
    change: &ClusterChange,
    evidence: Option<&RepairEvidence>,
) -> NextStep {
    let of_host = evidence.iter().flat_map(|evidence| &evidence.copies);
    let mut files = of_host.chain(input.sources.restore_candidates).collect_vec();
    files.retain(|copy| copy.written_at < change.after.at && copy.revision > change.after.revision);
    let highest = files.iter().map(|copy| copy.revision).max();
    let newest = files.iter().map(|copy| copy.written_at).max();
    files.retain(|copy| copy.is_held || Some(copy.revision) == highest || Some(copy.written_at) == newest);
    let mut places = Vec::new();
    for copy in files.into_iter().unique_by(|copy| copy.revision) {
        places.push(format!("in {} (revision {})", quoted_path(&copy.path), format_revision(copy.revision)));
    }
    let place = if places.is_empty() { "in a snapshot".into() } else { places.join(" or ") };
    NextStep::from("check its keys")
        .then(format!("if keys are missing, look for them {place}"))
        .then(NextStep::etcdtop("if no key is missing, accept the change", "diagnose --accept-change"))
}

fn data_deleted(input: &Evidence<'_>, found: &mut FindingCollector) {
    let Some((_, m)) =
        input.view.local_row().filter(|(etcd, m)| etcd.has_deleted_db() && m.state.is_responding())
    else {
        return;
    };
    let line = sentence!("the db of {} was deleted: its data is lost when etcd stops", m);
    let next = NextStep::with_action("save a snapshot now", Action::SaveSnapshot)
        .then("only then stop etcd")
        .then(NextStep::shell("diagnose again", input.view.connection.etcdtop("diagnose")));
    found.add(Severity::Critical, m.id, line, next);
}

fn separate(input: &Evidence<'_>, found: &mut FindingCollector) {
    let view = input.view;
    let our_revision = format_revision(view.revision.unwrap_or_default());
    let ours = sentence!("{} at revision {our_revision}", Part::members(view.responding()));
    for m in &view.members {
        let Some(other) = m.separate else { continue };

        if is_left_behind(view) || view.local_etcd_of(m).is_some_and(|etcd| etcd.obstacles.blocker.is_some())
        {
            continue;
        }
        let revision = format_revision(other.revision);
        let host = host_of(m).map_or_else(|| m.label(), |host| host.to_string());
        let (line, next) = match (is_empty_cluster(view, m), view.outage()) {
            (true, _) => (
                sentence!("{} is a separate cluster: its clients use other data", m),
                advise_on_emptied_member(view, m, &host),
            ),
            (false, None) => (
                sentence!("two clusters accept writes: {} at revision {revision}, and {}", m, ours.clone()),
                advise_on_two_clusters().with_copies(list_members(view)),
            ),
            (false, Some(_)) => (
                sentence!("{} is a separate cluster at revision {revision}, without {}", m, ours.clone()),
                view.installation().diagnose_advice("the other hosts").after(sentence!("keep {} running", m)),
            ),
        };
        found.add(Severity::Critical, m.id, line, next);
    }
    if let Some(evidence) = repair_evidence(view).filter(|e| e.own.has_quorum && found.list.is_empty()) {
        old_cluster(view, &evidence, &ours, found);
    }
}

/// The member list of a restored cluster does not have the old members, so only the old data of this host
/// leads to them.
fn old_cluster(
    evidence: &ClusterEvidence,
    repair: &RepairEvidence,
    ours: &Sentence,
    found: &mut FindingCollector,
) {
    let old = Sentence::from_names(old_members(repair).into_iter().map(Peer::label)).with_rows(evidence);
    let choice = choose_repair(repair);
    if let Repair::KeepOneCluster { others, revision } = &choice.repair {
        let revision = revision.map_or_else(|| "unknown".into(), format_revision);

        let line = sentence!(
            "two clusters accept writes: {}, and {} at revision {revision}",
            ours.clone(),
            Sentence::from_names(others).with_rows(evidence)
        );
        let common =
            repair.copies.iter().find(|copy| copy.kind == CopyKind::OldData && repair.own.is_restored());
        let common = common.map(|copy| {
            format!("this host left the old cluster at revision {}", format_revision(copy.revision))
        });
        found.add(Severity::Critical, None, line, advise(repair, &choice)).extend_evidence(common);
    } else if repair.own.is_restored() && !old.is_empty() {
        let line = sentence!("etcd on {} runs with the data from before the restore", &old);
        let f = found.add(Severity::Warning, None, line, advise_on_old_members(&old));
        f.past_statement = sentence!("etcd on {} ran with the data from before the restore", old);
    }
}

/// Returns whether the member of this host has the id that its restore has given to the cluster.
/// `None` if either is unknown.
fn runs_with_restored_data(evidence: &ClusterEvidence) -> Option<bool> {
    let (etcd, m) = evidence.local_row().filter(|(_, m)| m.state.is_responding())?;
    let status = m.status.as_ref()?;
    Some(status.cluster_id == etcd.restores.last.as_ref()?.cluster_id?)
}

fn restored(input: &Evidence<'_>, found: &mut FindingCollector) {
    let view = input.view;
    if runs_with_restored_data(view) != Some(true) {
        return;
    }
    let Some(etcd) = &view.local_etcd else { return };
    let Some(restore) = &etcd.restores.last else { return };
    let name = format!("restore-{}", restore.id.raw());
    let Some((path, size)) = etcd.restores.directories.iter().find(|(path, _)| path.ends_with(&name)) else {
        return;
    };
    let ago = age(time_between(restore.at, view.at));
    let line =
        sentence!("{} runs with the restored data (restored {ago} ago)", local_member(input.view, etcd));
    let path = quoted_path(path);
    // etcdtop finds the old members in the old data.
    let next =
        format!("when the keys are right and no old member can return, delete the old data ({size}): {path}");
    found.add(Severity::Note, None, line, next);
}

fn not_restored(input: &Evidence<'_>, found: &mut FindingCollector) {
    let view = input.view;
    if let Some(etcd) = view.local_etcd.as_deref()
        && runs_with_restored_data(view) == Some(false)
    {
        let line = sentence!(
            "{} runs without its restored data: it has the id of another cluster",
            local_member(input.view, etcd)
        );
        let next = "stop etcd, and restore it again with the --wal-dir of its settings";
        found.add(Severity::Critical, None, line, next);
    }
    let restored = Part::members(view.members.iter().filter(|m| m.separate.is_some()));
    let restored_host = view.members.iter().find(|m| m.separate.is_some()).and_then(host_of);
    let restored_host = restored_host.unwrap_or_else(|| "a restored host".into());
    let installation = view.installation();
    for m in view.members.iter().filter(|m| has_old_data(view, m)) {
        let next = match &view.local_etcd {
            _ if installation.row().repairs != Repairs::Etcdtop => {
                installation.repair_step(Procedure::Restore, "finish the steps of the restore", Means::Advice)
            }
            Some(etcd) if !is_left_behind(view) => advise_restore_of(etcd, m),
            _ => diagnose_on(&restored_host, "get the command for the restore"),
        };
        let f = found.add(Severity::Critical, m.id, sentence!("{} is not restored yet", m), next);
        f.extend_evidence(
            (!restored.is_empty()).then(|| sentence!("{} run as a new cluster that lists it", &restored)),
        );
    }
}

fn has_old_data(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    if is_left_behind(evidence) { m.state.is_responding() } else { waits_for_restore(evidence, m) }
}

/// `etcd` has been restored, and the member `m` must get the same snapshot.
fn advise_restore_of(etcd: &LocalEtcd, m: &MemberView) -> NextStep {
    let Some(restore) = &etcd.restores.last else { return "restore the same snapshot".into() };
    let stop = if etcd.installation.is_active_static_pod() { "" } else { ", and stop etcd" };
    let restore = match restore.other_members.iter().find(|(member, _)| *member == m.name) {
        Some((_, arguments)) => NextStep::offline("restore it", arguments.to_string()),
        None => format!("restore it with --restore-id={}", restore.id).into(),
    };
    restore.after(format!("get a copy of the same snapshot{stop}")).on(m)
}
