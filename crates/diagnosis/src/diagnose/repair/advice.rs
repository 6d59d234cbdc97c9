//! Turns a repair into words: the cause, the steps, and the alternatives. `choice.rs` has chosen the repair.
//!
//! The rule for the steps:
//! 1. If a leader can overwrite writes that only this host has, the first step copies its data (`copies.rs`).
//! 2. If a second cluster runs in the place of a member, the operator first chooses one of the two.
//!    If a distribution such as k3s has its own procedure, the steps lead to its manual.
//!    Otherwise `steps_of` has the steps for each repair.
//! 3. If the repair loses writes of this host, the step says so, and the table of copies is shown.
//! 4. A new cluster takes three parts: look for a newer copy, stop all members, and use the data.
//!    Of the running peers, those with data are stopped last. If several copies fit, the operator chooses.
//! 5. After a look at the data of other members, a step leads to the recovery on the host with the best copy.
//!
//! Example: the repair for the voter m1 is `Replace`, and m2 has the quorum.
//! The steps are to stop etcd, and to run `etcdtop member replace m1`.
//! That command is for the host of m2, unless this run polls m2.

use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::choice::{Repair, RepairChoice, RepairSource, best_source, has_never_formed, second_cluster};
use super::cluster_relation::{
    ClusterRelation, RunningPeer, may_have_removed, running_peers, started_members,
};
use super::copies::{
    copy_command, copy_first, describe_file, diagnose_again, diagnose_members, diagnose_on, labels,
    list_copies, search_files, search_members, stopped_container,
};
use super::empty_start::{search_before_empty_start, search_before_new_cluster, use_nearby_data};
use super::members::{peer_port, stop_etcd_step};
use super::restored_data::{advise_restored_wal, describe_restored_wal, describe_undo, repeat_or_undo};
use crate::advice::change::{Change, harmless};
use crate::advice::installation::Procedure;
use crate::advice::installation::Procedure::{RecoverQuorum, Restore};
use crate::advice::next_step::{Means, NextStep, StepId};
use crate::model::endpoint::{is_loopback_url, parse_urls};
use crate::model::host::repair::{
    CopyKind, DataCopy, DataOrigin, OwnData, OwnMember, OwnRole, OwnSetup, Peer, PreviousDb, RepairEvidence,
    UnusedData,
};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::keys::revisions::format_revision;
use crate::model::membership::MemberRecord;
use crate::model::text::{quoted_path, shell_quoted};
use crate::model::{NamedMember, Sentence, UntrustedText, sentence};

pub const REMOVE_FORCE_FLAG: &str = "remove --force-new-cluster from its settings";
const LOSS_OF_OWN_WRITES: &str = ", which loses the writes that only this host has";

/// The steps are the same on the hosts of both clusters.
pub fn advise_on_two_clusters() -> NextStep {
    Change::new("stop the clients")
        .measured()
        .then(save_on("one host of each cluster"))
        .then(harmless!("compare their writes").by_shell("etcdtop snapshot diff FILE1 FILE2").on("any host"))
        .then(Change::new("stop etcd on all members of the cluster that you give up").measured())
        .then(diagnose_on("their hosts", "get the steps to join the other cluster"))
        // A restore by another tool can leave no trace of the former members on its host.
        .then(
            Change::new("keep that member stopped, and replace it from the cluster that you keep")
                .only_if("if that advises a plain start"),
        )
}

/// A repair that loses writes. Only the user knows whether its condition holds.
#[derive(Debug)]
pub struct Alternative {
    pub condition: Sentence,
    pub next: NextStep,
}

/// Returns the line of a last resort. A narrow place keeps only its condition.
pub fn describe_lost_quorum(condition: impl Into<Sentence>) -> Sentence {
    condition.into().with_detail(", ", "the quorum cannot return")
}

/// Returns why the member is down, if the evidence for its repair shows that better than its log.
/// The text follows its name.
pub fn describe_cause(evidence: &RepairEvidence, repair: &Repair) -> Option<Sentence> {
    if let Some(cause) = describe_data_to_save(repair) {
        return Some(cause);
    }
    if let Some(cause) = describe_second_cluster(&second_cluster(evidence, repair)) {
        return Some(cause);
    }
    if let DataOrigin::CopyOf(name) = &evidence.own.origin {
        let owner = evidence.peers.iter().find(|peer| peer.record.name == *name);
        let label = owner.map_or(name, Peer::label);
        return Some(sentence!("has the data directory of {}", NamedMember::from_name(label)));
    }
    if matches!(repair, Repair::Start | Repair::NewCluster(_))
        && let Some(cause) = describe_fallen_revision(evidence)
    {
        return Some(cause);
    }
    if matches!(repair, Repair::Start | Repair::Reconnect(_) | Repair::Nothing) {
        return None;
    }
    match evidence.own.origin {
        DataOrigin::NewWal => Some("has started without its WAL, and only its db is valid".into()),
        DataOrigin::EmptyStart => Some("has started without its data".into()),
        _ => describe_membership(&evidence.own, repair),
    }
}

fn describe_data_to_save(repair: &Repair) -> Option<Sentence> {
    let cause = match repair {
        Repair::Mount(path) => sentence!("cannot use its data: {} is not mounted", quoted_path(path)),
        Repair::UseRestoredWal(wal) => describe_restored_wal(wal),
        Repair::PutBack(UnusedData { path, revision, .. }) => {
            let revision = format_revision(*revision);
            sentence!("does not use its data, which is in {} (revision {revision})", quoted_path(path))
        }
        Repair::ChooseData { others, .. } => {
            let verb = if others.len() == 1 { "lacks" } else { "lack" };
            sentence!("must not join its cluster: {} {verb} writes that this host has", labels(others))
        }
        _ => return None,
    };
    Some(cause)
}

