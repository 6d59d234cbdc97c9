//! Rules about certificates.
//!
//! A certificate or a CA is a warning in its last 30 days, and critical in its last 7 days or when it has
//! expired. A certificate with a short life is a warning only in the last quarter of it,
//! and critical in the last tenth.
//! A member that responds, but fails new TLS connections, is critical.
//!
//! Example: a certificate has 20 days left. If it was issued for a year, that is a warning. If it was issued
//! for 60 days, it is no finding.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::rule::{FindingCollector, Past, Rule};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Finding, FindingKind, Hazard, MemberKey, Pane, RuleId};
use crate::model::host::local_etcd::CertificateRole;
use crate::model::installation::Installation;
use crate::model::log::Cause;
use crate::model::member::expiry_warning_time;
use crate::model::text::shell_quoted;
use crate::model::units::time_between;
use crate::model::{ClusterView, MemberId, MemberState, Part, Sentence, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::CertificateExpires,
        label: "cert expiry",
        meaning: "Clients refuse a member if its certificate or its CA has expired. etcd reads its \
            certificate and key for each connection, so a renewed certificate needs no restart. It reads \
            --trusted-ca-file only at its start, so a new CA needs a restart. etcdtop sees a peer \
            certificate only on the host of its member.",
        past: Past::Sentence("a certificate was about to expire, or had expired"),
        pane: Pane::MemberDetails,
        find: certificates,
        explains: |cause, effect, view| {
            cause.kind == FindingKind::ExpiredAuthority && is_refused_certificate(view, effect)
        },
        has_restart_that_can_wait: |f, _| f.measurement.is_some_and(|time_left| time_left.value > 0.0),
        hazard: Some((Hazard::Certificate, Severity::Critical)),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::HandshakeFails,
        label: "TLS fails",
        meaning: "etcd reads its certificate for each new connection. After a wrong certificate was \
            installed, open connections keep working, and each client fails when it connects again.",
        past: Past::OfMembers("failed new TLS connections"),
        pane: Pane::MemberDetails,
        find: handshakes,
        settings: &["cert-file", "key-file"],
        hazard: Some((Hazard::Certificate, Severity::Warning)),
        ..Rule::DEFAULT
    },
];

const WEEK: Duration = Duration::from_hours(7 * 24);

/// The end of a certificate, which is near or has passed.
struct Expiry {
    severity: Severity,
    /// The words after the name of the certificate.
    words: Sentence,
    past_words: &'static str,
    time_left: Measurement,
}

impl Expiry {
    fn report(
        self,
        found: &mut FindingCollector,
        id: Option<MemberId>,
        certificate: Sentence,
        next: NextStep,
    ) -> &mut Finding {
        let f = found.add(self.severity, id, sentence!("{} {}", certificate.clone(), self.words), next);
        f.past_statement = sentence!("{} {}", certificate, self.past_words);
        f.measurement = Some(self.time_left);
        f
    }
}

/// Returns `None` if the certificate is valid for long enough.
fn expiry(input: &RuleInput<'_>, not_before: Option<Timestamp>, not_after: Timestamp) -> Option<Expiry> {
    if not_after <= input.evidence.at {
        return Some(Expiry {
            severity: Severity::Critical,
            words: format!("expired on {}", not_after.strftime("%F")).into(),
            past_words: "had expired",
            time_left: Measurement::new(0.0, 0.0, Unit::AgeSeconds).lower_is_worse(),
        });
    }
    let left = time_between(input.evidence.at, not_after);
    let life = not_before.map_or(Duration::MAX, |start| time_between(start, not_after));
    let critical_limit = WEEK.min(life / 10);
    let warning_limit = expiry_warning_time(life);
    let (severity, limit) = if left < critical_limit {
        (Severity::Critical, critical_limit)
    } else if left < warning_limit {
        (Severity::Warning, warning_limit)
    } else {
        return None;
    };
    Some(Expiry {
        severity,
        words: sentence!("expires in {}", Part::VALUE),
        past_words: "was about to expire",
        time_left: Measurement::from_count(left.as_secs(), limit.as_secs(), Unit::AgeSeconds)
            .lower_is_worse(),
    })
}

