//! How a snapshot was verified: glyph, word and style.

use ratatui::style::Style;

use crate::dashboard::state::State;
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::snapshot::SavedSnapshot;

pub fn describe<'a>(
    state: &State,
    saved: &'a SavedSnapshot,
    theme: &Theme,
    glyphs: &Glyphs,
) -> (&'static str, &'a str, Style) {
    if let Some(result) = state.shown.snapshots.verify_result(saved) {
        return if result.damages.is_empty() {
            // Without a metadata file, it was not verified when it was saved.
            (glyphs.done, if saved.metadata.is_some() { "verified twice" } else { "full" }, theme.ok)
        } else {
            (glyphs.critical, "damaged", theme.critical)
        };
    }
    if state.shown.snapshots.verifying.as_ref().is_some_and(|(path, _)| *path == saved.path) {
        return (glyphs.waiting, "verifying", theme.accent);
    }
    match &saved.metadata {
        Some(_) if saved.is_damaged => (glyphs.critical, "damaged", theme.critical),
        Some(metadata) if saved.warning().is_none() => (glyphs.done, metadata.verified.into(), theme.ok),
        Some(_) => (glyphs.warning, "verify again", theme.warning),
        None => (glyphs.warning, "never", theme.warning),
    }
}
