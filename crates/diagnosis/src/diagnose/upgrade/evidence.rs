//! What the checks before an upgrade know beyond a poll.

use std::collections::BTreeMap;

use super::from_3_5::MemberStores;
use crate::model::MemberId;
use crate::model::host::HostValue;
use crate::model::version::flags::LocalMember;

#[derive(Debug, Default)]
pub struct UpgradeEvidence {
    /// One entry for each of `members_to_read`, and for the upgraded members beside them.
    pub stores: Vec<MemberStores>,
    /// Members that run on this host, and do not have the new version yet.
    pub local: BTreeMap<MemberId, HostValue<LocalMember>>,
    /// Whether authentication is known to be on. It is read only for the upgrade to 3.5.
    pub has_auth: bool,
}
