//! The plans that have a guide, on all kinds of installation.

use itertools::iproduct;
use strum::IntoEnumIterator;

use crate::advice::installation::word_check::assert_fit;
use crate::advice::installation::{Procedure, Repairs};
use crate::model::installation::InstallationKind;
use crate::model::{Bytes, ClusterEvidence, MemberState};
use crate::ops::operations::member::{MemberRequest, NewMember};
use crate::ops::plan::{CheckResult, DefragOptions, Plan, PlanRequest};
use crate::testing::{cluster_without_findings, defrag_plan, healthy, replace_request, with_state};

fn requests(evidence: &ClusterEvidence) -> Vec<PlanRequest> {
    let member = evidence.members[2].id.unwrap();
    let new = NewMember { name: "m4".into(), peer_urls: vec!["https://10.0.0.4:2380".into()] };
    let changes = [
        MemberRequest::Add { new: new.clone(), stays_learner: false },
        MemberRequest::Add { new: new.clone(), stays_learner: true },
        MemberRequest::AddVoter { new: new.clone() },
        MemberRequest::Promote { member },
        MemberRequest::Update { member, peer_urls: new.peer_urls },
        MemberRequest::Remove { member, name: "m3".into() },
    ];
    changes.map(PlanRequest::Member).into_iter().chain([replace_request(&evidence.members[2])]).collect()
}

#[test]
fn each_plan_has_the_words_of_its_kind() {
    let mut texts = Vec::new();
    let states = [MemberState::Ok, MemberState::Refused];
    for (kind, state, is_new) in iproduct!(InstallationKind::iter(), states, [false, true]) {
        let mut view = with_state(cluster_without_findings(3), 2, state, "why");
        view.connection.installation = kind;
        view.members[2].learner = is_new && state == MemberState::Ok;
        view.members[2].client_urls.retain(|_| !is_new);
        for request in requests(&view) {
            let plan = match super::plan(&request, &super::PlanInput::new(&view, "prod", "key")) {
                Ok(plan) => plan,
                Err(error) => {
                    texts.push((kind, error.to_string()));
                    continue;
                }
            };
            if matches!(request, PlanRequest::Member(MemberRequest::Replace { .. })) {
                assert!(
                    !plan.instructions.is_empty() || plan.blocking_checks().count() > 0,
                    "{kind}: {plan:?}"
                );
            }
            let lines = plan.checks.into_iter().map(|check| check.line);
            texts.extend(
                lines
                    .chain(plan.consequences)
                    .chain(plan.data_consequences)
                    .map(|line| (kind, line.to_string())),
            );
            texts.extend(plan.instructions.iter().map(|line| (kind, line.to_string())));
        }
        let Repairs::Guided { restore } = kind.row().repairs else { continue };
        let installation = view.installation_of(&view.members[2]);
        texts.extend(
            restore
                .iter()
                .map(|line| (kind, installation.fill_line(line, &[("file", "/last.db")]).to_string())),
        );
    }
    assert_fit(texts);
}

fn plan_for(evidence: &ClusterEvidence, request: &PlanRequest) -> Plan {
    super::plan(request, &super::PlanInput::new(evidence, "prod", "key")).unwrap()
}

#[test]
fn replacement_is_refused_with_the_manual_if_the_kind_has_one() {
    for kind in InstallationKind::iter() {
        let mut view = with_state(cluster_without_findings(3), 2, MemberState::Refused, "why");
        view.connection.installation = kind;
        let plan = plan_for(&view, &replace_request(&view.members[2]));
        let blocked = plan.blocking_checks().next();
        match view.installation().manual(Procedure::Replace) {
            Some(manual) => {
                assert!(blocked.is_some_and(|line| line.ends_with(&manual.to_string())), "{kind}: {plan:?}");
                assert!(plan.steps.is_empty() && plan.instructions.is_empty(), "{kind}: {plan:?}");
                let newest = view.describe_newest_member().unwrap().to_string();
                assert!(plan.data_consequences[0].contains(&newest), "{kind}: {plan:?}");
                view.members[2].state = MemberState::Ok;
                let plan = plan_for(&view, &replace_request(&view.members[2]));
                assert!(plan.data_consequences.is_empty(), "{kind}: {plan:?}");
            }
            None => assert!(blocked.is_none() && plan.steps.len() == 3, "{kind}: {plan:?}"),
        }
    }
}

#[test]
fn single_changes_work_on_each_kind_and_warn_of_its_owner() {
    for kind in InstallationKind::iter() {
        for request in requests(&cluster_without_findings(3)) {
            let PlanRequest::Member(change) = &request else { continue };
            if matches!(change, MemberRequest::Replace { .. }) {
                continue;
            }
            let mut view = cluster_without_findings(3);
            view.connection.installation = kind;
            view.members[2].learner = matches!(change, MemberRequest::Promote { .. });
            let plan = plan_for(&view, &request);
            assert!(plan.blocking_checks().count() == 0 && !plan.steps.is_empty(), "{kind}: {plan:?}");
            let mut warnings = plan.checks.iter().filter(|check| check.result == CheckResult::Warn);
            let names_owner = warnings.any(|check| check.line.starts_with(kind.row().name));
            assert_eq!(names_owner, kind.is_managed(), "{kind}: {plan:?}");
        }
    }
}

#[test]
fn replacement_without_a_quorum_names_the_recovery_that_works_there() {
    for kind in InstallationKind::iter() {
        let mut view = with_state(cluster_without_findings(3), 0, MemberState::NoLeader, "why");
        for index in [1, 2] {
            view = with_state(view, index, MemberState::Refused, "why");
        }
        view.connection.installation = kind;
        let plan = plan_for(&view, &replace_request(&view.members[2]));
        let outage = view.outage().unwrap().to_string();
        let line = plan.blocking_checks().find(|line| line.contains(&outage)).unwrap();
        let expected = match kind.row().repairs {
            Repairs::Etcdtop => "etcdtop recover quorum",
            Repairs::Guided { .. } => "snapshot restore",
            Repairs::Manual(manuals) => manuals.of(Procedure::RecoverQuorum).url,
        };
        assert!(line.contains(expected), "{kind}: {line}");
        assert_eq!(line.contains("recover quorum"), kind.row().repairs == Repairs::Etcdtop, "{kind}: {line}");
    }
}

/// The finding about free pages advises a defragmentation for each of these sizes.
#[test]
fn rolling_defragmentation_leaves_out_no_member_with_many_free_pages() {
    for (mib, of_quota, used) in
        itertools::iproduct!([16, 64, 2_048, 8_192], [55, 72, 85, 97], [1, 3, 30, 49])
    {
        let mut view = healthy(3);
        let db_size = (mib << 20) * of_quota / 100;
        for status in view.members.iter_mut().filter_map(|m| m.status.as_mut()) {
            status.db_quota = Some(Bytes(mib << 20));
            status.db_size = Some(Bytes(db_size));
            status.db_size_in_use = Some(Bytes(db_size * used / 100));
        }
        let plan = defrag_plan(&view, &PlanRequest::Defragment(DefragOptions::default()));
        assert_eq!(plan.steps.iter().filter_map(|s| s.action.defragmented_member()).count(), 3);
    }
}
