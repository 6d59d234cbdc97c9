//! Decides whether another program is the checked cause of a shortage, or only a suspect.
//!
//! An etcd and this etcdtop are neither.
//!
//! | resource | a consumer is large if | it is the checked cause if also |
//! |---|---|---|
//! | disk | it transfers at least 1 MiB/s, and twice as much as etcd | the disk is saturated, and `io.stat` shows it there, or it is the only large one and the disk transfers about as much |
//! | CPU | the CPUs are at least 80% busy, and it uses at least 20% of them, and as much as etcd | etcd waits for a CPU |
//! | memory | at most 15% is available, and it uses at least 20% of all memory | etcd runs without a memory limit, and uses less than it |
//!
//! A large consumer is not even a suspect if a measurement rules it out: the disk is not saturated, its traffic
//! comes from elsewhere, or etcd is near its own limit.
//!
//! Example: the disk of etcd is saturated with 8 MiB/s. Without `io.stat`, a job writes 8 MiB/s and postgres writes
//! 12 MiB/s. Both are suspects.

use super::{Consumer, ConsumerName, HostUsage, Resource};
use crate::model::Bytes;
use crate::model::host::MemberHost;

/// Below this rate, a program does not slow down even a small cloud volume.
const MIN_DISK_RATE: Bytes = Bytes(1 << 20);
/// From this share of busy time on, programs wait for a disk or for a CPU.
const SATURATED: f64 = 0.8;
/// Two rates within this factor are about the same.
const SAME_RATE: f64 = 1.5;
/// The journal of a file system multiplies small synchronous writes by up to this factor.
const MAX_AMPLIFICATION: f64 = 4.0;
/// From this share of time on, the run queue or a limit delays etcd.
const MIN_WAIT: f64 = 0.25;
/// Below this share of available memory, the kernel drops the pages of the db.
const LOW_MEMORY: f64 = 0.15;
/// A consumer of CPU or memory is large from this share of the host on.
const LARGE_SHARE: f64 = 0.2;

/// What the measurements say about the other programs of a host.
#[derive(Clone, Debug, PartialEq)]
pub enum Attribution<'a> {
    Checked(&'a Consumer),
    /// The largest is first. It can be empty.
    Suspects(Vec<&'a Consumer>),
}

impl HostUsage {
    /// `etcd` is `None` if the member has no process. Disk space has no checked cause.
    pub fn attribute(&self, resource: Resource, etcd: Option<&MemberHost>) -> Attribution<'_> {
        if self.are_others_ruled_out(resource, etcd) {
            return Attribution::Suspects(Vec::new());
        }
        let large = self.large_consumers(resource);
        let top = large.first().copied();
        let checked = match resource {
            Resource::Disk => self.main_disk_user(),
            Resource::Space => None,
            Resource::Cpu => top.filter(|_| etcd.is_some_and(waits_for_cpu)),
            Resource::Memory => top.filter(|top| etcd.is_some_and(|etcd| loses_memory_to(etcd, top))),
        };
        match checked {
            Some(consumer) => Attribution::Checked(consumer),
            None => Attribution::Suspects(large),
        }
    }

    fn are_others_ruled_out(&self, resource: Resource, etcd: Option<&MemberHost>) -> bool {
        match resource {
            Resource::Disk => {
                let is_idle = self.disk.is_some() && !self.is_disk_saturated();
                is_idle || self.has_unexplained_disk_traffic() || etcd.is_some_and(waits_at_io_limit)
            }
            Resource::Space => false,
            Resource::Cpu => etcd.is_some_and(is_throttled),
            Resource::Memory => etcd.is_some_and(is_near_memory_limit),
        }
    }

    /// Returns the consumers that take so much of a resource that an etcd can suffer, the largest first.
    pub fn large_consumers(&self, resource: Resource) -> Vec<&Consumer> {
        let of_etcd = self.sum(resource, is_etcd);
        let mut large = self.ranked(resource);
        large.retain(|consumer| is_other_program(consumer) && self.is_large(consumer, resource, of_etcd));
        large
    }

    fn is_large(&self, consumer: &Consumer, resource: Resource, of_etcd: f64) -> bool {
        let Some(amount) = consumer.amount(resource) else { return false };
        match resource {
            Resource::Disk | Resource::Space => {
                let can_be_on_disk = consumer.is_per_disk
                    || self.unassigned_disk_rate().is_none_or(|rest| rest >= MIN_DISK_RATE.as_f64() / 2.0);
                can_be_on_disk && amount >= MIN_DISK_RATE.as_f64().max(2.0 * of_etcd)
            }
            Resource::Cpu => {
                self.totals.cpu_busy >= Some(SATURATED)
                    && amount >= of_etcd.max(LARGE_SHARE * f64::from(self.totals.core_count))
            }
            Resource::Memory => {
                let Ok(memory) = self.totals.memory else { return false };
                memory.available.share_of(memory.total) <= LOW_MEMORY
                    && consumer.memory.share_of(memory.total) >= LARGE_SHARE
            }
        }
    }

    /// Returns the large consumer that is known to have the most traffic on the disks of etcd.
    pub(crate) fn main_disk_user(&self) -> Option<&Consumer> {
        let rest = self.unassigned_disk_rate()?;
        let large = self.large_consumers(Resource::Disk);
        if let Some(top) = large.iter().find(|consumer| consumer.is_per_disk)
            && disk_rate(top) >= rest
        {
            return Some(top);
        }
        // A logger beside a copy job cannot explain the traffic.
        let mut rivals = large.into_iter().filter(|c| !c.is_per_disk && disk_rate(c) >= rest / 10.0);
        let only = rivals.next()?;
        let is_about_as_much = (rest / SAME_RATE..=rest * SAME_RATE).contains(&disk_rate(only));
        if is_about_as_much && rivals.next().is_none() { Some(only) } else { None }
    }

    /// Returns false if the busy time of etcd's disks is unknown.
    pub(crate) fn is_disk_saturated(&self) -> bool {
        self.disk.is_some_and(|disk| disk.busy.max(disk.layer_busy) >= SATURATED)
    }

    /// Returns whether the disks of etcd transfer far more than all consumers together.
    /// The kernel writes back the data of a program also after that program has ended.
    pub(crate) fn has_unexplained_disk_traffic(&self) -> bool {
        let Some(disk) = self.disk else { return false };
        let explained = self.sum(Resource::Disk, |_| true);
        disk.rates.total().as_f64() >= MIN_DISK_RATE.as_f64() + MAX_AMPLIFICATION * explained
    }

    /// Returns the traffic of etcd's disks without that of etcd, and without what `io.stat` assigns to a consumer.
    fn unassigned_disk_rate(&self) -> Option<f64> {
        let assigned = self.sum(Resource::Disk, |consumer| consumer.is_per_disk || is_etcd(consumer));
        Some(self.disk?.rates.total().as_f64() - assigned)
    }

    fn sum(&self, resource: Resource, is_included: fn(&Consumer) -> bool) -> f64 {
        self.consumers.iter().filter(|c| is_included(c)).filter_map(|c| c.amount(resource)).sum()
    }
}

