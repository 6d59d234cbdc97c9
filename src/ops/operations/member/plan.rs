//! Plans changes of the member list. Each step is checked against the cluster that the steps before it will
//! leave, so a replacement removes nothing if the new member cannot be added.

use itertools::Itertools;

use super::checks::{
    LearnerState, check_before, finished_reason, has_started, listed, may_be_healthy_voter, member_at,
    url_is_taken,
};
use super::instructions::{instructions, is_plain_name};
use super::{MemberChange, MemberRequest, NewMember};
use crate::advice::installation::{Manual, Procedure};
use crate::advice::next_step::Means;
use crate::model::cluster::upgrade::release_of;
use crate::model::text::shell_quoted;
use crate::model::version::Release;
use crate::model::{
    ClusterEvidence, ClusterView, MemberId, MemberState, MemberView, Part, Sentence, sentence,
};
use crate::ops::journal::history::{PastOperation, PastStep};
use crate::ops::operations::move_leader::is_far;
use crate::ops::outcome::{OperationOutcome, StepOutcome};
use crate::ops::plan::builder::{PlanBuilder, PlanError, member_confirmation_name};
use crate::ops::plan::conditions::{Condition, check_member, removed};
use crate::ops::plan::{PlanRequest, Step, StepAction};

#[derive(Clone, Copy, PartialEq, Eq)]
enum JoinAs {
    Voter,
    Learner,
    LearnerThenVoter,
}

struct MemberPlanner<'a, 'b> {
    builder: &'b mut PlanBuilder<'a>,
    /// The cluster after the steps so far.
    expected: ClusterEvidence,
}

impl PlanBuilder<'_> {
    pub fn change_members(&mut self, request: &MemberRequest) -> Result<(), PlanError> {
        let view = &self.input.view;
        if let Some(reason) = finished_reason(request, view) {
            return Err(PlanError::NothingToDo(reason));
        }
        if let MemberRequest::Replace { member, name, .. } = request
            && let Some(manual) = view.installation().manual(Procedure::Replace)
        {
            self.refuse_replacement(*member, name, manual);
            return Ok(());
        }
        let mut planner = MemberPlanner { builder: self, expected: ClusterEvidence::clone(view) };
        let (title, name, effect) = match request {
            MemberRequest::Add { new, stays_learner } => {
                let role = if *stays_learner { JoinAs::Learner } else { JoinAs::LearnerThenVoter };
                ("Addition", view.named_as(&new.name), planner.add(new, role))
            }
            MemberRequest::AddVoter { new } => {
                ("Addition", view.named_as(&new.name), planner.add(new, JoinAs::Voter))
            }
            MemberRequest::Promote { member } => {
                let m = find_member(view, *member)?;
                planner.promote(&m.full_label(), &NewMember::from_view(m).peer_urls);
                let state = LearnerState::new(view, m);
                (
                    "Promotion",
                    view.named(*member),
                    sentence!("The learner becomes a voter when it has caught up ({}).", state.describe()),
                )
            }
            MemberRequest::Update { member, peer_urls } => (
                "Update",
                view.named(*member),
                planner.update(*member, find_member(view, *member)?, peer_urls),
            ),
            MemberRequest::Remove { member, .. } => {
                let m = find_member(view, *member)?;
                planner.remove(*member, m);
                let effect = if has_started(m) {
                    "The member leaves the cluster, and its process stops."
                } else {
                    "The member has never joined. It is removed from the member list."
                };
                ("Removal", view.named(*member), effect.into())
            }
            MemberRequest::Replace { member, name, new } => {
                ("Replacement", view.named_as(name), planner.replace(*member, new)?)
            }
        };
        self.warn_of_owner(request);
        let quorum = sentence!("Now {}.", describe_quorum(view));
        // The form of the dashboard starts without a name.
        let gap = if name.name.is_empty() { "" } else { " " };
        self.plan.title = sentence!("{title} of member{gap}{}", name);
        self.plan.consequences.splice(..0, [effect, quorum]);
        Ok(())
    }

    /// Without a quorum, another procedure is needed.
    fn refuse_replacement(&mut self, member: MemberId, name: &str, manual: &Manual) {
        let view = &self.input.view;
        self.plan.title = sentence!("Replacement of member {}", view.named_as(name));
        let reason = format!("etcdtop does not replace a member of {}", view.installation().row().name);
        self.block(reason, manual);
        if view.outage().is_some() {
            let condition = check_before(self.plan.cluster, view, &MemberChange::RemoveMember { member });
            self.require(condition, "the cluster has a leader");
        }
        // A member that responds could be named as the best copy for its own replacement.
        if view.responding().all(|m| m.id != Some(member))
            && let Some(newest) = view.describe_newest_member()
        {
            self.add_consequence(sentence!("The best copy: {}.", newest));
        }
        if let Some(m) = listed(view, member) {
            self.stop_check(m);
        }
    }

    /// A distribution does not know of the change, and can undo it.
    fn warn_of_owner(&mut self, request: &MemberRequest) {
        let view = &self.input.view;
        let Some(manual) = view.installation().manual(Procedure::Replace) else { return };
        let risk = match request {
            MemberRequest::Add { .. } | MemberRequest::AddVoter { .. } => {
                format!(
                    "it adds them itself, and can fail if a member is already listed. First read {}",
                    manual.url
                )
            }
            MemberRequest::Remove { member, .. } => {
                let Some(m) = listed(view, *member).filter(|m| m.is_voter()) else { return };
                let installation = view.installation_of(m);
                let Some(advice) = installation.row().remove_member else { return };
                format!("to remove it for good, {}", installation.fill(advice, &[]))
            }
            _ => format!("do this only if its manual says so. First read {}", manual.url),
        };
        self.warn(format!("{} manages the members: {risk}", view.installation().row().name));
    }
}

