//! The steps of a finding as the dashboard shows them, and the key that does one.
//!
//! A step names a key only while that key does the step.
//! Example: the header says "press L: move the leader to m2", and the cursor is on m3. `L` plans the move to m2.
//! If the user now selects m1, `L` is for m1, and the header names no key until m2 is selected.

use super::header_finding::explained_finding;
use crate::advice::change::harmless;
use crate::advice::next_step::{Action, NextStep};
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{ActionId, Screen, State, action_of};
use crate::diagnose::{Finding, MemberKey};
use crate::model::{MemberView, Order};

impl State {
    pub fn shown_steps(&self, finding: &Finding) -> NextStep {
        let frees_space =
            matches!(finding.next.action(), Some(Action::Compact(_) | Action::Defragment | Action::Recover));
        let operations = &self.shown.operations;
        if frees_space
            && (operations.running().is_some()
                || operations.elsewhere().is_some_and(|other| other.since.is_some()))
        {
            return harmless!("wait until the operation has finished");
        }
        let evidence = self.shown.evidence();
        let mut members = evidence
            .members
            .iter()
            .filter(|m| finding.members.is_empty() || finding.members.contains(&MemberKey::of(m)));
        let has_log = members.any(|m| evidence.log_of(m).is_some());
        if has_log { finding.next.clone().with_log_screen() } else { finding.next.clone() }
    }

    /// Returns `None` if no key does the step now.
    fn step_action(&self, next: &NextStep) -> Option<ActionId> {
        let id = action_of(next)?;
        if self.mode.has_recorded_data() && !self.has_data_for(id) {
            return None;
        }
        match next.action()? {
            Action::MoveLeader(_) if !self.is_listing_findings() && self.has_other_choice() => None,
            // The screen has no sizes until the user asks for them, because they cost a snapshot.
            Action::ShowSizes if self.screen == Screen::Keys => {
                let keys = &self.shown.keys;
                if keys.sizes.is_none() && keys.sizes_progress.is_none() {
                    Some(ActionId::ReadSizes)
                } else {
                    None
                }
            }
            _ if id == ActionId::Show(self.screen) => None,
            _ => Some(id),
        }
    }

    /// Returns the finding on screen whose step names the key of `id`.
    pub(in crate::dashboard::state) fn finding_with_key(&self, id: ActionId) -> Option<&Finding> {
        let has_key = |finding: &&Finding| self.step_action(&self.shown_steps(finding)) == Some(id);
        if self.is_listing_findings() {
            return self.listed_findings().into_iter().find(has_key);
        }
        explained_finding(self).filter(has_key)
    }

    /// Returns the action of the key that does the step of `finding`.
    /// Returns `None` if that key does another step, such as a compaction that keeps another number of revisions.
    pub fn action_of_finding(&self, finding: &Finding) -> Option<ActionId> {
        let id = self.step_action(&self.shown_steps(finding))?;
        match self.finding_with_key(id) {
            Some(other) if !has_same_step(finding, other) => None,
            None if self.is_listing_findings() => None,
            _ => Some(id),
        }
    }

    /// Returns the findings of the window that explains them, in its order.
    pub fn listed_findings(&self) -> Vec<&Finding> {
        let opened = self.charts.evidence.as_ref().map(|shown| &shown.finding.key);
        let mut findings: Vec<_> =
            self.shown.findings().iter().chain(self.shown.diagnosis.just_ended()).collect();
        findings.retain(|f| self.screen != Screen::Keys || f.is_about_keys() || Some(&f.key) == opened);
        findings.order_by_key(|f| (Some(&f.key) != opened, f.can_wait));
        findings
    }

    /// Returns whether the window with all findings and their steps is open.
    pub(in crate::dashboard::state) const fn is_listing_findings(&self) -> bool {
        matches!(self.overlay, Some(Overlay::Explain { under: None, .. }))
    }

    /// Returns the member of the step that names the key of [`ActionId::MoveLeader`], or else the selected one.
    pub fn new_leader(&self) -> Option<&MemberView> {
        match self.finding_with_key(ActionId::MoveLeader) {
            Some(finding) => self.leader_of_step(finding),
            None => self.members().selected(),
        }
    }

    /// Returns the member to which the header advises to move the leader.
    pub(in crate::dashboard::state) fn advised_leader(&self) -> Option<&MemberView> {
        self.leader_of_step(explained_finding(self)?)
    }

    fn leader_of_step(&self, finding: &Finding) -> Option<&MemberView> {
        let Action::MoveLeader(to) = finding.next.action()? else { return None };
        self.member_with_argument(to)
    }

    /// Returns the member that a command with this argument reaches.
    pub(in crate::dashboard::state) fn member_with_argument(&self, argument: &str) -> Option<&MemberView> {
        self.shown.evidence().members.iter().find(|m| m.listed && m.argument() == argument)
    }

    /// Returns whether the cursor is on a member that the user has selected instead of the advised one.
    fn has_other_choice(&self) -> bool {
        let Some(choice) = self.lists.leader_choice else { return false };
        let selected = self.members().selected().and_then(|m| m.id);
        choice.selected != choice.advised && selected == Some(choice.selected)
    }

    fn has_data_for(&self, id: ActionId) -> bool {
        let keys = &self.shown.keys;
        match id {
            ActionId::Show(Screen::Load) => keys.current_writes(self.shown.display_time).is_some(),
            ActionId::Show(Screen::Keys) => keys.sizes.is_some(),
            _ => true,
        }
    }
}

fn has_same_step(finding: &Finding, other: &Finding) -> bool {
    let action = finding.next.action();
    // The Host screen opens with the member of the finding.
    action == other.next.action() && (action != Some(&Action::ShowHost) || finding.members == other.members)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::advice::change::harmless;
    use crate::advice::next_step::Action;
    use crate::dashboard::state::DashboardMode;
    use crate::dashboard::state::update::tests::state_with;
    use crate::model::MemberId;
    use crate::model::keys::{WriteCounts, WriteReport};
    use crate::testing::{healthy, test_time};

    #[test]
    fn step_in_a_replay_opens_only_a_screen_that_was_recorded() {
        let actions = |state: &State| {
            [Action::ShowWriters, Action::ShowSizes]
                .map(|action| state.step_action(&harmless!("see it").by_action(action)))
        };
        let [load, keys] = [Screen::Load, Screen::Keys].map(|screen| Some(ActionId::Show(screen)));
        let mut state = state_with(healthy(3));
        assert_eq!(actions(&state), [load, keys]);
        state.mode = DashboardMode::Replay(Box::default());
        assert_eq!(actions(&state), [None, None]);
        state.shown.keys.writes = Some(Arc::new(WriteReport {
            at: test_time(),
            span: Duration::from_secs(10),
            member: MemberId(1),
            total: WriteCounts::default(),
            missed: 0,
            is_sample: false,
            groups: Vec::new(),
            is_exact: true,
            writers: Vec::new(),
        }));
        assert_eq!(actions(&state), [load, None]);
    }
}
