//! Rules about voters, learners and certificates.

use itertools::Itertools;

use super::FlapPolicy::Immediate;
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId, member_command};
use crate::model::member::EXPIRES_SOON;
use crate::model::next_step::NextStep;
use crate::model::units::{age, time_between};
use crate::model::{Role, Severity};

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::CertificateExpires,
        meaning: "Clients refuse a member if its certificate or its authority has expired. etcd reads its \
            certificate and key for each connection, so a renewed certificate needs no restart. It reads \
            --trusted-ca-file only at its start, so a new authority needs a restart. etcdtop sees a peer \
            certificate only on the host of its member.",
        flap_policy: Immediate,
        chart: Chart::MemberScreen,
        find: certificates,
    },
    Rule {
        id: RuleId::HandshakeFails,
        meaning: "etcd reads its certificate for each new connection. After a wrong certificate was installed, open \
            connections keep working, and each client fails when it connects again.",
        flap_policy: Immediate,
        chart: Chart::MemberScreen,
        find: handshakes,
    },
    Rule {
        id: RuleId::EvenVoters,
        meaning: "Four voters tolerate one failure, like three voters do, and there is one more member that can fail.",
        flap_policy: Immediate,
        chart: Chart::MemberScreen,
        find: even_voters,
    },
    Rule {
        id: RuleId::SingleVoter,
        meaning: "If the only voter fails, the cluster fails.",
        flap_policy: Immediate,
        chart: Chart::MemberScreen,
        find: single_voter,
    },
    Rule {
        id: RuleId::Learner,
        meaning: "A learner receives the log, but it does not vote and does not serve linearizable reads. It is promoted \
            when it has caught up. etcd accepts the promotion from 90% of the leader's index on, which can be a \
            million entries too early. So check its lag.",
        flap_policy: Immediate,
        chart: Chart::MemberScreen,
        find: learners,
    },
];

const DAY: u64 = 86_400;

/// `None` if the certificate is valid for long enough.
pub(super) fn expiry(input: &DiagnosisInput<'_>, not_after: jiff::Timestamp) -> Option<(Severity, String)> {
    let left = time_between(input.view.at, not_after);
    let severity = match left {
        left if left >= EXPIRES_SOON => return None,
        left if left.as_secs() / DAY >= 7 => Severity::Warning,
        _ => Severity::Critical,
    };
    let words = if not_after <= input.view.at {
        format!("expired on {}", not_after.strftime("%Y-%m-%d"))
    } else {
        format!("expires in {}", age(left))
    };
    Some((severity, words))
}

fn certificates(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let known = || input.view.members.iter().filter_map(|m| Some((m, m.certificate.as_ref()?)));
    for (m, certificate) in known() {
        let Some((severity, expires)) = expiry(input, certificate.not_after) else { continue };
        let renew = input.view.installation_of(m).renewal_advice();
        let next = renew.then("check the peer certificate too").on(m.label());
        let f = found.add(severity, m.id, format!("the server certificate of {} {expires}", m.label()), next);
        f.evidence.push(format!("{}: valid until {}", certificate.subject, certificate.not_after));
        f.evidence.push(
            "warning below 30 days, critical below 7; a renewed certificate is noticed within seconds".into(),
        );
    }
    for authority in known().filter_map(|(_, c)| c.authority.as_ref()).unique() {
        let Some((severity, expires)) = expiry(input, authority.not_after) else { continue };
        let line = format!("the certificate authority {} {expires}", authority.subject);
        let next = NextStep::parse(
            "add a new authority to the trusted ones of members and clients; restart one member at a time; then renew the certificates",
        );
        let installation = input.view.installation();
        let manual = format!("replace the authority as the manual of {} says", installation.row().name);
        let f = found.add(severity, None, line, installation.by_owner(next, manual.into()));
        f.key.subject = Some(authority.subject.to_string());
        let signed = known().filter(|(_, c)| c.authority.as_ref() == Some(authority));
        f.evidence.extend(signed.map(|(m, c)| format!("{}: {}", m.label(), c.subject)));
        f.evidence
            .push(format!("valid until {}; warning below 30 days, critical below 7", authority.not_after));
    }
}

fn handshakes(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in input.view.responding() {
        let Some(error) = &m.handshake_error else { continue };
        let next = NextStep::parse(
            "put back or renew its certificate; until then, keep this dashboard and other clients running",
        );
        found.add(Severity::Critical, m.id, format!("new connections to {} fail: {error}", m.label()), next);
    }
}

fn advise_on_voters(input: &DiagnosisInput<'_>, without_learner: impl Into<NextStep>) -> NextStep {
    match input.view.members.iter().find(|m| m.learner) {
        Some(m) => format!("finish adding {}, which is still a learner", m.label()).into(),
        None => without_learner.into(),
    }
}

fn even_voters(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let voters = input.view.voter_count();
    // Without a quorum no member can be added or removed.
    if input.view.outage().is_none() && voters > 0 && voters.is_multiple_of(2) {
        let line = format!("{voters} voters tolerate no more failures than a cluster of {}", voters - 1);
        let next = advise_on_voters(
            input,
            if voters == 2 { "add a third voter" } else { "add or remove one voter" },
        );
        found.add(Severity::Note, None, line, next);
    }
}

fn single_voter(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    if input.view.voter_count() == 1 {
        let line = "one voter: the cluster tolerates no failure".into();
        let joining = super::settings::managed::advise_on_joining(input.view);
        found.add(
            Severity::Note,
            None,
            line,
            advise_on_voters(
                input,
                joining.unwrap_or_else(|| "add two voters to tolerate one failure".into()),
            ),
        );
    }
}

fn learners(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in input.view.members.iter().filter(|m| m.role == Role::Learner) {
        let line = match m.lag {
            Some(lag) if lag > 0 => format!("{} is a learner with a lag of {lag} entries", m.label()),
            _ => format!("{} is a learner and has no vote", m.label()),
        };
        let promote = NextStep::new("promote it when it is in sync", member_command("promote", m));
        let next = match input.view.outage() {
            Some(_) => "start the voters first: promoting it needs a quorum".into(),
            None => input.view.installation().learner_advice::<NextStep>(promote),
        };
        found.add(Severity::Note, m.id, line, next);
    }
}
