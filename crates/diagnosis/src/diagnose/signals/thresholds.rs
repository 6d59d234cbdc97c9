//! Thresholds that signals, rules and charts share.

use std::time::Duration;

use crate::model::cluster::quota_severity;
use crate::model::lease_call::SLOW_ROUND_TRIP;
use crate::model::{Bytes, Severity};

/// Less in use, in percent of the db size, is worse. 50 is from etcd's alert
/// `etcdDatabaseHighFragmentationRatio`.
pub(crate) const IN_USE_NOTE: u8 = 75;
pub const IN_USE_WARNING: u8 = 50;

/// Returns how urgent a defragmentation is. Less in use is never less urgent.
///
/// The finding is a warning if less than half of a large file is in use, or if only its free pages take it above 80% of
/// the quota. It is a note if it frees a good part of the file, or 5% of a quota that is nearly full.
///
/// The findings and the rule `dbFragmented` share it, so the weekly job ends every such finding.
pub fn fragmentation(size: Bytes, in_use: Bytes, quota: Option<Bytes>) -> Option<Severity> {
    /// The smallest file for which the alert of the etcd mixin can fire.
    const LARGE: Bytes = Bytes(200 << 20);
    let quota = quota.unwrap_or(Bytes(u64::MAX));
    let free = size.saturating_sub(in_use);
    let is_large = size > LARGE || size.share_of(quota) > 0.5;
    let is_mostly_free = is_large && in_use.share_of(size) < to_share(IN_USE_WARNING);
    let is_near_quota = quota_severity(size.share_of(quota)).is_some();
    let stays_near_quota = quota_severity(in_use.share_of(quota)).is_some();
    if is_mostly_free || (is_near_quota && !stays_near_quota) {
        return Some(Severity::Warning);
    }
    // A large file always has some free pages.
    let is_worth_it = free > LARGE && in_use.share_of(size) < to_share(IN_USE_NOTE);
    if is_worth_it || (is_near_quota && free.share_of(quota) > 0.05) {
        return Some(Severity::Note);
    }
    None
}

pub fn to_share(percent: u8) -> f64 {
    f64::from(percent) / 100.0
}

/// The note is from the etcd docs, the other limits are from etcd's alert `etcdHighFsyncDurations`.
pub const FSYNC: LatencyThresholds = LatencyThresholds {
    note: Duration::from_millis(10),
    warning: Duration::from_millis(500),
    critical: Duration::from_secs(1),
};

/// The note is from the etcd docs, the warning is from etcd's alert `etcdHighCommitDurations`.
pub const COMMIT: LatencyThresholds = LatencyThresholds {
    note: Duration::from_millis(25),
    warning: Duration::from_millis(250),
    critical: Duration::MAX,
};

/// The note is from the etcd docs, the warning is from etcd's alert `etcdMemberCommunicationSlow`.
pub const RTT: LatencyThresholds =
    LatencyThresholds { note: Duration::from_millis(10), warning: SLOW_ROUND_TRIP, critical: Duration::MAX };

/// Limits for a p99. `Duration::MAX` means that the severity is never reached.
#[derive(Debug)]
pub struct LatencyThresholds {
    pub note: Duration,
    pub warning: Duration,
    pub critical: Duration,
}
