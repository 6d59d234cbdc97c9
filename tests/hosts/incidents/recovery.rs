//! States in which a recovery can do harm: members return, a newer copy exists, or the data is only hidden.

use super::{
    damage_wal, diagnose, expect_keys, expect_no_problem, expect_refusal, join, join_with, put_keys,
    restart_after, run_on, save_snapshot, stopped_cluster, wait_for_crash_loop, wait_for_log,
    wait_until_leaderless, write_manifest,
};
use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};
use crate::host::Host;
use crate::wait_for;

const RECOVER_M1: &str = "etcdtop recover quorum --confirm m1";

fn start_others(cluster: &EtcdHosts) {
    run_on(&cluster.hosts[1..], "systemctl start etcd");
    wait_until_healthy(&cluster.hosts[1..]);
}

/// Runs `line` in the background, and returns when it waits for the name. `answer` types it.
fn start_with_prompt(host: &Host, line: &str) {
    host.run(&format!(
        "rm -f keys done; mkfifo keys
         (set +e; script -qefc '{line}' screen <>keys; echo $? >done) >/dev/null 2>&1 &"
    ));
    wait_for("the prompt", || host.find_in_file("screen", "press Enter"));
}

/// Returns the exit code and the screen.
fn answer(host: &Host) -> (String, String) {
    host.run(&format!("echo {} >keys", host.name));
    let screen = || host.run("cat screen");
    (wait_for("the end", || host.try_run("grep . done").into_result().map_err(|_| screen())), screen())
}

#[test]
fn recovery_is_refused_when_the_others_return_during_the_prompt_or_before_a_resume() {
    let cluster = stopped_cluster();
    let m1 = &cluster.hosts[0];
    start_with_prompt(m1, "etcdtop recover quorum");
    start_others(&cluster);
    let (code, screen) = answer(m1);
    assert!(code == "3" && screen.contains("  the cluster has a quorum on m2, m3"), "{screen}");

    // The result cannot be printed, so the run ends after it has replaced the data.
    run_on(&cluster.hosts[1..], "systemctl stop etcd");
    assert_ne!(m1.try_run(&format!("{RECOVER_M1} >/dev/full")).code, Some(0));
    start_others(&cluster);
    expect_refusal(m1, RECOVER_M1, "member replace m1");
    let found =
        diagnose(m1).expect("its restore was interrupted, and the cluster has a quorum", "replace m1");
    join_with(&cluster.hosts[1], m1, &found.command);
    expect_keys(&cluster.hosts, 5);
}

/// The test plays the kubelet: it stops and starts the service.
#[test]
fn stopped_pods_are_started_again_when_the_quorum_returns() {
    let cluster = stopped_cluster();
    let m1 = &cluster.hosts[0];
    write_manifest(m1);
    m1.write("/etc/kubernetes/manifests/kube-scheduler.yaml", "");
    let manifests = || m1.run("ls /etc/kubernetes/manifests | wc -l");
    let interrupt = || {
        run_on(&cluster.hosts[1..], "systemctl stop etcd");
        // While the db is locked, the run waits for the kubelet.
        m1.run(&format!(
            "exec 9</var/lib/etcd/member/snap/db; flock 9; {RECOVER_M1} >/dev/null 2>&1 9<&- &
             while [ -e /etc/kubernetes/manifests/etcd.yaml ]; do kill -0 $!; sleep 0.1; done; kill -9 $!"
        ));
        diagnose(m1).expect("its restore was interrupted", "resume the restore");
        start_others(&cluster);
    };

    interrupt();
    expect_refusal(m1, &format!("{RECOVER_M1} --dry-run"), "has a quorum on m2, m3");
    assert_eq!(manifests(), "0");
    expect_refusal(m1, RECOVER_M1, "are back in place");
    assert_eq!(manifests(), "2");

    interrupt();
    let found = diagnose(m1).expect("no longer needed", "");
    m1.run(&found.command_of("put the manifests back"));
    assert_eq!(manifests(), "2");
    m1.run("systemctl start etcd");
    expect_keys(&cluster.hosts, 5);
    expect_no_problem(m1);

    // Pods stay stopped if the member cannot return with its data.
    let file = save_snapshot(m1);
    m1.run("systemctl stop etcd");
    interrupt();
    m1.run(&damage_wal("key3"));
    let restore =
        format!("etcdtop snapshot restore {file} --static-pods --initial-cluster m1=https://10.77.0.1:2380");
    for command in [RECOVER_M1, &format!("{restore} --confirm m1")] {
        assert!(
            expect_refusal(m1, command, "member replace m1")
                .contains("control plane of this host is stopped")
        );
        assert_eq!(manifests(), "0");
    }
}

