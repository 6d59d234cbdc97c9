//! The only user of crossterm: terminal modes, output, input and clipboard.

pub(crate) mod background;
pub(crate) mod clipboard;
pub(crate) mod color;
pub(crate) mod guard;
pub(crate) mod input;
pub(crate) mod output;
pub(crate) mod paint;
pub(crate) mod progress;
pub(super) mod shell;

pub use guard::TerminalGuard;
pub use input::TerminalInput;
pub use paint::Painter;
