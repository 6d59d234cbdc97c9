//! Finds the places on this host that have settings of etcd.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use jiff::Timestamp;

use crate::advice::installation::layout::MANIFEST_DIRECTORY;
use crate::host::files::{HostFiles, modified_at};
use crate::host::process::procfs::HostProcess;
use crate::host::settings::reader::{EtcdSettings, SettingsError};
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::unit::{find_unit, parse_variables, unit_files};
use crate::model::host::local_etcd::SettingPlace;
use crate::model::installation::InstallationKind;

const SETTINGS_FILES: &[(&str, &str)] = InstallationKind::Systemd.layout().settings_files;

/// A process, a static pod, a unit or a file, with the settings that it gives etcd.
#[derive(Debug)]
pub struct SettingsSource {
    /// Messages use this name, for example `the etcd process 77`.
    pub label: String,
    pub path: PathBuf,
    pub settings: Result<EtcdSettings, SettingsError>,
}

impl SettingsSource {
    pub(crate) fn from_process(process: &HostProcess) -> Self {
        let pid = process.pid;
        let path = format!("/proc/{pid}/cmdline").into();
        Self { label: format!("the etcd process {pid}"), path, settings: process.etcd_settings() }
    }
}

impl HostFiles {
    /// Returns the time of the last change of any file that can have settings of etcd.
    pub(crate) fn settings_changed_at(&self) -> Option<Timestamp> {
        let mut files = unit_files(self);
        files.extend(SETTINGS_FILES.iter().map(|(_, path)| path.into()));
        for layout in InstallationKind::ON_HOSTS.map(InstallationKind::layout) {
            if let Some(pod) = &layout.static_pod {
                files.extend([Path::new(MANIFEST_DIRECTORY).join(pod.name), pod.moved.into()]);
            }
            files.extend(layout.launcher.iter().flat_map(|launcher| launcher.settings).map(PathBuf::from));
        }
        files.iter().filter_map(|file| modified_at(&self.path(file))).max()
    }

    /// If a setting is in two places, the effective place is first.
    /// Files that a distribution writes are ignored.
    pub(crate) fn setting_places(&self, setup: &EtcdSetup) -> Vec<SettingPlace> {
        let files = match setup.kind {
            kind if kind.layout().launcher.is_some() => Vec::new(),
            _ if setup.settings.has_config_file() => setup.path("config-file").into_iter().collect(),
            InstallationKind::Kubeadm => setup.pod.iter().map(|pod| pod.path.clone()).collect(),
            InstallationKind::Systemd => {
                let mut files = unit_files(self);
                files.extend(find_unit(self).map(|unit| unit.environment_files()).unwrap_or_default());
                files
            }
            _ => Vec::new(),
        };
        let mut places = Vec::new();
        for file in files.iter().rev() {
            let text = self.read(file).unwrap_or_default();
            let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
            for word in lines.flat_map(|line| line.split([' ', '\t', '=', ':', '"', '\''])) {
                let name = match word.strip_prefix("ETCD_") {
                    Some(name) => name.to_lowercase().replace('_', "-"),
                    None if word.starts_with('-') || setup.settings.has_config_file() => {
                        word.trim_start_matches('-').into()
                    }
                    None => continue,
                };
                if setup.settings.get(&name).is_some() {
                    let file = file.display().to_string().into();
                    places.push(SettingPlace { name, spelling: word.into(), file });
                }
            }
        }
        places
    }

    /// Reads etcd's unit with its drop-in and environment files. It needs no running etcd.
    pub fn unit(&self) -> Option<SettingsSource> {
        let unit = find_unit(self)?;
        let path = unit.files.first()?.clone();
        let settings = unit.settings();
        if settings.as_ref().is_ok_and(|settings| unit.yields_to_process(settings)) {
            return None;
        }
        Some(SettingsSource { label: "etcd's systemd unit".into(), path, settings })
    }

    /// Reads the environment files and config files at the usual paths.
    /// It skips files without settings, and those that give way to a container.
    pub fn settings_files(&self) -> impl Iterator<Item = SettingsSource> {
        let found = SETTINGS_FILES.iter().filter_map(|(label, path)| self.settings_file(label, path));
        found.filter(|file| {
            !file.settings.as_ref().is_ok_and(|s| self.yields_to_container(s, Self::stored_containers))
        })
    }

    pub(super) fn settings_file(&self, label: &str, path: &str) -> Option<SettingsSource> {
        let settings = match self.read(path) {
            Ok(text) => self.parse_settings(Path::new(path), &text),
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return None,
            Err(reason) => Err(SettingsError::Unreadable { path: path.into(), reason }),
        };
        if settings.as_ref().is_ok_and(EtcdSettings::is_empty) {
            return None;
        }
        Some(SettingsSource { label: label.into(), path: path.into(), settings })
    }

    /// The contents decide about the format, because `/etc/etcd/etcd.conf` is in use for both.
    fn parse_settings(&self, path: &Path, text: &str) -> Result<EtcdSettings, SettingsError> {
        match parse_variables(text) {
            variables if variables.keys().any(|name| name.starts_with("ETCD_")) => {
                EtcdSettings::resolve(&[], &variables, |file| self.read(file))
            }
            // An environment file with only other variables is no YAML mapping, and no error.
            variables if !variables.is_empty() => {
                Ok(EtcdSettings::from_config_file(path, text).unwrap_or_default())
            }
            _ => EtcdSettings::from_config_file(path, text),
        }
    }
}