const fn is_etcd(consumer: &Consumer) -> bool {
    matches!(consumer.name, ConsumerName::Etcd(_))
}

const fn is_other_program(consumer: &Consumer) -> bool {
    !matches!(consumer.name, ConsumerName::Etcd(_) | ConsumerName::Etcdtop)
}

fn disk_rate(consumer: &Consumer) -> f64 {
    consumer.amount(Resource::Disk).unwrap_or(0.0)
}

fn waits_for_cpu(etcd: &MemberHost) -> bool {
    etcd.cpu_wait.is_ok_and(|wait| wait.waiting >= Some(MIN_WAIT))
}

fn is_throttled(etcd: &MemberHost) -> bool {
    etcd.cpu_wait.is_ok_and(|wait| wait.throttled >= Some(MIN_WAIT))
}

fn waits_at_io_limit(etcd: &MemberHost) -> bool {
    etcd.throttles.io.as_ref().is_some_and(|limit| limit.wait >= Some(MIN_WAIT))
}

/// After an OOM kill at its own limit, the new process is far below that limit.
fn loses_memory_to(etcd: &MemberHost, other: &Consumer) -> bool {
    etcd.lowest_memory_limit() == Ok(None) && etcd.memory.is_ok_and(|memory| memory.anonymous < other.memory)
}

