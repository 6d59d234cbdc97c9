use std::path::Path;
use std::sync::Arc;

use itertools::Itertools;
use jiff::SignedDuration;
use serde_json::Value;

use super::DiagnosisReport;
use crate::advice::change::harmless;
use crate::advice::next_step::Action;
use crate::cli::args::Cli;
use crate::cli::output::{StreamStyle, TextReport};
use crate::dashboard::state::Keymap;
use crate::diagnose::{Diagnoser, Diagnosis, Finding, FindingKind, OutageRole, Sources};
use crate::model::{ClusterEvidence, ConnectionFlags, Severity, VerdictKind};
use crate::testing::recorded_states::{NAMES, STATES, recorded_states, recorded_views};
use crate::testing::{cluster_without_findings, free_disk, host_usage, test_verdict, with_host, with_names};

mod short_text;

/// The prompt of the shell takes the last row of 24.
const VISIBLE_ROWS: usize = 23;
const TERMINAL: StreamStyle = StreamStyle { width: Some(80), has_color: false };

fn report<'k>(keys: &'k Keymap, views: &[Arc<ClusterEvidence>]) -> DiagnosisReport<'k> {
    let mut diagnoser = Diagnoser::default();
    for view in views {
        diagnoser.follow(view, &Sources::default());
    }
    let last = views.last().unwrap();
    let diagnosis = diagnoser.check(last, &Sources::default());
    let mut report = DiagnosisReport::new(keys, diagnosis).with_history(diagnoser.history());
    report.name = "etcd-7bf2".into();
    report.origin = "found on this host (kubeadm, https://127.0.0.1:2379)".into();
    report
}

fn render(report: &DiagnosisReport<'_>, explain: bool) -> String {
    report.text(explain, TERMINAL.width, None).render(TERMINAL)
}

/// The terminal itself breaks a long command.
fn screen_rows(text: &str) -> usize {
    text.lines().map(|line| line.chars().count().div_ceil(80).max(1)).sum()
}

#[test]
fn worst_finding_of_each_recorded_state_is_on_the_screen_with_its_first_step() {
    let keys = Keymap::default();
    let mut checked = 0;
    for file in recorded_states() {
        let report = report(&keys, &recorded_views(&file));
        let text = render(&report, false);
        let Some(worst) = report.findings().first().filter(|f| f.is_problem()) else {
            assert!(screen_rows(&text) <= VISIBLE_ROWS, "{}:\n{text}", file.display());
            continue;
        };
        let mut steps = TextReport::default();
        steps.steps(&worst.next, &report.evidence().connection);
        let steps = steps.render(TERMINAL);
        let (_, last) = text.rsplit_once("\n\n").unwrap();
        let words = last.split_whitespace().join(" ");
        let start = format!("{} {}", worst.severity.as_str(), worst.line());
        assert!(
            words.starts_with(&start) && !steps.is_empty() && last.ends_with(&steps),
            "{}:\n{text}",
            file.display()
        );
        assert!(
            screen_rows(last) <= VISIBLE_ROWS || screen_rows(&steps) > VISIBLE_ROWS,
            "{}:\n{text}",
            file.display()
        );
        checked += 1;
    }
    assert!(checked > 50, "{checked}");
}

/// Returns each text in `value`, with the path of its field.
fn texts_in(value: &Value, path: &str) -> Vec<(String, String)> {
    match value {
        Value::String(text) => vec![(path.into(), text.clone())],
        Value::Array(items) => items.iter().flat_map(|item| texts_in(item, path)).collect(),
        Value::Object(fields) => {
            fields.iter().flat_map(|(name, field)| texts_in(field, &format!("{path}.{name}"))).collect()
        }
        _ => Vec::new(),
    }
}

fn is_only_in_json(path: &str, text: &str) -> bool {
    // The text report has its own form of times, ids, keys and the names of enums.
    let ends = [".at", "_at", ".since", "_id", "_accuracy", ".unit", ".stage", ".key", ".verdict"];
    // `next` repeats the steps. An ended finding is one row, and a host of another member has none.
    let paths = [
        ".findings.next",
        ".findings.explains",
        ".signals.name",
        ".ended_findings.name",
        ".ended_findings.meaning",
        ".hosts.blind_spot",
    ];
    text == "unknown" || paths.contains(&path) || ends.iter().any(|end| path.ends_with(end))
}

#[test]
fn explain_has_each_sentence_and_command_of_the_json_for_each_recorded_state() {
    let keys = Keymap::default();
    let (mut checked, mut missing) = (Vec::new(), Vec::new());
    for file in recorded_states() {
        let report = report(&keys, &recorded_views(&file));
        let normalize = |text: &str| text.to_lowercase().replace('_', " ");
        let text = normalize(&report.text(true, None, None).render(StreamStyle::default()));
        for (path, fact) in texts_in(&serde_json::to_value(report.json()).unwrap(), "") {
            if !is_only_in_json(&path, &fact) && !text.contains(&normalize(&fact)) {
                missing.push((path.clone(), format!("{}: {fact}", file.display())));
            }
            checked.push(path);
        }
    }
    assert_eq!(missing.iter().unique_by(|(path, _)| path).collect_vec(), Vec::<&(String, String)>::new());
    for path in [".reason", ".recent.text", ".findings.clues", ".findings.steps.command"] {
        assert!(checked.iter().any(|found| found == path), "no state has {path}");
    }
}

