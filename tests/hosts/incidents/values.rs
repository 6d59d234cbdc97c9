//! A finding about a setting or a limit has its value and its file.

use etcdtop::host::binaries::Binaries;
use etcdtop::model::Bytes;
use serde_json::Value;

use super::{WIPE, diagnose, restart_after, wait_for_crash_loop};
use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};
use crate::host::{Host, HostBuilder};
use crate::wait_for;

pub fn report(host: &Host) -> Value {
    println!("{}", host.try_run("etcdtop diagnose --for 0s"));
    host.try_run("etcdtop diagnose --for 0s -o json").json()
}

/// Returns the finding with this rule or subject, which must have all `clues`.
#[track_caller]
pub fn expect_clues<'a>(report: &'a Value, name: &str, clues: &[&str]) -> &'a Value {
    let mut findings = report["findings"].as_array().unwrap().iter();
    let found = findings.find(|f| f["name"] == name || f["subject"] == name);
    let found = found.unwrap_or_else(|| panic!("no {name} in {report:#}"));
    assert!(clues.iter().all(|clue| found["clues"].to_string().contains(clue)), "{clues:?}: {report:#}");
    found
}

pub fn put_megabytes(host: &Host, count: u32) {
    let put = etcdctl(host, "put large$i");
    host.run(&format!("for i in $(seq {count}); do head -c 1000000 /dev/zero | {put}; done"));
}

#[test]
#[ignore = "make test-all: finding"]
fn proxy_of_a_new_member_comes_first_and_has_no_credentials() {
    const PROXY: &str = r#"use IO::Socket::INET; $server = IO::Socket::INET->new(LocalPort => 3128, Listen => 9);
        while ($client = $server->accept) { while (<$client>) { last if /^\r/ } print $client "HTTP/1.1 403 Forbidden\r\n\r\n"; close $client }"#;
    let cluster = EtcdHosts::start();
    let [m1, _, m3] = &cluster.hosts;
    m1.write("/root/proxy.pl", PROXY);
    m1.run("perl proxy.pl </dev/null >/dev/null 2>&1 &");
    let remove =
        etcdctl(m1, &format!("member remove $({} | grep m3 | cut -d, -f1)", etcdctl(m1, "member list")));
    m3.run("systemctl stop etcd");
    for change in [remove, etcdctl(m1, "member add m3 --learner --peer-urls https://10.77.0.3:2380")] {
        wait_for("a change of the members", || m1.try_run(&change).into_result());
    }
    let settings = "ETCD_INITIAL_CLUSTER_STATE=existing\nHTTPS_PROXY=http://me:hunter2@10.77.0.1:3128";
    restart_after(m3, &format!("{WIPE}; echo '{settings}' >>/etc/default/etcd"));
    wait_for_crash_loop(m3);
    expect_clues(&report(m3), "local_member_down", &["HTTPS_PROXY=10.77.0.1:3128 in /etc/default/etcd"]);
    let found = diagnose(m3).expect("10.77.0.1:3128", "");
    for flags in ["--explain", "-o json"] {
        let output = m3.try_run(&format!("etcdtop diagnose --for 0s {flags}")).to_string();
        assert!(!output.contains("hunter2"), "{output}");
    }

    let hosts =
        found.steps[0]["text"].as_str().unwrap().split(' ').find(|word| word.contains("10.77.")).unwrap();
    restart_after(m3, &format!("echo no_proxy={hosts} >>/etc/default/etcd"));
    wait_for("the learner", || m3.try_run(&etcdctl(m3, "endpoint status")).into_result());
    assert!(!report(m3)["findings"].to_string().contains("3128"));
}

#[test]
#[ignore = "make test-all: finding"]
fn full_tmpfs_has_need_and_margin_and_the_error_before_the_restart() {
    let old =
        |builder: HostBuilder| builder.mount(Binaries::find(Some("3.5")).unwrap().etcd, "/opt/old/etcd");
    let cluster = EtcdHosts::start_on(old, "PATH=/opt/old:$PATH", 1);
    let (hosts, m1) = (&cluster.hosts[..1], &cluster.hosts[0]);
    restart_after(m1, "mount -t tmpfs -o size=400m,mode=700,uid=110 tmpfs /var/lib/etcd");
    wait_until_healthy(hosts);
    let notes = report(m1);
    assert_eq!(notes["verdict"], "healthy", "{notes:#}");
    expect_clues(&notes, "unsafe-no-fsync", &["ETCD_UNSAFE_NO_FSYNC=true in /etc/default/etcd"]);
    expect_clues(&notes, "data-dir", &["ETCD_DATA_DIR=/var/lib/etcd in /etc/default/etcd"]);

    put_megabytes(m1, 46);
    m1.run(
        "cd /var/lib/etcd; fallocate -l $(( $(df -B1 --output=avail . | tail -n 1) - (26 << 20) )) filler",
    );
    for _ in 0..3 {
        let exits = m1.exit_count("etcd");
        m1.try_run(&etcdctl(m1, "defrag"));
        wait_for("the panic", || {
            let output = m1.try_run(&etcdctl(m1, "put key value")).to_string();
            if m1.exit_count("etcd") > exits { Ok(()) } else { Err(output) }
        });
        wait_until_healthy(hosts);
    }
    let report = report(m1);
    let disk = expect_clues(&report, "disk_nearly_full", &[]);
    // The size in use also counts the pages that the last commit has freed, so it differs between runs.
    let status = m1.try_run(&etcdctl(m1, "endpoint status -w json")).json();
    let in_use = Bytes(status[0]["Status"]["dbSizeInUse"].as_u64().unwrap());
    assert_eq!(disk["line"].to_string().matches(&format!(" {in_use}")).count(), 2, "{in_use}: {report:#}");
    expect_clues(&report, "restart_loop", &["no space left on device"]);
    m1.run(&format!("rm /var/lib/etcd/filler; {}", etcdctl(m1, "defrag")));
}
