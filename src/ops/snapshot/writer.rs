//! Writes the stream of a snapshot to the disk and computes its checksum. The disk has a thread of its own, so that a slow one delays
//! neither the stream nor the polls.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ring::digest::{Context, SHA256};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::etcd::EtcdError;
use crate::model::Bytes;
use crate::model::units::age;
use crate::snapshot::direct_io::{ALIGN, AlignedBuffer, set_direct_io};
use crate::snapshot::{DirectorySpace, MIN_FREE_SPACE, TRAILER_SIZE, hex};

/// Bytes of one write.
const BLOCK: usize = 1 << 20;
/// Blocks in memory: one that is being filled, one that is being written, and two that wait.
const BLOCKS: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct DiskLimits {
    /// Free space that a snapshot never uses.
    pub(super) spare: Bytes,
    /// The longest time without any progress of the disk. etcd keeps a read transaction open for the stream, and its file grows meanwhile.
    pub(super) stall: Duration,
    /// It limits the last `fsync`, which writes most of the file if the file system does not support direct I/O.
    pub(super) sync: Duration,
}

impl Default for DiskLimits {
    fn default() -> Self {
        Self { spare: MIN_FREE_SPACE, stall: Duration::from_secs(30), sync: Duration::from_secs(1_800) }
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
}

pub(super) struct SnapshotWriter {
    digest: Context,
    block: AlignedBuffer,
    /// Bytes of the block that are already in the digest.
    hashed: usize,
    /// The number of bytes received from the member.
    pub(super) received: u64,
    /// Blocks to write, and whether it is the last one: then the stream is complete, and its checksum is right.
    full: mpsc::Sender<(AlignedBuffer, bool)>,
    empty: mpsc::Receiver<AlignedBuffer>,
    writer: JoinHandle<Result<File, EtcdError>>,
    limits: DiskLimits,
}

impl SnapshotWriter {
    pub(super) fn start(file: File, path: PathBuf, limits: DiskLimits) -> Self {
        let (full, to_write) = mpsc::channel(BLOCKS);
        let (written, empty) = mpsc::channel(BLOCKS);
        for _ in 1..BLOCKS {
            // The channel has space for all of them.
            let _ = written.try_send(AlignedBuffer::with_capacity(BLOCK));
        }
        let writer =
            tokio::task::spawn_blocking(move || write_blocks(file, &path, to_write, &written, limits.spare));
        let (digest, block) = (Context::new(&SHA256), AlignedBuffer::with_capacity(BLOCK));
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
            let next = next.map_err(|_| disk_hangs(self.limits.stall))?;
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
    pub(super) async fn finish(mut self) -> Result<WrittenSnapshot, EtcdError> {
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
        let sha256 = hex(trailer);
        self.digest.update(trailer);
        let file_sha256 = hex(self.digest.clone().finish().as_ref());
        // The trailer stays in the file, because etcdutl checks it on restore.
        let block = std::mem::replace(&mut self.block, AlignedBuffer::with_capacity(0));
        if self.full.send((block, true)).await.is_err() {
            return Err(self.failure().await);
        }
        let written = timeout(self.limits.sync, self.writer).await;
        let file = written.map_err(|_| disk_hangs(self.limits.sync))?.map_err(internal_error)??;
        Ok(WrittenSnapshot { sha256, file_sha256, size, file })
    }
}

pub(super) fn disk_error(action: &str, path: &Path, e: &io::Error) -> EtcdError {
    EtcdError::LocalFile { reason: format!("{action} {}: {e}", path.display()) }
}

fn disk_hangs(time: Duration) -> EtcdError {
    EtcdError::LocalFile {
        reason: format!("the disk of the snapshot directory has not written anything for {}", age(time)),
    }
}

pub(super) fn internal_error(e: impl std::fmt::Display) -> EtcdError {
    EtcdError::LocalFile { reason: format!("internal error: {e}") }
}

/// Writes blocks until the last one, and waits until the file is on the disk.
fn write_blocks(
    mut file: File,
    path: &Path,
    mut to_write: mpsc::Receiver<(AlignedBuffer, bool)>,
    written: &mpsc::Sender<AlignedBuffer>,
    spare: Bytes,
) -> Result<File, EtcdError> {
    let mut is_direct = set_direct_io(&file, true);
    let failed = |e| disk_error("cannot write", path, &e);
    let use_cache = |file: &File| set_direct_io(file, false);
    while let Some((mut block, is_last)) = to_write.blocking_recv() {
        write(&mut file, block.bytes(), &mut is_direct, use_cache).map_err(failed)?;
        if is_last {
            file.sync_all().map_err(|e| disk_error("cannot sync", path, &e))?;
            return Ok(file);
        }
        let free = DirectorySpace::from_file(&file).ok().map(|space| space.free);
        if let Some(free) = free.filter(|free| *free < spare) {
            let reason =
                format!("{} was cancelled: {free} are free, and {spare} must stay free", path.display());
            return Err(EtcdError::LocalFile { reason });
        }
        block.clear();
        let _ = written.try_send(block);
    }
    Err(EtcdError::ConnectionLost { reason: "the stream was cancelled".into() })
}

/// Writes with direct I/O, which needs whole blocks and is not supported by every file system. Once that fails, `use_cache` switches
/// the file to the page cache, and `is_direct` becomes false.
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
