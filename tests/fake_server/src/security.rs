//! The users of a server, and its certificate.

use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rondo_protocol::access::{Access, Entrance, KeyspaceRight, LoginError, PasswordHash, Principal, Rights, User};
use rondo_protocol::wire::ClientHello;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs as library;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::version::TLS13;

use crate::lock;

/// The users that the server lets in, and its certificate.
#[derive(Debug, Default)]
pub(crate) struct Security {
    access: Mutex<Access>,
    pub(crate) tls: Option<ServerTls>,
}

#[derive(Debug)]
pub(crate) struct ServerTls {
    pub(crate) config: Arc<ServerConfig>,
    /// The CA certificate, as PEM.
    pub(crate) ca_file: String,
}

impl Security {
    /// Admits only this user, who may read and write all keyspaces.
    pub(crate) fn closed(user: &str, password: &str) -> Security {
        let rights = Rights {
            standby: false,
            keyspaces: vec![KeyspaceRight { keyspace: "*".to_owned(), may_write: true }],
            ..Rights::default()
        };
        let mut access = Access::closed();
        access.set(User { name: user.to_owned(), password: PasswordHash::of(password.as_bytes()), rights });
        Security { access: Mutex::new(access), tls: Some(ServerTls::new()) }
    }

    pub(crate) fn admit(&self, hello: &ClientHello, is_encrypted: bool) -> Result<Principal, LoginError> {
        let login = hello.login.as_ref().map(|login| (login.user.as_str(), login.password.as_str()));
        lock(&self.access).admit(Entrance { is_local: true, is_encrypted, is_open: false }, login)
    }

    pub(crate) fn knows(&self, principal: Principal) -> bool {
        lock(&self.access).knows(principal)
    }

    pub(crate) fn remove(&self, user: &str) {
        lock(&self.access).remove(user);
    }
}

impl ServerTls {
    /// Creates a certificate for 127.0.0.1, signed by a new CA.
    fn new() -> ServerTls {
        let authority_key = KeyPair::generate().expect("the system has random numbers");
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let signed = authority.self_signed(&authority_key).expect("the key can sign");
        let ca_file = format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            BASE64_STANDARD.encode(signed.der())
        );
        let key = KeyPair::generate().expect("the system has random numbers");
        let params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
        let certificate = params.signed_by(&key, &Issuer::new(authority, authority_key)).expect("the key can sign");
        let private = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
        let config = ServerConfig::builder_with_provider(Arc::new(library::default_provider()))
            .with_protocol_versions(&[&TLS13])
            .expect("the library has TLS 1.3")
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], private)
            .expect("the key is that of the certificate");
        ServerTls { config: Arc::new(config), ca_file }
    }
}
