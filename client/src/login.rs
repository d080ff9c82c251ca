//! Client credentials and trusted certificate authorities (CAs).

use core::fmt;
use core::net::IpAddr;
use std::fs::File;
use std::io::{self, Read};
use std::path::{self, Path};
use std::sync::Arc;

use rondo_wire::message::hello::CLUSTER_CERTIFICATE_ALPN;
use rondo_wire::node::is_same_machine;
use rondo_wire::text;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::aws_lc_rs as library;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::version::TLS13;
use rustls::{CipherSuite, ClientConfig, RootCertStore};

use crate::limits::CREDENTIAL_FILE_BYTES_MAX;
use crate::trust::CaFileVerifier;

/// A user name and password, and the certificate authorities (CAs) that authenticate the nodes. Cheap to clone.
///
/// With CAs, all connections use TLS 1.3, and each node needs a certificate for the host in its address. Without CAs,
/// connections are unencrypted, and the password is sent only to nodes on the same machine.
///
/// ```no_run
/// use rondo_client::{Client, Login};
///
/// # async fn connect() -> Result<(), Box<dyn std::error::Error>> {
/// // `rondo user create shop --write carts` prints the password, `rondo cluster ca` the file.
/// let login = Login::new("shop", std::env::var("SHOP_PASSWORD")?).trust_pem(std::fs::read("ca.pem")?)?;
/// let client = Client::connect_as(login, &["db.example:7600"]).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Login {
    user: Option<Arc<(String, String)>>,
    /// Returns the current password, if it can change.
    password: Option<Arc<dyn Fn() -> io::Result<String> + Send + Sync>>,
    tls: Option<Arc<ClientConfig>>,
    /// Returns the current CA file, if it can change.
    authorities: Option<Arc<dyn Fn() -> String + Send + Sync>>,
    client_name: Arc<str>,
    /// True for the connections of a client of several sites.
    pub(crate) needs_primary: bool,
}

/// The default client name.
const CLIENT_NAME: &str = concat!("rondo-client/", env!("CARGO_PKG_VERSION"));

/// Why [`Login::trust_pem`] cannot use a file. The message says what to do.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CaFileError {
    /// The file has no block that begins with `-----BEGIN CERTIFICATE-----`.
    #[error("expected a PEM certificate, found {found}: use what `rondo cluster ca` prints")]
    NoCertificate {
        /// A description of the file's content, such as `other text`.
        found: String,
    },
    /// A PEM block is damaged or is not a certificate.
    #[error("cannot read certificate {number} of the CA file ({reason}): recreate the file with `rondo cluster ca`")]
    BadCertificate {
        /// The position of the block in the file, counted from 1.
        number: usize,
        /// The error from the TLS library.
        reason: String,
    },
}

