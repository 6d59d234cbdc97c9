//! Copies a snapshot into a second directory.
//! As with a save, the file gets its final name only when it is complete and verified.

use std::io;

use ring::digest::{Context, SHA256};
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncReadExt};

use super::save::open;
use super::space::snapshot_space;
use super::writer::{DiskLimits, SnapshotWriter};
use crate::model::Bytes;
use crate::os::activity::Activity;
use crate::os::bypass_page_cache;
use crate::os::files;
use crate::snapshot::{NewSnapshot, PlacementReport, SnapshotMetadata, hex, is_compressed, rename_part};

const CHUNK_SIZE: usize = 1 << 20;
/// Message for a new copy with a wrong checksum.
pub const COPY_DIFFERS: &str = "the copy was read back, and differs from the original";

/// Returns what `sha256sum` prints.
pub async fn checksum(mut reader: impl AsyncRead + Unpin) -> io::Result<String> {
    let mut digest = Context::new(&SHA256);
    let mut chunk = vec![0; CHUNK_SIZE];
    let activity = Activity::new("comparing the copy with the original");
    while let length @ 1.. = reader.read(&mut chunk).await? {
        activity.advance(length as u64);
        digest.update(&chunk[..length]);
    }
    Ok(hex(digest.finish().as_ref()))
}

/// Reads from the disk, not from the page cache, where the file system allows that.
pub async fn file_checksum(file: std::fs::File) -> io::Result<String> {
    let file = File::from(file);
    bypass_page_cache(&file);
    checksum(file).await
}

/// A complete copy that exists is only compared. Blocks its thread while a disk hangs.
pub async fn copy_snapshot(new: &NewSnapshot<'_>) -> io::Result<PlacementReport> {
    let original = new.file.path();
    let copy = new.path;
    if copy.symlink_metadata().is_ok_and(|stat| stat.is_file())
        && SnapshotMetadata::read_valid(copy).map(|m| m.sha256) == new.metadata.clone().map(|m| m.sha256)
        && file_checksum(files::open(copy)?).await? == file_checksum(files::open(original)?).await?
    {
        return Ok(PlacementReport::default());
    }
    let mut source = File::from(files::open(original)?);
    let size = Bytes(source.metadata().await?.len());
    let (part, file) = open(copy, Some(size), snapshot_space).map_err(io::Error::other)?;
    let limits = DiskLimits::new(&file, Some(size));
    let mut writer = SnapshotWriter::start(file, part.path.clone(), limits, None);
    let mut chunk = vec![0; CHUNK_SIZE];
    let activity = Activity::with_size("copying", size.0);
    while let length @ 1.. = source.read(&mut chunk).await? {
        activity.advance(length as u64);
        writer.write_chunk(&chunk[..length]).await.map_err(io::Error::other)?;
    }
    let written =
        if is_compressed(original) { writer.finish_unchecked().await } else { writer.finish().await };
    let written = written.map_err(io::Error::other)?;
    if file_checksum(part.directory.open_file(&part.path)?).await? != written.file_sha256 {
        return Err(io::Error::other(COPY_DIFFERS));
    }
    rename_part(&part.directory, &part.path, new)
}
