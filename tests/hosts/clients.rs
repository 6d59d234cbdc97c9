//! The Load screen with clients in another network than their member.

use crate::etcd_hosts::{EtcdHosts, etcdctl};
use crate::host::Host;
use crate::terminal::HostTerminal;
use crate::trust::processes::DockerCgroup;
use crate::wait_for;

/// Returns the pid.
fn start(host: &Host, command: &str) -> String {
    host.run(&format!("{command} </dev/null >>/var/log/others.log 2>&1 & echo $!"))
}

fn open_load<'a>(host: &'a Host, command: &str) -> HostTerminal<'a> {
    let terminal = HostTerminal::start(host, command);
    terminal.wait("leader m");
    terminal.type_text("3");
    terminal.wait("this etcdtop");
    terminal
}

#[test]
#[ignore = "make test-all: screen"]
fn client_on_another_host_is_shown_by_its_address() {
    let cluster = EtcdHosts::start_members(1);
    let [m1, m2, _] = &cluster.hosts;
    m2.write("/etc/etcd/ca.crt", &cluster.authority.pem);
    cluster.authority.issue(m2, "/etc/etcd/server");
    let terminal = open_load(m1, "etcdtop");
    assert!(!terminal.screen().contains(&m2.address));
    start(m2, &etcdctl(m1, "watch key"));
    terminal.wait(&format!("{}  ", m2.address));
}

#[test]
#[ignore = "make test-all: screen"]
fn member_with_its_own_network_has_clients_inside_and_on_the_host() {
    const URL: &str = "http://10.88.0.2:2379";
    let cluster = EtcdHosts::start_members(0);
    let host = &cluster.hosts[0];
    let urls = format!(
        "--listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls={URL} \
         --listen-peer-urls=http://0.0.0.0:2380 --initial-advertise-peer-urls=http://10.88.0.2:2380"
    );
    let _cgroup = DockerCgroup::new(host);
    let container = format!("{}; container --net", DockerCgroup::ENTER);
    start(host, &format!("{container} etcd --name=m1 --data-dir=/tmp/m1 --unsafe-no-fsync {urls}"));
    let pid = wait_for("etcd", || host.try_run("pgrep -x etcd").into_result());
    let inside = format!("nsenter --net --target {pid}");
    host.run(&format!(
        "ip link add outer type veth peer name inner netns {pid}
         ip address add 10.88.0.1/24 dev outer; ip link set outer up
         {inside} sh -ec 'ip address add 10.88.0.2/24 dev inner; ip link set inner up; ip link set lo up'"
    ));
    let etcdctl = format!("etcdctl --endpoints {URL}");
    wait_for("a healthy member", || host.try_run(&format!("{etcdctl} endpoint health")).into_result());
    let terminal = open_load(host, &format!("etcdtop --endpoints {URL}"));
    for prefix in ["", &inside] {
        let client = start(host, &format!("{prefix} {etcdctl} watch key"));
        terminal.wait(&format!("etcdctl (pid {client})"));
    }
}
