//! The words and commands of a repair.

use itertools::Itertools;

use super::choice::{Loss, NewCluster, Repair, RepairChoice, RepairSource, losses, new_cluster};
use super::peer_checks::{ask_first, diagnose_containers};
use super::sides::running_peers;
use super::stop_order::stop_steps;
use crate::model::UntrustedText;
use crate::model::installation::{InstallationKind, Procedure};
use crate::model::next_step::{Means, NextStep};
use crate::model::repair::{
    CopyKind, DataCopy, DataOrigin, OwnData, OwnMember, OwnRole, Peer, PeerState, RepairEvidence, UnusedData,
};
use crate::model::revisions::format_revision;
use crate::model::text::{printable, quoted_path, shell_quoted};
use crate::model::upgrade::MemberRecord;

/// The step is the same on both sides.
pub const TWO_CLUSTERS: &str = "stop the clients, and save a snapshot of each cluster: etcdtop snapshot diff shows their writes. \
    Then stop etcd on all members of the cluster that you give up, and add them to the other one (etcdtop member add --help), \
    or replace them if it still lists them";

pub const REMOVE_FORCE_FLAG: &str = "remove --force-new-cluster from its settings";
const FIND_DATA: &str = "If the cluster has run before, keep etcd stopped, and look for its data: check the mounts and \
    the path in its settings, and run etcdtop diagnose on its other hosts";
const CHOOSE_DATA: &str = "If their data is lost, choose the data to keep";

/// A repair that loses writes. Only the user knows whether its condition holds.
#[derive(Debug)]
pub struct Alternative {
    pub condition: String,
    pub next: NextStep,
}

/// Returns why the member is down, if the evidence for its repair shows that better than its log. The text follows its name.
pub fn describe_cause(evidence: &RepairEvidence, repair: &Repair) -> Option<String> {
    let has_good_data = matches!(evidence.own.data, OwnData::Good(_));
    Some(match (repair, &evidence.own.origin) {
        (Repair::Mount(path), _) => format!("cannot use its data: {} is not mounted", quoted_path(path)),
        (Repair::PutBack(UnusedData { path, revision, .. }), _) => {
            let revision = format_revision(*revision);
            format!("does not use its data, which is in {} (revision {revision})", quoted_path(path))
        }
        (Repair::ChooseData { others, .. }, _) => {
            let verb = if others.len() == 1 { "lacks" } else { "lack" };
            format!("must not join its cluster: {} {verb} writes that this host has", labels(others))
        }
        (_, DataOrigin::CopyOf(name)) => format!("has the data directory of {name}"),
        (Repair::Start | Repair::Reconnect(_) | Repair::Nothing, _) => return None,
        (_, DataOrigin::NewWal) => "has started without its WAL, and only its db is valid".into(),
        (_, DataOrigin::EmptyStart) => "has started without its data".into(),
        (Repair::Replace(peer), _) if has_good_data => {
            format!("has data of a different cluster than {}", peer.label())
        }
        (Repair::StartAsNew(_), _) if has_good_data => {
            "was added as a new member, and still has old data".into()
        }
        (Repair::Join(peer), _) => format!("is not a member of the cluster that runs on {}", peer.label()),
        (Repair::KeepStopped(name), _) => format!("must not run: {name} now belongs to another cluster"),
        (Repair::Disable, _) => "was removed from its cluster".into(),
        (Repair::RestoreHere(name), _) => format!("is not restored yet, and {name} is"),
        _ => return None,
    })
}

fn list(names: &[UntrustedText]) -> String {
    names.iter().join(", ")
}

fn labels(peers: &[Peer]) -> String {
    peers.iter().map(Peer::label).join(", ")
}

