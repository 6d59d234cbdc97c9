//! Finds out what had filled the db. The snapshot of a recovery still has the old revisions.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::model::sentence;
use crate::model::text::shortened;
use crate::model::units::percent;
use crate::ops::outcome::StepStats;
use crate::os::blocking::run_with_timeout;
use crate::snapshot::{DbPart, Snapshot, estimate_largest_parts};

/// Writes fail until the recovery is done, so the snapshot is read only for this long.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// With a longer prefix, the result needs more than three rows of 80 columns.
const MAX_PREFIX_LENGTH: usize = 54;
const MIN_SECOND_SHARE: f64 = 0.1;

pub const HOW_TO_FIND: &str = "to see what fills the db, use the command `writers` or the Load screen";

/// Adds the cause to the result of a step that has saved a snapshot. After any error it adds nothing.
pub async fn add_nospace_cause(stats: &mut StepStats) {
    let Some(file) = stats.file.clone() else { return };
    // The disk may hang.
    if let Some(Some(cause)) = run_with_timeout(2 * READ_TIMEOUT, move || describe(&file)).await {
        stats.note_without_cause = stats.note.take().map(Box::new);
        stats.note = stats.note_without_cause.as_deref().map(|note| sentence!("{}; {}", note, &cause));
        stats.nospace_cause = Some(cause.into());
    }
}

/// Recordings store the text, so it has only resources and top-level prefixes.
fn describe(file: &Path) -> Option<String> {
    let parts = estimate_largest_parts(&Snapshot::open(file).ok()?, Instant::now() + READ_TIMEOUT)?;
    let (largest, share) = parts.first()?;
    let share = percent(*share);
    if *largest == DbPart::OtherPages {
        return Some(format!("about {share} of the db held no keys; {HOW_TO_FIND}"));
    }
    // The largest part can be old data, while the second one grows.
    Some(match parts.get(1) {
        Some((second, more)) if *more >= MIN_SECOND_SHARE => {
            let [largest, second] = [largest, second].map(|part| name_of(part, MAX_PREFIX_LENGTH * 2 / 3));
            format!("{largest} had filled about {share} of the db, {second} {}", percent(*more))
        }
        _ => format!("{} had filled about {share} of the db", name_of(largest, MAX_PREFIX_LENGTH)),
    })
}

fn name_of(part: &DbPart, max_length: usize) -> String {
    match part {
        DbPart::Prefix(prefix) => shortened(&prefix.to_string(), max_length),
        DbPart::KeysWithoutPrefix => "keys without a prefix".into(),
        DbPart::OtherPages => "free pages".into(),
    }
}
