//! The last compactions and defragmentations: those that the sizes of the members show, and those of the journal.

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, row};
use crate::model::units::bytes;
use crate::ops::table::properties::Scope;
use crate::poll::pages::{self, PageChange};

/// All members compact at about the same time.
const SAME_COMPACTION: Duration = Duration::from_secs(30);
const MAX_EVENTS: usize = 12;

pub struct SpaceEvent {
    at: Timestamp,
    text: String,
}

struct SpaceChange {
    at: Timestamp,
    change: PageChange,
    is_reported: bool,
    /// The bytes are summed by member. A long compaction frees them over several polls.
    freed: BTreeMap<String, u64>,
}

pub fn newest_first(state: &State) -> Vec<SpaceEvent> {
    let mut changes: Vec<SpaceChange> = Vec::new();
    for (id, name) in state.shown.view.members.iter().filter_map(|m| Some((m.id?, m.label()))) {
        for event in pages::member_events(state.shown.history(), id) {
            let freed = match event.change {
                PageChange::Freed => -event.in_use,
                PageChange::Rewritten => -event.size,
                PageChange::Filled | PageChange::Grew => continue,
            };
            let freed = u64::try_from(freed).unwrap_or_default();
            let is_same = |known: &&mut SpaceChange| {
                event.change == PageChange::Freed
                    && known.change == PageChange::Freed
                    && known.at.duration_since(event.to).unsigned_abs() < SAME_COMPACTION
            };
            if let Some(known) = changes.iter_mut().find(is_same) {
                let sum = known.freed.entry(name.clone()).or_default();
                *sum = sum.saturating_add(freed);
                known.is_reported |= event.is_reported;
            } else {
                changes.push(SpaceChange {
                    at: event.to,
                    change: event.change,
                    is_reported: event.is_reported,
                    freed: [(name.clone(), freed)].into(),
                });
            }
        }
    }
    let mut events: Vec<_> =
        changes.into_iter().map(|change| SpaceEvent { at: change.at, text: change.describe() }).collect();
    events.extend(operations(state));
    events.sort_by_key(|event| std::cmp::Reverse(event.at));
    events.truncate(MAX_EVENTS);
    events
}

impl SpaceChange {
    fn describe(&self) -> String {
        let members = self.freed.keys().join(", ");
        let freed = bytes(self.freed.values().copied().max().unwrap_or_default());
        match (self.change, self.is_reported) {
            (PageChange::Rewritten, true) => format!("{members} defragmented: db size {freed} smaller"),
            (PageChange::Rewritten, false) => format!("{members}: db replaced, {freed} smaller"),
            (_, true) => format!("compaction: {freed} less in use ({members})"),
            (_, false) => format!("{freed} less in use ({members})"),
        }
    }
}

fn operations(state: &State) -> impl Iterator<Item = SpaceEvent> {
    state.shown.operations.history.operations.iter().filter_map(|past| {
        if past.request.as_ref()?.properties().scope != Scope::Space {
            return None;
        }
        let end = past.end.as_ref().map_or_else(|| "no outcome".to_owned(), ToString::to_string);
        Some(SpaceEvent { at: past.at?, text: format!("{}: {end}, by {}", past.title, past.by) })
    })
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, events: &[SpaceEvent]) {
    let theme = canvas.theme;
    let inner = canvas.section(area, "COMPACTIONS AND DEFRAGMENTATIONS");
    if events.is_empty() {
        canvas.text(inner, 1, "none yet", theme.muted);
    }
    let day = |at: Timestamp| state.format_time(at, "%F");
    for (y, event) in (0..inner.height).zip(events) {
        let is_today = day(event.at) == day(state.shown.display_time);
        let time = state.format_time(event.at, if is_today { "%H:%M:%S" } else { "%d %b %H:%M" });
        let time = canvas.glyphs.pad(&time, 13);
        canvas.spans(row(inner, y), 1, &[(&time, theme.muted), (&event.text, theme.text)]);
    }
}
