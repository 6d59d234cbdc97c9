//! Reads `docker run` or `podman run` in a unit. After an exit with `--rm`, only the unit knows the member.

use std::io::ErrorKind;
use std::path::Path;

use super::syntax::parse_variables;
use crate::host::files::{HostFiles, file_name};
use crate::host::settings::reader::{EtcdSettings, Variables, has_variable};
use crate::os::PathRule;

/// The usual options that have no value.
const SWITCHES: &str = "--rm --detach --init --interactive --tty --privileged --read-only --replace \
    --no-healthcheck --oom-kill-disable --quiet -d -i -t -it -ti -dt -dit -itd -q -P";
/// No path is among them, because a path in the container means another file on the host.
const IDENTITY: [&str; 5] =
    ["name", "initial-advertise-peer-urls", "initial-cluster", "listen-client-urls", "listen-peer-urls"];

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ContainerRun {
    /// The name of the entry point, of the command, or else of the image.
    pub(super) program: String,
    pub(super) args: Vec<String>,
    variables: Vec<String>,
    variable_files: Vec<String>,
}

impl ContainerRun {
    /// `words` are the arguments of the engine.
    pub(super) fn parse(words: &[String]) -> Option<Self> {
        let mut run = Self::default();
        let mut entry_point = None;
        let mut words = words.iter().map(String::as_str).skip_while(|word| *word != "run").skip(1).peekable();
        while let Some(word) = words.next_if(|word| word.starts_with('-')) {
            let (option, value) = match word.split_once('=') {
                Some(pair) => pair,
                None if SWITCHES.split(' ').any(|switch| switch == word) => continue,
                None => (word, words.next_if(|next| !next.starts_with("--")).unwrap_or_default()),
            };
            match option {
                "-e" | "--env" => run.variables.push(value.into()),
                "--env-file" => run.variable_files.push(value.into()),
                "--entrypoint" => entry_point = Some(value),
                _ => {}
            }
        }
        let image = words.next()?.rsplit('/').next()?.split([':', '@']).next()?;
        let command = entry_point.or_else(|| words.next_if(|word| !word.starts_with('-')));
        run.program = file_name(Path::new(command.unwrap_or(image))).into_owned();
        run.args = words.map(Into::into).collect();
        Some(run)
    }

    /// Returns the name and the URLs of the member, as far as the command shows them.
    pub(super) fn settings(&self, host: &HostFiles, of_unit: &Variables) -> EtcdSettings {
        let mut variables = Variables::new();
        for file in &self.variable_files {
            if PathRule::Program.check_existing(&host.path(file)).is_ok() {
                variables.extend(parse_variables(&host.read(file).unwrap_or_default()));
            }
        }
        for variable in &self.variables {
            if let Some((name, value)) = variable.split_once('=') {
                variables.insert(name.into(), value.into());
            } else if let Some(value) = of_unit.get(variable) {
                variables.insert(variable.clone(), value.clone());
            }
        }
        let all = EtcdSettings::resolve(&self.args, &variables, |_| Err(ErrorKind::NotFound.into()));
        let all = all.unwrap_or_default();
        let mut settings = EtcdSettings::default();
        for name in IDENTITY {
            if let Some(value) = all.get(name).filter(|value| !has_variable(value)) {
                settings.set(name, value);
            }
        }
        settings
    }
}
