//! Two of three members are dead: what still works, and how to recover.

use super::prelude::*;

pub(super) static SCENARIO: Scenario = Scenario {
    name: "quorum-lost",
    title: "The quorum is lost",
    teaches: "what works without a quorum, and how the quorum returns",
    symptom: "All writes fail. Two of the three hosts do not respond.",
    // In a mystery, the coach would not tell the user to save a snapshot first.
    is_incident: false,
    faults: &[MakeLeader(A), Crash(A), Crash(B)],
    check_symptom: |lab| {
        let is_lost = matches!(lab.now.outage(), Some(Outage::QuorumLost { .. }));
        require(is_lost, "the quorum is not lost yet")
    },
    steps: &[
        ScenarioStep {
            task: "First protect the data: save a snapshot from the member that responds (s).",
            where_to_look: "1 Overview: the member that responds; 6 Snapshots",
            hints: &[
                "A snapshot is read from the file of one member and needs no quorum.",
                "Press s, then enter.",
            ],
            goal: |lab| lab.check_snapshot("there is no snapshot of the remaining member"),
        },
        ScenarioStep {
            task: "Start a second member to restore the quorum, then the third one (A).",
            where_to_look: "1 Overview: how many voters respond, and how many are needed",
            hints: &[
                "You cannot change the member list now, because that needs a quorum.",
                "The two processes crashed. Their data is valid.",
                "A: start {A}, and start {B}.",
            ],
            goal: check_healthy_and_writable,
        },
    ],
    offers: &[Each(Start), Each(Remove), One(DisarmByHand)],
    mistakes: &[(
        |lab| lab.now.outage().is_none() && lab.snapshots.is_empty(),
        "no snapshot was saved while only one disk had the data",
    )],
    debrief: &[
        (
            "Everything that goes through Raft needs a quorum, here two of three members: puts, deletes, \
                linearizable reads, new leases, alarms and changes of the member list. So you cannot remove \
                a member to make the quorum smaller. Start the missing members: one of them is enough.",
            &[
                "raft/quorum/majority.go:120 CommittedIndex",
                "etcd/server/etcdserver/v3_server.go:1059 processInternalRaftRequestOnce",
                "etcd/server/etcdserver/read/read.go:148 requestCurrentIndex",
                "etcd/server/etcdserver/server.go:1754 configure",
            ],
        ),
        (
            "One member alone can still answer Status, serializable reads, snapshots and defragmentations. \
                Do not restart it: after a restart it waits for a quorum, and you could not save a snapshot \
                from it.",
            &[
                "etcd/server/etcdserver/api/v3rpc/maintenance.go:135 Snapshot",
                "etcd/server/etcdserver/v3_server.go:139 Serializable",
                "etcd/server/embed/serve.go:136 ReadyNotify",
                "etcd/server/etcdserver/server.go:1798 publishV3",
            ],
        ),
        (
            "If no missing member can be started, restore a new cluster from the snapshot (scenario \
                `restore`), or from the remaining member (scenario `majority-gone`). In both cases, changes \
                that only the other members had are lost.",
            &["etcd/etcdutl/snapshot/v3_snapshot.go:257 Restore"],
        ),
    ],
    ..Scenario::DEFAULT
};
