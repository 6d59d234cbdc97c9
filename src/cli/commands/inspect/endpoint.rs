//! `etcdtop endpoint`: the output and the exit codes of etcdctl 3.5, because scripts read them.
//!
//! `health` judges the whole cluster. As the condition of a backup, it would stop that for a warning.

use std::iter::once;

use clap::{Args, ValueEnum};
use color_eyre::Result;
use color_eyre::eyre::bail;
use futures_util::future::join_all;
use itertools::Itertools;
use serde_json::{Value, json};

use crate::cli::connect::{etcdctl_format, poll_cluster, settings_and_access, write_out};
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::{or_dash, prefixed, print_result};
use crate::cli::runtime::run_async;
use crate::config::Settings;
use crate::etcd::Dialer;
use crate::model::text::printable;
use crate::model::{Bytes, Endpoint, MemberState, MemberStatus, Term};
use crate::poll::PollOptions;

const STATUS_COLUMNS: &[&str] = &[
    "ENDPOINT",
    "ID",
    "VERSION",
    "DB SIZE",
    "IS LEADER",
    "IS LEARNER",
    "RAFT TERM",
    "RAFT INDEX",
    "RAFT APPLIED INDEX",
    "ERRORS",
];
const HEALTH_COLUMNS: &[&str] = &["ENDPOINT", "HEALTH", "TOOK", "ERROR"];

