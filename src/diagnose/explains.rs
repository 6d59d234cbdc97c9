//! Which finding explains which. An explained finding becomes a line in the evidence of its cause.

use self::Kind::{Log, Rule, Waiting};
use self::Scope::{AnyMember, AsPeer, IfProblem, SameMember, SharedMember};
use super::{Finding, RuleId, worst_first};
use crate::model::Severity;
use crate::model::messages::{Cause, CauseKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Rule(RuleId),
    /// A finding of the rule `log_warning`.
    Log(Cause),
    /// A finding of the rule `member_not_serving` about members that may only wait for their peers.
    Waiting,
}

/// Where an effect must be for a cause to explain it.
#[derive(Clone, Copy, Debug)]
enum Scope {
    /// Only on members that the cause is about.
    SameMember,
    /// On at least one member of the cause.
    SharedMember,
    /// On any member that complains only about members of the cause.
    AsPeer,
    /// Anywhere, if the cause is more than a note.
    IfProblem,
    /// Anywhere, because the cause affects the whole cluster.
    AnyMember,
}

type Effects = &'static [(Scope, &'static [Kind])];

const LOST_PEER: &[Kind] =
    &[Rule(RuleId::PeerCut), Log(Cause::PeerRefuses), Log(Cause::PeerUnreachable), Log(Cause::PeerLost)];
const WITHOUT_LEADER: &[Kind] = &[
    Rule(RuleId::ProposalsFailed),
    Rule(RuleId::ProposalsPending),
    Rule(RuleId::RequestsFailed),
    Log(Cause::NoLeader),
    Log(Cause::RequestsTimeOut),
    Log(Cause::SlowReads),
];
const CUT_OFF: &[Kind] = &[
    Waiting,
    Rule(RuleId::NoLeader),
    Rule(RuleId::QuorumLost),
    Rule(RuleId::QuorumRecovery),
    Rule(RuleId::Unreachable),
];
const REJECTED_PEER: &[Kind] =
    &[Log(Cause::PeerCertificateAddress), Log(Cause::PeerCertificateInvalid), Log(Cause::PeerDistrust)];
/// What all members see while one of them is slow.
const DELAYS: &[Kind] = &[
    Rule(RuleId::ProposalsPending),
    Rule(RuleId::RequestsSlow),
    Rule(RuleId::SlowApplies),
    Log(Cause::RequestsTimeOut),
    Log(Cause::SlowReads),
    Log(Cause::SlowRequests),
];
const ELECTIONS: &[Kind] = &[
    Rule(RuleId::LeaderChanges),
    Rule(RuleId::NoLeader),
    Rule(RuleId::ProposalsFailed),
    Log(Cause::LeaderChanges),
    Log(Cause::NoLeader),
];
/// A finding about a slow disk covers only members that run.
const STALLED: &[Kind] = &[
    Rule(RuleId::CommitSlow),
    Rule(RuleId::Lag),
    Waiting,
    Rule(RuleId::MemberNotServing),
    Rule(RuleId::QuorumLost),
    Rule(RuleId::RequestsFailed),
    Rule(RuleId::Unreachable),
    Log(Cause::SlowDisk),
];
const SLOWNESS: &[Kind] = &[
    Rule(RuleId::MemberSlow),
    Rule(RuleId::ProposalsPending),
    Rule(RuleId::RequestsSlow),
    Rule(RuleId::SlowApplies),
    Log(Cause::LateHeartbeats),
    Log(Cause::Stalled),
    Log(Cause::RequestsTimeOut),
    Log(Cause::SlowReads),
    Log(Cause::SlowRequests),
];

