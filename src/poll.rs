//! Polls all members.
//! One task per endpoint reports to a supervisor, which merges the reports into a `ClusterView`.
//!
//! All tasks poll on the same tick, so that the indices of the members can be compared. The supervisor
//! publishes one view per tick: at once when every member has responded, a moment later if one has not.

mod endpoint;
mod handle;
pub mod hash_check;
mod hidden_members;
mod host;
pub(crate) mod known_members;
mod kubernetes;
mod lease_path;
mod local;
pub(crate) mod memory;
pub mod merge;
mod options;
pub(crate) mod peer_check;
mod supervisor;

// Tests name the result of `PollHandle::follow_lease_path`.
pub use crate::os::task::TaskGroup;
pub(crate) use endpoint::metrics_scraper::scrape_once;
pub(crate) use handle::confirm_hidden;
pub use handle::{PlanProbes, PollHandle, PollScope};
pub use host::reading::HostDemand;
pub use local::LocalOptions;
pub(crate) use memory::remembered_installation;
pub use merge::aggregate::SAME_MOMENT;
pub use options::{HUNG_TIMEOUT, PollOptions};
pub use supervisor::ClusterPoller;
