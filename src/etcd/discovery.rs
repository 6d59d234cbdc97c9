//! `--discovery-srv`: endpoints from DNS SRV records, as etcd defines them for clients.

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::RData;
use itertools::Itertools;
use std::time::Duration;
use thiserror::Error;
use tokio::time::timeout;

use crate::config::Settings;
use crate::model::Endpoint;
use crate::model::text::printable;

/// `--discovery-srv` found no endpoint. The text is safe to print.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct DiscoveryError(pub String);

/// Returns the SRV names, the one for TLS first, as in etcdctl.
fn names(domain: &str, service_name: Option<&str>) -> [String; 2] {
    let suffix = service_name.filter(|n| !n.is_empty()).map_or_default(|n| format!("-{n}"));
    let domain = domain.trim_end_matches('.');
    [format!("_etcd-client-ssl{suffix}._tcp.{domain}."), format!("_etcd-client{suffix}._tcp.{domain}.")]
}

/// Returns the endpoints that are set, or those from SRV records. Fails if DNS fails or has no such record.
pub async fn endpoints(settings: &Settings) -> Result<Vec<Endpoint>, DiscoveryError> {
    let domain = match &settings.discovery_srv {
        Some(domain) if settings.endpoints.value.is_empty() => domain,
        _ => return Ok(settings.endpoints.value.clone()),
    };
    let resolver = TokioResolver::builder_tokio().and_then(hickory_resolver::ResolverBuilder::build);
    let resolver = resolver.map_err(|e| {
        DiscoveryError(format!(
            "--discovery-srv: the resolver of this host cannot be used: {e}; use --endpoints"
        ))
    })?;
    let service_name = settings.discovery_srv_name.as_ref().map(|n| n.value.as_str());
    discover(&resolver, &domain.value, service_name, settings.dial_timeout.value).await
}

/// Looks the endpoints of `domain` up, in the order of their priority: https for those of `_etcd-client-ssl`.
/// Only a domain without that record is asked for `_etcd-client`, whose endpoints are http: a cluster with
/// TLS is never left for plain http.
async fn discover(
    resolver: &TokioResolver,
    domain: &str,
    service_name: Option<&str>,
    limit: Duration,
) -> Result<Vec<Endpoint>, DiscoveryError> {
    let asked = names(domain, service_name);
    let mut reason = "they have no target";
    for (name, scheme) in asked.iter().zip(["https", "http"]) {
        match timeout(limit, resolver.srv_lookup(name.as_str())).await {
            Ok(Ok(reply)) => {
                let targets = reply.answers().iter().filter_map(|r| match &r.data {
                    RData::SRV(srv) => Some((srv.priority, srv.target.to_utf8(), srv.port)),
                    _ => None,
                });
                let urls = targets
                    .sorted()
                    .map(|(_, host, port)| format!("{scheme}://{}:{port}", host.trim_end_matches('.')));
                let found: Vec<_> = urls.filter_map(|url| Endpoint::parse(&url).ok()).collect();
                if !found.is_empty() {
                    return Ok(found);
                }
            }
            // The message of the library contains Rust type names.
            Ok(Err(e)) if e.is_no_records_found() => reason = "there is no such record",
            // The record for TLS may exist although this query failed.
            Ok(Err(e)) => return Err(no_record(domain, &asked, &e.to_string())),
            Err(_) => return Err(no_record(domain, &asked, "no response from the resolver")),
        }
    }
    Err(no_record(domain, &asked, reason))
}

