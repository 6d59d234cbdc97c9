//! Turns the metrics of members at one time into a cluster view.
//! The past of a cluster and the fleet both use this.

use std::sync::Arc;

use jiff::Timestamp;

use crate::model::cluster::FULL_SHARE;
use crate::model::{
    Alarm, AlarmKind, ClusterEvidence, ClusterId, ClusterView, ConnectionFlags, MemberId, MemberState,
    MemberStatus, MemberView, MetricsSample, Order, RaftIndex, Revision, Role, Term, UntrustedText,
};

/// Why a member has no current metrics.
#[derive(Clone, Copy, PartialEq, Eq, strum::Display)]
pub(super) enum Absence {
    #[strum(to_string = "Prometheus cannot scrape it")]
    ScrapeFails,
    #[strum(to_string = "Prometheus has no samples of it")]
    NotScraped,
    #[strum(to_string = "it runs, but Prometheus has no metrics of it")]
    StillRunning,
}

/// One successful scrape of a member.
#[derive(Clone, Debug, Default)]
pub(super) struct TargetSample {
    pub(super) metrics: Arc<MetricsSample>,
    pub(super) has_leader: bool,
    pub(super) is_leader: bool,
    pub(super) is_learner: bool,
    pub(super) version: UntrustedText,
    pub(super) revision: Option<Revision>,
    /// `etcd_mvcc_put_total`.
    pub(super) puts: Option<u64>,
    /// Number of writes that have failed with `ResourceExhausted`.
    pub(super) exhausted_calls: u64,
    /// Number of calls that have failed with `DataLoss`.
    pub(super) data_loss_calls: u64,
    /// `etcd_network_known_peers` (from 3.6 on) says for each id whether it is in the member list.
    pub(super) known_peers: Vec<(MemberId, bool)>,
    /// `etcd_network_peer_received_bytes_total` by its label `From`.
    pub(super) received_bytes: Vec<(MemberId, u64)>,
}

impl TargetSample {
    pub(super) fn is_connected_to(&self, peer: MemberId) -> bool {
        self.metrics.active_peers.contains(&(peer, true))
    }

    /// Returns the db size as a share of the quota, or 0 if one is unknown.
    pub(super) fn quota_share(&self) -> f64 {
        self.metrics.db_size.zip(self.metrics.quota).map_or(0.0, |(size, quota)| size.share_of(quota))
    }
}

/// Metrics have no cluster id, term and leader id.
/// A number that is missing is 0, which no running etcd reports.
pub(super) fn row_from_sample(
    id: Option<MemberId>,
    name: &str,
    at: Timestamp,
    sample: &TargetSample,
) -> MemberView {
    let metrics = &sample.metrics;
    let status = MemberStatus {
        member_id: id.unwrap_or(MemberId(0)),
        cluster_id: ClusterId(0),
        version: if sample.version.is_empty() { "unknown".into() } else { sample.version.clone() },
        storage_version: None,
        db_size: metrics.db_size,
        db_size_in_use: metrics.db_size_in_use,
        db_quota: None,
        leader: None,
        raft_term: Term(0),
        raft_index: RaftIndex(metrics.proposals_committed.unwrap_or(0)),
        raft_applied_index: RaftIndex(metrics.proposals_applied.unwrap_or(0)),
        revision: sample.revision.unwrap_or_default(),
        is_learner: sample.is_learner,
        errors: Vec::new(),
        downgrade_target: None,
    };
    let role = match sample {
        TargetSample { is_learner: true, .. } => Role::Learner,
        TargetSample { is_leader: true, has_leader: true, .. } => Role::Leader,
        _ => Role::Follower,
    };
    MemberView {
        id,
        name: name.into(),
        learner: sample.is_learner,
        listed: true,
        role,
        state: if sample.has_leader { MemberState::Ok } else { MemberState::NoLeader },
        status: Some(status),
        status_at: Some(at),
        metrics: Some(Arc::clone(metrics)),
        metrics_at: Some(at),
        ..MemberView::unknown(at)
    }
}

/// Returns the row of a member without current metrics. It counts as down, unless it [`is_running`].
pub(super) fn row_without_metrics(
    id: Option<MemberId>,
    name: &str,
    at: Timestamp,
    absence: Absence,
) -> MemberView {
    let is_running = absence == Absence::StillRunning;
    MemberView {
        id,
        name: name.into(),
        listed: true,
        state: if is_running { MemberState::OutOfReach } else { MemberState::Unreachable },
        detail: Some(absence.to_string().into()),
        has_peers: Some(is_running),
        ..MemberView::unknown(at)
    }
}