#[test]
fn restore_stops_for_a_quorum_that_its_plan_has_not_named() {
    let cluster = EtcdHosts::start();
    let [m1, m2, m3] = &cluster.hosts;
    put_keys(m1, "key", 5);
    let file = save_snapshot(m1);
    put_keys(m1, "key", 6);
    run_on(&cluster.hosts, "systemctl stop etcd");
    let restore = format!("etcdtop snapshot restore {file} --data-dir /var/lib/etcd --name m1");
    start_with_prompt(m1, &restore);
    start_others(&cluster);
    let (code, screen) = answer(m1);
    assert!(code == "3" && screen.contains("new since the plan"), "{screen}");

    // The other hosts have lost their disks, and must not start empty.
    run_on(&cluster.hosts[1..], "systemctl stop etcd; rm -r /var/lib/etcd/member");
    let printed = m1.run(&format!("{restore} --confirm m1; systemctl start etcd"));
    wait_for_log(m1, "starting a new election");
    diagnose(m2).expect("m2 is not restored yet", "on m1, get the command that restores m2");
    for host in [m2, m3] {
        for path in
            [file.clone(), etcdtop::snapshot::SnapshotMetadata::path_of(file.as_ref()).display().to_string()]
        {
            m1.copy_to(host, &path);
        }
        let line = printed.lines().find(|line| line.contains(&format!("--name={}", host.name))).unwrap();
        let command = &line[line.find("etcdtop ").unwrap()..];
        host.run(&format!("{command} --confirm {}; systemctl start etcd", host.name));
    }
    expect_keys(&cluster.hosts, 5);
}

/// Both have one member and a low revision, but only the restored one has the right data.
#[test]
#[ignore = "make test-all: variant"]
fn restore_of_an_old_snapshot_is_not_taken_for_a_start_without_data() {
    let cluster = EtcdHosts::start();
    let [m1, m2, m3] = &cluster.hosts;
    put_keys(m1, "key", 2);
    let file = save_snapshot(m1);
    put_keys(m1, "key", 30);
    expect_keys(&cluster.hosts, 30);
    run_on(&cluster.hosts, "systemctl stop etcd");
    restart_after(
        m1,
        "rm -r /var/lib/etcd/member; echo ETCD_INITIAL_CLUSTER=m1=https://10.77.0.1:2380 >>/etc/default/etcd",
    );
    wait_until_healthy(&cluster.hosts[..1]);
    put_keys(m1, "other", 2);
    expect_refusal(m2, "etcdtop recover quorum --confirm m2", "etcd still runs on m1");

    let flags = "--data-dir /var/lib/etcd --initial-cluster m1=https://10.77.0.1:2380 --confirm m1";
    restart_after(m1, &format!("etcdtop snapshot restore {file} {flags}"));
    wait_until_healthy(&cluster.hosts[..1]);
    expect_refusal(m2, "etcdtop recover quorum --confirm m2", "has a quorum on m1");
    let revision = m1.try_run(&etcdctl(m1, "get key0 -w json")).json()["header"]["revision"].as_i64();
    let found = diagnose(m3).expect("is not a member of the cluster", "").expect_copy("m1", revision);
    join_with(m1, m3, &found.command);
}

