//! Findings about disk, CPU and memory name the program behind them, and only that of this host.

use std::sync::Arc;

use jiff::tz::TimeZone;

use super::log::{group, log};
use crate::advice::next_step::{Action, Basis, Means};
use crate::diagnose::host_rows::{Topic, host_rows};
use crate::diagnose::readings::resources::MemberResources;
use crate::diagnose::{Diagnoser, Finding, FindingChange, Pane, Sources};
use crate::model::host::Throttle;
use crate::model::host::usage::{ConsumerName, DiskRates, HostUsage, Resource};
use crate::model::log::Cause;
use crate::model::{Bytes, ClusterEvidence, MemberState};
use crate::testing::{cluster_without_findings, host_usage, usage_with_writer, with_host, with_state};

const POD: &str = "pod logging/loki-0";

/// The log of the last member has a slow disk, and the member at `local` runs on this host.
fn slow_disk(local: usize, usage: Option<HostUsage>) -> ClusterEvidence {
    let mut evidence = with_host(cluster_without_findings(3), local, |_| {});
    evidence.of_mut(2).log = Some(Arc::new(Ok(log(&[group(Cause::SlowDisk, &[5], 9_000)], &[]))));
    evidence.host_usage = usage.map(|usage| Arc::new(Ok(usage)));
    evidence
}

fn with_writer(index: usize) -> HostUsage {
    usage_with_writer(index, 118)
}

fn worst(evidence: &ClusterEvidence) -> Finding {
    Diagnoser::once(evidence, &Sources::default()).findings.remove(0)
}

fn culprit(finding: &Finding) -> Option<&str> {
    finding.culprit().map(|culprit| culprit.label.as_str())
}

/// Returns the basis of each step that has `name` in its text.
fn steps_about(finding: &Finding, name: &str) -> Vec<Basis> {
    let steps = finding.next.steps().iter().filter(|step| step.text.to_string().contains(name));
    steps.map(|step| step.basis).collect()
}

