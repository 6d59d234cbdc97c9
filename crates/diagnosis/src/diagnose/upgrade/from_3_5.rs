//! Checks for the upgrade from 3.5 to 3.6, which stops using the v2 store.
//!
//! The member list in the database can be wrong for years without an effect.
//! A restore with etcdctl 3.4 keeps the old members (etcd#20967).
//! Up to 3.5.19, etcd does not store promotions (etcd#19557), and new members copy the mistake (etcd#20793).

use std::collections::BTreeMap;

use itertools::Itertools;

use super::check::UpgradeCheck;
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::model::cluster::upgrade::release_of;
use crate::model::membership::MemberRecord;
use crate::model::version::{MinorVersion, Release, V3_6};
use crate::model::{ClusterView, MemberView, Ordered, Severity, V2Store};

/// The release that etcd's upgrade guide asks for.
pub(super) const MIN_3_5: Release = Release(3, 5, 32);

/// The default of `--max-learners` in 3.6.
const MAX_LEARNERS: usize = 1;
const RESTART_AGAIN: &str = "then restart each once more, one at a time, and check again";

/// The data of one member, or why it could not be read. The texts are escaped.
#[derive(Debug)]
pub struct MemberStores {
    pub label: String,
    /// Whether the member runs 3.6 already.
    pub is_upgraded: bool,
    pub lists: Result<MemberLists, String>,
    pub v2: Result<V2Store, String>,
}

/// The member list that 3.5 uses, and the list that 3.6 would use.
#[derive(Debug)]
pub struct MemberLists {
    /// A 3.5 member returns this list for `MemberList`.
    pub current: Vec<MemberRecord>,
    /// List from a snapshot, or from `MemberList` of an upgraded member.
    pub stored: Vec<MemberRecord>,
}

/// The members that run 3.5 or an unknown version, the leader last. Empty for other upgrades.
pub fn members_to_read(view: &ClusterView, target: Option<MinorVersion>) -> Vec<&MemberView> {
    if target != Some(V3_6) {
        return Vec::new();
    }
    let members = view
        .members
        .iter()
        .filter(|m| m.id.is_some() && release_of(m).is_none_or(|r| MinorVersion::from(r).next() == V3_6));
    members.ordered_by_key(|m| m.id == view.leader).collect()
}

pub(super) fn check_member_lists(stores: &[MemberStores]) -> UpgradeCheck {
    let mut check = UpgradeCheck::new("member_list", "the members and learners that 3.6 would start with");
    let mut found: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for MemberStores { label, is_upgraded, lists, .. } in stores {
        match lists {
            Ok(lists) if *is_upgraded => {
                if !differences(lists).is_empty() {
                    let line =
                        format!("{label} runs 3.6, and its member list differs from that of the 3.5 members");
                    let next = Change::new(format!(
                        "start all members, also {label}, with {MIN_3_5} or a later 3.5 (etcd#20967)"
                    ))
                    .measured()
                    .then(Change::new(RESTART_AGAIN).measured());
                    check.add("upgraded_list_differs", Severity::Critical, line, next);
                }
            }
            Ok(lists) => {
                for difference in differences(lists) {
                    found.entry(difference).or_default().push(label);
                }
            }
            Err(reason) => check.not_checked.push(reason.clone()),
        }
    }
    // A member that starts sends its entry to all members, but only the updated ones store it.
    // Hence the second restart.
    let next = Change::new(format!("update all 3.5 members to {MIN_3_5} or a later 3.5"))
        .measured()
        .then(Change::new(RESTART_AGAIN).measured());
    for ((name, line), labels) in found {
        let line = format!("{line}; stored on {}", labels.iter().sorted().join(", "));
        // Only its own start repairs the entry of a member.
        let other_way = if name == "member_missing" {
            Change::new("remove it").only_if("if it was never started")
        } else {
            NextStep::default()
        };
        check.add(name, Severity::Critical, line, next.clone().then(other_way));
    }
    check
}

/// The name and the line of each finding.
fn differences(MemberLists { current, stored }: &MemberLists) -> Vec<(&'static str, String)> {
    let mut found = Vec::new();
    for m in stored {
        let Some(now) = current.iter().find(|now| now.id == m.id) else {
            found.push((
                "member_returns",
                format!("3.6 would bring back the removed member {m} at {}", urls(m)),
            ));
            continue;
        };
        if m.is_learner != now.is_learner {
            let (role, stored_role) = if m.is_learner { ("voter", "learner") } else { ("learner", "voter") };
            found.push(("role_changes", format!("3.6 would treat the {role} {now} as a {stored_role}")));
        }
        if urls(m) != urls(now) {
            let line = format!("3.6 would look for {now} at {}, not at {}", urls(m), urls(now));
            found.push(("peer_url_changes", line));
        }
    }
    let missing = current.iter().filter(|now| stored.iter().all(|m| m.id != now.id));
    found.extend(missing.map(|m| ("member_missing", format!("3.6 would not know the member {m}"))));
    let learners = stored.iter().filter(|m| m.is_learner).count();
    if learners > MAX_LEARNERS {
        found.push(("too_many_learners", format!("3.6 would refuse to start with {learners} learners")));
    }
    found
}

fn urls(m: &MemberRecord) -> String {
    m.peer_urls.iter().sorted().join(",")
}

pub(super) fn check_v2(stores: &[MemberStores]) -> UpgradeCheck {
    use V2Store::{AccessDenied, Empty, HasKeys, OnlyDirectories};
    let mut check = UpgradeCheck::new("v2_api", "whether the v2 API is on, and has keys");
    check.not_checked.extend(stores.iter().filter_map(|m| m.v2.clone().err()));
    if let Some(labels) = labels_with(stores, &[HasKeys, OnlyDirectories]) {
        let line = format!("3.6 would refuse to start with the v2 keys on {labels}");
        let next = harmless!("copy the keys that you need to v3, because no snapshot has them").then(
            Change::new("delete each v2 key")
                .by_shell("ETCDCTL_API=2 etcdctl --endpoints=CLIENT_URL rm --recursive KEY")
                .measured(),
        );
        check.add("v2_keys", Severity::Critical, line, next);
    }
    if let Some(labels) = labels_with(stores, &[HasKeys, OnlyDirectories, Empty, AccessDenied]) {
        let line = format!("the v2 API is on at {labels}; 3.6 does not have it");
        let start =
            "start each member once with --snapshot-count=1, so that 3.6 reads no v2 writes from the WAL";
        let next = Change::new("remove --enable-v2")
            .then(Change::new(start))
            .then(Change::new("then restart it with the old value"))
            .only_if("when no v2 keys and clients are left");
        check.add("v2_api_on", Severity::Critical, line, next);
    }
    check
}

fn labels_with(stores: &[MemberStores], states: &[V2Store]) -> Option<String> {
    let members = stores.iter().filter(|m| m.v2.as_ref().is_ok_and(|state| states.contains(state)));
    Some(members.map(|m| &m.label).sorted().join(", ")).filter(|labels| !labels.is_empty())
}
