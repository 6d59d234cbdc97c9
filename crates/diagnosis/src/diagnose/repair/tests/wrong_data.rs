//! States in which the ids are right and the data is not.

use super::world::{DataState, Link, NEWEST, World};
use super::{
    RUNNING, STOPPED, all_steps, all_worlds, hosts_to_stop, is_blocked, is_stop, objections, print_advice,
    running_etcd, visible_hosts, world,
};
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::choice::RepairSource;
use crate::diagnose::repair::{Repair, advise, alternatives, choose_repair, describe_cause, list_copies};
use crate::model::host::repair::{CopyKind, DataCopy, DataOrigin, OwnData, RepairEvidence, UnusedData};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::{ClusterId, ConnectionFlags, MemberId, Revision};

/// Gives an old disk image to each other member that has the newest data.
pub(super) fn roll_back(mut world: World) -> World {
    let disks = world.hosts[1..].iter_mut().filter_map(|host| host.disk.as_mut());
    for disk in disks.filter(|disk| disk.revision == NEWEST) {
        disk.revision = 30;
        disk.is_rolled_back = true;
    }
    world
}

#[test]
#[ignore = "make test-guards: slow"]
fn member_never_joins_a_quorum_that_lacks_its_writes_without_a_choice() {
    let mut choices = 0;
    for mut world in all_worlds().map(roll_back).filter(|world| world.has_old_history(0)) {
        let is_proven = visible_hosts(&world).into_iter().any(|host| {
            let is_rolled_back = world.hosts[host].disk.as_ref().is_some_and(|disk| disk.is_rolled_back);
            is_rolled_back && world.accepts_writes(host) && world.link(0, host) != Link::NoClients
        });
        if !is_proven {
            continue;
        }
        let evidence = world.observe(0);
        let text = print_advice(&evidence);
        assert!(choose_repair(&evidence).loses_own_writes, "{text}: {world:?}");
        let Repair::ChooseData { keep_own, .. } = choose_repair(&evidence).repair else { continue };
        assert!(text.contains(" 30 "), "{text}: {world:?}");
        for host in hosts_to_stop(&text) {
            world.hosts[host].is_running = false;
        }
        let kept = keep_own.revision().unwrap().0;
        let own = world.hosts[0].disk.as_ref().map(|disk| disk.revision);
        assert!(Some(kept) >= own.max(world.snapshot) && kept <= NEWEST, "{text}: {world:?}");
        if !matches!(keep_own, RepairSource::Member(..)) {
            let found = objections(&world.observe(0), 0, matches!(keep_own, RepairSource::OwnDb(_)), kept);
            assert!(!is_blocked(&found), "{found:?}: {world:?}");
        }
        choices += 1;
    }
    assert!(choices > 1_000, "{choices}");
}

#[test]
fn unused_data_is_put_back_unless_its_member_was_removed_or_a_copy_is_newer() {
    let missing = (DataState::Missing, false, Link::Open);
    let member_id = world(&[STOPPED]).observe(0).own.id.unwrap();
    let revision = Revision(12);
    let unused = UnusedData { path: "/old".into(), original_path: None, member_id, revision };
    for (snapshot, listed_id, is_put_back) in
        [(12, member_id, true), (13, member_id, false), (12, MemberId(7), false)]
    {
        let mut evidence =
            World { snapshot: Some(snapshot), ..world(&[missing, RUNNING, RUNNING]) }.observe(0);
        evidence.unused_data = Some(unused.clone());
        running_etcd(&mut evidence, 0).members[0].id = listed_id;
        assert_eq!(choose_repair(&evidence).repair == Repair::PutBack(unused.clone()), is_put_back);
        evidence.own.setup.installation = Installation::from(InstallationKind::Kubeadm);
        assert_eq!(print_advice(&evidence).contains("hostPath"), is_put_back);
    }
}

#[test]
fn empty_member_waits_only_for_the_members_that_its_cluster_last_had() {
    let mut evidence =
        World { snapshot: Some(18), remembered: Some(18), ..world(&[RUNNING, STOPPED, STOPPED]) }.observe(0);
    evidence.own.data = OwnData::Good(Revision(1));
    evidence.own.origin = DataOrigin::EmptyStart;
    assert!(
        matches!(choose_repair(&evidence).repair, Repair::StartOthers { members, .. } if members.len() == 2)
    );
    assert!(is_stop(&all_steps(&evidence)[0]));
    evidence.remembered_names.truncate(1);
    let text = print_advice(&evidence);
    assert!(
        text.contains("systemctl stop etcd") && text.contains("snapshot restore") && !text.contains("m2"),
        "{text}"
    );
}

