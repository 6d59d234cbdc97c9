//! Compares what the auto-compaction keeps with what the quota holds.
//!
//! A retention is too long if old revisions fill the db, and a shorter value would help. The suggested value
//! keeps about a quarter of the quota: a power of ten for a count, and 1 to 60 min for a period.
//!
//! Example: a retention of 1 h has filled the whole quota. The suggestion is `15m`.

use crate::advice::change::Change;
use crate::advice::next_step::Action;
use crate::advice::setting::AdvisedSetting;
use crate::diagnose::evidence::RuleInput;
use crate::model::cluster::MOSTLY_IN_USE;
use crate::model::cluster::upgrade::minor_of;
use crate::model::host::{Retention, is_zero};
use crate::model::keys::revisions::revisions_to_keep;
use crate::model::units::{age, thousands, time_between};

/// From this share of the quota in use, a defragmentation alone does not help.
pub(crate) const FULL_IN_USE: f64 = 0.8;
/// A suggested retention needs this share of the quota.
/// Between two compactions, etcd keeps up to twice as much.
const GOOD_SHARE: f64 = 0.25;

/// Why old revisions fill the db, and the setting that prevents it.
pub struct LongRetention {
    pub cause: String,
    pub remedy: Change,
}

/// Returns whether there is evidence that Kubernetes uses this cluster, and compacts it.
pub(crate) fn has_api_server(input: &RuleInput<'_>) -> bool {
    let mut hosts = input.evidence.members.iter().filter_map(|m| input.evidence.known_host(m));
    match hosts.find_map(|host| host.api_server_interval.as_ref().ok()) {
        Some(interval) => !is_zero(interval),
        None => input.evidence.installation().kind.is_control_plane(),
    }
}

/// Returns the retention of a member on this host, unless an API server compacts long before it.
pub fn configured(input: &RuleInput<'_>) -> Option<Retention> {
    if has_api_server(input) {
        return None;
    }
    input
        .evidence
        .members
        .iter()
        .find_map(|m| input.evidence.known_host(m)?.flags.as_ref().ok()?.retention(minor_of(m)))
}

/// Returns whether a member of this host has no auto-compaction, and no API server is known to compact.
pub(crate) fn is_off(input: &RuleInput<'_>) -> bool {
    let is_off_on = |m| {
        let flags = input.evidence.known_host(m).and_then(|host| host.flags.as_ref().ok());
        flags.is_some_and(|flags| !flags.has_auto_compaction(minor_of(m)))
    };
    !has_api_server(input) && input.evidence.members.iter().any(is_off_on)
}

/// Says whether etcd compacts by itself. `None` if nothing is known about that.
pub(crate) fn describe(input: &RuleInput<'_>) -> Option<String> {
    if let Some(retention) = configured(input) {
        return Some(describe_retention(retention));
    }
    if is_off(input) {
        return Some("auto-compaction is off".into());
    }
    if let Some(at) = input.fresh_metrics().filter_map(|sample| sample.compacted_at).max() {
        return Some(format!("last compaction {} ago", age(time_between(at, input.evidence.at))));
    }
    let (_, compact_revision) = input.kept_revisions()?;
    if compact_revision.0 <= 0 { Some("never compacted".into()) } else { None }
}

fn describe_retention(retention: Retention) -> String {
    match retention {
        Retention::Period(time) => format!("auto-compaction keeps {}", age(time)),
        Retention::Revisions(count) => format!("auto-compaction keeps {} revisions", thousands(count)),
    }
}

/// Returns the share of the quota that is in use, if most revisions in the db are old ones.
pub(crate) fn share_of_old_revisions(input: &RuleInput<'_>) -> Option<f64> {
    let (kept, _) = input.kept_revisions()?;
    let keys = input.fresh_metrics().filter_map(|sample| sample.keys).max()?;
    if kept / 2 <= keys {
        return None;
    }
    let shares = input.evidence.responding().filter_map(|m| Some(m.in_use()?.share_of(m.quota().bytes()?)));
    shares.max_by(f64::total_cmp)
}

/// Returns a shorter retention. `None` if the writes between two compactions are too much already.
#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn suggest(input: &RuleInput<'_>, retention: Retention, kept: u64, share: f64) -> Option<AdvisedSetting> {
    let part_to_keep = (GOOD_SHARE / share).min(1.0);
    match retention {
        Retention::Revisions(count) => {
            if count <= kept / 2 {
                return None;
            }
            let fitting_count = (kept as f64 * part_to_keep) as u64;
            Some(AdvisedSetting::RetentionCount(10_u64.pow(fitting_count.checked_ilog10()?)))
        }
        Retention::Period(time) => {
            let started_at = input.fresh_metrics().filter_map(|sample| sample.started_at).min();
            let time_to_fill = match started_at {
                Some(at) => time_between(at, input.evidence.at).min(time),
                None => time,
            };
            let minutes = (time_to_fill.mul_f64(part_to_keep).as_secs() / 60).clamp(1, 60);
            if minutes * 60 >= time.as_secs() {
                return None;
            }
            Some(AdvisedSetting::RetentionPeriod(format!("{minutes}m")))
        }
    }
}

/// Returns `None` unless old revisions fill the db, although it is compacted automatically.
pub fn find(input: &RuleInput<'_>) -> Option<LongRetention> {
    let share = share_of_old_revisions(input)?;
    let (kept, _) = input.kept_revisions()?;
    let retention = configured(input)?;
    let cause = describe_retention(retention);
    let remedy = input.evidence.change_setting(&suggest(input, retention, kept, share)?);
    Some(LongRetention { cause, remedy })
}

/// Returns the share in use from which the db counts as full.
pub(crate) fn full_share(input: &RuleInput<'_>) -> f64 {
    if input.evidence.has_no_space() { MOSTLY_IN_USE } else { FULL_IN_USE }
}

pub fn compaction(input: &RuleInput<'_>) -> Action {
    let count = match input.kept_revisions() {
        Some((kept, _)) => Some(kept),
        // Without metrics, the cluster counts as never compacted.
        None => input.evidence.revision.and_then(|current| u64::try_from(current.0).ok()),
    };
    Action::Compact(revisions_to_keep(count.unwrap_or(u64::MAX)))
}
