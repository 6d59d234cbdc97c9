//! The verdict and the first finding for recordings of real clusters. `tools/scripts/record-states` makes them.

use crate::common::tables::states::ClusterState;
use crate::common::tables::states::STATES;

/// The table in docs/reference/states.md. The module `architecture` checks it.
pub fn table() -> String {
    let mut table = "| what is true | verdict | first advice |\n|---|---|---|\n".to_owned();
    for ClusterState { description, verdict, advice, .. } in &STATES {
        table.push_str(&format!("| {description} | {verdict} | {advice} |\n"));
    }
    table
}
