//! `etcdtop get KEY --history`: prints the puts and deletes of one key.

use color_eyre::Result;
use color_eyre::eyre::bail;

use crate::cli::exit::Exit;
use crate::cli::key_output::KeyOutputArgs;
use crate::cli::output::{format_revision, or_dash, print_result, table};
use crate::config::OutputFormat;
use crate::kubernetes::KeyDetails;
use crate::model::key_history::{KeyChange, KeyHistory};
use crate::model::stored_key::StoredKey;

const COMPLETE: &str = "Nothing was compacted, so the history is complete.";
const OLDER_CHANGES: &str = "For an older state, use etcdtop snapshot get FILE KEY.";

pub(super) fn print(
    mut history: KeyHistory,
    has_values: bool,
    output: &KeyOutputArgs,
    format: OutputFormat,
) -> Result<Exit> {
    let details = KeyDetails::new(&StoredKey { key: history.key.raw().into(), ..StoredKey::default() });
    if has_values && output.refuses_value(&details) {
        return Ok(Exit::Refused);
    }
    for put in history.changes.iter_mut().filter_map(|change| change.put.as_mut()) {
        put.value.take_if(|_| !has_values);
    }
    if history.changes.is_empty() {
        bail!(
            "there is no key {}, and no change of it was found. {}",
            history.key,
            describe_limits(&history).join(" ")
        );
    }
    let head = ["REVISION", "CHANGE", "VERSION", "CREATE REVISION", "SIZE", "VALUE"];
    let columns = head.len() - usize::from(!has_values);
    let rows = table(&head[..columns], history.changes.iter().map(row), &[0, 2, 3, 4]);
    let current = format_revision(history.current_revision);
    let hint = if has_values { "" } else { " To see short values, add --value." };
    let text = format!(
        "{rows}\nThe current revision is {current}.{hint}\n{}\n",
        describe_limits(&history).join("\n")
    );
    print_result(format, &text, &history)?;
    Ok(Exit::Done)
}

fn row(change: &KeyChange) -> [String; 6] {
    let put = change.put.as_ref();
    [
        format_revision(change.revision),
        change.kind().into(),
        or_dash(put.map(|put| put.version)),
        or_dash(put.map(|put| format_revision(put.create_revision))),
        or_dash(put.map(|put| put.value_size)),
        or_dash(put.map(|put| put.value.as_ref().map_or("(not a short text)", |value| value.raw()))),
    ]
}

/// Returns sentences that say where the history ends, and why.
fn describe_limits(history: &KeyHistory) -> Vec<String> {
    let mut sentences = Vec::new();
    if let Some(first) = history.incomplete_before.map(format_revision) {
        sentences.push(format!("Changes before revision {first} may be missing: etcdtop limits its reads."));
    }
    if history.compact_revision.0 > 0 {
        let compact = format_revision(history.compact_revision);
        sentences.push(format!(
            "The changes up to revision {compact} are compacted, except the value at that time."
        ));
    }
    sentences.push(if sentences.is_empty() { COMPLETE } else { OLDER_CHANGES }.into());
    sentences
}