fn describe_second_cluster(second: &[RunningPeer<'_>]) -> Option<Sentence> {
    if second.is_empty() {
        return None;
    }
    let is_empty = second.iter().all(|p| p.relation == ClusterRelation::Emptied);
    let cluster = if is_empty { "an empty cluster" } else { "another cluster" };
    Some(sentence!("must not run yet: {cluster} runs on {}", labels(second.iter().map(|p| p.peer))))
}

fn describe_fallen_revision(evidence: &RepairEvidence) -> Option<Sentence> {
    if !evidence.own.data.is_good() {
        return None;
    }
    let new = format_revision(evidence.fallen_revision()?);
    let old = format_revision(evidence.remembered_revision?);
    Some(sentence!("has lost data: the revision fell from {old} to {new}"))
}

fn describe_membership(own: &OwnMember, repair: &Repair) -> Option<Sentence> {
    let cause = match repair {
        Repair::Replace(peer) if own.data.is_good() => {
            if may_have_removed(peer.running()?, own) {
                sentence!("has the data of a member that {} does not list", peer.named())
            } else {
                sentence!("has data of a different cluster than {}", peer.named())
            }
        }
        Repair::StartAsNew(_) if own.data.is_good() => {
            "was added as a new member, and still has old data".into()
        }
        Repair::Join(peer) => match entry_with_other_url(own, peer) {
            Some(entry) => {
                let [own, listed] = [&own.peer_urls, &entry.peer_urls].map(|urls| urls.iter().join(","));
                sentence!("has the peer URL {own}, but its cluster waits for a new member at {listed}")
            }
            None => sentence!("is not a member of the cluster that runs on {}", peer.named()),
        },
        Repair::KeepStopped(name) => {
            sentence!("must not run: {} now belongs to another cluster", NamedMember::from_name(name))
        }
        Repair::Disable => "was removed from its cluster".into(),
        Repair::RestoreHere(name) => {
            sentence!("is not restored yet, and {} is", NamedMember::from_name(name))
        }
        _ => return None,
    };
    Some(cause)
}

/// Returns the repairs that the user can choose if the step of [`advise`] does not end the incident.
pub fn alternatives(evidence: &RepairEvidence, choice: &RepairChoice) -> Vec<Alternative> {
    let own = &evidence.own;
    match &choice.repair {
        Repair::StartOthers { .. } if has_never_formed(evidence) => Vec::new(),
        Repair::StartOthers { members, last_resort } => vec![give_up_members(evidence, members, last_resort)],
        Repair::ChooseData { others, keep_own, keep_theirs } => {
            let mut found = vec![keep_own_data(evidence, keep_own)];
            if let Some(repair) = keep_theirs.as_deref().cloned() {
                found.push(Alternative {
                    condition: sentence!("to keep the data of {}, replace {}", labels(others), own.named()),
                    next: advise(&after_stop(evidence), &RepairChoice { repair, ..*choice }),
                });
            }
            found
        }
        Repair::Replace(peer) if (own.is_restored() || own.is_unused_restore()) && own.data.is_good() => {
            vec![keep_restored_data(evidence, peer)]
        }
        Repair::Replace(peer) | Repair::Join(peer) if choice.loses_own_writes && has_lost_writes(peer) => {
            let source = best_source(evidence, &running_peers(evidence));
            vec![keep_own_data(evidence, &source)]
        }
        Repair::PutBack(_) if choice.loses_own_writes => vec![accept_change()],
        Repair::NewCluster(_) if evidence.revision_after_loss.is_some() => vec![accept_change()],
        _ => Vec::new(),
    }
}

fn has_lost_writes(peer: &Peer) -> bool {
    peer.running().is_some_and(|etcd| etcd.has_lost_writes == Some(true))
}

fn give_up_members(
    evidence: &RepairEvidence,
    members: &[UntrustedText],
    source: &RepairSource,
) -> Alternative {
    let names = Sentence::from_names(members);
    let condition = describe_lost_quorum(sentence!("if the data of {} is gone for good", names));
    let next = if must_stop(evidence) {
        advise_new_cluster(&after_stop(evidence), source)
    } else {
        advise_new_cluster(evidence, source)
    };
    Alternative { condition, next }
}

fn keep_own_data(evidence: &RepairEvidence, source: &RepairSource) -> Alternative {
    Alternative {
        condition: "to keep the data of this host, make a new cluster".into(),
        next: advise_new_cluster(&after_stop(evidence), source),
    }
}

fn keep_restored_data(evidence: &RepairEvidence, peer: &Peer) -> Alternative {
    Alternative {
        condition: "to keep the restored data of this host, give up the other cluster".into(),
        next: save_on(peer.named())
            .then(Change::new("stop etcd on all members of its cluster").measured())
            .then(diagnose_again())
            .with_copies(list_copies(evidence)),
    }
}

fn accept_change() -> Alternative {
    Alternative {
        condition: "if you have replaced the data on purpose, keep it".into(),
        next: Change::new("accept the change while etcd runs")
            .by_etcdtop("diagnose --accept-change")
            .measured(),
    }
}

/// Returns the evidence as it is after the steps of [`advise`] have stopped etcd on this host.
fn after_stop(evidence: &RepairEvidence) -> RepairEvidence {
    let mut stopped = evidence.clone();
    stopped.own.setup.installation = evidence.own.setup.installation.stopped();
    stopped
}

fn save_on(host: impl Into<Sentence>) -> NextStep {
    harmless!("save a snapshot").by_shell("etcdtop snapshot save").on(host)
}

/// Returns the steps of a repair. If it can lose data, they have the table of copies.
pub fn advise(evidence: &RepairEvidence, choice: &RepairChoice) -> NextStep {
    let steps = if let Some(steps) = advise_on_second_cluster(evidence, &choice.repair) {
        steps
    } else if let Some(steps) = steps_of_distribution(evidence, choice) {
        steps
    } else {
        steps_of(evidence, choice)
    };
    let next = copy_first(evidence, &choice.repair, steps);
    if choice.loses_own_writes { next.with_copies(list_copies(evidence)) } else { next }
}

/// Returns `None` unless a second cluster runs. When it is gone, the next diagnosis has the steps of `repair`.
fn advise_on_second_cluster(evidence: &RepairEvidence, repair: &Repair) -> Option<NextStep> {
    let second = second_cluster(evidence, repair);
    let other = second.iter().max_by_key(|p| (p.has_quorum, p.etcd.revision))?;
    let names = labels(second.iter().map(|p| p.peer));
    // The hosts of the second cluster may know nothing of this one.
    let mut give_up = stop_on(evidence, names.clone())
        .then(harmless!("keep {} stopped, even if diagnose advises a start there", &names))
        .then(diagnose_again());
    let mut cut_off =
        Change::new(sentence!("cut {} off from all members, by a firewall or another address", &names))
            .then(diagnose_again());
    // After these two repairs, this host does not list the others.
    if !matches!(repair, Repair::NewCluster(_) | Repair::Disable) {
        for p in &second {
            give_up = give_up.then(change_peer(evidence, p.peer, "replace"));
            cut_off = cut_off.then(change_peer(evidence, p.peer, "remove"));
        }
    }
    let keep = join_second_cluster(&evidence.own, other.peer);
    let choose = Change::new(sentence!(
        "choose A to give up the data of {}, B to keep it, or C if it is unrelated",
        names
    ))
    .then_one_of(vec![give_up, keep, cut_off]);
    let look = harmless!("check which keys it has").by_shell("etcdtop keys").on(other.peer.named());
    Some(look.then(choose.measured()).with_copies(list_copies(evidence)))
}

/// Returns the step `member VERB` for another member, or the manual of a distribution.
fn change_peer(evidence: &RepairEvidence, peer: &Peer, verb: &str) -> Change {
    let text = sentence!("when this cluster has a quorum, {verb} {}", peer.named());
    let means = Means::Etcdtop(format!("member {verb} {}", shell_quoted(peer.record.name.raw())));
    match evidence.own.setup.installation.manual(Procedure::Replace) {
        Some(manual) => Change::new(text).by(Means::Link(manual.url)),
        None => Change::new(text).by(means),
    }
}

fn join_second_cluster(own: &OwnMember, peer: &Peer) -> Change {
    let installation = &own.setup.installation;
    let loss = if own.data.has_writes() { LOSS_OF_OWN_WRITES } else { "" };
    let stop = if own.is_running { stop_etcd_step(installation) } else { Change::default() };
    let Some(manual) = installation.manual(Procedure::Replace) else {
        return stop.then(advise_join(own, peer, loss));
    };
    let join = stop.then(join_by_manual(peer, loss)).then(NextStep::from(manual));
    if own.data != OwnData::Missing {
        return join;
    }
    // A distribution adds the member at its start. With the settings of a first server, it starts empty.
    join.then(
        installation.start_advice().only_if(sentence!("when its settings make it join {}", peer.named())),
    )
}

fn join_by_manual(peer: &Peer, loss: &str) -> Change {
    Change::new(sentence!("let it join the cluster of {}{loss}", peer.named()))
}

/// Returns the end of the sentence of the step that loses writes. Empty if the repair loses none.
const fn loss_clause(choice: &RepairChoice) -> &'static str {
    if !choice.loses_own_writes {
        return "";
    }
    match choice.repair {
        Repair::PutBack(_) => ", which loses the writes since the change",
        _ => LOSS_OF_OWN_WRITES,
    }
}

