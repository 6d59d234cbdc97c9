//! Files and programs: no other user chooses what etcdtop writes, believes or runs.

use super::{AS_TIMER, AS_USER, SAVE};
use crate::etcd_hosts::{EtcdHosts, etcdctl};

#[test]
fn no_command_writes_through_a_link_or_into_a_directory_that_a_user_has_planted() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(&etcdctl(m1, "put key value"));
    let id = m1.try_run("etcdtop status -o json").json()["cluster_id"].as_str().unwrap().to_owned();
    m1.run(&format!(
        "etcdtop snapshot save /root/a.db; mkdir /victim; echo old >/victim/file
         install -d -o 33 /theirs; mkdir -p /open/etcdtop; chmod 777 /open/etcdtop
         {AS_USER} bash -ec 'mkdir /tmp/etcdtop; ln -s /victim /theirs/link
           for link in /{{tmp,open}}/etcdtop/{id}.lock /theirs/log; do ln -s /victim/file $link; done'"
    ));
    for state in ["/tmp", "/open", "/theirs", "/theirs/link"] {
        let compact = format!("XDG_STATE_HOME={state} etcdtop compact --keep 0 --yes");
        m1.try_run(&compact).expect_code(0).expect_text("it cannot be resumed");
    }
    m1.try_run("etcdtop status --log-file /theirs/log").expect_code(0).expect_text("is a link");
    for command in [
        "etcdtop snapshot save $D/new/",
        "etcdtop snapshot copy /root/a.db $D/",
        "etcdtop snapshot save /root/ --metrics-file $D/file",
        "etcdtop status --log-file $D/file",
        "etcdtop record $D/a.etcdtop --for 1s",
        "etcdtop snapshot restore /root/a.db --data-dir $D --confirm m1",
        "TMPDIR=$D etcdtop snapshot drill /root/a.db",
    ] {
        for directory in ["/theirs/link", "/tmp/etcdtop"] {
            let refused =
                m1.try_run(&format!("D={directory}; {command}")).expect_text("another user (uid 33)");
            // A problem with the metrics file or the log file must not stop a backup.
            assert_eq!(refused.code == Some(0), command.contains("-file "), "{refused}");
        }
    }
    assert_eq!(m1.run("ls -A /victim; cat /victim/file; find /tmp/etcdtop /theirs -user root"), "file\nold");

    // Root has given this directory away, as for a backup user or for node_exporter.
    m1.run("etcdtop snapshot save /theirs/ --metrics-file /theirs/a.prom; test -s /theirs/a.prom");
    m1.run("SUDO_UID=33 etcdtop snapshot save /tmp/etcdtop/");
    m1.run("ln -s /theirs /fixed; chown -Rh 33 /fixed /theirs; etcdtop status --log-file /fixed/a.prom");
    // As in the image, when it runs as root.
    m1.run("chown -R 65532 /var/lib/etcdtop; etcdtop compact --keep 0 --yes");
}

#[test]
fn directory_that_is_swapped_for_a_link_does_not_redirect_a_removal() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(
        "install -d -o 33 /theirs /theirs/backup; mkdir /victim
         for name in 1.db 2.db; do etcdtop snapshot save /theirs/backup/$name; done
         cp -al /theirs/backup/. /victim/; chown root /victim",
    );
    let before = m1.run("ls -A /victim");
    // The question of `prune` leaves time for the swap. The hard links pass each comparison of the files, as
    // any file does if the user swaps the directory at the right moment.
    let swap = format!("{AS_USER} bash -ec 'mv /theirs/backup /theirs/old; ln -s /victim /theirs/backup'");
    let output = m1.try_run(&format!(
        "touch out; (until grep -q y/N out; do sleep 0.1; done; {swap}; echo y) |
         script -qefc 'etcdtop snapshot prune /theirs/backup --keep-last 1' out"
    ));
    assert_eq!(m1.run("ls -A /victim"), before, "{output}");
    output.expect_code(1).expect_text("is a link of another user");
}

#[test]
fn link_into_the_mount_namespace_of_a_user_is_not_followed() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run("install -d -o 33 /theirs /theirs/own /theirs/own/etcd; mkdir /victim");
    let link =
        format!("exec {AS_USER} bash -c 'ln -s /proc/\\$\\$/root/theirs/own /theirs/link; sleep 1h; true'");
    super::start_in_background(
        m1,
        &format!(r#"unshare -m bash -c "mount --bind /victim /theirs/own/etcd; {link}""#),
    );
    crate::wait_for("the link", || m1.try_run("test -d /theirs/link/etcd").into_result());
    let output =
        m1.try_run("etcdtop snapshot save /theirs/link/etcd/a.db --metrics-file /theirs/link/etcd/a.prom");
    assert_eq!(m1.run("ls -A /victim"), "", "{output}");
    output.expect_code(3).expect_text("is a link of another user");
    // The link ends in `/proc`, and a name in the path of root does the rest.
    m1.run(&format!("{AS_USER} ln -s $(readlink /theirs/link | cut -d/ -f1-3) /theirs/process"));
    m1.try_run("etcdtop snapshot save /theirs/process/root/victim/a.db").expect_code(3);
}