fn observations(finding: &Finding) -> String {
    finding.all_observations().iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

#[test]
fn writer_is_named_and_only_a_workload_is_to_be_stopped() {
    let plain = worst(&slow_disk(2, Some(host_usage())));
    assert_eq!((culprit(&plain), plain.shown_pane()), (None, Pane::Host));

    let of_pod = worst(&slow_disk(2, Some(with_writer(1))));
    assert_eq!(culprit(&of_pod), Some(POD));
    assert!(of_pod.full_line().to_string().contains(POD) && !of_pod.line().to_string().contains(POD));
    assert_eq!(steps_about(&of_pod, POD), [Basis::Measured]);
    of_pod.next.assert_short_steps();

    let of_api_server = worst(&slow_disk(2, Some(with_writer(2))));
    assert!(culprit(&of_api_server).unwrap().contains("kube-apiserver"));
    assert_eq!(steps_about(&of_api_server, "kube-apiserver"), []);
}

#[test]
fn two_writers_without_io_stat_are_both_shown_with_the_command_for_their_files() {
    let mut usage = usage_with_writer(1, 8);
    usage.consumers[3].name = ConsumerName::Service("postgres.service".into());
    usage.consumers[3].is_essential = false;
    usage.consumers[3].disk.as_mut().unwrap().writes = Bytes(12 << 20);
    for consumer in &mut usage.consumers {
        consumer.is_per_disk = false;
    }
    let finding = worst(&slow_disk(2, Some(usage)));
    assert_eq!(culprit(&finding), None);
    assert!(finding.next.commands()[0].starts_with("find -L /proc/"));
    for writer in [POD, "postgres.service"] {
        assert!(observations(&finding).contains(writer));
        assert_eq!(steps_about(&finding, writer), [Basis::Conditional]);
    }
    finding.next.assert_short_steps();
}

#[test]
fn logger_on_an_idle_disk_is_not_named() {
    let mut usage = usage_with_writer(1, 2);
    usage.disk.as_mut().unwrap().busy = 0.04;
    let finding = worst(&slow_disk(2, Some(usage)));
    assert_eq!((culprit(&finding), steps_about(&finding, POD)), (None, vec![]));
    let lines = observations(&finding);
    assert!(lines.contains("4%") && !lines.contains(POD), "{lines}");
    assert!(finding.next.commands()[0].starts_with("vmstat "));
}

#[test]
fn disk_without_other_load_has_the_directory_its_mount_and_the_runbook() {
    let evidence = slow_disk(2, Some(host_usage()));
    let disk = evidence.shown_disk(&evidence.members[2]).unwrap();
    let finding = worst(&evidence);
    let lines = observations(&finding);
    assert!(lines.contains(disk.directory.raw()) && lines.contains("mount /var "), "{lines}");
    assert_eq!(finding.next.steps().last().unwrap().means, crate::advice::guide::MOVE_DATA);
}

#[test]
fn hidden_processes_are_named_once() {
    const HIDDEN: &str = "/proc hides some processes";
    let usage = HostUsage { blind_spot: Some(HIDDEN), ..host_usage() };
    let mut evidence = with_host(slow_disk(2, Some(usage)), 2, |host| {
        host.cpu_wait.as_mut().unwrap().steal = Some(0.4);
    });
    evidence.of_mut(2).log = Some(Arc::new(Ok(log(&[group(Cause::SlowDisk, &[5], 9_000)], &[]))));
    let findings = Diagnoser::once(&evidence, &Sources::default()).findings;
    let about_host = findings.iter().filter(|f| f.shown_pane() == Pane::Host);
    assert_eq!(about_host.map(|f| observations(f).matches(HIDDEN).count()).collect::<Vec<_>>(), [1, 0]);
}

#[test]
fn write_back_is_not_traffic_of_etcd_and_needs_no_other_disk() {
    let mut usage = usage_with_writer(1, 8);
    usage.consumers.truncate(1);
    usage.consumers[0].disk = Some(DiskRates { reads: Bytes(0), writes: Bytes(4 << 10) });
    let evidence = slow_disk(2, Some(usage));
    let finding = worst(&evidence);
    let row = MemberResources::new(&evidence, &[], &[], &evidence.members[2]).disk;
    assert_eq!((row.top, row.top_consumer), (None, None));
    assert!(row.summary.contains(&Bytes(8 << 20).to_string()), "{}", row.summary);
    let text = observations(&finding);
    assert!(text.contains(&Bytes(8 << 20).to_string()) && text.contains(&Bytes(4 << 10).to_string()));
    assert_eq!(steps_about(&finding, "SSD"), []);
    assert_eq!(steps_about(&worst(&slow_disk(2, Some(host_usage()))), "SSD"), [Basis::Conditional]);
    assert!(finding.next.commands()[0].ends_with("/proc/meminfo"));
}

#[test]
fn writer_that_has_exited_is_stopped_only_on_a_condition() {
    let mut usage = with_writer(1);
    usage.consumers[1].is_running = false;
    assert_eq!(steps_about(&worst(&slow_disk(2, Some(usage))), POD), [Basis::Conditional]);
}

#[test]
fn busy_program_is_only_a_suspect_while_etcd_gets_its_cpu() {
    let mut evidence = with_host(cluster_without_findings(3), 0, |host| {
        host.cpu_wait.as_mut().unwrap().steal = Some(0.4);
    });
    let mut usage = host_usage();
    usage.totals.cpu_busy = Some(1.0);
    usage.consumers[1].cores = Some(3.1);
    evidence.host_usage = Some(Arc::new(Ok(usage)));
    let finding = worst(&evidence);
    assert_eq!((culprit(&finding), steps_about(&finding, POD)), (None, vec![Basis::Conditional]));
    finding.next.assert_short_steps();
}

#[test]
fn memory_row_has_its_top_consumer_unless_a_finding_names_that_consumer() {
    // The culprit of the disk is `loki-0`.
    for (name, is_shown) in [("loki", true), ("loki-0", false)] {
        let mut usage = with_writer(1);
        let mut largest = usage.consumers[1].clone();
        largest.name = ConsumerName::Pod { namespace: "logging".into(), name: name.into() };
        (largest.memory, largest.disk) = (Bytes(64 << 30), None);
        usage.consumers.push(largest);
        let evidence = slow_disk(2, Some(usage));
        let rows = host_rows(&evidence, &[], &[worst(&evidence)], &evidence.members[2], &TimeZone::UTC);
        let memory = rows.iter().find(|row| row.topic == Topic::Memory).unwrap();
        assert_eq!(memory.text.contains(name), is_shown, "{}", memory.text);
    }
}

#[test]
fn member_on_another_host_never_gets_the_consumers_of_this_host() {
    let evidence = slow_disk(0, Some(with_writer(1)));
    let diagnosis = Diagnoser::once(&evidence, &Sources::default());
    let finding = &diagnosis.findings[0];
    assert_eq!((culprit(finding), finding.needs_usage()), (None, false));
    let first = &finding.next.steps()[0];
    assert_eq!(first.means, Means::Shell("etcdtop diagnose".into()));
    assert_eq!(first.sentence().member_names(), ["m3"]);

    let tops = evidence.members.iter().map(|m| {
        MemberResources::new(&evidence, &diagnosis.signals, &diagnosis.findings, m).disk.top_consumer
    });
    assert_eq!(tops.collect::<Vec<_>>(), [Some(POD.into()), None, None]);
}

#[test]
fn culprit_that_is_found_later_is_reported_once() {
    let mut diagnoser = Diagnoser::default();
    let mut changes = |usage| {
        let mut changes = diagnoser.follow(&slow_disk(2, usage), &Sources::default()).changes;
        changes.retain(|(_, finding)| finding.is_problem());
        changes.into_iter().map(|(change, f)| (change, f.next.action().cloned())).collect::<Vec<_>>()
    };
    assert_eq!(changes(None), [(FindingChange::Found, Some(Action::ShowHost))]);
    assert_eq!(changes(Some(with_writer(1))), [(FindingChange::Traced, None)]);
    assert_eq!(changes(Some(host_usage())), []);
    assert_eq!(changes(Some(with_writer(1))), []);
}

#[test]
fn culprit_stays_while_its_job_pauses() {
    let mut diagnoser = Diagnoser::default();
    let first = diagnoser.follow(&slow_disk(2, Some(with_writer(1))), &Sources::default()).findings.remove(0);
    let later = diagnoser.follow(&slow_disk(2, Some(host_usage())), &Sources::default()).findings.remove(0);
    assert_eq!(steps_about(&first, POD), [Basis::Measured]);
    assert_eq!((culprit(&later), steps_about(&later, POD)), (Some(POD), vec![Basis::Conditional]));
}

#[test]
fn service_whose_disk_is_unknown_has_the_setting_that_shows_it() {
    for has_io_controller in [true, false] {
        let mut usage = HostUsage { has_io_controller, ..usage_with_writer(1, 8) };
        usage.consumers[3].disk = Some(DiskRates { reads: Bytes(0), writes: Bytes(12 << 20) });
        usage.consumers.iter_mut().for_each(|consumer| consumer.is_per_disk = false);
        let lines = observations(&worst(&slow_disk(2, Some(usage))));
        assert_eq!(lines.contains("DefaultIOAccounting=yes"), has_io_controller, "{lines}");
    }
}

#[test]
fn io_limit_that_acts_is_the_cause_of_a_slow_disk() {
    for (wait, is_cause) in [(0.9, true), (0.4, true), (0.0, false)] {
        let limit = Throttle { limit: "50 writes/s".into(), wait: Some(wait) };
        let view = with_host(slow_disk(2, Some(host_usage())), 2, |host| host.throttles.io = Some(limit));
        let finding = worst(&view);
        assert_eq!(finding.key.subject.as_deref() == Some("io_limit"), is_cause, "{finding:#?}");
        assert_eq!(observations(&finding).contains("50 writes/s (io.max)"), is_cause);
        assert_eq!(finding.next.commands().iter().any(|line| line.contains("move-the-data")), !is_cause);
    }
}

#[test]
fn hung_member_has_the_memory_limit_at_which_it_waits() {
    let limit = Throttle { limit: Bytes(64 << 20), wait: Some(0.98) };
    let hung = with_state(cluster_without_findings(3), 1, MemberState::Hung, "why");
    let lines = observations(&worst(&with_host(hung, 1, |host| host.throttles.memory = Some(limit))));
    assert!(lines.contains("memory.high") && !lines.contains("cause unknown"), "{lines}");
}

#[test]
fn hung_member_blames_a_busy_program_only_while_it_waits_for_a_cpu() {
    for (waiting, expected) in [(1.0, Some(POD)), (0.0, None)] {
        let hung = with_state(cluster_without_findings(3), 1, MemberState::Hung, "why");
        let mut evidence = with_host(hung, 1, |host| host.cpu_wait.as_mut().unwrap().waiting = Some(waiting));
        let mut usage = host_usage();
        usage.totals.cpu_busy = Some(1.0);
        usage.consumers[1].cores = Some(3.1);
        evidence.host_usage = Some(Arc::new(Ok(usage)));
        assert_eq!(culprit(&worst(&evidence)), expected);
    }
}

#[test]
fn busy_program_explains_a_wait_for_the_cpu_but_not_a_limit() {
    for (throttled, expected) in [(None, Some(POD)), (Some(0.9), None)] {
        let mut evidence = with_host(cluster_without_findings(3), 0, |host| {
            let wait = host.cpu_wait.as_mut().unwrap();
            wait.waiting = Some(0.8);
            wait.throttled = throttled;
        });
        let mut usage = host_usage();
        usage.totals.cpu_busy = Some(1.0);
        usage.consumers[1].cores = Some(3.1);
        evidence.host_usage = Some(Arc::new(Ok(usage)));
        let finding = worst(&evidence);
        assert_eq!((culprit(&finding), finding.resource()), (expected, Some(Resource::Cpu)));
    }
}

#[test]
fn note_stops_its_culprit_only_on_a_condition() {
    let mut evidence = with_host(cluster_without_findings(3), 0, |host| {
        host.memory.as_mut().unwrap().swapped = Bytes(100 << 20);
        host.memory_limit = Ok(None);
    });
    let mut usage = host_usage();
    usage.consumers[1].memory = Bytes(3_000 << 20);
    usage.totals.memory.as_mut().unwrap().available = Bytes(300 << 20);
    evidence.host_usage = Some(Arc::new(Ok(usage)));
    let finding = worst(&evidence);
    assert!(!finding.is_problem());
    assert_eq!((culprit(&finding), steps_about(&finding, POD)), (Some(POD), vec![Basis::Conditional]));
}

#[test]
fn slow_disk_comes_before_a_fragmented_db() {
    let mut evidence = slow_disk(2, None);
    let status = evidence.members[0].status.as_mut().unwrap();
    (status.db_size, status.db_size_in_use) = (Some(Bytes(900 << 20)), Some(Bytes(300 << 20)));
    let findings = Diagnoser::once(&evidence, &Sources::default()).findings;
    assert_eq!((findings[1].key.rule.as_str(), findings[1].severity), ("fragmented", findings[0].severity));
    assert_eq!(findings[0].cause, Some(Cause::SlowDisk));
}
