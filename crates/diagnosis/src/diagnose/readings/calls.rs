//! The calls of clients, by method.

use itertools::Itertools;

use super::reading::Reading;
use crate::diagnose::finding::MemberKey;
use crate::diagnose::finding::measurement::Unit;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::history::series::{after, increase};
use crate::diagnose::signals::{Subject, names};
use crate::model::metrics::quantity::Quantity;
use crate::model::metrics::{GrpcMethod, NOW};
use crate::model::{ClusterView, Order, Ordered, UntrustedText};

/// Rarer calls are left out, unless they fail.
const MIN_RATE: f64 = 0.05;
/// A few calls fail on a healthy cluster too: a client that exits cancels its call. Their share says nothing.
const MIN_ERRORS: f64 = 10.0;
/// Calls per second. An etcdtop makes about one. A higher rate than this comes from a client in a loop.
const MAX_POLLING_RATE: f64 = 20.0;

/// Returns whether the reading is about the calls with which etcdtop watches the member.
pub(super) fn is_own_polling(reading: &Reading) -> bool {
    reading.method().is_some_and(GrpcMethod::is_monitoring) && reading.number() <= MAX_POLLING_RATE
}

/// The `RangeStream` calls of the busiest member. Only `/metrics` shows them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct StreamedReads {
    /// Calls per second.
    pub rate: f64,
    /// The p99 of their duration. etcd measures it only with `--metrics=extensive`.
    pub time: Option<Quantity>,
}

impl StreamedReads {
    /// Returns `None` if no client has made such a call, or if no rate is known.
    pub fn find<'a>(readings: impl Iterator<Item = &'a Reading>) -> Option<Self> {
        let own = readings.filter(|r| r.method().is_some_and(GrpcMethod::is_streamed_read)).collect_vec();
        let highest = |name: &str| {
            own.iter().filter(|r| r.signal.name == name).filter_map(|r| r.current()).reduce(Quantity::max)
        };
        Some(Self { rate: highest(names::CALLS)?.number, time: highest(names::CALL_TIME) })
    }

    /// Returns a text such as `RangeStream 0.2/s, p99 1.2 s`.
    pub fn label(&self) -> String {
        let mut text = format!("RangeStream {}", Unit::PerSecond.format(self.rate));
        text.extend(self.time.map(|time| format!(", p99 {}", Unit::Seconds.format_quantity(time))));
        text
    }

    /// Returns the label, and says which facts etcd does not give.
    pub fn describe(&self) -> String {
        let mut text = format!("{}: etcd does not log these reads or their keys", self.label());
        if self.time.is_none() && self.rate > 0.0 {
            text += ". Their duration needs --metrics=extensive";
        }
        text
    }
}

/// The calls of one method on all members.
#[derive(Debug)]
pub struct MethodCalls<'a> {
    /// A name such as `Range`.
    pub name: &'a str,
    /// A member that has never had such a call has no reading.
    pub readings: Vec<&'a Reading>,
    /// The commonest error, such as `Unavailable`, with its share of the calls on the worst member.
    pub error: Option<(&'a UntrustedText, f64)>,
    /// Calls per second on the busiest member.
    rate: f64,
}

/// Returns the methods with failures first, and then the busiest.
pub fn calls_by_method<'a>(
    all: &'a [Reading],
    view: &ClusterView,
    history: &'a ClusterHistory,
) -> Vec<MethodCalls<'a>> {
    let calls = all
        .iter()
        .filter(|r| r.signal.name == names::CALLS && r.now.is_some())
        .ordered_by_key(|r| &r.subject)
        .collect_vec();
    let mut methods = Vec::new();
    for readings in calls.chunk_by(|a, b| a.subject == b.subject) {
        let subject = &readings[0].subject;
        let Subject::Method(method) = subject else { continue };
        let errors = readings.iter().filter_map(|r| commonest_error(r, view, history));
        methods.push(MethodCalls {
            name: method.0.rsplit('/').next().unwrap_or_default(),
            readings: readings.to_vec(),
            error: errors.max_by(|a, b| a.1.total_cmp(&b.1)),
            rate: readings.iter().map(|r| r.number()).fold(0.0, f64::max),
        });
    }
    methods.retain(|method| method.rate >= MIN_RATE || method.error.is_some());
    methods.order_by(|a, b| b.rate.total_cmp(&a.rate));
    methods.order_by_key(|method| method.error.is_none());
    methods
}

fn commonest_error<'a>(
    calls: &Reading,
    view: &ClusterView,
    history: &'a ClusterHistory,
) -> Option<(&'a UntrustedText, f64)> {
    let (&MemberKey::Id(id), Subject::Method(method)) = (&calls.member, &calls.subject) else { return None };
    let from = history.scrape_window(view, id, NOW).first()?.from;
    let all = increase(after(history.periods_of(id, names::CALLS, &calls.subject), from));
    let mut shares = Vec::new();
    for subject in history.subjects(id, names::CALL_ERRORS) {
        let count = increase(after(history.periods_of(id, names::CALL_ERRORS, subject), from));
        if let Subject::Error(other, code) = subject
            && other == method
            && count >= MIN_ERRORS
        {
            shares.push((code, count / all.max(count)));
        }
    }
    shares.into_iter().max_by(|a, b| a.1.total_cmp(&b.1))
}
