//! Restore drills: drills that succeed, drills that cannot run, and access to the restored etcd.

use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use etcdtop::etcd::Dialer;
use etcdtop::sandbox::SandboxOptions;
use etcdtop::sandbox::drill::ExpectedContents;
use etcdtop::snapshot::{Snapshot, SnapshotMetadata, Verification, verify_fast};
use rustix::process::Signal;

use crate::common::process::{children, send, wait_until_stopped};
use crate::common::run::{RunOutput, program, run, run_with};
use crate::common::{clean_command, wait_for};
use crate::support::cluster::{TestCluster, binaries};
use crate::support::operate::fill;
use crate::support::saving_host::SavingHost;
use crate::support::wrapped_etcd::WrappedEtcd;

const FILE: &str = "tests/data/snapshot-3.6.db";

fn save(cluster: &TestCluster, home: &Path, verify: &str, env: &[(&str, &str)]) -> RunOutput {
    let text = home.to_str().unwrap();
    let env = [env, &[("XDG_STATE_HOME", text), ("XDG_DATA_HOME", text)]].concat();
    run_with(&["snapshot", "save", "--verify", verify, "--endpoints", &cluster.endpoints_text()], &env)
}

fn saved_path(output: &RunOutput) -> PathBuf {
    assert_eq!(output.code, 0, "{}", output.all());
    output.out.trim().into()
}

/// A restore with `--bump-revision` writes a revision without a key. Snapshots of the restored cluster must still be valid.
#[tokio::test(flavor = "multi_thread")]
async fn restored_kubernetes_cluster_is_saved_drilled_and_pruned() {
    let cluster = TestCluster::restored(FILE).await;
    let home = tempfile::tempdir().unwrap();
    let first = saved_path(&save(&cluster, home.path(), "drill", &[]));
    let verified = run(&["snapshot", "verify", first.to_str().unwrap()]);
    assert_eq!(verified.code, 0, "{}", verified.all());
    // A lease can expire between the save and the drill. Here the live cluster takes the place of the restored etcd.
    // The test revokes the lease, as etcd does when it expires: a short one could be gone before the put or the save.
    let granted = cluster.etcdctl(&["lease", "grant", "3600"]);
    let lease = granted.split_whitespace().nth(1).unwrap();
    cluster.etcdctl(&["put", "--lease", lease, "leased", "x"]);
    let second = saved_path(&save(&cluster, home.path(), "fast", &[]));
    cluster.etcdctl(&["lease", "revoke", lease]);
    assert_eq!(cluster.etcdctl(&["get", "leased"]), "");
    let snapshot = Snapshot::open(&second).unwrap();
    let expected = ExpectedContents::from_snapshot(&snapshot, verify_fast(&snapshot).revision).unwrap();
    let dialer = Dialer::new(cluster.access().clone(), &cluster.endpoints()).unwrap();
    let connection = dialer.connect(&cluster.endpoints()[0]).await.unwrap();
    expected.compare(&connection).await.unwrap();
    let directory = first.parent().unwrap().to_str().unwrap();
    let pruned = run(&["snapshot", "prune", directory, "--keep-last", "1", "--yes"]);
    assert!(pruned.code == 0 && !first.exists() && second.exists(), "{}", pruned.all());
}

