//! `etcdtop move-leader`: makes another voter the leader.

use clap::{Args, ValueHint};
use color_eyre::Result;

use super::connect::settings;
use super::exit::Exit;
use super::global_args::GlobalArgs;
use super::headless::args::ChangeArgs;
use super::headless::{self, PlanCommand};
use super::members::find_member;
use crate::ops::plan::PlanRequest;

#[derive(Args, Debug)]
pub struct MoveLeaderArgs {
    /// The new leader, by name, id or endpoint
    #[arg(value_hint = ValueHint::Other)]
    target: String,
    #[command(flatten)]
    pub(super) change: ChangeArgs,
}

pub(super) fn run(global: &GlobalArgs, args: &MoveLeaderArgs) -> Result<Exit> {
    let command = PlanCommand { name: "move-leader", args: &args.change, options: args.change.options() };
    headless::run(&settings(global)?, &command, |view| {
        Ok(PlanRequest::MoveLeader { to: find_member(view, &args.target)? })
    })
}