/// Returns what a finding of this rule explains. Of two findings that explain each other, the worse one stays.
#[rustfmt::skip]
#[allow(clippy::enum_glob_use)]
const fn effects_of_rule(rule: RuleId) -> Effects {
    use RuleId::*;
    match rule {
        AlarmCorrupt => &[(AnyMember, &[Log(Cause::Corruption)])],
        AlarmNospace => &[(AnyMember, &[Rule(QuotaSoon), Log(Cause::QuotaFull)])],
        ClocksDiffer => &[(AnyMember, &[Log(Cause::ClockDrift)])],
        CommitSlow => &[(SameMember, SLOWNESS), (SameMember, &[Rule(CommitSlow), Rule(Lag)])],
        DiskNearlyFull => &[(SameMember, &[Log(Cause::DiskFull)])],
        FsyncSlow => &[
            (SameMember, SLOWNESS), (SameMember, STALLED), (SameMember, &[Rule(FsyncSlow)]), (SharedMember, &[Rule(CommitSlow)]),
            (AsPeer, &[Rule(MemberSlow), Rule(PeerCut)]), (AsPeer, CUT_OFF), (IfProblem, DELAYS), (IfProblem, ELECTIONS),
        ],
        MemberSlow => &[
            (SameMember, SLOWNESS), (SameMember, &[Rule(Lag), Rule(LargeReads)]), (AsPeer, &[Rule(MemberSlow)]), (AsPeer, CUT_OFF),
        ],
        LeaderChanges => &[(AnyMember, &[Log(Cause::LeaderChanges)])],
        LocalMemberDown => &[
            (AsPeer, LOST_PEER), (SameMember, WITHOUT_LEADER),
            (SameMember, &[Rule(PeerUrlDiffers), Rule(TlsSetting), Rule(UrlUnusable), Log(Cause::SlowRequests)]),
        ],
        MemberNotServing => &[
            (AsPeer, LOST_PEER), (AsPeer, &[Waiting]), (SameMember, WITHOUT_LEADER), (SameMember, SLOWNESS),
        ],
        MemberDefragmented => &[(SameMember, SLOWNESS)],
        NoLeader | QuorumLost => &[(AnyMember, WITHOUT_LEADER)],
        OpenFiles => &[(SameMember, &[Log(Cause::TooFewFiles)])],
        PeerCertificateWrong => &[
            (SameMember, CUT_OFF), (SameMember, &[Rule(CertificateFileExpires)]), (AsPeer, LOST_PEER), (AnyMember, REJECTED_PEER),
        ],
        PeerPortClosed => &[(SameMember, CUT_OFF), (AsPeer, LOST_PEER)],
        RequestsSlow => &[(SameMember, &[Log(Cause::SlowRequests)])],
        RetentionTooLong => &[(AnyMember, &[Rule(QuotaSoon)])],
        RestartLoop => &[
            (SameMember, &[Rule(LocalMemberDown), Rule(MemberNotServing), Log(Cause::Killed), Log(Cause::StartTimesOut)]),
            (SameMember, &[Waiting, Rule(Unreachable)]),
        ],
        RttSlow => &[(SameMember, &[Log(Cause::SlowNetwork)])],
        PeerUrlDiffers | UrlUnusable => &[(AsPeer, LOST_PEER), (SameMember, &[Log(Cause::AddressChanged)])],
        StartedAlone => &[(AnyMember, &[
            Rule(PeerUrlDiffers), Rule(SeparateCluster), Rule(SingleVoter), Log(Cause::ForeignPeer),
        ])],
        Unreachable => &[(SameMember, &[Waiting])],
        // These explain no other finding.
        CertificateExpires | CertificateFileExpires | ClusterChanged | CompactionOff | DataDeleted | DominantWriter
        | ClientLimit | Downgrade | EvenVoters | FilledByWriter | Fragmented | GrpcProxy | HandshakeFails | HashDiffers
        | Interrupted | Lag | LargeReads | LargeResource | LeadersDiffer | Learner | LeasesWithoutKeys | LogUnknown | LogWarning
        | LargeWrites | ManyEvents | ManyWrites | MemberListsDiffer | MemberOutOfReach | Memory | MemoryNearLimit
        | MetricsMissing | NeverRestored | NoBackup | NotRestored | OtherCluster | PeerCut | Prometheus
        | ProposalsFailed | ProposalsPending | QuorumRecovery | QuotaLarge | QuotaNearlyFull | QuotaSoon
        | QuotasDiffer | Recording | RequestsFailed | Restored | RevisionsDiffer | RevisionsPileUp
        | SeparateCluster | Settings | SingleVoter | SizesContradict | SizesDiffer | SlowApplies | SlowWatchers
        | StrayEndpoint | UnsafeSetting | VersionKnownBad
        | VersionsDiffer | Growth | PastTrouble | WritersFight | SettingUnfit
        | ApiServerSetting | SettingUnused | TlsSetting => &[],
    }
}

