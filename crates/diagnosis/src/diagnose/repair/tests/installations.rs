//! All repairs on all kinds of installation whose hosts etcdtop can inspect.

use itertools::{Itertools, iproduct};
use strum::{EnumCount, IntoEnumIterator};

use super::world::{DataState, Link, World};
use crate::advice::installation::Procedure;
use crate::advice::installation::word_check::assert_fit;
use crate::advice::next_step::{Instruction, NextStep, Reader};
use crate::diagnose::repair::choice::RepairSource;
use crate::diagnose::repair::{Repair, RepairChoice, advise, alternatives};
use crate::model::host::repair::{
    CopyKind, DataCopy, OwnData, OwnRole, PreviousDb, RepairEvidence, RestoredWal, UnusedData, WalDirContents,
};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::{ConnectionFlags, Revision};

fn all_repairs(evidence: &RepairEvidence) -> Vec<Repair> {
    let (peer, copy, revision) = (&evidence.peers[0], &evidence.copies[0], Revision(9));
    let names = || vec!["m2".into()];
    let unused = UnusedData { path: "/old".into(), original_path: None, member_id: peer.record.id, revision };
    let replace = Repair::Replace(peer.clone().into());
    let mut repairs = vec![
        Repair::Nothing,
        Repair::Mount("/data".into()),
        Repair::UseRestoredWal(RestoredWal {
            path: "/data/member/wal".into(),
            wal_dir: "/wal".into(),
            contents: WalDirContents::OtherWal,
        }),
        Repair::PutBack(unused.clone()),
        Repair::PutBack(UnusedData { original_path: Some("/data".into()), ..unused }),
        Repair::Reconnect(names()),
        Repair::Start,
        Repair::RebuildDb,
        Repair::RevertDb(PreviousDb { revision, can_catch_up: true }),
        Repair::RevertDb(PreviousDb { revision, can_catch_up: false }),
        Repair::FindDataOrStart,
        Repair::DiagnoseOthers(names()),
        replace.clone(),
        Repair::Join(peer.clone().into()),
        Repair::StartAsNew(vec![peer.record.clone()]),
        Repair::KeepStopped("m2".into()),
        Repair::Disable,
        Repair::RestoreHere("m2".into()),
        Repair::RestoreOthers(names()),
        Repair::KeepOneCluster { others: names(), revision: None },
    ];
    for new in [
        RepairSource::OwnDb(revision),
        RepairSource::Member("m2".into(), revision),
        RepairSource::File(copy.clone()),
        RepairSource::File(DataCopy { kind: CopyKind::OldData, ..copy.clone() }),
        RepairSource::Unknown,
    ] {
        let keep_theirs = Some(replace.clone().into());
        repairs.push(Repair::ChooseData { others: vec![peer.clone()], keep_own: new.clone(), keep_theirs });
        repairs.push(Repair::StartOthers { members: names(), last_resort: new.clone() });
        repairs.push(Repair::NewCluster(new));
    }
    assert_eq!(repairs.iter().map(std::mem::discriminant).unique().count(), Repair::COUNT);
    repairs
}

#[test]
fn each_repair_has_the_words_of_its_kind() {
    let hosts = super::world(&[(DataState::Good, true, Link::Open); 3]);
    let mut evidence = World { snapshot: Some(5), ..hosts }.observe(0);
    evidence.own.setup.data_dir = Some("/data".into());
    let kinds = InstallationKind::iter().filter(|kind| kind.row().can_inspect_host);
    let mut texts = Vec::new();
    for (kind, repair, role) in iproduct!(kinds, all_repairs(&evidence), [OwnRole::Voter, OwnRole::Learner]) {
        evidence.own.setup.installation = kind.into();
        evidence.own.role = role;
        let choice = RepairChoice { repair, loses_own_writes: true };
        let others = alternatives(&evidence, &choice).into_iter().map(|other| other.next);
        let steps = others.chain([advise(&evidence, &choice)]).inspect(NextStep::assert_short_steps);
        texts.extend(
            steps.map(|next| (kind, next.print(Reader::Shell, &ConnectionFlags::default()).to_string())),
        );
    }
    assert_fit(texts);
}

#[test]
fn no_repair_goes_back_behind_a_restore_without_a_condition_that_names_both() {
    let hosts = super::world(&[(DataState::Good, true, Link::Open); 3]);
    let mut evidence = World { snapshot: Some(5), ..hosts }.observe(0);
    evidence.own.setup.data_dir = Some("/data".into());
    evidence.own.restored_at = Some(jiff::Timestamp::MAX);
    let old = DataCopy { kind: CopyKind::OldData, path: "/old/db".into(), ..evidence.copies[0].clone() };
    evidence.copies = vec![old];
    let names_both = |step: &Instruction| {
        let text = step.sentence().to_string();
        text.starts_with("continue only if") && text.contains("/old/db") && text.contains("/data")
    };
    let mut checked = 0;
    for (repair, data) in iproduct!(all_repairs(&evidence), [evidence.own.data, OwnData::Damaged]) {
        evidence.own.data = data;
        let choice = RepairChoice { repair, loses_own_writes: true };
        let others = alternatives(&evidence, &choice).into_iter().map(|other| other.next);
        for next in others.chain([advise(&evidence, &choice)]) {
            let text = next.print(Reader::Shell, &ConnectionFlags::default()).to_string();
            if text.contains("restore /old/db") {
                assert!(next.steps().iter().any(names_both), "{text}");
                next.assert_short_steps();
                checked += 1;
            }
        }
    }
    assert!(checked >= 6, "{checked}");
}

#[test]
fn repair_of_a_distribution_names_the_best_copy_and_the_manual() {
    let hosts = super::world(&[(DataState::Good, true, Link::Open); 3]);
    let mut evidence = World { snapshot: Some(5), ..hosts }.observe(0);
    let file = evidence.copies[0].path.display().to_string();
    let peer = evidence.peers[0].label().to_string();
    let kinds = InstallationKind::iter().filter(|kind| kind.is_managed());
    for (kind, repair) in iproduct!(kinds, all_repairs(&evidence)) {
        let (procedure, best) = match &repair {
            Repair::Replace(_) | Repair::Join(_) => (Procedure::Replace, peer.as_str()),
            Repair::NewCluster(new) => match new {
                RepairSource::OwnDb(_) => (Procedure::RecoverQuorum, "the db of this host"),
                RepairSource::Member(..) => (Procedure::RecoverQuorum, "m2"),
                RepairSource::File(copy) if copy.kind == CopyKind::OldData => {
                    (Procedure::RecoverQuorum, &*file)
                }
                RepairSource::File(_) => (Procedure::Restore, &*file),
                RepairSource::Unknown => (Procedure::Restore, "last good snapshot"),
            },
            _ => continue,
        };
        let installation = Installation::from(kind);
        let manual = installation.manual(procedure).unwrap().to_string();
        evidence.own.setup.installation = installation;
        if let Repair::NewCluster(RepairSource::File(copy)) = &repair {
            evidence.copies = vec![copy.clone()];
        }
        let next = advise(&evidence, &RepairChoice { repair, loses_own_writes: false });
        let text = next.print(Reader::Shell, &ConnectionFlags::default()).to_string();
        assert!(text.contains(best) && text.ends_with(&manual), "{kind}: {text}");
    }
}