fn no_record(domain: &str, [tls, plain]: &[String; 2], reason: &str) -> DiscoveryError {
    let [domain, tls, plain, reason] = [domain, tls, plain, reason].map(printable);
    DiscoveryError(format!(
        "--discovery-srv {domain}: no SRV record {tls} or {plain}: {reason}; create one, or use --endpoints"
    ))
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use hickory_resolver::config::{ConnectionConfig, NameServerConfig, ResolverConfig};
    use hickory_resolver::net::runtime::TokioRuntimeProvider;
    use hickory_resolver::proto::op::{Message, OpCode, ResponseCode};
    use hickory_resolver::proto::rr::rdata::SRV;
    use hickory_resolver::proto::rr::{Name, Record};
    use tokio::net::UdpSocket;

    use super::*;

    #[test]
    fn srv_names_match_the_etcd_documentation() {
        assert_eq!(
            names("example.com.", None),
            ["_etcd-client-ssl._tcp.example.com.", "_etcd-client._tcp.example.com."]
        );
        assert_eq!(names("example.com", Some("a"))[0], "_etcd-client-ssl-a._tcp.example.com.");
    }

    /// An answer has priority, host and port for each target. With `None`, the name server fails.
    type SrvAnswer = (&'static str, Option<&'static [(u16, &'static str, u16)]>);

    /// Returns a resolver with its own name server on loopback.
    async fn resolver(known: &'static [SrvAnswer]) -> TokioResolver {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let port = socket.local_addr().unwrap().port();
        tokio::spawn(async move {
            let mut bytes = [0; 2048];
            while let Ok((n, from)) = socket.recv_from(&mut bytes).await {
                let question = Message::from_vec(&bytes[..n]).unwrap();
                let query = question.queries[0].clone();
                let answer = known.iter().find(|(name, _)| query.name().to_string() == *name);
                let code = match answer {
                    None => ResponseCode::NXDomain,
                    Some((_, None)) => ResponseCode::ServFail,
                    Some(_) => ResponseCode::NoError,
                };
                let mut reply = Message::error_msg(question.metadata.id, OpCode::Query, code);
                reply.add_query(query.clone());
                for (priority, host, port) in answer.and_then(|(_, targets)| *targets).unwrap_or_default() {
                    let target = Name::from_ascii(host).unwrap();
                    let srv = RData::SRV(SRV::new(*priority, 0, *port, target));
                    reply.add_answer(Record::from_rdata(query.name().clone(), 60, srv));
                }
                socket.send_to(&reply.to_vec().unwrap(), from).await.unwrap();
            }
        });
        let mut udp = ConnectionConfig::udp();
        udp.port = port;
        let server = NameServerConfig::new(IpAddr::V4(Ipv4Addr::LOCALHOST), true, vec![udp]);
        let config = ResolverConfig::from_parts(None, vec![], vec![server]);
        TokioResolver::builder_with_config(config, TokioRuntimeProvider::default()).build().unwrap()
    }

    #[tokio::test]
    async fn srv_records_are_sorted_by_priority() {
        const TARGETS: &[(u16, &str, u16)] = &[(20, "m2.example.com.", 2379), (10, "m1.example.com.", 12379)];
        let resolver = resolver(&[("_etcd-client-ssl._tcp.example.com.", Some(TARGETS))]).await;
        let found = discover(&resolver, "example.com", None, Duration::from_secs(10)).await.unwrap();
        let found: Vec<_> = found.iter().map(Endpoint::raw).collect();
        assert_eq!(found, ["https://m1.example.com:12379", "https://m2.example.com:2379"]);
    }

    #[tokio::test]
    async fn records_without_tls_give_http_endpoints() {
        let resolver =
            resolver(&[("_etcd-client-a._tcp.example.com.", Some(&[(1, "m1.example.com.", 2379)]))]).await;
        let found = discover(&resolver, "example.com.", Some("a"), Duration::from_secs(10)).await.unwrap();
        assert_eq!(found[0].raw(), "http://m1.example.com:2379");
    }

    #[tokio::test]
    async fn records_without_tls_are_ignored_if_tls_records_may_exist() {
        const PLAIN: SrvAnswer = ("_etcd-client._tcp.example.com.", Some(&[(1, "m1.example.com.", 2379)]));
        const BOTH: &[SrvAnswer] =
            &[("_etcd-client-ssl._tcp.example.com.", Some(&[(9, "m1.example.com.", 2381)])), PLAIN];
        let found =
            discover(&resolver(BOTH).await, "example.com", None, Duration::from_secs(10)).await.unwrap();
        let found: Vec<_> = found.iter().map(Endpoint::raw).collect();
        assert_eq!(found, ["https://m1.example.com:2381"]);
        let failing = resolver(&[("_etcd-client-ssl._tcp.example.com.", None), PLAIN]).await;
        assert!(discover(&failing, "example.com", None, Duration::from_secs(10)).await.is_err());
    }

    #[tokio::test]
    async fn missing_records_error_names_both_queries_and_the_solution() {
        let resolver = resolver(&[]).await;
        let said =
            discover(&resolver, "example.com", None, Duration::from_secs(10)).await.unwrap_err().to_string();
        for word in ["_etcd-client-ssl._tcp.example.com.", "_etcd-client._tcp.example.com.", "--endpoints"] {
            assert!(said.contains(word), "{said}");
        }
    }
}
