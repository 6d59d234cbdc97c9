//! A restore or a recovery beside a cluster that works. Each test follows the steps of the short output.

use itertools::Itertools;

use super::{
    WIPE, expect_keys, join_with, put_keys, restart_after, run_on, save_snapshot, wait_for_crash_loop,
    wait_until_leaderless, write_manifest,
};
use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};
use crate::host::Host;
use crate::wait_for;

const ALL: &str = "m1=https://10.77.0.1:2380,m2=https://10.77.0.2:2380,m3=https://10.77.0.3:2380";
const STOP: &str = "systemctl stop etcd";
const ROLL_BACK: &str = "If you want to take the whole cluster back";

#[derive(Debug)]
struct PrintedStep {
    text: String,
    command: Option<String>,
}

/// Returns the sentences about a quorum or a loss of data. A passed check is no risk.
fn risks(text: &str) -> Vec<&str> {
    const WORDS: [&str; 6] = ["quorum", " lose", " lost", " loss", "two clusters", "accept writes"];
    let rows = text.lines().filter(|row| !row.trim_start().starts_with("ok  "));
    let sentences = rows.flat_map(|row| row.split("  ")).flat_map(|cell| cell.split(". "));
    sentences.map(str::trim).filter(|text| WORDS.iter().any(|word| text.contains(word))).collect()
}

/// Both streams of a command without `--explain`.
struct Printed(String);

impl Printed {
    /// Also checks that the output has each warning and each risk of the plan.
    #[track_caller]
    fn run(host: &Host, command: &str, code: i32) -> Self {
        let plan = host.try_run(&format!("{command} --dry-run --explain -o json")).json();
        let explained = host.try_run(&format!("{command} --dry-run --explain 2>&1")).out;
        let short = host.try_run(&format!("{command} 2>&1")).expect_code(code).out;
        println!("{}# {command}\n{short}\n", host.name);
        let warnings = plan["checks"].as_array().unwrap().iter().filter(|check| check["result"] == "warn");
        let rows = short.lines().filter(|line| line.starts_with(" warning  "));
        assert_eq!(rows.count(), warnings.count(), "{short}\n{plan:#}");
        for risk in risks(&explained) {
            assert!(short.contains(risk), "no {risk:?} in\n{short}\n{explained}");
        }
        Self(short)
    }

    /// Returns the last numbered list.
    fn steps(&self) -> Vec<PrintedStep> {
        let mut steps: Vec<PrintedStep> = Vec::new();
        for line in self.0.lines() {
            let (label, text) = line.trim().split_once(".  ").unwrap_or_default();
            if let Ok(number) = label.parse::<usize>() {
                steps.truncate(number - 1);
                steps.push(PrintedStep { text: text.into(), command: None });
            } else if let Some(command) = line.strip_prefix(&" ".repeat(12))
                && let Some(last) = steps.last_mut()
            {
                last.command = Some(command.into());
            }
        }
        steps
    }

    fn commands(&self) -> Vec<String> {
        self.steps().into_iter().filter_map(|step| step.command).collect()
    }

    #[track_caller]
    fn step(&self, start: &str) -> PrintedStep {
        let step = self.steps().into_iter().find(|step| step.text.starts_with(start));
        step.unwrap_or_else(|| panic!("no step {start:?} in\n{}", self.0))
    }

    #[track_caller]
    fn command(&self, start: &str) -> String {
        self.step(start).command.unwrap()
    }

    #[track_caller]
    fn expect(self, text: &str) -> Self {
        assert!(self.0.contains(text), "no {text:?} in\n{}", self.0);
        self
    }

    #[track_caller]
    fn expect_no_stop(self) -> Self {
        assert!(!self.0.contains(STOP) && !self.0.contains("stop etcd"), "{}", self.0);
        self
    }
}

/// Returns a cluster with eight keys, and a snapshot with five of them that each host has.
fn cluster_with_snapshot() -> (EtcdHosts, String) {
    let cluster = EtcdHosts::start();
    let [m1, m2, m3] = &cluster.hosts;
    put_keys(m1, "key", 5);
    let file = save_snapshot(m1);
    m1.copy_to(m2, &file);
    m1.copy_to(m3, &file);
    put_keys(m1, "key", 8);
    expect_keys(&cluster.hosts, 8);
    (cluster, file)
}

