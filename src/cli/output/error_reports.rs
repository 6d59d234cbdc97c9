//! Reports of panics with color-eyre.

use std::io::{self, IsTerminal, Write};

use color_eyre::config::{HookBuilder, Theme};

use crate::dashboard::state::dashboard_state::ColorDepth;
use crate::dashboard::terminal::color;

/// Installs the reports for the whole process: in colour on a terminal, plain elsewhere.
/// The dashboard adds two rules: a panic of its own thread first restores the terminal, and a panic of a
/// background task is only logged.
pub fn install_error_reports() {
    let is_plain = color::depth(None, &|name| std::env::var(name).ok()) == ColorDepth::Mono;
    let theme = if io::stderr().is_terminal() && !is_plain { Theme::dark() } else { Theme::new() };
    let hooks = HookBuilder::default()
        .theme(theme)
        .panic_section("This is a bug in etcdtop. Please report it, with what you did before.")
        .try_into_hooks();
    // The hook for errors is not installed. With `RUST_BACKTRACE` it resolves symbols for each error, which
    // stops the dashboard for seconds, and etcdtop never prints that backtrace.
    let Ok((panic_hook, _)) = hooks else { return };
    std::panic::set_hook(Box::new(move |info| {
        // color-eyre's own hook panics once more if standard error is closed, which ends the process in the
        // middle of an operation.
        let _ = writeln!(io::stderr().lock(), "{}", panic_hook.panic_report(info));
    }));
}
