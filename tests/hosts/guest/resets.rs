//! Reboots, and hard resets that lose the page cache.

use super::Guest;
use crate::column;

const SNAPSHOTS: &str = "/var/lib/etcdtop/snapshots";

fn reset(guest: &Guest) {
    guest.control("kill");
    guest.boot("start");
    guest.wait_for_etcd();
}

#[test]
#[ignore = "make test-guest: qemu"]
fn defragmentation_is_interrupted_by_a_reset_and_its_lock_is_taken_over() {
    let guest = Guest::with_service();
    guest.put_megabytes(20, "");
    // The defragmentation then lasts until the reset, which removes the limit.
    guest.run("systemctl set-property --runtime etcd 'IOWriteBandwidthMax=/var/lib/etcd 100K'");
    guest.run("systemd-run etcdtop defrag --yes");
    guest.wait_until("ls /var/lib/etcd/default/member/snap/db.tmp*");
    reset(&guest);
    assert_ne!(guest.run("etcdctl get etcdtop/lock"), "");

    let report = guest.diagnose();
    assert!(column(&report["findings"], "name").contains(&"interrupted"), "{report:#}");
    guest.run("etcdtop defrag --yes");
    assert_eq!(guest.run("etcdctl get etcdtop/lock"), "");
    assert_eq!(guest.run("etcdctl get large --prefix --keys-only | grep -c large"), "20");
}

#[test]
#[ignore = "make test-guest: qemu"]
fn reset_during_a_save_keeps_the_earlier_snapshot_and_leaves_no_partial_file() {
    let guest = Guest::with_service();
    guest.put_megabytes(20, "");
    guest.run("etcdtop snapshot save /logs/first.db");
    guest.run("systemd-run -p 'IOWriteBandwidthMax=/logs 100K' etcdtop snapshot save /logs/second.db");
    guest.wait_until("ls /logs/second.db.part");
    guest.run("sync /logs");
    reset(&guest);
    guest.run("ls /logs/second.db.part; test ! -e /logs/second.db");

    guest.run("etcdtop snapshot verify /logs/first.db");
    guest.run("etcdtop snapshot save /logs/second.db; etcdtop snapshot verify /logs/second.db");
    assert_eq!(guest.run("find /logs -name '*.part'"), "");
}

#[test]
#[ignore = "make test-guest: qemu"]
fn timers_survive_a_reboot_and_repeat_a_missed_snapshot() {
    let guest = Guest::with_service();
    guest.run(
        "ln -s /usr/local/bin/etcdtop /usr/bin/; cp /opt/units/etcdtop-* /etc/systemd/system/
         systemctl enable --now etcdtop-{snapshot,diagnose,defrag,drill}.timer
         systemctl stop etcdtop-snapshot.timer
         touch -d '2 days ago' /var/lib/systemd/timers/stamp-etcdtop-snapshot.timer
         install -D -m 644 <(echo -e '[Timer]\\nRandomizedDelaySec=0') /etc/systemd/system/etcdtop-snapshot.timer.d/now.conf",
    );
    let boot = guest.run("cat /proc/sys/kernel/random/boot_id");
    // The connection can end before the command.
    guest.try_run("systemctl reboot");
    guest.wait_until(&format!("grep -v {boot} /proc/sys/kernel/random/boot_id"));
    guest.wait_until("systemctl show etcdtop-snapshot -p ExecMainCode | grep -v =0");
    assert_eq!(guest.run("systemctl show etcdtop-snapshot --value -p ExecMainStatus"), "0");
    guest.run(&format!("etcdtop snapshot verify $(find {SNAPSHOTS} -name '*.db')"));
    assert_eq!(
        guest.run("systemctl is-active etcdtop-{snapshot,diagnose,defrag,drill}.timer"),
        ["active"; 4].join("\n")
    );
    // A drill needs etcdutl, which Debian's etcd 3.4 lacks.
    guest.run("systemctl start etcdtop-diagnose; systemctl start etcdtop-defrag");
}
