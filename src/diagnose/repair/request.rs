//! Compares a request for a new cluster with the repair that loses least.

use itertools::Itertools;

use super::advice::{advise, advise_new_cluster, stop_silent_members};
use super::choice::{Repair, RepairSource, choose_repair};
use super::cluster_relation::{ClusterRelation, RunningPeer, running_peers, started_members};
use super::copies::{describe_newer, diagnose_on, labels};
use crate::advice::next_step::NextStep;
use crate::model::host::repair::{OwnData, OwnRole, Peer, PeerState, RepairEvidence};
use crate::model::keys::revisions::format_revision;
use crate::model::text::quoted_path;
use crate::model::{Revision, Sentence, UntrustedText, sentence};

/// A restore or a `recover quorum` on this host.
#[derive(Clone, Copy, Debug)]
pub struct ClusterRequest<'a> {
    /// Whether the data comes from the db of this host.
    /// Otherwise the user has chosen a file, maybe an old one on purpose.
    pub is_recovery: bool,
    pub revision: Revision,
    /// The member that this host becomes.
    pub name: &'a str,
    /// The names and peer URLs of all new members.
    pub members: &'a [(String, Vec<String>)],
    /// The other members in the file.
    pub former_names: &'a [UntrustedText],
}

/// A reason against a [`ClusterRequest`], and what to do about it.
#[derive(Clone, Debug, PartialEq)]
pub struct Objection {
    pub kind: ObjectionKind,
    pub reason: Sentence,
    pub next: NextStep,
}

/// Effect of an objection on a plan or a running operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectionKind {
    /// The user must confirm it.
    Warning,
    /// A warning that another cluster accepts writes. A run stops if it appears after the confirmation.
    QuorumWarning,
    Block,
    /// Blocks because this member can return to its cluster with its data.
    /// A run that has stopped anything must start it again.
    ClusterIsBack,
}

impl ObjectionKind {
    /// Returns false for the warnings, which the user can confirm.
    pub const fn is_blocking(self) -> bool {
        matches!(self, Self::Block | Self::ClusterIsBack)
    }
}

impl Objection {
    fn block(reason: impl Into<Sentence>, next: impl Into<NextStep>) -> Self {
        Self { kind: ObjectionKind::Block, reason: reason.into(), next: next.into() }
    }

    fn warn(reason: impl Into<Sentence>, next: impl Into<NextStep>) -> Self {
        Self { kind: ObjectionKind::Warning, ..Self::block(reason, next) }
    }

    fn warn_of_quorum(reason: Sentence, next: &str) -> Self {
        Self { kind: ObjectionKind::QuorumWarning, ..Self::block(reason, next) }
    }
}

impl ClusterRequest<'_> {
    /// Returns the name of the new member that has one of these peer URLs.
    fn member_at(&self, urls: &[UntrustedText]) -> Option<&str> {
        let mut members = self.members.iter();
        let (name, _) =
            members.find(|(_, own)| urls.iter().any(|url| own.iter().any(|own| own == url.raw())))?;
        Some(name)
    }

    fn has_name(&self, name: &UntrustedText) -> bool {
        self.members.iter().any(|(member, _)| member == name.raw())
    }

    /// Returns whether the user restores this peer too, on its host.
    fn includes(&self, peer: &Peer) -> bool {
        self.member_at(&peer.record.peer_urls).is_some_and(|name| name != self.name)
            || self.has_name(&peer.record.name) && peer.record.name.raw() != self.name
    }
}

/// Returns what speaks against the request. The first objection that blocks is the most important one.
pub fn check_new_cluster(evidence: &RepairEvidence, request: &ClusterRequest<'_>) -> Vec<Objection> {
    if let Some(objection) = find_better_repair(evidence, request).or_else(|| check_host(evidence, request)) {
        return vec![objection];
    }
    let mut objections = Vec::from_iter(check_wal(evidence, request));
    objections.extend(check_source(evidence, request).or_else(|| check_newer_copies(evidence, request)));
    objections.extend(check_running(evidence, request));
    objections.extend(check_left_out(evidence, request));
    objections
}

fn join<'a>(peers: impl IntoIterator<Item = &'a RunningPeer<'a>>) -> Sentence {
    Sentence::from_names(peers.into_iter().map(|p| p.peer.label()).sorted())
}

/// A cluster that does not list this host cannot be split by a restore of a file.
fn is_apart(p: &RunningPeer<'_>, request: &ClusterRequest<'_>) -> bool {
    !request.is_recovery
        && p.relation != ClusterRelation::Same
        && p.entry.is_none()
        && !p.etcd.members.is_empty()
}

