//! The calls of Linux. `macos.rs` has the same functions.

use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Advice, AtFlags, CWD, MemfdFlags, Mode, OFlags, StatxAttributes, StatxFlags, inotify};
use rustix::process::{PTracer, Signal, geteuid, getppid, set_parent_process_death_signal, set_ptracer};
use rustix::time::ClockId;

use super::accounts::Accounts;

pub(super) const BOOT_CLOCK: ClockId = ClockId::Boottime;
/// The flags of a handle for the metadata. `O_PATH` does not open a pipe or a device.
pub(super) const PIN_FLAGS: OFlags = OFlags::PATH.union(OFlags::CLOEXEC);

/// Switches direct I/O on or off. Returns false if the file system does not support it.
pub fn set_direct_io(file: &File, is_direct: bool) -> bool {
    let Ok(flags) = rustix::fs::fcntl_getfl(file) else { return false };
    let flags = if is_direct { flags | OFlags::DIRECT } else { flags - OFlags::DIRECT };
    rustix::fs::fcntl_setfl(file, flags).is_ok()
}

/// Returns whether the file system has a block device. NFS, FUSE, tmpfs, Btrfs and ZFS report none.
pub fn is_on_block_device(file: impl AsFd) -> bool {
    rustix::fs::fstat(file).is_ok_and(|stat| rustix::fs::major(stat.st_dev) != 0)
}

/// Returns whether a server decides who owns a file: NFS, FUSE, SMB, Ceph or 9P (`statfs(2)`).
pub(super) fn is_on_remote_file_system(file: &File) -> bool {
    const TYPES: [i128; 6] = [0x6969, 0x6573_5546, 0xff53_4d42, 0xfe53_4d42, 0x00c3_6400, 0x0102_1997];
    rustix::fs::fstatfs(file).is_ok_and(|stat| TYPES.contains(&stat.f_type.into()))
}

/// Returns the target and the owner of one link, even if another link takes its name.
#[allow(clippy::disallowed_methods)] // the caller checks the result
pub(super) fn read_link(directory: &File, name: &OsStr) -> io::Result<(CString, u32)> {
    let link = rustix::fs::openat(directory, name, PIN_FLAGS | OFlags::NOFOLLOW, Mode::empty())?;
    Ok((rustix::fs::readlinkat(&link, "", Vec::new())?, rustix::fs::fstat(&link)?.st_uid))
}

/// The next reads come from the disk, where the file system allows that.
pub fn bypass_page_cache(file: impl AsFd) {
    let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
}

/// Returns whether a local group has no other member than root and this user, like the group that `useradd`
/// makes for each user.
pub(super) fn is_private_group(gid: u32) -> bool {
    let Accounts { users, groups } = Accounts::of_this_host();
    groups.iter().any(|group| group.gid == gid && group.members.is_empty())
        && users.iter().all(|user| user.gid != gid || [0, geteuid().as_raw()].contains(&user.uid))
}

/// Opens a handle with [`PIN_FLAGS`] for reading, even if another file has taken its name.
#[allow(clippy::disallowed_methods)] // the caller has checked the handle
pub(super) fn open_pinned(pinned: &File) -> io::Result<File> {
    File::open(format!("/proc/self/fd/{}", pinned.as_raw_fd()))
}

/// The file needs no writable directory. `name` appears only in `/proc`.
pub fn memory_file(name: &str) -> io::Result<File> {
    Ok(rustix::fs::memfd_create(name, MemfdFlags::CLOEXEC)?.into())
}

/// Sets the name in `/proc/PID/comm`, of at most 15 bytes. Only the main thread can do that.
pub fn set_process_name(name: &std::ffi::CStr) -> io::Result<()> {
    Ok(rustix::thread::set_name(name)?)
}

/// Asks the kernel to kill this process when the thread that has started it ends.
pub fn kill_with_parent() -> io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Lets the parent and its other children trace this process, also after `exec`.
/// By default, Yama allows that only to ancestors. Without Yama, the call fails and is not needed.
pub fn allow_tracing_by_parent() {
    if let Some(parent) = getppid() {
        let _ = set_ptracer(PTracer::ProcessID(parent));
    }
}

/// Linux reports this attribute since 5.8.
pub fn is_mount_root(path: &Path) -> bool {
    rustix::fs::statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty())
        .is_ok_and(|stat| stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Calls `on_new` in another thread for each file that is created in `directory`, until the directory is
/// removed.
pub fn watch_new_files(directory: &Path, on_new: impl Fn(PathBuf) + Send + 'static) -> io::Result<()> {
    let watch = inotify::init(inotify::CreateFlags::CLOEXEC)?;
    inotify::add_watch(&watch, directory, inotify::WatchFlags::CREATE)?;
    let directory = directory.to_owned();
    std::thread::Builder::new().name("new files".into()).spawn(move || {
        let mut buffer = [MaybeUninit::uninit(); 1024];
        let mut events = inotify::Reader::new(watch, &mut buffer);
        while let Ok(event) = events.next()
            && let Some(name) = event.file_name()
        {
            on_new(directory.join(OsStr::from_bytes(name.to_bytes())));
        }
    })?;
    Ok(())
}
