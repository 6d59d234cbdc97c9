//! Two shops that sell from one stock, and the writes of all clients to that key.
//! The WAL has each request, and the history of the key says which ones have changed it.

use std::sync::Arc;

use itertools::Itertools;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::member::{DiagramSender, INTERVAL, ObservedMembers, find_leader};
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

/// A write that a shop has sent. The WAL does not name the client.
#[derive(Debug)]
pub(super) struct Sale {
    shop: &'static str,
    condition: PutCondition,
    value: String,
}

/// The sales that are not in the diagram yet, oldest first.
pub(super) type PendingSales = Arc<Mutex<Vec<Sale>>>;

/// Removes the oldest sale that can be this put, and returns its shop.
fn take_shop(sales: &mut Vec<Sale>, put: &WalPut) -> Option<String> {
    let at =
        sales.iter().position(|sale| sale.condition == put.condition && sale.value == put.value.raw())?;
    Some(sales.remove(at).shop.into())
}

/// Fills the stock, which both shops read. Then it follows the writes.
pub(super) async fn observe_stock(members: ObservedMembers, diagram: DiagramSender, sales: PendingSales) {
    sales.lock().await.clear();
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
        let mut new: Vec<_> = puts.extract_if(.., |put| put.index <= status.raft_applied_index).collect();
        // The WAL of a new leader is read from its start, and it may have overwritten the entry.
        new.retain(|put| put.index > applied && wal.log.entry(put.index).is_some_and(|e| e.term == put.term));
        let mut new = new.into_iter().unique_by(|put| put.index).collect_vec().into_iter();
        while let Some(put) = new.next() {
            applied = put.index;
            let revision = find_revision(&put, new.as_slice(), &history.changes, last_revision);
            last_revision = revision.unwrap_or(last_revision);
            let shop = take_shop(&mut *sales.lock().await, &put);
            let write =
                StockWrite { index: put.index, condition: put.condition, value: put.value, revision, shop };
            change(&diagram, |txn| {
                txn.writes.push(write);
                txn.writes.drain(..txn.writes.len().saturating_sub(MAX_WRITES));
            });
        }
    }
}

/// The history has only the size of a long value.
fn has_same_value(put: &WalPut, change: &KeyChange) -> bool {
    let Some(version) = &change.put else { return false };
    version.value_size.0 == put.value_size && version.value.as_ref().is_none_or(|value| *value == put.value)
}

/// Returns the first revision above `after` that the put can have made. etcd has applied `later` after it.
fn find_revision(put: &WalPut, later: &[WalPut], changes: &[KeyChange], after: Revision) -> Option<Revision> {
    // A missing key compares as 0.
    let mut before = Revision(0);
    for (at, change) in changes.iter().enumerate() {
        if change.put.is_none() {
            before = Revision(0);
            continue;
        }
        let is_possible = match put.condition {
            PutCondition::ModRevision(expected) => expected == before,
            PutCondition::Always => true,
            // The comparison is unknown, but each later plain put needs a later change.
            PutCondition::Other => {
                let mut rest = changes[at + 1..].iter();
                let mut plain = later.iter().filter(|next| next.condition == PutCondition::Always);
                plain.all(|next| rest.any(|change| has_same_value(next, change)))
            }
        };
        if is_possible && change.revision > after && has_same_value(put, change) {
            return Some(change.revision);
        }
        before = change.revision;
    }
    None
}