/// Returns the command of the usual guides.
fn guide_command(file: &str, host: &Host, members: &str, data_dir: &str) -> String {
    let name = &host.name;
    format!("etcdtop snapshot restore {file} --name {name} --initial-cluster {members} --data-dir {data_dir}")
}

fn restore_in_place(file: &str, host: &Host) -> String {
    format!("{} --confirm {}", guide_command(file, host, ALL, "/var/lib/etcd"), host.name)
}

fn lose_data(cluster: &EtcdHosts, index: usize) {
    restart_after(&cluster.hosts[index], WIPE);
    wait_for_crash_loop(&cluster.hosts[index]);
    wait_until_healthy(&cluster.hosts[2..]);
}

/// Runs the printed commands for m2 and m3.
fn restore_others(cluster: &EtcdHosts, result: &Printed) {
    for host in &cluster.hosts[1..] {
        host.run(&format!("{} --confirm {}", result.command(&format!("On {}, ", host.name)), host.name));
    }
}

#[test]
fn member_without_data_is_replaced_and_no_write_is_lost() {
    let (cluster, file) = cluster_with_snapshot();
    // The first member by name needs no --restore-id, so only the working cluster refuses its restore.
    for (index, other) in [(1, 0), (0, 1)] {
        let (host, other) = (&cluster.hosts[index], &cluster.hosts[other]);
        lose_data(&cluster, index);
        wait_until_healthy(std::slice::from_ref(other));
        let elsewhere = Printed::run(other, &restore_in_place(&file, other), 3).expect_no_stop();
        assert_eq!(elsewhere.command(&format!("On {}, ", host.name)), "etcdtop diagnose");

        let refusal = Printed::run(host, &restore_in_place(&file, host), 3)
            .expect("refused  the cluster works")
            .expect("loses all writes after revision 6");
        let steps = refusal.steps();
        assert!(steps.len() == 3 && steps[2].text.starts_with(ROLL_BACK), "{steps:#?}");
        let commands = refusal.commands();
        host.run(&commands[0]);
        join_with(&cluster.hosts[2], host, &commands[1]);
        expect_keys(&cluster.hosts, 8);
    }
}

#[test]
fn whole_cluster_is_taken_back_on_purpose() {
    let (cluster, file) = cluster_with_snapshot();
    let [m1, m2, _] = &cluster.hosts;
    lose_data(&cluster, 1);
    assert!(Printed::run(m2, &restore_in_place(&file, m2), 3).step(ROLL_BACK).text.contains("--name=m1"));
    wait_until_healthy(&cluster.hosts[..1]);
    let rollback = Printed::run(m1, &restore_in_place(&file, m1), 3).command(ROLL_BACK);
    let refusal = Printed::run(m1, &rollback, 3).expect("warning  the cluster works");
    m2.run(&refusal.command("On m2, even if it seems down"));
    run_on(&cluster.hosts, &refusal.command("On every host"));

    let result = Printed::run(m1, &format!("{rollback} --confirm m1"), 0);
    restore_others(&cluster, &result);
    run_on(&cluster.hosts, &result.command("On each restored host, start"));
    expect_keys(&cluster.hosts, 5);

    // The shell still has the command, and its member has forgotten its votes.
    m2.run(&format!("{STOP}; {WIPE}"));
    wait_until_healthy(&cluster.hosts[2..]);
    let repeated = Printed::run(m2, &format!("{} --confirm m2", result.command("On m2, ")), 3);
    assert!(repeated.commands()[1].ends_with("member replace m2"), "{}", repeated.0);
}

#[test]
fn member_that_is_cut_off_looks_from_another_host_first() {
    let (cluster, file) = cluster_with_snapshot();
    let [m1, m2, _] = &cluster.hosts;
    let routes = "pref 10 to 10.77.0.2/31";
    // A packet for a local route gets the same answer as one that a firewall rejects.
    m1.run("ip route add local default dev lo table 100");
    for rule in ["blackhole", "lookup 100"] {
        m1.run(&format!("ip rule add {routes} {rule}"));
        wait_until_leaderless(m1);
        wait_until_healthy(&cluster.hosts[1..]);
        for command in ["etcdtop recover quorum --confirm m1".into(), restore_in_place(&file, m1)] {
            let refusal = Printed::run(m1, &command, 3).expect("warning  m2, m3 may still accept writes");
            let commands = refusal.commands();
            assert_eq!(commands[..2], [refusal.command("On m2, m3, look for a quorum"), STOP.into()]);
            let seen = m2.try_run(&format!("{} --for 0s -o json", commands[0])).json();
            assert_eq!(seen["findings"][0]["members"], serde_json::json!(["m1"]), "{}", seen["reason"]);
            refusal.step("If there is a quorum, repair the network");
        }
        m1.run(&format!("ip rule delete {routes}"));
        expect_keys(&cluster.hosts, 8);
    }
}

