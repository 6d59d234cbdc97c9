//! The files that define the member of this host, and how they differ from its process.

use std::path::PathBuf;
use std::time::Duration;

use jiff::Timestamp;

use super::settings::place::SettingPlace;
use crate::model::text::shortened;
use crate::model::units::time_between;
use crate::model::{Bytes, UntrustedText};

/// A script can write the config file, and then become etcd.
pub(crate) const MAX_START_DELAY: Duration = Duration::from_secs(30);
/// The times of files, processes and log lines come from different clocks.
pub const CLOCK_MARGIN: Duration = Duration::from_secs(1);
const MAX_VALUE_LENGTH: usize = 200;

/// No recording has any part of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileReport {
    pub files: Vec<DefiningFile>,
    /// `None` for a member that is down, if it is unknown when it has worked.
    pub baseline: Option<FileBaseline>,
    /// If a setting is in two places, the effective place is first.
    pub places: Vec<SettingPlace>,
    /// The report is out of date when one of these paths has another time.
    pub watched: Vec<(PathBuf, Option<Timestamp>)>,
}

/// The time with which the files are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileBaseline {
    ProcessStart(Timestamp),
    LastGoodStart(Timestamp),
    /// Of the WAL. It serves if the log does not reach back to a good start.
    LastWrite(Timestamp),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefiningFile {
    pub path: UntrustedText,
    pub role: FileRole,
    /// The ctime, because `mv` and `cp -p` keep the mtime. `None` if the file does not exist.
    pub changed_at: Option<Timestamp>,
    /// Whether `ls -l` shows an earlier time.
    pub has_older_mtime: bool,
    /// The version of etcd in the tag of its image, or in a program that the process does not run.
    pub version: Option<String>,
    pub differences: Vec<SettingDifference>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileRole {
    /// A unit, a drop-in, an environment file or a manifest.
    Settings,
    /// A further manifest for the same member, such as `etcd.yaml.backup`.
    OtherManifest,
    Config,
    Authority,
    /// Also a revocation list. etcd reads these, and keys, for each connection.
    Certificate,
    Key,
    /// `/etc/hosts`, if a URL has a name. etcd reads it again while it runs.
    HostNames,
    Program,
    /// A distribution writes it, also while etcd runs.
    Generated,
}

impl FileRole {
    pub const fn has_settings(self) -> bool {
        matches!(self, Self::Settings | Self::Config)
    }
}

/// A known setting of etcd with two values. `None` means that it is not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingDifference {
    pub name: &'static str,
    pub stored: Option<ShownValue>,
    pub running: Option<ShownValue>,
}

/// The value of a setting. A secret is dropped when it is read, so no output can have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShownValue {
    Text(UntrustedText),
    Hidden,
}

/// Returns whether the value of this flag of etcd can be a secret. A discovery URL has a token in its path,
/// and any URL can have credentials. After a space, the rest of a damaged line can follow.
pub fn may_be_secret(name: &str, value: &str) -> bool {
    ["token", "password", "discovery"].iter().any(|word| name.contains(word))
        || value.contains(['@', '?'])
        || value.contains(char::is_whitespace)
}

impl ShownValue {
    pub fn new(name: &str, value: &str) -> Self {
        if may_be_secret(name, value) {
            return Self::Hidden;
        }
        match value.parse::<u64>() {
            // Two sizes that differ must not be rounded to the same text.
            Ok(size) if name.ends_with("-bytes") && size > 0 && size.is_multiple_of(1 << 30) => {
                Self::Text(Bytes(size).to_string().into())
            }
            _ => Self::Text(shortened(value, MAX_VALUE_LENGTH).into()),
        }
    }
}

impl FileReport {
    /// Returns the effective place of a setting. See [`SettingPlace::name`].
    pub fn place_of(&self, name: &str) -> Option<&SettingPlace> {
        self.places.iter().find(|place| place.name == name)
    }

    /// Returns whether the file has changed after the baseline, and etcd does not simply reload it.
    pub fn is_newer(&self, file: &DefiningFile) -> bool {
        let Some((baseline, changed_at)) = self.baseline.zip(file.changed_at) else { return false };
        let (FileBaseline::ProcessStart(at) | FileBaseline::LastGoodStart(at) | FileBaseline::LastWrite(at)) =
            baseline;
        let is_running = matches!(baseline, FileBaseline::ProcessStart(_));
        let margin = match file.role {
            FileRole::Generated => return false,
            FileRole::Certificate | FileRole::Key | FileRole::HostNames if is_running => return false,
            FileRole::Config if is_running => MAX_START_DELAY,
            _ => CLOCK_MARGIN,
        };
        time_between(at, changed_at) >= margin
    }
}

/// Returns `3.5.21` for a text such as `v3.5.21-0`, and `None` if it is not a whole version of etcd.
pub fn release_number(text: &str) -> Option<&str> {
    let number = text.trim_start_matches('v').split(|c: char| !c.is_ascii_digit() && c != '.').next()?;
    let is_whole = number.split('.').count() == 3 && !number.ends_with('.');
    (number.starts_with("3.") && is_whole).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden() {
        for (name, value) in [
            ("auth-token", "jwt"),
            ("discovery", "https://discovery.etcd.io/1"),
            ("advertise-client-urls", "https://a:1,https://user:secret@b:1"),
            ("name", "m1 PASSWORD=secret"),
        ] {
            assert_eq!(ShownValue::new(name, value), ShownValue::Hidden, "{name}");
        }
        assert_eq!(ShownValue::new("name", "m1"), ShownValue::Text("m1".into()));
    }

    #[test]
    fn only_a_whole_version_is_a_release_number() {
        assert_eq!(release_number("v3.5.21-0"), Some("3.5.21"));
        for tag in ["latest", "3.5", "3.5.x", "1.30.2"] {
            assert_eq!(release_number(tag), None, "{tag}");
        }
    }
}
