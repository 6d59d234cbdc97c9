//! Writes the stream of a snapshot to the disk and computes its checksum.
//! The disk has a thread of its own, so that a slow one delays neither the stream nor the polls.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ring::digest::{Context, SHA256};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::etcd::EtcdError;
use crate::host::{HostFiles, may_share_disk_with_etcd};
use crate::model::Bytes;
use crate::model::units::age;
use crate::os::task::{Task, spawn_blocking};
use crate::os::{is_on_block_device, set_direct_io};
use crate::snapshot::direct_io::{ALIGN, AlignedBuffer};
use crate::snapshot::{DirectorySpace, LeafScanner, LeafSummaries, TRAILER_SIZE, hex, spare_space};

/// Bytes of one write.
const BLOCK: usize = 1 << 20;
/// Number of blocks in memory. The writer fills one, writes one and scans one, while two wait.
const BLOCKS: usize = 5;
/// The longest pause after a block. All pauses add at most about 10 s for each GiB.
const MAX_BLOCK_PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug)]
pub(super) struct DiskLimits {
    /// Free space that a snapshot never uses.
    pub(super) spare: Bytes,
    /// The longest time without any progress of the disk.
    /// etcd keeps a read transaction open for the stream, and its file grows meanwhile.
    pub(super) stall: Duration,
    /// Time limit for the last `fsync`, which writes most of the file if the file system does not support
    /// direct I/O.
    pub(super) sync: Duration,
    /// The file is standard output, which can be a pipe.
    pub(super) is_output: bool,
    /// An etcd uses the same disk, or may do so. Only then the writer pauses, and leaves `spare` free.
    pub(super) is_shared: bool,
}

impl DiskLimits {
    /// A snapshot of unknown size counts as a large one.
    pub(super) fn new(file: &File, size: Option<Bytes>) -> Self {
        let path = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).ok();
        Self {
            spare: spare_space(size.unwrap_or(Bytes(u64::MAX))),
            stall: Duration::from_secs(30),
            sync: Duration::from_mins(30),
            is_output: false,
            is_shared: path.is_none_or(|path| may_share_disk_with_etcd(&HostFiles::this(), &path)),
        }
    }
}

/// A complete file that is on the disk.
pub(super) struct WrittenSnapshot {
    /// The SHA-256 from the stream, in hex.
    pub(super) sha256: String,
    /// The SHA-256 of the file including the trailer, as `sha256sum` prints it.
    pub(super) file_sha256: String,
    /// The size is in bytes, without the trailer.
    pub(super) size: u64,
    /// Holds the lock of the file.
    pub(super) file: File,
    pub(super) summaries: Option<LeafSummaries>,
}

pub(super) struct SnapshotWriter {
    digest: Context,
    block: AlignedBuffer,
    /// Bytes of the block that are already in the digest.
    hashed: usize,
    /// The number of bytes received from the member.
    pub(super) received: u64,
    /// Blocks to write, and whether it is the last one: then the stream is complete, and its checksum is
    /// right.
    full: mpsc::Sender<(AlignedBuffer, bool)>,
    empty: mpsc::Receiver<AlignedBuffer>,
    writer: Task<Result<(File, Option<LeafSummaries>), EtcdError>>,
    limits: DiskLimits,
}

impl SnapshotWriter {
    pub(super) fn start(file: File, path: PathBuf, limits: DiskLimits, scanner: Option<LeafScanner>) -> Self {
        let (full, to_write) = mpsc::channel(BLOCKS);
        let (written, empty) = mpsc::channel(BLOCKS);
        for _ in 1..BLOCKS {
            // The channel has space for all of them.
            let _ = written.try_send(AlignedBuffer::with_capacity(BLOCK));
        }
        let writer = spawn_blocking(move || write_and_scan(file, &path, to_write, written, limits, scanner));
        let digest = Context::new(&SHA256);
        let block = AlignedBuffer::with_capacity(BLOCK);
        Self { digest, block, hashed: 0, received: 0, full, empty, writer, limits }
    }

