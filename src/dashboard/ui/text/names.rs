//! Members in their colours: as names, in sentences, and with their states.

use ratatui::style::Style;

use super::lines::{StyledLine, bold, fit, fit_middle, join, muted, spans, styled, to_u16, width};
use crate::dashboard::state::State;
use crate::dashboard::ui::style::{KEY, LEADER, MEMBERS, Mark, PLAIN};
use crate::diagnose::member_problem;
use crate::model::{MemberId, MemberKey, MemberState, MemberView, NamedMember, Part, Role, Sentence};

/// A column of names is at most this wide.
pub const MAX_NAME_WIDTH: u16 = 22;

/// A member without an id has no colour.
pub fn member_style(state: &State, id: Option<MemberId>) -> Style {
    let number = [state.newest(), &state.shown].into_iter().find_map(|data| data.member_numbers.get(&id?));
    number.map_or(PLAIN, |number| MEMBERS[number % MEMBERS.len()])
}

pub fn name_of(state: &State, id: MemberId) -> StyledLine {
    styled(state.shown.evidence().name_of(id), member_style(state, Some(id)))
}

/// Returns a text in the colour of the member with this short name, if there is one.
pub fn by_label(state: &State, label: &str) -> StyledLine {
    let member = state.shown.evidence().members.iter().find(|m| m.label() == label);
    styled(label, member_style(state, member.and_then(|m| m.id)))
}

/// Returns the short name of a member, cut to `columns`.
pub fn name(state: &State, m: &MemberView, columns: u16) -> StyledLine {
    styled(fit_name(&state.shown.evidence().members, &m.label(), columns), member_style(state, m.id))
}

/// Returns the mark of the leader or of a learner, which follows its name.
pub fn role_suffix(m: &MemberView) -> StyledLine {
    match m.role {
        Role::Leader => bold(format!(" {LEADER}")),
        Role::Learner => muted(" learner"),
        _ => spans![""],
    }
}

/// Cuts the middle of a label. If another member would look the same, it ends with the number of its row.
fn fit_name(members: &[MemberView], label: &str, columns: u16) -> String {
    let cut = fit_middle(label, columns).to_string();
    let mut others = members.iter().map(MemberView::label).filter(|other| other != label);
    if cut == label || others.all(|other| fit_middle(other, columns).to_string() != cut) {
        return cut;
    }
    let number = format!("#{}", members.iter().take_while(|m| m.label() != label).count() + 1);
    format!("{}{number}", fit_middle(label, columns.saturating_sub(to_u16(number.len()))))
}

/// Returns the width of the longest name. Names get more space if they are addresses.
pub fn names_width(state: &State) -> u16 {
    let members = &state.shown.evidence().members;
    let max = if members.iter().all(|m| m.name.is_empty()) { 34 } else { MAX_NAME_WIDTH };
    members.iter().map(|m| width(&m.label().into())).max().unwrap_or(0).clamp(5, max)
}

/// Renders a sentence: members in their colours, keys and commands in bold.
pub fn render(state: &State, sentence: &Sentence) -> StyledLine {
    let member = |m: &NamedMember| match m.key {
        MemberKey::Id(id) => styled(m.label(), member_style(state, Some(id))),
        MemberKey::Label(_) => by_label(state, m.label()),
    };
    let parts = sentence.shown_parts();
    let parts = parts.iter().map(|part| match (part, part.as_group()) {
        (Part::Member(m), _) => member(m),
        (Part::Key(text) | Part::Command(text), _) => styled(text, KEY),
        (Part::Time(at), _) => spans![state.format_event_time(*at)],
        (_, Some((start, group))) if !group.is_whole_cluster => {
            spans![start, join(group.members.iter().map(member), ", ")]
        }
        _ => spans![part.to_string()],
    });
    join(parts, "")
}

/// Like [`render`], for a text of an operation. Files and the lock have full names.
pub fn render_stored(state: &State, sentence: impl Into<Sentence>) -> StyledLine {
    render(state, &sentence.into().with_short_names(state.shown.evidence()))
}

/// Leaves out the details that do not fit. It cuts only a headline that is too long.
pub fn fit_sentence(state: &State, sentence: &Sentence, columns: u16) -> StyledLine {
    fit(render(state, &sentence.shorten(columns.into())), columns)
}

/// Returns the state of a member for the screen. That of a healthy member includes its worst finding.
pub fn shown_state(state: &State, m: &MemberView) -> (Mark, &'static str) {
    if is_defragmenting(state, m) {
        return (Mark::Running, MemberState::Defragmenting.label());
    }
    match member_problem(state.shown.evidence(), state.shown.findings(), m) {
        Some((severity, label)) => (severity.into(), label),
        None => (m.state.into(), state.shown.state_label(m)),
    }
}

/// Returns whether [`shown_state`] is the state that the polls have found.
pub fn is_polled_state_shown(state: &State, m: &MemberView) -> bool {
    if is_defragmenting(state, m) {
        return m.state == MemberState::Defragmenting;
    }
    member_problem(state.shown.evidence(), state.shown.findings(), m).is_none()
        && !state.shown.evidence().is_gap()
}

/// A poll shows a defragmentation only after its timeout. This process knows its own one from the start.
pub fn is_defragmenting(state: &State, m: &MemberView) -> bool {
    let step = state.shown.operations.running().and_then(|operation| operation.step_on_member(m.id?));
    m.state == MemberState::Defragmenting
        || m.state.is_healthy() && step.is_some_and(|(step, _)| step.action.defragmented_member().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    #[test]
    fn cut_names_stay_different() {
        let mut view = healthy(3);
        for (m, name) in view.members.iter_mut().zip(["zone-a-server", "zone-b-server", "zone-c-backup"]) {
            m.name = name.into();
        }
        let cut: Vec<_> = view.members.iter().map(|m| fit_name(&view.members, &m.label(), 9)).collect();
        assert_eq!(cut, ["zon…ver#1", "zon…ver#2", "zone…ckup"]);
    }
}
