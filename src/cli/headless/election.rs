//! The wait of a snapshot for a leader. An election takes seconds, and must not fail the nightly job.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::args::RunArgs;
use crate::cli::output::{Tone, print_row};
use crate::model::units::short_duration;
use crate::model::{ClusterEvidence, MemberId, MemberView, sentence};
use crate::ops::operations::snapshot::source::{choose_source, has_no_leader};
use crate::poll::ClusterPoller;

/// An election starts within two election timeouts, and k3s sets one of 5 s.
/// After a loss of the quorum, an operator waits this long for the first step.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);

/// Waits while the member that would send the snapshot has no leader. Returns the view to plan with.
pub async fn wait_for_leader(
    poller: &ClusterPoller,
    evidence: Arc<ClusterEvidence>,
    member: Option<MemberId>,
    args: &RunArgs,
) -> Arc<ClusterEvidence> {
    let Some(source) = source_without_leader(&evidence, member) else { return evidence };
    if args.dry_run {
        return evidence;
    }
    // Most of `--timeout` stays for the snapshot.
    let limit = args.timeout.map_or(ELECTION_TIMEOUT, |total| ELECTION_TIMEOUT.min(total / 4));
    let text = sentence!("up to {} for an election: {} has no leader", short_duration(limit), source);
    print_row(Tone::Note, "waiting", text);
    let mut views = poller.views();
    let elected = views.wait_for(|evidence| {
        let source = choose_source(evidence, member, &[]);
        source.is_some_and(|m| m.state.is_responding() && !has_no_leader(evidence, m))
    });
    let _ = timeout(limit, elected).await;
    poller.handle().view()
}

fn source_without_leader(evidence: &ClusterEvidence, member: Option<MemberId>) -> Option<&MemberView> {
    choose_source(evidence, member, &[]).filter(|m| has_no_leader(evidence, m))
}
