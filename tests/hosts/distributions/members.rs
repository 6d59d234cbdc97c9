//! Servers of k3s, RKE2 and k0s join with the steps that etcdtop prints.

use super::{Distribution, DistributionHosts, wait_until_healthy};
use crate::host::Host;
use crate::incidents::Diagnosis;
use crate::terminal::HostTerminal;
use crate::wait_for;

const WAITING: &str = "has not added a member";
const JOINED: &str = "has joined, and is a healthy voter";

fn wait_for_text(host: &Host, text: &str) -> String {
    wait_for(text, || {
        let log = host.run("cat /var/log/plan.log");
        if log.contains(text) { Ok(log) } else { Err(log) }
    })
}

/// Confirms the plan, and leaves it running.
fn start(host: &Host, command: &str) {
    let refusal = host.try_run(&format!("{command} --confirm '?'")).expect_code(3).err;
    let name = refusal.rsplit('"').nth(1).unwrap_or_else(|| panic!("{refusal}"));
    host.run(&format!(
        ": >/var/log/plan.log
         (set +e; {command} --confirm {name} & echo $! >pid; wait $!; echo exit code $?) </dev/null >>/var/log/plan.log 2>&1 &"
    ));
}

/// Returns the commands of the first guide in the text: stop, move the data, set the server, start.
fn steps(text: &str, distribution: Distribution) -> [String; 4] {
    let find = |start: &str| {
        let line = text.lines().map(str::trim).find(|line| line.starts_with(start));
        line.unwrap_or_else(|| panic!("no {start} in {text}")).to_owned()
    };
    let config = format!("/etc/rancher/{}/config.yaml", distribution.name());
    assert!(text.contains(&config) && !text.contains("--initial-cluster"), "{text}");
    let set_server = format!("sed -i /^server:/d {config}; echo {} >>{config}", find("server:"));
    [find(&distribution.stop_command()), find("test ! -e"), set_server, find("systemctl start")]
}

fn expect_joined(runner: &Host, new: &Host) {
    let log = wait_for_text(runner, "exit code");
    assert!(log.contains(JOINED) && log.contains("exit code 0"), "{log}");
    assert_eq!(new.run("ctl get key --print-value-only"), "kept");
}

/// Stops the server if the diagnosis says so, and returns the command that replaces it.
fn diagnose(host: &Host, distribution: Distribution) -> String {
    let found = Diagnosis::new(host.try_run("etcdtop diagnose --for 0s -o json").json());
    assert!(found.command.contains("member replace"), "{:#}", found.report);
    if found.next.contains(&distribution.stop_command()) {
        host.run(&distribution.stop_command());
    }
    found.command
}

fn damage_db(host: &Host, distribution: Distribution) {
    let (stop, data) = (distribution.stop_command(), distribution.data_dir());
    host.run(&format!("{stop}; dd if=/dev/zero of={data}/member/snap/db bs=4k count=2 conv=notrunc"));
    host.run(&format!("rm -f /var/log/*.exits; systemctl start {}", distribution.service()));
    wait_for("the second crash", || host.try_run("sed -n 2p /var/log/*.exits | grep .").into_result());
}

/// The cluster grows from one server, as a real one does. So that server gets the same cluster id when it starts empty.
#[test]
fn first_server_of_k3s_joins_again_after_it_has_lost_its_data() {
    let k3s = Distribution::K3s;
    let cluster = DistributionHosts::start_members(k3s, 1);
    let [m1, m2, m3] = &cluster.hosts;
    m1.run("ctl put key kept");
    for new in [m2, m3] {
        start(m1, &format!("etcdtop member add {} --peer-urls https://{}:2380", new.name, new.address));
        new.run(&steps(&wait_for_text(m1, WAITING), k3s).join("\n"));
        expect_joined(m1, new);
    }
    m1.run(&format!("etcdtop status; systemctl stop k3s; rm -r {}", k3s.data_dir()));
    wait_until_healthy(&cluster.hosts[1..]);
    start(m1, &diagnose(m1, k3s));
    let steps = steps(&wait_for_text(m1, WAITING), k3s);
    // The user forgets the line with the server.
    m1.run(&steps[3]);
    wait_for_text(m1, "runs a separate cluster");
    m1.run(&steps.join("\n"));
    expect_joined(m1, m1);
}

