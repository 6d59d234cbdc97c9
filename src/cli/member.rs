//! `etcdtop member`: lists, adds, promotes, updates, removes and replaces members.

use clap::{Args, Subcommand, ValueHint};
use color_eyre::Result;
use itertools::Itertools;

use super::connect::{access, output_format, settings, verdict_line, warn};
use super::exit::Exit;
use super::global_args::GlobalArgs;
use super::headless::args::ChangeArgs;
use super::headless::{self, PlanCommand};
use super::members::find_member;
use super::output::{or_dash, print_result, table};
use super::runtime::{FOLDER_TIMEOUT, run_async};
use super::status;
use crate::config::{Settings, state_folder};
use crate::model::{ClusterView, MemberView};
use crate::ops::conditions::membership::{LearnerState, listed, member_at};
use crate::ops::member_request::{MemberRequest, NewMember};
use crate::ops::operation_history::{self, OperationHistory, call_with_timeout};
use crate::ops::outcome::OperationOutcome;
use crate::ops::plan::PlanRequest;

#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// Show the members with their ids and URLs, and the progress of each learner
    List,
    #[command(flatten)]
    Change(MemberChangeCommand),
}

#[derive(Debug, Subcommand)]
pub enum MemberChangeCommand {
    /// Add a learner, wait until you have started it and it has caught up, and promote it
    Add {
        /// The name of the new member
        #[arg(value_hint = ValueHint::Other)]
        name: String,
        /// Where the other members reach it: scheme, host and port
        #[arg(long, required = true, value_delimiter = ',', value_name = "URLS", value_hint = ValueHint::Url)]
        peer_urls: Vec<String>,
        /// Only add the learner: do not wait, and do not promote it
        #[arg(long)]
        learner: bool,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Wait until a learner has caught up, and make it a voter
    Promote(MemberArgs),
    /// Change the peer URLs of a voter
    Update {
        /// Where the other members reach it from now on
        #[arg(long, required = true, value_delimiter = ',', value_name = "URLS", value_hint = ValueHint::Url)]
        peer_urls: Vec<String>,
        #[command(flatten)]
        target: MemberArgs,
    },
    /// Remove a member, if the others keep the quorum
    Remove(MemberArgs),
    /// Remove a voter and add a new member; run it again to resume
    Replace {
        /// The name of the new member, if it is not that of the old one
        #[arg(long, value_hint = ValueHint::Other)]
        new_name: Option<String>,
        /// The peer URLs of the new member, if they are not those of the old one
        #[arg(long, value_delimiter = ',', value_name = "URLS", value_hint = ValueHint::Url)]
        peer_urls: Vec<String>,
        #[command(flatten)]
        target: MemberArgs,
    },
}

#[derive(Args, Debug)]
pub struct MemberArgs {
    /// The member, by name, id or endpoint
    #[arg(value_hint = ValueHint::Other)]
    member: String,
    #[command(flatten)]
    change: ChangeArgs,
}

impl MemberChangeCommand {
    pub(super) const fn name_and_args(&self) -> (&'static str, &ChangeArgs) {
        match self {
            Self::Add { change, .. } => ("member add", change),
            Self::Promote(target) => ("member promote", &target.change),
            Self::Update { target, .. } => ("member update", &target.change),
            Self::Remove(target) => ("member remove", &target.change),
            Self::Replace { target, .. } => ("member replace", &target.change),
        }
    }

