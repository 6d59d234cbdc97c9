//! The command that resumes an interrupted operation.

use itertools::Itertools;
use tokio::time::timeout;

use crate::cli::collector::Collector;
use crate::cli::runtime::DIRECTORY_TIMEOUT;
use crate::config::{Settings, snapshot_dir};
use crate::dashboard::state::{ActionId, Keymap};
use crate::diagnose::{Interruption, Resumption};
use crate::model::text::quoted_path;
use crate::model::{ClusterView, MemberId};
use crate::ops::SnapshotLister;
use crate::ops::journal::evidence::find_interruption;
use crate::ops::operations::member::MemberRequest;
use crate::ops::operations::member::unfinished::replace_arguments;
use crate::ops::operations::snapshot::VerifyLevel;
use crate::ops::plan::run_options::{Permille, RunOptions};
use crate::ops::plan::{DefragOptions, KeepRevisions, PlanRequest};

pub(super) async fn read_interruption(
    settings: &Settings,
    collector: &Collector,
    lister: &SnapshotLister,
    keys: &Keymap,
) -> Option<Interruption> {
    let mut journal = collector.interrupted.clone()?;
    // Clusters with the same id share a journal.
    timeout(DIRECTORY_TIMEOUT, lister.check_journal(&mut journal, &snapshot_dir(settings))).await.ok()?;
    let evidence = &collector.evidence;
    find_interruption(&journal, evidence, |request, open| {
        match resume_arguments(&request, &open.options, evidence) {
            Some(arguments) => Resumption::Command(arguments),
            None => Resumption::InDashboard(keys.first(ActionId::Resume)),
        }
    })
}

/// Returns `None` unless a short command does the same as the dashboard, which keeps all options.
/// For example, a new deletion would also take the keys that were written since.
fn resume_arguments(request: &PlanRequest, options: &RunOptions, view: &ClusterView) -> Option<String> {
    let disarm_below = options.disarm_below.filter(|share| *share != Permille::default());
    if (RunOptions { disarm_below, ..options.clone() }) != RunOptions::default() {
        return None;
    }
    let name = |id: &MemberId| match view.member(*id) {
        Some(m) => m.argument(),
        None => id.to_string(),
    };
    let arguments = match request {
        PlanRequest::Defragment(DefragOptions {
            members, rule: None, compact: None, disarm: false, ..
        }) => {
            format!("defrag --member={}", members.iter().map(name).join(","))
        }
        PlanRequest::Compact(KeepRevisions::From(revision)) => format!("compact --revision={}", revision.0),
        PlanRequest::MoveLeader { to } => format!("move-leader {}", name(to)),
        PlanRequest::Disarm => "alarms disarm".into(),
        PlanRequest::RecoverNoSpace { directory: None, keep, .. } => {
            format!("recover nospace --keep={keep} --no-snapshot")
        }
        PlanRequest::Snapshot { member: None, directory, name: None, verify: VerifyLevel::Full } => {
            format!("snapshot save {}", quoted_path(&directory.join("")))
        }
        PlanRequest::Member(MemberRequest::Replace { member, new, .. }) => replace_arguments(*member, new),
        _ => return None,
    };
    Some(match request.leader_move() {
        Some(moves) => format!("{arguments} --move-leader={moves}"),
        None => arguments,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cli::args::Cli;
    use crate::model::Revision;
    use crate::ops::operations::member::NewMember;
    use crate::testing::healthy;

    #[test]
    fn each_command_exists_and_drops_no_limit() {
        let view = healthy(3);
        let m2 = view.members[1].id.unwrap();
        let defrag =
            DefragOptions { members: vec![m2], move_leader: Some(false), ..DefragOptions::default() };
        let new = NewMember::from_view(&view.members[1]);
        let limited = RunOptions { max_stall: Some(Duration::from_secs(1)), ..RunOptions::default() };
        for request in [
            PlanRequest::Defragment(defrag.clone()),
            PlanRequest::Compact(KeepRevisions::From(Revision(7))),
            PlanRequest::MoveLeader { to: m2 },
            PlanRequest::Disarm,
            PlanRequest::RecoverNoSpace { directory: None, keep: 5, move_leader: Some(true) },
            PlanRequest::Snapshot {
                member: None,
                directory: "/b".into(),
                name: None,
                verify: VerifyLevel::Full,
            },
            PlanRequest::Member(MemberRequest::Replace { member: m2, name: "m2".into(), new }),
        ] {
            let command =
                format!("etcdtop {}", resume_arguments(&request, &RunOptions::default(), &view).unwrap());
            assert!(Cli::grammar().try_get_matches_from(command.split(' ')).is_ok(), "{command}");
            assert_eq!(resume_arguments(&request, &limited, &view), None);
        }
        let with_compaction = PlanRequest::Defragment(DefragOptions { compact: Some(1), ..defrag });
        assert_eq!(resume_arguments(&with_compaction, &RunOptions::default(), &view), None);
    }
}
