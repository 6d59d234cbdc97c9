//! The scenarios about Raft, reads and leases.

mod partition;

use std::time::Duration;

use crate::lab::actions::InjectedFault::{
    MakeLeader, Run, Seed, ShowDiagram, Slow, SlowDiskOrNetwork, Write,
};
use crate::lab::actions::LabAction::{
    CompactByHand, CutOff, Elect, Hang, Kill, Put, PutKey, PutMany, RepairDisk, RepairNetwork, Restart,
    Resume, ShutDown, Start, StartLockHolder, StopLockHolder, TracePut,
};
use crate::lab::actions::MemberSlot::{A, B, C};
use crate::lab::actions::{DiagramKind, LOCK_TTL, PRICE_KEY};
use crate::lab::observations::{GoalContext, GoalResult, check_healthy, check_healthy_and_writable, require};
use crate::lab::scenario::OfferedAction::{Each, One};
use crate::lab::scenario::{CoursePart, ProxyMode, Scenario, ScenarioCluster, scenario};
use crate::lab::view::diagram::{
    Diagram, LeaseDiagram, MemberReads, ReadAnswer, WriteDiagram, WriteProgress,
};
use crate::lab::view::raft_log::MemberLog;
use crate::model::units::{tenths_of_seconds, thousands};
use crate::model::{Bytes, ClusterView, MemberState, MemberView};

pub(super) static PART: CoursePart = CoursePart {
    title: "How etcd works",
    lessons: &[&TOUR, &WRITE, &LEADER_CRASH, &READS, &partition::PARTITION, &SLOW_MEMBER, &CATCH_UP, &LEASES],
};

/// A tour of the four numbers of each etcd: term, index, revision and size.
static TOUR: Scenario = Scenario {
    cluster: ScenarioCluster { write_probes: false, ..ScenarioCluster::DEFAULT },
    faults: &[Seed, MakeLeader(A)],
    check_symptom: check_healthy,
    goals: &[check_revision_grown, check_leader_changed, check_follower_caught_up, |lab| {
        let is_compacted = lab.now.compact_revision.is_some();
        require(is_compacted, "nothing was compacted yet, or it shows in a few seconds")
    }],
    offers: &[One(Put), One(Elect(B)), Each(ShutDown), Each(Start), One(CompactByHand)],
    observed: observed_in_tour,
    ..scenario!("tour")
};

fn check_revision_grown(lab: &GoalContext<'_>) -> GoalResult {
    let before = lab.step.revision.ok_or("the revision is unknown")?;
    require(lab.now.revision > Some(before), &format!("the revision is still {}", before.0))
}

fn check_leader_changed(lab: &GoalContext<'_>) -> GoalResult {
    let has_moved = lab.now.leader.is_some() && lab.now.leader != lab.start.leader;
    require(has_moved, "{A} is still the leader")?;
    require(lab.now.term > lab.start.term, "the term has not changed")?;
    lab.check_healthy_for(Duration::from_secs(1))
}

fn check_follower_caught_up(lab: &GoalContext<'_>) -> GoalResult {
    if let Some(stopped) = lab.now.members.iter().find(|m| !m.state.is_responding()) {
        return Err(format!("{} is stopped: start it after you have put a key", stopped.label()));
    }
    let downtime = lab.finished_downtimes().last().ok_or("no follower was stopped and started yet")?;
    require(
        downtime.has_missed_writes,
        "no key was written while it was down: stop it again, write, then start it",
    )?;
    lab.check_healthy_for(Duration::from_secs(1))?;
    lab.check_lag(0)
}

fn observed_in_tour(lab: &GoalContext<'_>) -> Option<String> {
    let before = lab.step;
    let now = lab.now;
    match lab.step_number {
        1 => Some(format!("The put raised the revision from {} to {}.", before.revision?.0, now.revision?.0)),
        2 => {
            let term = format!("The election raised the term from {} to {}.", lab.start.term?.0, now.term?.0);
            Some(if now.revision == before.revision {
                format!("{term} The revision stayed at {}.", now.revision?.0)
            } else {
                format!(
                    "{term} The revision grew only because a key was written, such as the lock of a plan."
                )
            })
        }
        4 => {
            let compacted = format!("The compact revision is {}.", now.compact_revision?.0);
            Some(if now.revision == before.revision {
                format!("{compacted} The revision stayed at {}.", now.revision?.0)
            } else {
                format!(
                    "{compacted} A compaction adds no revision. The new ones are writes of keys, such as \
                     the lock of etcdtop's plan."
                )
            })
        }
        _ => None,
    }
}

