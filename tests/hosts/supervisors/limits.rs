//! Real limits of memory and CPU. Their findings have the value and the file.

use super::{ISOLATE, wait_until, with_cgroups};
use crate::column;
use crate::etcd_hosts::{EtcdHosts, etcdctl};
use crate::incidents::slow_cluster::{start_client, stop_client};
use crate::incidents::values::{expect_clues, put_megabytes, report};
use crate::incidents::{expect_keys, put_keys, run_on, wait_for_crash_loop, write_manifest};
use crate::terminal::HostTerminal;

#[test]
#[ignore = "make test-kubernetes: cgroup v1"]
fn static_pod_that_is_oom_killed_has_its_limit_and_no_recovery() {
    const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
    const LOGS: &str = "/var/log/pods/kube-system_etcd-m1_64-0a/etcd";
    // etcdtop counts only the kills in the cgroup that has the uid of the pod.
    const CGROUP: &str = "/cgroup/pod64-0a";
    let cluster = EtcdHosts::start_on(with_cgroups, "", 3);
    let m1 = &cluster.hosts[0];
    put_keys(m1, "key", 2);
    put_megabytes(m1, 80);
    run_on(&cluster.hosts, "systemctl stop etcd");
    write_manifest(m1);
    m1.run(&format!(
        "sed -i 's/command: /resources: {{limits: {{memory: 64Mi}}}}, &/' {MANIFEST}
         mount --mkdir -t cgroup -o memory cgroup /cgroup; mkdir -p {CGROUP} {LOGS}
         echo 64M >{CGROUP}/memory.limit_in_bytes; echo 0 >{CGROUP}/memory.swappiness
         echo 'echo $$ >{CGROUP}/cgroup.procs; exec 2>>{LOGS}/0.log' >>/etc/default/etcd
         systemctl start etcd"
    ));
    wait_for_crash_loop(m1);
    let report = report(m1);
    let limit = format!("limits.memory=64Mi in {MANIFEST}");
    expect_clues(&report, "local_member_down", &[&limit, "db size"]);
    assert!(!column(&report["findings"], "name").contains(&"quorum_recovery"), "{report:#}");

    m1.run(&format!("echo 2G >{CGROUP}/memory.limit_in_bytes"));
    run_on(&cluster.hosts, "systemctl start etcd");
    expect_keys(&cluster.hosts, 2);
}

#[test]
#[ignore = "make test-kubernetes: systemd in /usr and cgroup v1"]
fn cpu_quota_of_a_drop_in_is_a_warning_with_its_value_and_file() {
    crate::allow_slow_programs();
    let mut cluster = EtcdHosts::start_on(with_cgroups, "", 1);
    cluster.hosts[0].run("systemctl stop etcd; rm /var/log/etcd.log");
    let drop_in = "/etc/systemd/system/etcd.service.d/cpu.conf";
    cluster.hosts[0].write(drop_in, "[Service]\nCPUQuota=10%\n");
    cluster.hosts[0].boot(&format!("{ISOLATE} /opt/supervisors/systemd.sh"), "systemd");
    let host = &cluster.hosts[0];
    wait_until(host, "systemctl is-active systemd-journald");
    host.run("systemctl start etcd");
    put_megabytes(host, 24);
    start_client(host, &etcdctl(host, "get large --prefix"));

    let report = host.try_run("etcdtop diagnose --for 5s -o json").expect_code(1).json();
    let first = &report["findings"][0];
    assert_eq!([&first["subject"], &first["severity"]], ["cpu_limit", "warning"], "{report:#}");
    assert!(first["clues"].to_string().contains(&format!("CPUQuota=10% in {drop_in}")), "{report:#}");
    assert!(!report.to_string().contains("cause unknown"), "{report:#}");
    println!("{}", host.try_run("etcdtop diagnose"));
    HostTerminal::start(host, "etcdtop").wait("CPUQuota=10%");

    host.run(&format!("rm {drop_in}; systemctl daemon-reload; systemctl restart etcd"));
    let report = host.try_run("etcdtop diagnose --for 2s -o json").json();
    assert!(!report["findings"].to_string().contains("cpu_limit"), "{report:#}");
    stop_client(host);
}
