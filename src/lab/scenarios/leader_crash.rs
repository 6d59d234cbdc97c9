//! The process of the leader is killed.

use super::prelude::*;

pub(super) static SCENARIO: Scenario = Scenario {
    name: "leader-crash",
    title: "The leader has crashed",
    teaches: "what an election does, and that a crashed member must be started, not removed",
    symptom: "All writes failed for two seconds. Now they work again, but the alert is still active.",
    is_incident: true,
    faults: &[MakeLeader(A), Crash(A)],
    check_symptom: |lab| {
        check_new_leader(lab)?;
        lab.check_state(A, MemberState::Refused, "{A} is not down yet")
    },
    steps: &[ScenarioStep {
        task: "Make the cluster tolerate a failure again.",
        where_to_look: "1 Overview: healthy members and tolerated failures; 7 Timeline: the election",
        hints: &[
            "`refused` means that the host responds, but no process listens on the port. The process has ended.",
            "Its data is valid, so no member must be removed or added.",
            "A: start {A}.",
        ],
        goal: |lab| {
            require(!lab.is_removed(A), "{A} is not in the member list")?;
            lab.check_healthy_for(STABLE_TIME)
        },
    }],
    offers: &[Each(Start), Each(Restart), Each(Remove)],
    mistakes: &[(
        |lab| lab.has_stopped_other_than(A),
        "a healthy member was stopped while another one was down",
    )],
    lost: |lab| {
        lab.is_removed(A)
            .then(|| "{A} was removed, although its data was valid: starting it was enough".into())
    },
    debrief: &[
        "The leader sends a heartbeat every 100 ms. A follower that receives none for an election timeout (1 to 2 s \
            by default) asks whether the others would vote for it (pre-vote, the default since 3.5). Then it raises \
            the term and asks for votes. The member with the votes of a quorum becomes the leader. Meanwhile writes \
            wait or fail. If the old leader had not committed a write, its client does not know the outcome.",
        "A member that comes back follows the new leader. It removes log entries that only it had, and receives the \
            missing ones.",
        "If you remove a member that is only down, its data becomes useless, and it must join as a new member. \
            Remove members that will not come back, and start the others.",
    ],
    expected_time: Duration::from_secs(30),
    right: &[RunAction(Start(A))],
    wrong: &[RunAction(Remove(A))],
    wrong_message: "was removed, although its data was valid",
    ..Scenario::DEFAULT
};
