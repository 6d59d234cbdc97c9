//! In the shell of a lab, etcdtop uses the directories of that lab, and finds no other etcd on this host.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The file in the directory of a lab that sets up a shell.
pub const ENV_FILE: &str = "env";
/// The directory in a lab that takes the place of `XDG_STATE_HOME`.
pub const STATE_HOME: &str = "state";
/// The lab's own shell and its jobs have the directory of the lab in this variable.
/// A second terminal lacks it, because its programs belong to the user.
pub const SHELL_VARIABLE: &str = "lab_shell";

/// Returns the directory of the lab, if etcdtop runs in its shell.
pub fn current_lab() -> Option<&'static Path> {
    static DIRECTORY: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
        std::env::var_os("ETCDTOP_LAB").filter(|directory| !directory.is_empty()).map(PathBuf::from)
    });
    DIRECTORY.as_deref()
}