fn steps_of(evidence: &RepairEvidence, choice: &RepairChoice) -> NextStep {
    let own = &evidence.own;
    let installation = &own.setup.installation;
    let loss = loss_clause(choice);
    let stop = stop_etcd_step(installation);
    match &choice.repair {
        Repair::Nothing => harmless!("find out what this member needs").by_etcdtop("diagnose"),
        Repair::Mount(path) => advise_mount(installation, path),
        Repair::Reconnect(names) => advise_reconnect(evidence, names),
        Repair::UseRestoredWal(wal) => {
            advise_restored_wal(evidence, wal, advise_start(&after_stop(evidence).own))
        }
        Repair::PutBack(unused) => {
            // The other members may have started empty too, so the last step is not a start.
            let repair = stop.then(advise_put_back(installation, unused, loss)).then(diagnose_again());
            if choice.loses_own_writes {
                repair.continue_only_if("you have not replaced the data on purpose")
            } else {
                repair.measured()
            }
        }
        Repair::Start if own.origin == DataOrigin::Reset => advise_start_after_reset(evidence),
        Repair::Start if needs_choice_before_start(evidence) => advise_start_or_restore(evidence),
        Repair::Start if evidence.fallen_revision().is_some() => search_files(evidence, own.data.revision())
            .then(advise_start(own).continue_only_if("you keep the present data"))
            .with_copies(list_copies(evidence)),
        Repair::Start => advise_start(own).measured(),
        Repair::RebuildDb => advise_rebuild(own),
        Repair::RevertDb(previous) => advise_revert(&own.setup, *previous),
        Repair::FindDataOrStart => {
            search_before_empty_start(evidence, &choice.repair, advise_start(own).measured())
        }
        Repair::StartOthers { members, last_resort } => advise_start_others(evidence, members, last_resort),
        Repair::ChooseData { others, .. } => stop
            .measured()
            .then(save_on(labels(others)))
            .then(diagnose_on(labels(others), "look for their former data"))
            .then(harmless!("choose the data to keep").only_if("if that data is lost")),
        Repair::DiagnoseOthers(names) => stop_if_needed(evidence)
            .then(harmless!("keep its data"))
            .then(diagnose_on(Sentence::from_names(names), "find out why there is no leader")),
        // `member remove` and `member replace` check the quorum again before they change anything.
        Repair::Replace(peer) if own.role == OwnRole::Learner => {
            stop.then(change_member(own, peer, "remove", loss)).then(Change::new("add it again")).measured()
        }
        Repair::Replace(peer) => stop.then(change_member(own, peer, "replace", loss)).measured(),
        Repair::Join(peer) => match entry_with_other_url(own, peer) {
            Some(entry) => advise_on_other_url(own, peer, entry, loss),
            None => stop_and_disable(installation)
                .then(advise_join(own, peer, loss).continue_only_if("this host must be a member again")),
        },
        Repair::StartAsNew(members) => stop.then(advise_first_start(own, members, loss)).measured(),
        Repair::KeepStopped(name) => stop
            .measured()
            .then(diagnose_on(NamedMember::from_name(name), "repair the other cluster"))
            .then(Change::new("stop etcd there instead").only_if("if its data is wrong")),
        Repair::Disable => stop_and_disable(installation)
            .then(harmless!("keep its data until the other members are healthy")),
        Repair::RestoreHere(name) => diagnose_on(
            NamedMember::from_name(name),
            sentence!("get the command that restores {}{loss}", own.named()),
        ),
        Repair::RestoreOthers(names) => {
            harmless!("see the commands to restore and start {} too", Sentence::from_names(names))
                .by_etcdtop("diagnose --explain")
        }
        Repair::KeepOneCluster { .. } => advise_on_two_clusters().with_copies(list_copies(evidence)),
        Repair::NewCluster(source) => advise_new_cluster(evidence, source),
    }
}

