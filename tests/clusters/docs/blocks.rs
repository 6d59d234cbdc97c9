//! Finds the commands of a page and the options in the comments before them.

use crate::common::repository::blocks::CommandBlock;
use crate::common::repository::blocks::all;

/// The blocks for a state, in the order of pages and lines.
pub fn blocks_for(state: &str) -> Vec<CommandBlock> {
    let found: Vec<_> = all().into_iter().filter(|b| b.state.as_deref() == Some(state)).collect();
    assert!(!found.is_empty(), "no page has a block in the state {state}");
    found
}
