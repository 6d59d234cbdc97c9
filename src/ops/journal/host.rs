//! What a journal needs of this host: its files and their locks, the id of the host, and the user.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ring::digest::{SHA256, digest};
use rustix::io::Errno;

use crate::host::host_name;
use crate::model::text::{hex, printable};
use crate::model::{ClusterId, Order};
use crate::os::{Accounts, Directory, PathRule, files};

pub(super) fn path_of(directory: &Path, cluster: ClusterId) -> PathBuf {
    directory.join(format!("{cluster}.jsonl"))
}

pub(super) fn lock_of(directory: &Path, cluster: ClusterId) -> PathBuf {
    directory.join(format!("{cluster}.lock"))
}

/// Saving a snapshot has its own lock: it does not change the cluster and may run beside an operation.
pub(super) fn snapshot_lock_of(directory: &Path, cluster: ClusterId) -> PathBuf {
    directory.join(format!("{cluster}.snapshot.lock"))
}

/// Returns false if another process holds the lock.
/// It tries for half a second: a process that only checks the lock holds it for a moment.
pub(super) fn try_lock(lock: &File) -> io::Result<bool> {
    for _ in 0..10 {
        match rustix::fs::flock(lock, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(true),
            Err(Errno::WOULDBLOCK) => std::thread::sleep(Duration::from_millis(50)),
            Err(e) => return Err(e.into()),
        }
    }
    Ok(false)
}

pub(super) fn lock_holder(path: &Path) -> Option<String> {
    lock_holder_in(&Directory::with_rule(files::directory_of(path), PathRule::Own).ok()?, path)
}

/// Like [`lock_holder`], in a directory that is open.
pub(super) fn lock_holder_in(directory: &Directory, path: &Path) -> Option<String> {
    let lock = directory.open_own(path).ok()?;
    // A shared lock, so that two processes that only check do not see each other. It is released at once.
    let is_free = rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockShared).is_ok();
    if is_free {
        return None;
    }
    Some(printable(files::read_to_string(path).unwrap_or_default().trim()).into_owned())
}

/// Stands for a part of a host id that cannot be read.
const UNKNOWN: &str = "-";

/// Returns the name of this host, the id of its current boot, and the ids of its hardware.
/// On macOS it is only the name.
pub(super) fn host_id() -> String {
    let boot = read_id(Path::new("/proc/sys/kernel/random/boot_id"));
    if boot.is_empty() {
        return host_name();
    }
    let [uuid, address] = hardware_ids(Path::new("/"));
    format!("{} {boot} {uuid} {address}", host_name())
}

/// Returns whether two results of [`host_id`] are from one host, in the same boot or in another.
///
/// A clone of a virtual machine has all files of the original, whose operation may still run. Only its
/// hardware differs. Only root can read the UUID, so the ids that both sides have decide.
pub(super) fn is_same_host(a: &str, b: &str) -> bool {
    let known = a.split(' ').zip(b.split(' ')).filter(|(a, b)| *a != UNKNOWN && *b != UNKNOWN);
    match &known.map(|(a, b)| a == b).collect::<Vec<_>>()[..] {
        [true] => a == b,
        [true, true, ..] => true,
        [true, false, hardware @ ..] => !hardware.is_empty() && !hardware.contains(&false),
        _ => false,
    }
}

/// Returns the UUID and the MAC address as hashes, because recordings have them.
fn hardware_ids(root: &Path) -> [String; 2] {
    let uuid = read_id(&root.join("sys/class/dmi/id/product_uuid"));
    let address = first_mac_address(&root.join("sys/class/net")).unwrap_or_default();
    [uuid, address].map(|id| {
        if id.is_empty() { UNKNOWN.into() } else { hex(&digest(&SHA256, id.as_bytes()).as_ref()[..8]) }
    })
}

/// Network cards come first: bridges and tunnels come and go, and can have the same address on each clone.
fn first_mac_address(directory: &Path) -> Option<String> {
    let mut interfaces: Vec<_> = fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path()).collect();
    interfaces.order_by_cached_key(|path| {
        // In a container, `eth0` has no device.
        let is_ethernet = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"e"));
        // By length, so that a later `ens10` does not displace `ens5`.
        (!path.join("device").exists(), !is_ethernet, path.as_os_str().len(), path.clone())
    });
    let mut addresses = interfaces.iter().map(|path| read_id(&path.join("address")));
    addresses.find(|address| !address.trim_matches(['0', ':']).is_empty())
}

/// Returns an empty text if the file cannot be read.
fn read_id(path: &Path) -> String {
    files::read_to_string(path).unwrap_or_default().trim().to_owned()
}

/// Returns the user, and over SSH also the address of the client: `root from 10.0.0.7`.
pub(crate) fn current_user(env: &dyn Fn(&str) -> Option<String>) -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"].iter().find_map(|n| env(n).filter(|v| !v.is_empty()));
    let user = user.unwrap_or_else(|| account_name(rustix::process::getuid().as_raw()));
    match env("SSH_CONNECTION").and_then(|c| c.split(' ').next().map(str::to_owned)) {
        Some(address) => format!("{user} from {address}"),
        None => user,
    }
}

/// Returns a text such as `uid 1000` for an account without a name, as in many containers.
fn account_name(uid: u32) -> String {
    match Accounts::of_this_host().name_of(uid) {
        Some(name) => name.to_owned(),
        None if uid == 0 => "root".into(),
        None => format!("uid {uid}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_the_same_in_one_boot_or_on_the_same_hardware() {
        for (stored, is_same) in [
            ("cp1 boot uuid mac", true),
            ("cp1 boot uuid changed", true),
            ("cp1 earlier uuid mac", true),
            ("cp1 earlier - mac", true),
            ("cp1 earlier - -", false),
            ("cp1 other uuid clone", false),
            ("cp1 other clone mac", false),
            ("cp2 boot uuid mac", false),
            // Release 0.2.0 stored no hardware.
            ("cp1 boot", true),
            ("cp1 other", false),
            ("cp1", false),
        ] {
            assert_eq!(is_same_host(stored, "cp1 boot uuid mac"), is_same, "{stored}");
        }
        assert!(is_same_host("laptop", "laptop"));
    }

    #[test]
    fn hardware_ids_do_not_change_with_further_interfaces() {
        let root = tempfile::tempdir().unwrap();
        let ids_after = |file: &str, text: &str| {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            hardware_ids(root.path())
        };
        assert_eq!(ids_after("sys/class/net/lo/address", "00:00:00:00:00:00\n"), [UNKNOWN; 2]);
        let mut last = ids_after("sys/class/net/ens5/address", "52:54:00:00:00:01\n");
        for (file, is_same) in [
            ("sys/class/net/br0/address", true),
            ("sys/class/net/ens5/device", true),
            ("sys/class/net/ens10/device", true),
            ("sys/class/net/ens10/address", true),
            ("sys/class/net/ens5/address", false),
            ("sys/class/dmi/id/product_uuid", false),
        ] {
            let ids = ids_after(file, "52:54:00:00:00:02\n");
            assert_eq!(ids == last, is_same, "{file}");
            last = ids;
        }
    }

    #[test]
    fn account_has_its_name_or_else_its_id() {
        assert_eq!(account_name(0), "root");
        assert!(["daemon", "bin"].contains(&account_name(1).as_str()));
        assert_eq!(account_name(987_654_321), "uid 987654321");
    }
}
