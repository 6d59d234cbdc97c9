//! Follows the log file of each member, and keeps the lines of the last election.
//!
//! Each event belongs to the term that the election is for. So a pre-vote in term 3 belongs to term 4.
//! An election is over when it has a winner, or when a member follows the old leader again.
//! After that, the first event of a term without a leader starts the next election.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Seek, SeekFrom};
use std::mem::discriminant;

use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;

use super::member::ObservedMember;
use crate::lab::view::election::ElectionEvent::{
    Candidate, Fault, Follows, Leads, PreVote, PreVoteFor, Refuses, StepsDown, TakesOver, VoteFor,
};
use crate::lab::view::election::{Election, ElectionEvent, ElectionRow};
use crate::model::{Ordered, Term};
use crate::os::files;

/// The longest election timeout of a lesson is 12 s. An older fault has not caused the election.
const MAX_FAULT_AGE: SignedDuration = SignedDuration::from_secs(15);

#[derive(Clone, Debug)]
struct LoggedEvent {
    at: Option<Timestamp>,
    member: String,
    term: u64,
    /// It names other members by their ids.
    event: ElectionEvent,
    attempt: u32,
}

impl LoggedEvent {
    /// Without times, the protocol gives the order.
    const fn order(&self) -> (Option<Timestamp>, u64, u8) {
        let phase = match self.event {
            Fault(_) => 0,
            StepsDown | TakesOver => 1,
            PreVote => 2,
            PreVoteFor(_) => 3,
            Candidate(_) => 4,
            VoteFor(_) | Refuses(_) => 5,
            Leads { .. } => 6,
            Follows(_) => 7,
        };
        (self.at, self.term, phase)
    }
}

/// What the earlier lines of one member have said.
#[derive(Default)]
struct LogReader {
    offset: u64,
    id: String,
    term: u64,
    votes: u32,
}

#[derive(Deserialize)]
struct JsonLine {
    ts: Timestamp,
    msg: String,
}

impl LogReader {
    fn read_new(&mut self, member: &ObservedMember) -> Vec<LoggedEvent> {
        let mut events = Vec::new();
        let Ok(mut file) = files::open(&member.log) else { return events };
        if file.seek(SeekFrom::Start(self.offset)).is_err() {
            return events;
        }
        let mut reader = BufReader::new(file);
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line).is_ok() && line.ends_with(b"\n") {
            self.offset += line.len() as u64;
            events.extend(self.read_line(&member.name, &String::from_utf8_lossy(&line)));
            line.clear();
        }
        events
    }

    fn read_line(&mut self, member: &str, line: &str) -> Option<LoggedEvent> {
        let (at, message) = if line.starts_with("raft20") {
            (None, line.split_once(": ")?.1.trim_end().to_owned())
        } else if line.contains("\"raft\"") {
            let JsonLine { ts, msg } = serde_json::from_str(line).ok()?;
            (Some(ts), msg)
        } else {
            return None;
        };
        let (id, text) = message.trim_start_matches("raft.node: ").split_once(' ')?;
        if let Some(term) = word_after(text, " at term ").and_then(|term| term.parse().ok()) {
            self.term = term;
        }
        if text.contains(" MsgVoteResp votes") {
            self.votes = word_after(text, "has received ")?.parse().ok()?;
        }
        let (event, is_about_next_term) = self.find_event(id, text)?;
        id.clone_into(&mut self.id);
        let term = self.term + u64::from(is_about_next_term);
        Some(LoggedEvent { at, member: member.into(), term, event, attempt: 1 })
    }

    /// Also returns whether the event is about the term after that of the member.
    fn find_event(&self, id: &str, text: &str) -> Option<(ElectionEvent, bool)> {
        let other = |words| word_after(text, words).map(str::to_owned);
        let term = Term(self.term);
        Some(if text.starts_with("became pre-candidate") {
            (PreVote, true)
        } else if text.starts_with("became candidate") {
            (Candidate(term), false)
        } else if text.starts_with("became leader") {
            (Leads { term, votes: self.votes }, false)
        } else if text.starts_with("stepped down to follower") {
            (StepsDown, true)
        } else if text.contains("received MsgTimeoutNow") {
            (TakesOver, true)
        } else if let Some(candidate) = other("cast MsgPreVote for ") {
            (PreVoteFor(candidate), true)
        } else if let Some(candidate) = other("cast MsgVote for ") {
            (VoteFor(candidate), false)
        } else if let Some(candidate) = other("ed MsgPreVote from ") {
            (Refuses(candidate), true)
        } else if let Some(candidate) = other("rejected MsgVote from ") {
            (Refuses(candidate), false)
        } else {
            let leader =
                if text.starts_with("changed leader") { other(" to ") } else { other("elected leader ") };
            (Follows(leader.filter(|leader| leader != id)?), false)
        })
    }
}

