//! The verdict describes the whole cluster, and needs evidence for each claim.

use super::expect_none_of;
use crate::etcd_hosts::EtcdHosts;
use crate::host::Host;
use crate::incidents::diagnose;
use crate::terminal::HostTerminal;
use crate::{column, wait_for};

/// Starts three members without TLS. Each listens at its address and at 127.0.0.1, and may open 300 files.
fn http_cluster() -> EtcdHosts {
    let cluster = EtcdHosts::start_members(0);
    for host in &cluster.hosts {
        let settings = include_str!("../etcd_hosts/etcd.env")
            .replace("{name}", &host.name)
            .replace("{address}", &host.address)
            .replace("{initial_cluster}", MEMBERS)
            .replace("https:", "http:")
            .replace("LISTEN_CLIENT_URLS=", "LISTEN_CLIENT_URLS=http://127.0.0.1:2379,");
        host.write("/etc/default/etcd", settings + "WRAPPER='prlimit --nofile=300'\n");
        host.run(
            "sed -i '/_FILE=/d; /CERT_AUTH=/d' /etc/default/etcd
             echo etcd:x:110:110::/var/lib/etcd:/usr/sbin/nologin >>/etc/passwd
             echo etcd:x:110: >>/etc/group
             install -d -m 700 -o etcd -g etcd /var/lib/etcd
             systemctl start etcd",
        );
    }
    cluster.hosts.iter().for_each(wait_for_write);
    cluster
}

const MEMBERS: &str = "m1=http://10.77.0.1:2380,m2=http://10.77.0.2:2380,m3=http://10.77.0.3:2380";

fn wait_for_write(host: &Host) {
    wait_for("a write", || host.try_run("etcdctl put key value").into_result());
}

fn leak_connections(host: &Host, address: &str) {
    // etcd closes a connection that never sends a request.
    let request = r#"printf "GET /version HTTP/1.1\r\nHost: a\r\n\r\n" >&$fd"#;
    host.run(&format!(
        "rm -f leaked
         bash -c 'for i in $(seq 170); do exec {{fd}}<>/dev/tcp/{address}/2379; {request}; done
                  touch leaked; exec sleep infinity' </dev/null >/dev/null 2>&1 &"
    ));
    wait_for("the connections", || host.try_run("ls leaked").into_result());
}

/// Waits until a command prints `text`, because a busy machine can delay a reply. Returns its exit code too.
#[track_caller]
fn wait_for_text(host: &Host, command: &str, text: &str) -> String {
    wait_for(text, || {
        let out = host.try_run(&format!("{command} || echo exit code $?")).out;
        if out.contains(text) { Ok(out) } else { Err(out) }
    })
}

#[test]
fn stopped_member_on_http_degrades_the_cluster_and_gives_no_plan_an_endpoint() {
    let cluster = http_cluster();
    let [m1, m2, _] = &cluster.hosts;
    m1.run("systemctl stop etcd");
    wait_for_write(m2);
    let out = wait_for_text(m1, "etcdtop health", "m2, m3 respond and have a leader");
    assert!(out.starts_with("DEGRADED") && out.contains("exit code 1"), "{out}");
    let out = wait_for_text(m1, "etcdtop diagnose --for 0s", "DEGRADED");
    expect_none_of(&out, &["unreachable", "no member responds"]);
    diagnose(m1).expect("m1", "systemctl start etcd");
    HostTerminal::start(m1, "etcdtop").wait("DEGRADED");
    for plan in ["snapshot save /root/", "compact --keep 0 --yes"] {
        m1.try_run(&format!("etcdtop {plan}")).expect_code(4);
    }

    m2.run("systemctl stop etcd");
    m1.try_run("etcdtop health").expect_code(2).expect_text("UNREACHABLE");
}

#[test]
fn file_limit_on_all_members_comes_first_and_is_no_lost_quorum() {
    const CAUSE: &str = "etcd is at its limit of open files on m1";
    const WRONG: &[&str] = &["quorum", "are needed", "restart", "Restart", "http://"];
    let cluster = http_cluster();
    let m1 = &cluster.hosts[0];
    for host in &cluster.hosts {
        leak_connections(m1, &host.address);
    }
    wait_for_write(m1);
    let out = wait_for_text(m1, "etcdtop diagnose --for 0s", &format!("CRITICAL: {CAUSE}"));
    expect_none_of(&out, WRONG);
    m1.try_run("etcdtop health").expect_code(2);
    m1.try_run("etcdtop defrag --yes").expect_code(3);

    // Each listener has its own limit.
    leak_connections(m1, "127.0.0.1");
    let out = wait_for_text(m1, "etcdtop diagnose --for 3s", &format!("UNREACHABLE: {CAUSE}"));
    expect_none_of(&out, WRONG);
}

#[test]
fn withheld_password_is_named_with_the_flag_that_allows_it() {
    let cluster = http_cluster();
    let m1 = &cluster.hosts[0];
    m1.run("etcdctl user add root:s3cret; etcdctl user grant-role root root; etcdctl auth enable");
    let etcdtop = "etcdtop --user root:s3cret";
    wait_for_text(m1, &format!("{etcdtop} health"), "m2, m3 not asked: the password was not sent");
    let out = wait_for_text(m1, &format!("{etcdtop} diagnose --for 0s"), "healthy, 2 not asked");
    expect_none_of(&out, &["tunnel", "cannot reach", "s3cret"]);
    let flag = out.split_whitespace().find(|word| word.starts_with("--endpoints=http://10.")).unwrap();
    wait_for_text(m1, &format!("{etcdtop} {flag} status"), "3 of 3 members healthy");
}

#[test]
fn without_a_response_the_leader_is_unknown_and_each_member_has_one_name() {
    let cluster = EtcdHosts::start();
    let m1 = &cluster.hosts[0];
    for host in &cluster.hosts {
        host.run("kill -STOP $(cat /run/etcd.pid)");
    }
    let out = wait_for_text(m1, "etcdtop diagnose --for 3s --explain", "UNREACHABLE: m1, m2, m3");
    expect_none_of(&out, &["(leader)", "m1 *", "the leader\n", ":2379 is hung", ":2379 was hung"]);
    let status = m1.try_run("etcdtop status -o json").json();
    assert_eq!(column(&status["members"], "role"), ["unknown"; 3], "{status:#}");
}
