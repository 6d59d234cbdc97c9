//! The diagram of a lab scenario. Each one fits into 80 columns and 10 rows, which a terminal of 80x24 has
//! beside the coach. The values may come from a recording, so no number is trusted.

use itertools::Itertools;
use ratatui::layout::Rect;

use super::leases::draw_list;
use super::raft_log;
use super::txn::draw_txn;
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, columns_of, row, to_u16, top};
use crate::dashboard::ui::widgets::bar;
use crate::lab::view::diagram::{
    Diagram, HistoryDiagram, LeaseDiagram, MemberReads, PagesDiagram, ReadAnswer, WriteDiagram,
};
use crate::model::text::shell_quoted;
use crate::model::units::{tenths_of_seconds, thousands};
use crate::model::{MemberState, Role};
use crate::snapshot::WalPut;

/// Returns the number of rows that it used.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, diagram: &Diagram) -> u16 {
    match diagram {
        Diagram::Write(write) => draw_write(state, canvas, area, write),
        Diagram::Reads(reads) => draw_reads(state, canvas, area, reads),
        Diagram::History(history) => draw_history(state, canvas, area, history),
        Diagram::Txn(txn) => draw_txn(canvas, area, txn),
        Diagram::Leases(leases) => draw_leases(state, canvas, area, leases),
        Diagram::Logs(logs) => {
            raft_log::draw(state, canvas, area, logs);
            area.height
        }
        Diagram::Pages(pages) => draw_pages(canvas, area, pages),
    }
}

/// The height is fixed, so that the rows below stay in place when a lease expires.
fn draw_leases(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, leases: &LeaseDiagram) -> u16 {
    let theme = canvas.theme;
    draw_list(state, canvas, top(area, 4), &leases.list, 0);
    let (text, style) = match leases {
        LeaseDiagram { is_renewed: true, .. } => {
            ("The worker sends keep-alives for lab/lock.".into(), theme.ok)
        }
        LeaseDiagram { lock_remaining: None, .. } => {
            ("The lease has expired, and etcd has deleted lab/lock.".into(), theme.critical)
        }
        LeaseDiagram { refill: Some((before, after)), .. } => (
            format!("No keep-alives. A new leader reset the lease from {before} s to {after} s."),
            theme.warning,
        ),
        _ => ("The worker is paused, and sends no keep-alives.".to_owned(), theme.warning),
    };
    canvas.text(row(area, 4), 1, &text, style);
    5
}

/// Returns the role of the member with this name, or its state if it is not healthy.
fn role_or_state(state: &State, name: &str) -> &'static str {
    match state.shown.view.members.iter().find(|m| m.name.raw() == name) {
        Some(m) if m.state == MemberState::Refused => "stopped",
        Some(m) if !m.state.is_healthy() => m.state.label(),
        Some(m) if m.role == Role::Leader => "leader",
        _ => "follower",
    }
}

/// The stages of one put on each member, and its entry in the WAL.
fn draw_write(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, write: &WriteDiagram) -> u16 {
    const STAGES: [&str; 4] = ["1 PROPOSED", "2 IN ITS WAL", "3 COMMITTED", "4 APPLIED"];
    const FIRST_COLUMN: u16 = 23;
    const STAGE_COLUMNS: u16 = 14;
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let inner = canvas.section(area, "ONE WRITE");
    let columns = (FIRST_COLUMN..).step_by(STAGE_COLUMNS.into());
    for (x, title) in columns.clone().zip(STAGES) {
        canvas.text(area, x, title, theme.muted);
    }
    for (y, member) in (0..inner.height).zip(&write.members) {
        let line = row(inner, y);
        let delay = if member.is_delayed { ", delayed" } else { "" };
        let role = format!(" {}{delay}", role_or_state(state, &member.name));
        canvas.spans(line, 1, &[(&member.name, theme.strong), (&role, theme.muted)]);
        let is_leader = write.leader.as_ref() == Some(&member.name);
        let times =
            [is_leader.then_some(0), member.logged_after, member.committed_after, member.applied_after];
        for (i, (x, time)) in columns.clone().zip(times).enumerate().skip(usize::from(!is_leader)) {
            let Some(time) = time else {
                canvas.text(line, x, glyphs.waiting, theme.muted);
                continue;
            };
            let end = canvas.text(line, x, &format!("{} {} ", glyphs.ok, tenths_of_seconds(time)), theme.ok);
            if i + 1 < STAGES.len() {
                let dashes = glyphs.rule.repeat((x + STAGE_COLUMNS - 1).saturating_sub(end).into());
                canvas.text(line, end, &dashes, theme.muted);
            }
        }
    }
    let members = to_u16(write.members.len()).min(inner.height);
    let rest = below(inner, members);
    let saved = write.members.iter().filter(|m| m.logged_after.is_some() && !m.is_overwritten).count();
    let all = write.members.len();
    let majority = write.members.len() / 2 + 1;
    let wals = format!("{saved} of {all} members have the entry in their WAL. The quorum is {majority}.");
    let (client, style) = match (&write.leader, write.describe_answer()) {
        (None, _) if write.entry.is_none() => {
            ("Put a key, with a lab action or with etcdctl.".to_owned(), theme.muted)
        }
        _ if write.members.iter().any(|m| m.is_overwritten) => {
            ("No quorum had the entry, and a new leader has overwritten it.".to_owned(), theme.critical)
        }
        (_, None) if write.has_failed && write.members.iter().any(|m| m.committed_after.is_some()) => {
            ("The client got no OK, but the entry was committed later.".to_owned(), theme.warning)
        }
        (_, None) if write.has_failed => {
            ("The client got no OK. The entry may still be committed later.".to_owned(), theme.critical)
        }
        (_, None) => ("The client has no OK yet.".to_owned(), theme.warning),
        (_, Some(answer)) => (answer, theme.ok),
    };
    canvas.text(row(rest, 0), 1, &client, style);
    if let Some(entry) = &write.entry {
        canvas.text(row(rest, 1), 1, &wals, theme.text);
        draw_entry(canvas, below(rest, 2), entry);
    }
    members + 7
}

