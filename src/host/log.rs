//! The last warnings in the log of an etcd process.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use itertools::Itertools;
use serde_json::{Map, Value};

use super::files::entries;
use super::process::HostProcess;
use crate::model::UntrustedText;
use crate::model::host::HostValue;

const MAX_WARNINGS: usize = 5;
const MAX_CHARS: usize = 300;

/// Uses the first source that has a line of etcd.
pub fn log_warnings(process: &HostProcess) -> HostValue<Vec<UntrustedText>> {
    let from_file = |file: PathBuf| last_warnings(&process.read_chosen_file(&file).ok()?);
    written_files(process)
        .find_map(from_file)
        .or_else(|| from_file(pod_log(&process.read("cgroup"), Path::new("/var/log/containers"))?))
        .or_else(|| last_warnings(&journal(process.pid)?))
        .ok_or("no line of etcd is readable in a log file, a pod log or journald")
}

/// Returns the files of `--log-outputs` and of redirected output. The flag itself is not used, because it can name any file.
fn written_files(process: &HostProcess) -> impl Iterator<Item = PathBuf> {
    let is_wal = |path: &str| Path::new(path).extension().is_some_and(|e| e == "wal" || e == "tmp");
    // The mode of the link says how the file was opened.
    let is_written = |link: &PathBuf| fs::symlink_metadata(link).is_ok_and(|m| m.mode() & 0o600 == 0o200);
    let files = process.open_files().filter(|file| {
        file.target.starts_with('/') && !file.target.contains("/member/snap/") && !is_wal(&file.target)
    });
    // With a log file, standard error has at most the first lines.
    files.map(|file| file.link).filter(is_written).take(8).collect_vec().into_iter().rev()
}

/// The kubelet keeps a link to each log in `/var/log/pods`. Its name ends with the container id, which is also in the cgroup.
fn pod_log(cgroups: &str, links: &Path) -> Option<PathBuf> {
    let id = cgroups.split(|c: char| !c.is_ascii_hexdigit()).rfind(|word| word.len() == 64)?;
    entries(links).find(|link| link.to_string_lossy().ends_with(&format!("-{id}.log")))
}

fn journal(pid: u32) -> Option<String> {
    let mut command = Command::new("journalctl");
    // The environment of etcdtop can contain passwords.
    command.env_clear().env("PATH", "/usr/bin:/bin");
    command.args(["--boot", "--quiet", "--all", "--output=cat", "--lines=1000", &format!("_PID={pid}")]);
    Some(String::from_utf8_lossy(&command.output().ok()?.stdout).into_owned())
}

struct LogLine {
    is_warning: bool,
    message: String,
    text: String,
}

/// Returns the newest warning of each kind, so that a frequent one does not hide the others, or `None` if this is not a log of etcd.
fn last_warnings(log: &str) -> Option<Vec<UntrustedText>> {
    let mut lines = log.lines().rev().filter_map(parse_line).peekable();
    lines.peek()?;
    let kind =
        |line: &LogLine| line.message.chars().take_while(|c| *c != '"' && !c.is_ascii_digit()).collect();
    let warnings = lines.filter(|line| line.is_warning).unique_by::<String, _>(kind).take(MAX_WARNINGS);
    Some(
        warnings
            .map(|line| UntrustedText::new(line.text.chars().take(MAX_CHARS).collect::<String>()))
            .collect(),
    )
}

fn parse_line(line: &str) -> Option<LogLine> {
    let line = match line.splitn(4, ' ').next_tuple() {
        // A container runtime adds this prefix.
        Some((_, "stderr" | "stdout", _, rest)) => rest,
        _ => line,
    };
    let entry = |time: &str, is_warning, message: &str, details: &str| {
        // The fraction of the second is dropped.
        let (time, rest) = time.split_once('.').unwrap_or((time, ""));
        let zone = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        Some(LogLine {
            is_warning,
            message: message.into(),
            text: format!("{time}{zone} {message}{details}"),
        })
    };
    if let Ok(fields) = serde_json::from_str::<Map<String, Value>>(line) {
        let field = |name: &str| fields.get(name)?.as_str();
        let details = ["took", "error", "remote-peer-id", "remote-addr", "request"];
        let details = details.iter().filter_map(|name| Some(format!(", {name}: {}", field(name)?))).join("");
        return entry(field("ts")?, !matches!(field("level")?, "debug" | "info"), field("msg")?, &details);
    }
    // etcd 3.4 writes `2026-01-02 03:04:05.678901 W | etcdserver: ...`
    let (head, message) = line.split_once(" | ")?;
    let (time, level) = head.rsplit_once(' ')?;
    time.parse::<jiff::civil::DateTime>().ok()?;
    entry(time, matches!(level, "W" | "E" | "C"), message, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_warning_of_each_kind_is_found_in_each_format() {
        let log = r#"cut off"}
2026-01-02 03:04:01.678901 W | wal: sync duration of 2s
2026-01-02 03:04:02.678901 W | wal: sync duration of 3s
2026-01-02 03:04:03.678901 I | embed: ready
2026-01-02T03:04:04.1Z stderr F {"level":"error","ts":"2026-01-02T04:04:04.1+0100","msg":"failed","error":"\u001b[2J"}
{"level":"warn","ts":"2026-01-02T03:04:05.1Z","msg":"slow fdatasync","took":"1s"}
{"level":"warn","ts":"2026-01-02T03:04:06.1Z","msg":"slow fdatasync","took":"2s"}
{"level":"info","ts":"2026-01-02T03:04:07.1Z","msg":"ready"}"#;
        let expected = [
            "2026-01-02T03:04:06Z slow fdatasync, took: 2s",
            "2026-01-02T04:04:04+0100 failed, error: \x1b[2J",
            "2026-01-02 03:04:02 wal: sync duration of 3s",
        ];
        assert_eq!(last_warnings(log).unwrap(), expected.map(UntrustedText::new));
        assert_eq!(last_warnings(log.lines().last().unwrap()), Some(Vec::new()));
        assert_eq!(last_warnings("root:$6$x:19000:0:99999:7:::\na W | b"), None);
    }

    #[test]
    fn pod_log_is_that_of_the_container() {
        let links = tempfile::tempdir().unwrap();
        let link =
            |digit: &str| links.path().join(format!("etcd-a_kube-system_etcd-{}.log", digit.repeat(64)));
        let find = |digit: &str| {
            pod_log(&format!("0::/kubepods.slice/cri-containerd-{}.scope\n", digit.repeat(64)), links.path())
        };
        fs::write(link("a"), "").unwrap();
        assert_eq!((find("a"), find("b")), (Some(link("a")), None));
    }
}
