//! Each flag in the help of etcdctl, etcdutl and etcd-defrag is accepted, or its error says what to use.

use std::collections::BTreeSet;
use std::path::Path;

use etcdtop::cli::Cli;

use crate::common::clean_command;
use crate::common::run::{output_text, run};
use crate::support::cluster::{NEWEST, binaries};

const SHARED_COMMANDS: [&str; 19] = [
    "alarm disarm",
    "alarm list",
    "check perf",
    "compaction",
    "defrag",
    "del",
    "endpoint hashkv",
    "endpoint health",
    "endpoint status",
    "get",
    "member add",
    "member list",
    "member promote",
    "member remove",
    "member update",
    "move-leader",
    "snapshot restore",
    "snapshot save",
    "snapshot status",
];

/// From `--help` of etcd-defrag 0.42. `fetch-tools` does not have that program.
const ETCD_DEFRAG_FLAGS: &str = "--auto-disalarm --cacert --cert --cluster --command-timeout --compaction \
    --continue-on-error --defrag-rule --dial-timeout --disalarm-threshold -d --discovery-srv \
    --discovery-srv-name --dry-run --endpoints --etcd-storage-quota-bytes --exclude-localhost -h --help \
    --insecure-discovery --insecure-skip-tls-verify --insecure-transport --keepalive-time \
    --keepalive-timeout --key --move-leader --password --skip-healthcheck-cluster-endpoints --user \
    --version --wait-between-defrags";

/// Returns the long and the short flags that the program lists with these arguments.
fn listed_flags(program: &Path, arguments: &str) -> BTreeSet<String> {
    let help = output_text(&clean_command(program).args(arguments.split(' ')).output().unwrap());
    let words = help.lines().flat_map(|line| line.split_whitespace().take_while(|w| w.starts_with('-')));
    words.map(|word| word.split([',', '=', '[']).next().unwrap().to_owned()).collect()
}

fn accepted_flags(command: &str) -> BTreeSet<String> {
    let mut grammar = Cli::grammar();
    grammar.build();
    // In `endpoint status`, the second word is an argument.
    let command =
        command.split(' ').fold(&grammar, |above, name| above.find_subcommand(name).unwrap_or(above));
    let mut flags = BTreeSet::new();
    for flag in command.get_arguments() {
        let longs = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
        flags.extend(longs.map(|long| format!("--{long}")));
        let shorts = flag.get_short().into_iter().chain(flag.get_all_short_aliases().unwrap_or_default());
        flags.extend(shorts.map(|short| format!("-{short}")));
    }
    flags
}

fn check_flags(command: &str, flags: &BTreeSet<String>) {
    assert!(flags.contains("--endpoints") || flags.contains("--write-out"), "{command}: {flags:?}");
    for flag in flags.difference(&accepted_flags(command)) {
        let output = run(&command.split(' ').chain([flag.as_str()]).collect::<Vec<_>>());
        // For a monitoring system, wrong usage of any `health` is 3: unknown.
        assert!(matches!(output.code, 2 | 3), "{command} {flag}: {}", output.all());
        assert!(output.err.contains(&format!("{flag} is not supported: ")), "{command}: {}", output.all());
    }
}

fn check_release(version: &str) {
    let programs = binaries(version);
    for command in SHARED_COMMANDS {
        let mut flags = listed_flags(&programs.etcdctl, &format!("{command} --help"));
        assert!(!flags.is_empty(), "{version}: {command}");
        // Since 3.7, only this command lists the global flags.
        flags.extend(listed_flags(&programs.etcdctl, "options"));
        if matches!(command, "defrag" | "snapshot restore" | "snapshot status") {
            flags.extend(listed_flags(programs.etcdutl.as_ref().unwrap(), &format!("{command} --help")));
        }
        check_flags(if command == "del" { "delete" } else { command }, &flags);
    }
}

#[test]
fn flags_of_the_newest_release_are_accepted_or_explained() {
    check_release(NEWEST);
}

#[test]
#[ignore = "make test-all: older etcd"]
fn flags_of_older_releases_are_accepted_or_explained() {
    check_release("3.5");
    check_release("3.6");
}

#[test]
fn flags_of_etcd_defrag_are_accepted_or_explained() {
    check_flags("defrag", &ETCD_DEFRAG_FLAGS.split(' ').map(String::from).collect());
}