/// Returns the repairs that the user can choose if the step of [`advise`] does not end the incident.
pub fn alternatives(evidence: &RepairEvidence, choice: &RepairChoice) -> Vec<Alternative> {
    let mut after_stop = evidence.clone();
    after_stop.own.setup.installation = evidence.own.setup.installation.stopped();
    match &choice.repair {
        Repair::StartOthers { members, last_resort } => {
            // A host that responds can have a newer db, even if etcd cannot start with it.
            let hosts = evidence
                .peers
                .iter()
                .filter(|peer| peer.state == PeerState::Stopped || !members.contains(peer.label()));
            let unknown =
                hosts.map(Peer::label).filter(|name| choice.unknown.contains(name)).cloned().collect_vec();
            let evidence = if must_stop(evidence) { &after_stop } else { evidence };
            vec![Alternative {
                condition: format!(
                    "if the data of {} is gone for good, the quorum cannot return",
                    list(members)
                ),
                next: advise_new_cluster(
                    evidence,
                    last_resort,
                    &ask_first(evidence, &unknown),
                    &choice.losses,
                ),
            }]
        }
        Repair::ChooseData { others, keep_own, keep_theirs } => {
            let own = keep_own_data(&after_stop, keep_own, &choice.unknown);
            let theirs = keep_theirs.as_deref().cloned().map(|repair| Alternative {
                condition: format!(
                    "to keep the data of {}, give {} a copy of it",
                    labels(others),
                    evidence.own.name
                ),
                next: advise(&after_stop, &RepairChoice { repair, ..choice.clone() }),
            });
            [own].into_iter().chain(theirs).collect()
        }
        Repair::Replace(peer)
            if evidence.own.is_restored() && matches!(evidence.own.data, OwnData::Good(_)) =>
        {
            vec![Alternative {
                condition: "to keep the restored data of this host, give up the other cluster".into(),
                next: format!("on {}, save a snapshot. Stop etcd on all members of its cluster, and run etcdtop diagnose here again", peer.label()).into(),
            }]
        }
        Repair::Replace(peer) | Repair::Join(peer)
            if !choice.losses.is_empty()
                && peer.running().is_some_and(|etcd| etcd.has_lost_writes == Some(true)) =>
        {
            vec![keep_own_data(&after_stop, &new_cluster(evidence, &running_peers(evidence)), &[])]
        }
        Repair::PutBack(_) if !choice.losses.is_empty() => vec![Alternative {
            condition: "if you have restored the present data on purpose, keep it".into(),
            next: NextStep::new(
                "accept the change while etcd runs",
                Means::Etcdtop("diagnose --accept-change".into()),
            ),
        }],
        _ => Vec::new(),
    }
}

fn keep_own_data(evidence: &RepairEvidence, new: &NewCluster, unknown: &[UntrustedText]) -> Alternative {
    let lost = losses(evidence, new.source.revision().unwrap_or_default());
    Alternative {
        condition: "to keep the data of this host, make a new cluster".into(),
        next: advise_new_cluster(evidence, new, &ask_first(evidence, unknown), &lost),
    }
}

/// The other members may have started empty too, so the step ends with a diagnosis and not with a start.
fn advise_put_back(
    own: &OwnMember,
    UnusedData { path, original_path, .. }: &UnusedData,
    loss: &str,
) -> NextStep {
    let path = quoted_path(path);
    let setting = if own.setup.installation.kind == InstallationKind::Kubeadm {
        "the hostPath for its --data-dir"
    } else {
        "its --data-dir"
    };
    NextStep::from(match original_path.as_deref().map(quoted_path) {
        None => {
            let installation = &own.setup.installation;
            let change = installation
                .by_owner(format!("set {setting} to"), format!("make {} use", installation.row().name));
            format!("{change} {path}{loss}, and run etcdtop diagnose again")
        }
        Some(to) => format!(
            "move its data back{loss}, and run etcdtop diagnose again: mv -T --backup=numbered {path} {to}"
        ),
    })
}

