//! Compares what the auto-compaction keeps with what the quota holds.

use std::time::Duration;

use super::FlapPolicy::Immediate;
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId, SizeThreshold, kept_revisions};
use crate::model::host::{Retention, StorageFlags, is_zero};
use crate::model::units::{age, thousands, time_between};
use crate::model::{MemberView, MetricsSample, Severity};

pub(super) const RULE: Rule = Rule {
    id: RuleId::RetentionTooLong,
    meaning: "The auto-compaction keeps all revisions of its retention, whatever their size. In periodic mode, the first \
        compaction comes a whole retention after the start. Set the same retention on all members, and restart one at a time.",
    flap_policy: Immediate,
    chart: Chart::Sizes(SizeThreshold::PercentOfQuota(100)),
    find: too_long,
};

/// From this share of the quota in use, a defragmentation alone does not help.
pub(super) const FULL_IN_USE: f64 = 0.8;
/// From this share on, the data explains a NOSPACE alarm better than the free pages do.
pub(super) const MOSTLY_IN_USE: f64 = 0.5;
/// A suggested retention needs this share of the quota. Between two compactions, etcd keeps up to twice as much.
const GOOD_SHARE: f64 = 0.25;

/// Why old revisions fill the db, and the setting that prevents it.
pub(super) struct LongRetention {
    pub(super) cause: String,
    pub(super) remedy: String,
}

/// Returns whether there is evidence that Kubernetes uses this cluster, and compacts it.
pub(super) fn has_api_server(input: &DiagnosisInput<'_>) -> bool {
    let mut hosts = input.view.members.iter().filter_map(MemberView::known_host);
    match hosts.find_map(|host| host.api_server_interval.as_ref().ok()) {
        Some(interval) => !is_zero(interval),
        None => input.view.installation().kind.is_control_plane(),
    }
}

/// Returns the retention of a member on this host, unless an API server compacts long before it.
pub(super) fn configured(input: &DiagnosisInput<'_>) -> Option<Retention> {
    let mut flags = input.view.members.iter().filter_map(|m| m.known_host()?.flags.as_ref().ok());
    flags.find_map(StorageFlags::retention).filter(|_| !has_api_server(input))
}

/// Returns whether the flags of any member are known.
pub(super) fn has_flags(input: &DiagnosisInput<'_>) -> bool {
    input.view.members.iter().any(|m| m.known_host().is_some_and(|host| host.flags.is_ok()))
}

fn metrics<'a>(input: &DiagnosisInput<'a>) -> impl Iterator<Item = &'a MetricsSample> {
    input.view.members.iter().filter_map(|m| input.fresh(m))
}

/// Returns the share of the quota that is in use, if most revisions in the db are old ones.
pub(super) fn share_of_old_revisions(input: &DiagnosisInput<'_>) -> Option<f64> {
    let (kept, _) = kept_revisions(input)?;
    let keys = metrics(input).filter_map(|sample| sample.keys).max()?;
    let share = |m: &MemberView| Some(m.in_use()?.share_of(m.quota().bytes()?));
    input.view.responding().filter_map(share).max_by(f64::total_cmp).filter(|_| kept / 2 > keys)
}

/// Returns how many times more the db will hold at the end of the retention, if clients write as before.
#[allow(clippy::cast_precision_loss)]
fn expected_growth(input: &DiagnosisInput<'_>, retention: Retention, kept: u64) -> f64 {
    let time = match retention {
        Retention::Revisions(count) => return count as f64 / kept as f64,
        Retention::Period(time) => time,
    };
    // After a restart, etcd counts the proposals of earlier runs too. So only an observed rate is reliable.
    let first_runs = metrics(input).filter(|sample| sample.compactions == Some(0));
    let started_at = first_runs.filter_map(|sample| sample.started_at).min();
    let has_compacted = metrics(input).any(|sample| sample.compactions > Some(0));
    let left =
        started_at.filter(|_| !has_compacted).map(|at| time.saturating_sub(time_between(at, input.view.at)));
    let rate = input.history.early_revision_rate().unwrap_or_default();
    1.0 + rate * left.unwrap_or_default().as_secs_f64() / kept as f64
}

/// Returns a shorter value for the flag. `None` if the writes between two compactions are too much already.
#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn suggest(input: &DiagnosisInput<'_>, retention: Retention, kept: u64, share: f64) -> Option<String> {
    let part = (GOOD_SHARE / share).min(1.0);
    match retention {
        Retention::Revisions(count) => {
            let round = 10_u64.pow(((kept as f64 * part) as u64).checked_ilog10()?);
            (count > kept / 2).then(|| round.to_string())
        }
        Retention::Period(time) => {
            let started_at = metrics(input).filter_map(|sample| sample.started_at).min();
            let filled_in = started_at.map_or(time, |at| time_between(at, input.view.at).min(time));
            let minutes = (filled_in.mul_f64(part).as_secs() / 60).clamp(1, 60);
            (minutes * 60 < time.as_secs()).then(|| format!("{minutes}m"))
        }
    }
}

/// Returns `None` unless old revisions fill the db, although it is compacted automatically.
pub(super) fn find(input: &DiagnosisInput<'_>) -> Option<LongRetention> {
    let share = share_of_old_revisions(input)?;
    let (kept, _) = kept_revisions(input)?;
    let Some(retention) = configured(input) else { return infer(input, kept) };
    let cause = match retention {
        Retention::Period(time) => format!("auto-compaction keeps {}", age(time)),
        Retention::Revisions(count) => format!("auto-compaction keeps {} revisions", thousands(count)),
    };
    let set = input
        .view
        .installation()
        .flag_advice("auto-compaction-retention", &suggest(input, retention, kept, share)?);
    Some(LongRetention { cause, remedy: format!("{set} on each member") })
}

/// Without the flags, repeated compactions that leave the db full point to the retention.
fn infer(input: &DiagnosisInput<'_>, kept: u64) -> Option<LongRetention> {
    const RECENT: Duration = Duration::from_secs(75 * 60);
    let is_regular = metrics(input).any(|sample| {
        sample.compactions > Some(2)
            && sample.compacted_at.is_some_and(|at| time_between(at, input.view.at) < RECENT)
    });
    (is_regular && !has_flags(input) && !has_api_server(input)).then(|| LongRetention {
        cause: format!("compactions leave {} revisions", thousands(kept)),
        remedy: "shorten auto-compaction-retention if it is set, or raise the quota".into(),
    })
}

/// Returns the share in use from which the db counts as full.
pub(super) fn full_share(input: &DiagnosisInput<'_>) -> f64 {
    if input.view.has_no_space() { MOSTLY_IN_USE } else { FULL_IN_USE }
}

fn too_long(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    if let Some(share) =
        share_of_old_revisions(input).filter(|share| (GOOD_SHARE..full_share(input)).contains(share))
        && let Some((retention, (kept, _))) = configured(input).zip(kept_revisions(input))
        && share * expected_growth(input, retention, kept) > 1.0
        && let Some(LongRetention { cause, remedy }) = find(input)
    {
        let severity = if share > MOSTLY_IN_USE { Severity::Warning } else { Severity::Note };
        let f =
            found.add(severity, None, format!("{cause}, and the quota will probably be full sooner"), remedy);
        f.evidence.push(format!("{} revisions use {:.0}% of the quota", thousands(kept), share * 100.0));
    }
}
