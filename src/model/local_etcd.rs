//! The evidence about the etcd of this host, which needs no response from it.

use std::net::IpAddr;
use std::path::PathBuf;

use jiff::Timestamp;

use super::endpoint::Endpoint;
use super::holder::Holder;
use super::ids::{Bytes, ClusterId, MemberId, RaftIndex, Revision, Term};
use super::installation::Installation;
use super::installation::container::ContainerProblem;
use super::installation::supervisor::SupervisorReport;
use super::log::LogReport;
use super::member::MemberView;
use super::next_step::NextStep;
use super::repair::RepairEvidence;
use super::settings::{SettingsReport, covers};
use super::text::{UntrustedText, quoted_path};

/// Settings, files and log of the etcd of this host, running or not.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools)] // independent facts
pub struct LocalEtcd {
    pub name: UntrustedText,
    pub peer_urls: Vec<UntrustedText>,
    /// URLs in `--initial-cluster`.
    pub initial_peer_urls: Vec<UntrustedText>,
    /// `None` if the user has selected the cluster. The same URL could then lead into a tunnel.
    pub client_url: Option<Endpoint>,
    pub installation: Installation,
    pub has_force_new_cluster: bool,
    pub settings: SettingsReport,
    pub has_process: bool,
    /// `None` while the member responds.
    pub holder: Option<Holder>,
    /// Whether `--listen-peer-urls` covers its peer URL.
    pub listens_at_peer_url: bool,
    /// The peer URL in its db, if its settings no longer have that address.
    pub old_peer_url: Option<UntrustedText>,
    /// Whether only the running process still has the db.
    pub has_deleted_db: bool,
    /// Path on the host, which can differ from that in a container.
    pub data_dir: Option<PathBuf>,
    /// The disks of the data directory and of the WAL have at least this much free space.
    pub disk_free: Option<Bytes>,
    /// Whether one of these disks has no free inode.
    pub lacks_inodes: bool,
    /// Set if etcdtop has restored the data within the last days.
    pub restore: Option<LocalRestore>,
    pub interrupted_restore: Option<InterruptedRestore>,
    /// The directories `restore-ID` in the data directory, with their sizes.
    pub restore_directories: Vec<(PathBuf, Bytes)>,
    /// `None` while nothing needs a repair, and for files that the user has named.
    pub repair: Option<RepairEvidence>,
    pub peer_credentials: Option<PeerCredentials>,
    /// `None` if no log was read.
    pub log: Option<LogReport>,
    /// `None` if the files were not read, for example because etcd writes them.
    pub data: Option<DataReport>,
    pub certificates: Vec<CertificateFile>,
    pub oom_kills: Option<OomKills>,
    /// `None` while etcd has a process.
    pub supervisor: Option<SupervisorReport>,
    /// Why the manifest of its static pod does not parse, with the path. Its settings are unknown then.
    pub manifest_error: Option<UntrustedText>,
    pub unmounted_files: Vec<UnmountedFile>,
    pub denied_file: Option<DeniedFile>,
    /// One line of facts from this host for each path, address and setting in the logged error.
    pub mentions: Vec<UntrustedText>,
    /// Empty while the member is healthy.
    pub setting_places: Vec<SettingPlace>,
    /// The containers of all members on this host. Empty unless this etcd has one.
    pub containers: Vec<LocalContainer>,
    pub container_problem: Option<ContainerProblem>,
}

/// The container of a member, in Docker or Podman on this host.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalContainer {
    pub peer_urls: Vec<UntrustedText>,
    /// The URL for a client on this host, usually at a published port.
    pub client_url: Option<Endpoint>,
    pub has_host_network: bool,
    pub is_running: bool,
    pub installation: Installation,
}

/// A file that etcd needs, and that its user may not use.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeniedFile {
    pub user: UntrustedText,
    pub path: UntrustedText,
    pub owner: UntrustedText,
    pub mode: u32,
    /// The commands or steps for all such files.
    pub repair: NextStep,
}

/// A setting has the path of a file on the host, and the container of etcd has no mount at that path.
#[derive(Clone, Debug, PartialEq)]
pub struct UnmountedFile {
    pub path: PathBuf,
    /// Source and destination of a mount that has the file at another path.
    pub mount: Option<(PathBuf, PathBuf)>,
}

/// Where and how the user has written a setting.
#[derive(Clone, Debug, PartialEq)]
pub struct SettingPlace {
    /// The flag, without dashes.
    pub name: String,
    pub spelling: UntrustedText,
    pub file: UntrustedText,
}

/// A restore that etcdtop has done on this host.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalRestore {
    pub id: UntrustedText,
    pub at: Timestamp,
    /// The id of the restored cluster.
    pub cluster_id: Option<ClusterId>,
    /// Each entry has the name of a member, and the arguments with which etcdtop restores it on its host.
    pub other_members: Vec<(UntrustedText, UntrustedText)>,
}

/// A restore or a `recover quorum` that has left etcd or the control plane down.
#[derive(Clone, Debug, PartialEq)]
pub struct InterruptedRestore {
    /// The arguments with which etcdtop continues it. `None` if other data has taken the place of the restored data.
    pub arguments: Option<UntrustedText>,
    pub is_recovery: bool,
    /// The names of the other members of the new cluster.
    pub other_members: Vec<String>,
    /// The command that starts the stopped static pods, if there are any and the old data is in place.
    pub undo_command: Option<String>,
}

