//! The server certificate that this node presents to clients.
//!
//! The certificate exists only in memory, and its key is generated anew at each start. It is signed by the cluster's
//! certificate authority, or self-signed while the cluster has none. It lists all hosts under which clients reach the
//! node, and is reissued when a host is added, the authority changes, or a month has passed.
//!
//! An operator who has their own certificate authority provides files instead ([`CertificateFiles`]).

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, fs};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SerialNumber,
};
use rondo_protocol::access::Authority;
use rondo_protocol::text;
use rondo_protocol::wire::hello::CLUSTER_CERTIFICATE_ALPN;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs as library;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use time::OffsetDateTime;

use super::certificate_checks::{expiry_of, warnings_of};
use crate::limits::{CERTIFICATE_HOSTS_MAX, CERTIFICATE_RENEWED_AFTER, CERTIFICATE_VALID_FOR, CLOCKS_APART};
use crate::security::tls::cryptography;

/// The server certificate and TLS configuration of all client ports.
pub struct ServerCertificate {
    config: Arc<ServerConfig>,
    /// The TLS configuration for HTTP ports, which also negotiates the HTTP version (ALPN).
    http_config: Arc<ServerConfig>,
    issued: Arc<Issued>,
    /// When the operator's certificate expires, in seconds since 1970; 0 if there is none.
    expires_at: AtomicU64,
}

/// The HTTP versions for ALPN, in order of preference. HTTP/2 is first because a proxy can forward gRPC only over it.
const HTTP_VERSIONS: [&[u8]; 3] = [b"h2", b"http/1.1", b"http/1.0"];

#[derive(Debug)]
struct Issued(Mutex<Current>);

struct Current {
    key: KeyPair,
    authority: Option<Authority>,
    hosts: BTreeSet<String>,
    /// The certificate that the operator has provided, with the paths of its files. If it is set, clients receive it,
    /// unless they ask for the certificate that the node has issued for itself.
    operators: Option<(CertificateFiles, Arc<CertifiedKey>)>,
    /// The certificate that the node has issued for itself.
    certificate: Arc<CertifiedKey>,
    since: SystemTime,
}

