//! Anonymised recordings: which texts are removed, and which stay.

use std::sync::Arc;

use jiff::Timestamp;

use super::{open, read};
use crate::model::hashes::{HashCheck, MemberHash};
use crate::model::{MemberId, Revision};
use crate::ops::journal::history::{OperationHistory, PastOperation, PastStep};
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::journal::{OperationOutcome, StepOutcome, StepStats};
use crate::ops::operations::member::{MemberRequest, NewMember};
use crate::ops::plan::{Step, StepAction, Subject, VerifyLevel};
use crate::ops::{OperationEvent, PlanRequest};
use crate::recording::encoder::Encoder;
use crate::recording::reader::INCOMPLETE;
use crate::recording::{Anonymiser, RecordingEntry, RecordingMeta};
use crate::snapshot::DirectoryError;
use crate::snapshot::SnapshotStatus;
use crate::testing::{defrag_plan, delete_request, sample_recording, test_time};

#[test]
fn anonymised_recording_has_no_names_and_the_same_views() {
    let mut original = sample_recording();
    if let RecordingEntry::Meta(meta) = &mut original[0].1 {
        **meta = RecordingMeta {
            notices: vec!["/root/secret is readable".into()],
            snapshots: "/srv/prod-eu1".into(),
            ..(**meta).clone()
        };
    }
    // A member whose name is also a word of etcdtop, and a text with an unknown address and id.
    let mut view = crate::testing::healthy(3);
    view.members[0].name = "ok".into();
    view.members[1].detail =
        Some("dial 10.9.8.7:2379 from e0844a71dbfcd781: /etc/kubernetes/pki/etcd/ca.crt".into());
    original.insert(5, (view.at, RecordingEntry::View(Arc::new(view))));
    let names = vec![("prod-eu1".to_owned(), "cluster-name".to_owned())];
    let mut anonymiser = Anonymiser::for_recording(names);
    anonymiser.learn(&crate::testing::healthy(3));
    let bytes = Encoder::new(Some(anonymiser)).file(&original).unwrap();
    let recording = open(bytes).unwrap();
    let copy = read(&recording);
    assert_eq!(copy.len(), original.len());
    assert!(recording.meta().anonymised);
    let text: String = copy.iter().map(|(_, e)| e.to_json().unwrap().1.to_string() + "\n").collect();
    for name in [
        "10.0.0.",
        "8e9e05c5",
        "cdf81819",
        "prod-eu1",
        "\"m1\"",
        "\"m2\"",
        "/var/lib",
        "10.9.8.7",
        "e0844a71",
        "kubernetes/pki",
        "secret",
        "m1 ",
        " m2",
    ] {
        if let Some(at) = text.find(name) {
            panic!("{name}: ...{}...", &text[at.saturating_sub(120)..(at + 60).min(text.len())]);
        }
    }
    let states = |entries: &[(Timestamp, RecordingEntry)]| -> Vec<_> {
        let views = entries
            .iter()
            .filter_map(|(_, e)| if let RecordingEntry::View(v) = e { Some(v.clone()) } else { None });
        views
            .map(|v| v.members.iter().map(|m| (m.state, m.role, m.latency, m.lag)).collect::<Vec<_>>())
            .collect()
    };
    assert_eq!(states(&original), states(&copy));
    let last = copy
        .iter()
        .rev()
        .find_map(|(_, e)| if let RecordingEntry::View(v) = e { Some(v.clone()) } else { None })
        .unwrap();
    assert_eq!(last.leader, last.members[2].id, "each member keeps its new id");
}

fn test_write(key: &str) -> Step {
    Step {
        action: StepAction::TestWrite { key: key.into() },
        title: "prove that writes go through".into(),
        subject: Subject::Cluster,
        estimate: None,
        before: None,
        after: None,
        note: None,
        etcdctl: format!("etcdctl put {key} etcdtop && etcdctl del {key}"),
    }
}

