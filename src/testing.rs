//! Cluster views for tests, and functions that change them.

pub(crate) mod recorded_states;
mod stored_samples;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use jiff::Timestamp;
use proptest::test_runner::{Config as ProptestConfig, FileFailurePersistence};

use crate::diagnose::history::ClusterHistory;
use crate::diagnose::{Diagnoser, Finding, Sources};
pub use crate::host::log::messages::{classify, classify_exit};
pub use crate::host::read_named_log;
use crate::lab::view::{ActionChoice, CoachEvent, CoachView, ScenarioState, WatcherView};
use crate::model::cluster::fleet::{ClusterSummary, ContextRow};
use crate::model::cluster::hashes::{HashCheck, MemberHash};
use crate::model::host::usage::{Consumer, ConsumerName, DiskRates, DiskTraffic, HostUsage};
use crate::model::host::{
    CpuWait, DataDisk, DiskDevice, EtcdMemory, HostMemory, HostTotals, MemberHost, Pressure, StorageFlags,
};
use crate::model::metrics::Histogram;
use crate::model::{
    Alarm, AlarmKind, Bytes, ClusterEvidence, ClusterId, ClusterView, Endpoint, MemberId, MemberState,
    MemberStatus, MemberView, MetricsSample, Part, RaftIndex, Revision, Role, Term, sentence,
};
use crate::ops::journal::operation::Operation;
use crate::ops::journal::other_operation::{LockStatus, OtherOperation};
use crate::ops::journal::{OperationOutcome, StepOutcome, StepStats};
use crate::ops::lock::value::{LockHolder, LockRecord, LockValue};
use crate::ops::operations::delete::{DeleteRequest, DeleteSize, DeleteTarget};
use crate::ops::operations::member::{MemberRequest, NewMember};
use crate::ops::plan::planner::{self, PlanInput};
use crate::ops::plan::{DefragOptions, PlanId};
use crate::ops::{OperationEvent, Plan, PlanRequest, Progress};
use crate::recording::{RecordingEntry, RecordingMeta, UserAction};
use crate::snapshot::{
    DirectoryListing, DirectorySpace, MetadataMember, SavedSnapshot, SnapshotMetadata, Verification,
};

pub(crate) use crate::host::sample_log;

const CLUSTER_ID: u64 = 0xcdf8_1819_4e3a_8c32;

/// The time of all test views: 2027-01-15 08:00 UTC.
pub(crate) fn test_time() -> Timestamp {
    Timestamp::from_second(1_800_000_000).unwrap()
}

/// A healthy cluster of `n` members, `m1` leading.
pub(crate) fn healthy(n: usize) -> ClusterEvidence {
    // Parsing the endpoints is slow, and tests need thousands of views.
    static FIRST: LazyLock<Vec<MemberView>> =
        LazyLock::new(|| (1..=9).map(|i| member(i, test_time())).collect());
    let at = test_time();
    let mut members: Vec<_> = FIRST.iter().take(n).cloned().collect();
    members.extend((members.len() as u64 + 1..=n as u64).map(|i| member(i, at)));
    ClusterEvidence::from(ClusterView {
        cluster_id: members.first().map(|_| ClusterId(CLUSTER_ID)),
        leader: members.first().and_then(|m| m.id),
        term: Some(Term(7)),
        revision: Some(Revision(1_285_023)),
        compact_revision: Some(Revision(1_280_000)),
        members,
        ..ClusterView::empty(at)
    })
}

/// The names that kubeadm gives to members on AWS.
pub(crate) const AWS_NAMES: [&str; 9] = [
    "ip-10-0-143-217.eu-central-1.compute.internal",
    "ip-10-0-161-48.eu-central-1.compute.internal",
    "ip-10-0-209-112.eu-central-1.compute.internal",
    "ip-10-0-212-9.eu-central-1.compute.internal",
    "ip-10-0-220-135.eu-central-1.compute.internal",
    "ip-10-0-231-77.eu-central-1.compute.internal",
    "ip-10-0-240-201.eu-central-1.compute.internal",
    "ip-10-0-247-16.eu-central-1.compute.internal",
    "ip-10-0-253-180.eu-central-1.compute.internal",
];

/// Renames the members `m1`, `m2` and so on. Their labels are the short names, as on a terminal.
pub(crate) fn with_names(mut evidence: ClusterEvidence, names: &[&str]) -> ClusterEvidence {
    for (number, (m, name)) in (1..).zip(evidence.members.iter_mut().zip(names)) {
        if m.name.raw() == format!("m{number}") {
            m.name = (*name).into();
        }
    }
    evidence.shorten_names();
    evidence
}

/// Like [`healthy`], with the names of a real cluster.
pub(crate) fn aws_cluster(n: usize) -> ClusterEvidence {
    with_names(healthy(n), &AWS_NAMES)
}

