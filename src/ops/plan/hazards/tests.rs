use std::sync::Arc;

use super::*;
use crate::model::cluster_change::{ClusterChange, ClusterRecord};
use crate::model::{Alarm, AlarmKind, Revision};
use crate::ops::operations::delete::DeleteTarget;
use crate::ops::operations::member::{MemberRequest, NewMember};
use crate::ops::operations::perf::{ClusterUsage, PerfLoad, PerfOptions};
use crate::ops::plan::planner::plan;
use crate::ops::plan::{CheckResult, DefragOptions, KeepRevisions, Plan, PlanRequest, VerifyLevel};
use crate::testing::{delete_request, healthy, replace_request};

/// m1 is the leader, and m6 is a learner in a plan that promotes it.
fn cluster(column: Column) -> ClusterView {
    let mut view = healthy(if column == Column::Promote { 6 } else { 5 });
    view.members.iter_mut().skip(5).for_each(|m| m.learner = true);
    view
}

fn id(view: &ClusterView, index: usize) -> MemberId {
    view.members[index].id.unwrap()
}

/// Returns a request whose plan has only steps of this column, and the index of their own member.
fn request(column: Column, view: &ClusterView) -> (PlanRequest, Option<usize>) {
    let (member, peer_urls) = (id(view, 1), vec!["https://new:2380".to_owned()]);
    let request = match column {
        Column::Compact => return (PlanRequest::Compact(KeepRevisions::Last(10)), None),
        Column::Defrag => {
            PlanRequest::Defragment(DefragOptions { members: vec![member], ..DefragOptions::default() })
        }
        Column::MoveLeader => PlanRequest::MoveLeader { to: member },
        Column::Disarm => return (PlanRequest::Disarm, None),
        Column::Snapshot => PlanRequest::Snapshot {
            member: Some(member),
            directory: "/x".into(),
            name: None,
            verify: VerifyLevel::Full,
        },
        Column::HashCheck => PlanRequest::HashCheck,
        Column::Delete => {
            let request =
                crate::ops::operations::delete::DeleteRequest { directory: None, ..delete_request(b"jobs/") };
            return (PlanRequest::Delete(request), None);
        }
        Column::Add => {
            let new = NewMember { name: "new".into(), peer_urls };
            return (PlanRequest::Member(MemberRequest::Add { new, stays_learner: true }), Some(0));
        }
        Column::Promote => {
            return (PlanRequest::Member(MemberRequest::Promote { member: id(view, 5) }), Some(5));
        }
        Column::Update => PlanRequest::Member(MemberRequest::Update { member, peer_urls }),
        Column::Remove => PlanRequest::Member(MemberRequest::Remove { member, name: "m2".into() }),
        Column::CheckPerf => {
            let prefix = DeleteTarget { key: "perf/".into(), is_prefix: true };
            let usage =
                Some(ClusterUsage { prefix_keys: 0, keys: Some(0), has_kubernetes_keys: false, writes: 0 });
            return (
                PlanRequest::CheckPerf {
                    options: PerfOptions { prefix, load: PerfLoad::Small, seconds: 9 },
                    usage,
                },
                None,
            );
        }
    };
    (request, Some(1))
}

/// Changes the view, or returns a finding. Also returns a part of the text for this hazard.
fn cause(hazard: Hazard, view: &mut ClusterView, member: MemberId) -> (Vec<Finding>, &'static str) {
    let text = match hazard {
        Hazard::DifferentData => {
            view.conflicts.push(Conflict::RevisionsDiffer { member: Some(member) });
            "has different data than"
        }
        Hazard::UnknownDifference => {
            view.conflicts.push(Conflict::RevisionsDiffer { member: None });
            "revisions"
        }
        Hazard::Corrupt => {
            view.alarms.push(Alarm { member: Alarm::WHOLE_CLUSTER, kind: AlarmKind::Corrupt });
            "CORRUPT raised"
        }
        Hazard::NoSpace => {
            view.alarms.push(Alarm { member, kind: AlarmKind::NoSpace });
            "NOSPACE is raised"
        }
        Hazard::LostData => {
            let record = |revision| ClusterRecord {
                at: view.at,
                cluster_id: view.cluster_id.unwrap(),
                members: Vec::new(),
                revision,
            };
            view.change = Some(Arc::new(ClusterChange {
                before: record(Revision(9)),
                after: record(Revision(1)),
                is_alarm: true,
            }));
            "has lost data"
        }
        Hazard::ClosedPeerUrl => {
            view.closed_peer_urls.push(member);
            "does not listen"
        }
        Hazard::Split
        | Hazard::UnsafeSetting
        | Hazard::PeerCut
        | Hazard::Certificate
        | Hazard::FullDisk
        | Hazard::SlowDisk => {
            let (rule, severity, _) =
                Hazard::RULES.into_iter().find(|(.., of_rule)| *of_rule == hazard).unwrap();
            return (
                vec![Finding::new(rule, Some(member), severity, "a finding".into(), "repair it", "")],
                "a finding",
            );
        }
    };
    (Vec::new(), text)
}

