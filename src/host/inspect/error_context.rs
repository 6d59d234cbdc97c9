//! Describes the paths and addresses in an error of etcd: owner, mode, free space or listener.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use itertools::Itertools;
use procfs_core::FromRead;
use procfs_core::process::MountInfos;
use rustix::fs::statvfs;

use crate::host::files::{HostFiles, resolve};
use crate::host::process::procfs::HostProcess;
use crate::host::settings::setup::EtcdSetup;
use crate::host::sockets::{is_conflict, is_own_address, listening_sockets, own_addresses};
use crate::model::UntrustedText;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::text::quoted_path;
use crate::model::units::thousands;
use crate::snapshot::DirectorySpace;

const MAX_LINES: usize = 5;
const MAX_ADDRESSES: usize = 4;

/// Adds one line for each path and address in the exit error.
pub(super) fn with_error_context(host: &HostFiles, setup: &EtcdSetup, etcd: LocalEtcd) -> LocalEtcd {
    let Some(error) = etcd.log.as_ref().and_then(|log| log.exit_error.as_ref()) else { return etcd };
    let lines = error.words().filter_map(|word| {
        if word.starts_with('/') {
            describe_path(host, &setup.host_path(word.as_ref())?)
        } else {
            describe_address(host, setup, word.parse().ok()?)
        }
    });
    let error_context = lines.unique().take(MAX_LINES).map(UntrustedText::new).collect();
    LocalEtcd { error_context, ..etcd }
}

/// Describes the nearest parent if the path does not exist.
fn describe_path(host: &HostFiles, path: &Path) -> Option<String> {
    host.checked_path(path).ok()?;
    let (found, stat) = path.ancestors().find_map(|p| Some((p, host.path(p).metadata().ok()?)))?;
    let name = match quoted_path(found) {
        parent if found != path => format!("{} does not exist; {parent}", quoted_path(path)),
        name => name,
    };
    let owner = host.accounts().name_or_id(stat.uid());
    let mut line = format!("{name}: owner {owner}, mode {:o}", stat.mode() & 0o777);
    let mounts = MountInfos::from_read(host.read("/proc/self/mountinfo").unwrap_or_default().as_bytes());
    let real = resolve(found);
    let mounts = mounts.into_iter().flatten().filter(|mount| real.starts_with(&mount.mount_point));
    if let Some(mount) = mounts.max_by_key(|mount| mount.mount_point.as_os_str().len()) {
        let access = if mount.mount_options.contains_key("ro") { ", read-only" } else { "" };
        line += &format!("; on {} ({}{access})", quoted_path(&mount.mount_point), mount.fs_type);
    }
    let space = statvfs(host.path(found)).ok()?;
    let inodes =
        if space.f_files > 0 { format!(" and {} inodes", thousands(space.f_favail)) } else { String::new() };
    Some(format!("{line}, {}{inodes} free", DirectorySpace::from(space).free))
}

fn name_in_hosts_file(host: &HostFiles, address: IpAddr) -> Option<String> {
    let text = host.read("/etc/hosts").ok()?;
    let mut entries = text.lines().filter_map(|line| line.split_whitespace().next_tuple());
    entries.find(|(first, _)| first.parse() == Ok(address)).map(|(_, name)| name.into())
}

fn describe_address(host: &HostFiles, setup: &EtcdSetup, address: SocketAddr) -> Option<String> {
    if !setup.has_host_network() {
        return None;
    }
    let ip = address.ip();
    if !ip.is_unspecified() && !ip.is_loopback() && !is_own_address(&ip.to_string()) {
        let origin = name_in_hosts_file(host, ip).map(|name| format!("; /etc/hosts gives it to {name}"));
        let origin = origin.unwrap_or_default();
        let mut own = own_addresses(&host.path("/proc/self"));
        own.retain(|other| !other.is_loopback() && other.is_ipv4() == ip.is_ipv4());
        let own = if own.is_empty() {
            String::new()
        } else {
            format!(" (it has {})", own.iter().unique().take(MAX_ADDRESSES).join(", "))
        };
        return Some(format!("{address}: this host does not have that address{own}{origin}"));
    }
    let Some(socket) = listening_sockets(host).into_iter().find(|s| is_conflict(s.local, address)) else {
        return Some(format!("{address}: nothing listens there now"));
    };
    let processes = HostProcess::find_in(&host.path("/proc"), |_| true);
    let process = processes.iter().find(|p| p.sockets().contains(&socket.inode))?;
    Some(format!("{address}: process {} ({}) listens there", process.pid, process.name))
}
