//! Parts of screens.

pub mod alarms;
pub mod bar;
pub mod cluster_charts;
pub mod coach;
pub mod evidence;
pub mod fields;
pub mod findings;
pub mod footer;
pub mod header;
pub mod host;
pub mod inspected;
pub mod latency_chart;
pub mod members;
pub mod operation;
pub mod rate;
pub mod recovery_plan;
pub mod replay;
pub mod requests;
pub mod rows;
pub mod size_chart;
pub mod sizes;
pub mod space_events;
pub mod table;
pub mod time_chart;
pub mod verification;
