//! Creates TLS certificates signed by a test CA, which stands in for an operator's own certificate authority.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

/// Writes `server.pem` and `server.key` for `certificate`, signed by a new CA. Returns the configuration lines that
/// refer to the two files, and the CA certificate as PEM.
pub fn write_own(directory: &Path, certificate: &CertificateParams) -> (String, String) {
    let [authority_key, key] = [(); 2].map(|()| KeyPair::generate().expect("the system has random numbers"));
    let mut authority = CertificateParams::default();
    authority.distinguished_name.push(DnType::CommonName, "company");
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca_file = pem("CERTIFICATE", authority.self_signed(&authority_key).expect("the key signs").der());
    let signed = certificate.signed_by(&key, &Issuer::new(authority, authority_key)).expect("the key signs");
    (write_files(directory, &pem("CERTIFICATE", signed.der()), &key), ca_file)
}

/// Writes `server.pem` and `server.key` as `openssl req -x509` does: self-signed, and marked as a CA. Returns the
/// configuration lines that refer to the two files, and the certificate as PEM.
pub fn write_self_signed(directory: &Path, mut certificate: CertificateParams) -> (String, String) {
    let key = KeyPair::generate().expect("the system has random numbers");
    certificate.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let signed = pem("CERTIFICATE", certificate.self_signed(&key).expect("the key signs").der());
    (write_files(directory, &signed, &key), signed)
}

fn write_files(directory: &Path, certificate: &str, key: &KeyPair) -> String {
    let [certificate_file, key_file] = ["server.pem", "server.key"].map(|name| directory.join(name));
    std::fs::write(&certificate_file, certificate).expect("written");
    std::fs::write(&key_file, pem("PRIVATE KEY", &key.serialize_der())).expect("written");
    format!("tls-cert = {certificate_file:?}\ntls-key = {key_file:?}\n")
}

fn pem(kind: &str, der: &[u8]) -> String {
    format!("-----BEGIN {kind}-----\n{}\n-----END {kind}-----\n", BASE64_STANDARD.encode(der))
}
