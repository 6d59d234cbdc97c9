//! Actions on a lab that have no key on the dashboard, such as commands on a host or with etcdctl. And the faults
//! that a scenario injects.

use std::time::Duration;

use crate::model::coach::ActionChoice;
use crate::model::{Bytes, ClusterView, MemberId};

/// These Kubernetes operators run in [`InjectedFault::HotLoop`].
const OPERATORS: [&str; 3] = ["backup-operator", "cert-operator", "dns-operator"];
/// [`InjectedFault::AddMistypedLearner`] uses this address. It is on loopback, so the members call no other host.
pub(super) const MISTYPED_ADDRESS: &str = "127.0.0.11";
/// A scenario with [`LabAction::Upgrade`] uses these versions.
pub const UPGRADE_FROM: &str = "3.6";
pub const UPGRADE_TO: &str = "3.7";

/// A slot stands for a member in the texts of a scenario. The lab assigns real members at random for each run, so that users
/// do not learn the names by heart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberSlot {
    /// This member is the leader at the start of the scenario.
    A,
    B,
    C,
    /// The user adds this member.
    New,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotAssignment {
    /// This holds the index of the member in slot A, then B, then C.
    members: Vec<usize>,
}

impl SlotAssignment {
    /// Assigns the members. The same `seed` gives the same result.
    pub(crate) fn assign(count: usize, seed: u64) -> Self {
        let mut members: Vec<usize> = (0..count).collect();
        let shift = usize::try_from(seed % count.max(1) as u64).unwrap_or_default();
        members.rotate_left(shift);
        if count > 2 && (seed / count as u64) % 2 == 1 {
            members.swap(1, 2);
        }
        Self { members }
    }

    /// The index starts at 0.
    pub fn index(&self, slot: MemberSlot) -> usize {
        let index = if slot == MemberSlot::New { None } else { self.members.get(slot as usize).copied() };
        index.unwrap_or(self.members.len())
    }

    pub fn name(&self, slot: MemberSlot) -> String {
        format!("m{}", self.index(slot) + 1)
    }

