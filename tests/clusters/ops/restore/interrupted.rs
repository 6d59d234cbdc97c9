//! Each step of a restore consists of renames. These tests end the program after each of them.

use std::fs;

use etcdtop::sandbox::SandboxOptions;
use rustix::process::Signal;

use super::recovery::{NO_COMMITS, WRITES, cluster_with_leader_m1, count_keys, put_keys, recover};
use super::{POD, RestoreHost, restore_directories, retry};
use crate::common::process::compile_library;
use crate::common::pty::Pty;
use crate::support::cluster::{NEWEST, TestCluster};
use crate::support::restore_hosts::NAMESPACE;

const PODS: [&str; 4] = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"];
const READY: &str = "the new data is ready, but not in place";
const IN_PLACE: &str = "it has moved the new data into place";

/// What each run says at its start, and how many pods have their manifest after its one rename.
const RUNS: [(&str, usize); 11] = [
    ("Kept: revision", 4),
    (READY, 3),
    (READY, 2),
    (READY, 1),
    (READY, 0),
    (READY, 0),
    ("no data is in place", 0),
    (IN_PLACE, 1),
    (IN_PLACE, 2),
    (IN_PLACE, 3),
    (IN_PLACE, 4),
];

async fn interrupt_each_step(version: &str, signal: Signal) {
    let host = RestoreHost::new();
    host.install_etcdutl(version, "");
    let library = host.path("signal.so");
    compile_library("signal_after_rename.c", &library);
    let extra_args = vec!["--unsafe-no-fsync".into()];
    let options =
        SandboxOptions { members: 1, version: Some(version.into()), extra_args, ..SandboxOptions::default() };
    let mut cluster = TestCluster::start(options).await;
    let data = cluster.directory().join("m1");
    retry(&cluster, &["put", NAMESPACE, "saved"]);
    retry(&cluster, &["snapshot", "save", host.path("prod.db").to_str().unwrap()]);
    retry(&cluster, &["put", NAMESPACE, "later"]);
    let manifests = PODS.map(|pod| host.path(&format!("manifests/{pod}.yaml")));
    let text = POD.replace("HOST_PATH", data.to_str().unwrap()).replace(":3.6", &format!(":{version}"));
    for manifest in &manifests {
        fs::write(manifest, &text).unwrap();
    }
    let flags = format!("--initial-cluster=m1={} --static-pods --confirm=m1", cluster.members()[0].peer_url);
    let number = signal.as_raw().to_string();
    let preload = [("LD_PRELOAD", library.to_str().unwrap()), ("RENAME_SIGNAL", &number)];

    let mut old_database = Vec::new();
    for (says, pods) in RUNS {
        let was_running = manifests[0].exists();
        let mut program =
            host.with_command(&flags, |args, env| Pty::with_env(200, 99, args, &[env, &preload].concat()));
        program.wait(says);
        assert!(!program.exit().success(), "{}", program.screen());
        assert_eq!(manifests.iter().filter(|m| m.exists()).count(), pods, "{}", program.screen());
        assert_eq!(manifests[0].exists(), pods > 0, "etcd stops last and starts first");
        // Even a command that fails early names the manifests.
        let mistyped = host.expect(&format!("{flags} --name=other"), 2, "--name: m1");
        assert_eq!(mistyped.err.contains("manifests-stopped-by-etcdtop"), pods < PODS.len());
        if was_running && pods == 0 {
            cluster.kill(0);
            old_database = fs::read(data.join("member/snap/db")).unwrap();
        } else if !was_running && pods > 0 {
            cluster.restart(0).unwrap();
            retry(&cluster, &["put", "written meanwhile", "kept"]);
        }
    }
    host.expect(&flags, 0, "m1 is restored");
    assert_eq!(retry(&cluster, &["get", "--prefix", "", "--print-value-only"]), "saved\nkept\n");
    assert!(manifests.iter().all(|manifest| fs::read_to_string(manifest).unwrap() == text));
    let [directory] = &restore_directories(&data)[..] else { panic!("a second restore has started") };
    assert!(fs::read(directory.join("old-1/snap/db")).unwrap() == old_database);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn restore_continues_after_a_kill_at_each_step() {
    Box::pin(interrupt_each_step(NEWEST, Signal::KILL)).await;
}

/// No settings name the member, and after the second rename its WAL is moved aside too.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn recovery_on_a_host_without_a_unit_continues_after_a_kill_at_each_step() {
    let host = RestoreHost::new();
    let (mut cluster, mut client) = cluster_with_leader_m1(&host, NEWEST, NO_COMMITS).await;
    put_keys(&mut client).await;
    (0..3).for_each(|member| cluster.kill(member));
    let member = cluster.directory().join("m1/member");

    let mut has_data = Vec::new();
    for _ in 0..3 {
        host.kill_after_rename(&recover(&cluster));
        has_data.push(member.exists());
    }
    assert_eq!(has_data, [true, false, true]);
    host.confirm(&recover(&cluster), 0);
    cluster.restart(0).unwrap();
    assert_eq!(count_keys(&cluster, &[]), WRITES);
}

/// A lost terminal sends SIGHUP.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: older etcd"]
async fn restore_of_each_version_continues_after_a_kill_or_hangup() {
    for version in ["3.7", "3.6", "3.5", "3.4"] {
        for signal in [Signal::KILL, Signal::HUP] {
            Box::pin(interrupt_each_step(version, signal)).await;
        }
    }
}
