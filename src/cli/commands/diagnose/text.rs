//! The text of `diagnose`: the verdict, the context, and the findings with the worst one last.

use itertools::Itertools;

use super::findings::FindingsText;
use super::report::DiagnosisReport;
use super::{context, signals};
use crate::cli::first_line::{add_first_line, rest_of_reason};
use crate::cli::output::{TextReport, Tone};

impl DiagnosisReport<'_> {
    /// `width` is that of the terminal. Only the table of `explain` needs it.
    pub(super) fn text(&self, explain: bool, width: Option<u16>) -> TextReport {
        let mut out = TextReport::default();
        let summary = add_first_line(&mut out, &self.name, &self.view, &self.verdict, &self.findings);
        if explain && !rest_of_reason(&self.verdict, &self.findings, &summary).is_empty() {
            out.row(Tone::Quiet, "verdict", &self.verdict.reason);
        }
        context::add_cluster(&mut out, self, explain);
        let host = context::add_hosts(&mut out, self, explain);
        if !explain {
            let findings = self.findings.iter().chain(&self.ended).collect_vec();
            signals::add_unusual(&mut out, &self.view, &self.signals, &findings);
        }
        context::add_events(&mut out, self, host.as_deref(), explain);
        context::add_gaps(&mut out, self, explain);
        for note in &self.notes {
            out.row(Tone::Note, "note", note);
        }
        if explain {
            out.table(signals::table(&self.view, &self.signals, width));
        }
        let Self { view, findings, signals, observed_since, keys, .. } = self;
        FindingsText { evidence: view, findings, signals, observed_since: *observed_since, keys, explain }
            .add_to(&mut out);
        out
    }
}