/// Returns what a finding from a log explains.
const fn effects_of_message(cause: Cause) -> Effects {
    match cause {
        Cause::SlowDisk => &[
            (SameMember, SLOWNESS),
            (SameMember, &[Rule(RuleId::FsyncSlow), Rule(RuleId::CommitSlow), Rule(RuleId::Lag)]),
            (AsPeer, CUT_OFF),
            (AsPeer, &[Rule(RuleId::MemberNotServing), Rule(RuleId::MemberSlow)]),
            (
                IfProblem,
                &[Rule(RuleId::LeaderChanges), Rule(RuleId::ProposalsFailed), Log(Cause::LeaderChanges)],
            ),
            (IfProblem, DELAYS),
        ],
        Cause::SlowRequests => &[(SameMember, &[Rule(RuleId::SlowApplies), Rule(RuleId::RequestsSlow)])],
        Cause::PeerNameUnknown => &[(SameMember, &[Log(Cause::PeerCertificateAddress)])],
        Cause::OwnCertificateInvalid => &[(SameMember, &[Log(Cause::ClientDistrusts)])],
        Cause::NoLeader => &[(SameMember, WITHOUT_LEADER)],
        // A member that cannot reach one peer still serves its clients. So this does not explain failed calls or proposals.
        Cause::PeerRefuses | Cause::PeerUnreachable => {
            &[(SameMember, &[Log(Cause::NoLeader), Log(Cause::RequestsTimeOut), Log(Cause::SlowReads)])]
        }
        _ => &[],
    }
}

const fn kind_of(finding: &Finding) -> Kind {
    match (finding.key.rule, finding.cause) {
        (RuleId::LogWarning | RuleId::PastTrouble, Some(cause)) => Log(cause),
        (RuleId::MemberNotServing, Some(Cause::NoLeader)) => Waiting,
        (rule, _) => Rule(rule),
    }
}

fn is_in_scope(scope: Scope, cause: &Finding, effect: &Finding) -> bool {
    let has_all = |members: &[_]| !members.is_empty() && members.iter().all(|m| cause.members.contains(m));
    match scope {
        SameMember => has_all(&effect.members),
        SharedMember => effect.members.iter().any(|m| cause.members.contains(m)),
        AsPeer => has_all(&effect.peers),
        IfProblem => cause.severity > Severity::Note,
        AnyMember => true,
    }
}

/// Returns whether a finding says why a member cannot start or join.
fn is_known_cause(finding: &Finding) -> bool {
    match kind_of(finding) {
        _ if finding.severity == Severity::Note || finding.is_over => false,
        Log(cause) => matches!(cause.row().kind, CauseKind::Exit | CauseKind::Join),
        Rule(rule) => {
            matches!(rule, RuleId::LocalMemberDown | RuleId::PeerCertificateWrong | RuleId::PeerPortClosed)
        }
        Waiting => false,
    }
}

fn is_outage(finding: &Finding) -> bool {
    matches!(
        finding.key.rule,
        RuleId::MemberNotServing | RuleId::NoLeader | RuleId::QuorumLost | RuleId::Unreachable
    )
}

/// Returns whether etcd refuses a gRPC method under the alarm that a rule reports. Source: its capped and corrupt appliers.
fn is_refused_by_alarm(rule: RuleId, method: &str) -> bool {
    match rule {
        RuleId::AlarmNospace => matches!(method, "KV/Put" | "KV/Txn" | "Lease/LeaseGrant"),
        RuleId::AlarmCorrupt => matches!(
            method,
            "KV/Put" | "KV/Txn" | "KV/DeleteRange" | "KV/Compact" | "Lease/LeaseGrant" | "Lease/LeaseRevoke"
        ),
        _ => false,
    }
}

