//! What the controller has done to the lab. The responses of the members cannot tell that.

use crate::lab::actions::MemberSlot;
use crate::lab::clients::load::LoadKind;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabSetup {
    /// Removed members are not in the list.
    pub members: Vec<MemberSetup>,
    pub has_proxies: bool,
    pub load: LoadKind,
    pub is_quota_lowered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessCondition {
    Running,
    Suspended,
    Stopped,
    /// The member was added, and has not joined yet.
    Unstarted,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSetup {
    pub slot: MemberSlot,
    pub process: ProcessCondition,
    pub is_cut_off: bool,
    pub is_slow: bool,
}

impl MemberSetup {
    /// Returns texts such as `cut off`.
    pub fn faults(&self) -> Vec<&'static str> {
        let mut faults = match self.process {
            ProcessCondition::Running => Vec::new(),
            ProcessCondition::Suspended => vec!["hung"],
            ProcessCondition::Stopped => vec!["stopped"],
            ProcessCondition::Unstarted => vec!["never started"],
        };
        if self.is_cut_off {
            faults.push("cut off");
        }
        if self.is_slow {
            faults.push("slow network");
        }
        faults
    }
}
