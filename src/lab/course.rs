//! The course: all scenarios in an order that builds up, and the progress of a student.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use itertools::Itertools;

use super::scenario::Scenario;
use super::scenarios::TABLE;
use crate::model::text::wrap;
use crate::os::{PathRule, files, stored};

pub use super::scenarios::PARTS;

/// Wraps a text of a lesson for a terminal of 80 columns. A line break in the text starts a new paragraph.
pub(crate) fn format_paragraphs(text: &str) -> String {
    text.lines().map(|paragraph| wrap(paragraph, 78_u16).join("\n")).join("\n\n")
}

/// Returns the lessons of all parts, each with its number. The first number is 1.
pub fn lessons() -> impl Iterator<Item = (usize, &'static Scenario)> {
    (1..).zip(TABLE.iter().copied())
}

/// Names of the solved scenarios.
#[derive(Debug, Default)]
pub struct CourseProgress(BTreeSet<String>);

impl CourseProgress {
    /// Without the file, nothing is solved. A file with bad contents is kept aside.
    pub fn read(file: &Path) -> io::Result<Self> {
        Ok(Self(stored::read_for_update(file)?.unwrap_or_default()))
    }

    /// Reads the file again, because another terminal may have changed it, and replaces it in one step.
    pub fn add(file: &Path, scenario: &str) -> io::Result<()> {
        let mut solved = Self::read(file)?.0;
        solved.insert(scenario.to_owned());
        files::create_private_directory(files::directory_of(file), PathRule::Own)?;
        files::write_with(file, |new| {
            new.write_all(&serde_json::to_vec(&solved)?)?;
            new.sync_all()
        })
    }

    pub fn is_solved(&self, lesson: &Scenario) -> bool {
        self.0.contains(lesson.name)
    }

    /// Returns the number of the first unsolved lesson after lesson `after`, or else before it.
    pub fn next_lesson(&self, after: usize) -> Option<usize> {
        let unsolved = lessons().filter(|(_, lesson)| !self.is_solved(lesson));
        unsolved.map(|(number, _)| number).min_by_key(|number| (*number <= after, *number))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn progress_keeps_solved_lessons_and_skipped_lessons_come_last() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("new/course.json");
        for scenario in ["write", "write", TABLE[TABLE.len() - 1].name] {
            CourseProgress::add(&file, scenario).unwrap();
        }
        let progress = CourseProgress::read(&file).unwrap();
        assert!(progress.is_solved(TABLE[1]));
        assert_eq!(
            [0, 1, TABLE.len() - 1].map(|after| progress.next_lesson(after)),
            [Some(1), Some(3), Some(1)]
        );
    }

    #[test]
    fn damaged_progress_is_not_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("course.json");
        fs::write(&file, "[\"tour").unwrap();
        CourseProgress::add(&file, "write").unwrap();
        let entries = fs::read_dir(&directory).unwrap();
        let texts = entries.map(|entry| fs::read_to_string(entry.unwrap().path()).unwrap());
        assert_eq!(texts.sorted().collect_vec(), ["[\"tour", "[\"write\"]"]);
    }
}
