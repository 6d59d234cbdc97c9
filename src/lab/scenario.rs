//! What a scenario consists of: a cluster, faults, and steps with goals.

use std::sync::LazyLock;

use super::actions::{InjectedFault, LabAction, MemberSlot, SlotAssignment};
use super::observations::{GoalContext, GoalResult};
use super::texts::ScenarioTexts;
use crate::model::{Bytes, Order};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyMode {
    Direct,
    /// The proxies are between the members.
    Peers,
    PeersAndClients,
}

#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools)] // independent options
pub struct ScenarioCluster {
    pub members: usize,
    pub quota: Option<Bytes>,
    /// Clients use TLS, with certificates of the lab.
    pub tls: bool,
    pub proxies: ProxyMode,
    /// Clients write through every member several times per second, and the result is visible.
    pub write_probes: bool,
    pub consumer: bool,
    /// Without etcdctl, the lab does not start.
    pub needs_etcdctl: bool,
    /// The scenario needs both versions of [`LabAction::Upgrade`], and ignores the version that the user
    /// chose.
    pub is_upgraded: bool,
    /// An action restores data, which needs etcdutl.
    pub is_restored: bool,
    /// Each member gets these flags of etcd.
    pub flags: &'static [&'static str],
}

impl ScenarioCluster {
    /// Most scenarios use these three members with writing clients.
    pub(super) const DEFAULT: Self = Self {
        members: 3,
        quota: None,
        tls: false,
        proxies: ProxyMode::Peers,
        write_probes: true,
        consumer: false,
        needs_etcdctl: true,
        is_upgraded: false,
        is_restored: false,
        flags: &[],
    };

    /// The cluster of a lab without a lesson. Only its load writes.
    pub const SANDBOX: Self = Self { write_probes: false, needs_etcdctl: false, ..Self::DEFAULT };
}

#[derive(Clone, Copy, Debug)]
pub enum OfferedAction {
    One(LabAction),
    /// The action is offered for each member that exists at the start.
    Each(fn(MemberSlot) -> LabAction),
}

/// A mistake has a condition and a text.
pub type ScenarioMistake = (fn(&GoalContext<'_>) -> bool, &'static str);

/// An exercise: the lab injects `faults`, waits for the symptom, and then checks the goal of each step.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The command line selects the scenario by this name.
    pub name: &'static str,
    pub texts: &'static LazyLock<ScenarioTexts>,
    /// The scenario starts with a problem, so it can be the mystery.
    pub is_incident: bool,
    pub cluster: ScenarioCluster,
    pub faults: &'static [InjectedFault],
    pub check_symptom: fn(&GoalContext<'_>) -> GoalResult,
    /// One goal for each step of `texts`.
    pub goals: &'static [fn(&GoalContext<'_>) -> GoalResult],
    pub offers: &'static [OfferedAction],
    /// The coach names each mistake of the user once.
    pub mistakes: &'static [ScenarioMistake],
    /// Returns why the scenario cannot be solved any more.
    pub lost: fn(&GoalContext<'_>) -> Option<String>,
    /// Returns what the lab observed in the step that has just reached its goal.
    pub observed: fn(&GoalContext<'_>) -> Option<String>,
}

/// Scenarios that a class solves in about an hour.
#[derive(Debug)]
pub struct CoursePart {
    pub title: &'static str,
    pub lessons: &'static [&'static Scenario],
}

impl CoursePart {
    pub fn minutes(&self) -> u32 {
        self.lessons.iter().map(|lesson| lesson.texts.minutes).sum()
    }
}

/// Makes a scenario with this name, the texts of `assets/lab/NAME.toml`, and defaults for the rest.
macro_rules! scenario {
    ($name:literal) => {{
        use std::sync::LazyLock;
        use $crate::lab::texts::ScenarioTexts;

        const FILE: &str = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/assets/lab/", $name, ".toml"));
        static TEXTS: LazyLock<ScenarioTexts> = LazyLock::new(|| ScenarioTexts::parse($name, FILE));
        Scenario::new($name, &TEXTS)
    }};
}
pub(super) use scenario;

/// A scenario that is kept secret has this name.
pub(crate) const MYSTERY: &str = "mystery";

impl Scenario {
    pub(super) const fn new(name: &'static str, texts: &'static LazyLock<ScenarioTexts>) -> Self {
        Self {
            name,
            texts,
            is_incident: false,
            cluster: ScenarioCluster::DEFAULT,
            faults: &[],
            check_symptom: |_| Ok(()),
            goals: &[],
            offers: &[],
            mistakes: &[],
            lost: |_| None,
            observed: |_| None,
        }
    }

    /// Returns a scenario without texts, faults and goals.
    pub(super) fn without_lesson() -> Self {
        static TEXTS: LazyLock<ScenarioTexts> = LazyLock::new(ScenarioTexts::default);
        Self::new("sandbox", &TEXTS)
    }

    /// Returns the actions that the user can choose, sorted by member name, so that the order gives nothing
    /// away.
    pub fn actions(&self, slots: &SlotAssignment) -> Vec<LabAction> {
        let mut members = [MemberSlot::A, MemberSlot::B, MemberSlot::C][..self.cluster.members].to_vec();
        members.order_by_key(|slot| slots.index(*slot));
        let mut actions = Vec::new();
        for offer in self.offers {
            match *offer {
                OfferedAction::One(action) => actions.push(action),
                OfferedAction::Each(action) => actions.extend(members.iter().copied().map(action)),
            }
        }
        actions
    }

    /// Returns the same scenario with the actions of all scenarios that can be the mystery.
    #[must_use]
    pub fn as_mystery(&self) -> Self {
        let offers = &[
            OfferedAction::Each(LabAction::Start),
            OfferedAction::Each(LabAction::Restart),
            OfferedAction::Each(LabAction::ShutDown),
            OfferedAction::Each(LabAction::RepairNetwork),
            OfferedAction::Each(LabAction::RepairDisk),
            OfferedAction::Each(LabAction::Renew),
            OfferedAction::Each(LabAction::Diagnose),
            OfferedAction::One(LabAction::Put),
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
