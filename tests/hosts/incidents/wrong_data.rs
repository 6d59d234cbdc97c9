//! Members have the right ids and the wrong data: an empty directory, an old disk image, or the disk of another member.

use super::{
    UNDO_SETTING, WIPE, diagnose, expect_keys, expect_no_problem, expect_refusal, join_with, make_cluster,
    put_keys, restart_after, run_on, save_snapshot, stopped_cluster, wait_for_crash_loop, wait_for_log,
    write_manifest,
};
use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};

const OTHER_DIRECTORY: &str = "install -d -m 700 -o etcd /data; echo ETCD_DATA_DIR=/data >>/etc/default/etcd";

#[test]
fn member_with_the_data_does_not_join_an_empty_quorum() {
    let cluster = EtcdHosts::start();
    let ([m1, m2, m3], others) = (&cluster.hosts, &cluster.hosts[1..]);
    put_keys(m1, "key", 10);
    expect_no_problem(m2);
    run_on(&cluster.hosts, "systemctl stop etcd");
    run_on(others, WIPE);
    diagnose(m3).expect("lacks its data", "only if this cluster has never run; start");
    run_on(others, "systemctl start etcd");
    wait_until_healthy(others);

    diagnose(m2).expect("the cluster has lost data", "do not start etcd on m1");
    let plan = m3.run("etcdtop member replace m1 --dry-run 2>&1");
    assert!(plan.contains("m1 has never joined this cluster"), "{plan}");
    expect_refusal(m1, "etcdtop recover quorum --confirm m1", "Choose the data to keep");
    let found = diagnose(m1).expect("m2, m3 lack writes that this host has", "choose the data to keep");
    let found = found.find("to keep the data of this host").expect("", "on m2, m3, stop etcd");
    run_on(others, "systemctl stop etcd");
    make_cluster(m1, &found);
    join_with(m1, m2, &diagnose(m2).command);
    diagnose(m2).expect("the cluster id has changed", "accept the change");
    expect_keys(&cluster.hosts[..2], 10);
}

#[test]
fn quorum_with_old_disk_images_is_named_at_any_revision() {
    let cluster = stopped_cluster();
    let ([m1, m2, _], others) = (&cluster.hosts, &cluster.hosts[1..]);
    run_on(&cluster.hosts, "cp -a /var/lib/etcd/member image; systemctl start etcd");
    wait_until_healthy(&cluster.hosts);
    put_keys(m1, "key", 8);
    m1.run("systemctl stop etcd");
    wait_until_healthy(others);
    m2.run(&etcdctl(m2, "del key8"));
    m2.run(&etcdctl(m2, "compact 18"));
    diagnose(m1).expect("m1 was stopped", "start etcd");

    run_on(others, &format!("systemctl stop etcd; {WIPE}; mv image /var/lib/etcd/member"));
    run_on(others, "systemctl start etcd");
    wait_until_healthy(others);
    let check = || diagnose(m1).expect("m2, m3 lack writes that this host has", "choose the data to keep");
    check();
    put_keys(m2, "other", 12);
    m1.run("rm -r /var/lib/etcdtop");
    check();
    m2.run(&etcdctl(m2, "compact 21"));
    let found = check().find("to keep the data of m2, m3").expect_copy("this host", Some(17));
    let plan = m1.run(&format!("{} --dry-run 2>&1", found.command));
    assert!(plan.contains("writes that only m1 has are lost"), "{plan}");
    join_with(m1, m1, &found.command);
    expect_keys(&cluster.hosts, 5);
}

#[test]
fn recovered_member_without_its_disk_does_not_call_the_old_cluster_back() {
    let cluster = stopped_cluster();
    let m1 = &cluster.hosts[0];
    m1.run("etcdtop recover quorum --confirm m1; systemctl start etcd");
    wait_until_healthy(&cluster.hosts[..1]);
    put_keys(m1, "key", 8);
    let good = save_snapshot(m1);
    m1.run(&etcdctl(m1, "put newest changed-byte"));
    let bad = save_snapshot(m1);
    m1.run(&format!("sed -i s/changed-byte/CHANGED-byte/ {bad}; touch $(dirname {bad})/.*.json"));
    restart_after(m1, WIPE);
    wait_for_log(m1, "starting a new election");

    let found = diagnose(m1).expect("has started without its data", "").expect_state(&bad, "damaged");
    assert!(!found.report.to_string().contains("start etcd"), "{:#}", found.report);
    assert!(found.command.contains(&good), "{}", found.command);
    make_cluster(m1, &found);
    expect_keys(&cluster.hosts[..1], 8);
}

