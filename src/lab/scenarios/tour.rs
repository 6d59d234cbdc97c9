//! A tour of the four numbers of each etcd: term, index, revision and size.

use super::prelude::*;

fn check_revision_grown(lab: &GoalContext<'_>) -> GoalResult {
    let before = lab.step.revision.ok_or("the revision is unknown")?;
    require(lab.now.revision > Some(before), &format!("the revision is still {}", before.0))
}

fn check_leader_changed(lab: &GoalContext<'_>) -> GoalResult {
    let has_moved = lab.now.leader.is_some() && lab.now.leader != lab.step.leader;
    require(has_moved, "{A} is still the leader")?;
    require(lab.now.term > lab.step.term, "the term has not changed")?;
    lab.check_healthy_for(Duration::from_secs(1))
}

fn check_follower_caught_up(lab: &GoalContext<'_>) -> GoalResult {
    let downtime = lab.finished_downtimes().last().ok_or("no follower was stopped and started yet")?;
    require(
        downtime.revision < lab.now.revision,
        "no key was written while it was down: stop it again, write, then start it",
    )?;
    lab.check_healthy_for(Duration::from_secs(1))?;
    lab.check_lag(0)
}

pub(super) static SCENARIO: Scenario = Scenario {
    name: "tour",
    title: "Tour: leader, term, revision, index",
    teaches: "what changes the revision, the Raft index, the term and the compact revision",
    symptom: "This cluster is healthy. Change each of these four numbers, and see what happens to the others.",
    cluster: ScenarioCluster { write_probes: false, ..ScenarioCluster::DEFAULT },
    faults: &[Seed, MakeLeader(A)],
    check_symptom: check_healthy,
    steps: &[
        ScenarioStep {
            task: "Write one key. The revision and the Raft index of every member change.",
            where_to_look: "9 Internals: the revision line and the logs",
            hints: &[
                "The key A lists actions that you would do on a host or with etcdctl.",
                "A, then `put a key`: etcdctl put lab/hello world.",
            ],
            goal: check_revision_grown,
        },
        ScenarioStep {
            task: "Make another member the leader. The term grows. The revision does not, because an election \
                changes no key.",
            where_to_look: "4 Raft: leader and term",
            hints: &[
                "L makes the selected member the leader.",
                "Select a follower, press L, and confirm the plan.",
            ],
            goal: check_leader_changed,
        },
        ScenarioStep {
            task: "Stop a follower, write a key, and start it again. Its applied index stops and then catches up.",
            where_to_look: "9 Internals: the log of that member; 4 Raft: lag",
            hints: &[
                "Two of three members are a quorum, so writes still work.",
                "A: stop a follower; A: put a key; A: start that member.",
            ],
            goal: check_follower_caught_up,
        },
        ScenarioStep {
            task: "Compact. The compact revision grows, and older revisions cannot be read any more. No key is lost.",
            where_to_look: "9 Internals: the compact revision on the revision line",
            hints: &[
                "c opens a compaction, which keeps the last 1,000 revisions by default.",
                "Press c, enter 10 as the number of revisions to keep, and type the name of the cluster to confirm.",
            ],
            goal: |lab| {
                let is_compacted = lab.now.compact_revision.is_some();
                require(is_compacted, "nothing was compacted yet (/metrics are read every few seconds)")
            },
        },
    ],
    offers: &[One(Put), Each(ShutDown), Each(Start)],
    debrief: &[
        "The revision counts transactions that change keys, in the whole cluster. The Raft index counts entries of \
            the log: puts, but also changes of the member list, leases and alarms, and an empty entry of each new \
            leader. So the index grows faster than the revision.",
        "The term grows with every election. MoveLeader asks the new leader to start an election immediately \
            (MsgTimeoutNow), so writes wait only for some milliseconds. After a crash they wait for one to two \
            seconds.",
        "A member applies entries that a quorum has committed. A member that was down gets the missing entries from \
            the leader's log. If the leader no longer has them (it keeps at least 5,000), it sends its whole \
            database.",
        "A compaction removes old revisions on every member, as an entry of the log. The newest version of each key \
            stays. The freed pages stay in the file until a defragmentation.",
    ],
    expected_time: Duration::from_secs(180),
    right: &[
        RunAction(Put),
        WaitForGoal,
        MoveLeader(B),
        WaitForGoal,
        RunAction(ShutDown(C)),
        RunAction(Put),
        RunAction(Start(C)),
        WaitForGoal,
        Compact(10),
    ],
    wrong: &[RunAction(Put), WaitForGoal, Compact(10)],
    wrong_message: "is still the leader",
    ..Scenario::DEFAULT
};
