//! Makes one finding of a cause and its effects. An effect becomes a line in the evidence of its cause.
//!
//! A lasting finding can explain any other. If the cause does not last, the effect must not last either, and
//! must lie within the time of the cause. Then the first of these cases decides:
//! 1. The row of its rule says that it explains the effect. A note explains no problem in this way.
//! 2. The effect is not from a signal or a log: not explained.
//! 3. The effect cannot be measured now, because its members are down: explained.
//! 4. A log does not explain a problem of a signal in the same or an earlier layer.
//! 5. Both have the same [`Cause`](crate::model::log::Cause) on a common member. With a load, the earlier layer
//!    explains the other. Without one, it is explained, unless a note would explain a problem.
//! 6. The order of the layers: see [`explains_by_layer`].
//!
//! Example: slow fsyncs on the leader explain slow requests on every member. They do not explain a slow network,
//! because disk and network are independent.

use std::cmp::Reverse;

use crate::diagnose::finding::life::LifeStage;
use crate::diagnose::finding::{Finding, FindingKind, Layer, MemberKey, Observation, OutageRole};
use crate::model::metrics::NOW;
use crate::model::units::time_between;
use crate::model::{ClusterView, Order, Sentence, sentence};

/// Replaces each effect by its cause, which gets the worse severity of both. The worst finding is first.
pub(in crate::diagnose) fn merge(view: &ClusterView, mut list: Vec<Finding>) -> Vec<Finding> {
    list.order_by_key(|f| Reverse(f.severity));
    for index in (0..list.len()).rev() {
        let effect = list.remove(index);
        match list.iter_mut().find(|f| f.parts().iter().any(|cause| explains(view, cause, &effect))) {
            Some(cause) => add_effect(cause, effect),
            None => list.insert(index, effect),
        }
    }
    // An outage stays if its cause covers only some of its members, and follows that cause.
    list.order_by_key(|f| {
        let is_logged_cause = f.kind == FindingKind::Log && f.layer == Some(Layer::Process);
        let breaks_tls = f.kind == FindingKind::ExpiredAuthority && !f.effects().is_empty();
        (Reverse(f.severity), !f.life.is_lasting(), !breaks_tls, !is_logged_cause, f.can_wait)
    });
    list
}

fn add_effect(cause: &mut Finding, effect: Finding) {
    cause.add_part(&effect);
    if effect.rule().keeps_steps && cause.life.is_lasting() {
        let observations = observed_lines(cause, &effect);
        cause.context.effect_observations.extend(observations);
        cause.context.effect_evidence.extend(effect.all_evidence());
        cause.next = cause.next.clone().then(effect.next.without_actions());
    } else {
        cause.context.effect_observations.extend(effect.observations_with_members());
        cause.context.effect_evidence.extend(explained_lines(&effect));
    }
}

/// Returns the observations for an effect that the user must always see: its line, and its own observations.
pub(super) fn observed_lines(cause: &Finding, effect: &Finding) -> Vec<Observation> {
    let mut lines = Vec::new();
    if effect.statement != cause.statement {
        let is_missing = effect.role == Some(OutageRole::MissingMember) && effect.life.is_lasting();
        let missing_member = match &effect.members[..] {
            [member] if is_missing => Some(member.clone()),
            _ => None,
        };
        lines.push(Observation { line: effect.line(), missing_member });
    }
    lines.extend(effect.observations_with_members());
    lines
}

/// Returns the evidence for an effect that is shown only on request.
pub(super) fn explained_lines(effect: &Finding) -> Vec<Sentence> {
    effect.parts().iter().map(|part| sentence!("explains: {}", part.line())).collect()
}

fn explains(view: &ClusterView, cause: &Finding, effect: &Finding) -> bool {
    if !is_at_same_time(cause, effect) {
        return false;
    }
    let is_severe_enough = cause.is_problem() || !effect.is_problem();
    if is_severe_enough && (cause.rule().explains)(cause, effect, view) {
        return true;
    }
    if !effect.has_own_times() {
        return false;
    }
    if is_last_value_of_down_member(cause, effect) {
        return true;
    }
    if is_signal_better_than_log(cause, effect) {
        return false;
    }
    if cause.cause.is_some() && cause.cause == effect.cause && has_common_member(cause, effect) {
        // The log shows that this load is among the slow requests. So it leads, also as a note.
        if cause.layer == Some(Layer::Load) || effect.layer == Some(Layer::Load) {
            return cause.layer <= effect.layer;
        }
        if is_severe_enough {
            return true;
        }
    }
    explains_by_layer(view, cause, effect)
}

/// A problem of the past explains only what has happened at its time.
fn is_at_same_time(cause: &Finding, effect: &Finding) -> bool {
    if cause.life.is_lasting() {
        return true;
    }
    // The effects of a problem can outlast it by the time that their values cover.
    if cause.life.is_quiet() && effect.has_own_times() && effect.life.is_current() {
        let ends = cause.life.last_at().zip(effect.life.last_at());
        let starts_before_end =
            effect.life.extent().is_none_or(|time| Some(time.from) <= cause.life.last_at());
        return starts_before_end && ends.is_none_or(|(own, other)| time_between(own, other) <= NOW);
    }
    if effect.life.is_lasting() {
        return false;
    }
    let (Some(of_cause), Some(of_effect)) = (cause.life.extent(), effect.life.extent()) else { return false };
    time_between(of_effect.from, of_cause.from) <= NOW && time_between(of_cause.to, of_effect.to) <= NOW
}

/// A member that does not serve cannot be measured. Its last values are evidence.
fn is_last_value_of_down_member(cause: &Finding, effect: &Finding) -> bool {
    effect.life.stage == LifeStage::Unknown
        && cause.is_member_down()
        && cause.is_problem()
        && cause.is_about_all(&effect.members)
}

/// The metrics of all members give a better next step than the log of one.
fn is_signal_better_than_log(cause: &Finding, effect: &Finding) -> bool {
    cause.kind == FindingKind::Log
        && effect.kind == FindingKind::Signal
        && cause.layer >= effect.layer
        && effect.is_problem()
}

/// A finding without members is about all of them.
fn has_common_member(cause: &Finding, effect: &Finding) -> bool {
    cause.members.is_empty() || cause.is_about_any(&effect.members)
}

/// The layer of the effect must be able to follow that of the cause, and the cause must reach its members.
fn explains_by_layer(view: &ClusterView, cause: &Finding, effect: &Finding) -> bool {
    let (Some(cause_layer), Some(effect_layer)) = (cause.layer, effect.layer) else { return false };
    if Some(effect.severity) > cause.explains_up_to {
        return false;
    }
    // The links to a member suffer when its Raft is in trouble.
    if cause_layer == Layer::Raft && effect_layer == Layer::Network {
        return cause.is_about_all(&effect.peers);
    }
    if !can_lead_to(cause_layer, effect_layer) {
        return false;
    }
    let is_on_leader = view.leader.is_some_and(|id| cause.members.contains(&MemberKey::Id(id)));
    // All requests wait for the leader.
    if is_on_leader && effect_layer >= Layer::Raft {
        return true;
    }
    has_common_member(cause, effect) || cause.is_about_any(&effect.peers)
}

/// Disk, CPU, memory, network and load are independent of each other.
fn can_lead_to(cause: Layer, effect: Layer) -> bool {
    cause == effect || cause == Layer::Process || (cause < effect && effect >= Layer::Raft)
}
