//! Disk, CPU, memory and flags of an etcd process.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use itertools::Itertools;
use procfs_core::process::MountInfos;
use procfs_core::{FromRead, Meminfo};
use rustix::fs::{Dev, StatVfs, major, minor, stat, statvfs};

use super::cgroup::{CGROUP_ROOT, cpu_limits, memory_limit};
use super::cpu::CpuCounters;
use super::disks::{DiskCounters, busiest, disks_below, read_counters};
use super::procfs::{DB_FILE, HostProcess, OpenFile, number_after};
use super::search::{MemberProcess, PROTECTED, find_api_server};
use crate::host::files::{HostFiles, entries, free_space};
use crate::host::settings::reader::parse_flags;
use crate::host::settings::setup::EtcdSetup;
use crate::model::host::settings::MemberSettings;
use crate::model::host::{
    CpuWait, DataDisk, DiskDevice, FileUse, HostMemory, HostValue, MemberHost, StorageFlags, TIMED_OUT,
};
use crate::model::{Bytes, UntrustedText};
use crate::os::mounts;

const ONE_READING: &str = "needs two samples";
const NO_DEVICE: &str = "no block device";
/// While no API server is known, the search is repeated at this interval, because it reads all of `/proc`.
const API_SERVER_INTERVAL: Duration = Duration::from_secs(300);
/// The config file and the addresses of the host can change while etcd runs.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(60);
const MIN_LOAD_INTERVAL: Duration = Duration::from_millis(900);

/// Reads the values of one process repeatedly. The load of its disk needs two readings.
#[derive(Debug)]
pub struct ValueReader {
    pub process: HostProcess,
    setup: Option<EtcdSetup>,
    flags: HostValue<StorageFlags>,
    settings: Option<(Arc<MemberSettings>, Instant)>,
    api_server: Option<HostProcess>,
    searched_at: Instant,
    file_system: Option<UntrustedText>,
    /// etcd can use the blocks that ext4 reserves for root, which df does not show as free.
    has_reserve: bool,
    disk_counters: Option<(Vec<DiskCounters>, Instant)>,
    busy: HostValue<f64>,
    cpu_counters: Option<(CpuCounters, Instant)>,
    cpu_wait: HostValue<CpuWait>,
}

impl ValueReader {
    pub fn new(MemberProcess { process, setup, api_server }: MemberProcess) -> Self {
        Self {
            flags: if setup.is_some() { Err(PROTECTED) } else { storage_flags(&process) },
            setup,
            api_server,
            searched_at: Instant::now(),
            process,
            file_system: None,
            settings: None,
            has_reserve: false,
            disk_counters: None,
            busy: Err(ONE_READING),
            cpu_counters: None,
            cpu_wait: Err(ONE_READING),
        }
    }

    /// Blocks while the disk of etcd hangs.
    pub fn read(&mut self) -> MemberHost {
        let cgroups = self.process.read("cgroup");
        let cpu_limits = cpu_limits(&cgroups, Path::new(CGROUP_ROOT));
        MemberHost {
            pid: self.process.pid,
            state: self.process.state(),
            disk: self.disk(),
            memory: memory(&self.process).ok_or("/proc does not show it"),
            memory_limit: memory_limit(&cgroups, Path::new(CGROUP_ROOT)),
            cpu_wait: self.cpu_wait(cpu_limits.as_deref().unwrap_or_default()),
            cpu_limit: cpu_limits.map(|limits| limits.iter().map(|(_, cores)| *cores).reduce(f64::min)),
            files: file_use(&self.process),
            flags: self.flags.clone(),
            settings: self.settings(),
            api_server_interval: self.api_server_interval(),
        }
    }

    fn settings(&mut self) -> Option<Arc<MemberSettings>> {
        if self.settings.as_ref().is_none_or(|(_, at)| at.elapsed() >= SETTINGS_INTERVAL) {
            self.settings = Some((self.process.member_settings()?.into(), Instant::now()));
        }
        self.settings.as_ref().map(|(settings, _)| Arc::clone(settings))
    }

