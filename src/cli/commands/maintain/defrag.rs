//! `etcdtop defrag`: defragments one, some or all members.

use std::time::Duration;

use clap::{ArgAction, Args, ValueHint};
use color_eyre::Result;

use crate::cli::connect::settings;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::headless;
use crate::cli::headless::args::{ChangeArgs, PlanCommand, RollingArgs};
use crate::cli::headless::member_names::find_member;
use crate::config::{parse_duration, parse_size};
use crate::model::{Bytes, ClusterView, Endpoint, MemberId};
use crate::ops::operations::defrag::rule::DefragRule;
use crate::ops::plan::run_options::RunOptions;
use crate::ops::plan::{DefragOptions, PlanRequest};

// The comments of fields are the help texts of flags.
#[allow(clippy::doc_markdown)]
#[derive(Args, Debug)]
#[allow(clippy::struct_excessive_bools)] // independent flags
pub struct DefragArgs {
    /// Only this member, by name, id or endpoint; can be repeated
    #[arg(long, value_name = "MEMBER", value_delimiter = ',', value_hint = ValueHint::Other)]
    member: Vec<String>,
    /// Skip this member
    #[arg(long, value_name = "MEMBER", value_delimiter = ',', value_hint = ValueHint::Other)]
    exclude: Vec<String>,
    /// All members; with false, only those of --endpoints
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", action = ArgAction::Set, value_name = "BOOL", hide_possible_values = true, conflicts_with = "member")]
    cluster: bool,
    /// Only members that match this condition on dbSize, dbSizeInUse, dbSizeFree, dbQuota, dbQuotaUsage,
    /// dbFragmented
    #[arg(long, value_name = "EXPR", value_hint = ValueHint::Other, value_parser = DefragRule::parse)]
    #[arg(alias = "defrag-rule")]
    rule: Option<DefragRule>,
    /// Quota that --rule assumes for members that do not report theirs
    #[arg(long, value_name = "BYTES", value_hint = ValueHint::Other, value_parser = parse_size)]
    #[arg(alias = "etcd-storage-quota-bytes")]
    quota: Option<Bytes>,
    /// Compact first, and wait until every member has finished its compaction
    #[arg(long)]
    compaction: bool,
    /// Number of revisions that the compaction keeps
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    keep: u64,
    /// Pause between two members, and after a leader change
    #[arg(long, value_name = "DURATION", value_hint = ValueHint::Other, value_parser = parse_duration)]
    #[arg(alias = "wait-between-defrags")]
    wait: Option<Duration>,
    /// Continue with the other members if one cannot be defragmented
    #[arg(long)]
    continue_on_error: bool,
    /// Disarm NOSPACE afterwards, if every db is below the threshold
    #[arg(long, alias = "auto-disalarm")]
    auto_disarm: bool,
    #[command(flatten)]
    rolling: RollingArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

pub fn run(global: &GlobalArgs, args: &DefragArgs) -> Result<Exit> {
    let settings = settings(global)?;
    let options = RunOptions {
        wait: args.wait.filter(|w| !w.is_zero()),
        continue_on_error: args.continue_on_error,
        ..args.rolling.options(&args.change)
    };
    let command = PlanCommand { name: "defrag", args: &args.change, options };
    headless::run(&settings, &command, |view| {
        let mut members = find_members(view, &args.member)?;
        if !args.cluster {
            members = members_of_endpoints(view, &settings.endpoints.value)?;
            if members.is_empty() {
                return Err(usage_error!("--cluster=false: no endpoint belongs to a member of the cluster"));
            }
        }
        Ok(PlanRequest::Defragment(DefragOptions {
            members,
            excluded: find_members(view, &args.exclude)?,
            move_leader: args.rolling.move_leader,
            rule: args.rule.clone(),
            quota: args.quota,
            compact: args.compaction.then_some(args.keep),
            disarm: args.auto_disarm,
            ..DefragOptions::default()
        }))
    })
}

fn find_members(view: &ClusterView, names: &[String]) -> Result<Vec<MemberId>> {
    names.iter().map(|name| find_member(view, name)).collect()
}

fn members_of_endpoints(view: &ClusterView, typed: &[Endpoint]) -> Result<Vec<MemberId>> {
    let mut ids = Vec::new();
    for m in &view.members {
        let mut endpoints = m.endpoint.iter().chain(&m.other_endpoints);
        if !endpoints.any(|e| typed.iter().any(|t| t.same_address(e))) {
            continue;
        }
        let Some(id) = m.id else {
            return Err(usage_error!(
                "--cluster=false: {}, so it is unknown which member it leads to: start the member, or \
                 remove the endpoint",
                m.describe_state()
            ));
        };
        ids.push(id);
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::MemberState;
    use crate::testing::{healthy, with_state};

    #[test]
    fn typed_endpoint_that_never_responded_is_not_left_out_silently() {
        let mut view = with_state(healthy(3), 2, MemberState::Hung, "");
        let typed: Vec<_> = view.members[1..].iter().filter_map(|m| m.endpoint.clone()).collect();
        let ids: Vec<_> = view.members[1..].iter().filter_map(|m| m.id).collect();
        assert_eq!(members_of_endpoints(&view, &typed).unwrap(), ids);
        // The member responds at its advertised URL only.
        let advertised = Endpoint::parse("http://10.9.9.9:2379").unwrap();
        view.members[1].other_endpoints = view.members[1].endpoint.replace(advertised).into_iter().collect();
        assert_eq!(members_of_endpoints(&view, &typed).unwrap(), ids);
        view.members[2].id = None;
        let refused = members_of_endpoints(&view, &typed).unwrap_err().to_string();
        assert!(refused.contains(&view.members[2].describe_state().to_string()), "{refused}");
    }
}
