//! Backups on the host of a member: its disks, a lag, and the advice for a restore.

use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};
use crate::host::downloaded;
use crate::wait_for;

#[test]
fn space_is_reserved_only_on_the_disks_of_etcd() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(&format!("for i in 1 2 3; do head -c 1000000 /dev/zero | {}; done", etcdctl(m1, "put $i")));
    // Only the process knows of its WAL directory.
    m1.run(
        "mkdir '/my backup' /wal; mount -t tmpfs -o size=20m none '/my backup'; mount -t tmpfs -o size=200m none /wal
         ETCD_WAL_DIR=/wal/wal setpriv --reuid=etcd etcd --data-dir=/tmp/data --listen-peer-urls=http://127.0.0.1:12380 \
           --listen-client-urls=http://127.0.0.1:12379 --advertise-client-urls=http://127.0.0.1:12379 >/tmp/log 2>&1 &",
    );
    wait_for("the second etcd", || m1.find_in_file("/tmp/log", "serving client traffic"));
    m1.run(&etcdctl(m1, "defrag"));
    let save = etcdctl(m1, "snapshot save").replace("etcdctl", "etcdtop");
    for user in ["", "setpriv --bounding-set=-all,+dac_override"] {
        m1.run(&format!("{user} {save} '/my backup/a.db'"));
        m1.try_run(&format!("{user} {save} /wal/a.db")).expect_code(3).expect_text("128 MiB must stay free");
    }
}

/// bindfs shows the owners as NFS does with `root_squash` or `all_squash`.
#[test]
#[ignore = "make test-all: variant"]
fn all_jobs_work_in_an_export_that_changes_the_owner() {
    let cluster = EtcdHosts::start_on(|host| host.mount(downloaded("bindfs"), "/bindfs"), "", 1);
    let m1 = &cluster.hosts[0];
    m1.run(&etcdctl(m1, "put key value"));
    for (number, (owner, mode, squashed, capabilities)) in [
        (0, 1777, 65_534, "+dac_override,+fowner"),
        (65_534, 1777, 65_534, "+dac_override,+fowner"),
        (65_534, 777, 65_534, "+dac_override"),
        (0, 1777, 50_001, "+dac_override,+fowner"),
    ]
    .into_iter()
    .enumerate()
    {
        let nfs = format!("/tmp/nfs-{number}");
        m1.run(&format!(
            "install -d -o {owner} -m {mode} /export-{number}; mkdir {nfs}
             /bindfs/bin/bindfs --create-for-user={squashed} /export-{number} {nfs}"
        ));
        for directory in [format!("{nfs}/etcd/"), format!("{nfs}/")] {
            let save = format!(
                "TMPDIR={nfs} setpriv --bounding-set=-all,{capabilities} etcdtop snapshot save {directory} \
                 --keep-last=1 --metrics-file={directory}a.prom"
            );
            m1.run(&format!(
                "{save}; {save}; {save} --verify=drill; grep 'how=\"drill\"}} 1' {directory}a.prom"
            ));
            assert_eq!(
                m1.run(&format!("ls {directory}*.db | wc -l; stat -c %a {directory}a.prom")),
                "2\n644"
            );
            assert_eq!(m1.run(&format!("find {nfs} -name '*etcdtop-*'")), "", "temporary files");
        }
    }
}

/// The volume belongs to root, and `anonuid` names the owner of new files.
#[test]
fn cron_jobs_work_on_a_volume_that_changes_the_owner() {
    let cluster = EtcdHosts::start_on(|host| host.mount(downloaded("bindfs"), "/bindfs"), "", 1);
    let m1 = &cluster.hosts[0];
    m1.run(&etcdctl(m1, "put key value"));
    m1.run(
        "echo user:x:1234:1234::/:/bin/sh >>/etc/passwd; mkdir -p /var/lib/etcdtop /nfs; mkdir -m 777 /export /other
         /bindfs/bin/bindfs --create-for-user=1234 /export /var/lib/etcdtop
         /bindfs/bin/bindfs --create-for-user=1234 /other /nfs
         cd /var/lib/etcdtop; mkdir etcdtop-lab-killed etcdtop-lab-other-host
         touch etcdtop-lab-killed/lock etcdtop-lab-other-host/lock
         touch -d '2 days ago' /export/etcdtop-lab-killed/lock etcdtop-lab-killed/lock",
    );
    for job in ["snapshot save --verify=drill", "compact --keep 0 --yes"] {
        let run = m1.try_run(&format!("TMPDIR=/var/lib/etcdtop etcdtop {job}")).expect_code(0);
        assert!(!run.err.contains("warning"), "{run}");
    }
    assert_eq!(m1.run("find /export -name '*etcdtop-*'"), "/export/etcdtop-lab-other-host");

    // That user could read the data in another directory, and a third user in any.
    m1.run("install -d -o 33 /export/theirs");
    for (directory, owner) in [("/nfs", "uid 1234"), ("/var/lib/etcdtop/theirs", "uid 33")] {
        m1.try_run(&format!("TMPDIR={directory} etcdtop snapshot drill")).expect_code(1).expect_text(owner);
    }
    assert_eq!(m1.run("find /other /export/theirs -mindepth 1"), "");
    m1.run("TMPDIR=/tmp etcdtop snapshot drill");
}

