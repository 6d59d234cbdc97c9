//! Operations whose output goes to a full disk, to a closed pipe, or to a program that does not read it.

use std::io::Read;
use std::time::{Duration, Instant};

use etcdtop::sandbox::SandboxOptions;
use rustix::process::Signal;
use serde_json::Value;
use tokio::process::Child;
use tokio::time::timeout;

use crate::common::job::{BrokenOutput, JobHost, UnreadProgram};
use crate::common::process::{send, wait_for_process};
use crate::common::wait_timeout;
use crate::support::cluster::TestCluster;
use crate::support::operate::fill;

/// The operation continues, and its exit code is correct.
#[tokio::test(flavor = "multi_thread")]
async fn closed_or_full_output_does_not_stop_an_operation() {
    let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    let job = JobHost::new(cluster.endpoints_text());
    for format in ["table", "json", "jsonl"] {
        for broken in [BrokenOutput::FullDisk, BrokenOutput::Closed] {
            let (code, journal) =
                job.run_with_broken_output(&["defrag", "--yes", "-o", format], broken).await;
            assert_eq!((code, journal), (0, "\"done\"".to_owned()), "{format}, {broken:?}");
        }
    }
    let (code, _) = job.run_with_broken_output(&["snapshot", "save"], BrokenOutput::FullDisk).await;
    assert_eq!(code, 0);
}

async fn exit_code(child: &mut Child) -> Option<i32> {
    let status = timeout(wait_timeout(), child.wait()).await;
    status.unwrap_or_else(|_| panic!("timed out waiting for etcdtop to exit")).unwrap().code()
}

/// For example with `| less`: the operation continues, and the reader gets the output later.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn paused_reader_gets_the_whole_output() {
    let cluster = TestCluster::new().await;
    fill(&cluster, 4, 12, 100);
    let job = JobHost::new(cluster.endpoints_text());
    let UnreadProgram { mut child, mut reader, filled } =
        job.start_unread(&["defrag", "--yes", "-o", "jsonl"]);
    wait_for_process(child.id().unwrap().cast_signed(), "the end of the operation", || {
        (job.finished_operations() == 1).then_some(())
    });
    assert!(child.try_wait().unwrap().is_none(), "etcdtop exited before its output was read");
    let output = tokio::task::spawn_blocking(move || {
        let mut output = Vec::new();
        reader.read_to_end(&mut output).unwrap();
        String::from_utf8(output.split_off(filled)).unwrap()
    });
    let output = timeout(wait_timeout(), output).await.unwrap().unwrap();
    assert_eq!(exit_code(&mut child).await, Some(0), "{output}");
    // The pipe contains both streams: JSON events, and other messages.
    let events: Vec<Value> = output.lines().filter_map(|l| serde_json::from_str(l).ok()).collect();
    let count = |name: &str| events.iter().filter(|e| e["event"] == name).count();
    assert_eq!((count("planned"), count("step_started"), count("ended")), (1, 3, 1), "{output}");
    assert_eq!(events.last().unwrap()["result"], "done", "{output}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn blocked_output_delays_neither_timeout_nor_signal() {
    let cluster = TestCluster::new().await;
    fill(&cluster, 4, 12, 100);
    let job = JobHost::new(cluster.endpoints_text());
    let started_at = Instant::now();
    let UnreadProgram { mut child, reader, .. } =
        job.start_unread(&["defrag", "--yes", "--timeout", "20s", "-o", "jsonl"]);
    assert_eq!(exit_code(&mut child).await, Some(0), "the operation was done before the timeout");
    assert!(started_at.elapsed() >= Duration::from_secs(20), "etcdtop exited without waiting for the reader");
    drop(reader);
    for format in ["table", "json", "jsonl"] {
        // A signal in the middle of the operation.
        let UnreadProgram { mut child, reader, .. } =
            job.start_unread(&["defrag", "--yes", "--wait", "1h", "-o", format]);
        let is_first_step_finished = || job.journal().last().filter(|e| e["event"] == "step_ended").map(drop);
        wait_for_process(
            child.id().unwrap().cast_signed(),
            "the end of the first step",
            is_first_step_finished,
        );
        send(child.id().unwrap().cast_signed(), Signal::TERM);
        assert_eq!(exit_code(&mut child).await, Some(143), "{format}");
        assert!(job.last_outcome().contains("\"stopped\""), "{format}: {}", job.last_outcome());
        drop(reader);
        // A signal after the end of the operation.
        let before = job.finished_operations();
        let UnreadProgram { mut child, reader, .. } = job.start_unread(&["defrag", "--yes", "-o", format]);
        wait_for_process(child.id().unwrap().cast_signed(), "the end of the operation", || {
            (job.finished_operations() > before).then_some(())
        });
        assert!(child.try_wait().unwrap().is_none(), "{format}: etcdtop exited before its output was read");
        send(child.id().unwrap().cast_signed(), Signal::TERM);
        assert_eq!(exit_code(&mut child).await, Some(0), "{format}");
        drop(reader);
    }
}
