//! Screen 6: the snapshot directory, and the contents of one snapshot.

mod contents;

use ratatui::layout::Rect;

use crate::dashboard::state::list::SortColumn;
use crate::dashboard::state::observation::snapshot_directory::name_of;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, row, to_u16, wrap};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::fields::{Field, FieldGroup};
use crate::dashboard::ui::widgets::labels::{possible_key, scroll_keys};
use crate::dashboard::ui::widgets::table::{Column, Table, sortable};
use crate::model::text::shell_quoted;
use crate::model::units::{age, ago, thousands, time_between};
use crate::snapshot::{SavedSnapshot, SnapshotContents, Verification};

const COLUMNS: &[Column<SavedSnapshot>] = &[
    Column::left("AGE", 10, 0, |r| r.value(Some(age(r.state.shown.time_since(r.row.taken_at))))),
    sortable(
        SortColumn::Revision,
        Column::right("REVISION", 13, 5, |r| {
            r.value(r.row.metadata.as_ref().and_then(|m| u64::try_from(m.revision.0).ok()).map(thousands))
        }),
    ),
    Column::right("KEYS", 11, 3, |r| {
        r.value(r.row.metadata.as_ref().and_then(|m| m.status.as_ref()).map(|s| thousands(s.total_key)))
    }),
    sortable(SortColumn::Size, Column::right("SIZE", 9, 1, |r| r.value(Some(r.row.size)))),
    Column::flexible("VERIFIED", 16, 2, Glyphs::fit, |r| verification(r.state, r.row, r.theme, r.glyphs)),
    // The end of a file name contains the revision.
    sortable(
        SortColumn::Name,
        Column::flexible("FILE", 22, 2, Glyphs::fit_middle, |r| r.value(Some(name_of(&r.row.path)))),
    ),
    Column::flexible("", 13, 2, Glyphs::fit, |r| {
        if r.row.hold.is_some() {
            ("held".into(), r.theme.warning)
        } else if r.state.is_of_other_cluster(r.row) {
            ("other cluster".into(), r.style())
        } else {
            StyledText::default()
        }
    }),
];

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    if let Some((path, found)) = &state.opened_snapshot {
        let inner = canvas.section(area, &name_of(path));
        match found {
            None => {
                canvas.text(inner, 1, "reading the file", canvas.theme.muted);
            }
            Some(Err(reason)) => {
                let lines = wrap(&reason.to_string(), inner.width.saturating_sub(2));
                canvas.lines(inner, 1, &lines, canvas.theme.critical);
            }
            Some(Ok(found)) => {
                let saved = state.shown.snapshots.saved().iter().find(|s| s.path == *path);
                let damage = saved.and_then(|s| state.shown.snapshots.verify_result(s)?.damages.first());
                let problem = saved.and_then(|s| s.problem.as_ref());
                let mut inner = inner;
                if let Some(wrong) = damage.or(problem) {
                    canvas.text(inner, 1, wrong, canvas.theme.critical);
                    inner = below(inner, 1);
                }
                opened(state, canvas, inner, found);
            }
        }
        return;
    }
    let details = state.selected_snapshot().map(|saved| details(state, canvas, saved));
    // The list also has the directory, a heading, and a row for a partial file.
    let list_rows = to_u16(state.snapshots().rows.len() + 3);
    let list = details.map_or(area, |details| details.draw_at_bottom(canvas, area, list_rows));
    draw_list(state, canvas, list);
}

fn draw_list(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let theme = canvas.theme;
    let directory = &state.shown.snapshots;
    let free = match &directory.free_space {
        Some(Ok(space)) => format!(", {} free", space.free),
        _ => String::new(),
    };
    canvas.text(area, 1, &format!("{}{free}", state.session.snapshot_path.display()), theme.muted);
    let save = possible_key(state, ActionId::Snapshot)
        .map_or_else(|| "no snapshots".to_owned(), |key| format!("no snapshots; {key} save a snapshot"));
    let if_empty = match &directory.listing {
        None if state.shown.view.is_from_prometheus => "not available from Prometheus",
        None => "reading the directory",
        Some(Err(reason)) => reason,
        Some(Ok(_)) => &save,
    };
    let mut table = Table::from_list(COLUMNS, state.snapshots(), if_empty);
    table.is_old = |state, saved| saved.metadata.is_none() || state.is_of_other_cluster(saved);
    // The last row is left for a partial file.
    let end = table.draw(state, canvas, below(Rect { height: area.height.saturating_sub(1), ..area }, 1));
    let rest = below(area, end.y - area.y);
    if matches!(directory.listing, Some(Err(_))) {
        canvas.shade(row(area, 2), theme.critical);
    }
    let reason = if state.shown.operations.running().is_some() {
        "partial file"
    } else {
        "partial file of a running or interrupted save"
    };
    for (y, part) in (0..rest.height).zip(directory.parts()) {
        canvas.text(row(rest, y), 1, &format!("{} {reason}", name_of(part)), theme.warning);
    }
}

