//! The values of one signal on one member, and their text.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use crate::advice::next_step::NextStep;
use crate::diagnose::finding::life::{Life, LifeStage};
use crate::diagnose::finding::measurement::Unit;
use crate::diagnose::finding::{Finding, Layer, MemberKey};
use crate::diagnose::history::shown::SeriesKey;
use crate::diagnose::signals::{Signal, Subject};
use crate::model::endpoint::parse_urls;
use crate::model::metrics::GrpcMethod;
use crate::model::metrics::quantity::{Accuracy, Quantity};
use crate::model::units::{age, time_between};
use crate::model::{
    ClusterEvidence, ClusterView, MemberGroup, MemberId, MemberView, NamedMember, Part, Sentence, Severity,
    sentence,
};

/// One of the values of a reading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Aggregate {
    #[default]
    Now,
    Worst,
    SinceStart,
}

/// Whether a reading without a problem shows that there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Judgement {
    Done,
    /// Planned work or an outage would explain a high value.
    Excused,
    /// The source cannot be read now.
    Unknown,
}

/// A signal that is or was unusual.
#[derive(Clone, Debug)]
pub(crate) struct SignalProblem {
    pub severity: Severity,
    pub life: Life,
    /// The highest value of the problem, or the number of its events. `None` if it has no times.
    pub peak: Option<Quantity>,
}

impl SignalProblem {
    pub(super) fn undated(severity: Severity) -> Self {
        Self { severity, life: Life::default(), peak: None }
    }
}

/// Why a value that is high enough for a warning is only a note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// Planned work has taken a part of the time that the value covers.
    PlannedWork,
    /// The value can be this old.
    Age(Duration),
}

/// What a sentence says beside the value of now.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Remark {
    /// The last two scrapes are this far apart, as between two commands.
    Covers(Duration),
    Doubt(Doubt),
    OthersAtMost(f64),
    Grown {
        from: f64,
        time: Duration,
    },
    WasHigher {
        value: f64,
        age: Duration,
    },
}

impl Remark {
    fn describe(self, signal: &Signal) -> String {
        let describe = |number| signal.describe_value(Quantity::exact(number));
        match self {
            Self::Covers(time) => format!("measured over the last {}", age(time)),
            Self::Doubt(Doubt::PlannedWork) => "at an unknown time, maybe during planned work".into(),
            Self::Doubt(Doubt::Age(time)) => format!("at an unknown time in the last {}", age(time)),
            Self::OthersAtMost(value) => format!("others at most {}", describe(value)),
            Self::Grown { from, time } => format!("up from {} in {}", describe(from), age(time)),
            Self::WasHigher { value, age: time } => format!("{} ago: {}", age(time), describe(value)),
        }
    }
}

/// The values of one signal on one member, in the unit of the signal. `None` means unknown.
#[derive(Clone, Debug)]
pub struct Reading {
    pub signal: &'static Signal,
    pub member: MemberKey,
    pub subject: Subject,
    /// The peer, if it is the one end that all bad links have in common.
    pub blamed_peer: Option<MemberId>,
    /// The newest level, a rate or latency of the last 30 s, or the number of events in the last hour.
    pub now: Option<Quantity>,
    /// Whether `now` covers the whole life of the process, because nothing newer is known.
    pub is_since_start: bool,
    /// For a rate or a ratio, the increase of its counter in the time that `now` covers.
    pub increase: Option<f64>,
    /// The worst sample of the last hour, with the end of its period. For events, their number.
    pub worst: Option<(Quantity, Timestamp)>,
    /// The sum of a counter, or a latency, since the start of the process.
    pub total: Option<Quantity>,
    /// A value that is high enough to explain why the member does not respond.
    pub stall: Option<Quantity>,
    pub(crate) judgement: Judgement,
    pub(crate) problem: Option<SignalProblem>,
    /// The call that its problem is about. It can be from an interval that starts before the time of `now`.
    pub(super) slowest_call: Option<Quantity>,
    pub(super) remark: Option<Remark>,
}

impl Reading {
    pub(super) fn new(signal: &'static Signal, m: &MemberView, subject: Subject) -> Self {
        Self {
            signal,
            member: MemberKey::of(m),
            subject,
            blamed_peer: None,
            now: None,
            is_since_start: false,
            increase: None,
            worst: None,
            total: None,
            stall: None,
            judgement: Judgement::Unknown,
            problem: None,
            slowest_call: None,
            remark: None,
        }
    }