    pub(super) async fn write_chunk(&mut self, mut bytes: &[u8]) -> Result<(), EtcdError> {
        self.received += bytes.len() as u64;
        loop {
            bytes = self.block.append(bytes);
            let length = self.block.bytes().len();
            if bytes.is_empty() {
                // The last bytes can be the trailer, which is the checksum of all before it.
                self.hash(length.saturating_sub(TRAILER_SIZE));
                return Ok(());
            }
            self.hash(length);
            let next = timeout(self.limits.stall, self.empty.recv()).await;
            let next = next.map_err(|_| disk_hangs(self.limits, self.limits.stall))?;
            // The thread has ended.
            let Some(next) = next else { return Err(self.failure().await) };
            let block = std::mem::replace(&mut self.block, next);
            self.hashed = 0;
            if self.full.send((block, false)).await.is_err() {
                return Err(self.failure().await);
            }
        }
    }

    /// Adds the block to the digest, up to `end`.
    fn hash(&mut self, end: usize) {
        if self.hashed < end {
            self.digest.update(&self.block.bytes()[self.hashed..end]);
            self.hashed = end;
        }
    }

    async fn failure(&mut self) -> EtcdError {
        match (&mut self.writer).await {
            Ok(Err(error)) => error,
            _ => internal_error("the writing thread ended"),
        }
    }

    /// Checks that the stream was complete, and waits until the file is on the disk.
    pub(super) async fn finish(self) -> Result<WrittenSnapshot, EtcdError> {
        let size = self.received.saturating_sub(TRAILER_SIZE as u64);
        let trailer = self.block.bytes().get(self.hashed..).unwrap_or_default();
        if trailer.len() != TRAILER_SIZE || !size.is_multiple_of(512) {
            let reason = format!("the stream ended after {size} bytes, without its checksum");
            return Err(EtcdError::ConnectionLost { reason });
        }
        if self.digest.clone().finish().as_ref() != trailer {
            let reason = format!("the checksum of {size} bytes does not match what the member sent");
            return Err(EtcdError::ConnectionLost { reason });
        }
        // The trailer stays in the file, because etcdutl checks it on restore.
        let sha256 = hex(trailer);
        Ok(WrittenSnapshot { sha256, ..self.finish_unchecked().await? })
    }

    /// Waits until the file is on the disk.
    /// It is for a compressed file, which has no trailer, so `sha256` is empty.
    pub(super) async fn finish_unchecked(mut self) -> Result<WrittenSnapshot, EtcdError> {
        self.hash(self.block.bytes().len());
        let file_sha256 = hex(self.digest.clone().finish().as_ref());
        let size = self.received.saturating_sub(TRAILER_SIZE as u64);
        let block = std::mem::replace(&mut self.block, AlignedBuffer::with_capacity(0));
        if self.full.send((block, true)).await.is_err() {
            return Err(self.failure().await);
        }
        let written = timeout(self.limits.sync, self.writer).await;
        let written = written.map_err(|_| disk_hangs(self.limits, self.limits.sync))?;
        let (file, summaries) = written.map_err(internal_error)??;
        Ok(WrittenSnapshot { sha256: String::new(), file_sha256, size, file, summaries })
    }
}

pub(super) fn disk_error(action: &str, path: &Path, e: &io::Error) -> EtcdError {
    EtcdError::LocalFile { reason: format!("{action} {}: {e}", path.display()) }
}

fn disk_hangs(limits: DiskLimits, time: Duration) -> EtcdError {
    let problem = if limits.is_output {
        "the reader of standard output has not read anything"
    } else {
        "the disk of the snapshot directory has not written anything"
    };
    EtcdError::LocalFile { reason: format!("{problem} for {}", age(time)) }
}

pub(super) fn internal_error(e: impl std::fmt::Display) -> EtcdError {
    EtcdError::LocalFile { reason: format!("internal error: {e}") }
}

