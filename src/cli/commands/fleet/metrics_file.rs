//! `--metrics-file` with `--all-contexts`. Each process updates a file of its own, and these are joined at the end.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use tempfile::TempDir;

use crate::cli::exit::Exit;
use crate::cli::headless::metrics::{self, escape};
use crate::config::journal_directory;
use crate::model::Ordered;
use crate::os::{PathRule, files};

pub(super) struct FleetMetrics {
    file: PathBuf,
    /// `None` if the state directory cannot be written. The file then gets only the results.
    directory: Option<TempDir>,
    /// The old series of each context, with the comments of the file. A name can be no valid name of a file,
    /// so each also has a number.
    old: BTreeMap<String, (usize, String)>,
}

impl FleetMetrics {
    /// Gives each context its old series, because a failure must keep the time of the last success.
    pub(super) fn split<'a>(file: &Path, contexts: impl Iterator<Item = &'a str>) -> Self {
        let before = metrics::read(file).unwrap_or_default();
        let mut old = BTreeMap::new();
        for (number, context) in contexts.enumerate() {
            let label = label(context);
            let lines = before.lines().filter(|line| line.starts_with('#') || line.contains(&label));
            old.insert(context.into(), (number, lines.flat_map(|line| [line, "\n"]).collect()));
        }
        Self { file: file.into(), directory: write_parts(old.values()).ok(), old }
    }

    pub(super) fn file_of(&self, context: &str) -> Option<PathBuf> {
        Some(self.directory.as_ref()?.path().join(self.old[context].0.to_string()))
    }

    /// Each result has its context, the context whose process has saved for it, and the exit code.
    pub(super) fn join<'a>(self, results: impl Iterator<Item = (&'a str, &'a str, Exit)>) {
        let mut text = String::new();
        for (context, saved_by, exit) in results.ordered_by_key(|(context, ..)| *context) {
            let old = &self.old[saved_by].1;
            let new = match self.file_of(saved_by).and_then(|own| metrics::read(&own).ok()) {
                Some(new) if new != *old => new,
                // The process has not started, was killed, or could not write.
                _ => metrics::format_result("snapshot save", Some(escape(saved_by)), exit, old),
            };
            text += &new.replace(&label(saved_by), &label(context));
        }
        metrics::update(&self.file, |_| group_by_metric(&text));
    }
}

fn write_parts<'a>(parts: impl Iterator<Item = &'a (usize, String)>) -> io::Result<TempDir> {
    let state = journal_directory();
    files::create_directory(&state, PathRule::Own)?;
    let directory = files::create_temporary_directory(&state, "metrics-", PathRule::Own)?;
    for (number, text) in parts {
        files::write(directory.path().join(number.to_string()), text)?;
    }
    Ok(directory)
}

fn label(context: &str) -> String {
    format!("{{cluster=\"{}\",", escape(context))
}

/// Prometheus needs all series of a metric together, after one help text.
fn group_by_metric(text: &str) -> String {
    let mut metrics = BTreeMap::<&str, Vec<&str>>::new();
    for line in text.lines().unique() {
        let words = line.trim_start_matches("# HELP ").trim_start_matches("# TYPE ");
        metrics.entry(words.split([' ', '{']).next().unwrap_or_default()).or_default().push(line);
    }
    metrics.retain(|_, lines| lines.iter().any(|line| !line.starts_with('#')));
    metrics.into_values().flatten().flat_map(|line| [line, "\n"]).collect()
}
