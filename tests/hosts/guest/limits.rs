//! Limits of etcd's cgroup. The finding names the limit, its setting and its file.

use itertools::Itertools;
use serde_json::Value;

use super::{Guest, problems};
use crate::{column, local_hosts};

const DROP_IN: &str = "/etc/systemd/system/etcd.service.d/limit.conf";
const CGROUP: &str = "/sys/fs/cgroup/system.slice/etcd.service";
const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const POD_FLAGS: &str = "--endpoints https://127.0.0.1:2379 --cacert /etc/kubernetes/pki/etcd/ca.crt \
    --cert /etc/kubernetes/pki/etcd/server.crt --key /etc/kubernetes/pki/etcd/server.key";

/// systemd applies the settings to the running service.
fn set_limits(guest: &Guest, settings: &str) {
    guest.run(&format!(
        "install -D -m 644 <(echo '[Service]\n{settings}') {DROP_IN}; systemctl daemon-reload"
    ));
}

/// Waits until etcd has stalled for this resource in a fifth of the last 10 s.
fn wait_for_pressure(guest: &Guest, resource: &str) {
    guest.wait_until(&format!("grep -E 'some avg10=([2-9][0-9]|100)' {CGROUP}/{resource}.pressure"));
}

/// Returns the report, in which one finding has all `names`.
#[track_caller]
fn expect_cause(guest: &Guest, names: &[&str]) -> Value {
    let report = guest.diagnose();
    let findings = problems(&report).map(Value::to_string).collect_vec();
    assert!(
        findings.iter().any(|finding| names.iter().all(|name| finding.contains(name))),
        "{names:?}: {report:#}"
    );
    for wrong in ["cause unknown", "dedicated SSD", "reach each other", "sshd"] {
        assert!(!report["findings"].to_string().contains(wrong), "{wrong}: {report:#}");
    }
    report
}

#[test]
#[ignore = "make test-guest: qemu"]
fn cpu_quota_is_the_cause() {
    let guest = Guest::with_service();
    guest.start_load();
    set_limits(&guest, "CPUQuota=1%");
    wait_for_pressure(&guest, "cpu");
    let report = expect_cause(&guest, &["CPUQuota=1%", DROP_IN]);
    assert_eq!(local_hosts(&report)[0]["cpu_limit"], 0.01, "{report:#}");
}

#[test]
#[ignore = "make test-guest: qemu"]
fn memory_high_that_freezes_etcd_is_the_cause() {
    let guest = Guest::with_service();
    guest.start_load();
    set_limits(&guest, "MemoryHigh=4M");
    wait_for_pressure(&guest, "memory");
    expect_cause(&guest, &["memory.high", "MemoryHigh=4M", DROP_IN]);
}

#[test]
#[ignore = "make test-guest: qemu"]
fn write_bandwidth_is_the_cause() {
    let guest = Guest::with_service();
    // sshd inherits the bytes of a command that has ended.
    guest.run("dd if=/dev/zero of=/data/old bs=4M count=200 oflag=direct");
    set_limits(&guest, "IOWriteBandwidthMax=/var/lib/etcd 20K");
    // The kernel charges the writes of a cached file to its earlier cgroup.
    guest.run("systemctl stop etcd; umount /var/lib/etcd; mount /var/lib/etcd; systemctl start etcd");
    guest.start_load();
    wait_for_pressure(&guest, "io");
    expect_cause(&guest, &["io.max", "IOWriteBandwidthMax=", DROP_IN]);
}

#[test]
#[ignore = "make test-guest: qemu"]
fn oom_kill_and_its_limit_are_the_cause_while_etcd_loads_again() {
    let guest = Guest::with_service();
    guest.put_megabytes(40, "");
    set_limits(&guest, "MemoryMax=48M\nRestart=always");
    guest.wait_until("systemctl show etcd -p NRestarts | grep -v =0");
    let report = expect_cause(&guest, &["OOM", "MemoryMax=48M", DROP_IN]);
    assert!(!column(&report["findings"], "name").contains(&"quorum_recovery"), "{report:#}");
}

#[test]
#[ignore = "make test-guest: qemu"]
fn oom_kill_of_a_pod_has_its_limit_and_each_kernel_message_once() {
    let guest = Guest::with_pod();
    // Without data, etcd can run even with a limit of 12 MiB.
    guest.put_megabytes(40, POD_FLAGS);
    guest.run(&format!(
        "sed -i '/resources:/,/memory:/c\\    resources: {{limits: {{memory: 32Mi}}}}' {MANIFEST}"
    ));
    guest.wait_until("dmesg | grep 'Killed process .*(etcd)'");
    let report = expect_cause(&guest, &["OOM", "32Mi", MANIFEST]);
    let messages = report["kernel_messages"].as_array().unwrap();
    assert!(
        !messages.is_empty() && messages.iter().map(|m| m["text"].to_string()).all_unique(),
        "{report:#}"
    );
}
