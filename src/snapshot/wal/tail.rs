//! Follows the WAL of a member while it grows, as `tail -F` does.

use std::io;
use std::path::{Path, PathBuf};

use super::put::WalPut;
use super::raft_log::RaftLog;
use super::records::{WalCursor, WalError, WalFileReader, WalRecord, wal_paths};
use crate::model::RaftIndex;

/// A reader that continues where it has stopped. It keeps no file open.
#[derive(Debug, Default)]
pub struct WalTail {
    pub log: RaftLog,
    /// The last record that was read is in this file, from `start` to `end`.
    file: PathBuf,
    start: WalCursor,
    end: WalCursor,
}

impl WalTail {
    /// Adds the new records to the log, which keeps the requests near the `wanted` indexes.
    /// The log starts again if the files were deleted or replaced.
    ///
    /// # Errors
    /// A record that etcd writes right now can look damaged. The next call reads it again.
    pub fn read_new(&mut self, directory: &Path, wanted: &[RaftIndex]) -> Result<(), WalError> {
        self.visit_new(directory, wanted, |_, _| ())
    }

    /// Works like [`Self::read_new`], and returns the wanted puts among the new records.
    pub fn read_puts(&mut self, directory: &Path, is_wanted: fn(&WalPut) -> bool) -> Vec<WalPut> {
        let mut puts = Vec::new();
        // The next call continues after the last valid record.
        let _ = self.visit_new(directory, &[], |record, offset| {
            puts.extend(WalPut::from_record(record, offset).filter(is_wanted));
        });
        puts
    }

    fn visit_new(
        &mut self,
        directory: &Path,
        wanted: &[RaftIndex],
        mut visit: impl FnMut(&WalRecord<'_>, u64),
    ) -> Result<(), WalError> {
        // The list comes first, because etcd completes a file before it creates the next one.
        let mut paths = match wal_paths(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            paths => paths?,
        };
        if !self.file.starts_with(directory) || !self.has_same_last_record() {
            *self = Self::default();
        }
        paths.retain(|path| *path >= self.file);
        for (i, path) in paths.iter().enumerate() {
            let mut start = if *path == self.file { self.end } else { WalCursor { offset: 0, ..self.end } };
            let mut reader = WalFileReader::open(path, start, i + 1 == paths.len())?;
            while let Some(record) = reader.read_record()? {
                visit(&record, start.offset);
                self.log.add(&record, wanted);
                self.file.clone_from(path);
                self.start = start;
                self.end = reader.cursor;
                start = reader.cursor;
            }
        }
        Ok(())
    }

    /// A restored file can have the same name and inode. But a checksum covers all records before it.
    fn has_same_last_record(&self) -> bool {
        let Ok(mut reader) = WalFileReader::open(&self.file, self.start, true) else { return false };
        reader.read_record().is_ok() && reader.cursor == self.end
    }
}
