//! `snapshot restore` for a `StatefulSet`.

use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::{WrapErr, eyre};
use jiff::Timestamp;
use tokio::time::{sleep, timeout};

use super::steps::RestoreRunArgs;
use super::text::{format_plan, format_result, print_failure, print_refusal, print_success};
use crate::advice::change::{Change, harmless};
use crate::advice::guide::GuideLine;
use crate::cli::connect::{access, first_poll_timeout, require_one_cluster};
use crate::cli::exit::Exit;
use crate::cli::headless::text::add_guide;
use crate::cli::output::{TextReport, Tone, print_row};
use crate::config::Settings;
use crate::etcd::ConnectionOptions;
use crate::model::keys::revisions::format_revision;
use crate::model::{ClusterEvidence, MemberStatus, Part, sentence};
use crate::ops::engine::launch::access_mode;
use crate::ops::operations::restore::{ExpectedCluster, GuidedRecovery, GuidedRequest};
use crate::ops::plan::CheckResult;
use crate::poll::{ClusterPoller, PollOptions, known_members};

const WAIT_TIMEOUT: Duration = Duration::from_secs(3600);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(settings: &Settings, args: &RestoreRunArgs, request: GuidedRequest) -> Result<Exit> {
    // An etcd that happens to run on a laptop is not the cluster.
    let has_endpoints = !settings.is_for_this_host();
    let access = if has_endpoints { Some(access(settings)?) } else { None };
    let view = first_view(settings, access.as_ref()).await?;
    let mut recovery = GuidedRecovery::new(request, &view);
    recovery.checks.check_read_only(&access_mode(settings), args.dry_run);
    let mut report = recovery.report();
    if let Some(reason) = recovery.checks.first(CheckResult::Block) {
        return print_refusal(settings, &report, args.explain, &reason);
    }
    let mut plan = format_plan(&report, args.plan_form(), args.explain);
    let guide = recovery.guide();
    let mut steps = TextReport::default();
    add_guide(&mut steps, "by hand", &guide);
    let guide = guide.iter().map(GuideLine::to_string).collect();
    if args.dry_run {
        report.guide = guide;
        plan.append(steps);
        return print_success(settings, &report, &plan);
    }
    plan.print_on_stderr();
    if let Err(reason) = args.confirmation().confirm_restore(&report.member, &recovery.checks) {
        return print_failure(settings, &report, Exit::Refused, &reason.into());
    }
    report.guide = guide;
    steps.print_on_stderr();
    let Some(access) = access else {
        let reason = "etcdtop has no endpoint of this cluster. After the steps, run etcdtop diagnose on it";
        return print_failure(settings, &report, Exit::Unknown, &reason.into());
    };

    let advice = "for the new cluster. Run the steps in another terminal. Ctrl-C ends only the wait";
    print_row(Tone::Note, "waiting", advice);
    let diagnose = view.connection.etcdtop("diagnose");
    let result = timeout(WAIT_TIMEOUT, Box::pin(wait(settings, &access, &recovery.expected))).await;
    let status = match result.unwrap_or_else(|_| Err(eyre!("no new cluster was seen for an hour"))) {
        Ok(status) => status,
        Err(e) => {
            let reason = sentence!("{e:#}. Run {}", Part::Command(diagnose));
            return print_failure(settings, &report, Exit::Failed, &reason.into());
        }
    };
    report.cluster_id = Some(status.cluster_id);
    report.revision = Some(status.revision);
    let revision = format_revision(status.revision);
    let check = harmless!("check all members").by_shell(diagnose);
    report.next = Change::new("finish the remaining steps").measured().then(check);
    let result = format!("the new cluster has a leader, and revision {revision}");
    print_success(settings, &report, &format_result(&report, result))
}

/// The guide is also needed if the certificates are lost, so that is no error.
async fn first_view(settings: &Settings, access: Option<&ConnectionOptions>) -> Result<Arc<ClusterEvidence>> {
    if let Some(access) = access {
        match poll_once(settings, access).await {
            Ok((_, view)) => return require_one_cluster(&view).map(|()| view),
            Err(e) => warning!("{e}"),
        }
    }
    let connection = settings.connection_flags(&settings.endpoints.value);
    Ok(Arc::new(ClusterEvidence { connection, ..ClusterEvidence::empty(Timestamp::now()) }))
}

/// A poller stays with its first cluster and its certificates, and a restore can change both.
async fn poll_once(
    settings: &Settings,
    access: &ConnectionOptions,
) -> Result<(ClusterPoller, Arc<ClusterEvidence>)> {
    let options =
        PollOptions { metrics_interval: None, ..PollOptions::discover(settings, access.clone()).await? };
    let limit = first_poll_timeout(&options);
    let poller = ClusterPoller::start(options);
    let view = poller.wait_complete(limit).await;
    Ok((poller, view))
}

/// Waits for the new cluster, and remembers it if it has the expected data.
async fn wait(
    settings: &Settings,
    access: &ConnectionOptions,
    expected: &ExpectedCluster,
) -> Result<MemberStatus> {
    loop {
        sleep(POLL_INTERVAL).await;
        let Ok((poller, mut view)) = poll_once(settings, access).await else { continue };
        if view.leader.is_none() {
            continue;
        }
        let poll = poller.handle();
        let healthy: Vec<_> = view.voters().filter(|m| m.state.is_healthy()).collect();
        let connection = healthy.iter().find_map(|m| poll.connection(m.endpoint.as_ref()?));
        let Some(connection) = connection else { continue };
        let Some(status) = expected.check(&view, &connection).await? else { continue };
        poll.accept_change(Arc::make_mut(&mut view))
            .await
            .wrap_err("the new cluster runs, but cannot be remembered")?;
        known_members::remember(settings, &view);
        return Ok(status);
    }
}