/// The other members can be damaged too. So the steps end with a recovery, which is the same on each host.
/// Its plan cannot see a quorum behind a partition, so the operator must have seen each host.
fn advise_start_others(
    evidence: &RepairEvidence,
    members: &[UntrustedText],
    best: &RepairSource,
) -> NextStep {
    let peers = evidence.peers.iter().filter(|peer| members.contains(peer.label()));
    let start = stop_if_needed(evidence)
        .then(use_nearby_data(evidence))
        .then(diagnose_members(evidence, peers, "check the data"))
        .then(
            harmless!(
                "start etcd on {} if it is stopped and the data is good",
                Sentence::from_names(members)
            )
            .with_id(StepId::StartOthers),
        );
    if has_never_formed(evidence) {
        return start;
    }
    let last_resort = match best {
        // With a db on this host, `recover quorum` names a newer file itself.
        RepairSource::File(_) if !evidence.own.data.has_writes() => restore_unless_newer(evidence, best),
        RepairSource::Unknown => recover_on_best_host(evidence).measured().then(
            harmless!("see how to restore a backup")
                .by_etcdtop("diagnose --snapshot-dir=DIR")
                .only_if("if no host has a copy"),
        ),
        _ => recover_on_best_host(evidence).measured(),
    };
    let gate = "too few members run or can start, and each other host is checked or off";
    start.then(Change::from(last_resort).continue_only_if(gate)).with_copies(list_copies(evidence))
}

fn restore_unless_newer(evidence: &RepairEvidence, file: &RepairSource) -> NextStep {
    let stopped = if must_stop(evidence) { after_stop(evidence) } else { evidence.clone() };
    let restore = use_best_source(&stopped, file);
    recover_on_best_host(evidence)
        .only_if("if that is another host")
        .then(search_files(evidence, file.revision()))
        .then(restore.continue_only_if("no host has a newer copy"))
}

fn recover_on_best_host(evidence: &RepairEvidence) -> Change {
    let own = &evidence.own.setup.installation;
    // The members can be on one host, where only the directory tells them apart.
    if started_members(evidence).any(|peer| stopped_container(evidence, peer).is_some()) {
        return Change::new("recover the quorum from one directory with the highest revision")
            .by_shell("etcdtop recover quorum --data-dir=DIR");
    }
    let recover = Change::new("recover the quorum").on("only one host with the highest revision");
    if let Some(manual) = own.manual(RecoverQuorum) {
        return recover.then(NextStep::from(manual));
    }
    // No stored setting names the data directory of a plain process.
    let data_dir = if own.kind == InstallationKind::Process { " --data-dir=DIR" } else { "" };
    recover.by_shell(format!("etcdtop recover quorum{data_dir}"))
}

/// Returns `None` unless a distribution has its own procedure for this repair.
fn steps_of_distribution(evidence: &RepairEvidence, choice: &RepairChoice) -> Option<NextStep> {
    let own = &evidence.own;
    let installation = &own.setup.installation;
    let replace_manual = installation.manual(Procedure::Replace)?;
    let loss = loss_clause(choice);
    let stop = stop_etcd_step(installation);
    let next = match &choice.repair {
        Repair::Replace(peer) => {
            let replace = Change::new(sentence!("replace it with the data of {}{loss}", peer.named()));
            require_quorum(peer, stop.then(replace))
        }
        Repair::Join(peer) => require_quorum(peer, stop.then(join_by_manual(peer, loss))),
        Repair::StartAsNew(members) => stop
            .then(remove_unstarted_voter(own, members))
            .then(Change::new(format!("let it join again{loss}")))
            .measured(),
        Repair::RestoreHere(_) | Repair::RestoreOthers(_) => {
            return Some(
                Change::new(format!("finish the restore{loss}"))
                    .measured()
                    .then(installation.manual(Restore)?),
            );
        }
        _ => return None,
    };
    Some(next.then(replace_manual))
}

/// Open ports do not prove a quorum, and the manual of a distribution deletes the data without a check.
fn require_quorum(peer: &Peer, repair: Change) -> NextStep {
    if peer.running().is_some_and(|etcd| etcd.has_leader == Some(true)) {
        return repair.measured();
    }
    diagnose_on(peer.named(), "look for a quorum").then(repair.continue_only_if("its cluster has a quorum"))
}

/// A distribution adds the member itself, and etcd refuses that while a voter does not run.
fn remove_unstarted_voter(own: &OwnMember, members: &[MemberRecord]) -> Change {
    let Some(entry) = own.entry_in(members) else { return Change::default() };
    if entry.is_learner {
        return Change::default();
    }
    let remove = Means::EtcdtopOnHost(format!("member remove {}", entry.id));
    Change::new("remove the member that blocks the join").by(remove).on("another host")
}

/// The entry for the mount can be left over from a time when the data was on that disk.
fn advise_mount(installation: &Installation, path: &Path) -> NextStep {
    let path = quoted_path(path);
    let mount = stop_etcd_step(installation).then(Change::new(format!("mount {path}"))).measured();
    let remove = Change::new("remove its mount from /etc/fstab, or its mount unit");
    mount.then(remove.only_if("if that disk is lost or retired")).then(diagnose_again())
}