#[test]
fn quorum_that_is_lost_is_recovered_after_the_look() {
    let (cluster, _) = cluster_with_snapshot();
    let [m1, m2, m3] = &cluster.hosts;
    run_on(&cluster.hosts[1..], &format!("{STOP}; {WIPE}"));
    wait_until_leaderless(m1);
    let recover = "etcdtop recover quorum --confirm m1";
    m1.run(&Printed::run(m1, recover, 3).command("On this host"));
    let result = Printed::run(m1, recover, 0);
    m1.run(&result.command("Start etcd"));
    wait_until_healthy(&cluster.hosts[..1]);
    join_with(m1, m2, &result.command("Add m2"));
    join_with(m1, m3, &result.command("Then add m3"));
    expect_keys(&cluster.hosts, 8);
}

#[test]
fn file_and_etcdutl_are_corrected_while_etcd_runs() {
    let (cluster, file) = cluster_with_snapshot();
    let m1 = &cluster.hosts[0];
    let damaged = "/var/backups/damaged.db";
    m1.run(&format!(
        "(head -c -4 {file}; printf XXXX) >{damaged}; mkdir -p /opt/bin; cp /usr/local/bin/etcdutl /opt/bin/"
    ));
    m1.run("umount /usr/local/bin/etcdutl; rm /usr/local/bin/etcdutl");
    let check = |cluster_state: &str| {
        let refusal = Printed::run(m1, &restore_in_place(damaged, m1), 3).expect(cluster_state);
        refusal.expect("etcdtop snapshot list /var/backups").expect("--etcdutl").expect_no_stop();
        Printed::run(m1, &restore_in_place(&file, m1), 3).expect("--etcdutl").expect_no_stop();
    };
    check("the cluster works");
    run_on(&cluster.hosts[1..], STOP);
    wait_until_leaderless(m1);
    check("may still accept writes");
    Printed::run(m1, "etcdtop recover quorum", 3).expect("--etcdutl").expect_no_stop();

    let restore = format!("{} --etcdutl /opt/bin/etcdutl", restore_in_place(&file, m1));
    run_on(&cluster.hosts, &Printed::run(m1, &restore, 3).command("On every host"));
    let result = Printed::run(m1, &restore, 0);
    restore_others(&cluster, &result);
    run_on(&cluster.hosts, &result.command("On each restored host, start"));
    expect_keys(&cluster.hosts, 5);
}

/// As in a container, etcdutl is only in the directory of the running etcd.
#[test]
fn etcdutl_of_the_running_etcd_is_copied_before_the_stop() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    m1.run(&format!(
        "{STOP}; install -D -t /opt/etcd /usr/local/bin/etcd{{,utl}}; chown -R root: /var/lib/etcd
         umount /usr/local/bin/etcdutl; rm /usr/local/bin/etcdutl
         set -a; . /etc/default/etcd; /opt/etcd/etcd </dev/null >/var/log/etcd.log 2>&1 & echo $! >pid"
    ));
    wait_until_healthy(&cluster.hosts[..1]);
    put_keys(m1, "key", 5);
    let restore = format!("etcdtop snapshot restore {} --data-dir /var/lib/etcd", save_snapshot(m1));
    let rollback = Printed::run(m1, &restore, 3).expect_no_stop().command(ROLL_BACK);
    m1.run(&Printed::run(m1, &rollback, 3).commands()[0]);
    m1.run("kill $(cat pid); flock /var/lib/etcd/member/snap/db true; while kill -0 $(cat pid); do sleep 0.1; done");
    m1.run(&format!("{rollback} --confirm m1"));
}

