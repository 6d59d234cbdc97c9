//! Rules about endpoints that do not lead to one member each.
//!
//! | the endpoint or member | severity |
//! |---|---|
//! | a gRPC proxy | a warning if it hides all members, otherwise a note |
//! | a load balancer that hides members | a warning if several members advertise it, otherwise a note |
//! | a member that this host cannot reach | a note if others are connected to it, otherwise a warning |
//! | a member that runs, without metrics in Prometheus | a warning |
//! | an endpoint of another cluster | critical |
//! | an endpoint of no member, or of a removed one | a warning |
//!
//! Example: etcdtop reaches only m1, through a tunnel, and m1 is connected to m2 and m3. They share one note.

use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{MemberKey, RuleId};
use crate::diagnose::rules::quorum::pod;
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, details};
use crate::diagnose::rules::settings::urls::local_client_urls;
use crate::model::cluster::verdict::{conflict_line, proxy_line};
use crate::model::endpoint::parse_urls;
use crate::model::text::shell_quoted;
use crate::model::{
    ClusterEvidence, ClusterView, Conflict, Endpoint, MemberState, MemberView, Part, Severity, sentence,
};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::SharedEndpoint,
        label: "behind proxy",
        meaning: "A gRPC proxy or a load balancer leads to any member, so etcdtop cannot show or change \
            each of them through it.",
        past: Past::Sentence("an endpoint was a proxy or a load balancer"),
        find: shared_endpoints,
        settings: &["advertise-client-urls"],
        explains: |_, effect, _| matches!(effect.key.rule, RuleId::MemberOutOfReach | RuleId::MetricsMissing),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::MemberOutOfReach,
        label: "out of reach",
        meaning: "A member that this host cannot reach may still work: there may be a tunnel, a load \
            balancer or a firewall. Its size, lag and latencies are unknown here.",
        past: Past::OfMembers("could not be reached from this host"),
        find: out_of_reach,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::StrayEndpoint,
        label: "not a member",
        meaning: "The endpoint belongs to no member. etcdtop ignores it, because it never mixes clusters.",
        past: Past::Sentence("an endpoint belonged to no member"),
        find: stray_endpoints,
        ..Rule::DEFAULT
    },
];

fn use_client_urls() -> NextStep {
    harmless!("use --endpoints with the members' client URLs")
}

fn shared_endpoints(input: &RuleInput<'_>, found: &mut FindingCollector) {
    report_proxies(input.evidence, found);
    report_load_balancers(input.evidence, found);
}

fn report_proxies(view: &ClusterView, found: &mut FindingCollector) {
    let severity = if view.blocking_proxy().is_some() { Severity::Warning } else { Severity::Note };
    for conflict in &view.conflicts {
        if let Conflict::Proxy { endpoint } = conflict {
            let f = found.add(severity, None, proxy_line(endpoint), use_client_urls());
            f.key.subject = Some(endpoint.to_string());
            f.conflict = Some(conflict.clone());
        }
    }
}

fn report_load_balancers(evidence: &ClusterEvidence, found: &mut FindingCollector) {
    let hidden = Part::members(evidence.out_of_reach());
    if hidden.is_empty() {
        return;
    }
    // With `--metrics-url`, the metrics of another member prove nothing about the endpoint.
    let has_metrics_url = evidence.connection.etcdtop.iter().any(|flag| flag.name == "metrics_url");
    for m in evidence.responding() {
        let Some(endpoint) = &m.endpoint else { continue };
        let is_balancer = m.has_shared_endpoint && !has_metrics_url;
        let is_advertised = is_advertised_by_several(evidence, endpoint);
        let line = if is_balancer {
            sentence!("several members answer at {endpoint}, so it is a load balancer: it hides {}", &hidden)
        } else if is_advertised {
            sentence!("several members advertise {endpoint}, so this host cannot reach {}", &hidden)
        } else {
            continue;
        };
        // If the members advertise the load balancer, no client can reach one member.
        // Otherwise it is only the route of this host.
        let finding = if is_advertised {
            let next =
                Change::new("give each member an address of its own in --advertise-client-urls").measured();
            found.add(Severity::Warning, None, line, next)
        } else {
            found.add(Severity::Note, None, line, use_client_urls())
        };
        finding.key.subject = Some(endpoint.to_string());
    }
}