/// Blocks a new cluster while the old one works or can work again.
fn find_better_repair(evidence: &RepairEvidence, request: &ClusterRequest<'_>) -> Option<Objection> {
    let mut choice = choose_repair(evidence);
    let running = running_peers(evidence);
    // A member with a quorum needs no repair.
    // But the restore would find the missing disk when it has stopped etcd.
    if let Some(path) = &evidence.missing_disk {
        choice.repair = Repair::Mount(path.clone());
    }
    let mut left_out = running.iter().filter(|p| !request.includes(p.peer) && !is_apart(p, request));
    let quorum = join(left_out.clone().filter(|p| p.has_quorum && p.relation != ClusterRelation::Emptied));
    let of_own_side = join(left_out.clone().filter(|p| p.relation == ClusterRelation::Same));
    let is_unproven = left_out.all(|p| p.etcd.has_leader.is_none());
    let mut next = advise(evidence, &choice);
    if matches!(choice.repair, Repair::ChooseData { .. }) {
        next = NextStep::etcdtop("choose the data to keep", "diagnose");
    }
    let reason = match &choice.repair {
        Repair::Mount(path) => {
            sentence!("{} is not mounted, and its disk may have the data", path.display().to_string())
        }
        Repair::PutBack(unused) if request.is_recovery => {
            sentence!("the data of this member is in {}", unused.path.display().to_string())
        }
        Repair::Reconnect(_) if !quorum.is_empty() && is_unproven => sentence!("etcd runs on {}", &quorum),
        Repair::Start if !quorum.is_empty() && is_unproven => {
            next = diagnose_on(&quorum, "find the cause")
                .then("restart etcd there if it is hung, and stop it if its data is lost");
            sentence!("etcd runs on {} and may have a quorum, but does not respond to this host", &quorum)
        }
        _ if !quorum.is_empty() && request.is_recovery => {
            sentence!("the cluster has a quorum on {}", &quorum)
        }
        _ if !quorum.is_empty() => {
            sentence!("the cluster has a quorum on {}, which --initial-cluster does not list", &quorum)
        }
        Repair::Nothing if request.is_recovery && evidence.peers.iter().any(|peer| peer.is_listed) => {
            "the cluster has a quorum".into()
        }
        Repair::Disable if request.is_recovery => "this member was removed from its cluster".into(),
        Repair::Reconnect(_) if !of_own_side.is_empty() => sentence!("etcd runs on {}", &of_own_side),
        Repair::Start
        | Repair::FindDataOrStart
        | Repair::RebuildDb
        | Repair::RevertDb(_)
        | Repair::DiagnoseOthers(_)
            if !of_own_side.is_empty() =>
        {
            sentence!("etcd runs on {}, so the quorum can return without a loss", &of_own_side)
        }
        _ => return None,
    };
    let can_return = evidence.own.data.may_start()
        && !evidence.has_lost_data()
        && matches!(
            choice.repair,
            Repair::Nothing | Repair::Start | Repair::Reconnect(_) | Repair::DiagnoseOthers(_)
        );
    let kind = if can_return { ObjectionKind::ClusterIsBack } else { ObjectionKind::Block };
    Some(Objection { kind, reason, next })
}

/// Blocks the command of one member on the host of another. Two hosts would then be the same member.
fn check_host(evidence: &RepairEvidence, request: &ClusterRequest<'_>) -> Option<Objection> {
    let own = &evidence.own;
    let name = request.name;
    let is_other = match request.member_at(&own.peer_urls) {
        // The members may have changed their addresses.
        _ if own.name.raw() == name => false,
        Some(member) => member != name,
        None if own.name.is_empty() || own.role == OwnRole::Removed => false,
        None => {
            evidence.peers.iter().any(|peer| request.member_at(&peer.record.peer_urls) == Some(name))
                || request.has_name(&own.name)
        }
    };
    is_other.then(|| {
        Objection::block(
            format!("this host is {}, and the command is for {name}", own.name),
            NextStep::from(format!("run it on the host of {name}"))
                .then("if this host takes its place, first change the settings of etcd"),
        )
    })
}

/// A recovery reads only the db.
fn check_wal(evidence: &RepairEvidence, request: &ClusterRequest<'_>) -> Option<Objection> {
    let entries = evidence.own.unapplied_entries;
    if !request.is_recovery || entries == 0 || !matches!(evidence.own.data, OwnData::Good(_)) {
        return None;
    }
    let reason = format!("the WAL has {entries} committed entries that the db lacks");
    Some(Objection::warn(
        reason,
        "if etcd can start, let it run for a minute: it applies the writes among them",
    ))
}

