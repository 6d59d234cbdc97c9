//! Verifies the certificate of a member as Go does, where rustls alone would refuse more than etcdctl.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The signatures of the handshake are always checked, so the server must own the key of its certificate.
#[derive(Debug)]
pub(super) struct MemberVerifier {
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// This is `None` with `--insecure-skip-tls-verify`.
    pub(super) chains: Option<Arc<WebPkiServerVerifier>>,
    /// These are the certificates of `--cacert`.
    pub(super) trusted: Arc<Vec<CertificateDer<'static>>>,
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    Ok(X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?.1)
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(chains) = &self.chains else { return Ok(ServerCertVerified::assertion()) };
        let certificate = parse(own)?;
        // Go does not use the common name either.
        if !matches!(certificate.subject_alternative_name(), Ok(Some(_))) {
            return Err(CertificateError::NotValidForName.into());
        }
        if !self.trusted.iter().any(|trusted| trusted.as_ref() == own.as_ref()) {
            return chains.verify_server_cert(own, intermediates, name, ocsp_response, now);
        }
        // The user trusts this very certificate. It is often self-signed and marked as a CA.
        let (validity, now) = (certificate.validity(), now.as_secs().cast_signed());
        if now < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > validity.not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, own, signature, &self.algorithms)
    }

    /// Only the key is taken from the certificate, because rustls cannot read one of X.509 version 1.
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(
            message,
            &parse(own)?.public_key().raw.into(),
            signature,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
