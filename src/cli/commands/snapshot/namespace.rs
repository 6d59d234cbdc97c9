//! `etcdtop snapshot get --namespace`: prints the objects of a namespace for `kubectl apply`.
//!
//! Only the keys stay in memory. Each object is read twice: first all are checked, then all are printed.
//! So kubectl gets nothing if an object cannot be read.

mod index;
mod objects;
mod report;

use color_eyre::Result;
use color_eyre::eyre::{WrapErr, bail, eyre};
use serde_json::Value;

use super::get::SnapshotGetArgs;
use super::verify::open_unless_damaged;
use crate::cli::exit::Exit;
use crate::cli::output::key::KeyForm;
use crate::cli::output::{make_stdout_private, print};
use crate::config::OutputFormat;
use crate::kubernetes::{
    DecodedObject, ExportNote, apply_position, export_object, reason_to_leave_out, to_yaml,
};
use crate::model::Order;
use crate::model::text::printable_json;
use crate::snapshot::ValueReader;
use index::{IndexEntry, NamespaceIndex};
use objects::{StoredObjects, UnreadableError};
use report::ExportReport;

pub(super) fn run(args: &SnapshotGetArgs, namespace: &str, format: OutputFormat) -> Result<Exit> {
    if !matches!(args.key_output.form(KeyForm::Manifest), Ok(KeyForm::Manifest)) {
        return Err(usage_error!("--namespace prints only manifests; remove --metadata, --value and --raw"));
    }
    let file = args.file.display();
    let encryption = args.read_encryption_config()?;
    let snapshot = open_unless_damaged(&args.file)?.map_err(|damage| {
        eyre!(
            "{file} is damaged: {damage}. Objects of the namespace could be missing or outdated; use \
             another snapshot, or read single keys with --skip-unreadable"
        )
    })?;
    let mut objects = StoredObjects { values: ValueReader::new(&snapshot), encryption };
    let index = NamespaceIndex::read(&snapshot, &mut objects, args, namespace)?;
    let mut exporter = NamespaceExporter { args, index: &index, objects };

    let mut report = ExportReport::default();
    let mut selected = Vec::new();
    for entry in index.entries() {
        if !exporter.export(&entry, &mut report)?.is_empty() {
            selected.push(entry);
        }
    }
    if !args.skip_secrets && report.refuses_secrets() {
        return Ok(Exit::Refused);
    }
    if report.has_unreadable_objects() && !args.skip_unreadable {
        report.print_unreadable();
        bail!(
            "nothing was printed, because objects cannot be read; follow the advice above, or add \
             --skip-unreadable"
        );
    }
    selected.order_by_key(|entry| apply_position(entry.resource));
    exporter.print(&selected, format).wrap_err("the output is incomplete")?;
    note!("printed {}. Events are skipped", index.describe(selected.len()));
    report.print(&args.file, index.prefix());
    Ok(Exit::Done)
}

struct NamespaceExporter<'a> {
    args: &'a SnapshotGetArgs,
    index: &'a NamespaceIndex,
    objects: StoredObjects<'a>,
}

