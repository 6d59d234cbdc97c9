//! Fleets, plans, snapshots and recordings for tests. The cluster views come from the crate of the diagnosis.

pub(crate) mod recorded_states;
mod stored_samples;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use etcdtop_diagnosis::testing::*;
use jiff::Timestamp;

use crate::diagnose::{Diagnoser, Diagnosis, Sources};
pub use crate::host::log::messages::classify_exit;
use crate::lab::view::{ActionChoice, CoachEvent, CoachView, ScenarioState, WatcherView};
use crate::model::cluster::fleet::{ClusterSummary, ContextRow};
use crate::model::cluster::hashes::{HashCheck, MemberHash};
use crate::model::metrics::Histogram;
use crate::model::{
    Alarm, AlarmKind, Bytes, ClusterEvidence, ClusterId, MemberId, MemberState, MemberView, MetricsSample,
    Part, RaftIndex, Revision, Role, Term, sentence,
};
use crate::ops::journal::operation::Operation;
use crate::ops::journal::other_operation::{LockStatus, OtherOperation};
use crate::ops::journal::{OperationOutcome, StepOutcome, StepStats};
use crate::ops::key_range::KeyTarget;
use crate::ops::lock::value::{LockHolder, LockRecord, LockValue};
use crate::ops::operations::delete::{DeleteRequest, DeleteSize};
use crate::ops::operations::member::{MemberRequest, NewMember};
use crate::ops::plan::planner::{self, PlanInput};
use crate::ops::plan::{DefragOptions, PlanId};
use crate::ops::{OperationEvent, Plan, PlanRequest, Progress};
use crate::recording::{RecordingEntry, RecordingMeta, UserAction};
use crate::snapshot::{
    DirectoryListing, DirectorySpace, MetadataMember, SavedSnapshot, SnapshotMetadata, Verification,
};

pub(crate) use crate::host::sample_log;

/// The fleet row of a context with this view.
pub(crate) fn context(name: &str, evidence: &ClusterEvidence) -> ContextRow {
    let summary = Diagnoser::once(evidence, &Sources::default()).summary();
    ContextRow { context: name.into(), summary: Ok(ClusterSummary { rate: Some(42.0), ..summary }) }
}

/// A fleet with one of everything that can be the matter.
pub(crate) fn contexts() -> Vec<ContextRow> {
    let refusal = "nothing listens on 10.0.0.2:2379: is etcd running there?";
    let mut lost = with_state(healthy(3), 1, MemberState::Refused, "nothing listens on 10.0.0.2:2379");
    lost = with_state(lost, 2, MemberState::Hung, "accepts TCP, no response for 6 s");
    lost.members[0].state = MemberState::NoLeader;
    lost.members[0].role = Role::Follower;
    lost.leader = None;
    let mut full = healthy(3);
    full.alarms = vec![Alarm { member: full.members[1].id.unwrap(), kind: AlarmKind::NoSpace }];
    for status in full.members.iter_mut().filter_map(|m| m.status.as_mut()) {
        status.db_size = Some(Bytes(18_210_816));
        status.db_quota = Some(Bytes(16 << 20));
    }
    // Before 3.6 the quota is unknown without `/metrics`.
    let mut old = cluster_without_findings(3);
    for (i, status) in (0_u32..).zip(old.members.iter_mut().filter_map(|m| m.status.as_mut())) {
        status.db_quota = None;
        status.storage_version = None;
        status.version = if i == 0 { "3.5.16".into() } else { "3.5.17".into() };
    }
    let password = "user root has no password: it is from context payments-eu2, line 31 of the config \
        file; set password_file in the context (etcdtop does not ask with --all-contexts)";
    let hung = with_state(healthy(3), 1, MemberState::Hung, "accepts TCP, no response for 4 s");
    vec![
        context("prod-eu1", &cluster_without_findings(3)),
        context(
            "prod-us1",
            &with_state(healthy(5), 3, MemberState::Refused, "nothing listens on 10.0.0.4:2379"),
        ),
        context("staging", &hung),
        context("k8s-frankfurt-control-plane-03", &lost),
        context("edge-17", &with_state(healthy(1), 0, MemberState::Refused, refusal)),
        context("monitoring", &full),
        context("legacy", &old),
        ContextRow { context: "payments-eu2".into(), summary: Err(password.into()) },
        new_context("just-begun"),
    ]
}

/// The fleet row of a context that has not been polled yet.
pub(crate) fn new_context(name: &str) -> ContextRow {
    let diagnosis = Diagnosis::before_first_poll(ClusterEvidence::empty(test_time()).into());
    ContextRow { context: name.into(), summary: Ok(diagnosis.summary()) }
}

