//! Reads which entries each member has in its WAL.

use futures_util::future::join_all;
use tokio::time::sleep;

use super::member::{DiagramSender, INTERVAL, ObservedMember};
use crate::model::diagram::{Diagram, MemberLog};

pub(super) async fn observe(members: Vec<ObservedMember>, diagram: DiagramSender) {
    loop {
        if let Some(logs) = join_all(members.iter().map(read)).await.into_iter().collect() {
            diagram.set(Diagram::Logs(logs));
        }
        sleep(INTERVAL).await;
    }
}

async fn read(member: &ObservedMember) -> Option<MemberLog> {
    let wal = member.read_wal(None).await?;
    Some(MemberLog { name: member.name.clone(), last_index: wal.last_index, skipped: wal.skipped })
}
