//! Rates as text.

use crate::dashboard::state::State;
use crate::diagnose::signals::names;
use crate::model::MemberView;
use crate::model::units::thousands;

/// Returns a text such as ` +12/s`, the average of 30 s.
/// It would be wrong for a cluster that accepts no writes.
pub fn revision_rate(state: &State) -> String {
    let rate =
        state.shown.history().write_rate().filter(|r| *r >= 0.5 && state.shown.verdict.kind.is_writable());
    rate.map_or_else(String::new, |r| format!(" +{}/s", rounded(r)))
}

/// Returns the Raft entries that a member has committed per second, as the average of 30 s.
pub fn entry_rate(state: &State, m: &MemberView) -> Option<f64> {
    if !m.state.is_responding() {
        return None;
    }
    state.shown.history().rate(m.id?, names::RAFT_ENTRIES)
}

/// Returns a text such as `31`. A rate below 0.5 is `0`.
pub fn per_second(rate: f64) -> String {
    if rate < 0.5 { "0".into() } else { rounded(rate) }
}

/// Rounds to two significant digits, so that a steady rate does not change. The result is at least `1`.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // rates are small and not negative
pub fn rounded(rate: f64) -> String {
    if rate < 10.0 {
        return format!("{:.0}", rate.max(1.0));
    }
    let step = 10_f64.powf(rate.log10().floor() - 1.0);
    thousands(((rate / step).round() * step) as u64)
}
