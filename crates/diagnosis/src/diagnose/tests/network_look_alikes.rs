//! A failed connection has several causes. So a command decides first, and each change has a condition.

use super::causes::probed;
use super::settings::{api_server, configured};
use super::{changed, clean, diagnosed, leaderless, version};
use crate::advice::next_step::{Basis, Means, NextStep};
use crate::diagnose::{Finding, RuleId};
use crate::model::MemberState::{Hung, NoLeader, OutOfReach, Refused, Unreachable, Unstarted};
use crate::model::host::peer_probe::{CertificateState, PortState};
use crate::model::{ClusterEvidence, MemberState};
use crate::testing::with_state;

const DIAGNOSE: &str = "etcdtop diagnose";
const FIREWALL: &str = "nft list ruleset; iptables-save";

#[track_caller]
fn steps_of(evidence: &ClusterEvidence, rule: RuleId) -> NextStep {
    let found = diagnosed(evidence);
    let finding = found.iter().flat_map(Finding::parts).find(|f| f.key.rule == rule);
    finding.unwrap_or_else(|| panic!("{found:#?}")).next.clone()
}

fn changes(next: &NextStep) -> Vec<Basis> {
    next.steps().iter().map(|step| step.basis).filter(|basis| *basis != Basis::Harmless).collect()
}

/// Fails unless the steps start with `looks`, and end with changes that all have a condition.
#[track_caller]
fn assert_looks_first(next: &NextStep, looks: &[&str]) {
    next.assert_short_steps();
    assert_eq!(next.commands()[..looks.len()], *looks, "{next}");
    assert_eq!(next.steps()[0].basis, Basis::Harmless, "{next}");
    let changes = changes(next);
    assert!(!changes.is_empty() && changes.iter().all(|basis| *basis == Basis::Conditional), "{next}");
}

fn with_m2(state: MemberState, has_peers: Option<bool>) -> ClusterEvidence {
    let mut view = with_state(clean(), 1, state, "why");
    view.members[1].has_peers = has_peers;
    view
}

#[test]
fn refusal_can_come_from_a_firewall() {
    // The firewall can reject the other members too.
    let one = steps_of(&with_m2(Refused, Some(false)), RuleId::MemberNotServing);
    assert_eq!(one.commands()[..2], [DIAGNOSE, FIREWALL]);
    let all = steps_of(&leaderless(0), RuleId::Unreachable);
    assert_eq!(all.commands(), ["ss -ltnp 'sport = :2379'", DIAGNOSE, FIREWALL]);
    assert_eq!(all.steps()[0].host, Some("10.0.0.1".into()));
    assert_eq!([changes(&one), changes(&all)].concat(), [Basis::Conditional; 2]);
}

#[test]
fn timeout_can_come_from_the_network() {
    assert_looks_first(&steps_of(&with_m2(Hung, None), RuleId::MemberNotServing), &[DIAGNOSE]);
}

#[test]
fn silent_host_is_started_first_and_both_ports_are_named() {
    let mut all_off = clean();
    for index in 0..3 {
        all_off = with_state(all_off, index, Unreachable, "why");
    }
    let one = steps_of(&with_m2(Unreachable, Some(false)), RuleId::MemberNotServing);
    // If no member responds, the first step is about this host.
    for (next, first) in [(one, 0), (steps_of(&all_off, RuleId::Unreachable), 1)] {
        assert_eq!(next.steps().len(), 4, "{next}");
        let [start, firewall] = [first, first + 2].map(|index| &next.steps()[index]);
        assert_eq!((start.basis, &start.means), (Basis::Conditional, &Means::Advice));
        assert_eq!(next.commands()[..2], [DIAGNOSE, FIREWALL]);
        assert!(firewall.text.contains("2379") && firewall.text.contains("2380"), "{next}");
    }
}

#[test]
fn steps_name_only_the_programs_of_this_host() {
    let mut view = with_m2(Unreachable, None);
    for (missing, commands) in [
        (vec!["iptables-save"], &[DIAGNOSE, "nft list ruleset"][..]),
        (vec!["iptables-save", "nft"], &[DIAGNOSE]),
    ] {
        view.missing_programs = missing;
        let next = steps_of(&view, RuleId::MemberNotServing);
        assert_eq!(next.commands(), commands);
        assert_eq!(next.steps().len(), 3);
    }
}

#[test]
fn member_that_has_never_joined_can_run_with_another_url() {
    assert_looks_first(&steps_of(&with_m2(Unstarted, None), RuleId::MemberNotServing), &[DIAGNOSE]);
}

#[test]
fn member_out_of_reach_is_not_started_without_a_look_at_its_data() {
    let next = steps_of(&with_m2(OutOfReach, None), RuleId::MemberOutOfReach);
    assert_eq!(next.commands(), [DIAGNOSE]);
}

#[test]
fn closed_peer_port_can_have_another_cause_than_a_firewall() {
    for (port, looks) in [
        (PortState::Refused, &["ss -ltnp 'sport = :2380'", FIREWALL][..]),
        (PortState::Timeout, &[FIREWALL]),
        (PortState::UnknownName, &["getent hosts 10.0.0.3"]),
    ] {
        let states = [MemberState::Ok, MemberState::Ok, NoLeader];
        for own in [Some(0), None] {
            let view = probed(states, [PortState::Open, PortState::Open, port], own);
            assert_looks_first(&steps_of(&view, RuleId::PeerPortClosed), looks);
        }
    }
}

#[test]
fn certificate_can_fit_a_peer_url_that_was_not_guessed() {
    for (is_guessed, basis) in [(true, Basis::Conditional), (false, Basis::Measured)] {
        let mut view = probed([NoLeader; 3], [PortState::Open; 3], None);
        view.peer_probes[0].certificate = Some(CertificateState::Fits);
        view.peer_probes[2].certificate = Some(CertificateState::LacksAddress);
        view.peer_probes[2].is_guessed = is_guessed;
        assert_eq!(changes(&steps_of(&view, RuleId::PeerCertificateWrong)), [basis]);
    }
}

#[test]
fn handshake_can_fail_with_a_good_server_certificate() {
    let view = changed(|v| v.members[0].handshake_error = Some("why".into()));
    let show =
        "openssl s_client -connect 10.0.0.1:2379 </dev/null | openssl x509 -noout -subject -issuer -dates";
    assert_looks_first(&steps_of(&view, RuleId::HandshakeFails), &[show]);
}

#[test]
fn proxy_can_listen_where_etcd_does_not() {
    let view = configured(&[], |_, report| report.api_server = Some(api_server(false)));
    assert_looks_first(&steps_of(&view, RuleId::ApiServerSetting), &["ss -ltnp 'sport = :2379'"]);
    let view = configured(&[("listen-peer-urls", "https://127.0.0.1:12380")], |_, _| {});
    assert_looks_first(&steps_of(&view, RuleId::UrlUnusable), &["ss -ltnp 'sport = :2380'"]);
}

#[test]
fn different_versions_can_be_a_rollback() {
    let view = changed(|v| {
        for (index, release) in ["3.6.5", "3.6.5", "3.6.6"].into_iter().enumerate() {
            version(v, index, release);
        }
    });
    assert_eq!(changes(&steps_of(&view, RuleId::VersionsDiffer)), [Basis::Conditional]);
}
