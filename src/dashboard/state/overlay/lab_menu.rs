//! The menu of lab actions.

use crate::lab::view::{ActionChoice, ActionGroup, CoachView, ScenarioState};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LabMenuEntry {
    Group(ActionGroup),
    Action(ActionChoice),
    Restart(ActionChoice),
}

/// The entries are fixed when the menu opens, so that none moves under the cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabMenu {
    pub entries: Vec<LabMenuEntry>,
    /// Enter runs or opens the entry with this index.
    pub chosen: usize,
    /// The menu in which the user has opened this group.
    pub parent: Option<Box<Self>>,
}

impl LabMenu {
    pub fn new(coach: &CoachView) -> Self {
        let mut entries: Vec<_> = coach.groups.iter().cloned().map(LabMenuEntry::Group).collect();
        entries.extend(coach.choices.iter().cloned().map(LabMenuEntry::Action));
        if coach.state != ScenarioState::Sandbox {
            entries.push(LabMenuEntry::Restart(ActionChoice {
                title: "restart the scenario".into(),
                command: format!("$ etcdtop lab {}   (a new cluster)", coach.scenario),
            }));
        }
        // The advice for a failed member says to open this menu.
        let chosen = coach.groups.iter().position(|group| group.has_fault).unwrap_or(0);
        Self { entries, chosen, parent: None }
    }

    #[must_use]
    pub fn open(self, group: ActionGroup) -> Self {
        let entries = group.choices.into_iter().map(LabMenuEntry::Action).collect();
        Self { entries, chosen: 0, parent: Some(Box::new(self)) }
    }

    pub fn selected(&self) -> Option<&LabMenuEntry> {
        self.entries.get(self.chosen)
    }

    /// Returns the group whose actions this menu has.
    pub fn group(&self) -> Option<&ActionGroup> {
        match self.parent.as_ref()?.selected()? {
            LabMenuEntry::Group(group) => Some(group),
            LabMenuEntry::Action(_) | LabMenuEntry::Restart(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::sample_coach_view;

    #[test]
    fn menu_opens_at_the_first_fault() {
        for (faults, expected) in [([false; 3], 0), ([false, true, true], 1)] {
            let groups = faults.map(|has_fault| ActionGroup {
                title: String::new(),
                status: String::new(),
                has_fault,
                opens_internals: false,
                choices: Vec::new(),
            });
            let coach = CoachView { groups: groups.into(), ..sample_coach_view() };
            assert_eq!(LabMenu::new(&coach).chosen, expected);
        }
    }
}
