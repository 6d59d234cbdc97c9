//! Makes the lines of ratatui from texts, sentences and values.

pub(crate) mod keys;
pub(crate) mod lines;
pub(crate) mod names;
pub(crate) mod values;
