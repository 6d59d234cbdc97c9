//! The words and commands of a repair.

use std::path::Path;

use itertools::Itertools;

use super::choice::{Loss, NewCluster, Repair, RepairChoice, RepairSource};
use crate::model::UntrustedText;
use crate::model::next_step::{Means, NextStep};
use crate::model::repair::{CopyKind, DataCopy, OwnData, OwnMember, OwnRole, Peer, RepairEvidence};
use crate::model::revisions::format_revision;
use crate::model::text::{printable, shell_quoted};
use crate::model::upgrade::MemberRecord;

/// The step is the same on both sides.
pub const TWO_CLUSTERS: &str = "stop the clients, and save a snapshot of each cluster: etcdtop snapshot diff shows their writes. \
    Then stop etcd on all members of the cluster that you give up, and add them to the other one with etcdtop member add, \
    or with member replace if it still lists them";

pub const fn stop_command(is_static_pod: bool) -> &'static str {
    if is_static_pod {
        "stop etcd (mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/)"
    } else {
        "systemctl stop etcd"
    }
}

pub const fn start_command(is_static_pod: bool) -> &'static str {
    if is_static_pod {
        "check that the kubelet runs (systemctl status kubelet)"
    } else {
        "start it (systemctl start etcd)"
    }
}

fn quoted(path: &Path) -> String {
    shell_quoted(&path.display().to_string())
}

/// Returns why the member is down, if the evidence for its repair shows that better than its log. The text follows its name.
pub fn describe_cause(evidence: &RepairEvidence, repair: &Repair) -> Option<String> {
    let has_good_data = matches!(evidence.own.data, OwnData::Good(_));
    Some(match repair {
        Repair::Replace(peer) if has_good_data => {
            format!("has data of a different cluster than {}", peer.label())
        }
        Repair::StartAsNew(_) if has_good_data => "was added as a new member, and still has old data".into(),
        Repair::Mount(path) => format!("cannot use its data: {} is not mounted", quoted(path)),
        Repair::Join(peer) => format!("is not a member of the cluster that runs on {}", peer.label()),
        Repair::Disable => "was removed from its cluster".into(),
        Repair::RestoreHere(name) => format!("is not restored yet, and {name} is"),
        _ => return None,
    })
}

/// Returns the next step of a repair, with the writes that it loses.
pub fn advise(evidence: &RepairEvidence, choice: &RepairChoice) -> NextStep {
    let own = &evidence.own;
    let stop = stop_command(own.setup.is_static_pod);
    let list = |names: &[UntrustedText]| names.iter().join(", ");
    let loss = describe_own_loss(choice);
    // A member that has started empty accepts writes until it is stopped.
    let first_stop = if own.has_quorum { format!("{stop}; then ") } else { String::new() };
    match &choice.repair {
        Repair::Nothing => NextStep::new("find out what it needs", Means::Etcdtop("diagnose".into())),
        Repair::Mount(path) => NextStep::from(format!(
            "mount {}, and start etcd. If that disk is lost, remove its mount from /etc/fstab or systemd",
            quoted(path)
        ))
        .after(stop),
        Repair::Reconnect(names) => format!(
            "open the peer port in the firewalls between this host and {}; check --listen-peer-urls there",
            list(names)
        )
        .into(),
        Repair::Start if own.setup.is_static_pod => start_command(true).into(),
        Repair::Start => "start etcd on this host (systemctl start etcd)".into(),
        Repair::StartOthers { members, last_resort } => {
            let mut first = format!(
                "{first_stop}start etcd on {}, which loses nothing. If they are gone for good",
                list(members)
            );
            let unknown = choice.unknown.iter().filter(|name| !members.contains(name)).join(", ");
            if !unknown.is_empty() {
                first += &format!(", and etcdtop diagnose on {unknown} finds no quorum and no newer data");
            }
            advise_new_cluster(evidence, last_resort, &first, &choice.losses)
        }
        Repair::DiagnoseOthers(names) => format!(
            "{first_stop}keep its data, and run etcdtop diagnose on {}: they have no leader",
            list(names)
        )
        .into(),
        Repair::Replace(peer) if own.role == OwnRole::Learner => {
            on_host_of(peer, "remove it, and add it again", format!("member remove {}", argument(own, peer)))
                .after(stop)
        }
        Repair::Replace(peer) => {
            on_host_of(peer, &format!("replace it{loss}"), format!("member replace {}", argument(own, peer)))
                .after(stop)
        }
        Repair::Join(peer) => {
            let urls = shell_quoted(&own.peer_urls.iter().map(UntrustedText::raw).join(","));
            let command = format!("member add {} --peer-urls={urls}", shell_quoted(own.name.raw()));
            let text =
                format!("on the host of {}, add it as a new member if you need it{loss}", peer.label());
            NextStep::new(text, Means::EtcdtopOnHost(command)).after(&format!("{stop}, and disable it"))
        }
        Repair::StartAsNew(members) => NextStep::from(format!(
            "move its data aside, and start it with --initial-cluster-state=existing --initial-cluster={}",
            shell_quoted(&initial_cluster(own, members))
        ))
        .after(stop),
        Repair::Disable => {
            let others = evidence.peers.iter().filter(|peer| peer.is_listed).map(Peer::label).join(", ");
            let place = if others.is_empty() { "the other hosts" } else { &others };
            format!("{stop}, and disable it. Keep its data until etcdtop diagnose on {place} reports a healthy cluster")
                .into()
        }
        Repair::RestoreHere(name) => format!(
            "run etcdtop diagnose on the host of {name}, which prints the restore for this host{loss}"
        )
        .into(),
        Repair::RestoreOthers(names) => {
            format!("restore {} too: etcdtop diagnose --explain prints the commands", list(names)).into()
        }
        Repair::KeepOneCluster { .. } => TWO_CLUSTERS.into(),
        Repair::NewCluster(new) if choice.unknown.is_empty() => {
            advise_new_cluster(evidence, new, "", &choice.losses)
        }
        Repair::NewCluster(new) => {
            let unknown = list(&choice.unknown);
            let first = format!("run etcdtop diagnose on {unknown}. If it finds no quorum and no newer data");
            advise_new_cluster(evidence, new, &first, &choice.losses)
        }
    }
}

