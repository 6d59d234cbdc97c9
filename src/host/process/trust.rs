//! Decides which processes can be the etcd of this host.
//!
//! Any user and any pod can start a program with the name `etcd`, and choose its flags, its environment and
//! its files. So the rule uses only facts that root controls. A process is trusted in two cases:
//!
//! - It runs as a trusted user, and has the root file system of the host or a writable mount of the host's
//!   data directory.
//! - Docker or Podman has started it for root.
//!
//! The kernel shows these facts without `CAP_SYS_PTRACE`, so a timer decides as root does.
//! A fact that cannot be read confirms nothing.

use std::cell::OnceCell;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use procfs_core::process::MountInfo;

use super::procfs::{HostProcess, is_server_name};
use crate::host::discovery::distribution::stored_setups;
use crate::host::files::{HostFiles, resolve, resolve_unless_hung};
use crate::host::settings::unit::unit_user;
use crate::model::installation::InstallationKind;
use crate::os::mounts::{self, read_mounts};
use crate::os::{PathRule, is_caller};

/// Packages and k0s create these accounts. The API server has all rights in etcd.
const ACCOUNTS: [&str; 2] = ["etcd", "kube-apiserver"];
/// The container id follows, with the drivers cgroupfs and systemd.
/// Pods and the containers of other users are in other cgroups.
const ENGINE_CGROUPS: [&str; 4] =
    ["/docker/", "/system.slice/docker-", "/libpod_parent/libpod-", "/machine.slice/libpod-"];

/// The reason why etcdtop does not use a port.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UntrustedServer {
    #[error("another user (uid {0}) listens there")]
    User(u32),
    #[error("the etcd of a pod (process {0}) may listen there")]
    Pod(u32),
    #[error("/proc does not show which user listens there")]
    Unknown,
    #[error("the caller of sudo (uid {0}) listens there, and must not get this password")]
    SudoCaller(u32),
    #[error(
        "/proc does not show which user listens there, and the caller of sudo must not get this password"
    )]
    MayBeSudoCaller,
}

impl UntrustedServer {
    /// Returns the next steps.
    pub(crate) const fn remedy(&self) -> &'static [&'static str] {
        match self {
            Self::User(_) | Self::Pod(_) | Self::Unknown => {
                &["find the program with ss -ltxp", "stop it, or use --endpoints if it is your etcd"]
            }
            Self::SudoCaller(_) | Self::MayBeSudoCaller => &[
                "find the program with ss -ltxp",
                "if it is your etcd or tunnel, use a --password-file that you own",
            ],
        }
    }
}

/// The facts about this host that confirm a process.
pub(crate) struct HostTrust {
    host: HostFiles,
    proc: PathBuf,
    mounts: Vec<MountInfo>,
    /// Read on first use, because that searches all units of systemd.
    configured: OnceCell<ConfiguredTrust>,
}

/// The users and data directories that the stored settings and the distributions name.
struct ConfiguredTrust {
    /// The users of [`ACCOUNTS`] and of the unit, and the owners of the data directories.
    users: Vec<u32>,
    data_directories: Vec<DiskPath>,
}

impl ConfiguredTrust {
    fn read(host: &HostFiles, mounts: &[MountInfo]) -> Self {
        let mut trust = Self { users: configured_accounts(host), data_directories: Vec::new() };
        for directory in configured_directories(host) {
            trust.add_data_directory(&directory, mounts);
        }
        trust
    }

    fn add_data_directory(&mut self, directory: &Path, mounts: &[MountInfo]) {
        let member = directory.join("member");
        // Any user can create a missing directory in `/tmp`.
        let existing = member.ancestors().filter(|path| path.exists());
        let mut checked = existing.filter(|path| PathRule::Named.check_existing(path).is_ok());
        if mounts::is_responding(&member) {
            self.users.extend(checked.find_map(|path| Some(path.metadata().ok()?.uid())));
        }
        self.data_directories.extend(DiskPath::find(mounts, &resolve_unless_hung(directory)));
    }
}

/// A path from the root of its file system. It is the same in all containers.
#[derive(Debug, PartialEq, Eq)]
struct DiskPath {
    device: String,
    path: PathBuf,
}

