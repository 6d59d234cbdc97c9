//! The settings of the first start, and the address that a distribution has chosen, against the member list.
//!
//! **Started alone:** the cluster has one member, its `--initial-cluster` names others, and its cluster id
//! shows a first start without them. That is critical if one of the others runs. Otherwise it is a warning
//! with etcd's default peer URL, and a note with another one.
//!
//! **The peer URL differs** between the settings and the member list. There is no finding during an outage.
//! - The list has a loopback URL: a warning, or a note for an only member with the default URL.
//! - The URL in the list may still work, or the host lacks the address in the settings: a note.
//! - Otherwise it is a warning.
//!
//! Example: a package has started etcd on three hosts before it was configured. Each host then reports that
//! its member "is a cluster of its own", which is critical.

use itertools::Itertools;

use super::configured::{ConfiguredMember, configured_members, is_served};
use super::urls::find_lost_listener;
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::MemberKey;
use crate::diagnose::repair::{
    Repair, RepairChoice, advise, advise_on_moved_member, advise_on_two_clusters, choose_repair, list_copies,
    repair_evidence,
};
use crate::diagnose::rules::rule::FindingCollector;
use crate::model::endpoint::parse_urls;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::repair::{Peer, RepairEvidence};
use crate::model::host::settings::DEFAULT_PEER_URL;
use crate::model::text::{printable, shell_quoted};
use crate::model::{ClusterEvidence, ClusterId, Endpoint, MemberView, Severity, sentence};

/// etcd computes this id from its default peer URL and its default token.
const DEFAULT_CLUSTER_ID: ClusterId = ClusterId(0xcdf8_1819_4e3a_8c32);

impl ConfiguredMember<'_> {
    fn has_default_peer_url(&self) -> bool {
        self.row.peer_urls.contains(&DEFAULT_PEER_URL.into())
    }

    /// Returns the name and the first peer URL of each other member in `--initial-cluster`.
    fn initial_peers(&self) -> Vec<(&str, &str)> {
        let entries = self.settings.get("initial-cluster").unwrap_or_default().split(',');
        let members = entries
            .filter_map(|entry| entry.trim().split_once('='))
            .unique_by(|(name, _)| *name)
            .collect_vec();
        // An only entry with another name is this member before it was renamed.
        members
            .iter()
            .copied()
            .filter(|(name, _)| members.len() > 1 && *name != self.row.name.raw())
            .filter(|(_, url)| !self.row.peer_urls.contains(&(*url).into()))
            .collect()
    }
}

/// An address in `--initial-cluster` can be years old, so the etcd there must have the same name too.
fn runs_with_its_name(peer: &Peer) -> bool {
    peer.running().is_some_and(|etcd| etcd.members.iter().any(|m| m.name == peer.record.name))
}

pub(crate) fn started_alone(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    if evidence.member_count() != 1 {
        return;
    }
    let Some(m) = configured_members(input).into_iter().find(|m| m.row.state.is_healthy()) else { return };
    let peers = m.initial_peers();
    if peers.is_empty() {
        return;
    }
    let facts = repair_evidence(evidence).unwrap_or_default();
    // The rules about lost data know more.
    if evidence.alarming_change().is_some() || facts.own.is_restored() {
        return;
    }
    let choice = needed_repair(evidence);
    let had_no_settings = evidence.cluster_id == Some(DEFAULT_CLUSTER_ID);
    let had_only_own_url = evidence.cluster_id == m.settings.lone_cluster_id && choice.is_none();
    if !had_no_settings && !had_only_own_url {
        return;
    }
    let others = peers.iter().map(|(name, _)| evidence.label_of_name(name)).join(", ");
    let mut next = match advise_from_files(&facts, choice) {
        Some(next) => next,
        None => advise_on_keeping_own_data(&m, &others, peers[0]),
    };
    let has_running_peer = facts.peers.iter().any(runs_with_its_name);
    if has_running_peer {
        next = next.with_copies(list_copies(&facts));
    }
    let severity = if has_running_peer {
        Severity::Critical
    } else if m.has_default_peer_url() {
        Severity::Warning
    } else {
        // The cluster may have grown and shrunk since its start.
        Severity::Note
    };
    let line = sentence!("{} is a cluster of its own: its data was made without {others}", m.row);
    let f = found.add(severity, m.row.id, line, next);
    f.add_evidence(format!("--initial-cluster names {others}, but etcd ignores it once it has data"));
    if had_no_settings {
        f.add_evidence("its cluster id shows a first start or a restore without settings");
    }
    f.add_evidence("stop the clients first; etcdtop snapshot diff shows the keys that only one host has");
    f.add_evidence(sentence!("if {} is meant to be alone, remove the others from --initial-cluster", m.row));
}

