//! `etcdtop member`: lists, adds, promotes, updates, removes and replaces members.

mod choice;

use std::io::IsTerminal;

use clap::{Args, Subcommand, ValueHint};
use color_eyre::Result;
use itertools::Itertools;

use self::choice::{read_history, removal, replacement};
use crate::cli::collector::Reach;
use crate::cli::commands::inspect::{member_list, status};
use crate::cli::connect::{access, etcdctl_format, settings, warn, write_out};
use crate::cli::exit::Exit;
use crate::cli::first_line::format_verdict;
use crate::cli::global_args::GlobalArgs;
use crate::cli::headless;
use crate::cli::headless::args::{ChangeArgs, PlanCommand};
use crate::cli::headless::member_names::find_member;
use crate::cli::output::{StreamStyle, Table, TextReport, Tone, or_dash, table_lines};
use crate::cli::runtime::run_async;
use crate::config::{OutputFormat, Settings};
use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberView};
use crate::ops::operations::member::checks::LearnerState;
use crate::ops::operations::member::{MemberRequest, NewMember};
use crate::ops::plan::PlanRequest;

#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// Show the members with their ids and URLs, and the progress of each learner
    ///
    /// With -w simple, and by default in a pipe or a file, it prints the lines of etcdctl.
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
        /// Peer URLs of the new member: scheme, host and port
        #[arg(long, required = true, value_delimiter = ',', value_name = "URLS", value_hint = ValueHint::Url)]
        peer_urls: Vec<String>,
        /// Only add the learner: do not wait, and do not promote it
        #[arg(long)]
        learner: bool,
        /// Add it as a voter, which counts for the quorum before it runs; do not wait
        #[arg(long, conflicts_with = "learner")]
        voter: bool,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Wait until a learner has caught up, and make it a voter
    Promote(MemberArgs),
    /// Change the peer URLs of a voter
    Update {
        /// New peer URLs of the member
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

impl MemberArgs {
    fn find(&self, view: &ClusterView) -> Result<MemberId> {
        find_member(view, &self.member)
    }
}

impl MemberChangeCommand {
    pub const fn name_and_args(&self) -> (&'static str, &ChangeArgs) {
        match self {
            Self::Add { change, .. } => ("member add", change),
            Self::Promote(target) => ("member promote", &target.change),
            Self::Update { target, .. } => ("member update", &target.change),
            Self::Remove(target) => ("member remove", &target.change),
            Self::Replace { target, .. } => ("member replace", &target.change),
        }
    }

    fn request(&self, evidence: &ClusterEvidence) -> Result<PlanRequest> {
        Ok(PlanRequest::Member(match self {
            Self::Add { name, peer_urls, voter: true, .. } => MemberRequest::AddVoter {
                new: NewMember { name: name.clone(), peer_urls: peer_urls.clone() },
            },
            Self::Add { name, peer_urls, learner, .. } => MemberRequest::Add {
                new: NewMember { name: name.clone(), peer_urls: peer_urls.clone() },
                stays_learner: *learner,
            },
            Self::Promote(target) => MemberRequest::Promote { member: target.find(evidence)? },
            Self::Update { target, peer_urls } => {
                MemberRequest::Update { member: target.find(evidence)?, peer_urls: peer_urls.clone() }
            }
            Self::Remove(target) => removal(evidence, &target.member, read_history)?,
            Self::Replace { target, new_name, peer_urls } => {
                replacement(evidence, &target.member, new_name.as_deref(), peer_urls)?
            }
        }))
    }
}

pub fn run(global: &GlobalArgs, command: &MemberCommand) -> Result<Exit> {
    let settings = settings(global)?;
    let MemberCommand::Change(command) = command else { return list(global, &settings) };
    let (name, args) = command.name_and_args();
    let options = args.options();
    if options.window.is_some() {
        return Err(usage_error!(
            "{name} does not take --window, which could end it half way: remove the flag"
        ));
    }
    headless::run(&settings, &PlanCommand { name, args, options }, |view| command.request(view))
}

fn list(global: &GlobalArgs, settings: &Settings) -> Result<Exit> {
    warn(settings);
    let format = etcdctl_format(global, settings)?;
    if format != OutputFormat::Table || is_simple(global, settings) {
        return run_async(member_list::print(settings, format));
    }
    let report = run_async(status::fetch(settings, access(settings)?, Reach::ClusterAndHost))?;
    let status::StatusReport { evidence, verdict, findings } = &report;
    let mut text = format_members(evidence, StreamStyle::stdout().width);
    text.append(format_verdict("", evidence, verdict, findings));
    text.print()?;
    // The peer check gives a verdict, but no member list.
    Ok(if evidence.has_peer_quorum() { Exit::Unreachable } else { report.exit() })
}

/// A script that cuts the table at commas would find no member, and report no error.
fn is_simple(global: &GlobalArgs, settings: &Settings) -> bool {
    let setting = settings.rows.iter().find(|row| row.setting == "output").and_then(|row| row.value.clone());
    match write_out(global).or(setting) {
        Some(format) => format == "simple",
        None => !std::io::stdout().is_terminal(),
    }
}

fn member_row(evidence: &ClusterEvidence, m: &MemberView) -> [String; 6] {
    let role = if m.learner {
        "learner"
    } else if m.id == evidence.leader {
        "leader"
    } else {
        "voter"
    };
    [
        or_dash(m.id),
        or_dash(Some(evidence.label_of_name(m.name.raw())).filter(|name| !name.is_empty())),
        role.to_owned(),
        m.peer_urls.iter().join(","),
        m.client_urls.iter().join(","),
        if m.learner {
            LearnerState::new(evidence, m).describe().to_string()
        } else {
            m.state.label().to_owned()
        },
    ]
}

/// On a terminal that is too narrow, the URLs get lines of their own.
fn format_members(evidence: &ClusterEvidence, width: Option<u16>) -> TextReport {
    let members = evidence.members.iter().filter(|m| m.listed).collect_vec();
    let rows = members.iter().map(|m| member_row(evidence, m)).collect_vec();
    let wide = Table::new(&["ID", "NAME", "ROLE", "PEER URLS", "CLIENT URLS", "STATE"], &rows, &[]);
    if wide.fits(width) {
        return wide.into();
    }
    let short = rows.into_iter().map(|[id, name, role, .., state]| [id, name, role, state]);
    let lines = table_lines(&["ID", "NAME", "ROLE", "STATE"], short, &[]);
    let mut out = TextReport::default();
    out.line(lines[0].as_str());
    for (line, m) in lines[1..].iter().zip(members) {
        out.line(line.as_str());
        for (label, urls) in [("peer", &m.peer_urls), ("client", &m.client_urls)] {
            for url in urls {
                out.fixed_row(Tone::Quiet, label, url.raw());
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    #[test]
    fn list_keeps_urls_whole_on_a_narrow_terminal() {
        let view = healthy(1);
        let row = member_row(&view, &view.members[0]);
        let format = |width| format_members(&view, width).render(StreamStyle { width, has_color: false });
        let narrow = format(Some(50));
        assert!(
            narrow.lines().all(|line| line.len() <= 50) && row.iter().all(|cell| narrow.contains(cell)),
            "{narrow}"
        );
        assert_eq!(format(None).lines().count(), 2);
    }
}