/// Shows the decoded entry, and its bytes as a hex dump does.
fn draw_entry(canvas: &mut ThemedBuffer<'_>, area: Rect, entry: &WalPut) {
    let theme = canvas.theme;
    let inner = canvas.section(area, "WAL ENTRY");
    let fields = format!("term {}, index {}: put {} {}", entry.term.0, entry.index.0, entry.key, entry.value);
    let place = format!("   at byte {}", thousands(entry.offset));
    canvas.spans(area, 12, &[(&fields, theme.accent), (&place, theme.muted)]);
    for (y, bytes) in (0..3).zip(entry.bytes.chunks(19)) {
        let hex = bytes.iter().map(|byte| format!("{byte:02x}")).join(" ");
        let text: String =
            bytes.iter().map(|b| if b.is_ascii_graphic() { char::from(*b) } else { '.' }).collect();
        canvas.spans(row(inner, y), 1, &[(&format!("{hex:58}"), theme.muted), (&text, theme.text)]);
    }
}

/// The answers of two members to three kinds of requests.
fn draw_reads(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, reads: &[MemberReads]) -> u16 {
    const FIRST_COLUMN: u16 = 21;
    const MEMBER_COLUMNS: u16 = 29;
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let inner = canvas.section(area, "READS OF lab/price");
    for (y, kind) in (0..).zip(["serializable read", "linearizable read", "watch"]) {
        canvas.text(row(inner, y), 1, kind, theme.strong);
    }
    let newest = reads.iter().flat_map(answers).filter_map(|answer| answer.revision()).max();
    for (x, member) in [FIRST_COLUMN, FIRST_COLUMN + MEMBER_COLUMNS].into_iter().zip(reads) {
        let column = columns_of(area, x, MEMBER_COLUMNS - 1);
        let role = format!(" {}", role_or_state(state, &member.name));
        canvas.spans(column, 0, &[(&member.name, theme.strong), (&role, theme.muted)]);
        for (y, answer) in (1..).zip(answers(member)) {
            let is_watch = y == 3;
            let is_old = answer.revision() < newest;
            let (glyph, text, style) = match answer {
                ReadAnswer::Waiting => (glyphs.waiting, "no answer yet".into(), theme.muted),
                ReadAnswer::Value(value, _) if is_watch && is_old => {
                    (glyphs.warning, format!("open, silent: still {value}"), theme.warning)
                }
                ReadAnswer::Value(value, _) if is_watch => {
                    (glyphs.ok, format!("open, last event {value}"), theme.ok)
                }
                ReadAnswer::Value(value, _) if is_old => {
                    (glyphs.warning, format!("{value}: old, and no error"), theme.warning)
                }
                ReadAnswer::Value(value, _) => (glyphs.ok, value.to_string(), theme.ok),
                ReadAnswer::TimedOut => (glyphs.critical, "timed out".into(), theme.critical),
                ReadAnswer::Failed(reason) => (glyphs.critical, reason.to_string(), theme.critical),
            };
            canvas.text(row(column, y), 0, &format!("{glyph} {text}"), style);
        }
    }
    4
}

fn answers(m: &MemberReads) -> [ReadAnswer; 3] {
    [m.serializable.clone(), m.linearizable.clone(), m.watch.clone()]
}

