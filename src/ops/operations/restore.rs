//! Restores the member of this host from a snapshot.
//!
//! A restore does not use the engine, whose lock, journal and conditions need a running cluster.
//! It handles no signals: each step can be killed, and the same request continues.

mod check_list;
mod checks;
mod command_lines;
mod directory_checks;
mod execution;
mod expected_cluster;
mod guided;
mod manual;
mod next_steps;
mod old_cluster;
mod plan;
mod pod_checks;
mod preparation;
mod repair_check;
mod replaced_cluster;
mod report;
mod request;
mod rollback;
mod stop_checks;
mod survivor;
mod target;
mod uncommitted;
mod uncommitted_writes;
mod v2_keys;
mod wal;
mod wal_recovery;
mod wal_writes;

pub use check_list::RestoreChecks;
pub use execution::{RestoreRun, RestoreRunError};
pub use expected_cluster::ExpectedCluster;
pub use guided::{GuidedRecovery, GuidedRequest};
pub use manual::ManualRecovery;
pub use plan::{RestoreAction, RestoreDecision, RestorePlan};
pub use report::RestoreReport;
pub use request::{DeleteChoice, PastedFlags, RecoveryFlags, RestoreId, RestoreRequest};
pub use survivor::Survivor;
pub use target::{MemberRestore, RestoreError};