/// The hold of a snapshot of the healthy cluster, which had 20 keys.
pub(crate) fn hold() -> crate::snapshot::Hold {
    let cluster_id = healthy(3).cluster_id;
    crate::snapshot::Hold {
        sha256: String::new(),
        size: Bytes(0),
        cluster_id,
        cluster_name: cluster_id.unwrap().short_name(),
        loss_number: 1,
        loss: crate::snapshot::DataLoss::Keys { before: 20, after: 0 },
        revision: Revision(21),
        keys_without_lease: Some(20),
    }
}

/// A directory with two snapshots of the healthy cluster, one of another cluster, one without a metadata
/// file, and an incomplete one.
pub(crate) fn listing() -> DirectoryListing {
    let hours = |n: u64| test_time().checked_sub(Duration::from_secs(n * 3_600)).unwrap();
    let saved = |name: &str, old: u64, cluster: Option<u64>, verified: Verification| {
        let metadata = cluster.map(|cluster| SnapshotMetadata {
            file: name.to_owned(),
            sha256: "5f2b8c0e9d".repeat(7)[..64].to_owned(),
            file_sha256: "a71c40d3e6".repeat(7)[..64].to_owned(),
            last_drill_at: None,
            is_after_change: false,
            has_no_leader: false,
            lacks_v2_keys: false,
            rollback: None,
            keys_without_lease: None,
            loss_count: 0,
            size: Bytes(294_912_000),
            cluster_id: Some(ClusterId(cluster)),
            cluster_name: ClusterId(cluster).short_name(),
            taken_from: MemberId(0x8e9e_05c5_2164_694d),
            taken_at: hours(old),
            etcd_version: Some("3.6.5".into()),
            members: (1..=3)
                .map(|i| MetadataMember {
                    id: Some(MemberId(0x8e9e_05c5_2164_694c + i)),
                    name: format!("m{i}"),
                    peer_urls: vec![format!("https://10.0.0.{i}:2380")],
                    client_urls: vec![format!("https://10.0.0.{i}:2379")],
                    learner: false,
                })
                .collect(),
            revision: Revision(1_285_000 - i64::try_from(old).unwrap()),
            status: None,
            verified,
        });
        let problem = metadata.is_none().then(|| "not verified: it has no metadata file".to_owned());
        let path = format!("/var/lib/etcdtop/{name}").into();
        SavedSnapshot {
            path,
            size: Bytes(294_912_032),
            taken_at: hours(old),
            metadata,
            problem,
            is_damaged: false,
            ..SavedSnapshot::default()
        }
    };
    DirectoryListing {
        snapshots: vec![
            saved("prod-eu1-20270115T020000Z-rev1284994.db", 6, Some(CLUSTER_ID), Verification::Full),
            saved("prod-eu1-20270114T020000Z-rev1284970.db", 30, Some(CLUSTER_ID), Verification::Fast),
            saved(
                "staging-20270113T020000Z-rev1284946.db",
                54,
                Some(0xacc8_406e_adb4_4fbd),
                Verification::Full,
            ),
            saved("before-the-upgrade.db", 700, None, Verification::Unknown),
        ],
        partial_files: vec!["/var/lib/etcdtop/prod-eu1-20270112T020000Z.db.part".into()],
    }
}

/// The view of the coach in the first step of a scenario, after 1 min 10 s.
pub(crate) fn sample_coach_view() -> CoachView {
    let second = |s: u64| test_time().checked_add(Duration::from_secs(s)).unwrap();
    CoachView {
        scenario: "hung-member".into(),
        title: "A member that says nothing".into(),
        symptom:
            "Pager: writes through one of three API servers time out since 07:58. The other two are fine."
                .into(),
        step: 1,
        step_count: 3,
        task: "Find the member that accepts connections and answers nothing, and select it.".into(),
        where_to_look: "1 Overview: the state of each member; 4 Log: since when".into(),
        is_about_revisions: false,
        is_about_election: false,
        missing: Some("no member is selected that is hung".into()),
        hints: Vec::new(),
        hints_left: 2,
        changed: vec![
            CoachEvent::from_change(
                second(2),
                "m2 does not respond: accepts TCP, no response for 2 s".into(),
            ),
            CoachEvent::from_change(second(5), "m1 leads, term 8 (was m2)".into()),
        ],
        choices: vec![
            ActionChoice {
                title: "continue m2".into(),
                command: "$ kill -CONT $(pidof etcd)   (on m2)".into(),
            },
            ActionChoice {
                title: "start m2 again".into(),
                command: "$ systemctl restart etcd   (on m2)".into(),
            },
        ],
        groups: Vec::new(),
        conclusion: None,
        running_action: None,
        mistakes: Vec::new(),
        state: ScenarioState::Running,
        debrief: Vec::new(),
        sources: Vec::new(),
        watcher: None,
        diagram: None,
        observed: Vec::new(),
    }
}

