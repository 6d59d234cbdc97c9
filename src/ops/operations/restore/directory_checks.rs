//! Checks the directories that a restore changes: the data directory, the WAL and the manifests.
//!
//! A restore writes the new data beside the old data, and then swaps them with renames. So it is blocked if:
//! - a directory is not writable, its parent is missing, or another restore uses it;
//! - the disk has no space for the snapshot and 128 MiB of WAL;
//! - `member`, `member/wal` or `member/snap` is a symlink or a mount point;
//! - the user is neither root nor the owner of the data;
//! - etcd could start with a WAL that the restore has not replaced.
//!
//! A data directory that is missing, empty, or not that of etcd only gets a warning.
//!
//! Example: the old data has `member/snap` but no `member/wal`, so etcd may keep its WAL elsewhere.
//! The restore is blocked until the user passes `--wal-dir`.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::check_list::RestoreChecks;
use super::target::MemberRestore;
use super::wal::{WalSetting, has_foreign_link};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::host::data::directory::{DataDir, is_wal_in_use, wal_files};
use crate::host::data::restore::{RestoreStage, resolve};
use crate::model::Bytes;
use crate::model::text::quoted_path;
use crate::ops::plan::PreflightCheck;
use crate::ops::plan::conditions::{Refusal, wait};
use crate::os::is_mount_root;
use crate::snapshot::{RESTORE_WAL_SIZE, Snapshot, spare_space, stored_members, writable_space};

fn make_writable() -> NextStep {
    Change::new("check the path, run as root, or mount its disk read-write").measured()
}

impl RestoreChecks {
    pub(super) fn check_data_dir(&mut self, restore: &MemberRestore) {
        let member = restore.data.member();
        // An interrupted restore can leave a file there. Only that restore may continue.
        let is_placeholder = member.symlink_metadata().is_ok_and(|stat| stat.is_file());
        if !is_placeholder {
            self.check_renames(restore);
        } else if restore.stage != RestoreStage::Prepared {
            self.block(
                format!("{} is a file that an interrupted restore has left", member.display()),
                harmless!("see its command")
                    .by_shell("etcdtop diagnose")
                    .only_if("to finish that restore")
                    .then(Change::new("keep etcd stopped and remove this file").only_if("to give it up")),
            );
        }
        self.check_data_path(restore);
        self.check_owner(restore);
    }

    /// Looks for signs of a wrong `--data-dir`.
    fn check_data_path(&mut self, restore: &MemberRestore) {
        let data = &restore.data.path;
        let directory = data.display();
        if data.join("snap/db").exists() {
            self.block(
                format!("{directory} is inside a data directory"),
                Change::new("use its parent as --data-dir").measured(),
            );
        } else if !data.parent().is_some_and(Path::exists) {
            self.block_missing_parent(data);
        } else if let Some(member) = &restore.untouched_member {
            self.warn(format!(
                "the etcd of this host uses {}. If you start etcd with {directory} while the old members \
                 run, two clusters accept writes",
                member.data.path.display()
            ));
        } else if !data.exists() {
            self.warn(format!(
                "{directory} does not exist, and gets the owner of its parent: check the path. If etcd \
                 runs as another user, first create the directory for that user"
            ));
        } else if !restore.data.member().exists() && restore.stage == RestoreStage::NotPrepared {
            self.warn(format!(
                "{directory} has no data of etcd: check that it is etcd's --data-dir. If etcd has a \
                 --wal-dir, this plan must name it"
            ));
        }
    }

    fn block_missing_parent(&mut self, directory: &Path) {
        self.block(
            format!("the parent of {} does not exist", directory.display()),
            harmless!("check the path, and that its disk is mounted"),
        );
    }

    fn check_owner(&mut self, restore: &MemberRestore) {
        let Ok(owner) = restore.data.owner() else { return };
        let user = rustix::process::geteuid();
        if user.is_root() || user.as_raw() == owner.uid {
            self.pass(format!("the new data will belong to user {} and group {}", owner.uid, owner.gid));
        } else {
            self.block(
                format!("the data must belong to user {}", owner.uid),
                harmless!("run as that user or as root"),
            );
        }
    }