/// A firewall and an etcd that listens at another address look alike from this host.
fn advise_reconnect(evidence: &RepairEvidence, names: &[UntrustedText]) -> NextStep {
    let peers = evidence.peers.iter().filter(|peer| names.contains(peer.label()));
    let ports =
        peers.map(|peer| format!("sport = :{}", peer_port(&peer.record.peer_urls))).unique().join(" or ");
    let names = Sentence::from_names(names);
    let look = harmless!("check that etcd listens at its peer URL")
        .by_shell(format!("ss -ltnp '{ports}'"))
        .on(&names);
    let open = Change::new(sentence!("open the peer port in the firewalls between this host and {}", names));
    let setting = evidence.own.setup.installation.by_owner("--listen-peer-urls", "the address of the node");
    look.then(open.only_if("if it does"))
        .then(Change::new(format!("correct {setting} there")).only_if("if it does not"))
}

fn advise_put_back(installation: &Installation, unused: &UnusedData, loss: &str) -> Change {
    let path = quoted_path(&unused.path);
    if let Some(original) = &unused.original_path {
        let command = format!("mv -T --backup=numbered {path} {}", quoted_path(original));
        return Change::new(format!("move its data back{loss}")).by_shell(command);
    }
    Change::new(installation.data_dir_advice(&path) + loss)
}

fn advise_rebuild(own: &OwnMember) -> NextStep {
    if own.is_db_absent {
        return advise_start(own).measured().only_if("because its WAL has all writes");
    }
    let db = db_path(&own.setup);
    let command = format!("mv {} {}", quoted_path(&db), quoted_path(&db.with_extension("damaged")));
    Change::new("move the db away, because its WAL has all writes")
        .by_shell(command)
        .then(advise_start(own))
        .measured()
}

fn db_path(setup: &OwnSetup) -> PathBuf {
    setup.data_dir.clone().unwrap_or_default().join("member/snap/db")
}

/// Other hosts cannot reach a peer URL on loopback, such as etcd's default.
fn advise_join(own: &OwnMember, peer: &Peer, loss: &str) -> Change {
    let mut listed = peer.running().into_iter().flat_map(|etcd| &etcd.members).flat_map(|m| &m.peer_urls);
    if !own.peer_urls.iter().all(is_loopback_url) || listed.all(is_loopback_url) {
        return add_member(own, loss).on(peer.named());
    }
    let settings = own
        .setup
        .installation
        .by_owner("--initial-advertise-peer-urls and --listen-peer-urls", "the address of the node");
    Change::new(format!("set {settings} to an address that the other members reach"))
        .then(harmless!("diagnose again").by_etcdtop("diagnose"))
}

fn add_member(own: &OwnMember, loss: &str) -> Change {
    let urls = shell_quoted(&own.peer_urls.iter().map(UntrustedText::raw).join(","));
    let command = format!("member add {} --peer-urls={urls}", shell_quoted(own.name.raw()));
    Change::new(format!("add it as a new member{loss}")).by(Means::EtcdtopOnHost(command))
}

/// Returns the new member that the cluster of `peer` waits for, if it may be meant for this host.
/// With writes of its own, this host can be a removed member. Then the entry must have its address.
fn entry_with_other_url<'a>(own: &OwnMember, peer: &'a Peer) -> Option<&'a MemberRecord> {
    let own_urls = parse_urls(&own.peer_urls);
    let has_own_host = |entry: &&MemberRecord| {
        parse_urls(&entry.peer_urls).iter().any(|url| own_urls.iter().any(|own| own.host() == url.host()))
    };
    let mut new = peer.running()?.members.iter().filter(|entry| entry.name.is_empty());
    if let Some(entry) = new.clone().find(has_own_host) {
        return Some(entry);
    }
    // A first start that fails leaves an empty db.
    if own.data.has_writes() { None } else { new.next() }
}

/// Only the operator knows for which host `entry` was added, and which of the two URLs is the wrong one.
fn advise_on_other_url(own: &OwnMember, peer: &Peer, entry: &MemberRecord, loss: &str) -> NextStep {
    let id = entry.id;
    let repair = if entry.is_learner {
        // etcd before 3.5.31 and 3.6.12 promotes a learner when it is updated.
        let remove = Means::EtcdtopOnHost(format!("member remove {id}"));
        Change::new("remove that learner").by(remove).then(add_member(own, loss)).on(peer.named())
    } else {
        let mut members = peer.running().map_or_default(|etcd| etcd.members.clone());
        for m in members.iter_mut().filter(|m| m.id == id) {
            m.peer_urls.clone_from(&own.peer_urls);
        }
        let urls = shell_quoted(&own.peer_urls.iter().map(UntrustedText::raw).join(","));
        Change::new("update its peer URL in the member list")
            .by(Means::EtcdtopOnHost(format!("member update {id} --peer-urls={urls}")))
            .on(peer.named())
            .then(advise_first_start(own, &members, loss))
    };
    let [own_urls, listed] = [&own.peer_urls, &entry.peer_urls].map(|urls| urls.iter().join(","));
    let setting = own.setup.installation.by_owner("--initial-advertise-peer-urls", "the address of the node");
    let correct = Change::new(format!("correct {setting}, and diagnose again"))
        .only_if(format!("if {listed} is right for this host"));
    let condition = format!("that member was added for this host, and {own_urls} is right");
    correct.then(stop_etcd_step(&own.setup.installation).then(repair).continue_only_if(condition))
}

/// A member that has started without its data accepts writes, or votes for old data, until it is stopped.
fn must_stop(evidence: &RepairEvidence) -> bool {
    evidence.has_lost_data() || evidence.own.origin == DataOrigin::NewWal
}

fn stop_if_needed(evidence: &RepairEvidence) -> NextStep {
    if must_stop(evidence) {
        stop_etcd_step(&evidence.own.setup.installation).measured()
    } else {
        NextStep::default()
    }
}

fn stop_and_disable(installation: &Installation) -> NextStep {
    let disable =
        installation.by_owner(Change::new("disable the etcd service"), harmless!("keep etcd stopped").into());
    stop_etcd_step(installation).then(disable).measured()
}

fn advise_start(own: &OwnMember) -> Change {
    remove_force_flag(&own.setup).then(own.setup.installation.start_advice())
}