#[derive(Args, Debug)]
pub struct EndpointArgs {
    /// What to ask each endpoint
    query: EndpointQuery,
    /// Ask all members, not only --endpoints
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    cluster: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum EndpointQuery {
    Status,
    Health,
}

/// The response of one endpoint in each output format of etcdctl.
struct EndpointReport {
    line: String,
    row: Vec<String>,
    json: Value,
}

pub fn run(global: &GlobalArgs, args: &EndpointArgs) -> Result<Exit> {
    let (settings, access) = settings_and_access(global)?;
    let format = etcdctl_format(global, &settings)?;
    run_async(async {
        let options = PollOptions::discover(&settings, access).await?;
        let mut asked = options.endpoints.iter().map(|endpoint| (endpoint.clone(), None)).collect_vec();
        if args.cluster == Some(true) {
            asked = poll_members(&settings, options.clone()).await?;
        }
        let replies = join_all(asked.iter().map(async |(endpoint, polled)| match (args.query, polled) {
            (EndpointQuery::Status, Some(status)) => Ok(report_status(endpoint, status)),
            (EndpointQuery::Status, None) => read_status(&options.dialer, endpoint).await,
            (EndpointQuery::Health, _) => read_health(&options.dialer, endpoint).await,
        }));
        let mut exit = Exit::Done;
        let mut answers = Vec::new();
        let mut lines = Vec::new();
        for ((endpoint, _), answer) in asked.iter().zip(replies.await) {
            match answer {
                Ok(EndpointReport { line, row, json }) => {
                    lines.push(line);
                    answers.push((row, json));
                }
                Err(e) => {
                    exit = Exit::Failed;
                    stderr_line!("{endpoint} is unhealthy: {e}");
                    if args.query == EndpointQuery::Health {
                        let row = vec![endpoint.to_string(), "false".into(), String::new(), e.to_string()];
                        let entry = json!({"endpoint": endpoint, "health": false, "error": e.to_string()});
                        answers.push((row, entry));
                    }
                }
            }
        }
        let (rows, entries): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
        let text = match (args.query, write_out(global).as_deref()) {
            (EndpointQuery::Status, Some("table")) => format_table(STATUS_COLUMNS, &rows),
            (EndpointQuery::Health, Some("table")) => format_table(HEALTH_COLUMNS, &rows),
            _ => prefixed("", lines),
        };
        print_result(format, &text, &entries)?;
        Ok(exit)
    })
}

/// Returns the endpoint of each started member, and its status if it has just responded.
async fn poll_members(
    settings: &Settings,
    options: PollOptions,
) -> Result<Vec<(Endpoint, Option<MemberStatus>)>> {
    let (_, view) = poll_cluster(settings, PollOptions { metrics_interval: None, ..options }).await?;
    let mut members = Vec::new();
    for m in view.members.iter().filter(|m| m.state != MemberState::Unstarted) {
        let Some(endpoint) = m.endpoint.clone() else {
            bail!("{} has no usable client URL: add one to --endpoints", m.label());
        };
        members.push((endpoint, if m.state.is_healthy() { m.status.clone() } else { None }));
    }
    Ok(members)
}

async fn read_status(dialer: &Dialer, endpoint: &Endpoint) -> Result<EndpointReport> {
    let status = dialer.connect(endpoint).await?.status(dialer.options().command_timeout).await?;
    Ok(report_status(endpoint, &status))
}

fn report_status(endpoint: &Endpoint, s: &MemberStatus) -> EndpointReport {
    let MemberStatus { member_id, version, is_learner, raft_term: Term(term), .. } = s;
    let row = vec![
        endpoint.to_string(),
        format!("{:x}", member_id.0),
        version.to_string(),
        or_dash(s.db_size.map(decimal_size)),
        (s.leader == Some(*member_id)).to_string(),
        is_learner.to_string(),
        term.to_string(),
        s.raft_index.0.to_string(),
        s.raft_applied_index.0.to_string(),
        s.errors.iter().join(" "),
    ];
    let status = json!({
        "header": {
            "cluster_id": s.cluster_id.0, "member_id": member_id.0, "revision": s.revision, "raft_term": term,
        },
        "version": version, "isLearner": is_learner, "leader": s.leader.map(|id| id.0),
        "dbSize": s.db_size, "dbSizeInUse": s.db_size_in_use, "dbSizeQuota": s.db_quota,
        "raftTerm": term, "raftIndex": s.raft_index, "raftAppliedIndex": s.raft_applied_index,
        "errors": if s.errors.is_empty() { None } else { Some(&s.errors) },
    });
    EndpointReport { line: row.join(", "), row, json: json!({"Endpoint": endpoint, "Status": status}) }
}

/// As in etcdctl, any alarm is an error.
async fn read_health(dialer: &Dialer, endpoint: &Endpoint) -> Result<EndpointReport> {
    let limit = dialer.options().command_timeout;
    let connection = dialer.connect(endpoint).await?;
    let took = format!("{:?}", connection.time_read(limit).await?);
    // In some releases, only root may call `Status`.
    if let Some(alarm) = connection.status(limit).await.iter().flat_map(MemberStatus::alarms).next() {
        bail!("Active Alarm(s): {}", alarm.kind);
    }
    Ok(EndpointReport {
        line: format!("{endpoint} is healthy: successfully committed proposal: took = {took}"),
        json: json!({"endpoint": endpoint, "health": true, "took": took}),
        row: vec![endpoint.to_string(), "true".into(), took, String::new()],
    })
}

/// Scripts count the bars and the lines of this table.
fn format_table(columns: &[&str], rows: &[Vec<String>]) -> String {
    let mut border = String::from("+");
    let mut lines = vec![String::from("|"); rows.len() + 1];
    for (i, title) in columns.iter().enumerate() {
        let cells = once(*title).chain(rows.iter().map(|row| row[i].as_str())).map(printable).collect_vec();
        let width = cells.iter().map(|cell| cell.chars().count()).max().unwrap_or(0);
        border += &format!("{}+", "-".repeat(width + 3));
        for (line, cell) in lines.iter_mut().zip(cells) {
            *line += &format!(" {cell:width$}  |");
        }
    }
    format!("{border}\n{}\n{border}\n{}{border}\n", lines[0], prefixed("", &lines[1..]))
}

pub fn decimal_size(size: Bytes) -> String {
    let power = (size.0.max(1).ilog10() / 3).min(3);
    let value = size.share_of(Bytes(1_000_u64.pow(power)));
    format!("{value:.*} {}", usize::from(value < 10.0), ["B", "kB", "MB", "GB"][power as usize])
}
