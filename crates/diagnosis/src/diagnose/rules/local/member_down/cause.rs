//! The result of the search for a cause.

use crate::advice::next_step::NextStep;
use crate::model::Sentence;
use crate::model::log::{Cause, LogError};

/// The reason that the member of this host does not serve, and its repair.
pub(super) struct LocalCause {
    /// The text follows the name of the member.
    pub(super) text: Sentence,
    /// The logged error, if the text has only its meaning.
    pub(super) observation: Option<Sentence>,
    pub(super) next: NextStep,
    /// Set if the host shows another cause than the log.
    pub(super) known: Option<Cause>,
    /// The names of the settings that the user has to look at.
    pub(super) settings: Vec<String>,
    /// Whether the cause is only the end of one run, and was not tested now. A loop of such ends says more.
    pub(super) is_one_exit: bool,
}

impl LocalCause {
    pub(super) fn new(text: impl Into<Sentence>, next: NextStep) -> Self {
        Self {
            text: text.into(),
            observation: None,
            next,
            known: None,
            settings: Vec::new(),
            is_one_exit: false,
        }
    }

    pub(super) fn into_one_exit(self) -> Self {
        Self { is_one_exit: true, ..self }
    }

    pub(super) fn with_quote(self, error: &LogError) -> Self {
        Self { observation: Some(error.observation()), ..self }
    }

    pub(super) fn with_known(self, cause: Cause) -> Self {
        Self { known: Some(cause), ..self }
    }

    pub(super) fn with_settings(self, names: &[&str]) -> Self {
        Self { settings: names.iter().map(ToString::to_string).collect(), ..self }
    }
}
