//! Rates as text.

use crate::dashboard::state::State;
use crate::diagnose::signals::names;
use crate::model::MemberView;
use crate::model::units::thousands;

/// Returns a text such as ` +12/s`, the average of 30 s.
/// It would be wrong for a cluster that accepts no writes.
pub fn revision_rate(state: &State) -> String {
    let rate =
        state.shown.history().write_rate().filter(|r| *r >= 0.05 && state.shown.verdict.kind.is_writable());
    rate.map_or_else(String::new, |r| format!(" +{}/s", per_second(r)))
}

/// Returns the Raft entries that a member has committed per second, as the average of 30 s.
pub fn entry_rate(state: &State, m: &MemberView) -> Option<f64> {
    if !m.state.is_responding() {
        return None;
    }
    state.shown.history().rate(m.id?, names::RAFT_ENTRIES)
}

/// Returns a text such as `0.4` or `31`. Only no event at all is `0`, and a plural fits after each result.
/// Rounds to two significant digits, so that the text of a steady rate stays the same.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // rates are small and not negative
pub fn per_second(rate: f64) -> String {
    if rate <= 0.0 {
        "0".into()
    } else if rate < 0.05 {
        "<0.1".into()
    } else if rate < 1.95 {
        format!("{rate:.1}")
    } else if rate < 10.0 {
        format!("{rate:.0}")
    } else {
        let step = 10_f64.powf(rate.log10().floor() - 1.0);
        thousands(((rate / step).round() * step) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_rate_is_neither_zero_nor_singular() {
        assert_eq!(
            [0.0, 0.03, 0.4, 1.0, 7.2, 1_234.0].map(per_second),
            ["0", "<0.1", "0.4", "1.0", "7", "1,200"]
        );
    }
}