fn with_local_member(evidence: ClusterEvidence, free_mib: u64) -> Arc<ClusterEvidence> {
    let mut evidence = with_host(evidence, 0, free_disk(free_mib));
    evidence.host_usage = Some(Arc::new(Ok(host_usage())));
    Arc::new(evidence)
}

#[test]
fn stored_reports() {
    let keys = Keymap::default();
    let cluster = with_names(cluster_without_findings(3), &NAMES[..3]);
    let healthy = report(&keys, &[with_local_member(cluster.clone(), 20_000)]);
    let full_disk = report(&keys, &[with_local_member(cluster, 20)]);
    let mut texts = vec![render(&healthy, false), render(&full_disk, false)];
    for state in ["follower-down", "two-down", "nospace"] {
        let views = recorded_views(Path::new(&format!("{STATES}/3.6/{state}.etcdtop")));
        texts.push(render(&report(&keys, &views), false));
    }
    texts.push(render(&full_disk, true));
    insta::assert_snapshot!(texts.join("\n----\n\n"));
}

fn finding(severity: Severity, name: &str) -> Finding {
    Finding::example(severity, format!("line-{name}"), harmless!("see step-{name}"), &[])
}

/// Returns the lines and steps of [`finding`] in the order of the text.
fn printed_parts(findings: &[Finding], explain: bool) -> String {
    let keys = Keymap::default();
    let is_critical = findings[0].severity == Severity::Critical;
    let verdict = test_verdict(if is_critical { VerdictKind::Critical } else { VerdictKind::Warning }, "");
    let report = DiagnosisReport::new(
        &keys,
        Diagnosis::example(cluster_without_findings(1), verdict, findings.to_vec()),
    );
    let text = render(&report, explain);
    text.split([' ', '.', ':', '\n'])
        .filter(|word| word.starts_with("line-") || word.starts_with("step-"))
        .join(" ")
}

#[test]
fn warning_has_its_steps_only_without_a_critical_finding() {
    let findings =
        [finding(Severity::Critical, "c"), finding(Severity::Warning, "w"), finding(Severity::Note, "n")];
    assert_eq!(printed_parts(&findings, false), "line-c line-n line-w line-c step-c");
    assert_eq!(printed_parts(&findings[1..], false), "line-w line-n line-w step-w");
    assert_eq!(printed_parts(&findings, true), "line-c line-n step-n line-w step-w line-c step-c");
}

#[test]
fn open_choices_are_last_and_a_last_resort_needs_explain() {
    let other_way = |name, kind| {
        let mut note = finding(Severity::Note, name);
        note.role = Some(OutageRole::LastResort);
        note.kind = kind;
        note
    };
    let findings = [
        finding(Severity::Critical, "c"),
        other_way("a", FindingKind::Choice),
        other_way("b", FindingKind::Choice),
        other_way("loss", FindingKind::Other),
    ];
    assert_eq!(printed_parts(&findings, false), "line-c line-loss line-c step-c line-a step-a line-b step-b");
}

#[test]
fn start_of_the_observation_is_not_the_start_of_a_problem() {
    let keys = Keymap::default();
    let view = cluster_without_findings(1);
    let ago = |seconds| view.at - SignedDuration::from_secs(seconds);
    for (seconds, expected) in
        [(6, "for at least 6 s".into()), (60, ago(60).strftime("since %T").to_string())]
    {
        let mut findings = vec![finding(Severity::Warning, "w")];
        findings[0].since = Some(ago(seconds));
        let verdict = test_verdict(VerdictKind::Warning, "");
        let mut report = DiagnosisReport::new(&keys, Diagnosis::example(view.clone(), verdict, findings));
        report.observed_since = Some(ago(6));
        assert!(
            render(&report, false).contains(&format!("line-w, {expected}")),
            "{}",
            render(&report, false)
        );
    }
}

#[test]
fn commands_of_findings_exist() {
    for action in [
        Action::Compact(1_000),
        Action::Defragment,
        Action::Disarm,
        Action::HashCheck,
        Action::MoveLeader("m1".into()),
        Action::Recover,
        Action::SaveSnapshot,
        Action::ShowSizes,
        Action::ShowWriters,
        Action::VerifySnapshot(None),
    ] {
        let command =
            harmless!("see it").by_action(action).command(&ConnectionFlags::of_endpoints("a:1")).unwrap();
        let parsed = Cli::grammar().try_get_matches_from(command.split(' '));
        assert!(parsed.is_ok(), "{command}: {parsed:?}");
    }
}

#[test]
fn first_line_does_not_blame_a_warning_for_a_worse_verdict() {
    let keys = Keymap::default();
    let verdict = test_verdict(VerdictKind::Degraded, "m3 is starting");
    let findings = vec![finding(Severity::Warning, "w")];
    let report =
        DiagnosisReport::new(&keys, Diagnosis::example(cluster_without_findings(3), verdict, findings));
    assert_eq!(render(&report, false).lines().next(), Some("DEGRADED  m3 is starting"));
}

#[test]
fn report_from_prometheus_lists_no_signals() {
    let keys = Keymap::default();
    for is_from_prometheus in [false, true] {
        let mut evidence = cluster_without_findings(3);
        evidence.is_from_prometheus = is_from_prometheus;
        let diagnosis = Diagnoser::once(&evidence, &Sources::default());
        assert!(!diagnosis.signals().is_empty());
        assert_eq!(DiagnosisReport::new(&keys, diagnosis).signals().is_empty(), is_from_prometheus);
    }
}
