//! Rules about members that run, and cannot connect to each other.

use itertools::Itertools;

use super::peer_links::{LinkedMember, open_port_advice};
use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{Finding, Layer, MemberKey, Onset, OutageRole, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::host::local_etcd::{CertificateRole, LocalEtcd};
use crate::model::host::peer_probe::{CertificateState, PeerProbe, PortState};
use crate::model::log::Cause;
use crate::model::text::printable;
use crate::model::{
    ClusterEvidence, MemberGroup, MemberView, NamedMember, Part, Sentence, Severity, sentence,
};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::PeerCertificateWrong,
        meaning: "Members check the certificate of a peer against its address. A certificate that was \
            copied from another host does not have it. etcd reads the file for each connection, so a new \
            certificate needs no restart.",
        past: Past::OfMembers("had a wrong peer certificate"),
        find: wrong_certificates,
        role: Some(OutageRole::PeerCause),
        layer: Some(Layer::Process),
        explains: |cause, effect, _| explains(cause, effect, RuleId::CertificateExpires),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::PeerPortClosed,
        meaning: "Members need connections in both directions. With only one, they still work, but a \
            member that needs a snapshot may not get it. A firewall may shut out all other hosts on \
            purpose, so only the host of a member can be sure.",
        past: Past::OfMembers("could not be reached at the peer port"),
        onset: Onset::Delayed,
        find: closed_ports,
        role: Some(OutageRole::PeerCause),
        layer: Some(Layer::Process),
        explains: |cause, effect, _| explains(cause, effect, RuleId::StrayEndpoint),
        ..Rule::DEFAULT
    },
];

/// Members that cannot connect to each other do not serve. `same_fault` sees their fault from the outside.
fn explains(cause: &Finding, effect: &Finding, same_fault: RuleId) -> bool {
    cause.is_about_all(&effect.members)
        && (effect.is_unavailability() || effect.is_alternative() || effect.key.rule == same_fault)
}

fn name((m, probe): &Probed<'_>) -> NamedMember {
    let label = if m.name.is_empty() { printable(probe.url.host()).into_owned() } else { m.label() };
    NamedMember::with_label(Some(m), label)
}

fn add<'f>(
    found: &'f mut FindingCollector,
    evidence: &ClusterEvidence,
    faulty: &[Probed<'_>],
    line: Sentence,
    next: NextStep,
) -> &'f mut Finding {
    let waiting = cut_off(evidence, faulty);
    let severity = if waiting.is_empty() { Severity::Warning } else { Severity::Critical };
    let f = found.add(severity, None, line, next);
    f.members = waiting.into_iter().chain(faulty.iter().map(|(m, _)| *m)).map(MemberKey::of).collect();
    f.extend_evidence(probed(evidence).iter().map(|(_, probe)| {
        let guess = if probe.is_guessed { " (guessed)" } else { "" };
        format!("peer URL {}{guess}: {}", probe.url, probe.state)
    }));
    f
}

fn wrong_certificates(input: &Evidence<'_>, found: &mut FindingCollector) {
    let view = input.view;
    let faulty = with_wrong_certificate(view);
    let Some(first @ (_, probe)) = faulty.first() else { return };
    let file = match &view.local_etcd {
        Some(etcd) if probe.is_own => {
            etcd.certificates.iter().find(|file| file.role == CertificateRole::Peer)
        }
        _ => None,
    };
    let installation = view.installation();
    let host = printable(probe.url.host());
    let (problem, next) = match (probe.certificate, file) {
        (Some(CertificateState::Expired(at)), _) => (
            format!("expired on {}", at.strftime("%F")),
            file.map_or_else(
                || "renew the certificate".into(),
                |file| installation.file_renewal_advice(file),
            ),
        ),
        (_, Some(file)) => {
            (format!("lacks its address {host}"), installation.peer_certificate_advice(file, &host))
        }
        (_, None) => (
            format!("{}lacks its address", if probe.is_guessed { "probably " } else { "" }),
            "issue a certificate with the address of its own peer URL as a subject alternative name".into(),
        ),
    };
    let (subject, next): (Sentence, _) = match file {
        Some(file) => (file.path.to_string().into(), next),
        None => (
            sentence!("of {}", name(first)),
            next.then(installation.diagnose_advice("its host").only_if("if that is not enough")),
        ),
    };
    let affected = MemberGroup::new(view, faulty.iter().map(name));
    let mut line = sentence!("the peer certificate {} {}", subject, problem);
    line.extend_to(affected.clone());
    let f = add(found, view, &faulty, line, next);
    if faulty.iter().any(|(_, probe)| probe.is_own) {
        f.settings.push("peer-cert-file".into());
    }
    let verb = if probe.is_guessed { "was probably" } else { "was" };
    f.past_statement = sentence!("the peer certificate {verb} wrong{}", Part::Place(affected));
}

