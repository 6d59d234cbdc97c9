//! Screen 8: disk, CPU and memory of the selected member's host, each with its chart and its top consumers.

mod consumers;
mod other_host;

use std::time::Duration;

use ratatui::layout::Constraint::Fill;
use ratatui::layout::{Layout, Rect};

use crate::dashboard::state::State;
use crate::dashboard::ui::panes::charts::{MemberChart, draw_member};
use crate::dashboard::ui::panes::worst_finding::worst_problem;
use crate::dashboard::ui::style::{Mark, NEUTRAL};
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{StyledLine, bold, join_fitting, muted, spans, wrap};
use crate::dashboard::ui::text::values::value;
use crate::dashboard::ui::widgets::bar::gauge;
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
const DAY: Duration = Duration::from_secs(24 * 3_600);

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
    if state.shown.view.is_local(m) {
        for (resource, [chart, list]) in panes {
            draw_member(state, chart, surface, m, host_chart(state, m, resource, text_columns(chart)));
            consumers::draw(state, list, surface, m, resource);
        }
        draw_space(state, space, surface, m);
        draw_kernel(state, kernel, surface, state.shown.view.usage_beside(m));
    } else {
        other_host::draw(state, panes, rows[3], surface, m);
    }
    if let Some(finding) = worst_problem(state).filter(|f| f.members.contains(&MemberKey::of(m)))
        && let Some(resource) = finding.resource()
    {
        let pane = match panes.iter().find(|(other, _)| *other == resource) {
            Some((_, [chart, _])) => *chart,
            None if state.shown.view.is_local(m) => space,
            None => return,
        };
        surface.highlight(pane, Mark::from(finding.severity).color());
    }
}

fn host_chart(state: &State, m: &MemberView, resource: Resource, columns: u16) -> MemberChart {
    let view = &state.shown.view;
    let host = view.known_host(m);
    let usage = view.usage_beside(m);
    let disk = view.shown_disk(m);
    let cpu = host.and_then(|host| host.cpu_wait.ok());
    let (name, signal, unit, top, values) = match resource {
        Resource::Disk | Resource::Space => {
            let busy = disk.and_then(|disk| disk.busy.ok()).map(|busy| format!("{} busy", percent(busy)));
            let time = usage.and_then(|usage| usage.disk?.write_time);
            let time = time.map(|time| format!("{} per write", latency(time)));
            let name = format!("Disk {}", disk.map(DataDisk::name).unwrap_or_default());
            (name.trim_end().into(), names::DISK_BUSY, Unit::Share, 1.0, [busy, time])
        }
        Resource::Cpu => {
            let busy = cpu.and_then(|cpu| cpu.host_busy).or(usage.and_then(|usage| usage.cpu_busy));
            let count = usage.map(|usage| format!(" of {}", quantity(usage.core_count.into(), "core")));
            let busy = busy.map(|busy| percent(busy) + &count.unwrap_or_default());
            let steal = cpu.and_then(|cpu| cpu.steal).map(|steal| format!("{} steal", percent(steal)));
            ("CPU".into(), names::HOST_CPU, Unit::Share, 1.0, [busy, steal])
        }
        Resource::Memory => {
            let used = usage.map(|usage| {
                let used = usage.memory_total.saturating_sub(usage.memory_available);
                format!("{} of {}", percent(used.share_of(usage.memory_total)), usage.memory_total)
            });
            let swap = usage.map(|usage| match usage.swap_used {
                Some(used) => format!("{used} in swap"),
                None => "no swap".into(),
            });
            let total = usage.map_or(0.0, |usage| usage.memory_total.as_f64());
            ("Memory".to_owned(), names::HOST_MEMORY, Unit::Bytes, total, [used, swap])
        }
    };
    let [first, second] = values;
    let title = join_fitting([title(name, value(first)), spans![second]], ", ", columns);
    MemberChart { title, signal, unit, min_top: top, max_age: MAX_VALUE_AGE }
}

fn draw_space(state: &State, area: Rect, surface: &mut Surface, m: &MemberView) {
    let Some(disk) = state.shown.view.shown_disk(m) else {
        let free = state.shown.view.local_etcd_of(m).and_then(|etcd| etcd.storage.disk_free);
        let inner = surface.pane(area, title("Space", value(free.map(|free| format!("{free} free")))), "");
        let reason = match state.shown.view.of(m).host.as_deref() {
            Some(Ok(host)) => host.disk.as_ref().err().copied().unwrap_or_default(),
            Some(Err(reason)) => reason,
            None => "its data directory was not read",
        };
        return surface.lines(inner, wrap(muted(format!("contents unknown: {reason}")), inner.width));
    };
    // As in df, the blocks that are reserved for root do not count.
    let size = Bytes(disk.used.0.saturating_add(disk.free.0));
    let used = disk.used.share_of(size);
    let severity = severity_of(&state.shown.findings, m, Resource::Space);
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
        Some(Some([])) => "no OOM kill, I/O error or blocked task in its log",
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