fn operation_with_test_write(key: &str) -> Operation {
    let started = sample_recording()
        .into_iter()
        .find_map(|(_, e)| if let RecordingEntry::Started(o) = e { Some(o) } else { None });
    let mut operation = *started.unwrap();
    operation.plan.request = PlanRequest::Snapshot {
        member: None,
        directory: "/srv/acme".into(),
        name: Some("acme-weekly.db".into()),
        verify: VerifyLevel::Full,
    };
    operation.plan.steps = vec![test_write(key)];
    operation.steps = vec![(test_write(key), StepState::Pending)];
    operation
}

/// Entries whose keys, paths and checksums identify a company.
fn identifying_entries() -> Vec<(Timestamp, RecordingEntry)> {
    let sum = "123456789012".repeat(6)[..64].to_owned();
    let note = format!("281 MiB in /srv/acme/x.db, revision 7, etcd hash {}, verified full", &sum[..12]);
    let mut listing = crate::testing::listing();
    for saved in &mut listing.snapshots {
        saved.stamp = (64_769, 9_437_211, 1_795_280_718_717_123_456);
    }
    let metadata = listing.snapshots[0].metadata.as_mut().unwrap();
    metadata.sha256.clone_from(&sum);
    metadata.file_sha256 = Some("abcdefabcdef".repeat(6)[..64].to_owned());
    metadata.status = Some(SnapshotStatus {
        hash: 4_022_250_974,
        revision: Revision(7),
        total_key: 3,
        total_entries: 3,
        total_size: metadata.size,
        version: String::new(),
    });
    let past = PastOperation {
        title: "Snapshot of initech".into(),
        cluster_name: "initech".into(),
        steps: vec![PastStep {
            title: "etcdctl put globex/proof".into(),
            action: Some(test_write("globex/proof").action),
            ..PastStep::default()
        }],
        ..PastOperation::default()
    };
    let failed = StepOutcome::Failed("no permission below acme-payments/ for key acme-payments/proof".into());
    let hashes = |hash: u32| MemberHash {
        member: MemberId(7),
        name: "m1".into(),
        hash: Some(hash),
        compact_revision: None,
        problem: None,
    };
    let compared = |values: [u32; 3]| HashCheck {
        revision: Revision(7),
        at: test_time(),
        answers: values.map(hashes).to_vec(),
    };
    [
        RecordingEntry::Meta(Box::new(RecordingMeta {
            proof_key: "acme-payments/proof".into(),
            lost: vec!["3 bytes are damaged".into()],
            ..RecordingMeta::default()
        })),
        RecordingEntry::Started(Box::new(operation_with_test_write("acme-payments/proof"))),
        RecordingEntry::Operation(OperationEvent::StepEnded {
            step: 0,
            end: failed,
            stats: StepStats::default(),
        }),
        RecordingEntry::Operation(OperationEvent::StepEnded {
            step: 0,
            end: StepOutcome::Done,
            stats: StepStats { note: Some(note), ..StepStats::default() },
        }),
        RecordingEntry::Listed(Ok(listing), Err(DirectoryError::Other("?".into()))),
        RecordingEntry::Journal(Box::new(OperationHistory {
            operations: vec![past],
            ..OperationHistory::default()
        })),
        RecordingEntry::Compared(Ok(compared([3_405_691_582, 3_405_691_582, 3_735_928_559]))),
        RecordingEntry::View(Arc::new(crate::testing::healthy(3))),
    ]
    .map(|entry| (test_time(), entry))
    .to_vec()
}

