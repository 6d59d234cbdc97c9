//! The short names of members, for text that a person reads.
//!
//! 1. A host name loses as much of its domain as it can, while it still differs from the other names.
//! 2. While a name has more than 16 characters, all names lose the first words that they share.
//!    Each rest must start with a letter, and have at least 6 characters.
//! 3. If a name still has more than 20 characters, the names lose the random suffix of k3s before step 2.
//!    All names must have such a suffix, and must differ without it.
//! 4. A name stays whole if its short form is also the short or full name of another member.
//!
//! Example: `prod-cluster-etcd-node-a.example.com` and `prod-cluster-etcd-node-b.example.com` become
//! `etcd-node-a` and `etcd-node-b`.

use itertools::Itertools;

use crate::model::text::printable;
use crate::model::{ClusterView, MemberView};

/// Longer names lose the words that all members share.
const MAX_LENGTH: usize = 16;
/// A shorter rest says nothing. The random suffix of Kubernetes has five characters.
const MIN_LENGTH: usize = 6;
/// Tables have space for a name of this length at 80 columns.
const MAX_TABLE_LENGTH: usize = 20;
/// The limit of DNS.
const MAX_HOST_LENGTH: usize = 253;
const SEPARATORS: [char; 3] = ['-', '_', '.'];

/// Returns the short form of each name, in the same order.
/// Different names stay different, and no result is the full name of another member.
pub(crate) fn short_names(full_names: &[String]) -> Vec<&str> {
    // A row that has only a URL must not change the other names. It can even be one of these members.
    // So the host names are shortened, and counted, without such rows.
    let host_names = full_names.iter().filter(|name| is_host_name(name)).map(String::as_str).collect_vec();
    let short_host_names = without_extra_words(&without_domains(&host_names));
    let uses_by_hosts = short_host_names.iter().chain(&host_names).copied().counts();

    let all_hosts = full_names.iter().map(|name| host_of(name)).collect_vec();
    let mut names = without_domains(&all_hosts);
    let host_positions = full_names.iter().positions(|name| is_host_name(name));
    for (position, short) in host_positions.zip(short_host_names) {
        names[position] = short;
    }
    let uses_by_all = names.iter().copied().chain(full_names.iter().map(String::as_str)).counts();

    for (name, full) in names.iter_mut().zip(full_names) {
        let uses = if is_host_name(full) { &uses_by_hosts } else { &uses_by_all };
        let is_ambiguous = uses[*name] > 1;
        if is_ambiguous {
            *name = full;
        }
    }
    names
}

fn is_host_name(name: &str) -> bool {
    name.len() <= MAX_HOST_LENGTH
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || SEPARATORS.contains(&c))
}

/// A name is cut only before a letter, so that `10.0.0.1` and `ip-10-0-0-1` stay whole.
fn starts_with_letter(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
}

/// Returns the host of a long endpoint with the default port, and any other name as it is.
fn host_of(name: &str) -> &str {
    let address = name.split_once("://").map_or(name, |(_, address)| address);
    match address.strip_suffix(":2379") {
        Some(host) if name.len() > MAX_LENGTH && is_host_name(host) => host,
        _ => name,
    }
}

/// Each name keeps as much of its domain as it needs to differ from the others.
fn without_domains<'a>(names: &[&'a str]) -> Vec<&'a str> {
    let uses = names.iter().flat_map(|name| domain_cuts(name)).counts();
    names
        .iter()
        .map(|name| domain_cuts(name).into_iter().find(|cut| uses[cut] == 1).unwrap_or(name))
        .collect()
}

/// Returns `a`, `a.b` and `a.b.c` for `a.b.c`.
fn domain_cuts(name: &str) -> Vec<&str> {
    if !is_host_name(name) {
        return vec![name];
    }
    let dots = name.match_indices('.').filter(|(at, _)| starts_with_letter(&name[at + 1..]));
    dots.map(|(at, _)| &name[..at]).chain([name]).collect()
}

fn without_extra_words<'a>(names: &[&'a str]) -> Vec<&'a str> {
    let rests = without_shared_words(names);
    if rests.iter().all(|rest| rest.len() <= MAX_TABLE_LENGTH) {
        return rests;
    }
    let hosts: Option<Vec<_>> = names.iter().map(|name| k3s_host(name)).collect();
    match hosts {
        Some(hosts) if hosts.iter().all_unique() => without_shared_words(&hosts),
        _ => rests,
    }
}

