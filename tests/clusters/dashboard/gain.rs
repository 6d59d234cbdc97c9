//! A rolling defragmentation stalls only the members that gain something, and each of them once.

use super::operations::OperationTest;
use crate::common::pty::Pty;
use crate::support::operate::fill;

fn run(test: &OperationTest, p: &mut Pty) {
    p.keys(&format!("{}\r", test.cluster.short_name()));
    p.wait("  done in");
    p.keys("\x1b");
    p.wait_until("the closed result", |screen| !screen.contains("esc close"));
}

#[test]
fn members_are_judged_after_the_compaction() {
    let test = OperationTest::new();
    // The compaction keeps 1,000 revisions, and only those before them are large.
    fill(&test.cluster, 1, 16, 512);
    fill(&test.cluster, 1, 1_100, 0);
    let mut p = test.etcdtop();
    p.wait_healthy(3);
    // The second run finds no gain, and skips all members.
    for _ in 0..2 {
        p.open_plan("D", "[ ] compact first");
        p.repeat_until("\x1b[B", "the option", |screen| screen.contains("▸ Compact"));
        p.keys(" ");
        p.wait("[x] compact first");
        run(&test, &mut p);
        assert_eq!(test.defragmentations(), [1; 3]);
    }
}
