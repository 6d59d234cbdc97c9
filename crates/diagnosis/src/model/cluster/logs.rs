//! Finds the log of a member in the evidence, and puts the names of members into its lines.

use std::time::Duration;

use crate::model::host::pods::PodReport;
use crate::model::log::entry::LogEntry;
use crate::model::log::{LogReport, WarningGroup};
use crate::model::units::{age, time_between};
use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberView};

const MAX_SHOWN_GROUPS: usize = 8;

impl ClusterEvidence {
    /// Returns `None` for a healthy member.
    pub(crate) fn pod_report_of(&self, m: &MemberView) -> Option<&PodReport> {
        self.pod_reports.iter().find(|report| m.failing_pod() == Some(&report.name))
    }

    /// Returns the log that was read because the member is not healthy.
    pub(crate) fn inspected_log(&self, m: &MemberView) -> Option<&LogReport> {
        if !m.state.is_healthy()
            && let Some(etcd) = self.local_etcd_of(m)
            && let Some(log) = &etcd.log
        {
            return Some(log);
        }
        self.pod_report_of(m)?.log.as_ref()
    }

    /// Returns the newest report about the log of a member, whether it runs or not.
    pub fn log_of(&self, m: &MemberView) -> Option<&LogReport> {
        self.inspected_log(m).or_else(|| Some(&self.known_log(m)?.report))
    }

    /// Like [`Self::log_of`], but the report with the newest line wins. An inspection is repeated only
    /// rarely.
    pub fn newest_log_of(&self, m: &MemberView) -> Option<&LogReport> {
        let reports = self.inspected_log(m).into_iter().chain(self.known_log(m).map(|log| &log.report));
        reports.max_by_key(|report| report.entries.iter().map(|entry| entry.last_at).max())
    }

    /// Returns one line for each of the newest groups of warnings, or `None` if the log was not read.
    pub fn logged_warnings(&self, m: &MemberView) -> Option<Vec<String>> {
        let report = self.log_of(m)?;
        let mut lines = Vec::new();
        for group in report.warnings.iter().take(MAX_SHOWN_GROUPS) {
            // Seconds would repaint the screen all the time.
            let ago = group.total.last_at.map(|at| match time_between(at, self.at).as_secs() / 60 {
                0 => "last minute, ".to_owned(),
                minutes => format!("{} ago, ", age(Duration::from_secs(minutes * 60))),
            });
            lines.push(format!("{}{}: {}", ago.unwrap_or_default(), group.total, group.example(self)));
        }
        Some(lines)
    }

    /// Returns the same, or one line that says why there are none.
    /// Empty for a member whose log is on another host.
    pub fn log_lines(&self, m: &MemberView) -> Vec<String> {
        match (self.logged_warnings(m), self.of(m).log.as_deref()) {
            (Some(lines), _) if lines.is_empty() => vec!["no warning at the end of the log".into()],
            (Some(lines), _) => lines,
            (None, Some(Err(reason))) => vec![format!("unknown: {reason}")],
            (None, _) => Vec::new(),
        }
    }
}

impl WarningGroup {
    /// Returns the quote with its peer, client and key.
    pub fn example(&self, view: &ClusterView) -> String {
        let mut text = format!("{}{}", if self.is_mixed { "for example, " } else { "" }, self.quote);
        if let Some(peer) = self.peer {
            text += &format!("; peer {}", view.name_of(peer));
        }
        if let Some(client) = self.client {
            text += &format!("; from {client}");
        }
        if let Some(key) = &self.key {
            text += &format!("; key {key}");
        }
        text
    }
}

impl LogEntry {
    /// Returns the text with the names of members in place of their ids. It is safe to print.
    pub fn describe(&self, view: &ClusterView) -> String {
        let mut text = self.text.to_string();
        for word in self.text.raw().split(|c: char| !c.is_ascii_hexdigit()).filter(|word| word.len() > 10) {
            if let Some(m) = u64::from_str_radix(word, 16).ok().and_then(|id| view.member(MemberId(id))) {
                text = text.replace(word, &m.label());
            }
        }
        if self.has_other_subjects { text + " and others" } else { text }
    }
}
