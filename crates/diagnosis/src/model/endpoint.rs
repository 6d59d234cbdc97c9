//! Client endpoints of members, as the user typed them or as etcd advertises them.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thiserror::Error;
use url::{Host, Url};

use super::text::{UntrustedText, printable};

/// Port of an endpoint that names none.
pub const DEFAULT_CLIENT_PORT: u16 = 2379;

/// Address at which a member serves clients.
/// Displayed as it was typed, and compared by scheme, host and port.
#[derive(Clone, Debug)]
pub struct Endpoint {
    text: String,
    transport: Transport,
    address: Address,
}

/// What the scheme of an endpoint says about TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Transport {
    /// No scheme was typed. As in etcdctl, TLS is used if TLS is configured.
    Unspecified,
    Plain,
    Tls,
}

/// An endpoint without its scheme.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Address {
    /// IPv6 addresses have no brackets here.
    Tcp {
        host: String,
        port: u16,
    },
    Unix(String),
    /// Only kubectl reaches this port of a Kubernetes pod. The text is `pod/NAME:PORT`.
    Pod {
        name: String,
        port: u16,
    },
}

/// A text that is not an endpoint. `text` has no password or token.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("endpoint \"{}\": {}", printable(.text), self.advice())]
pub struct EndpointError {
    pub text: String,
    pub reason: String,
}

/// Hides the parts of a URL that can have a password or a token: all before the last `@`, and all after the
/// first `?` or `#`. The text need not be a valid URL, because a password may contain any character.
pub fn without_secrets(url: &str) -> String {
    let start = url.rfind('@');
    let end = url.find(['?', '#']).map(|at| at + 1);
    let public = url.get(start.unwrap_or(0)..end.unwrap_or(url.len())).unwrap_or_default();
    let [before, after] = [start, end].map(|cut| cut.map_or("", |_| "***"));
    format!("{before}{public}{after}")
}

impl EndpointError {
    fn new(text: &str, reason: &str) -> Self {
        let reason = if text.contains('@') {
            "user and password are not allowed here; use --user and the prompt, or password_file"
        } else {
            reason
        };
        Self { text: without_secrets(text), reason: reason.to_owned() }
    }

    /// Returns the reason and the accepted forms, without the text itself.
    pub fn advice(&self) -> String {
        format!("{}; write it as host:port, http://host:port or https://host:port", self.reason)
    }
}

impl Endpoint {
    /// Fails if the text is no address of a member.
    /// A missing port becomes 2379, whereas etcdctl fails without a port.
    pub fn parse(text: &str) -> Result<Self, EndpointError> {
        let text = text.trim();
        Self::parse_trimmed(text).map_err(|reason| EndpointError::new(text, &reason))
    }

