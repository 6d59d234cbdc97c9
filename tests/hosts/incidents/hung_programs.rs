//! A program that etcdtop asks never ends.

use super::{Diagnosis, put_keys, restart_after, save_snapshot, wait_for_crash_loop};
use crate::etcd_hosts::EtcdHosts;
use crate::host::Host;

/// Replaces a program. Its calls are in `/root/calls`.
fn hang(host: &Host, name: &str) {
    host.write("/root/hang", "#!/bin/sh\nbasename $0 >>/root/calls\nexec sleep 6000\n");
    host.run(&format!(
        "chmod 755 /root/hang; test -e /usr/local/bin/{name} || touch /usr/local/bin/{name}
         mount --bind /root/hang /usr/local/bin/{name}"
    ));
}

#[test]
fn member_is_diagnosed_without_systemd_and_its_journal() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.write(
        "/etc/systemd/system/etcd.service",
        "[Service]\nUser=etcd\nEnvironmentFile=/etc/default/etcd\nExecStart=/usr/local/bin/etcd\n",
    );
    restart_after(m1, "echo ETCD_ELECTION_TIMEOUT=1 >>/etc/default/etcd");
    wait_for_crash_loop(m1);
    hang(m1, "systemctl");
    hang(m1, "journalctl");
    let found = Diagnosis::new(m1.try_run("etcdtop diagnose --for 0s -o json").expect_code(2).json());
    assert!(found.quote.contains("election-timeout"), "{:#}", found.report);
    m1.run("grep -x systemctl calls; grep -x journalctl calls");
}

/// Only the journal can show that this member was removed.
#[test]
fn recovery_and_diagnosis_say_that_the_journal_was_not_read() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.write(
        "/etc/systemd/system/etcd.service",
        "[Service]\nUser=etcd\nEnvironmentFile=/etc/default/etcd\nExecStart=/usr/local/bin/etcd\n",
    );
    m1.run("systemctl stop etcd; rm /var/log/etcd.log");
    let warnings = || {
        let plan = m1.try_run("etcdtop recover quorum --dry-run -o json").expect_code(0).json();
        plan["checks"].to_string().matches("journalctl").count()
    };
    assert_eq!(warnings(), 0);
    hang(m1, "journalctl");
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(warnings(), 1));
        let report = m1.try_run("etcdtop diagnose --for 0s -o json").expect_code(2).json();
        assert!(report["not_read"].to_string().contains("journalctl"), "{report:#}");
    });
}

#[test]
fn restore_refuses_an_etcdutl_and_a_drill_an_etcd_without_a_version() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    put_keys(m1, "key", 3);
    let file = save_snapshot(m1);
    m1.run("systemctl stop etcd");
    hang(m1, "etcd");
    hang(m1, "etcdutl");
    let restore = format!("etcdtop snapshot restore {file} --data-dir /var/lib/etcd --confirm m1");
    std::thread::scope(|scope| {
        scope.spawn(|| m1.try_run(&restore).expect_code(3).expect_text("/usr/local/bin/etcdutl"));
        m1.try_run(&format!("etcdtop snapshot drill {file}"))
            .expect_code(1)
            .expect_text("/usr/local/bin/etcd");
    });
    m1.run("grep -x etcd calls; grep -x etcdutl calls");
}
