//! Finds the system unit that runs a member.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::service::ServiceUnit;
use crate::advice::installation::supervisor::{DEFAULT_UNIT, UNIT_DIRECTORIES};
use crate::host::files::{HostFiles, entries, file_name, has_extension, resolve};

/// A host has hundreds of units, and one inspection asks many times. Only the name is kept this long.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);

static LAST_SEARCH: Mutex<Option<(Instant, Option<String>)>> = Mutex::new(None);

pub(crate) fn find_unit(host: &HostFiles) -> Option<ServiceUnit<'_>> {
    if host.path("/") != Path::new("/") {
        return search(host);
    }
    let last_search = || LAST_SEARCH.lock().unwrap_or_else(PoisonError::into_inner);
    let last = last_search().clone();
    if let Some((at, name)) = last
        && at.elapsed() < SEARCH_INTERVAL
    {
        return ServiceUnit::read(host, &name?);
    }
    let unit = search(host);
    *last_search() = Some((Instant::now(), unit.as_ref().map(|unit| unit.name.clone())));
    unit
}

/// A configured `etcd.service` wins also while it is stopped. Otherwise a second etcd would hide that it is down.
fn search(host: &HostFiles) -> Option<ServiceUnit<'_>> {
    let units = unit_names(host).into_iter().filter_map(|name| ServiceUnit::read(host, &name));
    units.filter(ServiceUnit::runs_member).min_by_key(|unit| {
        // Debian enables etcd when it installs the package.
        let has_defaults = unit.settings().is_ok_and(|settings| settings.client_url().is_none());
        let is_main = unit.name == DEFAULT_UNIT && !has_defaults;
        let is_used = is_unit_enabled(host, &unit.name) || unit.is_started();
        (is_alias(host, unit), !is_main, !is_used, has_defaults, unit.name != DEFAULT_UNIT)
    })
}

pub(crate) fn is_unit_enabled(host: &HostFiles, name: &str) -> bool {
    let link = format!("{name}.service");
    entries(&host.path(UNIT_DIRECTORIES[0])).any(|target| target.join(&link).is_symlink())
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
        for path in entries(&host.path(directory)) {
            if has_extension(&path, "wants") || has_extension(&path, "requires") {
                paths.extend(entries(&path));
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