fn explains(cause: &Finding, effect: &Finding) -> bool {
    let is_problem = |f: &Finding| f.severity > Severity::Note && !f.is_over;
    if is_problem(effect) && !is_problem(cause) {
        return false;
    }
    if effect.key.rule == RuleId::RequestsFailed
        && effect.key.subject.as_deref().is_some_and(|method| is_refused_by_alarm(cause.key.rule, method))
    {
        return true;
    }
    // The metrics of all members give a better next step than the log of one.
    if cause.key.rule == RuleId::LogWarning && effect.key.rule == RuleId::FsyncSlow && is_problem(effect) {
        return false;
    }
    // A member that waits for its peers is the effect of a cut connection, not its cause.
    if kind_of(cause) == Waiting && effect.key.rule == RuleId::PeerCut {
        return false;
    }
    // A member that waits for missing voters is restarted because it never becomes ready.
    if cause.key.rule == RuleId::RestartLoop
        && effect.key.rule == RuleId::Unreachable
        && effect.cause.is_some()
    {
        return false;
    }
    // The past does not explain the present, and a note about the present must not hide the past.
    if cause.key.rule == RuleId::PastTrouble || effect.key.rule == RuleId::PastTrouble && !is_problem(cause) {
        return false;
    }
    if matches!(kind_of(cause), Log(_))
        && is_known_cause(cause)
        && is_outage(effect)
        && !effect.clues.is_empty()
    {
        return is_in_scope(SameMember, cause, effect);
    }
    let of_message =
        cause.cause.filter(|_| is_known_cause(cause)).map(effects_of_message).unwrap_or_default();
    let effects = match kind_of(cause) {
        Rule(rule) => effects_of_rule(rule),
        Waiting => effects_of_rule(RuleId::MemberNotServing),
        Log(message) => effects_of_message(message),
    };
    let kind = kind_of(effect);
    // The cause has read the same lines of the log.
    cause.cause.map(Log) == Some(kind) && is_in_scope(SameMember, cause, effect)
        || effects
            .iter()
            .chain(of_message)
            .any(|(scope, kinds)| kinds.contains(&kind) && is_in_scope(*scope, cause, effect))
}

/// Replaces each explained finding by its cause, which gets the worse severity of both. The worst finding is first.
pub(super) fn merge(mut list: Vec<Finding>) -> Vec<Finding> {
    worst_first(&mut list);
    for index in (0..list.len()).rev() {
        let effect = list.remove(index);
        match list.iter_mut().find(|f| f.parts().iter().any(|cause| explains(cause, &effect))) {
            Some(cause) => add_effect(cause, &effect),
            None => list.insert(index, effect),
        }
    }
    worst_first(&mut list);
    put_causes_first(&mut list);
    list
}

/// An outage stays a finding if a cause covers only some of its members. It follows that cause, and has no clues.
fn put_causes_first(list: &mut [Finding]) {
    for index in 0..list.len() {
        if !is_known_cause(&list[index]) {
            continue;
        }
        let (members, severity) = (list[index].members.clone(), list[index].severity);
        let is_effect = |f: &Finding| {
            is_outage(f) && f.severity <= severity && f.members.iter().any(|m| members.contains(m))
        };
        for effect in list.iter_mut().filter(|f| is_effect(f)) {
            effect.clues.clear();
        }
        if let Some(first) = list[..index].iter().position(is_effect) {
            list[first..=index].rotate_right(1);
        }
    }
}

fn add_effect(cause: &mut Finding, effect: &Finding) {
    if cause.merged.is_empty() {
        cause.merged.push(cause.clone());
    }
    cause.severity = cause.severity.max(effect.severity);
    cause.evidence.extend(effect.parts().iter().map(|f| format!("explains: {}", f.line)));
    cause.merged.extend_from_slice(effect.parts());
}

/// Undoes [`merge`].
pub(super) fn split(list: Vec<Finding>) -> impl Iterator<Item = Finding> {
    list.into_iter().flat_map(|f| if f.merged.is_empty() { vec![f] } else { f.merged })
}
