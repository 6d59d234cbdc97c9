//! Builds the steps of a cause from its row, with the arguments that the logged error has.

use std::net::SocketAddr;

use itertools::Itertools;
use serde::Deserialize;

use crate::advice::change::Change;
use crate::advice::next_step::{Means, NextStep, StepId};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::log::LogError;
use crate::model::text::{quoted_path, shell_quoted};
use crate::model::{Part, Sentence};

/// A step in `assets/etcd-causes.toml`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum CauseStep {
    Harmless(String),
    Gate { continue_only_if: String },
    Diagnose { diagnose_on: String, condition: Option<String> },
    Table(StepTable),
}

/// The start of that file explains the fields.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepTable {
    text: String,
    #[serde(default)]
    is_change: bool,
    condition: Option<String>,
    id: Option<StepId>,
    host: Option<String>,
    etcdtop: Option<String>,
    shell: Option<String>,
    fallback: Option<String>,
    link: Option<String>,
}

/// Returns the steps. A change without a condition of its own still needs its basis.
pub(super) fn join_steps(
    steps: &'static [CauseStep],
    installation: &Installation,
    error: Option<&LogError>,
) -> Change {
    let fill = |text| with_flags(&installation.fill(text, &[]));
    let mut all = Change::default();
    for step in steps {
        all = all.then(match step {
            CauseStep::Harmless(text) => harmless_step(fill(text)),
            CauseStep::Gate { continue_only_if } => NextStep::gate(fill(continue_only_if)).into(),
            CauseStep::Diagnose { diagnose_on, condition } => {
                let look = installation.diagnose_advice(diagnose_on);
                if let Some(condition) = condition { look.only_if(fill(condition)) } else { look }.into()
            }
            CauseStep::Table(table) => {
                let step = match &table.condition {
                    Some(condition) => Change::new(fill(&table.text)).only_if(fill(condition)).into(),
                    None if table.is_change => Change::new(fill(&table.text)),
                    None => harmless_step(fill(&table.text)),
                };
                let mut step = step.by(table.means(installation, error));
                if let Some(id) = table.id {
                    step = step.with_id(id);
                }
                if let Some(host) = &table.host { step.on(host) } else { step }
            }
        });
    }
    all
}

#[expect(clippy::disallowed_methods, reason = "a test checks the verb of each such step")]
fn harmless_step(text: Sentence) -> Change {
    NextStep::unchecked(text).into()
}

impl StepTable {
    fn means(&'static self, installation: &Installation, error: Option<&LogError>) -> Means {
        if let Some(link) = &self.link {
            return Means::Link(link);
        }
        match &self.etcdtop {
            // The connection flags of this run do not fit another host.
            Some(arguments) if self.host.is_some() => Means::Shell(format!("etcdtop {arguments}")),
            Some(arguments) => Means::Etcdtop(arguments.clone()),
            // Talos and the image of etcd have no shell.
            None if !installation.row().can_inspect_host => Means::Advice,
            None => {
                let mut commands = self.shell.iter().chain(&self.fallback);
                let command = commands.find_map(|command| fill_command(command, installation, error));
                command.map_or(Means::Advice, Means::Shell)
            }
        }
    }
}

/// A step in the table names a flag of etcd as `{--data-dir}`.
fn with_flags(template: &str) -> Sentence {
    Sentence::from_template(template, |name| Some(Part::Flag(name.strip_prefix("--")?.into()).into()))
}

/// Returns `None` if the command would not run as it is.
fn fill_command(command: &str, installation: &Installation, error: Option<&LogError>) -> Option<String> {
    let mut pieces = command.split('{');
    let mut filled = pieces.next()?.to_owned();
    for piece in pieces {
        let (name, rest) = piece.split_once('}')?;
        filled += &argument(name, installation, error)?;
        filled += rest;
    }
    Some(filled)
}

/// Returns the value of a placeholder, quoted for a shell.
fn argument(name: &str, installation: &Installation, error: Option<&LogError>) -> Option<String> {
    if name == "data_dir" {
        return installation.data_dir.as_deref().map(quoted_path);
    }
    // A long quote lacks its middle.
    let mut words = error?.words().filter(|word| !word.contains("..."));
    let is_container = matches!(installation.kind, InstallationKind::Docker | InstallationKind::Podman);
    match name {
        "path" if !is_container => words.find(|word| word.starts_with('/')).map(shell_quoted),
        "ip" => words.find_map(|word| word.parse::<SocketAddr>().ok()).map(|at| at.ip().to_string()),
        "port" => words.find_map(|word| word.parse::<SocketAddr>().ok()).map(|at| at.port().to_string()),
        "name" if !is_container => {
            let (_, host) =
                error?.quote.raw().split([' ', '(']).tuple_windows().find(|(word, _)| *word == "lookup")?;
            if !host.starts_with(|c: char| c.is_ascii_alphanumeric()) {
                return None;
            }
            Some(shell_quoted(host.trim_end_matches(':')))
        }
        _ => None,
    }
}
