//! One member has a slow network.

use super::prelude::*;

fn check_no_slow_member(lab: &GoalContext<'_>) -> GoalResult {
    let is_slow = |m: &&MemberView| m.state != MemberState::Ok;
    let slow = lab.now.members.iter().filter(is_slow);
    let slow: Vec<_> = slow.map(|m| format!("{} is {}", m.label(), m.state.label())).collect();
    require(slow.is_empty(), &slow.join(", "))?;
    check_healthy_and_writable(lab)
}

pub(super) static SCENARIO: Scenario = Scenario {
    name: "slow-member",
    title: "A slow member",
    teaches: "how to tell a slow network from a slow disk",
    symptom: "\"Every third request takes more than a second.\"",
    is_incident: true,
    cluster: ScenarioCluster { proxies: ProxyMode::PeersAndClients, ..ScenarioCluster::DEFAULT },
    faults: &[MakeLeader(A), Slow(B, Duration::from_millis(300))],
    check_symptom: |lab| lab.check_state(B, MemberState::Slow, "{B} is not slow yet"),
    steps: &[ScenarioStep {
        task: "Find the slow member and the reason, and repair it without a restart.",
        where_to_look: "1 Overview: PING; 4 Raft: lag, fsync, commit and round trips of each member",
        hints: &[
            "Its fsync and commit are as fast as on the other members, so its disk is not the reason.",
            "Peers and clients both wait for it, so its network is slow.",
            "A: repair the network of {B}.",
        ],
        goal: check_no_slow_member,
    }],
    offers: &[Each(RepairNetwork), Each(Restart)],
    mistakes: &[(
        |lab| lab.has_done(|action| matches!(action, Restart(_) | ShutDown(_))),
        "a member was restarted: its process was not the reason",
    )],
    debrief: &[
        "A write needs a quorum: the leader and the faster follower. So a slow follower only slows down its own \
            clients.",
        "A slow leader slows down all clients. In that case, move the leader first (L), then look for the reason.",
        "High fsync (p99) means that the disk of the log is slow; high commit (p99), the disk of the database; high \
            round trips, the network between peers. If all three are low and Status is slow, check the network \
            between you and the member, and its CPU.",
    ],
    expected_time: Duration::from_secs(60),
    right: &[RunAction(RepairNetwork(B))],
    wrong: &[RunAction(RepairNetwork(C))],
    wrong_message: "is slow",
    ..Scenario::DEFAULT
};
