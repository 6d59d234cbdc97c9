//! TLS settings for rustls, and TLS errors in plain words.

mod p521;
mod verifier;

use std::fmt::Display;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, Error as RustlsError, InvalidMessage, RootCertStore,
};
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate};

use self::p521::P521Key;
use self::verifier::MemberVerifier;
use super::connection_options::{ConnectionOptions, TlsFiles};
use super::error::EtcdError;
use crate::config::ConfigError;
use crate::model::UntrustedText;
use crate::model::host::peer_probe::CertificateState;
use crate::model::member::{CertificateAuthority, ClientCertificate, PeerCertificate};
use crate::os::files;

fn not_pem(flag: &str, path: &Path, expected: &str, reason: impl Display) -> ConfigError {
    ConfigError::Invalid(format!("{flag} {} has no {expected} in PEM format: {reason}", path.display()))
}

fn no_roots(prefix: &str, reason: impl Display) -> ConfigError {
    ConfigError::Invalid(format!("no certificate authority: use {prefix}cacert ({reason})"))
}

/// A defect of the client certificate.
#[derive(Clone, Copy, Debug)]
enum OwnDefect {
    Expired,
    NotValidYet,
    NoClientUsage,
}

impl OwnDefect {
    fn find(der: &CertificateDer<'_>) -> Option<Self> {
        let own = parse(der)?;
        let now = jiff::Timestamp::now().as_second();
        if own.validity().not_after.timestamp() < now {
            return Some(Self::Expired);
        }
        if own.validity().not_before.timestamp() > now {
            return Some(Self::NotValidYet);
        }
        let usage = own.extended_key_usage().ok()??.value;
        if usage.any || usage.client_auth { None } else { Some(Self::NoClientUsage) }
    }

    /// The user may not know the file, because etcdtop can find it by itself.
    fn explain(self, file: &Path) -> EtcdError {
        let (text, remedy) = match self {
            Self::Expired => ("has expired", None),
            Self::NotValidYet => ("is not valid yet", Some("check the clocks")),
            Self::NoClientUsage => {
                ("lacks the key usage clientAuth", Some("use --cert and --key with a client certificate"))
            }
        };
        EtcdError::tls(format!("etcdtop's client certificate {} {text}", file.display()), remedy)
    }
}

/// gRPC (h2) and `/metrics` (HTTP/1.1) each have their own client configuration.
#[derive(Clone)]
pub(super) struct TlsConfigs {
    pub(super) h2: Arc<ClientConfig>,
    pub(super) http1: Arc<ClientConfig>,
    authorities: Arc<Vec<CertificateDer<'static>>>,
    /// It counts only after a rejection, because a server may not ask for a certificate.
    pub(super) own_defect: Option<EtcdError>,
    own: Option<ClientCertificate>,
}

impl TlsConfigs {
    pub(super) fn load(options: &ConnectionOptions) -> Result<Self, ConfigError> {
        Self::load_with_prefix(options, "--")
    }

