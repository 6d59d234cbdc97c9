//! The parts of screens that show one subject each. They consist of widgets and charts.

pub(crate) mod alarms;
pub(crate) mod coach;
pub(crate) mod demo;
pub(crate) mod findings;
pub(crate) mod header;
pub(crate) mod members;
pub(crate) mod operation;
pub(crate) mod recovery_plan;
pub(crate) mod replay;
pub(crate) mod sizes;
pub(crate) mod top_lists;
pub(crate) mod worst_finding;
