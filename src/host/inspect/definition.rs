//! Lists the files that define a member, and compares them with its process.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::file_times::{changed_at, stat_file};
use super::places::PlaceReader;
use super::versions::{image_version, program_version};
use crate::advice::installation::supervisor::CONTROL_DIRECTORIES;
use crate::host::discovery::settings_source::SettingsSource;
use crate::host::files::{HostFiles, file_name, is_same_file, resolve};
use crate::host::process::procfs::HostProcess;
use crate::host::settings::reader::{EtcdSettings, SettingsError, has_variable};
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::static_pods::{ETCD, MANIFEST_DIRECTORY, StaticPods, read_manifest};
use crate::host::settings::unit::{ServiceUnit, find_unit};
use crate::model::host::files::{
    CLOCK_MARGIN, DefiningFile, FileBaseline, FileReport, FileRole, SettingDifference, ShownValue,
};
use crate::model::host::settings::place::SettingPlace;
use crate::model::host::settings::table;
use crate::model::installation::InstallationKind;
use crate::model::units::time_between;
use crate::model::{Endpoint, Order};
use crate::os::mounts;

/// The stored settings of a member, and its process.
pub(super) struct MemberDefinition<'a> {
    host: &'a HostFiles,
    setup: &'a EtcdSetup,
    process: Option<&'a HostProcess>,
    /// `None` if the unit of this host has the settings of another etcd.
    unit: Option<ServiceUnit<'a>>,
}

impl<'a> MemberDefinition<'a> {
    pub(super) fn new(host: &'a HostFiles, setup: &'a EtcdSetup, process: Option<&'a HostProcess>) -> Self {
        let has_unit = setup.kind == InstallationKind::Systemd
            && SettingsSource::from_unit(host).is_some_and(|unit| match unit.settings {
                Ok(settings) => settings.is_empty() || settings == setup.settings,
                Err(_) => true,
            });
        let cgroups = process.map_or_default(|process| process.read("cgroup"));
        let unit = find_unit(host)
            .filter(|unit| has_unit || unit.has_cgroup(&cgroups) || unit.container_settings().is_some());
        Self { host, setup, process, unit }
    }

    /// `running` are the settings of the process, if they can be compared.
    pub(super) fn report(&self, running: Option<&EtcdSettings>) -> FileReport {
        let mut files = self.settings_files();
        files.extend(self.other_manifests(running));
        files.extend(self.named_files());
        let places = PlaceReader::new(self.host, self.setup, self.process, self.unit.as_ref(), &files).read();
        if let Some(running) = running {
            self.add_differences(&mut files, &places, running);
        }
        files.extend(self.program());
        files.extend(self.hosts_file());
        let files = files.into_iter().unique_by(|file| file.path.clone()).collect_vec();
        let baseline = self.process.map(|process| FileBaseline::ProcessStart(process.start_time()));
        let watched = self.watched_paths(&files).into_iter().map(|path| (path.clone(), changed_at(&path)));
        FileReport { watched: watched.collect(), files, baseline, places }
    }

    fn hosts_file(&self) -> Option<DefiningFile> {
        let lists = table::names().filter(|name| name.ends_with("-urls"));
        let mut urls =
            lists.filter_map(|name| self.setup.settings.get(name)).flat_map(|list| list.split(','));
        let has_name =
            urls.any(|url| Endpoint::parse(url).is_ok_and(|url| url.host().parse::<IpAddr>().is_err()));
        if !has_name || self.setup.container.is_some() {
            return None;
        }
        stat_file(self.host, Path::new("/etc/hosts"), FileRole::HostNames)
            .filter(|file| file.changed_at.is_some())
    }

    /// Returns whether a file with settings may have changed after the start of the process.
    pub(super) fn has_new_settings(&self, files: &[DefiningFile]) -> bool {
        let Some(process) = self.process else { return false };
        let with_settings = files.iter().filter(|file| file.role.has_settings());
        let newest = with_settings.filter_map(|file| file.changed_at).max();
        newest.is_some_and(|at| time_between(at, process.start_time()) <= CLOCK_MARGIN)
    }

    fn watched_paths(&self, files: &[DefiningFile]) -> Vec<PathBuf> {
        let mut paths = files.iter().map(|file| self.host.path(file.path.raw())).collect_vec();
        // A new manifest or drop-in changes the time of its directory.
        paths.push(self.host.path(MANIFEST_DIRECTORY));
        paths.extend(self.setup.launcher.as_ref().map(|own| self.host.path(own.drop_in_directory())));
        if let Some(unit) = &self.unit {
            paths.extend(unit.files.iter().filter_map(|file| file.parent()).map(|path| self.host.path(path)));
            for parent in CONTROL_DIRECTORIES.into_iter().chain(["/etc/systemd/system"]) {
                paths.push(self.host.path(format!("{parent}/{}.d", file_name(&unit.files[0]))));
            }
        }
        // A restart can fit between two polls.
        paths.extend(self.process.map(|process| process.directory.clone()));
        paths
    }