impl Login {
    /// Creates a login from a user name (1 to 64 bytes, without a colon) and a password (at most 256 bytes). They are
    /// checked when a client connects.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Login {
        Login { user: Some(Arc::new((user.into(), password.into()))), ..Login::anonymous() }
    }

    /// Creates a login whose password can change while the client runs. The client calls `password` for each new
    /// connection, on a thread of its own. If it fails or panics, that node counts as unreachable.
    ///
    /// ```
    /// # fn ask_the_vault() -> std::io::Result<String> { Ok("secret".into()) }
    /// let login = rondo_client::Login::with_password_from("shop", ask_the_vault);
    /// ```
    pub fn with_password_from(
        user: impl Into<String>,
        password: impl Fn() -> io::Result<String> + Send + Sync + 'static,
    ) -> Login {
        Login { password: Some(Arc::new(password)), ..Login::new(user, "") }
    }

    /// Like [`Login::with_password_from`], with the text of a regular file. Whitespace around it is ignored.
    pub fn with_password_file(user: impl Into<String>, path: impl AsRef<Path>) -> Login {
        let read = reader_of(path.as_ref());
        Login::with_password_from(user, move || match String::from_utf8(read()?) {
            Ok(text) => Ok(text.trim().to_owned()),
            Err(_) => Err(io::Error::other("the password file is not UTF-8 text: save the file as UTF-8")),
        })
    }

    /// Creates a login without a user, for TLS to a cluster that allows anonymous clients.
    pub fn anonymous() -> Login {
        Login {
            user: None,
            password: None,
            tls: None,
            authorities: None,
            client_name: CLIENT_NAME.into(),
            needs_primary: false,
        }
    }

    /// Sets the name that identifies this program to operators, for example in the list of clients without a login in
    /// `rondo status`. Only the first 64 bytes are sent. Default: `rondo-client/VERSION`.
    #[must_use]
    pub fn client_name(self, name: impl AsRef<str>) -> Login {
        Login { client_name: name.as_ref().into(), ..self }
    }

    /// Enables TLS and trusts nodes whose certificate is signed by a CA in `pem`, the output of `rondo cluster ca`.
    /// A self-signed certificate of a node is its own CA. Text around the certificates is ignored.
    /// Replaces the CAs of an earlier call.
    ///
    /// # Errors
    /// `pem` contains no certificate, or one that cannot be parsed.
    pub fn trust_pem(self, pem: impl AsRef<[u8]>) -> Result<Login, CaFileError> {
        let undecodable = |error| CaFileError::NoCertificate { found: format!("other bytes ({error})") };
        let text = &*text::to_utf8(pem.as_ref()).map_err(undecodable)?;
        let (mut authorities, mut trusted) = (RootCertStore::empty(), Vec::new());
        for (number, certificate) in (1..).zip(CertificateDer::pem_slice_iter(text)) {
            let bad = |reason: String| CaFileError::BadCertificate { number, reason };
            let certificate = certificate.map_err(|error| bad(error.to_string()))?;
            trusted.push(certificate.clone());
            authorities.add(certificate).map_err(|error| bad(error.to_string()))?;
        }
        if authorities.is_empty() {
            return Err(CaFileError::NoCertificate { found: describe(text) });
        }
        // Prefer the AES-128 cipher suite. Its handshake uses SHA-256, which CPUs accelerate, so it is cheaper for both
        // client and node.
        let mut library = library::default_provider();
        library.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
        let library = Arc::new(library);
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(authorities), Arc::clone(&library)).build();
        let chains = chains.expect("there is an authority, and no revocation list");
        let mut config = ClientConfig::builder_with_provider(library)
            .with_protocol_versions(&[&TLS13])
            .expect("the library has TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(CaFileVerifier { chains, trusted }))
            .with_no_client_auth();
        config.resumption = Resumption::disabled();
        Ok(Login { tls: Some(Arc::new(config)), ..self })
    }

    /// Asks each node for its cluster-issued TLS certificate, even if its `tls-cert` setting names a different one.
    /// That certificate is signed by the CA that `rondo cluster ca` prints. Call this after [`Login::trust_pem`]; it
    /// has no effect without TLS.
    #[must_use]
    pub fn request_cluster_certificate(mut self) -> Login {
        if let Some(config) = &mut self.tls {
            Arc::make_mut(config).alpn_protocols = vec![CLUSTER_CERTIFICATE_ALPN.to_vec()];
        }
        self
    }

    /// Verifies each new connection with the CA file that `pem` returns at that time, so that a client outlives a
    /// change of the CA. The file given to [`Login::trust_pem`] applies whenever `pem` returns no valid one. Without
    /// `trust_pem` the login uses no TLS.
    #[must_use]
    pub fn follow_authorities(self, pem: impl Fn() -> String + Send + Sync + 'static) -> Login {
        Login { authorities: Some(Arc::new(pem)), ..self }
    }

    /// Like [`Login::follow_authorities`], with the content of the file at `path`.
    ///
    /// ```no_run
    /// let login = rondo_client::Login::with_password_file("shop", "/run/secrets/shop");
    /// let login = login.trust_pem(std::fs::read("ca.pem")?)?.follow_ca_file("ca.pem");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn follow_ca_file(self, path: impl AsRef<Path>) -> Login {
        let read = reader_of(path.as_ref());
        self.follow_authorities(move || String::from_utf8_lossy(&read().unwrap_or_default()).into_owned())
    }

    /// Returns a login with the password and the CAs of this moment. A custom driver calls it for each connection.
    ///
    /// # Errors
    /// The password cannot be read.
    pub fn current(&self) -> io::Result<Login> {
        let user = match (self.user(), &self.password) {
            (Some((user, _)), Some(password)) => Some(Arc::new((user.to_owned(), password()?))),
            _ => self.user.clone(),
        };
        Ok(Login { user, password: None, tls: self.tls(), authorities: None, ..self.clone() })
    }

    /// True if [`Login::current`] runs a callback.
    pub(crate) fn can_change(&self) -> bool {
        self.password.is_some() || self.authorities.is_some()
    }

    /// The user name and password; `None` if anonymous. A password that can change is empty: see [`Login::current`].
    pub fn user(&self) -> Option<(&str, &str)> {
        self.user.as_deref().map(|(user, password)| (user.as_str(), password.as_str()))
    }

    /// Returns the login for connections that only a primary serves.
    pub(crate) fn needing_primary(self) -> Login {
        Login { needs_primary: true, ..self }
    }

    pub(crate) fn name_of_client(&self) -> &str {
        &self.client_name
    }

    /// The TLS configuration; `None` if connections are unencrypted.
    pub fn tls(&self) -> Option<Arc<ClientConfig>> {
        let first = self.tls.as_ref()?;
        let current = self.authorities.as_ref().and_then(|pem| Login::anonymous().trust_pem(pem()).ok()?.tls);
        let Some(mut current) = current else { return Some(Arc::clone(first)) };
        Arc::make_mut(&mut current).alpn_protocols.clone_from(&first.alpn_protocols);
        Some(current)
    }

    /// Returns true if it is safe to send this login from the local address `own` to `peer`. A password may be sent
    /// only over TLS or within one machine.
    pub fn may_be_sent(&self, own: IpAddr, peer: IpAddr) -> bool {
        self.user.is_none() || self.tls.is_some() || is_same_machine(own, peer)
    }
}

