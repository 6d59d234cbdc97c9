//! Screen 8: the latency of fsync, commit and round trips of all members over time.

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::ThemedBuffer;
use crate::dashboard::ui::widgets::latency_chart::{self, LatencyChart, LatencyKind};
use crate::dashboard::ui::widgets::rows::scroll_keys;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let mut charts = disks(state);
    for m in state.members().rows {
        for peer in state.view.members.iter().filter(|peer| peer.listed && peer.id != m.id) {
            let name = format!("RTT {} to {}", m.label(), peer.label());
            charts.extend(peer.id.map(|id| LatencyChart::new(name, m, LatencyKind::RoundTrip(id), 1)));
        }
    }
    let spare = area.height.saturating_sub(latency_chart::height(&charts));
    latency_chart::enlarge(&mut charts, spare, |_| 4);
    canvas.page(area, latency_chart::height(&charts), state.scroll, &scroll_keys(state), |canvas, area| {
        latency_chart::draw(state, canvas, area, "LATENCY P99", &charts);
    });
}

/// The fsync of all members, then their commits, so that a slow disk stands out.
pub fn disks(state: &State) -> Vec<LatencyChart<'_>> {
    let members = state.members().rows;
    let charts = [("fsync", LatencyKind::Fsync), ("commit", LatencyKind::Commit)].into_iter();
    charts
        .flat_map(|(name, kind)| {
            members.iter().map(move |m| LatencyChart::new(format!("{name} {}", m.label()), m, kind, 1))
        })
        .collect()
}