/// k3s and RKE2 append eight random hex digits to the name of the host.
fn k3s_host(name: &str) -> Option<&str> {
    let (host, suffix) = name.rsplit_once('-')?;
    let is_random = suffix.len() == 8 && suffix.chars().all(|c| c.is_ascii_hexdigit());
    if is_random { Some(host) } else { None }
}

/// All names lose the same words, so that they still line up.
fn without_shared_words<'a>(names: &[&'a str]) -> Vec<&'a str> {
    let mut shortest = names.to_vec();
    let Some(first) = names.first() else { return shortest };
    for (at, _) in first.match_indices(SEPARATORS) {
        if shortest.iter().all(|name| name.len() <= MAX_LENGTH) {
            break;
        }
        let rests: Option<Vec<_>> = names.iter().map(|name| name.strip_prefix(&first[..=at])).collect();
        let Some(rests) = rests else { break };
        if rests.iter().all(|rest| rest.len() >= MIN_LENGTH && starts_with_letter(rest)) {
            shortest = rests;
        }
    }
    shortest
}

impl ClusterView {
    /// Makes [`MemberView::label`] return the short names. Call it again after a change of the members.
    pub fn shorten_names(&mut self) {
        let names = self.find_short_names();
        for (m, name) in self.members.iter_mut().zip(names) {
            m.short_name = name;
        }
    }

    /// Returns whether [`Self::shorten_names`] would change nothing.
    pub(crate) fn is_shortened(&self) -> bool {
        self.members.iter().map(|m| &m.short_name).eq(&self.find_short_names())
    }

    /// Returns [`MemberView::short_name`] for each row, also if the view shows full names.
    pub fn find_short_names(&self) -> Vec<Option<String>> {
        let full_names = self.members.iter().map(MemberView::full_label).collect_vec();
        let uses = full_names.iter().counts();
        let mut found = Vec::new();
        for ((m, full), short) in self.members.iter().zip(&full_names).zip(short_names(&full_names)) {
            if uses[full] > 1 {
                found.push(m.id.map(|id| id.to_string()));
                continue;
            }
            // Members with the same name have other labels, so `short_names` has not seen their name.
            let is_taken = self.members.iter().any(|other| other.name.raw() == short);
            if short == full || is_taken {
                found.push(None);
            } else {
                found.push(Some(short.to_owned()));
            }
        }
        found
    }

    /// Returns a name from another source, such as a file, in the form of the labels. It is safe to print.
    pub fn label_of_name(&self, name: &str) -> String {
        let name = printable(name).into_owned();
        if self.members.iter().all(|m| m.short_name.is_none()) {
            return name;
        }
        match self.members.iter().filter(|m| m.full_label() == name).exactly_one() {
            Ok(m) => m.label(),
            Err(_) => self.short_name_of_absent(&name),
        }
    }