    /// Returns a path on the disk of the db, the directory of the WAL, and the data directory as etcd sees it.
    fn data_paths(&self) -> Option<(PathBuf, Option<PathBuf>, UntrustedText)> {
        if let Some(setup) = &self.setup {
            let data_dir = setup.path("data-dir")?;
            let wal = setup.path("wal-dir").unwrap_or_else(|| data_dir.join("member/wal"));
            // Only root may enter the data directory. The directory itself shows its file system to all users.
            let db = data_dir.join(DB_FILE.trim_start_matches('/'));
            let db = if mounts::exists(&db) { db } else { data_dir.clone() };
            return Some((db, Some(wal), data_dir.display().to_string().into()));
        }
        let db = self.process.open_files().find(OpenFile::is_database)?;
        let wal = self.process.open_files().find(OpenFile::is_wal).map(|file| self.wal_directory(file));
        Some((db.link, wal, db.target.trim_end_matches(DB_FILE).into()))
    }

    /// Returns the open file itself if etcdtop cannot reach its directory.
    fn wal_directory(&self, file: OpenFile) -> PathBuf {
        let path = self.process.path("root").join(file.target.trim_start_matches('/'));
        match path.parent() {
            Some(directory) if mounts::exists(&path) => directory.into(),
            _ => file.link,
        }
    }

    fn disk(&mut self) -> HostValue<DataDisk> {
        let (db, wal, directory) = self.data_paths().ok_or("etcd has no open database file")?;
        if !wal.iter().chain([&db]).all(|path| mounts::is_responding(path)) {
            return Err(TIMED_OUT);
        }
        let space = statvfs(&db).ok().filter(|space| space.f_blocks > 0);
        let (space, file) = space.zip(stat(&db).ok()).ok_or("the file system reports no size")?;
        let wal_device = wal.as_ref().and_then(|wal| stat(wal).ok()).map(|wal| wal.st_dev);
        let (own_wal, shared_wal) =
            if wal_device.is_some_and(|device| device != file.st_dev) { (wal, None) } else { (None, wal) };
        let number = device_number(file.st_dev);
        if self.file_system.is_none() {
            let mounts = MountInfos::from_read(self.process.read("mountinfo").as_bytes());
            let mount = mounts.into_iter().flatten().find(|mount| mount.majmin == number);
            self.has_reserve = self.process.uid == 0
                && mount
                    .as_ref()
                    .is_some_and(|m| m.fs_type == "ext4" && !m.super_options.contains_key("resuid"));
            self.file_system = mount.map(|mount| short(&mount.fs_type));
        }
        let host = HostFiles::this();
        let devices = [Some(file.st_dev), wal_device].into_iter().flatten();
        let disks =
            devices.flat_map(|device| disks_below(&host, &device_number(device))).unique().collect_vec();
        // ext4 keeps up to 4,096 blocks even from root.
        let blocks =
            space.f_bavail.max(if self.has_reserve { space.f_bfree.saturating_sub(4096) } else { 0 });
        Ok(DataDisk {
            directory,
            db_bytes: allocated_size(&db),
            wal_bytes: if own_wal.is_some() {
                Some(Bytes(0))
            } else {
                shared_wal.and_then(|wal| directory_size(&wal))
            },
            wal_free: own_wal.and_then(|wal| free_space(&wal)),
            free: Bytes(blocks.saturating_mul(space.f_frsize)),
            size: Bytes(space.f_blocks.saturating_mul(space.f_frsize)),
            used: Bytes(space.f_blocks.saturating_sub(space.f_bfree).saturating_mul(space.f_frsize)),
            inode_use: inode_use(&space),
            file_system: self.file_system.clone(),
            kind: match self.file_system.as_ref().map(UntrustedText::raw) {
                Some("tmpfs") => Ok("memory"),
                Some("nfs" | "nfs4" | "cifs" | "ceph") => Ok("network"),
                // Most virtual disks claim to rotate.
                _ if disks.iter().any(|disk| disk.is_rotational) => Ok("HDD or virtual"),
                _ if disks.is_empty() => Err(NO_DEVICE),
                _ => Ok("SSD"),
            },
            busy: self.busy(&host, &disks),
            disks,
        })
    }

