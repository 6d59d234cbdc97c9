//! Tables, bars, fields and labels, for any screen.

pub(crate) mod bar;
pub(crate) mod fields;
pub(crate) mod labels;
pub(crate) mod rate;
pub(crate) mod signal_grid;
pub(crate) mod space;
pub(crate) mod table;