    fn check_renames(&mut self, restore: &MemberRestore) {
        let member = restore.data.member();
        let device = restore.data.path.metadata().map(|stat| stat.dev()).ok();
        for path in [&member, &member.join("wal"), &member.join("snap")] {
            let is_link_or_other_disk =
                path.symlink_metadata().is_ok_and(|stat| !stat.is_dir() || Some(stat.dev()) != device);
            // A bind mount can have the same device.
            if is_link_or_other_disk || is_mount_root(path) {
                let reason = format!(
                    "{} is a symlink or a mount point, which a rename cannot replace",
                    path.display()
                );
                let replace =
                    Change::new("replace it by a directory with a copy of its files, while etcd is stopped");
                let next = replace.measured().then(
                    Change::new("remove a mount from fstab too, or the old files return at the next boot")
                        .measured(),
                );
                self.postponed.push(PreflightCheck::from_refusal(Refusal::new(reason, next)));
            }
        }
    }

    pub(super) fn check_wal_dir(&mut self, restore: &MemberRestore) {
        let named = restore.request.wal_dir.as_deref();
        if let Some(named) = named
            && has_foreign_link(named)
        {
            return self.block(
                format!("{} contains a symlink of another user", named.display()),
                harmless!("check the target of the symlink, and pass that path as --wal-dir"),
            );
        }
        match &restore.wal_setting {
            WalSetting::Unresolved(value) if named.is_none() => {
                return self.block(
                    format!("etcd runs with --wal-dir={value}, whose path on this host is unknown"),
                    harmless!("name that path with --wal-dir"),
                );
            }
            WalSetting::Unresolved(_) | WalSetting::Unknown => {}
            WalSetting::Default => self.compare_wal_with_settings(restore, &restore.data.wal()),
            WalSetting::Directory(configured) => self.compare_wal_with_settings(restore, configured),
        }
        match &restore.wal_dir {
            Some(wal) => self.check_separate_wal(restore, wal),
            None => self.check_default_wal(restore),
        }
    }

    /// With `--static-pods`, the restore itself starts etcd with these settings. So a difference blocks it.
    fn compare_wal_with_settings(&mut self, restore: &MemberRestore, configured: &Path) {
        let replaced = restore.wal();
        if configured == replaced {
            return;
        }
        let reason = format!(
            "the settings of etcd have the WAL in {}, not in {}",
            configured.display(),
            replaced.display()
        );
        self.block_or_warn(
            restore.request.moves_pods,
            reason,
            Change::new("remove --wal-dir, or correct the settings").measured(),
        );
    }

    /// Looks for signs that the WAL is not in `member/wal`.
    fn check_default_wal(&mut self, restore: &MemberRestore) {
        let MemberRestore { data, request, .. } = restore;
        if data.has_separate_wal(&restore.id.to_string()) {
            return self.block(
                "an earlier run of this restore had a separate WAL directory",
                Change::new("use the same --wal-dir").measured(),
            );
        }
        let has_manifest_default = request.moves_pods && restore.wal_setting == WalSetting::Default;
        if request.wal_dir.is_some() || has_manifest_default {
            return;
        }
        // A member that has lost its data leaves an empty db at each start.
        if restore.wal_setting == WalSetting::Default && has_no_members(data) {
            return;
        }
        let wal = data.wal();
        if data.member().join("snap").exists() && !wal.exists() {
            let default = harmless!("use --wal-dir={} if etcd has no such setting", quoted_path(&wal));
            let reason = "the old data has no WAL, so etcd may run with --wal-dir, and would start \
                with its old WAL";
            self.block(reason, harmless!("name that directory with --wal-dir").then(default));
        }
    }

