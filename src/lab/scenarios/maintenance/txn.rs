//! The scenario about a lost update, and the transaction that prevents it.

use crate::lab::actions::DiagramKind;
use crate::lab::actions::InjectedFault::{MakeLeader, ShowDiagram};
use crate::lab::actions::LabAction::Shop;
use crate::lab::actions::MemberSlot::A;
use crate::lab::actions::ShopRequest::{Put, Read, Txn};
use crate::lab::observations::{GoalContext, check_healthy, require};
use crate::lab::scenario::OfferedAction::One;
use crate::lab::scenario::{Scenario, ScenarioCluster, scenario};
use crate::lab::view::diagram::{Diagram, StockWrite};
use crate::snapshot::PutCondition;

pub(super) static TXN: Scenario = Scenario {
    cluster: ScenarioCluster { write_probes: false, ..ScenarioCluster::DEFAULT },
    faults: &[MakeLeader(A), ShowDiagram(DiagramKind::Txn)],
    check_symptom: |lab| {
        check_healthy(lab)?;
        require(!writes(lab).is_empty(), "there is no stock yet")
    },
    goals: &[
        |lab| Ok(find_lost_update(writes(lab)).map(drop)?),
        |lab| Ok(find_conflict(writes(lab)).map(drop)?),
        |lab| Ok(find_retry(writes(lab)).map(drop)?),
    ],
    offers: &[
        One(Shop(0, Put)),
        One(Shop(1, Put)),
        One(Shop(0, Read)),
        One(Shop(1, Read)),
        One(Shop(0, Txn)),
        One(Shop(1, Txn)),
    ],
    observed,
    ..scenario!("txn")
};

fn writes<'a>(lab: &GoalContext<'a>) -> &'a [StockWrite] {
    match lab.diagram {
        Some(Diagram::Txn(txn)) => &txn.writes,
        _ => &[],
    }
}

fn find_lost_update(writes: &[StockWrite]) -> Result<&StockWrite, &'static str> {
    // The first write has filled the stock.
    match writes.windows(2).skip(1).find(|pair| pair[1].is_lost_update(&pair[0])) {
        Some(pair) => Ok(&pair[1]),
        None => Err("both shops must read the same stock, and then sell with a put"),
    }
}

fn is_successful_txn(write: &StockWrite) -> bool {
    matches!(write.condition, PutCondition::ModRevision(_)) && write.revision.is_some()
}

/// Returns a successful transaction, and a later transaction with the same comparison.
fn find_conflict(writes: &[StockWrite]) -> Result<[&StockWrite; 2], &'static str> {
    for winner in writes.iter().filter(|write| is_successful_txn(write)) {
        let mut failed = writes.iter().filter(|write| write.index > winner.index && write.revision.is_none());
        if let Some(loser) = failed.find(|write| write.condition == winner.condition) {
            return Ok([winner, loser]);
        }
    }
    Err(match writes.last() {
        Some(last) if is_successful_txn(last) => "no second Txn has compared the same mod_revision yet",
        Some(last) if last.revision.is_none() => "that Txn used an old read: let both shops read first",
        _ => "no Txn has compared the mod_revision yet",
    })
}

fn find_retry(writes: &[StockWrite]) -> Result<&StockWrite, &'static str> {
    let [_, loser] = find_conflict(writes)?;
    let retry = writes.iter().find(|write| write.index > loser.index && is_successful_txn(write));
    retry.ok_or("no Txn has succeeded since the conflict")
}

fn observed(lab: &GoalContext<'_>) -> Option<String> {
    let writes = writes(lab);
    Some(match lab.step_number {
        1 => format!(
            "Both puts wrote {}, and etcd accepted both. Two items were sold, but the stock counts only one.",
            find_lost_update(writes).ok()?.value
        ),
        2 => {
            let [winner, loser] = find_conflict(writes).ok()?;
            format!(
                "The first Txn raised mod_revision to {}. The second is entry {} of the log, but it \
                 wrote nothing. In Kubernetes, such an update gets 409 Conflict.",
                winner.revision?.0, loser.index.0
            )
        }
        _ => {
            let retry = find_retry(writes).ok()?;
            format!(
                "With the new mod_revision, the Txn wrote {} at revision {}. No shop needed a lock.",
                retry.value, retry.revision?.0
            )
        }
    })
}
