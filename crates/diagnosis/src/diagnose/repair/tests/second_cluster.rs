//! Another cluster runs at the peer URL of m2, and its member has a new name.

use itertools::iproduct;
use strum::IntoEnumIterator;

use super::world::{DataState, Link};
use super::{HostState, RUNNING, STOPPED, is_blocked, objections, running_etcd, world};
use crate::advice::installation::word_check::assert_fit;
use crate::advice::next_step::Reader;
use crate::diagnose::repair::cluster_relation::running_peers;
use crate::diagnose::repair::{Repair, advise, choose_repair, describe_cause};
use crate::model::ConnectionFlags;
use crate::model::host::repair::{DataOrigin, RepairEvidence};
use crate::model::installation::{Installation, InstallationKind};

const OTHER_DATA: [DataState; 2] = [DataState::Restored, DataState::Emptied];

fn observe(own: HostState, second: DataState, others: &[HostState]) -> RepairEvidence {
    let mut evidence = world(&[&[own, (second, true, Link::Open)], others].concat()).observe(0);
    running_etcd(&mut evidence, 0).members[0].name = "new".into();
    evidence
}

#[test]
fn no_kind_of_installation_starts_its_old_data_beside_it() {
    let kinds = InstallationKind::iter().filter(|kind| kind.row().can_inspect_host);
    let others: [&[HostState]; 3] = [&[STOPPED], &[RUNNING], &[RUNNING, RUNNING, STOPPED]];
    let mut texts = Vec::new();
    for (kind, second, others) in iproduct!(kinds, OTHER_DATA, others) {
        let mut evidence = observe(STOPPED, second, others);
        evidence.own.setup.installation = kind.into();
        let choice = choose_repair(&evidence);
        assert!(describe_cause(&evidence, &choice.repair).is_some(), "{kind}, {second:?}");
        let next = advise(&evidence, &choice);
        next.assert_short_steps();
        let start = Installation::from(kind).start_advice().commands();
        assert!(start.iter().all(|command| !next.commands().contains(command)), "{next}");
        assert_eq!(next.command(&ConnectionFlags::default()), None, "{next}");
        for place in ["this host", "m2"] {
            assert!(next.copies().iter().any(|row| row.place == place && row.revision.is_some()), "{next:?}");
        }
        texts.push((kind, next.print(Reader::Shell, &ConnectionFlags::default()).to_string()));
    }
    assert_fit(texts);
}

#[test]
fn member_starts_beside_it_if_its_own_cluster_has_a_quorum() {
    for second in OTHER_DATA {
        let evidence = observe(STOPPED, second, &[RUNNING, RUNNING, RUNNING]);
        let choice = choose_repair(&evidence);
        assert_eq!(describe_cause(&evidence, &choice.repair), None);
        assert_eq!(advise(&evidence, &choice).commands(), ["systemctl start etcd"]);
    }
}

fn commands_of_choice(evidence: &RepairEvidence, letter: char) -> Vec<String> {
    let next = advise(evidence, &choose_repair(evidence));
    let steps = next.steps().iter().filter(|step| step.text.contains(&format!("choice {letter}:")));
    steps.filter_map(|step| step.command(&ConnectionFlags::default())).collect()
}

#[test]
fn each_letter_has_one_meaning_whatever_the_data_is() {
    let damaged = (DataState::DamagedWal, false, Link::Open);
    for (own, second) in
        [(STOPPED, DataState::Restored), (STOPPED, DataState::Emptied), (damaged, DataState::Restored)]
    {
        let evidence = observe(own, second, &[STOPPED]);
        let [mut give_up, mut cut_off] =
            [vec!["systemctl stop etcd", "etcdtop diagnose"], vec!["etcdtop diagnose"]];
        if own == STOPPED {
            give_up.push("etcdtop member replace m2");
            cut_off.push("etcdtop member remove m2");
        }
        assert_eq!(commands_of_choice(&evidence, 'A'), give_up);
        assert_eq!(commands_of_choice(&evidence, 'B'), ["etcdtop member add m1 --peer-urls=https://m1:2380"]);
        assert_eq!(commands_of_choice(&evidence, 'C'), cut_off);
    }
}

#[test]
fn server_without_data_starts_to_join_it() {
    let mut evidence = observe((DataState::Missing, false, Link::Open), DataState::Restored, &[STOPPED]);
    evidence.own.setup.installation = InstallationKind::K3s.into();
    advise(&evidence, &choose_repair(&evidence)).assert_short_steps();
    assert_eq!(commands_of_choice(&evidence, 'B').last().unwrap(), "systemctl start k3s");
}

#[test]
fn reset_to_a_far_older_snapshot_is_no_empty_start() {
    let mut evidence = world(&[(DataState::Restored, true, Link::Open), RUNNING, RUNNING]).observe(0);
    evidence.own.origin = DataOrigin::Cluster;
    assert!(matches!(choose_repair(&evidence).repair, Repair::Replace(_)));
    evidence.own.was_reset = true;
    assert!(matches!(choose_repair(&evidence).repair, Repair::KeepOneCluster { .. }));
}

#[test]
fn it_counts_beside_a_quorum_and_blocks_a_recovery() {
    for second in OTHER_DATA {
        let repair = choose_repair(&observe(RUNNING, second, &[RUNNING])).repair;
        assert!(matches!(repair, Repair::KeepOneCluster { .. }), "{repair:?}");
        assert!(is_blocked(&objections(&observe(STOPPED, second, &[STOPPED]), 0, true, 20)));
    }
}

#[test]
fn it_is_ignored_at_the_address_of_a_former_member_or_with_another_peer_url() {
    let changes: [fn(&mut RepairEvidence); 3] = [
        |evidence| evidence.peers[0].is_listed = false,
        |evidence| evidence.peers[0].record.name = "".into(),
        |evidence| running_etcd(evidence, 0).members[0].peer_urls = vec!["https://other:2380".into()],
    ];
    for (index, change) in changes.iter().enumerate() {
        let mut evidence = observe(STOPPED, DataState::Restored, &[STOPPED]);
        assert_eq!(running_peers(&evidence).len(), 1);
        change(&mut evidence);
        assert_eq!(running_peers(&evidence).len(), 0, "{index}");
    }
}
