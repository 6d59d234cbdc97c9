//! Finds files that etcd cannot use, because of their owners and modes, or because its container lacks them.
//! A file with an ACL is not judged.
//!
//! The repair is `chown` or `chmod`, unless other programs may depend on the path. Then the user must copy or
//! move etcd's files. A path through a link that does not belong to root is not checked.
//!
//! Example: only root can read a key. For `/etc/etcd/server.key`, the repair is `chown`.
//! For `/etc/ssl/server.key`, it is a copy.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use rustix::fs::lgetxattr;

use crate::host::data::directory::wal_files;
use crate::host::files::{HostFiles, entries, file_name, is_absent, resolve};
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::unit::{unit_user, unit_values};
use crate::model::host::local_etcd::{DeniedFile, FileRepair, LocalEtcd, UnmountedFile};
use crate::model::installation::InstallationKind;
use crate::model::log::Cause;
use crate::model::text::{quoted_path, shell_quoted};
use crate::os::Accounts;

const READ: u32 = 4;
const WRITE: u32 = 2;
const ENTER: u32 = 1;

/// What etcd needs at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// It reads this file.
    File,
    /// It reads and writes this directory. The contents are not checked.
    Directory,
    /// It reads and writes this directory, and its own files in it. The parents are not checked.
    Tree,
}

impl Need {
    const fn access(self) -> u32 {
        match self {
            Self::File => READ,
            Self::Directory | Self::Tree => READ | WRITE,
        }
    }

    /// Returns whether other programs may depend on the owner and the mode of `path`.
    fn may_be_shared(self, path: &Path) -> bool {
        match self {
            Self::File => !has_etcd_in_path(path),
            Self::Directory => !has_etcd_in_path(path) && may_have_other_files(path),
            Self::Tree => may_have_other_files(path),
        }
    }
}

struct ServiceAccount {
    name: String,
    uid: u32,
    groups: Vec<u32>,
}

impl ServiceAccount {
    /// `user` is a name or an id. Returns `None` for root.
    fn read(host: &HostFiles, user: &str) -> Option<Self> {
        let Accounts { users, groups } = host.accounts();
        let user = users.into_iter().find(|found| found.name == user || user.parse() == Ok(found.uid))?;
        if user.uid == 0 {
            return None;
        }
        let of_unit = ["Group", "SupplementaryGroups"].map(|key| unit_values(host, key)).concat();
        let of_unit = of_unit.iter().flat_map(|names| names.split(' ')).collect_vec();
        let groups = groups.iter().filter(|g| g.members.contains(&user.name) || of_unit.contains(&&*g.name));
        let groups = groups.map(|group| group.gid).chain([user.gid]).collect();
        Some(Self { name: user.name, uid: user.uid, groups })
    }

    fn can_use(&self, stat: &Metadata, access: u32) -> bool {
        // The mode has three bits each for the owner, the group and the others.
        let shift = if stat.uid() == self.uid {
            6
        } else if self.groups.contains(&stat.gid()) {
            3
        } else {
            0
        };
        let access = if stat.is_dir() { access | ENTER } else { access };
        (stat.mode() >> shift) & access == access
    }

    /// Returns the metadata of a file that exists, and that this user may not use.
    fn denied(&self, path: &Path, access: u32) -> Option<Metadata> {
        path.symlink_metadata().ok().filter(|stat| !self.can_use(stat, access) && !has_acl(path))
    }

    /// Returns whether owners and modes prove that this user can use `path`, or create it.
    fn can_reach(&self, path: &Path, access: u32) -> bool {
        let path = resolve(path);
        let mut access = if is_absent(&path) { READ | WRITE } else { access };
        for file in path.ancestors().skip_while(|file| is_absent(file)) {
            if has_acl(file) || !file.metadata().is_ok_and(|stat| self.can_use(&stat, access)) {
                return false;
            }
            access = ENTER;
        }
        true
    }

