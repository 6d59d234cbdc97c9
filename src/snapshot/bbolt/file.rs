//! Opens a snapshot file, finds its valid meta page, and reads its bytes.
//!
//! The file is read with `pread` and not mapped: if it becomes shorter or the disk fails, that is an error
//! here, and not a signal that ends the program.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use super::archive::Archive;
use super::compression::{Compression, START_SIZE, UnpackedFile, has_snapshot_header};
use super::damage::{Damage, IntegrityCheck, SnapshotError};
use super::format::{HEADER_SIZE, MetaPage, MetaPageError, PageHeader, PageId};
use crate::model::Bytes;
use crate::os::files;

/// The trailer is the SHA-256 that etcd appends to each snapshot. Its size is in bytes.
pub const TRAILER_SIZE: usize = 32;
const NOT_A_SNAPSHOT: &str = "this is not an etcd snapshot (nor a member/snap/db file)";
const TRAILER_LENGTH: u64 = TRAILER_SIZE as u64;
pub(crate) const MAX_READ_SIZE: usize = 512 << 10;
/// Powers of two for 1 KiB to 128 KiB. bbolt tries the same ones.
pub(crate) const PAGE_SIZES: std::ops::RangeInclusive<u32> = 10..=17;
/// Size limit for a page with its overflow pages.
/// etcd limits a request, and with it a value, to 1.5 MiB by default.
pub(crate) const MAX_PAGE_SIZE: u64 = 64 << 20;
const MIN_READ_SIZE: usize = 16 << 10;
/// The leaves of a tree often lie in several sequences at different places, with branches between them.
const BUFFERS: usize = 4;
pub(crate) static ZEROS: [u8; 4096] = [0; 4096];

/// An open snapshot or db file with a valid meta page. Its other pages are not checked yet.
#[derive(Debug)]
pub struct Snapshot {
    path: PathBuf,
    /// For a compressed snapshot, this is the unpacked file.
    file: File,
    /// The size does not include the trailer.
    size: u64,
    trailer: Option<[u8; TRAILER_SIZE]>,
    meta: MetaPage,
    /// A file with one valid meta page can still be read.
    pub(crate) other_meta: Result<MetaPage, MetaPageError>,
    is_cancelled: Arc<AtomicBool>,
}

impl Snapshot {
    /// Opens a snapshot, or a copy of a member's own `member/snap/db`.
    /// A compressed file is unpacked first, which takes time.
    pub fn open(path: &Path) -> Result<Self, SnapshotError> {
        Self::unpack(open_file(path)?, path)
    }

    /// Like [`Self::open`], for a file that is already open.
    pub fn unpack(file: File, path: &Path) -> Result<Self, SnapshotError> {
        let Some(unpacked) = unpack(&file, path)? else {
            return Self::from_file(file, path, Arc::default());
        };
        if let Some(damage) = unpacked.damage {
            return Err(SnapshotError::damaged(path, damage));
        }
        Self::from_file(unpacked.file, path, Arc::default())
    }