    /// Returns whether a table with one value for each member counts this reading for `m`.
    pub fn is_shown_at(&self, m: &MemberView) -> bool {
        match self.blamed_peer {
            Some(peer) => m.id == Some(peer),
            None => self.member == MemberKey::of(m),
        }
    }

    /// Returns the value of now, with the line of a chart that it belongs to.
    pub(crate) fn chart_value(&self) -> Option<(SeriesKey, f64)> {
        let MemberKey::Id(own) = self.member else { return None };
        // The history knows the one line of the cluster.
        if self.signal.has_one_series() {
            return None;
        }
        Some(((self.blamed_peer.unwrap_or(own), self.signal.name), self.current()?.number))
    }

    /// Returns the value of now for a comparison. An unknown value is lower than all others.
    pub fn number(&self) -> f64 {
        self.now.map_or(f64::NEG_INFINITY, |now| now.number)
    }

    /// Like [`Self::number`], for the value in its sentence.
    pub(crate) fn stated_number(&self) -> f64 {
        self.slowest_call.map_or_else(|| self.number(), |call| call.number)
    }

    /// Returns whether it is only a note because its time or its cause is in doubt.
    pub(crate) const fn is_in_doubt(&self) -> bool {
        matches!(self.remark, Some(Remark::Doubt(_)))
    }

    /// Returns `None` unless the value was measured lately.
    pub fn current(&self) -> Option<Quantity> {
        if self.is_since_start { None } else { self.now }
    }

    pub const fn method(&self) -> Option<&GrpcMethod> {
        if let Subject::Method(method) = &self.subject { Some(method) } else { None }
    }

    /// Returns `None` if the value of now is usual.
    pub fn severity(&self) -> Option<Severity> {
        let problem = self.problem.as_ref()?;
        if problem.life.stage == LifeStage::Ended { None } else { Some(problem.severity) }
    }

    /// Returns a value with its unit.
    pub fn value(&self, aggregate: Aggregate) -> Option<(Quantity, Unit)> {
        let unit = self.signal.unit;
        match (aggregate, unit) {
            (Aggregate::Now, _) => Some((self.now?, unit)),
            (Aggregate::Worst, _) => Some((self.worst?.0, unit)),
            (Aggregate::SinceStart, Unit::Events | Unit::Seconds) => Some((self.total?, unit)),
            (Aggregate::SinceStart, Unit::PerSecond) => Some((self.total?, Unit::Number)),
            (Aggregate::SinceStart, Unit::BytesPerSecond) => Some((self.total?, Unit::Bytes)),
            (Aggregate::SinceStart, _) => None,
        }
    }

    /// Returns a value for a table, such as `>8.2 s`. `~` marks a value since the start in place of now.
    pub fn format(&self, aggregate: Aggregate) -> Option<String> {
        let (value, unit) = self.value(aggregate)?;
        // A bound is not exact anyway.
        let is_marked =
            aggregate == Aggregate::Now && self.is_since_start && value.accuracy != Accuracy::Below;
        let mark = if is_marked { "~" } else { "" };
        Some(format!("{mark}{}", unit.format_quantity(value)))
    }

    /// Returns the value in its sentence. It has words in place of `~`, so it needs no legend.
    pub fn format_stated(&self, format: fn(&Signal, Quantity) -> String) -> Option<String> {
        if let Some(call) = self.slowest_call {
            return Some(format(self.signal, call));
        }
        let span = if self.is_since_start { " since start" } else { "" };
        Some(format(self.signal, self.now?) + span)
    }

    /// Returns whether the value is unusual now, or has been critical.
    pub fn is_unusual(&self) -> bool {
        self.severity().is_some() || self.stall.is_some() || self.past_peak().is_some()
    }

    /// Returns whether a finding is about this signal, about the same problem, or about its cause.
    pub fn is_explained_by(&self, finding: &Finding) -> bool {
        let is_own = |f: &Finding| f.signal.as_ref().is_some_and(|(name, _)| *name == self.signal.name);
        if finding.parts().iter().any(is_own) {
            return true;
        }
        let layer = self.signal.layer;
        let is_same_problem = finding.layer == Some(layer) && finding.members.contains(&self.member);
        let is_effect = match layer {
            Layer::Network => finding.is_failure(),
            Layer::Raft | Layer::Requests => finding.is_failure() || finding.layer.is_some(),
            _ => false,
        };
        finding.is_problem() && (is_same_problem || is_effect)
    }

    /// Returns whether only a comparison makes the value unusual.
    pub(crate) const fn is_compared(&self) -> bool {
        matches!(self.remark, Some(Remark::OthersAtMost(_) | Remark::Grown { .. }))
    }

