//! NOSPACE, and the complete recovery.

use super::prelude::*;

pub(super) static SCENARIO: Scenario = Scenario {
    name: "nospace",
    title: "NOSPACE: writes fail",
    teaches: "how to recover from NOSPACE: compact, defragment every member, disarm",
    symptom: "Deployments fail with `etcdserver: mvcc: database space exceeded`. Reads work.",
    is_incident: true,
    cluster: ScenarioCluster { quota: Some(Bytes(16 << 20)), ..ScenarioCluster::DEFAULT },
    faults: &[MakeLeader(A), FillWithHistory],
    check_symptom: check_no_space,
    steps: &[ScenarioStep {
        task: "Make writes work permanently: no alarm, and every db below 80% of its quota.",
        where_to_look: "3 Storage: size, in use, quota; 9 Internals: pages",
        hints: &[
            "Do live keys or old revisions fill the files? Compare the size in use with the size of the live keys.",
            "Three steps in this order: compact, defragment every member, disarm the alarm.",
            "R does all of this with one plan, and saves a snapshot first.",
        ],
        goal: check_free_space,
    }],
    offers: &[One(DisarmByHand), One(RaiseQuota)],
    debrief: &[
        "For every put, a member compares its db size with the quota. (The size in use does not matter.) The first \
            member above the quota raises the alarm NOSPACE through Raft. Then every member refuses puts until the \
            alarm is disarmed, also members with free space. Deletes, compactions, defragmentations and reads still \
            work.",
        "A compaction only frees pages inside the file: the size in use falls, but the db size stays above the \
            quota. Only a defragmentation makes the file smaller. A larger quota helps for a while without either. \
            Disarm the alarm after that, not before.",
        "To prevent this, compact regularly: the clients can do it, or etcd with --auto-compaction-retention. The \
            Kubernetes API server compacts every five minutes, but not while the alarm is raised, because it writes \
            a key first. Then compact by hand. Also set up an alert at 80% of the quota.",
    ],
    expected_time: Duration::from_secs(60),
    right: &[Recover],
    wrong: &[Compact(10)],
    wrong_message: "NOSPACE is still active",
    ..Scenario::DEFAULT
};
