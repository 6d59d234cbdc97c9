//! The text of an error that needs several lines.

use std::fmt;

use super::Part;

/// A first line, and the lines below it. Each of those is words or a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LongMessage {
    pub first_line: String,
    pub lines: Vec<Part>,
}

impl fmt::Display for LongMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.first_line)?;
        for line in &self.lines {
            let indent = if matches!(line, Part::Command(_)) { "    " } else { "  " };
            write!(f, "\n{indent}{line}")?;
        }
        Ok(())
    }
}
