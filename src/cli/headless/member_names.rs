//! Finds members that the user names on the command line.

use color_eyre::Result;
use itertools::Itertools;

use crate::model::{ClusterView, Endpoint, MemberId, MemberView};

/// The member with this name, short name, id or endpoint. A full name wins.
pub fn find_member(view: &ClusterView, text: &str) -> Result<MemberId> {
    find_optional_member(view, text)?.ok_or_else(|| usage_error!("{}", describe_missing(view, text)))
}

pub fn describe_missing(view: &ClusterView, text: &str) -> String {
    format!("no member {text:?}: there are {}", view.members.iter().map(MemberView::label).join(", "))
}

/// Like [`find_member`], but only an ambiguous name is an error.
pub fn find_optional_member(view: &ClusterView, text: &str) -> Result<Option<MemberId>> {
    let mut found = view.members.iter().filter(|m| m.name.raw() == text).collect_vec();
    if found.is_empty() {
        found.extend(view.members.iter().find(|m| has_id_or_address(m, text)));
        let position = view.find_short_names().iter().position(|name| name.as_deref() == Some(text));
        found.extend(position.map(|at| &view.members[at]));
        found.dedup_by_key(|m| m.id);
    }
    if found.len() > 1 {
        let labels = found.iter().map(|m| m.full_label()).join(" or ");
        return Err(usage_error!("several members have the name {text:?}: use {labels}"));
    }
    Ok(found.first().and_then(|m| m.id))
}

fn has_id_or_address(m: &MemberView, text: &str) -> bool {
    // etcdctl prints ids as hex, and in JSON, fields and alarms as decimal digits.
    let hex = text.strip_prefix("0x").unwrap_or(text);
    let ids = [u64::from_str_radix(hex, 16).ok(), text.parse().ok()];
    m.id.is_some_and(|id| ids.contains(&Some(id.0)))
        || m.full_label() == text
        || m.endpoint.as_ref().is_some_and(|e| Endpoint::parse(text).is_ok_and(|t| t.same_address(e)))
        || m.client_urls.iter().any(|url| url.raw() == text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    #[test]
    fn short_name_is_accepted_unless_it_is_ambiguous() {
        let mut view = healthy(3);
        for (m, name) in view.members.iter_mut().zip(["cp1.example.com", "etcd.a.com", "etcd.b.com"]) {
            m.name = name.into();
        }
        for (text, at) in [("cp1", 0), ("cp1.example.com", 0), ("etcd.b", 2)] {
            assert_eq!(find_member(&view, text).ok(), view.members[at].id, "{text}");
        }
        assert!(find_member(&view, "etcd").is_err());
        view.members[1].endpoint = Endpoint::parse("cp1:2379").ok();
        assert!(find_member(&view, "cp1").is_err());
        view.members[2].name = "cp1".into();
        assert_eq!(find_member(&view, "cp1").ok(), view.members[2].id);
    }

    #[test]
    fn member_is_found_by_any_form_of_its_id() {
        let view = healthy(3);
        let id = view.members[1].id.unwrap();
        // As `member list` prints it, in JSON and alarms, and as programs write hex.
        for text in [format!("{id}"), format!("{}", id.0), format!("{:X}", id.0), format!("0x{id}")] {
            assert_eq!(find_member(&view, &text).unwrap(), id, "{text}");
        }
        assert!(find_member(&view, "12").is_err());
    }

    #[test]
    fn members_with_the_same_name_are_found_by_label() {
        let mut view = healthy(2);
        for (i, m) in (1..).zip(&mut view.members) {
            m.name = "default".into();
            m.distinct_name = Some(format!("10.0.0.{i}:2379").into());
        }
        assert_eq!(find_member(&view, "10.0.0.2:2379").unwrap(), view.members[1].id.unwrap());
        assert!(find_optional_member(&view, "default").is_err());
        assert_eq!(find_optional_member(&view, "other").unwrap(), None);
        let refused = find_member(&view, "default").unwrap_err().to_string();
        assert!(refused.contains("10.0.0.1:2379"), "{refused}");
    }
}
