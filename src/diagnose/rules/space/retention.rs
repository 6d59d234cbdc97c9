//! Compares what the auto-compaction keeps with what the quota holds.

use crate::advice::next_step::Action;
use crate::diagnose::evidence::Evidence;
use crate::model::host::{Retention, StorageFlags, is_zero};
use crate::model::keys::revisions::revisions_to_keep;
use crate::model::units::{age, thousands, time_between};

/// From this share of the quota in use, a defragmentation alone does not help.
pub const FULL_IN_USE: f64 = 0.8;
/// From this share on, the data explains a NOSPACE alarm better than the free pages do.
pub const MOSTLY_IN_USE: f64 = 0.5;
/// A suggested retention needs this share of the quota.
/// Between two compactions, etcd keeps up to twice as much.
const GOOD_SHARE: f64 = 0.25;

/// Why old revisions fill the db, and the setting that prevents it.
pub struct LongRetention {
    pub cause: String,
    pub remedy: String,
}

/// Returns whether there is evidence that Kubernetes uses this cluster, and compacts it.
pub fn has_api_server(input: &Evidence<'_>) -> bool {
    let mut hosts = input.view.members.iter().filter_map(|m| input.view.known_host(m));
    match hosts.find_map(|host| host.api_server_interval.as_ref().ok()) {
        Some(interval) => !is_zero(interval),
        None => input.view.installation().kind.is_control_plane(),
    }
}

/// Returns the retention of a member on this host, unless an API server compacts long before it.
pub fn configured(input: &Evidence<'_>) -> Option<Retention> {
    let mut flags = input.view.members.iter().filter_map(|m| input.view.known_host(m)?.flags.as_ref().ok());
    if has_api_server(input) { None } else { flags.find_map(StorageFlags::retention) }
}

/// Returns the share of the quota that is in use, if most revisions in the db are old ones.
pub fn share_of_old_revisions(input: &Evidence<'_>) -> Option<f64> {
    let (kept, _) = input.kept_revisions()?;
    let keys = input.fresh_metrics().filter_map(|sample| sample.keys).max()?;
    let shares = input.view.responding().filter_map(|m| Some(m.in_use()?.share_of(m.quota().bytes()?)));
    if kept / 2 > keys { shares.max_by(f64::total_cmp) } else { None }
}

/// Returns a shorter value for the flag. `None` if the writes between two compactions are too much already.
#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn suggest(input: &Evidence<'_>, retention: Retention, kept: u64, share: f64) -> Option<String> {
    let part = (GOOD_SHARE / share).min(1.0);
    match retention {
        Retention::Revisions(count) => {
            let round = 10_u64.pow(((kept as f64 * part) as u64).checked_ilog10()?);
            (count > kept / 2).then(|| round.to_string())
        }
        Retention::Period(time) => {
            let started_at = input.fresh_metrics().filter_map(|sample| sample.started_at).min();
            let filled_in = started_at.map_or(time, |at| time_between(at, input.view.at).min(time));
            let minutes = (filled_in.mul_f64(part).as_secs() / 60).clamp(1, 60);
            (minutes * 60 < time.as_secs()).then(|| format!("{minutes}m"))
        }
    }
}

/// Returns `None` unless old revisions fill the db, although it is compacted automatically.
pub fn find(input: &Evidence<'_>) -> Option<LongRetention> {
    let share = share_of_old_revisions(input)?;
    let (kept, _) = input.kept_revisions()?;
    let retention = configured(input)?;
    let cause = match retention {
        Retention::Period(time) => format!("auto-compaction keeps {}", age(time)),
        Retention::Revisions(count) => format!("auto-compaction keeps {} revisions", thousands(count)),
    };
    let set = advise(input, &suggest(input, retention, kept, share)?);
    Some(LongRetention { cause, remedy: format!("{set} on each member") })
}

/// Returns the words that tell the user to set the retention.
pub fn advise(input: &Evidence<'_>, value: &str) -> String {
    input.view.installation().flag_advice("auto-compaction-retention", value)
}

/// Returns the share in use from which the db counts as full.
pub fn full_share(input: &Evidence<'_>) -> f64 {
    if input.view.has_no_space() { MOSTLY_IN_USE } else { FULL_IN_USE }
}

pub fn compaction(input: &Evidence<'_>) -> Action {
    let count =
        input.kept_revisions().map(|(kept, _)| kept).or_else(|| u64::try_from(input.view.revision?.0).ok());
    Action::Compact(revisions_to_keep(count.unwrap_or(u64::MAX)))
}
