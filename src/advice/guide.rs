//! The lines of a procedure that the user follows by hand.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::Sentence;

/// A line of a guide. The table of installations has `&str` in place of a sentence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GuideLine<T = Sentence> {
    /// A command, a flag or a variable that the user copies. It is shown indented.
    Code(T),
    #[serde(untagged)]
    Text(T),
}

impl GuideLine<&'static str> {
    /// Returns whether the line has a placeholder such as `{name}`.
    pub(crate) fn has_placeholder(&self, placeholder: &str) -> bool {
        let (Self::Code(template) | Self::Text(template)) = self;
        template.contains(placeholder)
    }
}

impl fmt::Display for GuideLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "  {code}"),
            Self::Text(text) => text.fmt(f),
        }
    }
}
