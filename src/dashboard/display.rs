//! The terminal of a dashboard, with its input and signals.

use color_eyre::Result;

use super::PrintLine;
use super::state::dashboard_state::DisplayStyle;
use super::terminal::{TerminalGuard, TerminalInput, background};
use crate::os::signals::Signals;

pub(super) struct Terminal<'a> {
    pub(super) guard: TerminalGuard,
    pub(super) signals: &'a mut Signals,
    pub(super) input: TerminalInput,
    print: PrintLine,
}

impl<'a> Terminal<'a> {
    /// Switches the terminal to the full screen, and asks for its background if `style` depends on it.
    /// The caller already listens for signals, so no signal can kill the program before it has restored the terminal.
    pub(super) fn acquire(signals: &'a mut Signals, print: PrintLine, style: DisplayStyle) -> Result<Self> {
        let guard = TerminalGuard::acquire()?;
        if style.needs_background() {
            background::query();
        }
        Ok(Self { guard, signals, input: TerminalInput::default(), print })
    }

    /// Restores the terminal and prints a line below.
    pub(super) fn print_below(&self, line: &str) {
        self.guard.release();
        (self.print)(line);
    }
}