#[test]
fn restored_member_that_waits_for_the_others_is_offered_no_recovery() {
    let mut evidence = world(&[STOPPED, STOPPED, STOPPED]).observe(0);
    evidence.own.origin = DataOrigin::Restore;
    assert_eq!(alternatives(&evidence, &choose_repair(&evidence)).len(), 1);
    evidence.peers.iter_mut().for_each(|peer| peer.record.client_urls.clear());
    assert!(alternatives(&evidence, &choose_repair(&evidence)).is_empty());
}

#[test]
fn empty_member_is_restored_if_the_others_are() {
    let mut evidence = World { remembered: Some(18), ..world(&[STOPPED, RUNNING, STOPPED]) }.observe(0);
    evidence.own.data = OwnData::Good(Revision(1));
    evidence.own.origin = DataOrigin::EmptyStart;
    let restored = running_etcd(&mut evidence, 0);
    restored.members[0].client_urls.clear();
    restored.cluster_id = Some(ClusterId(7));
    assert_eq!(choose_repair(&evidence).repair, Repair::RestoreHere("m2".into()));
}

#[test]
fn member_that_was_not_compared_is_no_source_for_the_data_of_this_host() {
    let mut evidence = roll_back(world(&[STOPPED, RUNNING, RUNNING])).observe(0);
    running_etcd(&mut evidence, 1).has_lost_writes = None;
    let Repair::ChooseData { keep_own, .. } = choose_repair(&evidence).repair else { panic!("no choice") };
    assert_eq!(keep_own, RepairSource::OwnDb(Revision(NEWEST)));
}

#[test]
fn replacement_names_a_file_that_is_newer_than_the_quorum() {
    let damaged = (DataState::DamagedDb, false, Link::Open);
    for (snapshot, is_named) in [(NEWEST, false), (NEWEST + 1, true)] {
        let evidence = World { snapshot: Some(snapshot), ..world(&[damaged, RUNNING, RUNNING]) }.observe(0);
        assert_eq!(print_advice(&evidence).contains("/backup/last.db"), is_named);
    }
}

#[test]
fn recovered_member_beside_the_old_quorum_can_keep_either() {
    let evidence = world(&[(DataState::Recovered, false, Link::Open), RUNNING, RUNNING]).observe(0);
    let choice = choose_repair(&evidence);
    assert!(matches!(choice.repair, Repair::Replace(_)));
    assert_eq!(alternatives(&evidence, &choice).len(), 1);
}

#[test]
fn former_member_that_only_the_settings_name_can_be_another_cluster() {
    let mut evidence = world(&[(DataState::Recovered, true, Link::Open); 2]).observe(0);
    assert!(matches!(choose_repair(&evidence).repair, Repair::KeepOneCluster { .. }));
    evidence.peers[0].record.id = MemberId(0);
    assert_eq!(choose_repair(&evidence).repair, Repair::Nothing);
}

#[test]
fn members_of_a_third_cluster_are_not_listed_with_the_second() {
    let evidence = world(&[(DataState::Recovered, true, Link::Open); 3]).observe(0);
    assert!(
        matches!(choose_repair(&evidence).repair, Repair::KeepOneCluster { others, .. } if others.len() == 1)
    );
}

#[test]
fn replacement_names_a_file_that_former_members_were_not_compared_with() {
    let electing = (DataState::Good, true, Link::NoClients);
    let hosts = world(&[(DataState::Missing, false, Link::Open), electing, electing]);
    let mut evidence = World { snapshot: Some(5), ..hosts }.observe(0);
    assert!(!print_advice(&evidence).contains("/backup/last.db"));
    evidence.peers.iter_mut().for_each(|peer| peer.is_listed = false);
    assert!(print_advice(&evidence).contains("/backup/last.db"));
}

#[test]
fn only_another_cluster_id_proves_another_cluster_to_a_removed_member() {
    let mut texts = Vec::new();
    for (has_other_id, is_added_again) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut evidence = world(&[STOPPED, RUNNING, RUNNING]).observe(0);
        let own = evidence.own.id;
        for peer in 0..2 {
            let etcd = running_etcd(&mut evidence, peer);
            if has_other_id {
                etcd.cluster_id = Some(ClusterId(999));
            }
            etcd.members.retain(|m| is_added_again || Some(m.id) != own);
            etcd.members.iter_mut().filter(|m| Some(m.id) == own).for_each(|m| m.id = MemberId(999));
        }
        let cause = describe_cause(&evidence, &choose_repair(&evidence).repair).unwrap();
        let state = list_copies(&evidence).remove(1).state;
        texts
            .push(format!("other id: {has_other_id}, added again: {is_added_again}: m1 {cause}; m2 {state}"));
    }
    insta::assert_snapshot!(texts.join("\n"));
}