#[test]
fn anonymised_recording_has_no_keys_and_checksums() {
    let original = identifying_entries();
    let anonymiser = Anonymiser::for_recording(Vec::new());
    let recording = open(Encoder::new(Some(anonymiser)).file(&original).unwrap()).unwrap();
    assert_eq!(recording.notices(), ["3 bytes are damaged", INCOMPLETE]);
    let copy: Vec<_> = read(&recording).into_iter().map(|(_, entry)| entry).collect();
    assert_eq!(copy.len(), original.len());
    let text: String = copy.iter().map(|e| e.to_json().unwrap().1.to_string() + "\n").collect();
    for named in [
        "acme",
        "globex",
        "initech",
        "1234567890",
        "abcdefabcdef",
        "5f2b8c0e",
        "4022250974",
        "9437211",
        "1795280718",
        "3405691582",
        "3735928559",
    ] {
        assert!(!text.contains(named), "{named}: {text}");
    }
    // Equal checksums and hashes are still equal, and different ones different.
    let Some(RecordingEntry::Listed(Ok(listing), _)) =
        copy.iter().find(|e| matches!(e, RecordingEntry::Listed(..)))
    else {
        panic!()
    };
    let shown = &listing.snapshots[0].metadata.as_ref().unwrap().sha256;
    assert_eq!(shown.len(), 64);
    let Some(RecordingEntry::Compared(Ok(compared))) =
        copy.iter().find(|e| matches!(e, RecordingEntry::Compared(_)))
    else {
        panic!()
    };
    let hashes: Vec<_> = compared.answers.iter().map(|a| a.hash).collect();
    assert!(hashes[0] == hashes[1] && hashes[0] != hashes[2], "{hashes:?}");
    assert!(text.contains("prove that writes go through"), "{text}");
}

/// Names that no view has: of members in another cluster, of a removed member, and of users.
#[test]
fn anonymised_recording_has_no_names_of_other_clusters() {
    let mut listing = crate::testing::listing();
    let metadata = listing.snapshots[0].metadata.as_mut().unwrap();
    metadata.members[0].name = "globex-db".into();
    metadata.members[0].client_urls = vec!["https://etcd.globex.example:2379".into()];
    metadata.members[0].peer_urls = vec!["https://peer.globex.example:2380".into()];
    let step = |title: &str| PastStep { title: title.into(), ..PastStep::default() };
    let subject = Subject::Members { names: vec!["initech-6".into()] };
    let new_step = PastStep { subject, ..step("a title of a later version for initech-6") };
    let past = PastOperation {
        title: "Leadership to initech-9".into(),
        subject: Subject::Members { names: vec!["initech-9".into()] },
        steps: vec![step("defragment initech-7"), step("move leader initech-8 to initech-9"), new_step],
        by: "mallory".into(),
        ..PastOperation::default()
    };
    let held = "another etcdtop is changing this cluster: mallory from 10.0.0.9 on cp1.hooli, process 7, Compaction of hooli \
                since 2026-12-17T02:30:00Z. Wait until it has finished";
    let original = [
        RecordingEntry::Listed(Ok(listing), Err(DirectoryError::Other("/hooli: permission denied".into()))),
        RecordingEntry::Journal(Box::new(OperationHistory {
            operations: vec![past],
            removed_parts: vec!["/hooli/x.part".into()],
            ..OperationHistory::default()
        })),
        RecordingEntry::Refused(held.into()),
        RecordingEntry::Refused("the journal cannot be written: process 12 on cp1.hooli".into()),
        RecordingEntry::Operation(OperationEvent::Ended(OperationOutcome::Failed(
            "initech-7 and globex-db do not answer on /metrics".into(),
        ))),
        RecordingEntry::View(Arc::new(crate::testing::healthy(3))),
    ]
    .map(|entry| (test_time(), entry));
    let copy = read(
        &open(Encoder::new(Some(Anonymiser::for_recording(Vec::new()))).file(&original).unwrap()).unwrap(),
    );
    assert_eq!(copy.len(), original.len());
    let text: String = copy.iter().map(|(_, e)| e.to_json().unwrap().1.to_string() + "\n").collect();
    for named in ["globex", "initech", "hooli", "mallory"] {
        assert!(!text.contains(named), "{named}: {text}");
    }
    assert!(text.contains("Leadership to member-elsewhere-"), "{text}");
}

