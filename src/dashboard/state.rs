//! The state of the dashboard, and how messages change it. No I/O and no widgets.

mod bindings;
pub mod burst;
pub mod dashboard_state;
pub mod dialog;
mod disabled_reason;
pub mod evidence;
pub mod fleet;
pub mod frame;
pub mod key;
pub mod keymap;
pub mod keys;
pub mod list;
pub mod list_rows;
pub mod message;
mod observation;
pub mod operation_progress;
pub mod operations;
pub mod overlay;
pub mod palette;
pub mod prune;
pub mod replay;
pub mod replay_seeker;
pub mod screen;
pub mod snapshot_directory;
mod toast;
pub mod update;

pub use bindings::{Keymap, KeymapError, action_of};
pub use dashboard_state::State;
pub use key::{Key, KeyCode};
pub use message::{ActionId, Effect, Message};
pub use observation::Observation;
pub use screen::Screen;
pub use update::update;
