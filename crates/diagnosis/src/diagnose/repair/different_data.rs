//! The steps for members of one cluster that have different data.
//!
//! A majority is no proof: two hosts can have restored an old snapshot, and the third one the newest.
//! So the operator stops all writes, saves a snapshot of each version of the data, and compares them. Then:
//! 1. Fewer than two versions can be saved: keep the data of all members, and diagnose each host.
//! 2. No quorum of voters agrees: the operator chooses one member, and makes a new cluster from it.
//! 3. A quorum agrees: there are two choices. One replaces the members that differ. The other makes a new
//!    cluster from the differing member with the highest revision.
//!    Choice A keeps the data of the majority, unless that member is proven to be ahead of all of it.
//!
//! Example: m1 and m2 are at revision 500, and m3 is at 900 with the same raft entries.
//! Choice A makes a new cluster from m3, and choice B replaces m3.

use itertools::Itertools;

use super::copies::diagnose_on;
use super::members::{key_count, list_members, replace_step};
use crate::advice::change::{Change, harmless};
use crate::advice::installation::{Procedure, Repairs};
use crate::advice::next_step::{Means, NextStep};
use crate::model::cluster::hashes::{HashCheck, HashCheckResult};
use crate::model::{ClusterEvidence, ClusterView, Conflict, MemberView, Ordered, Part, Sentence, sentence};

/// Returns the steps that save and compare each version of the data, and then the repair for each choice.
pub fn advise_on_different_data(evidence: &ClusterEvidence, hashes: Option<&HashCheck>) -> NextStep {
    let majority = find_majority(evidence, hashes);
    let mut others = evidence.responding().filter(|m| m.listed && !majority.contains(m)).collect_vec();
    if !majority.is_empty() {
        others.retain(|m| is_known_to_differ(evidence, hashes, m));
    }
    // One member stands for the whole majority.
    let to_save = majority.iter().take(1).chain(&others).copied().collect_vec();
    let repair = if to_save.len() < 2 {
        harmless!("keep the data of all members").then(evidence.installation().diagnose_advice("each host"))
    } else if majority.is_empty() {
        let keep = keep_only(evidence, &"that member".into(), "FILE");
        harmless!("choose the member whose data you keep").then(keep)
    } else {
        list_choices(evidence, &majority, &others)
    };
    Change::new("stop all writes")
        .measured()
        .then(save_and_compare(&to_save))
        .then(repair)
        .with_copies(list_members(evidence))
}

/// One version of the data, and the steps that keep it.
struct DataChoice {
    members: Sentence,
    steps: NextStep,
}

/// Rule 3.
fn list_choices(evidence: &ClusterEvidence, majority: &[&MemberView], others: &[&MemberView]) -> NextStep {
    let Some(best) = others.iter().max_by_key(|m| (m.last_revision(), key_count(m))) else {
        return NextStep::default();
    };
    let mut replace_others = NextStep::default();
    for m in others {
        replace_others = replace_others.then(give_up(evidence, m));
    }
    let keep_majority =
        DataChoice { members: Part::members(majority.iter().copied()).into(), steps: replace_others };
    let name = Sentence::from(*best);
    let keep_best = DataChoice { steps: keep_only(evidence, &name, &file_of(best)), members: name };
    if is_ahead(evidence, best, majority) {
        offer_choices(evidence, keep_best, keep_majority)
    } else {
        offer_choices(evidence, keep_majority, keep_best)
    }
}

/// Choice A probably loses least. Choice B has only shell commands, so `NextStep::command` is that of A.
fn offer_choices(evidence: &ClusterEvidence, a: DataChoice, b: DataChoice) -> NextStep {
    harmless!("choose only one: A keeps the data of {}, and B that of {}", &a.members, &b.members)
        .then(a.steps.with_label("A"))
        .then(b.steps.with_label("B").with_flags(&evidence.connection))
}

/// Returns the step for a learner with different data. It has got all of it from a leader.
pub fn advise_on_learner(m: &MemberView) -> NextStep {
    remove_learner(m).measured()
}