/// The way of one write, with a delayed follower.
static WRITE: Scenario = Scenario {
    cluster: ScenarioCluster {
        write_probes: false,
        // With the default of 1 s, the delay would cause elections.
        flags: &["--election-timeout=6000"],
        ..ScenarioCluster::DEFAULT
    },
    // A put through C waits for several delays, and etcdctl times out after 5 s.
    faults: &[MakeLeader(A), Slow(C, Duration::from_millis(500)), ShowDiagram(DiagramKind::Write)],
    check_symptom: check_healthy,
    goals: &[check_all_members_used, check_delayed_member_needed, check_applied],
    offers: &[One(TracePut), Each(ShutDown), Each(Start)],
    observed: observed_in_write,
    ..scenario!("write")
};

fn write_diagram<'a>(lab: &GoalContext<'a>) -> Result<&'a WriteDiagram, &'static str> {
    match lab.diagram {
        Some(Diagram::Write(write)) if write.has_failed => {
            Err("the put failed: start a quorum, and put again")
        }
        Some(Diagram::Write(write)) if write.entry.is_some() => Ok(write),
        _ => Err("no key was put yet"),
    }
}

fn delayed_member(write: &WriteDiagram) -> Option<&WriteProgress> {
    write.members.iter().find(|m| m.is_delayed)
}

fn check_applied(lab: &GoalContext<'_>) -> GoalResult {
    let write = write_diagram(lab)?;
    if let Some(member) = write.members.iter().find(|m| m.applied_after.is_none()) {
        return Err(format!("{} has not applied the put yet", member.name));
    }
    require(write.answered_after.is_some(), "the client has no answer yet")
}

fn check_all_members_used(lab: &GoalContext<'_>) -> GoalResult {
    let were_running = write_diagram(lab)?.members.iter().all(|m| m.was_running);
    require(were_running, "a member was stopped during the put: start it, and put again")?;
    check_applied(lab)
}

fn check_delayed_member_needed(lab: &GoalContext<'_>) -> GoalResult {
    let write = write_diagram(lab)?;
    require(write.answered_after.is_some(), "the client has no answer yet")?;
    require(write.members.iter().any(|m| m.committed_after.is_some()), "the put is not committed yet")?;
    let others = write.members.iter().filter(|m| !m.is_delayed && m.was_running).count();
    require(others == 1, "{A} and {B} were a quorum for the last put")?;
    require(delayed_member(write).is_some_and(|m| m.logged_after.is_some()), "{C} has not saved the put yet")
}

fn observed_in_write(lab: &GoalContext<'_>) -> Option<String> {
    let write = write_diagram(lab).ok()?;
    let answer = write.describe_answer()?;
    let logged = tenths_of_seconds(delayed_member(write)?.logged_after?);
    let index = write.entry.as_ref()?.index.0;
    let committed = tenths_of_seconds(write.members.iter().filter_map(|m| m.committed_after).min()?);
    Some(match lab.step_number {
        1 => format!(
            "With three members, the entry was committed after {committed}, and {{C}} saved it after \
             {logged}. {answer}"
        ),
        2 => format!(
            "With two members, {{C}} saved the entry after {logged}, and it was committed after \
             {committed}. {answer}"
        ),
        _ => format!("After the start, all three members had entry {index} in their WAL and had applied it."),
    })
}

