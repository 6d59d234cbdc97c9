//! The words and commands of a repair.

use std::path::Path;

use itertools::Itertools;

use super::choice::{Repair, RepairChoice, RepairSource, best_source};
use super::cluster_relation::{ClusterRelation, may_have_removed, running_peers, started_members};
use super::copies::{
    copy_first, describe_file, diagnose_again, diagnose_members, diagnose_on, labels, list_copies,
    search_files, search_members,
};
use super::members::stop_etcd_step;
use crate::advice::installation::Procedure;
use crate::advice::installation::Procedure::{RecoverQuorum, Restore};
use crate::advice::next_step::{Means, NextStep};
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

/// The steps are the same on both sides.
pub fn advise_on_two_clusters() -> NextStep {
    NextStep::from("stop the clients")
        .then(NextStep::shell("save a snapshot", "etcdtop snapshot save").on("one host of each cluster"))
        .then(NextStep::shell("compare their writes", "etcdtop snapshot diff FILE1 FILE2").on("any host"))
        .then("stop etcd on all members of the cluster that you give up")
        .then(
            NextStep::shell("get the steps to join the other cluster", "etcdtop diagnose").on("their hosts"),
        )
}

/// A repair that loses writes. Only the user knows whether its condition holds.
#[derive(Debug)]
pub struct Alternative {
    pub condition: Sentence,
    pub next: NextStep,
}

/// Returns why the member is down, if the evidence for its repair shows that better than its log.
/// The text follows its name.
pub fn describe_cause(evidence: &RepairEvidence, repair: &Repair) -> Option<Sentence> {
    let has_good_data = matches!(evidence.own.data, OwnData::Good(_));
    Some(match (repair, &evidence.own.origin) {
        (Repair::Mount(path), _) => sentence!("cannot use its data: {} is not mounted", quoted_path(path)),
        (Repair::PutBack(UnusedData { path, revision, .. }), _) => {
            let revision = format_revision(*revision);
            sentence!("does not use its data, which is in {} (revision {revision})", quoted_path(path))
        }
        (Repair::ChooseData { others, .. }, _) => {
            let verb = if others.len() == 1 { "lacks" } else { "lack" };
            sentence!("must not join its cluster: {} {verb} writes that this host has", labels(others))
        }
        (_, DataOrigin::CopyOf(name)) => {
            let owner = evidence.peers.iter().find(|peer| peer.record.name == *name);
            sentence!("has the data directory of {}", NamedMember::from_name(owner.map_or(name, Peer::label)))
        }
        (Repair::Start | Repair::NewCluster(_), _)
            if has_good_data && evidence.fallen_revision().is_some() =>
        {
            let [old, new] =
                [evidence.remembered_revision?, evidence.fallen_revision()?].map(format_revision);
            sentence!("has lost data: the revision fell from {old} to {new}")
        }
        (Repair::Start | Repair::Reconnect(_) | Repair::Nothing, _) => return None,
        (_, DataOrigin::NewWal) => "has started without its WAL, and only its db is valid".into(),
        (_, DataOrigin::EmptyStart) => "has started without its data".into(),
        (Repair::Replace(peer), _) if has_good_data => {
            if may_have_removed(peer.running()?, &evidence.own) {
                sentence!("has the data of a member that {} does not list", peer.named())
            } else {
                sentence!("has data of a different cluster than {}", peer.named())
            }
        }
        (Repair::StartAsNew(_), _) if has_good_data => {
            "was added as a new member, and still has old data".into()
        }
        (Repair::Join(peer), _) => sentence!("is not a member of the cluster that runs on {}", peer.named()),
        (Repair::KeepStopped(name), _) => {
            sentence!("must not run: {} now belongs to another cluster", NamedMember::from_name(name))
        }
        (Repair::Disable, _) => "was removed from its cluster".into(),
        (Repair::RestoreHere(name), _) => {
            sentence!("is not restored yet, and {} is", NamedMember::from_name(name))
        }
        _ => return None,
    })
}

