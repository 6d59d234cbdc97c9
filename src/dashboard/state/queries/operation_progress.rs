//! Chooses the run whose progress the screen and the terminal show.

use super::watched_run::WatchedRun;
use crate::dashboard::state::{Observation, State};
use crate::ops::journal::operation::Operation;
use crate::ops::progress::OperationProgress;

impl Observation {
    pub(crate) fn progress_of(&self, operation: &Operation) -> OperationProgress {
        OperationProgress::new(operation, Some(self.evidence()), self.data_time)
    }
}

/// Returns the defragmentations that the screen shows: the running ones of any process or tool, or
/// the last ones until their result was read.
pub fn shown_defragmentations(state: &State) -> Option<OperationProgress> {
    let operations = &state.shown.operations;
    if operations.running().is_none()
        && let Some(other) = operations.elsewhere()
        && let Some(progress) =
            OperationProgress::of_other(&other, state.shown.evidence(), state.shown.data_time)
    {
        return Some(progress);
    }
    if let Some(run) = WatchedRun::on_screen(state) {
        return Some(run.progress(&state.shown));
    }
    let own = operations.on_screen(state.screen).filter(|own| own.has_defragmentation())?;
    Some(state.shown.progress_of(own))
}

/// Returns how far the running operation is now, for the terminal, also while the screen shows an earlier
/// time. The result is `None` if no operation runs, or if the user has turned this off.
pub fn operation_share(state: &State) -> Option<f64> {
    if !state.display.notifies {
        return None;
    }
    Some(state.newest().progress_of(state.running_now()?).share())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::state::update::tests::state_with;
    use crate::dashboard::state::{Key, Message, update};
    use crate::ops::OperationEvent;
    use crate::ops::journal::OperationOutcome;
    use crate::recording::RecordingEntry;
    use crate::testing::{healthy, running_defrag};

    #[test]
    fn terminal_shows_the_current_progress_while_the_display_is_paused() {
        let mut s = state_with(healthy(3));
        s.display.notifies = true;
        update(&mut s, Message::Recorded(RecordingEntry::Started(Box::new(running_defrag()))));
        update(&mut s, Message::Key(Key::parse("p").unwrap()));
        assert!(operation_share(&s).is_some());
        let end = OperationEvent::Ended(OperationOutcome::Done);
        update(&mut s, Message::Recorded(RecordingEntry::Operation(end)));
        assert!(s.shown.operations.running().is_some(), "the screen still shows the earlier time");
        assert_eq!(operation_share(&s), None);
    }
}
