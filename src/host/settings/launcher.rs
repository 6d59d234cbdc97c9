//! Reads the own settings of k3s and RKE2 from their config files, unit and environment file.

use std::path::Path;

use itertools::Itertools;

use super::reader::{Variables, as_text, parse_yaml};
use super::unit::{ServiceUnit, parse_variables};
use crate::advice::installation::layout::Launcher;
use crate::host::files::{HostFiles, file_name, has_extension, read_text, responding_entries};

/// Returns the values of a setting, a flag or a variable, in the order in which they apply.
pub(crate) fn launcher_values(host: &HostFiles, launcher: &Launcher, name: &str) -> Vec<String> {
    let mut files = Vec::new();
    for path in launcher.settings.iter().flat_map(|path| host.checked_path(path)) {
        let parts = responding_entries(&path).filter(|f| has_extension(f, "yaml") || has_extension(f, "yml"));
        files.extend(parts.sorted().chain([path]));
    }
    files.iter().filter_map(|file| read_settings(host, file).remove(name)).collect()
}

fn read_settings(host: &HostFiles, file: &Path) -> Variables {
    if let Some(unit) = file_name(file).strip_suffix(".service") {
        return ServiceUnit::read(host, unit).map(|unit| unit.flags_and_variables()).unwrap_or_default();
    }
    let text = read_text(file);
    if has_extension(file, "env") {
        return parse_variables(&text);
    }
    // A mistake in the file stops the launcher. The other lines still say where its data is.
    let by_line = |_| text.lines().flat_map(|line| parse_yaml(file, line)).flatten().collect();
    let settings = parse_yaml(file, &text).unwrap_or_else(by_line);
    settings.into_iter().map(|(name, value)| (name, as_text(&value))).collect()
}
