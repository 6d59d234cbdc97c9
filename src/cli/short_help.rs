//! The text of `etcdtop -h`. It fits on one screen, and `--help` has the rest.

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

/// The help of a command lists only these global flags.
const MAIN_FLAGS: [&str; 3] = ["endpoints", "context", "output"];

/// Changes the help of the program and of its commands. The arguments that they accept stay the same.
pub(super) fn with_short_help(grammar: Command, groups: CommandGroups<'_>) -> Command {
    let help = short_help(grammar.get_bin_name().unwrap_or("etcdtop"), groups);
    grammar.override_help(help).mut_args(|flag| {
        let is_main = MAIN_FLAGS.contains(&flag.get_id().as_str());
        flag.hide(!is_main).help_heading("Global flags (--help shows all)")
    })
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
         More: {program} --help, {program} COMMAND --help\n"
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
            with_short_help(Cli::grammar(), &GROUPS)
                .try_get_matches_from(line.split(' '))
                .unwrap_err()
                .to_string()
        };
        assert_eq!(help("etcdtop --read-only -h"), short_help("etcdtop", &GROUPS));
        let compact = help("etcdtop compact -h");
        assert!(compact.contains("--revision") && compact.contains("--endpoints"), "{compact}");
        assert!(!compact.contains("--keepalive-time"), "{compact}");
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
        for example in help.lines().filter(|line| line.starts_with("  etcdtop ")) {
            grammar.clone().try_get_matches_from(example.split_whitespace()).unwrap();
        }
    }
}
