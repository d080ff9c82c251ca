//! The cluster's CA certificates as a PEM file.

use pem::{EncodeConfig, LineEnding, Pem};
use rondo_protocol::access::{Access, Authority};

/// Returns the certificates of all authorities, concatenated.
pub fn pem_of_all(access: &Access) -> String {
    access.authorities.iter().map(pem_of).collect()
}

/// Encodes the certificate of an authority as PEM, without its private key.
fn pem_of(authority: &Authority) -> String {
    let block = Pem::new("CERTIFICATE", authority.certificate.to_vec());
    pem::encode_config(&block, EncodeConfig::new().set_line_ending(LineEnding::LF))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_client::Login;

    #[test]
    fn clients_can_read_the_certificate_of_a_new_authority() {
        let authority = rondo_shards::new_authority().expect("a key can be made");
        let pem = pem_of(&authority) + &pem_of(&authority);
        assert!(pem.lines().all(|line| line.len() <= 64));
        assert!(Login::anonymous().trust_pem(pem).is_ok());
    }
}