/// Returns a function that reads the text file at `path`, also after the working directory has changed.
fn reader_of(path: &Path) -> impl Fn() -> io::Result<Vec<u8>> + use<> {
    let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
    move || read_text(&path).map_err(|error| io::Error::other(format!("cannot read {}: {error}", path.display())))
}

fn read_text(path: &Path) -> io::Result<Vec<u8>> {
    // A pipe can be read only once, and opening it again may block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(CREDENTIAL_FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = text::to_utf8(&bytes)?.into_owned();
    // The file may be in the middle of its replacement.
    if text.trim_ascii().is_empty() { Err(io::Error::other("it is empty")) } else { Ok(text) }
}

/// Describes the content of a file that has no certificate.
fn describe(file: &[u8]) -> String {
    let marker = b"-----BEGIN ";
    if file.trim_ascii().is_empty() {
        return "nothing".to_owned();
    }
    let label = file.windows(marker.len()).position(|window| window == marker).map(|at| &file[at + marker.len()..]);
    let label = label.and_then(|label| label.split(|byte| *byte == b'-').next());
    match label {
        Some(label) => format!("a block {:?}", String::from_utf8_lossy(&label[..label.len().min(40)])),
        // Every DER certificate begins with these bytes.
        None if file.starts_with(&[0x30, 0x82]) => "binary data (DER)".to_owned(),
        None => "other text".to_owned(),
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.user().map(|(user, _)| user);
        f.debug_struct("Login").field("user", &user).field("has_tls", &self.tls.is_some()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_fake_server::FakeServer;

    fn authority() -> String {
        FakeServer::start_closed("shop", "secret").ca_file().to_owned()
    }

    fn error_of(pem: impl AsRef<[u8]>) -> String {
        Login::anonymous().trust_pem(pem).expect_err("no certificate").to_string()
    }

    #[test]
    fn certificates_are_found_however_the_file_was_saved() {
        let (one, other) = (authority(), authority());
        let windows = format!("\u{feff}{}", one.replace('\n', "\r\n"));
        let with_text = format!("Subject: CN = one\n{one}\nissuer=other\n\n{other}the end");
        for pem in [one.clone(), one.trim_end().to_owned(), windows.clone(), with_text, format!("{one}{one}")] {
            assert!(Login::anonymous().trust_pem(&pem).expect(&pem).tls().is_some());
        }
        let of_powershell: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(Login::anonymous().trust_pem(of_powershell).expect("the same file").tls().is_some());
    }

    #[test]
    fn a_file_without_a_certificate_is_described() {
        let key = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
        for (file, found) in [
            ("", "found nothing"),
            ("\u{feff}\r\n", "found nothing"),
            ("<html>", "other text"),
            ("-\0-\0", "save the file as UTF-8"),
            (key, "a block \"PRIVATE KEY\""),
        ] {
            let said = error_of(file);
            assert!(said.contains(found) && said.contains("rondo cluster ca"), "{said}");
        }
        assert!(error_of([0x30, 0x82, 1, 0]).contains("binary data (DER)"));
        let authority = authority();
        for damaged in
            [&authority[..authority.len() / 2], &authority.replace("MII", "MIJ"), &authority.replace('M', "*")]
        {
            assert!(error_of(damaged).contains("cannot read certificate 1 of"), "{damaged}");
        }
    }

    #[test]
    fn no_password_leaves_the_machine_in_plain() {
        let [own, other, loopback] = ["10.0.0.1", "10.0.0.2", "127.0.0.1"].map(|ip| ip.parse().expect("an address"));
        let mapped = "::ffff:127.0.0.1".parse().expect("an address");
        let plain = Login::new("shop", "secret");
        let sent = |login: &Login| [own, other, loopback, mapped].map(|peer| login.may_be_sent(own, peer));
        assert_eq!(sent(&plain), [true, false, true, true]);
        assert_eq!(sent(&Login::anonymous()), [true; 4]);
        assert_eq!(sent(&plain.trust_pem(authority()).expect("a certificate")), [true; 4]);
    }

    #[test]
    fn no_password_is_printed() {
        let printed = format!("{:?}", Login::new("shop", "secret"));
        assert!(printed.contains("shop") && !printed.contains("secret"), "{printed}");
    }
}
