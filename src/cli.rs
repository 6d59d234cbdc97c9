//! The command line: parses the arguments, runs one of the `commands`, and reports its error.

/// Prints a line on standard error. Unlike `eprintln!` it does not panic if the reader is gone or the disk is
/// full, because a panic would interrupt an operation.
macro_rules! stderr_line {
    ($($words:tt)*) => { $crate::cli::output::write_stderr_line(format_args!($($words)*)) };
}

/// Prints a row with a label on standard error. A `Part::Command` in the arguments stays whole.
macro_rules! message {
    ($tone:ident, $label:literal, $($words:tt)*) => {
        $crate::cli::output::print_row(
            $crate::cli::output::Tone::$tone,
            $label,
            $crate::model::Sentence::from_format(format_args!($($words)*)),
        )
    };
}

macro_rules! note {
    ($($words:tt)*) => { message!(Note, "note", $($words)*) };
}

macro_rules! warning {
    ($($words:tt)*) => { message!(Warning, "warning", $($words)*) };
}

/// Prints an error for which the command chooses the exit code itself.
macro_rules! failure {
    ($($words:tt)*) => { message!(Critical, "error", $($words)*) };
}

/// An error that the user made. The command exits with 2.
macro_rules! usage_error {
    ($($words:tt)*) => {
        color_eyre::Report::new($crate::config::ConfigError::Usage(
            $crate::model::Sentence::from_format(format_args!($($words)*)),
        ))
    };
}

mod args;
mod collector;
mod commands;
mod connect;
mod exit;
mod first_line;
mod global_args;
mod headless;
mod help;
mod logging;
mod manual;
mod other_tools;
mod output;
mod plugin;
mod runtime;
mod screen;

pub use args::{Cli, Command};
pub use exit::Exit;
pub use output::install_error_reports;

use color_eyre::{Report, Result};

use crate::config::check_variables;
use crate::host::keep_stored_setups;
use crate::model::Part;
use crate::model::text::quoted_path;
use crate::os::mounts;
use commands::inspect::{endpoint, health, status, upgrade_check};
use commands::keys::{self, get};
use commands::maintain::{alarms, check, compact, defrag, delete, member, move_leader, recover};
use commands::snapshot::{self, SnapshotCommand};
use commands::{config, dashboard, diagnose, fleet, lab, record, replay};
use global_args::GlobalArgs;
use other_tools::{CommandLine, DEBUG_ADVICE, unread_name};

/// Runs the command. Prints its error, if any, on standard error.
pub fn run(cli: &Cli) -> Exit {
    let prints_verdict = match &cli.command {
        Some(Command::Diagnose(args)) => !args.watch,
        command => matches!(command, Some(Command::Status | Command::Health)),
    };
    if prints_verdict {
        output::postpone_messages();
    }
    let exit = run_command(cli).unwrap_or_else(|error| report_error(cli, &error));
    output::warn_about_files();
    output::activity_line::stop();
    output::print_postponed_messages();
    logging::flush();
    output::flush();
    mounts::stop_probe();
    exit
}

/// Prints the error, notes it in `--metrics-file`, and returns its exit code.
fn report_error(cli: &Cli, error: &Report) -> Exit {
    output::warn_about_files();
    output::write_error(error);
    if let Some(Command::Snapshot { command: SnapshotCommand::Save(args) }) = &cli.command
        && args.json_error
    {
        output::warn_if_unwritten(output::print_json(&fleet::save::SaveEvent::Error {
            reason: format!("{error:#}"),
        }));
    }
    let is_plugin =
        matches!(cli.command, Some(Command::Health | Command::Diagnose(_) | Command::UpgradeCheck(_)));
    let exit = if is_plugin { Exit::PLUGIN_ERROR } else { Exit::from_error(error) };
    if let Some((command, file)) = cli.command.as_ref().and_then(Command::metrics_file) {
        headless::metrics::write_failed_start(file, command, cli.global.context.as_deref(), exit);
    }
    exit
}

