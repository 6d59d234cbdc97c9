//! The top consumers of one resource of this host, with etcd among them.

use std::ops::RangeInclusive;

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::State;
use crate::dashboard::ui::style::{Mark, NEUTRAL, PLAIN};
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{StyledLine, marked, muted, spans, styled, wrap};
use crate::dashboard::ui::text::names::{member_style, name};
use crate::dashboard::ui::widgets::bar::colored_bar;
use crate::dashboard::ui::widgets::table::{Column, Priority, TablePane};
use crate::diagnose::readings::resources::problems_of;
use crate::model::host::DataDisk;
use crate::model::host::usage::{Consumer, ConsumerName, HostUsage, Resource};
use crate::model::units::percent;
use crate::model::{Bytes, MemberView};

/// With these widths, the columns of the three tables line up, and stay in place.
const NAME_WIDTHS: RangeInclusive<u16> = 22..=36;
const VALUE_WIDTH: u16 = 9;

/// A consumer with its name and colour on screen.
struct ConsumerRow<'a> {
    consumer: &'a Consumer,
    label: StyledLine,
    style: Style,
}

pub(super) fn draw(state: &State, area: Rect, surface: &mut Surface, m: &MemberView, resource: Resource) {
    let evidence = state.shown.evidence();
    let usage = evidence.usage_beside(m);
    let blind_spot = if resource == Resource::Disk { usage.and_then(|usage| usage.blind_spot) } else { None };
    // A small pane needs its rows for the consumers.
    let footnotes = if area.height > 6 { wrap(muted(blind_spot), text_columns(area)) } else { Vec::new() };
    let room = usize::from(area.height.saturating_sub(3)).saturating_sub(footnotes.len());
    let rows = usage.map_or_default(|usage| choose_rows(state, usage, m, resource, room));
    let lacks_footnote = blind_spot.is_some() && footnotes.is_empty();
    let place = if lacks_footnote { spans!["incomplete"] } else { describe_place(state, m, resource, &rows) };
    let pressure = evidence.totals_beside(m).map_or_default(|totals| totals.pressure);
    let (heading, pressure) = match resource {
        Resource::Disk | Resource::Space => ("Disk I/O", pressure.io),
        Resource::Cpu => ("CPU use", pressure.cpu),
        Resource::Memory => ("Memory use", pressure.memory),
    };
    let mut table = TablePane::new(title(heading, place), columns(resource, &rows), &rows);
    table.note = spans![pressure.map(|share| format!("pressure {}", percent(share)))];
    table.if_empty = explain_empty_table(state, resource);
    table.footnotes = footnotes;
    table.draw(state, area, surface);
}

fn describe_place(state: &State, m: &MemberView, resource: Resource, rows: &[ConsumerRow<'_>]) -> StyledLine {
    if resource != Resource::Disk {
        return spans!["on ", name(state, m, 30)];
    }
    if !rows.is_empty() && !state.shown.evidence().usage_beside(m).is_some_and(has_disk_of_etcd) {
        return spans!["all disks"];
    }
    spans![state.shown.evidence().shown_disk(m).map(DataDisk::name)]
}

/// A consumer that the kernel counts for each disk has only its bytes on the disks of etcd.
fn has_disk_of_etcd(usage: &HostUsage) -> bool {
    usage.consumers.iter().any(|consumer| consumer.is_per_disk)
}

fn explain_empty_table(state: &State, resource: Resource) -> StyledLine {
    let usage = state.shown.evidence().host_usage.as_deref();
    if let Some(Err(reason)) = usage {
        return format!("unknown: {reason}").into();
    }
    if !state.mode.is_current_time() {
        return "not read at this time".into();
    }
    match usage {
        Some(Ok(usage)) if !usage.ranked(resource).is_empty() => "none".into(),
        _ => "reading".into(),
    }
}

/// Returns at most `room` rows, the largest first. The etcd of the member always has one.
fn choose_rows<'a>(
    state: &State,
    usage: &'a HostUsage,
    m: &MemberView,
    resource: Resource,
    room: usize,
) -> Vec<ConsumerRow<'a>> {
    let evidence = state.shown.evidence();
    let host = evidence.known_host(m);
    let own = host.and_then(|host| usage.of_etcd(host.pid));
    let mut ranked = usage.ranked(resource);
    ranked.retain(|consumer| consumer.amount(resource) > Some(0.0) || Some(*consumer) == own);
    if let Some(position) = ranked.iter().position(|consumer| Some(*consumer) == own)
        && room > 1
        && position >= room
    {
        ranked.swap(room - 1, position);
    }
    let blaming = problems_of(state.shown.findings(), m)
        .find(|f| f.resource() == Some(resource) && f.culprit().is_some());
    let culprit = blaming.and_then(|finding| Some((finding.culprit()?, finding.severity)));
    let rows = ranked.into_iter().take(room).map(|consumer| {
        let member = evidence.members.iter().find(|other| {
            evidence.known_host(other).is_some_and(|host| consumer.name == ConsumerName::Etcd(host.pid))
        });
        let is_exception = resource == Resource::Disk && !consumer.is_per_disk && has_disk_of_etcd(usage);
        let scope = if is_exception { " (all disks)" } else { "" };
        let text = consumer.short_label(host) + scope;
        let (label, style) = match (member, culprit) {
            (Some(member), _) => {
                let style = member_style(state, member.id);
                (styled(format!("etcd {}{scope}", member.label()), style), style)
            }
            (_, Some((culprit, severity))) if culprit.consumer == consumer.name => {
                (marked(severity, text), Mark::from(severity).color())
            }
            _ => (styled(text, PLAIN), NEUTRAL),
        };
        ConsumerRow { consumer, label, style }
    });
    rows.collect()
}

fn columns<'a, 'r: 'a>(resource: Resource, rows: &[ConsumerRow<'r>]) -> Vec<Column<'a, ConsumerRow<'r>>> {
    let most = rows.iter().filter_map(|row| row.consumer.amount(resource)).fold(f64::EPSILON, f64::max);
    let number = |title: &'static str, priority, cell: fn(&Consumer) -> Option<String>| {
        Column::right(title, priority, move |row: &ConsumerRow| cell(row.consumer)).at_least(VALUE_WIDTH)
    };
    let numbers = match resource {
        Resource::Disk | Resource::Space => [
            number("WRITES", Priority::Essential, |c| Some(rate(c.disk?.writes))),
            number("READS", Priority::Essential, |c| Some(rate(c.disk?.reads))),
        ],
        Resource::Cpu => [
            number("CORES", Priority::Essential, |c| Some(format!("{:.2}", c.cores?))),
            number("LIMIT", Priority::Essential, |c| Some(format!("{:.2}", c.cpu_limit?))),
        ],
        Resource::Memory => [
            number("USED", Priority::Essential, |c| Some(c.memory.to_string())),
            number("LIMIT", Priority::Essential, |c| Some(c.memory_limit?.to_string())),
        ],
    };
    let label = Column::left("CONSUMER", Priority::VeryHigh, |row: &ConsumerRow| row.label.clone());
    let bar = Column::sized("", Priority::VeryHigh, 6..=14, move |row: &ConsumerRow, width| {
        colored_bar(row.consumer.amount(resource).unwrap_or(0.0) / most, width, row.style)
    });
    [label.cut_middle(*NAME_WIDTHS.start()).at_least(*NAME_WIDTHS.end()), bar]
        .into_iter()
        .chain(numbers)
        .collect()
}

fn rate(bytes: Bytes) -> String {
    if bytes.0 == 0 { "0".into() } else { format!("{bytes}/s") }
}