#[test]
fn new_directory_is_used_only_after_all_members_are_stopped() {
    // The user of etcd cannot enter the parent.
    const NEW: &str = "/root/etcd-restore";
    let (cluster, file) = cluster_with_snapshot();
    let m1 = &cluster.hosts[0];
    run_on(&cluster.hosts, "chmod 700 /root");
    let restore = guide_command(&file, m1, ALL, NEW);
    Printed::run(m1, &format!("{restore} --yes"), 3).expect("two clusters accept writes");
    let result = Printed::run(m1, &format!("{restore} --confirm m1"), 0).expect("a quorum on m1, m2, m3");

    restore_others(&cluster, &result);
    expect_keys(&cluster.hosts, 8);
    run_on(&cluster.hosts, &result.command("To use it, first stop etcd on every host"));
    run_on(&cluster.hosts, &result.command("On each restored host, move"));
    run_on(&cluster.hosts, &result.command("On each restored host, give"));
    let setting = result.step("On each restored host, set").text;
    let path = setting.rsplit(' ').next().unwrap().trim_end_matches('.');
    run_on(&cluster.hosts, &format!("echo ETCD_DATA_DIR={path} >>/etc/default/etcd"));
    run_on(&cluster.hosts, &result.command("On each restored host, start"));
    expect_keys(&cluster.hosts, 5);
    let proof = m1.run(&format!("{} --for 0s", result.command("When all members run")));
    assert!(proof.contains("m1 runs with the restored data"), "{proof}");
}

#[test]
fn copy_is_restored_beside_a_static_pod() {
    let (cluster, file) = cluster_with_snapshot();
    let m2 = &cluster.hosts[1];
    write_manifest(m2);
    m2.write(
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "spec: {containers: [{command: [kube-apiserver]}]}",
    );
    let refusal = Printed::run(m2, &guide_command(&file, m2, ALL, "/var/lib/copy"), 3).expect_no_stop();
    let refusal =
        refusal.expect("refused  all members need the same --restore-id").expect("would stop all pods");
    let copy = refusal.command("If you only want a copy");
    let plan = Printed::run(m2, &format!("{copy} --dry-run"), 0).expect("two clusters accept writes");
    let ends = plan.steps().into_iter().map(|step| step.command.unwrap_or(step.text)).collect_vec();
    assert!(ends[0].starts_with("mv /etc/kubernetes/manifests/etcd.yaml"), "{ends:?}");
    assert!(ends.last().unwrap().ends_with("/var/lib/copy."), "{ends:?}");

    m2.write("/root/other.db", include_bytes!("../../data/snapshot-3.7.db"));
    let other = "etcdtop snapshot restore other.db --name x --initial-cluster x=http://127.0.0.1:1 --data-dir /var/lib/other";
    let report = m2.try_run(&format!("{other} --confirm x -o json")).expect_code(0).json();
    let running = report["copies"].as_array().unwrap().iter().filter(|row| row["revision"] == 17);
    assert_eq!(running.map(|row| row["place"].as_str().unwrap()).collect_vec(), ["this host", "m1", "m3"]);
    let result = Printed::run(m2, &format!("{copy} --confirm m2"), 0);
    assert!(result.steps()[0].text.starts_with("If you only want a copy"), "{}", result.0);
    result.step("Keep etcd stopped on m1, m3");
    m2.run(&etcdctl(m2, "get key8 --print-value-only | grep value"));
}

#[test]
fn cluster_with_authentication_is_known_to_work() {
    let (cluster, file) = cluster_with_snapshot();
    let [m1, m2, _] = &cluster.hosts;
    m2.run(&format!("{STOP}; {WIPE}"));
    wait_until_healthy(&cluster.hosts[..1]);
    for command in ["user add root:secret", "user grant-role root root", "auth enable"] {
        m1.run(&etcdctl(m1, command));
    }
    let refusal = Printed::run(m1, &restore_in_place(&file, m1), 3).expect_no_stop();
    assert_eq!(refusal.expect("the cluster works").command("On m2, "), "etcdtop diagnose");
    Printed::run(m1, "etcdtop recover quorum", 3).expect("the cluster has a quorum").expect_no_stop();
}

#[test]
fn newer_snapshot_is_named_beside_a_cluster_that_has_started_empty() {
    let (cluster, older) = cluster_with_snapshot();
    let m1 = &cluster.hosts[0];
    m1.run("etcdtop snapshot save /var/backups/newer.db");
    run_on(&cluster.hosts, &format!("{STOP}; {WIPE}"));
    run_on(&cluster.hosts, "systemctl start etcd");
    wait_until_healthy(&cluster.hosts);
    for (directory, code) in [("/var/lib/etcd", 3), ("/var/lib/copy", 0)] {
        let restore = format!("{} --confirm m1", guide_command(&older, m1, ALL, directory));
        Printed::run(m1, &restore, code).expect("has revision 17, and the chosen data has only 6");
    }
}

