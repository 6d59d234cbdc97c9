//! etcd on this host, running or not: its settings, process, data directory, log and certificates.
//!
//! A process, a static pod, a systemd unit and the files of a package each give etcd arguments and an
//! environment. One reader, [`EtcdSettings`], turns these into settings as etcd does. [`HostFiles`] lists
//! what this host has, as [`SettingsSource`]s.
//!
//! Any user can start a program with the name `etcd`, so `process/trust.rs` decides which processes count.
//!
//! Most files add methods to [`HostFiles`].

pub(crate) mod data;
mod discovery;
mod files;
mod inspect;
pub mod log;
mod process;
mod programs;
mod settings;
mod sockets;
mod sudo;

pub use data::reader::DataReader;
pub use data::repair_evidence::{MemberFiles, RememberedState};
pub(crate) use data::restore_journal::{RestoreEntry, RestoreStart};
pub use data::unused::{DirectoryStamp, has_unique_writes};
pub use discovery::settings_source::SettingsSource;
pub use files::HostFiles;
pub(crate) use files::{host_name, is_same_file};
pub(crate) use inspect::file_times::has_changed_files;
pub use inspect::member::inspect_files;
pub(crate) use inspect::upgrade::inspect_for_upgrade;
#[cfg(test)]
pub(crate) use log::sample::sample_log;
pub(crate) use log::{LogFollower, LogTail, report_log};
pub use log::{LogInputError, read_log, read_named_log};
pub(crate) use process::clients::ConnectionReader;
pub(crate) use process::peers::{SoughtPeer, read_peer_links};
pub(crate) use process::procfs::{HostProcess, LAB_DIRECTORY_PREFIX};
pub use process::record::SeenProcess;
pub(crate) use process::resources::ValueReader;
pub(crate) use process::search::{SoughtMember, find_processes};
pub use process::trust::UntrustedServer;
pub use programs::binaries;
pub(crate) use programs::child;
pub(crate) use programs::etcdutl::{Etcdutl, ProgramCopy, ProgramError, static_pod_programs};
pub use settings::manifest::PodManifest;
pub use settings::reader::{EtcdSettings, SettingsError};
pub use settings::setup::EtcdSetup;
pub(crate) use settings::static_pods;
pub(crate) use sockets::{is_own_address, server_user};
pub(crate) use sudo::SudoCaller;
