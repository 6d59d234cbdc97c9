//! The four rows about disk, CPU, memory and load, in the output of `diagnose`.

use itertools::Itertools;
use unicode_width::UnicodeWidthStr;

use super::layout::{paragraph, row};
use crate::diagnose::Finding;
use crate::diagnose::readings::resources::MemberResources;
use crate::model::host::usage::KernelMessage;
use crate::model::metrics::RECENT;
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, MemberView};

const LABEL_WIDTH: usize = "memory !".len();
const MAX_KERNEL_MESSAGES: usize = 3;

/// Returns the member of the worst finding and one member of this host, or else the leader.
pub(super) fn shown_members<'a>(evidence: &'a ClusterEvidence, findings: &[Finding]) -> Vec<&'a MemberView> {
    let worst = findings.iter().filter(|f| f.is_problem()).find_map(|f| f.members.first()?.find(evidence));
    let mut shown = Vec::from_iter(worst.filter(|m| m.state.can_be_measured() || evidence.is_local(m)));
    let leader_first = evidence.members.iter().sorted_by_key(|m| m.id != evidence.leader).collect_vec();
    if !shown.iter().any(|m| evidence.is_local(m)) {
        shown.extend(leader_first.iter().find(|m| evidence.is_local(m)));
    }
    if shown.is_empty() {
        shown.extend(leader_first.iter().find(|m| m.state.is_responding()));
    }
    shown
}

pub(super) fn format_resources(resources: &MemberResources) -> String {
    let MemberResources { member, disk, cpu, memory, load, .. } = resources;
    let rows = [
        ("disk", disk.severity, &disk.summary, &disk.top),
        ("cpu", cpu.severity, &cpu.summary, &cpu.top),
        ("memory", memory.severity, &memory.summary, &memory.top),
        ("load", load.severity, &load.summary, &load.top),
    ];
    let head = format!("NOW ON {member}");
    let lines = rows.map(|(label, severity, summary, top)| {
        let label = format!("{label:<6} {}", if severity.is_some() { "!" } else { "" });
        (format!("{label:<LABEL_WIDTH$} {summary}"), top.as_deref())
    });
    let has_top = lines.iter().any(|(_, top)| top.is_some());
    let lines = [(head, has_top.then_some("TOP CONSUMER"))].into_iter().chain(lines).collect_vec();
    let width = lines.iter().map(|(start, _)| start.width()).max().unwrap_or(0);
    let mut out = String::from("\n");
    for (start, top) in lines {
        out += &match top {
            Some(top) => row(&[&format!("{start}{}", " ".repeat(width - start.width()))], top),
            None => paragraph("", start),
        };
    }
    if let Some(reason) = &resources.blind_spot {
        out += &paragraph(&" ".repeat(LABEL_WIDTH + 1), format!("({reason})"));
    }
    out
}

/// Returns the messages of the last hour, the newest last.
pub(super) fn recent_kernel_messages(evidence: &ClusterEvidence) -> Option<Vec<&KernelMessage>> {
    let usage = evidence.members.iter().find_map(|m| evidence.usage_beside(m))?;
    let messages = usage.kernel_messages.as_ref()?.iter();
    Some(messages.filter(|message| time_between(message.at, evidence.at) <= RECENT).collect())
}

pub(super) fn format_kernel_messages(evidence: &ClusterEvidence) -> String {
    let messages = recent_kernel_messages(evidence).unwrap_or_default();
    if messages.is_empty() {
        return String::new();
    }
    let rows = messages.iter().tail(MAX_KERNEL_MESSAGES);
    let mut rows = rows.map(|message| row(&[&message.at.strftime("%T").to_string()], message.summary()));
    format!("\nKERNEL    (this host; times in UTC)\n{}", rows.join(""))
}
