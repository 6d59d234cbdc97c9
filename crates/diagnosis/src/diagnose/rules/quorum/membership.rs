//! Notes about the number of voters, and about learners.
//!
//! - One voter, or an even number of voters, is a note. There is none while a member has failed.
//! - Each learner is a note. A learner that has failed gets it only during an outage.
//!
//! Example: two voters and a learner give both notes.
//! Their steps are to finish adding the learner, and to promote it.

use crate::advice::change::{Change, harmless};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::measurement::Unit;
use crate::diagnose::finding::{Pane, RuleId};
use crate::diagnose::history::series::{after, average};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, member_command};
use crate::diagnose::signals::names;
use crate::model::metrics::NOW;
use crate::model::{ClusterView, MemberView, Role, Sentence, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::VoterCount,
        label: "voter count",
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
        label: "no vote",
        meaning: "A learner receives the log, but it does not vote and does not serve linearizable reads. \
            It is promoted when it has caught up. etcd accepts the promotion from 90% of the leader's \
            index on, which can be a million entries too early. So check its lag.",
        past: Past::OfMembers("had no vote"),
        pane: Pane::MemberDetails,
        find: learners,
        ..Rule::DEFAULT
    },
];

fn voter_count(input: &RuleInput<'_>, found: &mut FindingCollector) {
    // No member should be added or removed before the others work again.
    if input.evidence.members.iter().any(|m| m.listed && m.state.has_failed()) {
        return;
    }
    let voters = input.evidence.voter_count();
    let line = if voters == 1 {
        "one voter: the cluster tolerates no failure".to_owned()
    } else if voters > 0 && voters.is_multiple_of(2) {
        format!("{voters} voters tolerate no more failures than a cluster of {}", voters - 1)
    } else {
        return;
    };
    found.add(Severity::Note, None, line, Change::new(advise_on_voter_count(input.evidence)).measured());
}

fn advise_on_voter_count(view: &ClusterView) -> Sentence {
    if let Some(learner) = view.members.iter().find(|m| m.learner) {
        return sentence!("finish adding {}, which is still a learner", learner);
    }
    match view.voter_count() {
        1 => "add two voters to tolerate one failure".into(),
        2 => "add a third voter".into(),
        _ => "add or remove one voter".into(),
    }
}

fn learners(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for m in input.evidence.members.iter().filter(|m| m.role == Role::Learner) {
        // Its own finding says how to repair it.
        if m.state.has_failed() && input.evidence.outage().is_none() {
            continue;
        }
        let line = match m.lag {
            Some(1) => sentence!("{} is a learner with a lag of 1 entry", m),
            Some(lag) if lag > 0 => sentence!("{} is a learner with a lag of {lag} entries", m),
            _ => sentence!("{} is a learner and has no vote", m),
        };
        let promote = Change::new("promote the learner when it is in sync")
            .by(member_command("promote", m))
            .only_if("if it should vote");
        let mut next = match input.evidence.outage() {
            Some(_) => harmless!("wait until the voters work again: promoting it needs a quorum"),
            None => input.evidence.installation().learner_advice(promote.into()).measured(),
        };
        let requests = describe_requests(input, m);
        if requests.is_some() {
            next =
                next.then(Change::new("until then, remove it from the endpoints of its clients").measured());
        }
        found.add(Severity::Note, m.id, line, next).observations.extend(requests.map(Sentence::from));
    }
}

/// Older releases of etcd do not count the calls that a learner rejects, but all count their bytes.
fn describe_requests(input: &RuleInput<'_>, learner: &MemberView) -> Option<String> {
    let id = learner.id?;
    let from = input.history.scrape_window(input.evidence, id, NOW).first()?.from;
    let periods = after(input.history.periods(id, names::CLIENT_WRITES), from);
    // etcdtop logs in and reads a few keys, but only at its start.
    let busy_count = periods.iter().skip(1).filter(|period| period.sum > 0.0).count();
    let is_mostly_busy = busy_count >= 2 && busy_count * 2 >= periods.len();
    if !is_mostly_busy {
        return None;
    }
    let rate = Unit::BytesPerSecond.format(average(periods)?);
    Some(format!("clients send it {rate}, and a learner rejects writes, watches and linearizable reads"))
}
