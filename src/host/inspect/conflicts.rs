//! Finds the process that has a port or a lock of etcd.
//!
//! The log of the member must complain about a port or a lock, and a process must still have it. If that
//! process is an etcd, it can be the member itself after a new start. So an etcd counts only if it is older
//! than the last failure in the log, or, for the lock of the db, if a second etcd has the data open.
//!
//! Example: the log ends with "address already in use" at 10:00. An etcd that has had the port since 9:00 is
//! the blocker. An etcd that has started at 10:01 is not.
//!
//! [`find_other_etcd`] covers a member that seems to respond, although no process has its db open.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use jiff::Timestamp;

use crate::host::data::directory::{DataDir, wal_directory};
use crate::host::discovery::distribution::stored_setups;
use crate::host::files::{HostFiles, entries, file_name, is_same_file};
use crate::host::log::sources::read_setup_log;
use crate::host::process::procfs::{HostProcess, OpenFile, is_server_name};
use crate::host::process::search::process_of;
use crate::host::process::trust::etcd_processes;
use crate::host::settings::reader::DEFAULT_CLIENT_URL;
use crate::host::settings::setup::EtcdSetup;
use crate::host::sockets::{is_conflict, listening_sockets};
use crate::model::Endpoint;
use crate::model::endpoint::Address;
use crate::model::host::local_etcd::BlockingProcess;
use crate::model::host::settings::DEFAULT_PEER_URL;
use crate::model::log::{Cause, LogEvent, LogReport};
use crate::model::units::time_between;
use crate::os::mounts;

/// The age of a process is known only in whole seconds.
const AGE_MARGIN: Duration = Duration::from_secs(2);

/// Returns `None` unless the log complains about a port or a lock, and another process still has it.
pub(super) fn find_blocker(host: &HostFiles, setup: &EtcdSetup, log: &LogReport) -> Option<BlockingProcess> {
    let cause = log.cause().filter(|c| matches!(c, Cause::PortInUse | Cause::DataInUse | Cause::DbLocked))?;
    let mut processes = HostProcess::find_in(&host.path("/proc"), |_| true);
    processes.retain(|p| p.pid != std::process::id());
    let files = locked_paths(host, setup);
    let (process, port) = if cause == Cause::PortInUse {
        let (listener, port) = find_listener(host, setup, &processes)?;
        (listener, Some(port))
    } else {
        let holder = processes.iter().find(|p| opened(p, &files).any(|file| has_lock(p, &file)))?;
        (holder, None)
    };
    // The member itself has them if its newest start has succeeded, or if it still loads its db.
    let is_other = if cause == Cause::DbLocked {
        processes
            .iter()
            .any(|p| p != process && is_server_name(&p.name) && opened(p, &files).next().is_some())
    } else {
        let failure = log.events.iter().rfind(|(_, event)| *event == LogEvent::Failed);
        failure.is_some_and(|(at, _)| process.age() > time_between(*at, Timestamp::now()) + AGE_MARGIN)
    };
    if is_server_name(&process.name) && !is_other {
        return None;
    }
    Some(blocker(process, port, cause))
}

/// Returns the process at a port of `setup`, if no etcd uses the data of `setup`.
/// Its responses say nothing about that data.
pub(super) fn find_other_etcd(
    host: &HostFiles,
    setup: &EtcdSetup,
    has_cluster_changed: bool,
) -> Option<BlockingProcess> {
    let data = DataDir::from_setup(host, setup)?;
    if !data.database().exists() || data.is_database_open().ok()? {
        return None;
    }
    let mut processes = HostProcess::find_in(&host.path("/proc"), |_| true);
    // In a crash loop, the member itself has its peer port for a moment.
    let own = process_of(host, setup, etcd_processes(host));
    processes.retain(|p| Some(p) != own.as_ref());
    let (process, port) = find_listener(host, setup, &processes)?;
    // Without one of these signs, the settings may be those of a package that is not in use.
    if !has_cluster_changed && read_setup_log(host, setup).ok()??.cause() != Some(Cause::PortInUse) {
        return None;
    }
    Some(blocker(process, Some(port), Cause::PortInUse))
}

/// Returns whether the first etcd of this host exits because another process has its port.
pub fn is_port_taken(host: &HostFiles) -> bool {
    stored_setups(host).next().is_some_and(|setup| find_other_etcd(host, &setup, false).is_some())
}

fn locked_paths(host: &HostFiles, setup: &EtcdSetup) -> Vec<PathBuf> {
    let Some(data) = DataDir::from_setup(host, setup) else { return Vec::new() };
    entries(&wal_directory(host, setup, &data)).chain([data.database()]).collect()
}

fn find_listener<'a>(
    host: &HostFiles,
    setup: &EtcdSetup,
    processes: &'a [HostProcess],
) -> Option<(&'a HostProcess, u16)> {
    if !setup.has_host_network() {
        return None;
    }
    let sockets = listening_sockets(host);
    listen_addresses(setup).into_iter().find_map(|address| {
        let socket = sockets.iter().find(|s| is_conflict(address, s.local))?;
        Some((processes.iter().find(|p| p.sockets().contains(&socket.inode))?, socket.local.port()))
    })
}

fn blocker(process: &HostProcess, port: Option<u16>, cause: Cause) -> BlockingProcess {
    BlockingProcess {
        pid: process.pid,
        name: process.name.as_str().into(),
        state: process.state(),
        port,
        cause,
    }
}

/// etcd accepts no other name than `localhost` in a URL at which it listens.
pub(super) fn listen_addresses(setup: &EtcdSetup) -> Vec<SocketAddr> {
    let settings = [
        ("listen-peer-urls", DEFAULT_PEER_URL),
        ("listen-client-urls", DEFAULT_CLIENT_URL),
        ("listen-client-http-urls", ""),
        ("listen-metrics-urls", ""),
    ];
    let urls = settings.into_iter().flat_map(|(name, default)| setup.settings.list(name, default));
    let mut addresses = Vec::new();
    for url in urls.filter_map(|url| Endpoint::parse(url).ok()) {
        if let Address::Tcp { host, port } = url.address() {
            addresses.push(SocketAddr::new(host.parse().unwrap_or(IpAddr::from([127, 0, 0, 1])), *port));
        }
    }
    addresses
}

fn opened(process: &HostProcess, paths: &[PathBuf]) -> impl Iterator<Item = OpenFile> {
    process.open_files().filter(|file| file.is_database() || file.is_wal()).filter(move |file| {
        let mut wanted = paths.iter().filter_map(|path| path.metadata().ok());
        mounts::is_responding(&file.link)
            && file.link.metadata().is_ok_and(|open| wanted.any(|other| is_same_file(&open, &other)))
    })
}

/// `/proc/locks` names the process that has taken a lock, which may have left it to a child.
fn has_lock(process: &HostProcess, file: &OpenFile) -> bool {
    process.read(&format!("fdinfo/{}", file_name(&file.link))).contains("\nlock:")
}
