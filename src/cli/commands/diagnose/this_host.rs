//! The service, files, links and last errors of the member on this host, in the output of `diagnose`.

use jiff::tz::TimeZone;
use serde::Serialize;

use super::layout::{output_width, paragraph, paragraphs};
use crate::diagnose::host_sections::{HostRow, HostSection, SectionLayout, host_sections};
use crate::model::ClusterEvidence;

#[derive(Clone, Serialize)]
pub(super) struct ThisHost {
    member: String,
    sections: Vec<HostSection>,
}

impl ThisHost {
    pub(super) fn find(evidence: &ClusterEvidence) -> Option<Self> {
        for m in &evidence.members {
            let sections = host_sections(evidence, m, &TimeZone::UTC);
            if !sections.is_empty() {
                return Some(Self { member: m.label(), sections });
            }
        }
        None
    }

    /// Returns the marked rows, or all rows with `explain`, except those that were printed for `earlier`.
    pub(super) fn format(&self, earlier: Option<&Self>, explain: bool) -> String {
        let mut out = String::new();
        for section in &self.sections {
            let mut section = section.clone();
            section.rows.retain(|row| (explain || row.is_marked) && !earlier.is_some_and(|e| e.has(row)));
            if !section.rows.is_empty() {
                out += &format_section(&section);
            }
        }
        if out.is_empty() {
            return out;
        }
        format!("\nTHIS HOST  {} (times in UTC)\n{out}", self.member)
    }

    /// Times and counts change all the time, and make no new row.
    fn has(&self, row: &HostRow) -> bool {
        let mut rows = self.sections.iter().flat_map(|section| &section.rows);
        rows.any(|old| {
            let is_same = match &row.subject {
                Some(subject) => old.subject.as_ref() == Some(subject),
                None => old.cells.first() == row.cells.first(),
            };
            is_same && old.is_marked == row.is_marked && old.details == row.details
        })
    }
}

pub(super) fn format_section(section: &HostSection) -> String {
    let layout = SectionLayout::new(section, output_width().map_or(usize::MAX, usize::from));
    let mut out = layout.head() + "\n";
    for row in &section.rows {
        for (index, line) in layout.lines(row).iter().enumerate() {
            let mark = if row.is_marked && index == 0 { "! " } else { "  " };
            out += &paragraph(mark, line);
        }
        out += &paragraphs("    ", &row.details);
    }
    out
}
