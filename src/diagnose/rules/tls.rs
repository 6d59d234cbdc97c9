//! Rules about certificates.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::rule::{FindingCollector, Rule};
use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{FlapPolicy, MemberKey, Pane, RuleId};
use crate::model::Severity;
use crate::model::host::local_etcd::CertificateRole;
use crate::model::member::EXPIRES_SOON;
use crate::model::units::{age, time_between};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::CertificateExpires,
        meaning: "Clients refuse a member if its certificate or its authority has expired. etcd reads its \
            certificate and key for each connection, so a renewed certificate needs no restart. It reads \
            --trusted-ca-file only at its start, so a new authority needs a restart. etcdtop sees a peer \
            certificate only on the host of its member.",
        flap_policy: FlapPolicy::Immediate,
        pane: Pane::MemberDetails,
        find: certificates,
    },
    Rule {
        id: RuleId::HandshakeFails,
        meaning: "etcd reads its certificate for each new connection. After a wrong certificate was \
            installed, open connections keep working, and each client fails when it connects again.",
        flap_policy: FlapPolicy::Immediate,
        pane: Pane::MemberDetails,
        find: handshakes,
    },
];

const WEEK: Duration = Duration::from_secs(7 * 86_400);

/// Returns `None` if the certificate is valid for long enough.
/// Tools renew a short one when a third of its life is left.
fn expiry(
    input: &Evidence<'_>,
    not_before: Option<Timestamp>,
    not_after: Timestamp,
) -> Option<(Severity, String)> {
    if not_after <= input.view.at {
        return Some((Severity::Critical, format!("expired on {}", not_after.strftime("%F"))));
    }
    let left = time_between(input.view.at, not_after);
    let life = not_before.map_or(Duration::MAX, |start| time_between(start, not_after));
    let severity = if left < WEEK.min(life / 10) { Severity::Critical } else { Severity::Warning };
    (left < EXPIRES_SOON.min(life / 4)).then(|| (severity, format!("expires in {}", age(left))))
}

fn certificates(input: &Evidence<'_>, found: &mut FindingCollector) {
    certificate_files(input, found);
    let known = input.view.members.iter().filter_map(|m| Some((m, m.certificate.as_ref()?)));
    for (m, certificate) in known.clone() {
        let Some((severity, expires)) = expiry(input, certificate.not_before, certificate.not_after) else {
            continue;
        };
        let renew = input.view.installation_of(m).renewal_advice();
        let next = renew.then("check the peer certificate too").on(m.label());
        let f = found.add(severity, m.id, format!("the server certificate of {} {expires}", m.label()), next);
        f.evidence.push(format!("{}: valid until {}", certificate.subject, certificate.not_after));
    }
    for authority in known.clone().filter_map(|(_, c)| c.authority.as_ref()).unique() {
        let Some((severity, expires)) = expiry(input, None, authority.not_after) else { continue };
        let line = format!("the certificate authority {} {expires}", authority.subject);
        let next = NextStep::from("add a new authority to the trusted ones of members and clients")
            .then("restart one member at a time")
            .then("then renew the certificates");
        let installation = input.view.installation();
        let manual = format!("replace the authority as the manual of {} says", installation.row().name);
        let f = found.add(severity, None, line, installation.by_owner(next, manual.into()));
        f.key.subject = Some(authority.subject.to_string());
        let signed = known.clone().filter(|(_, c)| c.authority.as_ref() == Some(authority));
        f.evidence.extend(signed.map(|(m, c)| format!("{}: {}", m.label(), c.subject)));
        f.evidence.push(format!("valid until {}", authority.not_after));
    }
}

fn handshakes(input: &Evidence<'_>, found: &mut FindingCollector) {
    for m in input.view.responding() {
        let Some(error) = &m.handshake_error else { continue };
        let next = NextStep::from("put back or renew its certificate")
            .then("until then, keep this dashboard and other clients running");
        found.add(Severity::Critical, m.id, format!("new connections to {} fail: {error}", m.label()), next);
    }
}

fn certificate_files(input: &Evidence<'_>, found: &mut FindingCollector) {
    let Some(etcd) = input.view.local_etcd.as_deref() else { return };
    let row = input.view.row_of(etcd);
    for file in etcd.certificates.iter().unique_by(|file| &file.path) {
        let user = match file.role {
            // A handshake that has succeeded shows the certificate that is in use.
            CertificateRole::Server if row.is_some_and(|m| m.certificate.is_some()) => continue,
            CertificateRole::Server => "the server certificate",
            CertificateRole::Peer => "the peer certificate",
            CertificateRole::ApiServer => "the API server's certificate for etcd",
        };
        let Some((severity, expires)) = expiry(input, Some(file.not_before), file.not_after) else {
            continue;
        };
        let next = etcd.installation.file_renewal_advice(file);
        let f = found.add(severity, None, format!("{user} {expires}: {}", file.path), next);
        f.key.subject = Some(file.path.to_string());
        if file.role == CertificateRole::Peer {
            f.members.extend(row.map(MemberKey::of));
        }
        f.evidence.push(format!("valid until {}", file.not_after));
    }
}
