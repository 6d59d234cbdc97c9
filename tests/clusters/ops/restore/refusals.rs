//! A dry run refuses what the real run refuses, and these tests follow the next step of a refusal.

use std::fs;
use std::os::unix::fs::symlink;

use rustix::fs::{FlockOperation, flock};
use rustix::process::geteuid;

use super::{ALONE, POD, RestoreHost, restore_directories, set_mode};
use crate::common::run::{RunOutput, program, run_with};
use crate::common::{clean_command, no_directory};

/// Runs the command of a refusal. It must not need quotes.
fn follow(host: &RestoreHost, refusal: &RunOutput, more: &str) -> RunOutput {
    let line = refusal.err.lines().find_map(|line| line.trim().strip_prefix("etcdtop ")).unwrap();
    let args: Vec<_> = line.split(' ').chain(more.split_whitespace()).collect();
    host.with_command("", |_, env| run_with(&args, env))
}

#[test]
fn cluster_is_restored_without_a_lost_first_member() {
    let host = RestoreHost::without_cluster();
    let members = "m1=http://127.0.0.1:1,m2=http://127.0.0.1:2,m3=http://127.0.0.1:3";
    let flags = format!("--data-dir=@/data --initial-cluster={members} --name=m3");
    let first = host.expect(&flags, 3, "If the host of m1 is lost");
    let second = follow(&host, &first, "");
    assert!(second.err.contains("If the host of m2 is lost"), "{}", second.all());
    let restored = follow(&host, &second, "--confirm=m3");
    assert!(restored.out.contains("done  m3 is restored"), "{}", restored.all());
}

#[test]
#[ignore = "make test-guards: slow"]
fn refusals_name_commands_and_flags_that_work() {
    let host = RestoreHost::without_cluster();
    let (flags, manifest) = (format!("{ALONE} --dry-run"), host.path("manifests/etcd.yaml"));
    fs::write(&manifest, POD.replace("    - etcd\n", "    - /start.sh\n")).unwrap();
    let refusal = host.expect(&flags, 3, "into its parent");
    fs::rename(manifest, host.path("etcd.yaml")).unwrap();
    let plan = follow(&host, &refusal, "--dry-run");
    assert_eq!(plan.code, 0, "{}", plan.all());

    fs::create_dir(host.path("data/member/snap")).unwrap();
    fs::rename(host.path("data/member/wal"), host.path("wal")).unwrap();
    symlink(host.path("wal"), host.path("data/member/wal")).unwrap();
    host.expect(&flags, 3, "Replace it by a directory");
    fs::remove_file(host.path("data/member/wal")).unwrap();
    let refusal = host.expect(&flags, 3, "the old data has no WAL");
    let flags = format!(
        "{flags} {}",
        refusal.err.split_whitespace().rfind(|word| word.starts_with("--wal-dir=")).unwrap()
    );
    host.expect(&flags, 0, "");

    fs::write(host.path(".prod.db.json"), "{").unwrap();
    host.expect(&flags, 3, ".prod.db.json away");
    fs::remove_file(host.path(".prod.db.json")).unwrap();
    let mut bytes = fs::read(host.path("prod.db")).unwrap();
    fs::write(host.path("other.db"), &bytes).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(host.path("prod.db"), bytes).unwrap();
    assert!(follow(&host, &host.expect(&flags, 3, "is not valid"), "").out.contains("other.db"));
}