/// The changes of one key on the line of revisions. Each change has a column, so the line has no scale.
fn draw_history(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, diagram: &HistoryDiagram) -> u16 {
    const LABELS: [&str; 6] = ["mod_revision", "", "change", "value", "version", "create_revision"];
    const FIRST_COLUMN: u16 = 18;
    const CHANGE_COLUMNS: u16 = 10;
    let theme = canvas.theme;
    let glyphs = canvas.glyphs;
    let history = &diagram.history;
    let inner = canvas.section(area, &format!("HISTORY OF {}", history.key));
    for (y, label) in (0..).zip(LABELS) {
        canvas.text(row(inner, y), 1, label, theme.muted);
    }
    let track = area.width.saturating_sub(FIRST_COLUMN + 1);
    canvas.text(row(inner, 1), FIRST_COLUMN, &glyphs.history.repeat(track.into()), theme.accent);
    let hidden = history.changes.len().saturating_sub((track / CHANGE_COLUMNS).into());
    let columns = (FIRST_COLUMN..area.width).step_by(CHANGE_COLUMNS.into());
    for (x, (i, change)) in columns.zip(history.changes.iter().enumerate().skip(hidden)) {
        let column = columns_of(inner, x, CHANGE_COLUMNS);
        let is_removed = i < diagram.removed;
        let put = change.put.as_ref();
        let texts = [
            Some(change.revision.0.to_string()),
            None,
            Some(change.kind().to_owned()),
            put.and_then(|put| put.value.as_ref()).map(ToString::to_string),
            put.map(|put| put.version.to_string()),
            put.map(|put| put.create_revision.0.to_string()),
        ];
        for (y, text) in (0..).zip(texts).filter_map(|(y, text)| Some((y, text?))) {
            canvas.text(row(column, y), 0, &text, if is_removed { theme.muted } else { theme.strong });
        }
        if is_removed {
            canvas.text(row(column, 1), 0, &glyphs.free.repeat(CHANGE_COLUMNS.into()), theme.muted);
            canvas.text(row(column, 6), 0, "removed", theme.warning);
        } else {
            let (glyph, style) =
                if put.is_some() { (glyphs.ok, theme.ok) } else { (glyphs.critical, theme.warning) };
            canvas.text(row(column, 1), 0, glyph, style);
        }
    }
    let summary = match (history.changes.len(), history.compact_revision.0) {
        (0, _) => "The key does not exist yet.".to_owned(),
        (_, 0) => "Nothing is compacted, so each of these values can still be read.".to_owned(),
        (_, compact) => {
            format!("Compacted at revision {compact}. A value stays if it was still current then.")
        }
    };
    canvas.text(row(inner, 7), 1, &summary, theme.text);
    // Without the endpoint, the command would read another etcd of this host.
    if let Some(endpoint) = state.shown.view.members.iter().find_map(|m| m.endpoint.as_ref()) {
        let [key, endpoint] = [history.key.to_string(), endpoint.to_string()].map(|text| shell_quoted(&text));
        let command = format!("$ etcdtop get {key} --history --value --endpoints {endpoint}");
        canvas.text(row(inner, 8), 1, &command, theme.muted);
    }
    10
}

/// The page maps of one db file after each stage, on one scale.
fn draw_pages(canvas: &mut ThemedBuffer<'_>, area: Rect, pages: &PagesDiagram) -> u16 {
    /// From this height on, each map has three rows instead of one.
    const TALL: u16 = 24;
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let mut rest = canvas.section(area, &format!("THE DB FILE OF {}", pages.name));
    let legend =
        format!("{} in use  {} partly free  {} free ", glyphs.in_use, glyphs.reclaimable, glyphs.free);
    canvas.right(area, &legend, theme.muted);
    let rows = if area.height >= TALL { 3 } else { 1 };
    let columns = area.width.saturating_sub(2).max(1);
    let largest = pages.maps.iter().map(|map| map.size).max().unwrap_or_default();
    for map in &pages.maps {
        let sizes = format!(": {}, of which {} in use", map.size, map.in_use);
        canvas.spans(rest, 1, &[(map.stage.describe(), theme.strong), (&sizes, theme.text)]);
        let cells = bar::cells(map.size.share_of(largest), columns.saturating_mul(rows));
        for cell in 0..cells {
            let start = usize::from(cell) * map.parts.len() / usize::from(cells);
            let end = usize::from(cell + 1) * map.parts.len() / usize::from(cells);
            let parts = map.parts.get(start..end.max(start + 1)).unwrap_or_default();
            let percent = parts.iter().map(|part| usize::from(*part)).sum::<usize>() / parts.len().max(1);
            let (glyph, style) = match percent {
                0 => (glyphs.free, theme.muted),
                1..75 => (glyphs.reclaimable, theme.accent),
                _ => (glyphs.in_use, theme.accent),
            };
            canvas.text(row(rest, 1 + cell / columns), 1 + cell % columns, glyph, style);
        }
        rest = below(rest, 1 + rows);
    }
    to_u16(1 + pages.maps.len() * usize::from(1 + rows)).min(area.height)
}
