//! Polls a cluster like the dashboard, and collects the findings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use color_eyre::Result;
use etcdtop::diagnose::{Diagnoser, Finding, FindingKey, Input, Purpose};
use etcdtop::etcd::{ConnectionOptions, Dialer};
use etcdtop::model::{ConnectionFlags, Endpoint, Severity};
use etcdtop::poll::{ClusterPoller, HUNG_TIMEOUT, HostDemand, PollOptions};
use jiff::Timestamp;
use tokio::time::{Instant, timeout};

use super::rounds::Allowed;

/// How often the same finding can appear. From its third episode on, it must stay.
const MAX_TIMES: u32 = 3;

/// The findings of one cluster by one route.
#[derive(Debug, Default)]
pub struct Report {
    pub views: u32,
    /// The times of the tests of the lease path.
    lease_tests: BTreeSet<Timestamp>,
    pub lines: Vec<String>,
    has_unexpected: bool,
    /// How often each finding appeared.
    times: BTreeMap<FindingKey, u32>,
}

impl Report {
    /// The reason why the result is not accepted.
    pub fn problem(&self, watched: Duration) -> Option<&'static str> {
        if self.has_unexpected {
            Some("ABOVE NOTE")
        } else if self.times.values().any(|times| *times > MAX_TIMES) {
            Some("FLAPS")
        } else if f64::from(self.views) < watched.as_secs_f64() * 0.9 {
            // If polling stops, there are no findings either, so the views are counted.
            Some("TOO FEW VIEWS")
        } else if (self.lease_tests.len() as u64) < watched.as_secs() / 30 {
            Some("TOO FEW LEASE CALLS")
        } else {
            None
        }
    }

    fn add(&mut self, finding: &Finding, is_new: bool, is_expected: bool, at: Duration) {
        if is_new {
            *self.times.entry(finding.key.clone()).or_default() += 1;
        }
        self.has_unexpected |= !is_expected;
        self.lines.push(format!(
            "{:>4} s  {:<8}  {}  [{}]{}",
            at.as_secs(),
            finding.severity.as_str(),
            finding.line(),
            itertools::join(finding.all_evidence(), "; "),
            if is_expected { "" } else { "  <- above a note" }
        ));
    }
}

/// The text of a finding without its numbers, to detect a change.
/// For example, "m3 refuses connections" and "m3 is hung" are different.
fn summary(finding: &Finding) -> (Severity, String) {
    let line = finding.line().to_string();
    let headline = if finding.severity > Severity::Note { line.split(':').next() } else { None };
    let words = headline.unwrap_or_default().chars().filter(|c| c.is_alphabetic() || *c == ' ');
    (finding.severity, words.collect())
}

/// A finding in the previous view.
struct Shown {
    summary: (Severity, String),
    /// When the finding got this summary.
    since: Instant,
    is_expected: bool,
}

/// Polls for `length`. `allowed` contains the findings above a note that are accepted.
pub async fn watch(
    access: ConnectionOptions,
    endpoints: Vec<Endpoint>,
    allowed: [&'static [Allowed]; 2],
    length: Duration,
) -> Result<Report> {
    let poll = ClusterPoller::start(PollOptions {
        dialer: Dialer::new(access, &endpoints)?,
        endpoints,
        interval: Duration::from_secs(1),
        metrics_interval: Some(Duration::from_secs(5)),
        hung_timeout: HUNG_TIMEOUT,
        known_members: Vec::new(),
        configured_members: Vec::new(),
        local: etcdtop::poll::LocalOptions::default(),
        connection: ConnectionFlags::default(),
    });
    poll.wait_complete(Duration::from_secs(10)).await;
    let _host_tasks = poll.handle().follow_host(HostDemand::Findings);
    let _lease_path_task = poll.handle().follow_lease_path();
    let (mut diagnoser, mut report) = (Diagnoser::default(), Report::default());
    let mut views = poll.views();
    let mut previous: BTreeMap<FindingKey, Shown> = BTreeMap::new();
    let end = Instant::now() + length;
    while let Ok(Ok(())) = timeout(end.saturating_duration_since(Instant::now()), views.changed()).await {
        let view = views.borrow_and_update().clone();
        let diagnosis = diagnoser.observe(&Input::new(view.clone(), Purpose::Follow));
        report.views += 1;
        report.lease_tests.extend(view.members.iter().filter_map(|m| Some(m.lease_call?.at)));
        let mut current = BTreeMap::new();
        for f in diagnosis.findings() {
            let before = previous.get(&f.key);
            let summary = summary(f);
            let unchanged = before.filter(|shown| shown.summary == summary);
            let since = unchanged.map_or_else(Instant::now, |shown| shown.since);
            let is_expected = f.severity == Severity::Note
                || allowed.iter().copied().flatten().any(|a| a.covers(f, since.elapsed()));
            if unchanged.is_none_or(|shown| shown.is_expected != is_expected) {
                report.add(f, before.is_none(), is_expected, diagnoser.history().span());
            }
            current.insert(f.key.clone(), Shown { summary, since, is_expected });
        }
        previous = current;
    }
    let view = views.borrow().clone();
    let logs = view.members.iter().filter(|m| view.known_log(m).is_some()).count();
    report.lines.push(format!("logs read: {logs}; tests of the lease path: {}", report.lease_tests.len()));
    Ok(report)
}