/// Each container has its own process ids, and both have one volume for `TMPDIR`.
#[test]
fn drill_removes_the_lab_of_another_container_only_after_its_kill() {
    const CONTAINER: &str = "TMPDIR=/volume unshare --pid --fork --kill-child --mount-proc";
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run("mkdir /volume; etcdtop snapshot save /root/a.db");
    m1.run(&format!(
        "{CONTAINER} etcdtop lab --members=1 --load=none --no-dashboard </dev/null >/root/lab.log 2>&1 &
         echo $! >/root/lab.pid"
    ));
    wait_for("the lab", || m1.find_in_file("/root/lab.log", "http://127."));
    let drill = format!("{CONTAINER} etcdtop snapshot drill /root/a.db");
    let count = "find /volume -path '*/member/snap/db' | wc -l";
    assert_eq!(m1.run(&format!("{drill} && {count}")), "1");

    // The process that would remove the directory is killed first.
    m1.run("lab=$(pgrep -P $(cat /root/lab.pid)); kill -STOP $lab; kill -KILL $(pgrep -P $lab) $lab");
    wait_for("the end of the lab", || m1.try_run("flock --nonblock /volume/*/lock true").into_result());
    assert_eq!(m1.run(count), "1");
    assert_eq!(m1.run(&format!("{drill} && ls /volume")), "");
}

#[test]
fn memory_that_cannot_be_read_for_a_moment_still_shows_a_loss() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    let save = "etcdtop snapshot save /root/backups/";
    m1.run(&format!("{0}; {0}; {save}", etcdctl(m1, "put key value")));
    m1.run("systemctl stop etcd; rm -r /var/lib/etcd/member; systemctl start etcd");
    wait_until_healthy(&cluster.hosts[..1]);
    let files = "/var/lib/etcdtop/clusters/* /var/lib/etcdtop/snapshot-directories.json";
    let before = m1.run(&format!("chown etcd {files}; sha256sum {files}"));
    m1.try_run("etcdtop health").expect_text("this-host.json cannot be read");
    m1.run("etcdtop snapshot save /root/other/");
    assert_eq!(m1.run(&format!("chown root {files}; sha256sum {files}")), before);
    m1.try_run("etcdtop health").expect_code(2).expect_text("has lost data");
}

#[test]
fn snapshot_of_a_member_with_a_lag_is_no_data_loss() {
    let cluster = EtcdHosts::start();
    let [m1, _, m3] = &cluster.hosts;
    m3.run(&etcdctl(m3, "put key old"));
    m3.run("ip route add blackhole 10.77.0.1; ip route add blackhole 10.77.0.2");
    // A route stops only the packets that a host sends.
    for host in &cluster.hosts[..2] {
        host.run("ip route add blackhole 10.77.0.3");
    }
    wait_until_healthy(&cluster.hosts[..2]);
    m1.run(&etcdctl(m1, "put key new"));
    assert_eq!(m3.run(&etcdctl(m3, "get key --consistency=s --print-value-only")), "old");
    m1.run("etcdtop snapshot save /var/backups/1.db --member m1");
    for file in ["/var/backups/1.db", "/var/backups/.1.db.json"] {
        m1.copy_to(m3, file);
    }
    for n in 2..=4 {
        m3.try_run(&format!("etcdtop snapshot save /var/backups/{n}.db --keep-last=1 --timeout=20s"))
            .expect_code(1);
    }
    assert_eq!(m3.run("ls /var/backups"), "1.db\n3.db\n4.db");
}