fn find_member(evidence: &ClusterEvidence, id: MemberId) -> Result<&MemberView, PlanError> {
    listed(evidence, id).ok_or_else(|| PlanError::from(removed(evidence, id)))
}

/// Returns `None` for a learner, and for a voter that is known to be down.
fn removal_warning(m: &MemberView) -> Option<Sentence> {
    match m.state {
        _ if m.learner => None,
        MemberState::Ok | MemberState::Slow => {
            Some(sentence!("{} is healthy: its clients will need other endpoints", m))
        }
        // A member looks hung while another client defragments it.
        MemberState::Hung | MemberState::Starting | MemberState::NoLeader => {
            Some(sentence!("{} still runs ({}) and may recover: read its log first", m, m.state.label()))
        }
        _ => may_be_healthy_voter(m)
            .then(|| sentence!("{} does not respond to this host, but may be healthy", m)),
    }
}

fn describe_quorum(view: &ClusterView) -> String {
    format!(
        "{} of {} voters healthy, {} needed",
        view.healthy_voter_count(),
        view.voter_count(),
        view.quorum().unwrap_or(1)
    )
}

/// The methods that return a text return the effect of their steps.
impl MemberPlanner<'_, '_> {
    /// `apply` does to the expected members what the step does to the real ones.
    fn step(
        &mut self,
        change: MemberChange,
        name: &str,
        arguments: &str,
        apply: impl FnOnce(&mut Vec<MemberView>),
    ) {
        let title = sentence!("{} {}", change.label(), self.builder.input.view.named_as(name));
        // After a blocked step the expected cluster means nothing.
        if self.builder.plan.blocking_checks().next().is_none() {
            let condition = check_before(self.builder.plan.cluster, &self.expected, &change);
            self.builder.require(condition, sentence!("{} keeps the quorum", &title));
        }
        let etcdctl = self.builder.input.view.connection.etcdctl(&format!("member {arguments}"));
        self.builder.step(StepAction::Member { change }, title, etcdctl);
        apply(&mut self.expected.members);
        if let Some(step) = self.builder.plan.steps.last_mut() {
            step.note = Some(format!("then {}", describe_quorum(&self.expected)));
        }
    }

