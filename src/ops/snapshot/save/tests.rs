//! Names that are already used, and file systems without safe renames.

use rustix::io::Errno;

use super::*;

#[test]
fn empty_metadata_file_does_not_block_a_save() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("x.db");
    let metadata = SnapshotMetadata::path_of(&file);
    fs::write(&metadata, "").unwrap();
    let (part, _) = open(&file, None).unwrap();
    assert!(!metadata.exists());
    drop(part);
    // A metadata file with contents is never removed.
    fs::write(&metadata, "{}").unwrap();
    let refused = open(&file, None).err().unwrap().to_string();
    assert!(refused.contains("exists without its snapshot") && metadata.exists(), "{refused}");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "the partial file is removed");
}

/// The errors are those of s3fs.
#[test]
fn part_is_renamed_without_safe_renames() {
    let directory = tempfile::tempdir().unwrap();
    let (part, file) = (directory.path().join("x.db.part"), directory.path().join("x.db"));
    let failing: [RenameFn; 2] = [|_, _| Err(Errno::INVAL.into()), |_, _| Err(Errno::PERM.into())];
    fs::write(&part, "first").unwrap();
    rename_part(&part, &file, &failing).unwrap();
    assert!(!part.exists());
    for renames in [&failing[..], &SAFE_RENAMES] {
        fs::write(&part, "second").unwrap();
        let error = rename_part(&part, &file, renames).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read_to_string(&file).unwrap(), "first");
    }
}

#[test]
fn snapshots_of_one_second_get_different_names() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("prod.db");
    let name = || with_revision(&file, Revision(7)).file_name().unwrap().to_owned();
    for expected in ["prod-rev7.db", "prod-rev7-2.db", "prod-rev7-3.db"] {
        assert_eq!(name(), expected);
        fs::write(directory.path().join(expected), "").unwrap();
    }
}