/// Returns the repairs that the user can choose if the step of [`advise`] does not end the incident.
pub fn alternatives(evidence: &RepairEvidence, choice: &RepairChoice) -> Vec<Alternative> {
    const KEEP_OWN: &str = "to keep the data of this host, make a new cluster";
    const ON_PURPOSE: &str = "if you have replaced the data on purpose, keep it";
    let accept = NextStep::etcdtop("accept the change while etcd runs", "diagnose --accept-change");
    let own = &evidence.own;
    let mut after_stop = evidence.clone();
    after_stop.own.setup.installation = own.setup.installation.stopped();
    let mut found = Vec::new();
    let mut add = |condition, next| found.push(Alternative { condition, next });
    match &choice.repair {
        Repair::StartOthers { members, last_resort } => add(
            sentence!(
                "if the data of {} is gone for good, the quorum cannot return",
                Sentence::from_names(members)
            ),
            advise_new_cluster(if must_stop(evidence) { &after_stop } else { evidence }, last_resort),
        ),
        Repair::ChooseData { others, keep_own, keep_theirs } => {
            add(KEEP_OWN.into(), advise_new_cluster(&after_stop, keep_own));
            if let Some(repair) = keep_theirs.as_deref().cloned() {
                let condition = sentence!("to keep the data of {}, replace {}", labels(others), own.named());
                add(condition, advise(&after_stop, &RepairChoice { repair, ..*choice }));
            }
        }
        Repair::Replace(peer) if own.is_restored() && matches!(own.data, OwnData::Good(_)) => add(
            "to keep the restored data of this host, give up the other cluster".into(),
            save_on(peer.named())
                .then("stop etcd on all members of its cluster")
                .then(diagnose_again())
                .with_copies(list_copies(evidence)),
        ),
        Repair::Replace(peer) | Repair::Join(peer)
            if choice.loses_own_writes
                && peer.running().is_some_and(|etcd| etcd.has_lost_writes == Some(true)) =>
        {
            add(
                KEEP_OWN.into(),
                advise_new_cluster(&after_stop, &best_source(evidence, &running_peers(evidence))),
            );
        }
        Repair::PutBack(_) if choice.loses_own_writes => add(ON_PURPOSE.into(), accept),
        Repair::NewCluster(_) if evidence.revision_after_loss.is_some() => add(ON_PURPOSE.into(), accept),
        _ => {}
    }
    found
}

fn save_on(host: impl Into<Sentence>) -> NextStep {
    NextStep::shell("save a snapshot", "etcdtop snapshot save").on(host)
}

fn advise_put_back(installation: &Installation, unused: &UnusedData, loss: &str) -> NextStep {
    let path = quoted_path(&unused.path);
    if let Some(original) = &unused.original_path {
        let command = format!("mv -T --backup=numbered {path} {}", quoted_path(original));
        return NextStep::shell(format!("move its data back{loss}"), command);
    }
    NextStep::from(match installation.kind {
        InstallationKind::Kubeadm => format!("set the hostPath for its --data-dir to {path}{loss}"),
        kind if kind.is_managed() => format!("make {} use {path}{loss}", installation.row().name),
        _ => format!("set its --data-dir to {path}{loss}"),
    })
}

/// Returns the steps of a repair. If it can lose data, they have the table of copies.
pub fn advise(evidence: &RepairEvidence, choice: &RepairChoice) -> NextStep {
    let RepairChoice { repair, loses_own_writes } = choice;
    let loss = if *loses_own_writes { ", which loses the writes that only this host has" } else { "" };
    let next =
        advise_managed_member(evidence, repair, loss).unwrap_or_else(|| steps_of(evidence, repair, loss));
    let next = copy_first(evidence, repair, next);
    if *loses_own_writes { next.with_copies(list_copies(evidence)) } else { next }
}

