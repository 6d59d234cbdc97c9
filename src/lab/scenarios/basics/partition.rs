//! The user cuts off the leader and writes to it. A new leader overwrites that entry.

use crate::lab::actions::InjectedFault::{MakeLeader, Run, ShowDiagram};
use crate::lab::actions::LabAction::{CutOffAndPut, Elect, PutKey, PutThrough, RepairNetwork, Restart};
use crate::lab::actions::MemberSlot::{A, B};
use crate::lab::actions::{DiagramKind, SHORT_KEY};
use crate::lab::observations::{GoalContext, GoalResult, check_healthy, require};
use crate::lab::scenario::OfferedAction::One;
use crate::lab::scenario::{Scenario, ScenarioCluster, scenario};
use crate::lab::view::diagram::Diagram;
use crate::lab::view::raft_log::RaftLogRow;
use crate::model::{MemberState, RaftIndex};
use crate::snapshot::RaftEntry;

pub(super) static PARTITION: Scenario = Scenario {
    cluster: ScenarioCluster {
        write_probes: false,
        // The user sees the entry of the old leader first, and then the election.
        flags: &["--election-timeout=2500"],
        ..ScenarioCluster::DEFAULT
    },
    faults: &[MakeLeader(A), Run(PutKey(SHORT_KEY, "red")), ShowDiagram(DiagramKind::Logs)],
    check_symptom: |lab| {
        check_healthy(lab)?;
        require(!rows(lab).is_empty(), "the WAL was not read yet")
    },
    goals: &[check_logs_differ, check_majority_has_written, check_overwritten],
    offers: &[
        One(CutOffAndPut(A)),
        One(PutThrough(B, SHORT_KEY, "green")),
        One(RepairNetwork(A)),
        One(Restart(A)),
        One(Elect(A)),
    ],
    mistakes: &[(
        |lab| lab.has_done(|action| matches!(action, Restart(_))),
        "a member was restarted: that does not repair the network",
    )],
    lost: |lab| lab.is_removed(A).then(|| "{A} was removed, so no leader will repair its log".into()),
    observed: describe_step,
    ..scenario!("partition")
};

/// An index at which the majority has committed another entry than that of member A.
struct LostEntry<'a> {
    index: RaftIndex,
    old: &'a RaftEntry,
    new: &'a RaftEntry,
    is_overwritten: bool,
}

fn rows<'a>(lab: &GoalContext<'a>) -> &'a [RaftLogRow] {
    match lab.diagram {
        Some(Diagram::Logs(logs)) => &logs.rows,
        _ => &[],
    }
}

fn column_of_a(lab: &GoalContext<'_>) -> Option<usize> {
    let Some(Diagram::Logs(logs)) = lab.diagram else { return None };
    logs.members.iter().position(|log| log.name == lab.slots.name(A))
}

fn lost_entry<'a>(lab: &GoalContext<'a>) -> Option<LostEntry<'a>> {
    rows(lab).iter().find_map(|row| {
        let cell = row.cells.get(column_of_a(lab)?)?;
        let old = cell.overwritten.as_ref().or_else(|| cell.uncommitted())?;
        Some(LostEntry {
            index: row.index,
            old,
            new: row.committed()?,
            is_overwritten: cell.overwritten.is_some(),
        })
    })
}

fn check_logs_differ(lab: &GoalContext<'_>) -> GoalResult {
    let mut cells = rows(lab).iter().filter_map(|row| row.cells.get(column_of_a(lab)?));
    let missing = if cells.any(|cell| cell.uncommitted().is_some()) {
        "{B} and {C} have not elected a new leader yet"
    } else if lab.is_leader(A) {
        "all entries of {A} are committed"
    } else if lab.state(A) == Some(MemberState::NoLeader) {
        "{A} was not the leader for the put: repair its network first"
    } else {
        "make {A} the leader first"
    };
    require(lost_entry(lab).is_some(), missing)
}

fn check_majority_has_written(lab: &GoalContext<'_>) -> GoalResult {
    let lost = lost_entry(lab).ok_or("the logs do not differ")?;
    let has_entry = rows(lab).iter().any(|row| row.index > lost.index && row.committed().is_some());
    require(has_entry && lab.now.revision > lab.start.revision, "no key was written in the new term")
}

fn check_overwritten(lab: &GoalContext<'_>) -> GoalResult {
    require(lost_entry(lab).is_some_and(|lost| lost.is_overwritten), "{A} still has its old entry")?;
    check_healthy(lab)
}

fn describe_step(lab: &GoalContext<'_>) -> Option<String> {
    let LostEntry { index: RaftIndex(index), old, new, .. } = lost_entry(lab)?;
    Some(match lab.step_number {
        1 => format!(
            "{{A}} saved entry {index} in term {}, but the client got no OK. The others elected a leader, \
             which wrote its own entry {index} in term {}.",
            old.term.0, new.term.0
        ),
        2 => "The new leader committed your write. Two of three members are enough.".into(),
        _ => format!(
            "The new leader overwrote \"{}\" on {{A}}. No member had applied it, and no client had got OK.",
            old.request.as_ref()?
        ),
    })
}
