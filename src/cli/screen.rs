//! What each command with a dashboard needs.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use color_eyre::Result;
use tokio::time::Instant;

use super::exit::Exit;
use super::{output, record};
use crate::dashboard::ExitReason;
use crate::dashboard::tasks::session_recorder::SessionRecorder;
use crate::model::text::printable;

/// Returns an error if the dashboard cannot be shown here.
pub(super) fn require_terminal() -> Result<()> {
    if !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        return Err(usage_error!(
            "the dashboard needs a terminal; in scripts use `etcdtop status` or `etcdtop health`"
        ));
    }
    if std::env::var("TERM").is_ok_and(|term| term == "dumb") {
        return Err(usage_error!(
            "TERM=dumb has no full screen; use `etcdtop status`, or set TERM correctly"
        ));
    }
    Ok(())
}

/// Prints a line after the dashboard was closed, without waiting for a blocked terminal.
pub(super) fn print_last_line(line: &str) {
    output::start(Some(Instant::now()));
    // Fails if the terminal was closed.
    let _ = output::write_stdout(&format!("{}\n", printable(line)));
}

/// Shows a dashboard until the user quits, and returns the exit code.
pub(super) async fn show(dashboard: impl Future<Output = Result<ExitReason>>) -> Result<Exit> {
    let reason = dashboard.await;
    // From here on, output does not wait for a blocked terminal.
    output::start(Some(Instant::now()));
    Ok(match reason? {
        ExitReason::Signal(number) => Exit::Signal(number),
        ExitReason::Quit | ExitReason::Fleet(_) | ExitReason::Context(_) | ExitReason::Metrics => Exit::Done,
    })
}

/// Records the dashboard into the file, if there is one.
pub(super) fn recorder(file: Option<PathBuf>) -> Result<SessionRecorder> {
    Ok(SessionRecorder::new(file.map(|file| record::create(&file)).transpose()?))
}