    fn is_generated(&self) -> bool {
        self.setup.kind.is_managed() || self.setup.kind.layout().launcher.is_some()
    }

    fn settings_files(&self) -> Vec<DefiningFile> {
        let mut paths = Vec::new();
        if let Some(unit) = &self.unit {
            paths.extend(unit.files.iter().cloned());
            paths.extend(unit.environment_files());
        }
        if self.setup.kind == InstallationKind::Systemd {
            let mut usual = SettingsSource::from_usual_files(self.host);
            let own = usual.find(|file| file.settings.as_ref().is_ok_and(|s| *s == self.setup.settings));
            paths.extend(own.map(|file| file.path));
        }
        if let Some(launcher) = &self.setup.launcher {
            paths.extend(launcher.files.iter().cloned());
        }
        let config = self.setup.path("config-file");
        paths.retain(|path| !has_variable(&path.to_string_lossy()) && Some(path) != config.as_ref());
        let paths = paths.iter().unique();
        let mut files = paths.filter_map(|path| stat_file(self.host, path, FileRole::Settings)).collect_vec();
        files.extend(self.manifest());
        files
    }

    fn manifest(&self) -> Option<DefiningFile> {
        let pod = self.setup.pod.as_ref()?;
        if self.is_generated() {
            return stat_file(self.host, &pod.path, FileRole::Generated);
        }
        let file = stat_file(self.host, &pod.path, FileRole::Settings)?;
        Some(DefiningFile { version: pod.image().and_then(image_version), ..file })
    }

    fn other_manifests(&self, running: Option<&EtcdSettings>) -> Vec<DefiningFile> {
        if self.setup.pod.is_none() {
            return Vec::new();
        }
        let data_dir = self.setup.path("data-dir").map_or_default(|path| resolve(&path));
        let mut files = Vec::new();
        for copy in StaticPods::on_host(self.host).copies(&[ETCD], &data_dir).sorted() {
            let path = Path::new(MANIFEST_DIRECTORY).join(&*file_name(&copy));
            let Some(pod) = read_manifest(self.host, &path) else { continue };
            let Some(mut file) = stat_file(self.host, &path, FileRole::OtherManifest) else { continue };
            file.version = pod.image().and_then(image_version);
            if let Some((stored, running)) = pod.etcd_settings(self.host).ok().zip(running) {
                file.differences = compare_settings(&stored, running);
            }
            files.push(file);
        }
        files
    }

    /// Returns the files that settings name.
    fn named_files(&self) -> Vec<DefiningFile> {
        let mut files = Vec::new();
        for name in table::compared_names().filter(|name| name.ends_with("-file")) {
            let Some(path) = self.setup.path(name) else { continue };
            let role = self.role_of(name);
            let file = stat_file(self.host, &path, role);
            files.extend(file.filter(|file| file.changed_at.is_some() || self.needs_file_of(name)));
        }
        // One file can have several roles, and the first one counts.
        files.order_by_key(|file| matches!(file.role, FileRole::Certificate | FileRole::Key));
        files
    }

    fn role_of(&self, setting: &str) -> FileRole {
        if self.is_generated() {
            FileRole::Generated
        } else if setting == "config-file" {
            FileRole::Config
        } else if setting.ends_with("ca-file") {
            FileRole::Authority
        } else if setting.ends_with("key-file") {
            FileRole::Key
        } else {
            FileRole::Certificate
        }
    }

    /// Returns whether it matters that this host lacks the file of a setting.
    fn needs_file_of(&self, name: &str) -> bool {
        let settings = &self.setup.settings;
        let path = settings.get(name).unwrap_or_default();
        if self.is_generated() || has_variable(path) {
            return false;
        }
        // A unit can give etcd other files than the host has, for example in a container.
        if self.process.is_some_and(|process| mounts::exists(&process.path(&format!("root{path}")))) {
            return false;
        }
        let listeners = if name.starts_with("peer-") { "listen-peer-urls" } else { "listen-client-urls" };
        settings.get(listeners).is_some_and(|urls| urls.contains("https://"))
    }

    fn unit_program(&self) -> Option<PathBuf> {
        self.unit.as_ref()?.program_path()
    }

