//! Reads the history of one key as `etcdtop get --history` does, and remembers the changes that a compaction removes.

use tokio::time::sleep;

use super::member::{DiagramSender, INTERVAL, ObservedMember};
use crate::etcd::lab_client::LIMIT;
use crate::lab::actions::COLOR_KEY;
use crate::model::diagram::{Diagram, HistoryDiagram};

pub(super) async fn observe(member: ObservedMember, diagram: DiagramSender) {
    let mut known = Vec::new();
    loop {
        if let Ok(mut history) =
            async { member.connect().await?.key_history(COLOR_KEY.as_bytes(), LIMIT).await }.await
        {
            known.retain(|change| !history.changes.contains(change));
            let removed = known.len();
            known.append(&mut history.changes);
            history.changes.clone_from(&known);
            diagram.set(Diagram::History(HistoryDiagram { history, removed }));
        }
        sleep(INTERVAL).await;
    }
}
