//! A row of the table of signals.

use crate::advice::next_step::{Action, FixedStep};
use crate::diagnose::finding::measurement::Unit;
use crate::diagnose::finding::{Layer, Pane};
use crate::diagnose::thresholds::LatencyThresholds;
use crate::model::log::Cause;
use crate::model::metrics::{GrpcMethod, Histogram};
use crate::model::{ClusterEvidence, MemberId, MemberView, MetricsSample, Severity};
use crate::poll::history::Sample;

/// One measured quantity of a member.
#[derive(Debug)]
pub struct Signal {
    /// The name in JSON. Tables show it with spaces.
    pub name: &'static str,
    pub layer: Layer,
    pub unit: Unit,
    /// A metric, or another place.
    pub source: &'static str,
    /// Whether only the host of the member has that source.
    pub(super) needs_host: bool,
    pub(super) scope: Scope,
    pub(super) measure: Measure,
    pub limits: Limits,
    /// From this value on, it is a note if it is three times that of the other members, or of an earlier
    /// time.
    pub compare_from: Option<f64>,
    /// From this value on, it explains why the member does not respond.
    pub stall: Option<f64>,
    /// The words after the name of the member. `{}` is the value, and `{subject}` the peer or the method.
    pub text: &'static str,
    pub meaning: &'static str,
    /// `{pid}` is the process of the member.
    pub next: &'static [FixedStep],
    /// With an action, `next` has one step.
    pub(super) action: Option<Action>,
    /// The cause under which the same problem appears in the log of etcd.
    pub cause: Option<Cause>,
    pub pane: Pane,
    /// Whether a high value can delay the member, and so explain the signals after it.
    pub can_delay: bool,
}

pub(super) const ROW: Signal = Signal {
    name: "",
    layer: Layer::Process,
    unit: Unit::Number,
    source: "",
    needs_host: false,
    scope: Scope::Member,
    measure: Measure::Level(|_, _| None),
    limits: Limits::NONE,
    compare_from: None,
    stall: None,
    text: "",
    meaning: "",
    next: &[],
    action: None,
    cause: None,
    pane: Pane::Signals,
    can_delay: true,
};

/// How many values a member has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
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
}

/// The peer or the method that a value is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    None,
    Peer(MemberId),
    Method(GrpcMethod),
}

pub(super) type ReadSample = fn(&MemberView, &Sample) -> Option<f64>;
pub(super) type Counter = fn(&MetricsSample, &Subject) -> Option<u64>;
pub(super) type ReadHistogram = for<'a> fn(&'a MetricsSample, &Subject) -> Option<&'a Histogram>;

/// How a value comes from its source.
#[derive(Clone, Copy, Debug)]
pub(super) enum Measure {
    /// A value without a history.
    Level(fn(&ClusterEvidence, &MemberView) -> Option<f64>),
    /// A value of each poll.
    Poll(ReadSample),
    /// A value of each scrape.
    Gauge(fn(&MetricsSample) -> Option<f64>),
    /// The increase of a counter in a second, times a factor.
    Rate(Counter, fn(&MetricsSample) -> Option<f64>),
    /// The increase of the first counter, divided by that of the second.
    Ratio(Counter, Counter),
    /// A quantile of a histogram.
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
    pub(super) const NONE: Self =
        Self { note: f64::INFINITY, warning: f64::INFINITY, critical: f64::INFINITY };

    pub(super) const fn note(note: f64) -> Self {
        Self { note, ..Self::NONE }
    }

    pub(super) const fn warning(note: f64, warning: f64) -> Self {
        Self { note, warning, ..Self::NONE }
    }

    pub(super) const fn of_latency(limits: &LatencyThresholds) -> Self {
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

    pub(super) fn severity(self, value: f64) -> Option<Severity> {
        self.levels().rfind(|(_, limit)| value > *limit).map(|(severity, _)| severity)
    }
}

impl Signal {
    /// Returns whether both ends of a link count the same events.
    pub fn is_of_link(&self) -> bool {
        self.scope == Scope::Link
    }

    /// Returns whether all members measure the same.
    pub fn is_of_cluster(&self) -> bool {
        self.scope == Scope::Cluster
    }

    /// Returns whether the value comes from `/metrics`.
    pub(super) fn is_scraped(&self) -> bool {
        !matches!(self.measure, Measure::Level(_) | Measure::Poll(_))
    }

    /// Returns the name with spaces.
    pub fn label(&self) -> String {
        self.name.replace('_', " ")
    }

    /// Joins the values of two peers or methods: rates are added, and otherwise the worse one counts.
    pub fn combine(&self, a: f64, b: f64) -> f64 {
        if self.unit == Unit::PerSecond { a + b } else { a.max(b) }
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
        parts.extend(self.compare_from.map(|from| format!("compared from {} on", self.unit.format(from))));
        parts.join(", ")
    }
}

#[allow(clippy::cast_precision_loss)] // values for people
pub(super) const fn float(count: u64) -> f64 {
    count as f64
}

/// The factor of a plain [`Measure::Rate`].
pub(super) const ONE: fn(&MetricsSample) -> Option<f64> = |_| Some(1.0);