    fn parse_trimmed(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("it is empty".into());
        }
        for (scheme, transport) in
            [("unix://", Transport::Plain), ("unixs://", Transport::Tls), ("unix:", Transport::Plain)]
        {
            if let Some(path) = text.strip_prefix(scheme) {
                if path.is_empty() {
                    return Err("the socket's path is missing".into());
                }
                let address = Address::Unix(path.to_owned());
                return Ok(Self { text: text.to_owned(), transport, address });
            }
        }
        if let Some(pod) = text.strip_prefix("pod/") {
            return Self::parse_pod(pod).ok_or_else(|| "it is not the name and the port of a pod".into());
        }
        if text.contains(char::is_whitespace) {
            return Err("it has a space or a line break: separate endpoints with commas".into());
        }
        let (transport, url) = match text.split_once("://") {
            Some(("http", _)) => (Transport::Plain, Url::parse(text)),
            Some(("https", _)) => (Transport::Tls, Url::parse(text)),
            Some((scheme, rest)) if scheme != scheme.to_ascii_lowercase() => {
                return Self::parse_trimmed(&format!("{}://{rest}", scheme.to_ascii_lowercase()));
            }
            Some(_) => return Err("unknown scheme".into()),
            None => (Transport::Unspecified, Url::parse(&format!("http://{text}"))),
        };
        let url = url.map_err(|e| e.to_string())?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err("it has a user".into());
        }
        if !matches!(url.path(), "" | "/") || url.query().is_some() || url.fragment().is_some() {
            return Err("it has a path or a query; an endpoint has only host and port".into());
        }
        let host = match url.host() {
            Some(Host::Domain(name)) => name.to_owned(),
            Some(Host::Ipv4(ip)) => ip.to_string(),
            Some(Host::Ipv6(ip)) => ip.to_string(),
            None => return Err("the host is missing".into()),
        };
        // `Url` drops the default port of a scheme, so an explicit `:80` or `:443` must be found in the text.
        let scheme_port = if transport == Transport::Tls { 443 } else { 80 };
        let has_scheme_port = text.trim_end_matches('/').ends_with(&format!(":{scheme_port}"));
        let port = url.port().unwrap_or(if has_scheme_port { scheme_port } else { DEFAULT_CLIENT_PORT });
        if port == 0 {
            return Err("port 0 is not a valid port".into());
        }
        Ok(Self { text: text.to_owned(), transport, address: Address::Tcp { host, port } })
    }

    /// Reads `NAME:PORT`.
    fn parse_pod(text: &str) -> Option<Self> {
        let (name, port) = text.split_once(':')?;
        let port = port.parse().ok()?;
        let is_name =
            !name.is_empty() && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'));
        is_name.then(|| Self::pod(name, port))
    }

    /// Returns the endpoint `pod/NAME:PORT`, without a scheme. Does not check the name.
    pub fn pod(name: &str, port: u16) -> Self {
        let address = Address::Pod { name: name.to_owned(), port };
        Self { text: format!("pod/{name}:{port}"), transport: Transport::Unspecified, address }
    }

    /// Returns the endpoint with this scheme and this port in a pod. The result is `None` for a Unix socket.
    pub fn in_pod(&self, name: &str) -> Option<Self> {
        let Address::Tcp { port, .. } = self.address else { return None };
        Some(Self { transport: self.transport, ..Self::pod(name, port) })
    }

    /// Returns whether only kubectl reaches it.
    pub const fn is_pod(&self) -> bool {
        matches!(self.address, Address::Pod { .. })
    }

    /// Reads a comma-separated list, as in `--endpoints`. Empty parts are ignored.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, EndpointError> {
        let parts = text.split(',').filter(|part| !part.trim().is_empty());
        // A password may contain a comma. Then the error would print a part of it.
        let all: Result<_, _> = parts.map(Self::parse).collect();
        all.map_err(|e| if text.contains('@') { EndpointError::new(text.trim(), &e.reason) } else { e })
    }

    pub const fn transport(&self) -> Transport {
        self.transport
    }

    pub const fn address(&self) -> &Address {
        &self.address
    }

    pub const fn tcp_port(&self) -> Option<u16> {
        if let Address::Tcp { port, .. } = self.address { Some(port) } else { None }
    }

    /// Returns a text such as `10.0.0.2:2380`, which is safe to print.
    pub fn host_and_port(&self) -> String {
        let host = super::text::printable(self.host());
        match self.tcp_port() {
            Some(port) if host.contains(':') => format!("[{host}]:{port}"),
            Some(port) => format!("{host}:{port}"),
            None => self.to_string(),
        }
    }

    /// Returns the name or address of the host, the path of a Unix socket, or the name of a pod.
    pub fn host(&self) -> &str {
        match &self.address {
            Address::Tcp { host, .. } | Address::Pod { name: host, .. } => host,
            Address::Unix(path) => path,
        }
    }

    /// Returns true for `localhost`, a loopback address and a Unix socket. Resolves no name.
    pub fn is_loopback(&self) -> bool {
        if self.is_pod() {
            return false;
        }
        matches!(self.address, Address::Unix(_))
            || self.host().eq_ignore_ascii_case("localhost")
            || self.host().parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }

    /// Returns whether this is what etcd advertises if nothing else is configured: port 2379 of whatever host
    /// uses the URL.
    pub fn is_default_client_url(&self) -> bool {
        let is_any = self.host().parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified());
        matches!(self.address, Address::Tcp { port: DEFAULT_CLIENT_PORT, .. })
            && (is_any || self.is_loopback())
    }

    /// Returns the text as it was typed, which is not safe to print.
    pub fn raw(&self) -> &str {
        &self.text
    }

    /// Returns whether both have the same [`Address`], whatever their scheme and spelling.
    pub fn same_address(&self, other: &Self) -> bool {
        self.address == other.address
    }
}

