//! `etcdtop compact`: removes old revisions.

use clap::Args;
use color_eyre::Result;

use super::connect::settings;
use super::exit::Exit;
use super::global_args::GlobalArgs;
use super::headless::args::ChangeArgs;
use super::headless::{self, PlanCommand};
use crate::model::Revision;
use crate::ops::plan::{KeepRevisions, PlanRequest};

#[derive(Args, Debug)]
pub struct CompactArgs {
    #[command(flatten)]
    range: CompactRangeArgs,
    #[command(flatten)]
    pub(super) change: ChangeArgs,
}

/// The oldest revision to keep. Exactly one flag is required.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
struct CompactRangeArgs {
    /// Keep this many revisions
    #[arg(long, value_name = "N")]
    keep: Option<u64>,
    /// Keep all revisions from this one on
    #[arg(long, value_name = "R", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
}

pub(super) fn run(global: &GlobalArgs, args: &CompactArgs) -> Result<Exit> {
    let keep = match (args.range.keep, args.range.revision) {
        (_, Some(revision)) => KeepRevisions::From(Revision(revision)),
        (keep, None) => KeepRevisions::Last(keep.unwrap_or_default()),
    };
    let command = PlanCommand { name: "compact", args: &args.change, options: args.change.options() };
    headless::run(&settings(global)?, &command, |_| Ok(PlanRequest::Compact(keep)))
}
