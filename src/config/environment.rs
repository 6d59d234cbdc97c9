//! Variables of the environment, and the directories that they name.

use std::path::PathBuf;

use super::settings::Settings;

/// Returns a variable of the environment, if it is text. Root has the directories of systemd's timers unless XDG variables name others:
/// `sudo etcdtop` must find the snapshots that a timer saved, and its journal and locks.
pub fn env(name: &str) -> Option<String> {
    let set = std::env::var(name).ok();
    let of_root = match name {
        "XDG_CONFIG_HOME" => "/etc",
        "XDG_STATE_HOME" | "XDG_DATA_HOME" => "/var/lib",
        _ => return set,
    };
    let is_root = rustix::process::geteuid().is_root();
    set.filter(|directory| !directory.is_empty()).or_else(|| is_root.then(|| of_root.to_owned()))
}

/// Returns the directory that the variable `name` names, or `below_home` in the home directory.
fn xdg_directory(name: &str, below_home: &str) -> Option<PathBuf> {
    let directory = |name: &str| env(name).filter(|v| !v.is_empty()).map(PathBuf::from);
    directory(name).or_else(|| Some(directory("HOME")?.join(below_home)))
}

/// Returns the directory for journals, locks and recordings, or `None` if neither `XDG_STATE_HOME` nor `HOME` is set.
pub fn state_directory() -> Option<PathBuf> {
    Some(xdg_directory("XDG_STATE_HOME", ".local/state")?.join("etcdtop"))
}

/// Without a home directory this is the directory of root. A plan that needs no journal then runs without one.
pub fn journal_directory() -> PathBuf {
    state_directory().unwrap_or_else(|| "/var/lib/etcdtop".into())
}

/// Returns the snapshot directory of the settings, or else the one in the XDG data directory.
pub fn snapshot_dir(settings: &Settings) -> PathBuf {
    if let Some(dir) = &settings.snapshot_dir {
        return dir.value.clone();
    }
    xdg_directory("XDG_DATA_HOME", ".local/share").unwrap_or_default().join("etcdtop/snapshots")
}
