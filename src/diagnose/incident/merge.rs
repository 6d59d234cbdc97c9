//! Makes one finding of those with a common member and cause.
//! An effect becomes a line in the evidence of its cause.

use std::cmp::Reverse;

use crate::diagnose::finding::life::LifeStage;
use crate::diagnose::finding::{Finding, Layer, MemberKey, Pane, RuleId};
use crate::model::host::clients::ClientOrder;
use crate::model::log::Cause;
use crate::model::metrics::NOW;
use crate::model::units::time_between;
use crate::model::{ClusterView, MemberState};

/// Replaces each effect by its cause, which gets the worse severity of both. The worst finding is first.
pub(in crate::diagnose) fn merge(view: &ClusterView, mut list: Vec<Finding>) -> Vec<Finding> {
    list.sort_by_key(|f| Reverse(f.severity));
    for index in (0..list.len()).rev() {
        let effect = list.remove(index);
        match list.iter_mut().find(|f| f.parts().iter().any(|cause| explains(view, cause, &effect))) {
            // Without its steps, the alarm would return after the recovery.
            Some(alarm) if effect.key.rule == RuleId::RevisionsPileUp && alarm.life.is_lasting() => {
                alarm.add_observed_effect(&effect);
                alarm.next = alarm.next.clone().then(effect.next.without_actions());
            }
            Some(cause) => cause.add_effect(&effect),
            None => list.insert(index, effect),
        }
    }
    // An outage stays if its cause covers only some of its members, and follows that cause.
    list.sort_by_key(|f| {
        let is_logged_cause = f.key.rule == RuleId::LogWarning && f.layer == Some(Layer::Process);
        let breaks_tls = f.is_expired_authority() && f.parts().len() > 1;
        (Reverse(f.severity), !f.life.is_lasting(), !breaks_tls, !is_logged_cause, f.can_wait)
    });
    list
}

fn has_all(cause: &Finding, members: &[MemberKey]) -> bool {
    !members.is_empty() && members.iter().all(|m| cause.members.contains(m))
}

fn has_any(cause: &Finding, members: &[MemberKey]) -> bool {
    members.iter().any(|m| cause.members.contains(m))
}

/// A problem of the past explains only what has happened at its time.
fn is_at_same_time(cause: &Finding, effect: &Finding) -> bool {
    match (cause.life.stage, cause.life.extent().zip(effect.life.extent())) {
        (LifeStage::Lasting, _) => true,
        _ if effect.life.is_lasting() => false,
        (_, Some((a, b))) => time_between(b.from, a.from) <= NOW && time_between(a.to, b.to) <= NOW,
        (_, None) => false,
    }
}

fn explains(view: &ClusterView, cause: &Finding, effect: &Finding) -> bool {
    if !is_at_same_time(cause, effect) {
        return false;
    }
    if cause.is_expired_authority() {
        return is_refused_certificate(view, effect);
    }
    // A member that hangs is not being restarted, and needs other steps.
    let mut members = effect.members.iter().filter_map(|key| key.find(view));
    if (cause.key.rule, effect.key.rule) == (RuleId::RestartLoop, RuleId::MemberNotServing)
        && members.any(|m| m.state == MemberState::Hung && !m.may_wait_for_peers())
    {
        return false;
    }
    if !matches!(effect.key.rule, RuleId::UnusualSignal | RuleId::LogWarning) {
        return (cause.is_problem() || !effect.is_problem()) && explains_state(cause, effect);
    }
    if matches!(cause.key.rule, RuleId::QuotaSoon | RuleId::AlarmNospace) && is_write_load(effect) {
        return true;
    }
    // A member that does not serve cannot be measured. Its last values are evidence.
    if effect.life.stage == LifeStage::Unknown
        && matches!(cause.key.rule, RuleId::MemberNotServing | RuleId::LocalMemberDown)
        && cause.is_problem()
        && has_all(cause, &effect.members)
    {
        return true;
    }
    // The metrics of all members give a better next step than the log of one.
    if cause.key.rule == RuleId::LogWarning
        && effect.key.rule == RuleId::UnusualSignal
        && cause.layer >= effect.layer
        && effect.is_problem()
    {
        return false;
    }
    let is_shared = cause.members.is_empty() || has_any(cause, &effect.members);
    if cause.cause.is_some()
        && cause.cause == effect.cause
        && is_shared
        && (cause.is_problem() || !effect.is_problem())
    {
        return true;
    }
    let Some((first, later)) = cause.layer.zip(effect.layer) else { return false };
    // All requests wait for the leader.
    let has_leader = view.leader.is_some_and(|id| cause.members.contains(&MemberKey::Id(id)));
    let is_waiting = later >= Layer::Raft && has_leader;
    let is_about_cause = later == Layer::Network && first == Layer::Raft && has_all(cause, &effect.peers);
    // Disk, CPU, memory, network and load are independent of each other.
    let can_follow = first == later || first == Layer::Process || first < later && later >= Layer::Raft;
    let is_near = is_shared || is_waiting || has_any(cause, &effect.peers);
    Some(effect.severity) <= cause.explains_up_to && (can_follow && is_near || is_about_cause)
}