#[test]
fn data_in_another_directory_is_put_back() {
    let cluster = EtcdHosts::start_members(1);
    let (hosts, m1) = (&cluster.hosts[..1], &cluster.hosts[0]);
    put_keys(m1, "key", 3);
    save_snapshot(m1);
    put_keys(m1, "key", 4);
    restart_after(m1, OTHER_DIRECTORY);
    wait_until_healthy(hosts);
    diagnose(m1).expect("the cluster has lost data", "--data-dir to /var/lib/etcd");
    put_keys(m1, "other", 10);
    diagnose(m1).expect("the cluster has lost data", "--data-dir to /var/lib/etcd, which loses the writes");
    restart_after(m1, UNDO_SETTING);
    expect_keys(hosts, 4);
    expect_no_problem(m1);

    for rename in ["mv /var/lib/etcd /var/lib/etcd.old", "mv /var/lib/etcd/member /var/lib/etcd/member.bak"] {
        m1.run(&format!("systemctl stop etcd; {rename}"));
        let found = diagnose(m1).expect("does not use its data", "mv ");
        restart_after(m1, &found.command_of("move its data back"));
        expect_keys(hosts, 4);
        expect_no_problem(m1);
    }

    // Without a memory, the directory is one copy among others.
    m1.run("systemctl stop etcd; mv /var/lib/etcd/member /var/lib/etcd/old; rm -r /var/lib/etcdtop/clusters");
    make_cluster(m1, &diagnose(m1).expect("lacks its data", "restore the old data"));
    expect_keys(hosts, 4);
}

#[test]
#[ignore = "make test-all: variant"]
fn wrong_data_directory_on_one_host_or_on_all_is_set_back() {
    let cluster = EtcdHosts::start();
    let m1 = &cluster.hosts[0];
    put_keys(m1, "key", 5);
    cluster.hosts.iter().for_each(expect_no_problem);
    restart_after(m1, OTHER_DIRECTORY);
    wait_for_crash_loop(m1);
    wait_until_healthy(&cluster.hosts[1..]);
    diagnose(m1).expect("does not use its data", "--data-dir to /var/lib/etcd");

    let plan = m1.run("etcdtop member replace m1 --dry-run 2>&1");
    assert!(plan.contains("m1 has valid files") && !plan.contains("/etc/kubernetes/manifests"), "{plan}");
    m1.run(&format!("systemctl stop etcd; {UNDO_SETTING}"));
    diagnose(m1).expect("no longer holds: /var/lib/etcd has its data", "start etcd");

    run_on(&cluster.hosts, &format!("systemctl stop etcd; {OTHER_DIRECTORY}"));
    run_on(&cluster.hosts, "systemctl start etcd");
    wait_until_healthy(&cluster.hosts);
    for host in &cluster.hosts {
        diagnose(host).expect("", "--data-dir to /var/lib/etcd");
        host.run(&format!("systemctl stop etcd; {UNDO_SETTING}"));
        // m1 has its data again, and must wait until no empty member runs.
        diagnose(m1).expect("", if host.name == "m3" { "start etcd" } else { "choose the data to keep" });
    }
    run_on(&cluster.hosts, "systemctl start etcd");
    expect_keys(&cluster.hosts, 5);
    cluster.hosts.iter().for_each(expect_no_problem);
}

#[test]
fn copy_of_another_disk_is_not_started() {
    let cluster = stopped_cluster();
    let [_, m2, m3] = &cluster.hosts;
    m2.run("tar -C /var/lib/etcd -czf disk.tgz member");
    m2.copy_to(m3, "/root/disk.tgz");
    m3.run(&format!("{WIPE}; tar -C /var/lib/etcd -xf disk.tgz"));
    run_on(&cluster.hosts[..2], "systemctl start etcd");
    wait_until_healthy(&cluster.hosts[..2]);
    let found = diagnose(m3).expect("m3 has the data directory of m2", "replace m3");
    assert!(found.command.ends_with("member replace m3"), "{}", found.command);

    run_on(&cluster.hosts[..2], "systemctl stop etcd");
    make_cluster(m3, &diagnose(m3).find("gone for good"));
    expect_keys(&cluster.hosts[2..], 5);
}

/// The test plays the kubelet: it stops and starts the service.
#[test]
#[ignore = "make test-all: variant"]
fn static_pod_is_still_found_after_the_advised_stop() {
    let cluster = stopped_cluster();
    let m1 = &cluster.hosts[0];
    write_manifest(m1);
    m1.run("mkdir /etc/kubernetes/pki; cp -r /etc/etcd /etc/kubernetes/pki");
    m1.run("mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/; mv /etc/default/etcd settings");
    let found =
        diagnose(m1).expect("m1 was stopped", "mv /etc/kubernetes/etcd.yaml /etc/kubernetes/manifests/");
    let result = m1.run(&format!("{} --confirm m1", found.find("gone for good").command));
    assert!(result.contains("mv /etc/kubernetes/etcd.yaml /etc/kubernetes/manifests/"), "{result}");
    // With a manifest in place, the other file is only an old copy.
    m1.write("/etc/kubernetes/manifests/etcd.yaml", "[");
    assert!(!m1.try_run("etcdtop diagnose --for 0s --explain").out.contains("mv /etc/kubernetes/etcd.yaml"));
    m1.run("mv settings /etc/default/etcd; systemctl start etcd");
    expect_keys(&cluster.hosts[..1], 5);
}
