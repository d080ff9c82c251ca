//! Verifies a node's certificate against the CA file of a login.
//!
//! `openssl req -x509` marks a self-signed certificate as a CA, and the TLS library refuses a CA as the certificate of
//! a server. It is accepted here if the CA file contains that very certificate, as OpenSSL does.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};

#[derive(Debug)]
pub(crate) struct CaFileVerifier {
    pub(crate) chains: Arc<WebPkiServerVerifier>,
    /// The certificates in the CA file.
    pub(crate) trusted: Vec<CertificateDer<'static>>,
}

/// True if the library has refused a certificate because it is a CA. It checks the dates before that, and the name
/// afterwards. It has no variant for this error, so only the debug text tells.
fn is_ca(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return false };
    format!("{other:?}").contains("CaUsedAsEndEntity")
}

impl ServerCertVerifier for CaFileVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.chains.verify_server_cert(leaf, issuers, name, ocsp, now) {
            Err(error) if is_ca(&error) => {
                if !self.trusted.iter().any(|trusted| trusted == leaf) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
                verify_server_name(&ParsedCertificate::try_from(leaf)?, name).map(|()| ServerCertVerified::assertion())
            }
            outcome => outcome,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
    use rustls::RootCertStore;

    use super::*;

    /// A certificate for `db.example`, as `openssl req -x509` makes it.
    fn self_signed() -> CertificateDer<'static> {
        let mut certificate = CertificateParams::new(["db.example".to_owned()]).expect("a name");
        certificate.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        certificate.self_signed(&KeyPair::generate().expect("a key")).expect("signed").der().clone()
    }

    /// Whether a client accepts the certificate in its CA file, and whether it accepts another one for the same name.
    fn accepted() -> [bool; 2] {
        let (own, mut authorities) = (self_signed(), RootCertStore::empty());
        authorities.add(own.clone()).expect("a CA");
        let library = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(authorities), library).build();
        let verifier = CaFileVerifier { chains: chains.expect("a CA"), trusted: vec![own.clone()] };
        let name = ServerName::try_from("db.example").expect("a name");
        [own, self_signed()].map(|leaf| verifier.verify_server_cert(&leaf, &[], &name, &[], UnixTime::now()).is_ok())
    }

    #[test]
    fn only_the_self_signed_certificate_of_the_ca_file_is_accepted() {
        assert_eq!(accepted(), [true, false]);
    }
}