/// The start removes the flag of the reset. The next diagnosis would then report the new data as a loss.
fn advise_start_after_reset(evidence: &RepairEvidence) -> NextStep {
    let accept = Change::new("accept the new data").by_etcdtop("diagnose --accept-change");
    let next = advise_start(&evidence.own).measured().then(accept.only_if("when it runs"));
    if evidence.peers.is_empty() {
        return next;
    }
    next.then(diagnose_on(labels(&evidence.peers), "do not start the old data, and see how to join"))
}

fn remove_force_flag(setup: &OwnSetup) -> Change {
    if setup.has_force_new_cluster { Change::new(REMOVE_FORCE_FLAG) } else { Change::default() }
}

/// Returns the steps that give etcd the state of its db before the newest transaction.
/// bbolt's own tool makes the repair, on a copy.
pub fn advise_revert(setup: &OwnSetup, previous: PreviousDb) -> NextStep {
    /// Before 1.4, the command has other arguments.
    const INSTALL_BBOLT: &str = "GOBIN=/usr/local/bin go install go.etcd.io/bbolt/cmd/bbolt@v1.4.3";
    let db = quoted_path(&db_path(setup));
    // In the data directory, bbolt would follow a link of etcd's user.
    let place = quoted_path(setup.copy_directory.as_deref().unwrap_or(Path::new("/var/tmp")));
    let revert = Change::new("install bbolt 1.4 or later, or copy it from a host that has Go")
        .by_shell(INSTALL_BBOLT)
        .then(stop_etcd_step(&setup.installation))
        .then(
            Change::new("go to a new directory").by_shell(format!("cd \"$(mktemp -d {place}/bbolt.XXXX)\"")),
        )
        .then(harmless!("copy the db without its newest transaction"))
        .by_shell(format!("bbolt surgery revert-meta-page {db} --output db.reverted"))
        .then(Change::new("give the copy the owner of the db"))
        .by_shell(format!("chmod 600 db.reverted && chown --reference={db} db.reverted"))
        .then(Change::new("put the copy in place, and keep the damaged db as a backup"))
        .by_shell(format!("mv -T --backup=numbered db.reverted {db}"));
    if !previous.can_catch_up {
        return revert
            .measured()
            .then(diagnose_again().only_if("because etcd cannot apply its WAL to that db"));
    }
    let start = setup.installation.stopped().start_advice().only_if("because its WAL has all later writes");
    revert.then(remove_force_flag(setup)).then(start).measured()
}

/// With its old WAL, etcd starts as the old member.
fn advise_first_start(own: &OwnMember, members: &[MemberRecord], loss: &str) -> Change {
    let members = shell_quoted(&initial_cluster(own, members));
    let flags = format!("--initial-cluster-state=existing --initial-cluster={members}");
    // etcd exits if a setting is both a flag and a variable.
    let text = "start it with these flags, in the form of its other settings: flag, variable or config file";
    let start = Change::new(text).by_shell(flags);
    let paths = own.setup.data_paths().join(" and ");
    if own.data == OwnData::Missing {
        start
    } else {
        Change::new(format!("move {paths} away{loss}")).then(start)
    }
}

/// Returns the step `member VERB`. On this host, it works only if it reaches the members with the quorum.
fn change_member(own: &OwnMember, peer: &Peer, verb: &str, loss: &str) -> Change {
    let text = sentence!("{verb} {}{loss}", own.named());
    let arguments = format!("member {verb} {}", member_argument(own, peer));
    if peer.running().is_some_and(|etcd| etcd.is_polled) {
        Change::new(text).by_etcdtop(arguments)
    } else {
        Change::new(text).by(Means::EtcdtopOnHost(arguments)).on(peer.named())
    }
}

/// Returns the name of the member of this host in the cluster of `peer`, or its id if the name is not unique.
fn member_argument(own: &OwnMember, peer: &Peer) -> String {
    if let Some(etcd) = peer.running()
        && let Some(entry) = own.entry_in(&etcd.members)
    {
        let is_unique = etcd.members.iter().filter(|m| m.name == entry.name).count() == 1;
        return if is_unique { shell_quoted(entry.name.raw()) } else { entry.id.to_string() };
    }
    shell_quoted(own.name.raw())
}

/// Returns the value of `--initial-cluster`.
fn initial_cluster(own: &OwnMember, members: &[MemberRecord]) -> String {
    let mut entries = Vec::new();
    for m in members {
        let name = if m.has_peer_url(&own.peer_urls) {
            own.name.raw().to_owned()
        } else if m.name.is_empty() {
            m.id.to_string()
        } else {
            m.name.raw().to_owned()
        };
        for url in &m.peer_urls {
            entries.push(format!("{name}={}", url.raw()));
        }
    }
    entries.sort();
    entries.join(",")
}

/// Returns whether the only member can start, and a file may have data that its db lacks.
pub fn needs_choice_before_start(evidence: &RepairEvidence) -> bool {
    // With a reset, the operator has chosen the data.
    if evidence.own.origin == DataOrigin::Reset {
        return false;
    }
    evidence.is_alone() && !evidence.own.is_running && !evidence.alternatives_to_own_db().is_empty()
}

fn advise_start_or_restore(evidence: &RepairEvidence) -> NextStep {
    let files = evidence.alternatives_to_own_db();
    let newest = files.iter().map(|copy| copy.revision).max().max(evidence.own.data.revision());
    let mut choices = vec![advise_start(&evidence.own)];
    for copy in files {
        choices.push(choice_of(evidence, &RepairSource::File(copy.clone())));
    }
    let mut repair = Change::default();
    // A manual also says what to stop.
    if evidence.own.setup.installation.manual(Restore).is_none() {
        repair = stop_steps(evidence, &RepairSource::OwnDb(newest.unwrap_or_default()));
    }
    let choose = harmless!("choose only one: A keeps the present data, and a restore replaces it");
    search_files(evidence, newest)
        .then(repair.then(choose).then_one_of(choices).measured())
        .with_copies(list_copies(evidence))
}