#[tokio::test(flavor = "multi_thread")]
async fn comparison_fails_for_an_etcd_with_other_data() {
    let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    let snapshot = Snapshot::open(Path::new(FILE)).unwrap();
    let revision = verify_fast(&snapshot).revision;
    let expected = ExpectedContents::from_snapshot(&snapshot, revision).unwrap();
    let dialer = Dialer::new(cluster.access().clone(), &cluster.endpoints()).unwrap();
    let connection = dialer.connect(&cluster.endpoints()[0]).await.unwrap();
    let error = expected.compare(&connection).await.unwrap_err().to_string();
    assert!(error.contains("has revision 1, the snapshot"), "{error}");
    fill(&cluster, 1, usize::try_from(revision.0).unwrap() - 1, 0);
    let error = expected.compare(&connection).await.unwrap_err().to_string();
    assert!(error.contains("has the hash"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_replaces_the_old_file_and_is_copied_only_after_its_drill() {
    let host = SavingHost::new().await;
    let save =
        "etcdtop snapshot save b/prod.db --context=prod --copy-to=copies --verify=drill --metrics-file=m";
    host.put(&["1"]);
    host.expect(&format!("mkdir b copies; {save}; cp b/prod.db old.db"), 0, "");
    let old = host.metadata("b/prod.db");
    assert_eq!(old.verified, Verification::Drill);
    assert_eq!(host.metadata("copies/prod.db"), old);
    host.put(&["2"]);

    let old_file = host.directory.path().join("old.db");
    let restore_old = format!(r#"shift 3; set -- snapshot restore {} "$@""#, old_file.display());
    for (script, code, verified) in [
        ("exit 1", 1, Verification::Full),
        ("kill -TERM $PPID; exec sleep 60", 143, Verification::Full),
        (&*restore_old, 1, Verification::DrillFailed),
    ] {
        let etcd = WrappedEtcd::new("etcdutl", &format!(r#"if [ "$2" = restore ]; then {script}; fi"#), "");
        let [(name, cache)] = etcd.env();
        host.expect(&format!("{name}={cache} {save}"), code, "etcdtop snapshot drill");
        host.expect("cmp old.db b/prod.db; cmp old.db copies/prod.db", 0, "");
        let how = if verified == Verification::Full { r#""drill"} 1"# } else { r#""drill failed"} 0"# };
        let metric = format!("grep -F 'how={how}' m");
        host.expect(&metric, 0, "");
        assert_eq!(host.names("copies"), [".prod.db.json", "prod.db"]);
        let new =
            SnapshotMetadata::read_valid(&host.directory.path().join("b/prod.db.drill-failed")).unwrap();
        assert_eq!((new.verified, new.revision.0), (verified, old.revision.0 + 1));
    }
    host.expect("etcdtop snapshot drill b/prod.db.drill-failed", 0, "");

    // /proc has no free space, so the drill cannot run.
    host.expect(&format!("TMPDIR=/proc {save}"), 1, "TMPDIR");
    for file in ["b/prod.db", "copies/prod.db"] {
        let new = host.metadata(file);
        assert_eq!((new.verified, new.revision.0), (Verification::Full, old.revision.0 + 1));
    }
}

/// The snapshot itself was verified, so retention must count it as verified.
#[tokio::test(flavor = "multi_thread")]
async fn drill_that_cannot_run_leaves_the_snapshot_verified() {
    let cluster = TestCluster::shared_single().await;
    let home = tempfile::tempdir().unwrap();
    let env = [("ETCDTOP_CACHE", "/nonexistent"), ("PATH", "/usr/bin:/bin")];
    let output = save(cluster, home.path(), "drill", &env);
    assert!(output.code == 1 && output.err.contains("no etcd on this machine"), "{}", output.all());
    let metadata = SnapshotMetadata::read(Path::new(output.out.trim())).unwrap().unwrap();
    assert_eq!(metadata.verified.to_string(), "full");
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_that_finds_damage_marks_the_snapshot() {
    let home = tempfile::tempdir().unwrap();
    let file = saved_path(&save(TestCluster::shared_single().await, home.path(), "full", &[]));
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[10_000] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    assert_eq!(run(&["snapshot", "drill", file.to_str().unwrap()]).code, 1);
    assert_eq!(SnapshotMetadata::read_valid(&file).unwrap().verified.to_string(), "damaged");
}

#[test]
#[ignore = "make test-all: older etcd"]
fn drill_error_names_old_etcd_and_full_disk() {
    let cache = tempfile::tempdir().unwrap();
    std::fs::create_dir(cache.path().join("etcd")).unwrap();
    let old = binaries("3.5");
    std::os::unix::fs::symlink(old.etcd.parent().unwrap(), cache.path().join("etcd/3.5")).unwrap();
    let env = [("ETCDTOP_CACHE", cache.path().to_str().unwrap()), ("PATH", "/usr/bin:/bin")];
    let too_old = run_with(&["snapshot", "drill", FILE], &env);
    let words = format!("is {}. For the drill, install etcd 3.6 or newer", old.version);
    assert!(too_old.code == 1 && too_old.err.contains(&words), "{}", too_old.all());
    // /proc has no free space.
    let full = run_with(&["snapshot", "drill", FILE], &[("TMPDIR", "/proc")]);
    assert!(full.code == 1 && full.err.contains("set TMPDIR="), "{}", full.all());
    let named = full.err.trim().rsplit_once("TMPDIR=").unwrap().1;
    assert_eq!(run_with(&["snapshot", "drill", FILE], &[("TMPDIR", named)]).code, 0);
}

/// Kills the drill at the end of the test. A stopped drill would keep its etcd running.
struct RunningDrill(Child);

impl Drop for RunningDrill {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A snapshot of Kubernetes contains all its secrets, so other processes must not read the restored etcd.
#[test]
fn restored_etcd_refuses_clients_without_the_certificate() {
    let etcd = WrappedEtcd::stopping_its_caller("etcd");
    let mut command = clean_command(program());
    command.envs(etcd.env());
    let mut drill =
        RunningDrill(command.args(["snapshot", "drill", FILE]).stderr(Stdio::null()).spawn().unwrap());
    let pid = i32::try_from(drill.0.id()).unwrap();
    wait_until_stopped(pid);
    let arguments = wait_for("the restored etcd", || {
        let arguments = |child| std::fs::read_to_string(format!("/proc/{child}/cmdline")).ok();
        children(pid).into_iter().filter_map(arguments).find(|a| a.contains("--listen-client-urls="))
    });
    for flag in ["--listen-client-urls=", "--listen-peer-urls="] {
        let url = arguments.split('\0').find_map(|a| a.strip_prefix(flag)).unwrap();
        wait_for("an error about the client certificate", || {
            let output = run(&["status", "--insecure-skip-tls-verify", "--endpoints", url]);
            assert_ne!(output.code, 0, "{}", output.all());
            output.all().contains("client certificate").then_some(())
        });
    }
    send(pid, Signal::CONT);
    assert!(drill.0.wait().unwrap().success());
}
