//! The command line.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum, ValueHint};
use clap_complete::Shell;

use super::commands::config::ConfigCommand;
use super::commands::diagnose::args::DiagnoseArgs;
use super::commands::inspect::endpoint::EndpointArgs;
use super::commands::inspect::upgrade_check::UpgradeCheckArgs;
use super::commands::keys::KeysArgs;
use super::commands::keys::get::GetArgs;
use super::commands::keys::writers::WritersArgs;
use super::commands::lab::options::LabArgs;
use super::commands::maintain::alarms::AlarmsCommand;
use super::commands::maintain::check::CheckCommand;
use super::commands::maintain::compact::CompactArgs;
use super::commands::maintain::defrag::DefragArgs;
use super::commands::maintain::delete::DeleteArgs;
use super::commands::maintain::member::MemberCommand;
use super::commands::maintain::move_leader::MoveLeaderArgs;
use super::commands::maintain::recover::RecoverCommand;
use super::commands::record::RecordArgs;
use super::commands::replay::ReplayArgs;
use super::commands::snapshot::SnapshotCommand;
use super::exit::PluginStatus;
use super::global_args::{GlobalArgs, is_cluster_flag};
use super::help::{with_short_help, without_rare_flags};
use super::other_tools::{CommandLine, with_restore_first};
use super::output::set_color;
use super::plugin::given_flags;
use crate::config::{ColorChoice, env};
use crate::model::text::shell_quoted;

/// The parsed arguments of the program.
#[derive(Debug, Parser)]
#[command(
    name = "etcdtop",
    version,
    about = "The terminal cockpit for etcd: shows what is wrong with a cluster, and fixes it one safe step \
        at a time",
    after_help = after_help("etcdtop"),
    max_term_width = 110,
    // As in etcdctl, the last value of a repeated flag counts, so that scripts can append flags.
    args_override_self = true
)]
pub struct Cli {
    #[command(flatten)]
    pub global: GlobalArgs,
    /// Without a command, the dashboard starts.
    #[command(subcommand)]
    pub command: Option<Command>,
}

/// Returns whether a command refuses a global flag.
fn is_refused(flag: &str, command: &str) -> bool {
    match flag {
        "all_contexts" => !matches!(command, "status" | "health" | "diagnose" | "snapshot"),
        "output" => command == "lab",
        _ => is_cluster_flag(flag) && matches!(command, "lab" | "replay"),
    }
}

