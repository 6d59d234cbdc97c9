//! Command lines that were written for etcdctl, etcdutl or etcd-defrag: what to use for their flags.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Command};
use itertools::Itertools;

use crate::config::SETTINGS;

/// Each row has a command, flags that etcdtop lacks, and what to use. The command "" means all commands.
/// The first row that fits is used.
const ADVICE: &[(&str, &str, &str)] = &[
    ("member list", "--hex", "remove it. `status -o json` has the ids in hex"),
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

pub const DEBUG_ADVICE: &str = "use --log-file FILE, with RUST_LOG=debug";
pub const FORMAT_ADVICE: &str = "use -w json or -w simple, or keep etcdctl";

/// The manual of Kubernetes writes `etcdutl --data-dir DIR snapshot restore FILE`. Moves these two words
/// behind the program, which is the first of `arguments`.
pub fn with_restore_first(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if let Some(at) = arguments.windows(2).skip(1).position(|pair| pair == ["snapshot", "restore"]) {
        arguments[1..at + 3].rotate_right(2);
    }
    arguments
}

/// A command line that need not be valid.
pub struct CommandLine<'a> {
    /// The names of the command, such as `snapshot restore`.
    path: String,
    command: &'a Command,
    arguments: Vec<OsString>,
}

impl<'a> CommandLine<'a> {
    /// `arguments` start with the program.
    pub fn new(grammar: &'a Command, arguments: Vec<OsString>) -> Self {
        let arguments = with_restore_first(arguments);
        let mut command = grammar;
        let mut names = Vec::new();
        let mut is_value = false;
        for word in arguments.iter().skip(1).take_while(|word| *word != "--") {
            if !is_value && let Some(below) = command.find_subcommand(word) {
                command = below;
                names.push(below.get_name());
            }
            is_value = word.to_str().is_some_and(|word| takes_next_word(grammar, word));
        }
        Self { path: names.join(" "), command, arguments }
    }

    /// Returns a message for each flag of another tool, if `error` is about such a flag.
    pub fn explain(&self, error: &clap::Error) -> Vec<String> {
        let flag = error.get(ContextKind::InvalidArg).map_or_default(ToString::to_string);
        if error.kind() == ErrorKind::TooManyValues && flag.starts_with("--") {
            return vec![format!("{flag} takes no value: write it alone for true, and remove it for false")];
        }
        let value = error.get(ContextKind::InvalidValue).map_or_default(ToString::to_string);
        if flag.starts_with("--output") && ["fields", "protobuf"].contains(&value.as_str()) {
            return vec![format!("-w {value} is not supported: {FORMAT_ADVICE}")];
        }
        if error.kind() != ErrorKind::UnknownArgument {
            return Vec::new();
        }
        if self.path.is_empty()
            && let Some(defrag) = self.command.find_subcommand("defrag")
            && find_flag(defrag, flag.trim_start_matches('-')).is_some()
        {
            return vec![format!("{flag} needs a command, such as `etcdtop defrag`")];
        }
        if self.advice(&flag).is_none() {
            return Vec::new();
        }
        let flags = self.arguments.iter().filter_map(|word| word.to_str()?.split('=').next());
        let explained = flags.filter_map(|flag| Some((flag, self.advice(flag)?)));
        let once = explained.unique_by(|(_, advice)| *advice);
        once.map(|(flag, advice)| format!("{flag} is not supported: {advice}")).collect()
    }

    fn advice(&self, flag: &str) -> Option<&'static str> {
        let mut rows = ADVICE.iter().filter(|(path, ..)| path.is_empty() || *path == self.path);
        rows.find(|(_, flags, _)| flags.split(' ').any(|known| known == flag)).map(|(.., advice)| *advice)
    }

    /// Returns a warning if another tool reads `variable` as a flag, and etcdtop does not.
    pub fn check_variable(&self, grammar: &Command, variable: &str) -> Option<String> {
        let name = unread_name(variable)?.replace('_', "-");
        let advice = match find_flag(self.command, &name).or_else(|| find_flag(grammar, &name)) {
            Some(_)
                if name == "write-out"
                    && (self.path == "member list" || self.path.starts_with("endpoint")) =>
            {
                return None;
            }
            Some(_) if name == "debug" => DEBUG_ADVICE.to_owned(),
            Some(flag) if flag.is_require_equals_set() => format!("use --{name}=VALUE"),
            Some(_) => format!("use --{name}"),
            None => self.advice(&format!("--{name}"))?.to_owned(),
        };
        Some(format!("{variable} has no effect: {advice}"))
    }
}

/// Returns the rest of the name, in lower case, of a variable of etcdctl or etcd-defrag that is not a setting.
pub fn unread_name(variable: &str) -> Option<String> {
    if let Some(name) = variable.strip_prefix("ETCD_DEFRAG_") {
        return Some(name.to_lowercase());
    }
    let name = variable.strip_prefix("ETCDCTL_")?.to_lowercase();
    if SETTINGS.iter().any(|setting| setting.etcdctl && setting.name == name) {
        return None;
    }
    Some(name)
}

fn find_flag<'a>(command: &'a Command, long: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|flag| {
        flag.get_long() == Some(long) || flag.get_all_aliases().unwrap_or_default().contains(&long)
    })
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
    fn only_a_restore_moves_before_its_flags() {
        let moved = with_restore_first(words("--data-dir lab snapshot restore status"));
        assert_eq!(moved, words("snapshot restore --data-dir lab status"));
        for line in ["snapshot restore f --name a", "--yes --prefix watch delete", "snapshot"] {
            assert_eq!(with_restore_first(words(line)), words(line));
        }
    }

    #[test]
    fn unread_variable_gets_advice_that_has_an_effect() {
        let grammar = Cli::grammar();
        let line = CommandLine::new(&grammar, words("--context lab defrag"));
        for (variable, advice) in [
            ("ETCD_DEFRAG_DRY_RUN", Some("use --dry-run")),
            ("ETCD_DEFRAG_ENDPOINTS", Some("use --endpoints")),
            ("ETCD_DEFRAG_DEFRAG_RULE", Some("use --defrag-rule")),
            ("ETCDCTL_INSECURE_DISCOVERY", Some("use --insecure-discovery=VALUE")),
            ("ETCDCTL_DEBUG", Some(DEBUG_ADVICE)),
            ("ETCDCTL_ENDPOINTS", None),
            ("ETCDCTL_API", None),
        ] {
            let warning = line.check_variable(&grammar, variable);
            assert_eq!(warning.as_ref().map(|text| text.split_once(": ").unwrap().1), advice, "{variable}");
        }
    }

    #[test]
    fn each_command_in_the_advice_is_valid() {
        for command in ADVICE.iter().flat_map(|(.., advice)| advice.split('`').skip(1).step_by(2)) {
            Cli::grammar().try_get_matches_from(words(command)).unwrap();
        }
    }
}