    /// The result is `%util` of iostat, for the busiest of the disks.
    fn busy(&mut self, host: &HostFiles, disks: &[DiskDevice]) -> HostValue<f64> {
        if self.disk_counters.as_ref().is_none_or(|(_, at)| at.elapsed() >= MIN_LOAD_INTERVAL) {
            let now = read_counters(host, disks).filter(|now| !now.is_empty()).ok_or(NO_DEVICE)?;
            if let Some((before, at)) = &self.disk_counters
                && let Some(disk) = busiest(&now, before)
            {
                self.busy = Ok(disk.busy_time.div_duration_f64(at.elapsed()).min(1.0));
            }
            self.disk_counters = Some((now, Instant::now()));
        }
        self.busy
    }

    fn cpu_wait(&mut self, limits: &[(PathBuf, f64)]) -> HostValue<CpuWait> {
        if self.cpu_counters.as_ref().is_none_or(|(_, at)| at.elapsed() >= MIN_LOAD_INTERVAL) {
            let now = CpuCounters::read(&self.process.directory, limits);
            if let Some((before, at)) = &self.cpu_counters {
                self.cpu_wait = Ok(now.since(before, at.elapsed()));
            }
            self.cpu_counters = Some((now, Instant::now()));
        }
        self.cpu_wait
    }

    fn api_server_interval(&mut self) -> HostValue<UntrustedText> {
        if self.setup.is_some() {
            return Err(PROTECTED);
        }
        let is_due = self.searched_at.elapsed() >= API_SERVER_INTERVAL;
        if self.api_server.as_ref().map_or(is_due, |server| !server.is_running()) {
            self.api_server = find_api_server(&self.process);
            self.searched_at = Instant::now();
        }
        let flags = parse_flags(&self.api_server.as_ref().ok_or("none on this host")?.command_line());
        Ok(short(flags.get("etcd-compaction-interval").map_or("5m", String::as_str)))
    }
}

fn file_use(process: &HostProcess) -> Option<FileUse> {
    let limits = process.read("limits");
    let limit = limits.split_once("Max open files")?.1.split_whitespace().next()?.parse().ok()?;
    Some(FileUse { open: process.open_file_count()?, limit })
}

#[allow(clippy::cast_precision_loss)] // a share
fn inode_use(space: &StatVfs) -> Option<f64> {
    (space.f_files > 0).then(|| 1.0 - space.f_favail as f64 / space.f_files as f64)
}

fn short(value: &str) -> UntrustedText {
    UntrustedText::new(value.chars().take(32).collect::<String>())
}

fn device_number(device: Dev) -> String {
    format!("{}:{}", major(device), minor(device))
}

/// Returns `None` unless it is a regular file. etcd allocates the space of a WAL file before it uses it.
fn allocated_size(file: &Path) -> Option<Bytes> {
    let stat = file.metadata().ok().filter(Metadata::is_file)?;
    Some(Bytes(stat.blocks().saturating_mul(512)))
}

fn directory_size(directory: &Path) -> Option<Bytes> {
    let sizes = entries(directory).filter(|file| !file.is_symlink()).filter_map(|file| allocated_size(&file));
    sizes.reduce(|a, b| Bytes(a.0.saturating_add(b.0)))
}

fn memory(process: &HostProcess) -> Option<HostMemory> {
    let host = Meminfo::from_file("/proc/meminfo").ok()?;
    let status = process.read("status");
    Some(HostMemory {
        total: Bytes(host.mem_total),
        available: Bytes(host.mem_available?),
        anonymous: Bytes(number_after::<u64>(&status, "RssAnon:")? << 10),
        swapped: Bytes(number_after::<u64>(&status, "VmSwap:").unwrap_or(0) << 10),
    })
}

fn storage_flags(process: &HostProcess) -> HostValue<StorageFlags> {
    if process.name != "etcd" {
        return Err("k3s sets it");
    }
    let settings = process.etcd_settings().map_err(|_| "etcdtop cannot read the config file")?;
    Ok(StorageFlags {
        quota: settings.get("quota-backend-bytes").map(short),
        compaction_mode: settings.get("auto-compaction-mode").map(short),
        compaction_retention: settings.get("auto-compaction-retention").map(short),
    })
}
