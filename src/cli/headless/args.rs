//! The flags of commands that carry out a plan.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueHint};
use color_eyre::eyre::{Result, bail};
use tokio::time::Instant;

use crate::cli::output;
use crate::config::parse_positive_duration;
use crate::ops::plan::run_options::{Permille, RunOptions, TimeWindow};
use crate::snapshot::RetentionPolicy;

/// Flags of every command that runs a plan.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Run options")]
pub struct RunArgs {
    /// Show the plan, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Also show passed checks and all consequences
    #[arg(long)]
    pub explain: bool,
    /// Stop after this time; a step that still runs then has an unknown outcome (exit 5)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub timeout: Option<Duration>,
    /// Write the result into this file, for the textfile collector of Prometheus' node exporter
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub metrics_file: Option<PathBuf>,
}

impl RunArgs {
    /// Starts the output threads, so that a blocked reader does not delay the operation.
    pub fn start_output(&self) {
        output::start(self.timeout.map(|limit| Instant::now() + limit));
    }
}

/// Flags of commands that change the cluster.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Run options")]
pub struct ChangeArgs {
    /// Confirm the plan; without --yes and without a terminal nothing is changed (exit 3)
    #[arg(short, long)]
    pub(super) yes: bool,
    /// The name that confirms a dangerous plan; needed to disarm CORRUPT, and for a deletion, removal or
    /// check with a warning
    #[arg(long, value_name = "NAME", value_hint = ValueHint::Other)]
    pub(super) confirm: Option<String>,
    /// Maintenance window for steps that block clients: 02:00-04:00, or 02:00-04:00Z for UTC
    #[arg(long, value_name = "SPAN", value_hint = ValueHint::Other, value_parser = TimeWindow::parse)]
    window: Option<TimeWindow>,
    #[command(flatten)]
    pub run: RunArgs,
    /// Only `snapshot save` has it: which old snapshots of the cluster to keep. The others are removed first.
    #[arg(skip)]
    pub(super) retention: Option<RetentionPolicy>,
}

impl ChangeArgs {
    /// For `snapshot save`, which does not change the cluster, so that it needs no confirmation.
    pub fn for_snapshot(run: RunArgs, retention: RetentionPolicy) -> Self {
        Self { run, retention: Some(retention), ..Self::default() }
    }

    /// The run options that every command has.
    pub fn options(&self) -> RunOptions {
        RunOptions { window: self.window, ..RunOptions::default() }
    }
}

/// Flags of the commands that defragment.
#[derive(Args, Debug)]
pub struct RollingArgs {
    /// Move the leader first, or never [default: only if leases can expire]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", hide_possible_values = true)]
    pub move_leader: Option<bool>,
    /// Disarm NOSPACE only below this fraction of the quota
    #[arg(long, value_name = "SHARE", default_value = "0.9", value_hint = ValueHint::Other, value_parser = parse_share)]
    #[arg(alias = "disalarm-threshold")]
    disarm_threshold: Permille,
    /// Stop if a defragmentation blocks a member for longer than this
    #[arg(long, value_name = "DURATION", value_hint = ValueHint::Other, value_parser = parse_positive_duration)]
    max_stall: Option<Duration>,
    /// Accept a stall for which the liveness probe may kill etcd
    #[arg(long)]
    ignore_liveness_probe: bool,
}

impl RollingArgs {
    pub fn options(&self, change: &ChangeArgs) -> RunOptions {
        let disarm_below = Some(self.disarm_threshold);
        RunOptions {
            disarm_below,
            max_stall: self.max_stall,
            ignores_liveness_probe: self.ignore_liveness_probe,
            ..change.options()
        }
    }
}

/// Parses a share between 0 and 1, such as `0.9`.
pub fn parse_share(text: &str) -> Result<Permille> {
    let Ok(share @ 0.001..=1.0) = text.trim().parse::<f64>() else {
        bail!("{text:?} is not a fraction of the quota: use a number above 0 and up to 1, such as 0.9");
    };
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // at most a thousand
    Ok(Permille((share * 1_000.0).round() as u16))
}

#[derive(Clone, Debug)]
pub struct PlanCommand<'a> {
    pub name: &'static str,
    pub args: &'a ChangeArgs,
    pub options: RunOptions,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_is_parsed_in_thousandths() {
        for (text, permille) in [("0.9", 900), ("1", 1_000), ("0.855", 855), (" .5", 500)] {
            assert_eq!(parse_share(text).unwrap(), Permille(permille), "{text}");
        }
        for text in ["0", "1.1", "-0.5", "90%", "NaN", "inf", ""] {
            assert!(parse_share(text).is_err(), "{text}");
        }
    }
}