/// Returns whether the server certificates of all members expire, with the same severity.
fn is_expiry_common(input: &RuleInput<'_>) -> bool {
    let mut severities = input.evidence.members.iter().filter(|m| m.listed).map(|m| {
        let certificate = m.certificate.as_ref()?;
        Some(expiry(input, Some(certificate.not_before), certificate.not_after)?.severity)
    });
    input.evidence.member_count() > 1 && matches!(severities.all_equal_value(), Ok(Some(_)))
}

fn certificates(input: &RuleInput<'_>, found: &mut FindingCollector) {
    certificate_files(input, found);
    server_certificates(input, found);
    authorities(input, found);
    own_certificate(input, found);
    found.join_common(input.evidence);
}

fn server_certificates(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for m in &input.evidence.members {
        let Some(certificate) = &m.certificate else { continue };
        let Some(end) = expiry(input, Some(certificate.not_before), certificate.not_after) else {
            continue;
        };
        let (installation, host) = if is_expiry_common(input) {
            (input.evidence.installation(), "one member at a time".into())
        } else {
            (input.evidence.installation_of(m), Sentence::from(m))
        };
        let next = installation
            .renewal_advice()
            .measured()
            .then(Change::new("renew that too").only_if("if the peer certificate ends as soon"))
            .on(host);
        let f = end.report(found, m.id, sentence!("the server certificate of {}", m), next);
        f.settings.push("cert-file".into());
        f.add_evidence(format!("{}: valid until {}", certificate.subject, certificate.not_after));
    }
}

/// Open connections outlive it, so only the next job notices its end.
fn own_certificate(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let all = input.evidence.responding().filter_map(|m| m.certificate.as_ref()?.of_client.as_ref());
    // After a renewal, the connections get the new file one after the other.
    let Some(own) = all.max_by_key(|own| own.not_after) else { return };
    let mut files = input.evidence.local_etcd.iter().flat_map(|etcd| &etcd.certificates);
    if files.any(|file| file.path == own.path) {
        return;
    }
    let Some(end) = expiry(input, Some(own.not_before), own.not_after) else { return };
    let next = Change::new("renew it: each job that uses it fails after that date").measured();
    let f = end.report(found, None, "etcdtop's client certificate".into(), next);
    f.statement.push(format!(": {}", own.path));
    f.past_statement.push(format!(": {}", own.path));
    f.key.subject = Some(own.path.to_string());
    f.add_evidence(format!("valid until {}", own.not_after));
}

fn authorities(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let of_servers = input.evidence.members.iter().filter_map(|m| m.certificate.as_ref()?.authority.as_ref());
    let of_peers = input.evidence.local_etcd.as_ref().and_then(|etcd| etcd.peering.authority.as_ref());
    for authority in of_servers.chain(of_peers).unique() {
        let Some(end) = expiry(input, None, authority.not_after) else { continue };
        let name = format!("the CA certificate {}", authority.subject);
        let has_expired = authority.not_after <= input.evidence.at;
        let replace = replace_authority(&input.evidence.installation(), has_expired);
        let next = if of_peers == Some(authority) { replace.measured() } else { after_comparison(replace) };
        let f = end.report(found, None, name.into(), next);
        f.key.subject = Some(authority.subject.to_string());
        f.settings = vec!["trusted-ca-file".into(), "peer-trusted-ca-file".into()];
        if has_expired {
            f.kind = FindingKind::ExpiredAuthority;
            f.cause = Some(Cause::PeerCertificateInvalid);
        }
        for m in &input.evidence.members {
            if let Some(certificate) = &m.certificate
                && certificate.authority.as_ref() == Some(authority)
            {
                f.add_evidence(sentence!("{}: {}", m, &certificate.subject));
            }
        }
        f.add_evidence(format!("valid until {}", authority.not_after));
    }
}