fn needed_repair(evidence: &ClusterEvidence) -> Option<RepairChoice> {
    let choice = choose_repair(&repair_evidence(evidence)?);
    if choice.repair == Repair::Nothing { None } else { Some(choice) }
}

/// Returns `None` if no other member runs in a cluster, and the only repair is to choose one of the members.
fn advise_from_files(evidence: &RepairEvidence, choice: Option<RepairChoice>) -> Option<NextStep> {
    let mut running = evidence.peers.iter().filter(|peer| runs_with_its_name(peer)).filter_map(Peer::running);
    let are_others_a_cluster = running.any(|etcd| etcd.members.len() > 1);
    if let Some(choice) = choice
        && (are_others_a_cluster || !matches!(choice.repair, Repair::KeepOneCluster { .. }))
    {
        return Some(advise(evidence, &choice));
    }
    if are_others_a_cluster {
        return Some(advise_on_two_clusters());
    }
    None
}

/// `first_peer` has the name and the peer URL of the first of the `others`.
fn advise_on_keeping_own_data(m: &ConfiguredMember<'_>, others: &str, first_peer: (&str, &str)) -> NextStep {
    let save = harmless!("save a snapshot on each host");
    let keep = sentence!("to keep the data of {} and lose that of {others}", m.row);
    let urls = m.unlisted_peer_urls();
    if !urls.is_empty() {
        return save
            .then(Change::new("run this and diagnose again").by(update_command(m.row, &urls)).only_if(keep));
    }
    let (name, url) = first_peer;
    let add = format!("member add {} --peer-urls={}", shell_quoted(name), shell_quoted(url));
    save.then(Change::new("add each").by_etcdtop(add).only_if(keep))
}

pub(crate) fn peer_url_differs(input: &RuleInput<'_>, found: &mut FindingCollector) {
    address_differs(input, found);
    // A change of the member list needs a quorum.
    if input.evidence.outage().is_some() {
        return;
    }
    for m in configured_members(input) {
        let urls = m.unlisted_peer_urls();
        let listed = parse_urls(&m.row.peer_urls);
        let Some((new, old)) = urls.first().zip(listed.first()) else { continue };
        let update = update_command(m.row, &urls);
        let (severity, line, next) = if old.is_loopback() && !new.is_loopback() {
            let line = sentence!("no other member can join {}: its peer URL is {old}", m.row);
            // An only member needs no peer URL, and `member add` refuses the default one.
            let is_harmless = input.evidence.member_count() == 1 && m.has_default_peer_url();
            let severity = if is_harmless { Severity::Note } else { Severity::Warning };
            (severity, line, Change::new("update its peer URL to that of its settings").by(update).measured())
        } else if listed.iter().any(|url| may_serve(&m, url)) || m.settings.lacks_address_of(new) {
            let line = sentence!("the settings of {} have another peer URL than the member list", m.row);
            let next = Change::new("update the member list").by(update).only_if(format!("if {new} is right"));
            (
                Severity::Note,
                line,
                next.after(Change::new("correct the settings").only_if(format!("if {old} is right"))),
            )
        } else {
            let line = sentence!("{} is not at its peer URL in the member list, {old}", m.row);
            let change = Change::new("restart it with that URL, or update the list").by(update);
            (Severity::Warning, line, change.only_if("unless NAT leads there"))
        };
        let f = found.add(severity, m.row.id, line, next);
        f.add_evidence(format!("member list: {old}; --initial-advertise-peer-urls: {new}"));
        if m.settings.lacks_address_of(old) {
            f.add_evidence(format!("its host lacks the address of {old}"));
        }
    }
}