impl DiskPath {
    fn find(mounts: &[MountInfo], path: &Path) -> Option<Self> {
        let mount = mount_of(mounts, path)?;
        let below = path.strip_prefix(&mount.mount_point).ok()?;
        Some(Self { device: mount.majmin.clone(), path: Path::new(&mount.root).join(below) })
    }

    fn is_writable_through(&self, mount: &MountInfo) -> bool {
        mount.majmin == self.device
            && mount.mount_options.contains_key("rw")
            && (self.path.starts_with(&mount.root) || Path::new(&mount.root).starts_with(&self.path))
    }
}

/// Returns the mount that contains a path without links.
pub(crate) fn mount_of<'a>(mounts: &'a [MountInfo], path: &Path) -> Option<&'a MountInfo> {
    let containing = mounts.iter().filter(|mount| path.starts_with(&mount.mount_point));
    containing.max_by_key(|mount| mount.mount_point.components().count())
}

/// Each network namespace has its own inode for this file. `ns/net` would need `CAP_SYS_PTRACE`.
fn network_id(process: &Path) -> Option<u64> {
    Some(process.join("net/dev").metadata().ok()?.ino())
}

impl HostTrust {
    pub(crate) fn read(host: &HostFiles) -> Self {
        let proc = host.path("/proc");
        Self {
            host: host.clone(),
            mounts: read_mounts(&proc.join("self")),
            proc,
            configured: OnceCell::new(),
        }
    }

    /// Also trusts the owner and the mounts of one more directory. The directory may have been deleted.
    pub(crate) fn with_data_directory(host: &HostFiles, directory: &Path) -> Self {
        let trust = Self::read(host);
        let mut configured = ConfiguredTrust::read(host, &trust.mounts);
        configured.add_data_directory(directory, &trust.mounts);
        Self { configured: configured.into(), ..trust }
    }

    fn configured(&self) -> &ConfiguredTrust {
        self.configured.get_or_init(|| ConfiguredTrust::read(&self.host, &self.mounts))
    }

    /// Returns whether the user is root, this user, the caller of sudo or the user of etcd.
    pub(crate) fn has_user(&self, uid: u32) -> bool {
        is_caller(uid) || self.configured().users.contains(&uid)
    }

    /// Returns all processes with the name of a server, by process id, and sets their `is_trusted`.
    pub(crate) fn servers(&self) -> Vec<HostProcess> {
        let mut processes = HostProcess::find_in(&self.proc, is_server_name);
        self.mark_trusted(&mut processes);
        processes
    }

    pub(super) fn mark_trusted(&self, processes: &mut [HostProcess]) {
        for process in processes {
            let is_of_host = self.has_user(process.uid) && self.has_host_files(process);
            process.is_trusted = (is_of_host || is_started_by_engine(process)) && !process.can_be_setuid();
        }
    }

    pub(crate) fn trusted_servers(&self) -> impl Iterator<Item = HostProcess> + use<> {
        self.servers().into_iter().filter(|process| process.is_trusted)
    }

    /// Returns whether the URLs of the process mean the same for etcdtop.
    pub(crate) fn has_host_network(&self, process: &HostProcess) -> bool {
        network_id(&process.directory)
            .is_some_and(|theirs| Some(theirs) == network_id(&self.proc.join("self")))
    }

    fn has_host_files(&self, process: &HostProcess) -> bool {
        let mounts = read_mounts(&process.directory);
        let root = Path::new("/");
        let has_root = DiskPath::find(&mounts, root)
            .is_some_and(|theirs| Some(theirs) == DiskPath::find(&self.mounts, root));
        if has_root {
            return true;
        }
        let directories = &self.configured().data_directories;
        directories.iter().any(|data| mounts.iter().any(|m| data.is_writable_through(m)))
    }
}

fn configured_accounts(host: &HostFiles) -> Vec<u32> {
    let (accounts, of_unit) = (host.accounts(), unit_user(host));
    ACCOUNTS.into_iter().chain(of_unit.as_deref()).filter_map(|account| accounts.uid_of(account)).collect()
}

