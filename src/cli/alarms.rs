//! `etcdtop alarms`: lists or disarms alarms.

use clap::{Args, Subcommand, ValueHint};
use color_eyre::Result;
use serde::Serialize;

use super::connect::{is_reachable, output_format, poll_cluster, settings, settings_and_access};
use super::exit::Exit;
use super::global_args::GlobalArgs;
use super::headless::args::{ChangeArgs, parse_share};
use super::headless::{self, PlanCommand};
use super::output::{or_dash, print, print_json, table};
use super::runtime::run_async;
use crate::config::OutputFormat;
use crate::model::{Alarm, AlarmKind, ClusterId, MemberId};
use crate::ops::engine::run_options::{Permille, RunOptions};
use crate::ops::plan::PlanRequest;
use crate::poll::PollOptions;

#[derive(Debug, Subcommand)]
pub enum AlarmsCommand {
    /// List the alarms and their members
    List,
    /// Disarm alarms: NOSPACE if every db is below the threshold, CORRUPT only with --confirm
    Disarm(DisarmArgs),
}

#[derive(Args, Debug)]
pub struct DisarmArgs {
    /// Disarm NOSPACE only if every db is below this share of its quota
    #[arg(long, value_name = "SHARE", default_value = "0.9", value_hint = ValueHint::Other, value_parser = parse_share)]
    disarm_threshold: Permille,
    #[command(flatten)]
    pub(super) change: ChangeArgs,
}

#[derive(Serialize)]
struct AlarmsJson {
    cluster_id: Option<ClusterId>,
    /// `null` if no member responded, which is not the same as no alarms.
    alarms: Option<Vec<AlarmJson>>,
}

#[derive(Serialize)]
struct AlarmJson {
    alarm: AlarmKind,
    /// `null` if the alarm is for the whole cluster.
    member_id: Option<MemberId>,
    member: String,
}

pub(super) fn run(global: &GlobalArgs, command: Option<&AlarmsCommand>) -> Result<Exit> {
    let Some(AlarmsCommand::Disarm(args)) = command else { return list(global) };
    let options = RunOptions { disarm_below: Some(args.disarm_threshold), ..args.change.options() };
    let command = PlanCommand { name: "alarms disarm", args: &args.change, options };
    headless::run(&settings(global)?, &command, |_| Ok(PlanRequest::Disarm))
}

fn list(global: &GlobalArgs) -> Result<Exit> {
    let (settings, access) = settings_and_access(global)?;
    let (_, view) = run_async(async {
        let mut options = PollOptions::discover(&settings, access).await?;
        options.metrics_interval = None;
        poll_cluster(&settings, options).await
    })?;
    let is_reachable = is_reachable(&view);
    let alarm = |a: &Alarm| AlarmJson {
        alarm: a.kind,
        member_id: MemberId::non_zero(a.member.0),
        member: view.name_of(a.member),
    };
    let alarms: Vec<_> = view.alarms.iter().map(alarm).collect();
    if output_format(&settings) != OutputFormat::Table {
        print_json(&AlarmsJson { cluster_id: view.cluster_id, alarms: is_reachable.then_some(alarms) })?;
    } else if alarms.is_empty() {
        stderr_line!("etcdtop: {}", if is_reachable { "no alarm is raised" } else { "no member responds" });
    } else {
        let row = |a: &AlarmJson| vec![a.alarm.to_string(), a.member.clone(), or_dash(a.member_id)];
        print(&table(&["ALARM", "MEMBER", "ID"], alarms.iter().map(row), &[]))?;
    }
    Ok(if is_reachable { Exit::Done } else { Exit::Unreachable })
}