    /// In an error, the flag of each file starts with `prefix`.
    fn load_with_prefix(options: &ConnectionOptions, prefix: &str) -> Result<Self, ConfigError> {
        let provider = p521::provider();
        let authorities = match &options.tls.cacert {
            Some(path) => Arc::new(certificates(&options.tls, &format!("{prefix}cacert"), path)?),
            None => Arc::default(),
        };
        let chains = if options.insecure_skip_verify {
            None
        } else {
            let roots = Arc::new(roots(&options.tls, prefix, &authorities)?);
            let builder = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider));
            Some(builder.build().map_err(|e| no_roots(prefix, e))?)
        };
        let algorithms = provider.signature_verification_algorithms;
        // The API server has identified the pod, and etcdtop does not know which names its certificate has.
        let is_any_name_accepted =
            options.kubernetes.is_some() && options.server_name.is_none() && !authorities.is_empty();
        let verifier =
            MemberVerifier { algorithms, chains, trusted: Arc::clone(&authorities), is_any_name_accepted };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| no_roots(prefix, e))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut own_defect = Some(explain_alert(AlertDescription::CertificateRequired));
        let mut own = None;
        // The settings have both or none.
        let mut config = match options.tls.cert.as_ref().zip(options.tls.key.as_ref()) {
            None => builder.with_no_client_auth(),
            Some((cert, key)) => {
                let identity = client_identity(&options.tls, prefix, cert, key)?;
                own_defect =
                    identity.cert.first().and_then(OwnDefect::find).map(|defect| defect.explain(cert));
                own = identity.cert.first().and_then(|der| describe_own(der, cert));
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
            }
        };
        // In a resumed session the server sends no certificate, so a renewed one would not be noticed.
        config.resumption = Resumption::disabled();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let mut http1 = config.clone();
        http1.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self { h2: Arc::new(config), http1: Arc::new(http1), authorities, own_defect, own })
    }

    /// Accepts any certificate and sends none. It only serves to find out whether the port speaks TLS.
    pub(super) fn probe() -> Option<Arc<ClientConfig>> {
        let any = ConnectionOptions { insecure_skip_verify: true, ..ConnectionOptions::default() };
        Self::load(&any).ok().map(|configs| configs.http1)
    }
}

/// Returns a configuration for another server than etcd, whose flags start with `prefix`.
/// Without `files`, it trusts no server and needs no authority on this host.
pub(crate) fn https_config(files: Option<TlsFiles>, prefix: &str) -> Result<ClientConfig, ConfigError> {
    let Some(tls) = files else {
        let builder = ClientConfig::builder_with_provider(p521::provider());
        let builder = builder.with_safe_default_protocol_versions().map_err(|e| no_roots(prefix, e))?;
        return Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth());
    };
    let configs =
        TlsConfigs::load_with_prefix(&ConnectionOptions { tls, ..ConnectionOptions::default() }, prefix)?;
    Ok(Arc::unwrap_or_clone(configs.http1))
}

type CertFileTimes = [Option<SystemTime>; 3];

fn file_times(files: &TlsFiles) -> CertFileTimes {
    [&files.cacert, &files.cert, &files.key].map(|path| path.as_ref()?.metadata().ok()?.modified().ok())
}

/// The configurations follow the files. A renewed client certificate is used from the next connection on.
#[derive(Clone, Default)]
pub(super) struct ReloadingTls(Arc<Mutex<Option<(CertFileTimes, TlsConfigs)>>>);

impl ReloadingTls {
    /// Returns the configurations of the current files.
    /// If a renewal is incomplete, the last good ones stay in use.
    pub(super) fn current(&self, options: &ConnectionOptions) -> Result<TlsConfigs, ConfigError> {
        let now = file_times(&options.tls);
        let mut loaded = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, configs)) = loaded.as_ref().filter(|(then, _)| *then == now) {
            return Ok(configs.clone());
        }
        match (TlsConfigs::load(options), loaded.as_ref()) {
            (Ok(configs), _) => {
                *loaded = Some((now, configs.clone()));
                Ok(configs)
            }
            (Err(e), Some((_, configs))) => {
                tracing::warn!(
                    "the changed certificates cannot be used; the last good ones stay in use: {e}"
                );
                Ok(configs.clone())
            }
            (Err(e), None) => Err(e),
        }
    }
}

fn read(files: &TlsFiles, flag: &str, path: &Path) -> Result<Vec<u8>, ConfigError> {
    if let Some(text) = files.in_memory.get(path) {
        return Ok(text.expose().into());
    }
    files::read_input(path)
        .map_err(|e| ConfigError::Invalid(format!("cannot read {flag} {}: {e}", path.display())))
}

fn certificates(
    files: &TlsFiles,
    flag: &str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    let pem = read(files, flag, path)?;
    let reason = match CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => return Ok(found),
        Ok(_) => "no CERTIFICATE block in it",
        Err(_) => "a block is cut or damaged: copy the file again",
    };
    Err(not_pem(flag, path, "certificate", find_pem_mistake(&pem).unwrap_or(reason)))
}

