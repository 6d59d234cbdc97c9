//! Changes to a cluster. The planner turns a [`PlanRequest`] into a [`Plan`], the user confirms it, and the [`Engine`] carries it out
//! in the background, step by step. The dashboard and the commands use the same code.
//!
//! Each operation has a file with its request, and a directory with its plan, its checks and its call. [`table`] lists all requests and
//! steps with their properties, and [`dispatch`] leads from them to these directories.

// The operations.
mod compact;
pub mod defrag;
pub(crate) mod delete;
mod disarm;
mod hash_check;
pub mod member;
mod move_leader;
pub(crate) mod perf;
mod recovery;
pub mod restart;
pub(crate) mod restore;
pub(crate) mod snapshot;

// What all operations share.
pub(crate) mod announcement;
pub(crate) mod call;
pub(crate) mod conditions;
pub(crate) mod dispatch;
pub(crate) mod engine;
pub(crate) mod engine_api;
pub(crate) mod event;
pub(crate) mod evidence;
pub(crate) mod guard;
pub mod hazards;
pub mod journal;
mod journal_format;
pub mod launch;
pub mod live_cluster;
pub mod lock;
pub mod operation;
pub mod operation_history;
pub(crate) mod other_operation;
pub(crate) mod outcome;
mod own_connection;
mod pending_call;
pub mod plan;
mod plan_builder;
pub mod planner;
pub(crate) mod properties;
mod resume;
pub mod run_options;
pub mod table;

pub use engine::Engine;
pub use event::{EngineTimeouts, OperationEvent, Progress, StopMode, StopRequest};
pub use guard::{AccessMode, ConfirmError, ConfirmedPlan, confirm};
pub use outcome::StopReason;
pub use plan::{Plan, PlanRequest};
pub(crate) use plan_builder::confirmation_name;
pub use snapshot::list::{
    SnapshotLister, last_good_snapshot, last_snapshots_elsewhere, name_in_metadata, newest_good_snapshot,
};
pub use snapshot::plan::is_generated_name;