#[test]
fn snapshot_and_config_file_that_a_user_has_planted_are_not_used() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(&etcdctl(m1, "put key value"));
    m1.run("etcdtop snapshot save /tmp/real.db");
    m1.run(&etcdctl(m1, "put key forged"));
    m1.run("etcdtop snapshot save /tmp/forged.db; chown 33 /tmp/forged.db*; systemctl stop etcd; rm -r /var/lib/etcd/member");
    for command in ["etcdtop snapshot list /tmp", "etcdtop diagnose --for 0s"] {
        let output = m1.try_run(command).expect_text("real.db");
        assert!(!output.out.contains("forged.db"), "{output}");
    }
    m1.try_run("etcdtop snapshot restore /tmp/forged.db --data-dir /var/lib/etcd --dry-run")
        .expect_text("that user can choose the data");

    m1.run(&format!(r#"{AS_USER} bash -ec 'mkdir /tmp/etcdtop; echo "endpoints = [\"evil:2379\"]" >/tmp/etcdtop/config.toml'"#));
    m1.try_run(&format!("XDG_CONFIG_HOME=/tmp {SAVE}")).expect_code(4).expect_text("config.toml is ignored");
    m1.try_run(&format!("{SAVE} --config /tmp/etcdtop/config.toml"))
        .expect_code(2)
        .expect_text("another user (uid 33)");
}

#[test]
fn no_command_runs_a_program_that_a_user_can_change() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(
        "etcdtop snapshot save /root/a.db; systemctl stop etcd; ln -s etcdtop /usr/local/bin/kubectl-etcdtop",
    );
    m1.run(r"printf '#!/bin/sh\ntouch /has-run\n' >/script; chmod 755 /script");
    for (program, command) in [
        ("etcd", "etcdtop snapshot drill /root/a.db"),
        ("etcdutl", "etcdtop snapshot drill /root/a.db"),
        ("etcd", "etcdtop lab --no-dashboard"),
        ("etcdutl", "etcdtop snapshot restore /root/a.db --data-dir /var/lib/etcd --confirm m1 --etcdutl $P"),
        ("rclone", "etcdtop snapshot copy /root/a.db rclone:remote:bucket"),
        ("kubectl", "kubectl-etcdtop status"),
    ] {
        for attack in [
            "chown 33 $P",
            "chmod o+w $P",
            "chgrp etcd $P; chmod g+w $P",
            "chown 33 /opt",
            "ln -sf /script $P; chown 33 /opt/bin",
        ] {
            let line = format!(
                "P=/opt/bin/{program}; rm -rf /opt; mkdir -p /opt/bin; ln -s /usr/local/bin/etcd /opt/bin/
                 cp --remove-destination /script $P; {attack}; PATH=/opt/bin /usr/local/bin/{command}"
            );
            m1.try_run(&line).expect_text("was not run");
            m1.run("test ! -e /has-run");
        }
    }
    // A program of root that comes later in `PATH` is used.
    m1.run("cp --remove-destination /script /opt/bin/etcd; PATH=/opt/bin:$PATH etcdtop snapshot drill /root/a.db; test ! -e /has-run");
}

#[test]
fn user_of_etcd_can_have_a_link_to_its_data_but_not_to_a_directory_of_root() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run("etcdtop snapshot save /root/a.db; systemctl stop etcd; mkdir /victim /srv; ln -s /victim /var/lib/etcd /srv/; chown -R etcd /srv");
    m1.try_run("etcdtop snapshot restore /root/a.db")
        .expect_code(2)
        .expect_text("add --data-dir=/var/lib/etcd");
    let restore = "etcdtop snapshot restore /root/a.db --confirm m1 --data-dir";
    m1.try_run(&format!("{restore} /srv/victim")).expect_code(2).expect_text("is a link of another user");
    m1.run(&format!("{restore} /srv/etcd"));
}

#[test]
fn timer_writes_into_directories_of_etcd_and_of_the_exporter() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(
        "install -d -m 700 -o etcd /backup /srv /tmp/backup; install -d -o 33 /exporter; mkdir /victim
         ln -s /backup /victim /srv/; chown -Rh etcd /srv; ln -s /exporter /tmp/link; chown -h 33 /tmp/link",
    );
    let save = format!("{AS_TIMER} etcdtop snapshot save --keep-last 1 --metrics-file /exporter/a.prom");
    for directory in ["/backup", "/srv/backup", "/tmp/backup"] {
        m1.run(&format!("{save} {directory}; ls {directory}/*.db; rm /exporter/a.prom"));
    }
    for link in ["/srv/victim", "/tmp/link"] {
        m1.try_run(&format!("{save} {link}")).expect_code(3).expect_text("is a link of another user");
    }
}

#[test]
fn home_of_another_user_stops_no_snapshot() {
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    super::start_other_etcd(host, AS_USER, 2379, "");
    host.run(
        "install -d -m 700 /closed; install -d -o 33 /backup
         install -D -m 600 -o 34 /dev/null /open/.config/etcdtop/config.toml
         install -D -m 000 -o 33 /dev/null /own/.config/etcdtop/config.toml; chown 33 /own",
    );
    let save = format!("{AS_USER} etcdtop snapshot save /backup/");
    for home in ["HOME=/closed", "HOME=/missing", "HOME=/dev/null", "-u HOME"] {
        host.run(&format!("cd /closed; env {home} {save}"));
    }
    host.try_run(&format!("HOME=/open {save}")).expect_code(0).expect_text("config.toml is ignored");
    // This file may select another cluster.
    host.try_run(&format!("HOME=/own {save}")).expect_code(2).expect_text("make it readable");
    host.run("install -D -m 600 /dev/null /etc/etcdtop/config.toml");
    host.try_run(&format!("HOME=/ XDG_CONFIG_HOME=/etc {save}"))
        .expect_code(2)
        .expect_text("make it readable");
}

#[test]
#[ignore = "make test-all: convenience"]
fn ca_can_come_from_a_pipe_of_the_shell() {
    let cluster = EtcdHosts::start_members(1);
    cluster.hosts[0].run(&format!("{SAVE} --cacert <(cat /etc/etcd/ca.crt)"));
}