fn closed_ports(input: &Evidence<'_>, found: &mut FindingCollector) {
    let view = input.view;
    let all = probed(view);
    let is_on_member = all.iter().any(|(_, probe)| probe.is_own);
    let is_listening =
        view.local_etcd.as_ref().is_none_or(|etcd| etcd.peering.listens_at_peer_url && !has_exited(etcd));
    let mut closed = all.clone();
    closed.retain(|(m, probe)| match probe.state {
        PortState::Open => false,
        // A host behind NAT may not reach its own public address.
        // The rule `local_member_down` reports wrong settings, and an exit.
        state if probe.is_own => state == PortState::Refused && is_listening,
        _ => is_on_member || m.may_wait_for_peers(),
    });
    // A firewall that admits only the members is normal.
    // It is suspect if each member runs, and none has a leader.
    let is_suspect = is_on_member
        || all.iter().any(|(_, probe)| probe.state == PortState::Open)
        || closed.len() == view.members.len();
    if closed.is_empty() || !is_suspect || view.members.len() == 1 && view.local_etcd.is_none() {
        broken_links(view, found);
        return;
    }
    for state in closed.iter().map(|(_, probe)| probe.state).sorted().dedup() {
        let group = closed.iter().copied().filter(|(_, probe)| probe.state == state).collect_vec();
        let (line, next) = describe_failure(view, state, &group);
        let f = add(found, view, &closed, line, next);
        // A dead route gives timeouts and errors in turn, and its finding must stay the same one.
        f.key.subject = (group.len() < closed.len()).then(|| state.to_string());
        if group.iter().any(|(_, probe)| probe.is_own) {
            f.settings.push("listen-peer-urls".into());
        }
        f.cause = (state == PortState::UnknownName).then_some(Cause::PeerNameUnknown);
    }
}

fn has_exited(etcd: &LocalEtcd) -> bool {
    etcd.obstacles.blocker.is_some()
        || !etcd.has_process() && etcd.log.as_ref().is_some_and(|log| log.exit_error.is_some())
}

/// Another program or a proxy can accept connections at the client port too.
fn is_known_to_run(evidence: &ClusterEvidence, (m, probe): &Probed<'_>) -> bool {
    m.state.is_responding()
        || m.has_peers == Some(true)
        || probe.is_own && evidence.local_etcd.as_ref().is_some_and(|etcd| etcd.has_process())
}

fn broken_links(evidence: &ClusterEvidence, found: &mut FindingCollector) {
    // A wrong certificate closes connections too.
    if !with_wrong_certificate(evidence).is_empty() {
        return;
    }
    let Some(fault) = LinkedMember::find(evidence).and_then(|own| own.fault()) else { return };
    // A member that has never joined has not served before either.
    let has_failed = fault.waiting.iter().any(|m| m.may_wait_for_peers());
    let severity = if has_failed { Severity::Critical } else { Severity::Warning };
    let f = found.add(severity, None, fault.line, fault.next);
    f.members = fault.waiting.into_iter().map(MemberKey::of).collect();
}

