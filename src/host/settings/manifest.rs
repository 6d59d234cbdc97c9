//! Reads the manifest of a static pod.

use std::io;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::reader::{
    EtcdSettings, SettingsError, Variables, as_text, expand, items, parse_flags, parse_yaml,
};
use crate::host::files::HostFiles;
use crate::model::host::liveness::LivenessProbe;

/// A parsed manifest. Its methods read the container named `etcd`, or else the first one.
#[derive(Clone, Debug)]
pub struct PodManifest {
    pub path: PathBuf,
    pod: Value,
}

impl PodManifest {
    /// Fails if the text is not a mapping in YAML or JSON. `path` is only for messages and for the caller.
    pub fn parse(path: &Path, text: &str) -> Result<Self, SettingsError> {
        Ok(Self { path: path.into(), pod: Value::Object(parse_yaml(path, text)?) })
    }

    pub(crate) fn name(&self) -> Option<&str> {
        self.pod["metadata"]["name"].as_str()
    }

    /// A sidecar can come before the container of etcd.
    fn container(&self) -> &Value {
        let containers = &self.pod["spec"]["containers"];
        items(containers).find(|container| container["name"] == "etcd").unwrap_or(&containers[0])
    }

    /// Returns the image as the manifest names it, with tag and digest.
    pub fn image(&self) -> Option<&str> {
        self.container()["image"].as_str()
    }

    /// Returns a field of the container as it is written, such as `64Mi` for `resources.limits.memory`.
    pub(crate) fn field(&self, path: &str) -> Option<String> {
        path.split('.').try_fold(self.container(), |value, key| value.get(key)).map(as_text)
    }

    pub(crate) fn liveness_probe(&self) -> LivenessProbe {
        LivenessProbe::from_container(self.container())
    }

    /// Only the kubelet knows the value of a variable with `valueFrom`.
    /// It counts as set, with the value `$(NAME)`.
    pub(crate) fn environment(&self) -> Variables {
        let mut variables = Variables::new();
        for variable in items(&self.container()["env"]) {
            let name = as_text(&variable["name"]);
            let value = if variable["valueFrom"].is_null() {
                as_text(&variable["value"])
            } else {
                format!("$({name})")
            };
            variables.insert(name, value);
        }
        variables.iter().map(|(name, value)| (name.clone(), expand(value, "$(", ')', &variables))).collect()
    }

    fn command_line(&self) -> Vec<String> {
        let container = self.container();
        let environment = self.environment();
        let words = items(&container["command"]).chain(items(&container["args"]));
        words.map(|word| expand(&as_text(word), "$(", ')', &environment)).collect()
    }

    /// Returns a flag of a program other than etcd, such as the API server.
    /// For etcd, use [`Self::etcd_settings`].
    pub fn flag(&self, name: &str) -> Option<String> {
        let words = self.command_line();
        // `sh -c` has the whole command in one word.
        let script = words.iter().skip_while(|word| *word != "-c").nth(1).map_or("", String::as_str);
        let in_script: Vec<_> = script.split_whitespace().map(|word| word.replace(['"', '\''], "")).collect();
        parse_flags(&words).remove(name).or_else(|| parse_flags(&in_script).remove(name))
    }

    /// Fails if a script starts etcd, or if etcd has a config file that cannot be read through a `hostPath`.
    pub fn etcd_settings(&self, host: &HostFiles) -> Result<EtcdSettings, SettingsError> {
        let command = &self.container()["command"];
        let words = self.command_line();
        if words.iter().any(|word| word == "-c")
            || !(command[0].is_null() || items(command).any(is_etcd_program))
        {
            return Err(SettingsError::Script { path: self.path.clone() });
        }
        EtcdSettings::resolve(&words, &self.environment(), |file| {
            host.read(self.host_path(file).ok_or_else(|| io::Error::other("no hostPath contains it"))?)
        })
    }

    /// Reads the script of OpenShift, which exports variables and ends with `exec etcd`.
    /// Values that it computes are missing.
    pub(crate) fn script_settings(&self) -> Option<EtcdSettings> {
        let mut variables = self.environment();
        let script = expand(&self.command_line().pop()?.replace("\\\n", " "), "${", '}', &variables);
        let exports = script.lines().filter_map(|line| line.trim().strip_prefix("export "));
        let exported = exports.filter(|text| !text.contains('$')).filter_map(|text| text.split_once('='));
        variables.extend(exported.map(|(name, value)| (name.into(), value.into())));
        let command = script.lines().rev().find_map(|line| line.trim().strip_prefix("exec "))?;
        let words = command.split_whitespace().skip_while(|word| *word != "etcd");
        let words: Vec<_> = words.map(str::to_owned).collect();
        EtcdSettings::resolve(&words, &variables, |_| Err(io::ErrorKind::Unsupported.into())).ok()
    }

    fn mounts(&self) -> impl Iterator<Item = (&Value, &Path)> {
        let mounts = items(&self.container()["volumeMounts"]);
        mounts.filter_map(|mount| Some((mount, Path::new(mount["mountPath"].as_str()?))))
    }

    /// Translates a path in the container to one on the host.
    /// It is `None` for other volumes than `hostPath`, and with `subPath`.
    pub(crate) fn host_path(&self, inside: &Path) -> Option<PathBuf> {
        let mounts = self.mounts().filter_map(|(mount, at)| Some((mount, inside.strip_prefix(at).ok()?)));
        let (mount, below) = mounts.min_by_key(|(_, below)| below.components().count())?;
        let volume = items(&self.pod["spec"]["volumes"]).find(|volume| volume["name"] == mount["name"])?;
        if !mount["subPath"].is_null() || !mount["subPathExpr"].is_null() {
            return None;
        }
        let directory = volume["hostPath"]["path"].as_str()?;
        Some(Path::new(directory).components().chain(below.components()).collect())
    }

    /// Returns the directory of the host that holds the data of etcd.
    /// It is `None` if another volume holds a part, such as the WAL.
    pub fn data_directory(&self, settings: &EtcdSettings) -> Option<PathBuf> {
        if self.mount_in_data(settings).is_some() {
            return None;
        }
        self.host_path(Path::new(settings.get("data-dir")?))
    }

    /// Returns the path in the container at which another volume holds a part of the data of etcd.
    pub(crate) fn mount_in_data(&self, settings: &EtcdSettings) -> Option<&Path> {
        let member = Path::new(settings.get("data-dir")?).join("member");
        self.mounts().map(|(_, at)| at).find(|at| at.starts_with(&member))
    }
}

fn is_etcd_program(word: &Value) -> bool {
    let word = as_text(word);
    !word.starts_with('-') && !word.contains(char::is_whitespace) && Path::new(&word).ends_with("etcd")
}
