//! Finds in the log of the kernel whether it has killed etcd for lack of memory. etcd itself cannot log that.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use jiff::Timestamp;
use rustix::fs::{Mode, OFlags};
use rustix::time::{ClockId, clock_gettime};

use super::trust::HostTrust;
use crate::host::files::HostFiles;
use crate::model::host::local_etcd::OomKills;

/// Returns `None` if there was no kill since the boot, or if this user may not read the log.
pub(crate) fn read_oom_kills(host: &HostFiles) -> Option<OomKills> {
    let flags = OFlags::NONBLOCK | OFlags::CLOEXEC;
    #[allow(clippy::disallowed_methods)] // a device at a fixed path
    let log = File::from(rustix::fs::open(host.path("/dev/kmsg"), flags, Mode::empty()).ok()?);
    let trust = HostTrust::read(host);
    // The kernel escapes bytes outside ASCII. After the last record, a read fails.
    let records = BufReader::new(log).lines().map_while(Result::ok);
    let kills: Vec<_> = records.filter_map(|line| kill_time(&line, |uid| trust.has_user(uid))).collect();
    let uptime = Duration::try_from(clock_gettime(ClockId::Monotonic)).ok()?;
    let last_at = Timestamp::now().checked_sub(uptime.saturating_sub(*kills.last()?)).ok()?;
    Some(OomKills { count: kills.len(), last_at })
}

/// Returns the time after the boot.
/// A record is `PRIORITY,NUMBER,MICROSECONDS,FLAGS;TEXT` (`Documentation/ABI/testing/dev-kmsg`).
fn kill_time(record: &str, is_trusted: impl Fn(u32) -> bool) -> Option<Duration> {
    let (head, text) = record.split_once(';')?;
    let (_, process) = text.split_once("ut of memory: Killed process ")?;
    // Linux logs these fields since 5.4.
    // The kubelet gives most pods a positive score, but not the static pod of etcd.
    let is_etcd = process.split(' ').nth(1) == Some("(etcd)")
        && field(process, "UID:").is_none_or(is_trusted)
        && field(process, "oom_score_adj:").is_none_or(|score| score == 0);
    let time = Duration::from_micros(head.split(',').nth(2)?.parse().ok()?);
    is_etcd.then_some(time)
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
            let time = kill_time(&format!("3,812,5000000,-;{text}"), |uid| uid == 0);
            assert_eq!(time, is_of_etcd.then_some(Duration::from_secs(5)), "{text}");
        }
    }
}
