//! Rules about endpoints that do not lead to one member each.

use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::Evidence;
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
        meaning: "A member that this host cannot reach may still work: there may be a tunnel, a load \
            balancer or a firewall. Its size, lag and latencies are unknown here.",
        past: Past::OfMembers("could not be reached from this host"),
        find: out_of_reach,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::StrayEndpoint,
        meaning: "The endpoint belongs to no member. etcdtop ignores it, because it never mixes clusters.",
        past: Past::Sentence("an endpoint belonged to no member"),
        find: stray_endpoints,
        ..Rule::DEFAULT
    },
];

fn shared_endpoints(input: &Evidence<'_>, found: &mut FindingCollector) {
    let view = input.view;
    let next = "use the members' client URLs with --endpoints";
    for conflict in &view.conflicts {
        if let Conflict::Proxy { endpoint } = conflict {
            let severity = if view.blocking_proxy().is_some() { Severity::Warning } else { Severity::Note };
            let f = found.add(severity, None, proxy_line(endpoint), next);
            f.key.subject = Some(endpoint.to_string());
            f.conflict = Some(conflict.clone());
        }
    }
    let hidden: Vec<_> = view.out_of_reach().collect();
    if hidden.is_empty() {
        return;
    }
    // With `--metrics-url`, the metrics of another member prove nothing about the endpoint.
    let has_metrics_url = view.connection.etcdtop.iter().any(|flag| flag.name == "metrics_url");
    for m in view.responding() {
        let Some(endpoint) = &m.endpoint else { continue };
        let is_balancer = m.has_shared_endpoint && !has_metrics_url;
        // If the members advertise the load balancer, no client can reach one member.
        // Otherwise it is only the route of this host.
        let (severity, next) = if is_advertised_by_several(view, endpoint) {
            (Severity::Warning, "give each member an address of its own in --advertise-client-urls")
        } else if is_balancer {
            (Severity::Note, next)
        } else {
            continue;
        };
        let seen = if is_balancer {
            format!("several members answer at {endpoint}, so it is a load balancer: it hides ")
        } else {
            format!("several members advertise {endpoint}, so this host cannot reach ")
        };
        let line = sentence!("{}{}", seen, Part::members(hidden.iter().copied()));
        found.add(severity, None, line, next).key.subject = Some(endpoint.to_string());
    }
}

fn is_advertised_by_several(view: &ClusterView, endpoint: &Endpoint) -> bool {
    view.members.iter().filter(|m| advertises(m, endpoint)).count() > 1
}

fn advertises(m: &MemberView, endpoint: &Endpoint) -> bool {
    parse_urls(&m.client_urls).iter().any(|url| !url.is_loopback() && endpoint.same_address(url))
}

fn out_of_reach(input: &Evidence<'_>, found: &mut FindingCollector) {
    let remedy = input.view.unreached_pod().and_then(MemberView::remedy_advice);
    // If kubectl reaches no pod, the rule `unreachable` says why.
    if remedy.is_some() && !input.view.has_responses() {
        return;
    }
    withheld_password(input.view, found);
    let mut report = |has_peers, severity, [start, end]: [&str; 2], next: &str| {
        let next = remedy.clone().unwrap_or_else(|| next.into());
        let hidden = input.view.out_of_reach().filter(|m| !m.is_password_withheld);
        let members: Vec<_> = hidden
            .filter(|m| m.has_peers == has_peers && (remedy.is_some() || !has_only_local_urls(input.view, m)))
            .collect();
        if !members.is_empty() {
            let names = Part::members(members.iter().copied());
            let f = found.add(severity, None, sentence!("{}{}{}", start, names.clone(), end), next);
            if input.view.is_from_prometheus {
                f.past_statement = sentence!("Prometheus had no metrics of {}", names);
            }
            f.key.subject = Some(if has_peers.is_some() { "running" } else { "unknown" }.into());
            f.evidence = details(members);
        }
    };
    if input.view.is_from_prometheus {
        let problem = ["Prometheus has no metrics of ", ", although etcd runs there"];
        return report(Some(true), Severity::Warning, problem, "check its target in Prometheus");
    }
    let problem = ["this host cannot reach ", ", although etcd runs there"];
    if input.view.installation().row().hidden_members.is_none() {
        report(Some(true), Severity::Note, problem, "use --endpoints with a tunnel or another URL for each");
    }
    let problem = ["this host cannot reach ", ", and no member reports a connection"];
    report(None, Severity::Warning, problem, "start it, or use --endpoints with its tunnel");
}