/// Writes the blocks. The scanner then reads each one on another thread, while the disk writes the next.
fn write_and_scan(
    file: File,
    path: &Path,
    to_write: mpsc::Receiver<(AlignedBuffer, bool)>,
    empty: mpsc::Sender<AlignedBuffer>,
    limits: DiskLimits,
    mut scanner: Option<LeafScanner>,
) -> Result<(File, Option<LeafSummaries>), EtcdError> {
    let (written, to_scan) = std::sync::mpsc::channel::<AlignedBuffer>();
    let scanning = std::thread::spawn(move || {
        for mut block in to_scan {
            if let Some(scanner) = &mut scanner {
                scanner.add_block(block.bytes());
            }
            block.clear();
            let _ = empty.try_send(block);
        }
        scanner?.finish()
    });
    let file = write_blocks(file, path, to_write, &written, limits)?;
    drop(written);
    Ok((file, scanning.join().ok().flatten()))
}

/// Writes blocks until the last one, and waits until the file is on the disk.
fn write_blocks(
    mut file: File,
    path: &Path,
    mut to_write: mpsc::Receiver<(AlignedBuffer, bool)>,
    written: &std::sync::mpsc::Sender<AlignedBuffer>,
    limits: DiskLimits,
) -> Result<File, EtcdError> {
    // Other processes share the flags of standard output, and direct I/O turns a pipe into one of packets.
    let mut is_direct = !limits.is_output && set_direct_io(&file, true);
    let is_on_disk = file.metadata().is_ok_and(|metadata| metadata.is_file());
    let is_shared = is_on_disk && limits.is_shared;
    // Without a sync, the next fsync of an etcd on this disk has to flush our blocks from the cache of the
    // device. Other file systems get only one sync, because a mounted bucket uploads the whole file for each.
    let syncs_each_block = is_shared && is_on_block_device(&file);
    while let Some((block, is_last)) = to_write.blocking_recv() {
        let started_at = Instant::now();
        write(&mut file, block.bytes(), &mut is_direct, |file| set_direct_io(file, false))
            .map_err(|e| disk_error("cannot write", path, &e))?;
        if is_last {
            let _ = written.send(block);
            if is_on_disk {
                file.sync_all().map_err(|e| disk_error("cannot sync", path, &e))?;
            }
            return Ok(file);
        }
        if syncs_each_block {
            file.sync_data().map_err(|e| disk_error("cannot write", path, &e))?;
            // Leave the disk to etcd for up to half of the time.
            std::thread::sleep(started_at.elapsed().min(MAX_BLOCK_PAUSE));
        }
        let free = DirectorySpace::from_file(&file).ok().map(|space| space.free);
        if let Some(free) = free.filter(|free| is_shared && *free < limits.spare) {
            let path = path.display();
            let spare = limits.spare;
            let reason = format!("{path} was cancelled: {free} are free, and {spare} must stay free");
            return Err(EtcdError::LocalFile { reason });
        }
        let _ = written.send(block);
    }
    Err(EtcdError::ConnectionLost { reason: "the stream was cancelled".into() })
}

/// Writes with direct I/O, which needs whole blocks and is not supported by every file system.
/// Once that fails, `use_cache` switches the file to the page cache, and `is_direct` becomes false.
fn write<W: Write>(
    file: &mut W,
    bytes: &[u8],
    is_direct: &mut bool,
    use_cache: impl Fn(&W) -> bool,
) -> io::Result<()> {
    let direct = if *is_direct { bytes.len() / ALIGN * ALIGN } else { 0 };
    let mut written = 0;
    let mut is_aligned = true;
    while is_aligned && written < direct {
        match file.write(&bytes[written..direct]) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => {
                written += n;
                is_aligned = n.is_multiple_of(ALIGN);
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) if e.kind() == io::ErrorKind::InvalidInput => is_aligned = false,
            Err(e) => return Err(e),
        }
    }
    if written < bytes.len() {
        if std::mem::replace(is_direct, false) && !use_cache(file) {
            return Err(io::Error::other("the file system only accepts whole blocks"));
        }
        file.write_all(&bytes[written..])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
