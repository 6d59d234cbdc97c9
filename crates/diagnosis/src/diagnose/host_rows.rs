//! What is known about the host of a member, as one list of rows.
//! `diagnose`, its JSON and the details of a member on the dashboard all show this list.

mod files;
mod links;
mod resources;
mod row;
mod service;

use jiff::tz::TimeZone;

use super::finding::Finding;
use super::readings::Reading;
use crate::model::{ClusterEvidence, MemberView};

pub use self::row::{HostRow, Topic};

/// Returns the rows with their times in `zone`. A member on another host has only the values of its metrics.
pub fn host_rows(
    evidence: &ClusterEvidence,
    signals: &[Reading],
    findings: &[Finding],
    m: &MemberView,
    zone: &TimeZone,
) -> Vec<HostRow> {
    let mut rows = Vec::from_iter(service::describe_service(evidence, m, zone));
    rows.extend(resources::describe_resources(evidence, signals, findings, m));
    rows.extend(resources::describe_storage_flags(evidence, m));
    rows.extend(files::describe_files(evidence, m, zone));
    rows.extend(links::describe_links(evidence, findings, m));
    rows.extend(service::describe_last_errors(evidence, findings, m, zone));
    rows
}
