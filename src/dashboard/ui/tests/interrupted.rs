//! An interrupted operation in the header and the footer.

use super::{no_space, state, text};
use crate::advice::next_step::Action;
use crate::dashboard::state::{Message, State, update};
use crate::diagnose::FindingKind;
use crate::model::ClusterEvidence;
use crate::ops::journal::history::{OperationHistory, PastOperation, PastStep};
use crate::ops::outcome::StepOutcome;
use crate::ops::plan::{DefragOptions, PlanRequest, StepAction};
use crate::recording::RecordingEntry;
use crate::testing::healthy;

/// The journal has a rolling defragmentation that has finished only its first member.
fn interrupted(evidence: &ClusterEvidence) -> State {
    let mut s = state(&vec![evidence.clone(); 15]);
    let steps = evidence.members.iter().enumerate().map(|(index, m)| PastStep {
        action: m.id.map(|member| StepAction::Defragment { member }),
        is_started: index == 0,
        end: (index == 0).then_some(StepOutcome::Done),
        ..PastStep::default()
    });
    let past = PastOperation {
        title: "Rolling defragmentation".into(),
        request: Some(PlanRequest::Defragment(DefragOptions::default())),
        steps: steps.collect(),
        ..PastOperation::default()
    };
    let history = OperationHistory { operations: vec![past], ..OperationHistory::default() };
    update(&mut s, Message::Recorded(RecordingEntry::Journal(Box::new(history))));
    s
}

#[test]
fn no_step_starts_the_defragmentation_again() {
    let action = |s: &State| {
        let fragmented = s.shown.findings().iter().find(|f| f.kind == FindingKind::Fragmentation).unwrap();
        assert!(fragmented.is_problem());
        fragmented.next.action().cloned()
    };
    let mut view = healthy(3);
    assert_eq!(action(&interrupted(&view)), Some(Action::Defragment), "the finished member has grown again");
    let in_use = view.members[0].in_use().unwrap();
    view.members[0].status.as_mut().unwrap().db_size = Some(in_use);
    let mut s = interrupted(&view);
    assert_eq!(action(&s), Some(Action::Resume));
    let shown = text(&mut s, 80, 24);
    let rows: Vec<_> = shown.lines().collect();
    assert!(rows[1].contains("interrupted") && rows[2].contains("press o"), "{shown}");
    assert!(rows[23].contains("o resume") && !shown.contains("press D"), "{shown}");
}

#[test]
fn critical_finding_does_not_hide_it() {
    let shown = text(&mut interrupted(&no_space()), 80, 24);
    let rows: Vec<_> = shown.lines().collect();
    assert!(rows[0].contains("INTERRUPTED") && rows[1].contains("NOSPACE"), "{shown}");
    assert!(rows[23].contains("o resume"), "{shown}");
}
