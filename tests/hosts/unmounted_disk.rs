//! The disk for the backups is in `/etc/fstab`, and is not mounted.

use itertools::Itertools;

use crate::etcd_hosts::{EtcdHosts, etcdctl};
use crate::host::Host;
use crate::terminal::HostTerminal;
use crate::wait_for;

const FSTAB: &str = "none /mnt/my\\040backup tmpfs noauto,size=300m 0 0\n";
const MOUNT: &str = "mount '/mnt/my backup'";

fn prepare(host: &Host) {
    host.write("/etc/fstab", FSTAB);
    host.run("mkdir -p '/mnt/my backup'; ln -s '../mnt/my backup' /var/link");
}

fn files_below_mount_point(host: &Host) -> String {
    host.run("find '/mnt/my backup' -mindepth 1")
}

#[test]
fn no_command_saves_below_a_missing_mount() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    prepare(m1);
    m1.write(
        "/root/fleet.toml",
        format!(
            "[contexts.prod]\nendpoints = [\"https://{}:2379\"]\ncacert = \"/etc/etcd/ca.crt\"\n\
             cert = \"/etc/etcd/server.crt\"\nkey = \"/etc/etcd/server.key\"\n",
            m1.address
        ),
    );
    m1.run(&etcdctl(m1, "put key value"));
    m1.run("etcdtop snapshot save /root/a.db");
    for (command, code) in [
        ("etcdtop snapshot save /var/link/etcd/", 3),
        ("etcdtop snapshot save /var/link/etcd/a.db", 3),
        ("etcdtop snapshot save /var/link/etcd/daily/", 3),
        ("etcdtop snapshot save --snapshot-dir=/var/link/etcd", 3),
        ("etcdtop snapshot save /var/link/etcd/ --all-contexts --config=/root/fleet.toml", 3),
        ("etcdtop snapshot save /root/b.db --copy-to=/var/link/etcd", 1),
        ("etcdtop snapshot copy /root/a.db /var/link/etcd", 1),
        ("etcdtop snapshot save /var/link/", 3),
        ("cd /var/link; etcdtop snapshot save a.db", 3),
        ("etcdtop snapshot save /root/c.db --copy-to=/var/link", 1),
        ("etcdtop snapshot copy /root/c.db /var/link", 1),
        ("etcdtop delete key --yes --snapshot-dir=/var/link", 3),
    ] {
        m1.try_run(command).expect_code(code).expect_text("/mnt/my backup is in /etc/fstab");
        assert_eq!(files_below_mount_point(m1), "", "{command}");
    }

    m1.run("rmdir '/mnt/my backup'");
    let refusal = m1.try_run("etcdtop snapshot save '/mnt/my backup/etcd/'").expect_code(3);
    let lines = refusal.out.lines().chain(refusal.err.lines()).map(str::trim);
    m1.run(lines.filter(|line| line.ends_with(MOUNT)).exactly_one().ok().unwrap());
    m1.run("etcdtop snapshot save '/mnt/my backup/etcd/' && etcdutl snapshot status /var/link/etcd/*.db");
    m1.run("etcdtop snapshot save /var/link/ && etcdtop snapshot copy /root/a.db /var/link");
    m1.run("umount '/mnt/my backup'");
    assert_eq!(files_below_mount_point(m1), "");

    m1.run("etcdtop snapshot save /mnt/other/");
}

#[test]
fn save_works_after_the_stale_entry_is_removed() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    prepare(m1);
    m1.run("sed -i '1i # disks' /etc/fstab; mkdir /var/link/etcd");
    let save = "etcdtop snapshot save /var/link/etcd/a.db";
    m1.try_run(save).expect_code(3).expect_text("line 2 of /etc/fstab");
    m1.run(&format!("sed -i 2d /etc/fstab; {save}"));
}

#[test]
fn recovery_from_nospace_saves_its_snapshot_without_the_mount() {
    let cluster = EtcdHosts::start_with("ETCD_QUOTA_BACKEND_BYTES=2000000\n", 1);
    let m1 = &cluster.hosts[0];
    prepare(m1);
    m1.run(&format!("while head -c 200000 /dev/zero | {}; do :; done", etcdctl(m1, "put key")));
    m1.try_run("etcdtop snapshot save /var/link/etcd/").expect_code(3);
    let recover = "etcdtop recover nospace --keep=0 --yes --snapshot-dir=/var/link/etcd";
    m1.try_run(recover).expect_code(0).expect_text("/mnt/my backup is in /etc/fstab");
    m1.run("etcdtop snapshot verify /var/link/etcd/*.db");
}

#[test]
fn survivor_of_a_lost_quorum_saves_without_the_mount() {
    let cluster = EtcdHosts::start_members(2);
    let [m1, m2] = &cluster.hosts[..2] else { unreachable!() };
    prepare(m1);
    m2.run("systemctl stop etcd");
    wait_for("the loss of the leader", || {
        let status = m1.try_run(&etcdctl(m1, "endpoint status"));
        if status.out.contains("no leader") { Ok(()) } else { Err(status.to_string()) }
    });
    let save = m1.try_run("etcdtop snapshot save /var/link/a.db --timeout=40s");
    save.expect_code(1).expect_text("/mnt/my backup is in /etc/fstab");
    m1.run("etcdtop snapshot verify /var/link/a.db");
}

#[test]
fn member_with_a_deleted_db_saves_without_the_mount() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    prepare(m1);
    m1.run("rm /var/lib/etcd/member/snap/db");
    m1.try_run("etcdtop snapshot save /var/link/a.db")
        .expect_code(0)
        .expect_text("/mnt/my backup is in /etc/fstab");
    m1.run("etcdtop snapshot verify /var/link/a.db");
}

#[test]
fn dashboard_saves_only_after_the_mount() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    prepare(m1);
    let terminal = HostTerminal::start(m1, "etcdtop --snapshot-dir=/var/link/etcd");
    terminal.wait("HEALTHY");
    terminal.type_text("s");
    terminal.wait(MOUNT);
    assert_eq!(files_below_mount_point(m1), "");

    m1.run(MOUNT);
    terminal.wait("a check passes now");
    terminal.type_text("\r");
    wait_for("the snapshot", || m1.try_run("ls /var/link/etcd/*.db").into_result());
}
