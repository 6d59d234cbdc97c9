//! Reads the rows of the fleet from Prometheus, and the metrics of a cluster that the user opens.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep_until};

use super::fleet_poller::FleetPoller;
use super::past_reader::{EmptyStart, PastSource, RecordingReceiver};
use super::runtime::{receive, start_prometheus_thread};
use crate::config::PrometheusSettings;
use crate::dashboard::state::message::PrometheusEvent;
use crate::model::ClusterEvidence;
use crate::model::cluster::fleet::ContextRow;
use crate::prometheus::{PAST_SPANS, PastRecording, PrometheusError, ScrapedCluster, ScrapedFleet};

/// The next queries start this long after the last answer. kube-prometheus scrapes as often.
const INTERVAL: Duration = Duration::from_secs(30);

struct FleetRows {
    fleet: ScrapedFleet,
    rows: Vec<ContextRow>,
}

/// Source of fleet rows that asks Prometheus only while [`Self::next`] is called, so not while the user has
/// opened a cluster.
pub(crate) struct PrometheusFleet {
    settings: PrometheusSettings,
    reading: Option<UnboundedReceiver<Result<FleetRows, PrometheusError>>>,
    next_at: Instant,
    /// Set after a failure, until the next answer.
    error: Option<String>,
    answer: Option<FleetRows>,
    /// The clusters at these positions have the row of a context.
    hidden: BTreeSet<usize>,
    opening: Option<RecordingReceiver>,
    opened: Option<PastRecording>,
}

impl PrometheusFleet {
    pub(crate) fn new(settings: PrometheusSettings) -> Self {
        Self {
            settings,
            reading: None,
            next_at: Instant::now(),
            error: None,
            answer: None,
            hidden: BTreeSet::new(),
            opening: None,
            opened: None,
        }
    }

    pub(crate) fn read_now(&mut self) {
        self.next_at = Instant::now();
    }

    /// Starts to read the last day of a cluster. A later call replaces it.
    pub(crate) fn open(&mut self, name: String, selector: String) {
        let source =
            PastSource { settings: self.settings.clone(), cluster: ScrapedCluster::new(name, selector) };
        self.opening = Some(source.read(Timestamp::now(), PAST_SPANS[..3].to_vec(), EmptyStart::Skip));
    }

    /// Also cancels [`Self::open`], so that no cluster opens later by surprise.
    pub(crate) fn take_opened(&mut self) -> Option<PastRecording> {
        self.opening = None;
        self.opened.take()
    }

    pub(crate) async fn next(&mut self, contexts: &FleetPoller) -> Vec<PrometheusEvent> {
        loop {
            let is_idle = self.reading.is_none();
            tokio::select! {
                answer = receive(&mut self.reading) => {
                    self.next_at = Instant::now() + INTERVAL;
                    self.error = answer.as_ref().err().map(ToString::to_string);
                    match answer {
                        Ok(answer) => self.answer = Some(answer),
                        Err(error) => return vec![PrometheusEvent::Problem(error.to_string())],
                    }
                    self.hidden = self.find_contexts(&contexts.views());
                    return self.rows();
                }
                opened = receive(&mut self.opening) => {
                    match opened {
                        Ok(past) => self.opened = Some(past),
                        Err(error) => return vec![PrometheusEvent::NotOpened(error.to_string())],
                    }
                    return vec![PrometheusEvent::Opened];
                }
                () = sleep_until(self.next_at), if is_idle => self.start_reading(),
            }
        }
    }

    fn start_reading(&mut self) {
        let settings = self.settings.clone();
        self.reading = Some(start_prometheus_thread(async move |answers| {
            let answer = ScrapedFleet::read(&settings).await.map(|mut fleet| {
                fleet.has_short_names = true;
                let rows = fleet
                    .diagnoses()
                    .map(|d| ContextRow { context: d.cluster.name.clone(), summary: Ok(d.summary) });
                FleetRows { rows: rows.collect(), fleet }
            });
            // The user may have left.
            let _ = answers.send(answer);
        }));
    }

    /// Returns the rows again if the set of clusters that have the row of a context has changed.
    pub(crate) fn follow_contexts(&mut self, contexts: &[Arc<ClusterEvidence>]) -> Vec<PrometheusEvent> {
        let hidden = self.find_contexts(contexts);
        if std::mem::replace(&mut self.hidden, hidden) == self.hidden { Vec::new() } else { self.rows() }
    }

    fn find_contexts(&self, contexts: &[Arc<ClusterEvidence>]) -> BTreeSet<usize> {
        contexts.iter().filter_map(|view| self.answer.as_ref()?.fleet.position_of(view)).collect()
    }

    fn rows(&self) -> Vec<PrometheusEvent> {
        let Some(FleetRows { fleet, rows }) = &self.answer else { return Vec::new() };
        let rows =
            rows.iter().enumerate().filter(|(i, _)| !self.hidden.contains(i)).map(|(_, row)| row.clone());
        let problem = self.error.clone().or_else(|| fleet.problem.as_ref().map(ToString::to_string));
        let mut events = vec![PrometheusEvent::Fleet(rows.collect(), fleet.notice.clone())];
        events.extend(problem.map(PrometheusEvent::Problem));
        events
    }
}