    /// Opens a file that is not compressed. After `is_cancelled` is set, each read returns an error.
    pub(crate) fn open_cancellable(
        path: &Path,
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<Self, SnapshotError> {
        Self::from_file(open_file(path)?, path, is_cancelled)
    }

    /// `path` is only for messages.
    pub fn from_file(file: File, path: &Path, is_cancelled: Arc<AtomicBool>) -> Result<Self, SnapshotError> {
        Self::read(file, path, is_cancelled).map_err(|error| error.with_path(path))
    }

    fn read(file: File, path: &Path, is_cancelled: Arc<AtomicBool>) -> Result<Self, OpenError> {
        let length = file.metadata()?.len();
        if length == 0 {
            return Err(Damage::new(IntegrityCheck::Size, "the file is empty").into());
        }
        let (size, trailer) = match length % 512 {
            0 => (length, None),
            TRAILER_LENGTH => {
                let mut trailer = [0; TRAILER_SIZE];
                file.read_exact_at(&mut trailer, length - TRAILER_LENGTH)?;
                (length - TRAILER_LENGTH, Some(trailer))
            }
            _ if find_meta_pages(|offset| read_meta_page(&file, offset, length))?.is_ok() => {
                let what = format!(
                    "the file is incomplete, or has extra bytes: {length} bytes are not a whole number of \
                     pages"
                );
                return Err(Damage::new(IntegrityCheck::Size, what).into());
            }
            _ => return Err(Damage::new(IntegrityCheck::Format, NOT_A_SNAPSHOT).into()),
        };
        let (meta, other_meta) = find_meta_pages(|offset| read_meta_page(&file, offset, size))??;
        let page_size = u64::from(meta.page_size);
        if meta.high_water.0.checked_mul(page_size).is_none_or(|expected| expected > size) {
            let what =
                format!("the file is incomplete: it has {} of {} pages", size / page_size, meta.high_water.0);
            return Err(Damage::new(IntegrityCheck::Size, what).into());
        }
        Ok(Self { path: path.to_owned(), file, size, trailer, meta, other_meta, is_cancelled })
    }

    /// Returns the state before the newest transaction, or `None` if the other meta page does not have it.
    /// bbolt overwrites no page of that state until the next transaction.
    pub(crate) fn into_previous_state(self) -> Option<Self> {
        let meta = self.other_meta.ok()?;
        let is_previous = meta.txid.checked_add(1) == Some(self.meta.txid)
            && meta.page_size == self.meta.page_size
            && meta.high_water <= self.meta.high_water;
        is_previous.then_some(Self { meta, ..self })
    }

    /// Later reads ignore the flag with which the file was opened.
    pub(crate) fn without_cancellation(self) -> Self {
        Self { is_cancelled: Arc::default(), ..self }
    }

    /// Returns the name under which it was opened. Other programs need [`Self::database_path`].
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path for a child process such as etcdutl, to the unpacked and verified file, even if
    /// another one has taken its name. It is valid while `self` exists.
    pub fn database_path(&self) -> PathBuf {
        // In a new PID namespace, /proc can know this process by another number than its own.
        let process = std::fs::canonicalize("/proc/self").unwrap_or_default();
        process.join(format!("fd/{}", self.file.as_raw_fd()))
    }

    /// The size does not include the trailer.
    pub const fn size(&self) -> Bytes {
        Bytes(self.size)
    }

    /// Returns `None` for a copy of a member's own `member/snap/db`.
    pub const fn trailer(&self) -> Option<&[u8; TRAILER_SIZE]> {
        self.trailer.as_ref()
    }

    /// Returns the valid meta page with the higher transaction id.
    pub const fn meta(&self) -> &MetaPage {
        &self.meta
    }

    /// Counts all pages that were ever used.
    pub const fn pages(&self) -> u64 {
        self.meta.high_water.0
    }

    /// Returns the size of all pages that were ever used: `totalSize` of etcdutl, and etcd's db size.
    pub(crate) const fn used_size(&self) -> Bytes {
        Bytes(self.meta.high_water.0 * self.meta.page_size as u64)
    }

    pub(crate) fn reader(&self) -> PageReader<'_> {
        PageReader { snapshot: self, buffers: Vec::with_capacity(BUFFERS), read_size: 4 * MIN_READ_SIZE }
    }

    pub(crate) fn outside(&self, page: PageId) -> Damage {
        let what = format!("it is outside the file, which has {} pages", self.pages());
        Damage::at(IntegrityCheck::Page, page, what)
    }

    /// Reads `size` bytes, or less at the end of the last page. The buffer is empty after an error.
    pub(crate) fn read_at(&self, buffer: &mut Vec<u8>, offset: u64, size: usize) -> io::Result<()> {
        let available = usize::try_from(self.size.saturating_sub(offset)).unwrap_or(usize::MAX);
        let size = size.min(available);
        buffer.reserve_exact(size.saturating_sub(buffer.len()));
        // `resize` writes single bytes in a debug build, which takes longer than the read.
        while buffer.len() < size {
            buffer.extend_from_slice(&ZEROS[..ZEROS.len().min(size - buffer.len())]);
        }
        buffer.truncate(size);
        let read = if self.is_cancelled.load(Ordering::Relaxed) {
            Err(io::Error::other("cancelled"))
        } else {
            self.file.read_exact_at(buffer, offset)
        };
        read.inspect_err(|_| buffer.clear())
    }

    /// Calls `process` with all bytes before the trailer, in order. Another thread reads ahead.
    pub(crate) fn read_all(&self, mut process: impl FnMut(&[u8])) -> Result<(), Damage> {
        let (send_full, full) = mpsc::sync_channel::<Vec<u8>>(1);
        let (send_empty, empty) = mpsc::channel();
        for _ in 0..3 {
            let _ = send_empty.send(Vec::with_capacity(MAX_READ_SIZE));
        }
        std::thread::scope(|scope| {
            let reader = scope.spawn(move || {
                let mut at = 0;
                while at < self.size {
                    let Ok(mut buffer) = empty.recv() else { break };
                    self.read_at(&mut buffer, at, MAX_READ_SIZE).map_err(|e| {
                        Damage::new(IntegrityCheck::Read, format!("it cannot be read at byte {at}: {e}"))
                    })?;
                    at += buffer.len() as u64;
                    let _ = send_full.send(buffer);
                }
                Ok(())
            });
            for buffer in full {
                process(&buffer);
                let _ = send_empty.send(buffer);
            }
            reader.join().unwrap_or_else(|_| {
                Err(Damage::new(IntegrityCheck::Read, "internal error: the reading thread panicked"))
            })
        })
    }
}

