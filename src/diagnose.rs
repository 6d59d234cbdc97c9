//! Turns evidence into signals, findings and one verdict. No I/O.
//!
//! The flow goes one way, and the [`Diagnoser`] owns it for every command and screen: evidence, signals,
//! rules, findings, verdict.

mod diagnoser;
mod evidence;
mod finding;
mod flap_filter;
pub(crate) mod forecast;
mod log;
mod merge;
mod observations;
mod recent;
pub(crate) mod repair;
mod rules;
pub mod signals;
pub(crate) mod thresholds;
pub(crate) mod upgrade;
mod verdict;

pub use diagnoser::{Diagnoser, Diagnosis};
pub use evidence::{LatestSnapshot, Sources, kept_revisions};
pub use evidence::{NotRead, describe_unread_clients, list_not_read};
pub use finding::measurement::{Direction, Measurement};
pub use finding::statement::{NamedMember, Part, Statement};
pub use finding::{Finding, FindingKey, FlapPolicy, Layer, MemberKey, Pane, RuleId, SizeThreshold};
pub use recent::{RecentEvent, list_recent_events};
pub use rules::RULE_GROUPS;
pub use verdict::summary;

#[cfg(test)]
mod tests;
