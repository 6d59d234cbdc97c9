//! Command lines that were written for etcdctl, etcdutl or etcd-defrag: what to use for their flags.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ErrorKind};

use crate::config::SETTINGS;

/// Each row has a command, flags that etcdtop lacks, and what to use. The command "" means all commands.
const ADVICE: &[(&str, &str, &str)] = &[
    ("", "--auth-jwt-token", "use --user, or --cert and --key"),
    ("", "--hex", "remove it. To write the stored bytes of a value, use `get KEY --raw`"),
    ("", "--max-recv-bytes --max-request-bytes", "remove it. etcdtop sets these limits itself"),
    ("check perf", "--auto-compact", "run `compact --keep 1000` after the check"),
    ("check perf", "--auto-defrag", "run `defrag` after the check"),
    ("defrag", "--data-dir", "use etcdutl for a stopped member, or `defrag --member NAME` for a running one"),
    ("defrag", "--exclude-localhost", "name the member to skip: `defrag --exclude NAME`"),
    ("defrag", "--skip-healthcheck-cluster-endpoints", "remove it. etcdtop always checks all voters"),
    ("defrag", "--version", "use it without a command"),
    ("delete", "--from-key --range", "use `delete --prefix PREFIX`, or etcdctl for another range"),
    ("delete", "--prev-kv", "read the value first, with `get KEY --value`"),
    ("endpoint", "--rev", "use `diagnose --hashkv`, which chooses the revision"),
    ("get", "--consistency", "remove it. The read needs no quorum. For a linearizable read, use etcdctl"),
    ("get", "--count-only", "use `keys PREFIX` to count keys"),
    ("get", "--keys-only --prefix", "use `keys --list PREFIX` to list keys"),
    ("get", "--limit", "use `keys --list PREFIX --limit 100`"),
    ("get", "--from-key --order --sort-by --stream", "use etcdctl. `keys --list PREFIX` lists keys by name"),
    (
        "get",
        "--max-create-rev --max-mod-rev --min-create-rev --min-mod-rev",
        "use etcdctl. `get KEY` shows the revisions of one key",
    ),
    ("get", "--print-value-only", "use `get KEY --value`"),
    ("get", "--rev", "use `get KEY --history` to list the revisions, or etcdctl to read one"),
    (
        "member list",
        "--consistency",
        "remove it. The list needs no quorum. For a linearizable one, use etcdctl",
    ),
    ("snapshot restore", "--initial-memory-map-size", "remove it. The restore uses the default of etcdutl"),
    ("snapshot restore", "--timeout", "remove it. etcdtop does not wait for a lock on the file"),
    ("snapshot status", "--timeout", "remove it. etcdtop does not wait for a lock on the file"),
];

/// A command line in which the command comes first.
pub struct CommandLine<'a> {
    /// The names of the command, such as `snapshot restore`.
    path: String,
    command: &'a Command,
    pub arguments: Vec<OsString>,
}

impl<'a> CommandLine<'a> {
    /// etcdctl and etcdutl also take the flags of a command before it, as in the manual of Kubernetes:
    /// `etcdutl --data-dir DIR snapshot restore FILE`. `arguments` start with the program.
    pub fn new(grammar: &'a Command, mut arguments: Vec<OsString>) -> Self {
        let mut command = grammar;
        let mut names = Vec::new();
        let mut is_value = false;
        for at in 1..arguments.len() {
            let word = arguments[at].clone();
            if word == "--" {
                break;
            }
            if !is_value && let Some(below) = command.find_subcommand(&word) {
                command = below;
                names.push(below.get_name());
                arguments[names.len()..=at].rotate_right(1);
            }
            is_value = word.to_str().is_some_and(|word| takes_next_word(grammar, word));
        }
        Self { path: names.join(" "), command, arguments }
    }

    /// Returns a message for each flag of another tool, if `error` is about such a flag.
    pub fn explain(&self, error: &clap::Error) -> Vec<String> {
        let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
        if error.kind() == ErrorKind::TooManyValues && flag.starts_with("--") {
            return vec![format!("{flag} takes no value: write it alone for true, and remove it for false")];
        }
        if error.kind() != ErrorKind::UnknownArgument || self.advice(&flag).is_none() {
            return Vec::new();
        }
        let flags = self.arguments.iter().filter_map(|word| word.to_str()?.split('=').next());
        flags.filter_map(|flag| Some(format!("{flag} is not supported: {}", self.advice(flag)?))).collect()
    }

    fn advice(&self, flag: &str) -> Option<&'static str> {
        let mut rows = ADVICE.iter().filter(|(path, ..)| path.is_empty() || *path == self.path);
        rows.find(|(_, flags, _)| flags.split(' ').any(|known| known == flag)).map(|(.., advice)| *advice)
    }

    /// Returns a warning if `variable` is the `ETCDCTL_` name of a flag, and etcdtop does not read it.
    pub fn check_variable(&self, grammar: &Command, variable: &str) -> Option<String> {
        let name = unread_name(variable)?.replace('_', "-");
        let mut flags = self.command.get_arguments().chain(grammar.get_arguments());
        if flags.any(|flag| flag.get_long() == Some(name.as_str())) {
            return Some(format!("{variable} has no effect: use --{name}"));
        }
        self.advice(&format!("--{name}")).map(|advice| format!("{variable} has no effect: {advice}"))
    }
}

/// Returns the rest of the name of an `ETCDCTL_` variable that is not a setting, in lower case.
pub fn unread_name(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("ETCDCTL_")?.to_lowercase();
    let is_read = SETTINGS.iter().any(|setting| setting.etcdctl && setting.name == name);
    (!is_read).then_some(name)
}

/// In `--context lab`, the second word is not a command.
fn takes_next_word(grammar: &Command, word: &str) -> bool {
    grammar.get_arguments().any(|flag| {
        let is_named = flag.get_long().is_some_and(|long| word == format!("--{long}"))
            || flag.get_short().is_some_and(|short| word == format!("-{short}"));
        is_named && flag.get_action().takes_values() && !flag.is_require_equals_set()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    fn words(line: &str) -> Vec<OsString> {
        format!("etcdtop {line}").split(' ').map(OsString::from).collect()
    }

    #[test]
    fn command_moves_before_its_flags() {
        let grammar = Cli::grammar();
        for (line, path, moved) in [
            ("--data-dir d snapshot restore f", "snapshot restore", "snapshot restore --data-dir d f"),
            ("snapshot --name=a restore status", "snapshot restore", "snapshot restore --name=a status"),
            ("--context lab -n get --yes alarm", "alarms", "alarm --context lab -n get --yes"),
            ("--read-only --prefix get keys", "get", "get --read-only --prefix keys"),
            ("--yes -- defrag", "", "--yes -- defrag"),
        ] {
            let line = CommandLine::new(&grammar, words(line));
            assert_eq!((line.path.as_str(), line.arguments), (path, words(moved)));
        }
    }

    #[test]
    fn each_command_in_the_advice_is_valid() {
        for command in ADVICE.iter().flat_map(|(.., advice)| advice.split('`').skip(1).step_by(2)) {
            Cli::grammar().try_get_matches_from(words(command)).unwrap();
        }
    }
}
