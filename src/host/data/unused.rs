//! Finds data directories that etcd does not use: they were renamed, or `--data-dir` has changed.
//! It only reads.

use std::cmp::Reverse;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::directory::{DataDir, is_database_open, is_received_snapshot};
use crate::advice::installation::layout::USUAL_DATA_DIR;
use crate::host::discovery::distribution::stored_setups;
use crate::host::files::{HostFiles, file_name, modified_at, responding_entries};
use crate::host::settings::setup::EtcdSetup;
use crate::model::Order;
use crate::model::host::repair::NearbyData;
use crate::model::membership::MemberRecord;
use crate::os::mounts;
use crate::snapshot::{
    HistoryComparison, Snapshot, compare_history, is_compressed, newest_revision, read_wal_ids,
    stored_members,
};

/// The inode of a directory and the time of its creation. A rename keeps both.
/// A new directory can get the inode of a deleted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryStamp(u64, Option<SystemTime>);

impl DirectoryStamp {
    /// Returns `None` if the directory is missing or not accessible.
    pub fn read(path: &Path) -> Option<Self> {
        let stat = path.metadata().ok()?;
        Some(Self(stat.ino(), stat.created().ok()))
    }
}

/// Returns the data directory of the first etcd of this host.
/// `None` unless etcd runs with it: the settings can be newer than the process.
pub fn used_data_dir(host: &HostFiles) -> Option<PathBuf> {
    let data = DataDir::from_setup(host, &stored_setups(host).next()?)?;
    if !data.is_database_open().ok()? {
        return None;
    }
    Some(data.path)
}

/// Returns the former `member` directories in and next to `data`, `remembered` and the usual data
/// directory. They can be of any cluster.
pub(super) fn other_member_directories(
    host: &HostFiles,
    data: &DataDir,
    remembered: Option<&Path>,
) -> Vec<PathBuf> {
    let roots = [Some(data.path.clone()), remembered.map(Path::to_owned), Some(host.path(USUAL_DATA_DIR))];
    let roots = roots.into_iter().flatten().unique().collect_vec();
    let nearby =
        roots.iter().flat_map(|root| with_similar_names(root)).flat_map(|root| subdirectories(&root));
    let candidates = nearby.flat_map(|path| [path.join("member"), path]);
    let own = data.member().canonicalize().ok();
    candidates
        .filter(|path| is_unused(&path.join("snap/db")) && path.canonicalize().ok() != own)
        .unique_by(|path| path.canonicalize().ok())
        .collect()
}

/// Returns the directories with `member/wal` beside `data` and one level below it, the highest revision first.
pub(super) fn nearby_data(data: &DataDir) -> Vec<NearbyData> {
    let mut directories = data.path.parent().map_or_default(subdirectories);
    directories.extend(subdirectories(&data.path));
    let mut found = Vec::new();
    for mut path in directories {
        // The parent of `data` can be a data directory itself.
        if path.ends_with("member") {
            path.pop();
        }
        if path != data.path {
            found.extend(read_nearby_data(DataDir { path }));
        }
    }
    found.order_by_key(|data| Reverse((data.revision, data.written_at)));
    found
}

fn read_nearby_data(data: DataDir) -> Option<NearbyData> {
    let file = data.database();
    if !mounts::is_responding(&data.wal()) || !mounts::is_responding(&file) || !data.wal().is_dir() {
        return None;
    }
    let is_in_use = data.is_database_open().unwrap_or(false);
    let db = if is_unused(&file) { Snapshot::open(&file).ok() } else { None };
    let members = db.as_ref().and_then(|db| stored_members(db).ok()).unwrap_or_default();
    let member_id = read_wal_ids(&data.wal()).map(|(_, id)| id);
    Some(NearbyData {
        name: members.into_iter().find(|m| Some(m.id) == member_id).map(|m| m.name),
        revision: db.and_then(|db| newest_revision(&db).ok()),
        written_at: modified_at(&file),
        is_in_use,
        path: data.path,
    })
}

/// Returns the members from before the last reset of k3s or RKE2. Empty if there was none.
pub fn members_before_reset(setup: &EtcdSetup, data: &DataDir) -> Vec<MemberRecord> {
    if setup.kind.layout().launcher.as_ref().is_none_or(|launcher| launcher.reset_flag.is_none()) {
        return Vec::new();
    }
    let Some(file) = database_before_reset(data) else { return Vec::new() };
    Snapshot::open(&file).ok().and_then(|db| stored_members(&db).ok()).unwrap_or_default()
}

/// A reset renames the data directory to `etcd-old-TIME`.
fn database_before_reset(data: &DataDir) -> Option<PathBuf> {
    let prefix = format!("{}-old-", file_name(&data.path));
    let mut directories = subdirectories(data.path.parent()?);
    directories.retain(|path| file_name(path).starts_with(&prefix));
    directories.into_iter().map(|path| DataDir { path }.database()).filter(|file| is_unused(file)).max()
}

