//! `etcdtop snapshot get`: prints one key of a snapshot.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, ValueHint};
use color_eyre::Result;
use color_eyre::eyre::{bail, eyre};

use super::verify::open_unless_damaged;
use crate::cli::exit::Exit;
use crate::cli::key_output::{KeyForm, KeyOutputArgs};
use crate::cli::output::format_revision;
use crate::config::OutputFormat;
use crate::model::Revision;
use crate::snapshot::{compact_revision, find_key, rescue_key};

#[derive(Args, Debug)]
pub struct SnapshotGetArgs {
    /// A snapshot, also as .zip, .gz or .zst, or a member's member/snap/db
    #[arg(value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// The whole key, such as /registry/deployments/shop/web
    // The id `key` belongs to the global flag `--key`.
    #[arg(id = "KEY")]
    key: OsString,
    /// Ignore changes after this revision
    #[arg(long, value_name = "R", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    #[command(flatten)]
    key_output: KeyOutputArgs,
}

pub(super) fn run(args: &SnapshotGetArgs, format: OutputFormat) -> Result<Exit> {
    let form = args.key_output.form(KeyForm::Manifest)?;
    let (file, key) = (args.file.display(), args.key.display());
    let max_revision = Revision(args.revision.unwrap_or(i64::MAX));
    let opened = open_unless_damaged(&args.file)?;
    let found = match &opened {
        Ok(snapshot) => find_key(snapshot, args.key.as_encoded_bytes(), max_revision)
            .map_err(|damage| eyre!("{file}: {damage}"))?,
        Err(_) => rescue_key(&args.file, args.key.as_encoded_bytes(), max_revision)?,
    };
    let Some(stored) = found.last_value else {
        let limit = args.revision.map(|_| format!(" up to revision {}", format_revision(max_revision)));
        let limit = limit.unwrap_or_default();
        match opened.map(|snapshot| compact_revision(&snapshot)) {
            Ok(Revision(0)) => bail!("{file} has no value of {key}{limit}; check the key"),
            Ok(revision) => bail!(
                "{file} has no value of {key}{limit}; check the key, or use an older snapshot: this one is compacted at revision {}",
                format_revision(revision)
            ),
            Err(damage) => bail!(
                "{file} is damaged: {damage}. Its readable part has no value of {key}{limit}; check the key, or use another snapshot"
            ),
        }
    };
    if let Err(damage) = opened {
        stderr_line!(
            "etcdtop: warning: {file} is damaged: {damage}. This is the newest readable value, of revision {}. It can be outdated \
                or have wrong bytes: check it before you use it",
            format_revision(stored.mod_revision)
        );
    }
    if let Some(revision) = found.delete_revision {
        stderr_line!(
            "etcdtop: {key} was deleted at revision {}; using its last value, of revision {}",
            format_revision(revision),
            format_revision(stored.mod_revision)
        );
    }
    args.key_output.print(form, format, &stored, found.delete_revision)
}
