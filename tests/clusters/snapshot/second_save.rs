//! A save that meets an old file, a changed cluster, or a small disk.

use std::os::unix::fs::symlink;

use crate::support::cluster::TestCluster;
use crate::support::operate::fill;
use crate::support::saving_host::SavingHost;

const SAVE: &str = "etcdtop snapshot save s.db";

#[tokio::test(flavor = "multi_thread")]
async fn earlier_snapshot_and_its_copy_are_replaced() {
    let host = SavingHost::new().await;
    host.expect(&format!("mkdir copies; {SAVE} --context=prod --verify=drill"), 0, "");
    let drilled_at = host.metadata("s.db").last_drill_at.unwrap();
    let scripts = [
        "true",
        "gzip s.db",
        ": >s.db",
        "mv s.db target; ln -s target s.db",
        "rm .s.db.json",
        ": >.s.db.json",
    ];
    for (script, revision) in scripts.into_iter().zip(2..) {
        host.put(&["a"]);
        host.expect(&format!("{script}; {SAVE} --context=prod --copy-to=copies"), 0, "");
        assert_eq!(["s.db", "copies/s.db"].map(|name| host.metadata(name).revision.0), [revision; 2]);
        assert_eq!(host.metadata("copies/s.db").last_drill_at, Some(drilled_at));
    }
    host.expect("cmp s.db target", 1, "differ");
    host.expect("mkfifo pipe; etcdtop snapshot save pipe --context=prod", 3, "not a regular file");
    host.expect("etcdtop snapshot save /dev/stdout --context=prod --dry-run >out", 3, "not a regular file");
}

#[tokio::test(flavor = "multi_thread")]
async fn file_with_other_data_is_kept() {
    let other = TestCluster::shared_single().await.endpoints_text();
    let host = SavingHost::new().await;
    let expect_kept = |host: &SavingHost, script: &str, n: u32, reason: &str| {
        let line = format!("{script}; cp s.db old; {SAVE} --endpoints=$URL; cmp old s.db.kept-{n}");
        host.expect(&line, 0, &format!("s.db.kept-{n}, because {reason}"));
    };
    host.put(&["a", "b"]);
    expect_kept(&host, "echo notes >s.db", 1, "it cannot be read as a snapshot");
    let of_other = format!("rm s.db; {SAVE} --endpoints={other}");
    expect_kept(&host, &of_other, 2, "it is of another cluster");
    expect_kept(&host, &format!("{of_other}; rm .s.db.json"), 3, "it is of another cluster");
    host.expect(
        "etcdtop snapshot prune . --keep-last=1 --yes; ls s.db.kept-1 s.db.kept-2 s.db.kept-3",
        0,
        "",
    );
    // A second name is not a second cluster.
    host.expect(&format!("{SAVE} --context=prod; {SAVE} --endpoints=$URL"), 0, "");
    host.expect(&format!("echo notes >s.db.json; {SAVE} --endpoints=$URL; cat s.db.json"), 0, "notes");
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_cluster_is_saved_and_nothing_is_lost_until_the_change_is_accepted() {
    let mut host = SavingHost::new().await;
    host.put(&["a", "b"]);
    host.expect(&format!("etcdtop snapshot save older.db --context=prod; {SAVE} --context=prod"), 0, "");
    host.wipe().await;
    host.expect("etcdtop snapshot save --all-contexts", 1, "the snapshot was saved");
    host.put(&["c", "d", "e", "f"]);
    for (command, code, text) in [
        ("snapshot save s.db --keep-last=1", 1, "s.db.held-1"),
        ("snapshot save s.db --keep-last=1", 0, "warning  the cluster has lost data"),
        ("snapshot save - >piped", 1, "--accept-change"),
        ("snapshot verify piped", 0, "valid"),
        ("snapshot prune . --keep-last=1 --yes", 0, "keep: held"),
        ("compact --keep=0 --yes", 3, "--accept-change"),
        ("defrag --compaction --keep=0 --yes", 3, "--accept-change"),
        ("delete key --no-snapshot --yes", 3, "--accept-change"),
        ("defrag --yes", 0, "warning  the cluster has lost data"),
    ] {
        host.expect(&format!("etcdtop --context=prod {command}"), code, text);
    }
    assert_eq!(["s.db.held-1", "s.db"].map(|name| host.metadata(name).revision.0), [3, 5]);
    host.expect("etcdtop --context=prod diagnose --for=0s --accept-change >out 2>&1 || true", 0, "");
    host.expect(&format!("{SAVE} --context=prod; etcdtop --context=prod compact --keep=0 --yes"), 0, "");
    assert!(host.metadata("s.db").revision.0 >= 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn script_that_keeps_the_newest_file_keeps_a_snapshot() {
    let host = SavingHost::new().await;
    host.expect("mkdir b; echo '{}' >b/.notes.json", 0, "");
    for night in 1..=3 {
        host.put(&["a"]);
        let save = format!("etcdtop snapshot save db-0{night} --endpoints=$URL");
        host.expect(&format!("cd b; {save}; ls -r db-* | tail -n +2 | xargs rm -f"), 0, "");
    }
    host.expect("etcdutl snapshot restore b/db-* --data-dir=restored 2>log", 0, "");
    assert_eq!(host.names("b"), [".db-02.json", ".db-03.json", ".notes.json", "db-03"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_of_etcdctl_under_a_used_name_is_not_damaged() {
    let host = SavingHost::new().await;
    host.expect(&format!("{SAVE} --context=prod; etcdtop snapshot save t.db --context=prod"), 0, "");
    host.put(&["newest"]);
    host.expect(
        "etcdctl --endpoints=$URL snapshot save s.db 2>log; etcdtop snapshot verify s.db",
        0,
        "valid",
    );
    host.expect("etcdtop snapshot prune . --keep-last=10 --yes; ls s.db", 0, "keep: no metadata file");
    host.expect("gzip <s.db >t.db; etcdtop snapshot verify t.db", 0, "valid");
}

/// A PID namespace hides etcd. It looks like a whole host if its second process has the name of the kernel's thread.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: user namespaces"]
async fn disk_is_spared_only_where_etcd_may_run() {
    let host = SavingHost::new().await;
    fill(&host.cluster, 8, 1, 512);
    host.cluster.etcdctl(&["defrag"]);
    symlink("/bin/sh", host.directory.path().join("kthreadd")).unwrap();
    let save = "mkdir -p small; mount -t tmpfs -o size=20m none small; etcdtop snapshot save small/ --endpoints=$URL";
    for (start, code, text) in [
        ("-pf --mount-proc sh", 3, "128 MiB must stay free"),
        ("-pf --mount-proc timeout 1h ./kthreadd", 0, "every byte verified"),
    ] {
        host.expect(&format!("unshare -Urm {start} -ec '{save}; true'"), code, text);
    }
}