    /// Without this step the cluster would have no leader until the election timeout.
    fn move_leader_away(&mut self, from: MemberId) {
        let view = &self.builder.input.view;
        if view.leader != Some(from) {
            return;
        }
        let others = view.voters().filter(|m| m.id != Some(from) && check_member(view, m) == Condition::Met);
        let best =
            others.min_by_key(|m| (self.builder.has_different_data(m), is_far(view, m, from), m.latency));
        if let Some(to) = best.and_then(|m| m.id) {
            self.builder.plan.steps.push(Step::move_leader(view, from, to));
            self.expected.leader = Some(to);
        }
    }

    fn remove(&mut self, member: MemberId, m: &MemberView) {
        self.move_leader_away(member);
        self.step(
            MemberChange::RemoveMember { member },
            &m.full_label(),
            &format!("remove {member}"),
            |members| {
                members.retain(|other| other.id != m.id);
            },
        );
        let builder = &mut *self.builder;
        builder.plan.confirm_name = member_confirmation_name(member, m);
        builder.plan.confirm_reason = Some("a removed member cannot come back with its data".into());
        if let Some(warning) = removal_warning(m) {
            builder.warn(warning);
        }
        builder.stop_check(m);
        if m.is_voter() && self.expected.voter_count() == 1 && !builder.has_new_snapshot() {
            builder.warn("one voter is left, with the only copy of the data: save a snapshot first");
        }
        if m.state.is_responding() {
            let voters = self.expected.voters();
            let endpoints = voters.filter_map(|m| m.endpoint.as_ref()).join(",");
            builder.add_consequence(sentence!(
                "If {} is your only endpoint, later commands need --endpoints {endpoints}",
                m
            ));
        }
    }

    fn update(&mut self, member: MemberId, m: &MemberView, peer_urls: &[String]) -> Sentence {
        let urls = shell_quoted(&peer_urls.join(","));
        self.url_checks(peer_urls);
        self.move_leader_away(member);
        let has_peers = self.expected.voter_count() > 1;
        let change = MemberChange::UpdateMember { member, peer_urls: peer_urls.to_vec() };
        self.step(change, &m.full_label(), &format!("update {member} --peer-urls={urls}"), |members| {
            if let Some(updated) = members.iter_mut().find(|other| has_peers && other.id == m.id) {
                updated.state = MemberState::Unreachable;
            }
        });
        self.builder.plan.confirm_name = member_confirmation_name(member, m);
        self.builder.plan.confirm_reason =
            Some(sentence!("{} can be cut off until it listens at the new URL", m));
        let settings = self
            .expected
            .installation()
            .by_owner("--listen-peer-urls and --initial-advertise-peer-urls", "address");
        sentence!(
            "The other members will connect to the new URL. Afterwards restart {} with the new \
             {settings}.",
            m
        )
    }

    fn replace(&mut self, member: MemberId, new: &NewMember) -> Result<Sentence, PlanError> {
        let view = &self.builder.input.view;
        let first = match (listed(view, member), member_at(view, &new.peer_urls)) {
            // The learner may be the new member of a replacement that another host has started.
            (Some(m), _) if m.learner => {
                let reason = sentence!("{} is a learner: promote it, or remove it", m);
                return Err(PlanError::Impossible(reason.into()));
            }
            (Some(m), _) => {
                self.remove(member, m);
                "Removes the old member."
            }
            (None, Some(MemberView { learner: false, id: Some(id), .. })) => {
                let reason = format!(
                    "member {member} was removed, and voter {id} has the new peer URL: to replace that \
                     one, name it by its id"
                );
                return Err(PlanError::Impossible(reason.into()));
            }
            (None, _) => "The old member is already removed.",
        };
        // A repeated command must not confirm the removal of the new member, which can have the same name.
        self.builder.plan.confirm_name = member.to_string();
        Ok(sentence!("{first} {}", self.add(new, JoinAs::LearnerThenVoter)))
    }

