//! Replaces known names, addresses and ids in a text.

use std::net::{IpAddr, Ipv4Addr};

/// Replaces `name`, unless a letter, a digit or `_` is next to it.
pub(super) fn replace_words(text: &str, name: &str, replacement: &str) -> String {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(name) {
        let (before, after) = (&rest[..at], &rest[at + name.len()..]);
        let is_whole_word = !before.chars().next_back().or(out.chars().next_back()).is_some_and(is_word)
            && !after.chars().next().is_some_and(is_word);
        out.push_str(before);
        out.push_str(if is_whole_word { replacement } else { name });
        rest = after;
    }
    out.push_str(rest);
    out
}

#[derive(Clone, Copy, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub(super) enum TokenKind {
    Address,
    Id,
}

/// Replaces addresses and ids that no view has, for example in errors of the operating system.
pub(super) fn hide_tokens(text: &str, mut replacement: impl FnMut(&str, TokenKind) -> String) -> String {
    let is_token = |c: char| c.is_ascii_hexdigit() || c == '.' || c == ':';
    let mut out = String::with_capacity(text.len());
    for piece in text.split_inclusive(|c| !is_token(c)) {
        let token = piece.trim_end_matches(|c: char| !c.is_ascii_hexdigit());
        let is_hex = token.chars().all(|c| c.is_ascii_hexdigit());
        let host = token.rsplit_once(':').map_or(token, |(host, _)| host);
        // An id has up to 16 hex digits. Without a letter, it is a number.
        if is_hex && (12..=16).contains(&token.len()) && token.contains(|c: char| c.is_ascii_alphabetic()) {
            out.push_str(&replacement(token, TokenKind::Id));
        } else if host.parse::<Ipv4Addr>().is_ok() {
            out.push_str(&replacement(host, TokenKind::Address));
        } else if token.parse::<IpAddr>().is_ok() {
            out.push_str(&replacement(token, TokenKind::Address));
        } else {
            out.push_str(token);
        }
        out.push_str(&piece[token.len()..]);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Alarm, AlarmKind};
    use crate::ops::plan::{DefragOptions, PlanRequest, Subject, VerifyLevel};
    use crate::testing::{defrag_plan, healthy};

    #[test]
    fn subjects_have_the_members_of_all_titles() {
        let mut view = healthy(3);
        let member = view.members[1].id.unwrap();
        let snapshot = PlanRequest::Snapshot {
            member: Some(member),
            directory: "/x".into(),
            name: None,
            verify: VerifyLevel::Fast,
        };
        for (request, alarm) in [
            (
                PlanRequest::Defragment(DefragOptions { members: vec![member], ..DefragOptions::default() }),
                None,
            ),
            (PlanRequest::MoveLeader { to: member }, None),
            (PlanRequest::HashCheck, None),
            (snapshot, None),
            (PlanRequest::Disarm, Some(AlarmKind::NoSpace)),
            (PlanRequest::Disarm, Some(AlarmKind::Corrupt)),
        ] {
            view.alarms = alarm.map(|kind| Alarm { member, kind }).into_iter().collect();
            let plan = defrag_plan(&view, &request);
            let steps = plan.steps.iter().map(|step| (&step.title, &step.subject));
            for (title, subject) in steps.chain([(&plan.title, &plan.subject)]) {
                let has_member =
                    matches!(subject, Subject::Members { names } if names.iter().any(|name| name == "m2"));
                assert_eq!(has_member, title.contains("m2"), "{title}");
            }
        }
    }

    #[test]
    fn only_whole_words_are_replaced() {
        assert_eq!(
            replace_words("m1 hung; m1's disk, m10 well", "m1", "member-1"),
            "member-1 hung; member-1's disk, m10 well"
        );
        assert_eq!(replace_words("https://etcd-0.prod:2379", "etcd-0.prod", "host-1"), "https://host-1:2379");
        assert_eq!(replace_words("aa", "a", "b"), "aa");
    }

    #[test]
    fn addresses_and_ids_are_replaced_but_not_times() {
        for (text, expected) in [
            ("connect to 10.1.2.3:2379: refused", "connect to (address): refused"),
            ("at 10.1.2.3.", "at (address)."),
            ("fe80::1 is silent", "(address) is silent"),
            ("to e0844a71dbfcd781, 1795280718717 ms", "to (id), 1795280718717 ms"),
            ("2027-01-15T08:00:00Z, version 3.6.5, 12:30", "2027-01-15T08:00:00Z, version 3.6.5, 12:30"),
        ] {
            assert_eq!(hide_tokens(text, |_, what| format!("({what})")), expected, "{text}");
        }
    }
}