/// The paths of the PEM files with a certificate chain and its private key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// Why the operator's certificate files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    #[error("cannot read a {wanted} in PEM format from {path}: {source}", path = path.display())]
    Unreadable { path: PathBuf, wanted: &'static str, source: pem::Error },
    #[error("{path} contains no certificate in PEM format", path = path.display())]
    NoCertificate { path: PathBuf },
    #[error("the key in {path} has a passphrase, which a node cannot ask for: remove the passphrase with `openssl pkey \
         -in {path}`", path = path.display())]
    Passphrase { path: PathBuf },
    #[error("the new certificate in {path} has expired, while the one in use is still valid", path = path.display())]
    Expired { path: PathBuf },
    #[error("the key in {key} cannot be used with the certificate in {certificate}: {source}", key = files.key.display(), certificate = files.certificate.display())]
    Unfit { files: CertificateFiles, source: rustls::Error },
}

impl ServerCertificate {
    /// Creates a self-signed certificate for `hosts`, which are names or IP addresses.
    pub fn new(hosts: impl IntoIterator<Item = String>) -> Result<ServerCertificate, rcgen::Error> {
        let (key, hosts) = (KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?, hosts.into_iter().collect());
        let (certificate, since) = (issue(&key, None, &hosts)?, SystemTime::now());
        let issued =
            Arc::new(Issued(Mutex::new(Current { key, authority: None, hosts, operators: None, certificate, since })));
        let mut config = ServerConfig::builder_with_provider(Arc::new(cryptography()))
            .with_protocol_versions(&[&TLS13])
            .expect("the library has TLS 1.3")
            .with_no_client_auth()
            .with_cert_resolver(Arc::clone(&issued) as Arc<dyn ResolvesServerCert>);
        // Use the server's cipher order, which prefers AES-128. Most clients list AES-256 first without needing it.
        // Clients that require it offer nothing else, so they still get it.
        config.ignore_client_order = true;
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        let mut http_config = config.clone();
        http_config.alpn_protocols = HTTP_VERSIONS.map(<[u8]>::to_vec).to_vec();
        Ok(ServerCertificate {
            config: Arc::new(config),
            http_config: Arc::new(http_config),
            issued,
            expires_at: AtomicU64::new(0),
        })
    }

    /// Returns the TLS configuration for a connection to the local `address`, and adds that address to the certificate.
    pub fn config_at(&self, address: IpAddr) -> Arc<ServerConfig> {
        self.name(address);
        Arc::clone(&self.config)
    }

    /// Returns the TLS configuration for an HTTP connection to the local `address`, and adds that address to the
    /// certificate.
    pub fn http_config_at(&self, address: IpAddr) -> Arc<ServerConfig> {
        self.name(address);
        Arc::clone(&self.http_config)
    }

    fn name(&self, address: IpAddr) {
        let mut current = self.issued.lock();
        if current.hosts.len() < CERTIFICATE_HOSTS_MAX && current.hosts.insert(address.to_canonical().to_string()) {
            current.renew();
        }
    }

    /// Loads the certificate from `files` and presents it to clients from now on.
    pub fn use_files(&self, files: CertificateFiles) -> Result<(), CertificateError> {
        let certificate = read(&files)?;
        let (expires_at, now) = (expiry_of(&certificate.cert), unix_seconds());
        // Refuse an expired certificate only if it would replace a valid one. At startup an expired one is accepted,
        // because the node can still serve peers and local clients.
        if expires_at.is_some_and(|at| at < now) && self.expires_at().is_some_and(|at| now <= at) {
            return Err(CertificateError::Expired { path: files.certificate });
        }
        let mut current = self.issued.lock();
        self.expires_at.store(expires_at.map_or(0, |at| at.max(1)), Ordering::Relaxed);
        current.operators = Some((files, certificate));
        Ok(())
    }

    /// When the operator's certificate expires, in seconds since 1970. `None` if the node issues its own certificate,
    /// which it renews before expiry.
    pub fn expires_at(&self) -> Option<u64> {
        Some(self.expires_at.load(Ordering::Relaxed)).filter(|at| *at != 0)
    }

    /// Returns warnings about the operator's certificate, as seen by clients that connect to `address` (`HOST:PORT`).
    /// Each warning includes a remedy.
    pub fn warnings(&self, address: &str) -> Vec<String> {
        let certificate = self.issued.lock().operators.as_ref().map(|(_, certificate)| Arc::clone(certificate));
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        certificate.map(|certificate| warnings_of(&certificate.cert, host, unix_seconds())).unwrap_or_default()
    }

    /// Reloads the operator's certificate files, if any are configured, and returns true if the certificate has changed.
    /// After an error the current certificate stays in use.
    pub fn reload(&self) -> Result<bool, CertificateError> {
        let Some((files, before)) = self.issued.lock().operators.clone() else { return Ok(false) };
        self.use_files(files)?;
        Ok(self.issued.lock().operators.as_ref().is_some_and(|(_, now)| now.cert != before.cert))
    }

    /// Sets the certificate authority that signs this node's certificate, and reissues the certificate if the authority
    /// has changed. With `None`, the certificate is self-signed.
    pub fn set_authority(&self, authority: Option<&Authority>) {
        let mut current = self.issued.lock();
        if current.authority.as_ref() != authority {
            current.authority = authority.cloned();
            current.renew();
        }
    }
}

impl fmt::Debug for ServerCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerCertificate(…)")
    }
}

impl fmt::Debug for Current {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Current(…)")
    }
}

impl Issued {
    fn lock(&self) -> MutexGuard<'_, Current> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Current {
    /// Chooses the certificate to present to a client. The operator's certificate is preferred, unless `wants_issued`
    /// is true. Otherwise returns the node's automatically issued certificate, after renewing it if it is old.
    fn choose(&mut self, wants_issued: bool) -> Arc<CertifiedKey> {
        if let Some((_, certificate)) = self.operators.as_ref().filter(|_| !wants_issued) {
            return Arc::clone(certificate);
        }
        // `elapsed` fails if the clock was set back; renew the certificate in that case too.
        if !self.since.elapsed().is_ok_and(|age| age < CERTIFICATE_RENEWED_AFTER) {
            self.renew();
        }
        Arc::clone(&self.certificate)
    }

    /// Issues a new certificate. An error leaves the current certificate in use.
    fn renew(&mut self) {
        match issue(&self.key, self.authority.as_ref(), &self.hosts) {
            Ok(certificate) => (self.certificate, self.since) = (certificate, SystemTime::now()),
            Err(error) => tracing::error!(%error, "cannot issue a new certificate for client connections"),
        }
    }
}

impl ResolvesServerCert for Issued {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let wants_issued = hello.alpn().is_some_and(|mut names| names.any(|name| name == CLUSTER_CERTIFICATE_ALPN));
        Some(self.lock().choose(wants_issued))
    }
}

fn read(files: &CertificateFiles) -> Result<Arc<CertifiedKey>, CertificateError> {
    let unreadable = |path: &PathBuf, wanted| {
        let path = path.clone();
        move |source| CertificateError::Unreadable { path, wanted, source }
    };
    let read = |path| fs::read(path).and_then(|file| Ok(text::to_utf8(&file)?.into_owned())).map_err(pem::Error::Io);
    let chain = read(&files.certificate)
        .and_then(|file| CertificateDer::pem_slice_iter(&file).collect::<Result<Vec<_>, _>>())
        .map_err(unreadable(&files.certificate, "certificate"))?;
    if chain.is_empty() {
        return Err(CertificateError::NoCertificate { path: files.certificate.clone() });
    }
    let key_file = read(&files.key).map_err(unreadable(&files.key, "private key"))?;
    // Detect an encrypted key by its PKCS#8 label, or by the header of the older PEM format.
    if ["BEGIN ENCRYPTED", "4,ENCRYPTED"].iter().any(|mark| String::from_utf8_lossy(&key_file).contains(mark)) {
        return Err(CertificateError::Passphrase { path: files.key.clone() });
    }
    let private = PrivateKeyDer::from_pem_slice(&key_file).map_err(unreadable(&files.key, "private key"))?;
    let unfit = |source| CertificateError::Unfit { files: files.clone(), source };
    let signing = library::sign::any_supported_type(&private).map_err(unfit)?;
    let certificate = CertifiedKey::new(chain, signing);
    certificate.keys_match().map_err(unfit)?;
    Ok(Arc::new(certificate))
}

/// Creates a certificate authority with the longest possible validity.
pub fn new_authority() -> Result<Authority, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let certificate = authority_params().self_signed(&key)?;
    Ok(Authority { certificate: certificate.der().to_vec().into(), private_key: key.serialize_der().into() })
}

/// True if nodes can sign their certificates with `authority`.
pub fn is_authority(authority: &Authority) -> bool {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256);
    key.and_then(|key| issue(&key, Some(authority), &BTreeSet::new())).is_ok()
}

/// The certificate parameters of a cluster's authority. All authorities have the same name; clients tell them apart by
/// their key identifiers.
fn authority_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "rondo cluster authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.not_before = OffsetDateTime::UNIX_EPOCH;
    params.not_after = rcgen::date_time_ymd(9999, 12, 31);
    params
}

fn issue(
    key: &KeyPair,
    authority: Option<&Authority>,
    hosts: &BTreeSet<String>,
) -> Result<Arc<CertifiedKey>, rcgen::Error> {
    let mut params = CertificateParams::new(hosts.iter().cloned().collect::<Vec<_>>())?;
    let now = SystemTime::now();
    params.serial_number = Some(draw_serial_number()?);
    params.not_before = date(now - CLOCKS_APART);
    params.not_after = date(now + CERTIFICATE_VALID_FOR);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "rondo");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let certificate = match authority {
        None => params.self_signed(key)?,
        Some(Authority { private_key, .. }) => {
            params.signed_by(key, &Issuer::new(authority_params(), KeyPair::try_from(&private_key[..])?))?
        }
    };
    let private = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let signing = library::sign::any_ecdsa_type(&private).expect("the library has made this key");
    Ok(Arc::new(CertifiedKey::new(vec![certificate.der().clone()], signing)))
}

/// Returns a random serial number, which must be unique per authority (RFC 5280, 4.1.2.2). By default `rcgen` derives
/// it from the key, which stays the same.
fn draw_serial_number() -> Result<SerialNumber, rcgen::Error> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| rcgen::Error::RingUnspecified)?;
    // Make the serial number positive, with a non-zero first byte.
    bytes[0] = bytes[0] & 0x3f | 0x40;
    Ok(SerialNumber::from_slice(&bytes))
}

fn unix_seconds() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

fn date(time: SystemTime) -> OffsetDateTime {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    OffsetDateTime::from_unix_timestamp(since.as_secs() as i64).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    use base64::Engine;
    use base64::prelude::BASE64_STANDARD;

    /// As PEM, which people save with line ends of any kind and with a byte-order mark.
    fn pem(kind: &str, der: &[u8]) -> String {
        let digits = BASE64_STANDARD.encode(der);
        let lines = digits.as_bytes().chunks(64).map(|line| format!("{}\r\n", String::from_utf8_lossy(line)));
        format!("\u{feff}-----BEGIN {kind}-----\r\n{}-----END {kind}-----\r\n", lines.collect::<String>())
    }

    #[test]
    fn each_certificate_of_a_key_has_its_own_serial_number() {
        let own = ServerCertificate::new(["localhost".to_owned()]).expect("it is issued");
        own.set_authority(Some(&new_authority().expect("it is made")));
        let serials = (1..=20).map(|host| {
            own.config_at([127, 0, 0, host].into());
            let certificate = own.issued.lock().certificate.cert[0].to_vec();
            // Behind the headers of two sequences and the version: tag and length of an integer, and its bytes.
            assert_eq!(certificate[13..15], [2, 16]);
            certificate[15..31].to_vec()
        });
        assert_eq!(serials.collect::<BTreeSet<_>>().len(), 20);
    }

    #[test]
    fn the_files_of_an_operator_are_shown_and_read_again_and_wrong_ones_change_nothing() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let files =
            CertificateFiles { certificate: directory.path().join("a.pem"), key: directory.path().join("a.key") };
        let [one, other] = [(); 2].map(|()| new_authority().expect("it is made"));
        let write = |certificate: &Authority, key: &Authority| {
            fs::write(&files.certificate, pem("CERTIFICATE", &certificate.certificate)).expect("written");
            fs::write(&files.key, pem("PRIVATE KEY", &key.private_key)).expect("written");
        };
        let own = ServerCertificate::new(["localhost".to_owned()]).expect("it is issued");
        let shown = || own.issued.lock().choose(false).cert[0].to_vec();
        assert!(!own.reload().expect("there are no files"));
        write(&one, &one);
        own.use_files(files.clone()).expect("they fit");
        own.set_authority(Some(&other));
        assert_eq!(shown(), one.certificate);
        write(&other, &one);
        let error = own.reload().expect_err("the key belongs to the other one");
        assert!(error.to_string().contains("a.key"), "{error}");
        fs::write(&files.key, pem("ENCRYPTED PRIVATE KEY", &other.private_key)).expect("written");
        assert!(matches!(own.reload(), Err(CertificateError::Passphrase { .. })));
        fs::write(&files.certificate, "").expect("written");
        assert!(matches!(own.reload(), Err(CertificateError::NoCertificate { .. })));
        assert_eq!(shown(), one.certificate);
        write(&other, &other);
        assert!(own.reload().expect("they fit"));
        assert!(!own.reload().expect("they fit"), "the certificate is the same");
        assert_eq!(shown(), other.certificate);
    }
}
