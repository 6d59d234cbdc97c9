//! The verdict and the first finding for recordings of real clusters. `tools/scripts/record-states` makes them.

use etcdtop::diagnose::{Diagnoser, Diagnosis, Sources};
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

fn last_diagnosis(recording: &Recording) -> Diagnosis {
    let mut diagnoser = Diagnoser::default();
    let mut last = None;
    for view in views(recording) {
        last = Some(diagnoser.follow(&view, &Sources::default()));
    }
    last.unwrap()
}

#[test]
fn each_recorded_state_has_its_verdict_and_first_finding() {
    let mut wrong = Vec::new();
    for version in ["3.4", "3.5", "3.6", "3.7"] {
        for state in &STATES {
            let diagnosis = last_diagnosis(&Recording::open(&state.recording(version)).unwrap());
            let found = (diagnosis.verdict.kind, diagnosis.findings.first().map(|finding| finding.key.rule));
            if found != (state.kind, state.rule) {
                wrong.push(format!("{} on {version}: {found:?}", state.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