/// Returns how a snapshot was verified, as a glyph and a word.
fn verification(state: &State, saved: &SavedSnapshot, theme: &Theme, glyphs: &Glyphs) -> StyledText {
    let directory = &state.shown.snapshots;
    let is_verifying = directory.verifying.as_ref().is_some_and(|(path, _)| *path == saved.path);
    let (glyph, word, style) = match (directory.verify_result(saved), &saved.metadata) {
        (Some(result), _) if !result.damages.is_empty() => (glyphs.critical, "damaged", theme.critical),
        (Some(_), Some(_)) => (glyphs.done, "verified twice", theme.ok),
        // Without a metadata file, it was not verified when it was saved.
        (Some(_), None) => (glyphs.done, "full", theme.ok),
        (None, _) if is_verifying => (glyphs.waiting, "verifying", theme.accent),
        (None, Some(_)) if saved.is_damaged => (glyphs.critical, "damaged", theme.critical),
        (None, Some(_)) if saved.warning().is_some() => (glyphs.warning, "verify again", theme.warning),
        (None, Some(metadata)) => (glyphs.done, metadata.verified.into(), theme.ok),
        (None, None) => (glyphs.warning, "never", theme.warning),
    };
    (format!("{glyph} {word}"), style)
}

fn details(state: &State, canvas: &ThemedBuffer<'_>, saved: &SavedSnapshot) -> FieldGroup {
    let theme = canvas.theme;
    let mut fields = Vec::new();
    let (_, style) = verification(state, saved, theme, canvas.glyphs);
    let result = state.shown.snapshots.verify_result(saved);
    let has_damages = result.is_some_and(|result| !result.damages.is_empty());
    if !has_damages && let Some(problem) = saved.warning() {
        fields.push(Field::new("problem", problem, style));
    }
    if let Some(hold) = &saved.hold {
        fields.push(Field::new("held", format!("after it, {}", hold.drop), theme.warning));
    }
    if let Some(result) = result {
        let elapsed = time_between(result.at, state.shown.data_time);
        if !has_damages {
            fields.push(Field::new("verified", format!("every byte, {}", ago(elapsed)), theme.ok));
        }
        fields.extend(result.damages.iter().take(3).map(|text| Field::new("damaged", text, theme.critical)));
    }
    let time = state.format_time(saved.taken_at, "%Y-%m-%d %H:%M:%S");
    match &saved.metadata {
        None => fields.push(Field::new("written", time, theme.text)),
        Some(metadata) => {
            let from = metadata.members.iter().find(|m| m.id == Some(metadata.taken_from));
            let from = from.map_or_else(|| metadata.taken_from.to_string(), |m| m.name.clone());
            let from = state.shown.view.label_of_name(&from);
            let version = metadata.etcd_version.as_ref().map_or_else(String::new, |v| format!(", etcd {v}"));
            fields.push(Field::new("taken", format!("{time} from {from}{version}"), theme.text));
            let how = match metadata.verified {
                Verification::Fast => "the checksum, when it was saved; next: etcdtop snapshot drill",
                Verification::Full => "every byte, when it was saved; next: etcdtop snapshot drill",
                Verification::Drill => "restore drill: a real etcd started from it",
                other => other.into(),
            };
            if result.is_none() && !saved.is_damaged {
                fields.push(Field::new("verified", how, theme.text));
            }
            let cluster = metadata.cluster_id.map_or_else(|| "unknown".to_owned(), |id| id.to_string());
            let members: Vec<_> =
                metadata.members.iter().map(|m| state.shown.view.label_of_name(&m.name)).collect();
            let other = if saved.is_of_other_cluster { " (another cluster with the same id)" } else { "" };
            fields.push(Field::new(
                "cluster",
                format!("{cluster}: {}{other}", members.join(", ")),
                theme.text,
            ));
            // etcd's own checksum does not cover itself, so `sha256sum` prints another one.
            fields.push(Field::new("etcd hash", metadata.sha256.clone(), theme.muted));
            fields.extend(metadata.file_sha256.iter().map(|sum| Field::new("sha256sum", sum, theme.muted)));
        }
    }
    let path = shell_quoted(&saved.path.display().to_string());
    if !has_damages && !saved.is_damaged {
        fields.push(Field::new("restore", format!("etcdtop snapshot restore --dry-run {path}"), theme.muted));
    }
    FieldGroup::new(name_of(&saved.path), fields)
}

fn opened(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, found: &SnapshotContents) {
    let theme = canvas.theme;
    let lines = contents::lines(canvas, area.width.saturating_sub(2), found);
    // The last row says that there is more.
    let rows = area.height.saturating_sub(u16::from(lines.len() > usize::from(area.height)));
    let first = canvas.scroll(state.scroll, lines.len(), rows);
    for (y, line) in (0..rows).zip(&lines[first..]) {
        canvas.styled(row(area, y), 1, line);
    }
    if lines.len() > first + usize::from(rows) {
        canvas.right(row(area, rows), &format!(" {} ", scroll_keys(state)), theme.accent);
    }
}
