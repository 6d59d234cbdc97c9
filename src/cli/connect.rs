//! Turns the global flags into settings and connections.

use std::io::IsTerminal;
use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use itertools::Itertools;

use super::global_args::GlobalArgs;
use super::plugin;
use super::runtime::DIRECTORY_TIMEOUT;
use crate::advice::change::Change;
use crate::cli::other_tools::FORMAT_ADVICE;
use crate::cli::output::{set_color, warn_about_files};
use crate::config::{
    HostFiles, Inputs, Origin, OutputFormat, Settings, env, journal_directory, load, load_for_pods,
    load_without_cluster,
};
use crate::diagnose::{Diagnoser, Sources};
use crate::etcd::{ConnectionOptions, Dialer};
use crate::model::text::printable;
use crate::model::{
    ClusterEvidence, ClusterView, Conflict, Endpoint, MemberState, Part, Sentence, Verdict, sentence,
};
use crate::ops::journal::history::{self, OperationHistory};
use crate::ops::plan::conditions::{self, Refusal};
use crate::os::activity::Activity;
use crate::os::blocking::call_with_timeout;
use crate::poll::{ClusterPoller, PollOptions, known_members};

pub fn inputs(global: &GlobalArgs) -> Inputs<'static> {
    Inputs {
        flags: global.flags(),
        // In the plugin, `--context` names a context of the kubeconfig.
        context: if global.plugin.is_active { None } else { global.context.clone() },
        config: global.config.clone(),
        env: &env,
        host: HostFiles::this(),
    }
}

/// The settings of a command that connects to a cluster.
/// The plugin may ask the user whether it can create a pod.
pub fn settings(global: &GlobalArgs) -> Result<Settings> {
    let mut settings = settings_without_connection(global)?;
    plugin::add_certificates(global, &mut settings)?;
    Ok(settings)
}

/// The settings of a command that only prints them. The plugin reads no certificates.
pub fn settings_without_connection(global: &GlobalArgs) -> Result<Settings> {
    let inputs = inputs(global);
    let mut settings = if global.plugin.is_active { load_for_pods(&inputs) } else { load(&inputs) }?;
    if global.plugin.is_active {
        plugin::find_pods(global, &mut settings)?;
    }
    super::logging::start(&settings);
    set_color(settings.color.value);
    Ok(settings)
}

/// The settings of a command that does not connect to a cluster.
pub fn settings_without_cluster(global: &GlobalArgs) -> Result<Settings> {
    let settings = load_without_cluster(&inputs(global))?;
    super::logging::start(&settings);
    set_color(settings.color.value);
    Ok(settings)
}

pub fn print_warnings(settings: &Settings) {
    for warning in &settings.warnings {
        warning!("{warning}");
    }
    warn_about_files();
}

/// Prints the warnings, and the cluster that etcdtop has chosen, for a command whose output does not name it.
pub fn warn(settings: &Settings) {
    print_warnings(settings);
    if let Origin::Host { what, path } = &settings.endpoints.origin {
        note!(
            "found {} on this host ({what}, {}); use --endpoints for another cluster",
            settings.endpoints.value.iter().join(","),
            path.display()
        );
    }
}

/// The value of `--output`. The default is a table.
pub fn output_format(settings: &Settings) -> OutputFormat {
    settings.output.as_ref().map_or(OutputFormat::Table, |o| o.value)
}

/// The value of `--write-out`, for a command that prints the output of etcdctl.
pub fn write_out(global: &GlobalArgs) -> Option<String> {
    global.output.clone().or_else(|| env("ETCDCTL_WRITE_OUT").filter(|format| !format.is_empty()))
}

/// Like [`output_format`], for a command that prints the JSON of etcdctl.
pub fn etcdctl_format(global: &GlobalArgs, settings: &Settings) -> Result<OutputFormat> {
    match write_out(global).as_deref() {
        Some("json") => Ok(OutputFormat::Json),
        None | Some("simple" | "table" | "jsonl") => Ok(output_format(settings)),
        // clap has checked the flag.
        Some(other) => Err(usage_error!("ETCDCTL_WRITE_OUT={other} is not supported: {FORMAT_ADVICE}")),
    }
}

/// The connection options. Asks for the password if it is missing and there is a terminal.
pub fn access(settings: &Settings) -> Result<ConnectionOptions> {
    ConnectionOptions::with_prompt(settings, |user| {
        if !std::io::stdin().is_terminal() {
            return Err(usage_error!(
                "user {} ({}) has no password and there is no terminal to ask: set ETCDTOP_PASSWORD or \
                 password_file",
                user.value,
                user.origin
            ));
        }
        let user = printable(&user.value);
        let cluster = settings.selector();
        Ok(rpassword::prompt_password(format!("password of {user} for {}: ", printable(&cluster)))?)
    })
}

/// Loads the settings of a command that connects to a cluster, prints their warnings, and returns them with
/// [`access`].
pub fn settings_and_access(global: &GlobalArgs) -> Result<(Settings, ConnectionOptions)> {
    let settings = settings(global)?;
    warn(&settings);
    let access = access(&settings)?;
    Ok((settings, access))
}

/// How long the first poll may take: one connection, one call, and a second for member list and metrics.
pub fn first_poll_timeout(options: &PollOptions) -> Duration {
    let access = options.dialer.options();
    let start =
        options.endpoints.first().map_or(Duration::ZERO, |endpoint| options.dialer.start_timeout(endpoint));
    start + access.dial_timeout + access.command_timeout + Duration::from_secs(1)
}

