//! The settings that systemd gives all services, as `systemd-system.conf(5)` describes them.

use std::path::PathBuf;

use itertools::Itertools;

use super::syntax::{join_lines, unit_variables};
use crate::host::files::{HostFiles, has_extension, responding_entries};
use crate::host::settings::reader::Variables;

const DROP_INS: &str = "/etc/systemd/system.conf.d";

/// Returns the files in the order in which they apply.
pub(crate) fn manager_files(host: &HostFiles) -> Vec<PathBuf> {
    let drop_ins = responding_entries(&host.path(DROP_INS)).filter(|file| has_extension(file, "conf"));
    let drop_ins = drop_ins.filter_map(|file| Some(PathBuf::from(DROP_INS).join(file.file_name()?)));
    [PathBuf::from("/etc/systemd/system.conf")].into_iter().chain(drop_ins.sorted()).collect()
}

pub(crate) fn default_environment(host: &HostFiles) -> Variables {
    let text = manager_files(host).iter().filter_map(|file| host.read(file).ok()).join("\n");
    unit_variables(&join_lines(&text, " "), "DefaultEnvironment")
}