/// The same scenario, solved.
pub(crate) fn solved_coach_view() -> CoachView {
    CoachView {
        step: 3,
        state: ScenarioState::Solved,
        missing: None,
        hints: vec!["A stopped process still accepts TCP: the kernel does that for it.".into()],
        mistakes: vec!["m3 was restarted, which was well: the cluster stood without quorum for 2 s".into()],
        debrief: vec![
            "The process of m2 was stopped. Its kernel went on accepting connections, so nothing but a \
             deadline tells it from a slow one. The other two missed its heartbeats and elected m1 in term \
             8."
            .into(),
            "When it was continued it learned of the new term with the next heartbeat, became a follower, \
             and read on from the entry where it had stopped."
                .into(),
        ],
        ..sample_coach_view()
    }
}

/// Three minutes of a cluster, as entries of a recording: growing values, a hung member, an operation, a
/// snapshot directory, a journal, and actions of the user.
pub(crate) fn sample_recording() -> Vec<(Timestamp, RecordingEntry)> {
    let at = |s: u64| test_time().checked_add(Duration::from_secs(s)).unwrap();
    let meta = RecordingMeta {
        name: "prod-eu1".into(),
        origin: "context prod-eu1".into(),
        interval_ms: 1_000,
        ..RecordingMeta::default()
    };
    let listed = RecordingEntry::Listed(
        Ok(listing()),
        Ok(DirectorySpace { free: Bytes(9 << 30), can_be_filled: false }),
    );
    let mut entries = vec![(at(0), RecordingEntry::Meta(Box::new(meta))), (at(0), listed)];
    for s in 0..180 {
        let view = sample_view_at(s);
        if s == 30 {
            let plan = defrag_plan(&view, &PlanRequest::Defragment(DefragOptions::default()));
            entries.push((at(s), RecordingEntry::Started(Box::new(Operation::new(plan, at(s))))));
            entries
                .push((at(s), RecordingEntry::Operation(OperationEvent::StepStarted { step: 0, at: at(s) })));
        }
        if s == 34 {
            entries.push((at(s), RecordingEntry::Progress(Progress::Verifying)));
            entries.push((at(s), RecordingEntry::UserAction(UserAction::Stop)));
        }
        if s == 40 {
            let stats = StepStats {
                before: Some(Bytes(438 << 20)),
                after: Some(Bytes(281 << 20)),
                took_ms: Some(9_800),
                ..StepStats::default()
            };
            let ended = OperationEvent::StepEnded { step: 0, end: StepOutcome::Done, stats };
            entries.push((at(s), RecordingEntry::Operation(ended)));
            entries.push((at(s), RecordingEntry::Operation(OperationEvent::Ended(OperationOutcome::Done))));
            entries.push((at(s), RecordingEntry::Journal(Box::default())));
        }
        if s == 90 {
            entries.push((at(s), RecordingEntry::UserAction(UserAction::PollInterval(5_000))));
            entries.push((at(s), RecordingEntry::Refused("no quorum".into())));
        }
        entries.extend(sample_answers(s, &view).into_iter().map(|entry| (at(s), entry)));
        entries.push((view.at, RecordingEntry::View(Arc::new(view))));
    }
    entries.push((at(181), RecordingEntry::End));
    entries
}

/// Entries that the user requested: two hash checks, two inspected snapshots, and a coach.
fn sample_answers(s: u64, evidence: &ClusterEvidence) -> Vec<RecordingEntry> {
    let path = listing().snapshots[0].path.clone();
    let compared = |hashes: [Option<u32>; 3]| {
        let answer = |(m, hash): (&MemberView, Option<u32>)| MemberHash {
            member: m.id.unwrap(),
            name: m.label(),
            hash,
            compact_revision: evidence.compact_revision,
            problem: hash.is_none().then(|| "no response within 5 s".to_owned()),
        };
        let answers = evidence.members.iter().zip(hashes).map(answer).collect();
        RecordingEntry::Compared(Ok(HashCheck { revision: Revision(1_285_023), at: evidence.at, answers }))
    };
    let coach = |coach: CoachView| {
        let watcher = Some(WatcherView { next_revision: 1_285_100, paused: true, cancelled_at: None });
        RecordingEntry::Coach(Box::new(CoachView { watcher, ..coach }))
    };
    match s {
        82 => vec![RecordingEntry::UserAction(UserAction::Verify(path))],
        84 => vec![compared([Some(7), Some(7), Some(9)])],
        86 => vec![RecordingEntry::Verified(path, vec!["page 7: its key is not in order".into()])],
        110 => vec![coach(sample_coach_view())],
        132 => vec![RecordingEntry::Compared(Err("no quorum".into()))],
        141 => vec![compared([Some(7), None, Some(7)])],
        150 => vec![coach(solved_coach_view())],
        _ => Vec::new(),
    }
}