fn member(i: u64, at: Timestamp) -> MemberView {
    let url = format!("https://10.0.0.{i}:2379");
    let id = MemberId(0x8e9e_05c5_2164_694c + i);
    MemberView {
        id: Some(id),
        name: format!("m{i}").into(),
        endpoint: Endpoint::parse(&url).ok(),
        client_urls: vec![url.as_str().into()],
        peer_urls: vec![format!("https://10.0.0.{i}:2380").into()],
        listed: true,
        role: if i == 1 { Role::Leader } else { Role::Follower },
        state: MemberState::Ok,
        latency: Some(Duration::from_micros(800 + 200 * i)),
        status: Some(MemberStatus {
            member_id: id,
            cluster_id: ClusterId(CLUSTER_ID),
            version: "3.7.4".into(),
            storage_version: Some("3.7.0".into()),
            db_size: Some(Bytes(1_377_964_032 / i)),
            db_size_in_use: Some(Bytes((281 << 20).min(1_377_964_032 / i))),
            db_quota: Some(Bytes(2 << 30)),
            leader: Some(MemberId(0x8e9e_05c5_2164_694d)),
            raft_term: Term(7),
            raft_index: RaftIndex(17_793),
            raft_applied_index: RaftIndex(17_793),
            revision: Revision(1_285_023),
            is_learner: false,
            errors: Vec::new(),
            downgrade_target: None,
        }),
        status_at: Some(at),
        status_requested_at: Some(at),
        lag: Some(0),
        ..MemberView::unknown(at)
    }
}

/// The same, but one member is in another state.
pub(crate) fn with_state(
    mut evidence: ClusterEvidence,
    index: usize,
    state: MemberState,
    detail: &str,
) -> ClusterEvidence {
    let m = &mut evidence.members[index];
    m.state = state;
    m.detail = Some(detail.into());
    if !state.is_responding() {
        m.latency = None;
        m.lag = None;
        if m.role == Role::Follower && state != MemberState::Defragmenting {
            m.role = Role::Unknown;
        }
    }
    evidence
}

/// The same, at another time.
pub(crate) fn with_time(mut evidence: ClusterEvidence, at: Timestamp) -> ClusterEvidence {
    evidence.at = at;
    evidence
}

/// The fleet row of a context with this view.
pub(crate) fn context(name: &str, evidence: &ClusterEvidence) -> ContextRow {
    let found = Diagnoser::once(evidence, &Sources::default()).findings;
    ContextRow {
        context: name.into(),
        summary: Ok(ClusterSummary { rate: Some(42.0), ..crate::diagnose::summary(evidence, &found) }),
    }
}

/// A healthy cluster in which no rule finds anything.
pub(crate) fn cluster_without_findings(n: usize) -> ClusterEvidence {
    let mut view = healthy(n);
    for status in view.members.iter_mut().filter_map(|m| m.status.as_mut()) {
        status.db_size = Some(Bytes(438 << 20));
        status.db_size_in_use = Some(Bytes(400 << 20));
    }
    view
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
        ContextRow {
            context: "just-begun".into(),
            summary: Ok(crate::diagnose::summary(&ClusterEvidence::empty(test_time()), &[])),
        },
    ]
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

