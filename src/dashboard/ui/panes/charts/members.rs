//! The chart of one signal on all members.
//!
//! The followed member is a line in its colour, and the title has its name and its value. The others are one band.
//! If the highest of them is above a limit, and above the followed member, the title adds it.
//! Without colours, or if the followed member has no values, the line has the highest value of all members.
//!
//! Example: `WAL fsync p99  m1 4.0 ms, m3 1.2 s ✖`.

use itertools::Itertools;
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::texts::{captions, chart_title};
use crate::dashboard::state::State;
use crate::dashboard::ui::style::PLAIN;
use crate::dashboard::ui::surface::text_columns;
use crate::dashboard::ui::text::lines::{StyledLine, fit_middle, join, spans, trim_end, width};
use crate::dashboard::ui::text::names::{member_style, name_of};
use crate::dashboard::ui::text::values::value;
use crate::dashboard::ui::theme::can_tell_lines_apart;
use crate::dashboard::ui::widgets::chart::TimeChart;
use crate::dashboard::ui::widgets::plot::{Band, Series, Shape};
use crate::dashboard::ui::widgets::time_axis::{PER_CELL, TimeAxis, Values, lows, peak, peaks};
use crate::diagnose::Unit;
use crate::model::MemberId;

/// A member stands out if its peak is this many times higher than the others at that time.
const STANDS_OUT: f64 = 2.0;
const MIN_NAME_WIDTH: u16 = 5;

/// What a chart knows of one member.
pub struct MemberLine {
    pub id: MemberId,
    pub values: Values,
    /// The value of now, and its text.
    pub now: Option<(f64, StyledLine)>,
}

pub struct MemberLines<'a> {
    pub axis: TimeAxis<'a>,
    pub name: &'a str,
    pub unit: Unit,
    pub lines: Vec<MemberLine>,
    pub followed: Option<MemberId>,
    /// Returns the colour of a value that is above a limit.
    pub color_of: &'a dyn Fn(f64) -> Option<Style>,
}

pub fn member_ids(state: &State, axis: &TimeAxis) -> Vec<MemberId> {
    let ids = state.shown.evidence().members.iter().filter_map(|m| m.id).collect_vec();
    // If no member has responded, Prometheus may know them.
    if ids.is_empty() { axis.history.member_ids() } else { ids }
}

impl<'a> MemberLines<'a> {
    /// Returns `None` if the chart has the highest value of all members.
    pub fn own_line(&self, state: &State) -> Option<&MemberLine> {
        if !can_tell_lines_apart(state.display.style) {
            return None;
        }
        let with_values = self.lines.iter().filter(|line| peak(&line.values).is_some());
        // Only the member of this host has the signals of its host.
        if let Ok(only) = with_values.clone().exactly_one() {
            return Some(only);
        }
        with_values.into_iter().find(|line| Some(line.id) == self.followed)
    }

    pub fn chart(&self, state: &State, area: Rect) -> TimeChart<'a> {
        let own = self.own_line(state);
        let others = self.lines.iter().filter(|line| own.is_none_or(|own| own.id != line.id)).collect_vec();
        let high = peaks(others.iter().map(|line| line.values.clone()));
        let highest = others.iter().copied().filter(|line| line.now.is_some());
        let highest = highest.max_by(|a, b| a.number().total_cmp(&b.number()));
        let Some(own) = own else {
            let chart = TimeChart::new(
                self.axis,
                self.unit,
                vec![Series { values: high, shape: Shape::Line }],
                PLAIN,
            );
            let title = self.title(state, area, &Vec::from_iter(highest));
            return TimeChart { title, captions: self.captions(state), ..chart };
        };
        let worst =
            highest.filter(|line| line.number() > own.number() && (self.color_of)(line.number()).is_some());
        let series = vec![Series { values: own.values.clone(), shape: Shape::Line }];
        let colors = high.iter().map(|value| (self.color_of)((*value)?)).collect();
        TimeChart {
            title: self.title(state, area, &[Some(own), worst].into_iter().flatten().collect_vec()),
            band: Band { low: lows(others.iter().map(|line| line.values.clone())), high, colors },
            captions: self.captions(state),
            ..TimeChart::new(self.axis, self.unit, series, member_style(state, Some(own.id)))
        }
    }

    /// Long names give way to the values. If that is not enough, only the last member stays.
    fn title(&self, state: &State, area: Rect, lines: &[&MemberLine]) -> StyledLine {
        if lines.is_empty() {
            return chart_title(&self.axis, area, self.name, value(None::<&str>));
        }
        let with_names = |columns| {
            let parts = lines.iter().map(|line| {
                let now = line.now.as_ref().map_or(value(None::<&str>), |(_, text)| trim_end(text.clone()));
                spans![fit_middle(self.member_name(state, line.id), columns), " ", now]
            });
            chart_title(&self.axis, area, self.name, join(parts, ", "))
        };
        let longest =
            lines.iter().map(|line| width(&self.member_name(state, line.id))).fold(MIN_NAME_WIDTH, u16::max);
        let mut titles = (MIN_NAME_WIDTH..=longest).rev().map(with_names);
        match titles.find(|title| width(title) <= text_columns(area)) {
            Some(title) => title,
            None => self.title_without_room(state, area, lines),
        }
    }

    fn title_without_room(&self, state: &State, area: Rect, lines: &[&MemberLine]) -> StyledLine {
        if let [only] = lines {
            return chart_title(
                &self.axis,
                area,
                self.name,
                only.now.as_ref().map_or(value(None::<&str>), |(_, text)| text.clone()),
            );
        }
        self.title(state, area, &lines[1..])
    }

    fn member_name(&self, state: &State, id: MemberId) -> StyledLine {
        match self.axis.history.past.as_ref().and_then(|past| past.name_of(id)) {
            Some(name) if state.shown.evidence().member(id).is_none() => {
                state.shown.evidence().label_of_name(name).into()
            }
            _ => name_of(state, id),
        }
    }

    fn captions(&self, state: &State) -> Vec<StyledLine> {
        let lines = self.lines.iter().filter(|line| peak(&line.values).is_some()).collect_vec();
        let max = lines.iter().filter_map(|line| peak(&line.values)).reduce(f64::max);
        captions(
            max.map(|max| self.unit.format(max)),
            standing_out(&lines).map(|id| self.member_name(state, id)),
        )
    }
}

impl MemberLine {
    /// Returns 0 for an unknown value.
    fn number(&self) -> f64 {
        self.now.as_ref().map_or(0.0, |(number, _)| *number)
    }
}

/// Returns the member with the highest peak, if no other member was near it at that time.
fn standing_out(lines: &[&MemberLine]) -> Option<MemberId> {
    let max = lines.iter().filter_map(|line| peak(&line.values)).reduce(f64::max)?;
    let times = lines.iter().flat_map(|line| line.values.iter().positions(|value| *value >= Some(max)));
    let times = times.collect_vec();
    // The members are scraped one after the other, so the same event can be a cell apart.
    let cell = usize::from(PER_CELL);
    let is_near = |values: &Values| {
        let mut around =
            times.iter().flat_map(|x| values.iter().take(x + cell + 1).skip(x.saturating_sub(cell)));
        around.any(|value| *value >= Some(max / STANDS_OUT))
    };
    let line = lines.iter().filter(|line| is_near(&line.values)).exactly_one().ok()?;
    if lines.len() > 1 { Some(line.id) } else { None }
}
