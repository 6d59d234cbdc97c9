//! The steps with which a member joins a running cluster, and gets its data from there.

use itertools::Itertools;

use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::repair::copies::diagnose_on;
use crate::diagnose::repair::members::stop_etcd_step;
use crate::model::endpoint::{is_loopback_url, parse_urls};
use crate::model::host::repair::{OwnData, OwnMember, Peer};
use crate::model::membership::MemberRecord;
use crate::model::text::shell_quoted;
use crate::model::{UntrustedText, sentence};

pub(super) const LOSS_OF_OWN_WRITES: &str = ", which loses the writes that only this host has";

/// Other hosts cannot reach a peer URL on loopback, such as etcd's default.
pub(super) fn advise_join(own: &OwnMember, peer: &Peer, loss: &str) -> Change {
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
pub(super) fn entry_with_other_url<'a>(own: &OwnMember, peer: &'a Peer) -> Option<&'a MemberRecord> {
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
pub(super) fn advise_on_other_url(
    own: &OwnMember,
    peer: &Peer,
    entry: &MemberRecord,
    loss: &str,
) -> NextStep {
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

/// With its old WAL, etcd starts as the old member.
pub(super) fn advise_first_start(own: &OwnMember, members: &[MemberRecord], loss: &str) -> Change {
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
pub(super) fn change_member(own: &OwnMember, peer: &Peer, verb: &str, loss: &str) -> Change {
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

pub(super) fn join_by_manual(peer: &Peer, loss: &str) -> Change {
    Change::new(sentence!("let it join the cluster of {}{loss}", peer.named()))
}

/// Open ports do not prove a quorum, and the manual of a distribution deletes the data without a check.
pub(super) fn require_quorum(peer: &Peer, repair: Change) -> NextStep {
    if peer.running().is_some_and(|etcd| etcd.has_leader == Some(true)) {
        return repair.measured();
    }
    diagnose_on(peer.named(), "look for a quorum").then(repair.continue_only_if("its cluster has a quorum"))
}

/// A distribution adds the member itself, and etcd refuses that while a voter does not run.
pub(super) fn remove_unstarted_voter(own: &OwnMember, members: &[MemberRecord]) -> Change {
    let Some(entry) = own.entry_in(members) else { return Change::default() };
    if entry.is_learner {
        return Change::default();
    }
    let remove = Means::EtcdtopOnHost(format!("member remove {}", entry.id));
    Change::new("remove the member that blocks the join").by(remove).on("another host")
}
