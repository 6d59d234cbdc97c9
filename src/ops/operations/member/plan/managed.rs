//! Plans for an installation that adds and promotes its members itself.

use super::MemberPlanner;
use crate::model::installation::MemberOwner;
use crate::model::text::{printable, shell_quoted};
use crate::model::{MemberState, MemberView};
use crate::ops::operations::member::checks::{has_started, member_at, url_is_taken};
use crate::ops::operations::member::instructions::instructions;
use crate::ops::operations::member::join::may_be_joining;
use crate::ops::operations::member::{MemberChange, MemberRequest, NewMember};
use crate::ops::plan::builder::PlanBuilder;
use crate::ops::plan::conditions::Refusal;

impl PlanBuilder<'_> {
    /// Blocks a request that would work against the distribution. Returns whether it has done so.
    pub(super) fn block_for_owner(&mut self, request: &MemberRequest) -> bool {
        let Some(refusal) = self.refusal_of_owner(request) else { return false };
        self.plan.title = "Change of members".into();
        self.block(refusal.reason, refusal.next);
        true
    }

    fn refusal_of_owner(&self, request: &MemberRequest) -> Option<Refusal> {
        let view = &self.input.view;
        let row = view.installation().row();
        let next = match request {
            _ if row.owner == MemberOwner::User => return None,
            MemberRequest::Add { stays_learner: true, .. } | MemberRequest::AddVoter { .. } => {
                "for the steps to join, run this without --learner and --voter".into()
            }
            MemberRequest::Promote { member } => {
                let m = view.member(*member)?;
                format!("wait. If {} stays a learner, {}", m.label(), view.installation_of(m).log_advice())
            }
            MemberRequest::Replace { member, .. } | MemberRequest::Update { member, .. }
                if row.owner == MemberOwner::Operator =>
            {
                let remove = view.connection.etcdtop(&format!("member remove {member}"));
                format!("follow its manual. Only if that says to remove the member, run {remove}")
            }
            MemberRequest::Update { .. } if view.voter_count() == 1 => {
                "for a new address, save a snapshot, and restore it there".into()
            }
            MemberRequest::Update { member, peer_urls } => {
                let urls = shell_quoted(&peer_urls.join(","));
                let replace = view.connection.etcdtop(&format!("member replace {member} --peer-urls={urls}"));
                format!("let it join again at the new address: {replace}")
            }
            _ => return None,
        };
        Some(Refusal::new(format!("{} manages the members", row.name), next))
    }
}

impl MemberPlanner<'_, '_> {
    /// The plan would wait for ever at an address that the distribution no longer uses.
    pub(super) fn address_check(&mut self, m: &MemberView, new: &NewMember) {
        let view = &self.builder.input.view;
        let etcd = view.local_etcd.as_deref().filter(|etcd| view.row_of(etcd) == Some(m));
        if let Some((old, present)) = etcd.and_then(|etcd| etcd.address_change(m))
            && new.peer_urls == [old.raw()]
        {
            let next = format!("run this with --peer-urls={}", shell_quoted(present.raw()));
            self.builder.block(format!("{} is no longer at {old}", m.label()), next);
        }
    }

    /// Adds the step that waits for the new member, and returns its effect.
    pub(super) fn join(&mut self, new: &NewMember) -> String {
        let NewMember { name, peer_urls } = new;
        self.url_checks(peer_urls);
        let existing = member_at(&self.expected, peer_urls).cloned();
        if let Some(other) = existing.as_ref().filter(|m| !may_be_joining(m)) {
            let refusal = url_is_taken(&self.expected, other);
            self.builder.block(refusal.reason, refusal.next);
        }
        let joining = existing.unwrap_or_else(|| MemberView {
            peer_urls: peer_urls.iter().map(|url| url.as_str().into()).collect(),
            listed: true,
            ..MemberView::default()
        });

        self.step(MemberChange::WaitForJoin { peer_urls: peer_urls.clone() }, name, "list", |members| {
            members.retain(|m| *m != joining);
            members.push(MemberView { learner: false, state: MemberState::Ok, ..joining.clone() });
        });
        if !has_started(&joining) {
            self.expected.members.pop();
            self.expected.members.push(joining);
            self.builder.plan.instructions = instructions(&self.expected, new);
        }
        let owner = self.expected.installation().row().name;
        format!("Waits until you have started {}, and {owner} has made it a voter.", printable(name))
    }
}
