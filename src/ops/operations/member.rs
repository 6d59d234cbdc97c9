//! Changes of the member list. Journals and recordings store these types.

pub(in crate::ops) mod call;
pub(crate) mod checks;
mod instructions;
pub(in crate::ops) mod plan;
mod removal;
pub(crate) mod unfinished;

use serde::{Deserialize, Serialize};

use crate::model::{MemberId, MemberView};

/// Each request describes the result. Its plan has only the steps that the member list does not show yet, so
/// the same request resumes an interrupted operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberRequest {
    Add {
        new: NewMember,
        stays_learner: bool,
    },
    /// The new member is not a learner first.
    AddVoter {
        new: NewMember,
    },
    Promote {
        member: MemberId,
    },
    Update {
        member: MemberId,
        peer_urls: Vec<String>,
    },
    Remove {
        member: MemberId,
        /// A repeated command finds the removed member by it.
        name: String,
    },
    Replace {
        /// Only the id tells the old member from the new one, which can have the same name and URLs.
        member: MemberId,
        /// Name of the old member.
        name: String,
        new: NewMember,
    },
}

/// The `--name` and `--initial-advertise-peer-urls` of a member that is to join.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMember {
    pub name: String,
    pub peer_urls: Vec<String>,
}

impl NewMember {
    /// Returns a member with the same name and peer URLs.
    pub fn from_view(m: &MemberView) -> Self {
        Self {
            name: m.name.raw().to_owned(),
            peer_urls: m.peer_urls.iter().map(|url| url.raw().to_owned()).collect(),
        }
    }
}

/// One call of etcd's `Cluster` service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum MemberChange {
    AddLearner {
        peer_urls: Vec<String>,
    },
    AddVoter {
        peer_urls: Vec<String>,
    },
    /// etcd chooses the id when it adds the learner, so a plan knows only its peer URLs.
    PromoteLearner {
        peer_urls: Vec<String>,
    },
    UpdateMember {
        member: MemberId,
        peer_urls: Vec<String>,
    },
    RemoveMember {
        member: MemberId,
    },
}

impl MemberChange {
    /// Returns `None` for a change that knows its member only by peer URLs.
    pub const fn member(&self) -> Option<MemberId> {
        match self {
            Self::UpdateMember { member, .. } | Self::RemoveMember { member } => Some(*member),
            Self::AddLearner { .. } | Self::AddVoter { .. } | Self::PromoteLearner { .. } => None,
        }
    }

    /// Returns the first words of the step's title.
    pub const fn label(&self) -> &'static str {
        match self {
            Self::AddLearner { .. } => "add learner",
            Self::AddVoter { .. } => "add voter",
            Self::PromoteLearner { .. } => "promote",
            Self::UpdateMember { .. } => "update member",
            Self::RemoveMember { .. } => "remove member",
        }
    }
}