/// `best` loses the fewest writes.
pub(super) fn advise_new_cluster(evidence: &RepairEvidence, best: &RepairSource) -> NextStep {
    let mut on_members = search_members(evidence);
    let mut condition = "you have found no newer copy of the data";
    if !on_members.steps().is_empty() {
        // Members that do not respond to this host can have a quorum among themselves.
        condition = "you have found no quorum, and no newer copy of the data";
        on_members =
            on_members.then(recover_on_best_host(evidence).only_if("if you find newer data but no quorum"));
    }
    let newest = list_sources(evidence, best).iter().filter_map(RepairSource::revision).max();
    let mut search = search_before_new_cluster(evidence, newest).then(on_members);
    if matches!(best, RepairSource::File(_) | RepairSource::Unknown) {
        search = search.then(
            harmless!("compare them")
                .by_etcdtop("diagnose --snapshot-dir=DIR")
                .only_if("if you have backups in another directory"),
        );
    }
    let repair = use_best_source(evidence, best);
    let repair =
        if search.steps().is_empty() { repair.measured() } else { repair.continue_only_if(condition) };
    search.then(repair).with_copies(list_copies(evidence))
}

/// Returns the steps that stop all members, and use `best`. If other data fits too, they have a choice for each.
fn use_best_source(evidence: &RepairEvidence, best: &RepairSource) -> Change {
    let sources = list_sources(evidence, best);
    let mut stop = Change::default();
    // A manual also says what to stop.
    if evidence.own.setup.installation.manual(procedure_for(evidence, best)).is_none() {
        stop = stop_steps(evidence, best);
    }
    let steps = if sources.len() == 1 {
        stop.then(use_source(evidence, best, describe_source(evidence, best)))
    } else {
        stop.then(harmless!("choose only one: writes that are only in the other copies are lost"))
            .then_one_of(sources.iter().map(|source| choice_of(evidence, source)).collect())
    };
    if let RepairSource::File(copy) = best
        && let Some(undo) = describe_undo(evidence, copy)
    {
        return repeat_or_undo(&undo, steps);
    }
    steps
}

/// Returns the steps of etcd's own recovery, for data that `recover quorum` cannot keep.
/// The step before them must be that command. `wal_dir` is etcd's `--wal-dir`.
pub fn advise_force_new_cluster(evidence: &RepairEvidence, wal_dir: Option<&Path>) -> Change {
    let setup = OwnSetup { wal_dir: wal_dir.map(Path::to_owned), ..evidence.own.setup.clone() };
    let others = labels(started_members(evidence));
    let mut steps = Change::default();
    if !others.is_empty() {
        steps = steps.then(harmless!("keep etcd stopped on {}", others));
    }
    if evidence.own.is_running {
        steps = steps.then(stop_etcd_step(&setup.installation));
    }
    let place = if setup.copy_directory.is_some() { "" } else { " to another disk" };
    steps
        .then(harmless!("copy the data{place}").by_shell(copy_command(&setup)))
        .then(Change::new("add --force-new-cluster to the settings of etcd"))
        .then(setup.installation.stopped().start_advice())
        .then(Change::new(REMOVE_FORCE_FLAG).only_if("after that start"))
        .then(Change::new("put the copy back, and do step 1").only_if("if etcd does not serve (etcd#22686)"))
}

/// Returns `best`, and the files that the operator may prefer.
fn list_sources(evidence: &RepairEvidence, best: &RepairSource) -> Vec<RepairSource> {
    let files = match best {
        RepairSource::File(_) => evidence.restore_candidates(),
        RepairSource::OwnDb(_) => evidence.alternatives_to_own_db(),
        RepairSource::Member(..) | RepairSource::Unknown => Vec::new(),
    };
    let mut sources = files.into_iter().cloned().map(RepairSource::File).collect_vec();
    if !sources.contains(best) {
        sources.insert(0, best.clone());
    }
    sources
}

fn procedure_for(evidence: &RepairEvidence, source: &RepairSource) -> Procedure {
    match source {
        RepairSource::OwnDb(_) | RepairSource::Member(..) => RecoverQuorum,
        RepairSource::File(copy) if must_put_back(evidence, copy) => RecoverQuorum,
        RepairSource::File(_) | RepairSource::Unknown => Restore,
    }
}

/// A distribution restores no db without a checksum.
fn must_put_back(evidence: &RepairEvidence, copy: &DataCopy) -> bool {
    evidence.own.setup.installation.kind.is_managed() && copy.kind == CopyKind::OldData
}

fn describe_source(evidence: &RepairEvidence, source: &RepairSource) -> String {
    let is_managed = evidence.own.setup.installation.kind.is_managed();
    if let RepairSource::OwnDb(in_db) = source
        && evidence.own.entries_to_replay() > 0
    {
        let revision = format_revision(*in_db);
        return format!(
            "make a new cluster from this host, which loses writes after revision {revision} unless its WAL has them"
        );
    }
    let text = match source {
        RepairSource::OwnDb(_) => "make a new cluster from the db of this host".into(),
        RepairSource::Member(name, _) => format!("use the db of {name}"),
        RepairSource::File(copy) if must_put_back(evidence, copy) => "make a new cluster from it".into(),
        RepairSource::File(copy) if is_managed => format!("restore {}", quoted_path(&copy.path)),
        RepairSource::File(copy) if copy.kind == CopyKind::OldData => "restore the old data".into(),
        RepairSource::File(_) => "restore the snapshot".into(),
        RepairSource::Unknown => "find the last good snapshot, and restore it".into(),
    };
    let Some(kept) = source.revision() else { return text };
    let since = if evidence.has_lost_data() { " and since the empty start" } else { "" };
    format!("{text}, which loses writes after revision {}{since}", format_revision(kept))
}

/// Returns the steps of one choice. They show what tells it from the other choices.
fn choice_of(evidence: &RepairEvidence, source: &RepairSource) -> Change {
    let RepairSource::File(copy) = source else {
        return use_source(evidence, source, describe_source(evidence, source));
    };
    let mut text = format!("restore {}", describe_file(copy));
    if let Some(undo) = describe_undo(evidence, copy) {
        text = format!("{undo} (revision {})", format_revision(copy.revision));
    } else if evidence.own.setup.installation.manual(Restore).is_some() {
        // The step has no command that could name the file.
        text += &format!(": {}", quoted_path(&copy.path));
    }
    use_source(evidence, source, text)
}

