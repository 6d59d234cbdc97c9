//! Screen 6: the snapshot directory, and the contents of one snapshot.

mod contents;

use std::path::Path;

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::list::SortColumn;
use crate::dashboard::state::message::ContentsResult;
use crate::dashboard::state::observation::snapshot_directory::name_of;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::style::{CRITICAL, MUTED, Mark, OK, PLAIN, WARNING};
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::keys::action_hint;
use crate::dashboard::ui::text::lines::{
    IntoLine, StyledLine, bold, fields, join, marked, muted, spans, styled, to_u16, wrap,
};
use crate::dashboard::ui::text::values::value;
use crate::dashboard::ui::widgets::bar::bar;
use crate::dashboard::ui::widgets::grid::stack;
use crate::dashboard::ui::widgets::table::{Column, Priority, TablePane};
use crate::model::text::shell_quoted;
use crate::model::units::{age, ago, thousands, time_between};
use crate::snapshot::{SavedSnapshot, Verification};

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    if let Some((path, contents)) = &state.opened_snapshot {
        return draw_opened(state, area, surface, path, contents.as_ref());
    }
    let table = table(state);
    let selected = state.selected_snapshot();
    let lines = selected.map_or_default(|saved| fields(details(state, saved), text_columns(area)));
    let [list, below] = stack(state, area, [table.height(), to_u16(lines.len())], 0);
    table.draw(state, list, surface);
    let inner = surface.pane(below, bold(selected.map(|saved| name_of(&saved.path))), "");
    surface.lines(inner, lines);
}

fn table(state: &State) -> TablePane<'_, SavedSnapshot> {
    let directory = &state.shown.snapshots;
    let largest = directory.saved().iter().map(|saved| saved.size).max().unwrap_or_default();
    let revision = |s: &SavedSnapshot| {
        value(s.metadata.as_ref().and_then(|m| u64::try_from(m.revision.0).ok()).map(thousands))
    };
    let keys = |s: &SavedSnapshot| {
        value(s.metadata.as_ref().and_then(|m| m.status.as_ref()).map(|s| thousands(s.total_key)))
    };
    let verified = |saved: &SavedSnapshot| {
        let (mark, word) = verification(state, saved);
        marked(mark, word)
    };
    let remark = |saved: &SavedSnapshot| match saved.hold {
        Some(_) => styled("held", WARNING),
        None => spans![state.is_of_other_cluster(saved).then_some("other cluster")],
    };
    let columns = vec![
        Column::left("AGE", Priority::Essential, |s: &SavedSnapshot| age(state.shown.time_since(s.taken_at))),
        Column::right("REVISION", Priority::VeryLow, revision).sort_by(SortColumn::Revision),
        Column::right("KEYS", Priority::Medium, keys),
        Column::right("SIZE", Priority::Essential, |s: &SavedSnapshot| s.size.to_string())
            .sort_by(SortColumn::Size),
        Column::sized("", Priority::Low, 6..=12, move |s: &SavedSnapshot, width| {
            bar(s.size.share_of(largest), width)
        })
        .grow_to(40),
        Column::left("VERIFIED", Priority::Essential, verified),
        // The end of a file name contains the revision.
        Column::left("FILE", Priority::Essential, |s: &SavedSnapshot| name_of(&s.path))
            .cut_middle(22)
            .sort_by(SortColumn::Name),
        Column::left("", Priority::Essential, remark),
    ];
    let free = directory.free_space.iter().flatten().next().map(|space| format!(", {} free", space.free));
    let name = title("Snapshots", spans![state.session.snapshot_path.display().to_string(), free]);
    let mut table = TablePane::from_list(name, columns, state.snapshots());
    table.is_old = |state, saved| saved.metadata.is_none() || state.is_of_other_cluster(saved);
    table.if_empty = match &directory.listing {
        None if state.shown.evidence().is_from_prometheus => "not available from Prometheus".into(),
        None => "reading the directory".into(),
        Some(Err(reason)) => styled(reason, CRITICAL),
        Some(Ok(_)) => {
            join(["no snapshots".into(), action_hint(state, ActionId::Snapshot, "save a snapshot")], "; ")
        }
    };
    let is_running = state.shown.operations.running().is_some();
    let reason = if is_running { "partial file" } else { "partial file of a running or interrupted save" };
    table.footnotes =
        directory.parts().iter().map(|part| styled(format!("{} {reason}", name_of(part)), WARNING)).collect();
    table
}