/// The paths of the files with which an etcd connects to its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCredentials {
    pub cacert: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// The kernel has killed processes with the name `etcd` for lack of memory, since the boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OomKills {
    pub count: usize,
    pub last_at: Timestamp,
}

/// The states are sorted from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum PortState {
    #[strum(to_string = "unknown name")]
    UnknownName,
    /// The name leads to this host, where nothing listens.
    Loopback,
    /// A firewall that rejects packets can give this error too.
    #[strum(to_string = "no route")]
    Unreachable,
    Timeout,
    Refused,
    Open,
}

/// State of the WAL and the db of a data directory. A value is `None` if its file is missing, unreadable or damaged.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DataReport {
    pub wal: Option<WalPosition>,
    pub wal_damage: Option<UntrustedText>,
    pub db: Option<DbPosition>,
    pub db_damage: Option<UntrustedText>,
}

/// Owner and end of a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalPosition {
    pub cluster_id: ClusterId,
    pub member_id: MemberId,
    /// Term of the last entry.
    pub term: Term,
    pub last_index: RaftIndex,
    pub committed: RaftIndex,
    /// No later entry changes keys, leases, users or roles.
    pub last_write: RaftIndex,
    /// Whether it has all entries since the first one, and no raft snapshot. etcd can then build the db from it.
    pub is_complete: bool,
}

impl WalPosition {
    /// Returns the number of committed entries after `applied`, up to the last possible write.
    pub fn unapplied_entries(&self, applied: RaftIndex) -> u64 {
        let has_all = self.committed <= self.last_index;
        applied.behind(if has_all { self.committed.min(self.last_write) } else { self.committed })
    }
}

/// Newest write of a db file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DbPosition {
    pub revision: Revision,
    /// The db contains the entries of the WAL up to this one.
    pub applied: Option<RaftIndex>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateRole {
    Server,
    Peer,
    /// The API server of Kubernetes is a client of etcd.
    ApiServer,
}

/// A certificate on this host, and its validity.
#[derive(Clone, Debug, PartialEq)]
pub struct CertificateFile {
    pub role: CertificateRole,
    pub path: UntrustedText,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// A peer URL of the member has this host, and its peer certificate is not valid for it.
    pub missing_host: Option<UntrustedText>,
}

impl LocalEtcd {
    /// Returns whether this host lacks the address of a former peer URL, and has that of its settings.
    pub(crate) fn has_left(&self, url: &UntrustedText) -> bool {
        let is_lacking = |url: &UntrustedText| {
            Endpoint::parse(url.raw()).is_ok_and(|url| self.settings.settings.lacks_address_of(&url))
        };
        is_lacking(url) && !self.peer_urls.iter().any(is_lacking)
    }

    /// Returns the listed and the present peer URL of its row, if a distribution has given it another address of this host.
    pub(crate) fn address_change(&self, m: &MemberView) -> Option<(Endpoint, Endpoint)> {
        self.installation.kind.layout().launcher.as_ref()?;
        let settings = &self.settings.settings;
        let [old] = m.peer_urls.as_slice() else { return None };
        let old = Endpoint::parse(old.raw()).ok().filter(|url| url.host().parse::<IpAddr>().is_ok())?;
        let urls =
            ["initial-advertise-peer-urls", "listen-peer-urls"].map(|name| settings.urls(name)).concat();
        let is_here = |url: &&Endpoint| {
            !url.is_loopback() && url.host().parse().is_ok_and(|ip| settings.addresses.contains(&ip))
        };
        let new = urls.iter().find(is_here)?.clone();
        let is_served = urls.iter().any(|url| url.host() == old.host() || covers(url, &old));
        (!is_served).then_some((old, new))
    }

    /// Returns whether the endpoint of this row is the client URL of this etcd.
    pub(crate) fn has_endpoint_of(&self, m: &MemberView) -> bool {
        m.endpoint.as_ref().zip(self.client_url.as_ref()).is_some_and(|(a, b)| a.same_address(b))
    }

    /// Returns the next step for a full data disk. `None` unless a restore has left files there.
    pub fn advise_on_restore_directory(&self) -> Option<NextStep> {
        let (path, size) = self.restore_directories.iter().max_by_key(|(_, size)| *size)?;
        let path = quoted_path(path);
        let text = format!("move {path} ({size}, left by a restore) to another disk, or enlarge this one");
        Some(NextStep::from(text).then("delete nothing in member/"))
    }
}

impl DataReport {
    /// The db comes first, because a good db can replace a damaged WAL.
    pub fn damage(&self) -> Option<String> {
        let db = self.db_damage.as_ref().map(|damage| format!("its db is damaged ({damage})"));
        db.or_else(|| self.wal_damage.as_ref().map(|damage| format!("its WAL is damaged ({damage})")))
    }

    /// Returns one line about the WAL and one about the db.
    pub fn describe(&self) -> [String; 2] {
        let wal = match (self.wal, &self.wal_damage) {
            (Some(wal), _) => {
                format!("term {}, last index {}, committed {}", wal.term.0, wal.last_index.0, wal.committed.0)
            }
            (None, Some(damage)) => format!("damaged: {damage}"),
            (None, None) => "missing or not readable".into(),
        };
        let db = match (self.db, &self.db_damage) {
            (Some(db), _) => {
                let applied = db.applied.map_or_else(|| "unknown".into(), |index| index.0.to_string());
                format!("revision {}, applied index {applied}", db.revision.0)
            }
            (None, Some(damage)) => format!("damaged: {damage}"),
            (None, None) => "missing or not readable".into(),
        };
        [format!("WAL: {wal}"), format!("db: {db}")]
    }
}
