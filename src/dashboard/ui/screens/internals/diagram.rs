//! The diagram of a lab scenario. Each one fits into 80 columns and 10 rows, which a terminal of 80x24 has
//! above the coach. The values may come from a recording, so no number is trusted.

use itertools::Itertools;
use ratatui::layout::Rect;

use super::leases::list_lines;
use crate::dashboard::state::State;
use crate::dashboard::ui::style::{CRITICAL, FRAME, MUTED, Mark, NEUTRAL, OK, PLAIN, WARNING};
use crate::dashboard::ui::surface::{text_columns, title};
use crate::dashboard::ui::text::lines::{
    StyledLine, align, bold, join, marked, muted, pad, spans, styled, width, wrap,
};
use crate::dashboard::ui::text::names::by_label;
use crate::dashboard::ui::widgets::bar::{self, THICK, THIN, legend, repeat};
use crate::lab::view::diagram::{
    Diagram, HistoryDiagram, LeaseDiagram, MemberReads, PagesDiagram, ReadAnswer, SHOPS, STOCK_KEY,
    TxnDiagram, WriteDiagram,
};
use crate::model::text::shell_quoted;
use crate::model::units::{tenths_of_seconds, thousands};
use crate::model::{MemberState, Role};
use crate::snapshot::{PutCondition, WalPut};

/// A diagram keeps these rows while it grows, so that the panes below stay in place.
pub const USUAL_ROWS: u16 = 9;
const STAGE_COLUMNS: u16 = 12;

/// Returns the title and the lines of a diagram in a pane with this area.
pub fn lines(state: &State, diagram: &Diagram, area: Rect) -> (StyledLine, Vec<StyledLine>) {
    let columns = text_columns(area);
    match diagram {
        Diagram::Write(write) => (bold("One write"), write_lines(state, write)),
        Diagram::Reads(reads) => (title("Reads", "lab/price"), read_lines(state, reads)),
        Diagram::History(diagram) => {
            (title("History", diagram.history.key.to_string()), history_lines(state, diagram, columns))
        }
        Diagram::Txn(txn) => (title("Writes", STOCK_KEY), txn_lines(txn)),
        Diagram::Leases(leases) => {
            let (title, mut lines) = list_lines(state, &leases.list, 0, 3, columns);
            lines.resize(3, "".into());
            lines.push(describe_lock(leases));
            (title, lines)
        }
        Diagram::Pages(pages) => {
            let legend = muted(format!("  {}  · free", legend("in use", "partly free")));
            (
                title("The db file", spans![by_label(state, &pages.name), legend]),
                page_lines(pages, columns, area.height),
            )
        }
        Diagram::Logs(_) => Default::default(),
    }
}

fn describe_lock(leases: &LeaseDiagram) -> StyledLine {
    match leases {
        LeaseDiagram { is_renewed: true, .. } => styled("The worker sends keep-alives for lab/lock.", OK),
        LeaseDiagram { lock_remaining: None, .. } => {
            styled("The lease has expired, and etcd has deleted lab/lock.", CRITICAL)
        }
        LeaseDiagram { refill: Some((before, after)), .. } => styled(
            format!("No keep-alives. A new leader reset the lease from {before} s to {after} s."),
            WARNING,
        ),
        _ => styled("The worker is paused, and sends no keep-alives.", WARNING),
    }
}

/// Returns a member with its role, or with its state if it is not healthy.
fn with_role(state: &State, name: &str) -> StyledLine {
    let role = match state.shown.evidence().members.iter().find(|m| m.name.raw() == name) {
        Some(m) if m.state == MemberState::Refused => "stopped",
        Some(m) if !m.state.is_healthy() => m.state.label(),
        Some(m) if m.role == Role::Leader => "leader",
        _ => "follower",
    };
    spans![by_label(state, name), " ", muted(role)]
}