/// The log ends with a clean stop, so only the WAL itself shows the damage.
#[test]
fn steps_for_a_stopped_member_with_a_damaged_wal_can_be_followed() {
    let cluster = stopped_cluster();
    let m1 = &cluster.hosts[0];
    m1.run(&damage_wal("key3"));
    let command = diagnose(m1).find("gone for good").command_of("make a new cluster");
    m1.run(&format!("{command} --confirm m1; systemctl start etcd"));
    expect_keys(&cluster.hosts[..1], 5);
}

/// The settings of kubeadm's first node name no other member, and etcdtop has never run there.
#[test]
fn first_node_with_a_damaged_wal_is_replaced_and_not_recovered() {
    let cluster = EtcdHosts::start();
    let [m1, _, m3] = &cluster.hosts;
    put_keys(m1, "key", 30);
    let alone = "echo ETCD_INITIAL_CLUSTER=m1=https://10.77.0.1:2380 >>/etc/default/etcd";
    restart_after(m1, &format!("{}; {alone}", damage_wal("key15")));
    wait_for_crash_loop(m1);
    wait_until_healthy(&cluster.hosts[1..]);
    let found = diagnose(m1).expect("its WAL is damaged", "on m3, replace m1");
    m1.run("systemctl stop etcd");
    let refusal = expect_refusal(m1, RECOVER_M1, "has a quorum on m2, m3");
    assert!(refusal.ends_with(&found.command), "{refusal}");

    // The user forgets the new flags at first.
    join(m3, &found.command, |plan| {
        restart_after(m1, "rm -r /var/lib/etcd/member");
        wait_for("the hint", || m3.find_in_file("terminal.log", "runs as a separate cluster"));
        let wrong = "ETCD_INITIAL_CLUSTER=m1=https://10.77.0.1:2380,m2=https://10.77.0.2:2380";
        assert!(plan.contains("ETCD_INITIAL_CLUSTER_STATE=existing"), "{plan}");
        restart_after(
            m1,
            &format!(
                "rm -r /var/lib/etcd/member; printf '{wrong}\\nETCD_INITIAL_CLUSTER_STATE=existing\\n' >>/etc/default/etcd"
            ),
        );
        wait_for_log(m1, "error validating peerURLs");
        let found = diagnose(m1).expect("--initial-cluster differs", "--initial-cluster-state");
        let flags = found.command_of("these flags");
        let value = flags.rsplit_once("--initial-cluster=").unwrap().1;
        restart_after(
            m1,
            &format!("rm -rf /var/lib/etcd/member; echo ETCD_INITIAL_CLUSTER={value} >>/etc/default/etcd"),
        );
    });
    expect_keys(&cluster.hosts, 30);
}

#[test]
fn member_behind_a_firewall_is_not_recovered() {
    let cluster = EtcdHosts::start();
    let m3 = &cluster.hosts[2];
    put_keys(m3, "key", 5);
    m3.run("ip rule add dport 2380 prohibit; ip rule add sport 2380 prohibit");
    wait_until_leaderless(m3);
    wait_until_healthy(&cluster.hosts[..2]);
    m3.run("systemctl stop etcd");
    expect_refusal(m3, "etcdtop recover quorum --confirm m3", "open the peer port in the firewalls");
}

