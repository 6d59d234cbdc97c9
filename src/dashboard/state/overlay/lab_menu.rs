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
        Self { entries, chosen: 0, parent: None }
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