/// Returns the next step of a repair, with the writes that it loses.
pub fn advise(evidence: &RepairEvidence, choice: &RepairChoice) -> NextStep {
    let own = &evidence.own;
    let stop = own.setup.installation.stop_advice();
    let disable = format!("{stop}, and {}", own.setup.installation.by_owner("disable it", "keep it stopped"));
    let start = advise_start(own);
    let loss = describe_own_loss(choice);
    let first_stop = if must_stop(evidence) { format!("{stop}; then ") } else { String::new() };
    if let Some(next) = advise_managed_member(evidence, &choice.repair, &loss) {
        return next;
    }
    match &choice.repair {
        Repair::Nothing => NextStep::new("find out what it needs", Means::Etcdtop("diagnose".into())),
        Repair::Mount(path) => {
            let if_lost = "If that disk is lost, remove its mount from /etc/fstab, or its mount unit";
            format!("{stop}; then mount {}, and run etcdtop diagnose again. {if_lost}", quoted_path(path))
                .into()
        }
        Repair::Reconnect(names) => format!(
            "open the peer port in the firewalls between this host and {}{}",
            list(names),
            own.setup.installation.by_owner("; check --listen-peer-urls there", "")
        )
        .into(),
        Repair::PutBack(unused) if loss.is_empty() => advise_put_back(own, unused, "").after(stop),
        Repair::PutBack(unused) => advise_put_back(own, unused, &loss)
            .after(format!("unless you have restored it on purpose: {stop}")),
        Repair::Start => format!("this member can join with its data: {start}").into(),
        Repair::RebuildDb if own.is_db_absent => {
            format!("etcd builds the db from its WAL, which has all writes: {start}").into()
        }
        Repair::RebuildDb => {
            let db = own.setup.data_dir.clone().unwrap_or_default().join("member/snap/db");
            let command = format!("mv {} {}", quoted_path(&db), quoted_path(&db.with_extension("damaged")));
            format!("its WAL has all writes. Move the db away before you {start}: {command}").into()
        }
        Repair::FindDataOrStart => format!("if this is a new cluster, {start}. {FIND_DATA}").into(),
        Repair::StartOthers { members, .. } => {
            let check =
                diagnose_containers(evidence, members).unwrap_or_else(|| "etcdtop diagnose there".into());
            format!("{first_stop}start etcd on {} if {check} finds good data", list(members)).into()
        }
        Repair::ChooseData { others, .. } => {
            format!("{stop}. On {}, save a snapshot, and run etcdtop diagnose. {CHOOSE_DATA}", labels(others))
                .into()
        }
        Repair::DiagnoseOthers(names) => format!(
            "{first_stop}keep its data, and run etcdtop diagnose on {}: they have no leader",
            list(names)
        )
        .into(),
        Repair::Replace(peer) if own.role == OwnRole::Learner => {
            let command = format!("member remove {}", argument(own, peer));
            on_host_of(peer, &format!("remove it, and add it again{loss}"), command).after(stop)
        }
        Repair::Replace(peer) => {
            on_host_of(peer, &format!("replace it{loss}"), format!("member replace {}", argument(own, peer)))
                .after(stop)
        }
        Repair::Join(peer) => {
            let text =
                format!("on the host of {}, add it as a new member if you need it{loss}", peer.label());
            NextStep::new(text, Means::EtcdtopOnHost(add_command(own))).after(disable)
        }
        Repair::StartAsNew(members) => advise_first_start(own, members, &loss).after(stop),
        Repair::KeepStopped(name) => {
            format!("{stop}. On {name}, run etcdtop diagnose, or stop etcd if its data is wrong").into()
        }
        Repair::Disable => {
            let others = evidence.peers.iter().filter(|peer| peer.is_listed).map(Peer::label).join(", ");
            let place = if others.is_empty() { "the other hosts" } else { &others };
            let keep = format!("Keep its data until etcdtop diagnose on {place} reports a healthy cluster");
            format!("{disable}. {keep}").into()
        }
        Repair::RestoreHere(name) => format!(
            "run etcdtop diagnose on the host of {name}, which prints the restore for this host{loss}"
        )
        .into(),
        Repair::RestoreOthers(names) => {
            format!("restore and start {} too: etcdtop diagnose --explain prints the commands", list(names))
                .into()
        }
        Repair::KeepOneCluster { .. } => TWO_CLUSTERS.into(),
        Repair::NewCluster(new) => {
            advise_new_cluster(evidence, new, &ask_first(evidence, &choice.unknown), &choice.losses)
        }
    }
}

/// Returns `None` unless a distribution has its own procedure for this repair.
fn advise_managed_member(evidence: &RepairEvidence, repair: &Repair, loss: &str) -> Option<NextStep> {
    let own = &evidence.own;
    let installation = &own.setup.installation;
    let replace = installation.manual(Procedure::Replace)?;
    let step = match repair {
        Repair::Replace(peer) => {
            format!("replace it, so that it gets the data of {}{loss}. {replace}", peer.label()).into()
        }
        Repair::Join(peer) => {
            format!("if you need it, let it join the cluster of {}{loss}. {replace}", peer.label()).into()
        }
        // The distribution adds the member itself, and etcd refuses that while a voter does not run.
        Repair::StartAsNew(members) => match own.entry_in(members).filter(|entry| !entry.is_learner) {
            Some(entry) => NextStep::new(
                format!(
                    "on the host of a healthy member, remove the unstarted member that blocks the join{loss}. Then join again"
                ),
                Means::EtcdtopOnHost(format!("member remove {}", entry.id)),
            ),
            None => format!("let it join again{loss}. {replace}").into(),
        },
        Repair::RestoreHere(_) | Repair::RestoreOthers(_) => {
            let restore = installation.manual(Procedure::Restore)?;
            return Some(format!("finish the restore{loss}. {restore}").into());
        }
        _ => return None,
    };
    Some(step.after(installation.stop_advice()))
}

