//! Decides which certificates of another cluster are accepted.
//!
//! A cluster's own authority signs nothing but the certificates of its nodes. So such a certificate is accepted under
//! any name, also that of a load balancer which the nodes do not know. An operator's authority may sign for other
//! servers too, so its certificates must name the address.

use std::sync::Arc;

use bytes::Bytes;
use rondo_client::Login;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The common name of each authority that a cluster creates.
const CLUSTER_AUTHORITY_NAME: &[u8] = b"rondo cluster authority";
/// A name that each node puts into the certificate that it issues for itself.
const NAME_OF_ALL_NODES: &str = "localhost";

#[derive(Clone, Debug)]
pub(super) struct SiteTrust {
    pub(super) login: Login,
    /// `None` for a link on one machine without TLS.
    pub(super) tls: Option<Arc<ClientConfig>>,
}

/// The DER certificates in `pem` that are those of clusters' own authorities.
pub fn cluster_authorities_in(pem: &str) -> Vec<Bytes> {
    let has_name = |certificate: &CertificateDer<'_>| {
        certificate.windows(CLUSTER_AUTHORITY_NAME.len()).any(|bytes| bytes == CLUSTER_AUTHORITY_NAME)
    };
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok).filter(has_name);
    certificates.map(|certificate| Bytes::copy_from_slice(&certificate)).collect()
}

impl SiteTrust {
    /// Asks each node for the certificate that it has issued itself, and trusts the clusters' authorities in `pem`.
    /// If `pem` is empty, the trust is that of `login`.
    pub(super) fn of_cluster(login: Login, pem: &str) -> Result<SiteTrust, String> {
        if pem.is_empty() {
            return Ok(SiteTrust { tls: login.tls(), login });
        }
        let trusting = login.clone().trust_pem(pem).map_err(|error| error.to_string())?;
        let mut config = trusting.request_cluster_certificate().tls().expect("it trusts an authority");
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(cluster_authorities_in(pem).into_iter().map(|der| der.to_vec().into()));
        let chains =
            WebPkiServerVerifier::builder_with_provider(authorities.into(), Arc::clone(config.crypto_provider()));
        let chains = chains.build().map_err(|error| error.to_string())?;
        Arc::make_mut(&mut config).dangerous().set_certificate_verifier(Arc::new(AnyNodeVerifier(chains)));
        Ok(SiteTrust { login, tls: Some(config) })
    }

    /// The ways to verify a cluster with the operator's CA file `pem`, which `login` trusts.
    pub(super) fn of_file(login: Login, pem: &str) -> Result<Vec<SiteTrust>, String> {
        let of_clusters = cluster_authorities_in(pem).len();
        let has_others = of_clusters < CertificateDer::pem_slice_iter(pem.as_bytes()).count();
        let own = (of_clusters != 0).then(|| SiteTrust::of_cluster(login.clone(), pem)).transpose()?;
        let operators = (own.is_none() || has_others).then(|| SiteTrust { tls: login.tls(), login });
        Ok(own.into_iter().chain(operators).collect())
    }
}

/// Accepts the certificate of any node, whatever address has led to it. Passing a fixed name to rustls would also send
/// that name in the handshake (SNI), by which a load balancer may route.
#[derive(Debug)]
struct AnyNodeVerifier(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for AnyNodeVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let name = ServerName::try_from(NAME_OF_ALL_NODES).expect("it is a valid name");
        self.0.verify_server_cert(leaf, issuers, &name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