/// Returns how a snapshot was verified.
fn verification(state: &State, saved: &SavedSnapshot) -> (Mark, &'static str) {
    let directory = &state.shown.snapshots;
    let is_verifying = directory.verifying.as_ref().is_some_and(|(path, _)| *path == saved.path);
    match (directory.verify_result(saved), &saved.metadata) {
        (Some(result), _) if !result.damages.is_empty() => (Mark::Critical, "damaged"),
        (Some(_), Some(_)) => (Mark::Done, "verified twice"),
        // Without a metadata file, it was not verified when it was saved.
        (Some(_), None) => (Mark::Done, "full"),
        (None, _) if is_verifying => (Mark::Running, "verifying"),
        (None, Some(_)) if saved.is_damaged => (Mark::Critical, "damaged"),
        (None, Some(_)) if saved.warning().is_some() => (Mark::Warning, "verify again"),
        (None, Some(metadata)) => (Mark::Done, metadata.verified.into()),
        (None, None) => (Mark::Warning, "never"),
    }
}

fn field(label: &'static str, text: impl IntoLine, style: Style) -> (&'static str, StyledLine) {
    (label, styled(text, style))
}

fn details(state: &State, saved: &SavedSnapshot) -> Vec<(&'static str, StyledLine)> {
    let mut fields = Vec::new();
    let style = verification(state, saved).0.style();
    let result = state.shown.snapshots.verify_result(saved);
    let has_damages = result.is_some_and(|result| !result.damages.is_empty());
    if !has_damages && let Some(problem) = saved.warning() {
        fields.push(field("problem", problem, style));
    }
    if let Some(hold) = &saved.hold {
        fields.push(field("held", format!("after it, {}", hold.loss), WARNING));
    }
    if saved.has_no_leader() {
        fields.push(field("source", "a member without a leader: newer writes may be missing", WARNING));
    }
    if let Some(point) = saved.rollback_point() {
        fields.push(field("kept", format!("from {point}"), PLAIN));
    }
    if let Some(result) = result {
        let elapsed = time_between(result.at, state.shown.data_time);
        if !has_damages {
            fields.push(field("verified", format!("every byte, {}", ago(elapsed)), OK));
        }
        fields.extend(result.damages.iter().take(3).map(|text| field("damaged", text, CRITICAL)));
    }
    let time = state.format_time(saved.taken_at, "%Y-%m-%d %H:%M:%S");
    match &saved.metadata {
        None => fields.push(field("written", time, PLAIN)),
        Some(metadata) => {
            let from = metadata.members.iter().find(|m| m.id == Some(metadata.taken_from));
            let from = from.map_or_else(|| metadata.taken_from.to_string(), |m| m.name.clone());
            let from = state.shown.evidence().label_of_name(&from);
            let version = metadata.etcd_version.as_ref().map_or_else(String::new, |v| format!(", etcd {v}"));
            fields.push(field("taken", format!("{time} from {from}{version}"), PLAIN));
            let how = match metadata.verified {
                Verification::Fast => "the checksum, when it was saved; next: etcdtop snapshot drill",
                Verification::Full => "every byte, when it was saved; next: etcdtop snapshot drill",
                Verification::Drill => "restore drill: a real etcd started from it",
                other => other.into(),
            };
            if result.is_none() && !saved.is_damaged {
                fields.push(field("verified", how, PLAIN));
            }
            let cluster = metadata.cluster_id.map_or_else(|| "unknown".to_owned(), |id| id.to_string());
            let members: Vec<_> =
                metadata.members.iter().map(|m| state.shown.evidence().label_of_name(&m.name)).collect();
            let other = if saved.is_of_other_cluster { " (another cluster with the same id)" } else { "" };
            fields.push(field("cluster", format!("{cluster}: {}{other}", members.join(", ")), PLAIN));
            // etcd's own checksum does not cover itself, so `sha256sum` prints another one.
            fields.push(field("etcd hash", metadata.sha256.clone(), MUTED));
            fields.push(field("sha256sum", metadata.file_sha256.clone(), MUTED));
        }
    }
    let path = shell_quoted(&saved.path.display().to_string());
    if !has_damages && !saved.is_damaged {
        fields.push(field("restore", format!("etcdtop snapshot restore --dry-run {path}"), MUTED));
    }
    fields
}

fn draw_opened(
    state: &State,
    area: Rect,
    surface: &mut Surface,
    path: &Path,
    contents: Option<&ContentsResult>,
) {
    let inner = surface.pane(area, bold(name_of(path)), "");
    let saved = state.selected_snapshot();
    let damage = saved.and_then(|s| state.shown.snapshots.verify_result(s)?.damages.first());
    let mut lines = wrap(styled(damage.or(saved.and_then(|s| s.problem.as_ref())), CRITICAL), inner.width);
    match contents {
        None => lines.push(muted("reading the file")),
        Some(Err(reason)) => lines = wrap(styled(reason.to_string(), CRITICAL), inner.width),
        Some(Ok(contents)) => lines.extend(contents::lines(contents, inner.width)),
    }
    surface.page(inner, lines, state.scroll);
}
