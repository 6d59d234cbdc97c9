//! `etcdtop snapshot restore`, with real etcdutl and etcd. The tests play the kubelet.

mod contexts;
mod guides;
mod interrupted;
mod manifests;
mod new_data;
mod old_data;
mod power_cut;
mod received_snapshot;
mod recovery;
mod refusals;
mod single_member;
mod uncommitted;
mod v2_keys;
mod watchers;

use std::fs;
use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use etcd_client::{Client, WatchOptions};
use etcdtop::host::binaries::Binaries;
use etcdtop::sandbox::SandboxOptions;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::{Signal, geteuid};
use tempfile::TempDir;

use crate::common::process::{install, send};
use crate::common::pty::Pty;
use crate::common::run::{RunOutput, json, run_with};
use crate::common::{wait_for, wait_timeout};
use crate::docs::fields::check_documented;
use crate::support::cluster::{NEWEST, TestCluster, binaries, test_each_version};
use crate::support::restore_hosts::{Hosts, NAMESPACE};

const POD: &str = include_str!("../../data/etcd-pod.yaml");

/// A directory with `prod.db`, `manifests` and `bin`, which is the only directory in `PATH`.
struct RestoreHost(TempDir);

impl RestoreHost {
    fn new() -> Self {
        let host = Self(tempfile::tempdir().unwrap());
        for directory in ["", "manifests", "bin"] {
            fs::create_dir_all(host.path(directory)).unwrap();
            set_mode(host.path(directory), 0o755);
        }
        host
    }