#[test]
fn old_members_that_return_are_named_on_both_sides() {
    let cluster = stopped_cluster();
    let [m1, m2, m3] = &cluster.hosts;
    let result = m1.run(&format!("{RECOVER_M1} 2>&1; systemctl start etcd"));
    assert!(
        result.contains("Keep etcd stopped on m2, m3") && result.split_whitespace().count() <= 170,
        "{result}"
    );
    wait_until_healthy(&cluster.hosts[..1]);
    assert!(m1.run("etcdtop diagnose --for 0s").contains("m1 runs with the restored data"));
    put_keys(m1, "key", 8);
    let recovered = m1.try_run("etcdtop status -o json").json()["revision"].as_i64().unwrap();

    restart_after(m2, "");
    wait_for_log(m2, "cluster ID mismatch");
    let warning = m1.try_run("etcdtop diagnose --for 0s").expect_code(1);
    assert!(warning.out.contains("etcd on m2 runs with the data from before the restore"), "{warning}");
    diagnose(m2).expect("m2 is not a member of the cluster that runs on m1", "add it as a new member");

    start_others(&cluster);
    for host in [m1, m2] {
        let found = diagnose(host).expect("two clusters accept writes", "each cluster, save a snapshot");
        assert!(
            found.line.replace(',', "").contains(&format!("m1 at revision {recovered}"))
                && found.line.contains("m2, m3 at revision 9"),
            "{}",
            found.line
        );
    }
    expect_refusal(m2, "etcdtop member replace m1 --dry-run", "with writes of its own");

    run_on(&cluster.hosts[1..], "systemctl stop etcd");
    for old in [m2, m3] {
        let refusal = expect_refusal(
            old,
            &format!("etcdtop recover quorum --confirm {}", old.name),
            "has a quorum on m1",
        );
        let found =
            diagnose(old).expect("is not a member of the cluster", "loses").expect_copy("this host", Some(9));
        assert!(refusal.ends_with(&found.command), "{refusal}");
        join_with(m1, old, &found.command);
    }
    expect_keys(&cluster.hosts, 8);
}

#[test]
fn snapshot_that_is_newer_than_the_db_is_chosen() {
    let cluster = stopped_cluster();
    let [m1, m2, _] = &cluster.hosts;
    start_others(&cluster);
    put_keys(m2, "key", 20);
    let file = save_snapshot(m2);
    run_on(&cluster.hosts[1..], "systemctl stop etcd");
    // A snapshot of another tool has no metadata file.
    m2.copy_to(m1, &file);
    let flags = "--snapshot-dir /var/backups";
    let refusal = expect_refusal(m1, &format!("{RECOVER_M1} {flags}"), &format!("{file} has revision 29"));
    let command = refusal.lines().last().unwrap().trim();
    // The restore loses the writes of the others, which may still return. So it needs --explain.
    m1.try_run(&format!("etcdtop diagnose --for 0s {flags}")).expect_text("diagnose --explain");
    m1.try_run(&format!("etcdtop diagnose --for 0s --explain {flags}")).expect_text(command);
    expect_refusal(m2, &format!("{command} --yes"), "this host is m2, and the command is for m1");
    m1.run(&format!("{command} --confirm m1; systemctl start etcd"));
    expect_keys(&cluster.hosts[..1], 20);
}

#[test]
fn removed_member_is_disabled_and_not_recovered() {
    let cluster = EtcdHosts::start_members(2);
    let [m1, m2, _] = &cluster.hosts;
    wait_for("the removal", || m2.try_run("etcdtop member remove m1 --confirm m1").into_result());
    wait_for_crash_loop(m1);
    diagnose(m1).expect("removed from the cluster", "disable the etcd service");
    m1.run("systemctl stop etcd");
    for name in ["m1", "m2"] {
        expect_refusal(m1, &format!("etcdtop recover quorum --confirm {name}"), "Disable the etcd service");
    }
    m2.run("systemctl stop etcd");
    diagnose(m1).expect("removed from the cluster", "disable the etcd service");
    expect_refusal(m1, RECOVER_M1, "Disable the etcd service");
}

#[test]
#[ignore = "make test-all: finding"]
fn removed_member_with_old_data_sees_its_own_cluster_and_snapshot() {
    let cluster = EtcdHosts::start();
    let [m1, m2, _] = &cluster.hosts;
    put_keys(m1, "key", 5);
    let file = save_snapshot(m1);
    m1.run("systemctl stop etcd");
    wait_for("the removal", || m2.try_run("etcdtop member remove m1 --confirm m1").into_result());
    put_keys(m2, "later", 5);
    m1.run(": >/var/log/etcd.exits; systemctl start etcd");
    wait_for_crash_loop(m1);
    diagnose(m1).expect_state("m2", "runs without this member").expect_state(&file, "valid");
}

