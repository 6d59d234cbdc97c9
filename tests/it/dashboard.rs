//! The dashboard in a pseudo terminal.

mod background;
mod paste;
mod replay;
mod terminal;
