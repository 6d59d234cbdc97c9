//! Finds the system units that run members.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::service::ServiceUnit;
use crate::advice::installation::supervisor::{DEFAULT_UNIT, UNIT_DIRECTORIES};
use crate::host::files::{HostFiles, file_name, has_extension, resolve, responding_entries};
use crate::model::Ordered;

/// A host has hundreds of units, and one inspection asks many times. Only the names are kept this long.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);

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
    let units = unit_names(host).into_iter().filter_map(|name| ServiceUnit::read(host, &name));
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

/// An instance of a template has no file. It is known if it is enabled, has drop-in files, or runs.
fn unit_names(host: &HostFiles) -> BTreeSet<String> {
    let mut paths = Vec::new();
    for directory in UNIT_DIRECTORIES.into_iter().chain(["/run/systemd/units"]) {
        for path in responding_entries(&host.path(directory)) {
            if has_extension(&path, "wants") || has_extension(&path, "requires") {
                paths.extend(responding_entries(&path));
            }
            paths.push(path);
        }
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