fn is_advertised_by_several(view: &ClusterView, endpoint: &Endpoint) -> bool {
    view.members.iter().filter(|m| advertises(m, endpoint)).count() > 1
}

fn advertises(m: &MemberView, endpoint: &Endpoint) -> bool {
    parse_urls(&m.client_urls).iter().any(|url| !url.is_loopback() && endpoint.same_address(url))
}

/// One finding about members that are out of reach.
struct ReachCase {
    /// The members with this value of [`MemberView::has_peers`] belong to it.
    has_peers: Option<bool>,
    severity: Severity,
    before_names: &'static str,
    after_names: &'static str,
    next: fn(&ClusterEvidence) -> NextStep,
    subject: &'static str,
}

const RUNS_WITHOUT_METRICS: ReachCase = ReachCase {
    has_peers: Some(true),
    severity: Severity::Warning,
    before_names: "Prometheus has no metrics of ",
    after_names: ", although etcd runs there",
    next: |_| harmless!("check its target in Prometheus"),
    subject: "running",
};

const RUNS: ReachCase = ReachCase {
    has_peers: Some(true),
    severity: Severity::Note,
    before_names: "this host cannot reach ",
    after_names: ", although etcd runs there",
    next: |_| harmless!("use --endpoints with a tunnel or another URL for each"),
    subject: "running",
};

const MAY_BE_DOWN: ReachCase = ReachCase {
    has_peers: None,
    severity: Severity::Warning,
    before_names: "this host cannot reach ",
    after_names: ", and no member reports a connection",
    next: |view| {
        let use_tunnel = harmless!("use --endpoints with its tunnel").only_if("if it runs");
        view.installation().diagnose_advice("its host").then(use_tunnel)
    },
    subject: "unknown",
};

fn out_of_reach(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    // If kubectl reaches no pod, the rule `unreachable` says why.
    if kubectl_remedy(evidence).is_some() && !evidence.has_responses() {
        return;
    }
    withheld_password(evidence, found);
    if evidence.is_from_prometheus {
        report_out_of_reach(evidence, &RUNS_WITHOUT_METRICS, found);
        return;
    }
    let are_hidden_members_normal = evidence.installation().row().hidden_members.is_some();
    if !are_hidden_members_normal {
        report_out_of_reach(evidence, &RUNS, found);
    }
    report_out_of_reach(evidence, &MAY_BE_DOWN, found);
}

fn kubectl_remedy(view: &ClusterView) -> Option<NextStep> {
    view.unreached_pod()?.remedy_advice()
}

fn report_out_of_reach(evidence: &ClusterEvidence, case: &ReachCase, found: &mut FindingCollector) {
    let remedy = kubectl_remedy(evidence);
    let mut members: Vec<_> = evidence
        .out_of_reach()
        .filter(|m| !m.is_password_withheld && m.has_peers == case.has_peers)
        .collect();
    if remedy.is_none() {
        members.retain(|m| !has_only_local_urls(evidence, m));
    }
    if members.is_empty() {
        return;
    }
    let names = Part::members(members.iter().copied());
    let line = sentence!("{}{}{}", case.before_names, &names, case.after_names);
    let finding = found.add(case.severity, None, line, remedy.unwrap_or_else(|| (case.next)(evidence)));
    if evidence.is_from_prometheus {
        finding.past_statement = sentence!("Prometheus had no metrics of {}", names);
    }
    finding.key.subject = Some(case.subject.into());
    finding.extend_evidence(details(members));
}

