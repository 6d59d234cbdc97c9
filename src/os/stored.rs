//! The JSON files that etcdtop stores for its later runs.
//!
//! 1. A file without a `version` is version 1. Another version counts as bad contents.
//! 2. A file with bad contents is never overwritten or removed: it may be of a later release, or the only
//!    evidence of a data loss. It gets the suffix `.unreadable-ID`, and the run that renames it warns.
//! 3. After any other error, such as `EIO` or a wrong owner, the file stays as it is. The next read may work.
//!
//! A list has no `version`. A release that changes its format must store an object instead.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use rustix::fs::OFlags;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::directory::{Directory, means_missing};
use super::files;
use super::paths::PathRule;

const VERSION: u64 = 1;

static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

#[derive(Deserialize)]
struct FormatHeader {
    version: Option<u64>,
}

/// Fails if the text is damaged, or has another version.
pub fn parse<T: DeserializeOwned>(json: &[u8]) -> io::Result<T> {
    if json.trim_ascii_start().starts_with(b"{")
        && let FormatHeader { version: Some(version) } = serde_json::from_slice(json)?
        && version != VERSION
    {
        let reason = format!("it has version {version}, and this release reads version {VERSION}");
        return Err(io::Error::new(ErrorKind::InvalidData, reason));
    }
    Ok(serde_json::from_slice(json)?)
}

/// Like [`parse`], for an open file.
pub fn parse_file<T: DeserializeOwned>(file: File) -> io::Result<T> {
    parse(&files::read_limited(file)?)
}

/// Returns the contents of a file for `value`.
pub fn with_version(value: &impl Serialize) -> io::Result<Value> {
    let mut json = serde_json::to_value(value)?;
    if let Value::Object(fields) = &mut json {
        fields.insert("version".into(), VERSION.into());
    }
    Ok(json)
}

/// Reads a file of the state directory. Returns `None` if it is missing, or has bad contents.
///
/// # Errors
/// The contents are unknown. The caller must store nothing that depends on them.
pub fn read<T: DeserializeOwned>(file: &Path) -> io::Result<Option<T>> {
    let Some(directory) = open_directory_of(file)? else { return Ok(None) };
    match read_contents(file, directory.open_with(file, OFlags::RDONLY))? {
        StoredContents::Valid(value) => Ok(Some(value)),
        StoredContents::Missing | StoredContents::Bad(_) => Ok(None),
    }
}

/// Like [`read`], but keeps a file with bad contents aside. After a success, `file` may be replaced.
pub fn read_for_update<T: DeserializeOwned>(file: &Path) -> io::Result<Option<T>> {
    let Some(directory) = open_directory_of(file)? else { return Ok(None) };
    match read_contents(file, directory.open_with(file, OFlags::RDONLY))? {
        StoredContents::Valid(value) => Ok(Some(value)),
        StoredContents::Missing => Ok(None),
        StoredContents::Bad(reason) => keep_aside(&directory, file, &reason).map(|()| None),
    }
}

fn open_directory_of(file: &Path) -> io::Result<Option<Directory>> {
    match Directory::with_rule(files::directory_of(file), PathRule::Own) {
        Ok(directory) => Ok(Some(directory)),
        Err(e) if means_missing(&e) => Ok(None),
        Err(e) => Err(e),
    }
}

enum StoredContents<T> {
    Valid(T),
    Missing,
    Bad(io::Error),
}

fn read_contents<T: DeserializeOwned>(
    path: &Path,
    opened: io::Result<File>,
) -> io::Result<StoredContents<T>> {
    match opened.and_then(files::read_limited) {
        Ok(json) => match parse(&json) {
            Ok(value) => Ok(StoredContents::Valid(value)),
            Err(reason) => Ok(StoredContents::Bad(reason)),
        },
        Err(e) if means_missing(&e) => Ok(StoredContents::Missing),
        Err(e) if e.kind() == ErrorKind::FileTooLarge => Ok(StoredContents::Bad(e)),
        Err(e) => {
            warn(format!(
                "{} cannot be read: {e}. etcdtop has neither used nor replaced it. If that happens again, \
                 check the owner and the disk of the file",
                path.display()
            ));
            Err(e)
        }
    }
}

/// Replaces a file of the state directory in one step, so that another process never reads a part of it.
pub fn write<T: Serialize + DeserializeOwned>(file: &Path, value: &T) -> io::Result<()> {
    files::create_directory(files::directory_of(file), PathRule::Own)?;
    read_for_update::<T>(file)?;
    files::write(file, with_version(value)?.to_string())
}

/// Like [`write`], for a file that no job depends on.
pub fn write_or_log<T: Serialize + DeserializeOwned>(file: &Path, value: &T) {
    if let Err(e) = write(file, value) {
        tracing::warn!("{} cannot be written: {e}", file.display());
    }
}