/// A flag or a command that selects the cluster without the kubeconfig, also in `kubectl etcdtop`.
enum ClusterSource {
    Flag(&'static str),
    LocalCommand(&'static str),
}

impl Cli {
    /// The command line. A command hides the global flags that it refuses.
    pub fn grammar() -> clap::Command {
        let grammar = Self::command();
        let flags: Vec<_> = grammar.get_arguments().cloned().collect();
        // clap passes a global flag on to every subcommand, unless that has a flag of the same name.
        // So a hidden one replaces it.
        grammar.mut_subcommands(|command| {
            let refused = flags.iter().filter(|flag| is_refused(flag.get_id().as_str(), command.get_name()));
            let hidden: Vec<_> = refused.map(|flag| flag.clone().hide(true)).collect();
            command.args(hidden)
        })
    }

    /// The part of [`Self::grammar`] that these arguments can use, without its help.
    /// clap copies each global flag into each command, and that takes longer than a call to etcd.
    fn grammar_for(arguments: &[OsString]) -> clap::Command {
        let whole = Self::command();
        let named = whole.get_subcommands().filter(|command| {
            let mut names = command.get_all_aliases().chain([command.get_name()]);
            names.any(|name| arguments.iter().any(|argument| argument == name))
        });
        clap::Command::new("etcdtop")
            .version(env!("CARGO_PKG_VERSION"))
            .args_override_self(true)
            .args(whole.get_arguments())
            .subcommands(named)
    }

    /// Parses the arguments of the program. Exits with 0 after `--help` and `--version`, and with 2 on wrong
    /// usage. `health`, `diagnose` and `upgrade-check` exit with 3 instead, because monitoring systems read 2
    /// as critical.
    pub fn read() -> Self {
        set_color(early_color());
        let arguments: Vec<_> = std::env::args_os().collect();
        let matches = Self::grammar_for(&arguments).try_get_matches_from(arguments);
        let mut matches = matches.unwrap_or_else(|e| parse_again(&e));
        let mut cli = Self::from_arg_matches_mut(&mut matches)
            .unwrap_or_else(|e| exit_with(&e.format(&mut grammar_of_this_run())));
        cli.global.plugin.is_active = is_started_by_kubectl() && cli.other_cluster_source().is_none();
        cli
    }

    fn other_cluster_source(&self) -> Option<ClusterSource> {
        let global = &self.global;
        if !global.endpoints.is_empty() {
            return Some(ClusterSource::Flag("--endpoints"));
        }
        if global.discovery_srv.is_some() {
            return Some(ClusterSource::Flag("--discovery-srv"));
        }
        if global.all_contexts {
            return Some(ClusterSource::Flag("--all-contexts"));
        }
        let names_pods = global.namespace.is_some() || global.plugin.selector.is_some();
        let local_command = match self.command.as_ref()? {
            Command::Recover { command: RecoverCommand::Quorum(_) } => "recover quorum",
            Command::Snapshot { command: SnapshotCommand::Restore(args) }
                if !names_pods || args.has_local_target() =>
            {
                "snapshot restore"
            }
            Command::Lab(_) => "lab",
            _ => return None,
        };
        Some(ClusterSource::LocalCommand(local_command))
    }

    /// Refuses flags for Kubernetes if this run does not use the kubeconfig.
    /// Otherwise etcdtop would connect to the wrong cluster.
    pub fn check_plugin_flags(&self) -> color_eyre::Result<()> {
        if self.global.plugin.is_active {
            return Ok(());
        }
        let mut names: Vec<_> = given_flags(&self.global).into_iter().map(|flag| flag.name).collect();
        if matches!(self.command, Some(Command::Snapshot { command: SnapshotCommand::Get(_) })) {
            names.retain(|name| *name != "namespace");
        }
        if self.global.context.is_some() && is_started_by_kubectl() {
            names.push("context");
        }
        let Some(name) = names.first() else { return Ok(()) };
        let flag = name.replace('_', "-");
        Err(match self.other_cluster_source() {
            Some(ClusterSource::Flag(other)) => usage_error!(
                "--{flag} selects a cluster in Kubernetes, and {other} selects another one: remove one of them"
            ),
            Some(ClusterSource::LocalCommand(command)) => usage_error!(
                "--{flag} does not apply: {command} works on the host where it runs. Run it there, without \
                 --{flag}"
            ),
            None => usage_error!("--{flag} is a flag of the plugin: run kubectl etcdtop instead of etcdtop"),
        })
    }
}

/// Accepts the flags of a restore before the command. Otherwise prints the help or the error, and exits.
fn parse_again(first_error: &clap::Error) -> ArgMatches {
    if first_error.kind() == ErrorKind::DisplayVersion {
        first_error.exit();
    }
    if first_error.kind() != ErrorKind::UnknownArgument {
        return grammar_of_this_run().try_get_matches().unwrap_or_else(|e| exit_with(&e));
    }
    let arguments = with_restore_first(std::env::args_os().collect());
    grammar_of_this_run().try_get_matches_from(arguments).unwrap_or_else(|e| exit_with(&e))
}

/// Returns the command line with the program name and the help that this run needs.
fn grammar_of_this_run() -> clap::Command {
    let grammar = with_program_name(Cli::grammar(), std::env::args_os().next().as_deref());
    let grammar = without_rare_flags(grammar).color(match early_color() {
        ColorChoice::Auto => clap::ColorChoice::Auto,
        ColorChoice::Always => clap::ColorChoice::Always,
        ColorChoice::Never => clap::ColorChoice::Never,
    });
    if std::env::args_os().any(|a| a == "-h") { with_short_help(grammar, &GROUPS) } else { grammar }
}

/// Returns `--color` for the errors that come before the settings, also if clap rejects the arguments.
fn early_color() -> ColorChoice {
    let arguments = std::env::args_os().map(|a| a.to_string_lossy().into_owned());
    let mut arguments = arguments.take_while(|a| a != "--");
    let mut value = env("ETCDTOP_COLOR");
    while let Some(argument) = arguments.next() {
        if argument == "--color" {
            value = arguments.next();
        } else if let Some(text) = argument.strip_prefix("--color=") {
            value = Some(text.to_owned());
        }
    }
    value.and_then(|text| ColorChoice::from_str(&text, false).ok()).unwrap_or(ColorChoice::Auto)
}

/// Prints help, version or a usage error with a suggestion, and exits.
fn exit_with(e: &clap::Error) -> ! {
    if !e.use_stderr() {
        e.exit();
    }
    let messages = CommandLine::new(&Cli::grammar(), std::env::args_os().collect()).explain(e);
    if messages.is_empty() {
        // If the message cannot be printed, the exit code is enough.
        let _ = e.print();
    }
    for message in &messages {
        failure!("{message}");
    }
    // `std::env::args` would panic on a file name that is not UTF-8.
    let arguments = std::env::args_os().skip(1).map(|a| a.to_string_lossy().into_owned());
    let arguments: Vec<_> = arguments.collect();
    let invalid = [ContextKind::InvalidSubcommand, ContextKind::InvalidArg];
    let invalid = invalid.into_iter().find_map(|kind| match e.get(kind)? {
        ContextValue::String(text) => Some(text.as_str()),
        _ => None,
    });
    if messages.is_empty()
        && let Some(command) = invalid.and_then(|invalid| suggest(invalid, &arguments))
    {
        stderr_line!("");
        stderr_line!("  did you mean: {command}");
    }
    let is_plugin = arguments.iter().any(|a| a == "health" || a == "diagnose" || a == "upgrade-check");
    std::process::exit(if is_plugin { PluginStatus::Unknown as i32 } else { e.exit_code() })
}

/// What to write in place of `invalid`, the first argument that etcdtop does not know.
fn suggest(invalid: &str, arguments: &[String]) -> Option<String> {
    if arguments.iter().any(|a| a == "defrag") && !invalid.starts_with('-') {
        return Some(format!("--member {}", shell_quoted(invalid)));
    }
    if arguments.iter().any(|a| a == "hashkv") {
        return Some("diagnose --hashkv".into());
    }
    if invalid == "del" {
        return Some("delete KEY, or delete --prefix PREFIX".into());
    }
    if invalid == "version" {
        return Some("--version".into());
    }
    if matches!(invalid, "put" | "watch" | "txn" | "lease" | "user" | "role" | "auth") {
        return Some("etcdctl, which puts keys and changes users; etcdtop does not".into());
    }
    // Other words with a colon may have a password, such as `root:secret`.
    let has_port = invalid.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if has_port && !invalid.contains('@') {
        return Some(format!("etcdtop --endpoints {}", shell_quoted(invalid)));
    }
    None
}

fn is_plugin_name(program: Option<&OsStr>) -> bool {
    program.map(Path::new).and_then(Path::file_stem).is_some_and(|name| name == "kubectl-etcdtop")
}

fn is_started_by_kubectl() -> bool {
    is_plugin_name(std::env::args_os().next().as_deref())
}

/// If the program is called as `kubectl-etcdtop`, usage and help say `kubectl etcdtop`.
fn with_program_name(grammar: clap::Command, program: Option<&OsStr>) -> clap::Command {
    if !is_plugin_name(program) {
        return grammar;
    }
    grammar.bin_name("kubectl etcdtop").after_help(after_help("kubectl etcdtop"))
}

fn after_help(program: &str) -> String {
    format!(
        "Without a command: the live dashboard.\n\
         `{program} config show` shows each setting and where it comes from."
    )
}

/// Each command is in one group of `etcdtop -h`.
pub const GROUPS: [(&str, &[&str]); 5] = [
    ("Inspect", &["status", "health", "diagnose", "keys", "writers", "get", "upgrade-check", "endpoint"]),
    ("Maintain", &["compact", "defrag", "snapshot", "alarms", "recover", "delete", "check"]),
    ("Members", &["member", "move-leader"]),
    ("Learn", &["lab", "record", "replay"]),
    ("Set up", &["config", "flags", "completions", "man"]),
];

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show all members, one row each (exit: 0, or 4 if no member responds)
    Status,
    /// Test a read and a lease call on each member (exit: 0 ok, 1 warning, 2 critical, 3 unknown)
    Health,
    /// For scripts: endpoint status and endpoint health of etcdctl (exit: 0, or 1 if an endpoint fails)
    Endpoint(EndpointArgs),
    /// Show problems and their next steps, worst last (exit: 0 ok, 1 warning, 2 critical, 3 unknown)
    Diagnose(DiagnoseArgs),
    /// Look for problems before an upgrade of etcd (exit: 0 none found, 1 warning, 2 critical, 3 unknown)
    UpgradeCheck(UpgradeCheckArgs),
    /// Count keys by resource or namespace, show their sizes, or list them
    Keys(KeysArgs),
    /// Watch for some seconds, and show which clients write which keys
    Writers(WritersArgs),
    /// List or disarm alarms
    #[command(alias = "alarm")]
    Alarms {
        /// Without a command: list the alarms.
        #[command(subcommand)]
        command: Option<AlarmsCommand>,
    },
    /// Compact the key history, and wait until every member has removed the old revisions
    #[command(alias = "compaction")]
    Compact(CompactArgs),
    /// Defragment all or some members, one at a time, the leader last
    Defrag(Box<DefragArgs>),
    /// Save, verify, inspect and remove snapshots
    Snapshot {
        #[command(subcommand)]
        command: SnapshotCommand,
    },
    /// Recover deleted keys, or from NOSPACE or a lost quorum
    Recover {
        #[command(subcommand)]
        command: RecoverCommand,
    },
    /// Delete a key or a prefix in small batches, after a snapshot
    Delete(DeleteArgs),
    /// List, add, promote, update, remove or replace members
    Member {
        #[command(subcommand)]
        command: MemberCommand,
    },
    /// Move the leader to another member, and wait until all members report it
    MoveLeader(MoveLeaderArgs),
    /// Measure write throughput and latency
    Check {
        #[command(subcommand)]
        command: CheckCommand,
    },
    /// Show one key: its metadata, or with --value its value (exit: 1 if it does not exist)
    Get(GetArgs),
    /// Record a cluster into a file, until Ctrl-C
    Record(RecordArgs),
    /// Show a recording on the dashboard, or print its events
    Replay(ReplayArgs),
    /// Start a real cluster on this host, for training and experiments
    Lab(LabArgs),
    /// Show the settings, or the path of the config file
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// List all global flags
    Flags,
    /// Print completions for a shell
    Completions { shell: Shell },
    /// Print the manual page, or write one for each command with --dir
    Man {
        /// Write etcdtop.1 and a page for each command (etcdtop-snapshot-save.1) into this directory
        #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
        dir: Option<PathBuf>,
    },
}

impl Command {
    /// The value of `--metrics-file`, if the command has this flag, and the name of the command in that file.
    pub fn metrics_file(&self) -> Option<(&'static str, &Path)> {
        let (command, change) = match self {
            Self::Check { command: CheckCommand::Perf(args) } => ("check perf", &args.change),
            Self::Compact(args) => ("compact", &args.change),
            Self::Defrag(args) => ("defrag", &args.change),
            Self::Delete(args) => ("delete", &args.change),
            Self::Member { command: MemberCommand::Change(command) } => command.name_and_args(),
            Self::MoveLeader(args) => ("move-leader", &args.change),
            Self::Recover { command: RecoverCommand::Keys(args) } => ("recover keys", &args.change),
            Self::Recover { command: RecoverCommand::Nospace(args) } => ("recover nospace", &args.change),
            Self::Alarms { command: Some(AlarmsCommand::Disarm(args)) } => ("alarms disarm", &args.change),
            Self::Snapshot { command: SnapshotCommand::Save(args) } => {
                return Some(("snapshot save", args.run.metrics_file.as_deref()?));
            }
            Self::Snapshot { command: SnapshotCommand::Drill(args) } => {
                return Some(("snapshot drill", args.metrics_file.as_deref()?));
            }
            _ => return None,
        };
        Some((command, change.run.metrics_file.as_deref()?))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

    use super::*;
    use crate::config::SETTINGS;

    #[test]
    fn command_line_is_valid() {
        Cli::grammar().debug_assert();
    }

    #[test]
    fn commands_of_etcdctl_and_guesses_have_a_suggestion() {
        for (line, command) in [
            ("127.0.0.1:2379", "etcdtop --endpoints 127.0.0.1:2379"),
            ("https://a:2379 status", "etcdtop --endpoints https://a:2379"),
            ("defrag --yes m1", "--member m1"),
            ("endpoint hashkv --cluster", "diagnose --hashkv"),
        ] {
            let arguments: Vec<_> = line.split(' ').map(str::to_owned).collect();
            let invalid = if arguments[0] == "defrag" { "m1" } else { &arguments[0] };
            assert_eq!(suggest(invalid, &arguments).as_deref(), Some(command), "{line}");
        }
        assert_eq!(suggest("--nonsense", &["status".into(), "--nonsense".into()]), None);
        assert_eq!(suggest("--usr", &["--usr", "root:secret", "status"].map(str::to_owned)), None);
    }

    #[test]
    fn small_grammar_reads_a_line_as_the_whole_one_does() {
        let whole = Cli::grammar();
        let names = whole.get_subcommands().flat_map(|c| c.get_all_aliases().chain([c.get_name()]));
        let others =
            ["", "--context status health", "get status", "snapshot save -w json", "-w json -w table"];
        for line in names.chain(others) {
            let words = ["etcdtop", "--read-only"].into_iter().chain(line.split_whitespace());
            let arguments: Vec<OsString> = words.map(Into::into).collect();
            let [small, whole] = [Cli::grammar_for(&arguments), Cli::grammar()].map(|grammar| {
                let matches = grammar.try_get_matches_from(&arguments).ok()?;
                Some(format!("{:?}", Cli::from_arg_matches(&matches).unwrap()))
            });
            assert_eq!(small, whole, "{line}");
        }
    }

    #[test]
    fn lab_hides_the_flags_that_it_refuses() {
        let mut grammar = Cli::grammar();
        grammar.build();
        let lab = grammar.find_subcommand_mut("lab").unwrap();
        let help = lab.render_long_help().to_string();
        for used in ["--members", "--quota", "--interval", "--theme"] {
            assert!(help.contains(used), "{used} is missing:\n{help}");
        }
        let of_cluster = SETTINGS.iter().map(|s| s.name).filter(|name| is_cluster_flag(name));
        for name in of_cluster.chain(["context", "output"]) {
            let flag = format!("--{}", name.replace('_', "-"));
            assert!(!help.split_whitespace().any(|w| w == flag), "{flag}:\n{help}");
        }
        // clap accepts them there, so that the lab can explain why it does not.
        let matches = Cli::grammar().try_get_matches_from(["etcdtop", "lab", "--endpoints", "a:1"]).unwrap();
        let cli = Cli::from_arg_matches(&matches).unwrap();
        assert_eq!(cli.global.endpoints, ["a:1"]);
        assert_eq!(cli.global.cluster_flag(), Some("--endpoints".into()));
        let cli = Cli::try_parse_from(["etcdtop", "lab", "--context", "prod"]).unwrap();
        assert_eq!(cli.global.cluster_flag(), Some("--context".into()));
    }

    #[test]
    fn each_setting_has_a_flag() {
        // `notifications` is a lasting preference, so it has only a variable and a key in the config file.
        // `--skip-v2-keys` is not global: for a recovery it accepts a loss, which no setting may do.
        for setting in
            SETTINGS.iter().filter(|setting| !matches!(setting.name, "notifications" | "skip_v2_keys"))
        {
            let value = match setting.name {
                "output" => "jsonl",
                "color" => "never",
                "theme" => "auto",
                "on_hangup" => "finish",
                "installation" => "k3s",
                _ => "x",
            };
            let flag = format!("--{}={value}", setting.name.replace('_', "-"));
            let cli = Cli::try_parse_from(["etcdtop", &flag]).unwrap_or_else(|e| {
                panic!(
                    "{e}\n\
                     `GlobalArgs` in src/cli/global_args.rs needs a field {}. If it accepts only some \
                     values, add one of them to this test.",
                    setting.name
                )
            });
            assert_eq!(cli.global.flags().get(setting.name).map(String::as_str), Some(value), "{flag}");
        }
    }

    #[test]
    fn flags_work_before_and_after_the_command() {
        for line in [["etcdtop", "-w", "json", "status"], ["etcdtop", "status", "--write-out", "json"]] {
            let cli = Cli::try_parse_from(line).unwrap();
            assert_eq!(cli.global.flags()["output"], "json");
        }
        let cli = Cli::try_parse_from(["etcdtop", "--read-only", "--ascii=false"]).unwrap();
        assert_eq!(
            (cli.global.flags()["read_only"].as_str(), cli.global.flags()["ascii"].as_str()),
            ("true", "false")
        );
    }

    #[test]
    fn flags_are_read_beside_a_file_name_that_is_not_utf_8() {
        let line: [&OsStr; 4] = [
            "etcdtop".as_ref(),
            "--read-only".as_ref(),
            "--config".as_ref(),
            OsStr::from_bytes(b"pr\xfcfung.toml"),
        ];
        assert_eq!(Cli::try_parse_from(line).unwrap().global.flags()["read_only"], "true");
    }

    #[test]
    fn usage_names_kubectl_only_for_the_plugin() {
        for (program, usage) in
            [("/usr/bin/etcdtop", "Usage: etcdtop"), ("/opt/bin/kubectl-etcdtop", "Usage: kubectl etcdtop")]
        {
            let called = with_program_name(Cli::grammar(), Some(OsStr::new(program)));
            let refused = called.try_get_matches_from(["etcdtop", "--help"]).unwrap_err();
            assert!(refused.to_string().contains(usage), "{program}: {refused}");
        }
    }
}
