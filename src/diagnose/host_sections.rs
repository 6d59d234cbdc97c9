//! What the host of a member shows without any rule: its service, its files, its links and its last errors.

mod files;
mod layout;
mod links;
mod section;
mod service;

use jiff::tz::TimeZone;

use crate::model::{ClusterEvidence, MemberView};

pub use self::layout::SectionLayout;
pub use self::section::{HostRow, HostSection};

/// Returns the sections that have rows, with their times in `zone`. Members on other hosts have none.
pub fn host_sections(evidence: &ClusterEvidence, m: &MemberView, zone: &TimeZone) -> Vec<HostSection> {
    let mut sections = vec![
        service::describe_service(evidence, m, zone),
        files::describe_files(evidence, m, zone),
        links::describe_links(evidence, m),
        service::describe_last_errors(evidence, m, zone),
    ];
    sections.retain(|section| !section.rows.is_empty());
    sections
}