impl NamespaceExporter<'_> {
    /// Returns the manifests for one object. There are none if it is skipped.
    fn export(&mut self, entry: &IndexEntry<'_>, report: &mut ExportReport) -> Result<Vec<Value>> {
        if entry.resource == "secrets" && !self.args.key_output.show_secret {
            report.add(
                entry.changes.delete_revision.map_or(ExportNote::Secret, |_| ExportNote::Deleted),
                entry,
            );
            return Ok(Vec::new());
        }
        let Some(object) = self.read(entry, report)? else { return Ok(Vec::new()) };
        let service = match entry.resource {
            "services/endpoints" => self.read_related(self.index.service(entry.name), report)?,
            _ => None,
        };
        let reason =
            match reason_to_leave_out(entry.resource, &object.json, service.as_ref().map(|s| &s.json)) {
                None | Some(ExportNote::BeingDeleted) if entry.changes.delete_revision.is_some() => {
                    Some(ExportNote::Deleted)
                }
                // Controllers delete their pods all the time.
                _ if entry.changes.delete_revision.is_some() => return Ok(Vec::new()),
                reason => reason,
            };
        if let Some(reason) = reason {
            report.add(reason, entry);
            return Ok(Vec::new());
        }
        let volume = match (entry.resource, object.json["spec"]["volumeName"].as_str()) {
            ("persistentvolumeclaims", Some(name)) => self.read_related(self.index.volume(name), report)?,
            _ => None,
        };
        // The output has no status of built-in kinds.
        let mut unknown_fields = volume.iter().flat_map(|v| &v.unknown_fields).chain(&object.unknown_fields);
        if let Some(field) = unknown_fields.find(|field| !field.starts_with("status.")) {
            if !self.args.key_output.skip_unknown_fields {
                let advice = "use a newer etcdtop or --skip-unknown-fields";
                report.add_unreadable(format!("etcdtop does not know the field {field}; {advice}"), entry);
                return Ok(Vec::new());
            }
            report.add(ExportNote::UnknownFields, entry);
        }
        let export = match export_object(entry.resource, object.json, volume.map(|volume| volume.json)) {
            Ok(export) => export,
            Err(error) => {
                report.add_unreadable(error.to_string(), entry);
                return Ok(Vec::new());
            }
        };
        // Only a large object can exceed the size limit of `to_yaml`.
        if export.notes.contains(&ExportNote::TooLarge)
            && let Some(error) = export.manifests.iter().find_map(|manifest| to_yaml(manifest).err())
        {
            report.add_unreadable(format!("{error}; copy the bytes with --raw"), entry);
            return Ok(Vec::new());
        }
        report.add_exported(export.notes, entry);
        Ok(export.manifests)
    }

    fn read(&mut self, entry: &IndexEntry<'_>, report: &mut ExportReport) -> Result<Option<DecodedObject>> {
        let object = self.objects.read(entry.key, entry.changes.put)?;
        let object = object.and_then(|object| self.check_identity(entry, &object.json).map(|()| object));
        Ok(match object {
            Ok(object) => Some(object),
            Err(_) if entry.changes.delete_revision.is_some() => {
                report.add(ExportNote::Deleted, entry);
                None
            }
            Err(reason) => {
                report.add_unreadable(reason.to_string(), entry);
                None
            }
        })
    }

    /// kubectl creates what the value describes, whatever its key is, and with the rights of an
    /// administrator.
    fn check_identity(&self, entry: &IndexEntry<'_>, object: &Value) -> Result<(), UnreadableError> {
        let metadata = &object["metadata"];
        let is_secret = object["apiVersion"] == "v1" && object["kind"] == "Secret";
        if metadata["name"] != entry.name
            || metadata["namespace"].as_str() != self.index.namespace_of(entry)
            || is_secret && entry.resource != "secrets"
        {
            return Err(UnreadableError::WrongKey);
        }
        Ok(())
    }

    fn read_related(
        &mut self,
        entry: Option<IndexEntry<'_>>,
        report: &mut ExportReport,
    ) -> Result<Option<DecodedObject>> {
        entry.map_or(Ok(None), |entry| self.read(&entry, report))
    }

    /// Prints YAML documents, or one `List` in JSON.
    fn print(&mut self, entries: &[IndexEntry<'_>], format: OutputFormat) -> Result<()> {
        let is_yaml = format == OutputFormat::Table;
        let (start, separator, end) = if is_yaml {
            ("", "---\n", "")
        } else {
            (r#"{"apiVersion":"v1","kind":"List","items":["#, ",", "]}\n")
        };
        let mut before = "";
        if entries.iter().any(|entry| entry.resource == "secrets") {
            make_stdout_private();
        }
        print(start)?;
        for entry in entries {
            for manifest in self.export(entry, &mut ExportReport::default())? {
                let text = if is_yaml {
                    to_yaml(&manifest)?
                } else {
                    printable_json(&manifest.to_string()).into_owned()
                };
                print(&format!("{before}{text}"))?;
                before = separator;
            }
        }
        print(end)
    }
}