fn add_command(own: &OwnMember) -> String {
    let urls = shell_quoted(&own.peer_urls.iter().map(UntrustedText::raw).join(","));
    format!("member add {} --peer-urls={urls}", shell_quoted(own.name.raw()))
}

/// A member that has started without its data accepts writes, or votes for old data, until it is stopped.
fn must_stop(evidence: &RepairEvidence) -> bool {
    evidence.has_lost_data() || evidence.own.origin == DataOrigin::NewWal
}

fn advise_start(own: &OwnMember) -> String {
    let start = own.setup.installation.start_advice().to_string();
    if own.setup.has_force_new_cluster { format!("{REMOVE_FORCE_FLAG}; then {start}") } else { start }
}

/// With its old WAL, etcd starts as the old member.
fn advise_first_start(own: &OwnMember, members: &[MemberRecord], loss: &str) -> NextStep {
    let member = own.setup.data_dir.as_ref().map(|path| path.join("member"));
    let paths = member.iter().chain(&own.setup.wal_dir).map(|path| quoted_path(path)).join(" and ");
    let first =
        if own.data == OwnData::Missing { String::new() } else { format!("move {paths} away{loss}, and ") };
    let members = shell_quoted(&initial_cluster(own, members));
    format!("{first}start it with --initial-cluster-state=existing --initial-cluster={members}").into()
}

/// Returns the loss of a member that gets other data, in brackets, or an empty text.
fn describe_own_loss(choice: &RepairChoice) -> String {
    let Some(own) = describe_losses(&choice.losses) else { return String::new() };
    let theirs = match &choice.repair {
        Repair::PutBack(_) => return format!(" (loses the writes since the change: {own})"),
        Repair::Replace(peer) | Repair::Join(peer) => {
            let revision = peer.running().and_then(|etcd| etcd.revision);
            revision.map(|theirs| format!("; {} has revision {}", peer.label(), format_revision(theirs)))
        }
        _ => None,
    };
    format!(" (loses the writes that only this host has: {own}{})", theirs.unwrap_or_default())
}

