//! A user who may run only one command with sudo gets no password of root.

use super::processes::login_count;
use super::{AS_USER, start_in_background, start_other_etcd};
use crate::etcd_hosts::EtcdHosts;
use crate::host::Host;
use crate::screen::shows;
use crate::terminal::HostTerminal;
use crate::wait_for;

const HEALTH: &str = "env SUDO_UID=33 etcdtop health";
const LOGIN: &str = "--user root --password-file /password";
const REFUSAL: &str = "must not get this password";

fn prepare(host: &Host) {
    host.run("echo secret >/password; chmod 600 /password; install -m 600 -o 33 /password /own");
    host.write("/etc/default/etcd", "ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:2379\nETCD_DATA_DIR=/tmp/data");
}

#[track_caller]
fn expect_login(host: &Host, command: &str) {
    let before = login_count(host);
    let ran = host.try_run(command);
    assert_ne!(login_count(host), before, "{ran}");
}

#[test]
fn caller_of_sudo_gets_only_a_password_that_it_can_read() {
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    prepare(host);
    let flags = "--listen-client-urls=http://0.0.0.0:2379,unix:///tmp/etcd:2379 --data-dir=/tmp/data";
    start_other_etcd(host, AS_USER, 2379, flags);
    host.run("mkdir -m 700 /private; install -m 644 /password /private/; ln -s /private/password /link");
    host.write("/c.toml", "user = 'root'\npassword_file = '/password'");
    let mut commands = vec![
        format!("{HEALTH} --config /c.toml"),
        format!("{HEALTH} --user root --password-file /link"),
        format!("cat /password | {HEALTH} --user root --password-file /dev/stdin"),
        format!("ETCDTOP_PASSWORD=secret {HEALTH} --user root"),
        format!("ETCDCTL_USER=root:secret {HEALTH}"),
        format!("PKEXEC_UID=33 etcdtop health {LOGIN} --endpoints 127.0.0.1:2379"),
    ];
    for address in [
        "127.0.0.9",
        "localhost",
        "http://0.0.0.0",
        "http://10.77.0.1",
        "https://127.0.0.1",
        "unix:///tmp/etcd",
    ] {
        commands.push(format!(
            "{HEALTH} {LOGIN} --endpoints {address}:2379 --insecure-skip-tls-verify={}",
            address.starts_with("https")
        ));
    }
    for command in commands {
        let ran = host.try_run(&command);
        assert_eq!(login_count(host), "0", "{ran}");
        ran.expect_text(REFUSAL);
    }

    // The printed next step.
    expect_login(host, &format!("{HEALTH} --user root --password-file /own"));
    expect_login(host, &format!("{HEALTH} --user root:secret"));
    expect_login(host, &format!("SUDO_UID=34 etcdtop health {LOGIN} --endpoints 127.0.0.1:2379"));
    host.run("install -d -o 33 /var/lib/etcd");
    expect_login(host, &format!("{HEALTH} {LOGIN}"));
    host.run("rmdir /var/lib/etcd");
    host.write("/etc/systemd/system/etcd.service", "User=33");
    expect_login(host, &format!("{HEALTH} {LOGIN}"));
}

#[test]
fn process_of_the_caller_of_sudo_cannot_send_the_password_to_another_host() {
    let cluster = EtcdHosts::start_members(0);
    let [host, other, _] = &cluster.hosts;
    prepare(host);
    cluster.authority.issue(other, "/tmp/server");
    let url = "--listen-client-urls=https://10.77.0.2:4001";
    let tls = "--cert-file=/tmp/server.crt --key-file=/tmp/server.key";
    start_other_etcd(other, "", 2379, &format!("{url},http://127.0.0.1:2379 {tls}"));
    host.write("/tmp/ca.crt", &cluster.authority.pem);
    host.write("/script", "sleep");
    host.run("rm /etc/default/etcd; cp /usr/bin/perl /tmp/etcd");
    start_in_background(host, &format!("{AS_USER} /tmp/etcd /script {url} --trusted-ca-file=/tmp/ca.crt"));
    wait_for("the false etcd", || host.try_run("pgrep -x etcd").into_result());
    let ran = host.try_run(&format!("{HEALTH} {LOGIN}"));
    assert_eq!(login_count(other), "0", "{ran}");
    ran.expect_text(REFUSAL);
}

#[test]
fn container_of_the_caller_of_sudo_gets_no_password_at_a_reconnect() {
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    prepare(host);
    host.write("/etc/subuid", "33:100000:65536");
    start_other_etcd(host, "", 2379, "");
    host.run("etcdctl user add root:secret; etcdctl user grant-role root root; etcdctl auth enable");
    let dashboard =
        HostTerminal::start(host, &format!("env SUDO_UID=33 etcdtop {LOGIN} --endpoints 127.0.0.1:2379"));
    dashboard.wait("leader other");
    host.run("kill -9 $(pgrep -x etcd)");
    wait_for("free ports", || host.try_run("test -z \"$(ss -Hltn)\"").into_result());
    start_other_etcd(host, "setpriv --reuid=100999", 2379, "");
    wait_for("a reconnect", || {
        assert_eq!(login_count(host), "0");
        let screen = dashboard.screen();
        if shows(&screen, "caller of sudo") { Ok(()) } else { Err(screen) }
    });
}

#[test]
fn caller_of_sudo_gets_no_credentials_of_prometheus() {
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    prepare(host);
    start_other_etcd(host, AS_USER, 9090, "");
    let fleet = "SUDO_UID=33 etcdtop diagnose --all-contexts --prometheus http://127.0.0.1:9090";
    for flag in ["--prometheus-token-file", "--prometheus-user root --prometheus-password-file"] {
        host.try_run(&format!("{fleet} {flag} /password")).expect_text(REFUSAL).expect_text("that you own");
        host.try_run(&format!("{fleet} {flag} /own")).expect_text("has no /api/v1/query");
    }
}
