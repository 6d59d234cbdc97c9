//! A save that meets an old file, a changed cluster, or a small disk.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use etcdtop::sandbox::SandboxOptions;
use etcdtop::snapshot::{SnapshotMetadata, read_snapshot};
use tempfile::TempDir;

use crate::support::cluster::{TestCluster, program};
use crate::support::operate::fill;
use crate::support::wait_timeout;

const SAVE: &str = "etcdtop snapshot save s.db";

/// A single member, and the current directory of the commands.
struct SavingHost {
    cluster: TestCluster,
    directory: TempDir,
}

impl SavingHost {
    /// The config file has the context `prod`.
    async fn new() -> Self {
        let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
        let directory = tempfile::tempdir().unwrap();
        let config = format!("[contexts.prod]\nendpoints = [\"{}\"]\n", cluster.endpoints_text());
        fs::create_dir_all(directory.path().join("etcdtop")).unwrap();
        fs::write(directory.path().join("etcdtop/config.toml"), config).unwrap();
        Self { cluster, directory }
    }

    /// Runs a shell command with the endpoint in `$URL`. Expects a warning only if `text` is not empty.
    #[track_caller]
    fn expect(&self, line: &str, code: i32, text: &str) {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-ec", line]).current_dir(self.directory.path()).env_clear();
        let programs = [program(), self.cluster.binaries().etcd.clone()];
        let path = programs.map(|program| program.parent().unwrap().display().to_string()).join(":");
        shell.env("PATH", format!("{path}:/usr/bin:/bin"));
        shell.envs(
            ["XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME"].map(|name| (name, self.directory.path())),
        );
        let output = shell.env("URL", self.cluster.endpoints_text()).output().unwrap();
        let all = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let has_text = if text.is_empty() { !all.contains("warning") } else { all.contains(text) };
        assert!(output.status.code() == Some(code) && has_text, "{line}: {}\n{all}", output.status);
    }

    fn put(&self, values: &[&str]) {
        for value in values {
            self.cluster.etcdctl(&["put", "key", value]);
        }
    }

    /// Expects a verified snapshot.
    #[track_caller]
    fn metadata(&self, name: &str) -> SnapshotMetadata {
        let saved = read_snapshot(self.directory.path().join(name)).unwrap();
        assert_eq!(saved.warning(), None);
        saved.metadata.unwrap()
    }

