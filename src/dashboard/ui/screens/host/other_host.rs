//! The Host screen of a member on another host. It has only the values of `/metrics`.

use std::time::Duration;

use ratatui::layout::Rect;

use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::panes::charts::{MemberChart, draw_member};
use crate::dashboard::ui::surface::{Surface, title};
use crate::dashboard::ui::text::keys::key;
use crate::dashboard::ui::text::lines::{StyledLine, align, bold, muted, spans, wrap};
use crate::dashboard::ui::text::names::name;
use crate::dashboard::ui::text::values::{find_signal, member_value};
use crate::diagnose::Layer;
use crate::diagnose::readings::Aggregate;
use crate::diagnose::signals::{all_signals, names};
use crate::model::MemberView;
use crate::model::host::usage::Resource;

/// A scrape that comes late leaves no gap.
const MIN_VALUE_AGE: Duration = Duration::from_secs(10);

/// Each resource has the areas of its chart and of its values. `hint` is the area below them.
pub(super) fn draw(
    state: &State,
    panes: [(Resource, [Rect; 2]); 3],
    hint: Rect,
    surface: &mut Surface,
    m: &MemberView,
) {
    let now = |signal| member_value(state.shown.diagnosis.signals(), m, signal, Aggregate::Now);
    let scrape_interval = m.id.map_or_default(|id| state.shown.history().scrape_interval(id));
    for (resource, [chart, values]) in panes {
        let (heading, chart_title, signal, layer) = match resource {
            Resource::Disk | Resource::Space => ("Disk", "WAL fsync p99", names::FSYNC, Layer::Disk),
            Resource::Cpu => ("CPU", "CPU of etcd", names::CPU, Layer::Cpu),
            Resource::Memory => ("Memory", "Memory of etcd", names::MEMORY, Layer::Memory),
        };
        let Some(unit) = find_signal(signal).map(|signal| signal.unit) else { continue };
        let max_age = MIN_VALUE_AGE.max(scrape_interval * 2);
        let title_line = title(chart_title, now(signal));
        draw_member(
            state,
            chart,
            surface,
            m,
            MemberChart { title: title_line, signal, unit, min_top: 0.0, max_age },
        );
        let inner = surface.pane(values, title(heading, spans!["of ", name(state, m, 30)]), "/metrics");
        let rows = all_signals().filter(|row| row.layer == layer && !row.needs_host && row.name != signal);
        surface.lines(inner, align(rows.map(|row| [muted(row.title()), now(row.name)])));
    }
    let inner = surface.pane(hint, bold("Top consumers"), "");
    surface.lines(inner, wrap(advice(state, m), inner.width));
}

fn advice(state: &State, m: &MemberView) -> StyledLine {
    let evidence = state.shown.evidence();
    let member = name(state, m, 30);
    if state.mode.has_recorded_data() {
        return "A recording has no values of the host. Its events name each consumer that a finding has named."
            .into();
    }
    if let Some(Err(reason)) = evidence.of(m).host.as_deref() {
        return format!("Unknown: {reason}.").into();
    }
    if !evidence.can_host_tell_more(m) {
        return spans!["Unknown: etcdtop cannot inspect the host of ", member, "."];
    }
    let local = evidence.members.iter().find(|other| evidence.is_local(other)).map(|local| {
        spans![
            " This host has ",
            name(state, local, 30),
            ": press ",
            key(state.keymap.first(ActionId::Show(Screen::Host))),
            "."
        ]
    });
    spans!["To see them, run etcdtop on the host of ", member, ".", local]
}
