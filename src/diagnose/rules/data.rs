//! Rules about lost data and data that differs.

pub mod differences;
pub mod lost_data;
pub mod split;