/// Returns whether the `member` directory `old` has writes that `new` lacks.
/// After a move to a new disk, it has none.
pub fn has_unique_writes(old: &Path, new: &Path) -> bool {
    if !mounts::is_responding(old) {
        return false;
    }
    let Ok(old) = Snapshot::open(&old.join("snap/db")) else { return false };
    let Ok(new) = Snapshot::open(&new.join("snap/db")) else { return false };
    if let Ok(old_revision) = newest_revision(&old)
        && let Ok(new_revision) = newest_revision(&new)
        && old_revision > new_revision
    {
        return true;
    }
    matches!(compare_history(&old, &new), Ok(HistoryComparison::DiffersAt(_)))
}

/// Returns `root`, and neighbours such as `/var/lib/etcd.old`.
fn with_similar_names(root: &Path) -> Vec<PathBuf> {
    let name = file_name(root);
    let mut found = root.parent().map_or_default(subdirectories);
    found.retain(|path| path != root && file_name(path).contains(&*name));
    found.insert(0, root.into());
    found
}

/// Returns no links, and nothing from a directory in which any user can create files.
fn subdirectories(path: &Path) -> Vec<PathBuf> {
    if !mounts::is_responding(path) || !path.metadata().is_ok_and(|stat| stat.mode() & 0o002 == 0) {
        return Vec::new();
    }
    responding_entries(path)
        .filter(|entry| entry.symlink_metadata().is_ok_and(|stat| stat.is_dir()))
        .collect()
}

/// Returns files such as `member/snap/db.bak`, and snapshots from the leader.
/// etcd's temporary files are valid, but incomplete.
pub(super) fn renamed_databases(data: &DataDir) -> Vec<PathBuf> {
    let mut files = responding_entries(&data.member().join("snap")).collect_vec();
    files.retain(|file| {
        let name = file_name(file);
        let is_renamed = name.starts_with("db") && name != "db" && !name.contains("tmp");
        (is_renamed || is_received_snapshot(file)) && is_unused(file)
    });
    files
}

fn is_unused(db: &Path) -> bool {
    mounts::is_responding(db)
        && db.symlink_metadata().is_ok_and(|stat| stat.is_file())
        && !is_compressed(db)
        && is_database_open(db).is_ok_and(|is_open| !is_open)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn renamed_directories_are_found_unless_any_user_could_have_made_them() {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::tree(root.path(), "m1");
        let renamed = [
            "/var/lib/etcd/default/member.bak",
            "/var/lib/etcd/default.old/member",
            "/var/lib/etcd.old/default/member",
        ];
        let others = ["/var/lib/etcd/default/member", "/var/lib/other/member", "/tmp/etcd.old/member"];
        for member in renamed.iter().chain(&others) {
            fs::create_dir_all(host.path(member).join("snap")).unwrap();
            fs::write(host.path(member).join("snap/db"), "").unwrap();
        }
        fs::set_permissions(host.path("/tmp"), fs::Permissions::from_mode(0o1777)).unwrap();
        symlink(host.path("/tmp/etcd.old"), host.path("/var/lib/etcd/link")).unwrap();
        let data = DataDir { path: host.path("/var/lib/etcd/default") };
        let found = other_member_directories(&host, &data, Some(&host.path("/tmp/etcd")));
        assert_eq!(found, renamed.map(|path| host.path(path)));
    }

    #[test]
    fn only_a_directory_that_a_reset_has_renamed_has_the_former_members() {
        let root = tempfile::tempdir().unwrap();
        let data = |name: &str| DataDir { path: root.path().join(name) };
        for name in ["etcd", "etcd-old-1799130063", "etcd-old-1799130157", "etcd.bak"] {
            fs::create_dir_all(data(name).member().join("snap")).unwrap();
            fs::write(data(name).database(), "").unwrap();
        }
        assert_eq!(database_before_reset(&data("etcd")), Some(data("etcd-old-1799130157").database()));
    }

    #[test]
    fn data_is_found_beside_the_data_directory_and_one_level_below_it() {
        let root = tempfile::tempdir().unwrap();
        let near = ["srv", "srv/a.etcd", "srv/etcd/b.etcd"].map(|path| root.path().join(path));
        let others = ["other", "srv/etcd", "srv/etcd/x/y", "srv/x/y"].map(|path| root.path().join(path));
        for path in near.iter().chain(&others) {
            fs::create_dir_all(path.join("member/wal")).unwrap();
        }
        fs::create_dir_all(root.path().join("srv/without-wal/member/snap")).unwrap();
        let found = nearby_data(&DataDir { path: root.path().join("srv/etcd") });
        assert_eq!(found.into_iter().map(|data| data.path).sorted().collect_vec(), near);
    }
}
