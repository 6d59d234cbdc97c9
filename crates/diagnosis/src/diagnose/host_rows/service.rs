//! What runs the member of this host, and the last errors in its log, known or not.

use itertools::Itertools;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::row::{HostRow, Topic, format_time};
use crate::advice::installation::supervisor::member_places;
use crate::diagnose::finding::Finding;
use crate::diagnose::timeline::entry::StopKind;
use crate::diagnose::timeline::from_log::last_stop;
use crate::model::host::local_etcd::{LocalEtcd, UnitState};
use crate::model::installation::InstallationKind;
use crate::model::log::entry::{EntryLevel, LogEntry};
use crate::model::log::{Cause, LogEvent, LogReport};
use crate::model::text::printable;
use crate::model::{ClusterEvidence, Endpoint, MemberState, MemberView};

pub(super) fn describe_service(
    evidence: &ClusterEvidence,
    m: &MemberView,
    zone: &TimeZone,
) -> Option<HostRow> {
    if let Some(etcd) = evidence.local_etcd_of(m) {
        let text = format!("{}: {}", name_service(etcd), describe_state(evidence, m, etcd, zone));
        let details = describe_units(etcd).into_iter().collect();
        return Some(HostRow {
            details,
            is_explained: m.state.is_responding(),
            ..row(Topic::Etcd, m, &text)
        });
    }
    if let Some(host) = evidence.known_host(m) {
        return Some(HostRow::new(Topic::Etcd, format!("pid {} ({})", host.pid, host.state)));
    }
    if evidence.lacks_local_etcd
        && m.state == MemberState::Refused
        && m.endpoint.as_ref().is_some_and(Endpoint::is_loopback)
    {
        let text = "etcdtop has found no member on this host. It has looked at:";
        return Some(HostRow { details: member_places(), ..row(Topic::Etcd, m, text) });
    }
    None
}

pub(super) fn describe_last_errors(
    evidence: &ClusterEvidence,
    findings: &[Finding],
    m: &MemberView,
    zone: &TimeZone,
) -> Vec<HostRow> {
    let mut rows = Vec::new();
    let Some(etcd) = evidence.local_etcd_of(m) else { return rows };
    let is_quoted = |error| findings.iter().any(|f| f.quotes(error));
    let log = evidence.newest_log_of(m);
    let entries = log.map_or_default(last_errors);
    for entry in &entries {
        let mut text = entry.describe(evidence);
        // A log can lack times.
        if entry.last_at != Timestamp::default() {
            text = format!("{} {text}", format_time(entry.last_at, evidence.at, zone));
        }
        let counts = entry.describe_counts();
        if !counts.is_empty() {
            text += &format!(" ({counts})");
        }
        let is_explained = is_quoted(&entry.text) || is_judged(entry, m, findings);
        rows.push(HostRow { is_explained, ..row(Topic::Log, m, &text) });
    }
    if m.state.is_responding() {
        return rows;
    }
    let is_exit_quoted = log.and_then(LogReport::final_error).is_some_and(|error| is_quoted(&error.quote));
    for error in etcd.supervisor().into_iter().flat_map(|unit| &unit.errors) {
        if entries.iter().all(|entry| !error.raw().contains(entry.text.raw())) {
            // The exit status says less than the error of etcd.
            let is_explained = is_quoted(error) || is_exit_quoted && error.raw().contains("code=exited");
            rows.push(HostRow { is_explained, ..row(Topic::Log, m, error.raw()) });
        }
    }
    let is_missing = log.is_none() && !etcd.obstacles.has_slow_journal;
    if rows.is_empty() && is_missing && !etcd.has_process() && etcd.definition_error().is_none() {
        let places = etcd.installation.log_places().join(", ");
        rows.push(row(Topic::Log, m, &format!("etcdtop has found no line of etcd in {places}")));
    }
    rows
}

/// The rules read each known warning. A line that can explain a stop counts only if a finding has its cause.
fn is_judged(entry: &LogEntry, m: &MemberView, findings: &[Finding]) -> bool {
    let Some(cause) = entry.cause else { return false };
    let can_explain_stop = entry.level == EntryLevel::Fatal || !m.state.is_responding();
    !can_explain_stop || findings.iter().flat_map(Finding::parts).any(|f| f.cause == Some(cause))
}

fn row(topic: Topic, m: &MemberView, text: &str) -> HostRow {
    HostRow::new(topic, printable(text)).marked_if(m.state.has_problem() && !m.state.is_healthy())
}

