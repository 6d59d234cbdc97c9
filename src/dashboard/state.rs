//! The state of the dashboard, and how messages change it. No I/O and no widgets.

pub(crate) mod burst;
pub mod dashboard_state;
pub(crate) mod frame;
pub(crate) mod key;
pub mod keymap;
pub(crate) mod list;
pub mod message;
pub(crate) mod observation;
pub(crate) mod overlay;
pub mod panes;
pub(crate) mod queries;
pub(crate) mod recorded_timeline;
pub mod replay_seeker;
pub mod screen;
mod session;
mod toast;
pub mod update;

pub use dashboard_state::State;
pub use dashboard_state::mode::DashboardMode;
pub use key::{Key, KeyCode};
pub use keymap::{ActionId, Keymap, KeymapError, action_of};
pub use message::{Effect, Message};
pub use observation::Observation;
pub use screen::Screen;
pub use toast::ToastKind;
pub use update::update;
