//! Reads one system unit with its drop-in and environment files, as `systemd.service(5)` and
//! `systemd.exec(5)` describe them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::command::{CommandReader, StartedProgram, is_script_option};
use super::syntax::{join_lines, parse_variables, split_words, unit_variables, values_of};
use crate::advice::installation::supervisor::{CONTROL_DIRECTORIES, DEFAULT_UNIT, UNIT_DIRECTORIES};
use crate::host::files::{HostFiles, has_extension, is_absent, responding_entries};
use crate::host::settings::reader::{EtcdSettings, SettingsError, Variables, has_variable};
use crate::os::PathRule;

#[derive(Debug)]
pub(crate) struct ServiceUnit<'a> {
    host: &'a HostFiles,
    /// Without `.service`.
    pub(crate) name: String,
    /// The unit or its template, and then the drop-in files in the order in which they apply.
    pub(crate) files: Vec<PathBuf>,
    text: String,
}

impl<'a> ServiceUnit<'a> {
    pub(crate) fn read(host: &'a HostFiles, name: &str) -> Option<Self> {
        Self::read_among(host, name, &|_| true)
    }

    /// Like [`Self::read`], but tries only those entries of the unit directories that `may_exist`.
    pub(super) fn read_among(
        host: &'a HostFiles,
        name: &str,
        may_exist: &dyn Fn(&Path) -> bool,
    ) -> Option<Self> {
        let (prefix, instance) = name.split_once('@').unwrap_or((name, ""));
        let mut names = vec![format!("{name}.service")];
        if !instance.is_empty() {
            names.push(format!("{prefix}@.service"));
        }
        let mut paths = names.iter().flat_map(|name| UNIT_DIRECTORIES.map(|d| Path::new(d).join(name)));
        let mut files = vec![paths.find(|unit| may_exist(unit) && host.exists(unit))?];
        files.extend(find_drop_ins(host, &names, may_exist));
        let mut text = files.iter().filter_map(|file| host.read(file).ok()).join("\n");
        if text.contains('%') {
            for (specifier, value) in
                [("%p", prefix), ("%i", instance), ("%N", name), ("%n", &names[0]), ("%H", &host.host_name)]
            {
                text = text.replace(specifier, value);
            }
            text = text.replace("%I", &instance.replace('-', "/"));
        }
        let text = join_lines(&text, " ");
        Some(Self { host, name: name.into(), files, text })
    }

    pub(super) fn values(&self, key: &str) -> Vec<String> {
        values_of(&self.text, key).into_iter().map(str::to_owned).collect()
    }

    /// Returns the value and the file of a limit such as `CPUQuota`, for the unit and for each slice above it.
    pub(crate) fn limits(&self, key: &str) -> Vec<(String, PathBuf)> {
        let slice = self.values("Slice").pop().unwrap_or_else(|| "system.slice".into());
        let mut limits = Vec::from_iter(find_limit(self.host, &self.files, key));
        // `a-b.slice` is in `a.slice`.
        let parents = slice.rmatch_indices('-').map(|(end, _)| format!("{}.slice", &slice[..end]));
        for name in [slice.clone()].into_iter().chain(parents) {
            let mut paths = UNIT_DIRECTORIES.iter().map(|directory| Path::new(directory).join(&name));
            let mut files = Vec::from_iter(paths.find(|path| self.host.exists(path)));
            files.extend(find_drop_ins(self.host, &[name], &|_| true));
            limits.extend(find_limit(self.host, &files, key));
        }
        limits
    }

    /// With the usual name, root has said what the unit is for, also if its command cannot be followed.
    pub(super) fn runs_member(&self) -> bool {
        // The environment file of another service can belong to its user, who must not make it etcd.
        let program = self.program(&mut CommandReader::new(self.host, Variables::new()));
        if self.name == DEFAULT_UNIT {
            return !self.runs_tool();
        }
        // A job can start an etcd to test a snapshot.
        matches!(program, StartedProgram::Member(_) | StartedProgram::Container(_))
            && !self.runs_tool()
            && values_of(&self.text, "Type").last() != Some(&"oneshot")
            && self.files.iter().all(|file| PathRule::Program.check_existing(&self.host.path(file)).is_ok())
    }

    /// A variable can have the word `gateway`.
    fn runs_tool(&self) -> bool {
        let mut reader = CommandReader::new(self.host, self.environment().unwrap_or_default());
        self.program(&mut reader) == StartedProgram::Tool
    }

    /// Returns whether the unit runs, and computes settings at its start. Its process knows them better.
    pub(crate) fn yields_to_process(&self, settings: &EtcdSettings) -> bool {
        (settings.is_empty() || is_computed(settings)) && self.name != DEFAULT_UNIT && self.is_started()
    }

    pub(super) fn is_started(&self) -> bool {
        self.host.path(format!("/run/systemd/units/invocation:{}.service", self.name)).is_symlink()
    }