fn is_refused_certificate(view: &ClusterView, finding: &Finding) -> bool {
    use Cause::{
        ClientCertificate, ClientDistrusts, OwnCertificateInvalid, PeerCertificateInvalid, PeerDistrust,
    };
    match finding.key.rule {
        RuleId::LogWarning | RuleId::LocalMemberDown => matches!(
            finding.cause,
            Some(
                ClientCertificate
                    | ClientDistrusts
                    | OwnCertificateInvalid
                    | PeerCertificateInvalid
                    | PeerDistrust
            )
        ),
        RuleId::Unreachable => view.has_member_in(MemberState::Tls),
        RuleId::MemberNotServing => {
            finding.members.iter().all(|key| key.find(view).is_some_and(|m| m.state == MemberState::Tls))
        }
        RuleId::HandshakeFails => true,
        _ => false,
    }
}

fn is_write_load(finding: &Finding) -> bool {
    finding.layer == Some(Layer::Load) && finding.pane == Pane::Clients(ClientOrder::Writes)
}

/// Returns whether `cause` says why the state of `effect` holds.
#[allow(clippy::enum_glob_use)]
fn explains_state(cause: &Finding, effect: &Finding) -> bool {
    use RuleId::*;
    let is_covered = has_all(cause, &effect.members);
    let is_outage = matches!(effect.key.rule, MemberNotServing | NoLeader | QuorumLost | Unreachable);
    match (cause.key.rule, effect.key.rule) {
        (AlarmNospace, QuotaSoon | Fragmented | RevisionsPileUp)
        | (QuorumLost | Unreachable, NoLeader)
        | (SharedEndpoint, MemberOutOfReach | MetricsMissing)
        | (StartedAlone, PeerUrlDiffers | SeparateCluster | VoterCount) => true,
        (DataDiffers, DataDiffers) => cause.next == effect.next,
        (LocalMemberDown, Unreachable) => effect.members.is_empty() || has_any(cause, &effect.members),
        (LocalMemberDown, QuorumRecovery) => cause.next.steps().ends_with(effect.next.steps()),
        (LocalMemberDown, MemberNotServing | StrayEndpoint | PeerUrlDiffers | TlsSetting | UrlUnusable)
        | (RestartLoop, LocalMemberDown | MemberNotServing)
        | (PeerCertificateWrong, CertificateExpires)
        | (PeerPortClosed, StrayEndpoint)
        | (PeerCertificateWrong | PeerPortClosed, QuorumRecovery) => is_covered,
        // A member that waits for missing voters is restarted because it never becomes ready.
        (RestartLoop, Unreachable) => is_covered && effect.cause.is_none(),
        (PeerCertificateWrong | PeerPortClosed, _) => is_covered && is_outage,
        (LogWarning, _) => {
            is_covered
                && is_outage
                && cause.layer == Some(Layer::Process)
                && effect.cause.is_none_or(|c| c == Cause::NoLeader)
        }
        // These members only wait for their peers, or have the stall that the outage names.
        (Unreachable, MemberNotServing) => {
            is_covered
                && (effect.cause == Some(Cause::NoLeader)
                    || effect.cause.is_some() && effect.next == cause.next)
        }
        _ => false,
    }
}
