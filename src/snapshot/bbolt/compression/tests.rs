//! Compressed copies of a real snapshot: whole, cut and hostile.

use std::fs;
use std::io::Cursor;

use flate2::write::GzEncoder;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use zip::write::{SimpleFileOptions, ZipWriter};

use super::*;
use crate::model::Revision;
use crate::snapshot::bbolt::format::fnv_64a;
use crate::snapshot::{Snapshot, VerifyDepth, list, rescue_key, verify_file};

const FILE: &[u8] = include_bytes!("../../../../tests/data/snapshot-3.6.db");

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    compress_to_vec(bytes, CompressionLevel::Fastest)
}

/// Like k3s, this writes the size of each entry after its data.
fn zip(entries: &[(&str, &[u8])]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut writer = ZipWriter::new_stream(Cursor::new(&mut bytes));
    for (name, entry) in entries {
        writer.start_file(*name, SimpleFileOptions::default()).unwrap();
        writer.write_all(entry).unwrap();
    }
    writer.finish().unwrap();
    bytes
}

fn each_format(bytes: &[u8]) -> [Vec<u8>; 3] {
    [gzip(bytes), zstd(bytes), zip(&[("snapshot", bytes)])]
}

fn write_file(bytes: &[u8]) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, bytes).unwrap();
    file
}

fn open_error(bytes: &[u8]) -> String {
    Snapshot::open(write_file(bytes).path()).unwrap_err().to_string()
}

#[test]
fn compressed_snapshot_is_valid_and_listed_under_any_name() {
    let (first, second) = FILE.split_at(5_000);
    let skippable_frame = vec![0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 7];
    let in_parts = [
        [gzip(first), gzip(second)].concat(),
        [skippable_frame, zstd(first), zstd(second)].concat(),
        zip(&[("x.db.json", b"{}"), ("x.db", FILE)]),
    ];
    let directory = tempfile::tempdir().unwrap();
    for (i, bytes) in each_format(FILE).into_iter().chain(in_parts).chain([FILE.to_vec()]).enumerate() {
        let path = directory.path().join(i.to_string());
        fs::write(&path, bytes).unwrap();
        let snapshot = Snapshot::open(&path).unwrap();
        assert_eq!(verify_file(&snapshot, VerifyDepth::Full).unwrap().damages, [], "{i}");
        assert!(fs::read(snapshot.database_path()).unwrap() == FILE, "{i}");
    }
    for (i, bytes) in each_format(b"another file").iter().enumerate() {
        fs::write(directory.path().join(format!("other-{i}")), bytes).unwrap();
        assert!(open_error(bytes).contains("this is not an etcd snapshot"), "{i}");
    }
    fs::write(directory.path().join("unfinished.part"), FILE).unwrap();
    assert_eq!(list(directory.path()).unwrap().snapshots.len(), 7);
}

#[test]
fn cut_file_is_damaged_and_its_keys_are_rescued() {
    let key = crate::snapshot::tests::some_key();
    // zstd has blocks of 128 KiB, and the cut one is lost.
    let long = [FILE, &vec![0; 256 << 10]].concat();
    for bytes in each_format(&long) {
        let cut = &bytes[..bytes.len() - 5];
        assert!(open_error(cut).contains("cannot be unpacked completely"), "{}", open_error(cut));
        let found = rescue_key(write_file(cut).path(), &key, Revision(i64::MAX)).unwrap();
        assert!(found.last_value.is_some());
    }
}

#[test]
fn bombs_are_not_unpacked() {
    // Each block of 4 bytes repeats a zero 128 Ki times: 32 GiB in all.
    let zeros = [vec![0x28, 0xb5, 0x2f, 0xfd, 0, 0x50], [2, 0, 0x10, 0].repeat(1 << 18)].concat();
    assert!(open_error(&zeros).contains("this is not an etcd snapshot"));
    assert!(open_error(&[zstd(FILE), zeros].concat()).contains("much more than its database"));

    let mut huge = FILE.to_vec();
    for meta in [HEADER_SIZE, 4096 + HEADER_SIZE] {
        huge[meta + 40..meta + 48].copy_from_slice(&(1_u64 << 20).to_le_bytes());
        let sum = fnv_64a(&huge[meta..meta + 56]);
        huge[meta + 56..meta + 64].copy_from_slice(&sum.to_le_bytes());
    }
    for bytes in each_format(&huge) {
        assert!(open_error(&bytes).contains("500"), "{}", open_error(&bytes));
    }
    assert!(open_error(&zip(&[("a", FILE), ("b", FILE)])).contains("several files"));
}
