//! TLS between nodes. Each side proves that it holds the private key stored in its data directory.
//!
//! Both sides present a raw public key (RFC 7250) instead of a certificate. The members have agreed on the keys, so
//! nothing expires and authentication does not depend on clocks. [`NodeKey`] is the hash of such a key.

use rondo_storage::Keyring;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use rondo_protocol::access::NodeKey;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::{CryptoProvider, aws_lc_rs as library, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CipherSuite, ClientConfig, ClientConnection, CommonState, DigitallySignedStruct, DistinguishedName, Error,
    NamedGroup, PeerIncompatible, ServerConfig, SignatureScheme,
};

use crate::node::start_error::{StartError, contradiction};

/// The first byte of each TLS connection: a handshake record.
pub(crate) const FIRST_BYTE: u8 = 0x16;

/// This node's identity in TLS connections.
#[derive(Debug)]
pub(crate) struct NodeTls {
    pub(crate) key: NodeKey,
    identity: Arc<CertifiedKey>,
    library: Arc<CryptoProvider>,
    /// The TLS server configuration for incoming peer connections.
    pub(crate) server: Arc<ServerConfig>,
}

impl NodeTls {
    /// Loads the TLS identity of a data directory, generating a key if it has none.
    pub(crate) fn open(data: &Path, keyring: &Keyring) -> Result<Arc<NodeTls>, StartError> {
        let private = rondo_storage::node_key(data, keyring, draw_private_key)?;
        let unfit = |error| {
            let data = data.display();
            let remedy = "remove node-key and node-key.copy, so that the node generates a new key at its next start";
            contradiction(format!("the file node-key in {data} has no usable private key ({error}): {remedy}"))
        };
        NodeTls::new(private).map(Arc::new).map_err(unfit)
    }

    /// An identity that no data directory stores.
    pub(crate) fn with_new_key() -> Result<NodeTls, Error> {
        NodeTls::new(draw_private_key())
    }

    fn new(pkcs8: Vec<u8>) -> Result<NodeTls, Error> {
        let private = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(pkcs8));
        let signing = library::sign::any_ecdsa_type(&private)?;
        let unsupported = || Error::General("the TLS library cannot compute its public key".to_owned());
        let public = signing.public_key().ok_or_else(unsupported)?;
        let public = CertificateDer::from(public.as_ref().to_vec());
        let key = key_of(&public);
        let identity = Arc::new(CertifiedKey::new(vec![public], signing));
        let library = Arc::new(cryptography());
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&library))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(KeyVerifier { expected: None, library: Arc::clone(&library) }))
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(Arc::clone(&identity))));
        server.send_tls13_tickets = 0;
        server.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(NodeTls { key, identity, library, server: Arc::new(server) })
    }

    /// Creates the TLS client state for a connection to another node, which must authenticate with the public key
    /// `expected`. If `expected` is `None`, any key is accepted, and [`peer_key`] tells which one the node used.
    pub(crate) fn connect(&self, expected: Option<NodeKey>) -> Result<ClientConnection, Error> {
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.library))
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(KeyVerifier { expected, library: Arc::clone(&self.library) }))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&self.identity))));
        config.enable_sni = false;
        config.resumption = Resumption::disabled();
        // The server name is a placeholder, because nodes are identified by their keys.
        let name = ServerName::try_from("node").map_err(|error| Error::General(error.to_string()))?;
        ClientConnection::new(Arc::new(config), name)
    }
}

/// Returns the cryptography provider for all TLS connections of a node.
///
/// P-384 is disabled for key exchange. rustls would choose it over X25519, which most clients offer first, and so force
/// them to restart the handshake. It also costs the node 0.3 ms more.
///
/// AES-128 is preferred, because its handshake uses SHA-256, for which CPUs have dedicated instructions.
pub(crate) fn cryptography() -> CryptoProvider {
    let mut library = library::default_provider();
    library.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    library.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
    library
}

/// A new private key, in the form of PKCS#8.
fn draw_private_key() -> Vec<u8> {
    let drawn = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new());
    drawn.expect("the system has random numbers").as_ref().to_vec()
}

/// The key with which the peer has authenticated; `None` until the handshake is complete.
pub(crate) fn peer_key(connection: &CommonState) -> Option<NodeKey> {
    connection.peer_certificates()?.first().map(key_of)
}