fn word_after<'a>(text: &'a str, words: &str) -> Option<&'a str> {
    text.split_once(words)?.1.split([' ', ',']).next()
}

#[derive(Default)]
pub(super) struct ElectionFollower {
    readers: BTreeMap<String, LogReader>,
    /// The newest leader and its term.
    leader: Option<(String, u64)>,
    /// The same before the election of `events`.
    old_leader: Option<(String, u64)>,
    events: Vec<LoggedEvent>,
    /// When the first line of `events` was read or logged.
    started_at: Timestamp,
    is_over: bool,
}

impl ElectionFollower {
    /// Returns `None` while the cluster has its first leader.
    pub(super) fn read(&mut self, members: &[&ObservedMember]) -> Option<Election> {
        let mut new = Vec::new();
        for member in members {
            new.extend(self.readers.entry(member.name.clone()).or_default().read_new(member));
        }
        let faults = members.iter().filter_map(|m| m.fault.map(|(at, fault)| (m.name.as_str(), at, fault)));
        self.add_all(new, &faults.collect_vec());
        self.election()
    }

    fn add_all(&mut self, new: Vec<LoggedEvent>, faults: &[(&str, Timestamp, &str)]) {
        // A member that is cut off keeps an election going, so the next fault is a part of it.
        if !self.is_over
            && let Some(last) = self.events.last()
        {
            self.add_faults(faults, last.at.is_some(), last.term);
        }
        for event in new.into_iter().ordered_by_key(LoggedEvent::order) {
            // A member that has hung answers the old requests in its socket. These lines lack their term.
            if self.is_over && matches!(event.event, PreVoteFor(_) | Refuses(_)) {
                continue;
            }
            let won_term = self.leader.as_ref().map_or(0, |(_, term)| *term);
            if event.term > won_term && self.is_over {
                self.start(&event, faults);
            }
            match event.event {
                Leads { .. } if event.term > won_term => {
                    self.leader = Some((event.member.clone(), event.term));
                    self.is_over = true;
                }
                // A restore has started the terms again.
                Leads { .. } => {
                    self.leader = Some((event.member.clone(), event.term));
                    self.old_leader = None;
                    self.is_over = true;
                }
                Follows(_) if event.term == won_term => self.is_over = true,
                _ => {}
            }
            self.add(event);
        }
    }

    fn start(&mut self, first: &LoggedEvent, faults: &[(&str, Timestamp, &str)]) {
        self.old_leader.clone_from(&self.leader);
        self.is_over = false;
        self.events.clear();
        self.started_at = first.at.unwrap_or_else(Timestamp::now);
        let earlier = faults.iter().copied().filter(|(_, at, _)| *at <= self.started_at).collect_vec();
        self.add_faults(&earlier, first.at.is_some(), 0);
    }

    fn add_faults(&mut self, faults: &[(&str, Timestamp, &str)], has_times: bool, term: u64) {
        for &(member, at, fault) in faults {
            let event = Fault(fault.into());
            let is_known = self.events.iter().any(|e| e.member == member && e.event == event);
            if !is_known && self.started_at.duration_since(at) <= MAX_FAULT_AGE {
                let at = if has_times { Some(at) } else { None };
                self.events.push(LoggedEvent { at, member: member.into(), term, event, attempt: 1 });
            }
        }
    }

    /// A member that is cut off tries for ever, so only its first and its last attempt stay.
    fn add(&mut self, mut event: LoggedEvent) {
        let kind = discriminant(&event.event);
        let same =
            self.events.iter().rposition(|e| e.member == event.member && discriminant(&e.event) == kind);
        if let Some(at) = same {
            event.attempt = self.events[at].attempt + 1;
            if event.attempt > 2 {
                self.events.remove(at);
            }
        }
        self.events.push(event);
    }