#[test]
fn replacement_of_a_server_of_rke2_resumes_and_can_be_repeated() {
    let rke2 = Distribution::Rke2;
    let cluster = DistributionHosts::start(rke2);
    let m3 = &cluster.hosts[2];
    m3.run("ctl put key kept");
    damage_db(m3, rke2);
    wait_until_healthy(&cluster.hosts[..2]);
    let command = diagnose(m3, rke2);
    start(m3, &command);
    wait_for_text(m3, WAITING);
    m3.run("kill $(cat pid)");
    wait_for_text(m3, "exit code");
    start(m3, &command);
    m3.run(&steps(&wait_for_text(m3, WAITING), rke2).join("\n"));
    expect_joined(m3, m3);
    m3.run(&format!("test -e {}.old/member/snap/db", rke2.data_dir()));

    m3.run(&format!("rke2-killall.sh; rm -r {}/member", rke2.data_dir()));
    start(m3, &diagnose(m3, rke2));
    m3.run(&steps(&wait_for_text(m3, WAITING), rke2).join("\n"));
    expect_joined(m3, m3);
}

#[test]
fn dashboard_replaces_a_server_of_k3s() {
    let k3s = Distribution::K3s;
    let cluster = DistributionHosts::start(k3s);
    let [m1, _, m3] = &cluster.hosts;
    let id = m1.run("ctl put key kept >/dev/null; ctl member list | grep m3- | cut -d, -f1");
    damage_db(m3, k3s);
    wait_until_healthy(&cluster.hosts[..2]);
    let plan = m3.run(&format!("{} --dry-run 2>&1", diagnose(m3, k3s)));
    let terminal = HostTerminal::start(m1, "etcdtop");
    terminal.wait("m3-5e1f0a7c");
    terminal.type_text("GM");
    terminal.wait("remove member m3");
    terminal.confirm(&id);
    terminal.wait(WAITING);
    terminal.wait("systemctl start k3s");
    m3.run(&steps(&plan, k3s).join("\n"));
    terminal.wait(JOINED);
    assert_eq!(m3.run("ctl get key --print-value-only"), "kept");
}

/// No controller can reach the client port of another one. The test adds the member, as k0s does with a token.
#[test]
fn controller_of_k0s_is_replaced_only_if_it_is_down() {
    let k0s = Distribution::K0s;
    let cluster = DistributionHosts::start(k0s);
    let [m1, _, m3] = &cluster.hosts;
    m1.run("ctl put key kept");
    m1.try_run("etcdtop member replace m3 --dry-run").expect_code(3);
    m3.run(&format!("etcdtop diagnose --for 0s || true; k0s stop; rm -r {}/member", k0s.data_dir()));
    wait_until_healthy(&cluster.hosts[..2]);
    start(m1, &diagnose(m3, k0s));
    assert!(wait_for_text(m1, WAITING).contains("k0s token create"));
    let add = "ctl member add m3 --peer-urls https://10.77.0.3:2380 | sed -n 's/^ETCD_INITIAL_CLUSTER=//p'";
    let members = wait_for("the addition", || m1.try_run(add).into_result());
    m3.run(&format!("echo {members} >/run/initial-cluster; touch /run/joins; k0s start"));
    let log = wait_for_text(m1, "exit code");
    assert!(log.contains("m3 has joined as a voter") && log.contains("exit code 0"), "{log}");
    assert_eq!(m3.run("ctl get key --print-value-only"), "kept");
}