/// The stages of one put on each member, and its entry in the WAL.
fn write_lines(state: &State, write: &WriteDiagram) -> Vec<StyledLine> {
    let heading = ["", "1 PROPOSED", "2 IN ITS WAL", "3 COMMITTED", "4 APPLIED"].map(muted);
    let cell = |time: Option<u64>, length: u16| {
        let Some(time) = time else { return pad(marked(Mark::Waiting, ""), length) };
        let text = marked(Mark::Ok, tenths_of_seconds(time) + " ");
        spans![text.clone(), repeat("─", length.saturating_sub(width(&text)), FRAME)]
    };
    let members = write.members.iter().map(|m| {
        let name = spans![with_role(state, &m.name), m.is_delayed.then(|| muted(", delayed"))];
        let proposed = (write.leader.as_ref() == Some(&m.name)).then(|| cell(Some(0), STAGE_COLUMNS));
        let [logged, committed] = [m.logged_after, m.committed_after].map(|time| cell(time, STAGE_COLUMNS));
        [name, spans![proposed], logged, committed, cell(m.applied_after, 0)]
    });
    let mut lines = align([heading].into_iter().chain(members));
    lines.push(match (&write.leader, write.describe_answer()) {
        (None, _) if write.entry.is_none() => muted("Put a key, with a lab action or with etcdctl."),
        _ if write.members.iter().any(|m| m.is_overwritten) => {
            styled("No quorum had the entry, and a new leader has overwritten it.", CRITICAL)
        }
        (_, None) if write.has_failed && write.members.iter().any(|m| m.committed_after.is_some()) => {
            styled("The client got no OK, but the entry was committed later.", WARNING)
        }
        (_, None) if write.has_failed => {
            styled("The client got no OK. The entry may still be committed later.", CRITICAL)
        }
        (_, None) => styled("The client has no OK yet.", WARNING),
        (_, Some(answer)) => styled(answer, OK),
    });
    if let Some(entry) = &write.entry {
        let saved = write.members.iter().filter(|m| m.logged_after.is_some() && !m.is_overwritten).count();
        let (all, majority) = (write.members.len(), write.members.len() / 2 + 1);
        lines.push(
            format!("{saved} of {all} members have the entry in their WAL. The quorum is {majority}.").into(),
        );
        lines.extend(entry_lines(entry));
    }
    lines
}

/// Returns the decoded entry, and its bytes as a hex dump has them.
fn entry_lines(entry: &WalPut) -> impl Iterator<Item = StyledLine> {
    let fields = format!("term {}, index {}: put {} {}", entry.term.0, entry.index.0, entry.key, entry.value);
    let heading =
        spans![bold("WAL ENTRY  "), fields, muted(format!("   at byte {}", thousands(entry.offset)))];
    let rows = entry.bytes.chunks(18).take(3).map(|bytes| {
        let hex = bytes.iter().map(|byte| format!("{byte:02x}")).join(" ");
        let text: String =
            bytes.iter().map(|b| if b.is_ascii_graphic() { char::from(*b) } else { '.' }).collect();
        spans![muted(format!("{hex:55}")), text]
    });
    [heading].into_iter().chain(rows)
}

/// The answers of two members to three kinds of requests.
fn read_lines(state: &State, reads: &[MemberReads]) -> Vec<StyledLine> {
    let answers = |m: &MemberReads| [m.serializable.clone(), m.linearizable.clone(), m.watch.clone()];
    let newest = reads.iter().flat_map(answers).filter_map(|answer| answer.revision()).max();
    let cell = |row: usize, answer: ReadAnswer| match (row == 2, answer.revision() < newest, answer) {
        (.., ReadAnswer::Waiting) => marked(Mark::Waiting, "no answer yet"),
        (true, true, ReadAnswer::Value(value, _)) => {
            marked(Mark::Warning, format!("open, silent: still {value}"))
        }
        (true, false, ReadAnswer::Value(value, _)) => marked(Mark::Ok, format!("open, last event {value}")),
        (_, true, ReadAnswer::Value(value, _)) => {
            marked(Mark::Warning, format!("{value}: old, and no error"))
        }
        (.., ReadAnswer::Value(value, _)) => marked(Mark::Ok, value.to_string()),
        (.., ReadAnswer::TimedOut) => marked(Mark::Critical, "timed out"),
        (.., ReadAnswer::Failed(reason)) => marked(Mark::Critical, reason.to_string()),
    };
    let mut lines = ["", "serializable read", "linearizable read", "watch"].map(|kind| pad(kind, 19));
    for m in reads.iter().take(2) {
        let cells = answers(m).into_iter().enumerate().map(|(row, answer)| cell(row, answer));
        for (line, cell) in lines.iter_mut().zip([with_role(state, &m.name)].into_iter().chain(cells)) {
            line.spans.extend(pad(cell, 28).spans);
        }
    }
    lines.into()
}