/// A [`SnapshotError`] without its path.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
enum OpenError {
    Io(#[from] io::Error),
    Damaged(#[from] Damage),
}

impl OpenError {
    fn with_path(self, path: &Path) -> SnapshotError {
        match self {
            Self::Io(reason) => SnapshotError::io(path, reason),
            Self::Damaged(damage) => SnapshotError::damaged(path, damage),
        }
    }
}

fn open_file(path: &Path) -> Result<File, SnapshotError> {
    files::open(path).map_err(|reason| SnapshotError::io(path, reason))
}

fn unpack(file: &File, path: &Path) -> Result<Option<UnpackedFile>, SnapshotError> {
    let compression = Compression::detect(file).map_err(|e| SnapshotError::io(path, e))?;
    if !has_snapshot_header(file)
        && let Some(Archive { description, unpack_command }) = Archive::detect(path)
    {
        let command = unpack_command.map_or_default(|command| format!(": {command}"));
        let what = format!("the file is {description}. First unpack the snapshot{command}");
        return Err(SnapshotError::io(path, io::Error::other(what)));
    }
    let Some(compression) = compression else { return Ok(None) };
    let size = announced_size(file, &compression).map_err(|damage| SnapshotError::damaged(path, damage))?;
    let unpacked = compression.unpack(file, path, size).map_err(|e| SnapshotError::io(path, e))?;
    Ok(Some(unpacked))
}

/// Reads the size of the database from the meta pages at the start of a compressed file.
fn announced_size(file: &File, compression: &Compression) -> Result<Bytes, Damage> {
    let start = compression.read_start(file, START_SIZE);
    let pages =
        find_meta_pages(|offset| Ok(MetaPage::read(start.get(offset as usize..).unwrap_or_default())));
    let Ok(Ok((meta, _))) = pages else {
        return Err(Damage::new(
            IntegrityCheck::Format,
            format!("{NOT_A_SNAPSHOT}, or its start is damaged"),
        ));
    };
    Ok(Bytes(meta.high_water.0.saturating_mul(meta.page_size.into())))
}

/// Returns how many bytes [`Snapshot::open`] would unpack: 0 if the file is not compressed, `None` if that
/// cannot be read or a zip file is incomplete.
pub fn unpacked_size(path: &Path) -> Option<Bytes> {
    let file = open_file(path).ok()?;
    let compression = Compression::detect(&file).ok()?;
    match compression {
        None => Some(Bytes(0)),
        Some(Compression::CutZip) => None,
        Some(compression) => announced_size(&file, &compression).ok(),
    }
}

/// Opens a file without any check. Of a compressed one, it returns as much as can be unpacked.
pub(crate) fn open_readable_part(path: &Path) -> Result<File, SnapshotError> {
    let file = open_file(path)?;
    Ok(unpack(&file, path)?.map_or(file, |unpacked| unpacked.file))
}

type MetaPageResult = Result<MetaPage, MetaPageError>;

fn read_meta_page(file: &File, offset: u32, file_size: u64) -> io::Result<MetaPageResult> {
    let mut page = [0; HEADER_SIZE + MetaPage::SIZE];
    if u64::from(offset) + page.len() as u64 > file_size {
        return Ok(Err(MetaPageError::Missing));
    }
    file.read_exact_at(&mut page, offset.into())?;
    Ok(MetaPage::read(&page))
}

fn has_valid_page_size(meta: &MetaPage) -> bool {
    meta.page_size.is_power_of_two() && PAGE_SIZES.contains(&meta.page_size.ilog2())
}

/// Returns the meta page with the higher transaction id, and the other one.
fn find_meta_pages(
    read_at: impl Fn(u32) -> io::Result<MetaPageResult>,
) -> io::Result<Result<(MetaPage, MetaPageResult), Damage>> {
    let first = read_at(0)?;
    let second = match first {
        Ok(meta) if has_valid_page_size(&meta) => read_at(meta.page_size)?,
        // Only the first meta page has a known position.
        _ => {
            let mut second = Err(MetaPageError::Magic);
            for page_size in PAGE_SIZES.map(|bits| 1 << bits) {
                let meta = read_at(page_size)?;
                if meta.is_ok_and(|m| m.page_size == page_size) {
                    second = meta;
                }
            }
            second
        }
    };
    Ok(match (first, second) {
        (Ok(a), Ok(b)) if b.txid > a.txid && has_valid_page_size(&b) => Ok((b, Ok(a))),
        (Ok(a), b) if has_valid_page_size(&a) => Ok((a, b)),
        (a, Ok(b)) if has_valid_page_size(&b) => Ok((b, a)),
        (Ok(meta), _) | (_, Ok(meta)) => {
            Err(Damage::new(IntegrityCheck::Meta, format!("invalid page size: {} bytes", meta.page_size)))
        }
        (Err(MetaPageError::Magic), Err(_)) => Err(Damage::new(IntegrityCheck::Format, NOT_A_SNAPSHOT)),
        (Err(a), Err(b)) => {
            Err(Damage::new(IntegrityCheck::Meta, format!("meta page 0: {a}; meta page 1: {b}")))
        }
    })
}

/// Reads pages through a few buffers. They become larger while pages that are needed together also lie
/// together in the file, and smaller while they do not. Each thread needs its own reader.
#[derive(Debug)]
pub(crate) struct PageReader<'a> {
    snapshot: &'a Snapshot,
    /// The buffer that was used last is the first.
    buffers: Vec<ReadBuffer>,
    /// The next read has this many bytes.
    read_size: usize,
}

#[derive(Debug)]
struct ReadBuffer {
    bytes: Vec<u8>,
    /// The buffer starts at this byte of the file.
    start: u64,
    /// Callers have requested this many bytes of the buffer.
    used: usize,
}

impl ReadBuffer {
    fn contains(&self, offset: u64, length: usize) -> bool {
        self.start <= offset && offset + length as u64 <= self.start + self.bytes.len() as u64
    }
}

impl PageReader<'_> {
    /// Returns a page with its overflow pages.
    pub fn page(&mut self, id: PageId) -> Result<(PageHeader, &[u8]), Damage> {
        let page_size = u64::from(self.snapshot.meta().page_size);
        let pages = self.snapshot.pages();
        if id.0 >= pages {
            return Err(self.snapshot.outside(id));
        }
        let offset = id.0 * page_size;
        let header = PageHeader::read(self.bytes(id, offset, page_size)?)
            .ok_or_else(|| bad_page(id, "it is shorter than its header"))?;
        if header.id != id {
            return Err(bad_page(id, format!("its header says {}", header.id)));
        }
        if header.kind().is_none() {
            return Err(bad_page(id, format!("it has an unknown type, {:#x}", header.flags)));
        }
        let size = (u64::from(header.overflow) + 1) * page_size;
        if id.0 + u64::from(header.overflow) >= pages {
            return Err(bad_page(id, format!("the file ends before its {} overflow pages", header.overflow)));
        }
        if size > MAX_PAGE_SIZE {
            let size = Bytes(size);
            return Err(bad_page(
                id,
                format!("it has {size} with its overflow pages, more than etcd writes"),
            ));
        }
        Ok((header, self.bytes(id, offset, size)?))
    }