/// Returns whether a member without metrics still runs. An open connection is no proof, because it stays open
/// when a member hangs. So a peer must receive data from it. Followers receive data only from the leader. If
/// the leader is not scraped, the connection counts.
pub(super) fn is_running<'a>(
    is_sending: bool,
    is_connected: bool,
    mut others: impl Iterator<Item = &'a TargetSample> + Clone,
) -> bool {
    if is_sending {
        return true;
    }
    let has_unscraped_leader = others.clone().any(|s| s.has_leader) && !others.any(|s| s.is_leader);
    is_connected && has_unscraped_leader
}

/// Adds the members that only their peers report, because service discovery drops a pod or node that is gone.
/// `running` and `lost` are the ids that no row has.
/// A row without an id may be one of them, so it is not counted twice.
pub(super) fn add_peers(
    members: &mut Vec<MemberView>,
    running: &[MemberId],
    lost: &[MemberId],
    at: Timestamp,
) {
    let without_id = members.iter().filter(|m| m.id.is_none());
    let responding = without_id.clone().filter(|m| m.state.is_responding()).count();
    let failing = without_id.count() - responding;
    // Each responding row without an id stands for one of the running peers.
    let running = running.get(responding..).unwrap_or_default();
    if lost.is_empty() && running.len() >= failing {
        for m in members.iter_mut().filter(|m| m.id.is_none() && !m.state.is_responding()) {
            *m = row_without_metrics(None, m.name.raw(), at, Absence::StillRunning);
        }
    }
    let lost = lost.iter().map(|id| row_without_metrics(Some(*id), "", at, Absence::NotScraped));
    let running = running.iter().map(|id| row_without_metrics(Some(*id), "", at, Absence::StillRunning));
    // Each failing row without an id stands for one more peer, a lost one first.
    members.extend(lost.chain(running).skip(failing));
}

/// etcd has no metric for its alarms. These signs show them, each between the last two scrapes of any member.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools)] // independent signs
pub(super) struct AlarmSigns {
    /// Highest [`TargetSample::quota_share`].
    pub(super) quota_share: f64,
    pub(super) has_exhausted_calls: bool,
    pub(super) has_data_loss_calls: bool,
    /// `false` if a put was applied, or if that is unknown.
    pub(super) has_no_puts: bool,
    /// Like `has_no_puts`, for the member that was scraped last.
    /// The interval of another member can start before the alarm.
    pub(super) has_no_new_puts: bool,
}

impl AlarmSigns {
    /// `before` are the alarms of the previous view. They stay while no client writes.
    pub(super) fn alarms(self, before: &[Alarm]) -> Vec<Alarm> {
        let mut alarms = Vec::new();
        if self.shows_no_space(before) {
            alarms.push(Alarm { member: Alarm::WHOLE_CLUSTER, kind: AlarmKind::NoSpace });
        }
        if self.has_data_loss_calls || self.stays(AlarmKind::Corrupt, before) {
            alarms.push(Alarm { member: Alarm::WHOLE_CLUSTER, kind: AlarmKind::Corrupt });
        }
        alarms
    }

    fn shows_no_space(&self, before: &[Alarm]) -> bool {
        if self.quota_share >= 1.0 {
            return true;
        }
        // A large request raises the alarm below the quota.
        if self.quota_share >= FULL_SHARE {
            return self.has_exhausted_calls || self.stays(AlarmKind::NoSpace, before);
        }
        // A member with a long apply queue also returns `ResourceExhausted`, but it still applies other puts.
        self.has_exhausted_calls && self.has_no_puts
    }

    fn stays(&self, kind: AlarmKind, before: &[Alarm]) -> bool {
        (self.has_no_puts || self.has_no_new_puts) && before.iter().any(|alarm| alarm.kind == kind)
    }
}

pub(super) fn leader_count(members: &[MemberView]) -> usize {
    members.iter().filter(|m| m.role == Role::Leader).count()
}

/// Responding members must have an id.
pub(super) fn cluster_view(
    at: Timestamp,
    mut members: Vec<MemberView>,
    alarms: Vec<Alarm>,
) -> ClusterEvidence {
    // Members are scraped at different times, so the old and the new leader can both appear.
    let leaders = members.iter().filter(|m| m.role == Role::Leader);
    let leader = leaders.max_by_key(|m| m.status_at).and_then(|m| m.id);
    for m in members.iter_mut().filter(|m| m.role == Role::Leader && m.id != leader) {
        m.role = Role::Follower;
    }
    members.order_by(|a, b| (a.name.is_empty(), &a.name, a.id).cmp(&(b.name.is_empty(), &b.name, b.id)));
    let responding = members.iter().filter(|m| m.state.is_responding());
    let view = ClusterView {
        at,
        leader,
        revision: responding.clone().filter_map(|m| m.status.as_ref()?.known_revision()).max(),
        compact_revision: responding.filter_map(|m| m.metrics.as_ref()?.compact_revision).max(),
        alarms,
        is_from_prometheus: true,
        members,
        ..ClusterView::default()
    };
    ClusterEvidence { connection: ConnectionFlags::unknown(), ..view.into() }
}