/// Returns what has happened to a text on its way into the file. etcdctl refuses these forms too.
fn find_pem_mistake(pem: &[u8]) -> Option<&'static str> {
    const BEGIN: &str = "-----BEGIN";
    const BEGIN_IN_BASE64: &str = "LS0tLS1CRUdJT";
    let text = String::from_utf8_lossy(pem);
    if text.trim().is_empty() {
        return Some("it is empty");
    }
    if text.trim_start().starts_with(BEGIN_IN_BASE64) {
        return Some("it is base64, as in a Secret: decode it with base64 -d");
    }
    let first = text.lines().find(|line| line.contains(BEGIN))?;
    if first.contains("-----END") {
        return Some("it has lost its line breaks: copy it again, in a shell with echo \"$NAME\"");
    }
    if first.starts_with(BEGIN) { None } else { Some("its lines are indented: remove what is before them") }
}

fn roots(
    files: &TlsFiles,
    prefix: &str,
    authorities: &[CertificateDer<'_>],
) -> Result<RootCertStore, ConfigError> {
    let mut store = RootCertStore::empty();
    if let Some(path) = &files.cacert {
        // As in Go, one bad certificate does not spoil the rest of a bundle.
        let (added, _) = store.add_parsable_certificates(authorities.iter().cloned());
        if added == 0 {
            let reason = "none of its certificates is a CA certificate";
            return Err(not_pem(&format!("{prefix}cacert"), path, "usable certificate", reason));
        }
        return Ok(store);
    }
    let native = rustls_native_certs::load_native_certs();
    let (added, _) = store.add_parsable_certificates(native.certs);
    if added == 0 {
        let reason = native.errors.first().map_or("the system has none".into(), ToString::to_string);
        return Err(no_roots(prefix, reason));
    }
    Ok(store)
}

/// Compares key and certificate itself, because rustls refuses a certificate of X.509 version 1.
/// `openssl x509 -req` makes one by default.
fn client_identity(
    files: &TlsFiles,
    prefix: &str,
    cert: &Path,
    key: &Path,
) -> Result<CertifiedKey, ConfigError> {
    let cert_flag = format!("{prefix}cert");
    let key_flag = format!("{prefix}key");
    let chain = certificates(files, &cert_flag, cert)?;
    let pem = read(files, &key_flag, key)?;
    let Ok(der) = PrivateKeyDer::from_pem_slice(&pem) else {
        let reason = "no PRIVATE KEY block in it; etcdctl cannot use an encrypted key either";
        return Err(not_pem(&key_flag, key, "private key", find_pem_mistake(&pem).unwrap_or(reason)));
    };
    let signer = rustls::crypto::ring::sign::any_supported_type(&der).ok();
    let Some(signer) = signer.or_else(|| Some(Arc::new(P521Key::from_der(&der)?) as Arc<dyn SigningKey>))
    else {
        let remedy = "use RSA with 2048 to 4096 bits, ECDSA or Ed25519";
        return Err(not_pem(&key_flag, key, "key of a supported type", remedy));
    };
    let own = parse(&chain[0])
        .ok_or_else(|| not_pem(&cert_flag, cert, "certificate", "its first block is damaged"))?;
    if signer.public_key().is_some_and(|public| public.as_ref() != own.public_key().raw) {
        return Err(ConfigError::Invalid(format!(
            "{cert_flag} {} and {key_flag} {} do not match: use the key that belongs to the certificate",
            cert.display(),
            key.display()
        )));
    }
    Ok(CertifiedKey::new(chain, signer))
}

fn describe_own(der: &CertificateDer<'_>, path: &Path) -> Option<ClientCertificate> {
    let own = parse(der)?;
    Some(ClientCertificate {
        path: path.display().to_string().into(),
        not_before: jiff::Timestamp::from_second(own.validity().not_before.timestamp()).ok()?,
        not_after: expiry(&own)?,
    })
}

/// Describes the server's certificate chain.
pub(super) fn describe(shown: &[CertificateDer<'_>], configs: &TlsConfigs) -> Option<PeerCertificate> {
    let own = parse(shown.first()?)?;
    let authorities: Vec<_> =
        shown.iter().skip(1).chain(configs.authorities.iter()).filter_map(parse).collect();
    Some(PeerCertificate {
        subject: UntrustedText::new(own.subject().to_string()),
        not_before: jiff::Timestamp::from_second(own.validity().not_before.timestamp()).ok()?,
        not_after: expiry(&own)?,
        authority: first_to_expire(&own, &authorities),
        of_client: configs.own.clone(),
    })
}

/// Returns `None` for a certificate that is damaged or self-signed.
pub(super) fn certificate_state(der: &CertificateDer<'_>, name: &ServerName<'_>) -> Option<CertificateState> {
    let certificate = parse(der).filter(|own| own.subject() != own.issuer())?;
    let not_after = expiry(&certificate)?;
    let has_names = matches!(certificate.subject_alternative_name(), Ok(Some(_)));
    Some(if not_after <= jiff::Timestamp::now() {
        CertificateState::Expired(not_after)
    } else if has_names && verify_server_name(&der.try_into().ok()?, name).is_ok() {
        CertificateState::Fits
    } else {
        CertificateState::LacksAddress
    })
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(der).ok().map(|(_, parsed)| parsed)
}

fn expiry(certificate: &X509Certificate<'_>) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_second(certificate.validity().not_after.timestamp()).ok()
}

/// Returns the authority that expires first, from the certificate up to its root. rustls ignores the expiry
/// of a root, but Go does not: etcdctl, API servers and other members will refuse the connection.
fn first_to_expire(own: &X509Certificate<'_>, known: &[X509Certificate<'_>]) -> Option<CertificateAuthority> {
    let mut chain = vec![own];
    // A bundle may contain the old and the new certificate of one authority.
    // It is trusted until the later one expires.
    while let Some(issuer) =
        known.iter().filter(|c| has_issued(c, chain[chain.len() - 1])).max_by_key(|c| expiry(c))
        && !chain.iter().any(|c| c.subject() == issuer.subject())
    {
        chain.push(issuer);
    }
    let first = chain.into_iter().skip(1).min_by_key(|c| expiry(c))?;
    Some(CertificateAuthority {
        subject: UntrustedText::new(first.subject().to_string()),
        not_after: expiry(first)?,
    })
}

/// Compares the name, and the key id if both have one.
/// Authorities of clusters that one tool created have the same name.
fn has_issued(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let key_of_issuer = issuer.extensions().iter().find_map(|e| match e.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(key) => Some(key),
        _ => None,
    });
    let signed_by = certificate.extensions().iter().find_map(|e| match e.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => id.key_identifier.as_ref(),
        _ => None,
    });
    issuer.subject() == certificate.issuer() && key_of_issuer.zip(signed_by).is_none_or(|(a, b)| a == b)
}