    /// The new cluster has the same id.
    async fn wipe(&mut self) {
        self.cluster.kill(0);
        self.cluster.delete_data(0).unwrap();
        self.cluster.restart(0).unwrap();
        self.cluster.wait_ready(wait_timeout()).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_snapshot_and_its_copy_are_replaced() {
    let host = SavingHost::new().await;
    host.expect(&format!("mkdir copies; {SAVE} --context=prod --verify=drill"), 0, "");
    let drilled_at = host.metadata("s.db").last_drill_at.unwrap();
    let scripts =
        ["true", "gzip s.db", ": >s.db", "mv s.db target; ln -s target s.db", "rm s.db.json", ": >s.db.json"];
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
    let mut host = SavingHost::new().await;
    let expect_kept = |host: &SavingHost, script: &str, n: u32, reason: &str| {
        let line = format!("{script}; cp s.db old; {SAVE} --endpoints=$URL; cmp old s.db.kept-{n}");
        host.expect(&line, 0, &format!("s.db.kept-{n}, because {reason}"));
    };
    host.put(&["a", "b"]);
    expect_kept(&host, "echo notes >s.db", 1, "it cannot be read as a snapshot");
    let of_other = format!("rm s.db; {SAVE} --endpoints={other}");
    expect_kept(&host, &of_other, 2, "it is of another cluster");
    expect_kept(&host, &format!("{of_other}; rm s.db.json"), 3, "it is of another cluster");
    host.wipe().await;
    host.put(&["a"]);
    expect_kept(&host, "true", 4, "it has a higher revision");
    assert_eq!(["s.db", "s.db.kept-4"].map(|name| host.metadata(name).revision.0), [2, 3]);
    host.wipe().await;
    host.put(&["c", "d"]);
    expect_kept(&host, "true", 5, "it has different data");
    // The compaction leaves no revision that both files have.
    host.wipe().await;
    for value in ["e", "f", "g", "h"] {
        host.cluster.etcdctl(&["put", "other", value]);
    }
    host.cluster.etcdctl(&["compaction", "--physical", "5"]);
    expect_kept(&host, "true", 6, "it has different data");
    host.expect(
        "rm s.db.kept-[1-5]*; etcdtop snapshot prune . --keep-last=1 --yes; ls s.db.kept-6",
        0,
        "kept-6",
    );
    // A second name is not a second cluster.
    host.expect(&format!("{SAVE} --context=prod; {SAVE} --endpoints=$URL"), 0, "");
    host.expect(&format!("echo notes >s.db.json; {SAVE} --endpoints=$URL; cat s.db.json.kept-1"), 0, "notes");
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_cluster_is_saved_and_nothing_is_lost_until_the_change_is_accepted() {
    let mut host = SavingHost::new().await;
    host.put(&["a", "b"]);
    host.expect(&format!("etcdtop snapshot save older.db --context=prod; {SAVE} --context=prod"), 0, "");
    host.wipe().await;
    host.expect("etcdtop snapshot save --all-contexts", 1, "the snapshot was saved");
    // Now neither the revision nor the history shows the loss.
    host.put(&["c", "d", "e"]);
    host.cluster.etcdctl(&["compaction", "--physical", "4"]);
    host.put(&["f"]);
    for (command, code, text) in [
        ("snapshot save s.db --keep-last=1", 1, "s-rev5.db, but since the last run"),
        ("snapshot save - >piped", 1, "--accept-change"),
        ("snapshot verify piped", 0, "valid"),
        ("snapshot prune . --keep-last=1 --yes", 0, "keep: its cluster has changed"),
        ("compact --keep=0 --yes", 3, "--accept-change"),
        ("defrag --compaction --keep=0 --yes", 3, "--accept-change"),
        ("delete key --no-snapshot --yes", 3, "--accept-change"),
        ("defrag --yes", 0, "warning: the cluster has lost data"),
    ] {
        host.expect(&format!("etcdtop --context=prod {command}"), code, text);
    }
    assert_eq!(["older.db", "s.db", "s-rev5.db"].map(|name| host.metadata(name).revision.0), [3, 3, 5]);
    host.expect("etcdtop --context=prod diagnose --for=0s --accept-change >out 2>&1 || true", 0, "");
    host.expect(&format!("{SAVE} --context=prod --keep-last=1"), 0, "removed");
    host.expect(&format!("{SAVE} --context=prod; etcdtop --context=prod compact --keep=0 --yes"), 0, "");
    assert!(host.metadata("s.db").revision.0 >= 5);
}

/// A PID namespace hides etcd. It looks like a whole host if its second process has the name of the kernel's thread.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-rest: user namespaces"]
async fn disk_is_spared_only_where_etcd_may_run() {
    let host = SavingHost::new().await;
    fill(&host.cluster, 8, 1, 512);
    host.cluster.etcdctl(&["defrag"]);
    symlink("/bin/sh", host.directory.path().join("kthreadd")).unwrap();
    let save = "mkdir -p small; mount -t tmpfs -o size=20m none small; etcdtop snapshot save small/ --endpoints=$URL";
    for (start, code, text) in [
        ("sh", 3, "128 MiB must stay free"),
        ("-pf --mount-proc sh", 3, "128 MiB must stay free"),
        ("-pf --mount-proc timeout 1h ./kthreadd", 0, "verified full"),
    ] {
        host.expect(&format!("unshare -Urm {start} -ec '{save}; true'"), code, text);
    }
}
