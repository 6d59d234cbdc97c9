//! Lists on screen. Each one has its own filter and selection, and each screen its own order.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::PathBuf;

use jiff::Timestamp;
use strum::Display;
use tui_input::Input;

use super::message::Screen;
use crate::model::keys::KeyGroup;
use crate::model::{Endpoint, MemberId};
use crate::ops::plan::PlanId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListId {
    Members,
    Operations,
    Snapshots,
    Events,
    Contexts,
    Keys,
}

/// Identifies a row, so that the selection follows it when the list changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowKey {
    Member(MemberId),
    /// The id of the member is not known yet.
    Endpoint(Endpoint),
    Operation(PlanId),
    Snapshot(PathBuf),
    Event(Timestamp, String),
    Context(String),
    /// `None` is the row OTHERS.
    Keys(Option<KeyGroup>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Display)]
#[strum(serialize_all = "lowercase")]
pub enum SortColumn {
    Name,
    State,
    Ping,
    Size,
    #[strum(to_string = "size in use")]
    InUse,
    #[strum(to_string = "reclaimable size")]
    Reclaimable,
    #[strum(to_string = "share of the quota")]
    Quota,
    Lag,
    Fsync,
    Revision,
    Outcome,
    Keys,
    #[strum(to_string = "live size")]
    Live,
    Writes,
    #[strum(to_string = "written bytes")]
    WrittenBytes,
}

/// Texts sort from A to Z, numbers from the largest to the smallest. Unknown values come last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum SortValue {
    Text(String),
    Number(Reverse<u128>),
    Unknown,
}

impl SortValue {
    pub fn number(value: Option<impl TryInto<u128>>) -> Self {
        value.and_then(|n| n.try_into().ok()).map_or(Self::Unknown, |n| Self::Number(Reverse(n)))
    }
}

impl Screen {
    /// The list that the keys for selecting, filtering and sorting act on.
    pub const fn list(self) -> ListId {
        match self {
            Self::Operations => ListId::Operations,
            Self::Snapshots => ListId::Snapshots,
            Self::Timeline => ListId::Events,
            Self::Keys => ListId::Keys,
            Self::Fleet => ListId::Contexts,
            Self::Overview | Self::Member | Self::Storage | Self::Raft | Self::Internals => ListId::Members,
        }
    }

    /// In the order of `S`.
    pub const fn sort_columns(self) -> &'static [SortColumn] {
        use SortColumn::{
            Fsync, InUse, Keys, Lag, Live, Name, Outcome, Ping, Quota, Reclaimable, Revision, Size, State,
            Writes, WrittenBytes,
        };
        match self {
            Self::Overview => &[State, Ping, Lag, Fsync, InUse, Size, Quota, Name],
            Self::Storage => &[InUse, Size, Reclaimable, Quota, Name],
            Self::Raft => &[State, Lag],
            Self::Operations => &[Outcome, Name],
            Self::Snapshots => &[Revision, Size, Name],
            Self::Keys => &[Writes, WrittenBytes, Keys, Live, Size, Name],
            Self::Fleet => &[Name, Quota, Size],
            Self::Member | Self::Timeline | Self::Internals => &[],
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Lists {
    pub filters: BTreeMap<ListId, Input>,
    /// Whether keys go to the filter of the open screen.
    pub is_editing: bool,
    /// Without an entry, the first row is selected.
    pub selected: BTreeMap<ListId, RowKey>,
    /// Without an entry, the list has its default order.
    pub sorted_by: BTreeMap<Screen, SortColumn>,
}

impl Lists {
    pub fn filter(&self, list: ListId) -> &str {
        self.filters.get(&list).map_or("", Input::value)
    }

    /// Case is ignored. A filter that starts with `!` hides the rows with its text.
    pub(super) fn matches(&self, list: ListId, row_text: impl FnOnce() -> String) -> bool {
        let filter = self.filter(list);
        let (is_wanted, text) = filter.strip_prefix('!').map_or((true, filter), |text| (false, text));
        text.is_empty() || row_text().to_lowercase().contains(&text.to_lowercase()) == is_wanted
    }
}