fn steps_of(evidence: &RepairEvidence, repair: &Repair, loss: &str) -> NextStep {
    let own = &evidence.own;
    let installation = &own.setup.installation;
    let stop = stop_etcd_step(installation);
    let disable = stop.clone().then(installation.by_owner("disable the etcd service", "keep etcd stopped"));
    let start = advise_start(own);
    let first_stop = if must_stop(evidence) { stop.clone() } else { NextStep::default() };
    match repair {
        Repair::Nothing => NextStep::etcdtop("find out what this member needs", "diagnose"),
        Repair::Mount(path) => stop
            .then(format!("mount {}", quoted_path(path)))
            .then("if that disk is lost, remove its mount from /etc/fstab, or its mount unit")
            .then(diagnose_again()),
        Repair::Reconnect(names) => NextStep::from(sentence!(
            "open the peer port in the firewalls between this host and {}",
            Sentence::from_names(names)
        ))
        .then(installation.by_owner("check --listen-peer-urls there".into(), NextStep::default())),
        // The other members may have started empty too, so the last step is not a start.
        Repair::PutBack(unused) => {
            let loss = if loss.is_empty() { "" } else { ", which loses the writes since the change" };
            stop.then(advise_put_back(installation, unused, loss)).then(diagnose_again())
        }
        Repair::Start if needs_choice_before_start(evidence) => advise_start_or_restore(evidence),
        Repair::Start if evidence.fallen_revision().is_some() => search_files(evidence, own.data.revision())
            .then(start.after("continue only if you keep the present data"))
            .with_copies(list_copies(evidence)),
        Repair::Start => start,
        Repair::RebuildDb if own.is_db_absent => start.only_if("because its WAL has all writes"),
        Repair::RebuildDb => {
            let db = own.setup.data_dir.clone().unwrap_or_default().join("member/snap/db");
            let command = format!("mv {} {}", quoted_path(&db), quoted_path(&db.with_extension("damaged")));
            NextStep::shell("move the db away, because its WAL has all writes", command).then(start)
        }
        Repair::RevertDb(previous) => advise_revert(&own.setup, *previous),
        Repair::FindDataOrStart => search_files(evidence, None)
            .then(search_members(evidence))
            .then(start.after("continue only if this cluster has never run"))
            .with_copies(list_copies(evidence)),
        Repair::StartOthers { members, .. } => {
            let peers = evidence.peers.iter().filter(|peer| members.contains(peer.label()));
            first_stop
                .then(diagnose_members(evidence, peers, "check the data"))
                .then(sentence!("start etcd on {} if the data is good", Sentence::from_names(members)))
        }
        Repair::ChooseData { others, .. } => stop
            .then(save_on(labels(others)))
            .then(diagnose_on(labels(others), "look for their former data"))
            .then("if that data is lost, choose the data to keep"),
        Repair::DiagnoseOthers(names) => first_stop
            .then("keep its data")
            .then(diagnose_on(Sentence::from_names(names), "find out why there is no leader")),
        Repair::Replace(peer) if own.role == OwnRole::Learner => {
            stop.then(change_member(own, peer, "remove", loss)).then("add it again")
        }
        Repair::Replace(peer) => stop.then(change_member(own, peer, "replace", loss)),
        Repair::Join(peer) => disable
            .then("continue only if this host must be a member again")
            .then(add_member(own, loss).on(peer.named())),
        Repair::StartAsNew(members) => stop.then(advise_first_start(own, members, loss)),
        Repair::KeepStopped(name) => stop
            .then(diagnose_on(NamedMember::from_name(name), "repair the other cluster"))
            .then("if its data is wrong, stop etcd there instead"),
        Repair::Disable => disable.then("keep its data until the other members are healthy"),
        Repair::RestoreHere(name) => diagnose_on(
            NamedMember::from_name(name),
            sentence!("get the command that restores {}{loss}", own.named()),
        ),
        Repair::RestoreOthers(names) => {
            let text = sentence!("get the commands to restore and start {} too", Sentence::from_names(names));
            NextStep::etcdtop(text, "diagnose --explain")
        }
        Repair::KeepOneCluster { .. } => advise_on_two_clusters().with_copies(list_copies(evidence)),
        Repair::NewCluster(new) => advise_new_cluster(evidence, new),
    }
}

/// Returns `None` unless a distribution has its own procedure for this repair.
fn advise_managed_member(evidence: &RepairEvidence, repair: &Repair, loss: &str) -> Option<NextStep> {
    let own = &evidence.own;
    let installation = &own.setup.installation;
    let replace = installation.manual(Procedure::Replace)?;
    let stop = stop_etcd_step(installation);
    let next = match repair {
        Repair::Replace(peer) => stop.then(sentence!("replace it with the data of {}{loss}", peer.named())),
        Repair::Join(peer) => stop.then(sentence!("let it join the cluster of {}{loss}", peer.named())),
        // The distribution adds the member itself, and etcd refuses that while a voter does not run.
        Repair::StartAsNew(members) => match own.entry_in(members).filter(|entry| !entry.is_learner) {
            Some(entry) => {
                let remove = Means::EtcdtopOnHost(format!("member remove {}", entry.id));
                stop.then(NextStep::new("remove the member that blocks the join", remove).on("another host"))
            }
            None => stop,
        }
        .then(format!("let it join again{loss}")),
        Repair::RestoreHere(_) | Repair::RestoreOthers(_) => {
            let restore = installation.manual(Restore)?;
            return Some(NextStep::from(restore).after(format!("finish the restore{loss}")));
        }
        _ => return None,
    };
    Some(next.then(replace))
}