fn run_command(cli: &Cli) -> Result<Exit> {
    let global = &cli.global;
    if let (Some(file), Some(command)) = (&global.record, &cli.command)
        && !matches!(command, Command::Lab(_))
    {
        return Err(usage_error!(
            "--record {} works with the dashboard and a lab; without a screen use {}",
            file.display(),
            Part::Command(format!("etcdtop record {}", quoted_path(file)))
        ));
    }
    cli.check_plugin_flags()?;
    if matches!(cli.command, Some(Command::Status | Command::Health | Command::Endpoint(_) | Command::Get(_)))
    {
        keep_stored_setups();
    }
    if !matches!(cli.command, Some(Command::Flags | Command::Completions { .. } | Command::Man { .. })) {
        warn_about_unused_input(global)?;
    }
    if !matches!(cli.command, None | Some(Command::Lab(_) | Command::Replay(_) | Command::Record(_))) {
        output::activity_line::start();
    }
    if let Some(Command::Snapshot { command }) = &cli.command {
        command.wait_for_config(global)?;
    }
    let can_read_fleet = matches!(cli.command, None | Some(Command::Diagnose(_)));
    if global.all_contexts || can_read_fleet && fleet::is_implied(global) {
        return run_for_fleet(cli);
    }
    let Some(command) = &cli.command else { return dashboard::run(global) };
    match command {
        Command::Status => status::run(global),
        Command::Health => health::run(global),
        Command::Endpoint(args) => endpoint::run(global, args),
        Command::Diagnose(args) => diagnose::run(global, args),
        Command::UpgradeCheck(args) => upgrade_check::run(global, args),
        Command::Alarms { command } => alarms::run(global, command.as_ref()),
        Command::Check { command: check::CheckCommand::Perf(args) } => check::run(global, args),
        Command::Compact(args) => compact::run(global, args),
        Command::Defrag(args) => defrag::run(global, args),
        Command::Delete(args) => delete::run(global, args),
        Command::Recover { command } => recover::run(global, command),
        Command::Member { command } => member::run(global, command),
        Command::MoveLeader(args) => move_leader::run(global, args),
        Command::Snapshot { command } => snapshot::run(global, command),
        Command::Keys(args) => keys::run(global, args),
        Command::Writers(args) => keys::writers::run(global, args),
        Command::Get(args) => get::run(global, args),
        Command::Record(args) => record::run(global, args),
        Command::Replay(args) => replay::run(global, args),
        Command::Lab(args) => lab::run(global, args),
        Command::Config { command } => config::run(global, command),
        Command::Flags => manual::print_flags(),
        Command::Completions { shell } => manual::print_completions(*shell),
        Command::Man { dir } => manual::man(dir.as_deref()),
    }
}

fn warn_about_unused_input(global: &GlobalArgs) -> Result<()> {
    if global.debug == Some(true) {
        warning!("--debug has no effect: {DEBUG_ADVICE}");
    }
    let variables = std::env::vars_os().filter(|(_, value)| !value.is_empty());
    let names: Vec<_> = variables.filter_map(|(name, _)| name.into_string().ok()).collect();
    // Most runs have no such variable, and need no second grammar.
    if names.iter().any(|name| unread_name(name).is_some()) {
        let grammar = Cli::grammar();
        let line = CommandLine::new(&grammar, std::env::args_os().collect());
        for warning in names.iter().filter_map(|name| line.check_variable(&grammar, name)) {
            warning!("{warning}");
        }
    }
    for warning in check_variables(names)? {
        warning!("{warning}");
    }
    Ok(())
}

fn run_for_fleet(cli: &Cli) -> Result<Exit> {
    let global = &cli.global;
    if global.context.is_some() {
        return Err(usage_error!("--all-contexts and --context cannot be combined: remove one of them"));
    }
    let Some(command) = &cli.command else { return fleet::show(global) };
    match command {
        Command::Status => fleet::reports::status(global),
        Command::Health => fleet::reports::health(global),
        Command::Diagnose(args) if args.watch => Err(usage_error!(
            "--all-contexts and --watch: use {} to watch all of them",
            Part::Command("etcdtop --all-contexts".into())
        )),
        Command::Diagnose(args) => fleet::reports::diagnose(global, args),
        Command::Snapshot { command: SnapshotCommand::Save(args) } => fleet::save::run(global, args),
        _ => Err(usage_error!(
            "--all-contexts works with the dashboard, status, health, diagnose and snapshot save; for \
             other commands use --context NAME"
        )),
    }
}