    /// Operators get their slots in the same way as members.
    pub(crate) fn operator(&self, slot: MemberSlot) -> &'static str {
        OPERATORS[self.index(slot) % OPERATORS.len()]
    }

    pub fn id(&self, slot: MemberSlot, view: &ClusterView) -> Option<MemberId> {
        let name = self.name(slot);
        view.members.iter().find(|m| m.listed && m.name.raw() == name)?.id
    }

    /// Replaces `{A}`, `{B}`, `{C}` and `{New}` by member names.
    pub(crate) fn fill_in_names(&self, text: &str) -> String {
        [("{A}", MemberSlot::A), ("{B}", MemberSlot::B), ("{C}", MemberSlot::C), ("{New}", MemberSlot::New)]
            .into_iter()
            .fold(text.to_owned(), |text, (mark, slot)| text.replace(mark, &self.name(slot)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabAction {
    Put,
    DeleteReports,
    /// Disarm all alarms with etcdctl, which asks no questions.
    DisarmByHand,
    /// Restart one member after the other with a quota of 64 MiB.
    RaiseQuota,
    Start(MemberSlot),
    /// Stop a member with SIGTERM.
    ShutDown(MemberSlot),
    /// Stop a member, with SIGKILL if it ignores SIGTERM, and start it again.
    Restart(MemberSlot),
    RepairNetwork(MemberSlot),
    Remove(MemberSlot),
    /// Add a voter to the member list, without starting it.
    AddVoter,
    AddLearner,
    StartNew,
    Promote,
    WakeConsumer,
    /// Kill all members and delete their data.
    DestroyAllDisks,
    /// Restore the member with this index from the newest snapshot. The order of a restore depends on names, so this is no slot.
    Restore(usize),
    StartAll,
    UpgradeCheck,
    Upgrade(MemberSlot),
    Renew(MemberSlot),
    StopOperator(MemberSlot),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedFault {
    MakeLeader(MemberSlot),
    /// Kill a member (SIGKILL).
    Crash(MemberSlot),
    /// Suspend a member (SIGSTOP).
    Freeze(MemberSlot),
    /// Delete the data of a killed member.
    Wipe(MemberSlot),
    Isolate(MemberSlot),
    /// Delay all traffic of a member.
    Slow(MemberSlot, Duration),
    /// Restart a member with an expired certificate.
    Expire(MemberSlot),
    /// Overwrite the same keys until etcd raises NOSPACE.
    FillWithHistory,
    /// Write new keys until etcd raises NOSPACE.
    FillWithKeys,
    /// Start a client that keeps overwriting the same keys.
    Write {
        size: Bytes,
        per_second: u32,
    },
    /// Write and delete keys, then compact: the db file gets many free pages.
    Fragment {
        live: Bytes,
        free: Bytes,
    },
    Seed,
    AddMistypedLearner,
    /// Start three Kubernetes operators. The one in this slot has written 8 MiB, and keeps updating one object.
    HotLoop(MemberSlot),
    /// The watching client sleeps while hundreds of revisions are written.
    ConsumerSleeps,
    /// Raise CORRUPT for a member, as etcd does when it finds a problem.
    RaiseCorrupt(MemberSlot),
    /// Disarm an alarm without a check, as a hasty colleague would.
    Disarm,
}

impl LabAction {
    pub fn choice(self, slots: &SlotAssignment) -> ActionChoice {
        let (title, command) = match self {
            Self::Put => ("put a key", "etcdctl put lab/hello world"),
            Self::DeleteReports => ("delete the old reports", "etcdctl del --prefix lab/reports/"),
            Self::DisarmByHand => ("disarm the alarm with etcdctl", "etcdctl alarm disarm"),
            Self::RaiseQuota => (
                "raise the quota to 64 MiB, one member at a time",
                "--quota-backend-bytes=67108864; systemctl restart etcd   (on each)",
            ),
            Self::Start(_) => ("start {member}", "systemctl start etcd   (on {member})"),
            Self::ShutDown(_) => ("stop {member}", "systemctl stop etcd   (on {member})"),
            Self::Restart(_) => ("restart {member}", "systemctl restart etcd   (on {member})"),
            Self::RepairNetwork(_) => ("repair the network of {member}", "replace the cable   (on {member})"),
            Self::Remove(_) => ("remove {member} from the cluster", "etcdctl member remove <id of {member}>"),
            Self::AddVoter => ("add {member} as a voter", "etcdctl member add {member} --peer-urls=..."),
            Self::AddLearner => {
                ("add {member} as a learner", "etcdctl member add {member} --learner --peer-urls=...")
            }
            Self::StartNew => {
                ("start {member} for the first time", "etcd --initial-cluster-state=existing   (on {member})")
            }
            Self::Promote => ("promote {member}", "etcdctl member promote <id of {member}>"),
            Self::WakeConsumer => ("resume the consumer", "systemctl start consumer   (on its host)"),
            Self::DestroyAllDisks => {
                ("disaster: all members stop, and all disks are lost", "rm -rf /var/lib/etcd   (on each)")
            }
            Self::Restore(index) => {
                let (name, id) =
                    (format!("m{}", index + 1), if index == 0 { "" } else { " --restore-id ID" });
                let command = format!("etcdtop snapshot restore FILE --name {name} --data-dir DIR{id}");
                return ActionChoice { title: format!("restore {name} from the newest snapshot"), command };
            }
            Self::StartAll => ("start every member", "systemctl start etcd   (on each)"),
            Self::UpgradeCheck => ("run upgrade-check", "etcdtop upgrade-check"),
            Self::Upgrade(_) => {
                ("upgrade {member}", "install the new etcd; systemctl restart etcd   (on {member})")
            }
            Self::StopOperator(slot) => {
                let name = slots.operator(slot);
                let command = format!("kubectl scale deployment {name} --replicas=0");
                return ActionChoice { title: format!("stop {name}"), command };
            }
            Self::Renew(_) => {
                ("renew the certificate of {member}", "kubeadm certs renew etcd-server   (on {member})")
            }
        };
        let member = slots.name(match self {
            Self::Start(slot)
            | Self::ShutDown(slot)
            | Self::Restart(slot)
            | Self::RepairNetwork(slot)
            | Self::Remove(slot)
            | Self::Upgrade(slot)
            | Self::Renew(slot) => slot,
            _ => MemberSlot::New,
        });
        let fill_in = |text: &str| text.replace("{member}", &member);
        ActionChoice { title: fill_in(title), command: fill_in(command) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_has_one_slot_and_seeds_cover_all_assignments() {
        let mut leads = std::collections::BTreeSet::new();
        for seed in 0..12 {
            let slots = SlotAssignment::assign(3, seed);
            let mut all: Vec<_> =
                [MemberSlot::A, MemberSlot::B, MemberSlot::C].map(|w| slots.index(w)).into();
            leads.insert(slots.index(MemberSlot::A));
            all.sort_unstable();
            assert_eq!(all, [0, 1, 2], "{seed}");
            assert_eq!(slots.name(MemberSlot::New), "m4");
        }
        assert_eq!(leads.len(), 3);
        assert_eq!(SlotAssignment::assign(2, 1).fill_in_names("{A} {B} {New}"), "m2 m1 m3");
    }
}