fn is_near_memory_limit(etcd: &MemberHost) -> bool {
    let (Ok(memory), Ok(Some(limit))) = (etcd.memory, etcd.lowest_memory_limit()) else { return false };
    memory.anonymous.share_of(limit) >= 0.5
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::host::Throttle;
    use crate::model::host::usage::{DiskRates, DiskTraffic};
    use crate::testing::{cluster_without_findings, host_usage, with_host};

    const POD: &str = "pod logging/loki-0";
    const SERVICE: &str = "containerd.service";

    /// Returns the checked cause, and the suspects.
    fn names(attribution: Attribution<'_>) -> (Option<String>, Vec<String>) {
        match attribution {
            Attribution::Checked(consumer) => (Some(consumer.to_string()), Vec::new()),
            Attribution::Suspects(all) => (None, all.iter().map(ToString::to_string).collect()),
        }
    }

    fn expected(checked: Option<&str>, suspects: &[&str]) -> (Option<String>, Vec<String>) {
        (checked.map(str::to_owned), suspects.iter().map(ToString::to_string).collect())
    }

    fn writes(kib: u64) -> DiskRates {
        DiskRates { reads: Bytes(0), writes: Bytes(kib << 10) }
    }

    fn etcd(change: impl Fn(&mut MemberHost)) -> MemberHost {
        let evidence = with_host(cluster_without_findings(1), 0, change);
        evidence.known_host(&evidence.members[0]).unwrap().clone()
    }

    #[test]
    fn writer_is_checked_only_if_it_is_known_to_saturate_the_disk() {
        for (case, (of_pod, has_io_stat), of_service, disk, checked, suspects) in [
            ("io.stat", (8_000, true), 0, Some((8_400, 0.99)), Some(POD), &[][..]),
            ("io.stat, and a writer elsewhere", (8_000, true), 12_000, Some((8_400, 0.99)), Some(POD), &[]),
            ("io.stat shows a small part", (2_000, true), 8_000, Some((10_400, 0.99)), Some(SERVICE), &[]),
            ("the only writer", (8_000, false), 0, Some((8_400, 0.99)), Some(POD), &[]),
            ("beside a logger", (90_000, false), 1_500, Some((92_000, 0.99)), Some(POD), &[]),
            ("two writers", (8_000, false), 12_000, Some((8_400, 0.99)), None, &[SERVICE, POD]),
            ("far more than the disk", (30_000, false), 0, Some((7_000, 0.99)), None, &[POD]),
            ("far less than the disk", (3_000, false), 0, Some((8_400, 0.99)), None, &[POD]),
            ("no block device", (8_000, false), 0, None, None, &[POD]),
            ("idle disk", (1_500, true), 0, Some((1_900, 0.04)), None, &[]),
            ("disk that has stopped", (1_500, false), 0, Some((0, 1.0)), None, &[]),
            ("write-back", (1_500, true), 0, Some((40_000, 0.99)), None, &[]),
            ("small writer", (500, true), 0, Some((900, 0.99)), None, &[]),
        ] {
            let mut usage = host_usage();
            usage.consumers[1].disk = Some(writes(of_pod));
            usage.consumers[1].is_per_disk = has_io_stat;
            usage.consumers[3].disk = Some(writes(of_service));
            usage.consumers[3].is_per_disk = false;
            usage.disk =
                disk.map(|(kib, busy)| DiskTraffic { rates: writes(kib), busy, ..DiskTraffic::default() });
            assert_eq!(names(usage.attribute(Resource::Disk, None)), expected(checked, suspects), "{case}");
        }
    }

    #[test]
    fn busy_volume_counts_as_a_saturated_disk_unless_etcd_waits_at_its_own_limit() {
        let mut usage = host_usage();
        usage.consumers[1].disk = Some(writes(19_000));
        usage.disk =
            Some(DiskTraffic { rates: writes(19_400), busy: 0.79, layer_busy: 0.98, write_time: None });
        for (wait, checked) in [(0.0, Some(POD)), (0.5, None)] {
            let etcd =
                etcd(|host| host.throttles.io = Some(Throttle { limit: String::new(), wait: Some(wait) }));
            assert_eq!(names(usage.attribute(Resource::Disk, Some(&etcd))), expected(checked, &[]));
        }
    }

    #[test]
    fn etcd_and_etcdtop_are_never_large() {
        for name in [ConsumerName::Etcd(7), ConsumerName::Etcdtop] {
            let mut usage = host_usage();
            usage.consumers[1].disk = Some(writes(90_000));
            usage.consumers[1].name = name;
            assert_eq!(usage.large_consumers(Resource::Disk), Vec::<&Consumer>::new());
        }
    }

    #[test]
    fn busy_program_is_checked_only_if_etcd_waits_for_a_busy_cpu() {
        for (busy, waiting, throttled, checked, suspects) in [
            (0.97, 0.8, None, Some(POD), &[][..]),
            (0.97, 0.01, None, None, &[POD]),
            (0.97, 0.8, Some(0.9), None, &[]),
            (0.6, 0.8, None, None, &[]),
        ] {
            let mut usage = host_usage();
            usage.consumers[1].cores = Some(2.0);
            usage.totals.cpu_busy = Some(busy);
            let etcd = etcd(|host| {
                let wait = host.cpu_wait.as_mut().unwrap();
                wait.waiting = Some(waiting);
                wait.throttled = throttled;
            });
            assert_eq!(names(usage.attribute(Resource::Cpu, Some(&etcd))), expected(checked, suspects));
        }
    }

    #[test]
    fn large_program_is_checked_only_if_etcd_lacks_the_memory_of_the_host() {
        for (available, of_etcd, checked, suspects) in [
            (300, Some((100, None)), Some(POD), &[][..]),
            (300, Some((100, Some(110))), None, &[]),
            (300, Some((100, Some(512))), None, &[POD]),
            (300, Some((4_000, None)), None, &[POD]),
            (300, None, None, &[POD]),
            (4_000, Some((100, None)), None, &[]),
        ] {
            let mut usage = host_usage();
            usage.consumers[1].memory = Bytes(3_000 << 20);
            usage.totals.memory.as_mut().unwrap().available = Bytes(available << 20);
            let etcd = of_etcd.map(|(used, limit): (u64, Option<u64>)| {
                etcd(|host| {
                    host.memory.as_mut().unwrap().anonymous = Bytes(used << 20);
                    host.memory_limit = Ok(limit.map(|mib| Bytes(mib << 20)));
                })
            });
            assert_eq!(names(usage.attribute(Resource::Memory, etcd.as_ref())), expected(checked, suspects));
        }
    }
}
