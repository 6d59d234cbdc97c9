//! Reads the time before the start of a live dashboard from Prometheus.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::runtime::start_prometheus_thread;
use crate::config::PrometheusSettings;
use crate::dashboard::state::message::{PastObservation, PrometheusEvent};
use crate::diagnose::history::past::PAST_SPAN;
use crate::diagnose::{Diagnoser, Input, Purpose};
use crate::model::units::{age, time_between};
use crate::model::{ClusterEvidence, ClusterView, MemberState};
use crate::prometheus::{
    PAST_SPANS, PastReader, PastRecording, PrometheusClient, PrometheusError, ScrapedCluster, find_cluster,
};

/// The search waits this long for the ids and the start times of the members.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// After this time, a line says that Prometheus is slow.
const SLOW_TIMEOUT: Duration = Duration::from_secs(5);

/// A cluster in a Prometheus.
#[derive(Clone, Debug)]
pub(crate) struct PastSource {
    pub(crate) settings: PrometheusSettings,
    pub(crate) cluster: ScrapedCluster,
}

pub(crate) enum PastProgress {
    /// Prometheus has this cluster, and the user can look back.
    ClusterFound(Box<PastSource>),
    Event(PrometheusEvent),
}

pub(crate) type RecordingReceiver = UnboundedReceiver<Result<PastRecording, PrometheusError>>;

/// What to do with the time before the first sample.
#[derive(PartialEq, Eq)]
pub(crate) enum EmptyStart {
    Keep,
    /// Without any sample, the read fails.
    Skip,
}

impl PastSource {
    /// Starts to read the longest of these spans before `to`.
    pub(crate) fn read(self, to: Timestamp, spans: Vec<Duration>, start: EmptyStart) -> RecordingReceiver {
        start_prometheus_thread(async move |results| {
            let read = async {
                let client = PrometheusClient::new(&self.settings)?;
                let mut reader = PastReader::new(&client, &self.cluster, to);
                for span in spans {
                    reader.read(span).await?;
                }
                if start == EmptyStart::Skip {
                    reader.skip_empty_start()?;
                }
                reader.recording()
            };
            // The user may have left.
            let _ = results.send(read.await);
        })
    }
}

/// Finds the cluster of `views` in Prometheus and reads its past. After a failure it tries again.
pub(crate) fn read_past(
    settings: PrometheusSettings,
    mut views: watch::Receiver<Arc<ClusterEvidence>>,
) -> UnboundedReceiver<PastProgress> {
    let end = Timestamp::now();
    start_prometheus_thread(async move |progress| {
        // Without ids, the addresses are used.
        drop(timeout(POLL_TIMEOUT, views.wait_for(|view| has_polled_all(view))).await);
        let mut has_failed = false;
        let mut shown = 0;
        loop {
            let outcome = {
                let mut reading = pin!(read(&settings, &views, end, &mut shown, progress));
                if let Ok(outcome) = timeout(SLOW_TIMEOUT, &mut reading).await {
                    outcome
                } else {
                    if !has_failed {
                        let address = settings.address();
                        let line = format!(
                            "Prometheus at {address} is slow: wait, etcdtop is still reading the past"
                        );
                        send(progress, PrometheusEvent::Problem(line));
                    }
                    reading.await
                }
            };
            let Err(error) = outcome else { return };
            has_failed = true;
            send(progress, PrometheusEvent::Problem(error.to_string()));
            // With each attempt, a busy Prometheus would have to read days of samples again.
            sleep(if shown > 0 { RETRY_INTERVAL * 10 } else { RETRY_INTERVAL }).await;
        }
    })
}

fn send(progress: &UnboundedSender<PastProgress>, event: PrometheusEvent) {
    // The dashboard may have ended.
    let _ = progress.send(PastProgress::Event(event));
}

fn has_polled_all(view: &ClusterView) -> bool {
    let has_metrics = view.responding().all(|m| m.metrics.is_some() || m.metrics_error.is_some());
    has_metrics && !view.members.is_empty() && view.members.iter().all(|m| m.state != MemberState::Connecting)
}

/// Sends the newest part first.
/// `shown` counts the spans that are on screen, so that a second attempt does not shorten the charts.
async fn read(
    settings: &PrometheusSettings,
    views: &watch::Receiver<Arc<ClusterEvidence>>,
    end: Timestamp,
    shown: &mut usize,
    progress: &UnboundedSender<PastProgress>,
) -> Result<(), PrometheusError> {
    let client = PrometheusClient::new(settings)?;
    let view = Arc::clone(&views.borrow());
    let cluster = find_cluster(&client, &view, Timestamp::now(), PAST_SPAN).await?;
    let mut reader = PastReader::new(&client, &cluster, end);
    for (count, span) in (1..).zip(PAST_SPANS) {
        let is_last = count == PAST_SPANS.len();
        if !reader.read(span).await? && !is_last || count <= *shown {
            continue;
        }
        let view = Arc::clone(&views.borrow());
        reader.check_members(&view)?;
        reader.skip_empty_start()?;
        let mut past = observe(&reader, end)?;
        let length = age(past.history.start().map_or(Duration::ZERO, |start| time_between(start, end)));
        past.summary =
            is_last.then(|| format!("loaded {length} of history from Prometheus ({})", cluster.name));
        *shown = count;
        let source = PastSource { settings: settings.clone(), cluster: cluster.clone() };
        let _ = progress.send(PastProgress::ClusterFound(Box::new(source)));
        send(progress, PrometheusEvent::Past(Box::new(past)));
    }
    Ok(())
}

fn observe(reader: &PastReader<'_>, end: Timestamp) -> Result<PastObservation, PrometheusError> {
    let mut diagnoser = Diagnoser::default();
    let mut events = Vec::new();
    let mut findings_since = BTreeMap::new();
    let (history, notices) = reader.views(|evidence| {
        let diagnosis = diagnoser.observe(&Input::new(Arc::new(evidence.clone()), Purpose::Dashboard));
        events.extend_from_slice(diagnosis.events());
        findings_since.clone_from(diagnosis.starts());
    })?;
    Ok(PastObservation { history: Arc::new(history), end, events, findings_since, summary: None, notices })
}