fn remove_learner(m: &MemberView) -> Change {
    Change::new("remove it, and add it again").by_etcdtop(format!("member remove {}", m.argument()))
}

/// Returns the step that saves the data of a member before it is given up.
pub fn save_member(m: &MemberView) -> NextStep {
    if !m.state.is_responding() {
        return harmless!("first copy its data directory");
    }
    save_to(m, &directory_of(m))
}

fn save_to(m: &MemberView, path: &str) -> NextStep {
    let command = format!("snapshot save {path} --member {}", m.argument());
    harmless!("save the data of {}", m).by_etcdtop(command)
}

fn is_known_to_differ(view: &ClusterView, hashes: Option<&HashCheck>, m: &MemberView) -> bool {
    let Some(id) = m.id else { return false };
    view.conflicts.contains(&Conflict::RevisionsDiffer { member: m.id })
        || hashes.is_some_and(|check| check.different_members().contains(&id))
}

/// Returns the voters that agree, or none if they are no quorum.
fn find_majority<'a>(view: &'a ClusterView, hashes: Option<&HashCheck>) -> Vec<&'a MemberView> {
    // The members differ, and the comparison cannot say which of them are the exception.
    let undecided = HashCheckResult::Differ { different_members: Vec::new() };
    if view.conflicts.contains(&Conflict::RevisionsDiffer { member: None })
        || hashes.is_some_and(|check| check.agreement() == undecided)
    {
        return Vec::new();
    }
    let agreeing =
        view.responding().filter(|m| m.is_voter() && !is_known_to_differ(view, hashes, m)).collect_vec();
    if view.quorum().is_some_and(|quorum| agreeing.len() < quorum) {
        return Vec::new();
    }
    agreeing
}

/// Without the conflict, a higher revision only shows a later poll.
fn is_ahead(view: &ClusterView, m: &MemberView, majority: &[&MemberView]) -> bool {
    view.conflicts.contains(&Conflict::RevisionsDiffer { member: m.id })
        && majority.iter().all(|other| other.last_revision() < m.last_revision())
}

/// In one directory, the snapshots of two versions of the data would look like a data loss.
/// The name of a member must not choose the parent directory.
fn directory_of(m: &MemberView) -> String {
    format!("etcd-{}/", m.argument().replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_"))
}

fn file_of(m: &MemberView) -> String {
    directory_of(m) + "snapshot.db"
}

fn save_and_compare(members: &[&MemberView]) -> NextStep {
    if members.is_empty() {
        return NextStep::default();
    }
    let directories = members.iter().map(|m| directory_of(m)).join(" ");
    let mut next =
        Change::new("make a directory for each side").by_shell(format!("mkdir -p {directories}")).measured();
    for m in members {
        next = next.then(save_to(m, &file_of(m)));
    }
    for (older, newer) in members.iter().ordered_by_key(|m| m.last_revision()).tuple_windows() {
        let compare =
            harmless!("compare them: only {} has the ADDED keys, and only {} the REMOVED ones", newer, older);
        let command = format!("snapshot diff {} {}", file_of(older), file_of(newer));
        next = next.then(compare.by_offline(command));
    }
    next
}

fn give_up(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    let condition = sentence!("if you need nothing that only {} has", m);
    let give_up = if m.learner { remove_learner(m) } else { replace_step(evidence, "replace it", m) };
    give_up.only_if(condition)
}

/// Returns the steps that make a new cluster with the data of one member. `file` is its snapshot.
fn keep_only(evidence: &ClusterEvidence, name: &Sentence, file: &str) -> NextStep {
    let installation = evidence.installation();
    if installation.row().repairs != Repairs::Etcdtop {
        let restore = Means::Etcdtop(format!("snapshot restore {file}"));
        return installation
            .repair_step(Procedure::Restore, sentence!("restore the snapshot of {}", &name), restore)
            .measured();
    }
    let recover = Means::EtcdtopOnHost("recover quorum".into());
    Change::new(sentence!("stop etcd on all hosts, last on {}", &name))
        .measured()
        .then(Change::new("make a new cluster, and start it").by(recover).measured().on(name))
        .then(diagnose_on("the other hosts", "get the steps to join it"))
}
