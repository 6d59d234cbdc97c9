//! Finds the peer URLs of a member whose settings lack them.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use itertools::Itertools;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::host::files::HostFiles;
use crate::host::sockets::own_addresses;

const PEER_PORT: u16 = 2380;

/// The peer certificate remains when the data is lost. It can also name load balancers and other servers.
pub(super) fn certified_peer_urls(host: &HostFiles, certificate: &Path) -> String {
    let mut addresses = certified_addresses(host, certificate);
    addresses.retain(|address| !address.is_loopback());
    if addresses.len() > 1 {
        let own = own_addresses(&host.path("/proc/self"));
        addresses.retain(|address| own.contains(address));
    }
    addresses.iter().map(|ip| format!("https://{}", SocketAddr::new(*ip, PEER_PORT))).join(",")
}

/// Returns the IP addresses for which the first certificate of a file is valid.
fn certified_addresses(host: &HostFiles, path: &Path) -> Vec<IpAddr> {
    let der = CertificateDer::from_pem_slice(host.read(path).unwrap_or_default().as_bytes());
    let Ok((_, certificate)) = X509Certificate::from_der(der.as_deref().unwrap_or_default()) else {
        return Vec::new();
    };
    let names = certificate.subject_alternative_name().ok().flatten();
    names.iter().flat_map(|names| &names.value.general_names).filter_map(ip_address).collect()
}

fn ip_address(name: &GeneralName<'_>) -> Option<IpAddr> {
    match *name {
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d])),
        GeneralName::IPAddress(bytes) => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}