impl PartialEq for Endpoint {
    fn eq(&self, other: &Self) -> bool {
        self.address == other.address && self.transport == other.transport
    }
}

impl Eq for Endpoint {}

impl std::hash::Hash for Endpoint {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.address.hash(state);
        self.transport.hash(state);
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&printable(&self.text))
    }
}

impl Serialize for Endpoint {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Endpoint {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(d)?).map_err(serde::de::Error::custom)
    }
}

/// Returns the URLs that are valid endpoints.
pub fn parse_urls(urls: &[UntrustedText]) -> Vec<Endpoint> {
    urls.iter().filter_map(|url| Endpoint::parse(url.raw()).ok()).collect()
}

/// Returns `false` for a text that is not a URL.
pub fn is_loopback_url(url: &UntrustedText) -> bool {
    Endpoint::parse(url.raw()).is_ok_and(|url| url.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn scheme_has_any_case_and_a_list_needs_commas() {
        assert_eq!(Endpoint::parse("HTTPS://a:1").unwrap().to_string(), "https://a:1");
        for list in ["a:1 b:1", "http://a:1\nhttp://b:1"] {
            assert!(Endpoint::parse(list).unwrap_err().reason.contains("commas"), "{list}");
        }
    }

    #[test]
    fn usual_endpoint_forms_are_parsed() {
        for (text, host, port, transport) in [
            ("10.0.0.1:2379", "10.0.0.1", 2379, Transport::Unspecified),
            ("localhost", "localhost", 2379, Transport::Unspecified),
            ("http://m1:2379", "m1", 2379, Transport::Plain),
            ("https://m1", "m1", 2379, Transport::Tls),
            ("https://m1:443", "m1", 443, Transport::Tls),
            ("http://m1:80/", "m1", 80, Transport::Plain),
            (" https://[fd00::1]:2379/ ", "fd00::1", 2379, Transport::Tls),
        ] {
            let e = Endpoint::parse(text).unwrap();
            assert_eq!(e.address(), &Address::Tcp { host: host.into(), port }, "{text}");
            assert_eq!(e.transport(), transport, "{text}");
        }
    }

    #[test]
    fn error_names_text_reason_and_solution() {
        for (text, reason) in [
            ("", "empty"),
            ("ftp://m1:2379", "scheme"),
            ("http://", "host"),
            ("m1:99999", "port"),
            ("m1:0", "port 0"),
            ("http://m1:2379/v3", "path"),
            ("http://root:pw@m1:2379", "--user"),
            ("m 1:2379", "space"),
            ("unix://", "path"),
        ] {
            let e = Endpoint::parse(text).unwrap_err().to_string();
            assert!(e.contains(reason), "{text:?}: {e}");
            assert!(e.contains("host:port"), "{e}");
            let secret = text.contains("pw@");
            assert!(if secret { !e.contains("pw@") } else { e.contains(text) }, "{e}");
        }
    }

    #[test]
    fn lists_skip_empty_parts() {
        assert_eq!(Endpoint::parse_list("a:1, b:2,,").unwrap().len(), 2);
    }

    #[test]
    fn different_spellings_are_the_same_endpoint() {
        let a = Endpoint::parse("https://M1:2379/").unwrap();
        let b = Endpoint::parse("https://m1").unwrap();
        assert_eq!(a, b);
        assert!(a.same_address(&Endpoint::parse("m1").unwrap()));
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_without_panic(text in any::<String>()) {
            let _ = Endpoint::parse(&text);
        }
    }
}
