//! Makes one finding of those with a common member and cause.
//! An effect becomes a line in the evidence of its cause.

use std::cmp::Reverse;

use crate::diagnose::finding::life::LifeStage;
use crate::diagnose::finding::{Finding, FindingKind, Layer, MemberKey};
use crate::model::ClusterView;
use crate::model::metrics::NOW;
use crate::model::units::time_between;

/// Replaces each effect by its cause, which gets the worse severity of both. The worst finding is first.
pub(in crate::diagnose) fn merge(view: &ClusterView, mut list: Vec<Finding>) -> Vec<Finding> {
    list.sort_by_key(|f| Reverse(f.severity));
    for index in (0..list.len()).rev() {
        let effect = list.remove(index);
        match list.iter_mut().find(|f| f.parts().iter().any(|cause| explains(view, cause, &effect))) {
            Some(cause) if effect.rule().keeps_steps && cause.life.is_lasting() => {
                cause.add_observed_effect(&effect);
                cause.next = cause.next.clone().then(effect.next.without_actions());
            }
            Some(cause) => cause.add_effect(&effect),
            None => list.insert(index, effect),
        }
    }
    // An outage stays if its cause covers only some of its members, and follows that cause.
    list.sort_by_key(|f| {
        let is_logged_cause = f.kind == FindingKind::Log && f.layer == Some(Layer::Process);
        let breaks_tls = f.kind == FindingKind::ExpiredAuthority && f.parts().len() > 1;
        (Reverse(f.severity), !f.life.is_lasting(), !breaks_tls, !is_logged_cause, f.can_wait)
    });
    list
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
    if (cause.is_problem() || !effect.is_problem()) && (cause.rule().explains)(cause, effect, view) {
        return true;
    }
    effect.has_own_times() && explains_signal_or_log(view, cause, effect)
}

fn explains_signal_or_log(view: &ClusterView, cause: &Finding, effect: &Finding) -> bool {
    // A member that does not serve cannot be measured. Its last values are evidence.
    if effect.life.stage == LifeStage::Unknown
        && cause.is_member_down()
        && cause.is_problem()
        && cause.is_about_all(&effect.members)
    {
        return true;
    }
    // The metrics of all members give a better next step than the log of one.
    if cause.kind == FindingKind::Log
        && effect.kind == FindingKind::Signal
        && cause.layer >= effect.layer
        && effect.is_problem()
    {
        return false;
    }
    let is_shared = cause.members.is_empty() || cause.is_about_any(&effect.members);
    if cause.cause.is_some() && cause.cause == effect.cause && is_shared {
        // The log shows that this load is among the slow requests. So it leads, also as a note.
        if cause.layer == Some(Layer::Load) || effect.layer == Some(Layer::Load) {
            return cause.layer <= effect.layer;
        }
        if cause.is_problem() || !effect.is_problem() {
            return true;
        }
    }
    let Some((first, later)) = cause.layer.zip(effect.layer) else { return false };
    // All requests wait for the leader.
    let has_leader = view.leader.is_some_and(|id| cause.members.contains(&MemberKey::Id(id)));
    let is_waiting = later >= Layer::Raft && has_leader;
    let is_about_cause = later == Layer::Network && first == Layer::Raft && cause.is_about_all(&effect.peers);
    // Disk, CPU, memory, network and load are independent of each other.
    let can_follow = first == later || first == Layer::Process || first < later && later >= Layer::Raft;
    let is_near = is_shared || is_waiting || cause.is_about_any(&effect.peers);
    Some(effect.severity) <= cause.explains_up_to && (can_follow && is_near || is_about_cause)
}