    /// The image stands for the program of a container.
    fn program(&self) -> Option<DefiningFile> {
        if self.setup.pod.is_some() || self.setup.container.is_some() || self.is_generated() {
            return None;
        }
        let on_host = self.process.filter(|process| is_same(&process.path("root"), &self.host.path("/")));
        let of_unit = self.unit_program().filter(|program| file_name(program).contains("etcd"));
        let path = on_host.and_then(program_path).or(of_unit)?;
        let mut file = stat_file(self.host, &path, FileRole::Program)?;
        let path = self.host.path(path);
        if on_host.is_some_and(|process| !is_same(&process.path("exe"), &path)) {
            file.version = program_version(&path);
        }
        Some(file)
    }

    /// Returns whether the manifest or the unit has started the process, with no script between them.
    fn is_started_directly(&self) -> bool {
        if self.setup.pod.is_some() {
            return true;
        }
        let Some(process) = self.process else { return false };
        self.unit.as_ref().is_some_and(|unit| unit.has_cgroup(&process.read("cgroup")))
            && self.unit_program() == process.command_line().first().map(PathBuf::from)
    }

    /// Puts each difference at the file that has the setting, or else at the newest one.
    fn add_differences(&self, files: &mut [DefiningFile], places: &[SettingPlace], running: &EtcdSettings) {
        let is_direct = self.is_started_directly();
        let is_new = self.has_new_settings(files);
        // Older files that differ may not be those from which a script has started the process.
        if !is_direct && !is_new {
            return;
        }
        let mut differences = compare_settings(&self.setup.settings, running);
        if !is_direct || !is_new {
            // A script or an image may add a setting.
            differences.retain(|difference| difference.stored.is_some());
        }
        for difference in differences {
            let place = places
                .iter()
                .find(|place| place.name == difference.name)
                .and_then(|place| place.file.as_ref());
            let candidates = files.iter_mut().filter(|file| file.role.has_settings());
            if let Some(file) = candidates.max_by_key(|file| (Some(&file.path) == place, file.changed_at)) {
                file.differences.push(difference);
            }
        }
    }
}

/// Returns the report for a member whose settings are unknown, because its manifest does not parse.
pub(super) fn report_invalid_manifest(host: &HostFiles) -> FileReport {
    let file = stat_file(host, &Path::new(MANIFEST_DIRECTORY).join(ETCD), FileRole::Settings);
    FileReport { files: file.into_iter().collect(), ..FileReport::default() }
}

/// Returns the report for a member whose settings are unknown, because a file of its unit cannot be used.
pub(super) fn report_invalid_unit(host: &HostFiles) -> FileReport {
    let setup = EtcdSetup::new(InstallationKind::Systemd, EtcdSettings::default());
    let mut files = MemberDefinition::new(host, &setup, None).settings_files();
    if let Some(SettingsError::Unreadable { path, .. } | SettingsError::Invalid { path, .. }) =
        SettingsSource::from_unit(host).and_then(|unit| unit.settings.err())
        && files.iter().all(|file| Path::new(file.path.raw()) != path)
    {
        files.extend(stat_file(host, &path, FileRole::Config));
    }
    FileReport { files, ..FileReport::default() }
}

fn is_same(a: &Path, b: &Path) -> bool {
    a.metadata().is_ok_and(|a| b.metadata().is_ok_and(|b| is_same_file(&a, &b)))
}

/// Returns the path from which the process has started. `/proc/PID/exe` follows `mv etcd etcd.old`.
fn program_path(process: &HostProcess) -> Option<PathBuf> {
    let called = PathBuf::from(process.command_line().first()?);
    if called.is_absolute() {
        return Some(called);
    }
    let target = process.path("exe").read_link().ok()?;
    let beside = target.with_file_name(called.file_name()?);
    if mounts::exists(&beside) {
        return Some(beside);
    }
    Some(target.to_str()?.trim_end_matches(" (deleted)").into())
}

fn value_of<'a>(settings: &'a EtcdSettings, name: &str) -> Option<&'a str> {
    settings.get(name).or_else(|| settings.get(&format!("experimental-{name}")))
}

fn compare_settings(stored: &EtcdSettings, running: &EtcdSettings) -> Vec<SettingDifference> {
    let mut differences = Vec::new();
    // Tools update `--initial-cluster` after each change of members, and a restart would not read it.
    for name in table::names().filter(|name| !name.starts_with("initial-cluster")) {
        let stored = value_of(stored, name);
        let running = value_of(running, name);
        if stored != running && !stored.is_some_and(has_variable) {
            differences.push(SettingDifference {
                name,
                stored: stored.map(|value| ShownValue::new(name, value)),
                running: running.map(|value| ShownValue::new(name, value)),
            });
        }
    }
    differences
}