/// A recovery takes the newest data. A restore can go back on purpose.
fn check_source(evidence: &RepairEvidence, request: &ClusterRequest<'_>) -> Option<Objection> {
    let file = evidence.best_current_copy().cloned().map(RepairSource::File);
    let running = running_peers(evidence);
    let members =
        running.iter().filter(|p| p.relation == ClusterRelation::Same).filter_map(RepairSource::from_peer);
    let source = members.chain(file).max_by_key(RepairSource::revision)?;
    let newer = source.revision().filter(|newer| request.is_recovery && *newer > request.revision)?;
    let (place, first) = match &source {
        RepairSource::File(copy) => {
            (quoted_path(&copy.path), "if that file is wrong, move it away and try again".into())
        }
        RepairSource::Member(name, _) => (name.to_string(), NextStep::default()),
        _ => return None,
    };
    let [newer, own] = [newer, request.revision].map(format_revision);
    let reason = format!("{place} has revision {newer}, and the chosen data has only {own}");
    Some(Objection::block(reason, first.then(advise_new_cluster(evidence, &source))))
}

/// The warning keeps `--yes` from passing over a copy that is newer, or may be.
fn check_newer_copies(evidence: &RepairEvidence, request: &ClusterRequest<'_>) -> Option<Objection> {
    let own = &evidence.own;
    let reason = if let Some(newer) = describe_newer(evidence, Some(request.revision)) {
        format!("{newer}, and the chosen data has only {}", format_revision(request.revision))
    } else if let Some(copy) = evidence.unread_copies.iter().find(|copy| !copy.is_unpacked) {
        format!("{} may be newer", quoted_path(&copy.path))
    } else if !request.is_recovery
        && (own.data.revision().is_none() || own.unapplied_entries > 0 || evidence.has_lost_data())
    {
        "the former data of this member may be newer".into()
    } else {
        return None;
    };
    Some(Objection::warn(reason, "first check mounts, members and backups, unless you go back on purpose"))
}

fn check_running(evidence: &RepairEvidence, request: &ClusterRequest<'_>) -> Vec<Objection> {
    let running = running_peers(evidence);
    let (included, left_out): (Vec<&RunningPeer<'_>>, Vec<&RunningPeer<'_>>) =
        running.iter().partition(|p| request.includes(p.peer));
    let (apart, in_the_way): (Vec<_>, Vec<&RunningPeer<'_>>) =
        left_out.into_iter().partition(|p| is_apart(p, request));
    let mut objections = Vec::new();
    if !in_the_way.is_empty() {
        // A member that does not report its leader can have a quorum with a host that is cut off from this
        // one.
        let is_known = in_the_way.iter().all(|p| p.etcd.has_leader.is_some());
        let next = if is_known { "stop it" } else { "stop it, unless etcdtop diagnose finds a quorum" };
        let next =
            stop_silent_members(evidence).then(NextStep::from(next).on(join(in_the_way.iter().copied())));
        let reason = sentence!("etcd still runs on {}, outside the new cluster", join(in_the_way));
        objections.push(Objection::block(reason, next));
    }
    if !apart.is_empty() {
        let reason = sentence!("another cluster runs on {}, so two clusters will accept writes", join(apart));
        objections.push(Objection::warn_of_quorum(reason, "check which one the clients use"));
    }
    let working = join(included.into_iter().filter(|p| p.has_quorum && is_in_old_cluster(p)));
    if !working.is_empty() {
        let reason = sentence!("the cluster has a quorum on {}, and its later writes will be lost", &working);
        objections
            .push(Objection::warn_of_quorum(reason, "if only this member is broken, replace it instead"));
    }
    objections
}

fn is_in_old_cluster(p: &RunningPeer<'_>) -> bool {
    // Members that are already restored list this host without its client URLs.
    let has_joined = p.entry.is_none_or(|entry| !entry.client_urls.is_empty());
    p.relation == ClusterRelation::Diverged || p.relation == ClusterRelation::Same && has_joined
}

fn check_left_out(evidence: &RepairEvidence, request: &ClusterRequest<'_>) -> Vec<Objection> {
    let left_out = started_members(evidence)
        .filter(|peer| !request.includes(peer) && !request.has_name(&peer.record.name))
        .collect_vec();
    let mut objections = Vec::new();
    let unreachable = labels(left_out.iter().copied().filter(|peer| peer.state == PeerState::Unreachable));
    if !unreachable.is_empty() {
        let reason = sentence!("{} may still accept writes", &unreachable);
        objections.push(Objection::warn(reason, "first look from another host"));
    }
    let former = request
        .former_names
        .iter()
        .filter(|name| !name.is_empty() && !request.has_name(name) && **name != evidence.own.name);
    let stopped = left_out.iter().copied().filter(|peer| peer.running().is_none()).map(Peer::label);
    let names = Sentence::from_names(stopped.chain(former).sorted().dedup());
    if !names.is_empty() {
        let next = "first look for newer data there, and keep etcd stopped";
        objections.push(Objection::warn(sentence!("not in the new cluster: {}", &names), next));
    }
    objections
}
