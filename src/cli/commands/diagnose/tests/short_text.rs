//! Compares the short report with that of `--explain`.

use std::sync::Arc;

use super::report;
use crate::advice::copy_table::format_copies;
use crate::cli::commands::diagnose::DiagnosisReport;
use crate::cli::output::{StreamStyle, TextReport};
use crate::dashboard::state::Keymap;
use crate::diagnose::{Finding, FindingKind, RuleId};
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::{MemberState, Severity};
use crate::recorded_states::{recorded_states, recorded_views};
use crate::testing::{cluster_without_findings, with_host, with_state};

/// Returns what the short report must say about a finding.
fn warnings(report: &DiagnosisReport<'_>, f: &Finding) -> Vec<String> {
    if f.is_alternative() && !f.is_problem() && f.kind != FindingKind::Choice {
        return vec![f.line().shorten(0).to_string()];
    }
    let mut texts = vec![f.line().to_string()];
    if f.severity == Severity::Critical {
        let mut steps = TextReport::default();
        steps.steps(&f.next, &report.view.connection);
        texts.push(steps.render(StreamStyle::default()));
        texts.extend(format_copies(f.next.copies(), false));
        // Members that refuse connections share one row.
        let refusing = report.view.members.iter().filter(|m| m.state == MemberState::Refused);
        let refusals: Vec<_> = refusing.map(|m| m.describe_state().to_string()).collect();
        let observations = f.all_observations().into_iter().map(|line| line.to_string());
        texts.extend(observations.filter(|line| !refusals.iter().any(|start| line.starts_with(start))));
    }
    texts
}

#[track_caller]
fn assert_no_warning_needs_explain(report: &DiagnosisReport<'_>) {
    let [short, explained] =
        [false, true].map(|explain| report.text(explain, None).render(StreamStyle::default()));
    for text in report.findings.iter().flat_map(|f| warnings(report, f)) {
        assert!(explained.contains(&text), "{text:?}:\n{explained}");
        assert!(short.contains(&text), "{text:?}:\n{short}");
    }
}

#[test]
fn short_report_of_each_recorded_state_has_each_warning() {
    let keys = Keymap::default();
    let mut critical = 0;
    for file in recorded_states() {
        let mut report = report(&keys, &recorded_views(&file));
        // Such advice is about the setup of a cluster that works.
        report.findings.retain(|f| !f.can_wait);
        assert_no_warning_needs_explain(&report);
        critical += report.findings.iter().filter(|f| f.severity == Severity::Critical).count();
    }
    assert!(critical > 40, "{critical}");
}

/// An incident is the time when an operator reboots a host.
#[test]
fn data_that_a_reboot_deletes_is_named_during_an_incident() {
    let view = with_state(cluster_without_findings(3), 2, MemberState::Refused, "nothing listens");
    let mut view = with_host(view, 0, |host| host.disk.as_mut().unwrap().file_system = Some("tmpfs".into()));
    let m1 = &view.members[0];
    let etcd = LocalEtcd {
        peer_urls: m1.peer_urls.clone(),
        client_url: m1.endpoint.clone(),
        ..LocalEtcd::default()
    };
    view.local_etcd = Some(etcd.into());
    let keys = Keymap::default();
    let report = report(&keys, &[Arc::new(view)]);
    assert_eq!(report.findings[0].severity, Severity::Critical);
    assert!(report.findings.iter().any(|f| f.key.rule == RuleId::NotDurable), "{:#?}", report.findings);
    assert_no_warning_needs_explain(&report);
}
