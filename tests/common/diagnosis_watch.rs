//! Diagnoses a cluster continuously like the dashboard, and waits for findings.

use std::sync::Arc;
use std::time::{Duration, Instant};

use etcdtop::diagnose::history::ClusterHistory;
use etcdtop::diagnose::readings::Reading;
use etcdtop::diagnose::signals::all_signals;
use etcdtop::diagnose::{Diagnoser, Finding, MemberKey, RuleId, Sources};
use etcdtop::etcd::{ConnectionOptions, Dialer};
use etcdtop::model::{ClusterEvidence, ConnectionFlags, Endpoint};
use etcdtop::poll::{ClusterPoller, PollOptions};
use etcdtop::sandbox::Sandbox;
use tokio::sync::watch::Receiver;

use super::wait_timeout;

/// A poller with the history and the findings of its views.
pub struct DiagnosisWatch {
    poll: ClusterPoller,
    _lease_path_task: etcdtop::poll::TaskGroup,
    views: Receiver<Arc<ClusterEvidence>>,
    diagnoser: Diagnoser,
    /// The findings in the last view.
    pub findings: Vec<Finding>,
    pub ended: Vec<Finding>,
    pub view: Arc<ClusterEvidence>,
    signals: Vec<Reading>,
    /// A test raises this for a state that needs more than 40 s by design.
    pub timeout: Duration,
}

impl DiagnosisWatch {
    /// Starts polling. Metrics are scraped every second, so that rules that need several scrapes find problems sooner.
    pub fn start(access: &ConnectionOptions, endpoints: &[Endpoint]) -> Self {
        let poll = ClusterPoller::start(PollOptions {
            dialer: Dialer::new(access.clone(), endpoints).unwrap(),
            endpoints: endpoints.to_vec(),
            interval: Duration::from_secs(1),
            metrics_interval: Some(Duration::from_secs(1)),
            hung_timeout: etcdtop::poll::HUNG_TIMEOUT,
            known_members: Vec::new(),
            configured_members: Vec::new(),
            local: etcdtop::poll::LocalOptions::default(),
            connection: ConnectionFlags::default(),
        });
        let views = poll.views();

        Self {
            _lease_path_task: poll.handle().follow_lease_path(),
            poll,
            views,
            diagnoser: Diagnoser::default(),
            findings: Vec::new(),
            ended: Vec::new(),
            view: Arc::default(),
            signals: Vec::new(),
            timeout: wait_timeout(),
        }
    }

    pub const fn poll(&self) -> &ClusterPoller {
        &self.poll
    }

    pub async fn next_view(&mut self) -> Arc<ClusterEvidence> {
        tokio::time::timeout(wait_timeout(), self.views.changed()).await.unwrap().unwrap();
        let view = Arc::clone(&self.views.borrow_and_update());
        let diagnosis = self.diagnoser.follow(&view, &Sources::default());
        self.findings = diagnosis.findings().to_vec();
        self.ended = diagnosis.ended().to_vec();
        self.signals = diagnosis.signals().to_vec();
        self.view = Arc::clone(&view);
        view
    }

    pub const fn history(&self) -> &ClusterHistory {
        self.diagnoser.history()
    }

    fn readings(&self, member: usize, signal: &str) -> impl Iterator<Item = &Reading> {
        let key = self.view.members.get(member).map(MemberKey::of);
        self.signals.iter().filter(move |r| r.signal.name == signal && Some(&r.member) == key.as_ref())
    }

    /// Returns the value that the Members screen shows under NOW.
    pub fn now(&self, member: usize, signal: &str) -> Option<f64> {
        self.readings(member, signal).filter_map(|r| Some(r.now?.number)).reduce(f64::max)
    }

    pub fn worst(&self, member: usize, signal: &str) -> Option<f64> {
        self.readings(member, signal).filter_map(|r| Some(r.worst?.0.number)).reduce(f64::max)
    }

    pub async fn wait_until(&mut self, what: &str, is_reached: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + self.timeout;
        while !is_reached(self) {
            assert!(Instant::now() < deadline, "timed out waiting for {what}: {:#?}", self.findings);
            self.next_view().await;
        }
    }

    /// Polls until the rule has a finding for which `is_expected` is true.
    pub async fn wait_for_finding(&mut self, rule: &str, is_expected: impl Fn(&Finding) -> bool) -> Finding {
        assert!(
            rule.parse::<RuleId>().is_ok() || all_signals().any(|s| s.name == rule),
            "no rule or signal {rule}"
        );
        let deadline = Instant::now() + self.timeout;
        loop {
            self.next_view().await;
            if let Some(f) = self.findings.iter().find(|f| name_of(f) == rule && is_expected(f)) {
                return f.clone();
            }
            assert!(
                Instant::now() < deadline,
                "timed out waiting for a finding of {rule}; last findings: {:#?}",
                self.findings
            );
        }
    }

    /// Polls until the rule has no finding.
    pub async fn wait_resolved(&mut self, rule: &str) {
        let deadline = Instant::now() + self.timeout;
        while self.findings.iter().any(|f| name_of(f) == rule) {
            self.next_view().await;
            assert!(Instant::now() < deadline, "{rule} still has a finding: {:#?}", self.findings);
        }
    }

    /// Polls until all members are healthy and have metrics.
    pub async fn wait_healthy(&mut self) -> Arc<ClusterEvidence> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let view = self.next_view().await;
            let is_ready = |m: &etcdtop::model::MemberView| m.state.is_healthy() && m.metrics.is_some();
            if view.member_count() > 0 && view.leader.is_some() && view.members.iter().all(is_ready) {
                return view;
            }
            assert!(Instant::now() < deadline, "timed out waiting for healthy members: {view:#?}");
        }
    }
}

/// Returns the name of the signal, or else that of the rule.
pub fn name_of(finding: &Finding) -> &str {
    finding.signal.as_ref().map_or(finding.key.rule.as_str(), |(name, _)| name)
}

pub fn diagnosis_watch(cluster: &Sandbox) -> DiagnosisWatch {
    DiagnosisWatch::start(cluster.access(), &cluster.endpoints())
}
