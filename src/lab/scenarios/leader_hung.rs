//! The process of the leader is suspended: it accepts connections and does not respond.

use super::prelude::*;

pub(super) static SCENARIO: Scenario = Scenario {
    name: "leader-hung",
    title: "A member that accepts connections but does not respond",
    teaches: "the difference between hung and refused, and why a health check must do more than connect",
    symptom: "The load balancer shows all three members as up, because it can connect. But a third of the requests \
        time out.",
    is_incident: true,
    faults: &[MakeLeader(A), Freeze(A)],
    check_symptom: |lab| {
        check_new_leader(lab)?;
        lab.check_state(A, MemberState::Hung, "{A} is not hung yet")
    },
    steps: &[ScenarioStep {
        task: "Find the hung member and bring it back. The others must keep working.",
        where_to_look: "1 Overview: the state of each member, and its reason",
        hints: &[
            "The member accepts TCP and does not respond: the kernel accepts connections, even if the process is \
                suspended.",
            "A suspended process does not handle SIGTERM. A restart with SIGKILL works.",
            "A: restart {A}.",
        ],
        goal: |lab| lab.check_healthy_for(STABLE_TIME),
    }],
    offers: &[Each(Restart), Each(ShutDown), Each(Start)],
    mistakes: &[(
        |lab| lab.has_stopped_other_than(A),
        "a healthy member was stopped while another one was hung",
    )],
    debrief: &[
        "The kernel completes TCP handshakes for a listening process, even if that does not run. So a health check \
            that only connects succeeds. Use Status or a linearizable read.",
        "For its peers a hung leader is like a dead one: after an election timeout without a heartbeat they elect \
            another. When it resumes, it believes that it is still the leader until it receives a message with a \
            higher term. It cannot commit anything without a quorum, so no data is lost. Older patch releases had \
            two defects here: the resumed leader could answer linearizable reads with old data (fixed in 3.4.42, \
            3.5.28 and 3.6.9), and revoke leases that the new leader had renewed (fixed in 3.5.13).",
        "A member that has just started looks the same until it has loaded its data and found a quorum. In \
            production a process hangs because of a disk that does not finish an fsync, a host that swaps, or a \
            virtual machine that is being moved. Check the disk first: if it is the cause, the member hangs again \
            after a restart.",
    ],
    expected_time: Duration::from_secs(30),
    right: &[RunAction(Restart(A))],
    wrong: &[RunAction(ShutDown(B))],
    wrong_message: "the quorum was lost",
    ..Scenario::DEFAULT
};