/// A command on this host works only if it reaches the members with the quorum.
fn on_host_of(peer: &Peer, text: &str, arguments: String) -> NextStep {
    if peer.running().is_some_and(|etcd| etcd.is_polled) {
        NextStep::new(text, Means::Etcdtop(arguments))
    } else {
        NextStep::new(format!("on the host of {}, {text}", peer.label()), Means::EtcdtopOnHost(arguments))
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

/// `condition` says what the user must try first, or is empty.
pub(super) fn advise_new_cluster(
    evidence: &RepairEvidence,
    new: &NewCluster,
    condition: &str,
    losses: &[Loss],
) -> NextStep {
    let own = &evidence.own;
    let is_static_pod = own.setup.installation.is_active_static_pod();
    let kept = format_revision(new.source.revision().unwrap_or_default());
    let loss = match describe_losses(losses) {
        Some(known) => format!("keeps revision {kept}, and loses all other writes: {known}"),
        None => format!("loses writes after revision {kept}"),
    };
    if let Some(step) = advise_managed_cluster(evidence, &new.source, &loss) {
        return step.only_if(condition);
    }
    let data_dir =
        own.setup.data_dir.as_deref().map_or_else(String::new, |d| format!(" --data-dir={}", quoted_path(d)));
    let wal = own.setup.missing_wal.as_deref().filter(|_| !is_static_pod && own.data != OwnData::Missing);
    let wal = wal.map_or_else(String::new, |wal| format!(" --wal-dir={}", quoted_path(wal)));
    let mut copy_command = None;
    let step = match &new.source {
        RepairSource::OwnDb(_) => {
            let is_found = own.setup.is_default && own.setup.installation.kind != InstallationKind::Kubeadm
                || is_static_pod;
            let flag = if is_found { "" } else { &data_dir };
            let text = format!("make a new cluster from the db of this host ({loss})");
            NextStep::new(text, Means::Etcdtop(format!("recover quorum{flag}{wal}")))
        }
        RepairSource::Member(name, _) => NextStep::new(
            format!("on the host of {name}, make a new cluster from its db ({loss})"),
            Means::EtcdtopOnHost("recover quorum".into()),
        ),
        RepairSource::File(copy) => {
            let target = if is_static_pod { " --static-pods" } else { &data_dir };
            let what = if copy.kind == CopyKind::OldData { "old data" } else { "snapshot" };
            // A restore moves the directory `member`, so it refuses a file in it. With -PT, cp follows no link of etcd's user.
            let data = own.setup.data_dir.as_ref().filter(|data| copy.path.starts_with(data.join("member")));
            let file =
                data.map_or_else(|| quoted_path(&copy.path), |data| quoted_path(&data.join("copy.db")));
            copy_command =
                data.map(|_| format!("cp -PT --remove-destination {} {file}", quoted_path(&copy.path)));
            let command = format!("snapshot restore {file}{target}{wal}{}", restore_flags(own, copy));
            NextStep::new(format!("restore the {what} ({loss})"), Means::Offline(command))
        }
        RepairSource::Unknown => NextStep::new(
            if evidence.peers.is_empty() {
                "find the last good snapshot, and restore it"
            } else {
                "find the last good snapshot, or old data on the other hosts, and restore it"
            },
            Means::Offline("snapshot list".into()),
        ),
    };

    let stops = Some(stop_steps(evidence, new).join("; then ")).filter(|steps| !steps.is_empty());
    let stops = stops.into_iter().chain(copy_command).join("; ");
    let step = if stops.is_empty() { step } else { step.after(stops) };
    step.only_if(condition)
}

/// Returns `None` unless a distribution makes the new cluster. Its manual also says what to stop.
fn advise_managed_cluster(evidence: &RepairEvidence, source: &RepairSource, loss: &str) -> Option<NextStep> {
    let (procedure, text) = match source {
        RepairSource::OwnDb(_) => {
            (Procedure::RecoverQuorum, format!("make a new cluster from the db of this host ({loss})"))
        }
        RepairSource::Member(name, _) => (
            Procedure::RecoverQuorum,
            format!("on the host of {name}, make a new cluster from its db ({loss})"),
        ),
        // A distribution restores no db without a checksum.
        RepairSource::File(copy) if copy.kind == CopyKind::OldData => {
            let path = quoted_path(&copy.path);
            let text = format!(
                "with etcd stopped everywhere, move the present data aside, put back the data with {path}, \
                 and make a new cluster from it"
            );
            (Procedure::RecoverQuorum, format!("{text} ({loss})"))
        }
        RepairSource::File(copy) => (
            Procedure::Restore,
            format!("restore a backup: the best copy here is {} ({loss})", quoted_path(&copy.path)),
        ),
        RepairSource::Unknown => (Procedure::Restore, "find the last good backup, and restore it".into()),
    };
    let manual = evidence.own.setup.installation.manual(procedure)?;
    Some(format!("{text}. {manual}").into())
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

pub(super) fn describe_copy(copy: &DataCopy) -> String {
    let path = copy.path.display().to_string();
    let revision = format_revision(copy.revision);
    let origin = if copy.is_current { "" } else { ", maybe of an earlier cluster" };
    format!("{} has revision {revision}{origin}", printable(&path))
}

/// Returns the places of the lost writes, or `None` if there is no loss.
pub fn describe_losses(losses: &[Loss]) -> Option<String> {
    let describe = |loss: &Loss| match loss {
        Loss::OwnDb(revision) => format!("the db here has revision {}", format_revision(*revision)),
        Loss::WalEntries(count) => format!("the WAL has {count} later entries that are committed"),
        Loss::Member(name, revision) => format!("{name} has revision {}", format_revision(*revision)),
        Loss::File(copy) => describe_copy(copy),
        Loss::DamagedFile(copy) => format!("{} is damaged", quoted_path(&copy.path)),
        Loss::Remembered(revision) => format!("the cluster had revision {}", format_revision(*revision)),
    };
    (!losses.is_empty()).then(|| losses.iter().map(describe).join("; "))
}
