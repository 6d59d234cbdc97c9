//! Polls each context of the fleet and keeps its newest row.
//! `/metrics` are scraped rarely: there may be hundreds of members.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::fleet_snapshots::{ContextSnapshots, FleetSnapshots};
use crate::config::{FleetContext, Settings, snapshot_dir};
use crate::diagnose::{Diagnoser, Input, Purpose};
use crate::etcd::ConnectionOptions;
use crate::model::cluster::fleet::{ClusterSummary, ContextRow};
use crate::model::text::printable;
use crate::model::{ClusterEvidence, ListedMember, MemberView};
use crate::ops::KnownSnapshot;
use crate::os::task::TaskGroup;
use crate::poll::{ClusterPoller, PollOptions};

/// The first polls start one after the other, because hundreds of TLS handshakes at once would make each
/// member look slow. This is the time between two of them.
const START_INTERVAL: Duration = Duration::from_millis(8);
/// All polls have started after this time.
const MAX_START_TIME: Duration = Duration::from_secs(1);
/// A context whose certificates or endpoints could not be used is tried again this often.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const METRICS_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PollRate {
    /// The user chose this interval. Without one, each context uses its own.
    requested: Option<Duration>,
    /// No interval is shorter than this, whatever the user chose.
    min_interval: Duration,
    /// The user has requested this many immediate polls.
    immediate_polls: u64,
}

impl PollRate {
    fn interval(self, own: Duration) -> Duration {
        self.requested.unwrap_or(own).max(self.min_interval)
    }
}

#[derive(Default)]
struct RowUpdates {
    rows: Mutex<BTreeMap<String, ContextRow>>,
    views: Mutex<BTreeMap<String, Arc<ClusterEvidence>>>,
    changed: Notify,
    snapshots: Arc<FleetSnapshots>,
}

impl RowUpdates {
    fn insert(&self, context: &str, summary: Result<ClusterSummary, String>) {
        let row = ContextRow { context: context.to_owned(), summary };
        self.rows.lock().unwrap_or_else(PoisonError::into_inner).insert(row.context.clone(), row);
        self.changed.notify_one();
    }
}

/// Dropping it stops all polls.
pub(crate) struct FleetPoller {
    updates: Arc<RowUpdates>,
    rate: watch::Sender<PollRate>,
    _tasks: TaskGroup,
}

impl FleetPoller {
    pub(crate) fn start(contexts: &[FleetContext]) -> Self {
        let updates = Arc::new(RowUpdates::default());
        let rate = watch::Sender::new(PollRate::default());
        let mut tasks = TaskGroup::default();
        let count = u32::try_from(contexts.len()).unwrap_or(u32::MAX).max(1);
        let interval = START_INTERVAL.min(MAX_START_TIME / count);
        for (i, context) in (0_u32..).zip(contexts) {
            let name = printable(&context.name).into_owned();
            // The row of this context already shows why its settings cannot be used.
            let Ok(settings) = &context.settings else { continue };
            let settings = settings.clone();
            let updates = Arc::clone(&updates);
            let rate = rate.subscribe();
            tasks.spawn(async move {
                sleep(interval * i).await;
                follow(&name, &settings, &updates, rate).await;
            });
        }
        Self { updates, rate, _tasks: tasks }
    }

    pub(crate) async fn next_rows(&self) -> Vec<ContextRow> {
        loop {
            self.updates.changed.notified().await;
            let rows = std::mem::take(&mut *self.updates.rows.lock().unwrap_or_else(PoisonError::into_inner));
            if !rows.is_empty() {
                return rows.into_values().collect();
            }
        }
    }