fn may_serve(m: &ConfiguredMember<'_>, url: &Endpoint) -> bool {
    let listeners = m.settings.urls("listen-peer-urls");
    !m.settings.lacks_address_of(url)
        && !m.is_peer_url_elsewhere()
        && (listeners.is_empty() || is_served(url, &listeners))
}

fn update_command(m: &MemberView, urls: &[Endpoint]) -> Means {
    let urls = shell_quoted(&urls.iter().map(Endpoint::raw).join(","));
    Means::Etcdtop(format!("member update {} --peer-urls={urls}", m.argument()))
}

/// Returns the cause and the next step for a member that is not healthy because its host has another address.
pub(crate) fn describe_new_address(
    evidence: &ClusterEvidence,
    etcd: &LocalEtcd,
) -> Option<(String, NextStep)> {
    let lost = find_lost_listener(&etcd.settings.settings);
    if let Some(lost) = lost.filter(|lost| etcd.has_process() && !lost.may_float) {
        return Some((lost.text.clone(), lost.advice(&etcd.installation)));
    }
    let old = etcd.peering.old_url.as_ref().filter(|url| etcd.has_left(url))?;
    let next = match evidence.voters().find(|m| m.peer_urls.contains(old) && evidence.outage().is_none()) {
        Some(m) if etcd.installation.kind.layout().launcher.is_some() => {
            return etcd.address_change(m).map(|(old, new)| describe_move(evidence, etcd, m, &old, &new));
        }
        Some(m) => Change::new("put its present URL into the list")
            .by(update_command(m, &parse_urls(&etcd.peer_urls)))
            .measured(),
        None if !etcd.has_process() => return None,
        None => etcd.installation.new_cluster_step("if you cannot", "the host with the newest data").after(
            Change::new("give each host with a new address its old one back")
                .measured()
                .then(Change::new("stop etcd everywhere").only_if("if you cannot, and no host has a quorum")),
        ),
    };
    Some((format!("has a new address, and the member list still has {old}"), next))
}

fn address_differs(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    let Some((etcd, m)) = evidence.local_row() else { return };
    if !m.state.is_healthy() || evidence.outage().is_some() {
        return;
    }
    let Some(launcher) = &etcd.installation.kind.layout().launcher else { return };
    let lost =
        find_lost_listener(&etcd.settings.settings).filter(|lost| etcd.has_process() && !lost.may_float);
    let (text, next) = match (etcd.address_change(m), lost) {
        (Some((old, new)), _) => describe_move(evidence, etcd, m, &old, &new),
        (None, Some(lost)) => (lost.text.clone(), lost.advice(&etcd.installation)),
        (None, None) => return,
    };
    let is_needed = launcher.checks_peer_url || evidence.member_count() > 1;
    let severity = if is_needed { Severity::Warning } else { Severity::Note };
    let f = found.add(severity, m.id, sentence!("{} {}", m, text), next);
    f.members = vec![MemberKey::of(m)];
    f.extend_evidence(etcd.installation.address_setting().map(|name| format!("{name} chooses the address")));
}

/// Returns the words after the name of the member, and the next step.
fn describe_move(
    evidence: &ClusterEvidence,
    etcd: &LocalEtcd,
    m: &MemberView,
    old: &Endpoint,
    new: &Endpoint,
) -> (String, NextStep) {
    let from = printable(old.host());
    let to = printable(new.host());
    let back = match etcd.installation.address_advice(&from) {
        Some(set) if !etcd.settings.settings.lacks_address_of(old) => set,
        _ => format!("give the host {from} again"),
    };
    let back = format!("{back}, and restart {}", etcd.installation.row().name);
    let next = advise_on_moved_member(evidence, m);
    (
        format!("is at {to} now, but the member list has {from}"),
        next.after(Change::new(back).with_start().measured()),
    )
}
