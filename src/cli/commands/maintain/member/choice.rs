//! Which member the argument of `member remove` or `member replace` means.
//!
//! A repeated command must never remove a second member. So the journal is asked too:
//!
//! | the argument is | it means |
//! |---|---|
//! | the name or the id of a removed member, and fits no present one | the removed member |
//! | the full name of a removed member, and only the short name of a present one | the removed member |
//! | the name or the endpoint of the new member in an unfinished replacement | that replacement |
//! | anything else | the present member |
//!
//! Example: `member replace m3` has removed m3, has added a new m3, and was interrupted. The same command
//! resumes that replacement. To replace the new m3, the user must give its id.

use color_eyre::Result;
use color_eyre::eyre::OptionExt;

use crate::cli::connect::read_journal;
use crate::cli::headless::member_names::{describe_missing, find_member, find_optional_member};
use crate::model::text::shell_quoted;
use crate::model::{ClusterEvidence, ClusterView, MemberId, Part, Sentence, sentence};
use crate::ops::journal::history::{OperationHistory, PastOperation};
use crate::ops::operations::member::checks::{listed, member_at};
use crate::ops::operations::member::{MemberRequest, NewMember};
use crate::ops::outcome::OperationOutcome;
use crate::ops::plan::PlanRequest;

pub(super) fn read_history(view: &ClusterView) -> Result<OperationHistory> {
    read_journal(view).ok_or_eyre("the disk of the journal does not respond: nothing was changed")
}

/// If an earlier run has removed the member, only the journal knows its name.
pub(super) fn removal(
    view: &ClusterView,
    text: &str,
    history: impl FnOnce(&ClusterView) -> Result<OperationHistory>,
) -> Result<MemberRequest> {
    // A member that was never started has no name, so the user can mean that one.
    let is_ambiguous = view.members.iter().any(|m| m.name.raw() == text || (m.listed && m.name.is_empty()));
    let member = match find_member(view, text) {
        Ok(member) => member,
        Err(not_found) => {
            let earlier = find_earlier_removal(history(view)?, view, |id, name| {
                id.to_string() == text || (!is_ambiguous && is_former_name(view, name, text))
            });
            return earlier.ok_or(not_found);
        }
    };
    if is_short_name(view, text)
        && let Some(earlier) = find_earlier_removal(history(view)?, view, |_, name| name == text)
    {
        if is_ambiguous {
            return Err(usage_error!(
                "{text:?} is also the name of a removed member: use a full name or an id"
            ));
        }
        return Ok(earlier);
    }
    Ok(MemberRequest::Remove { member, name: view.full_name_of(member) })
}

/// Returns the first request that has removed a member whose id and name `is_meant` accepts.
fn find_earlier_removal(
    history: OperationHistory,
    view: &ClusterView,
    is_meant: impl Fn(MemberId, &str) -> bool,
) -> Option<MemberRequest> {
    for past in history.operations {
        if let Some(PlanRequest::Member(MemberRequest::Remove { member, name })) = past.request
            && is_meant(member, &name)
            && listed(view, member).is_none()
        {
            return Some(MemberRequest::Remove { member, name });
        }
    }
    None
}

/// After the removal of `cp1`, that is the short name of `cp1.example.com`.
/// So a full name in the journal must win, or a repeated command would remove a second member.
fn is_short_name(view: &ClusterView, text: &str) -> bool {
    view.find_short_names().iter().flatten().any(|name| name == text)
}

/// Returns whether `text` is a form of the name of a removed member.
fn is_former_name(view: &ClusterView, name: &str, text: &str) -> bool {
    name == text || view.short_name_of_absent(name) == text
}