    pub(crate) fn settings(&self) -> Result<EtcdSettings, SettingsError> {
        for file in &self.files {
            self.host.read(file).map_err(SettingsError::unreadable(file))?;
        }
        let mut reader = CommandReader::new(self.host, self.environment()?);
        if let StartedProgram::Member(args) = self.program(&mut reader) {
            let settings = EtcdSettings::resolve(&args, &reader.variables, |file| self.host.read(file));
            // Only a shell can tell which values such a script computes.
            let is_unknown =
                args.iter().any(|arg| has_variable(arg)) || settings.as_ref().is_ok_and(is_computed);
            if !(reader.has_read_file && is_unknown) {
                return settings;
            }
        }
        // An unknown wrapper probably passes its flags and variables on.
        let reader = CommandReader::new(self.host, self.environment()?);
        EtcdSettings::resolve(&self.command_words(&reader), &reader.variables, |file| self.host.read(file))
    }

    /// For a unit that starts another program than etcd. An environment file may be only for root.
    pub(crate) fn words_and_variables(&self) -> (Vec<String>, Variables) {
        let environment = self.environment().unwrap_or_else(|_| unit_variables(&self.text, "Environment"));
        let reader = CommandReader::new(self.host, environment);
        let mut words = reader.words(&self.command());
        // `-c` is also the short flag of k3s for its config file.
        if words.iter().any(|word| ["sh", "bash"].iter().any(|shell| Path::new(word).ends_with(shell))) {
            words = self.command_words(&reader);
        }
        (words, reader.variables)
    }

    /// Returns the unit or the drop-in file that has the command.
    pub(crate) fn command_file(&self) -> &Path {
        let last = self
            .files
            .iter()
            .rfind(|file| self.host.read(file).is_ok_and(|text| !values_of(&text, "ExecStart").is_empty()));
        last.unwrap_or(&self.files[0])
    }

    /// Returns the words of the command, or those of its script after `-c`.
    fn command_words(&self, reader: &CommandReader<'_>) -> Vec<String> {
        let words = reader.words(&self.command());
        match words.windows(2).find(|pair| is_script_option(&pair[0])) {
            Some([_, script]) => reader.words(script),
            _ => words,
        }
    }

    /// Returns `None` unless the unit starts a container. `etcd.service` counts as a wrapper in any case.
    pub(crate) fn container_settings(&self) -> Option<EtcdSettings> {
        if self.name == DEFAULT_UNIT {
            return None;
        }
        let mut reader = CommandReader::new(self.host, self.environment().unwrap_or_default());
        let StartedProgram::Container(run) = self.program(&mut reader) else { return None };
        Some(run.settings(self.host, &reader.variables))
    }

    /// `cgroups` is the text of `/proc/PID/cgroup`. Any user can name a service outside of `system.slice`.
    pub(crate) fn has_cgroup(&self, cgroups: &str) -> bool {
        let end = format!("/{}.service", self.name);
        cgroups.lines().any(|line| line.contains(":/system.slice/") && line.ends_with(&end))
    }

    /// Returns the file that systemd runs, which can be a script.
    pub(crate) fn program_path(&self) -> Option<PathBuf> {
        let program = split_words(&self.command()).into_iter().next()?;
        if !program.starts_with('/') || has_variable(&program) {
            return None;
        }
        Some(program.into())
    }

    /// Returns the environment files, except optional ones that do not exist.
    pub(crate) fn environment_files(&self) -> Vec<PathBuf> {
        let mut files = values_of(&self.text, "EnvironmentFile");
        files.retain(|file| file.strip_prefix('-').is_none_or(|path| !is_absent(&self.host.path(path))));
        files.iter().map(|file| file.trim_start_matches('-').into()).collect()
    }

    fn command(&self) -> String {
        values_of(&self.text, "ExecStart").join(" ").trim_start_matches(['-', '+', '!', ':', '@']).into()
    }

    fn program(&self, reader: &mut CommandReader<'_>) -> StartedProgram {
        let words = reader.words(&self.command());
        reader.read_command(&words)
    }

    pub(crate) fn environment(&self) -> Result<Variables, SettingsError> {
        let mut environment = unit_variables(&self.text, "Environment");
        for file in self.environment_files() {
            let text = self.host.read(&file).map_err(SettingsError::unreadable(&file))?;
            environment.extend(parse_variables(&text));
        }
        Ok(environment)
    }
}

fn is_computed(settings: &EtcdSettings) -> bool {
    settings.names().any(|name| settings.get(name).is_some_and(has_variable))
}

/// The last assignment counts, and an empty one removes the limit.
fn find_limit(host: &HostFiles, files: &[PathBuf], key: &str) -> Option<(String, PathBuf)> {
    let last = files.iter().rev().find_map(|file| {
        let text = host.read(file).ok()?;
        let mut assignments = text.lines().filter_map(|line| line.split_once('='));
        let (_, value) = assignments.rfind(|(name, _)| name.trim() == key)?;
        Some((value.trim().to_owned(), file.clone()))
    });
    last.filter(|(value, _)| !value.is_empty() && value != "infinity")
}

fn find_drop_ins(host: &HostFiles, names: &[String], may_exist: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut drop_ins = BTreeMap::new();
    for (parent, name) in CONTROL_DIRECTORIES.iter().chain(&UNIT_DIRECTORIES).cartesian_product(names) {
        let directory = Path::new(parent).join(format!("{name}.d"));
        if !may_exist(&directory) {
            continue;
        }
        for file in responding_entries(&host.path(&directory)).filter(|f| has_extension(f, "conf")) {
            let name = file.file_name().unwrap_or_default();
            drop_ins.entry(name.to_owned()).or_insert_with(|| directory.join(name));
        }
    }
    drop_ins.into_values().collect()
}