/// The user kills one leader, and makes the next one hang.
static LEADER_CRASH: Scenario = Scenario {
    // Without writes, the entry of each new leader stays on the screen.
    cluster: ScenarioCluster { write_probes: false, ..ScenarioCluster::DEFAULT },
    faults: &[MakeLeader(A), ShowDiagram(DiagramKind::Logs)],
    check_symptom: check_healthy,
    goals: &[
        |lab| check_leader_replaced(lab, MemberState::Refused, "no leader was killed yet"),
        check_healthy,
        |lab| check_leader_replaced(lab, MemberState::Hung, "no leader hangs yet"),
        check_healthy,
    ],
    offers: &[Each(Kill), Each(Start), Each(Hang), Each(Resume)],
    lost: |lab| {
        let removed = [A, B, C].into_iter().find(|slot| lab.is_removed(*slot))?;
        Some(format!("{} was removed, although its data was valid", lab.slots.name(removed)))
    },
    observed: observed_in_leader_crash,
    ..scenario!("leader-crash")
};

/// Returns a member that does not respond, and that was the leader in its last response.
fn failed_leader(view: &ClusterView) -> Option<&MemberView> {
    let mut failed = view.members.iter().filter(|m| !m.state.is_responding());
    failed.find(|m| m.status.as_ref().is_some_and(|status| status.leader == m.id))
}

fn check_leader_replaced(lab: &GoalContext<'_>, state: MemberState, missing: &str) -> GoalResult {
    let Some(old) = failed_leader(lab.now) else {
        return Err(match lab.now.members.iter().find(|m| !m.state.is_responding()) {
            Some(follower) => format!("{} was only a follower: bring it back first", follower.label()),
            None => missing.into(),
        });
    };
    require(old.state == state, &format!("{missing}: bring {} back first", old.label()))?;
    require(lab.now.leader.is_some() && lab.now.leader != old.id, "there is no new leader yet")
}

fn observed_in_leader_crash(lab: &GoalContext<'_>) -> Option<String> {
    let leader = lab.now.name_of(lab.now.leader?);
    let term = lab.now.term?.0;
    let old = failed_leader(lab.now).or_else(|| failed_leader(lab.step))?;
    let name = old.label();
    let old_term = old.status.as_ref()?.raft_term.0;
    Some(match lab.step_number {
        1 => format!(
            "The heartbeats of {name} stopped in term {old_term}. {leader} was elected in term {term}."
        ),
        3 => {
            format!("{name} kept its port open, but sent no heartbeat. {leader} was elected in term {term}.")
        }
        _ if lab.now.leader == old.id => format!("{name} came back, and won a new election in term {term}."),
        _ => format!("{name} led in term {old_term}. It came back, saw term {term}, and follows {leader}."),
    })
}

/// Three answers from a member that is cut off from the others.
static READS: Scenario = Scenario {
    cluster: ScenarioCluster { write_probes: false, ..ScenarioCluster::DEFAULT },
    faults: &[MakeLeader(A), Run(PutKey(PRICE_KEY, "10")), ShowDiagram(DiagramKind::Reads)],
    check_symptom: |lab| check_healthy(lab).and_then(|()| check_same_answers(lab)),
    goals: &[check_three_answers, check_same_answers],
    offers: &[
        One(CutOff(C)),
        One(PutKey(PRICE_KEY, "20")),
        One(PutKey(PRICE_KEY, "30")),
        One(RepairNetwork(C)),
    ],
    observed: observed_in_reads,
    ..scenario!("reads")
};

/// Returns the answers of A and of C.
fn member_reads<'a>(lab: &GoalContext<'a>) -> Result<&'a [MemberReads; 2], &'static str> {
    let Some(Diagram::Reads(reads)) = lab.diagram else { return Err("no client reads yet") };
    reads.as_slice().try_into().map_err(|_| "no client reads yet")
}

fn check_same_answers(lab: &GoalContext<'_>) -> GoalResult {
    let [a, c] = member_reads(lab)?;
    let newest = a.linearizable.revision().ok_or("{A} has not answered yet")?;
    require(
        [&c.serializable, &c.linearizable, &c.watch].iter().all(|answer| answer.revision() == Some(newest)),
        "{C} does not have the new price",
    )
}

fn check_three_answers(lab: &GoalContext<'_>) -> GoalResult {
    let [a, c] = member_reads(lab)?;
    require(c.linearizable == ReadAnswer::TimedOut, "linearizable reads on {C} do not time out yet")?;
    let old = c.serializable.revision().ok_or("{C} does not answer")?;
    let is_different = matches!(
        (&a.linearizable, &c.serializable),
        (ReadAnswer::Value(new, revision), ReadAnswer::Value(on_c, _)) if new != on_c && *revision > old
    );
    require(is_different, "{C} has the newest price: set another one")?;
    require(c.watch.revision() == Some(old), "the watch on {C} has ended: restart the scenario")
}