    fn check_separate_wal(&mut self, restore: &MemberRestore, directory: &Path) {
        let wal = directory.display();
        if directory.starts_with(restore.data.member()) {
            return self.block(
                format!("{wal} is inside the data that is replaced"),
                Change::new("remove --wal-dir from the settings of etcd and from this command").measured(),
            );
        }
        if restore.untouched_member.as_ref().is_some_and(|member| resolve(&member.wal) == directory) {
            return self.block(
                format!("{wal} has the WAL of the member of this host, whose data is not replaced"),
                harmless!("name a new directory with --wal-dir"),
            );
        }
        if !directory.parent().is_some_and(Path::exists) {
            return self.block_missing_parent(directory);
        }
        if matches!(is_wal_in_use(directory), Ok(true)) && matches!(restore.data.is_in_use(), Ok(false)) {
            return self.block(
                format!("an etcd with another data directory uses {wal}"),
                harmless!("check --wal-dir")
                    .then(Change::new("stop that etcd").only_if("if the path is right")),
            );
        }
        let must_prepare = restore.stage == RestoreStage::NotPrepared;
        if must_prepare && wal_files(directory).unwrap_or_default().is_empty() {
            self.warn(format!("{wal} has no WAL: check that it is etcd's --wal-dir"));
        }
        self.pass(format!("the WAL in {wal} is replaced too"));
        if must_prepare {
            self.check_space(restore, directory, Bytes(0));
        }
    }

    /// The real run would find these problems only in the middle of its steps.
    pub(super) fn check_write_access(&mut self, restore: &MemberRestore) {
        let data = &restore.data;
        let pods = &restore.request.pods;
        let moves_pods = restore.request.moves_pods && pods.running.exists();
        let mut directories = vec![&data.path];
        directories.extend(&restore.wal_dir);
        if moves_pods {
            directories.extend([&pods.running, &pods.stopped]);
        }
        for directory in directories {
            if let Err(reason) = writable_space(directory) {
                return self.block(reason.to_string(), make_writable());
            }
        }
        if moves_pods && device_of(&pods.running) != device_of(&pods.stopped) {
            let from = pods.running.display();
            let to = pods.stopped.display();
            self.block_until_stopped(
                format!(
                    "{from} and {to} are on different file systems, so a rename cannot move the manifests"
                ),
                restore.advice_to_stop_pods(None),
            );
        }
        match data.check_start(&restore.id.to_string()) {
            Ok(()) => {}
            Err(e) if e.kind() == ErrorKind::WouldBlock => self.block(Self::LOCKED, wait()),
            Err(e) => self.block(format!("{}: {e}", data.path.display()), make_writable()),
        }
    }

    /// A restore can be the last way to a working cluster, so only a lack of the space that it really needs
    /// blocks it.
    pub(super) fn check_space(&mut self, restore: &MemberRestore, directory: &Path, db_size: Bytes) {
        // `check_write_access` reports the error.
        let Ok(space) = writable_space(directory) else { return };
        let directory = directory.display();
        let free = space.free;
        let needed = Bytes(db_size.0.saturating_add(RESTORE_WAL_SIZE.0));
        if free < needed {
            let reason = format!(
                "{directory} has {free} free, and the restore needs {needed}, of which the WAL takes \
                 {RESTORE_WAL_SIZE}"
            );
            let mut advice = format!("free {} on that disk", needed.saturating_sub(free));
            // A recovery reads the old data.
            if !restore.request.is_recovery() && !restore.data.is_in_use().unwrap_or(true) {
                advice += ", or move the old data to another disk";
            }
            let next = Change::new(advice)
                .measured()
                .then(harmless!("look for files of failed restores in restore-*/partial-* there"));
            return self.block(reason, next);
        }
        let left = free.saturating_sub(needed);
        if left < spare_space(needed) {
            self.warn(format!(
                "only {left} stay free in {directory}, and etcd stops when its disk is full: free \
                 space soon"
            ));
        } else {
            self.pass(format!("the disk of {directory} has space for {needed}"));
        }
    }
}

fn has_no_members(data: &DataDir) -> bool {
    Snapshot::open(&data.database())
        .is_ok_and(|db| stored_members(&db).is_ok_and(|members| members.is_empty()))
}

/// Returns the device of the path, or of its nearest parent that exists.
fn device_of(path: &Path) -> Option<u64> {
    path.ancestors().find_map(|p| p.metadata().ok()).map(|stat| stat.dev())
}
