//! The index of a journal says which of its lines still matter, so that a read does not grow with its age.
//!
//! It is only a cache. If it is missing, of another release or of another file, the whole journal is read once.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use crate::os::files;

/// Each line has a time, so this many bytes identify a place in a journal.
const CHECKED_SIZE: u64 = 4 << 10;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct JournalIndex {
    /// Another release may need other lines.
    release: String,
    /// The index covers the bytes before this one, which starts a line.
    end: u64,
    /// Of the last bytes before `end`.
    checksum: u32,
    parts: Vec<Range<u64>>,
}

impl JournalIndex {
    pub(super) fn load(journal: &Path, file: &File) -> Self {
        let stored = files::read_own(&journal.with_extension("index")).unwrap_or_default();
        let index: Self = serde_json::from_slice(&stored).unwrap_or_default();
        let is_valid =
            index.release == env!("CARGO_PKG_VERSION") && checksum(file, index.end) == Some(index.checksum);
        if is_valid { index } else { Self::default() }
    }

    pub(super) fn store(&mut self, journal: &Path, file: &File) {
        self.release = env!("CARGO_PKG_VERSION").into();
        self.checksum = checksum(file, self.end).unwrap_or_default();
        // On a full or read-only disk, the next read only takes longer.
        let _ = files::write(journal.with_extension("index"), serde_json::to_vec(self).unwrap_or_default());
    }

    pub(super) const fn end(&self) -> u64 {
        self.end
    }

    /// Returns the end of a complete line about `step` bytes further, or else of the last one.
    pub(super) fn next_end(&self, file: &File, step: u64) -> Option<u64> {
        let mut end = None;
        for (place, line) in lines_in(file, self.end..u64::MAX) {
            if !line.ends_with(b"\n") {
                break;
            }
            end = Some(place.end);
            if place.end - self.end >= step {
                break;
            }
        }
        end
    }

    /// Returns the parts that matter, and the bytes from the end of the index up to `end`.
    pub(super) fn parts_until(&self, end: u64) -> Vec<Range<u64>> {
        self.parts.iter().cloned().chain(std::iter::once(self.end..end)).collect()
    }

    pub(super) fn set(&mut self, end: u64, lines: impl Iterator<Item = Range<u64>>) {
        self.end = end;
        self.parts =
            lines.coalesce(|a, b| if a.end == b.start { Ok(a.start..b.end) } else { Err((a, b)) }).collect();
    }
}

fn checksum(file: &File, end: u64) -> Option<u32> {
    let start = end.saturating_sub(CHECKED_SIZE);
    let mut bytes = vec![0; usize::try_from(end - start).ok()?];
    file.read_exact_at(&mut bytes, start).ok()?;
    Some(crc32c::crc32c(&bytes))
}

/// Calls `visit` with the place and the bytes of each line in these parts.
/// Returns `false` if a part ends early, as after an error of the disk.
pub(super) fn read_lines(
    file: &File,
    parts: &[Range<u64>],
    mut visit: impl FnMut(Range<u64>, &[u8]),
) -> bool {
    let mut is_whole = true;
    for part in parts {
        let mut end = part.start;
        for (place, line) in lines_in(file, part.clone()) {
            end = place.end;
            visit(place, &line);
        }
        is_whole &= end == part.end;
    }
    is_whole
}

fn lines_in(mut file: &File, part: Range<u64>) -> impl Iterator<Item = (Range<u64>, Vec<u8>)> {
    let length =
        if file.seek(SeekFrom::Start(part.start)).is_ok() { part.end.saturating_sub(part.start) } else { 0 };
    let mut reader = BufReader::new(file.take(length));
    let mut end = part.start;
    std::iter::from_fn(move || {
        let (start, mut line) = (end, Vec::new());
        end += reader.read_until(b'\n', &mut line).ok().filter(|length| *length > 0)? as u64;
        Some((start..end, line))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_index_is_read_and_fits_its_journal() {
        let journal = Path::new("tests/data/release-0.3.0/state/9eee07baa42fa51b.jsonl");
        let stored = files::read_to_string(journal.with_extension("index")).unwrap();
        let index: JournalIndex = serde_json::from_str(&stored).unwrap();
        assert_eq!(serde_json::to_string(&index).unwrap(), stored);
        let file = files::open(journal).unwrap();
        assert_eq!((checksum(&file, index.end), index.parts.len()), (Some(index.checksum), 3));
        assert!(read_lines(&file, &index.parts, |_, line| {
            serde_json::from_slice::<serde_json::Value>(line).unwrap();
        }));
    }
}