fn key_of(public: &CertificateDer<'_>) -> NodeKey {
    let hash = digest(&SHA256, public);
    NodeKey(hash.as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

/// Verifies that the peer holds the private key for its public key, and that the key is the expected one, if any.
#[derive(Debug)]
struct KeyVerifier {
    expected: Option<NodeKey>,
    library: Arc<CryptoProvider>,
}

impl KeyVerifier {
    fn check_key(&self, public: &CertificateDer<'_>) -> Result<(), Error> {
        if self.expected.is_none_or(|expected| key_of(public) == expected) {
            return Ok(());
        }
        Err(Error::General(
            "the peer's TLS key is not the expected one: the peer is a different node, or has a new data directory"
                .to_owned(),
        ))
    }

    fn check_signature(
        &self,
        message: &[u8],
        public: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let public = SubjectPublicKeyInfoDer::from(public.as_ref());
        verify_tls13_signature_with_raw_key(
            message,
            &public,
            signature,
            &self.library.signature_verification_algorithms,
        )
    }
}

impl ServerCertVerifier for KeyVerifier {
    fn verify_server_cert(
        &self,
        public: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_key(public).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        public: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, public, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.library.signature_verification_algorithms.supported_schemes()
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for KeyVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        public: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_key(public).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        public: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, public, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.library.signature_verification_algorithms.supported_schemes()
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    use rustls::{Connection, HandshakeKind, ServerConnection};

    fn node() -> NodeTls {
        NodeTls::new(draw_private_key()).expect("it is a key")
    }

    /// Passes the bytes of both sides to each other until neither has any.
    fn talk([one, other]: [&mut Connection; 2]) -> Result<(), Error> {
        while one.wants_write() || other.wants_write() {
            pass(one, other)?;
            pass(other, one)?;
        }
        Ok(())
    }

    fn pass(from: &mut Connection, to: &mut Connection) -> Result<(), Error> {
        let mut sealed = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut sealed).expect("a vector takes all");
        }
        let mut rest = &sealed[..];
        while !rest.is_empty() {
            to.read_tls(&mut rest).expect("it has room");
            to.process_new_packets()?;
        }
        Ok(())
    }

    fn call(caller: &NodeTls, called: &NodeTls, expected: Option<NodeKey>) -> (Connection, Connection) {
        let client = caller.connect(expected).expect("a connection");
        let server = ServerConnection::new(Arc::clone(&called.server)).expect("a connection");
        (client.into(), server.into())
    }

    #[test]
    fn each_side_learns_the_key_that_the_other_has_proved() {
        let (caller, called) = (node(), node());
        for expected in [None, Some(called.key)] {
            let (mut client, mut server) = call(&caller, &called, expected);
            talk([&mut client, &mut server]).expect("both are who they say");
            assert_eq!((peer_key(&client), peer_key(&server)), (Some(called.key), Some(caller.key)));
        }
    }

    #[test]
    fn a_node_with_another_key_than_the_expected_one_hears_nothing() {
        let (caller, called) = (node(), node());
        let (mut client, mut server) = call(&caller, &called, Some(node().key));
        client.writer().write_all(b"secret").expect("it waits for the handshake");
        talk([&mut client, &mut server]).expect_err("the key is another one");
        assert!(server.reader().read(&mut [0; 6]).is_err());
    }

    #[test]
    fn clients_that_begin_with_a_fast_curve_need_not_begin_again() {
        let mut caller = node();
        let mut library = library::default_provider();
        library.kx_groups = vec![library::kx_group::X25519, library::kx_group::SECP384R1];
        caller.library = Arc::new(library);
        let (mut client, mut server) = call(&caller, &node(), None);
        talk([&mut client, &mut server]).expect("they have a curve in common");
        assert_eq!(server.handshake_kind(), Some(HandshakeKind::Full));
    }

    #[test]
    fn nodes_use_the_suite_with_the_cheapest_handshake() {
        let (mut client, mut server) = call(&node(), &node(), None);
        talk([&mut client, &mut server]).expect("they know each other's keys");
        let suite = server.negotiated_cipher_suite().map(|suite| suite.suite());
        assert_eq!(suite, Some(CipherSuite::TLS13_AES_128_GCM_SHA256));
    }
}
