//! Describes the paths, addresses and settings in an error of etcd: owner, mode, free space, listener or value.

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use itertools::Itertools;
use procfs_core::FromRead;
use procfs_core::process::MountInfos;
use rustix::fs::statvfs;

use super::files::{HostFiles, resolve};
use super::inspect::EtcdSetup;
use super::process::HostProcess;
use super::sockets::{is_own_address, tcp_sockets};
use crate::model::UntrustedText;
use crate::model::log::LogError;
use crate::model::messages::Remedy;
use crate::model::text::{quoted_path, shortened};
use crate::model::units::thousands;
use crate::snapshot::DirectorySpace;

const MAX_LINES: usize = 5;
const MAX_VALUE_CHARS: usize = 300;

impl HostFiles {
    /// Returns one line for each path, address and setting in the error, or in the advice for it.
    pub(super) fn describe_mentions(&self, setup: &EtcdSetup, error: &LogError) -> Vec<UntrustedText> {
        let advice = match error.known.map(|cause| cause.row().remedy) {
            Some(Remedy::OnHost(text) | Remedy::Flags(text, _)) => text,
            _ => "",
        };
        let words = [error.quote.raw(), advice]
            .into_iter()
            .flat_map(|text| text.split([' ', '"', '\'', ',', ';', '(', ')', '=']));
        let lines = words.map(|word| word.trim_end_matches([':', '.'])).unique().filter_map(|word| {
            if let Some(name) = word.strip_prefix("--") {
                describe_setting(setup, name)
            } else if word.starts_with('/') {
                self.describe_path(&setup.host_path(word.as_ref())?)
            } else {
                self.describe_address(setup, word.parse().ok()?)
            }
        });
        lines.take(MAX_LINES).map(UntrustedText::new).collect()
    }

    /// Describes the nearest parent if the path does not exist.
    fn describe_path(&self, path: &Path) -> Option<String> {
        let (found, stat) = path.ancestors().find_map(|p| Some((p, self.path(p).metadata().ok()?)))?;
        let name = match quoted_path(found) {
            parent if found != path => format!("{} does not exist; {parent}", quoted_path(path)),
            name => name,
        };
        let passwd = self.read("/etc/passwd").unwrap_or_default();
        let uid = stat.uid().to_string();
        let user = passwd
            .lines()
            .find(|line| line.split(':').nth(2) == Some(&uid))
            .and_then(|line| line.split(':').next());
        let mut line = format!("{name}: owner {}, mode {:o}", user.unwrap_or(&uid), stat.mode() & 0o777);
        let mounts = MountInfos::from_read(self.read("/proc/self/mountinfo").unwrap_or_default().as_bytes());
        let real = resolve(found);
        let mounts = mounts.into_iter().flatten().filter(|mount| real.starts_with(&mount.mount_point));
        if let Some(mount) = mounts.max_by_key(|mount| mount.mount_point.as_os_str().len()) {
            let access = if mount.mount_options.contains_key("ro") { ", read-only" } else { "" };
            line += &format!("; on {} ({}{access})", quoted_path(&mount.mount_point), mount.fs_type);
        }
        let space = statvfs(self.path(found)).ok()?;
        let inodes = if space.f_files > 0 {
            format!(" and {} inodes", thousands(space.f_favail))
        } else {
            String::new()
        };
        Some(format!("{line}, {}{inodes} free", DirectorySpace::from(space).free))
    }

    fn describe_address(&self, setup: &EtcdSetup, address: SocketAddr) -> Option<String> {
        if setup.containers.iter().any(|container| !container.has_host_network) {
            return None;
        }
        if !address.ip().is_unspecified()
            && !address.ip().is_loopback()
            && !is_own_address(&address.ip().to_string())
        {
            return Some(format!("{address}: this host does not have that address"));
        }
        let is_same = |local: SocketAddr| {
            local.ip() == address.ip() || local.ip().is_unspecified() || address.ip().is_unspecified()
        };
        let sockets = tcp_sockets(&self.path("/proc/self"));
        let Some(socket) =
            sockets.iter().find(|s| s.is_listening && s.local.port() == address.port() && is_same(s.local))
        else {
            return Some(format!("{address}: nothing listens there now"));
        };
        let processes = HostProcess::find_in(&self.path("/proc"), |_| true);
        let process = processes.iter().find(|p| p.sockets().contains(&socket.inode))?;
        Some(format!("{address}: process {} ({}) listens there", process.pid, process.name))
    }
}

/// A token can be a secret.
fn describe_setting(setup: &EtcdSetup, name: &str) -> Option<String> {
    let value = setup.settings.get(name).filter(|_| !name.contains("token") && !name.contains("password"))?;
    Some(format!("--{name} is {}", shortened(value, MAX_VALUE_CHARS)))
}
