//! Plain data about a cluster, and pure functions on it. No I/O.

pub(crate) mod cluster;
pub mod coach;
pub(crate) mod endpoint;
pub(crate) mod event;
pub(crate) mod fleet;
pub mod hashes;
pub(crate) mod host;
pub(crate) mod ids;
pub mod keys;
pub(crate) mod known_defects;
pub(crate) mod linear_fit;
pub(crate) mod member;
pub mod metrics;
mod nanos;
pub mod next_step;
pub mod protobuf;
mod record;
pub mod revisions;
mod severity;
pub(crate) mod status;
pub mod stored_key;
pub mod text;
pub(crate) mod units;
pub(crate) mod upgrade;
pub mod verdict;

pub use cluster::{ClusterView, Conflict, Outage};
pub use endpoint::Endpoint;
pub use event::{Event, EventKind};
pub use ids::{Bytes, ClusterId, MemberId, RaftIndex, Revision, Term};
pub use member::{MemberState, MemberView, Quota, Role};
pub use metrics::MetricsSample;
pub use record::{KeyRecord, RecordMark};
pub use severity::Severity;
pub use status::{Alarm, AlarmKind, MemberStatus};
pub use text::UntrustedText;
pub use verdict::{Verdict, VerdictKind};
