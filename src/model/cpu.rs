//! Whether a member on this host gets the CPU time that it needs.

use itertools::Itertools;

use super::host::HostValue;

use super::units::percent;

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

impl CpuWait {
    /// Returns a text such as `etcd 2%, host 5%, steal 0%`.
    pub fn describe(&self) -> String {
        let shares = [("etcd", self.waiting), ("host", self.pressure), ("steal", self.steal)];
        shares.iter().filter_map(|(name, share)| Some(format!("{name} {}", percent((*share)?)))).join(", ")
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