    /// Returns the files that this user needs for `path` and may not use, each with its repair.
    fn check(&self, path: &Path, need: Need) -> Vec<(PathBuf, Vec<FileRepair>)> {
        // With a link of its own, the user of etcd could have root give it any file.
        if path.ancestors().any(|p| p.symlink_metadata().is_ok_and(|s| s.is_symlink() && s.uid() != 0)) {
            return Vec::new();
        }
        let path = resolve(path);
        let mut found = Vec::new();
        if need != Need::Tree {
            for parent in path.ancestors().skip(1).filter(|p| self.denied(p, ENTER).is_some()) {
                if !has_etcd_in_path(parent) {
                    return vec![(parent.to_owned(), self.relocation_steps(&path, need))];
                }
                let command = format!("chmod a+x {}", quoted_path(parent));
                let step = FileRepair::shell("let etcd enter the directory", command);
                found.push((parent.to_owned(), vec![step]));
            }
        }
        if need == Need::Directory
            && is_absent(&path)
            && let Some(parent) = path.ancestors().find(|p| p.exists())
            && self.denied(parent, WRITE).is_some()
        {
            let command = format!("install -d -m 700 -o {} {}", shell_quoted(&self.name), quoted_path(&path));
            found.push((parent.to_owned(), vec![FileRepair::shell("create the directory", command)]));
        }
        let is_shared = need.may_be_shared(&path);
        for file in needed_files(&path, need) {
            let Some(stat) = self.denied(&file, need.access()) else { continue };
            if is_shared {
                return vec![(file, self.relocation_steps(&path, need))];
            }
            found.push((file, vec![self.access_step(&path, need, stat.uid())]));
        }
        found
    }

    /// Returns the step that changes the mode or the owner of `path`. `owner` is that of the denied file.
    fn access_step(&self, path: &Path, need: Need, owner: u32) -> FileRepair {
        let target = quoted_path(path);
        let flag = if need == Need::Tree { "-R " } else { "" };
        let mode = if need == Need::File { "u+r" } else { "u+rwX" };
        let command = if owner == self.uid {
            format!("chmod {flag}{mode} {target}")
        } else {
            format!("chown {flag}{}: {target}", shell_quoted(&self.name))
        };
        FileRepair::shell("give etcd access", command)
    }

    /// Returns the steps that leave the owner and the mode of `path` unchanged.
    fn relocation_steps(&self, path: &Path, need: Need) -> Vec<FileRepair> {
        let user = shell_quoted(&self.name);
        let target = quoted_path(path);
        if need == Need::File {
            return vec![
                FileRepair::manual(format!("copy {target} to a directory of etcd")),
                FileRepair::manual(format!("give the copy to {user}, and put its path in the settings")),
            ];
        }
        let files = "only etcd's files (the directory member, or the WAL files)";
        vec![
            FileRepair::manual(format!("move {files} from {target} to a new directory")),
            FileRepair::manual(format!(
                "give that and its contents to {user}, and put its path in the settings"
            )),
        ]
    }
}

fn has_acl(path: &Path) -> bool {
    lgetxattr(path, "system.posix_acl_access", &mut [0_u8; 0][..]).is_ok()
}

pub(super) fn has_selinux(host: &HostFiles) -> bool {
    host.read("/sys/fs/selinux/enforce").is_ok_and(|mode| mode.trim() == "1")
}

/// Returns the name of etcd's user, if its unit has one and that user can use all `paths` now.
pub(super) fn user_with_access(host: &HostFiles, setup: &EtcdSetup, paths: &[PathBuf]) -> Option<String> {
    if setup.kind != InstallationKind::Systemd {
        return None;
    }
    let account = ServiceAccount::read(host, &unit_user(host)?)?;
    for path in paths {
        let access = if is_file_of_setting(setup, path) { READ } else { READ | WRITE };
        if !account.can_reach(&host.path(path), access) {
            return None;
        }
    }
    Some(account.name)
}

pub(super) fn is_file_of_setting(setup: &EtcdSetup, path: &Path) -> bool {
    let mut names = setup.settings.names().chain(["config-file"]).filter(|name| name.ends_with("-file"));
    names.any(|name| setup.path(name).as_deref() == Some(path))
}

/// Returns `path`, and for a tree also etcd's files in the two levels below it.
fn needed_files(path: &Path, need: Need) -> Vec<PathBuf> {
    let mut files = vec![path.to_owned()];
    if need == Need::Tree {
        for entry in entries(path).filter(|entry| is_data_of_etcd(entry)) {
            files.extend(entries(&entry));
            files.push(entry);
        }
    }
    files
}