/// Returns the steps that make a new cluster from `source`, while etcd is stopped.
fn use_source(evidence: &RepairEvidence, source: &RepairSource, text: String) -> Change {
    let Some(manual) = evidence.own.setup.installation.manual(procedure_for(evidence, source)) else {
        return new_cluster_step(&evidence.own, source, text);
    };
    let mut next = Change::default();
    if let RepairSource::File(copy) = source
        && must_put_back(evidence, copy)
    {
        next = Change::new("with etcd stopped everywhere, move the present data aside")
            .then(Change::new(format!("put back the data with {}", quoted_path(&copy.path))));
    }
    next.then(Change::new(text)).then(NextStep::from(manual))
}

fn new_cluster_step(own: &OwnMember, source: &RepairSource, text: String) -> Change {
    match source {
        RepairSource::OwnDb(_) => recover_step(own, text),
        RepairSource::Member(name, _) => Change::new(text)
            .by(Means::EtcdtopOnHost("recover quorum".into()))
            .on(NamedMember::from_name(name)),
        RepairSource::File(copy) => restore_steps(own, copy, text),
        RepairSource::Unknown => Change::new(text).by_offline("snapshot list"),
    }
}

fn recover_step(own: &OwnMember, text: String) -> Change {
    let setup = &own.setup;
    let finds_data_dir = setup.installation.is_active_static_pod()
        || (setup.is_default && setup.installation.kind != InstallationKind::Kubeadm);
    let data_dir = if finds_data_dir { String::new() } else { data_dir_flag(setup) };
    let wal_loss = if matches!(own.data, OwnData::DbOnly(_)) { " --accept-wal-loss" } else { "" };
    Change::new(text).by_etcdtop(format!("recover quorum{data_dir}{}{wal_loss}", wal_dir_flag(own)))
}

fn restore_steps(own: &OwnMember, copy: &DataCopy, text: String) -> Change {
    let setup = &own.setup;
    let mut next = Change::default();
    let mut file = quoted_path(&copy.path);
    // A restore moves the directory `member`, so it refuses a file in it.
    if let Some(data_dir) = &setup.data_dir
        && copy.path.starts_with(data_dir.join("member"))
    {
        let outside = quoted_path(&data_dir.join("copy.db"));
        // With -PT, cp follows no link of etcd's user.
        next = Change::new("copy the file").by_shell(format!("cp -PT --remove-destination {file} {outside}"));
        file = outside;
    }
    let target = if setup.installation.is_active_static_pod() {
        " --static-pods".into()
    } else {
        data_dir_flag(setup)
    };
    let command = format!("snapshot restore {file}{target}{}{}", wal_dir_flag(own), restore_flags(own, copy));
    next.then(Change::new(text).by_offline(command))
}

fn data_dir_flag(setup: &OwnSetup) -> String {
    let Some(path) = &setup.data_dir else { return String::new() };
    format!(" --data-dir={}", quoted_path(path))
}

/// Returns the flag for data that has lost its WAL. Empty in all other cases.
fn wal_dir_flag(own: &OwnMember) -> String {
    if own.setup.installation.is_active_static_pod() || own.data == OwnData::Missing {
        return String::new();
    }
    let Some(path) = &own.setup.missing_wal else { return String::new() };
    format!(" --wal-dir={}", quoted_path(path))
}

/// The new cluster has only this member, so it works whichever hosts are left.
fn restore_flags(own: &OwnMember, copy: &DataCopy) -> String {
    let members = own.peer_urls.iter().map(|url| format!("{}={}", own.name.raw(), url.raw())).join(",");
    let members = format!(" --initial-cluster={}", shell_quoted(&members));
    match copy.kind {
        CopyKind::SnapshotOfOwnMember => String::new(),
        CopyKind::Snapshot => members,
        CopyKind::OldData => members + " --raw",
    }
}

/// Returns the step for the members that do not respond. They may be in a crash loop.
pub(super) fn stop_silent_members(evidence: &RepairEvidence) -> Change {
    let silent = started_members(evidence).filter(|peer| peer.running().is_none());
    stop_on(evidence, labels(silent)).only_if("even if it seems down").into()
}

fn stop_on(evidence: &RepairEvidence, names: Sentence) -> Change {
    if names.is_empty() {
        return Change::default();
    }
    let own = &evidence.own.setup.installation;
    // The containers of other members have other names.
    if own.container.is_some() {
        return Change::new("stop etcd").on(names);
    }
    let of_peers =
        Installation { unit: own.shared_unit(), data_dir: own.shared_data_dir(), ..own.kind.into() };
    stop_etcd_step(&of_peers).on(names)
}

/// Returns the steps that stop all members. Those with data come last.
///
/// A member without data exits only while a running member tells it that the cluster exists. If that one
/// stops first, the supervisors of the others start an empty cluster.
fn stop_steps(evidence: &RepairEvidence, source: &RepairSource) -> Change {
    let installation = &evidence.own.setup.installation;
    // A restore stops the static pod of its host by itself, and needs its manifest.
    let is_static_pod = installation.is_active_static_pod();
    let mut running = running_peers(evidence);
    if is_static_pod && let RepairSource::Member(name, _) = source {
        running.retain(|p| p.name() != *name);
    }
    let silent = stop_silent_members(evidence);
    let peers = stop_running_peers(evidence, &running);
    let own = stop_etcd_step(installation).on("this host");
    match source {
        RepairSource::Unknown => Change::default(),
        RepairSource::Member(..) => silent.then(own).then(peers),
        RepairSource::OwnDb(_) | RepairSource::File(_) => {
            if is_static_pod {
                silent.then(peers)
            } else if evidence.can_start_with_own_data() {
                silent.then(peers).then(own)
            } else {
                silent.then(own).then(peers)
            }
        }
    }
}

fn stop_running_peers(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Change {
    let mut with_data = Vec::new();
    let mut without_data = Vec::new();
    for p in running {
        if p.is_in_same_cluster() && p.etcd.revision.is_some() {
            with_data.push(p.peer);
        } else {
            without_data.push(p.peer);
        }
    }
    stop_on(evidence, labels(without_data)).then(stop_on(evidence, labels(with_data)))
}