#[test]
#[ignore = "make test-guards: slow"]
fn dry_run_refuses_what_the_real_run_refuses() {
    let host = RestoreHost::without_cluster();
    let expect_both = |flags: &str, text: &str| {
        for mode in ["--dry-run", ""] {
            host.expect(&format!("{flags} {mode}"), 3, text);
        }
    };
    expect_both("--data-dir=@/data --initial-cluster=m1=10.0.0.1:2380", "is not a peer URL");
    expect_both(&format!("{ALONE},m2=http://127.0.0.1:1 --name=m1"), "is listed twice");
    expect_both(&format!("{ALONE} --confirm=m2"), "use --confirm m1");
    let flags = format!("{ALONE} --confirm=m1");
    host.install_etcdutl(crate::support::cluster::NEWEST, "exit 1");
    host.expect(&flags, 1, "the same command continues");
    set_mode(restore_directories(&host.path("data")).remove(0), 0o755);
    expect_both(&flags, "have the mode 700");
    set_mode(restore_directories(&host.path("data")).remove(0), 0o700);
    let lock = fs::File::open(restore_directories(&host.path("data")).remove(0)).unwrap();
    flock(&lock, FlockOperation::LockExclusive).unwrap();
    expect_both(&flags, "another restore uses this data directory");
}

#[test]
fn restore_needs_no_temporary_directory_and_no_home() {
    let host = RestoreHost::without_cluster();
    let missing = [("TMPDIR", "/nonexistent"), ("HOME", ""), ("XDG_STATE_HOME", no_directory())];
    let output = host.with_command(&format!("{ALONE} --confirm=m1"), |args, env| {
        run_with(args, &[env, &missing].concat())
    });
    assert_eq!(output.code, 0, "{}", output.all());
}

/// Runs etcdtop after `script`, which can mount file systems below `$0`, the directory of the host.
fn run_after_mount(host: &RestoreHost, script: &str, flags: &str) -> (Option<i32>, String) {
    let mut shell = clean_command("/usr/bin/unshare");
    shell.args([
        if geteuid().is_root() { "-m" } else { "-Urm" },
        "sh",
        "-c",
        &format!(r#"{script} && "$@" 2>&1"#),
    ]);
    shell.arg(host.0.path()).arg(program());
    let flags = format!("{ALONE} --etcdutl=@/bin/etcdutl {flags}");
    let output = host.with_command(&flags, |args, _| shell.args(args).output().unwrap());
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
#[ignore = "make test-guards: user namespaces"]
fn only_a_real_lack_of_space_refuses_a_restore() {
    let host = RestoreHost::without_cluster();
    for (size, code, says) in
        [("120m", 3, "the WAL takes 128 MiB"), ("130m", 0, "free space soon"), ("390m", 0, "has space")]
    {
        let output = run_after_mount(
            &host,
            &format!(r#"mount -t tmpfs -o size={size} disk "$0/data""#),
            "--confirm=m1 --explain",
        );
        let text = output.1.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(output.0 == Some(code) && text.contains(says), "{output:?}");
    }
}

#[test]
#[ignore = "make test-guards: user namespaces"]
fn dry_run_finds_manifests_that_cannot_be_moved() {
    let host = RestoreHost::without_cluster();
    fs::write(host.path("etcd.yaml"), POD.replace("HOST_PATH", host.path("data").to_str().unwrap())).unwrap();
    let mount = r#"cd "$0" && mount -t tmpfs disk manifests && cp etcd.yaml manifests"#;
    for (more, says) in [
        ("", "are on different file systems"),
        // etcd runs.
        (
            " && mkdir -p data/member/snap && exec 9>data/member/snap/db && flock 9",
            "are on different file systems",
        ),
        (" && mount -o remount,ro,bind manifests", "mount its disk read-write"),
    ] {
        let output = run_after_mount(&host, &format!("{mount}{more}"), "--static-pods --dry-run");
        assert!(output.0 == Some(3) && output.1.contains(says), "{output:?}");
    }
}

#[test]
#[ignore = "make test-all: slow"]
fn printed_id_works_after_a_restore_with_a_clock_that_was_ahead() {
    let host = RestoreHost::without_cluster();
    fs::create_dir_all(host.path("data/restore-9000000000000-aaaaaaaaaaaa/new")).unwrap();
    let flags = format!("{ALONE} --confirm=m1");
    host.expect(&flags, 0, "m1 is restored");
    let refusal = host.expect(&flags, 3, "already restored").err;
    let id = refusal.split_whitespace().rfind(|word| word.starts_with("--restore-id=")).unwrap();
    host.expect(&format!("{flags} {id}"), 0, "m1 is restored");
}