/// Other programs may depend on the owner and the mode of any other path.
fn has_etcd_in_path(path: &Path) -> bool {
    path.to_string_lossy().split(['/', '.', '-', '_']).contains(&"etcd")
}

fn is_data_of_etcd(path: &Path) -> bool {
    let name = file_name(path);
    let (stem, extension) = name.split_once('.').unwrap_or((&name, ""));
    let is_number = stem.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    ["member", "snap", "wal"].contains(&stem)
        || name.contains("etcdtop")
        || is_number && ["wal", "wal.broken", "tmp"].contains(&extension)
}

fn may_have_other_files(directory: &Path) -> bool {
    !directory.ends_with("member")
        && (directory.read_dir().is_err()
            || entries(directory).any(|p| !is_data_of_etcd(&p) && !p.ends_with("lost+found")))
}

pub(super) fn denied_file(host: &HostFiles, setup: &EtcdSetup) -> Option<DeniedFile> {
    if setup.kind != InstallationKind::Systemd {
        return None;
    }
    let account = ServiceAccount::read(host, &unit_user(host)?)?;
    // The data directory can also have files of other programs.
    let mut needs = vec![
        (setup.path("data-dir"), Need::Directory),
        (setup.path("data-dir").map(|path| path.join("member")), Need::Tree),
        (setup.path("wal-dir"), Need::Tree),
    ];
    for name in setup.settings.names().chain(["config-file"]).filter(|name| name.ends_with("-file")) {
        needs.push((setup.path(name), Need::File));
    }
    let mut found = Vec::new();
    for (path, need) in needs {
        let Some(path) = path else { continue };
        found.extend(account.check(&host.path(path), need));
    }
    first_denied(host, account, &found)
}

/// etcd treats a WAL directory that it may not read as empty, and logs an error of a member without data.
/// This gives that error its real cause.
pub(super) fn explain_unseen_wal(host: &HostFiles, db: &Path, wal: &Path, etcd: &mut LocalEtcd) {
    use Cause::{AlreadyBootstrapped, MemberListDiffers, NoPeerToJoin, NotInInitialCluster};
    let Some(error) = etcd.log.as_mut().and_then(|log| log.exit_error.as_mut()) else { return };
    if matches!(
        error.known,
        Some(AlreadyBootstrapped | MemberListDiffers | NoPeerToJoin | NotInInitialCluster)
    ) && let Some(denied) = denied_wal(host, db, wal)
    {
        error.known = Some(Cause::NoPermission);
        etcd.obstacles.denied_file.get_or_insert(denied);
    }
}

/// etcd opens its db before it looks for its WAL, so the owner of the db stands for its user.
fn denied_wal(host: &HostFiles, db: &Path, wal: &Path) -> Option<DeniedFile> {
    let account = ServiceAccount::read(host, &db.metadata().ok()?.uid().to_string())?;
    if account.can_use(&wal.metadata().ok()?, READ) || wal_files(wal).ok()?.is_empty() {
        return None;
    }
    let found = account.check(wal, Need::Tree);
    first_denied(host, account, &found)
}

fn first_denied(
    host: &HostFiles,
    account: ServiceAccount,
    found: &[(PathBuf, Vec<FileRepair>)],
) -> Option<DeniedFile> {
    let (file, _) = found.first()?;
    let stat = file.metadata().ok()?;
    Some(DeniedFile {
        user: account.name.into(),
        path: file.clone(),
        owner: host.accounts().name_or_id(stat.uid()).into(),
        mode: stat.mode() & 0o777,
        repair: found.iter().map(|(_, steps)| steps.clone()).unique().concat(),
    })
}

