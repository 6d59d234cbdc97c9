//! What the dashboard can show.

pub mod fleet;
pub mod live_cluster;
pub mod replay;
