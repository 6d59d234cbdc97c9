//! The rule about missing `/metrics`.

use super::FlapPolicy::DelayShow;
use super::{DiagnosisInput, FindingCollector, Rule, others};
use crate::model::{Quota, Severity};

pub(super) const RULES: &[Rule] = &[Rule {
    name: "metrics_missing",
    when: "a responding member has no usable /metrics: note",
    source: "",
    from: "GET /metrics on the client URL, or on --metrics-url",
    meaning: "Only /metrics contain fsync, commit, proposals, round trips, requests, the compact revision, and \
        before 3.6 the quota. The rules that need them find nothing.",
    flap_policy: DelayShow,
    find: missing,
}];

fn missing(case: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let without: Vec<_> = case.view.responding().filter(|m| m.metrics_error.is_some()).collect();
    let Some(m) = without.first() else { return };
    let reason = m.metrics_error.as_ref().map(ToString::to_string).unwrap_or_default();
    let quota =
        if without.iter().any(|m| m.quota() == Quota::Unknown) { "; its quota is unknown" } else { "" };
    let line = format!("{}: no /metrics: {reason}{}{quota}", m.label(), others(&without, |m| m.label()));
    // Another program or port answers, so another URL can help. It cannot help if nothing responds.
    let elsewhere = reason.contains("status") || reason.contains("no etcd metric");
    let next = if elsewhere { "use --metrics-url http://*:PORT" } else { "try it: curl URL/metrics" };
    let f = found.add(Severity::Note, None, line, next);
    for m in &without {
        f.evidence.extend(m.metrics_error.as_ref().map(|e| format!("{}: {e}", m.label())));
    }
}