fn configured_directories(host: &HostFiles) -> Vec<PathBuf> {
    let stored = stored_setups(host).filter_map(|setup| setup.path("data-dir"));
    stored.chain(data_directories().map(PathBuf::from)).map(|directory| host.path(directory)).collect()
}

/// Returns `None` below a directory such as `/tmp`, where any user can create the missing one.
fn appointed_owner(directory: &Path) -> Option<u32> {
    const OTHERS_WRITE: u32 = 0o002;
    mounts::check(directory).ok()?;
    let resolved = resolve(directory);
    for parent in directory.ancestors().skip(1).chain(resolved.ancestors().skip(1)) {
        if parent.metadata().ok()?.mode() & OTHERS_WRITE != 0 {
            return None;
        }
    }
    Some(resolved.metadata().ok()?.uid())
}

/// An image can have any user, but only for the main process of its container.
fn is_started_by_engine(process: &HostProcess) -> bool {
    let status = process.read("status");
    let is_main = status.lines().any(|line| line.starts_with("NSpid:") && line.ends_with("\t1"));
    let cgroups = process.read("cgroup");
    let mut paths = cgroups.lines().filter_map(|line| line.splitn(3, ':').nth(2));
    (is_main || process.uid == 0) && paths.any(is_engine_cgroup)
}

fn is_engine_cgroup(path: &str) -> bool {
    // A deeper cgroup is a pod of kind or k3d. crun adds `/container`.
    let mut ids = ENGINE_CGROUPS.iter().filter_map(|start| path.strip_prefix(start));
    ids.any(|id| !id.trim_end_matches("/container").contains('/'))
}

/// Returns the trusted etcd processes in the network of this host, by process id.
pub(crate) fn etcd_processes(host: &HostFiles) -> Vec<HostProcess> {
    let trust = HostTrust::read(host);
    trust.trusted_servers().filter(|p| p.name == "etcd" && trust.has_host_network(p)).collect()
}

/// Returns whether this host has settings of etcd, or runs one.
/// Unlike `ClientAccess::find`, it counts a container with a published port.
pub(crate) fn has_etcd(host: &HostFiles) -> bool {
    stored_setups(host).next().is_some()
        || HostTrust::read(host).trusted_servers().any(|p| p.is_lasting_server())
}

/// Returns whether root has chosen this user for etcd. Having run sudo does not count.
pub(crate) fn is_configured_user(host: &HostFiles, uid: u32) -> bool {
    configured_accounts(host).contains(&uid)
        || configured_directories(host).iter().any(|directory| appointed_owner(directory) == Some(uid))
        || etcd_processes(host).iter().any(|process| process.uid == uid && is_started_by_engine(process))
}

/// Checks that a server with this user can be the etcd of this host.
/// While etcd is down, any user can take its port.
pub(crate) fn check_server_user(host: &HostFiles, uid: u32) -> Result<(), UntrustedServer> {
    let trust = HostTrust::read(host);
    let mut processes = trust.servers();
    processes.retain(|process| process.uid == uid && trust.has_host_network(process));
    match processes.first() {
        _ if processes.iter().any(|process| process.is_trusted) => Ok(()),
        _ if !trust.has_user(uid) => Err(UntrustedServer::User(uid)),
        // Root in a pod has the uid of root.
        Some(process) if !process.can_be_setuid() => Err(UntrustedServer::Pod(process.pid)),
        // A tunnel, or the published port of a container.
        _ => Ok(()),
    }
}

/// Returns the devices with data of an etcd.
/// Only root can see the files of another user's process, so the usual directories count too.
pub(crate) fn etcd_devices(host: &HostFiles) -> Vec<u64> {
    let open = HostTrust::read(host).trusted_servers().flat_map(|process| process.open_files().collect_vec());
    let data = open.filter(|file| file.is_database() || file.is_wal()).map(|file| file.link);
    let paths = data_directories().map(|directory| host.path(directory)).chain(data);
    let paths = paths.filter(|path| mounts::is_responding(path));
    paths.filter_map(|path| Some(path.metadata().ok()?.dev())).unique().collect()
}

