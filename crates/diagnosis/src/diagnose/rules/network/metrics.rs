//! The rule about missing `/metrics`.

use crate::advice::change::harmless;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Onset, Pane, RuleId};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::{Part, Quota, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::MetricsMissing,
    label: "no metrics",
    meaning: "Only /metrics contain fsync, commit, proposals, round trips, requests, the compact revision, \
        and before 3.6 the quota. The rules that need them find nothing.",
    past: Past::Sentence("/metrics could not be read"),
    onset: Onset::Delayed,
    pane: Pane::MemberDetails,
    find: missing,
    ..Rule::DEFAULT
}];

fn missing(input: &RuleInput<'_>, found: &mut FindingCollector) {
    // A setting, not a fault. `diagnose` names these members as not checked.
    let is_intended = input.evidence.installation().row().metrics_url.is_some()
        || input.evidence.responding().any(|m| m.metrics.is_some());
    let failing = input.evidence.responding().filter(|m| m.metrics_error.is_some());
    let without: Vec<_> = failing.filter(|m| !(is_intended && m.serves_only_grpc())).collect();
    let Some(m) = without.first() else { return };
    let reason = m.metrics_error.as_ref().map_or_default(ToString::to_string);
    let quota =
        if without.iter().any(|m| m.quota() == Quota::Unknown) { "; the quota is unknown" } else { "" };
    let place = Part::place(input.evidence, without.iter().copied());
    let line = sentence!("no /metrics{}: {reason}{}", place, quota);
    let next = if m.serves_only_grpc() {
        harmless!("use --metrics-url with etcd's --listen-client-http-urls, and * for the host")
    } else {
        harmless!("check that this host may read /metrics at the client URL")
            .then(harmless!("use --metrics-url http://*:PORT").only_if("for another port"))
    };
    let f = found.add(Severity::Note, None, line, next);
    for m in &without {
        f.extend_evidence(m.metrics_error.as_ref().map(|e| sentence!("{}: {e}", m)));
    }
}
