//! Findings from a log that the user has named, without a host and without a cluster.

use std::path::Path;
use std::sync::Arc;

use itertools::Itertools;
use jiff::Timestamp;
use strum::IntoEnumIterator;

use etcdtop::advice::next_step::Basis;
use etcdtop::diagnose::{Diagnoser, Finding, Sources};
use etcdtop::host::read_named_log;
use etcdtop::model::host::local_etcd::LocalEtcd;
use etcdtop::model::installation::InstallationKind;
use etcdtop::model::log::{Cause, LogError, LogReport};
use etcdtop::model::{ClusterEvidence, ConnectionFlags, Severity};
use etcdtop_diagnosis::testing::test_time;

const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/logs");

fn judge_as(kind: InstallationKind, log: LogReport) -> Vec<Finding> {
    let at = log.last_line_at.unwrap_or_else(test_time);
    let etcd = LocalEtcd { installation: kind.into(), log: Some(log), ..LocalEtcd::default() };
    let view = ClusterEvidence { local_etcd: Some(Arc::new(etcd)), ..ClusterEvidence::empty(at) };
    Diagnoser::once(&view, &Sources::default()).findings().to_vec()
}

fn sample(name: &str) -> String {
    std::fs::read_to_string(format!("{SAMPLES}/{name}.log")).unwrap()
}

fn read(path: &Path) -> LogReport {
    read_named_log(path).unwrap().remove(0)
}

fn judge(text: &str) -> Vec<Finding> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    judge_as(InstallationKind::Unknown, read(file.path()))
}

fn line(second: i64, level: &str, message: &str, error: &str) -> String {
    let time = Timestamp::from_second(1_800_000_000 + second).unwrap();
    let caller = "etcdserver/server.go:1";
    format!(
        r#"{{"level":"{level}","ts":"{time:.3}","caller":"{caller}","msg":"{message}","error":"{error}"}}"#
    ) + "\n"
}

#[test]
fn only_a_certain_cause_leads_to_a_change_without_a_condition() {
    let paths = std::fs::read_dir(SAMPLES).unwrap().map(|entry| entry.unwrap().path());
    let mut logs = paths.filter(|path| !path.ends_with("README.md")).map(|path| read(&path)).collect_vec();
    for cause in Cause::iter() {
        let error = Some(LogError { known: Some(cause), quote: "why".into() });
        let warnings = vec![etcdtop_diagnosis::testing::warning_group(cause, &[45, 25, 5], 4_000)];
        logs.extend([
            LogReport { exit_error: error.clone(), last_failure: error.clone(), ..LogReport::default() },
            LogReport { join_error: error.clone(), ..LogReport::default() },
            LogReport { warnings, last_failure: error, ..LogReport::default() },
        ]);
    }
    let mut wrong = Vec::new();
    for (log, kind) in logs.iter().cartesian_product(InstallationKind::iter()) {
        for f in judge_as(kind, log.clone()) {
            // NOSPACE ends k3s, and only a larger quota lets it run again.
            let is_full_k3s = f.cause == Some(Cause::QuotaFull) && kind == InstallationKind::K3s;
            if is_full_k3s || f.cause.is_some_and(|cause| cause.row().is_certain) {
                continue;
            }
            let claims = f.next.steps().iter().filter(|step| step.basis == Basis::Measured);
            wrong.extend(claims.map(|step| format!("{:?}: {}", f.cause, step.text)));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.iter().unique().join("\n"));
}

#[test]
fn member_that_was_never_added_needs_no_replacement_and_no_recovery() {
    let found = judge(&sample("never-added"));
    let commands = found[0].next.steps().iter().filter_map(|step| step.command(&ConnectionFlags::default()));
    let commands = commands.filter(|command| command.starts_with("etcdtop")).collect_vec();
    assert_eq!((found.len(), found[0].cause), (1, Some(Cause::MemberListDiffers)));
    assert_eq!(commands, ["etcdtop member list", "etcdtop member add --help"]);
}

#[test]
fn last_line_of_a_start_script_is_quoted_unless_etcd_runs_after_it() {
    let script = sample("chart-script-fails");
    let run = line(0, "info", "Running: ", "") + &line(1, "info", "ready to serve client requests", "");
    for log in [script.clone(), run.clone() + &script] {
        let found = judge(&log);
        assert_eq!((found.len(), found[0].severity, found[0].cause), (1, Severity::Warning, None));
        assert!(found[0].line().ends_with(script.lines().last().unwrap()), "{found:#?}");
    }
    assert_eq!(judge(&(script + &run)), []);
    assert_eq!(judge(&sample("bitnami-headless")).len(), 1);
}

#[test]
fn learner_that_is_never_ready_warns_and_a_short_wait_does_not() {
    let log = sample("learner-never-ready");
    for (lines, severity) in [(usize::MAX, Severity::Warning), (3, Severity::Note)] {
        let found = judge(&log.lines().take(lines).join("\n"));
        assert_eq!((found[0].cause, found[0].severity), (Some(Cause::ChangeRefused), severity));
    }
}

#[test]
fn routine_error_is_a_finding_only_if_it_repeats_until_the_end() {
    for (level, error) in [("warn", "why"), ("error", "")] {
        let errors =
            |count| (0..count).map(|n| line(15 * n, level, "failed to update a member", error)).join("");
        let found = judge(&errors(5));
        assert!(matches!(&found[..], [f] if f.line().contains("failed to update a member")), "{found:#?}");
        assert_eq!(judge(&errors(2)), []);
        assert_eq!(judge(&(errors(5) + &line(200, "info", "saved snapshot", ""))), []);
        assert_eq!(judge(&(errors(5) + &line(61, "info", "ready to serve client requests", ""))), []);
    }
}

#[test]
fn look_for_missing_data_comes_before_its_replacement() {
    for (error, look) in [
        ("member 3fa1 has already been bootstrapped", "findmnt"),
        ("3fa1 found data inconsistency with peers", "etcdtop diagnose --hashkv"),
    ] {
        assert_eq!(judge(&line(0, "fatal", "discovery failed", error))[0].next.commands()[0], look);
    }
}

#[test]
fn command_for_damaged_data_needs_no_path_that_the_log_lacks() {
    let found = judge(&line(0, "fatal", "discovery failed", "walpb: crc mismatch"));
    assert_eq!(found[0].next.commands().last().unwrap(), "etcdtop recover quorum --dry-run");
}