    /// Returns the worst latency if it was critical, which is worth showing after it is over.
    pub fn past_peak(&self) -> Option<Quantity> {
        let worst = self.worst.map(|(value, _)| value);
        if let Some(stall) = self.signal.stall
            && self.signal.is_slowest_call()
        {
            // A stall before the last hour is still in the total.
            return worst.into_iter().chain(self.total).find(|value| value.number >= stall);
        }
        if !self.signal.is_latency() {
            return None;
        }
        worst.filter(|value| value.number > self.signal.limits.critical)
    }

    /// Returns the name of the peer or of the method.
    pub fn subject_label(&self, view: &ClusterView) -> Option<String> {
        match &self.subject {
            Subject::None => None,
            Subject::Peer(id) => Some(view.name_of(*id)),
            Subject::Method(method) | Subject::Error(method, _) => Some(method.0.to_string()),
        }
    }

    /// Returns the words for `{subject}` in the texts of the signal.
    fn subject_words(&self, view: &ClusterView) -> Sentence {
        let label = self.subject_label(view).unwrap_or_default();
        if matches!(self.subject, Subject::Peer(_)) { format!("to {label}").into() } else { label.into() }
    }

    /// Returns a text such as `fsync takes about 1.2 s`.
    pub fn describe(&self, view: &ClusterView) -> String {
        let subject = self.subject_words(view);
        self.statement(view, &subject, None)
            .with_value(&self.signal.unit.format(self.stated_number()))
            .to_string()
    }

    /// Returns a text such as `fsync takes about 1.2 s on m1`.
    pub(crate) fn describe_with_member(&self, view: &ClusterView) -> Sentence {
        let subject = self.subject_words(view);
        let place = self.member.find(view).map(|m| vec![NamedMember::of(m)].into());
        self.statement(view, &subject, place).with_value(&self.signal.unit.format(self.stated_number()))
    }

    /// Like [`Self::describe`], with the value that explains a stall.
    pub fn describe_stall(&self) -> String {
        let Some(value) = self.stall else { return String::new() };
        self.fill(self.signal.text, value, "", &"".into())
            .with_value(&self.signal.unit.format(value.number))
            .to_string()
    }

    /// Returns a text such as `the leader changed 3 times`.
    pub(crate) fn describe_events(&self, view: &ClusterView, count: f64) -> String {
        let subject = self.subject_words(view);
        self.past_statement(Quantity::exact(count), &subject)
            .with_value(&self.signal.unit.format(count))
            .to_string()
    }

    /// Returns the sentence about now. No member of `place` may have a higher value than this one.
    pub fn statement(&self, view: &ClusterView, subject: &Sentence, place: Option<MemberGroup>) -> Sentence {
        let Some(now) = self.slowest_call.or(self.now) else {
            return format!("{} is unknown", self.signal.label()).into();
        };
        let end = self.describe_circumstances(view);
        let Some(place) = place else { return self.fill(self.signal.text, now, "", subject).with(end) };
        let prefix = if place.members.len() > 1 { "up to " } else { "" };
        sentence!("{}{}{}", self.fill(self.signal.text, now, prefix, subject), Part::Place(place), end)
    }

    /// Returns the end of the statement: its remark, or else the time that the value covers.
    fn describe_circumstances(&self, view: &ClusterView) -> String {
        let unit = self.signal.unit;
        if let Some(remark) = self.remark {
            return format!(" ({})", remark.describe(self.signal));
        }
        if !self.is_since_start {
            return if unit == Unit::Events { " in the last hour".into() } else { String::new() };
        }
        if unit != Unit::Events {
            return " (measured since its start)".into();
        }
        let started_at = self.member.find(view).and_then(|m| m.metrics.as_ref()?.started_at);
        format!(" since its start {} ago", age(time_between(started_at.unwrap_or(view.at), view.at)))
    }

    /// Like [`Self::statement`], in the past tense.
    pub(crate) fn past_statement(&self, peak: Quantity, subject: &Sentence) -> Sentence {
        if self.is_compared() {
            return sentence!(
                "{} rose to {}{}",
                self.signal.label(),
                self.signal.qualifier(peak.accuracy),
                Part::VALUE
            );
        }
        self.fill(self.signal.past_text, peak, "up to ", subject)
    }

