//! Finds the systemd unit that runs etcd, under any name.

mod command;
mod container_run;
mod manager;
mod search;
mod service;
mod syntax;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use crate::host::files::HostFiles;

pub(crate) use self::manager::{default_environment, manager_files};
pub(crate) use self::search::{find_unit, is_unit_enabled, member_units, unit_of_cgroup};
pub(crate) use self::service::ServiceUnit;
pub(crate) use self::syntax::parse_variables;

/// Searches the units now, so that the next questions about them need no search.
pub(crate) fn search_units(host: &HostFiles) {
    drop(member_units(host));
}

/// Returns the name of etcd's unit, without `.service`.
pub(crate) fn unit_name(host: &HostFiles) -> Option<String> {
    Some(find_unit(host)?.name)
}

/// Returns the path of etcd's unit, and then those of its drop-in files in the order in which they apply.
pub(crate) fn unit_files(host: &HostFiles) -> Vec<PathBuf> {
    find_unit(host).map_or_default(|unit| unit.files)
}

/// Returns the `User=` of etcd's unit: a name or an id.
pub(crate) fn unit_user(host: &HostFiles) -> Option<String> {
    unit_values(host, "User").pop()
}

pub(crate) fn unit_values(host: &HostFiles, key: &str) -> Vec<String> {
    find_unit(host).map_or_default(|unit| unit.values(key))
}