/// Returns the usual data directories of all kinds.
pub(crate) fn data_directories() -> impl Iterator<Item = &'static str> {
    InstallationKind::ON_HOSTS.into_iter().filter_map(|kind| kind.row().data_dir).unique()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const HOST: &str = "1 0 8:1 / / rw - ext4 /dev/sda1 rw";
    const CONTAINER: &str =
        "1 0 0:50 / / rw - overlay overlay rw\n2 1 8:1 /var/lib/kubelet/pods/a /var/lib/etcd rw - ext4 a rw";
    const POD: &str = "/kubepods.slice/kubepods-pod1.slice/docker-ab.scope";

    /// `pids` are the ids of the process in each namespace.
    /// `{data}` in `mounts` is the data directory of the host.
    fn is_trusted(uid: u32, pids: &str, mounts: &str, cgroup: &str) -> bool {
        let root = tempfile::tempdir().unwrap();
        let data = resolve(&root.path().join("var/lib/etcd"));
        for (name, text) in [
            ("etc/passwd", "www-data:x:33:33::/:\netcd:x:110:110::/:".to_owned()),
            ("etc/systemd/system/etcd.service", "User=998".into()),
            ("proc/self/mountinfo", HOST.into()),
            ("proc/7/comm", "etcd".into()),
            ("proc/7/stat", format!("7 (etcd) S{}", " 0".repeat(49))),
            ("proc/7/status", format!("Uid:\t{uid}\nNSpid:\t{pids}\nThreads:\t8\n")),
            ("proc/7/mountinfo", mounts.replace("{data}", data.to_str().unwrap())),
            ("proc/7/cgroup", format!("0::{cgroup}\n")),
        ] {
            let file = root.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }
        HostTrust::read(&HostFiles::tree(root.path(), "m1")).servers()[0].is_trusted
    }

    #[test]
    fn stored_settings_are_read_only_for_another_user() {
        let root = tempfile::tempdir().unwrap();
        let trust = HostTrust::read(&HostFiles::tree(root.path(), "m1"));
        assert!(trust.has_user(0));
        assert!(trust.configured.get().is_none());
        assert!(!trust.has_user(4_001));
        assert!(trust.configured.get().is_some());
    }

    #[test]
    fn only_facts_that_root_controls_confirm_a_process() {
        let with_data = format!("{CONTAINER}\n3 1 8:1 {{data}} /data rw - ext4 a rw");
        let with_host = format!("{CONTAINER}\n3 1 8:1 / /host ro - ext4 a rw");
        for (case, uid, pids, mounts, cgroup, expected) in [
            ("root", 0, "7", HOST, "/", true),
            ("the account etcd", 110, "7", HOST, "/", true),
            ("the user of the unit", 998, "7", HOST, "/", true),
            ("another system account", 33, "7", HOST, "/", false),
            ("mounts that cannot be read", 0, "7", "", "/", false),
            ("a pod", 0, "7\t1", CONTAINER, POD, false),
            ("a pod with the uid of etcd", 110, "7\t1", CONTAINER, POD, false),
            ("a pod that can read the host", 0, "7\t1", &with_host, POD, false),
            ("the static pod", 0, "7\t1", &with_data, POD, true),
            ("a user namespace with the data", 33, "7\t1", &with_data, "/", false),
            ("Docker", 4_001, "7\t1", CONTAINER, "/system.slice/docker-ab.scope", true),
            ("Docker with --init", 0, "7\t6", CONTAINER, "/docker/ab", true),
            ("Podman", 0, "7\t1", CONTAINER, "/machine.slice/libpod-ab.scope/container", true),
            ("a worker in a container", 33, "7\t21", CONTAINER, "/docker/ab", false),
            ("a pod of kind", 0, "7\t5\t1", CONTAINER, "/docker/ab/kubepods/cd", false),
            ("Docker of a user", 4_001, "7\t1", CONTAINER, "/user.slice/a:b:/docker/ab", false),
        ] {
            assert_eq!(is_trusted(uid, pids, mounts, cgroup), expected, "{case}");
        }
    }
}
