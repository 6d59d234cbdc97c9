//! Receives the stream of a snapshot: the bbolt file in messages of 32 KiB, then the SHA-256 of it, 32 bytes.
//! The stream can end early without an error: without the checksum it is incomplete.

use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::writer::{DiskLimits, SnapshotWriter, WrittenSnapshot};
use crate::etcd::{Connection, EtcdError};
use crate::model::Bytes;
use crate::ops::event::Progress;
use crate::os::activity::Activity;
use crate::snapshot::TRAILER_SIZE;

/// A stream without a message for this time is broken.
pub(super) const STREAM_TIMEOUT: Duration = Duration::from_secs(30);
/// A program that uploads its input stops reading while it sends a part.
const READER_TIMEOUT: Duration = Duration::from_secs(300);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Writes a snapshot of about `size` bytes into an open file, and checks its checksum.
/// `path` is only for messages.
pub async fn download(
    connection: &Connection,
    file: File,
    path: PathBuf,
    size: Option<Bytes>,
    progress: &watch::Sender<Progress>,
) -> Result<File, EtcdError> {
    let limits = DiskLimits::new(&file, size);
    let writer = SnapshotWriter::start(file, path, limits, None);
    Ok(copy(connection, writer, progress).await?.file)
}

/// Writes a snapshot of about `size` bytes to standard output, and returns its size and what `sha256sum`
/// prints for it. The last bytes are only written if the checksum is right.
pub async fn write_to_output(
    connection: &Connection,
    output: File,
    size: Option<Bytes>,
) -> Result<(Bytes, String), EtcdError> {
    let limits = DiskLimits { is_output: true, stall: READER_TIMEOUT, ..DiskLimits::new(&output, size) };
    let writer = SnapshotWriter::start(output, "standard output".into(), limits, None);
    let written = copy(connection, writer, &watch::Sender::new(Progress::Verifying)).await?;
    Ok((Bytes(written.size), written.file_sha256))
}

/// Copies the stream, and waits until the file is on the disk.
pub(super) async fn copy(
    connection: &Connection,
    mut writer: SnapshotWriter,
    progress: &watch::Sender<Progress>,
) -> Result<WrittenSnapshot, EtcdError> {
    let mut stream = connection.snapshot(STREAM_TIMEOUT).await?;
    let started_at = Instant::now();
    let mut reported_at = started_at;
    let mut announced = None;
    let mut activity = None;
    while let Some(message) = stream.next(STREAM_TIMEOUT).await? {
        writer.write_chunk(message.blob()).await?;
        let done = Bytes(writer.received);
        // The size is fixed from the first message on, because etcd reads one transaction.
        let all = *announced.get_or_insert(Bytes(done.0.saturating_add(message.remaining_bytes())));
        if done.0 > all.0.saturating_add(TRAILER_SIZE as u64) {
            let reason =
                format!("the member announced a snapshot of {all} and sends more, which etcd does not do");
            return Err(EtcdError::NotEtcd { reason });
        }
        activity
            .get_or_insert_with(|| Activity::with_size("receiving a snapshot", all.0))
            .advance(message.blob().len() as u64);
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            let per_second = average_rate(done, started_at.elapsed());
            progress.send_replace(Progress::Bytes { done, of: Some(all), per_second });
        }
    }
    writer.finish().await
}

/// Returns bytes a second, or `None` in the first half second, when the rate says little.
fn average_rate(done: Bytes, time: Duration) -> Option<Bytes> {
    let millis = u64::try_from(time.as_millis()).ok()?;
    (millis > 500).then(|| Bytes(done.0.saturating_mul(1_000) / millis))
}