    fn election(&self) -> Option<Election> {
        let (old_leader, old_term) = self.old_leader.clone()?;
        let events = self.events.iter().cloned().ordered_by_key(LoggedEvent::order).collect_vec();
        let start = events.first()?.at;
        let rows = events.into_iter().map(|LoggedEvent { at, member, mut event, attempt, .. }| {
            if let PreVoteFor(id) | VoteFor(id) | Refuses(id) | Follows(id) = &mut event
                && let Some((name, _)) = self.readers.iter().find(|(_, reader)| reader.id == *id)
            {
                id.clone_from(name);
            }
            let after =
                at.zip(start).and_then(|(at, start)| at.duration_since(start).as_millis().try_into().ok());
            ElectionRow { after, member, event, attempt }
        });
        Some(Election { old_term: Term(old_term), old_leader, rows: rows.collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(millisecond: i64) -> Timestamp {
        Timestamp::from_millisecond(millisecond).unwrap()
    }

    /// The id of m1 is a1.
    fn log(
        follower: &mut ElectionFollower,
        lines: &[(i64, &str)],
        faults: &[(&str, Timestamp, &str)],
    ) -> Vec<(u64, String)> {
        let events = lines.iter().filter_map(|(at, message)| {
            let name = format!("m{}", &message.trim_start_matches("raft.node: ")[1..2]);
            let line = serde_json::json!({"logger": "raft", "ts": time(*at), "msg": message});
            follower.readers.entry(name.clone()).or_default().read_line(&name, &line.to_string())
        });
        let events = events.collect();
        follower.add_all(events, faults);
        let rows = follower.election().into_iter().flat_map(|election| election.rows);
        rows.map(|row| (row.after.unwrap(), format!("{} {:?} {}", row.member, row.event, row.attempt)))
            .collect()
    }

    #[test]
    fn fault_during_a_failed_election_has_its_row() {
        let mut follower = ElectionFollower::default();
        let faults = [("m3", time(500), "cut off"), ("m1", time(60_000), "killed")];
        let lines = [(0, "a1 became leader at term 2"), (2_000, "a3 became pre-candidate at term 2")];
        log(&mut follower, &lines, &faults[..1]);
        log(&mut follower, &[(69_000, "a2 became leader at term 3")], &faults);
        assert_eq!(follower.election().unwrap().time_without_leader(), Some(9_000));
    }

    #[test]
    fn failed_election_stays_until_the_next_one() {
        let mut follower = ElectionFollower::default();
        assert_eq!(log(&mut follower, &[(0, "a1 became leader at term 2")], &[]), []);
        let tries = [2_000, 3_000, 4_000].map(|at| (at, "a3 became pre-candidate at term 2"));
        let rows = log(&mut follower, &tries, &[("m3", time(500), "cut off")]);
        let expected = [(0, r#"m3 Fault("cut off") 1"#), (1_500, "m3 PreVote 1"), (3_500, "m3 PreVote 3")];
        assert_eq!(rows, expected.map(|(after, row)| (after, row.into())));
        assert_eq!(log(&mut follower, &[(5_000, "raft.node: a3 elected leader a1 at term 2")], &[]).len(), 4);

        let won = [
            (
                61_200,
                "a3 [logterm: 2, index: 8, vote: a1] cast MsgPreVote for a2 [logterm: 2, index: 8] at term 2",
            ),
            (61_199, "a2 became pre-candidate at term 2"),
            (61_201, "a2 became candidate at term 3"),
            (61_202, "a2 has received 2 MsgVoteResp votes and 0 vote rejections"),
            (61_203, "a2 became leader at term 3"),
            (61_203, "raft.node: a2 elected leader a2 at term 3"),
            (70_000, "raft.node: a1 changed leader from a1 to a2 at term 3"),
            (
                70_001,
                "a1 [logterm: 2, index: 8, vote: 0] cast MsgPreVote for a2 [logterm: 2, index: 8] at term 3",
            ),
            (
                70_001,
                "a1 [logterm: 3, index: 9, vote: 0] rejected MsgPreVote from a2 [logterm: 2, index: 8] at term 3",
            ),
        ];
        let expected = [
            (0, r#"m1 Fault("hung") 1"#),
            (1_199, "m2 PreVote 1"),
            (1_200, r#"m3 PreVoteFor("m2") 1"#),
            (1_201, "m2 Candidate(Term(3)) 1"),
            (1_203, "m2 Leads { term: Term(3), votes: 2 } 1"),
            (10_000, r#"m1 Follows("m2") 1"#),
        ];
        let rows = log(&mut follower, &won, &[("m1", time(60_000), "hung")]);
        assert_eq!(rows, expected.map(|(after, row)| (after, row.into())));
        assert_eq!(follower.election().unwrap().time_without_leader(), Some(1_203));
        assert_eq!(log(&mut follower, &[(90_000, "a3 became leader at term 2")], &[]), []);
    }
}