fn add_member(own: &OwnMember, loss: &str) -> NextStep {
    let urls = shell_quoted(&own.peer_urls.iter().map(UntrustedText::raw).join(","));
    let command = format!("member add {} --peer-urls={urls}", shell_quoted(own.name.raw()));
    NextStep::new(format!("add it as a new member{loss}"), Means::EtcdtopOnHost(command))
}

/// A member that has started without its data accepts writes, or votes for old data, until it is stopped.
fn must_stop(evidence: &RepairEvidence) -> bool {
    evidence.has_lost_data() || evidence.own.origin == DataOrigin::NewWal
}

fn advise_start(own: &OwnMember) -> NextStep {
    let start = own.setup.installation.start_advice();
    if own.setup.has_force_new_cluster { start.after(REMOVE_FORCE_FLAG) } else { start }
}

/// Returns the steps that give etcd the state of its db before the newest transaction.
/// bbolt's own tool makes the repair, on a copy.
pub fn advise_revert(setup: &OwnSetup, previous: PreviousDb) -> NextStep {
    /// Before 1.4, the command has other arguments.
    const INSTALL_BBOLT: &str = "GOBIN=/usr/local/bin go install go.etcd.io/bbolt/cmd/bbolt@v1.4.3";
    let db = quoted_path(&setup.data_dir.clone().unwrap_or_default().join("member/snap/db"));
    // In the data directory, bbolt would follow a link of etcd's user.
    let place = quoted_path(setup.copy_directory.as_deref().unwrap_or(Path::new("/var/tmp")));
    let next =
        NextStep::shell("install bbolt 1.4 or later, or copy it from a host that has Go", INSTALL_BBOLT)
            .then(stop_etcd_step(&setup.installation))
            .then(NextStep::shell("go to a new directory", format!("cd \"$(mktemp -d {place}/bbolt.XXXX)\"")))
            .then(NextStep::shell(
                "copy the db without its newest transaction",
                format!("bbolt surgery revert-meta-page {db} --output db.reverted"),
            ))
            .then(NextStep::shell(
                "give the copy the owner of the db",
                format!("chmod 600 db.reverted && chown --reference={db} db.reverted"),
            ))
            .then(NextStep::shell(
                "put the copy in place, and keep the damaged db as a backup",
                format!("mv -T --backup=numbered db.reverted {db}"),
            ));
    if !previous.can_catch_up {
        return next.then(diagnose_again().only_if("because etcd cannot apply its WAL to that db"));
    }
    let start = setup.installation.stopped().start_advice().only_if("because its WAL has all later writes");
    next.then(if setup.has_force_new_cluster { start.after(REMOVE_FORCE_FLAG) } else { start })
}

/// With its old WAL, etcd starts as the old member.
fn advise_first_start(own: &OwnMember, members: &[MemberRecord], loss: &str) -> NextStep {
    let members = shell_quoted(&initial_cluster(own, members));
    let flags = format!("--initial-cluster-state=existing --initial-cluster={members}");
    let start = NextStep::shell("start it with these flags", flags);
    let paths = own.setup.data_paths().join(" and ");
    if own.data == OwnData::Missing { start } else { start.after(format!("move {paths} away{loss}")) }
}

/// A command on this host works only if it reaches the members with the quorum.
fn change_member(own: &OwnMember, peer: &Peer, verb: &str, loss: &str) -> NextStep {
    let (text, arguments) = (format!("{verb} it{loss}"), format!("member {verb} {}", argument(own, peer)));
    if peer.running().is_some_and(|etcd| etcd.is_polled) {
        NextStep::etcdtop(text, arguments)
    } else {
        NextStep::new(text, Means::EtcdtopOnHost(arguments)).on(peer.named())
    }
}