    /// Returns the newest view of each context that was polled.
    pub(crate) fn views(&self) -> Vec<Arc<ClusterEvidence>> {
        self.updates.views.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Returns the members of a context that have been found so far.
    pub(crate) fn members(&self, context: &str) -> Vec<ListedMember> {
        let views = self.updates.views.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(view) = views.get(context) else { return Vec::new() };
        view.members.iter().filter_map(MemberView::list_entry).collect()
    }

    pub(crate) fn set_interval(&self, interval: Duration) {
        self.rate.send_modify(|p| p.requested = Some(interval));
    }

    pub(crate) fn poll_now(&self) {
        self.rate.send_modify(|p| p.immediate_polls += 1);
    }

    /// Polls no more often than this while the fleet is not on screen.
    pub(crate) fn set_min_interval(&self, min_interval: Duration) {
        self.rate.send_modify(|p| p.min_interval = min_interval);
    }
}

/// Polls a context until the fleet is closed.
async fn follow(name: &str, settings: &Settings, updates: &RowUpdates, mut rate: watch::Receiver<PollRate>) {
    loop {
        let options = async {
            let access = ConnectionOptions::from_settings(settings)?;
            PollOptions::discover(settings, access).await
        };
        let mut options = match options.await {
            Ok(options) => options,
            Err(error) => {
                updates.insert(name, Err(printable(&format!("{error:#}")).into_owned()));
                // The file or the resolver may work by then, or the user requests a poll.
                let _ = timeout(RETRY_INTERVAL, rate.changed()).await;
                continue;
            }
        };
        let own = options.interval;
        // Responses of /metrics are a hundred times as large as those of Status, but say whether a member
        // that this host cannot reach is connected to the others.
        options.metrics_interval = options.metrics_interval.and(Some(METRICS_INTERVAL));
        let mut last = *rate.borrow_and_update();
        options.interval = last.interval(own);
        let poll = ClusterPoller::start(options.with_short_names());
        let mut views = poll.views();
        let mut diagnoser = Diagnoser::brief();
        let (found, snapshots) = watch::channel(None);
        let listing = Arc::clone(&updates.snapshots).follow(snapshot_dir(settings), poll.views(), found);
        let _listing = TaskGroup::of(listing);
        loop {
            tokio::select! {
                changed = views.changed() => {
                    if changed.is_err() {
                        updates.insert(name, Err("polling stopped after an internal error".to_owned()));
                        break;
                    }
                    let view = Arc::clone(&views.borrow_and_update());
                    let snapshot = known_snapshot(snapshots.borrow().as_ref(), settings, &view);
                    let summary = summarize(&mut diagnoser, &view, &snapshot);
                    let summary = ClusterSummary { interval: last.interval(own), ..summary };
                    updates.views.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), view);
                    updates.insert(name, Ok(summary));
                }
                changed = rate.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let new_rate = *rate.borrow_and_update();
                    if new_rate.interval(own) != last.interval(own) {
                        poll.set_interval(new_rate.interval(own));
                    }
                    if new_rate.immediate_polls != last.immediate_polls {
                        poll.poll_now();
                    }
                    last = new_rate;
                }
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn known_snapshot(
    found: Option<&ContextSnapshots>,
    settings: &Settings,
    evidence: &ClusterEvidence,
) -> KnownSnapshot {
    let Some(ContextSnapshots { journal, saved }) = found else { return KnownSnapshot::default() };
    let known = saved.as_ref().map(|saved| KnownSnapshot::find(journal, saved, evidence, |_| None));
    known.unwrap_or_default().with_max_age(settings.max_snapshot_age(), evidence)
}

fn summarize(
    diagnoser: &mut Diagnoser,
    evidence: &Arc<ClusterEvidence>,
    snapshot: &KnownSnapshot,
) -> ClusterSummary {
    let input = Input { sources: snapshot.sources(), ..Input::new(Arc::clone(evidence), Purpose::Follow) };
    let summary = diagnoser.observe(&input).summary();
    ClusterSummary { rate: diagnoser.history().write_rate(), snapshot_age: snapshot.age(), ..summary }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Bytes, Revision, VerdictKind};
    use crate::testing::{cluster_without_findings, test_time};

    #[test]
    fn warning_from_metrics_stays_until_the_next_scrape() {
        let mut diagnoser = Diagnoser::brief();
        let mut view = cluster_without_findings(3);
        for m in &mut view.members {
            m.metrics_at = Some(test_time());
            let metrics = m.metrics_mut();
            metrics.compact_revision = Some(Revision(5));
            metrics.compactions = Some(0);
            metrics.started_at = test_time().checked_sub(100 * METRICS_INTERVAL * 60).ok();
        }
        for seconds in [0, 19, 21, 59, 70] {
            view.at = test_time() + Duration::from_secs(seconds);
            let verdict =
                summarize(&mut diagnoser, &Arc::new(view.clone()), &KnownSnapshot::default()).verdict;
            assert_eq!(verdict.kind, VerdictKind::Warning, "{seconds} s after the scrape: {verdict:?}");
        }
    }

    /// Kubernetes compacts every 5 min. Here 47% to 53% of the file are in use between two compactions.
    #[test]
    fn fragmentation_near_its_threshold_is_a_warning_until_its_cause_ends() {
        let mut diagnoser = Diagnoser::brief();
        let mut verdict = |seconds: u64, size: u64, in_use: u64| {
            let mut view = cluster_without_findings(3);
            view.at = test_time() + Duration::from_secs(seconds);
            let now = view.at;
            for m in &mut view.members {
                m.status_at = Some(now);
                let status = m.status.as_mut().unwrap();
                status.db_size = Some(Bytes(size << 20));
                status.db_size_in_use = Some(Bytes(in_use << 20));
            }
            summarize(&mut diagnoser, &Arc::new(view.clone()), &KnownSnapshot::default()).verdict.kind
        };
        for seconds in (0..3_600).step_by(7) {
            assert_eq!(verdict(seconds, 1_000, 470 + seconds % 300 / 5), VerdictKind::Warning, "{seconds} s");
        }
        assert_eq!(verdict(3_600, 480, 470), VerdictKind::Healthy, "defragmented");
        assert_eq!(verdict(3_610, 1_000, 470), VerdictKind::Warning);
        assert_eq!(verdict(4_600, 1_000, 900), VerdictKind::Healthy, "the free pages are in use again");
    }

    #[test]
    fn late_first_response_is_a_warning_only_until_the_next_poll() {
        let mut diagnoser = Diagnoser::brief();
        let mut view = cluster_without_findings(3);
        for seconds in 0..20 {
            view.at = test_time() + Duration::from_secs(seconds);
            let now = view.at;
            for m in &mut view.members {
                m.status_at = Some(now);
            }
            let (millis, expected) =
                if seconds == 0 { (1_500, VerdictKind::Warning) } else { (1, VerdictKind::Healthy) };
            view.members[1].latency = Some(Duration::from_millis(millis));
            assert_eq!(
                summarize(&mut diagnoser, &Arc::new(view.clone()), &KnownSnapshot::default()).verdict.kind,
                expected,
                "{seconds} s"
            );
        }
    }
}