fn worst_check(plan: &Plan, text: &str) -> Option<CheckResult> {
    plan.checks.iter().filter(|check| check.line.contains(text)).map(|check| check.result).max()
}

fn plan_for(request: &PlanRequest, view: &ClusterView) -> Plan {
    plan(request, &PlanInput::new(view, "prod", "k")).unwrap()
}

#[test]
fn each_cell_decides_the_plan_of_its_operation() {
    for (hazard, column) in Hazard::iter().cartesian_product(Column::iter()) {
        let (request, own) = request(column, &cluster(column));
        let (for_own, for_other) = hazard.cell(column);
        // Each voter is an own member of a hash check.
        let other = (column != Column::HashCheck).then_some((3, for_other));
        for (index, response) in own.map(|own| (own, for_own)).into_iter().chain(other) {
            let mut view = cluster(column);
            let member = id(&view, index);
            let (findings, text) = cause(hazard, &mut view, member);
            if column == Column::Disarm && view.alarms.is_empty() {
                view.alarms.push(Alarm { member, kind: AlarmKind::NoSpace });
            }
            let plan = plan(
                &request,
                &PlanInput { findings: findings.clone(), ..PlanInput::new(&view, "prod", "k") },
            )
            .unwrap();
            let expected = match response {
                Response::Ignore => None,
                Response::Warn | Response::Quorum => Some(CheckResult::Warn),
                Response::Block => Some(CheckResult::Block),
            };
            assert_eq!(
                worst_check(&plan, text),
                expected,
                "{hazard:?} of m{}, {column}: {:#?}",
                index + 1,
                plan.checks
            );
        }
    }
}

#[test]
fn under_corrupt_only_a_hash_check_allows_a_new_member() {
    let mut view = healthy(3);
    let (leader, follower) = (id(&view, 0), id(&view, 1));
    view.alarms.push(Alarm { member: follower, kind: AlarmKind::Corrupt });
    let replace = |index: usize, different_data: &[MemberId]| {
        let input =
            PlanInput { different_data: different_data.to_vec(), ..PlanInput::new(&view, "prod", "k") };
        plan(&replace_request(&view.members[index]), &input).unwrap()
    };
    let refusal =
        |index, different_data: &[MemberId]| replace(index, different_data).blocking_checks().join("");
    assert!(refusal(1, &[]).contains("etcdtop diagnose --hashkv; disarm CORRUPT if all members agree"));
    assert!(refusal(1, &[leader]).contains("move-leader"));
    assert_eq!([refusal(1, &[follower]), refusal(0, &[leader])], ["", ""]);

    let plan = replace(0, &[leader]);
    let add = &plan.steps[2].action;
    assert!(matches!(check_before(&plan, add, &view), Condition::Failed(_)), "it is still the leader");
    view.leader = Some(follower);
    assert_eq!(check_before(&plan, add, &view), Condition::Met);
}

#[test]
fn addition_at_the_peer_url_of_a_dead_voter_leads_to_its_replacement() {
    let view = crate::testing::with_state(healthy(3), 2, crate::model::MemberState::Refused, "refused");
    let new = NewMember::from_view(&view.members[2]);
    let request = PlanRequest::Member(MemberRequest::Add { new, stays_learner: false });
    let refusal = plan_for(&request, &view).blocking_checks().next().unwrap().to_owned();
    assert!(refusal.ends_with("etcdtop member replace m3"), "{refusal}");
}

#[test]
fn member_with_an_unknown_lag_is_needed_for_the_quorum() {
    let mut view = healthy(3);
    view.closed_peer_urls.push(id(&view, 2));
    (view.members[1].lag, view.members[1].status_at) = (None, None);
    let (update, _) = request(Column::Update, &view);
    assert_eq!(worst_check(&plan_for(&update, &view), "does not listen"), Some(CheckResult::Block));
}
