//! `diagnose --hashkv`: when it may run, and its result in the journal.
//! Later snapshots avoid a member with different data.

use std::iter::once;

use color_eyre::Result;
use color_eyre::eyre::{bail, ensure};
use tokio::time::timeout;

use crate::cli::runtime::DIRECTORY_TIMEOUT;
use crate::config::{Settings, env, journal_directory};
use crate::etcd::Dialer;
use crate::model::cluster::hashes::HashCheck;
use crate::model::{ClusterEvidence, ClusterView, MemberState};
use crate::ops::event::OperationEvent;
use crate::ops::journal::{Journal, JournalLine, JournalWriter, current_user, history};
use crate::ops::outcome::{OperationOutcome, StepOutcome, StepStats};
use crate::ops::plan::PlanRequest;
use crate::ops::plan::planner::{self, PlanInput};
use crate::os::task::spawn_blocking;
use crate::poll::PollHandle;
use crate::poll::hash_check::run_hash_check;

/// Runs the check, unless it is refused: writes through a member wait while it computes its hash.
pub(super) async fn run(
    settings: &Settings,
    view: &ClusterView,
    poll: &PollHandle,
    dialer: &Dialer,
) -> Result<HashCheck> {
    ensure!(!settings.read_only.value, "read-only: a hash check delays writes (--read-only=false allows it)");
    if let Some(busy) = view.members.iter().find(|m| m.state == MemberState::Defragmenting) {
        bail!("{} is being defragmented: try again when it responds", busy.label());
    }
    Ok(run_hash_check(view, poll, dialer).await?)
}

/// Writes only a result that differs from the stored one: a monitoring system can run the check every few
/// minutes.
pub(super) async fn store(settings: &Settings, evidence: &ClusterEvidence, check: &HashCheck) -> Result<()> {
    let different = check.different_members();
    if !check.all_same() && different.is_empty() {
        return Ok(());
    }
    let Some(cluster) = evidence.cluster_id else { return Ok(()) };
    let directory = journal_directory();
    let selector = settings.selector();
    let opening = spawn_blocking(move || {
        let stored = history::read(&directory, cluster).different_data_by_selector.remove(&selector);
        let is_new = stored.unwrap_or_default() != different;
        if is_new { Journal::open(&directory, cluster).map(Some) } else { Ok(None) }
    });
    let Some(journal) = timeout(DIRECTORY_TIMEOUT, opening).await??? else { return Ok(()) };
    let name = settings.cluster_name(evidence.cluster_id);
    let input = PlanInput { endpoints: settings.given_endpoints(), ..PlanInput::new(evidence, &name, "") };
    let plan = planner::plan(&PlanRequest::HashCheck, &input)?;
    let stats = StepStats { hashes: Some(check.clone()), ..StepStats::default() };
    let events = [
        OperationEvent::StepEnded { step: 0, end: StepOutcome::Done, stats },
        OperationEvent::Ended(OperationOutcome::Done),
    ];
    let lines = events.iter().map(|e| JournalLine::from_event(check.at, &plan.id, &plan.steps, e));
    for line in once(JournalLine::from_plan(check.at, &plan, &current_user(&env), None)).chain(lines) {
        timeout(DIRECTORY_TIMEOUT, journal.append(line)).await??;
    }
    Ok(())
}