    fn bytes(&mut self, id: PageId, offset: u64, length: u64) -> Result<&[u8], Damage> {
        let length = usize::try_from(length).map_err(|e| bad_page(id, e.to_string()))?;
        match self.buffers.iter().position(|b| b.contains(offset, length)) {
            Some(i) => self.buffers[..=i].rotate_right(1),
            None => self
                .fill(offset, length)
                .map_err(|e| Damage::at(IntegrityCheck::Read, id, format!("it cannot be read: {e}")))?,
        }
        let buffer = &mut self.buffers[0];
        buffer.used += length;
        let start = usize::try_from(offset - buffer.start).map_err(|e| bad_page(id, e.to_string()))?;
        let bytes = buffer.bytes.get(start..start.saturating_add(length));
        bytes.ok_or_else(|| bad_page(id, "the file ends before it"))
    }

    /// Reads the bytes around `offset` into the buffer that was not used for the longest time.
    fn fill(&mut self, offset: u64, length: usize) -> std::io::Result<()> {
        let mut buffer = if self.buffers.len() < BUFFERS {
            ReadBuffer { bytes: Vec::with_capacity(MAX_READ_SIZE), start: 0, used: 0 }
        } else {
            self.buffers.remove(BUFFERS - 1)
        };
        let previous_size = buffer.bytes.len();
        if buffer.used > previous_size / 2 {
            self.read_size = (self.read_size * 2).min(MAX_READ_SIZE);
        } else if buffer.used < previous_size / 8 {
            self.read_size = (self.read_size / 2).max(MIN_READ_SIZE);
        }
        buffer.start = offset - offset % self.read_size as u64;
        buffer.used = 0;
        let skipped = usize::try_from(offset - buffer.start).unwrap_or_default();
        let size = self.read_size.max(length.saturating_add(skipped));
        if buffer.bytes.capacity() > 2 * MAX_READ_SIZE && size <= MAX_READ_SIZE {
            // Free the memory of a page with a large value.
            buffer.bytes = Vec::with_capacity(MAX_READ_SIZE);
        }
        let read = self.snapshot.read_at(&mut buffer.bytes, buffer.start, size);
        self.buffers.insert(0, buffer);
        read
    }
}

fn bad_page(id: PageId, what: impl Into<String>) -> Damage {
    Damage::at(IntegrityCheck::Page, id, what)
}
