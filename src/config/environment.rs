//! Variables of the environment: the directories that they name, and the check for unknown names.
//! A misspelled `ETCDTOP_READONLY` would protect nothing.

use std::path::PathBuf;

use strsim::damerau_levenshtein;

use super::error::ConfigError;
use super::setting_table::SETTINGS;
use super::settings::Settings;
use crate::host::lab::{ENV_FILE, STATE_HOME, current_lab};
use crate::model::text::printable;
use crate::os::files;

/// Variables that are not settings.
const OTHERS: &[&str] = &[
    "CONFIG",
    "CONTEXT",
    "CACHE",
    "LAB",
    #[cfg(debug_assertions)]
    "TEST_KEY_GAP_MS",
];

/// Returns a variable of the environment, if it is text.
/// Root has the directories of systemd's timers unless XDG variables name others: `sudo etcdtop` must find
/// the snapshots that a timer saved, and its journal and locks. The shell of a lab has its own directories.
pub fn env(name: &str) -> Option<String> {
    let set = std::env::var(name).ok();
    let (of_root, of_lab) = match name {
        "XDG_CONFIG_HOME" => ("/etc", "config"),
        "XDG_STATE_HOME" => ("/var/lib", STATE_HOME),
        "XDG_DATA_HOME" => ("/var/lib", "data"),
        _ => return set,
    };
    if let Some(lab) = current_lab() {
        return Some(lab.join(of_lab).display().to_string());
    }
    if set.as_ref().is_some_and(|directory| !directory.is_empty()) {
        return set;
    }
    if rustix::process::geteuid().is_root() { Some(of_root.to_owned()) } else { None }
}

/// Returns the directory that the variable `name` names, or `below_home` in the home directory.
fn xdg_directory(name: &str, below_home: &str) -> Option<PathBuf> {
    path_variable(name).or_else(|| Some(path_variable("HOME")?.join(below_home)))
}

fn path_variable(name: &str) -> Option<PathBuf> {
    env(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// Returns the directory for journals, locks and recordings, or `None` if neither `XDG_STATE_HOME` nor `HOME`
/// is set.
pub fn state_directory() -> Option<PathBuf> {
    Some(xdg_directory("XDG_STATE_HOME", ".local/state")?.join("etcdtop"))
}

/// Without a home directory this is the directory of root.
/// A plan that needs no journal then runs without one.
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

/// Returns a warning for each unknown name that starts with `ETCDTOP_`. Fails if it is similar to a variable
/// that selects or protects the cluster, or if the variables belong to a lab that has ended.
pub fn check_variables(names: impl IntoIterator<Item = String>) -> Result<Vec<String>, ConfigError> {
    if current_lab().is_some_and(|lab| files::open_own(&lab.join(ENV_FILE)).is_err()) {
        return Err(ConfigError::Invalid(
            "the lab of ETCDTOP_LAB has ended: leave this shell with exit".into(),
        ));
    }
    let mut warnings = Vec::new();
    let known: Vec<_> =
        SETTINGS.iter().map(|s| s.name).chain(OTHERS.iter().copied()).map(str::to_uppercase).collect();
    for variable in names {
        let Some(name) = variable.strip_prefix("ETCDTOP_") else { continue };
        // If a Service is named `etcdtop`, Kubernetes sets `ETCDTOP_SERVICE_HOST`, `ETCDTOP_PORT` and others
        // in its pods.
        let is_of_service = name.split('_').any(|word| matches!(word, "SERVICE" | "PORT"));
        if is_of_service || known.iter().any(|k| k == name) {
            continue;
        }
        let nearest = known.iter().min_by_key(|known| damerau_levenshtein(known, name));
        let nearest = nearest.filter(|known| damerau_levenshtein(known, name) <= name.len() / 3);
        let remedy = match nearest {
            Some(nearest) => format!("did you mean ETCDTOP_{nearest}?"),
            None => "`etcdtop config show` lists the settings that can be variables; flags of a single \
                command cannot"
                .into(),
        };
        let text = format!("unknown variable {}: {remedy}", printable(&variable));
        if nearest.is_some_and(|nearest| is_protective(&nearest.to_lowercase())) {
            return Err(ConfigError::Invalid(text));
        }
        warnings.push(text);
    }
    Ok(warnings)
}

fn is_protective(name: &str) -> bool {
    matches!(name, "config" | "context" | "read_only" | "insecure_transport")
        || SETTINGS.iter().any(|setting| setting.name == name && setting.is_of_cluster)
}