    /// Also has old data in `data`, and an etcdutl.
    fn without_cluster() -> Self {
        let host = Self::new();
        fs::write(host.path("prod.db"), include_bytes!("../../data/snapshot-3.7.db")).unwrap();
        fs::create_dir_all(host.path("data/member/wal")).unwrap();
        fs::write(host.path("data/member/wal/old"), "").unwrap();
        host.install_etcdutl(NEWEST, "");
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// `after_restore` is a shell command.
    fn install_etcdutl(&self, version: &str, after_restore: &str) {
        let (real, mark) = (etcdutl(version), self.path("has-run"));
        let script = format!(
            "#!/bin/sh\n: > '{}'\n'{}' \"$@\" || exit\n[ $1 = version ] && exit\n{after_restore}\nexit 0\n",
            mark.display(),
            real.display()
        );
        fs::write(self.path("script"), script).unwrap();
        install(&self.path("script"), &self.path("bin/etcdutl"));
    }

    fn with_command<T>(&self, flags: &str, run: impl FnOnce(&[&str], &[(&str, &str)]) -> T) -> T {
        self.with_arguments(&format!("snapshot restore @/prod.db --manifest-dir=@/manifests {flags}"), run)
    }

    /// `@` in `arguments` is the directory of the host.
    fn with_arguments<T>(&self, arguments: &str, run: impl FnOnce(&[&str], &[(&str, &str)]) -> T) -> T {
        let (directory, bin) = (self.0.path().to_str().unwrap(), self.path("bin"));
        let line = arguments.replace('@', directory);
        let args: Vec<_> = line.split_whitespace().collect();
        run(&args, &[("PATH", bin.to_str().unwrap()), ("ETCDTOP_CACHE", directory)])
    }

    #[track_caller]
    fn expect(&self, flags: &str, code: i32, text: &str) -> RunOutput {
        let output = self.with_command(flags, run_with);
        assert!(output.code == code && output.all().contains(text), "no {text:?} in {}", output.all());
        output
    }

    fn start(&self, flags: &str) -> Pty {
        self.with_command(flags, |args, env| Pty::with_env(200, 60, args, env))
    }
}

fn etcdutl(version: &str) -> PathBuf {
    binaries(version.max("3.5")).etcdutl.unwrap()
}

fn set_mode(path: PathBuf, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn restore_directories(data: &Path) -> Vec<PathBuf> {
    fs::read_dir(data).unwrap().map(|e| e.unwrap().path()).filter(|p| !p.ends_with("member")).collect()
}

fn retry(cluster: &TestCluster, args: &[&str]) -> String {
    wait_for(args[0], || cluster.try_etcdctl(args).ok())
}

async fn restore_three_lost_members(version: &str) {
    let mut hosts = Hosts::start(version).await;
    retry(&hosts.cluster, &["put", NAMESPACE, "a"]);
    retry(&hosts.cluster, &["put", "/registry/pods/default/a", "b"]);
    let keys = retry(&hosts.cluster, &["get", "--prefix", "/registry/"]);
    let file = hosts.save("prod.db");
    let connect = async |hosts: &Hosts, i: usize| {
        Client::connect([hosts.cluster.members()[i].client.raw()], None).await.unwrap()
    };
    let lost = retry(&hosts.cluster, &["put", "/registry/pods/default/lost", "c", "-w", "json"]);
    let seen =
        serde_json::from_str::<serde_json::Value>(&lost).unwrap()["header"]["revision"].as_i64().unwrap();
    let first = format!(
        "etcdtop snapshot restore {file} --name=m1 --data-dir=/var/lib/etcd --manifest-dir=/nonexistent --etcdutl={} --confirm=m1 -o json",
        etcdutl(version).display()
    );
    let expect_refusal = |hosts: &Hosts| {
        let mut output = hosts.run(0, &first);
        // A cluster that works is taken back only with the printed --restore-id.
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        if let Some(id) = text.split(' ').find(|word| word.starts_with("--restore-id=")) {
            output = hosts.run(0, &format!("{first} {id}"));
        }
        assert!(String::from_utf8_lossy(&output.stderr).contains("refused  etcd runs on"), "{output:?}");
    };
    expect_refusal(&hosts);
    // An etcd whose files are deleted has no visible lock. It is suspended, so that it does not notice the loss and exit.
    hosts.cluster.suspend(0).unwrap();
    hosts.cluster.delete_data(0).unwrap();
    expect_refusal(&hosts);
    for host in 0..3 {
        hosts.cluster.kill(host);
        hosts.cluster.delete_data(host).unwrap();
    }

    let output = hosts.run(0, &first);
    assert!(output.status.success(), "{output:?}");
    let report = serde_json::from_slice(&output.stdout).unwrap();
    check_documented("restore", &report);
    fs::remove_file(etcdtop::snapshot::SnapshotMetadata::path_of(file.as_ref())).unwrap();
    for host in 1..3 {
        let command = report["other_members"][host - 1]["command"].as_str().unwrap();
        let command = command.replace(report["data_dir"].as_str().unwrap(), "/var/lib/etcd");
        let command = format!("{command} --confirm=m{} --etcdutl={}", host + 1, etcdutl(version).display());
        let output = hosts.run(host, &command);
        assert!(output.status.success(), "{output:?}");
        let wrong_host = hosts.run(0, &command);
        assert!(String::from_utf8_lossy(&wrong_host.stderr).contains("restored as m1"), "{wrong_host:?}");
    }
    (0..3).for_each(|host| hosts.cluster.restart(host).unwrap());
    hosts.cluster.wait_ready(wait_timeout()).await.unwrap();

    assert_eq!(retry(&hosts.cluster, &["get", "--prefix", "/registry/"]), keys);
    let revision = report["revision"].as_i64().unwrap();
    retry(&hosts.cluster, &["put", NAMESPACE, "new"]);
    for host in 0..3 {
        let mut client = connect(&hosts, host).await;
        let mut watch_after = async |revision: i64| {
            let options = WatchOptions::new().with_start_revision(revision + 1);
            let mut stream = client.watch(NAMESPACE, Some(options)).await.unwrap();
            assert!(stream.message().await.unwrap().unwrap().created());
            tokio::time::timeout(wait_timeout(), stream.message()).await.unwrap().unwrap().unwrap()
        };
        // A watcher from before the restore must list again. Then it gets the next change, with the same revision on each member.
        assert_eq!(watch_after(seen).await.compact_revision(), revision);
        assert_eq!(watch_after(revision).await.events()[0].kv().unwrap().mod_revision(), revision + 1);
    }
}

test_each_version!(three_commands_restore_three_lost_members, restore_three_lost_members, guard);

#[tokio::test(flavor = "multi_thread")]
async fn static_pods_are_restored_despite_kills() {
    let (host, image) = (RestoreHost::new(), RestoreHost::new());
    let cached = binaries(NEWEST);
    install(&cached.etcd, &image.path("bin/etcd"));
    image.install_etcdutl(NEWEST, "");
    let binaries = Some(Binaries { etcd: image.path("bin/etcd"), ..cached });
    let mut cluster =
        TestCluster::start(SandboxOptions { members: 1, binaries, ..SandboxOptions::default() }).await;
    let data = cluster.directory().join("m1");
    let others =
        ["scheduler", "controller-manager"].map(|pod| host.path(&format!("manifests/kube-{pod}.yaml")));
    for manifest in &others {
        fs::write(manifest, "").unwrap();
    }
    retry(&cluster, &["put", NAMESPACE, "saved"]);
    retry(&cluster, &["snapshot", "save", host.path("prod.db").to_str().unwrap()]);
    retry(&cluster, &["put", NAMESPACE, "later"]);
    let [etcd, api_server] = ["manifests/etcd.yaml", "manifests/kube-apiserver.yaml"].map(|m| host.path(m));
    fs::write(&etcd, POD.replace("HOST_PATH", data.to_str().unwrap())).unwrap();
    fs::write(&api_server, "spec: {containers: [args: [--encryption-provider-config=/etc/keys.yaml]]}")
        .unwrap();
    let members = format!("--initial-cluster=m1={}", cluster.members()[0].peer_url);
    let flags = format!("{members} --static-pods --confirm=m1");
    host.expect(&members, 3, " --static-pods");
    fs::copy(&etcd, host.path("manifests/backup")).unwrap();
    host.expect(&flags, 3, "the kubelet also reads");
    fs::rename(host.path("manifests/backup"), host.path("manifests/.backup")).unwrap();
    // etcdutl is only next to the running etcd.
    let plan = host.expect(&format!("{flags} --dry-run --explain"), 0, "/etc/keys.yaml");
    assert!(
        plan.out.contains(&format!("/proc/{}/root", cluster.members()[0].pid().unwrap())),
        "{}",
        plan.out
    );
    host.expect(&format!("{members} --static-pods --yes"), 3, "with a warning");
    let kill = |mut program: Pty| {
        send(program.pid(), Signal::KILL);
        program.exit();
    };

    let program = host.start(&flags);
    program.wait("step 2 of 5");
    wait_for("the manifest of etcd to move", || (!etcd.exists()).then_some(()));
    host.expect(&flags, 3, "another restore");
    kill(program);
    assert!(!api_server.exists() && !restore_directories(&data)[0].join("old-1").exists());

    let program = host.start(&flags);
    program.wait("step 1 of 4");
    cluster.kill(0);
    wait_for("the manifest of etcd to return", || etcd.exists().then_some(()));
    host.expect(&flags, 3, "another restore");
    kill(program);
    assert!(!api_server.exists() && !others.iter().any(|manifest| manifest.exists()));
    // Other data takes the place of the restored data.
    let swap = || {
        renameat_with(
            CWD,
            data.join("member"),
            CWD,
            restore_directories(&data)[0].join("old-1"),
            RenameFlags::EXCHANGE,
        )
        .unwrap();
    };
    swap();
    host.expect(&flags, 3, "no longer in place");
    swap();

    let mut program = host.start(&flags);
    program.wait("step 1 of 2");
    cluster.restart(0).unwrap();
    assert!(program.exit().success() && api_server.exists(), "{}", program.screen());
    assert_eq!(retry(&cluster, &["get", NAMESPACE, "--print-value-only"]), "saved\n");
    assert!(restore_directories(&data)[0].join("old-1/snap/db").exists());
    host.expect(&flags, 3, "already restored");
    assert!(others.iter().all(|manifest| manifest.exists()));

    // The same id must not take a running member back, also after the user has deleted the old data.
    let directory = restore_directories(&data).remove(0);
    fs::remove_dir_all(&directory).unwrap();
    let id = directory.to_str().unwrap().rsplit("restore-").next().unwrap();
    host.expect(&format!("{flags} --restore-id={id}"), 0, "nothing was changed");
}

const ALONE: &str = "--data-dir=@/data --initial-cluster=m1=http://127.0.0.1:1";

#[test]
fn refused_restore_changes_nothing() {
    let host = RestoreHost::without_cluster();
    for (flags, code, text) in [
        ("--dry-run --read-only", 0, "swap old and new data"),
        ("--dry-run --read-only --confirm=m1", 0, "swap old and new data"),
        ("--read-only --confirm=m1", 3, "refused  read-only"),
        ("", 3, "not confirmed"),
        ("--confirm=m2", 3, "not \"m1\""),
        ("--yes --read-only", 3, "read-only"),
        ("--yes --static-pods", 3, "etcd.yaml, which does not exist"),
        ("--yes --name=m2", 2, "--name: m1"),
        ("--yes --name=m2 --initial-cluster=m2=http://127.0.0.1:2", 3, "1.  Restore m1 first"),
        ("--yes --restore-id=../x", 2, "copy the id"),
    ] {
        host.expect(&format!("{ALONE} {flags}"), code, text);
    }
    let (flags, manifest) = (format!("{ALONE} --confirm=m1"), host.path("manifests/etcd.yaml"));
    for (from, to, text) in [
        ("HOST_PATH", "/other", "does not use"),
        ("3.7.3", "3.5.21", "change the image"),
        ("--name=m1", "--wal-dir=/wal", "--wal-dir"),
        ("--name=m1", "--name=m2", "--name=m2, not m1"),
    ] {
        fs::write(&manifest, POD.replace(from, to).replace("HOST_PATH", host.path("data").to_str().unwrap()))
            .unwrap();
        host.expect(&format!("{flags} --name=m1 --static-pods"), 3, text);
    }
    fs::remove_file(manifest).unwrap();
    symlink(host.path("bin"), host.path("data/member/snap")).unwrap();
    host.expect(&flags, 3, "is a symlink");
    let mut bytes = fs::read(host.path("prod.db")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(host.path("prod.db"), bytes).unwrap();
    host.expect(&flags, 3, "the snapshot is not valid");
    assert!(restore_directories(&host.path("data")).is_empty() && host.path("data/member/wal/old").exists());
}

#[test]
fn interrupted_restore_continues_and_keeps_old_data_owner_and_mode() {
    let host = RestoreHost::without_cluster();
    let (flags, member) = (format!("{ALONE} --confirm=m1"), host.path("data/member"));
    let owner = if geteuid().is_root() { 4_321 } else { geteuid().as_raw() };
    chown(&member, Some(owner), None).unwrap();
    set_mode(member.clone(), 0o750);
    host.install_etcdutl(NEWEST, ": > partial-1/member/snap/db");
    host.expect(&flags, 1, "the file is empty");
    host.install_etcdutl(NEWEST, "kill -9 $PPID");
    host.expect(&flags, -1, "Kept: revision");
    assert!(member.join("wal/old").exists());

    // An etcd starts after the checks.
    host.install_etcdutl(NEWEST, "");
    let mut program = host.start(ALONE);
    program.wait("an earlier run has not finished: it has not changed the old data");
    program.wait("Type m1 and press Enter");
    let wal = fs::File::create(member.join("wal/old")).unwrap();
    rustix::fs::fcntl_lock(&wal, rustix::fs::FlockOperation::LockExclusive).unwrap();
    program.keys("m1\r");
    program.wait("etcd has started");
    assert_eq!(program.exit().exit_code(), 1);
    drop(wal);

    // The state after a kill between the two renames, and a start of etcd without data.
    let [directory] = &restore_directories(&host.path("data"))[..] else {
        panic!("a second restore has started")
    };
    fs::rename(&member, directory.join("old-1")).unwrap();
    fs::create_dir_all(member.join("wal")).unwrap();
    let report = json(&host.expect(&format!("{flags} -o json"), 0, "step 1 of 1"));
    assert!(directory.join("old-1/wal/old").exists() && directory.join("old-2/wal").exists());
    assert_eq!(member.join("snap/db").metadata().unwrap().uid(), owner);
    assert_eq!(member.metadata().unwrap().mode() & 0o777, 0o750);

    let with_id = format!("{flags} --restore-id={}", report["restore_id"].as_str().unwrap());
    host.expect(&with_id, 0, "nothing was changed");
    host.expect(&with_id.replace("127.0.0.1:1", "127.0.0.1:2"), 2, "other members");
    let refusal = host.expect(&flags, 3, "already restored").err;
    let new_id = refusal.split(' ').rfind(|word| word.starts_with("--restore-id=")).unwrap();
    host.expect(&format!("{flags} {new_id}"), 0, "may be of another cluster");
    host.expect(&with_id, 3, "the later restore");
}

#[test]
#[ignore = "make test-guards: older etcd"]
fn etcdutl_of_another_release_is_refused() {
    let host = RestoreHost::without_cluster();
    host.install_etcdutl("3.5", "");
    host.expect(&format!("{ALONE} --confirm=m1"), 3, "etcdutl is 3.5");
}

/// etcd writes its storage version some seconds after the start or the upgrade of a cluster.
#[test]
fn snapshot_with_a_late_storage_version_needs_the_release_of_its_cluster() {
    // The first case renames the key, so the file has no storage version. The second case has an older one.
    for entry in [b"storageVersioX3.7.0", b"storageVersion3.6.0"] {
        check_needed_release(entry);
    }
}

fn check_needed_release(entry: &[u8]) {
    let host = RestoreHost::without_cluster();
    let mut bytes = fs::read(host.path("prod.db")).unwrap();
    bytes.truncate(bytes.len() - 32);
    let at = memchr::memmem::find_iter(&bytes, b"storageVersion3.7.0").collect::<Vec<_>>();
    assert_ne!(at, Vec::<usize>::new());
    for at in at {
        bytes[at..][..entry.len()].copy_from_slice(entry);
    }
    bytes.extend(ring::digest::digest(&ring::digest::SHA256, &bytes).as_ref());
    fs::write(host.path("prod.db"), bytes).unwrap();
    host.expect(&format!("{ALONE} --dry-run --explain"), 0, &format!("({NEWEST}."));
}

#[test]
fn database_file_is_restored_only_with_raw() {
    let host = RestoreHost::without_cluster();
    let bytes = fs::read(host.path("prod.db")).unwrap();
    fs::write(host.path("prod.db"), &bytes[..bytes.len() - 32]).unwrap();
    host.expect(&format!("{ALONE} --confirm=m1"), 3, "use --raw");
    host.expect(&format!("{ALONE} --dry-run --skip-hash-check=false"), 3, "use --raw");
    host.expect(&format!("{ALONE} --dry-run --skip-hash-check"), 0, "m1");
    host.expect(&format!("{ALONE} --confirm=m1 --raw"), 0, "m1 is restored");
}

#[test]
fn etcdutl_that_another_user_can_choose_is_not_run() {
    let host = RestoreHost::without_cluster();
    let flags = format!("{ALONE} --dry-run");
    for path in ["bin/etcdutl", "bin", ""] {
        set_mode(host.path(path), 0o777);
        host.expect(&flags, 3, "was not run: other users can write to");
        set_mode(host.path(path), 0o755);
    }
    // Only root can give a file to another user.
    if geteuid().is_root() {
        chown(host.path("bin/etcdutl"), Some(4_321), None).unwrap();
        host.expect(&flags, 3, "belongs to another user (uid 4321)");
        chown(host.path("bin/etcdutl"), Some(0), None).unwrap();
    }
    assert!(!host.path("has-run").exists());

    // A process named etcd, with an etcdutl next to it. It counts only if it can write to the database.
    fs::rename(host.path("bin"), host.path("pod")).unwrap();
    install(Path::new("/bin/bash"), &host.path("pod/etcd"));
    let database = host.path("data/member/snap/db");
    fs::create_dir(database.parent().unwrap()).unwrap();
    fs::write(&database, "").unwrap();
    database.ancestors().take(4).for_each(|path| set_mode(path.to_owned(), 0o700));
    for (redirection, code) in [("<", 3), ("<>", 0)] {
        let script = format!("exec 3{redirection}{}; echo open; read line", database.display());
        let pod = Pty::program(80, 24, host.path("pod/etcd").to_str().unwrap(), &["-c", &script], &[]);
        pod.wait("open");
        host.expect(&format!("{flags} --explain"), code, "etcdutl");
        assert_eq!(host.path("has-run").exists(), code == 0);
    }
}

/// A script plays containerd's ctr.
#[test]
fn etcdutl_is_taken_from_the_image_that_the_manifest_names() {
    let host = RestoreHost::without_cluster();
    fs::rename(host.path("bin/etcdutl"), host.path("in-image")).unwrap();
    let script = r#"#!/bin/sh
        PATH=/usr/bin:/bin; cd "${0%/bin/ctr}"; umask 022
        case "$1 $2 $3 $4" in
        "--namespace=k8s.io images mount example.org/etcd@sha256:ab")
            mkdir -p "$5/usr/local/bin" && cp -P in-image "$5/usr/local/bin/etcdutl" && printf %s "$5" > mounted;;
        "--namespace=k8s.io images unmount --rm") rm -r "${5:?}/usr";;
        *) exit 1;;
        esac"#;
    fs::write(host.path("script"), script).unwrap();
    install(&host.path("script"), &host.path("bin/ctr"));
    fs::write(host.path("manifests/etcd.yaml"), POD.replace("3.7.3-0", "3.7.3-0@sha256:ab")).unwrap();
    let flags = format!("{ALONE} --confirm=m1");
    for (path, reason) in [("manifests/etcd.yaml", "another user can change"), ("bin/ctr", "ctr was not run")]
    {
        set_mode(host.path(path), 0o777);
        host.expect(&flags, 3, reason);
        set_mode(host.path(path), 0o755);
    }
    assert!(!host.path("mounted").exists());
    // A link in an image leads to a file of the host.
    fs::rename(host.path("in-image"), host.path("on-host")).unwrap();
    symlink(host.path("on-host"), host.path("in-image")).unwrap();
    host.expect(&flags, 3, "has no /usr/local/bin/etcdutl");
    assert!(!host.path("has-run").exists());
    fs::rename(host.path("on-host"), host.path("in-image")).unwrap();
    host.expect(&format!("{flags} --explain"), 0, "etcdutl of example.org/etcd@sha256:ab");
    assert!(!Path::new(&fs::read_to_string(host.path("mounted")).unwrap()).exists());
}

#[test]
fn compressed_snapshot_is_restored() {
    let host = RestoreHost::without_cluster();
    let file = host.path("prod.db");
    fs::write(&file, crate::snapshot::formats::gzip(&fs::read(&file).unwrap())).unwrap();
    host.expect(&format!("{ALONE} --confirm=m1"), 0, "");
    assert!(host.path("data/member/snap/db").exists());
}
