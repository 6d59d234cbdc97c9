//! Keeps root's passwords and tokens from the user that has run sudo.
//!
//! That user may have the right to run only one command, and can take the port of a server that is down.
//! TLS does not change the rule: the same user can have a certificate of the CA.

use std::fs::{File, Metadata};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;

use itertools::Itertools;

use super::files::HostFiles;
use super::process::trust::UntrustedServer;
use super::sockets::{is_address_in_use, server_user};
use crate::host::process::trust::is_configured_user;
use crate::os::{IS_LINUX, is_own_user};

/// The bits of a mode for the group and for others.
const READ: u32 = 0o044;
const SEARCH: u32 = 0o011;

/// The user that has started etcdtop with the rights of another user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SudoCaller {
    uid: u32,
}

impl SudoCaller {
    /// Returns `None` without sudo, run0, pkexec or doas. Only Linux shows the user of a server.
    pub fn find() -> Option<Self> {
        if !IS_LINUX {
            return None;
        }
        let account =
            ["SUDO_UID", "PKEXEC_UID", "DOAS_USER"].iter().find_map(|name| std::env::var(name).ok())?;
        let uid = match account.parse() {
            Ok(uid) => uid,
            Err(_) => HostFiles::this().accounts().uid_of(&account)?,
        };
        if is_own_user(uid) { None } else { Some(Self { uid }) }
    }

    /// Returns whether the modes prove that the caller can read an open file. Groups and ACLs prove nothing.
    pub fn can_read(self, file: &File) -> bool {
        // The caller may change a link in the path that was opened.
        let Ok(path) = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())) else {
            return false;
        };
        // A pipe has no directory.
        let mut directories = path.ancestors().skip(1).filter(|directory| directory.is_absolute());
        file.metadata().is_ok_and(|file| self.has_right(&file, READ))
            && directories.all(|directory| directory.metadata().is_ok_and(|d| self.has_right(&d, SEARCH)))
    }

    fn has_right(self, file: &Metadata, bits: u32) -> bool {
        file.uid() == self.uid || file.mode() & bits == bits
    }

    /// Fails if the caller controls the processes of `uid`, and that is not the configured user of etcd.
    pub fn check_user(self, uid: u32) -> Result<(), UntrustedServer> {
        let host = HostFiles::this();
        if (uid == self.uid || self.has_subordinate_id(&host, uid)) && !is_configured_user(&host, uid) {
            return Err(UntrustedServer::SudoCaller(self.uid));
        }
        Ok(())
    }

    /// Does the same for the server of an open connection. It reads `/proc`, so it can block.
    pub fn check_connection(self, client: SocketAddr, server: SocketAddr) -> Result<(), UntrustedServer> {
        match server_user(client, server) {
            Ok(Some(uid)) => self.check_user(uid),
            // `/proc` can skip a socket while others close.
            Ok(None) if !is_address_in_use(server) => Ok(()),
            _ => Err(UntrustedServer::MayBeSudoCaller),
        }
    }

    /// The containers of a user run with these ids.
    fn has_subordinate_id(self, host: &HostFiles, uid: u32) -> bool {
        let accounts = host.accounts();
        let own_name = std::env::var("SUDO_USER").ok();
        for line in host.read("/etc/subuid").unwrap_or_default().lines() {
            let Some((account, first, count)) = line.split(':').next_tuple() else { continue };
            let (Ok(first), Ok(count)) = (first.parse::<u32>(), count.parse()) else { continue };
            // `/etc/passwd` lacks the accounts of a directory service.
            let is_own = own_name.as_deref() == Some(account) || accounts.uid_of(account) == Some(self.uid);
            if is_own && (first..first.saturating_add(count)).contains(&uid) {
                return true;
            }
        }
        false
    }
}
