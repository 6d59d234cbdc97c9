//! The verdict and the first finding for recordings of real clusters. `tools/scripts/record-states` makes them.

use etcdtop::diagnose::{Diagnoser, Sources};
use etcdtop::recording::Recording;

use crate::common::recordings::views;
use crate::common::tables::states::{ClusterState, STATES};

/// The table in `docs/reference/states.md`.
pub fn table() -> String {
    let mut table = "| what is true | verdict | first advice |\n|---|---|---|\n".to_owned();
    for ClusterState { description, verdict, advice, .. } in &STATES {
        table.push_str(&format!("| {description} | {verdict} | {advice} |\n"));
    }
    table
}

#[test]
fn each_recorded_state_has_its_verdict_and_first_finding() {
    for version in ["3.4", "3.5", "3.6", "3.7"] {
        for state in &STATES {
            let views = views(&Recording::open(&state.recording(version)).unwrap());
            let (last, earlier) = views.split_last().unwrap();
            let mut diagnoser = Diagnoser::default();
            for view in earlier {
                diagnoser.follow(view, &Sources::default());
            }
            let diagnosis = diagnoser.follow(last, &Sources::default());
            let rule = diagnosis.findings().first().map(|finding| finding.key.rule);
            assert_eq!(
                (diagnosis.verdict().kind, rule, last.responding_voter_count()),
                (state.kind, state.rule, 3 - state.suspended.len() - state.killed.len()),
                "{} on {version}",
                state.name
            );
        }
    }
}
