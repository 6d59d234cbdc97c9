//! Keeps the steps from naming a program that this host lacks.

use itertools::Itertools;

/// The programs in steps that a small host can lack. They only look, so a step is still right without them.
pub const OPTIONAL_PROGRAMS: [&str; 18] = [
    "ausearch",
    "containerd",
    "dmesg",
    "findmnt",
    "getent",
    "iostat",
    "ip",
    "iptables-save",
    "lsblk",
    "lslocks",
    "namei",
    "nc",
    "nft",
    "openssl",
    "ping",
    "ps",
    "ss",
    "vmstat",
];

/// Removes the commands of a shell line that start with a missing program. The result can be empty.
pub(super) fn without_programs(line: &str, missing: &[&str]) -> String {
    // A semicolon in quotes does not end a command.
    let commands = if line.contains(['\'', '"']) { vec![line] } else { line.split("; ").collect() };
    let is_missing = |command: &&str| command.split(' ').next().is_some_and(|name| missing.contains(&name));
    commands.into_iter().filter(|command| !is_missing(command)).join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_commands_are_removed() {
        for (line, left) in [
            ("nft list ruleset; iptables-save", "nft list ruleset"),
            ("iptables-save; ping -c 3 a", ""),
            ("ping -c 3 'a; reboot'", ""),
            ("findmnt -T '/a; ping b'", "findmnt -T '/a; ping b'"),
            ("pinger | grep ping", "pinger | grep ping"),
        ] {
            assert_eq!(without_programs(line, &["iptables-save", "ping"]), left);
        }
    }
}