/// Returns the name of the member of this host in the cluster of `peer`, or its id if the name is not unique.
fn argument(own: &OwnMember, peer: &Peer) -> String {
    let members = peer.running().map_or(&[][..], |etcd| &etcd.members);
    match own.entry_in(members) {
        Some(entry) if members.iter().filter(|m| m.name == entry.name).count() > 1 => entry.id.to_string(),
        entry => shell_quoted(entry.map_or(&own.name, |entry| &entry.name).raw()),
    }
}

fn initial_cluster(own: &OwnMember, members: &[MemberRecord]) -> String {
    let entries = members.iter().flat_map(|m| {
        let name = match m.name.raw() {
            _ if m.has_peer_url(&own.peer_urls) => own.name.raw().to_owned(),
            "" => m.id.to_string(),
            name => name.to_owned(),
        };
        m.peer_urls.iter().map(move |url| format!("{name}={}", url.raw()))
    });
    entries.sorted().join(",")
}

/// Returns whether the only member can start, and a file may have data that its db lacks.
pub fn needs_choice_before_start(evidence: &RepairEvidence) -> bool {
    evidence.is_alone() && !evidence.own.is_running && !evidence.alternatives_to_own_db().is_empty()
}

fn advise_start_or_restore(evidence: &RepairEvidence) -> NextStep {
    let files = evidence.alternatives_to_own_db();
    let newest = files.iter().map(|copy| copy.revision).max().max(evidence.own.data.revision());
    let mut choices = vec![advise_start(&evidence.own)];
    for copy in files {
        choices.push(choice_of(evidence, &RepairSource::File(copy.clone())));
    }
    let mut next = search_files(evidence, newest);
    // A manual also says what to stop.
    if evidence.own.setup.installation.manual(Restore).is_none() {
        next = next.then(stop_steps(evidence, &RepairSource::OwnDb(newest.unwrap_or_default())));
    }
    next.then("choose only one: A keeps the present data, and a restore replaces it")
        .then_one_of(choices)
        .with_copies(list_copies(evidence))
}