/// `shop` is an index into [`SHOPS`]. A shop knows only what it has read last.
pub(super) async fn send_request(
    members: &ObservedMembers,
    diagram: &DiagramSender,
    sales: &PendingSales,
    shop: usize,
    request: ShopRequest,
) -> ActionResult<String> {
    let Some(Diagram::Txn(txn)) = diagram.current() else { return Err(Impossible("there is no stock yet")) };
    let (_, leader) = find_leader(members).await.ok_or(Impossible("there is no leader"))?;
    let name = SHOPS[shop];
    let read = txn.shops[shop];
    let rest = read.stock.saturating_sub(1).to_string();
    let sale = |condition| Sale { shop: name, condition, value: rest.clone() };
    match request {
        ShopRequest::Read => {
            let found = leader.read_text(STOCK_KEY, Consistency::Linearizable).await?;
            let (value, mod_revision) = found.ok_or(Impossible("lab/stock is deleted: put a number"))?;
            let stock = value.raw().parse().map_err(|_| Impossible("lab/stock is not a number: put one"))?;
            change(diagram, |txn| txn.shops[shop] = StockRead { stock, mod_revision });
            Ok(format!("{name} has read {stock} with mod_revision {}", mod_revision.0))
        }
        ShopRequest::Put => {
            sales.lock().await.push(sale(PutCondition::Always));
            leader.put_with_long_timeout(&permit(), STOCK_KEY, &rest).await?;
            Ok(format!("{name} has put {rest}, and got OK"))
        }
        ShopRequest::Txn => {
            sales.lock().await.push(sale(PutCondition::ModRevision(read.mod_revision)));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Bytes;
    use crate::model::keys::history::KeyVersion;
    use crate::snapshot::PutCondition::{Always, ModRevision, Other};

    fn wal_put(condition: PutCondition, value: &str) -> WalPut {
        let start = &value[..value.len().min(128)];
        let put = serde_json::json!({"offset": 0, "term": 2, "index": 9, "key": STOCK_KEY, "bytes": [],
            "value": start, "value_size": value.len(), "condition": condition, "request_id": 0});
        serde_json::from_value(put).unwrap()
    }

    /// An empty value stands for a delete.
    fn key_change((revision, value): (i64, &str)) -> KeyChange {
        let version = KeyVersion {
            version: 1,
            create_revision: Revision(1),
            value_size: Bytes(value.len() as u64),
            value: (value.len() <= 60).then(|| value.into()),
        };
        KeyChange { revision: Revision(revision), put: (!value.is_empty()).then_some(version) }
    }

    #[test]
    fn equal_puts_get_their_shops_in_order_and_other_puts_get_none() {
        let [north, south] = SHOPS;
        let mut sales = Vec::from(SHOPS.map(|shop| Sale { shop, condition: Always, value: "9".into() }));
        for (put, shop) in [
            (wal_put(Always, "10"), None),
            (wal_put(Always, "9"), Some(north)),
            (wal_put(ModRevision(Revision(2)), "9"), None),
            (wal_put(Always, "9"), Some(south)),
            (wal_put(Always, "9"), None),
        ] {
            assert_eq!(take_shop(&mut sales, &put).as_deref(), shop, "{put:?}");
        }
    }

    #[test]
    fn put_gets_only_a_revision_that_it_can_have_made() {
        let longer = "x".repeat(300);
        let long = &longer[..200];
        // The put, a later plain put, the values from revision 1 on, and the result.
        let cases = [
            (wal_put(Always, "9"), None, vec!["9", "9"], Some(2)),
            (wal_put(Always, long), None, vec!["10", long], Some(2)),
            (wal_put(ModRevision(Revision(1)), "9"), None, vec!["10", "9"], Some(2)),
            (wal_put(ModRevision(Revision(7)), "9"), None, vec!["10", "9"], None),
            (wal_put(ModRevision(Revision(0)), "9"), None, vec!["10", "", "9"], Some(3)),
            (wal_put(Other, "9"), None, vec!["10", "9"], Some(2)),
            (wal_put(Other, "9"), None, vec!["10", long], None),
            (wal_put(Other, &longer), None, vec!["10", long], None),
            (wal_put(Other, "9"), Some("9"), vec!["10", "9"], None),
            (wal_put(Other, "9"), Some("9"), vec!["10", "9", "9"], Some(2)),
        ];
        for (put, later, values, wanted) in cases {
            let later = later.map(|value| wal_put(Always, value));
            let changes = (1..).zip(values).map(key_change).collect_vec();
            let found = find_revision(&put, later.as_slice(), &changes, Revision(1));
            assert_eq!(found, wanted.map(Revision), "{put:?} {changes:?}");
        }
    }
}
