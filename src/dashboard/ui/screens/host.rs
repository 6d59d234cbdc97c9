//! Screen 8: disk, CPU and memory of the selected member's host, each with its chart and its top consumers.

mod consumers;
mod other_host;

use std::time::Duration;

use ratatui::layout::Constraint::Fill;
use ratatui::layout::{Layout, Rect};

use crate::dashboard::state::State;
use crate::dashboard::state::queries::header_finding::worst_problem;
use crate::dashboard::ui::panes::charts::{MemberChart, draw_member};
use crate::dashboard::ui::style::{Mark, NEUTRAL};
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{IntoLine, StyledLine, bold, join, join_fitting, muted, spans, wrap};
use crate::dashboard::ui::text::values::value;
use crate::dashboard::ui::widgets::bar::gauge;
use crate::dashboard::ui::widgets::chart::MIN_CHART_HEIGHT;
use crate::dashboard::ui::widgets::grid::{MEDIUM, beside, is_compact, spacing};
use crate::diagnose::readings::resources::severity_of;
use crate::diagnose::signals::names;
use crate::diagnose::{MemberKey, Unit};
use crate::model::host::DataDisk;
use crate::model::host::usage::{HostUsage, KernelMessage, Resource};
use crate::model::units::{latency, percent, quantity};
use crate::model::{Bytes, MemberView};

/// The other screens read the host at this interval.
const MAX_VALUE_AGE: Duration = Duration::from_secs(35);
const GAUGE_WIDTH: u16 = 10;
const DAY: Duration = Duration::from_hours(24);

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let Some(m) = state.members().selected() else {
        let inner = surface.pane(area, bold("Host"), "");
        return surface.line(inner, muted("no member is selected"));
    };
    let last_height = if is_compact(state) { 4 } else { (area.height / 6).clamp(5, 8) };
    let rows: [Rect; 4] = area
        .layout(&Layout::vertical([Fill(1), Fill(1), Fill(1), last_height.into()]).spacing(spacing(state)));
    let widths = if area.width < MEDIUM { [Fill(2), Fill(3)] } else { [Fill(1); 2] };
    let [disk, cpu, memory, [space, kernel]] = rows.map(|row| beside(state, row, widths));
    let panes = [(Resource::Disk, disk), (Resource::Cpu, cpu), (Resource::Memory, memory)];
    // On a shared line, the next title would cover the times and the caption of a chart.
    let panes = panes.map(|(resource, [mut chart, list])| {
        chart.height -= u16::from(is_compact(state) && chart.height > MIN_CHART_HEIGHT);
        (resource, [chart, list])
    });
    if state.shown.evidence().is_local(m) {
        for (resource, [chart, list]) in panes {
            let columns = text_columns(chart);
            let content = match resource {
                Resource::Disk | Resource::Space => disk_chart(state, m, columns),
                Resource::Cpu => cpu_chart(state, m, columns),
                Resource::Memory => memory_chart(state, m, columns),
            };
            draw_member(state, chart, surface, m, content);
            consumers::draw(state, list, surface, m, resource);
        }
        draw_space(state, space, surface, m);
        draw_kernel(state, kernel, surface, state.shown.evidence().usage_beside(m));
    } else {
        other_host::draw(state, panes, rows[3], surface, m);
    }
    if let Some(finding) = worst_problem(state).filter(|f| f.members.contains(&MemberKey::of(m)))
        && let Some(resource) = finding.resource()
    {
        let pane = match panes.iter().find(|(other, _)| *other == resource) {
            Some((_, [chart, _])) => *chart,
            None if state.shown.evidence().is_local(m) => space,
            None => return,
        };
        surface.highlight(pane, Mark::from(finding.severity).color());
    }
}

fn disk_chart(state: &State, m: &MemberView, columns: u16) -> MemberChart {
    let disk = state.shown.evidence().shown_disk(m);
    let name = join(["Disk".into(), spans![disk.map(DataDisk::name)]], " ");
    let busy = disk.and_then(|disk| disk.busy.ok()).map(|busy| format!("{} busy", percent(busy)));
    let write_time = state.shown.evidence().usage_beside(m).and_then(|usage| usage.disk?.write_time);
    let write_time = write_time.map(|time| format!("{} per write", latency(time)));
    let title = chart_title(name, busy, write_time, columns);
    MemberChart { title, signal: names::DISK_BUSY, unit: Unit::Share, min_top: 1.0, max_age: MAX_VALUE_AGE }
}

