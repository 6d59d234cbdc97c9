//! What a scenario consists of: a cluster, faults, and steps with goals. For the tests it also has a right and a
//! wrong answer.

use std::time::Duration;

use super::actions::{InjectedFault, LabAction, MemberSlot, SlotAssignment};
use super::observations::{GoalContext, GoalResult};
use crate::model::Bytes;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyMode {
    Direct,
    /// Between the members.
    Peers,
    PeersAndClients,
}

#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools)] // independent options
pub struct ScenarioCluster {
    pub members: usize,
    pub quota: Option<Bytes>,
    /// TLS for clients, with certificates of the lab.
    pub tls: bool,
    pub proxies: ProxyMode,
    /// Clients write through every member several times per second, and the result is visible.
    pub write_probes: bool,
    pub consumer: bool,
    /// The scenario needs both versions of [`LabAction::Upgrade`], and ignores the version that the user chose.
    pub is_upgraded: bool,
}

impl ScenarioCluster {
    /// Three members with writing clients. Most scenarios use it.
    pub(crate) const DEFAULT: Self = Self {
        members: 3,
        quota: None,
        tls: false,
        proxies: ProxyMode::Direct,
        write_probes: true,
        consumer: false,
        is_upgraded: false,
    };
}

/// In all texts, `{A}`, `{B}`, `{C}` and `{New}` stand for member names.
#[derive(Clone, Copy, Debug)]
pub struct ScenarioStep {
    pub task: &'static str,
    pub where_to_look: &'static str,
    /// From a small help to the full answer.
    pub hints: &'static [&'static str],
    pub goal: fn(&GoalContext<'_>) -> GoalResult,
}

/// An action that the user can choose.
#[derive(Clone, Copy, Debug)]
pub enum OfferedAction {
    One(LabAction),
    /// The same action for each member of the start.
    Each(fn(MemberSlot) -> LabAction),
}

/// A step of an answer for the tests: a key of the dashboard with its plan confirmed, or an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnswerStep {
    /// Key `c`, with the number of revisions to keep.
    Compact(u64),
    Defragment(MemberSlot),
    /// A rolling defragmentation, with key `D`.
    RollingDefrag {
        move_leader: bool,
    },
    Snapshot,
    Disarm,
    MoveLeader(MemberSlot),
    Recover,
    HashCheck,
    /// Key `I`, and [`LabAction::StartNew`] while the plan waits.
    AddMember,
    /// Key `M`, and [`LabAction::StartNew`] while the plan waits.
    ReplaceMember(MemberSlot),
    /// Key `E` on the only learner.
    RemoveLearner,
    /// Key `B`, and [`LabAction::Upgrade`] for each member that the plan names.
    RollingUpgrade,
    RunAction(LabAction),
    /// Wait until the goal of this step is reached.
    WaitForGoal,
}

/// A condition and its text.
pub type ScenarioMistake = (fn(&GoalContext<'_>) -> bool, &'static str);

#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The name on the command line.
    pub name: &'static str,
    pub title: &'static str,
    /// What the user learns, for the list.
    pub teaches: &'static str,
    pub symptom: &'static str,
    /// The scenario starts with a problem, so it can be the mystery.
    pub is_incident: bool,
    pub cluster: ScenarioCluster,
    pub faults: &'static [InjectedFault],
    pub check_symptom: fn(&GoalContext<'_>) -> GoalResult,
    pub steps: &'static [ScenarioStep],
    pub offers: &'static [OfferedAction],
    /// Mistakes of the user. Each costs points once.
    pub mistakes: &'static [ScenarioMistake],
    /// Why the scenario cannot be solved any more.
    pub lost: fn(&GoalContext<'_>) -> Option<String>,
    /// What etcd did internally, one paragraph each.
    pub debrief: &'static [&'static str],
    /// How long an expert needs.
    pub expected_time: Duration,
    pub right: &'static [AnswerStep],
    pub wrong: &'static [AnswerStep],
    /// The last step of the wrong answer is refused, by etcd or because no member responds.
    pub is_wrong_refused: bool,
    /// A part of the text that the coach must show after the wrong answer.
    pub wrong_message: &'static str,
}

/// The name for a scenario that is kept secret.
pub(crate) const MYSTERY: &str = "mystery";

impl Scenario {
    /// The defaults of optional fields. A test checks that every scenario sets all other fields.
    pub(crate) const DEFAULT: Self = Self {
        name: "",
        title: "",
        teaches: "",
        symptom: "",
        is_incident: false,
        cluster: ScenarioCluster::DEFAULT,
        faults: &[],
        check_symptom: |_| Ok(()),
        steps: &[],
        offers: &[],
        mistakes: &[],
        lost: |_| None,
        debrief: &[],
        expected_time: Duration::ZERO,
        right: &[],
        wrong: &[],
        is_wrong_refused: false,
        wrong_message: "",
    };

    /// The actions that the user can choose, sorted by member name, so that the order gives nothing away.
    pub fn actions(&self, slots: &SlotAssignment) -> Vec<LabAction> {
        let mut members = [MemberSlot::A, MemberSlot::B, MemberSlot::C][..self.cluster.members].to_vec();
        members.sort_by_key(|slot| slots.index(*slot));
        let each = |offer: &OfferedAction| match *offer {
            OfferedAction::One(action) => vec![action],
            OfferedAction::Each(action) => members.iter().map(|slot| action(*slot)).collect(),
        };
        self.offers.iter().flat_map(each).collect()
    }

    /// The same scenario with the actions of all scenarios that can be the mystery.
    #[must_use]
    pub(super) fn as_mystery(&self) -> Self {
        let offers = &[
            OfferedAction::Each(LabAction::Start),
            OfferedAction::Each(LabAction::Restart),
            OfferedAction::Each(LabAction::ShutDown),
            OfferedAction::Each(LabAction::RepairNetwork),
            OfferedAction::Each(LabAction::Renew),
            OfferedAction::One(LabAction::DeleteReports),
            OfferedAction::One(LabAction::DisarmByHand),
            OfferedAction::One(LabAction::RaiseQuota),
            OfferedAction::Each(LabAction::Remove),
            OfferedAction::One(LabAction::AddLearner),
            OfferedAction::One(LabAction::AddVoter),
            OfferedAction::One(LabAction::StartNew),
            OfferedAction::One(LabAction::Promote),
        ];
        Self { offers, ..*self }
    }
}