/// The view after this many seconds: `m2` is hung from 60 to 80, and `m3` is the leader from 100 on.
fn sample_view_at(s: u64) -> ClusterEvidence {
    let mut view = healthy(3);
    view.at = test_time().checked_add(Duration::from_millis(s * 1_000 + 7 * (s % 13))).unwrap();
    view.revision = Some(Revision(1_285_023 + i64::try_from(s * 9).unwrap()));
    let now = view.at;
    for (i, m) in (0..).zip(&mut view.members) {
        m.status_at = Some(now);
        m.status_requested_at = Some(now.checked_sub(Duration::from_micros(900 + 31 * s)).unwrap());
        m.latency = Some(Duration::from_nanos(812_345 + 97_003 * ((s + i) % 11)));
        if let Some(status) = &mut m.status {
            status.raft_index = RaftIndex(17_793 + s * 11);
            status.raft_applied_index = RaftIndex(17_793 + s * 11 - (s + i) % 2);
            status.revision = Revision(1_285_023 + i64::try_from(s * 9).unwrap());
            status.db_size = status.db_size.map(|b| Bytes(b.0 + s * 4_096));
        }
        let scrape = s / 5;
        m.metrics_at = Some(test_time().checked_add(Duration::from_secs(scrape * 5)).unwrap());
        let buckets = vec![(0.001, scrape * 40), (0.002, scrape * 50 + 3), (f64::INFINITY, scrape * 51 + 3)];
        m.metrics = Some(Arc::new(MetricsSample {
            quota: Some(Bytes(2 << 30)),
            wal_fsync: Some(Histogram { buckets }),
            proposals_committed: Some(scrape * 55),
            ..MetricsSample::default()
        }));
    }
    if (60..80).contains(&s) {
        view = with_state(view, 1, MemberState::Hung, "accepts TCP, no response for a while");
    }
    if s >= 100 {
        view.leader = view.members[2].id;
        view.term = Some(Term(8));
        for (i, m) in view.members.iter_mut().enumerate() {
            m.role = if i == 2 { Role::Leader } else { Role::Follower };
        }
    }
    view
}

/// A rolling defragmentation of three members that begins now.
pub(crate) fn running_defrag() -> Operation {
    let request = PlanRequest::Defragment(DefragOptions::default());
    Operation::new(defrag_plan(&healthy(3), &request), test_time())
}

/// The cluster lock of a rolling defragmentation on another host. `announcement` is JSON.
pub(crate) fn lock_of_alice(plan: &str, since: Timestamp, announcement: &str) -> LockStatus {
    let title = sentence!("Rolling defragmentation{}", Part::Cluster("prod-eu1".into()));
    let holder = LockHolder {
        user: "alice".into(),
        host: "cp2".into(),
        process: 7,
        title: title.to_string(),
        since,
        cluster: ClusterId(1),
        plan: PlanId(plan.into()),
    };
    let record = LockRecord::new(
        holder,
        &title,
        Some(&"defragment m2".into()),
        serde_json::from_str(announcement).unwrap(),
    );
    LockStatus::Held(Box::new(OtherOperation::from_lock(LockValue::Readable(Box::new(record)))))
}

pub(crate) fn defrag_plan(evidence: &ClusterEvidence, request: &PlanRequest) -> Plan {
    let space = Ok(DirectorySpace { free: Bytes(9 << 30), can_be_filled: false });
    let input = PlanInput::new(evidence, "prod-eu1", "etcdtop/proof");
    planner::plan(request, &PlanInput { snapshot_space: Some(space), ..input }).unwrap()
}

/// 5,000 keys of 2 KiB at revision 9,000, with a snapshot.
pub(crate) fn delete_request(prefix: &[u8]) -> DeleteRequest {
    let size = DeleteSize {
        revision: Revision(9_000),
        keys: 5_000,
        below_slash: 0,
        sample_keys: 64,
        sample_bytes: Bytes(128 << 10),
        largest: Bytes(2 << 10),
        has_kubernetes_objects: false,
        in_use: None,
    };
    let target = KeyTarget { key: prefix.into(), is_prefix: true };
    DeleteRequest { target, size: Some(size), directory: Some("/backups".into()), is_resumed: false }
}

/// The new member has the same name and peer URLs.
pub(crate) fn replace_request(m: &MemberView) -> PlanRequest {
    PlanRequest::Member(MemberRequest::Replace {
        member: m.id.unwrap(),
        name: m.label(),
        new: NewMember::from_view(m),
    })
}