#[test]
fn deletion_is_recorded_without_its_key() {
    for key in [&b"acme/"[..], b"/a b/acme", b"key \"acme\" -- acme key ", b"\xff'acme\n", b"\0acme"] {
        let plan = defrag_plan(&crate::testing::healthy(3), &PlanRequest::Delete(delete_request(key)));
        let end = OperationOutcome::Failed(format!("{}: no leader", plan.steps[1].title));
        let started = RecordingEntry::Started(Box::new(Operation::new(plan, test_time())));
        let ended = RecordingEntry::Operation(OperationEvent::Ended(end));
        for entry in [started, ended] {
            let (kind, value) = Anonymiser::for_recording(Vec::new()).entry(&entry).unwrap().unwrap();
            let text = value.to_string();
            assert!(!text.contains("acme") && !text.contains("97,99,109,101"), "{text}");
            assert!(RecordingEntry::from_json(kind, value).unwrap().is_some());
        }
    }
}

#[test]
fn replacement_is_recorded_without_names() {
    let view = crate::testing::healthy(3);
    let new = NewMember { name: "acme-new".into(), peer_urls: vec!["https://db.acme.example:2380".into()] };
    // No view has the old member any more.
    let request =
        MemberRequest::Replace { member: MemberId(0xabcd_ef01_2345_6789), name: "acme-old".into(), new };
    let plan = defrag_plan(&view, &PlanRequest::Member(request));
    let entry = RecordingEntry::Started(Box::new(Operation::new(plan, test_time())));
    let mut anonymiser = Anonymiser::for_recording(Vec::new());
    anonymiser.learn(&view);
    let text = anonymiser.entry(&entry).unwrap().unwrap().1.to_string();
    assert!(["acme", "abcdef", "10.0.0", "m2"].iter().all(|name| !text.contains(name)), "{text}");
}

#[test]
fn no_part_of_a_path_stays_in_a_recording() {
    for directory in [
        "/srv/my acme",
        "/srv/a,acme (acme)",
        "/a's=acme\nacme",
        "acme corp/acme",
        "acme",
        "../x acme",
        "/health acme",
    ] {
        let request = PlanRequest::Snapshot {
            member: None,
            directory: directory.into(),
            name: Some("of acme.db".into()),
            verify: VerifyLevel::Full,
        };
        let plan = defrag_plan(&crate::testing::healthy(3), &request);
        let mut anonymiser = Anonymiser::for_recording(Vec::new());
        for entry in [
            RecordingEntry::Started(Box::new(Operation::new(plan, test_time()))),
            RecordingEntry::Refused(format!("cannot write {directory}/new acme.part: no space")),
            RecordingEntry::Refused(format!("{directory} is not a directory")),
            RecordingEntry::Refused("the journal home/of acme/x cannot be written".into()),
        ] {
            let text = anonymiser.entry(&entry).unwrap().unwrap().1.to_string();
            assert!(!text.contains("acme"), "{directory}: {text}");
        }
    }
}

#[test]
fn message_in_a_bundle_ends_at_its_first_path() {
    for (text, expected) in [
        ("the disk of /mnt/big acme is slow", "the disk of /file-1 ..."),
        ("data-dir:/acme", "data-dir:/file-1"),
        ("[/acme]", "[/file-1"),
        ("unix:///run/my acme", "unix:///file-1 ..."),
        (
            "2/3 at 5 MiB/s on /metrics: https://etcd.io/docs",
            "2/3 at 5 MiB/s on /metrics: https://etcd.io/docs",
        ),
    ] {
        let mut report = text.into();
        Anonymiser::for_report(&crate::testing::healthy(1), Vec::new()).hide(&mut report);
        assert_eq!(report, expected);
    }
}