/// Polls a cluster until the state of every member is known.
pub async fn poll_cluster(
    settings: &Settings,
    options: PollOptions,
) -> Result<(ClusterPoller, Arc<ClusterEvidence>)> {
    let (poll, view) = first_poll(settings, options).await?;
    print_endpoint_hint(settings, &view);
    Ok((poll, view))
}

/// Compares the first view with earlier runs, and remembers it for later ones.
pub async fn remember_cluster(
    settings: &Settings,
    poll: &ClusterPoller,
    view: Arc<ClusterEvidence>,
) -> Arc<ClusterEvidence> {
    let view = poll.handle().check_memory(view).await;
    known_members::remember(settings, &view);
    view
}

/// Like [`poll_cluster`], but prints nothing.
pub async fn first_poll(
    settings: &Settings,
    options: PollOptions,
) -> Result<(ClusterPoller, Arc<ClusterEvidence>)> {
    let (poll, view) = wait_for_members(options).await?;
    let view = remember_cluster(settings, &poll, view).await;
    Ok((poll, view))
}

/// Like [`first_poll`], without [`remember_cluster`].
pub async fn wait_for_members(options: PollOptions) -> Result<(ClusterPoller, Arc<ClusterEvidence>)> {
    let limit = first_poll_timeout(&options);
    let poll = ClusterPoller::start(options);
    let view = Activity::new("waiting for the members").run(poll.wait_complete(limit)).await;
    require_one_cluster(&view)?;
    Ok((poll, view))
}

/// Says how to reach other members, if the only endpoint does not respond.
pub fn endpoint_hint(settings: &Settings, evidence: &ClusterEvidence) -> Option<Sentence> {
    let endpoint = only_endpoint(evidence)?;
    match settings.endpoints.origin {
        Origin::Flag(_) | Origin::Env(_) => Some(sentence!(
            "only {endpoint} was asked, and it does not respond; if another member runs, use its \
             endpoint: --endpoints HOST:2379; on the host of a member, run diagnose without --endpoints"
        )),
        Origin::Default if evidence.local_etcd.is_none() => Some(sentence!(
            "no endpoint was given or found on this host; use --endpoints, or kubectl etcdtop \
             with a kubeconfig. If kubectl lacks that plugin: {}",
            Part::Command(r#"ln -s etcdtop "$(dirname "$(command -v etcdtop)")/kubectl-etcdtop""#.into())
        )),
        _ => None,
    }
}

pub fn print_endpoint_hint(settings: &Settings, evidence: &ClusterEvidence) {
    if let Some(hint) = endpoint_hint(settings, evidence) {
        note!("{hint}");
    }
}

/// A cluster after its first poll. The polls go on until `poller` is dropped.
pub struct PolledCluster {
    pub poller: ClusterPoller,
    pub evidence: Arc<ClusterEvidence>,
    pub dialer: Dialer,
}

impl PolledCluster {
    pub async fn connect(settings: &Settings, access: ConnectionOptions) -> Result<Self> {
        let options = PollOptions::discover(settings, access).await?;
        let dialer = options.dialer.clone();
        let (poller, evidence) = poll_cluster(settings, options).await?;
        Ok(Self { poller, evidence, dialer })
    }
}

/// Reads the journal of the polled cluster. `None` if its disk does not respond.
pub fn read_journal(view: &ClusterView) -> Option<OperationHistory> {
    let Some(cluster) = view.cluster_id else { return Some(OperationHistory::default()) };
    call_with_timeout(DIRECTORY_TIMEOUT, move || history::read(&journal_directory(), cluster))
}

pub fn is_reachable(view: &ClusterView) -> bool {
    view.responding().next().is_some()
}

/// The endpoint, if only one was asked and did not return the member list. The cluster may still work.
fn only_endpoint(view: &ClusterView) -> Option<&Endpoint> {
    let [m] = view.members.as_slice() else { return None };
    let is_down = !m.state.is_responding() && view.member_count() == 0;
    // Wrong certificates and passwords are wrong for the other members, too.
    if !is_down || matches!(m.state, MemberState::Tls | MemberState::Auth) {
        return None;
    }
    m.endpoint.as_ref()
}

/// Returns an error if the endpoints belong to two clusters. The status of only one of them could mislead.
pub fn require_one_cluster(evidence: &ClusterEvidence) -> Result<()> {
    let mut others = Vec::new();
    for conflict in &evidence.conflicts {
        if let Conflict::OtherCluster { endpoint, cluster_id } = conflict {
            others.push(format!("{endpoint} belongs to {}", evidence.other_cluster(*cluster_id)));
        }
    }
    match evidence.cluster_id {
        Some(id) if !others.is_empty() => Err(usage_error!(
            "the endpoints belong to different clusters: {}, the others to {id}; {}",
            others.join(", "),
            evidence.other_cluster_advice()
        )),
        _ => Ok(()),
    }
}

/// Returns what has changed and the next step, if a job finds another cluster than last time.
pub fn describe_change(evidence: &ClusterEvidence) -> Option<Refusal> {
    let reason = format!("since the last run, {}", evidence.alarming_change()?.describe());
    let accept = Change::new("accept it")
        .by_shell(evidence.connection.etcdtop("diagnose --accept-change"))
        .only_if("if the change is intended");
    Some(Refusal::new(reason, conditions::diagnose(evidence).then(accept)))
}

/// Returns the verdict of one poll, for the message of a command that cannot go on.
pub fn first_verdict(evidence: &ClusterEvidence) -> Verdict {
    Diagnoser::once(evidence, &Sources::default()).verdict().clone()
}

pub fn verdict_line(verdict: &Verdict) -> Sentence {
    let colon = if verdict.reason.is_empty() { "" } else { ": " };
    sentence!("{}{colon}{}", &verdict.headline, &verdict.reason)
}
