//! Finds in the log of the kernel whether it has killed etcd for lack of memory. etcd itself cannot log that.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use jiff::Timestamp;
use rustix::fs::{Mode, OFlags};
use rustix::time::{ClockId, clock_gettime};

use super::files::HostFiles;
use crate::model::local_etcd::OomKills;

impl HostFiles {
    /// Returns `None` if there was no kill since the boot, or if this user may not read the log.
    pub(super) fn oom_kills(&self) -> Option<OomKills> {
        let flags = OFlags::NONBLOCK | OFlags::CLOEXEC;
        let log = File::from(rustix::fs::open(self.path("/dev/kmsg"), flags, Mode::empty()).ok()?);
        // The kernel escapes bytes outside ASCII. After the last record, a read fails.
        let kills: Vec<_> =
            BufReader::new(log).lines().map_while(Result::ok).filter_map(|l| kill_time(&l)).collect();
        let uptime = Duration::try_from(clock_gettime(ClockId::Monotonic)).ok()?;
        let last_at = Timestamp::now().checked_sub(uptime.saturating_sub(*kills.last()?)).ok()?;
        Some(OomKills { count: kills.len(), last_at })
    }
}

/// Returns the time after the boot. A record is `PRIORITY,NUMBER,MICROSECONDS,FLAGS;TEXT` (`Documentation/ABI/testing/dev-kmsg`).
fn kill_time(record: &str) -> Option<Duration> {
    let (head, text) = record.split_once(';')?;
    let (_, process) = text.split_once("ut of memory: Killed process ")?;
    let is_etcd = process.split(' ').nth(1) == Some("(etcd)");
    is_etcd.then(|| head.split(',').nth(2)?.parse().ok().map(Duration::from_micros))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kills_of_etcd_count() {
        let record = |scope: &str, name: &str| {
            kill_time(&format!("3,812,5000000,-;{scope} of memory: Killed process 77 ({name}) total-vm:1kB"))
        };
        assert_eq!(record("Out", "etcd"), Some(Duration::from_secs(5)));
        assert_eq!(record("Memory cgroup out", "etcd"), Some(Duration::from_secs(5)));
        assert_eq!(record("Out", "etcdctl"), None);
    }
}
