//! The calls of Linux. `macos.rs` has the same functions.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;

use rustix::fs::{Advice, AtFlags, CWD, MemfdFlags, Mode, OFlags, StatxAttributes, StatxFlags};
use rustix::process::{Signal, set_parent_process_death_signal};
use rustix::time::ClockId;

pub const BOOT_CLOCK: ClockId = ClockId::Boottime;

/// Switches direct I/O on or off. Returns false if the file system does not support it.
pub fn set_direct_io(file: &File, is_direct: bool) -> bool {
    let Ok(flags) = rustix::fs::fcntl_getfl(file) else { return false };
    let flags = if is_direct { flags | OFlags::DIRECT } else { flags - OFlags::DIRECT };
    rustix::fs::fcntl_setfl(file, flags).is_ok()
}

/// The next reads come from the disk, where the file system allows that.
pub fn bypass_page_cache(file: impl AsFd) {
    let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
}

/// Returns a handle for the metadata. `O_PATH` does not open a FIFO or a device.
pub fn pin_file(path: &Path) -> io::Result<File> {
    Ok(rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// Opens the result of [`pin_file`] for reading, even if another file has taken its name.
pub fn open_pinned(pinned: &File) -> io::Result<File> {
    File::open(format!("/proc/self/fd/{}", pinned.as_raw_fd()))
}

/// The file needs no writable directory. `name` appears only in `/proc`.
pub fn memory_file(name: &str) -> io::Result<File> {
    Ok(rustix::fs::memfd_create(name, MemfdFlags::CLOEXEC)?.into())
}

/// Asks the kernel to kill this process when the thread that has started it ends.
pub fn kill_with_parent() -> io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Linux reports this attribute since 5.8.
pub fn is_mount_root(path: &Path) -> bool {
    rustix::fs::statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty())
        .is_ok_and(|stat| stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}
