//! The keys that a role of etcd may read or write.

use std::fmt;

use super::group::prefix_end;
use crate::model::UntrustedText;

/// A role of a user, as `etcdctl role get` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserRole {
    pub name: UntrustedText,
    pub permissions: Vec<KeyPermission>,
}

/// Its text, such as `read the prefix "/app/"`, is safe to print.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPermission {
    pub can_read: bool,
    pub can_write: bool,
    pub key: Vec<u8>,
    /// Empty for one key, and one zero byte for a range without an end.
    pub range_end: Vec<u8>,
}

impl fmt::Display for KeyPermission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match (self.can_read, self.can_write) {
            (true, true) => "read and write",
            (true, false) => "read",
            (false, _) => "write",
        };
        let key = self.key.escape_ascii();
        match (self.key.as_slice(), self.range_end.as_slice()) {
            (_, []) => write!(f, "{verb} the exact key \"{key}\""),
            ([] | [0], [0]) => write!(f, "{verb} all keys"),
            (_, [0]) => write!(f, "{verb} all keys from \"{key}\" on"),
            (start, end) if end == prefix_end(start) => write!(f, "{verb} the prefix \"{key}\""),
            (_, end) => write!(f, "{verb} the keys from \"{key}\" to before \"{}\"", end.escape_ascii()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_range_has_its_words() {
        for (key, end, text) in [
            ("a*", "", r#"read the exact key "a*""#),
            ("a/", "a0", r#"read the prefix "a/""#),
            ("\0", "\0", "read all keys"),
            ("a", "\0", r#"read all keys from "a" on"#),
            ("\x1b", "c", r#"read the keys from "\x1b" to before "c""#),
        ] {
            let permission =
                KeyPermission { can_read: true, can_write: false, key: key.into(), range_end: end.into() };
            assert_eq!(permission.to_string(), text);
        }
    }
}
