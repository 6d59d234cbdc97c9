//! The local users and groups. These files lack the accounts of a directory service.

use std::path::Path;

use itertools::Itertools;

pub struct User {
    pub name: String,
    pub uid: u32,
    pub gid: u32,
}

pub struct Group {
    pub name: String,
    pub gid: u32,
    /// The users with this `gid` are usually not listed.
    pub members: Vec<String>,
}

#[derive(Default)]
pub struct Accounts {
    pub users: Vec<User>,
    pub groups: Vec<Group>,
}

impl Accounts {
    pub const DIRECTORY: &str = "/etc";

    pub fn of_this_host() -> Self {
        Self::read(Path::new(Self::DIRECTORY))
    }

    /// Skips a file that cannot be read, and a line without valid ids.
    pub fn read(directory: &Path) -> Self {
        let users = read_rows(&directory.join("passwd"), |name, uid, gid| {
            Some(User { name, uid, gid: gid.parse().ok()? })
        });
        let groups = read_rows(&directory.join("group"), |name, gid, members| {
            Some(Group { name, gid, members: members.split_terminator(',').map_into().collect() })
        });
        Self { users, groups }
    }

    /// Returns the uid of `account`, which is a name or an id.
    pub fn uid_of(&self, account: &str) -> Option<u32> {
        match self.users.iter().find(|user| user.name == account) {
            Some(user) => Some(user.uid),
            None => account.parse().ok(),
        }
    }

    pub fn name_of(&self, uid: u32) -> Option<&str> {
        Some(&self.users.iter().find(|user| user.uid == uid)?.name)
    }

    pub fn name_or_id(&self, uid: u32) -> String {
        self.name_of(uid).map_or_else(|| uid.to_string(), str::to_owned)
    }
}

/// `parse` gets the name, the id and the next field of each line.
#[allow(clippy::disallowed_methods)] // files of root at fixed paths, which the checked replacements need
fn read_rows<T>(file: &Path, parse: impl Fn(String, u32, &str) -> Option<T>) -> Vec<T> {
    let bytes = std::fs::read(file).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let rows = text.lines().filter_map(|line| line.split(':').next_tuple());
    rows.filter_map(|(name, _, id, next)| parse(name.into(), id.parse().ok()?, next)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_lines_hide_no_account() {
        let etc = tempfile::tempdir().unwrap();
        let passwd = b"# a comment\n+::::::\nren:x:7:8:Ren\xe9:/:\netcd:x:110:111::/:\nalias:x:110:111::/:";
        std::fs::write(etc.path().join("passwd"), passwd).unwrap();
        std::fs::write(etc.path().join("group"), "etcd:x:111:\nssl:x:9:ren,etcd\n").unwrap();
        let accounts = Accounts::read(etc.path());
        assert_eq!(
            ["ren", "etcd", "5", "+"].map(|a| accounts.uid_of(a)),
            [Some(7), Some(110), Some(5), None]
        );
        assert_eq!([110, 111].map(|uid| accounts.name_or_id(uid)), ["etcd", "111"]);
        assert_eq!(
            accounts.groups.iter().map(|g| (g.gid, g.members.len())).collect_vec(),
            [(111, 0), (9, 2)]
        );
    }
}