#[test]
#[ignore = "make test-all: variant"]
fn advice_for_a_restore_shows_the_held_snapshot() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(&format!("{}; etcdtop snapshot save /var/backups/good.db", etcdctl(m1, "put key value")));
    m1.run(&etcdctl(m1, "del key"));
    m1.try_run("etcdtop snapshot save /var/backups/").expect_code(1);
    m1.run(&etcdctl(m1, "put later value"));
    m1.run("for n in 1 2 3; do etcdtop snapshot save /var/backups/later-$n.db; done");
    m1.run("systemctl stop etcd; rm -r /var/lib/etcd/member");
    let list = "etcdtop snapshot list /var/backups";
    m1.try_run("etcdtop diagnose --for 0s").expect_text("good.db").expect_text("held: ").expect_text(list);
    m1.try_run(list).expect_text("good.db is held").expect_text("fell from 1 to 0");
    // The only newer snapshot is now the empty one.
    m1.try_run("rm /var/backups/later-*; etcdtop diagnose --for 0s")
        .expect_text("restore /var/backups/good.db");
}

#[test]
fn save_with_a_timeout_waits_for_the_first_member() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run("systemctl stop etcd");
    let at_once = m1.try_run("etcdtop snapshot save /root/a.db").expect_code(4);
    assert!(!at_once.err.contains("waiting"), "{at_once}");
    m1.try_run("etcdtop snapshot save /root/a.db --timeout=3s").expect_code(4);

    // Without its settings, only the process of etcd shows its URL and its certificates.
    m1.run("mv /etc/default/etcd /root/settings");
    for (name, target) in [("file", "/root/a.db"), ("pipe", "- >/root/b.db"), ("stopped", "/root/c.db")] {
        m1.run(&format!(
            "(etcdtop snapshot save --timeout=1h {target} 2>{name}.log & echo $! >{name}.pid
              code=0; wait $! || code=$?; echo $code >{name}.code) >/dev/null 2>&1 &"
        ));
        wait_for("the wait", || m1.find_in_file(&format!("{name}.log"), "waiting for up to 5 min"));
    }
    let exit_code = |name: &str| wait_for(name, || m1.try_run(&format!("grep . {name}.code")).into_result());
    m1.run("kill $(cat stopped.pid)");
    assert_eq!(exit_code("stopped"), "143");
    m1.run("mv /root/settings /etc/default/etcd; systemctl start etcd");
    assert_eq!(["file", "pipe"].map(exit_code), ["0", "0"], "{}", m1.run("cat *.log"));
    m1.run("etcdtop snapshot verify /root/a.db; etcdtop snapshot verify /root/b.db");

    // No wait helps with a wrong certificate.
    let save = etcdctl(m1, "snapshot save /root/d.db --timeout=1h").replace("etcdctl", "etcdtop");
    m1.try_run(&save.replace("ca.crt", "peer.crt")).expect_code(4);
}

#[test]
fn full_disk_keeps_the_hold_and_names_the_held_files() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run("mount -t tmpfs -o size=20m none /var/backups");
    let save = |name: &str| m1.try_run(&format!("etcdtop snapshot save /var/backups/{name}.db"));
    for night in 1..=3 {
        m1.run(&etcdctl(m1, "put key value"));
        save(&format!("good-{night}")).expect_code(0);
        m1.run(&etcdctl(m1, "del key"));
        if night == 3 {
            // The only free inode is enough for the snapshot, and not for the hold file.
            m1.run("mount -o remount,nr_inodes=$(($(df --output=iused /var/backups | tail -n 1) + 1)) /var/backups");
        }
        save(&format!("empty-{night}")).expect_code(1).expect_text("is held");
    }
    assert_eq!(m1.run("etcdtop snapshot list /var/backups | grep -c HELD"), "3");
    let refused = save("next").expect_text("3 held snapshots");
    assert_ne!(refused.code, Some(0), "{refused}");
    m1.run("systemctl stop etcd; rm -r /var/lib/etcd/member");
    m1.try_run("etcdtop diagnose --for 0s").expect_text("snapshot restore /var/backups/good-3.db.held-1");
}
