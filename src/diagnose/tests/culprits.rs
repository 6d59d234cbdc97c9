//! Findings about disk, CPU and memory name the program behind them, and only that of this host.

use std::sync::Arc;
use std::time::Duration;

use super::log::{group, log};
use crate::advice::next_step::{Action, Means};
use crate::diagnose::readings::resources::MemberResources;
use crate::diagnose::{Diagnoser, Finding, FindingChange, Pane, Sources};
use crate::model::host::usage::{BytesWritten, ConsumerName, HostUsage, Resource};
use crate::model::log::Cause;
use crate::model::{Bytes, ClusterEvidence, MemberState};
use crate::testing::{cluster_without_findings, host_usage, with_host, with_state};

const POD: &str = "pod logging/loki-0";

/// The log of the last member has a slow disk, and the member at `local` runs on this host.
fn slow_disk(local: usize, usage: Option<HostUsage>) -> ClusterEvidence {
    let mut evidence = with_host(cluster_without_findings(3), local, |_| {});
    evidence.of_mut(2).log = Some(Arc::new(Ok(log(&[group(Cause::SlowDisk, &[5], 9_000)], &[]))));
    evidence.host_usage = usage.map(|usage| Arc::new(Ok(usage)));
    evidence
}

fn with_writer(index: usize) -> HostUsage {
    let mut usage = host_usage();
    usage.consumers[index].disk.as_mut().unwrap().writes = Bytes(118 << 20);
    usage
}

fn worst(evidence: &ClusterEvidence) -> Finding {
    Diagnoser::once(evidence, &Sources::default()).findings.remove(0)
}

fn culprit(finding: &Finding) -> Option<&str> {
    finding.culprit().map(|culprit| culprit.label.as_str())
}

#[test]
fn writer_is_named_and_only_a_workload_is_to_be_stopped() {
    let plain = worst(&slow_disk(2, Some(host_usage())));
    assert_eq!((culprit(&plain), plain.shown_pane(), plain.all_observations().len()), (None, Pane::Host, 1));

    let of_pod = worst(&slow_disk(2, Some(with_writer(1))));
    assert_eq!(culprit(&of_pod), Some(POD));
    assert!(of_pod.full_line().to_string().contains(POD) && !of_pod.line().to_string().contains(POD));
    assert!(of_pod.next.steps()[0].text.to_string().contains(POD));
    of_pod.next.assert_short_steps();

    let of_api_server = worst(&slow_disk(2, Some(with_writer(2))));
    assert!(culprit(&of_api_server).unwrap().contains("kube-apiserver"));
    assert_eq!(of_api_server.next, plain.next);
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
        let findings = diagnoser.follow(&slow_disk(2, usage), &Sources::default()).findings;
        let changes = diagnoser.take_changes(&findings, Finding::is_problem);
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
    assert_eq!((culprit(&later), &later.next), (Some(POD), &first.next));
}

#[test]
fn small_consumer_with_the_same_label_is_not_the_culprit() {
    let container = ConsumerName::Container("export.service".into());
    let service = ConsumerName::Service("container export.service".into());
    let mut diagnoser = Diagnoser::default();
    for (name, mib) in [(container.clone(), 118), (service, 2)] {
        let mut usage = host_usage();
        usage.consumers[1].name = name;
        usage.consumers[1].disk.as_mut().unwrap().writes = Bytes(mib << 20);
        assert_eq!(usage.culprit(Resource::Disk).unwrap().to_string(), "container export.service");
        let finding = diagnoser.follow(&slow_disk(2, Some(usage)), &Sources::default()).findings.remove(0);
        assert_eq!(finding.culprit().unwrap().consumer, container);
    }
}

#[test]
fn job_that_pauses_during_a_command_is_named_by_its_total() {
    for (mib, is_named) in [(96, true), (8, false)] {
        let mut usage = host_usage();
        let written = |mib: u64| Some(BytesWritten { bytes: Bytes(mib << 20), age: Duration::from_secs(60) });
        usage.consumers[0].written = written(6);
        usage.consumers[1].written = written(mib);
        let finding = worst(&slow_disk(2, Some(usage)));
        assert_eq!(finding.all_observations().iter().any(|line| line.to_string().contains(POD)), is_named);
        assert_eq!(culprit(&finding), None);
    }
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
