//! The journal of operations.

use etcdtop::ops::OperationEvent;
use etcdtop::ops::journal::{Journal, JournalError, JournalWriter, OperationOutcome, history};

use crate::common::fake::{FakeEtcd, FakeReplies};
use crate::common::job::JobHost;

#[tokio::test(flavor = "multi_thread")]
async fn old_journal_is_reported_until_the_next_operation_and_stops_no_job() {
    let fake = FakeEtcd::start(FakeReplies::single_member()).await;
    let job = JobHost::new(&fake.address);
    let directory = job.directory().join("state/etcdtop");
    std::fs::create_dir_all(&directory).unwrap();
    let old = r#"{"time":1795248000,"kind":"a format without plans"}
{"at":"2026-11-21T08:00:00Z","plan":"p1","event":"confirmed","by":"me","host":"cp1","body":{"title":"Roll","member_name":"m1","request":{"roll":{}},"steps":[{"title":"rewrite m1","action":"rewrite"}]}}
"#;
    let next = r#"{"at":"2026-11-21T09:00:00Z","plan":"p2","event":"confirmed","by":"me","host":"cp1","body":{"title":"Disarm","request":"disarm"}}
{"at":"2026-11-21T09:00:01Z","plan":"p2","event":"ended","outcome":"done"}
"#;
    for (journal, is_reported) in [(old.to_owned(), true), ([old, next].concat(), false)] {
        std::fs::write(directory.join("c1c1.jsonl"), journal).unwrap();
        let output = job.expect_exit(0, &["defrag", "--dry-run"]).await;
        assert_eq!(output.err.contains("Roll"), is_reported, "{}", output.all());
    }
}

#[tokio::test]
async fn journal_has_one_writer_and_shows_interrupted_operation() {
    let directory = tempfile::tempdir().unwrap();
    let id = etcdtop::model::ClusterId(0xabc);
    let first = Journal::open(directory.path(), id).unwrap();
    let refused = Journal::open(directory.path(), id).unwrap_err();
    let holder = format!("process {}", std::process::id());
    assert!(matches!(&refused, JournalError::Locked { holder: h } if h.starts_with(&holder)), "{refused}");
    assert!(
        Journal::open(directory.path(), etcdtop::model::ClusterId(1)).is_ok(),
        "the journal of another cluster must not be locked"
    );
    drop(first);
    // The process was killed during a step, in the middle of a line.
    let line = r#"{"at":"2026-11-21T08:00:00Z","plan":"p1","event":"confirmed","by":"me","host":"cp1","body":{"title":"Roll","steps":[{"title":"defragment m1"}]}}
{"at":"2026-11-21T08:00:01Z","plan":"p1","event":"step_started","step":1,"body":{}}
{"at":"2026-11-21T08:00"#;
    std::fs::write(directory.path().join("abc.jsonl"), line).unwrap();
    let history = history::read(directory.path(), id);
    assert!(history.operations[0].is_interrupted());
    assert!(history.operations[0].interrupted_step().is_some());
    // The next line starts after the incomplete one.
    let journal = Journal::open(directory.path(), id).unwrap();
    let plan = etcdtop::ops::plan::PlanId("p1".into());
    let event = OperationEvent::Ended(OperationOutcome::Done);
    let line = etcdtop::ops::journal::JournalLine::from_event(jiff::Timestamp::now(), &plan, &[], &event);
    journal.append(line).await.unwrap();
    assert!(!history::read(directory.path(), id).operations[0].is_interrupted());
}
