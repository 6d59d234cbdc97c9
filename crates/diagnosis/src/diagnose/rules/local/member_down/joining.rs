//! Explains why a member that has not exited does not reach its cluster, or cannot be reached.
//!
//! [`wrong_setting`] takes the first of:
//! 1. `--listen-client-urls` was changed, and the process still listens at the former URL.
//!    If the member responds anyway, no setting is blamed.
//! 2. The host has a new address.
//! 3. A TLS setting for the peers is wrong.
//!
//! [`failed_join`] finds nothing if the probes of the peer ports already blame a certificate. Else it takes
//! the first of:
//! 1. The peer certificate lacks the address of the member, has expired, or is not valid yet.
//!    This does not count in a cluster of one member.
//! 2. The log has an error about joining.
//! 3. The member does not listen at its peer URL.
//!
//! Example: m3 of three members has no leader, its peer certificate has expired, and its log has a TLS error.
//! The cause is "cannot join: its peer certificate ... expired on ...", and not the error.

use super::cause::LocalCause;
use super::logged_error::explain_error;
use super::start::then_start;
use crate::advice::change::{Change, harmless};
use crate::diagnose::rules::local::start_advice::diagnose_again;
use crate::diagnose::rules::network::peer_ports::{has_certificate_cause, has_unknown_name};
use crate::diagnose::rules::settings::configured::is_served;
use crate::diagnose::rules::settings::{identity, tls};
use crate::model::host::local_etcd::{CertificateRole, LocalEtcd};
use crate::model::host::peer_probe::PortState;
use crate::model::log::{Cause, LogEvent};
use crate::model::{ClusterEvidence, MemberState};

pub(super) fn wrong_setting(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    if listens_at_former_url(etcd) {
        if evidence.row_of(etcd)?.state.is_responding() {
            return None;
        }
        return Some(pending_restart(etcd));
    }
    if let Some((text, next)) = identity::describe_new_address(evidence, etcd) {
        let settings = ["initial-advertise-peer-urls", "listen-peer-urls"];
        let is_stopped =
            !etcd.has_process() && evidence.row_of(etcd).is_some_and(|m| m.state == MemberState::Refused);
        let next = if is_stopped { then_start(evidence, etcd, next) } else { next };
        return Some(LocalCause::new(text, next).with_settings(&settings));
    }
    let (setting, text, next) = tls::describe_peer_problem(evidence, etcd)?;
    Some(LocalCause::new(text, next).with_settings(&[setting]))
}

/// etcdtop connects to the URL in the stored settings. The process has the settings of its start.
fn listens_at_former_url(etcd: &LocalEtcd) -> bool {
    let listeners = etcd.settings.settings.urls("listen-client-urls");
    let serves_stored_url = etcd.client_url.as_ref().is_some_and(|url| is_served(url, &listeners));
    etcd.settings.pending.contains(&"listen-client-urls") && !serves_stored_url
}

fn pending_restart(etcd: &LocalEtcd) -> LocalCause {
    let mut next = Change::new("restart it").only_if("if you want the new settings").then(diagnose_again());
    // With another directory, a restart could start an empty cluster.
    if etcd.settings.pending.iter().any(|name| name.ends_with("-dir")) {
        next = next.after(harmless!("check that its new directory has the data that you want"));
    }
    LocalCause::new("still runs with its former settings, at another URL", next)
        .with_settings(&["listen-client-urls"])
}

pub(super) fn failed_join(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    if evidence.row_of(etcd).is_some_and(|m| has_certificate_cause(evidence, m)) {
        return None;
    }
    if let Some(cause) = invalid_peer_certificate(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = logged_join_error(evidence, etcd) {
        return Some(cause);
    }
    closed_peer_port(evidence, etcd)
}

/// etcd reads the file for each connection, so a new certificate needs no restart.
fn invalid_peer_certificate(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    // A single member does not use its peer certificate.
    if evidence.member_count() == 1 {
        return None;
    }
    let file = etcd.certificates.iter().find(|file| file.role == CertificateRole::Peer)?;
    let installation = evidence.installation();
    let subject = format!("cannot join: its peer certificate {}", file.path);
    if let Some(host) = &file.missing_host {
        let text = format!("{subject} lacks its address {host}");
        return Some(LocalCause::new(text, installation.peer_certificate_advice(file, host).measured()));
    }
    if file.not_after <= evidence.at {
        let text = format!("{subject} expired on {}", file.not_after.strftime("%F"));
        return Some(LocalCause::new(text, installation.file_renewal_advice(file).measured()));
    }
    if file.not_before > evidence.at {
        let text = format!("{subject} is not valid before {}", file.not_before);
        let next = harmless!("check the clock of this host")
            .by_shell("date -u")
            .then(Change::new("correct it").only_if("if it is wrong"))
            .then(
                Change::new("issue the certificate again, on a host with the right time")
                    .only_if("if it is right"),
            );
        return Some(LocalCause::new(text, next));
    }
    None
}

fn logged_join_error(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    let log = etcd.log.as_ref()?;
    let error = log.join_error.as_ref()?;
    let row = evidence.row_of(etcd);
    // If the credentials of etcdtop are wrong, the member may be healthy, and the error may be about one
    // dead peer.
    if row.is_some_and(|m| matches!(m.state, MemberState::Auth | MemberState::Tls)) {
        return None;
    }
    // The finding of the probes says which names fail.
    let is_about_name = matches!(error.known, Some(Cause::PeerNameUnknown | Cause::PeerCertificateAddress));
    if is_about_name && has_unknown_name(evidence) {
        return None;
    }
    // A log that the user has named has no row. A part of it can be of a member that has joined long ago.
    let shows_start = log.times_of(LogEvent::Started).next().is_some();
    let is_waiting = row.is_some() || log.has_leader == Some(false) || shows_start;
    let symptom = if is_waiting { "cannot join" } else { "logs a problem" };
    Some(explain_error(evidence, etcd, symptom, error))
}

fn closed_peer_port(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    let url = unserved_peer_url(evidence, etcd)?;
    let change = etcd
        .installation
        .by_owner("put that address into --listen-peer-urls", "give the host that address again");
    let text = format!("cannot join: it does not listen at its peer URL {url}");
    let next = harmless!("save a snapshot if it responds")
        .then(Change::new(format!("then {change}, and restart it")).measured());
    Some(LocalCause::new(text, next).with_settings(&["listen-peer-urls"]))
}

fn unserved_peer_url(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<String> {
    if let Some(url) = &etcd.peering.old_url {
        return Some(url.to_string());
    }
    if etcd.peering.listens_at_peer_url {
        return None;
    }
    // A host behind NAT may not reach its own public address, so only a refusal counts.
    let probe =
        evidence.peer_probes.iter().find(|probe| probe.is_own && probe.state == PortState::Refused)?;
    Some(probe.url.to_string())
}