/// Returns the view at `second`, while another tool defragments each member in turn for 7 s.
/// It starts at the second 10 of each `interval`, and reclaims `gain_mib` on each member.
pub(crate) fn view_with_job(second: u64, interval: u64, gain_mib: u64) -> ClusterEvidence {
    let at = |second| test_time() + Duration::from_secs(second);
    let mut view = with_time(cluster_without_findings(3), at(second));
    let phase = second % interval;
    for (start, m) in [10, 17, 24].into_iter().zip(&mut view.members) {
        let is_done = phase >= start + 7;
        let is_running = phase > start && !is_done;
        let count = second / interval + u64::from(is_done);
        let size = Some(Bytes((400 + if is_done { 0 } else { gain_mib }) << 20));
        m.status.as_mut().unwrap().db_size = size;
        m.status_at = Some(at(if is_running { second - phase + start } else { second }));
        m.status_requested_at = m.status_at;
        m.metrics_at = Some(at(second));
        m.metrics_requested_at = m.metrics_at;
        m.metrics = Some(Arc::new(MetricsSample {
            started_at: Some(test_time()),
            db_size: size,
            defragmentations: Some(count),
            defragmentation_millis: Some(count * 7_000),
            defrag_inflight: Some(is_running),
            ..MetricsSample::default()
        }));
        if is_running {
            m.state = MemberState::Defragmenting;
            m.since = at(second - phase + start + 1);
            m.latency = None;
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
    };
    let target = DeleteTarget { key: prefix.into(), is_prefix: true };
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

/// Puts a member on this host, which has no problem before `change`.
pub(crate) fn with_host(
    mut evidence: ClusterEvidence,
    index: usize,
    change: impl FnOnce(&mut MemberHost),
) -> ClusterEvidence {
    let mut host = MemberHost {
        files: None,
        state: crate::model::host::ProcessState::Running,
        pid: 812,
        disk: Ok(DataDisk {
            mount_point: Some("/var".into()),
            directory: "/var/lib/etcd".into(),
            free: Bytes(20 << 30),
            size: Bytes(50 << 30),
            used: Bytes(30 << 30),
            db_bytes: Some(Bytes(900 << 20)),
            wal_bytes: Some(Bytes(384 << 20)),
            disks: vec![DiskDevice {
                name: "nvme0n1".into(),
                number: "259:0".into(),
                is_rotational: false,
                layers: Vec::new(),
            }],
            inode_use: None,
            wal_free: None,
            file_system: Some("ext4".into()),
            kind: Ok("SSD"),
            busy: Ok(0.12),
        }),
        memory: Ok(EtcdMemory { swapped: Bytes(0), anonymous: Bytes(100 << 20) }),
        memory_limit: Ok(None),
        throttles: crate::model::host::Throttles::default(),
        settings: None,
        cpu_wait: Ok(CpuWait { waiting: Some(0.01), steal: Some(0.0), ..CpuWait::default() }),
        cpu_limit: Ok(None),
        flags: Ok(StorageFlags::default()),
        api_server_interval: Ok("5m".into()),
    };
    change(&mut host);
    evidence.of_mut(index).host = Some(Arc::new(Ok(host)));
    evidence.host_totals = host_totals();
    evidence
}

fn host_totals() -> HostTotals {
    HostTotals {
        core_count: 4,
        cpu_busy: Some(0.31),
        cpu_busy_now: Some(0.31),
        memory: Ok(HostMemory { total: Bytes(8 << 30), available: Bytes(5 << 30), swap_used: None }),
        pressure: Pressure { io: Some(0.02), cpu: Some(0.01), memory: Some(0.0) },
        booted_at: None,
    }
}

/// Returns the usage of the host in [`with_host`]: etcd, a pod, the API server and a service. None stands out.
pub(crate) fn host_usage() -> HostUsage {
    let consumers = [
        (ConsumerName::Etcd(812), 410, 0.18, 100),
        (ConsumerName::Pod { namespace: "logging".into(), name: "loki-0".into() }, 96, 0.38, 1_500),
        (
            ConsumerName::Pod { namespace: "kube-system".into(), name: "kube-apiserver".into() },
            0,
            0.61,
            1_200,
        ),
        (ConsumerName::Service("containerd.service".into()), 31, 0.06, 140),
    ];
    let consumers = (0..).zip(consumers).map(|(index, (name, kib_written, cores, mib))| Consumer {
        name,
        pid: None,
        is_running: true,
        is_essential: index != 1,
        disk: Some(DiskRates { reads: Bytes(0), writes: Bytes(kib_written << 10) }),
        is_per_disk: true,
        cores: Some(cores),
        cpu_limit: (index == 1).then_some(1.0),
        memory: Bytes(mib << 20),
        memory_limit: (index == 1).then_some(Bytes(2 << 30)),
    });
    HostUsage {
        consumers: consumers.collect(),
        span: Duration::from_secs(30),
        disk: Some(DiskTraffic::default()),
        totals: host_totals(),
        kernel_messages: Some(Vec::new()),
        ..HostUsage::default()
    }
}

/// The consumer at `index` of [`host_usage`] saturates the disk of etcd with `mib` per second.
pub(crate) fn usage_with_writer(index: usize, mib: u64) -> HostUsage {
    let mut usage = host_usage();
    let rates = DiskRates { reads: Bytes(0), writes: Bytes(mib << 20) };
    usage.consumers[index].disk = Some(rates);
    usage.disk = Some(DiskTraffic { rates, busy: 0.99, ..DiskTraffic::default() });
    usage
}

pub(crate) fn free_disk(mib: u64) -> impl Fn(&mut MemberHost) {
    move |host| host.disk.iter_mut().for_each(|disk| disk.free = Bytes(mib << 20))
}

/// Settings of a property test whose failed cases are stored in `tests/proptest-regressions`, and run again
/// first. `PROPTEST_CASES` overrides `cases`.
pub fn stored_cases(cases: u32) -> ProptestConfig {
    let directory = FileFailurePersistence::SourceParallel("tests/proptest-regressions");
    ProptestConfig { cases, ..ProptestConfig::with_failure_persistence(directory) }
}

/// Returns the findings after the views of `history`. An empty history gets `evidence`.
pub fn findings_after(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    sources: Sources<'_>,
) -> Vec<Finding> {
    let mut diagnoser = Diagnoser::default();
    diagnoser.history = history.clone();
    if history.started_at().is_none() {
        diagnoser.history.push(evidence);
    }
    diagnoser.conclude(evidence, &sources).findings
}
