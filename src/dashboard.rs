//! The interactive program. A source supplies messages ([`show_cluster`], [`show_recording`], [`show_fleet`]), one event loop passes
//! them to the [`state`], [`ui`] draws it, and [`terminal`] shows that. Background work is in [`tasks`].

mod display;
mod event_loop;
mod sources;
pub mod state;
pub(crate) mod tasks;
pub mod terminal;
pub mod ui;

use color_eyre::Result;

use self::display::Terminal;
pub use self::event_loop::ExitReason;
pub use self::sources::live_cluster::{ClusterOptions, PollTarget};
pub use self::sources::replay::ReplayOptions;
use self::sources::{fleet, live_cluster, replay};
use self::state::dashboard_state::{Background, DisplayStyle, SymbolSet};
use self::state::{Keymap, KeymapError};
use crate::config::{ColorChoice, FleetContexts, Settings};
use crate::os::signals::Signals;

/// Prints a line after the terminal was restored. It must not wait for a terminal that does not read.
pub type PrintLine = fn(&str);

/// Keys, colours and mouse mode at the start of a dashboard.
#[derive(Clone, Debug)]
pub struct DisplayOptions {
    keymap: Keymap,
    style: DisplayStyle,
    mouse: bool,
}

/// Returns the keys of the dashboard, with the user's bindings.
pub fn keymap(settings: &Settings) -> Result<Keymap, KeymapError> {
    Keymap::with(settings.keys.iter().map(|k| (k.action.as_str(), k.keys.as_slice(), k.line)))
}

impl DisplayOptions {
    /// Reads keys and colours from the settings. Without a setting, the environment decides about colours.
    /// Fails when the keys of the config file cannot be used.
    pub(crate) fn from_settings(settings: &Settings) -> Result<Self, KeymapError> {
        let color = match settings.color.value {
            ColorChoice::Auto => None,
            ColorChoice::Always => Some(true),
            ColorChoice::Never => Some(false),
        };
        let colors = terminal::color::depth(color, &|name| std::env::var(name).ok());
        // The Linux console is black, and does not answer the query for its background.
        let is_console = std::env::var("TERM").is_ok_and(|term| term == "linux");
        let background = if is_console { Background::Dark } else { Background::Unknown };
        let symbols = match settings.ascii.value {
            true => SymbolSet::Ascii,
            false if is_console => SymbolSet::NoBraille,
            false => SymbolSet::Unicode,
        };
        Ok(Self {
            keymap: keymap(settings)?,
            style: DisplayStyle { theme: settings.theme.value, background, colors, symbols },
            mouse: false,
        })
    }
}

/// Shows a cluster, and the fleet if the user opens it, until the user leaves.
/// A signal that is already waiting in `signals` ends the dashboard too.
/// Fails when the terminal cannot be used, or the cluster cannot be polled.
pub(crate) async fn show_cluster(
    display: DisplayOptions,
    options: ClusterOptions<'_>,
    signals: &mut Signals,
    print: PrintLine,
) -> Result<ExitReason> {
    let mut terminal = Terminal::acquire(signals, print, display.style)?;
    match Box::pin(live_cluster::show(&mut terminal, display, options)).await? {
        ExitReason::Fleet(Some(contexts)) => Box::pin(fleet::show(&mut terminal, *contexts)).await,
        reason => Ok(reason),
    }
}

/// Shows all contexts of the config file, and each context that the user opens, until the user leaves.
/// Fails when the terminal or the keys of the config file cannot be used.
pub(crate) async fn show_fleet(contexts: FleetContexts, print: PrintLine) -> Result<ExitReason> {
    let style = DisplayOptions::from_settings(&contexts.common)?.style;
    let mut signals = Signals::listen()?;
    let mut terminal = Terminal::acquire(&mut signals, print, style)?;
    Box::pin(fleet::show(&mut terminal, contexts)).await
}

/// Shows a recording until the user leaves.
/// Fails when the terminal cannot be used, or the recording cannot be read.
pub(crate) async fn show_recording(
    display: DisplayOptions,
    options: ReplayOptions,
    print: PrintLine,
) -> Result<ExitReason> {
    let mut signals = Signals::listen()?;
    let mut terminal = Terminal::acquire(&mut signals, print, display.style)?;
    Box::pin(replay::show(&mut terminal, display, options)).await
}
