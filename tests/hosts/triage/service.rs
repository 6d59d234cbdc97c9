//! The unit of a member under any name, and its last words.

use super::expect_report;
use crate::etcd_hosts::{EtcdHosts, etcdctl};
use crate::host::Host;
use crate::terminal::HostTerminal;
use crate::wait_for;

const JOURNALCTL: &str = r#"#!/bin/bash
[[ "$*" =~ --unit=([^ ]+)\.service ]] && sed "s/^/$(date -u +%FT%T+0000) m1 /" "/root/${BASH_REMATCH[1]}.journal""#;

fn write_unit(host: &Host, file: &str, lines: &str) {
    host.write(&format!("/etc/systemd/system/{file}"), format!("[Service]\n{lines}\n"));
    host.write("/usr/local/bin/journalctl", JOURNALCTL);
    host.run("chmod +x /usr/local/bin/journalctl");
}

#[test]
fn unit_with_another_name_has_a_variable_and_its_drop_in_has_the_flag() {
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    let unit = "Environment=ETCD_NAME=a ETCD_DATA_DIR=/srv/kv\nExecStart=/usr/local/bin/etcd";
    write_unit(host, "etcd-member.service", unit);
    write_unit(host, "etcd-member.service.d/20.conf", "ExecStart=\nExecStart=/usr/local/bin/etcd --name m1");
    host.try_run("ETCD_NAME=a etcd --name m1 2>&1 | sed 's/^/etcd[7]: /' >/root/etcd-member.journal");
    expect_report(
        host,
        &["both a flag and a variable", "ETCD_NAME", "20.conf", "etcd-member.service: no"],
        &[],
    );
}

#[test]
fn instance_with_a_script_is_named_in_commands_and_has_the_errors_of_systemd() {
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    host.write(
        "/root/start",
        "#!/bin/sh\nDATA=/srv/kv\nexec etcd --unsafe-no-fsync --data-dir $DATA \"$@\"\n",
    );
    write_unit(host, "kv@.service", "ExecStart=/root/start --name %i");
    write_unit(host, "kv@m1.service.d/limits.conf", "LimitNOFILE=65536");
    host.run("sh /root/start --name m1 </dev/null >/dev/null 2>&1 & echo $! >pid");
    wait_for("etcd", || host.try_run("etcdctl put key kept").into_result());
    host.run("kill $(cat pid)");
    wait_for("its end", || host.try_run("test ! -e /proc/$(cat pid)").into_result());
    expect_report(
        host,
        &["systemctl start kv@m1", "journalctl -u kv@m1", "the journal of kv@m1.service"],
        &[],
    );

    let journal = r#"start[7]: {"level":"error","msg":"an unknown error"}
systemd[1]: kv@m1.service: Watchdog timeout (limit 2s)!
systemd[1]: kv@m1.service: Failed to do something new
"#;
    host.write("/root/kv@m1.journal", journal);
    expect_report(host, &["an unknown error", "Watchdog timeout", "something new"], &[]);
}

#[test]
fn proxies_tools_and_units_of_other_users_are_no_members() {
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    write_unit(host, "etcd.service", "ExecStart=/usr/local/bin/etcd grpc-proxy start --data-dir /a");
    write_unit(host, "gateway.service", "ExecStart=/usr/local/bin/etcd gateway start");
    write_unit(host, "etcd-backup.service", "ExecStart=/usr/bin/sudo -u etcd etcdctl snapshot save /a");
    write_unit(host, "other.service", "ExecStart=/usr/local/bin/etcd --data-dir /a");
    host.run("chown 33 /etc/systemd/system/other.service");
    expect_report(host, &["found no member on this host", "/etc/systemd/system", "/etc/default/etcd"], &[]);
}

#[test]
fn log_screen_shows_a_warning_that_has_no_cause() {
    let cluster = EtcdHosts::start_members(1);
    let host = &cluster.hosts[0];
    host.try_run(&etcdctl(host, "lease revoke 1234")).expect_code(1);
    let terminal = HostTerminal::start(host, "etcdtop");
    terminal.wait("m1");
    terminal.type_text("4");
    terminal.wait("failed to apply request");
}

#[test]
fn unit_without_its_environment_file_is_still_found() {
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    write_unit(host, "kv.service", "EnvironmentFile=/etc/kv.env\nExecStart=/usr/local/bin/etcd");
    expect_report(host, &["does not run", "/etc/kv.env", "systemctl start kv"], &["found no member"]);
}

#[test]
fn proxy_variables_are_named_without_their_values() {
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    let unit = "Environment=https_proxy=http://me:hunter2@proxy\nExecStart=/usr/local/bin/etcd --data-dir /a";
    write_unit(host, "kv.service", unit);
    expect_report(host, &["HTTPS_PROXY can also apply to its peers, and NO_PROXY is not set"], &["hunter2"]);
}