fn withheld_password(view: &ClusterView, found: &mut FindingCollector) {
    let Some(endpoint) = view.not_asked().find_map(|m| m.endpoint.as_ref()) else { return };
    let severity =
        if view.not_asked().all(MemberView::is_hidden) { Severity::Note } else { Severity::Warning };
    let names = Part::members(view.not_asked());
    let line = sentence!("the password was not sent to {}: plain http does not encrypt it", names);
    let next = format!(
        "if you trust the network, add --endpoints={} to allow it",
        shell_quoted(&endpoint.to_string())
    );
    let f = found.add(severity, None, line.clone(), next);
    f.past_statement = line;
    f.key.subject = Some("password".into());
}

/// The rule `url_unusable` names the cause for these members.
fn has_only_local_urls(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    let count = local_client_urls(evidence, m).len();
    m.has_peers == Some(true) && count > 0 && count == m.client_urls.len()
}

fn other_cluster(input: &Evidence<'_>, found: &mut FindingCollector) {
    for conflict in &input.view.conflicts {
        if let Conflict::OtherCluster { endpoint, .. } = conflict {
            let line = conflict_line(input.view, conflict);
            let f = found.add(Severity::Critical, None, line, input.view.other_cluster_advice());
            f.past_statement = format!("{endpoint} belonged to another cluster").into();
            f.key.subject = Some(endpoint.to_string());
            f.conflict = Some(conflict.clone());
        }
    }
}

fn stray_endpoints(input: &Evidence<'_>, found: &mut FindingCollector) {
    other_cluster(input, found);
    let unmatched = input.view.members.iter().filter(|m| input.view.is_unmatched_endpoint(m));
    for m in unmatched.filter(|m| m.state != MemberState::Connecting) {
        if m.state == MemberState::Removed {
            let line = sentence!("{} was removed from the cluster, and its process still runs", m);
            let f = found.add(Severity::Warning, m.id, line, "stop it, and remove it from --endpoints");
            f.past_statement = sentence!("{} still ran after its removal", m);
            continue;
        }
        // The member of that container has a finding of its own.
        let container = input.view.container_of(m);
        if container.is_some_and(|c| input.view.members.iter().any(|m| m.peer_urls == c.peer_urls)) {
            continue;
        }
        let next = if m.is_in_pod() {
            NextStep::from("wait until it has joined").then("if the pod was removed, start etcdtop again")
        } else if container.is_some() {
            NextStep::from("add it as a member, or remove its container")
        } else if input.view.has_member_in(MemberState::Unstarted) {
            // A new member reports its client URLs at its first start.
            NextStep::from("start the new member if this is its endpoint, or correct --endpoints")
        } else {
            NextStep::from("correct --endpoints")
        };
        let has_exited = input.view.pod_report_of(m).is_some_and(|pod| pod.last_exit.is_some());
        let (state, next) = match pod::find_cause(input.view, m) {
            Some((cause, next)) if has_exited => (format!("and {cause}"), next),
            _ => (m.state_with_detail(), next),
        };
        let line = sentence!("{} belongs to no member, {state}", m);
        let f = found.add(Severity::Warning, None, line, next);
        f.past_statement = sentence!("{} belonged to no member", m);
        f.key.subject = Some(m.full_label());
        f.members = vec![MemberKey::of(m)];
    }
}
