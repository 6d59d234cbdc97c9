//! The values of one signal on one member, and their text.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::signal::{Signal, Subject};
use crate::advice::next_step::NextStep;
use crate::diagnose::finding::measurement::Unit;
use crate::diagnose::finding::{Layer, MemberKey};
use crate::model::units::{age, time_between};
use crate::model::{ClusterEvidence, ClusterView, MemberView, Severity};

/// The recent past.
pub const RECENT: Duration = Duration::from_secs(3_600);

/// The time that a value covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Period {
    #[default]
    Now,
    /// The worst value that etcdtop has seen in the last hour.
    Worst,
    /// A sum, or the slowest call, since the start of the process.
    SinceStart,
}

/// The values of one signal on one member, in the unit of the signal.
#[derive(Clone, Debug)]
pub struct Reading {
    pub signal: &'static Signal,
    pub member: MemberKey,
    pub subject: Subject,
    /// The value of the last minute. For events, their number in the last hour.
    pub now: f64,
    /// Whether `now` is the usual value or the sum since the start of the process, because nothing newer is
    /// known.
    pub is_since_start: bool,
    /// The highest value that etcdtop has seen in the last hour, with its time. For events, the last of them.
    pub worst: Option<(f64, Timestamp)>,
    /// Since the start of the process: the sum of a counter, or the slowest call.
    pub total: Option<f64>,
    /// The value has been unusual since this time, or longer.
    pub since: Option<Timestamp>,
    /// `None` if the value is usual.
    pub severity: Option<Severity>,
    pub is_over: bool,
    /// Why a value within its limits is unusual, such as `others at most 200`.
    pub comparison: Option<String>,
    /// The highest value of the last minute.
    pub(super) peak: f64,
}

impl Reading {
    pub(super) fn new(signal: &'static Signal, m: &MemberView, subject: Subject) -> Self {
        Self {
            signal,
            member: MemberKey::of(m),
            subject,
            now: 0.0,
            is_since_start: false,
            worst: None,
            total: None,
            since: None,
            severity: None,
            is_over: false,
            comparison: None,
            peak: 0.0,
        }
    }

    /// Returns the value with its unit, or `None` if the signal has none for this period.
    pub fn value(&self, period: Period) -> Option<(f64, Unit)> {
        let unit = self.signal.unit;
        match (period, unit) {
            (Period::Now, _) => Some((self.now, unit)),
            (Period::Worst, _) => Some((self.worst.map_or(self.now, |(worst, _)| worst.max(self.now)), unit)),
            (Period::SinceStart, Unit::Events | Unit::Seconds) => Some((self.total?, unit)),
            (Period::SinceStart, Unit::PerSecond) => Some((self.total?, Unit::Number)),
            (Period::SinceStart, Unit::BytesPerSecond) => Some((self.total?, Unit::Bytes)),
            (Period::SinceStart, _) => None,
        }
    }

    /// Returns whether the value is unusual now, or has been critical.
    pub fn is_unusual(&self) -> bool {
        self.severity.is_some() || self.is_stall() || self.past_peak().is_some()
    }

    /// Returns whether the value is high enough to explain why the member does not respond.
    pub fn is_stall(&self) -> bool {
        self.signal.stall.is_some_and(|limit| self.peak >= limit)
    }

    /// Returns the worst value if it was critical, which is worth showing after it is over.
    pub fn past_peak(&self) -> Option<f64> {
        let slowest = if self.signal.unit == Unit::Seconds { self.total } else { None };
        let worst = self.worst.map(|(value, _)| value).into_iter().chain(slowest).reduce(f64::max)?;
        (worst > self.signal.limits.critical).then_some(worst)
    }

    /// Returns the name of the peer or of the method.
    pub fn subject_label(&self, view: &ClusterView) -> Option<String> {
        match &self.subject {
            Subject::None => None,
            Subject::Peer(id) => Some(view.name_of(*id)),
            Subject::Method(method) => Some(method.0.to_string()),
        }
    }

