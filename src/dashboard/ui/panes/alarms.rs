//! The alarms pane of the Overview: one row for each kind of alarm that is raised.

use ratatui::layout::Rect;

use crate::dashboard::state::keymap::action;
use crate::dashboard::state::{State, action_of};
use crate::dashboard::ui::canvas::{ThemedBuffer, row, to_u16, width};
use crate::dashboard::ui::widgets::labels::possible_key;
use crate::diagnose::FindingKind;
use crate::model::AlarmKind;
use crate::model::units::age;

const TEXT_COLUMN: u16 = 10;

/// Returns the raised alarms, the worst first.
fn raised(state: &State) -> impl Iterator<Item = AlarmKind> {
    [AlarmKind::Corrupt, AlarmKind::NoSpace]
        .into_iter()
        .filter(|kind| state.shown.view.alarm_member_ids(*kind).next().is_some())
}

pub fn height(state: &State) -> u16 {
    to_u16(raised(state).count().max(1))
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let theme = canvas.theme;
    let view = &state.shown.view;
    let is_current = view.responding().next().is_some();
    canvas.section(area, "ALARMS");
    if view.alarms.is_empty() {
        let is_known = is_current && view.outage().is_none() && !view.is_from_prometheus;
        let style = if is_known { theme.ok } else { theme.muted };
        canvas.text(area, TEXT_COLUMN, view.describe_no_alarms(), style);
    }
    for (y, kind) in (0..).zip(raised(state)) {
        let line = row(area, y);
        canvas.shade(line, theme.band);
        let finding = state.shown.findings.iter().find(|f| f.kind == FindingKind::Alarm(kind));
        let action = finding.and_then(|f| action(action_of(&f.next)?));
        let key = action.and_then(|a| Some(format!("  {} {} ", possible_key(state, a.id)?, a.footer?)));
        let line = Rect { width: canvas.right(line, &key.unwrap_or_default(), theme.accent), ..line };
        // etcd does not store when an alarm was raised.
        let when = match finding.and_then(|f| state.shown.findings_since.get(&f.key)) {
            _ if !is_current => "  last known state".to_owned(),
            _ if view.is_from_prometheus => "  estimated from db size and failed calls".to_owned(),
            Some(since) => format!("  seen for {}", age(state.shown.time_since(*since))),
            None => String::new(),
        };
        let x =
            canvas.text(line, TEXT_COLUMN, &format!("{} {kind}", canvas.glyphs.critical), theme.critical) + 2;
        let names = view.alarm_members(kind).to_string();
        let room = line.width.saturating_sub(x + width(&when));
        let members = match view.alarm_member_ids(kind).count() {
            count @ 2.. if width(&names) > room => format!("{count} members"),
            _ => canvas.glyphs.fit_middle(&names, room),
        };
        canvas.spans(line, x, &[(&members, theme.text), (&when, theme.muted)]);
    }
}
