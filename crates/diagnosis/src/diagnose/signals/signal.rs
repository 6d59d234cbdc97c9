//! A row of the table of signals.

use super::thresholds::LatencyThresholds;
use crate::advice::next_step::NextStep;
use crate::diagnose::finding::measurement::{Direction, Unit};
use crate::diagnose::finding::{Layer, Pane};
use crate::model::host::usage::Resource;
use crate::model::log::Cause;
use crate::model::metrics::quantity::{Accuracy, Quantity};
use crate::model::metrics::{GrpcMethod, Histogram};
use crate::model::{
    ClusterEvidence, ClusterView, MemberId, MemberView, MetricsSample, Severity, UntrustedText,
};

/// One measured quantity of a member.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools)] // independent columns of a table
pub struct Signal {
    /// The name in JSON.
    pub name: &'static str,
    /// The name in tables, if `name` with spaces is not the standard term.
    pub label: Option<&'static str>,
    /// What an unusual value means for the member, such as `slow disk`. It is the label of the finding.
    pub problem: &'static str,
    pub layer: Layer,
    pub unit: Unit,
    /// A metric, or another place.
    pub source: &'static str,
    /// Whether only the host of the member has that source.
    pub needs_host: bool,
    pub scope: Scope,
    pub(crate) measure: Measure,
    pub(crate) counter_start: CounterStart,
    /// The calls of this etcdtop, which a rate leaves out.
    pub own_calls: Counter,
    /// Whether each event is a problem of its own, as an election is. Other events come in bursts.
    pub(crate) has_separate_events: bool,
    /// Whether the history keeps short periods, for the main charts.
    pub(crate) is_detailed: bool,
    pub direction: Direction,
    pub limits: Limits,
    /// Returns whether the limits do not apply to a member now.
    pub is_harmless: fn(&MemberView) -> bool,
    /// From this value on, it is a note if it is three times that of the other members, or of an earlier
    /// time. A fast growth by this amount is a note too.
    pub compare_from: Option<f64>,
    /// From this value on, it explains why the member does not respond.
    pub stall: Option<f64>,
    /// A sentence without its member. `{}` is the value, and `{subject}` the method, or words such as `to m2`.
    /// `{bound}` is a value that can be higher.
    pub text: &'static str,
    /// The same after the problem has ended. `{}` is the peak, as in `up to 1.2 s`.
    /// Leave it empty unless `limits` has a note.
    pub past_text: &'static str,
    pub meaning: &'static str,
    /// `{pid}` is the process of the member. `{peer_host}` and `{peer_port}` are from the URL of the peer.
    pub next: fn() -> NextStep,
    /// The cause under which the same problem appears in the log of etcd.
    pub cause: Option<Cause>,
    /// A finding shows their values and files, and those of its cause.
    pub settings: &'static [&'static str],
    pub pane: Pane,
    /// The resource of its host that other programs can take. A `cause` can name it too.
    pub resource: Option<Resource>,
    /// Whether a high value can delay the member, and so explain the signals after it.
    pub can_delay: bool,
}

pub(crate) const ROW: Signal = Signal {
    name: "",
    label: None,
    problem: "",
    layer: Layer::Process,
    unit: Unit::Number,
    source: "",
    needs_host: false,
    scope: Scope::Member,
    measure: Measure::Level(|_, _| None),
    counter_start: CounterStart::Zero,
    own_calls: |_, _| None,
    has_separate_events: false,
    is_detailed: false,
    direction: Direction::HigherIsWorse,
    limits: Limits::NONE,
    is_harmless: |_| false,
    compare_from: None,
    stall: None,
    text: "",
    past_text: "",
    meaning: "",
    next: NextStep::default,
    cause: None,
    settings: &[],
    pane: Pane::Signals,
    resource: None,
    can_delay: true,
};

/// How many values a member has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Member,
    /// One, which is about the whole cluster.
    Cluster,
    /// One for each peer that responds.
    Peer,
    /// One for each peer. Both ends count the same events, and the lower count is valid.
    /// So a restart of one end does not count.
    Link,
    /// One for each gRPC method that clients have called.
    Method,
    /// One for each error code of each method.
    Error,
}

/// The value of a counter when the process starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CounterStart {
    Zero,
    /// It continues where the last process has stopped.
    RaftIndex,
    /// The counter starts at 0. It misses the elections that happened while the member was down.
    AfterElections,
}

/// The peer or the method that a value is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    None,
    Peer(MemberId),
    Method(GrpcMethod),
    Error(GrpcMethod, UntrustedText),
}

