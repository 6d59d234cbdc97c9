//! Rules about settings and certificate files on this host that can cause an outage later.

use itertools::Itertools;

use super::FlapPolicy::Immediate;
use super::membership::expiry;
use super::repair::REMOVE_FORCE_FLAG;
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId};
use crate::model::Severity;
use crate::model::installation::Installation;
use crate::model::local_etcd::CertificateRole;

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::UnsafeSetting,
        meaning: "With --force-new-cluster, each start removes all other members, and \
            loses the writes that this member has missed.",
        flap_policy: Immediate,
        chart: Chart::None,
        find: unsafe_settings,
    },
    Rule {
        id: RuleId::CertificateFileExpires,
        meaning: "A client sees only the server certificate. With an expired peer certificate, the member cannot connect \
            to the others again. With an expired client certificate, the API server is down although etcd is healthy.",
        flap_policy: Immediate,
        chart: Chart::None,
        find: certificate_files,
    },
];

fn unsafe_settings(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let Some(etcd) = input.view.local_etcd.as_deref() else { return };
    let Some(row) = input.view.row_of(etcd) else { return };
    let is_alone = input.view.member_count() == 1;
    if etcd.has_force_new_cluster {
        let line = format!("{} has --force-new-cluster: each start removes all other members", etcd.name);
        let severity = if is_alone { Severity::Warning } else { Severity::Critical };
        found.add(severity, row.id, line, REMOVE_FORCE_FLAG);
    }
    let unmounted =
        || etcd.containers.iter().map(|c| &c.installation).filter(|c| c.unmounted_data_dir.is_some());
    // The advice stops a member.
    if input.view.members.iter().all(|m| m.state.is_healthy())
        && let Some(advice) = unmounted().find_map(Installation::volume_advice)
    {
        let names = unmounted().map(|c| c.fill("{container}", &[])).join(", ");
        let line = format!("no volume has the data of {names}: a new container starts empty");
        found.add(Severity::Note, None, line, advice.only_if("for one member at a time"));
    }
}

fn certificate_files(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let Some(etcd) = input.view.local_etcd.as_deref() else { return };
    let row = input.view.row_of(etcd);
    for file in etcd.certificates.iter().unique_by(|file| &file.path) {
        let user = match file.role {
            // The rule `certificate_expires` reports the certificate of a handshake that has succeeded.
            CertificateRole::Server if row.is_some_and(|m| m.certificate.is_some()) => continue,
            CertificateRole::Server => "the server certificate",
            CertificateRole::Peer => "the peer certificate",
            CertificateRole::ApiServer => "the API server's certificate for etcd",
        };
        let Some((severity, expires)) = expiry(input, file.not_after) else { continue };
        let next = etcd.installation.file_renewal_advice(file);
        let f = found.add(severity, None, format!("{user} {expires}: {}", file.path), next);
        f.key.subject = Some(file.path.to_string());
        f.members.extend(row.filter(|_| file.role == CertificateRole::Peer).map(super::MemberKey::of));
        f.evidence.push(format!("valid until {}; warning below 30 days, critical below 7", file.not_after));
    }
}
