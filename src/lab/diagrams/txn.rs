//! Two shops that sell from one stock, and the writes of all clients to that key.
//! The WAL has each request, and the history of the key says which ones have changed it.

use tokio::time::sleep;

use super::member::{DiagramSender, INTERVAL, ObservedMember, find_leader};
use crate::etcd::lab_client::{Consistency, LIMIT};
use crate::lab::actions::ShopRequest;
use crate::lab::clients::load::permit;
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::ActionResult;
use crate::lab::view::diagram::{Diagram, SHOPS, STOCK_KEY, StockRead, StockWrite, TxnDiagram};
use crate::model::Revision;
use crate::model::keys::history::KeyChange;
use crate::snapshot::{PutCondition, WalPut, WalTail};

const FIRST_STOCK: i64 = 10;
const MAX_WRITES: usize = 100;

/// Fills the stock, which both shops read. Then it follows the writes.
pub(super) async fn observe_stock(members: Vec<ObservedMember>, diagram: DiagramSender) {
    let (mut applied, first) = loop {
        if let Some((leader, connection)) = find_leader(&members).await
            && let Some((status, _)) = leader.status().await
            && let Ok(mod_revision) =
                connection.put(&permit(), STOCK_KEY, FIRST_STOCK.to_string().as_bytes()).await
        {
            break (status.raft_index, StockRead { stock: FIRST_STOCK, mod_revision });
        }
        sleep(INTERVAL).await;
    };
    diagram.set(Diagram::Txn(TxnDiagram { shops: [first; 2], writes: Vec::new() }));
    let mut wal = WalTail::default();
    let mut puts = Vec::new();
    let mut last_revision = Revision(first.mod_revision.0 - 1);
    loop {
        sleep(INTERVAL).await;
        // In this order, the history has the result of each applied entry.
        let Some((leader, _)) = find_leader(&members).await else { continue };
        let Some((status, connection)) = leader.status().await else { continue };
        let Ok(history) = connection.key_history(STOCK_KEY.as_bytes(), LIMIT).await else { continue };
        puts.extend(leader.read_puts(&mut wal, |put| put.key.raw() == STOCK_KEY).await);
        for put in puts.extract_if(.., |put| put.index <= status.raft_applied_index) {
            // The WAL of a new leader is read from its start, and it may have overwritten the entry.
            if put.index <= applied || wal.log.entry(put.index).is_none_or(|entry| entry.term != put.term) {
                continue;
            }
            applied = put.index;
            let revision = find_revision(&put, &history.changes, last_revision);
            last_revision = revision.unwrap_or(last_revision);
            let write = StockWrite { index: put.index, condition: put.condition, value: put.value, revision };
            change(&diagram, |txn| {
                txn.writes.push(write);
                txn.writes.drain(..txn.writes.len().saturating_sub(MAX_WRITES));
            });
        }
    }
}

/// Returns the first revision above `after` that the put can have made.
fn find_revision(put: &WalPut, changes: &[KeyChange], after: Revision) -> Option<Revision> {
    // A missing key compares as 0.
    let mut before = Revision(0);
    for change in changes {
        let Some(version) = &change.put else {
            before = Revision(0);
            continue;
        };
        let is_possible = match put.condition {
            PutCondition::ModRevision(expected) => expected == before,
            PutCondition::Always | PutCondition::Other => true,
        };
        if is_possible && change.revision > after && version.value.as_ref().is_none_or(|v| *v == put.value) {
            return Some(change.revision);
        }
        before = change.revision;
    }
    None
}

/// `shop` is an index into [`SHOPS`]. A shop knows only what it has read last.
pub(super) async fn send_request(
    members: &[ObservedMember],
    diagram: &DiagramSender,
    shop: usize,
    request: ShopRequest,
) -> ActionResult<String> {
    let Some(Diagram::Txn(txn)) = diagram.current() else { return Err(Impossible("there is no stock yet")) };
    let (_, leader) = find_leader(members).await.ok_or(Impossible("there is no leader"))?;
    let name = SHOPS[shop];
    let read = txn.shops[shop];
    let rest = read.stock.saturating_sub(1).to_string();
    match request {
        ShopRequest::Read => {
            let found = leader.read_text(STOCK_KEY, Consistency::Linearizable).await?;
            let (value, mod_revision) = found.ok_or(Impossible("lab/stock is deleted: put a number"))?;
            let stock = value.raw().parse().map_err(|_| Impossible("lab/stock is not a number: put one"))?;
            change(diagram, |txn| txn.shops[shop] = StockRead { stock, mod_revision });
            Ok(format!("{name} has read {stock} with mod_revision {}", mod_revision.0))
        }
        ShopRequest::Put => {
            leader.put_with_long_timeout(&permit(), STOCK_KEY, &rest).await?;
            Ok(format!("{name} has put {rest}, and got OK"))
        }
        ShopRequest::Txn => {
            let has_succeeded =
                leader.put_if_unchanged(&permit(), STOCK_KEY, &rest, read.mod_revision).await?;
            Ok(format!("{name} got no error, and succeeded = {has_succeeded}"))
        }
    }
}

fn change(diagram: &DiagramSender, change: impl FnOnce(&mut TxnDiagram)) {
    diagram.change(|diagram| {
        if let Diagram::Txn(txn) = diagram {
            change(txn);
        }
    });
}
