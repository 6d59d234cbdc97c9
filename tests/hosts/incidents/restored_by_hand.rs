//! The operator has restored a snapshot with etcdutl. No step may undo that by accident.

use super::{diagnose, expect_keys, expect_no_problem, put_keys, wait_for_crash_loop};
use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};

const RESTORE: &str = "systemctl stop etcd; mv /var/lib/etcd /var/lib/etcd.old
    etcdutl snapshot restore s.db --data-dir /var/lib/etcd --name m1 \
      --initial-cluster m1=https://10.77.0.1:2380 --initial-advertise-peer-urls https://10.77.0.1:2380
    chown -R etcd: /var/lib/etcd";

/// Returns a member with 12 keys, whose snapshot `s.db` has 3 of them.
fn member_with_snapshot(setting: &str) -> EtcdHosts {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(&format!("systemctl stop etcd; {setting}; systemctl start etcd"));
    wait_until_healthy(&cluster.hosts[..1]);
    put_keys(m1, "key", 3);
    m1.run(&etcdctl(m1, "snapshot save s.db"));
    put_keys(m1, "key", 12);
    cluster
}

fn member_with_wal_dir() -> EtcdHosts {
    member_with_snapshot(
        "install -d -o etcd /w; mv /var/lib/etcd/member/wal /w; echo ETCD_WAL_DIR=/w/wal >>/etc/default/etcd",
    )
}

fn use_restored_wal(cluster: &EtcdHosts) {
    let m1 = &cluster.hosts[0];
    let found = diagnose(m1).expect("/var/lib/etcd/member/wal", "").expect("/w/wal", "");
    assert!(!found.next.contains("etcd.old"), "{}", found.next);
    m1.try_run("etcdtop recover quorum --confirm m1").expect_code(3).expect_text("/var/lib/etcd/member/wal");
    m1.run(&found.commands().join("\n"));
    expect_keys(&cluster.hosts[..1], 3);
    expect_no_problem(m1);
}

#[test]
fn member_that_exits_with_its_old_wal_gets_the_restored_one() {
    let cluster = member_with_wal_dir();
    let m1 = &cluster.hosts[0];
    // etcd removes its oldest WAL files in time. Then the first file has a later index in its name.
    m1.run(&format!(
        "{RESTORE}; mv /w/wal/*.wal /w/wal/0000000000000001-0000000000000100.wal; systemctl start etcd"
    ));
    wait_for_crash_loop(m1);
    use_restored_wal(&cluster);
    m1.run("ls /w/wal/before-restore.*/0000000000000001-0000000000000100.wal");
}

/// A start would apply the old WAL to the restored db, or start a new WAL.
#[test]
fn stopped_member_gets_the_restored_wal_before_its_first_start() {
    for change in ["true", "rm /w/wal/*", "mv /w/wal /w/wal.old"] {
        let cluster = member_with_wal_dir();
        cluster.hosts[0].run(&format!("{RESTORE}; {change}"));
        use_restored_wal(&cluster);
    }
}

#[test]
fn restored_wal_that_was_copied_to_its_place_needs_only_a_start() {
    let cluster = member_with_wal_dir();
    let m1 = &cluster.hosts[0];
    m1.run(&format!("{RESTORE}; rm /w/wal/*; cp -a /var/lib/etcd/member/wal/* /w/wal/"));
    for keys in [3, 4] {
        assert_eq!(diagnose(m1).commands(), ["systemctl start etcd"]);
        m1.run("systemctl start etcd");
        wait_until_healthy(&cluster.hosts[..1]);
        put_keys(m1, "key", keys);
        expect_keys(&cluster.hosts[..1], keys as usize);
        m1.run("systemctl stop etcd");
    }
}

#[test]
fn restore_on_a_known_host_is_kept() {
    let cluster = member_with_snapshot("true");
    let (hosts, m1) = (&cluster.hosts[..1], &cluster.hosts[0]);
    expect_no_problem(m1);
    m1.run(RESTORE);
    assert_eq!(diagnose(m1).commands(), ["systemctl start etcd"]);
    m1.run("systemctl start etcd");
    wait_until_healthy(hosts);
    let found = diagnose(m1);
    let (undo, accept) = (found.steps.last().unwrap().to_string(), found.commands()[0]);
    assert!(undo.contains("/var/lib/etcd ") && undo.contains("/var/lib/etcd.old"), "{}", found.next);
    m1.try_run(&format!("{accept} --for 0s"));
    expect_keys(hosts, 3);
    expect_no_problem(m1);
}

#[test]
fn data_from_before_a_damaged_restore_returns_only_after_a_condition_that_names_both() {
    let cluster = member_with_snapshot("true");
    let m1 = &cluster.hosts[0];
    expect_no_problem(m1);
    m1.run(&format!(
        "{RESTORE}; rm s.db; truncate -s 100 /var/lib/etcd/member/snap/db; systemctl start etcd"
    ));
    wait_for_crash_loop(m1);
    let found = diagnose(m1);
    let position = |field: &str, words: &[&str]| {
        let has_all = |text: &str| words.iter().all(|word| text.contains(word));
        let step = found.steps.iter().position(|step| step[field].as_str().is_some_and(has_all));
        step.unwrap_or_else(|| panic!("{:#}", found.report))
    };
    assert!(position("text", &["/var/lib/etcd ", "/var/lib/etcd.old"]) < position("command", &["etcd.old"]));
}

/// The ids stay the same, and the leader expects the old log of this member.
#[test]
fn one_member_that_was_restored_with_the_old_token_is_not_started_beside_its_cluster() {
    let cluster = EtcdHosts::start();
    let m1 = &cluster.hosts[0];
    put_keys(m1, "key", 3);
    m1.run(&etcdctl(m1, "snapshot save s.db"));
    put_keys(m1, "key", 12);
    m1.run(
        "systemctl stop etcd; mv /var/lib/etcd /var/lib/etcd.old; . /etc/default/etcd
        etcdutl snapshot restore s.db --data-dir /var/lib/etcd --name m1 --initial-cluster $ETCD_INITIAL_CLUSTER \
          --initial-cluster-token ${ETCD_INITIAL_CLUSTER_TOKEN:-etcd-cluster} \
          --initial-advertise-peer-urls $ETCD_INITIAL_ADVERTISE_PEER_URLS
        chown -R etcd: /var/lib/etcd",
    );
    let found = diagnose(m1);
    assert!(found.command == "etcdtop member replace m1", "{:#}", found.report);
    assert!(found.report.to_string().contains("to keep the restored data"), "{:#}", found.report);
}

#[test]
fn restored_db_without_its_wal_is_preferred_to_the_data_before_it() {
    let cluster = member_with_snapshot("true");
    let m1 = &cluster.hosts[0];
    m1.run(&format!("{RESTORE}; truncate -s 0 /var/lib/etcd/member/wal/*.wal; systemctl start etcd"));
    wait_for_crash_loop(m1);
    let recover = diagnose(m1).command_of("the db of this host");
    m1.run(&format!("systemctl stop etcd; {recover} --confirm m1; systemctl start etcd"));
    expect_keys(&cluster.hosts[..1], 3);
}
