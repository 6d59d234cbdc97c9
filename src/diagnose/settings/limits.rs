//! The limits for clients, against their use. etcd logs nothing when a client reaches one.

use super::configured_members;
use crate::diagnose::FlapPolicy::DelayShow;
use crate::diagnose::thresholds::RECOVERY_TIME;
use crate::diagnose::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId};
use crate::model::next_step::NextStep;
use crate::model::units::thousands;
use crate::model::{MemberView, Severity};

pub(super) const RULE: Rule = Rule {
    id: RuleId::ClientLimit,
    meaning: "A connection without a free stream makes its requests wait. All HTTP clients share one connection inside \
        etcd, and each of their watches holds a stream. etcd reports only the sum of all connections, so the finding \
        is a guess. A write is invalid if it is too large, or has too many operations, a wrong key or no user.",
    flap_policy: DelayShow,
    chart: Chart::MemberScreen,
    find,
};

/// The limit of Go's HTTP/2 server, which applied before etcd had a setting.
const OLD_MAX_STREAMS: u64 = 250;
const MIN_INVALID_WRITES: u64 = 3;

fn find(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in input.view.responding() {
        streams(input, m, found);
        invalid_writes(input, m, found);
    }
}

/// Returns `None` if the limit is not set, or not known.
fn configured_limit(input: &DiagnosisInput<'_>, m: &MemberView, name: &'static str) -> Option<u64> {
    let own = configured_members(input).find(|own| own.row.id == m.id)?;
    own.settings.get(name)?.parse().ok().filter(|limit| *limit > 0)
}

fn has_old_limit(m: &MemberView) -> bool {
    let is_before = |minor, fixed: u32| {
        let patch = m.status.as_ref().and_then(|status| status.version.raw().strip_prefix(minor));
        patch.is_some_and(|patch| patch.parse().is_ok_and(|patch: u32| patch < fixed))
    };
    (is_before("3.4.", 20) || is_before("3.5.", 5))
        && m.client_urls.iter().any(|url| url.raw().starts_with("https:"))
}

fn streams(input: &DiagnosisInput<'_>, m: &MemberView, found: &mut FindingCollector) {
    const RAISE: &str = "raise or remove --max-concurrent-streams, and restart one member at a time";
    let Some(metrics) = input.fresh(m) else { return };
    let open = metrics.open_streams();
    let (limit, severity, remedy) = match configured_limit(input, m, "max-concurrent-streams") {
        // A sum far above the limit comes from many connections.
        Some(limit) if open >= limit && open - limit <= limit / 20 => (limit, Severity::Warning, RAISE),
        Some(limit) if open >= limit - limit / 5 => (limit, Severity::Note, RAISE),
        None if open >= OLD_MAX_STREAMS && has_old_limit(m) => (
            OLD_MAX_STREAMS,
            Severity::Note,
            "update etcd to the newest patch release, which has no such limit",
        ),
        _ => return,
    };
    let line = format!(
        "{} has {} open streams; the limit for one connection is {}",
        m.label(),
        thousands(open),
        thousands(limit)
    );
    let effect = if severity == Severity::Note { "if requests hang" } else { "new requests probably hang" };
    let next = NextStep::from(format!("{effect}: {remedy}"))
        .then("count all HTTP clients together, because they share one connection");
    found.add(severity, m.id, line, next).key.subject = Some("streams".into());
}

fn invalid_writes(input: &DiagnosisInput<'_>, m: &MemberView, found: &mut FindingCollector) {
    let Some(count) = input.fresh(m).and_then(|metrics| metrics.invalid_writes) else { return };
    let recent =
        input.window(m, RECOVERY_TIME).and_then(|w| w.increase(|s| Some(s.invalid_writes.unwrap_or(0))));
    if count < MIN_INVALID_WRITES || recent == Some(0) && input.history.span() >= RECOVERY_TIME {
        return;
    }
    let describe = |name| {
        configured_limit(input, m, name)
            .map_or_else(|| format!("--{name}"), |limit| format!("--{name}={limit}"))
    };
    let line = format!("{} has rejected {} writes as invalid since its start", m.label(), thousands(count));
    let (size, operations) = (describe("max-request-bytes"), describe("max-txn-ops"));
    let next = NextStep::from("read the error in the client")
        .then(format!("if its writes exceed {size} or {operations}, split them or raise that limit"));
    found.add(Severity::Note, m.id, line, next).key.subject = Some("writes".into());
}
