//! The panes for what all members agree on: the leader with its term, and the alarms.

use itertools::Itertools;
use ratatui::layout::Rect;

use crate::dashboard::state::keymap::action;
use crate::dashboard::state::{State, action_of};
use crate::dashboard::ui::style::Mark;
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::action_hint;
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, first_fitting, fit_middle, join, marked, muted, spans, styled, wrap,
};
use crate::dashboard::ui::text::names::{name_of, render, shown_state};
use crate::dashboard::ui::text::values::{count, value};
use crate::diagnose::FindingKind;
use crate::model::keys::revisions::format_revision;
use crate::model::units::age;
use crate::model::{AlarmKind, MemberState, MemberView};

pub const RAFT_ROWS: u16 = 4;

pub fn draw_raft(state: &State, area: Rect, surface: &mut Surface) {
    let evidence = state.shown.evidence();
    let inner = surface.pane(area, bold("Raft"), "");
    let leader = match evidence.leader {
        Some(id) => fit_middle(name_of(state, id), inner.width.saturating_sub(10)),
        None if evidence.has_responses() && evidence.outage().is_some() => marked(Mark::Critical, "none"),
        None => value(None::<&str>),
    };
    let elected_at =
        state.shown.history().watched.elections().last().filter(|(_, id)| evidence.leader == Some(*id));
    let since = elected_at.map(|(at, _)| muted(state.format_time(at, ", since %H:%M")));
    let voters = evidence.voters().map(|m| vote_symbol(state, m));
    let voters = join(voters, if evidence.voter_count() > 5 { "" } else { " " });
    let quorum = evidence.quorum().map(|count| spans![voters, format!("  needs {count}")]);
    let lines = [
        spans![muted("leader    "), leader],
        spans![muted("term      "), value(evidence.term.map(|term| term.0)), since],
        spans![muted("quorum    "), quorum.unwrap_or_else(|| value(None::<&str>))],
        spans![muted("revision  "), value(evidence.revision.map(format_revision))],
    ];
    surface.lines(inner, lines);
}

fn vote_symbol(state: &State, m: &MemberView) -> StyledLine {
    // A member with a finding still votes.
    if m.state.is_healthy() {
        return styled(Mark::Ok.symbol(), Mark::Ok.color());
    }
    if m.state == MemberState::NoLeader {
        return styled(Mark::Ok.symbol(), Mark::Warning.color());
    }
    let (mark, _) = shown_state(state, m);
    styled(mark.symbol(), mark.color())
}

pub fn draw_alarms(state: &State, area: Rect, surface: &mut Surface) {
    let evidence = state.shown.evidence();
    let is_current = evidence.responding().next().is_some();
    let note = if evidence.is_from_prometheus {
        "estimated"
    } else if !is_current && !evidence.alarms.is_empty() {
        "last known"
    } else {
        ""
    };
    let inner = surface.pane(area, bold("Alarms"), note);
    let raised = [AlarmKind::Corrupt, AlarmKind::NoSpace];
    let raised =
        raised.into_iter().filter(|kind| evidence.alarm_member_ids(*kind).next().is_some()).collect_vec();
    if raised.is_empty() {
        let text = if is_current && evidence.outage().is_none() && !evidence.is_from_prometheus {
            marked(Mark::Done, "none")
        } else {
            muted(evidence.describe_no_alarms())
        };
        let mut lines = wrap(text, inner.width);
        if lines.len() > inner.height.into() {
            let has_all =
                !evidence.is_from_prometheus || evidence.members.iter().all(|m| m.state.is_responding());
            lines = vec![muted(if is_current && has_all { "none reported" } else { "unknown" })];
        }
        return surface.lines(inner, lines);
    }
    match usize::from(inner.height) / raised.len() {
        0 => surface.line(inner, join(raised.iter().map(|kind| marked(Mark::Critical, kind.as_str())), " ")),
        rows => {
            let lines =
                raised.into_iter().flat_map(|kind| alarm(state, kind, inner.width).into_iter().take(rows));
            surface.lines(inner, lines);
        }
    }
}

/// Returns the alarm, its members, its key and its age.
fn alarm(state: &State, kind: AlarmKind, columns: u16) -> [StyledLine; 4] {
    let evidence = state.shown.evidence();
    let names = render(state, &evidence.alarm_members(kind));
    let members = match evidence.alarm_member_ids(kind).count() {
        1 => fit_middle(names, columns),
        all => first_fitting([names, count(all, "member").into()], columns),
    };
    let finding = state.shown.findings().iter().find(|f| f.kind == FindingKind::Alarm(kind));
    let key = finding.and_then(|f| action(action_of(&f.next)?)).map(|a| action_hint(state, a.id, a.footer));
    // etcd does not store when an alarm was raised.
    let since = finding.and_then(|f| state.shown.diagnosis.starts().get(&f.key));
    let time = match since {
        Some(since) if evidence.has_responses() => {
            format!("seen for {}", age(state.shown.time_since(*since)))
        }
        _ => String::new(),
    };
    [marked(Mark::Critical, kind.as_str()), members, spans![key], muted(time)]
}