pub(crate) type ReadIndex = fn(&MemberView) -> Option<u64>;
pub type Counter = fn(&MetricsSample, &Subject) -> Option<u64>;
pub(crate) type ReadHistogram = for<'a> fn(&'a MetricsSample, &Subject) -> Option<&'a Histogram>;

/// How a value comes from its source.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Measure {
    /// A value of each view.
    Level(fn(&ClusterEvidence, &MemberView) -> Option<f64>),
    /// A value of each poll.
    Poll(fn(&MemberView) -> Option<f64>),
    /// The increase of an index of `Status` in a second.
    Progress(ReadIndex),
    /// A value of each scrape.
    Gauge(fn(&MetricsSample) -> Option<f64>),
    /// The increase of a counter in a second, times a factor.
    Rate(Counter, fn(&MetricsSample) -> Option<f64>),
    /// The increase of the first counter, divided by that of the second.
    Ratio(Counter, Counter),
    /// A quantile of a histogram. 1 is the slowest call.
    Latency(f64, ReadHistogram),
    /// The events of a counter in the last hour.
    /// The number says how many are normal for each planned restart.
    Events(Counter, f64),
}

/// A value above a limit has its severity. An infinite limit is never reached.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub note: f64,
    pub warning: f64,
    pub critical: f64,
}

impl Limits {
    pub const NONE: Self = Self { note: f64::INFINITY, warning: f64::INFINITY, critical: f64::INFINITY };

    pub const fn note(note: f64) -> Self {
        Self { note, ..Self::NONE }
    }

    pub const fn warning(note: f64, warning: f64) -> Self {
        Self { note, warning, ..Self::NONE }
    }

    pub(crate) const fn of_latency(limits: &LatencyThresholds) -> Self {
        let critical =
            if limits.critical.as_secs() == u64::MAX { f64::INFINITY } else { limits.critical.as_secs_f64() };
        Self { note: limits.note.as_secs_f64(), warning: limits.warning.as_secs_f64(), critical }
    }

    /// Returns the limits that can be reached, the lowest first.
    pub fn levels(self) -> impl DoubleEndedIterator<Item = (Severity, f64)> {
        let all = [
            (Severity::Note, self.note),
            (Severity::Warning, self.warning),
            (Severity::Critical, self.critical),
        ];
        all.into_iter().filter(|(_, limit)| limit.is_finite())
    }

    pub const fn of(self, severity: Severity) -> f64 {
        match severity {
            Severity::Note => self.note,
            Severity::Warning => self.warning,
            Severity::Critical => self.critical,
        }
    }

    /// Judges a value that was measured once, or at an unknown time. A warning needs twice the limit.
    pub(crate) fn severity_of_one_value(self, value: f64) -> Option<Severity> {
        let highest = if value > 2.0 * self.warning { Severity::Warning } else { Severity::Note };
        Some(self.severity(value)?.min(highest))
    }

    pub fn severity(self, value: f64) -> Option<Severity> {
        self.levels().rfind(|(_, limit)| value > *limit).map(|(severity, _)| severity)
    }
}

impl Signal {
    /// Returns whether a high value means that etcd waits for a resource of its host.
    pub(crate) fn is_saturation(&self) -> bool {
        self.needs_host && self.can_delay && self.layer <= Layer::Memory
    }

    /// Judges a number by itself, without its duration and its circumstances.
    pub fn severity_of(&self, number: f64) -> Option<Severity> {
        let is_stall = self.stall.is_some_and(|limit| number >= limit);
        if is_stall { Some(Severity::Critical) } else { self.limits.severity(number) }
    }

    /// Returns whether a value is five times what etcd recommends, or more.
    pub fn is_far_above_note(&self, number: f64) -> bool {
        number >= 5.0 * self.limits.note
    }

    /// Returns whether both ends of a link count the same events.
    pub(crate) fn is_of_link(&self) -> bool {
        self.scope == Scope::Link
    }

    /// Returns whether all members measure the same.
    pub fn is_of_cluster(&self) -> bool {
        self.scope == Scope::Cluster
    }

    /// Returns whether the value comes from `/metrics`.
    pub fn is_scraped(&self) -> bool {
        !matches!(self.measure, Measure::Level(_) | Measure::Poll(_) | Measure::Progress(_))
    }

    /// Returns whether the value is the CPU or memory of the process, which can be more than etcd, as in k3s.
    pub(crate) fn is_of_whole_process(&self) -> bool {
        self.is_scraped() && matches!(self.layer, Layer::Cpu | Layer::Memory)
    }