fn withheld_password(view: &ClusterView, found: &mut FindingCollector) {
    let Some(endpoint) = view.not_asked().find_map(|m| m.endpoint.as_ref()) else { return };
    let severity =
        if view.not_asked().all(MemberView::is_hidden) { Severity::Note } else { Severity::Warning };
    let names = Part::members(view.not_asked());
    let line = sentence!("the password was not sent to {}: plain http does not encrypt it", names);
    let url = shell_quoted(&endpoint.to_string());
    let next = harmless!("use --endpoints={url} to allow it").only_if("if you trust the network");
    let f = found.add(severity, None, line.clone(), next);
    f.past_statement = line;
    f.key.subject = Some("password".into());
}

/// The rule `url_unusable` names the cause for these members.
fn has_only_local_urls(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    let count = local_client_urls(evidence, m).len();
    m.has_peers == Some(true) && count > 0 && count == m.client_urls.len()
}

fn other_cluster(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for conflict in &input.evidence.conflicts {
        if let Conflict::OtherCluster { endpoint, .. } = conflict {
            let line = conflict_line(input.evidence, conflict);
            let f = found.add(Severity::Critical, None, line, input.evidence.other_cluster_advice());
            f.past_statement = format!("{endpoint} belonged to another cluster").into();
            f.key.subject = Some(endpoint.to_string());
            f.conflict = Some(conflict.clone());
        }
    }
}

fn stray_endpoints(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    other_cluster(input, found);
    for m in evidence.members.iter().filter(|m| evidence.is_unmatched_endpoint(m)) {
        match m.state {
            MemberState::Connecting => {}
            MemberState::Removed => report_removed_member(m, found),
            _ => report_unmatched_endpoint(evidence, m, found),
        }
    }
}

fn report_removed_member(m: &MemberView, found: &mut FindingCollector) {
    let line = sentence!("{} was removed from the cluster, and its process still runs", m);
    let next = Change::new("stop it, and remove it from --endpoints").measured();
    let finding = found.add(Severity::Warning, m.id, line, next);
    finding.past_statement = sentence!("{} still ran after its removal", m);
}

fn report_unmatched_endpoint(evidence: &ClusterEvidence, m: &MemberView, found: &mut FindingCollector) {
    // The member of that container has a finding of its own.
    if let Some(container) = evidence.container_of(m)
        && evidence.members.iter().any(|member| member.peer_urls == container.peer_urls)
    {
        return;
    }
    // So has the member of this host, if it should listen there.
    if let Some((etcd, own)) = evidence.local_row()
        && !own.state.is_responding()
        && (own == m || m.endpoint.as_ref().is_some_and(|endpoint| etcd.serves_on_loopback(endpoint)))
    {
        return;
    }
    let has_exited = evidence.pod_report_of(m).is_some_and(|pod| pod.last_exit.is_some());
    let (state, observation, next) = match pod::find_cause(evidence, m) {
        Some(cause) if has_exited => (format!("and {}", cause.text), cause.observation, cause.next),
        _ => (m.state_with_detail(), None, advise_on_unmatched_endpoint(evidence, m)),
    };
    let finding = found.add(Severity::Warning, None, sentence!("{} belongs to no member, {state}", m), next);
    finding.observations.extend(observation);
    finding.past_statement = sentence!("{} belonged to no member", m);
    finding.key.subject = Some(m.full_label());
    finding.members = vec![MemberKey::of(m)];
}

fn advise_on_unmatched_endpoint(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    if m.is_in_pod() {
        return harmless!("wait until it has joined")
            .then(harmless!("try again").only_if("if the pod was removed"));
    }
    if evidence.container_of(m).is_some() {
        return Change::new("add it as a member")
            .only_if("if you need it")
            .then(Change::new("remove its container").only_if("if you need neither it nor its data"));
    }
    // A new member reports its client URLs at its first start.
    let condition = if evidence.has_member_in(MemberState::Unstarted) {
        "unless this is the endpoint of the new member"
    } else {
        "unless this is another address of a member"
    };
    Change::new("correct --endpoints").only_if(condition)
}
