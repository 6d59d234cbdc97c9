//! `--no-hold` makes no hold, and prints the data loss that it has seen.

use crate::support::saving_host::SavingHost;

/// Returns how many lines have the numbers of the data loss.
fn count_losses(output: &str) -> usize {
    output.lines().filter(|line| line.contains("from 4 to 1")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_hold_prints_a_wipe_once_and_exits_with_0() {
    let mut host = SavingHost::new().await;
    let jobs = [
        "save a/s.db --endpoints=$URL --copy-to=a-copy",
        "save b/s.db --endpoints=$URL -o json",
        "save c/ --all-contexts",
        "copy b/s.db b-copy",
        "save $(mktemp -d -p .)/s.db --endpoints=$URL --copy-to=only-copy",
    ];
    // With a new state directory, only the files show the loss.
    let jobs =
        jobs.map(|job| format!("XDG_STATE_HOME=$(mktemp -d -p $PWD) etcdtop snapshot {job} --no-hold"));
    host.put(&["a", "b", "c"]);
    host.expect("mkdir a a-copy b b-copy only-copy", 0, "");
    for job in &jobs {
        host.expect(job, 0, "");
    }

    host.wipe().await;
    for job in &jobs {
        assert_eq!(count_losses(&host.expect(job, 0, "warning")), 1, "{job}");
        host.expect(job, 0, "");
    }
    for directory in ["a", "a-copy", "b", "b-copy", "only-copy"] {
        assert_eq!(host.names(directory), [".s.db.json", "s.db"]);
    }
}