/// The changes of one key on the line of revisions. Each change has a column, so the line has no scale.
fn history_lines(state: &State, diagram: &HistoryDiagram, columns: u16) -> Vec<StyledLine> {
    const LABEL_COLUMNS: u16 = 17;
    const CHANGE_COLUMNS: u16 = 9;
    let history = &diagram.history;
    let labels = ["mod_revision", "", "change", "value", "version", "create_revision", ""];
    let mut lines = labels.map(|label| muted(pad(label, LABEL_COLUMNS))).to_vec();
    let hidden =
        history.changes.len().saturating_sub((columns.saturating_sub(LABEL_COLUMNS) / CHANGE_COLUMNS).into());
    for (i, change) in history.changes.iter().enumerate().skip(hidden) {
        let (is_removed, put) = (i < diagram.removed, change.put.as_ref());
        let mark = if put.is_some() { Mark::Ok } else { Mark::Warning };
        let point = spans![styled(mark.symbol(), mark.style()), repeat("━", CHANGE_COLUMNS - 1, NEUTRAL)];
        let cells = [
            spans![change.revision.0.to_string()],
            if is_removed { repeat("·", CHANGE_COLUMNS, MUTED) } else { point },
            spans![change.kind()],
            spans![put.and_then(|put| put.value.as_ref()).map(ToString::to_string)],
            spans![put.map(|put| put.version.to_string())],
            spans![put.map(|put| put.create_revision.0.to_string())],
            styled(is_removed.then_some("removed"), WARNING),
        ];
        for (line, cell) in lines.iter_mut().zip(cells) {
            line.spans
                .extend(styled(pad(cell, CHANGE_COLUMNS), if is_removed { MUTED } else { PLAIN }).spans);
        }
    }
    lines.push(match (history.changes.len(), history.compact_revision.0) {
        (0, _) => "The key does not exist yet.".into(),
        (_, 0) => "Nothing is compacted, so each of these values can still be read.".into(),
        (_, compact) => {
            format!("Compacted at revision {compact}. A value stays if it was still current then.").into()
        }
    });
    // Without the endpoint, the command would read another etcd of this host.
    if let Some(endpoint) = state.shown.evidence().members.iter().find_map(|m| m.endpoint.as_ref()) {
        let [key, endpoint] = [history.key.to_string(), endpoint.to_string()].map(|text| shell_quoted(&text));
        lines.extend(wrap(
            muted(format!("$ etcdtop get {key} --history --value --endpoints {endpoint}")),
            columns,
        ));
    }
    lines
}

/// The last writes to the stock: each request from the WAL, and its result.
fn txn_lines(txn: &TxnDiagram) -> Vec<StyledLine> {
    /// The lesson has this many writes.
    const MAX_WRITES: usize = 6;
    let reads = SHOPS.iter().zip(txn.shops).map(|(name, read)| {
        spans![bold(*name), format!(" has read {}, mod_revision {}", read.stock, read.mod_revision.0)]
    });
    let writes =
        txn.writes.iter().enumerate().skip(txn.writes.len().saturating_sub(MAX_WRITES)).map(|(i, write)| {
            let request = match write.condition {
                PutCondition::Always => format!("put {}", write.value),
                PutCondition::ModRevision(at) => {
                    format!("if mod_revision = {} then put {}", at.0, write.value)
                }
                PutCondition::Other => format!("if ... then put {}", write.value),
            };
            let result = match write.revision {
                Some(at) if i > 1 && write.is_lost_update(&txn.writes[i - 1]) => {
                    marked(Mark::Warning, format!("revision {}: a sale is lost", at.0))
                }
                Some(at) => marked(Mark::Ok, format!("revision {}", at.0)),
                None => marked(Mark::Critical, "failed: not written"),
            };
            [muted(write.index.0.to_string()), bold(write.shop.as_ref()), request.into(), result]
        });
    let heading = ["INDEX", "SHOP", "REQUEST IN THE WAL", "RESULT"].map(muted);
    [join(reads, "    ")].into_iter().chain(align([heading].into_iter().chain(writes))).collect()
}

/// The page maps of one db file after each stage, on one scale. In a high pane, each map has three rows.
fn page_lines(pages: &PagesDiagram, columns: u16, height: u16) -> Vec<StyledLine> {
    let rows = if height >= 24 { 3 } else { 1 };
    let largest = pages.maps.iter().map(|map| map.size).max().unwrap_or_default();
    let mut lines = Vec::new();
    for map in &pages.maps {
        lines.push(spans![
            bold(map.stage.describe()),
            format!(": {}, of which {} in use", map.size, map.in_use)
        ]);
        let count = usize::from(bar::cells(map.size.share_of(largest), columns.saturating_mul(rows)));
        let cells = (0..count).map(|cell| {
            let [start, end] = [cell, cell + 1].map(|at| at * map.parts.len() / count);
            let parts = map.parts.get(start..end.max(start + 1)).unwrap_or_default();
            match parts.iter().map(|part| usize::from(*part)).sum::<usize>() / parts.len().max(1) {
                0 => "·",
                1..75 => THIN,
                _ => THICK,
            }
        });
        lines.extend(
            cells.collect_vec().chunks(columns.max(1).into()).map(|row| styled(row.concat(), NEUTRAL)),
        );
    }
    lines
}
