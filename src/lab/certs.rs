//! Certificates for a lab with TLS: its own CA, and one certificate for each member, valid or expired.

use std::io::{self};
use std::path::PathBuf;

use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};

use crate::os::{PathRule, files};

#[derive(Clone, Debug)]
pub struct LabTls {
    pub ca: PathBuf,
    /// The certificate is valid for localhost and 127.0.0.1.
    pub cert: PathBuf,
    pub key: PathBuf,
    /// `true` if clients need a certificate.
    pub client_auth: bool,
}

impl LabTls {
    /// With `for_peers`, peers need a certificate too.
    pub(super) fn flags(&self, for_peers: bool) -> Vec<String> {
        let flags = |prefix: &str, is_mutual: bool| {
            let pair = [("cert-file", &self.cert), ("key-file", &self.key)];
            let ca = is_mutual.then_some(("trusted-ca-file", &self.ca));
            let files = pair.into_iter().chain(ca);
            let mut flags: Vec<_> =
                files.map(|(flag, file)| format!("--{prefix}{flag}={}", file.display())).collect();
            flags.extend(is_mutual.then(|| format!("--{prefix}client-cert-auth=true")));
            flags
        };
        let mut all = flags("", self.client_auth);
        if for_peers {
            all.extend(flags("peer-", true));
        }
        all
    }
}

pub(super) struct CertAuthority {
    directory: PathBuf,
    issuer: Issuer<'static, KeyPair>,
}

impl std::fmt::Debug for CertAuthority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The private key must not appear in logs.
        f.debug_struct("CertAuthority").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl CertAuthority {
    pub(super) fn new(directory: PathBuf) -> io::Result<Self> {
        files::create_directory(&directory, PathRule::Own)?;
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "etcdtop lab");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let cert = params.self_signed(&key).map_err(io::Error::other)?;
        files::write(directory.join("ca.pem"), cert.pem())?;
        Ok(Self { directory, issuer: Issuer::new(params, key) })
    }

    /// Returns the paths of a certificate and its key. etcd reads them at every handshake.
    fn files(&self, name: &str) -> (PathBuf, PathBuf) {
        (self.directory.join(format!("{name}.pem")), self.directory.join(format!("{name}-key.pem")))
    }

    /// Creates a valid certificate, and returns the settings with which a member uses it.
    pub(super) fn issue_tls(&self, name: &str, client_auth: bool) -> io::Result<LabTls> {
        self.issue(name, true)?;
        let (cert, key) = self.files(name);
        Ok(LabTls { ca: self.directory.join("ca.pem"), cert, key, client_auth })
    }

    /// Creates a certificate: valid for ten years, or expired in 2024.
    pub(super) fn issue(&self, name: &str, is_valid: bool) -> io::Result<()> {
        let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        let mut params = CertificateParams::new(names).map_err(io::Error::other)?;
        params.distinguished_name.push(DnType::CommonName, name);
        // etcd's gateway uses it for connections to itself.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        let tenth_year = i32::from(jiff::Timestamp::now().to_zoned(jiff::tz::TimeZone::UTC).year()) + 10;
        params.not_after = rcgen::date_time_ymd(if is_valid { tenth_year } else { 2024 }, 1, 1);
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let cert = params.signed_by(&key, &self.issuer).map_err(io::Error::other)?;
        let (cert_file, key_file) = self.files(name);
        files::write(&key_file, key.serialize_pem())?;
        files::write(&cert_file, cert.pem())
    }
}