/// Returns the reason and the remedy in plain words.
pub(super) fn explain(error: &RustlsError, expected_name: &str, own_defect: Option<&EtcdError>) -> EtcdError {
    match error {
        RustlsError::InvalidCertificate(reason) => explain_certificate(reason, expected_name),
        // Go has the same alert for several defects, and with TLS 1.2 for a missing certificate.
        RustlsError::AlertReceived(
            alert @ (AlertDescription::BadCertificate | AlertDescription::CertificateExpired),
        ) => match own_defect {
            Some(defect) => defect.clone(),
            None => explain_alert(*alert),
        },
        RustlsError::AlertReceived(alert) => explain_alert(*alert),
        RustlsError::InvalidMessage(InvalidMessage::InvalidContentType) => {
            EtcdError::tls("the server does not use TLS on this port", Some("use http://"))
        }
        RustlsError::NoApplicationProtocol => EtcdError::tls(
            "the server does not offer HTTP/2 (ALPN h2), so this is not an etcd client port",
            None,
        ),
        other => {
            tracing::warn!("TLS failed: {other}");
            EtcdError::tls(
                "the server uses TLS in a way that etcdtop does not support",
                Some("--log-file has the details"),
            )
        }
    }
}

fn explain_certificate(reason: &CertificateError, expected_name: &str) -> EtcdError {
    match reason {
        CertificateError::Expired => EtcdError::tls("the server's certificate expired", Some("renew it")),
        CertificateError::ExpiredContext { not_after, .. } => {
            let end =
                i64::try_from(not_after.as_secs()).ok().and_then(|s| jiff::Timestamp::from_second(s).ok());
            let when = end.map_or_default(|t| format!(" on {}", t.strftime("%Y-%m-%d")));
            EtcdError::tls(format!("the server's certificate expired{when}"), Some("renew it"))
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            EtcdError::tls("the server's certificate is not valid yet", Some("check the clocks"))
        }
        CertificateError::UnknownIssuer => EtcdError::tls(
            "the server's certificate is signed by an unknown authority",
            Some("use --cacert with the right CA"),
        ),
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            EtcdError::tls(
                format!("the server's certificate is not valid for {expected_name}"),
                Some("use a name from the certificate, or --server-name"),
            )
        }
        // Clusters that one tool created have authorities with the same name and different keys.
        CertificateError::BadSignature => EtcdError::tls(
            "the server's certificate is signed by another authority with the same name",
            Some("use --cacert with the right CA"),
        ),
        CertificateError::Revoked => EtcdError::tls("the server's certificate was revoked", None),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => EtcdError::tls(
            "the server's certificate is not meant for a server",
            Some("issue it again, with the key usage serverAuth"),
        ),
        other => {
            tracing::warn!("the server's certificate is not accepted: {other}");
            EtcdError::tls(
                "the server's certificate is marked as a CA and its issuer is not in --cacert, or it has a \
                 key, a signature or an extension that is not supported",
                Some("--log-file has the details"),
            )
        }
    }
}

