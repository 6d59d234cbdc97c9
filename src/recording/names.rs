//! Finds names in texts: member names in the titles of plans, user and host names in messages about locks, addresses and ids.

use std::net::{IpAddr, Ipv4Addr};

/// Returns the members in the title of a plan or a step from a file without subjects. These titles are history: never add one.
pub(super) fn members_in_old_title(title: &str) -> Vec<&str> {
    const PREFIXES: [&str; 19] = [
        "add learner ",
        "add voter ",
        "restart ",
        "promote ",
        "update member ",
        "remove member ",
        "Addition of member ",
        "Promotion of member ",
        "Update of member ",
        "Removal of member ",
        "Replacement of member ",
        "compare ",
        "defragment ",
        "Defragmentation of ",
        "Leadership to ",
        "Moving the leader to ",
        "save a snapshot of ",
        "disarm NOSPACE of ",
        "disarm CORRUPT of ",
    ];
    if let Some(names) = PREFIXES.iter().find_map(|prefix| title.strip_prefix(prefix)) {
        return names.split(", ").collect();
    }
    let moved = title.strip_prefix("move leader ").and_then(|names| names.split_once(" to "));
    moved.map_or_else(Vec::new, |(from, to)| vec![from, to])
}

/// Removes the user, host and plan of another etcdtop that holds a lock: `...: alice from 10.0.0.1 on cp1, process 7, Compaction of prod
/// since ...` and `process 7 on cp1`.
pub(super) fn without_holder(text: &str) -> String {
    const PROCESS: &str = ", process ";
    let mut out = text.to_owned();
    let is_holder = |at: &usize| out[at + PROCESS.len()..].starts_with(|c: char| c.is_ascii_digit());
    if let Some(process) = out.find(PROCESS).filter(is_holder) {
        let begin = out[..process].find(": ").map_or(0, |colon| colon + 2);
        let end = out[process..].find(" since ").map_or(out.len(), |since| process + since);
        out.replace_range(begin..end, "another user");
    }
    if let Some((before, after)) = out.split_once("process ")
        && let Some((number, host)) = after.split_once(" on ")
        && number.bytes().all(|b| b.is_ascii_digit())
    {
        let end = host.find([' ', ')', ',', ';']).unwrap_or(host.len());
        out = format!("{before}process {number} on a host{}", &host[end..]);
    }
    out
}

pub(super) const HIDDEN_KEY: &str = "hidden";

/// Replaces the key of a deletion: in `key "a"`, in `prefix "a/"` and in the command for etcdctl.
pub(super) fn without_keys(text: &str) -> String {
    if let Some((command, _)) = text.split_once(" -- ")
        && command.replace("--endpoints=ENDPOINTS ", "").starts_with("etcdctl del ")
    {
        return format!("{command} -- {HIDDEN_KEY}");
    }
    let mut pieces: Vec<&str> = Vec::new();
    for piece in text.split('"') {
        let is_key =
            pieces.last().is_some_and(|before| before.ends_with("key ") || before.ends_with("prefix "));
        pieces.push(if is_key { HIDDEN_KEY } else { piece });
    }
    pieces.join("\"")
}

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
    fn members_are_found_in_old_titles() {
        for (title, members) in [
            ("defragment m2", &["m2"][..]),
            ("Defragmentation of m2", &["m2"]),
            ("move leader m1 to m2", &["m1", "m2"]),
            ("Moving the leader to m2", &["m2"]),
            ("compare m1, m3, m2", &["m1", "m3", "m2"]),
            ("save a snapshot of m2", &["m2"]),
            ("disarm NOSPACE of m2", &["m2"]),
            ("disarm CORRUPT of m2", &["m2"]),
            ("Hash check of prod", &[]),
        ] {
            assert_eq!(members_in_old_title(title), members, "{title}");
        }
    }

    #[test]
    fn user_and_host_of_a_lock_are_removed() {
        for (text, expected) in [
            (
                "another etcdtop is changing this cluster: eve from 10.0.0.1 on cp1, process 7, Compaction of acme since 2026-12-17T02:30:00Z. Wait",
                "another etcdtop is changing this cluster: another user since 2026-12-17T02:30:00Z. Wait",
            ),
            (
                "another etcdtop on this host (process 12 on cp1.acme)",
                "another etcdtop on this host (process 12 on a host)",
            ),
            ("look at the process: stopped? on disk", "look at the process: stopped? on disk"),
        ] {
            assert_eq!(without_holder(text), expected);
        }
    }

    #[test]
    fn key_is_removed_from_a_command_with_the_placeholder() {
        let command = "etcdctl --endpoints=ENDPOINTS del --prefix --";
        assert_eq!(without_keys(&format!("{command} acme/")), format!("{command} hidden"));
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