    /// Returns a text such as `fsync takes 1.2 s`.
    pub fn describe(&self, view: &ClusterView) -> String {
        self.describe_with(view, &self.subject_label(view).unwrap_or_default())
    }

    /// Like [`Self::describe`], with another text for the peer or the method.
    pub fn describe_with(&self, view: &ClusterView, subject: &str) -> String {
        let text = self.sentence(self.now, subject);
        let started_at = self.member.find(view).and_then(|m| m.metrics.as_ref()?.started_at);
        let uptime = age(time_between(started_at.unwrap_or(view.at), view.at));
        match (self.signal.unit, &self.comparison) {
            (_, Some(comparison)) => format!("{text} ({comparison})"),
            (Unit::Events, _) if self.is_since_start => format!("{text} since its start {uptime} ago"),
            (Unit::Events, _) => {
                format!("{text} in the last hour{}", if self.is_over { " (this has ended)" } else { "" })
            }
            _ if self.is_since_start => format!("{text} (usual value since its start)"),
            _ if self.is_over => format!("{text} (this has ended)"),
            _ => text,
        }
    }

    /// Like [`Self::describe`], with the highest value of the last minute.
    pub fn describe_peak(&self) -> String {
        self.sentence(self.peak, "")
    }

    fn sentence(&self, value: f64, subject: &str) -> String {
        let value = match (self.signal.unit, self.signal.unit.format(value)) {
            (Unit::Events, count) if count == "1" => "once".into(),
            (Unit::Events, count) => format!("{count} times"),
            (_, value) => value,
        };
        self.signal.text.replace("{}", &value).replace("{subject}", subject)
    }

    /// Returns what the user can do about a high value.
    pub fn next_step(&self, view: &ClusterEvidence) -> NextStep {
        if let Some(action) = &self.signal.action
            && let [step] = self.signal.next
        {
            return NextStep::with_action(step.text, action.clone());
        }
        let host = self.member.find(view).and_then(|m| view.known_host(m));
        let pid = host.map_or_else(|| "PID".into(), |host| host.pid.to_string());
        let file_limit = view.installation().row().file_limit;
        NextStep::from(self.signal.next)
            .map_texts(|text| text.replace("{pid}", &pid).replace("{file_limit}", file_limit))
    }
}

/// Returns sentences about a signal: its most unusual value, why members have no value, and its meaning.
pub fn explain_values(signal: &Signal, readings: &[Reading], view: &ClusterEvidence) -> String {
    let own = readings.iter().filter(|r| r.signal.name == signal.name).collect_vec();
    let mut text = String::new();
    let unusual = own.iter().filter(|r| r.is_unusual());
    if let Some(worst) = unusual.max_by(|a, b| a.severity.cmp(&b.severity).then(a.now.total_cmp(&b.now))) {
        let name = worst.member.find(view).map(MemberView::label).unwrap_or_default();
        text = match (worst.severity, worst.past_peak()) {
            (None, Some(peak)) => format!("{name}: up to {} earlier. ", signal.unit.format(peak)),
            _ => format!("{name}: {}. ", worst.describe(view)),
        };
    } else if own.iter().any(|r| signal.limits.severity(r.now).is_some()) {
        text += "Not marked: few samples, or planned work. ";
    }
    let missing = view.members.iter().filter(|m| own.iter().all(|r| r.member != MemberKey::of(m)));
    for (reason, members) in &missing.chunk_by(|m| missing_reason(signal, view, m)) {
        text += &format!("No value for {} ({reason}). ", members.map(MemberView::label).join(", "));
    }
    text += signal.meaning;
    if signal.is_scraped() && matches!(signal.layer, Layer::Cpu | Layer::Memory) {
        text += &view.process_scope();
    }
    text
}

fn missing_reason(signal: &Signal, view: &ClusterEvidence, m: &MemberView) -> &'static str {
    if !m.state.is_responding() {
        m.state.label()
    } else if signal.is_scraped() && (m.metrics.is_none() || m.metrics_error.is_some()) {
        "/metrics was not read"
    } else if signal.needs_host && view.known_host(m).is_none() {
        "needs etcdtop on that host, as root"
    } else {
        "not measured"
    }
}
