//! Tests whether the condition in etcd's last error holds now. A log line is about the past.
//!
//! | the error is about | it holds if | it is gone if |
//! |---|---|---|
//! | a permission | `file_access.rs` finds the file | the user of its unit may use each path |
//! | space | the disk lacks inodes, or space for a WAL segment | there is space for two segments |
//! | a read-only disk | the mount is read-only | the mount is writable |
//! | a port or a lock | `conflicts.rs` finds the process | no socket has the port, and no process the lock |
//! | an address | the host lacks it | the host has it, or the settings no longer do |
//! | a missing file | a setting names it, and it is missing | it exists |
//! | a missing WAL | | the data directory has valid data |
//! | the dates of its certificate | they exclude the present time | the file is valid, and newer than the error |
//!
//! Each other case is untested. So is a condition that only the process of etcd can see: a quota, an ACL,
//! SELinux, the sandbox of a unit, or the network of a container.
//!
//! Example: etcd starts before its disk is mounted, and may not write to the mount point, which belongs to root.
//! The disk is mounted later, and its directory belongs to the user of etcd. The condition is gone.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use rustix::fs::{StatVfsMountFlags, statvfs};

use crate::host::data::directory::{DataDir, is_wal_in_use, wal_directory};
use crate::host::discovery::settings_source::settings_changed_at;
use crate::host::files::{HostFiles, free_space, is_absent, lacks_inodes, modified_at};
use crate::host::inspect::conflicts::listen_addresses;
use crate::host::inspect::file_access::{is_file_of_setting, user_with_access};
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::unit::unit_values;
use crate::host::sockets::{is_conflict, own_addresses, tcp_sockets};
use crate::model::Bytes;
use crate::model::host::WAL_SEGMENT;
use crate::model::host::local_etcd::{CertificateRole, LocalEtcd, Retest};
use crate::model::installation::InstallationKind;
use crate::model::log::{Cause, LogError};
use crate::model::text::quoted_path;

/// etcd allocates its next WAL segment in advance.
const SPACE_FOR_START: Bytes = Bytes(2 * WAL_SEGMENT.0);

pub(super) fn retest(host: &HostFiles, setup: &EtcdSetup, etcd: &LocalEtcd, now: Timestamp) -> Retest {
    let Some(log) = &etcd.log else { return Retest::Untested };
    let Some(error) = log.final_error() else { return Retest::Untested };
    let test = ErrorTest { host, setup, etcd, error, failed_at: log.failed_at() };
    test.run(now).unwrap_or_default()
}

fn holds(fact: impl Into<String>) -> Retest {
    Retest::Holds(fact.into().into())
}

fn gone(fact: impl Into<String>) -> Retest {
    Retest::Gone(fact.into().into())
}

/// A method returns `None` if this host cannot tell.
struct ErrorTest<'a> {
    host: &'a HostFiles,
    setup: &'a EtcdSetup,
    etcd: &'a LocalEtcd,
    error: &'a LogError,
    failed_at: Option<Timestamp>,
}