fn observed_in_reads(lab: &GoalContext<'_>) -> Option<String> {
    let [a, c] = member_reads(lab).ok()?;
    let (ReadAnswer::Value(new, _), ReadAnswer::Value(on_c, _)) = (&a.linearizable, &c.serializable) else {
        return None;
    };
    Some(match lab.step_number {
        1 => format!(
            "The price was {new}. On {{C}}, a serializable read returned {on_c}, a linearizable read timed \
             out, and the watch stayed open without an event."
        ),
        _ => format!(
            "After the repair, both reads on {{C}} returned {on_c}, and the same watch got that price."
        ),
    })
}

/// One member has a slow disk or a slow network.
static SLOW_MEMBER: Scenario = Scenario {
    is_incident: true,
    cluster: ScenarioCluster { proxies: ProxyMode::PeersAndClients, ..ScenarioCluster::DEFAULT },
    faults: &[MakeLeader(A), SlowDiskOrNetwork(B, Duration::from_millis(300))],
    check_symptom: |lab| {
        require(lab.has_slow_disk || lab.state(B) == Some(MemberState::Slow), "{B} is not slow yet")
    },
    goals: &[check_no_slow_member],
    offers: &[Each(RepairNetwork), Each(RepairDisk), Each(Restart)],
    mistakes: &[(
        |lab| lab.has_done(|action| matches!(action, Restart(_) | ShutDown(_))),
        "a member was restarted: its process was not the reason",
    )],
    observed: |lab| {
        let [cause, other] =
            if lab.history.had_slow_disk { ["disk", "network"] } else { ["network", "disk"] };
        Some(format!("The {cause} of {{B}} was slow, and its {other} was not the cause."))
    },
    ..scenario!("slow-member")
};

fn check_no_slow_member(lab: &GoalContext<'_>) -> GoalResult {
    require(!lab.has_slow_disk, "{B} is slow")?;
    let slow = lab.now.members.iter().filter(|m| m.state != MemberState::Ok);
    let slow: Vec<_> = slow.map(|m| m.describe_state().to_string()).collect();
    require(slow.is_empty(), &slow.join(", "))?;
    check_healthy_and_writable(lab)
}

/// A follower that was away for longer than the leader keeps its log.
static CATCH_UP: Scenario = Scenario {
    cluster: ScenarioCluster {
        write_probes: false,
        flags: &["--snapshot-count=1000"],
        ..ScenarioCluster::DEFAULT
    },
    // A snapshot does not update the applied index of etcd. Until the next entry, a starting member then
    // refuses its own first request as "too many requests", and serves no client. So a client writes all the
    // time.
    faults: &[Seed, MakeLeader(A), Write { size: Bytes(8), per_second: 1 }, ShowDiagram(DiagramKind::Logs)],
    check_symptom: |lab| check_healthy(lab).and_then(|()| Ok(log_of_c(lab).map(drop)?)),
    goals: &[check_c_caught_up, check_snapshot_received],
    offers: &[One(ShutDown(C)), One(PutMany(FEW_PUTS)), One(PutMany(MANY_PUTS)), One(Start(C))],
    observed: observed_in_catch_up,
    ..scenario!("catch-up")
};

const FEW_PUTS: usize = 100;
/// The leader keeps 5,000 entries before its last raft snapshot, which it takes every 1,000 entries here.
const MANY_PUTS: usize = 8_000;
/// The members are read at different times, while a client writes.
const MAX_LAG: u64 = 10;

fn log_of_c<'a>(lab: &GoalContext<'a>) -> Result<&'a MemberLog, &'static str> {
    let Some(Diagram::Logs(logs)) = lab.diagram else { return Err("the WAL was not read yet") };
    logs.members.iter().find(|log| log.name == lab.slots.name(C)).ok_or("the WAL was not read yet")
}