fn explain_alert(alert: AlertDescription) -> EtcdError {
    match alert {
        AlertDescription::CertificateRequired => {
            EtcdError::tls("the server requires a client certificate", Some("use --cert and --key"))
        }
        AlertDescription::BadCertificate | AlertDescription::UnknownCA => EtcdError::tls(
            "the server rejects the client certificate",
            Some("use one from the CA in its --trusted-ca-file, or restart etcd if that file is new"),
        ),
        AlertDescription::CertificateExpired => EtcdError::tls(
            "the server says that the client certificate or its authority has expired",
            Some("check their dates, and the clocks"),
        ),
        AlertDescription::HandshakeFailure | AlertDescription::ProtocolVersion => EtcdError::tls(
            "the server and etcdtop have no TLS version, cipher suite or key type in common",
            Some("check --cipher-suites and the certificate of etcd"),
        ),
        other => EtcdError::tls(
            format!("the server refused the TLS handshake with alert {}", u8::from(other)),
            Some("the log of etcd has the reason"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn each_mistake_in_a_pem_file_has_its_own_reason() {
        use base64::Engine;
        let pem = rcgen::generate_simple_self_signed([]).unwrap().cert.pem();
        let encoded = base64::engine::general_purpose::STANDARD.encode(&pem);
        let mistakes = [String::new(), encoded, pem.replace('\n', " "), format!("  {pem}")];
        let reasons = mistakes.map(|text| find_pem_mistake(text.as_bytes()).unwrap());
        assert_eq!(std::collections::BTreeSet::from(reasons).len(), 4);
        assert_eq!(find_pem_mistake(pem.as_bytes()), None);
    }

    #[test]
    fn rejection_names_the_defect_of_the_client_certificate() {
        use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        for (usages, from, until, expected) in [
            (vec![ServerAuth], 2000, 3000, "clientAuth"),
            (vec![ClientAuth], 2000, 2001, "has expired"),
            (vec![ClientAuth], 2999, 3000, "not valid yet"),
            (vec![ClientAuth], 2000, 3000, "rejects"),
            (vec![], 2000, 3000, "rejects"),
        ] {
            let mut params = rcgen::CertificateParams::default();
            params.extended_key_usages = usages;
            params.not_before = rcgen::date_time_ymd(from, 1, 1);
            params.not_after = rcgen::date_time_ymd(until, 1, 1);
            let own = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
            let alert = RustlsError::AlertReceived(AlertDescription::BadCertificate);
            let defect = OwnDefect::find(own.der()).map(|defect| defect.explain(Path::new("/a.crt")));
            let error = explain(&alert, "m1", defect.as_ref()).to_string();
            assert_eq!(error.contains("/a.crt"), defect.is_some(), "{error}");
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn renewed_certificate_is_loaded_and_invalid_one_is_ignored() {
        let dir = tempfile::TempDir::new().unwrap();
        let file = dir.path().join("ca.crt");
        let mut second = 0;
        let mut write = |text: &str| {
            std::fs::write(&file, text).unwrap();
            // File times have a resolution of a second, and a test writes faster.
            second += 10;
            let at = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(second);
            File::options().write(true).open(&file).unwrap().set_modified(at).unwrap();
        };
        let issue = || rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap().cert.pem();
        let tls = TlsFiles { cacert: Some(file.clone()), ..TlsFiles::default() };
        let options = ConnectionOptions { tls, ..ConnectionOptions::default() };
        let followed = ReloadingTls::default();
        write(&issue());
        let first = followed.current(&options).unwrap();
        assert!(Arc::ptr_eq(&first.h2, &followed.current(&options).unwrap().h2), "unchanged");
        write(&issue());
        let renewed = followed.current(&options).unwrap();
        assert!(!Arc::ptr_eq(&first.h2, &renewed.h2), "renewed");
        write("half a fi");
        assert!(Arc::ptr_eq(&renewed.h2, &followed.current(&options).unwrap().h2), "the last good ones");
        assert!(ReloadingTls::default().current(&options).is_err());
    }

    #[test]
    fn ca_that_expires_before_the_certificate_is_reported() {
        use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
        let params = |name: &str, year: i32, is_ca: bool| {
            let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
            params.distinguished_name.push(DnType::CommonName, name);
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            if is_ca {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            }
            params
        };
        let key = || KeyPair::generate().unwrap();
        let (root_key, middle_key) = (key(), key());
        let old_root = params("root", 2030, true).self_signed(&root_key).unwrap();
        let new_root = params("root", 2050, true).self_signed(&root_key).unwrap();
        let other = params("other", 2027, true).self_signed(&key()).unwrap();
        let root = Issuer::new(params("root", 2030, true), root_key);
        let middle = params("middle", 2040, true).signed_by(&middle_key, &root).unwrap();
        let middle_issuer = Issuer::new(params("middle", 2040, true), middle_key);
        let server = params("m1", 2060, false).signed_by(&key(), &middle_issuer).unwrap();

        let dir = tempfile::TempDir::new().unwrap();
        let file = dir.path().join("ca.crt");
        let authority = |trusted: &[&rcgen::Certificate]| {
            std::fs::write(&file, trusted.iter().map(|c| c.pem()).collect::<String>()).unwrap();
            let tls = TlsFiles { cacert: Some(file.clone()), ..TlsFiles::default() };
            let configs =
                TlsConfigs::load(&ConnectionOptions { tls, ..ConnectionOptions::default() }).unwrap();
            let shown = describe(&[server.der().clone(), middle.der().clone()], &configs).unwrap();
            assert_eq!(shown.not_after.strftime("%Y").to_string(), "2060");
            let authority = shown.authority.unwrap();
            (authority.subject.to_string(), authority.not_after.strftime("%Y").to_string())
        };
        let check = |(name, year): (String, String), expected: &str, until: &str| {
            assert!(name.contains(expected) && year == until, "{name} {year}");
        };
        check(authority(&[&other, &old_root]), "root", "2030");
        check(authority(&[&old_root, &new_root]), "middle", "2040");
        check(authority(&[&other]), "middle", "2040");
    }
}
