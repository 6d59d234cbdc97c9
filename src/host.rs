//! etcd on this host, running or not: its settings, process, data directory, log and certificates.
//!
//! A process, a static pod, a systemd unit and the files of a package each give etcd arguments and an
//! environment. One reader, [`EtcdSettings`], turns these into settings as etcd does. [`stored_setups`]
//! lists what this host has.
//!
//! Any user can start a program with the name `etcd`, so `process/trust.rs` decides which processes count.
//!
//! [`HostFiles`] only gives access to the files. A test can give it another root directory.

pub(crate) mod data;
mod discovery;
mod files;
mod inspect;
pub(crate) mod lab;
pub mod log;
mod process;
mod programs;
mod settings;
mod sockets;
mod sudo;

pub use crate::os::mounts::{PROBE_ARGUMENT, probe_main};
pub(crate) use data::disks::may_share_disk_with_etcd;
pub(crate) use data::mounts::missing_mount;
pub use data::reader::DataReader;
pub use data::repair_evidence::{MemberFiles, RememberedState, read_repair_evidence};
pub(crate) use data::restore_journal::{ReplayedWal, RestoreEntry, RestoreStart};
pub use data::unused::{DirectoryStamp, has_unique_writes, used_data_dir};
pub use discovery::client_access::ClientAccess;
pub(crate) use discovery::containers::{compose_project, container_endpoint};
pub use discovery::containers::{container_data, container_with_data};
pub use discovery::distribution::{keep_stored_setups, moved_manifest, pod_setups, stored_setups};
pub(crate) use discovery::launcher::{
    describe_needed_token, distribution_snapshot_directories, is_snapshot_of_member,
};
pub(crate) use discovery::other_members::other_member_urls;
pub use discovery::settings_source::SettingsSource;
pub use files::HostFiles;
pub(crate) use files::{host_name, is_same_file};
pub use inspect::conflicts::is_port_taken;
pub use inspect::exit_error::apply_logged_error;
pub(crate) use inspect::file_times::has_changed_files;
pub use inspect::member::{inspect_files, inspect_host};
pub(crate) use inspect::other_directory::member_with_other_directory;
pub(crate) use inspect::tunnel::may_be_tunnel;
pub(crate) use inspect::upgrade::inspect_for_upgrade;
#[cfg(test)]
pub(crate) use log::sample::sample_log;
pub(crate) use log::{LogFollower, LogSearch, LogTail, report_log};
pub use log::{LogInputError, WHOLE_LOG, read_log, read_named_log};
pub(crate) use process::clients::ConnectionReader;
pub use process::container_engine::may_have_containers;
pub(crate) use process::peers::{SoughtPeer, read_peer_links};
pub(crate) use process::procfs::{HostProcess, LAB_DIRECTORY_PREFIX};
pub use process::record::SeenProcess;
pub(crate) use process::resources::ValueReader;
pub(crate) use process::sample::HostReader;
pub(crate) use process::search::{SoughtMember, find_processes};
pub use process::trust::UntrustedServer;
pub(crate) use process::trust::{check_server_user, etcd_devices, has_etcd};
pub(crate) use process::usage::ConsumerReader;
pub use programs::binaries;
pub(crate) use programs::child;
pub(crate) use programs::etcdutl::{EtcdProgram, Etcdutl, ProgramCopy, ProgramError, static_pod_programs};
pub use settings::manifest::PodManifest;
pub use settings::reader::{EtcdSettings, SettingsError};
pub use settings::setup::EtcdSetup;
pub(crate) use settings::static_pods;
pub(crate) use settings::unit::search_units;
pub(crate) use sockets::{has_socket_of_listener, is_own_address, server_user};
pub(crate) use sudo::SudoCaller;
