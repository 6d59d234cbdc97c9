//! Bars for the db size. Each shows the size in use and the reclaimable size, and all have the same scale.

use itertools::Itertools;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::model::units::round_bytes;
use crate::model::{Bytes, MemberView, Quota};

/// The quota is halved this often at most, so that a small db has a short bar.
const MAX_HALVINGS: u32 = 5;
/// Without a quota, the scale starts where etcd's default of 2 GiB would start.
const MIN_SCALE: u64 = (2 << 30) >> MAX_HALVINGS;

#[derive(Clone, Copy, Debug)]
pub struct DbSizeBar {
    pub in_use: Option<Bytes>,
    pub size: Bytes,
    /// The db size before a defragmentation whose result is on screen.
    pub before: Option<Bytes>,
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
            before: None,
            is_old: !m.state.is_responding(),
        })
    }

    /// Draws the bar so that `scale` bytes fill `area`.
    pub fn draw(self, canvas: &mut ThemedBuffer<'_>, area: Rect, scale: Bytes) {
        let (theme, glyphs) = (canvas.theme, canvas.glyphs);
        // If the size in use is unknown, nothing may look reclaimable.
        let used = cells(self.in_use.unwrap_or(self.size).share_of(scale), area.width);
        let allocated = cells(self.size.share_of(scale), area.width);
        let parts = segments(theme, glyphs, [used, allocated, area.width])
            .map(|(text, style)| (text, if self.is_old { style.patch(theme.muted) } else { style }));
        canvas.styled(area, 0, &parts);
        let before = self.before.map_or(0, |size| cells(size.share_of(scale), area.width));
        let reclaimed = before.saturating_sub(allocated);
        canvas.text(area, allocated, &glyphs.reclaimed.repeat(reclaimed.into()), theme.ok);
    }
}

/// Returns the size that fills a whole bar: the quota, halved as long as the largest db since the start of
/// etcdtop fits. So the scale never shrinks, and a defragmentation makes a bar shorter for good.
pub fn scale(state: &State) -> Bytes {
    let largest = state.shown.largest_db.0;
    let Some(quota) = state.shown.view.members.iter().filter_map(|m| m.quota().bytes()).max() else {
        return Bytes(largest.checked_next_power_of_two().unwrap_or(u64::MAX).max(MIN_SCALE));
    };
    let halves = (1..=MAX_HALVINGS).map(|n| quota.0 >> n).take_while(|half| largest <= *half);
    halves.last().map_or(quota, Bytes)
}

/// Returns the scale as text. It is empty until a member has reported its size.
pub fn scale_title(state: &State) -> String {
    if state.shown.largest_db.0 == 0 { String::new() } else { round_bytes(scale(state).0) }
}

/// Explains the parts of a bar.
pub fn legend(glyphs: &Glyphs) -> [String; 2] {
    [format!("{} in use", glyphs.in_use), format!("{} reclaimable", glyphs.reclaimable)]
}

/// Returns the quota of all members, such as `quota 2 GiB`.
pub fn describe_quota(members: &[MemberView]) -> String {
    let known = members.iter().map(MemberView::quota).filter(|quota| *quota != Quota::Unknown);
    match known.map(Quota::bytes).all_equal_value() {
        Ok(Some(quota)) => format!("quota {}", round_bytes(quota.0)),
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
    [
        segment(glyphs.in_use, used, theme.accent),
        segment(glyphs.reclaimable, allocated - used, theme.reclaimable),
        segment(glyphs.free, columns.saturating_sub(allocated), theme.muted),
    ]
}

/// A selected row can be reversed. A reversed low block looks like a high one, so bars keep their colours.
fn segment(glyph: &str, n: u16, style: Style) -> StyledText {
    (glyph.repeat(n.into()), style.remove_modifier(Modifier::REVERSED))
}
