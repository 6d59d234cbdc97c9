//! Tells the user what the export of a namespace has skipped or changed, and why.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use itertools::Itertools;

use super::index::IndexEntry;
use crate::cli::output::{TextReport, Tone, format_revision};
use crate::kubernetes::{ExportNote, definition_name};
use crate::model::Severity;
use crate::model::keys::resource_name;
use crate::model::text::shell_quoted;
use crate::model::units;

/// A line names this many objects of a resource, and counts the others.
const MAX_NAMES: usize = 20;

#[derive(Default)]
pub(super) struct ExportReport {
    notes: BTreeMap<ExportNote, ObjectList>,
    /// The keys are the reasons.
    unreadable: BTreeMap<String, ObjectList>,
    /// The output has custom resources of these definitions.
    definitions: BTreeSet<String>,
}

impl ExportReport {
    pub fn add(&mut self, note: ExportNote, entry: &IndexEntry<'_>) {
        self.notes.entry(note).or_default().add(entry);
    }

    pub fn add_exported(&mut self, notes: Vec<ExportNote>, entry: &IndexEntry<'_>) {
        for note in notes {
            self.add(note, entry);
        }
        self.definitions.extend(definition_name(entry.resource));
    }

    pub fn add_unreadable(&mut self, reason: String, entry: &IndexEntry<'_>) {
        self.unreadable.entry(reason).or_default().add(entry);
    }

    pub fn has_unreadable_objects(&self) -> bool {
        !self.unreadable.is_empty()
    }

    /// Prints the refusal if Secrets were left out.
    pub fn refuses_secrets(&self) -> bool {
        let Some(secrets) = self.notes.get(&ExportNote::Secret) else { return false };
        let mut out = TextReport::default();
        out.row(Tone::Critical, "refused", "nothing was printed, because the namespace has Secrets:");
        secrets.add_to(&mut out);
        out.more(
            "To print them too, add --show-secret. If they are encrypted, also add --encryption-config FILE.",
        );
        out.more("To leave them out, add --skip-secrets. An operator may then create new passwords for the old data.");
        out.print_on_stderr();
        true
    }

    /// `prefix` is that of the API server.
    pub fn print(&self, file: &Path, prefix: &str) {
        if let Some(first) = self.definitions.first() {
            let key = format!("{prefix}apiextensions.k8s.io/customresourcedefinitions/{first}");
            let mut out = TextReport::default();
            out.row(
                Tone::Note,
                "note",
                format!(
                    "skipped, because they belong to the whole cluster: the definitions {}. If \
                 kubectl says \"no matches for kind\", create the missing one like this, and apply again:",
                    self.definitions.iter().join(", ")
                ),
            );
            let file = shell_quoted(&file.to_string_lossy());
            let key = shell_quoted(&key);
            out.command(format!("etcdtop snapshot get {file} {key} | kubectl create -f -"));
            out.print_on_stderr();
        }
        for (note, objects) in &self.notes {
            let severity = if note.is_warning() { Severity::Warning } else { Severity::Note };
            objects.print(severity, &note.to_string());
        }
        self.print_unreadable();
    }

    pub fn print_unreadable(&self) {
        for (reason, objects) in &self.unreadable {
            objects.print(Severity::Warning, &format!("skipped, because they cannot be read ({reason})"));
        }
    }
}

/// For each resource, this has the first names and the number of all objects.
#[derive(Default)]
struct ObjectList(BTreeMap<String, (Vec<String>, usize)>);

impl ObjectList {
    fn add(&mut self, entry: &IndexEntry<'_>) {
        let resource = resource_name(format!("/registry/{}/", entry.resource).as_bytes()).unwrap_or_default();
        let (names, count) = self.0.entry(resource).or_default();
        let deletion =
            entry.changes.delete_revision.map(|r| format!(" (deleted at revision {})", format_revision(r)));
        let name = format!("{}{}", entry.name, deletion.unwrap_or_default());
        // A Service is read for itself and for its Endpoints.
        if !names.contains(&name) {
            *count += 1;
            names.extend((names.len() < MAX_NAMES).then_some(name));
        }
    }

    fn print(&self, severity: Severity, heading: &str) {
        let mut out = TextReport::default();
        out.row(severity, severity.as_str(), format!("{heading}:"));
        self.add_to(&mut out);
        out.print_on_stderr();
    }

    fn add_to(&self, out: &mut TextReport) {
        for (resource, (names, count)) in &self.0 {
            let more = match count - names.len() {
                0 => String::new(),
                more => format!(" and {} more", units::thousands(more as u64)),
            };
            out.more(format!("{resource}: {}{more}", names.join(", ")));
        }
    }
}
