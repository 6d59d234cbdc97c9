//! Starts the dashboard from an interactive shell.

use super::{DETECT_PASTES, Pty};
use crate::common::run::program;

pub const IGNORED: &str = "this looks like pasted text and is ignored";

/// The dashboard, and after it a shell that runs what is left of the input.
pub fn dashboard_in_shell() -> Pty {
    let script =
        format!("{} --read-only --endpoints 127.0.0.1:1; echo the shell reads; exec sh", program().display());
    let p = Pty::program(80, 24, "sh", &["-c", &script], &[DETECT_PASTES]);
    p.wait("UNREACHABLE");
    p
}
