//! etcdtop on hosts where a supervisor runs etcd.

use serde_json::Value;

use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};
use crate::host::Host;
use crate::incidents::diagnose;
use crate::{column, wait_for};

/// Returns the only member that etcdtop finds on this host, with its process and its data directory.
fn local_member(host: &Host) -> Value {
    let report = host.try_run("etcdtop diagnose --for 0s --explain -o json").json();
    let local = crate::local_hosts(&report);
    assert_eq!(column(&local, "member"), [&host.name], "{report:#}");
    local[0].clone()
}

fn wait_for_exits(host: &Host, count: usize) {
    wait_for(&format!("{count} exits of etcd"), || match host.exit_count("etcd") {
        exits if exits >= count => Ok(()),
        exits => Err(format!("it has exited {exits} times")),
    });
}

#[test]
#[ignore = "make test-all: finding"]
fn each_host_finds_three_healthy_members_without_flags() {
    let cluster = EtcdHosts::start();
    for host in &cluster.hosts {
        let status = host.try_run("etcdtop status -o json").expect_code(0).json();
        assert_eq!(status["verdict"], "healthy", "{status:#}");
        assert_eq!(column(&status["members"], "name"), ["m1", "m2", "m3"]);
        assert_eq!(column(&status["members"], "state"), ["ok"; 3], "{status:#}");

        let member = local_member(host);
        assert_eq!(member["pid"].to_string(), host.run("cat /run/etcd.pid"));
        assert_eq!(member["data_dir"], "/var/lib/etcd");
        assert!(member["log_warnings"].is_array(), "the log was not found: {member:#}");
    }
}

/// The nightly timer runs with this one capability.
#[test]
fn full_wal_disk_blocks_a_performance_check_without_the_right_to_inspect_etcd() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(
        "systemctl stop etcd; mkdir /wal; mount -t tmpfs -o size=220m,uid=110 tmpfs /wal
         mv /var/lib/etcd/member/wal /wal/; echo ETCD_WAL_DIR=/wal/wal >>/etc/default/etcd; systemctl start etcd",
    );
    wait_until_healthy(&cluster.hosts[..1]);
    for prefix in ["", "setpriv --bounding-set=-all,+dac_read_search"] {
        let refused = m1.try_run(&format!("{prefix} etcdtop check perf --load m --yes")).expect_code(3);
        assert!(refused.to_string().contains("the WAL disk of m1 has"), "{refused}");
    }
}

#[test]
fn diagnose_names_the_right_that_it_lacks_for_other_processes() {
    const TIMER: &str = "setpriv --bounding-set=-all,+dac_read_search";
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    let diagnose_as = |prefix: &str| m1.try_run(&format!("{prefix} etcdtop diagnose --for 2s")).out;
    let (timer, with_drop_in) = (diagnose_as(TIMER), diagnose_as(&format!("{TIMER},+sys_ptrace")));
    assert!(timer.contains("disk consumer, etcdtop needs CAP_SYS_PTRACE"), "{timer}");
    assert!(with_drop_in.contains("1 of 1") && !with_drop_in.contains("CAP_SYS_PTRACE"), "{with_drop_in}");

    // The user etcd sees the member but no other process. The second user sees neither.
    m1.run("mkdir /pki; cp /etc/etcd/*.crt /etc/etcd/*.key /pki; chmod -R a+rX /pki");
    let hidepid = r#"unshare -m sh -c 'mount -t proc -o hidepid=2 proc /proc; exec "$@"' sh"#;
    for user in ["etcd", "33"] {
        let report = m1.try_run(&format!(
            "{hidepid} setpriv --reuid={user} --regid={user} --clear-groups env HOME=/tmp/{user} \
             etcdtop diagnose --for 2s --endpoints https://{}:2379 --cacert /pki/ca.crt \
             --cert /pki/server.crt --key /pki/server.key",
            m1.address
        ));
        assert!(report.out.contains("(hidepid): run etcdtop as root"), "{user}: {report}");
    }
}

#[test]
#[ignore = "make test-all: variant"]
fn read_only_root_is_a_warning() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(&etcdctl(m1, "put key value"));
    m1.run("mkdir -p /var/lib/etcdtop; mount --bind -o ro /var/lib/etcdtop /var/lib/etcdtop");
    m1.try_run("etcdtop compact --keep 0 --yes").expect_code(0).expect_text("it cannot be resumed");
}

#[test]
#[ignore = "make test-all: finding"]
fn third_stop_in_a_row_is_a_restart_loop_while_etcd_is_healthy() {
    let cluster = EtcdHosts::start_members(1);
    let host = &cluster.hosts[0];
    for stops in 1..=5 {
        // etcd serves a moment before it handles signals.
        host.run(&format!("{}; kill $(cat /run/etcd.pid)", etcdctl(host, "put key value")));
        wait_for_exits(host, stops);
        wait_until_healthy(&cluster.hosts[..1]);
        let report = host.try_run("etcdtop diagnose --for 0s").out;
        assert_eq!(report.contains("repeatedly"), stops >= 3, "{report}");
    }
    host.run("systemctl stop etcd");
    diagnose(host).expect("m1 is stopped by a signal repeatedly", "systemctl start etcd");
}