    /// If the addition is the only step, a resumed plan keeps it until the member has started.
    /// It then sends nothing, and the user gets the instructions again.
    fn ensure_added(&mut self, new: &NewMember, role: JoinAs) {
        let is_learner = role != JoinAs::Voter;
        let is_only_step = role != JoinAs::LearnerThenVoter;
        let NewMember { name, peer_urls } = new;
        if !is_plain_name(name) {
            let next = "use letters, digits, dots, - and _ (member replace takes it with --new-name)";
            self.builder.block("the new member needs a name", next);
        }
        self.url_checks(peer_urls);
        let existing = member_at(&self.expected, peer_urls);
        let is_meant = existing.is_some_and(|m| {
            m.learner == is_learner && (m.name.is_empty() || is_learner && m.name.raw() == name)
        });
        match existing {
            Some(other) if !is_meant => {
                let refusal = url_is_taken(&self.expected, other);
                self.builder.block(refusal.reason, refusal.next);
                self.add_step(new, role);
            }
            Some(added) if !is_only_step || has_started(added) => {
                self.builder.plan.skipped.push(sentence!("{} was already added", added));
            }
            _ => self.add_step(new, role),
        }
        self.builder.plan.instructions = instructions(&self.expected, new);
    }

    fn add(&mut self, new: &NewMember, role: JoinAs) -> Sentence {
        self.ensure_added(new, role);
        let effect = match role {
            JoinAs::Voter => {
                if self.expected.quorum() == Some(self.expected.healthy_voter_count()) {
                    self.builder
                        .warn("until the new voter runs, one failure loses the quorum: a learner is safer");
                }
                "The new member counts for the quorum at once, before you have started it."
            }
            JoinAs::Learner => "The new member is a learner, without a vote, until its promotion.",
            JoinAs::LearnerThenVoter => {
                self.promote(&new.name, &new.peer_urls);
                "Waits until you have started the new member as a learner, and promotes it when it has \
                 caught up."
            }
        };
        effect.into()
    }

    fn add_step(&mut self, NewMember { name, peer_urls }: &NewMember, role: JoinAs) {
        let is_learner = role != JoinAs::Voter;
        let urls = shell_quoted(&peer_urls.join(","));
        let namesake = self.expected.members.iter().find(|m| m.listed && m.name.raw() == name);
        if let Some(other) = namesake
            && is_plain_name(name)
            && namesake != member_at(&self.expected, peer_urls)
        {
            let next = if other.state.is_healthy() || other.learner {
                "choose another name".into()
            } else {
                let replace =
                    Means::Etcdtop(format!("member replace {} --peer-urls={urls}", other.argument()));
                let text = "if the new member takes its place, replace it";
                self.expected.installation().repair_step(Procedure::Replace, text, replace)
            };
            self.builder.block(format!("another member has the name {name}"), next);
        }
        let added = member_at(&self.expected, peer_urls).is_none().then(|| MemberView {
            peer_urls: peer_urls.iter().map(|url| url.as_str().into()).collect(),
            learner: is_learner,
            listed: true,
            ..MemberView::default()
        });
        let (change, flag) = if is_learner {
            (MemberChange::AddLearner { peer_urls: peer_urls.clone() }, " --learner")
        } else {
            (MemberChange::AddVoter { peer_urls: peer_urls.clone() }, "")
        };
        let arguments = format!("add {}{flag} --peer-urls={urls}", shell_quoted(name));
        self.step(change, name, &arguments, |members| members.extend(added));
    }

