//! The screens.
//! A new screen needs a variant here, a key in `keymap.rs`, a file, and a line in `ui/screens.rs`.

use strum::VariantArray;

use super::list::{ListId, SortColumn};
use crate::model::host::clients::ClientOrder;

/// The variants are in the order of help and tabs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, VariantArray, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Screen {
    Fleet,
    Overview,
    Members,
    Load,
    Log,
    Keys,
    Snapshots,
    Internals,
    Host,
}

/// Screens of one cluster: all but the fleet.
pub const SCREENS: &[Screen] = Screen::VARIANTS.split_at(1).1;

impl Screen {
    /// Returns the list that the keys for selecting, filtering and sorting act on.
    pub const fn list(self) -> ListId {
        match self {
            Self::Members => ListId::Signals,
            Self::Load => ListId::Clients,
            Self::Snapshots => ListId::Snapshots,
            Self::Log => ListId::Log,
            Self::Keys => ListId::Keys,
            Self::Fleet => ListId::Contexts,
            Self::Overview | Self::Internals | Self::Host => ListId::Members,
        }
    }

    /// Returns the columns in the order in which `S` selects them.
    pub(super) const fn sort_columns(self) -> &'static [SortColumn] {
        use ClientOrder::{Connections, Reads, Total, Unsent};
        use SortColumn::{
            Client, Fsync, InUse, Keys, Lag, Live, Name, Ping, Quota, Revision, Size, State, Writes,
            WrittenBytes,
        };
        match self {
            Self::Overview => &[State, Ping, Lag, Fsync, InUse, Size, Quota, Name],
            Self::Load => &[
                Client(Connections),
                Client(Reads),
                Client(ClientOrder::Writes),
                Client(Total),
                Client(Unsent),
            ],
            Self::Snapshots => &[Revision, Size, Name],
            Self::Keys => &[Writes, WrittenBytes, Keys, Live, Size, Name],
            Self::Fleet => &[Name, Quota, Size],
            Self::Members | Self::Log | Self::Internals | Self::Host => &[],
        }
    }
}