fn file(hour: i64, revision: i64) -> DataCopy {
    DataCopy {
        path: format!("/backup/{hour}.db").into(),
        revision: Revision(revision),
        written_at: crate::testing::test_time() + jiff::SignedDuration::from_hours(hour),
        kind: CopyKind::Snapshot,
        is_current: true,
        has_same_id: true,
        has_metadata: true,
        is_verified: true,
        is_held: false,
        keys_without_lease: Some(800),
    }
}

fn held(hour: i64, revision: i64, keys: u64) -> DataCopy {
    DataCopy { is_held: true, keys_without_lease: Some(keys), ..file(hour, revision) }
}

fn unmatched(hour: i64, revision: i64) -> DataCopy {
    DataCopy { is_current: false, ..file(hour, revision) }
}

/// Returns the steps for the only member. `files` start with the oldest.
fn advise_only_member(data: OwnData, files: &[DataCopy]) -> NextStep {
    let mut evidence =
        RepairEvidence { copies: files.iter().rev().cloned().collect(), ..RepairEvidence::default() };
    evidence.own.data = data;
    advise(&evidence, &choose_repair(&evidence))
}

/// Returns the hours of the files for which the steps have a restore command.
fn offered_hours(next: &NextStep) -> Vec<i64> {
    let commands = next.commands();
    let files = commands.iter().filter_map(|command| command.split_once("snapshot restore /backup/"));
    files.map(|(_, rest)| rest.split_once('.').unwrap().0.parse().unwrap()).collect()
}

#[test]
fn each_held_file_and_the_last_snapshot_have_a_restore_command() {
    let old_data = DataCopy { kind: CopyKind::OldData, ..file(3, 30) };
    for (files, hours) in [
        (vec![file(1, 10), file(2, 20)], &[2][..]),
        (vec![file(1, 10), old_data], &[3]),
        (vec![file(1, 10), held(2, 20, 800)], &[2]),
        (vec![held(1, 10, 20_000), file(2, 20), file(3, 30)], &[3, 1]),
        (vec![held(1, 10, 5), file(2, 20), file(3, 30)], &[3, 1]),
        (vec![held(1, 10, 20_000), file(2, 20), held(3, 30, 800), file(4, 2), file(5, 3)], &[5, 3, 1]),
        (vec![held(1, 10, 800), unmatched(2, 3)], &[1, 2]),
        (vec![file(1, 10), DataCopy { has_same_id: false, ..unmatched(2, 3) }], &[1, 2]),
    ] {
        let next = advise_only_member(OwnData::Missing, &files);
        next.assert_short_steps();
        assert_eq!(offered_hours(&next), hours, "{next}");
        // A script must not take one of several choices for the advice.
        assert_eq!(next.command(&ConnectionFlags::default()).is_some(), hours.len() == 1, "{next}");
    }
}

#[test]
fn of_thirty_held_files_the_newest_are_offered_and_a_step_lists_all() {
    let files: Vec<_> = (1..=30).map(|hour| held(hour, hour, 800)).chain([file(31, 31)]).collect();
    let newest_first: Vec<_> = files.iter().rev().cloned().collect();
    let remote = crate::diagnose::repair::advise_remote_restore(&crate::testing::healthy(1), &newest_first);
    for next in [advise_only_member(OwnData::Missing, &files), remote] {
        next.assert_short_steps();
        let commands = next.commands();
        assert_eq!(
            commands.iter().filter(|command| command.contains("snapshot restore")).count(),
            4,
            "{next}"
        );
        assert!(commands.iter().any(|command| command.contains("/28.db")), "{next}");
        assert!(commands.contains(&"etcdtop snapshot list /backup".into()), "{next}");
        assert_eq!(next.copies().iter().filter(|row| row.is_folded).count(), 27);
    }
}

#[test]
fn snapshot_with_the_same_id_and_another_history_is_offered_beside_the_own_db() {
    let other_id = DataCopy { has_same_id: false, ..unmatched(2, 31) };
    for data in [OwnData::Good(Revision(26)), OwnData::DbOnly(Revision(26))] {
        for (files, hours) in [
            (vec![unmatched(1, 31)], &[1][..]),
            (vec![unmatched(1, 11)], &[1]),
            (vec![held(1, 10, 20_000), file(2, 20)], &[]),
            (vec![unmatched(1, 31), file(2, 20)], &[]),
            (vec![unmatched(1, 31), DataCopy { has_metadata: false, ..file(2, 20) }], &[1]),
            (vec![other_id.clone()], &[]),
        ] {
            let next = advise_only_member(data, &files);
            next.assert_short_steps();
            assert_eq!(offered_hours(&next), hours, "{next}");
        }
    }
}