pub(super) fn replacement(
    evidence: &ClusterEvidence,
    text: &str,
    new_name: Option<&str>,
    peer_urls: &[String],
) -> Result<MemberRequest> {
    let with_flags = |new: NewMember| NewMember {
        name: new_name.map_or(new.name, str::to_owned),
        peer_urls: if peer_urls.is_empty() { new.peer_urls } else { peer_urls.to_vec() },
    };
    let history = read_history(evidence)?;
    if let Some(MemberRequest::Replace { member, name, new }) =
        unfinished_replacement(&history, evidence, text).cloned()
    {
        let changed = with_flags(new.clone());
        if changed != new
            && let Some(id) = member_at(evidence, &new.peer_urls).and_then(|m| m.id)
        {
            return Err(usage_error!(
                "an earlier replacement of {name} has added member {id} with another name or URL: remove \
                 or replace that one by its id"
            ));
        }
        return Ok(MemberRequest::Replace { member, name, new: changed });
    }
    let advice = advise_addition(evidence, new_name, peer_urls);
    let member = find_optional_member(evidence, text)?
        .ok_or_else(|| usage_error!("{}. {advice}", describe_missing(evidence, text)))?;
    let old =
        listed(evidence, member).ok_or_else(|| usage_error!("{text} is not in the member list. {advice}"))?;
    Ok(MemberRequest::Replace { member, name: old.full_label(), new: with_flags(NewMember::from_view(old)) })
}

/// Without the journal of the earlier run, only `member add` can finish a replacement.
fn advise_addition(evidence: &ClusterEvidence, name: Option<&str>, peer_urls: &[String]) -> Sentence {
    let name = shell_quoted(name.unwrap_or("NAME"));
    let urls = if peer_urls.is_empty() { "URL".to_owned() } else { peer_urls.join(",") };
    let command =
        evidence.connection.etcdtop(&format!("member add {name} --peer-urls={}", shell_quoted(&urls)));
    sentence!("If the old member is already removed, add the new one: {}", Part::Command(command))
}

/// Returns the last replacement that `text` can mean, if it has removed the old member and is not done.
fn unfinished_replacement<'a>(
    history: &'a OperationHistory,
    view: &ClusterView,
    text: &str,
) -> Option<&'a MemberRequest> {
    for (index, past) in history.operations.iter().enumerate().rev() {
        let Some(PlanRequest::Member(request)) = &past.request else { continue };
        let MemberRequest::Replace { member: old, name, new } = request else { continue };
        if !means_replacement(view, text, (*old, name), new) {
            continue;
        }
        if listed(view, *old).is_some() || has_promoted(&history.operations[index..], new) {
            return None;
        }
        return Some(request);
    }
    None
}

fn means_replacement(
    view: &ClusterView,
    text: &str,
    (old_id, old_name): (MemberId, &str),
    new: &NewMember,
) -> bool {
    let present = find_member(view, text).ok().filter(|id| listed(view, *id).is_some());
    let Some(id) = present else {
        return is_former_name(view, old_name, text) || old_id.to_string() == text;
    };
    if old_name == text && is_short_name(view, text) {
        return true;
    }
    // The name and the endpoint of the old member may now belong to the new one. Only its id selects that.
    id.to_string() != text && member_at(view, &new.peer_urls).is_some_and(|m| m.id == Some(id))
}

/// `member add` and `member promote` can finish a replacement too.
fn has_promoted(operations: &[PastOperation], new: &NewMember) -> bool {
    operations
        .iter()
        .any(|past| past.end == Some(OperationOutcome::Done) && past.has_promoted(&new.peer_urls))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    fn history_of(request: &MemberRequest) -> OperationHistory {
        let past =
            PastOperation { request: Some(PlanRequest::Member(request.clone())), ..PastOperation::default() };
        let mut history = OperationHistory::default();
        history.operations.push(past);
        history
    }

    #[test]
    fn full_name_in_the_journal_wins_over_a_short_name() {
        let mut view = healthy(2).view;
        view.members[0].name = "cp1.example.com".into();
        let survivor =
            MemberRequest::Remove { member: view.members[0].id.unwrap(), name: "cp1.example.com".into() };
        let removed = MemberRequest::Remove { member: MemberId(99), name: "cp1".into() };
        assert_eq!(removal(&view, "cp1", |_| Ok(OperationHistory::default())).unwrap(), survivor);
        assert_eq!(removal(&view, "cp1", |_| Ok(history_of(&removed))).unwrap(), removed);
        assert_eq!(removal(&view, "cp1.example.com", |_| Ok(history_of(&removed))).unwrap(), survivor);

        let new = NewMember { name: "cp1".into(), peer_urls: vec!["http://10.9.9.9:2380".into()] };
        let replaced = MemberRequest::Replace { member: MemberId(99), name: "cp1".into(), new };
        assert_eq!(unfinished_replacement(&history_of(&replaced), &view, "cp1"), Some(&replaced));
    }
}
