//! Restores and restore drills that depend on the settings, the memory and the programs of a host.

use etcdtop::host::binaries::Binaries;

use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};
use crate::host::{HostBuilder, Network, repository_file};

#[test]
fn wal_directory_comes_from_the_settings_of_etcd() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(
        "systemctl stop etcd; mkdir /fast; mount -t tmpfs disk /fast; mv /var/lib/etcd/member/wal /fast/wal
         echo ETCD_WAL_DIR=/fast/wal >>/etc/default/etcd; systemctl start etcd",
    );
    for restore in ["snapshot restore saved.db --data-dir /var/lib/etcd --yes", "recover quorum --confirm m1"]
    {
        wait_until_healthy(&cluster.hosts[..1]);
        m1.run(&format!("{}; rm -f saved.db*; etcdtop snapshot save saved.db", etcdctl(m1, "put key saved")));
        let printed = m1.run(&format!("systemctl stop etcd; etcdtop {restore}; systemctl start etcd"));
        wait_until_healthy(&cluster.hosts[..1]);
        let proof = m1.run(printed.lines().find(|line| line.ends_with("etcdtop diagnose")).unwrap());
        assert!(proof.contains("m1 runs with the restored data"), "{proof}");
        assert_eq!(m1.run("etcdtop get key --raw"), "saved");
    }
}

#[test]
fn host_without_data_compares_the_snapshot_with_the_remembered_cluster() {
    let cluster = EtcdHosts::start();
    let m1 = &cluster.hosts[0];
    m1.run("etcdtop status; systemctl stop etcd; rm -r /var/lib/etcd/member");
    cluster.hosts[1..].iter().for_each(|host| _ = host.run("systemctl stop etcd"));
    m1.write("/root/other.db", include_bytes!("../data/snapshot-3.7.db"));
    let restore = "etcdtop snapshot restore other.db --data-dir /var/lib/etcd --initial-cluster m1=https://10.77.0.1:2380";
    let plan = m1.run(&format!("{restore} --dry-run"));
    assert!(
        plan.contains("this host belonged to the cluster")
            && plan.contains("not in the new cluster: m2, m3;"),
        "{plan}"
    );
}

/// A script plays containerd's ctr, and `/image` holds the programs of the image.
#[test]
#[ignore = "make test-all: convenience"]
fn drill_takes_etcd_from_the_static_pod() {
    let (network, binaries) = (Network::start(), Binaries::find(Some("3.7")).unwrap());
    let host = HostBuilder::new("cp", 1)
        .mount(&binaries.etcd, "/source/etcd")
        .mount(binaries.etcdutl.unwrap(), "/source/etcdutl")
        .mount(repository_file("tests/data/snapshot-3.7.db"), "/backup.db")
        .start(&network);
    let drill = || host.try_run("PATH=$PATH:/root/bin; etcdtop snapshot drill /backup.db");
    let refusal = drill().expect_code(1).err;
    assert!(refusal.contains("release archive") && !refusal.contains("fetch-tools"), "{refusal}");
    host.write(
        "/etc/kubernetes/manifests/etcd.yaml",
        include_str!("../data/etcd-pod.yaml").replace("HOST_PATH", "/var/lib/etcd"),
    );
    assert!(drill().expect_code(1).err.contains("ctr is not in PATH"));

    host.write(
        "/root/bin/ctr",
        r#"#!/bin/sh
        case "$3 $4" in
        "mount example.org/etcd:3.7.3-0") mkdir -p "$5/usr/local" && cp -r /image "$5/usr/local/bin";;
        "unmount --rm") rm -r "${5:?}/usr";;
        *) exit 1;;
        esac"#,
    );
    host.run("chmod +x /root/bin/ctr; install -D -t /image /source/*");
    assert!(drill().expect_code(0).err.contains("started from it"));

    host.run("rm /root/bin/ctr; /image/etcd --data-dir /var/lib/etcd </dev/null >/var/log/etcd.log 2>&1 &");
    crate::wait_for("the db of etcd", || {
        host.try_run("grep 'ready to serve' /var/log/etcd.log").into_result()
    });
    assert!(drill().expect_code(0).err.contains("started from it"));
}

#[test]
fn quorum_is_recovered_again_after_the_user_went_back_to_the_old_data() {
    let cluster = EtcdHosts::start_members(1);
    let (m1, recover) = (&cluster.hosts[0], "etcdtop recover quorum --confirm m1");
    m1.run(&format!("systemctl stop etcd && {recover}"));
    m1.run("cd /var/lib/etcd && mv member recovered && mv restore-*/old-1 member");
    m1.run(&format!("{recover} && systemctl start etcd"));
    wait_until_healthy(&cluster.hosts[..1]);
}
