//! `etcdtop delete`: deletes a key or a prefix, after a snapshot.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use clap::{Args, ValueHint};
use color_eyre::Result;

use super::recover::snapshot_directory;
use crate::cli::connect::settings;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::headless;
use crate::cli::headless::args::{ChangeArgs, PlanCommand};
use crate::ops::operations::delete::{DeleteRequest, DeleteTarget};
use crate::ops::plan::PlanRequest;

#[derive(Args, Debug)]
pub struct DeleteArgs {
    /// The key, or with --prefix the prefix of the keys
    // `key` is the id of the global flag `--key`.
    #[arg(value_name = "KEY", value_hint = ValueHint::Other)]
    target: OsString,
    /// Delete all keys that start with KEY
    #[arg(long)]
    prefix: bool,
    /// KEY has two hex digits for each byte, for binary keys
    #[arg(long)]
    hex_key: bool,
    /// Do not save a snapshot first
    #[arg(long)]
    no_snapshot: bool,
    #[command(flatten)]
    pub change: ChangeArgs,
}

pub fn run(global: &GlobalArgs, args: &DeleteArgs) -> Result<Exit> {
    let mut key = args.target.as_bytes().to_vec();
    if args.hex_key {
        key = parse_hex(&key)
            .ok_or_else(|| usage_error!("--hex-key needs two hex digits for each byte, such as 2f00ff"))?;
    }
    let settings = settings(global)?;
    let directory = if args.no_snapshot { None } else { Some(snapshot_directory(&settings)?) };
    let target = DeleteTarget { key, is_prefix: args.prefix };
    let request = DeleteRequest { target, size: None, directory, is_resumed: false };
    let command = PlanCommand { name: "delete", args: &args.change, options: args.change.options() };
    headless::run(&settings, &command, |_| Ok(PlanRequest::Delete(request)))
}

fn parse_hex(text: &[u8]) -> Option<Vec<u8>> {
    let digits: Vec<_> = text.iter().map(|byte| char::from(*byte).to_digit(16)).collect::<Option<_>>()?;
    digits.chunks(2).map(|pair| u8::try_from(pair[0] * 16 + pair.get(1)?).ok()).collect()
}
