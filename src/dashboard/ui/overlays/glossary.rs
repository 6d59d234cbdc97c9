//! Explains the values of the open screen.

use ratatui::layout::Rect;

use super::window::{page_columns, page_keys};
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::screens;
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::{hint, key};
use crate::dashboard::ui::text::lines::{hang, is_empty, muted, sections, to_u16};
use crate::glossary::GLOSSARY;

pub fn draw(state: &State, area: Rect, surface: &mut Surface, scroll: u16) {
    let columns = page_columns(area);
    let entries = GLOSSARY.values.iter().filter(|e| e.topics.contains(&screens::info(state.screen).topic));
    let lines = sections(entries.map(|entry| {
        let texts = [
            entry.meaning.clone().into(),
            muted(format!("from {}", entry.source)),
            muted(&entry.threshold),
            key(format!("$ {}", entry.etcdctl)),
        ];
        let texts = texts.into_iter().filter(|text| !is_empty(text));
        (&entry.term, texts.flat_map(|text| hang("  ", text, columns)).collect())
    }));
    let keys = page_keys(state, Some(hint(state.keymap.first(ActionId::Switch), "findings")));
    let inner = surface.window(area, [columns + 4, to_u16(lines.len())], "Values on this screen", keys);
    surface.page(inner, lines, scroll);
}
