//! Bars for the db size. Each shows the size in use and the reclaimable size. A db above half of its quota also shows the rest of the quota.

use itertools::Itertools;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::model::{Bytes, MemberView, Quota};
use crate::ops::operation::StepState;

#[derive(Clone, Copy, Debug)]
pub struct DbSizeBar {
    pub in_use: Option<Bytes>,
    pub size: Bytes,
    pub quota: Option<Bytes>,
    /// The member does not respond, so these are its last known sizes.
    pub is_old: bool,
}

impl DbSizeBar {
    /// Returns `None` if the member has never reported its db size.
    pub fn new(m: &MemberView) -> Option<Self> {
        let status = m.status.as_ref()?;
        Some(Self {
            in_use: status.db_size_in_use,
            size: status.db_size?,
            quota: m.quota().bytes(),
            is_old: !m.state.is_responding(),
        })
    }

    /// Draws the bar so that `scale` bytes fill `area`. The quota gets a mark if the scale includes it.
    pub fn draw(self, canvas: &mut ThemedBuffer<'_>, area: Rect, scale: Bytes) {
        let theme = canvas.theme;
        // The last column is for the mark.
        let length = |size: Bytes| cells(size.share_of(scale), area.width.saturating_sub(1));
        let mark = self.quota.filter(|quota| *quota <= scale).map(length);
        // If the size in use is unknown, nothing may look reclaimable.
        let ends = [length(self.in_use.unwrap_or(self.size)), length(self.size), mark.unwrap_or(0)];
        let parts = segments(theme, canvas.glyphs, ends)
            .map(|(text, style)| (text, if self.is_old { style.patch(theme.muted) } else { style }));
        canvas.styled(area, 0, &parts);
        if let Some(x) = mark {
            canvas.text(area, x, canvas.glyphs.side, theme.warning);
        }
    }
}

/// Returns the size that fills a whole bar: the largest db, or a quota of which more than half is used.
///
/// While an operation is on screen, the sizes before its steps count too. Otherwise all bars would grow back to their
/// full length after the last defragmentation.
pub fn scale(state: &State) -> Bytes {
    let steps = state.shown.operations.on_screen(state.screen).map_or(&[][..], |operation| &operation.steps);
    let of_member = |m: &MemberView| {
        let own_steps =
            steps.iter().filter(|(step, _)| m.id.is_some() && step.action.defragmented_member() == m.id);
        let before = own_steps.filter_map(|(step, state)| match state {
            StepState::Ended(_, measured) => measured.before.max(step.before),
            _ => step.before,
        });
        let size = before.chain(m.db_size()).max()?;
        let near_quota = m.quota().bytes().filter(|quota| size.0 > quota.0 / 2);
        near_quota.max(Some(size))
    };
    state.shown.view.members.iter().filter_map(of_member).max().unwrap_or_default()
}

/// Explains the parts of a bar.
pub fn legend(glyphs: &Glyphs) -> String {
    format!("{} in use  {} reclaimable", glyphs.in_use, glyphs.reclaimable)
}

/// Returns the quota of all members, such as `quota 2.00 GiB`.
pub fn describe_quota(members: &[MemberView]) -> String {
    let known = members.iter().map(MemberView::quota).filter(|quota| *quota != Quota::Unknown);
    match known.map(Quota::bytes).all_equal_value() {
        Ok(Some(quota)) => format!("quota {quota}"),
        Ok(None) => "no quota".into(),
        Err(Some(_)) => "quotas differ".into(),
        Err(None) => "quota unknown".into(),
    }
}

/// Returns the number of filled cells. Any share above 0 fills at least one.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // between 0 and `columns`
pub fn cells(share: f64, columns: u16) -> u16 {
    if share <= 0.0 {
        return 0;
    }
    ((share * f64::from(columns)).round() as u16).max(1).min(columns)
}

/// Returns the cell for a position between 0 and 1.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // a share of a terminal's width
pub fn cell(share: f64, columns: u16) -> u16 {
    let last = columns.saturating_sub(1);
    ((share.clamp(0.0, 1.0) * f64::from(last)).round() as u16).min(last)
}

/// Returns the texts of a bar: `used` cells in use, up to `allocated` reclaimable, and up to `columns` free.
pub fn segments(theme: &Theme, glyphs: &Glyphs, [used, allocated, columns]: [u16; 3]) -> [StyledText; 3] {
    let used = used.min(allocated);
    // A selected row can be reversed. A reversed low block looks like a high one, so bars keep their colours.
    let part = |glyph: &str, n: u16, style: Style| {
        (glyph.repeat(n.into()), style.remove_modifier(Modifier::REVERSED))
    };
    [
        part(glyphs.in_use, used, theme.accent),
        part(glyphs.reclaimable, allocated - used, theme.reclaimable),
        part(glyphs.free, columns.saturating_sub(allocated), theme.muted),
    ]
}
