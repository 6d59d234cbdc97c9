//! Rules about voters and learners.

use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::measurement::Unit;
use crate::diagnose::finding::{Pane, RuleId};
use crate::diagnose::history::series::{after, average};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, member_command};
use crate::diagnose::signals::names;
use crate::model::metrics::NOW;
use crate::model::{MemberView, Role, Sentence, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::VoterCount,
        meaning: "A cluster needs a majority of its voters. So one voter tolerates no failure, and four \
            tolerate one, as three do.",
        past: Past::Sentence("the cluster had one voter, or an even number"),
        pane: Pane::MemberDetails,
        find: voter_count,
        is_about_setup: true,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::Learner,
        meaning: "A learner receives the log, but it does not vote and does not serve linearizable reads. \
            It is promoted when it has caught up. etcd accepts the promotion from 90% of the leader's \
            index on, which can be a million entries too early. So check its lag.",
        past: Past::OfMembers("had no vote"),
        pane: Pane::MemberDetails,
        find: learners,
        ..Rule::DEFAULT
    },
];

fn voter_count(input: &Evidence<'_>, found: &mut FindingCollector) {
    // No member should be added or removed before the others work again.
    if input.view.members.iter().any(|m| m.listed && m.state.has_failed()) {
        return;
    }
    let voters = input.view.voter_count();
    let even =
        format!("{voters} voters tolerate no more failures than a cluster of {}", voters.saturating_sub(1));
    let (line, next) = match voters {
        1 => ("one voter: the cluster tolerates no failure".into(), "add two voters to tolerate one failure"),
        _ if voters == 0 || !voters.is_multiple_of(2) => return,
        2 => (even, "add a third voter"),
        _ => (even, "add or remove one voter"),
    };
    let next = match input.view.members.iter().find(|m| m.learner) {
        Some(m) => sentence!("finish adding {}, which is still a learner", m),
        None => next.into(),
    };
    found.add(Severity::Note, None, line, next);
}

fn learners(input: &Evidence<'_>, found: &mut FindingCollector) {
    for m in input.view.members.iter().filter(|m| m.role == Role::Learner) {
        // Its own finding says how to repair it.
        if m.state.has_failed() && input.view.outage().is_none() {
            continue;
        }
        let line = match m.lag {
            Some(lag) if lag > 0 => sentence!("{} is a learner with a lag of {lag} entries", m),
            _ => sentence!("{} is a learner and has no vote", m),
        };
        let promote = NextStep::new("promote the learner when it is in sync", member_command("promote", m));
        let mut next = match input.view.outage() {
            Some(_) => "repair the voters first: promoting it needs a quorum".into(),
            None => input.view.installation().learner_advice::<NextStep>(promote),
        };
        let requests = describe_requests(input, m);
        if requests.is_some() {
            next = next.then("until then, remove it from the endpoints of its clients");
        }
        found.add(Severity::Note, m.id, line, next).observations.extend(requests.map(Sentence::from));
    }
}

/// Older releases of etcd do not count the calls that a learner rejects, but all count their bytes.
fn describe_requests(input: &Evidence<'_>, learner: &MemberView) -> Option<String> {
    let id = learner.id?;
    let from = input.history.scrape_window(input.view, id, NOW).first()?.from;
    let periods = after(input.history.periods(id, names::CLIENT_WRITES), from);
    // etcdtop logs in and reads a few keys, but only at its start.
    let busy = periods.iter().skip(1).filter(|period| period.sum > 0.0).count();
    if busy < 2 || busy * 2 < periods.len() {
        return None;
    }
    let rate = Unit::BytesPerSecond.format(average(periods)?);
    Some(format!("clients send it {rate}, and a learner rejects writes, watches and linearizable reads"))
}
