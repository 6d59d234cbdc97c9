//! Plain data about a cluster, and pure functions on it. No I/O.

pub mod cluster;
pub mod coach;
pub mod endpoint;
pub mod event;
pub mod fleet;
pub mod hashes;
pub mod host;
pub mod ids;
pub mod keys;
pub mod known_defects;
pub mod linear_fit;
pub mod member;
pub mod metrics;
mod nanos;
pub mod next_step;
pub mod protobuf;
mod record;
pub mod revisions;
mod severity;
pub mod status;
pub mod stored_key;
pub mod text;
pub mod units;
pub mod upgrade;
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
