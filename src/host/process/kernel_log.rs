//! Finds OOM kills, I/O errors and blocked tasks in the log of the kernel. etcd itself cannot log these.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use jiff::Timestamp;
use rustix::fs::{Mode, OFlags};
use rustix::time::{ClockId, clock_gettime};

use super::trust::HostTrust;
use crate::host::files::HostFiles;
use crate::model::host::local_etcd::OomKills;
use crate::model::host::usage::KernelMessage;

/// The kernel writes `Out of memory` and `Memory cgroup out of memory`.
const OOM_KILL: &str = "ut of memory: Killed process ";
const PROBLEMS: [&str; 8] = [
    OOM_KILL,
    "blocked for more than",
    "I/O error",
    "critical medium error",
    "-fs error",
    "Remounting filesystem read-only",
    "Shutting down filesystem",
    "timeout, aborting",
];

/// An open `/dev/kmsg`.
#[derive(Debug)]
pub(super) struct KernelLog(BufReader<File>);

impl KernelLog {
    /// Returns `None` if this user may not read the log.
    pub fn open(host: &HostFiles) -> Option<Self> {
        let flags = OFlags::NONBLOCK | OFlags::CLOEXEC;
        #[allow(clippy::disallowed_methods)] // a device at a fixed path
        let file = rustix::fs::open(host.path("/dev/kmsg"), flags, Mode::empty()).ok()?;
        Some(Self(BufReader::new(file.into())))
    }

    /// Returns the problems since the last call, or since the boot.
    pub fn read_problems(&mut self) -> impl Iterator<Item = KernelMessage> {
        // The kernel escapes bytes outside ASCII. After the last record, a read fails.
        (&mut self.0).lines().map_while(Result::ok).filter_map(|record| parse_problem(&record))
    }
}

/// A record is `PRIORITY,NUMBER,MICROSECONDS,FLAGS;TEXT` (`Documentation/ABI/testing/dev-kmsg`).
fn parse_problem(record: &str) -> Option<KernelMessage> {
    let (head, text) = record.split_once(';')?;
    if !PROBLEMS.iter().any(|problem| text.contains(problem)) {
        return None;
    }
    let after_boot = Duration::from_micros(head.split(',').nth(2)?.parse().ok()?);
    let uptime = Duration::try_from(clock_gettime(ClockId::Monotonic)).ok()?;
    let at = Timestamp::now().checked_sub(uptime.saturating_sub(after_boot)).ok()?;
    Some(KernelMessage { at, text: text.trim_start_matches("INFO: ").into() })
}

/// Returns `None` if no etcd was killed since the boot, or if this user may not read the log.
pub(crate) fn read_oom_kills(host: &HostFiles) -> Option<OomKills> {
    let mut log = KernelLog::open(host)?;
    let trust = HostTrust::read(host);
    let kills: Vec<_> =
        log.read_problems().filter(|m| is_kill_of_etcd(m.text.raw(), |uid| trust.has_user(uid))).collect();
    Some(OomKills { count: kills.len(), last_at: kills.last()?.at })
}

fn is_kill_of_etcd(text: &str, is_trusted: impl Fn(u32) -> bool) -> bool {
    let Some((_, process)) = text.split_once(OOM_KILL) else { return false };
    // Linux logs these fields since 5.4.
    // The kubelet gives most pods a positive score, but not the static pod of etcd.
    process.split(' ').nth(1) == Some("(etcd)")
        && field(process, "UID:").is_none_or(is_trusted)
        && field(process, "oom_score_adj:").is_none_or(|score| score == 0)
}

fn field(text: &str, name: &str) -> Option<u32> {
    text.split(' ').find_map(|word| word.strip_prefix(name)?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kills_of_etcd_count() {
        for (text, is_of_etcd) in [
            ("Out of memory: Killed process 77 (etcd) total-vm:1kB", true),
            ("Memory cgroup out of memory: Killed process 77 (etcd) UID:0 oom_score_adj:-997", true),
            ("Memory cgroup out of memory: Killed process 77 (etcd) UID:0 oom_score_adj:999", false),
            ("Out of memory: Killed process 77 (etcd) UID:33 oom_score_adj:0", false),
            ("Out of memory: Killed process 77 (etcdctl) total-vm:1kB", false),
        ] {
            let message = parse_problem(&format!("3,812,5000000,-;{text}")).unwrap();
            assert_eq!(is_kill_of_etcd(message.text.raw(), |uid| uid == 0), is_of_etcd, "{text}");
        }
    }
}