#[test]
fn member_is_found_after_its_settings_name_the_new_directory() {
    const NEW: &str = "/var/lib/etcd-restore";
    let (cluster, file) = cluster_with_snapshot();
    let m1 = &cluster.hosts[0];
    m1.run(&format!("echo ETCD_DATA_DIR={NEW} >>/etc/default/etcd"));
    let restore = format!("{} --confirm m1", guide_command(&file, m1, ALL, NEW));
    let result = Printed::run(m1, &restore, 0).expect("a quorum on m1, m2, m3");
    assert_eq!(result.command("To use it, first stop etcd on every host"), STOP);
}

#[test]
fn files_of_an_etcd_are_never_a_copy() {
    let cluster = EtcdHosts::start_members(1);
    let m1 = &cluster.hosts[0];
    let file = save_snapshot(m1);
    m1.run(
        "etcd --data-dir /var/lib/test --listen-client-urls http://127.0.0.1:1379 \
           --advertise-client-urls http://127.0.0.1:1379 --listen-peer-urls http://127.0.0.1:1380 \
           </dev/null >/dev/null 2>&1 & echo $! >pid
         until etcdctl --endpoints 127.0.0.1:1379 put a b; do sleep 0.1; done",
    );
    let restore = format!("etcdtop snapshot restore {file} --data-dir /var/lib/test --confirm m1");
    let refusal = Printed::run(m1, &restore, 3).expect("/var/lib/test/restore-ID");
    assert!(!refusal.0.contains("/var/lib/etcd"), "{}", refusal.0);

    m1.run(&format!("kill $(cat pid); flock /var/lib/test/member/snap/db true; {STOP}"));
    Printed::run(m1, &format!("{restore} --wal-dir /var/lib/etcd/member/wal"), 3);
    let report = m1.try_run(&format!("{restore} -o json")).expect_code(0).json();
    m1.run(&format!("find {} -name db | grep .", report["old_data"].as_str().unwrap()));
}

#[test]
fn member_that_was_started_early_does_not_block_the_others() {
    let (cluster, file) = cluster_with_snapshot();
    let [m1, m2, m3] = &cluster.hosts;
    let rollback = Printed::run(m1, &restore_in_place(&file, m1), 3).command(ROLL_BACK);
    m1.run(STOP);
    let result = Printed::run(m1, &format!("{rollback} --confirm m1"), 0);
    m1.run("systemctl start etcd; until (: </dev/tcp/10.77.0.1/2380) 2>/dev/null; do sleep 0.1; done");
    wait_until_healthy(&cluster.hosts[1..]);
    let stop = Printed::run(m2, &result.command("On m2, "), 3).command("On every host");
    run_on(&cluster.hosts, &stop);
    restore_others(&cluster, &result);
    run_on(&cluster.hosts, "systemctl start etcd");
    expect_keys(std::slice::from_ref(m3), 5);
}

#[test]
fn learner_is_stopped_and_does_not_become_a_voter() {
    let cluster = EtcdHosts::start();
    let [m1, m2, m3] = &cluster.hosts;
    m3.run(&format!("{STOP}; {WIPE}; echo ETCD_INITIAL_CLUSTER_STATE=existing >>/etc/default/etcd"));
    wait_until_healthy(&cluster.hosts[..2]);
    // etcd refuses a change of the members until they have been connected for 5 s.
    let remove =
        etcdctl(m1, &format!("member remove $({} | grep m3 | cut -d, -f1)", etcdctl(m1, "member list")));
    wait_for("the removal", || m1.try_run(&remove).into_result());
    let add = etcdctl(m1, "member add m3 --learner --peer-urls https://10.77.0.3:2380");
    wait_for("the new learner", || m1.try_run(&add).into_result());
    m3.run("systemctl start etcd");
    wait_for("its start", || m1.try_run(&etcdctl(m1, "member list | grep ', started, m3,'")).into_result());
    let file = save_snapshot(m1);
    m1.copy_to(m2, &file);
    let restore = format!("etcdtop snapshot restore {file} --name m1 --data-dir /var/lib/etcd");
    let rollback = Printed::run(m1, &restore, 3).command(ROLL_BACK);
    assert!(!rollback.contains("m3="), "{rollback}");
    Printed::run(m1, &rollback, 3).step("On m3, stop");
}