    fn request(&self, view: &ClusterView) -> Result<MemberRequest> {
        let find = |target: &MemberArgs| find_member(view, &target.member);
        Ok(match self {
            Self::Add { name, peer_urls, learner, .. } => MemberRequest::Add {
                new: NewMember { name: name.clone(), peer_urls: peer_urls.clone() },
                stays_learner: *learner,
            },
            Self::Promote(target) => MemberRequest::Promote { member: find(target)? },
            Self::Update { target, peer_urls } => {
                MemberRequest::Update { member: find(target)?, peer_urls: peer_urls.clone() }
            }
            Self::Remove(target) => MemberRequest::Remove { member: find(target)? },
            Self::Replace { target, new_name, peer_urls } => {
                replacement(view, &target.member, new_name.as_deref(), peer_urls)?
            }
        })
    }
}

pub(super) fn run(global: &GlobalArgs, command: &MemberCommand) -> Result<Exit> {
    let settings = settings(global)?;
    let MemberCommand::Change(command) = command else { return list(&settings) };
    let (name, args) = command.name_and_args();
    let options = args.options();
    if options.window.is_some() {
        return Err(usage_error!(
            "{name} does not take --window, which could end it half way: remove the flag"
        ));
    }
    headless::run(&settings, &PlanCommand { name, args, options }, |view| {
        command.request(view).map(PlanRequest::Member)
    })
}

fn replacement(
    view: &ClusterView,
    text: &str,
    new_name: Option<&str>,
    peer_urls: &[String],
) -> Result<MemberRequest> {
    let with_flags = |new: NewMember| NewMember {
        name: new_name.map_or(new.name, str::to_owned),
        peer_urls: if peer_urls.is_empty() { new.peer_urls } else { peer_urls.to_vec() },
    };
    let journal = state_folder().zip(view.cluster_id);
    let read = move || journal.map(|(folder, id)| operation_history::read(&folder, id)).unwrap_or_default();
    let history = call_with_timeout(FOLDER_TIMEOUT, read).ok_or_else(|| {
        color_eyre::eyre::eyre!("the disk of the journal does not respond: nothing was changed")
    })?;
    if let Some(MemberRequest::Replace { member, name, new }) =
        unfinished_replacement(&history, view, text).cloned()
    {
        let changed = with_flags(new.clone());
        if let Some(id) = member_at(view, &new.peer_urls).and_then(|m| m.id).filter(|_| changed != new) {
            return Err(usage_error!(
                "an earlier replacement of {name} has added member {id} with another name or URL: remove or replace that one by its id"
            ));
        }
        return Ok(MemberRequest::Replace { member, name, new: changed });
    }
    let member = find_member(view, text)?;
    let old = listed(view, member)
        .ok_or_else(|| usage_error!("{text} is not in the member list: use etcdtop member add"))?;
    Ok(MemberRequest::Replace { member, name: old.label(), new: with_flags(NewMember::from_view(old)) })
}

/// The last replacement that `text` can mean, if it has removed the old member and is not done. The name and the endpoint of the old
/// member may now belong to the new member. To select the new member, the user must give its id.
fn unfinished_replacement<'a>(
    history: &'a OperationHistory,
    view: &ClusterView,
    text: &str,
) -> Option<&'a MemberRequest> {
    let found = find_member(view, text).ok().filter(|id| listed(view, *id).is_some());
    let (index, request, old, new) =
        history.operations.iter().enumerate().rev().find_map(|(index, past)| {
            let Some(PlanRequest::Member(request @ MemberRequest::Replace { member, name, new })) =
                &past.request
            else {
                return None;
            };
            let is_meant = match found {
                Some(id) => {
                    id.to_string() != text && member_at(view, &new.peer_urls).is_some_and(|m| m.id == found)
                }
                None => name == text || member.to_string() == text,
            };
            is_meant.then_some((index, request, *member, new))
        })?;
    // `member add` and `member promote` can finish it too.
    let is_done = history.operations[index..]
        .iter()
        .any(|past| past.end == Some(OperationOutcome::Done) && past.has_promoted(&new.peer_urls));
    (!is_done && listed(view, old).is_none()).then_some(request)
}

fn list(settings: &Settings) -> Result<Exit> {
    warn(settings);
    let report = run_async(status::fetch(settings, access(settings)?))?;
    let status::StatusReport { view, verdict } = &report;
    let row = |m: &MemberView| {
        vec![
            or_dash(m.id),
            or_dash(Some(&m.name).filter(|name| !name.is_empty())),
            if m.learner {
                "learner"
            } else if m.id == view.leader {
                "leader"
            } else {
                "voter"
            }
            .to_owned(),
            m.peer_urls.iter().join(","),
            m.client_urls.iter().join(","),
            if m.learner { LearnerState::new(view, m).to_string() } else { m.state.label().to_owned() },
        ]
    };
    let rows: Vec<_> = view.members.iter().filter(|m| m.listed).map(row).collect();
    let members = table(&["ID", "NAME", "ROLE", "PEER URLS", "CLIENT URLS", "STATE"], &rows, &[]);
    let text = format!("{members}{}\n", verdict_line(verdict));
    print_result(output_format(settings), &text, &status::json(view, verdict))?;
    Ok(report.exit())
}
