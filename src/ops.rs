//! Changes to a cluster. The planner turns a [`PlanRequest`] into a [`Plan`], the user confirms it, and the [`Engine`] carries it out
//! in the background, step by step. The dashboard and the commands use the same code.

pub mod conditions;
pub mod copy_snapshot;
pub mod defrag_rule;
pub mod delete;
pub mod engine;
pub mod engine_api;
pub mod event;
pub mod guard;
pub mod journal;
mod journal_format;
pub mod launch;
pub mod live_cluster;
pub mod lock;
pub mod member_request;
pub mod operation;
pub mod operation_history;
pub mod other_operation;
pub mod outcome;
mod pending_call;
pub mod perf;
pub mod plan;
pub mod planner;
pub mod restart;
pub(crate) mod restore;
pub mod run_options;
pub mod save_snapshot;
mod snapshot_writer;
mod snapshots;

pub use engine::Engine;
pub use event::{EngineTimeouts, OperationEvent, Progress, StopMode, StopRequest};
pub use guard::{AccessMode, ConfirmError, ConfirmedPlan, confirm};
pub use outcome::StopReason;
pub use plan::{Plan, PlanRequest};
pub use planner::is_generated_name;
pub use snapshots::{SnapshotLister, last_snapshot, last_snapshots_elsewhere};
