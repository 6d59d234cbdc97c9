//! Whether a member on this host gets the CPU time that it needs.

use itertools::Itertools;

use super::host::HostValue;
use super::next_step::NextStep;
use super::units::percent;

/// From the alert `CPUThrottlingHigh` of Kubernetes.
const MAX_THROTTLED: f64 = 0.25;
const MAX_STEAL: f64 = 0.2;
const MAX_WAITING: f64 = 0.5;

/// Shares from 0 to 1, between the last two readings. A value is `None` if the kernel does not show it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CpuWait {
    /// Time that the threads of etcd have spent in the run queue, added up.
    pub waiting: Option<f64>,
    /// Periods in which a cgroup of etcd has reached its limit.
    pub throttled: Option<f64>,
    /// Time that the hypervisor has given to other machines.
    pub steal: Option<f64>,
    /// Time in which any program of the host has waited for a CPU.
    pub pressure: Option<f64>,
}

/// Why a member waits for a CPU, with its share from [`CpuWait`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum CpuShortage {
    Throttled(f64),
    Stolen(f64),
    BusyHost(f64),
}

impl CpuWait {
    /// Returns `None` if the member gets enough CPU time. A shortage alone does not prove that clients wait.
    pub fn shortage(&self) -> Option<CpuShortage> {
        let above = |share: Option<f64>, max| share.filter(|share| *share > max);
        (above(self.throttled, MAX_THROTTLED).map(CpuShortage::Throttled))
            .or(above(self.steal, MAX_STEAL).map(CpuShortage::Stolen))
            .or(above(self.waiting, MAX_WAITING).map(CpuShortage::BusyHost))
    }

    /// Returns a text such as `etcd 2%, host 5%, steal 0%`.
    pub fn describe(&self) -> String {
        let shares = [("etcd", self.waiting), ("host", self.pressure), ("steal", self.steal)];
        shares.iter().filter_map(|(name, share)| Some(format!("{name} {}", percent((*share)?)))).join(", ")
    }
}

impl CpuShortage {
    /// Returns a sentence that follows the name of the member and a colon.
    pub fn describe(self) -> String {
        match self {
            Self::Throttled(share) => format!("it is at its CPU limit {} of the time", percent(share)),
            Self::Stolen(share) => format!("other virtual machines take {} of its CPU", percent(share)),
            Self::BusyHost(share) => format!("it waits for a CPU {} of the time", percent(share)),
        }
    }

    pub fn remedy(self) -> NextStep {
        NextStep::parse(match self {
            Self::Throttled(_) => "raise or remove the CPU limit of etcd",
            Self::Stolen(_) => "give its virtual machine CPUs that it does not share",
            Self::BusyHost(_) => "find the busy programs on its host $ top; move them away, or add CPUs",
        })
    }
}

/// Returns a text such as `0.25 cores`.
pub fn cores(count: f64) -> String {
    format!("{count:.2} cores")
}

/// Returns a text such as `0.50 cores, 40% throttled`.
pub(super) fn describe_limit(limit: Option<f64>, wait: &HostValue<CpuWait>) -> String {
    let throttled = wait.ok().and_then(|wait| wait.throttled);
    let throttled = throttled.map(|share| format!(", {} throttled", percent(share))).unwrap_or_default();
    limit.map_or_else(|| "none".into(), |limit| cores(limit) + &throttled)
}