/// Returns the loss of a member that gets the data of another cluster, in brackets, or an empty text.
fn describe_own_loss(choice: &RepairChoice) -> String {
    let [Loss::OwnDb(own)] = choice.losses[..] else { return String::new() };
    let behind = match &choice.repair {
        Repair::Replace(peer) | Repair::Join(peer) => {
            let revision = peer.running().and_then(|etcd| etcd.revision).filter(|theirs| *theirs < own);
            revision.map(|theirs| format!("; {} has only {}", peer.label(), format_revision(theirs)))
        }
        _ => None,
    };
    format!(
        " (loses the writes on this host, up to revision {}{})",
        format_revision(own),
        behind.unwrap_or_default()
    )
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
    let loss = match (new.source.revision(), describe_losses(losses)) {
        (Some(kept), Some(known)) => {
            format!("loses writes after revision {}: {known}", format_revision(kept))
        }
        (Some(kept), None) => format!("loses writes after revision {}", format_revision(kept)),
        (None, _) => String::new(),
    };
    let data_dir =
        own.setup.data_dir.as_deref().map_or_else(String::new, |d| format!(" --data-dir={}", quoted(d)));
    let wal =
        own.setup.missing_wal.as_deref().filter(|_| !own.setup.is_static_pod && own.data != OwnData::Missing);
    let wal = wal.map_or_else(String::new, |wal| format!(" --wal-dir={}", quoted(wal)));
    let step = match &new.source {
        RepairSource::OwnDb(_) => {
            let flag = if own.setup.is_default || own.setup.is_static_pod { "" } else { &data_dir };
            let text = format!("make a new cluster from the db of this host ({loss})");
            NextStep::new(text, Means::Etcdtop(format!("recover quorum{flag}{wal}")))
        }
        RepairSource::Member(name, _) => NextStep::new(
            format!("on the host of {name}, make a new cluster from its db ({loss})"),
            Means::EtcdtopOnHost("recover quorum".into()),
        ),
        RepairSource::File(copy) => {
            let target = if own.setup.is_static_pod { " --static-pods" } else { &data_dir };
            let what = if copy.kind == CopyKind::OldData { "old data" } else { "snapshot" };
            let command =
                format!("snapshot restore {}{target}{wal}{}", quoted(&copy.path), restore_flags(own, copy));
            NextStep::new(format!("restore the {what} ({loss})"), Means::Offline(command))
        }
        RepairSource::Unknown => NextStep::new(
            "find the last good snapshot, and restore it",
            Means::Offline("snapshot list".into()),
        ),
    };
    let mut stops = Vec::new();
    if new.source != RepairSource::Unknown {
        // A restore stops the static pod of its host by itself, and needs its manifest.
        let is_source = |name| matches!(&new.source, RepairSource::Member(source, _) if source == name);
        let others =
            new.running.iter().filter(|name| !own.setup.is_static_pod || !is_source(*name)).join(", ");
        stops.extend((!others.is_empty()).then(|| format!("stop etcd on {others}")));
        if !own.setup.is_static_pod || matches!(new.source, RepairSource::Member(..)) {
            stops.push(stop_command(own.setup.is_static_pod).to_owned());
        }
    }
    match (condition, stops.join("; ")) {
        ("", stops) if stops.is_empty() => step,
        ("", stops) => step.after(&stops),
        (_, stops) if stops.is_empty() => step.after(condition),
        (_, stops) => step.after(&format!("{condition}: {stops}")),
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

pub(super) fn describe_copy(copy: &DataCopy) -> String {
    let (path, revision) = (copy.path.display().to_string(), format_revision(copy.revision));
    let origin = if copy.is_current { "" } else { ", maybe of an earlier cluster" };
    format!("{} has revision {revision}{origin}", printable(&path))
}

/// Returns the places of the lost writes, or `None` if there is no loss.
pub fn describe_losses(losses: &[Loss]) -> Option<String> {
    let describe = |loss: &Loss| match loss {
        Loss::OwnDb(revision) => format!("the db here has revision {}", format_revision(*revision)),
        Loss::WalEntries(count) => format!("the WAL has {count} committed entries that the db lacks"),
        Loss::Member(name, revision) => format!("{name} has revision {}", format_revision(*revision)),
        Loss::File(copy) => describe_copy(copy),
        Loss::Remembered(revision) => format!("the cluster had revision {}", format_revision(*revision)),
    };
    (!losses.is_empty()).then(|| losses.iter().map(describe).join("; "))
}
