//! Complete and incomplete streams of many lengths, and disks that are full, hang or return errors.

use ring::digest::{SHA256, digest};

use super::*;

fn streamed(size: usize) -> Vec<u8> {
    let period: Vec<u8> = (0..251_usize).map(|i| u8::try_from(i * 7 % 251).unwrap()).collect();
    let mut bytes = period.repeat(size.div_ceil(period.len()));
    bytes.truncate(size);
    let sum = digest(&SHA256, &bytes);
    bytes.extend_from_slice(sum.as_ref());
    bytes
}

/// Without the limit for free space.
fn limits() -> DiskLimits {
    DiskLimits { spare: Bytes(0), is_shared: true, ..DiskLimits::new(&tempfile::tempfile().unwrap(), None) }
}

async fn write_stream(
    directory: &Path,
    stream: &[u8],
    message: usize,
) -> Result<(WrittenSnapshot, Vec<u8>), EtcdError> {
    let path = directory.join("x.db.part");
    let mut writer = SnapshotWriter::start(File::create(&path).unwrap(), path.clone(), limits(), None);
    for message in stream.chunks(message) {
        writer.write_chunk(message).await?;
    }
    let written = writer.finish().await?;
    Ok((written, std::fs::read(path).unwrap()))
}

#[tokio::test]
async fn file_equals_stream_for_all_lengths() {
    let directory = tempfile::tempdir().unwrap();
    for size in [512, 4096, BLOCK - 512, BLOCK, BLOCK + 512, 3 * BLOCK, 5 * BLOCK + 1536] {
        let stream = streamed(size);
        for message in [32 << 10, 1000, BLOCK + 7] {
            let (written, file) = write_stream(directory.path(), &stream, message).await.unwrap();
            assert!(file == stream, "{size} bytes in messages of {message}");
            assert_eq!(written.size, size as u64);
            let bytes = written.sha256.as_bytes().chunks(2);
            let sum = bytes.map(|b| u8::from_str_radix(std::str::from_utf8(b).unwrap(), 16).unwrap());
            assert!(sum.eq(stream[size..].iter().copied()), "{}", written.sha256);
        }
    }
}

#[tokio::test]
async fn stream_without_right_checksum_fails() {
    let directory = tempfile::tempdir().unwrap();
    for size in [4096, BLOCK, BLOCK + 4096] {
        let stream = streamed(size);
        for length in [0, 1, 31, 32, 512, size - 512, size - 512 + 32, size - 1, size, size + 1, size + 31] {
            let error = write_stream(directory.path(), &stream[..length], 32 << 10).await.err().unwrap();
            assert!(matches!(&error, EtcdError::ConnectionLost { .. }), "{length} of {size}: {error}");
        }
        for byte in [0, size / 2, size - 1, size, size + 31] {
            let mut other = stream.clone();
            other[byte] ^= 0x10;
            let error = write_stream(directory.path(), &other, 32 << 10).await.err().unwrap();
            assert!(error.to_string().contains("checksum"), "byte {byte} of {size}: {error}");
        }
    }
}

/// Sends more than the blocks in memory, and returns the error.
async fn write_error(file: File, limits: DiskLimits) -> String {
    let mut writer = SnapshotWriter::start(file, "x.db.part".into(), limits, None);
    for _ in 0..=BLOCKS {
        if let Err(error) = writer.write_chunk(&vec![0; BLOCK]).await {
            return error.to_string();
        }
    }
    panic!("{} bytes were accepted", writer.received);
}

#[tokio::test]
async fn stream_ends_before_the_disk_is_full() {
    let directory = tempfile::tempdir().unwrap();
    let file = File::create(directory.path().join("x")).unwrap();
    let error = write_error(file, DiskLimits { spare: Bytes(u64::MAX), ..limits() }).await;
    assert!(error.contains("x.db.part") && error.contains(&Bytes(u64::MAX).to_string()), "{error}");
}

/// The pipe accepts some kilobytes and then blocks, like a disk that hangs.
#[tokio::test]
async fn stream_ends_when_the_disk_hangs() {
    let (reader, writer) = std::io::pipe().unwrap();
    let writer = File::from(std::os::fd::OwnedFd::from(writer));
    let error = write_error(writer, DiskLimits { stall: Duration::from_millis(50), ..limits() }).await;
    insta::assert_snapshot!(error);
    drop(reader);
}

/// A file that returns the given answers first, and then accepts all bytes.
struct FaultyFile {
    answers: Vec<Result<usize, io::ErrorKind>>,
    uses_cache: std::cell::Cell<bool>,
    written: Vec<u8>,
}

impl Write for FaultyFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        assert!(self.uses_cache.get() || bytes.len().is_multiple_of(ALIGN), "direct I/O needs whole blocks");
        let answer = if self.answers.is_empty() { Ok(bytes.len()) } else { self.answers.remove(0) };
        let n = answer.map_err(io::Error::from)?.min(bytes.len());
        self.written.extend_from_slice(&bytes[..n]);
        Ok(n)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn every_byte_is_written_once_after_short_writes_and_errors() {
    use io::ErrorKind::{Interrupted, InvalidInput, StorageFull};
    let bytes: Vec<u8> = (0..5 * ALIGN + 32).map(|i| u8::try_from(i % 251).unwrap()).collect();
    for answers in [
        vec![],
        vec![Ok(ALIGN), Ok(3 * ALIGN)],
        vec![Ok(100)],
        vec![Ok(ALIGN), Ok(ALIGN + 1)],
        vec![Err(Interrupted), Ok(ALIGN), Err(Interrupted)],
        vec![Err(InvalidInput)],
        vec![Ok(ALIGN), Err(InvalidInput), Ok(7)],
    ] {
        let mut file = FaultyFile { answers: answers.clone(), uses_cache: false.into(), written: Vec::new() };
        let mut is_direct = true;
        for part in [&bytes[..2 * ALIGN], &bytes[2 * ALIGN..]] {
            write(&mut file, part, &mut is_direct, |f| {
                f.uses_cache.set(true);
                true
            })
            .unwrap();
        }
        assert!(file.written == bytes, "{answers:?}");
        assert!(!is_direct, "the tail is not a whole block");
    }
    for answers in [vec![Ok(0)], vec![Err(StorageFull)]] {
        let mut file = FaultyFile { answers, uses_cache: false.into(), written: Vec::new() };
        assert!(write(&mut file, &bytes, &mut true, |_| true).is_err());
    }
    let mut file = FaultyFile { answers: vec![], uses_cache: false.into(), written: Vec::new() };
    let error = write(&mut file, &bytes, &mut true, |_| false).unwrap_err();
    assert!(error.to_string().contains("only accepts whole blocks"));
}