pub(crate) fn unmounted_files(host: &HostFiles, setup: &EtcdSetup) -> Vec<UnmountedFile> {
    let names = setup.settings.names().filter(|name| name.ends_with("-file") && setup.path(name).is_none());
    let paths = names.filter_map(|name| setup.settings.get(name)).map(Path::new);
    paths
        .filter(|path| path.is_absolute() && host.path(path).is_file())
        .map(|path| UnmountedFile {
            path: path.into(),
            mount: setup.container.as_ref().and_then(|c| c.mount_with(path)),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, lchown, symlink};

    use super::*;

    /// Returns the directory `name`, which is closed to other users and has one file.
    fn closed_directory(parent: &Path, name: &str, file: &str) -> PathBuf {
        let root = resolve(parent).join(name);
        fs::create_dir(&root).unwrap();
        fs::write(root.join(file), "").unwrap();
        for (path, mode) in [(parent, 0o755), (&root, 0o750), (&root.join(file), 0o440)] {
            fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        }
        root
    }

    fn command_or_text(steps: &[FileRepair]) -> String {
        steps[0].command.as_ref().unwrap_or(&steps[0].text).clone()
    }

    fn repair_for_stranger(path: &Path, need: Need) -> String {
        let account = ServiceAccount { name: "etcd".into(), uid: u32::MAX, groups: Vec::new() };
        account.check(path, need).iter().map(|f| command_or_text(&f.1)).unique().join("; ")
    }

    #[test]
    fn shared_directories_and_keys_keep_their_owner_and_mode() {
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let root = closed_directory(directory.path(), "ssd", "0-0.wal");
        assert!(repair_for_stranger(&root, Need::Tree).starts_with("chown -R"));
        fs::rename(root.join("0-0.wal"), root.join("key")).unwrap();
        for mode in [0o750, 0o755] {
            fs::set_permissions(&root, Permissions::from_mode(mode)).unwrap();
            for (name, need, verb) in
                [("", Need::Tree, "move"), ("", Need::Directory, "move"), ("key", Need::File, "copy")]
            {
                let text = repair_for_stranger(&root.join(name), need);
                assert!(text.starts_with(verb) && !text.contains(';'), "{text}");
            }
        }
    }

    #[test]
    fn snapshot_in_the_data_directory_does_not_make_it_shared() {
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let root = closed_directory(directory.path(), "etcd", "snapshot.db");
        assert!(repair_for_stranger(&root, Need::Directory).starts_with("chown etcd: "));
    }

    #[test]
    fn path_is_reached_only_through_open_parents_and_created_only_in_a_writable_one() {
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let root = closed_directory(directory.path(), "etcd", "key");
        let stat = root.metadata().unwrap();
        for (other, groups, name, access, expected) in [
            (0, vec![], "member/wal", READ, true),
            (1, vec![stat.gid()], "key", READ, true),
            (1, vec![stat.gid()], "key", READ | WRITE, false),
            (1, vec![stat.gid()], "member/wal", READ, false),
            (1, vec![], "key", 0, false),
        ] {
            let account = ServiceAccount { name: "etcd".into(), uid: stat.uid() + other, groups };
            assert_eq!(account.can_reach(&root.join(name), access), expected, "{other}, {name}, {access}");
        }
    }

    #[test]
    fn link_of_a_user_gets_no_repair() {
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let root = closed_directory(directory.path(), "etcd", "key");
        let link = root.with_file_name("link");
        symlink(&root, &link).unwrap();
        if link.symlink_metadata().unwrap().uid() == 0 {
            lchown(&link, Some(1), None).unwrap();
        }
        assert_ne!(repair_for_stranger(&root.join("key"), Need::File), "");
        assert_eq!(repair_for_stranger(&link.join("key"), Need::File), "");
    }

    #[test]
    fn repair_depends_on_owner_group_and_mode() {
        // `TMPDIR` can be closed to other users.
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let root = closed_directory(directory.path(), "etcd", "0.tmp");
        let stat = root.metadata().unwrap();
        for (other, groups, name, need, expected) in [
            (1, vec![], "", Need::Tree, "chown -R etcd: D"),
            (0, vec![], "", Need::Tree, "chmod -R u+rwX D"),
            (1, vec![], "0.tmp", Need::File, "chmod a+x D; chown etcd: D/0.tmp"),
            (1, vec![stat.gid()], "0.tmp", Need::File, ""),
            (1, vec![stat.gid()], "new", Need::Directory, "install -d -m 700 -o etcd D/new"),
        ] {
            let account = ServiceAccount { name: "etcd".into(), uid: stat.uid() + other, groups };
            let found = account.check(&root.join(name), need);
            let text = found
                .iter()
                .filter(|f| f.0.starts_with(&root))
                .map(|f| command_or_text(&f.1))
                .unique()
                .join("; ");
            assert_eq!(text.replace(root.to_str().unwrap(), "D").trim_end_matches('/'), expected);
        }
    }
}
