//! The live diagrams of lab scenarios. The lab fills them from the responses and the files of real members,
//! goals are checked with them, and the Internals screen draws them.

use serde::{Deserialize, Serialize};

use super::raft_log::RaftLogDiagram;
use crate::model::keys::history::KeyHistory;
use crate::model::keys::leases::LeaseList;
use crate::model::units::tenths_of_seconds;
use crate::model::{Bytes, RaftIndex, Revision, UntrustedText};
use crate::snapshot::{PutCondition, WalPut};

/// Data for the drawing of one scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Diagram {
    Write(WriteDiagram),
    Reads(Vec<MemberReads>),
    History(HistoryDiagram),
    Txn(TxnDiagram),
    Leases(LeaseDiagram),
    Logs(RaftLogDiagram),
    Pages(PagesDiagram),
}

/// Path of one put through all members. Times are in milliseconds since the client sent it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteDiagram {
    /// The member with this name has proposed the put. It is `None` before the first put.
    pub leader: Option<String>,
    /// A client outside the lab has sent the put to this member. The lab does not see that client, so the
    /// times start with the first WAL entry, and `answered_after` is when this member had applied it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receiver: Option<String>,
    /// The client got OK after this time.
    pub answered_after: Option<u64>,
    /// The client got an error or no answer.
    pub has_failed: bool,
    /// `None` until a member has the put in its WAL.
    pub entry: Option<WalPut>,
    pub members: Vec<WriteProgress>,
}

impl WriteDiagram {
    /// Returns a sentence, or `None` while the client waits.
    pub fn describe_answer(&self) -> Option<String> {
        let time = tenths_of_seconds(self.answered_after?);
        Some(match &self.receiver {
            Some(name) => format!("Your client used {name}, which could answer after {time}."),
            None => format!("The client got OK after {time}."),
        })
    }
}

/// Path of the put on one member. A time is `None` until its stage is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteProgress {
    pub name: String,
    /// The lab delays the traffic between this member and its peers.
    pub is_delayed: bool,
    /// The member responded right before the put.
    pub was_running: bool,
    /// A new leader has put another entry at the same index.
    pub is_overwritten: bool,
    pub logged_after: Option<u64>,
    pub committed_after: Option<u64>,
    pub applied_after: Option<u64>,
}

/// Newest answers of one member for the same key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReads {
    pub name: String,
    pub serializable: ReadAnswer,
    pub linearizable: ReadAnswer,
    /// Last event while the watch is open.
    pub watch: ReadAnswer,
}

/// Result of one kind of read on one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadAnswer {
    #[default]
    Waiting,
    /// The value was written at this revision.
    Value(UntrustedText, Revision),
    TimedOut,
    Failed(UntrustedText),
}

impl ReadAnswer {
    /// Returns `None` unless the read has returned a value.
    pub const fn revision(&self) -> Option<Revision> {
        if let Self::Value(_, revision) = self { Some(*revision) } else { None }
    }
}

/// Changes of one key, before and after a compaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryDiagram {
    /// Its changes include those that the lab read before a compaction removed them.
    pub history: KeyHistory,
    /// A compaction has removed this many changes at the start of the list.
    pub removed: usize,
}

pub const STOCK_KEY: &str = "lab/stock";
/// Clients that sell from [`STOCK_KEY`].
pub const SHOPS: [&str; 2] = ["North", "South"];

/// Two shops that sell from one stock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnDiagram {
    /// The last read of each shop.
    pub shops: [StockRead; 2],
    /// The applied requests of all clients, oldest first.
    pub writes: Vec<StockWrite>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StockRead {
    pub stock: i64,
    pub mod_revision: Revision,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StockWrite {
    pub index: RaftIndex,
    pub condition: PutCondition,
    pub value: UntrustedText,
    /// `None` if the value was not written.
    pub revision: Option<Revision>,
    /// One of [`SHOPS`]. `None` for the first stock, and for a write of another client.
    pub shop: Option<String>,
}

impl StockWrite {
    /// Returns whether this put has written the same stock as the sale before it.
    pub fn is_lost_update(&self, before: &Self) -> bool {
        let are_written = self.revision.is_some() && before.revision.is_some();
        are_written && self.condition == PutCondition::Always && self.value == before.value
    }
}

/// The leases, and the lock that depends on one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseDiagram {
    pub list: LeaseList,
    /// The holder of the lock sends keep-alives.
    pub is_renewed: bool,
    /// The lease of the lock has this many seconds left. It is `None` if the lock does not exist.
    pub lock_remaining: Option<u64>,
    /// The lease had these seconds left before and after a leader change, with no keep-alive between.
    pub refill: Option<(u64, u64)>,
}

/// One db file at several stages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PagesDiagram {
    /// The maps show the db file of the member with this name.
    pub name: String,
    /// The first map is that of the start, and the last one is that of now.
    pub maps: Vec<FileMap>,
}

/// Distribution of the used pages in a db file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileMap {
    pub stage: FileStage,
    pub size: Bytes,
    pub in_use: Bytes,
    /// The file is divided into equal parts.
    /// Each number is the percentage of the pages of its part that are in use.
    pub parts: Vec<u8>,
}

/// Last thing that has happened to the db file of a [`FileMap`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileStage {
    Start,
    Deleted,
    Compacted,
    Defragmented,
}

impl FileStage {
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Start => "At the start",
            Self::Deleted => "After the delete",
            Self::Compacted => "After the compaction",
            Self::Defragmented => "After the defragmentation",
        }
    }
}