/// Returns the line and the next step for probes that have failed in the same way.
fn describe_failure(
    evidence: &ClusterEvidence,
    state: PortState,
    group: &[Probed<'_>],
) -> (Sentence, NextStep) {
    let ports = group.iter().filter_map(|(_, probe)| probe.url.tcp_port()).unique().join(", ");
    let names =
        Part::Members(group.iter().map(name).sorted_by(|a, b| a.label().cmp(b.label())).collect_vec().into());
    let hosts = group.iter().map(|(_, probe)| printable(probe.url.host())).sorted().dedup().join(", ");
    let addresses = group.iter().map(|(_, probe)| probe.url.host_and_port()).sorted().dedup().join(", ");
    // If the client port answers at the same address, the address and its route are good.
    let is_host_reached = group.iter().all(|(_, probe)| probe.url.host() == probe.endpoint.host());
    let installation = evidence.installation();
    let repair_name = "repair DNS or /etc/hosts on this host: etcd needs no restart";
    let check = match state {
        PortState::UnknownName => {
            let line = sentence!("this host cannot resolve {hosts} (peer {})", names);
            return (line, repair_name.into());
        }
        PortState::Loopback => {
            let line = sentence!("this host resolves {hosts} (peer {}) to loopback", names);
            return (line, repair_name.into());
        }
        PortState::Unreachable if !is_host_reached => {
            let next = format!("check that address, ip route, and the firewalls for the peer port {ports}");
            let line = sentence!("this host has no route to {addresses} (peer {})", names);
            return (line, next.into());
        }
        PortState::Timeout if !is_host_reached => format!("check the address and route of {hosts}").into(),
        PortState::Refused => installation.by_owner("check --listen-peer-urls".into(), NextStep::default()),
        PortState::Unreachable | PortState::Timeout | PortState::Open => NextStep::default(),
    };
    let mut open = check.after(open_port_advice(&ports));
    let is_running = group.iter().all(|member| is_known_to_run(evidence, member));
    let seen = if is_running { "etcd runs on " } else { "the client port is open on " };
    if !is_running && state == PortState::Refused {
        open = open.after("check that etcd runs there, and that no other program has its ports");
    }
    if probed(evidence).iter().any(|(_, probe)| probe.is_own)
        && group.iter().all(|(_, probe)| !probe.is_guessed)
    {
        let problem = format!(", but the peer port is closed to this host ({state}): {addresses}");
        (sentence!("{}{}{}", seen, names, problem), open)
    } else {
        let problem = format!(", but the peer port seems closed ({state}): {addresses}");
        let line = sentence!("{}{}{}", seen, names, problem);
        (line, open.then(installation.diagnose_advice("a member").only_if("to be sure")))
    }
}

type Probed<'a> = (&'a MemberView, &'a PeerProbe);

/// Returns the probed members that still run. The member of this host is first.
fn probed(evidence: &ClusterEvidence) -> Vec<Probed<'_>> {
    let running = evidence.members.iter().filter(|m| m.may_wait_for_peers() || m.state.is_healthy());
    running.filter_map(|m| with_probe(evidence, m)).sorted_by_key(|(_, probe)| !probe.is_own).collect()
}

fn with_probe<'a>(evidence: &'a ClusterEvidence, m: &'a MemberView) -> Option<Probed<'a>> {
    evidence.peer_probes.iter().find(|p| m.endpoint.as_ref() == Some(&p.endpoint)).map(|probe| (m, probe))
}

/// Returns the members that wait because of the `faulty` ones: these themselves, and all if the quorum needs
/// them.
fn cut_off<'a>(evidence: &'a ClusterEvidence, faulty: &[Probed<'_>]) -> Vec<&'a MemberView> {
    let is_faulty = |m: &MemberView| faulty.iter().any(|(other, _)| std::ptr::eq(*other, m));
    let running = probed(evidence).into_iter().map(|(m, _)| m).collect_vec();
    let voters = running.iter().filter(|m| !m.learner);
    let quorum = evidence.quorum().unwrap_or(evidence.members.len() / 2 + 1);
    let breaks_quorum = voters.clone().count() >= quorum && voters.filter(|m| !is_faulty(m)).count() < quorum;
    running.iter().copied().filter(|m| m.may_wait_for_peers() && (breaks_quorum || is_faulty(m))).collect()
}

fn with_wrong_certificate(evidence: &ClusterEvidence) -> Vec<Probed<'_>> {
    let mut members = probed(evidence);
    // If no certificate fits a guessed URL, the peers probably use other names than the clients.
    let is_guess_good = members.iter().any(|(_, probe)| probe.certificate == Some(CertificateState::Fits));
    members.retain(|(_, probe)| match probe.certificate {
        // A single member does not use its peer certificate.
        _ if evidence.members.len() == 1 => false,
        Some(CertificateState::LacksAddress) => !probe.is_guessed || is_guess_good,
        Some(CertificateState::Expired(_)) => true,
        Some(CertificateState::Fits) | None => false,
    });
    members
}

/// Returns whether the probes show a certificate that keeps `m` from joining.
/// They know more than the files and the log of one host.
pub fn has_certificate_cause(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    cut_off(evidence, &with_wrong_certificate(evidence)).into_iter().any(|other| std::ptr::eq(other, m))
}

/// Returns whether this host cannot resolve the name of a peer.
/// etcd then also rejects a good certificate that has this name.
pub fn has_unknown_name(evidence: &ClusterEvidence) -> bool {
    probed(evidence).iter().any(|(_, probe)| !probe.is_own && probe.state == PortState::UnknownName)
}