#[test]
#[ignore = "make test-all: variant"]
fn member_whose_db_lacks_its_removal_is_not_recovered() {
    let cluster = EtcdHosts::start_members(2);
    let [m1, m2, _] = &cluster.hosts;
    m1.run("systemctl stop etcd; cp -a /var/lib/etcd/member /root/; systemctl start etcd");
    wait_for("the removal", || m2.try_run("etcdtop member remove m1 --confirm m1").into_result());
    m1.run("systemctl stop etcd; rm -r /var/lib/etcd/member; cp -a /root/member /var/lib/etcd/");
    m1.run(": >/var/log/etcd.exits; systemctl start etcd");
    wait_for_crash_loop(m1);
    m1.run("systemctl stop etcd");
    m2.run("systemctl stop etcd");
    expect_refusal(m1, RECOVER_M1, "Disable the etcd service");
}

#[test]
fn hidden_data_and_old_errors_need_no_restore() {
    let cluster = EtcdHosts::start_members(1);
    let (hosts, m1) = (&cluster.hosts[..1], &cluster.hosts[0]);
    put_keys(m1, "key", 10);
    let file = save_snapshot(m1);
    restart_after(
        m1,
        "mv /var/lib/etcd /disk; install -d -m 700 -o etcd /var/lib/etcd
         echo '/disk /var/lib/etcd none bind' >/etc/fstab; mount /var/lib/etcd",
    );
    wait_until_healthy(hosts);
    put_keys(m1, "key", 12);
    expect_no_problem(m1);
    restart_after(m1, "umount /var/lib/etcd");
    wait_until_healthy(hosts);
    diagnose(m1).expect("the cluster has lost data", "mount /var/lib/etcd");
    m1.run("systemctl stop etcd");
    diagnose(m1).expect("/var/lib/etcd is not mounted", "mount /var/lib/etcd");
    expect_refusal(
        m1,
        &format!("etcdtop snapshot restore {file} --data-dir /var/lib/etcd --confirm m1"),
        "is not mounted",
    );
    restart_after(m1, "mount /var/lib/etcd");
    expect_keys(hosts, 12);
    expect_no_problem(m1);

    m1.run("systemctl stop etcd");
    m1.write(
        "/var/log/etcd.log",
        r#"{"level":"fatal","ts":"2026-01-02T03:04:05.1Z","msg":"walpb: crc mismatch"}"#,
    );
    diagnose(m1).expect("may no longer apply: walpb: crc mismatch", "start etcd");
}

#[test]
#[ignore = "make test-all: variant"]
fn quorum_is_recovered_from_a_learner() {
    let cluster = EtcdHosts::start_members(2);
    let [m1, m2, _] = &cluster.hosts;
    put_keys(m1, "key", 5);
    wait_for("the removal", || m1.try_run("etcdtop member remove m2 --confirm m2").into_result());
    m2.run("systemctl stop etcd");
    let add = etcdctl(m1, "member add m2 --learner --peer-urls=https://10.77.0.2:2380");
    wait_for("the learner", || m1.try_run(&add).into_result());
    restart_after(
        m2,
        "rm -r /var/lib/etcd/member; echo ETCD_INITIAL_CLUSTER_STATE=existing >>/etc/default/etcd",
    );
    wait_for("the keys", || {
        m2.try_run(&format!("{} | grep value", etcdctl(m2, "get key5 --consistency=s"))).into_result()
    });
    m1.run("systemctl stop etcd; rm -r /var/lib/etcd/member");
    let command = diagnose(m2).find("gone for good").command;
    m2.run(&format!("systemctl stop etcd; {command} --confirm m2; systemctl start etcd"));
    expect_keys(&cluster.hosts[1..2], 5);
}
