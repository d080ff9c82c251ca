//! The cluster's CA certificates as a PEM file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_protocol::access::{Access, Authority};

/// Characters of base64 in a line of a PEM file (RFC 7468).
const PEM_LINE: usize = 64;

/// Returns the certificates of all authorities, concatenated.
pub fn pem_of_all(access: &Access) -> String {
    access.authorities.iter().map(pem_of).collect()
}

/// Encodes the certificate of an authority as PEM, without its private key.
fn pem_of(authority: &Authority) -> String {
    let encoded = STANDARD.encode(&authority.certificate);
    let mut pem = "-----BEGIN CERTIFICATE-----\n".to_owned();
    for line in encoded.as_bytes().chunks(PEM_LINE) {
        pem.extend(line.iter().map(|byte| char::from(*byte)));
        pem.push('\n');
    }
    pem + "-----END CERTIFICATE-----\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_client::Login;

    #[test]
    fn clients_can_read_the_certificate_of_a_new_authority() {
        let authority = rondo_shards::new_authority().expect("a key can be made");
        let pem = pem_of(&authority) + &pem_of(&authority);
        assert!(pem.lines().all(|line| line.len() <= PEM_LINE));
        assert!(Login::anonymous().trust_pem(pem).is_ok());
    }
}
