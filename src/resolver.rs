//! Finds the addresses of a host name.
//!
//! A static program must not ask glibc. For each source in `/etc/nsswitch.conf`, glibc loads a library of the
//! host, and a library of another glibc version can crash the program. So a static etcdtop reads `/etc/hosts`
//! and asks DNS itself, as etcdctl does.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hickory_resolver::config::{LookupIpStrategy, NameServerConfig, ResolverConfig, ResolverOpts};
use hickory_resolver::lookup::Lookup;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::op::Query;
use hickory_resolver::proto::rr::{Name, RecordType};
use hickory_resolver::system_conf::read_system_conf;
use hickory_resolver::{Hosts, TokioResolver};
use tokio::time::{sleep, timeout};

use crate::os::files;
use crate::os::task::spawn_blocking;

/// etcdtop waits this long before it also asks the next name server, because the first one may know internal
/// names. The answer of the second server must still arrive within the default `--dial-timeout` of 2 s.
const NEXT_SERVER_DELAY: Duration = Duration::from_secs(1);
/// A lookup ends after this time.
/// Until then it keeps its thread and its sockets, even if the caller has stopped waiting.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the addresses of a name or an IP address, in the order in which to try them.
/// The lookup of a name blocks the thread.
pub fn resolve_blocking(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let addresses = match host.parse() {
        Ok(address) => vec![address],
        Err(_) if cfg!(target_feature = "crt-static") => resolve_without_glibc(host)?,
        Err(_) => return Ok((host, port).to_socket_addrs()?.collect()),
    };
    Ok(addresses.into_iter().map(|address| SocketAddr::new(address, port)).collect())
}

/// Does the same as [`resolve_blocking`], and uses another thread for the lookup of a name.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    let host = host.to_owned();
    spawn_blocking(move || resolve_blocking(&host, port)).await?
}

/// Reads the files again for each lookup, because the user can correct them while the dashboard is open.
fn resolve_without_glibc(host: &str) -> io::Result<Vec<IpAddr>> {
    let name = Name::from_str_relaxed(host).map_err(io::Error::other)?;
    let mut hosts = Hosts::default();
    let file = files::read("/etc/hosts").unwrap_or_default();
    // The library rejects the whole file if a comment is not UTF-8.
    hosts.read_hosts_conf(String::from_utf8_lossy(&file).as_bytes())?;
    // The library would try each search domain first, which takes long while DNS is down.
    let listed = listed_addresses(&hosts, &name);
    if !listed.is_empty() {
        return Ok(listed);
    }
    // Without a name server in resolv.conf, glibc asks this host.
    let (config, mut options) = read_system_conf().unwrap_or_else(|_| {
        let local = NameServerConfig::udp_and_tcp(Ipv4Addr::LOCALHOST.into());
        (ResolverConfig::from_parts(None, Vec::new(), vec![local]), ResolverOpts::default())
    });
    options.ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
    // The library repeats a UDP query within one attempt.
    options.attempts = 0;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let found =
        runtime.block_on(async { timeout(LOOKUP_TIMEOUT, ask_servers(&name, config, &options)).await });
    found.unwrap_or_else(|_| Err(io::Error::other("the name server does not respond")))
}

/// Each server gets its own resolver, because the library does not ask the next one after a timeout, SERVFAIL
/// or REFUSED.
async fn ask_servers(name: &Name, config: ResolverConfig, options: &ResolverOpts) -> io::Result<Vec<IpAddr>> {
    let (domain, search, servers) = config.into_parts();
    // The library would try the domain of this host before the search list, and could find another cluster
    // than etcdctl.
    let domain = if search.is_empty() { domain } else { None };
    let mut answers = FuturesUnordered::new();
    for (position, server) in (0_u32..).zip(servers) {
        let config = ResolverConfig::from_parts(domain.clone(), search.clone(), vec![server]);
        let builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
        answers.push(async move {
            sleep(NEXT_SERVER_DELAY * position).await;
            let found =
                async { builder.with_options(options.clone()).build()?.lookup_ip(name.clone()).await };
            (position, found.await)
        });
    }
    let mut error = unknown_name();
    while let Some((position, answer)) = answers.next().await {
        error = match answer {
            Ok(found) => return Ok(found.iter().collect()),
            Err(e) if e.is_no_records_found() && position == 0 => return Err(unknown_name()),
            Err(e) if e.is_no_records_found() => unknown_name(),
            Err(e) => io::Error::other(format!("the name server has failed: {e}")),
        };
    }
    Err(error)
}

/// The message of the library contains Rust type names.
fn unknown_name() -> io::Error {
    io::Error::other("the name is unknown")
}

fn listed_addresses(hosts: &Hosts, name: &Name) -> Vec<IpAddr> {
    let queries = [RecordType::A, RecordType::AAAA].map(|kind| Query::query(name.clone(), kind));
    let found: Vec<_> = queries.iter().filter_map(|query| hosts.lookup_static_host(query)).collect();
    found.iter().flat_map(Lookup::answers).filter_map(|record| record.data.ip_addr()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_file_gives_all_addresses_and_ignores_case() {
        let mut hosts = Hosts::default();
        hosts.read_hosts_conf(&b"fd00::1 m1\n10.0.0.1 m1.example M1 # first\n10.0.0.2 m2\n"[..]).unwrap();
        for (name, expected) in [("M1", "[10.0.0.1, fd00::1]"), ("m1.example.", "[10.0.0.1]"), ("m3", "[]")] {
            let found = listed_addresses(&hosts, &Name::from_str_relaxed(name).unwrap());
            assert_eq!(format!("{found:?}"), expected, "{name}");
        }
    }

    #[test]
    fn localhost_is_found_without_glibc() {
        assert!(resolve_without_glibc("localhost").unwrap().contains(&Ipv4Addr::LOCALHOST.into()));
    }
}