    /// Returns the short name that a new or a removed member would have in this cluster.
    pub fn short_name_of_absent(&self, name: &str) -> String {
        // A row that has only an endpoint can be the same member.
        let others = self.members.iter().map(MemberView::full_label).filter(|label| is_host_name(label));
        let names = others.chain([name.to_owned()]).collect_vec();
        let short = short_names(&names).pop().unwrap_or(name);
        let is_taken = self.members.iter().any(|m| !m.name.is_empty() && m.label() == short);
        if is_taken { name.to_owned() } else { short.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::healthy;

    #[test]
    fn names_lose_their_domain_and_shared_words() {
        for (full, short) in [
            ("m1,m2", "m1,m2"),
            ("ip-10-0-143-217.ec2.internal,ip-10-0-1-2.ec2.internal", "ip-10-0-143-217,ip-10-0-1-2"),
            ("ip-192-168-143-217,ip-192-168-143-218", "ip-192-168-143-217,ip-192-168-143-218"),
            ("prod-eu1-control-plane-7xk2p,prod-eu1-control-plane-b9q4z", "plane-7xk2p,plane-b9q4z"),
            ("prod-eu1-control-plane-7xk2p", "plane-7xk2p"),
            ("prod-eu1-control-plane-7xk2p,peer 10.0.0.4:2380", "plane-7xk2p,peer 10.0.0.4:2380"),
            ("cp1-1a2b3c4d,cp2-5e6f7a8b", "cp1-1a2b3c4d,cp2-5e6f7a8b"),
            ("cp1.example.com-1a2b3c4d,cp2.example.com-5e6f7a8b", "cp1,cp2"),
            ("cp1.lan-1a2b3c4d,cp1.lan-5e6f7a8b", "cp1.lan-1a2b3c4d,cp1.lan-5e6f7a8b"),
            ("ip-10-0-143-217-1a2b3c4d,ip-10-0-1-2-5e6f7a8b", "ip-10-0-143-217,ip-10-0-1-2"),
            ("my-release-etcd-0,my-release-etcd-1", "release-etcd-0,release-etcd-1"),
            ("my-configurationstore-0,my-configurationstore-1", "configurationstore-0,configurationstore-1"),
            ("etcd.a.example.com,etcd.b.example.com", "etcd.a,etcd.b"),
            ("etcd,etcd.example.com", "etcd,etcd.example"),
            ("10.0.0.1,etcd-10.1.0.2,10.2.0.3.nip.io,fd00::1", "10.0.0.1,etcd-10.1.0.2,10.2.0.3,fd00::1"),
            ("https://cp1.example.com:2379,https://10.0.0.2:2379", "cp1,10.0.0.2"),
            ("cp1.example.com,https://cp1.example.com:2379", "cp1,https://cp1.example.com:2379"),
            ("cp1.example.com,https://cp1.lan:2379", "cp1,cp1.lan"),
            ("prod-eu1-control-plane-7xk2p,https://plane-7xk2p:2379", "plane-7xk2p,https://plane-7xk2p:2379"),
            ("http://10.0.0.1:2379,https://10.0.0.1:2379", "http://10.0.0.1:2379,https://10.0.0.1:2379"),
            ("127.0.0.1:2379,http://127.0.0.1:22379", "127.0.0.1:2379,http://127.0.0.1:22379"),
            (".a,-b.c,日本.example,m\\x1b[2J.evil,", ".a,-b.c,日本.example,m\\x1b[2J.evil,"),
        ] {
            let names = full.split(',').map(str::to_owned).collect_vec();
            assert_eq!(short_names(&names).join(","), short);
        }
    }

    proptest! {
        #![proptest_config(crate::testing::stored_cases(64))]
        #[test]
        fn short_name_means_only_one_member(
            names in prop::collection::btree_set(
                "(https://)?(control-){0,3}(a|1|é|planes)([.-](a|1|planes|1a2b3c4d)){0,3}(:2379)?",
                1..6,
            )
        ) {
            let names = names.into_iter().collect_vec();
            let shortened = short_names(&names);
            prop_assert!(shortened.iter().all_unique());
            for (full, short) in names.iter().zip(shortened) {
                prop_assert!(!short.is_empty() && full.contains(short));
                prop_assert!(names.iter().all(|other| other == full || other != short));
            }
        }
    }

    #[test]
    fn shortened_view_keeps_full_names_in_files_and_commands() {
        let mut view = healthy(2).view;
        view.members[0].name = "cp1.example.com".into();
        let stored = serde_json::to_string(&view).unwrap();
        assert_eq!(view.label_of_name("cp1.example.com"), "cp1.example.com");
        view.shorten_names();
        let m = &view.members[0];
        assert_eq!([m.label(), m.full_label(), m.argument()], ["cp1", "cp1.example.com", "cp1.example.com"]);
        assert_eq!(serde_json::to_string(&view).unwrap(), stored);
        for (name, label) in
            [("cp1.example.com", "cp1"), ("cp9.example.com", "cp9"), ("cp1.old.com", "cp1.old")]
        {
            assert_eq!(view.label_of_name(name), label);
        }
    }

    #[test]
    fn namesakes_differ_and_no_other_member_gets_their_name() {
        let mut view = healthy(3);
        for (m, name) in view.members.iter_mut().zip(["etcd", "etcd", "etcd.example.com"]) {
            m.name = name.into();
        }
        view.shorten_names();
        assert!(view.members.iter().map(MemberView::label).all_unique());
        view.members[0].distinct_name = Some("10.0.0.1:2379".into());
        view.members[1].distinct_name = Some("10.0.0.2:2379".into());
        view.shorten_names();
        let labels = view.members.iter().map(MemberView::label).collect_vec();
        assert_eq!(labels, ["10.0.0.1:2379", "10.0.0.2:2379", "etcd.example.com"]);
    }
}
