//! Values that are computed from the whole state, for `update` and for drawing.

pub(super) mod disabled_reason;
pub(crate) mod header_finding;
pub(crate) mod list_rows;
pub(crate) mod operation_progress;
pub(crate) mod palette;
mod step_action;
pub(crate) mod watched_run;