/// `best` loses the fewest writes. If other data fits too, the steps have a choice for each.
pub(super) fn advise_new_cluster(evidence: &RepairEvidence, best: &RepairSource) -> NextStep {
    let sources = list_sources(evidence, best);
    let newest = sources.iter().filter_map(RepairSource::revision).max();
    let mut next = search_files(evidence, newest).then(search_members(evidence));
    if matches!(best, RepairSource::File(_) | RepairSource::Unknown) {
        next = next.then(NextStep::etcdtop(
            "if you have backups in another directory, compare them",
            "diagnose --snapshot-dir=DIR",
        ));
    }
    if !next.steps().is_empty() {
        next = next.then("continue only if you have found no newer copy of the data");
    }
    // A manual also says what to stop.
    if evidence.own.setup.installation.manual(procedure_for(evidence, best)).is_none() {
        next = next.then(stop_steps(evidence, best));
    }
    if sources.len() == 1 {
        next = next.then(use_source(evidence, best, describe_source(evidence, best)));
    } else {
        let choices = sources.iter().map(|source| choice_of(evidence, source));
        next = next
            .then("choose only one: writes that are only in the other copies are lost")
            .then_one_of(choices.collect());
    }
    next.with_copies(list_copies(evidence))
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
fn choice_of(evidence: &RepairEvidence, source: &RepairSource) -> NextStep {
    let RepairSource::File(copy) = source else {
        return use_source(evidence, source, describe_source(evidence, source));
    };
    let mut text = format!("restore {}", describe_file(copy));
    // The step has no command that could name the file.
    if evidence.own.setup.installation.manual(Restore).is_some() {
        text += &format!(": {}", quoted_path(&copy.path));
    }
    use_source(evidence, source, text)
}

/// Returns the steps that make a new cluster from `source`, while etcd is stopped.
fn use_source(evidence: &RepairEvidence, source: &RepairSource, text: String) -> NextStep {
    let Some(manual) = evidence.own.setup.installation.manual(procedure_for(evidence, source)) else {
        return new_cluster_step(&evidence.own, source, text);
    };
    let mut next = NextStep::default();
    if let RepairSource::File(copy) = source
        && must_put_back(evidence, copy)
    {
        next = NextStep::from("with etcd stopped everywhere, move the present data aside")
            .then(format!("put back the data with {}", quoted_path(&copy.path)));
    }
    next.then(text).then(manual)
}

fn new_cluster_step(own: &OwnMember, source: &RepairSource, text: String) -> NextStep {
    let setup = &own.setup;
    let is_static_pod = setup.installation.is_active_static_pod();
    let data_dir =
        setup.data_dir.as_deref().map(|d| format!(" --data-dir={}", quoted_path(d))).unwrap_or_default();
    let wal = match &setup.missing_wal {
        Some(wal) if !is_static_pod && own.data != OwnData::Missing => {
            format!(" --wal-dir={}", quoted_path(wal))
        }
        _ => String::new(),
    };
    match source {
        RepairSource::OwnDb(_) => {
            let is_found =
                is_static_pod || setup.is_default && setup.installation.kind != InstallationKind::Kubeadm;
            let flag = if is_found { "" } else { &data_dir };
            NextStep::etcdtop(text, format!("recover quorum{flag}{wal}"))
        }
        RepairSource::Member(name, _) => NextStep::new(text, Means::EtcdtopOnHost("recover quorum".into()))
            .on(NamedMember::from_name(name)),
        RepairSource::File(copy) => {
            let target = if is_static_pod { " --static-pods" } else { &data_dir };
            let (mut next, mut file) = (NextStep::default(), quoted_path(&copy.path));
            // A restore moves the directory `member`, so it refuses a file in it.
            // With -PT, cp follows no link of etcd's user.
            if let Some(data) =
                setup.data_dir.as_ref().filter(|data| copy.path.starts_with(data.join("member")))
            {
                let from = std::mem::replace(&mut file, quoted_path(&data.join("copy.db")));
                next = NextStep::shell("copy the file", format!("cp -PT --remove-destination {from} {file}"));
            }
            let command = format!("snapshot restore {file}{target}{wal}{}", restore_flags(own, copy));
            next.then(NextStep::offline(text, command))
        }
        RepairSource::Unknown => NextStep::offline(text, "snapshot list"),
    }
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
pub(super) fn stop_silent_members(evidence: &RepairEvidence) -> NextStep {
    let silent = started_members(evidence).filter(|peer| peer.running().is_none());
    stop_on(evidence, labels(silent)).only_if("even if it seems down")
}

fn stop_on(evidence: &RepairEvidence, names: Sentence) -> NextStep {
    let installation = &evidence.own.setup.installation;
    match installation.container {
        _ if names.is_empty() => NextStep::default(),
        Some(_) => NextStep::from("stop etcd").on(names),
        None => {
            stop_etcd_step(&Installation { unit: installation.shared_unit(), ..installation.kind.into() })
                .on(names)
        }
    }
}

/// Returns the steps that stop all members. Those with data come last.
///
/// A member without data exits only while a running member tells it that the cluster exists. If that one
/// stops first, the supervisors of the others start an empty cluster.
fn stop_steps(evidence: &RepairEvidence, source: &RepairSource) -> NextStep {
    let installation = &evidence.own.setup.installation;
    let source = match source {
        RepairSource::Unknown => return NextStep::default(),
        RepairSource::Member(name, _) => Some(name),
        RepairSource::OwnDb(_) | RepairSource::File(_) => None,
    };
    // A restore stops the static pod of its host by itself, and needs its manifest.
    let is_static_pod = installation.is_active_static_pod();
    let running = running_peers(evidence).into_iter().filter(|p| !is_static_pod || source != Some(&p.name()));
    let (last, first): (Vec<_>, Vec<_>) =
        running.partition(|p| p.relation == ClusterRelation::Same && p.etcd.revision.is_some());
    let [first, last] = [first, last].map(|group| stop_on(evidence, labels(group.iter().map(|p| p.peer))));
    let others = first.then(last);
    let own = stop_etcd_step(installation).on("this host");
    stop_silent_members(evidence).then(match source {
        None if is_static_pod => others,
        None if evidence.own.data.may_start() && !evidence.has_lost_data() => others.then(own),
        _ => own.then(others),
    })
}