    /// Replaces the placeholders of a text of the signal. `prefix` stands before an exact value.
    fn fill(&self, template: &str, value: Quantity, prefix: &str, subject: &Sentence) -> Sentence {
        let qualifier = self.signal.qualifier(value.accuracy);
        let value = match (self.signal.unit, value.accuracy) {
            (Unit::Events, _) if (0.5..1.5).contains(&value.number) => "once".into(),
            (Unit::Events, _) => sentence!("{} times", Part::VALUE),
            (_, Accuracy::Exact) => sentence!("{prefix}{qualifier}{}", Part::VALUE),
            _ => sentence!("{qualifier}{}", Part::VALUE),
        };
        Sentence::from_template(template, |name| match name {
            "bound" => Some(sentence!("{} or more", Part::VALUE)),
            "subject" => Some(subject.clone()),
            _ => Some(value.clone()),
        })
    }

    /// Returns what the user can do about a high value.
    pub fn next_step(&self, evidence: &ClusterEvidence) -> NextStep {
        let member = self.member.find(evidence);
        let mut values = Vec::new();
        if let Some(host) = member.and_then(|m| evidence.known_host(m)) {
            values.push(("pid", host.pid.to_string()));
        }
        let peer = if let Subject::Peer(id) = self.subject { evidence.member(id) } else { None };
        if let Some(url) = peer.and_then(|peer| parse_urls(&peer.peer_urls).into_iter().next()) {
            values.push(("peer_host", url.host().to_owned()));
            values.extend(url.tcp_port().map(|port| ("peer_port", port.to_string())));
        }
        let values = values.iter().map(|(name, value)| (*name, value.as_str())).collect_vec();
        let mut steps = evidence.installation().steps((self.signal.next)(), &values);
        // Only the host of the member that has measured a link can test it.
        if let Some(m) = member.filter(|m| peer.is_some() && !evidence.is_local(m)) {
            steps = steps.on(NamedMember::of(m));
        }
        steps
    }
}

/// Returns sentences about a signal: its most unusual value, why members have no value, and its meaning.
pub fn explain_values(signal: &Signal, readings: &[Reading], evidence: &ClusterEvidence) -> Vec<String> {
    let own = readings.iter().filter(|r| r.signal.name == signal.name).collect_vec();
    let mut sentences = Vec::new();
    sentences.extend(describe_most_unusual(signal, &own, evidence));
    sentences.extend(describe_missing_values(signal, &own, evidence));
    let scope = if signal.is_of_whole_process() { evidence.process_scope() } else { String::new() };
    sentences.push(format!("{}{scope}", signal.meaning));
    sentences
}

fn describe_most_unusual(signal: &Signal, readings: &[&Reading], view: &ClusterView) -> Option<String> {
    let unusual = readings.iter().filter(|r| r.is_unusual());
    let worst =
        unusual.max_by(|a, b| a.severity().cmp(&b.severity()).then(a.number().total_cmp(&b.number())));
    let Some(worst) = worst else {
        if readings.iter().any(|r| signal.limits.severity(r.number()).is_some()) {
            return Some("Not marked: it has ended, was planned, or has few samples.".into());
        }
        return None;
    };
    if worst.severity().is_none()
        && let Some(peak) = worst.past_peak()
    {
        let name = worst.member.find(view).map_or_default(MemberView::label);
        return Some(format!("The worst value of {name} was {}.", signal.describe_value(peak)));
    }
    Some(format!("Unusual: {}.", worst.describe_with_member(view)))
}

/// Neighbours with the same reason share a sentence.
fn describe_missing_values(
    signal: &Signal,
    readings: &[&Reading],
    evidence: &ClusterEvidence,
) -> Vec<String> {
    let mut missing = Vec::new();
    for m in &evidence.members {
        let of_member = readings.iter().filter(|r| r.member == MemberKey::of(m)).collect_vec();
        if of_member.iter().any(|r| r.now.is_some()) {
            continue;
        }
        let was_read = of_member.iter().any(|r| r.judgement != Judgement::Unknown);
        let reason = if was_read { "no calls now" } else { missing_reason(signal, evidence, m) };
        missing.push((m, reason));
    }
    let mut sentences = Vec::new();
    for (reason, group) in &missing.into_iter().chunk_by(|(_, reason)| *reason) {
        let names = group.map(|(m, _)| m.label()).join(", ");
        sentences.push(format!("No value for {names} ({reason})."));
    }
    sentences
}

fn missing_reason(signal: &Signal, evidence: &ClusterEvidence, m: &MemberView) -> &'static str {
    if !m.state.is_responding() {
        m.state.label()
    } else if signal.is_scraped() && (m.metrics.is_none() || m.metrics_error.is_some()) {
        "/metrics was not read"
    } else if signal.needs_host && evidence.known_host(m).is_none() {
        "needs etcdtop on that host, as root"
    } else {
        "not measured"
    }
}
