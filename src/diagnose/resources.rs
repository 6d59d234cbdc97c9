//! What a member uses now, and the top consumer of each resource. Nothing here depends on a threshold.

mod load;

pub use load::*;
