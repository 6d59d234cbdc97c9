//! Runs operations with the same engine as the dashboard and the commands, and writes test data.

use std::path::Path;

use etcdtop::etcd::Dialer;
use etcdtop::model::ClusterEvidence;
use etcdtop::ops::engine::live_cluster::LiveCluster;
use etcdtop::ops::journal::history::OperationHistory;
use etcdtop::ops::journal::{Journal, OperationOutcome, StepOutcome, history};
use etcdtop::ops::plan::planner::PlanInput;
use etcdtop::ops::plan::{Plan, PlanRequest, planner};
use etcdtop::ops::{AccessMode, Engine, EngineTimeouts, OperationEvent, Progress, confirm};
use etcdtop::poll::PollHandle;
use tokio::sync::watch;

use super::cluster::TestCluster;
use super::writes::put_unless_full;
use crate::common::watch::PollWatch;

pub fn dialer(cluster: &TestCluster) -> Dialer {
    Dialer::new(cluster.access().clone(), &cluster.endpoints()).unwrap()
}

pub fn plan(request: &PlanRequest, evidence: &ClusterEvidence) -> Result<Plan, String> {
    let input =
        PlanInput { last_snapshot: Some(evidence.at), ..PlanInput::new(evidence, "test", "etcdtop/proof") };
    planner::plan(request, &input).map_err(|e| e.to_string())
}

/// The outcome of an operation, its events, and the history that the next start of etcdtop reads from the journal.
pub struct OperationResult {
    pub outcome: OperationOutcome,
    pub events: Vec<OperationEvent>,
    pub history: OperationHistory,
}

impl OperationResult {
    pub fn step_outcomes(&self) -> Vec<&StepOutcome> {
        fn step_outcome(e: &OperationEvent) -> Option<&StepOutcome> {
            match e {
                OperationEvent::StepEnded { end, .. } => Some(end),
                _ => None,
            }
        }
        self.events.iter().filter_map(step_outcome).collect()
    }
}

/// Confirms and runs a plan.
pub async fn run(
    dialer: &Dialer,
    poll_watch: &PollWatch,
    plan: Plan,
    limits: EngineTimeouts,
    journals: &Path,
) -> OperationResult {
    run_with_events(dialer, poll_watch.poll().handle(), plan, limits, journals, |_| {}).await
}

/// Like [`run`], and calls `on_event` for each event before the engine continues.
pub async fn run_with_events(
    dialer: &Dialer,
    poll: PollHandle,
    plan: Plan,
    limits: EngineTimeouts,
    journals: &Path,
    on_event: impl Fn(&OperationEvent) + Send + Sync,
) -> OperationResult {
    let id = plan.cluster;
    let name = plan.confirm_name.clone();
    let confirmed = confirm(plan, &AccessMode::ReadWrite, &name).unwrap();
    let live_cluster = LiveCluster::new(dialer.clone(), poll, confirmed.plan(), None);
    let journal = Journal::open(journals, id).unwrap();
    let (_stop, stop) = watch::channel(None);
    let (event_sender, mut event_receiver) = tokio::sync::mpsc::unbounded_channel();
    let engine = Engine::new(
        confirmed,
        live_cluster,
        journal,
        move |e| {
            on_event(&e);
            event_sender.send(e).unwrap();
        },
        limits,
        stop,
        watch::Sender::new(Progress::default()),
    );
    let outcome = Box::pin(engine.run("test")).await;
    let mut events = Vec::new();
    while let Some(event) = event_receiver.recv().await {
        events.push(event);
    }
    OperationResult { outcome, events, history: history::read(journals, id) }
}

/// Writes `keys` keys with values of `kib` KiB, `rounds` times. Stops when the quota is reached.
pub fn fill(cluster: &TestCluster, keys: usize, rounds: usize, kib: usize) {
    let endpoints: Vec<_> = cluster.endpoints().iter().map(|e| e.raw().to_owned()).collect();
    let puts = async move {
        let mut kv = etcd_client::Client::connect(endpoints, None).await.unwrap().kv_client();
        let value = vec![b'x'; kib << 10];
        for put in 0..keys * rounds {
            let key = format!("/fill/{}", put % keys);
            if put_unless_full(&mut kv, &key, &value).await.is_none() {
                return;
            }
        }
    };
    // Needs its own thread, because some callers already run in an async runtime.
    let run = || tokio::runtime::Runtime::new().unwrap().block_on(puts);
    std::thread::scope(|s| s.spawn(run).join().unwrap());
}