fn describe_units(etcd: &LocalEtcd) -> Option<String> {
    let own = etcd.installation.unit.as_ref();
    let others = etcd.units.iter().filter(|unit| Some(*unit) != own);
    let names = others.map(|unit| format!("{unit}.service")).join(", ");
    let subject = if own.is_some() { "other units" } else { "units" };
    (!names.is_empty()).then(|| format!("{subject} with an etcd on this host: {names}"))
}

/// systemd sends the same signal after a timeout, but then the unit has failed.
fn find_clean_stop(etcd: &LocalEtcd) -> Option<Timestamp> {
    let log = etcd.log.as_ref().filter(|log| log.is_stopped)?;
    if etcd.supervisor().is_some_and(|unit| unit.state == UnitState::Failed) {
        return None;
    }
    let (stopped_at, later_starts) = last_stop(log, StopKind::Signal)?;
    if later_starts.is_empty() { Some(stopped_at) } else { None }
}

fn name_service(etcd: &LocalEtcd) -> String {
    let installation = &etcd.installation;
    let kind = installation.row().name;
    match (&installation.unit, &installation.container, installation.kind) {
        (Some(unit), ..) => format!("{unit}.service"),
        (_, Some(container), _) => format!("container {container}"),
        (.., InstallationKind::Systemd | InstallationKind::Process | InstallationKind::Unknown) => {
            if etcd.units.is_empty() { "etcd (no unit found)" } else { "etcd" }.into()
        }
        _ if installation.kind.layout().static_pod.is_some() => format!("static pod of {kind}"),
        _ => format!("etcd of {kind}"),
    }
}

fn describe_state(evidence: &ClusterEvidence, m: &MemberView, etcd: &LocalEtcd, zone: &TimeZone) -> String {
    let mut parts = Vec::new();
    if m.state.is_responding() && etcd.obstacles.blocker.is_none() {
        parts.push("running".to_owned());
        let started_at = m.metrics.as_ref().and_then(|metrics| metrics.started_at);
        parts.extend(started_at.map(|at| format!("started {}", format_time(at, evidence.at, zone))));
        parts.extend(evidence.known_host(m).map(|host| format!("pid {}", host.pid)));
        parts.extend(m.status.as_ref().map(|status| format!("etcd {}", status.version)));
    } else if etcd.has_process() {
        parts.push("has a process".into());
        parts.extend(evidence.known_host(m).map(|host| format!("pid {} ({})", host.pid, host.state)));
    } else {
        parts.push(match find_clean_stop(etcd) {
            Some(at) => format!("stopped cleanly ({})", format_time(at, evidence.at, zone)),
            None => "no process found".into(),
        });
        // systemd also calls a unit inactive that does not exist.
        match etcd.supervisor() {
            Some(unit) if etcd.installation.unit.is_some() => {
                parts.push(format!("the unit is {}", unit.state));
            }
            Some(unit) if etcd.installation.kind != InstallationKind::Systemd => {
                parts.push(format!("{} is {}", unit.unit, unit.state));
            }
            _ => {}
        }
    }
    let restarts = evidence.log_of(m).and_then(|log| log.restarts).filter(|count| *count > 0);
    parts.extend(restarts.map(|count| format!("restarts: {count}")));
    parts.join(", ")
}

/// Returns the newest different errors since etcd was last ready or restarted, oldest first.
fn last_errors(log: &LogReport) -> Vec<&LogEntry> {
    // A stop by a signal closes all connections, and etcd warns about each.
    if log.is_stopped && log.has_leader == Some(true) {
        return Vec::new();
    }
    let mut since = log.times_of(LogEvent::Ready).next_back();
    if let Some((_, later_starts)) = last_stop(log, StopKind::Signal) {
        since = since.max(later_starts.first().copied());
    }
    log.last_entries(|entry| match entry.level {
        _ if Some(entry.last_at) < since => false,
        EntryLevel::Fatal => true,
        // Each start has such warnings. The Log screen shows them.
        EntryLevel::Warning => entry.cause != Some(Cause::Noise),
        EntryLevel::Info | EntryLevel::Event => false,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::testing::test_time;

    #[test]
    fn warnings_of_a_stop_do_not_belong_to_the_next_start() {
        let at = |seconds| test_time() + Duration::from_secs(seconds);
        let warning = LogEntry { level: EntryLevel::Warning, last_at: at(1), ..LogEntry::default() };
        for next in [LogEvent::Started, LogEvent::Failed] {
            let events = vec![(at(0), LogEvent::Stopped), (at(2), next)];
            let log = LogReport { events, entries: vec![Arc::new(warning.clone())], ..LogReport::default() };
            assert_eq!(last_errors(&log).len(), 0, "{next:?}");
        }
    }
}
