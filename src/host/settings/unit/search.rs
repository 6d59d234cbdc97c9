//! Finds the system units that run members.

use std::collections::{BTreeSet, HashSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::service::ServiceUnit;
use crate::advice::installation::supervisor::{CONTROL_DIRECTORIES, DEFAULT_UNIT, UNIT_DIRECTORIES};
use crate::host::files::{HostFiles, entries, file_name, has_extension, resolve, responding_entries};
use crate::model::Ordered;

/// A host has hundreds of units, and one inspection asks many times. Only the names are kept this long.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);

const STARTED_UNITS: &str = "/run/systemd/units";

static LAST_SEARCH: Mutex<Option<(Instant, Vec<String>)>> = Mutex::new(None);

/// Returns the unit that has the stored settings of etcd.
pub(crate) fn find_unit(host: &HostFiles) -> Option<ServiceUnit<'_>> {
    match &host.chosen_unit {
        Some(name) => ServiceUnit::read(host, name),
        None => member_units(host).find(|unit| unit.container_settings().is_none()),
    }
}

/// Returns the system unit in which a process runs. `cgroups` is the text of `/proc/PID/cgroup`.
pub(crate) fn unit_of_cgroup<'a>(host: &'a HostFiles, cgroups: &str) -> Option<ServiceUnit<'a>> {
    let name = cgroups.lines().find_map(|line| line.rsplit('/').next()?.strip_suffix(".service"))?;
    ServiceUnit::read(host, name).filter(|unit| unit.has_cgroup(cgroups))
}

/// The unit of the main etcd is first.
pub(crate) fn member_units(host: &HostFiles) -> impl Iterator<Item = ServiceUnit<'_>> {
    let names = if host.path("/") == Path::new("/") { recall_or_search(host) } else { search(host) };
    names.into_iter().filter_map(|name| ServiceUnit::read(host, &name))
}

fn recall_or_search(host: &HostFiles) -> Vec<String> {
    // The lock is free during a search, because that can hang on a mount.
    let last = LAST_SEARCH.lock().unwrap_or_else(PoisonError::into_inner).clone();
    if let Some((at, names)) = last
        && at.elapsed() < SEARCH_INTERVAL
    {
        return names;
    }
    let names = search(host);
    *LAST_SEARCH.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), names.clone()));
    names
}

/// A configured `etcd.service` wins also while it is stopped. Otherwise a second etcd would hide that it is down.
fn search(host: &HostFiles) -> Vec<String> {
    let listed = list_directories(host);
    let is_listed = |path: &Path| listed.contains(path.as_os_str());
    let names = unit_names(host, &listed);
    let units = names.iter().filter_map(|name| ServiceUnit::read_among(host, name, &is_listed));
    let sorted = units.filter(ServiceUnit::runs_member).ordered_by_cached_key(|unit| {
        // Debian enables etcd when it installs the package.
        let has_defaults = unit.settings().is_ok_and(|settings| settings.client_url().is_none());
        let is_main = unit.name == DEFAULT_UNIT && !has_defaults;
        let is_used = is_unit_enabled(host, &unit.name) || unit.is_started();
        (is_alias(host, unit), !is_main, !is_used, has_defaults, unit.name != DEFAULT_UNIT)
    });
    let real = sorted.enumerate().filter(|(index, unit)| *index == 0 || !is_alias(host, unit));
    real.map(|(_, unit)| unit.name).collect()
}

pub(crate) fn is_unit_enabled(host: &HostFiles, name: &str) -> bool {
    let link = format!("{name}.service");
    responding_entries(&host.path(UNIT_DIRECTORIES[0])).any(|target| target.join(&link).is_symlink())
}

/// The journal knows only the real name.
fn is_alias(host: &HostFiles, unit: &ServiceUnit<'_>) -> bool {
    let path = host.path(&unit.files[0]);
    resolve(&path).file_name() != path.file_name()
}

/// Returns the entries of all directories that can have a unit or its drop-in files, as paths of the host.
/// A unit could be in 12 places, and most of them do not exist.
fn list_directories(host: &HostFiles) -> HashSet<OsString> {
    let directories = UNIT_DIRECTORIES.into_iter().chain(CONTROL_DIRECTORIES).chain([STARTED_UNITS]);
    directories.flat_map(|directory| list(host, directory.as_ref())).map(Into::into).collect()
}

fn list(host: &HostFiles, directory: &Path) -> Vec<PathBuf> {
    let Ok(path) = host.checked_path(directory) else { return Vec::new() };
    entries(&path).map(|entry| directory.join(entry.file_name().unwrap_or_default())).collect()
}

/// An instance of a template has no file. It is known if it is enabled, has drop-in files, or runs.
fn unit_names(host: &HostFiles, listed: &HashSet<OsString>) -> BTreeSet<String> {
    let mut paths = Vec::new();
    for path in listed.iter().map(Path::new) {
        if has_extension(path, "wants") || has_extension(path, "requires") {
            paths.extend(list(host, path));
        }
        paths.push(path.to_owned());
    }
    let mut names = BTreeSet::new();
    for path in &paths {
        let file = file_name(path);
        if let Some(name) =
            file.trim_start_matches("invocation:").trim_end_matches(".d").strip_suffix(".service")
            && !name.ends_with('@')
            && !name.starts_with('-')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@:".contains(c))
        {
            names.insert(name.to_owned());
        }
    }
    names
}