fn cpu_chart(state: &State, m: &MemberView, columns: u16) -> MemberChart {
    let busy = state.shown.evidence().totals_beside(m).and_then(|totals| {
        Some(format!("{} of {}", percent(totals.cpu_busy_now?), quantity(totals.core_count.into(), "core")))
    });
    let steal = state.shown.evidence().known_host(m).and_then(|host| host.cpu_wait.ok()?.steal);
    let steal = steal.map(|steal| format!("{} steal", percent(steal)));
    let title = chart_title("CPU", busy, steal, columns);
    MemberChart { title, signal: names::HOST_CPU, unit: Unit::Share, min_top: 1.0, max_age: MAX_VALUE_AGE }
}

fn memory_chart(state: &State, m: &MemberView, columns: u16) -> MemberChart {
    let memory = state.shown.evidence().totals_beside(m).and_then(|totals| totals.memory.ok());
    let used =
        memory.map(|memory| format!("{} of {}", percent(memory.used().share_of(memory.total)), memory.total));
    let swap = memory.map(|memory| match memory.swap_used {
        Some(used) => format!("{used} in swap"),
        None => "no swap".into(),
    });
    let title = chart_title("Memory", used, swap, columns);
    let min_top = memory.map_or(0.0, |memory| memory.total.as_f64());
    MemberChart { title, signal: names::HOST_MEMORY, unit: Unit::Bytes, min_top, max_age: MAX_VALUE_AGE }
}

/// A narrow chart has no `detail`.
fn chart_title(
    name: impl IntoLine,
    main: Option<String>,
    detail: Option<String>,
    columns: u16,
) -> StyledLine {
    join_fitting([title(name, value(main)), spans![detail]], ", ", columns)
}

fn draw_space(state: &State, area: Rect, surface: &mut Surface, m: &MemberView) {
    let Some(disk) = state.shown.evidence().shown_disk(m) else {
        let free = state.shown.evidence().local_etcd_of(m).and_then(|etcd| etcd.storage.disk_free);
        let inner = surface.pane(area, title("Space", value(free.map(|free| format!("{free} free")))), "");
        let reason = match state.shown.evidence().of(m).host.as_deref() {
            Some(Ok(host)) => host.disk.as_ref().err().map_or_default(ToString::to_string),
            Some(Err(reason)) => (*reason).into(),
            None => "its data directory was not read".into(),
        };
        return surface.lines(inner, wrap(muted(format!("contents unknown: {reason}")), inner.width));
    };
    // As in df, the blocks that are reserved for root do not count.
    let size = Bytes(disk.used.0.saturating_add(disk.free.0));
    let used = disk.used.share_of(size);
    let severity = severity_of(state.shown.findings(), m, Resource::Space);
    let style = severity.map_or(NEUTRAL, |severity| Mark::from(severity).color());
    let inner = surface.pane(area, title("Space", format!("{} free", disk.free)), disk.directory.to_string());
    let share = spans![gauge(used, GAUGE_WIDTH, style), format!(" {} of {size}", percent(used))];
    let details = [
        disk.file_system.as_ref().map(ToString::to_string),
        disk.inode_use.map(|share| format!("{} of the inodes", percent(share))),
    ];
    let gauge_line =
        join_fitting([share].into_iter().chain(details.map(|text| spans![text])), ", ", inner.width);
    let mut lines = wrap(spans![disk.describe_contents()], inner.width);
    // The title has the free space, so a small pane can do without the gauge.
    if lines.len() < inner.height.into() {
        lines.insert(0, gauge_line);
    }
    lines.extend(disk.wal_free.map(|free| spans![format!("the WAL has its own file system: {free} free")]));
    surface.lines(inner, lines);
}

fn draw_kernel(state: &State, area: Rect, surface: &mut Surface, usage: Option<&HostUsage>) {
    let inner = surface.pane(area, bold("Kernel"), "");
    let empty = match usage.map(|usage| usage.kernel_messages.as_deref()) {
        None => "reading",
        Some(None) => "unknown: no access to /dev/kmsg, which needs root on the host",
        Some(Some([])) => "no OOM kill, no blocked task, and no I/O error on the disk of etcd",
        Some(Some(messages)) => {
            let newest = &messages[messages.len().saturating_sub(inner.height.into())..];
            return surface.lines(inner, newest.iter().map(|message| kernel_line(state, message)));
        }
    };
    surface.lines(inner, wrap(muted(empty), inner.width));
}

fn kernel_line(state: &State, message: &KernelMessage) -> StyledLine {
    let format = if state.shown.time_since(message.at) < DAY { "%H:%M:%S" } else { "%d %b %H:%M" };
    spans![muted(state.format_time(message.at, format)), " ", message.summary()]
}