    /// Returns the name in tables.
    pub fn label(&self) -> String {
        match self.label {
            Some(label) => label.to_owned(),
            None => self.name.replace('_', " "),
        }
    }

    /// Returns the label with the quantile of a latency, such as `fsync p99`.
    pub fn title(&self) -> String {
        match self.measure {
            Measure::Latency(0.99, _) => format!("{} p99", self.label()),
            _ => self.label(),
        }
    }

    /// Returns the word before a value in a sentence. A latency that is no bound is interpolated in a
    /// bucket of a histogram, and can be wrong by a factor of two.
    pub(crate) const fn qualifier(&self, accuracy: Accuracy) -> &'static str {
        match accuracy {
            Accuracy::Above => "over ",
            Accuracy::Below => "under ",
            Accuracy::Exact if self.is_latency() => "about ",
            Accuracy::Exact => "",
        }
    }

    /// Returns a value for a sentence, such as `about 1.2 s` or `>8.2 s`.
    pub fn describe_value(&self, value: Quantity) -> String {
        let word = if value.accuracy == Accuracy::Exact { self.qualifier(value.accuracy) } else { "" };
        format!("{word}{}", self.unit.format_quantity(value))
    }

    pub(crate) fn is_of_method(&self) -> bool {
        matches!(self.scope, Scope::Method | Scope::Error)
    }

    /// Returns whether the history has one series for all members.
    pub(crate) fn has_one_series(&self) -> bool {
        self.is_of_cluster() && matches!(self.measure, Measure::Progress(_))
    }

    pub const fn is_latency(&self) -> bool {
        matches!(self.measure, Measure::Latency(..))
    }

    pub(crate) const fn is_ratio(&self) -> bool {
        matches!(self.measure, Measure::Ratio(..))
    }

    pub(crate) const fn is_slowest_call(&self) -> bool {
        matches!(self.measure, Measure::Latency(1.0, _))
    }

    pub(crate) const fn is_round_trip(&self) -> bool {
        self.is_latency() && matches!(self.scope, Scope::Peer)
    }

    pub(crate) const fn can_be_unusual(&self) -> bool {
        self.limits.note.is_finite() || self.compare_from.is_some()
    }

    /// Returns whether etcd only repeats an old value: the last round trip to a peer that is down.
    pub(crate) fn is_frozen(&self, view: &ClusterView, subject: &Subject) -> bool {
        let Subject::Peer(id) = subject else { return false };
        self.is_latency()
            && view.member(*id).is_some_and(|peer| peer.state.has_problem() && !peer.state.is_responding())
    }

    /// Returns the peers, methods or errors for which a member has a value.
    pub fn subjects(
        &self,
        view: &ClusterView,
        m: &MemberView,
        sample: Option<&MetricsSample>,
    ) -> Vec<Subject> {
        let peers = view.members.iter().filter(|peer| peer.listed && peer.id != m.id);
        let methods = sample.into_iter().flat_map(|sample| &sample.methods);
        match self.scope {
            Scope::Member | Scope::Cluster => vec![Subject::None],
            Scope::Peer | Scope::Link => peers.filter_map(|peer| peer.id.map(Subject::Peer)).collect(),
            Scope::Method => methods.map(|(method, _)| Subject::Method(method.clone())).collect(),
            Scope::Error => methods
                .flat_map(|(method, calls)| {
                    calls.errors.iter().map(|(code, _)| Subject::Error(method.clone(), code.clone()))
                })
                .collect(),
        }
    }

    /// Returns a text such as `note above 10 ms, warning above 500 ms`. It is empty without limits.
    pub fn describe_limits(&self) -> String {
        let levels = self
            .limits
            .levels()
            .filter(|(severity, limit)| *severity > Severity::Note || *limit < self.limits.warning);
        let mut parts: Vec<_> = levels
            .map(|(severity, limit)| format!("{} above {}", severity.as_str(), self.unit.format(limit)))
            .collect();
        if let Some(from) = self.compare_from {
            parts.push(format!("compared from {} on", self.unit.format(from)));
        }
        parts.join(", ")
    }
}

#[allow(clippy::cast_precision_loss)] // values for people
pub(crate) const fn float(count: u64) -> f64 {
    count as f64
}

/// The factor of a plain [`Measure::Rate`].
pub(crate) const ONE: fn(&MetricsSample) -> Option<f64> = |_| Some(1.0);
