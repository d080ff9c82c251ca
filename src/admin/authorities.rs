//! `/admin/ca`: the CA certificates with which clients verify the nodes.

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_protocol::access::Authority;

use super::{Admin, refusal};

/// Characters of base64 in a line of a PEM file (RFC 7468).
const PEM_LINE: usize = 64;

/// Handles `GET /admin/ca`: returns the cluster's CA certificates in PEM format.
pub(super) async fn show(State(admin): State<Admin>) -> Response {
    let pem: String = admin.entrance.with_access(|access| access.authorities.iter().map(pem_of).collect());
    if pem.is_empty() {
        let text = "this cluster has no certificate authority yet: the first `rondo user create` creates one";
        return refusal(StatusCode::NOT_FOUND, text).into_response();
    }
    ([(header::CONTENT_TYPE, "application/x-pem-file")], pem).into_response()
}

/// Encodes the certificate of an authority as PEM, without its private key.
pub(crate) fn pem_of(authority: &Authority) -> String {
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