fn check_c_caught_up(lab: &GoalContext<'_>) -> GoalResult {
    require(
        lab.state(C).is_some_and(MemberState::is_responding),
        "{C} is stopped: start it after the writes",
    )?;
    let has_missed_writes = lab.finished_downtimes().any(|downtime| downtime.has_missed_writes);
    require(has_missed_writes, "{C} has not missed a write yet: stop it first")?;
    lab.check_healthy_for(Duration::from_secs(1))?;
    lab.check_lag(MAX_LAG)?;
    let leader_index = lab.now.leader_index().ok_or("there is no leader")?;
    require(log_of_c(lab)?.last_index.behind(leader_index) <= MAX_LAG, "{C} has not caught up yet")
}

fn check_snapshot_received(lab: &GoalContext<'_>) -> GoalResult {
    if log_of_c(lab)?.skipped.is_empty() {
        check_c_caught_up(lab)?;
        return Err("{C} got each entry from the log: it must miss more than 5,000".into());
    }
    lab.check_healthy_for(Duration::from_secs(1))?;
    lab.check_lag(MAX_LAG)
}

fn observed_in_catch_up(lab: &GoalContext<'_>) -> Option<String> {
    let log = log_of_c(lab).ok()?;
    Some(match log.skipped.last() {
        None => format!(
            "After its absence, {{C}} had each entry up to {} in its WAL.",
            thousands(log.last_index.0)
        ),
        Some((first, last)) => format!(
            "{{C}} never got the entries {} to {}. Its WAL has a snapshot record in their place.",
            thousands(first.0),
            thousands(last.0)
        ),
    })
}

/// A lock on a lease: the countdown, a leader change, and the expiry.
static LEASES: Scenario = Scenario {
    cluster: ScenarioCluster { write_probes: false, ..ScenarioCluster::DEFAULT },
    faults: &[MakeLeader(A), ShowDiagram(DiagramKind::Leases)],
    check_symptom: |lab| {
        check_healthy(lab)?;
        require(lease_diagram(lab)?.lock_remaining.is_some(), "the worker has no lock yet")
    },
    goals: &[check_countdown, check_refilled, |lab| {
        require(without_keep_alives(lab)?.lock_remaining.is_none(), "lab/lock still exists")
    }],
    offers: &[One(StopLockHolder), One(StartLockHolder)],
    observed: observed_in_leases,
    ..scenario!("leases")
};

/// A lease that gets keep-alives never loses this many seconds.
const MIN_COUNTDOWN: u64 = 7;

fn lease_diagram<'a>(lab: &GoalContext<'a>) -> Result<&'a LeaseDiagram, &'static str> {
    let Some(Diagram::Leases(leases)) = lab.diagram else {
        return Err("the leases were not read yet");
    };
    Ok(leases)
}

fn without_keep_alives<'a>(lab: &GoalContext<'a>) -> Result<&'a LeaseDiagram, &'static str> {
    let leases = lease_diagram(lab)?;
    if leases.is_renewed { Err("the worker still sends keep-alives: pause it") } else { Ok(leases) }
}

fn check_countdown(lab: &GoalContext<'_>) -> GoalResult {
    let remaining = without_keep_alives(lab)?.lock_remaining.unwrap_or_default();
    require(remaining + MIN_COUNTDOWN <= LOCK_TTL.as_secs(), "the lease counts down: wait some seconds")
}

fn check_refilled(lab: &GoalContext<'_>) -> GoalResult {
    match without_keep_alives(lab)? {
        LeaseDiagram { refill: Some(_), .. } => Ok(()),
        LeaseDiagram { lock_remaining: None, .. } => {
            Err("the lock has expired: resume the worker (A), pause it, and try again".into())
        }
        _ => Err("the leader has not changed during the countdown".into()),
    }
}

fn observed_in_leases(lab: &GoalContext<'_>) -> Option<String> {
    let leases = lease_diagram(lab).ok()?;
    Some(match lab.step_number {
        1 => format!(
            "Without keep-alives, the lease fell to {} of {} s.",
            leases.lock_remaining?,
            LOCK_TTL.as_secs()
        ),
        2 => {
            let (before, after) = leases.refill?;
            format!(
                "The lease had {before} s left. After the leader change it had {after} s, without a \
                 keep-alive."
            )
        }
        _ => "The lease expired, and lab/lock was gone. No client had deleted it.".into(),
    })
}