/// Keeps a file next to a snapshot aside, if it is not a `T`. After a success, `file` may be replaced or removed.
pub fn keep_if_unreadable<T: DeserializeOwned>(directory: &Directory, file: &Path) -> io::Result<()> {
    // A full disk leaves empty files.
    if directory.metadata(file).is_ok_and(|stat| stat.len() == 0) {
        return Ok(());
    }
    match read_contents::<T>(file, directory.open_file(file))? {
        StoredContents::Valid(_) | StoredContents::Missing => Ok(()),
        StoredContents::Bad(reason) => keep_aside(directory, file, &reason),
    }
}

fn keep_aside(directory: &Directory, file: &Path, reason: &io::Error) -> io::Result<()> {
    let kept = aside_name(file);
    match directory.rename(file, &kept) {
        Ok(()) => report_kept(&kept, reason),
        // Another process has kept it aside.
        Err(e) if e.kind() == ErrorKind::NotFound => {}
        Err(e) => {
            warn(format!("{} cannot be read ({reason}), and cannot be renamed: {e}", file.display()));
            return Err(e);
        }
    }
    Ok(())
}

/// The name is random, because two processes could choose the same number.
pub fn aside_name(file: &Path) -> PathBuf {
    files::with_suffix(file, &format!(".unreadable-{:08x}", RandomState::new().hash_one(()) >> 32))
}

/// Adds the warning for a file that has got its [`aside_name`].
pub fn report_kept(kept: &Path, reason: &io::Error) {
    // The text of serde can list all values that a field may have.
    let reason = match reason.get_ref().and_then(|inner| inner.downcast_ref::<serde_json::Error>()) {
        Some(json) => format!("line {} is damaged, or of a later release", json.line()),
        None => reason.to_string(),
    };
    warn(format!(
        "a stored file cannot be read: {reason}. etcdtop starts a new one, and keeps the old one as {}",
        kept.display()
    ));
}

fn warn(warning: String) {
    let mut warnings = WARNINGS.lock().unwrap_or_else(PoisonError::into_inner);
    if !warnings.contains(&warning) {
        tracing::warn!("{warning}");
        warnings.push(warning);
    }
}

pub(super) fn take_warnings() -> Vec<String> {
    std::mem::take(&mut WARNINGS.lock().unwrap_or_else(PoisonError::into_inner))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;

    use itertools::Itertools;
    use rustix::io::Errno;

    use super::*;

    type Counts = BTreeMap<String, u64>;

    fn contents(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        entries.map(|entry| fs::read_to_string(entry.unwrap().path()).unwrap()).sorted().collect()
    }

    #[test]
    fn only_an_unreadable_file_is_kept_and_none_replaces_another() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.json");
        let new = r#"{"a":7,"version":1}"#;
        let mut expected = vec![new];
        for (old, is_readable) in [
            (r#"{"a":1}"#, true),
            (r#"{"a":1,"version":1}"#, true),
            (r#"{"a":1,"version":2}"#, false),
            (r#"{"a":1,"version":"1.1"}"#, false),
            (r#"{"a":"many"}"#, false),
            (r#"{"a":"#, false),
            ("", false),
        ] {
            fs::write(&file, old).unwrap();
            assert_eq!(read::<Counts>(&file).unwrap().is_some(), is_readable, "{old}");
            write(&file, &Counts::from([("a".into(), 7)])).unwrap();
            if !is_readable {
                expected.push(old);
                expected.sort_unstable();
            }
            assert_eq!(contents(directory.path()), expected);
        }
    }

    #[test]
    fn metadata_file_that_cannot_be_opened_is_not_kept_aside() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join(".a.db.json");
        // Unlike a wrong mode, a loop also stops root.
        std::os::unix::fs::symlink(&file, &file).unwrap();
        let directory = Directory::open(root.path()).unwrap();
        let error = keep_if_unreadable::<Counts>(&directory, &file).unwrap_err();
        assert_eq!(Errno::from_io_error(&error), Some(Errno::LOOP));
        assert!(file.is_symlink());
    }

    #[test]
    fn file_that_cannot_be_opened_is_neither_missing_nor_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.json");
        assert_eq!(read::<Counts>(&file).unwrap(), None);
        assert_eq!(read::<Counts>(&directory.path().join("new/a.json")).unwrap(), None);
        fs::create_dir(&file).unwrap();
        assert!(read::<Counts>(&file).is_err() && write(&file, &Counts::new()).is_err());
        assert!(file.is_dir() && fs::read_dir(&directory).unwrap().count() == 1);
    }

    #[test]
    fn file_that_cannot_be_renamed_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        // No suffix fits after this name.
        let file = directory.path().join("a".repeat(255));
        fs::write(&file, "damaged").unwrap();
        assert!(write(&file, &Counts::new()).is_err());
        assert_eq!(contents(directory.path()), ["damaged"]);
    }
}
