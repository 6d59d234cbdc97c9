//! Shell commands that show what a failed connection cannot: routes, listeners and firewalls.

use std::net::IpAddr;

use itertools::Itertools;

use super::change::{Change, harmless};
use super::next_step::NextStep;
use crate::model::Endpoint;
use crate::model::text::shell_quoted;

const LIST_FIREWALL: &str = "nft list ruleset; iptables-save";

/// Gives the last step the commands that show the way to `url`, and adds the repair.
/// A socket file or a pod has none.
pub(crate) fn with_route_test(step: NextStep, url: Option<&Endpoint>) -> NextStep {
    let Some(url) = url.filter(|url| has_route(url)) else { return step };
    let look_up = if url.host().parse::<IpAddr>().is_ok() { "ip route get" } else { "getent hosts" };
    let host = shell_quoted(url.host());
    step.by_shell(format!("{look_up} {host}; ping -c 3 {host}"))
        .then(Change::new("correct it").only_if("if the address or the route is wrong"))
}

/// Returns the repair of the likeliest cause of a host that gives no reply.
pub(crate) fn power_advice() -> NextStep {
    Change::new("start it").only_if("if its host is off")
}

/// Returns one step with the look and the repair for a member that runs, and has these client and peer URLs.
/// There is none for a socket file or a pod.
pub(crate) fn unblock_advice(urls: &[Endpoint]) -> NextStep {
    let ports = urls.iter().filter(|url| has_route(url)).filter_map(Endpoint::tcp_port).unique().join(" or ");
    if ports.is_empty() {
        return NextStep::default();
    }
    let has_name = urls.iter().any(|url| url.host().parse::<IpAddr>().is_err());
    let causes = if has_name { "DNS name, route or firewall" } else { "route or firewall" };
    Change::new(format!("correct the {causes} for port {ports}"))
        .by_shell(LIST_FIREWALL)
        .only_if("if etcd runs there and stays unreachable")
}

fn has_route(url: &Endpoint) -> bool {
    url.tcp_port().is_some() && !url.is_pod()
}

pub(crate) fn name_advice<'a>(urls: impl IntoIterator<Item = &'a Endpoint>) -> NextStep {
    let mut hosts: Vec<_> = urls.into_iter().map(|url| shell_quoted(url.host())).collect();
    hosts.sort();
    hosts.dedup();
    harmless!("see what the name resolves to").by_shell(format!("getent hosts {}", hosts.join(" ")))
}

/// The step is for the host of `url`.
pub(crate) fn listener_advice(url: &Endpoint) -> NextStep {
    match url.tcp_port() {
        Some(port) => harmless!("see which program listens at port {port}")
            .by_shell(format!("ss -ltnp 'sport = :{port}'")),
        None => harmless!("see which program listens at the socket").by_shell("ss -lxp"),
    }
}

pub(crate) fn open_port_advice(ports: &str) -> NextStep {
    let open = Change::new(format!("open the peer port {ports} in the firewalls between all members"));
    harmless!("list the firewall rules of both hosts")
        .by_shell(LIST_FIREWALL)
        .then(open.only_if("if a firewall blocks it"))
}

/// The command sends packets of the size `mtu`, which no router may split.
pub(crate) fn mtu_advice(mtu: u32, peer: &Endpoint) -> NextStep {
    // A name can lead to IPv6, which has the larger header.
    let headers = if peer.host().parse::<std::net::Ipv4Addr>().is_ok() { 28 } else { 48 };
    let size = mtu.saturating_sub(headers);
    harmless!("check that the whole path carries this host's MTU of {mtu}")
        .by_shell(format!("ping -c 3 -M do -s {size} {}", shell_quoted(peer.host())))
        .then(Change::new("lower the MTU of the hosts, or raise that of the path").only_if("if it does not"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_have_the_address_of_the_url() {
        for (url, route, port, size) in [
            ("https://10.0.0.2:2380", "ip route get 10.0.0.2; ping -c 3 10.0.0.2", 2380, 1472),
            ("https://[fd00::2]:2379", "ip route get fd00::2; ping -c 3 fd00::2", 2379, 1452),
            ("http://m2.example:12379", "getent hosts m2.example; ping -c 3 m2.example", 12379, 1452),
        ] {
            let url = Endpoint::parse(url).unwrap();
            assert_eq!(with_route_test(harmless!("check it"), Some(&url)).commands(), [route]);
            assert_eq!(listener_advice(&url).commands(), [format!("ss -ltnp 'sport = :{port}'")]);
            assert_eq!(
                mtu_advice(1500, &url).commands(),
                [format!("ping -c 3 -M do -s {size} {}", url.host())]
            );
        }
    }

    #[test]
    fn pod_and_socket_have_no_route() {
        for url in ["pod/etcd-1:2379", "unix:///run/etcd.sock"] {
            let url = Endpoint::parse(url).unwrap();
            assert_eq!(with_route_test(harmless!("check it"), Some(&url)).commands(), [""; 0], "{url}");
            assert_eq!(unblock_advice(&[url]).steps(), []);
        }
    }
}
