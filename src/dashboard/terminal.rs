//! The only user of crossterm: terminal modes, output, input, signals and clipboard.

pub mod clipboard;
pub mod color;
pub mod guard;
pub mod input;
pub mod output;
pub mod paint;
pub mod progress;
pub mod signals;

pub use guard::TerminalGuard;
pub use input::TerminalInput;
pub use paint::Painter;
pub use signals::{Signal, Signals};