impl ErrorTest<'_> {
    fn run(&self, now: Timestamp) -> Option<Retest> {
        match self.error.known? {
            Cause::NoPermission => self.test_permission(),
            Cause::DiskFull => self.test_space(),
            Cause::DiskFails => self.test_mount(),
            Cause::PortInUse => self.test_port(),
            Cause::DataInUse => self.test_lock(),
            Cause::AddressMissing => self.test_address(),
            Cause::MissingFile => self.test_file(),
            Cause::AlreadyBootstrapped | Cause::NoPeerToJoin => self.test_wal(),
            Cause::OwnCertificateInvalid => self.test_certificate(now),
            _ => None,
        }
    }

    fn says(&self, words: &str) -> bool {
        self.error.quote.raw().to_lowercase().contains(words)
    }

    /// Returns the paths in the error, as the host sees them. `None` if the host lacks one, or its mount hangs.
    fn paths(&self) -> Option<Vec<PathBuf>> {
        // A long quote lacks its middle.
        if self.error.words().any(|word| word.starts_with('/') && word.contains("...")) {
            return None;
        }
        let words = self.error.words().filter(|word| word.starts_with('/'));
        words
            .map(|word| self.setup.host_path(word.as_ref()).filter(|p| self.host.checked_path(p).is_ok()))
            .collect()
    }

    /// Returns the nearest existing parent of each path in the error, or else of the directories of the data.
    fn disks(&self) -> Option<Vec<PathBuf>> {
        let mut paths = self.paths()?;
        if paths.is_empty() {
            paths.push(self.setup.path("data-dir")?);
            paths.extend(self.setup.path("wal-dir"));
        }
        paths.iter().map(|path| path.ancestors().find(|p| self.host.exists(p)).map(Path::to_owned)).collect()
    }

    /// Returns whether the unit has one of these settings. The files may then look different to etcd.
    fn has_sandbox(&self, keys: &[&str]) -> bool {
        let mut values = keys.iter().filter_map(|key| unit_values(self.host, key).pop());
        values.any(|value| !["", "no", "false", "off"].contains(&value.as_str()))
    }

    fn test_permission(&self) -> Option<Retest> {
        if self.etcd.obstacles.denied_file.is_some() {
            return None;
        }
        let paths = self.paths()?;
        let is_home =
            paths.iter().any(|path| ["/home", "/root", "/run/user"].iter().any(|p| path.starts_with(p)));
        let is_hidden = self.has_sandbox(&["InaccessiblePaths", "RootDirectory"])
            || is_home && self.has_sandbox(&["ProtectHome"]);
        // "Operation not permitted" is not about owner and mode.
        if !self.says("permission denied") || is_hidden || self.etcd.obstacles.has_selinux {
            return None;
        }
        let user = user_with_access(self.host, self.setup, &paths)?;
        Some(gone(format!("its user {user} has the permission for {}", quoted_path(paths.first()?))))
    }

    fn test_space(&self) -> Option<Retest> {
        let mut least = None;
        for disk in self.disks()? {
            let path = self.host.path(disk);
            if lacks_inodes(&path) {
                return Some(holds("its disk is full, with no free inode"));
            }
            least = least.into_iter().chain([free_space(&path)?]).min();
        }
        let free = least?;
        if free < WAL_SEGMENT {
            return Some(holds(format!(
                "its disk is full ({free} free, but a WAL file needs {WAL_SEGMENT})"
            )));
        }
        if free < SPACE_FOR_START || self.says("quota exceeded") {
            return None;
        }
        Some(gone(format!("its disk has {free} free")))
    }

    fn test_mount(&self) -> Option<Retest> {
        let disks = self.disks()?;
        for disk in &disks {
            if statvfs(self.host.path(disk)).ok()?.f_flag.contains(StatVfsMountFlags::RDONLY) {
                return Some(holds(format!("{} is on a read-only mount", quoted_path(disk))));
            }
        }
        let has_own_mounts =
            !matches!(self.setup.kind, InstallationKind::Systemd | InstallationKind::Process)
                || self.has_sandbox(&[
                    "ProtectSystem",
                    "ProtectHome",
                    "ReadOnlyPaths",
                    "DynamicUser",
                    "RootDirectory",
                ]);
        if has_own_mounts || !self.says("read-only file system") {
            return None;
        }
        Some(gone(format!("{} is on a writable mount", quoted_path(disks.first()?))))
    }

    /// Returns the address in the error, if etcd uses the network of the host.
    fn address(&self) -> Option<SocketAddr> {
        if !self.setup.has_host_network() {
            return None;
        }
        self.error.words().find_map(|word| word.parse().ok())
    }

    fn test_settings(&self, address: SocketAddr) -> Option<Retest> {
        let is_changed = settings_changed_at(self.host)? > self.failed_at?;
        if !is_changed || listen_addresses(self.setup).contains(&address) {
            return None;
        }
        Some(gone(format!("its settings do not have {address}")))
    }

    fn test_port(&self) -> Option<Retest> {
        let address = self.address()?;
        // The local end of an outgoing connection can have the port too.
        let process = self.host.path("/proc/self");
        if !process.join("net/tcp").exists()
            || tcp_sockets(&process).iter().any(|s| is_conflict(s.local, address))
        {
            return self.test_settings(address);
        }
        Some(gone(format!("{address} is free")))
    }

    fn test_lock(&self) -> Option<Retest> {
        let data = DataDir::from_setup(self.host, self.setup)?;
        if data.is_database_open().ok()?
            || is_wal_in_use(&wal_directory(self.host, self.setup, &data)).ok()?
        {
            return None;
        }
        Some(gone("no process has locked its data"))
    }

    fn test_address(&self) -> Option<Retest> {
        let address = self.address()?;
        if let Some(result) = self.test_settings(address) {
            return Some(result);
        }
        let ip = address.ip();
        let own = own_addresses(&self.host.path("/proc/self"));
        if own.is_empty() || ip.is_unspecified() {
            return None;
        }
        if own.contains(&ip) {
            return Some(gone(format!("the host has the address {ip}")));
        }
        Some(holds(format!("the host does not have its address {ip}")))
    }

    fn test_file(&self) -> Option<Retest> {
        let [path] = &self.paths()?[..] else { return None };
        // The user may have corrected the path since.
        if !is_file_of_setting(self.setup, path) {
            return None;
        }
        if is_absent(&self.host.path(path)) {
            return Some(holds(format!("its file {} is missing", quoted_path(path))));
        }
        if !self.host.exists(path) || self.has_sandbox(&["ProtectHome", "InaccessiblePaths", "RootDirectory"])
        {
            return None;
        }
        Some(gone(format!("{} exists", quoted_path(path))))
    }

    /// etcd logs these errors only if it finds no WAL. A distribution has its own reasons.
    fn test_wal(&self) -> Option<Retest> {
        if self.setup.kind.is_managed() || !self.etcd.repair.as_ref()?.own.data.is_good() {
            return None;
        }
        Some(gone(format!("{} has its data", quoted_path(&self.setup.path("data-dir")?))))
    }

    fn test_certificate(&self, now: Timestamp) -> Option<Retest> {
        let file = self.etcd.certificates.iter().find(|file| file.role == CertificateRole::Server)?;
        let (path, end) = (&file.path, file.not_after.strftime("%F"));
        if file.not_after <= now {
            return Some(holds(format!("its certificate {path} expired on {end}")));
        }
        // An older file was valid then too, so the error is about another certificate, such as that of the CA.
        if file.not_before > now || modified_at(&self.host.path(path.raw()))? <= self.failed_at? {
            return None;
        }
        Some(gone(format!("its certificate {path} is valid until {end}")))
    }
}

#[cfg(test)]
mod tests;
