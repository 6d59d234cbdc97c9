//! Another cluster runs at the peer URL of a member, under another name, while the old members are stopped.

use super::{
    WIPE, diagnose_in_short, expect_keys, join_with, put_keys, restart_after, run_on, stopped_cluster,
};
use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};
use crate::{column, wait_for};

const START: &str = "systemctl start etcd";
const RENAME: &str = "echo ETCD_NAME=new ETCD_INITIAL_CLUSTER=new=https://10.77.0.2:2380 >>/etc/default/etcd";

#[test]
fn empty_cluster_is_stopped_before_the_old_data_starts() {
    let cluster = stopped_cluster();
    let [m1, m2, m3] = &cluster.hosts;
    restart_after(m2, &format!("{WIPE}; {RENAME}"));
    wait_until_healthy(std::slice::from_ref(m2));
    let found = diagnose_in_short(m1).expect_copy("m2", Some(1));
    assert!(found.copy("this host")["revision"].as_i64() > Some(5), "{:#}", found.report);
    assert!(!found.commands().contains(&START), "{:#}", found.report);

    m2.run(&found.command_of("choice A: stop"));
    let replace = found.command_of("replace m2");
    for host in [m1, m3] {
        let found = diagnose_in_short(host);
        assert_eq!(found.commands().last(), Some(&START));
        assert!(!column(&found.report["findings"], "name").contains(&"unreachable"), "{:#}", found.report);
        host.run(START);
    }
    expect_keys(&cluster.hosts[..1], 5);
    join_with(m1, m2, &replace);
    expect_keys(&cluster.hosts, 5);
}

/// m2 runs alone with five keys. m1 and m3 are stopped, and have six.
fn restore_under_a_new_name() -> EtcdHosts {
    let cluster = EtcdHosts::start();
    let [m1, m2, _] = &cluster.hosts;
    put_keys(m2, "key", 5);
    m2.run(&etcdctl(m2, "snapshot save s.db"));
    put_keys(m1, "key-later", 1);
    run_on(&cluster.hosts, "systemctl stop etcd");
    restart_after(
        m2,
        &format!(
            "{RENAME}; . /etc/default/etcd; rm -r /var/lib/etcd
             etcdutl snapshot restore s.db --data-dir /var/lib/etcd --name new --initial-cluster $ETCD_INITIAL_CLUSTER \
               --initial-advertise-peer-urls $ETCD_INITIAL_ADVERTISE_PEER_URLS
             chown -R etcd: /var/lib/etcd"
        ),
    );
    wait_until_healthy(std::slice::from_ref(m2));
    cluster
}

#[test]
fn member_joins_the_cluster_that_etcdutl_has_restored_under_a_new_name() {
    let cluster = restore_under_a_new_name();
    let [m1, m2, _] = &cluster.hosts;
    let found = diagnose_in_short(m1).expect_copy("this host", Some(7)).expect_copy("m2", Some(6));
    assert!(!found.commands().contains(&START), "{:#}", found.report);
    join_with(m2, m1, &found.command_of("choice B"));
    expect_keys(&cluster.hosts[..2], 5);
}

#[test]
fn unrelated_cluster_keeps_running_and_its_address_is_removed() {
    let cluster = restore_under_a_new_name();
    let [m1, m2, m3] = &cluster.hosts;
    let remove = diagnose_in_short(m1).command_of("remove m2");
    for host in [m1, m3] {
        host.run(&format!("ip route add prohibit {}", m2.address));
        let found = diagnose_in_short(host);
        assert_eq!(found.commands().last(), Some(&START), "{:#}", found.report);
        host.run(&found.commands().join("\n"));
    }
    expect_keys(&cluster.hosts[..1], 6);
    // etcd refuses a removal in the first seconds of a connection.
    wait_for("the removal", || m1.try_run(&format!("{remove} --confirm m2")).into_result());
    assert_eq!(m1.run(&etcdctl(m1, "member list")).lines().count(), 2);
    expect_keys(&cluster.hosts[1..2], 5);
}
