//! The help texts. `etcdtop -h` fits on one screen, `--help` has the common global flags, and `etcdtop flags`
//! has all of them.

use clap::Command;

/// Each group has its heading and its commands.
type CommandGroups<'a> = &'a [(&'a str, &'a [&'a str])];

/// Each pair has the flags and their description.
const CONNECTION: [(&str, &str); 5] = [
    ("--endpoints LIST", "client URLs; one is enough"),
    ("--cacert, --cert, --key FILE", "TLS certificates"),
    ("--user USER[:PASSWORD]", "user of etcd"),
    ("--context NAME", "a cluster of the config file"),
    ("--read-only", "refuse every change"),
];

/// Returns whether the help of a command lists a global flag. The dashboard has the command "".
fn is_listed(flag: &str, command: &str) -> bool {
    match flag {
        "endpoints" | "context" | "output" => true,
        "read_only" => command.is_empty(),
        "all_contexts" => matches!(command, "" | "status" | "health" | "diagnose" | "snapshot save"),
        "namespace" => command == "snapshot get",
        "prometheus" => command == "replay",
        "record" => command == "lab",
        _ => false,
    }
}

/// Removes the rare global flags from each help.
/// Completions and manual pages need a grammar that still has them.
pub fn without_rare_flags(mut grammar: Command) -> Command {
    // This copies the global flags into each command.
    grammar.build();
    let footer =
        format!("`{} flags` lists all global flags, such as --cacert and --user.", program_name(&grammar));
    hide_rare_flags(grammar, "", &footer)
}

fn hide_rare_flags(command: Command, path: &str, footer: &str) -> Command {
    let after_help = match command.get_after_help() {
        Some(own) => format!("{own}\n{footer}"),
        None => footer.to_owned(),
    };
    command
        .after_help(after_help)
        .mut_args(|flag| {
            let is_rare = flag.is_global_set() && !is_listed(flag.get_id().as_str(), path);
            if is_rare { flag.hide(true) } else { flag }
        })
        .mut_subcommands(|below| {
            let path = format!("{path} {}", below.get_name());
            hide_rare_flags(below, path.trim_start(), footer)
        })
}

/// Returns the text of `etcdtop flags`.
pub fn format_global_flags(grammar: Command) -> String {
    grammar
        .mut_subcommands(|command| command.hide(true))
        .disable_help_subcommand(true)
        .help_template("{all-args}{after-help}")
        .after_help(
            "Most global flags can also be set as ETCDTOP_NAME or in the config file, and flags of etcdctl \
             as ETCDCTL_NAME.",
        )
        .render_help()
        .to_string()
}

/// Replaces the help of the program, but not that of its commands.
pub fn with_short_help(grammar: Command, groups: CommandGroups<'_>) -> Command {
    let help = short_help(program_name(&grammar), groups);
    grammar.override_help(help)
}

fn program_name(grammar: &Command) -> &str {
    grammar.get_bin_name().unwrap_or("etcdtop")
}

/// `program` is `etcdtop` or `kubectl etcdtop`.
fn short_help(program: &str, groups: CommandGroups<'_>) -> String {
    let mut out = format!("Usage: {program} [FLAGS] [COMMAND]\n");
    out.push_str("The terminal cockpit for etcd. Without a command, it shows the live dashboard.\n\n");
    for (group, commands) in groups {
        out.push_str(&format!("{:<11}{}\n", format!("{group}:"), commands.join(", ")));
    }
    out.push_str("\nConnection (as in etcdctl; on a control-plane host, none is needed):\n");
    for (flags, text) in CONNECTION {
        out.push_str(&format!("  {flags:<30}{text}\n"));
    }
    out.push_str(&format!(
        "\nExamples:\n  {program} --endpoints 10.0.0.1:2379\n  {program} defrag --dry-run\n\n\
         More: {program} [COMMAND] --help, {program} flags\n"
    ));
    out
}

#[cfg(test)]
mod tests {
    use itertools::Itertools;

    use super::*;
    use crate::cli::Cli;
    use crate::cli::args::GROUPS;

    #[test]
    fn help_fits_on_80x24() {
        for help in ["etcdtop", "kubectl etcdtop"].map(|program| short_help(program, &GROUPS)) {
            assert!(help.lines().count() < 24 && help.lines().all(|line| line.len() <= 80), "{help}");
        }
    }

    #[test]
    fn help_of_a_command_has_its_own_flags_and_few_others() {
        let help = |line: &str| {
            with_short_help(without_rare_flags(Cli::grammar()), &GROUPS)
                .try_get_matches_from(line.split(' '))
                .unwrap_err()
                .to_string()
        };
        assert_eq!(help("etcdtop --read-only -h"), short_help("etcdtop", &GROUPS));
        let compact = help("etcdtop compact -h");
        assert!(compact.contains("--revision") && compact.contains("--endpoints"), "{compact}");
        assert!(!compact.contains("--keepalive-time"), "{compact}");
        assert!(help("etcdtop snapshot get --help").contains("--namespace <NAME>"));
        assert!(help("etcdtop replay --help").contains("--prometheus <URL>"));
    }

    #[test]
    fn help_has_every_command_and_only_real_flags() {
        let (grammar, help) = (Cli::grammar(), short_help("etcdtop", &GROUPS));
        let listed = GROUPS.iter().flat_map(|(_, commands)| commands.iter().copied()).sorted().collect_vec();
        assert_eq!(listed, grammar.get_subcommands().map(Command::get_name).sorted().collect_vec());
        for flag in CONNECTION
            .iter()
            .flat_map(|(flags, _)| flags.split([' ', ',']))
            .filter_map(|w| w.strip_prefix("--"))
        {
            assert!(grammar.get_arguments().any(|arg| arg.get_long() == Some(flag)), "{flag}");
        }
        let examples = help.lines().filter(|line| line.starts_with("  etcdtop ")).collect_vec();
        assert_eq!(examples.len(), 2, "{help}");
        for example in examples {
            grammar.clone().try_get_matches_from(example.split_whitespace()).unwrap();
        }
    }
}
