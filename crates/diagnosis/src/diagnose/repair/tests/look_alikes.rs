//! The same evidence with another cause. The look that decides must come before the repair.

use itertools::Itertools;

use super::world::{DataState, Link, NEWEST, World};
use super::{RUNNING, STOPPED, objections, running_etcd, world};
use crate::advice::next_step::{Basis, NextStep, StepId};
use crate::diagnose::repair::{
    Repair, RepairChoice, advise, advise_remote_restore, alternatives, choose_repair,
};
use crate::model::host::repair::{OwnData, RepairEvidence, UnusedData};
use crate::model::host::settings::DEFAULT_PEER_URL;
use crate::model::installation::InstallationKind;
use crate::model::{ConnectionFlags, MemberId, Revision};

fn steps_for(evidence: &RepairEvidence) -> NextStep {
    advise(evidence, &choose_repair(evidence))
}

#[track_caller]
fn assert_looks_first(next: &NextStep) {
    let bases = next.steps().iter().map(|step| step.basis).collect_vec();
    assert_eq!(bases[0], Basis::Harmless, "{next}");
    assert!(bases.contains(&Basis::Conditional) && !bases.contains(&Basis::Measured), "{next}");
}

#[test]
fn closed_peer_port_may_be_a_listener_at_another_address() {
    let closed = (DataState::Good, true, Link::PeerPortClosed);
    let next = steps_for(&world(&[RUNNING, closed, closed]).observe(0));
    assert_looks_first(&next);
    assert_eq!(next.commands(), ["ss -ltnp 'sport = :2380'"]);
}

#[test]
fn members_that_refuse_or_time_out_may_have_a_quorum() {
    for silent in [STOPPED, (DataState::Good, true, Link::CutOff)] {
        let evidence = world(&[STOPPED, silent, silent]).observe(0);
        let next = alternatives(&evidence, &choose_repair(&evidence)).remove(0).next;
        assert_looks_first(&next);
        assert_eq!(next.steps()[0].sentence().member_names(), ["m2", "m3"]);
        assert!(next.steps()[1].text.to_string().contains("no quorum"), "{next}");
        assert!(next.copies().iter().all(|row| !row.state.contains("stopped")), "{:?}", next.copies());
    }
}

#[test]
fn open_ports_are_no_reason_to_give_up_the_data_of_a_distribution() {
    let mut evidence = world(&[(DataState::Missing, false, Link::Open), RUNNING, RUNNING]).observe(0);
    evidence.own.setup.installation = InstallationKind::K3s.into();
    assert_eq!(steps_for(&evidence).steps()[0].basis, Basis::Measured);
    (0..2).for_each(|peer| running_etcd(&mut evidence, peer).has_leader = None);
    assert_looks_first(&steps_for(&evidence));
}

#[test]
fn wrong_peer_url_of_a_new_member_may_be_in_the_list_or_in_its_settings() {
    for (data, listed) in [
        (OwnData::Missing, "https://m1:2379"),
        (OwnData::DbOnly(Revision(1)), "https://m1:2379"),
        (OwnData::DbOnly(Revision(1)), "https://typo:2380"),
    ] {
        let mut evidence = world(&[(DataState::Missing, false, Link::Open), RUNNING, RUNNING]).observe(0);
        evidence.own.data = data;
        for peer in 0..2 {
            let entry = &mut running_etcd(&mut evidence, peer).members[0];
            entry.id = MemberId(0xa);
            entry.name = "".into();
            entry.peer_urls = vec![listed.into()];
            entry.client_urls.clear();
        }
        let next = steps_for(&evidence);
        next.assert_short_steps();
        assert!(next.steps().iter().all(|step| step.basis != Basis::Measured), "{next}");
        let [for_settings, for_list] = [0, 1].map(|step| next.steps()[step].text.to_string());
        assert!(for_settings.contains(listed) && for_list.contains("https://m1:2380"), "{next}");
        let update = format!("etcdtop member update {} --peer-urls=https://m1:2380", MemberId(0xa));
        assert!(next.commands().contains(&update), "{next}");
    }
}

#[test]
fn peer_url_on_loopback_is_added_only_to_a_cluster_on_loopback() {
    let mut evidence = world(&[(DataState::Removed, false, Link::Open), RUNNING, RUNNING]).observe(0);
    evidence.own.peer_urls = vec![DEFAULT_PEER_URL.into()];
    let next = steps_for(&evidence);
    next.assert_short_steps();
    assert_eq!(next.commands().last().unwrap(), "etcdtop diagnose", "{next}");
    for peer in 0..2 {
        for (port, entry) in (3000..).zip(&mut running_etcd(&mut evidence, peer).members) {
            entry.peer_urls = vec![format!("http://127.0.0.1:{port}").as_str().into()];
        }
    }
    let add = format!("etcdtop member add m1 --peer-urls={DEFAULT_PEER_URL}");
    assert_eq!(steps_for(&evidence).commands().last(), Some(&add));
}

#[test]
fn former_data_may_have_been_replaced_on_purpose() {
    let unused = UnusedData {
        path: "/old".into(),
        original_path: None,
        member_id: MemberId(1),
        revision: Revision(90),
    };
    let choice = RepairChoice { repair: Repair::PutBack(unused), loses_own_writes: true };
    assert_looks_first(&advise(&world(&[RUNNING]).observe(0), &choice));
}

#[test]
fn member_that_names_no_leader_is_not_stopped_before_a_look_for_its_quorum() {
    let mut evidence = world(&[(DataState::DamagedWal, false, Link::Open), RUNNING, STOPPED]).observe(0);
    running_etcd(&mut evidence, 0).has_leader = None;
    let block = objections(&evidence, 0, false, NEWEST).into_iter().find(|o| o.kind.is_blocking());
    assert_looks_first(&block.unwrap().next);
}

#[test]
fn empty_cluster_may_have_its_former_data_on_its_disks() {
    let file = World { snapshot: Some(5), ..world(&[STOPPED]) }.observe(0).copies.remove(0);
    for kind in [InstallationKind::K3s, InstallationKind::Talos] {
        let mut view = crate::testing::healthy(3);
        view.connection.installation = kind;
        for count in [1, 2] {
            assert_looks_first(&advise_remote_restore(&view, &vec![file.clone(); count]));
        }
    }
}

#[test]
fn cluster_that_has_never_formed_has_no_last_resort() {
    let silent = (DataState::Good, true, Link::CutOff);
    for (revision, has_joined, count) in [(1, false, 0), (1, true, 1), (NEWEST, false, 1)] {
        let mut evidence = world(&[RUNNING, silent, silent]).observe(0);
        evidence.own.data = OwnData::Good(Revision(revision));
        evidence.remembered_revision = None;
        for peer in &mut evidence.peers {
            peer.record.client_urls = if has_joined { vec!["https://m:2379".into()] } else { Vec::new() };
        }
        assert_eq!(
            alternatives(&evidence, &choose_repair(&evidence)).len(),
            count,
            "{revision}, {has_joined}"
        );
    }
}

#[test]
fn recovery_beside_hosts_that_may_have_a_quorum_follows_a_gate() {
    let cut_off = (DataState::Good, true, Link::CutOff);
    let next = steps_for(&world(&[(DataState::Old, true, Link::Open), cut_off, cut_off]).observe(0));
    let [.., gate, recovery] = next.steps() else { panic!("{next}") };
    assert_eq!(recovery.command(&ConnectionFlags::default()).unwrap(), "etcdtop recover quorum");
    assert_eq!(gate.id, Some(StepId::Gate));
}