    fn promote(&mut self, name: &str, peer_urls: &[String]) {
        let learner = member_at(&self.expected, peer_urls);
        let Some(index) = self.expected.members.iter().position(|m| Some(m) == learner) else { return };
        // The engine waits until this is true.
        let learner = &mut self.expected.members[index];
        learner.state = MemberState::Ok;
        learner.lag = Some(0);
        let id = learner.id.map_or_else(|| "ID".to_owned(), |id| id.to_string());
        let change = MemberChange::PromoteLearner { peer_urls: peer_urls.to_vec() };
        self.step(change, name, &format!("promote {id}"), |members| members[index].learner = false);
        let voters = self.expected.voter_count();
        if voters.is_multiple_of(2) {
            self.builder.add_consequence(format!(
                "{voters} voters are an even number: the last one adds no failure tolerance."
            ));
        }
        let mut releases = self.expected.members.iter().filter_map(release_of);
        if let Some(release) = releases.find(|r| (Release(3, 5, 1)..Release(3, 5, 20)).contains(r)) {
            self.builder.add_consequence(sentence!(
                "etcd {release} does not store the promotion where 3.6 reads it (etcd#19557): run {} \
                 before you upgrade.",
                Part::Command(self.builder.input.view.connection.etcdtop("upgrade-check"))
            ));
        }
    }

    fn url_checks(&mut self, peer_urls: &[String]) {
        let known = self.builder.input.view.members.iter().flat_map(|m| &m.peer_urls).collect_vec();
        if peer_urls.is_empty()
            || !peer_urls.iter().all(|url| is_peer_url(url))
            || !peer_urls.iter().all_unique()
        {
            self.builder.block("the peer URL is not valid", "write https://HOST:PORT or http://HOST:PORT");
        } else if peer_urls.iter().any(|url| known.iter().all(|other| has_tls(other.raw()) != has_tls(url))) {
            self.builder.warn("no member has a peer URL with this scheme: check http and https");
        }
    }
}

fn has_tls(url: &str) -> bool {
    url.starts_with("https:")
}

/// Accepts only the form that etcd stores unchanged, because the engine finds the new member by this text.
fn is_peer_url(url: &str) -> bool {
    let address = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or_default();
    if let Ok(address) = address.parse::<std::net::SocketAddr>() {
        return !address.ip().is_unspecified() && address.port() > 0;
    }
    address.split_once(':').is_some_and(|(host, port)| {
        is_plain_name(host) && is_plain_name(port) && port.parse::<std::num::NonZeroU16>().is_ok()
    })
}

impl PastOperation {
    /// Returns whether it has promoted the learner with these peer URLs.
    pub(crate) fn has_promoted(&self, peer_urls: &[String]) -> bool {
        let promotion = MemberChange::PromoteLearner { peer_urls: peer_urls.to_vec() };
        self.has_done(|action| action.member_change() == Some(&promotion))
    }

    pub(in crate::ops) fn is_started_replacement(&self) -> bool {
        matches!(self.request, Some(PlanRequest::Member(MemberRequest::Replace { .. })))
            && (self.continues.is_some() || self.steps.iter().any(may_have_changed_members))
    }
}

fn may_have_changed_members(s: &PastStep) -> bool {
    s.is_started
        && matches!(s.action, Some(StepAction::Member { .. }))
        && !matches!(s.end, Some(StepOutcome::Failed(_) | StepOutcome::Skipped(_)))
}

pub fn is_superseded(past: &PastOperation, later: &[PastOperation], request: &MemberRequest) -> bool {
    let MemberRequest::Replace { member, new, .. } = request else { return past.is_repeated(later) };
    let mut done = past.same_cluster(later).filter(|later| later.end == Some(OperationOutcome::Done));
    done.any(|later| match &later.request {
        Some(PlanRequest::Member(MemberRequest::Replace { member: other, .. })) if other == member => true,
        // The user has chosen another new voter.
        Some(PlanRequest::Member(
            MemberRequest::Add { stays_learner: false, .. } | MemberRequest::AddVoter { .. },
        )) => past.is_started_replacement(),
        _ => later.has_promoted(&new.peer_urls),
    })
}

pub fn remaining(view: &ClusterView, request: MemberRequest) -> Result<PlanRequest, PlanError> {
    match finished_reason(&request, view) {
        Some(reason) => Err(PlanError::NothingToDo(reason)),
        None => Ok(PlanRequest::Member(request)),
    }
}
