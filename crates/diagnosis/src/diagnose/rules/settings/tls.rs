//! The TLS settings, against their files and the listeners.
//!
//! A problem of a certificate or key is a warning, or a note if it may be harmless. A listener without TLS is
//! a note if its setting for client certificates is on, and it is not on loopback.
//!
//! Example: the peer certificate lacks its host. That is a warning, but a note in a cluster of one member.

use super::configured::{ConfiguredMember, configured_members};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::advice::reconfigure::restart;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::rules::rule::FindingCollector;
use crate::model::endpoint::Transport;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::settings::{TlsProblem, is_true};
use crate::model::{ClusterView, MemberState, Severity, sentence};

pub fn problems(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for m in configured_members(input) {
        for (setting, problem) in m.report.iter().flat_map(|report| &report.tls_problems) {
            // The certificate may be right, and the member list wrong.
            if matches!(problem, TlsProblem::MissingHost(_)) && !m.unlisted_peer_urls().is_empty() {
                continue;
            }
            let may_be_harmless = may_be_harmless(input.evidence, &m, setting, problem);
            let severity = if may_be_harmless { Severity::Note } else { Severity::Warning };
            let (text, repair) = describe(problem);
            let next = match problem {
                TlsProblem::MissingHost(_) if may_be_harmless => {
                    Change::new(repair).only_if("if a client or a peer uses that address")
                }
                _ => Change::new(repair).measured(),
            };
            m.add(found, severity, &[setting], sentence!("--{setting} of {} {text}", m.row), next);
        }
        open_listeners(&m, found);
    }
    found.join_common(input.evidence);
}

fn may_be_harmless(
    view: &ClusterView,
    m: &ConfiguredMember<'_>,
    setting: &str,
    problem: &TlsProblem,
) -> bool {
    // No TLS connection works with these.
    if matches!(problem, TlsProblem::MissingFile | TlsProblem::OtherKey) {
        return false;
    }
    let is_for_peers = setting.starts_with("peer-");
    if is_for_peers && view.member_count() == 1 {
        return true;
    }
    match problem {
        // Clients can use another name.
        TlsProblem::MissingHost(_) => !is_for_peers,
        // Each member can have a list of only the others.
        TlsProblem::ForbiddenName => m.row.state.is_healthy(),
        _ => false,
    }
}

/// Returns the setting, the cause and the next step for a member that runs and finds no leader.
pub(crate) fn describe_peer_problem(
    view: &ClusterView,
    etcd: &LocalEtcd,
) -> Option<(&'static str, String, NextStep)> {
    let is_waiting =
        matches!(view.row_of(etcd)?.state, MemberState::NoLeader | MemberState::Hung | MemberState::Starting);
    if !is_waiting || view.member_count() == 1 {
        return None;
    }
    // `local/member_down/joining.rs` finds a missing address, also for a distribution.
    let mut problems =
        etcd.settings.tls_problems.iter().filter(|(_, problem)| {
            !matches!(problem, TlsProblem::MissingHost(_) | TlsProblem::ForbiddenName)
        });
    let (setting, problem) = problems.find(|(setting, _)| setting.starts_with("peer-"))?;
    let (text, next) = describe(problem);
    // The files of all members usually come from one script.
    let others = etcd.installation.diagnose_advice("each other host").only_if("if its files were made alike");
    Some((*setting, format!("cannot join: --{setting} {text}"), Change::new(next).measured().then(others)))
}

pub fn describe(problem: &TlsProblem) -> (String, &'static str) {
    const BOTH_USAGES: &str = "issue a certificate with the same names and both key usages, serverAuth and clientAuth, and replace that file";
    match problem {
        TlsProblem::MissingFile => ("does not exist".into(), "put the file back before etcd restarts"),
        TlsProblem::OtherKey => {
            ("is not the key of its certificate".into(), "install the certificate and the key as a pair")
        }
        TlsProblem::MissingHost(host) => (
            format!("is not valid for {host}"),
            "issue a certificate that has it as a subject alternative name",
        ),
        TlsProblem::MissingServerUsage => ("lacks the key usage serverAuth".into(), BOTH_USAGES),
        TlsProblem::MissingClientUsage => ("lacks the key usage clientAuth".into(), BOTH_USAGES),
        TlsProblem::MissingIssuer(path) => (
            format!("lacks the issuer of {path}"),
            "issue that certificate with the cluster's CA, or add its issuer on all members and \
             restart one at a time",
        ),
        TlsProblem::ForbiddenName => (
            "has a name that --peer-cert-allowed-cn lacks".into(),
            "issue a certificate with a common name that the other members allow",
        ),
    }
}

fn open_listeners(m: &ConfiguredMember<'_>, found: &mut FindingCollector) {
    for names @ [auth, listeners] in
        [["client-cert-auth", "listen-client-urls"], ["peer-client-cert-auth", "listen-peer-urls"]]
    {
        let urls = m.settings.urls(listeners);
        let open = urls.iter().find(|url| url.transport() == Transport::Plain && !url.is_loopback());
        if let Some(url) = open
            && m.settings.get(auth).is_some_and(is_true)
        {
            let line = sentence!("--{auth} of {} does not protect {url}", m.row);
            let mut next = Change::new("change that URL to https://, also for those that connect to it");
            // Peers connect to the URL in the member list.
            if listeners == "listen-peer-urls" {
                next = next.then(
                    harmless!("see how to change it in the member list").by_etcdtop("member update --help"),
                );
            }
            let next = next.then(restart()).measured();
            m.add(found, Severity::Note, &names, line, next);
        }
    }
}
