//! The steps for members that run in different clusters, as the polls and the log show them.
//!
//! Without the files of a host, etcdtop cannot tell which cluster has the right data.
//! So the operator checks the data before a step stops a member that may have writes.
//!
//! 1. A log shows an etcd that the cluster does not know: stop nothing. Find it, and compare both clusters.
//! 2. A member runs alone, with far less data than the polled cluster: save its writes, if it has any.
//!    Then stop it, and replace it when the others have a quorum.
//! 3. The polled member is alone, and had peers and far more data: if they still have that data, replace it.
//! 4. Old members run after a restore of this host: stop them at once.
//!    The operator has already chosen the data.
//!
//! Example: m3 runs alone at revision 40, and m1 and m2 have a quorum at revision 900.
//! The steps save a snapshot of m3, check the keys of the others, stop m3, and replace it (2).

use super::copies::diagnose_on;
use super::members::{list_members, peer_port, replace_step, stop_etcd_step};
use crate::advice::change::{Change, harmless};
use crate::advice::copy_table::CopyRow;
use crate::advice::installation::Procedure;
use crate::advice::next_step::{Means, NextStep};
use crate::model::cluster::change::ClusterChange;
use crate::model::keys::revisions::format_revision;
use crate::model::text::shell_quoted;
use crate::model::{ClusterEvidence, MemberView, NamedMember, Revision, Sentence, UntrustedText, sentence};

/// Returns the steps if the log of `member` shows an etcd that its cluster does not know.
/// The lines are the same if `member` has started empty, and the senders are the real cluster.
pub(crate) fn advise_on_unknown_cluster(evidence: &ClusterEvidence, member: Option<&MemberView>) -> NextStep {
    let mut next = harmless!("do not stop a member yet: the other side may be the cluster with your data");
    if evidence.installation().row().can_inspect_host {
        let port = peer_port(member.map_or(&[], |m| &m.peer_urls));
        let command = format!("ss -tn state connected '( sport = :{port} or dport = :{port} )'");
        next = next
            .then(harmless!("find its hosts among the peers").by_shell(command))
            .then(diagnose_on("those hosts", "see that side, and get the repair"));
    } else {
        next = next.then(harmless!("diagnose each etcd that has this peer URL in its member list"));
    }
    let mut rows = list_members(evidence);
    if !rows.is_empty() {
        rows.push(CopyRow::new("other side", None, "not checked"));
    }
    next.then(harmless!("compare the members, revisions and keys of both sides"))
        .then(Change::new("stop etcd on that side").only_if("if one side lacks your data"))
        .with_copies(rows)
}

/// Returns the steps for a member that runs alone on `host`, with far less data than the polled cluster.
pub(crate) fn advise_on_emptied_member(evidence: &ClusterEvidence, m: &MemberView, host: &str) -> NextStep {
    let revision = m.separate.map(|other| other.revision).filter(|revision| *revision > Revision(1));
    let loss = match revision {
        Some(revision) => format!(" (loses its writes up to revision {})", format_revision(revision)),
        None => String::new(),
    };
    let replace = match evidence.outage() {
        None => replace_step(evidence, format!("replace it{loss}"), m),
        Some(_) => {
            Change::new(format!("repair the other voters, and replace it when they have a quorum{loss}"))
        }
    };
    let repair = Change::new(format!("stop etcd on {host}")).then(replace);
    let next = if revision.is_some() {
        // A restore of an old snapshot has a low revision too.
        let save = harmless!("save a snapshot of {}", m).by_shell("etcdtop snapshot save").on(host);
        save.then(repair.continue_only_if("the other members have your keys"))
    } else {
        repair.measured()
    };
    next.with_copies(list_members(evidence))
}

/// Returns the steps if the polled member is alone, and an earlier run has seen it with others and far more
/// data. While it runs, a command on this host reaches it, and not the others.
pub(crate) fn advise_on_lone_member(
    evidence: &ClusterEvidence,
    name: &UntrustedText,
    change: &ClusterChange,
) -> NextStep {
    let installation = evidence.installation();
    let replace = Means::Etcdtop(format!("member replace {}", shell_quoted(name.raw())));
    let mut rows = list_members(evidence);
    rows.push(CopyRow::new("former members", Some(change.before.revision), "seen earlier: not checked"));
    stop_etcd_step(&installation)
        .on(NamedMember::from_name(name))
        .then(installation.repair_step(Procedure::Replace, "replace it", replace))
        .continue_only_if("its former members still run with your data")
        .with_copies(rows)
}

/// Returns the steps for members that run without a quorum, after the user has restored this host.
pub(crate) fn advise_on_old_members(names: &Sentence) -> NextStep {
    Change::new(sentence!("stop etcd on {} before the old cluster has a quorum", &names))
        .measured()
        .then(diagnose_on(names, "see how to add it"))
}