/// Open connections outlive their CA. After its end, a member that restarts with its old certificate cannot
/// join, and the second such restart ends the quorum.
fn replace_authority(installation: &Installation, has_expired: bool) -> Change {
    let add = Change::new("add a new CA to the trusted CA files of members and clients");
    let issue =
        Change::new("issue new certificates with the new CA, and install them on all members and clients");
    let steps = if has_expired {
        Change::from(harmless!("do not restart a member yet: peers reject certificates of an expired CA"))
            .then(add)
            .then(issue)
            .then(Change::new("restart each member, even if the first ones cannot join yet"))
    } else {
        add.then(Change::new("restart one member at a time")).then(issue)
    };
    let manual = format!("replace the CA as the manual of {} says", installation.row().name);
    installation.by_owner(steps, Change::new(manual))
}

/// The CA can come from `--cacert`. That file can be an old copy of a CA that was renewed with the same key.
fn after_comparison(replace: Change) -> NextStep {
    harmless!("check the end date of the CA file on a member")
        .then(harmless!("copy that file to this host and to other clients").only_if("if it ends later"))
        .then(replace.continue_only_if("the CA of the members ends at the same time"))
}

fn handshakes(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for m in input.evidence.responding() {
        let Some(error) = &m.handshake_error else { continue };
        // The certificate of etcdtop can be the wrong one too.
        let mut show = harmless!("show its certificate");
        if let Some(endpoint) = m.endpoint.as_ref().filter(|url| url.tcp_port().is_some() && !url.is_pod()) {
            let address = shell_quoted(&endpoint.host_and_port());
            show = show.by_shell(format!(
                "openssl s_client -connect {address} </dev/null | openssl x509 -noout -subject -issuer -dates"
            ));
        }
        let next = harmless!("keep this dashboard and other clients running")
            .then(show)
            .then(Change::new("put back or renew its certificate").only_if("if it is wrong or missing"));
        found.add(Severity::Critical, m.id, sentence!("new connections to {} fail: {error}", m), next);
    }
    found.join_common(input.evidence);
}

fn certificate_files(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some(etcd) = input.evidence.local_etcd.as_deref() else { return };
    let row = input.evidence.row_of(etcd);
    for file in etcd.certificates.iter().unique_by(|file| &file.path) {
        let user = match file.role {
            // A handshake that has succeeded shows the certificate that is in use.
            CertificateRole::Server if row.is_some_and(|m| m.certificate.is_some()) => continue,
            CertificateRole::Server => "the server certificate",
            CertificateRole::Peer => "the peer certificate",
            CertificateRole::ApiServer => "the API server's certificate for etcd",
        };
        let Some(end) = expiry(input, Some(file.not_before), file.not_after) else {
            continue;
        };
        let next = etcd.installation.file_renewal_advice(file).measured();
        let f = end.report(found, None, user.into(), next);
        f.statement.push(format!(": {}", file.path));
        f.past_statement.push(format!(": {}", file.path));
        f.key.subject = Some(file.path.to_string());
        if file.role == CertificateRole::Peer {
            f.members.extend(row.map(MemberKey::of));
        }
        f.add_evidence(format!("valid until {}", file.not_after));
    }
}

fn is_refused_certificate(view: &ClusterView, finding: &Finding) -> bool {
    use Cause::{
        ClientCertificate, ClientDistrusts, ClientKeyUsage, OwnCertificateInvalid, PeerCertificateInvalid,
        PeerDistrust,
    };
    match finding.key.rule {
        RuleId::LogWarning | RuleId::LocalMemberDown => matches!(
            finding.cause,
            Some(
                ClientCertificate
                    | ClientDistrusts
                    | ClientKeyUsage
                    | OwnCertificateInvalid
                    | PeerCertificateInvalid
                    | PeerDistrust
            )
        ),
        RuleId::Unreachable => view.has_member_in(MemberState::Tls),
        RuleId::MemberNotServing => {
            finding.members.iter().all(|key| key.find(view).is_some_and(|m| m.state == MemberState::Tls))
        }
        RuleId::HandshakeFails => true,
        _ => false,
    }
}
