//! Checks the TLS certificate that an operator has provided, using the same verifier as clients.
//!
//! A certificate chain need not include its root certificate, so the checks cover only what can be verified from the
//! chain alone.

use core::time::Duration;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};

use crate::limits::CERTIFICATE_WARNED_BEFORE;

const DAY_SECONDS: u64 = 24 * 3600;
/// A Unix time after the year 9999, and thus after the expiry of any certificate.
const END_OF_TIME: u64 = 1 << 40;

/// Returns when the chain expires, in seconds since 1970: the earlier expiry of the leaf certificate and of its issuer.
pub(super) fn expiry_of(chain: &[CertificateDer<'_>]) -> Option<u64> {
    // To read the expiry date, verify the certificate at a far-future time. The verifier checks dates first, so it
    // fails with an error that contains the date.
    let end_of = |certificate| match verify(certificate, &[], END_OF_TIME) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => Some(not_after.as_secs()),
        _ => None,
    };
    chain.iter().take(2).filter_map(end_of).min()
}

/// Returns warnings about `chain`, as seen by clients that connect to `host` at time `now`. Each warning includes a
/// remedy.
pub(super) fn warnings_of(chain: &[CertificateDer<'_>], host: &str, now: u64) -> Vec<String> {
    let Some((leaf, issuers)) = chain.split_first() else { return Vec::new() };
    let found = [fault_of_expiry(expiry_of(chain), now), fault_of_chain(leaf, issuers, now), fault_of_name(leaf, host)];
    found.into_iter().flatten().map(|fault| format!("the certificate in tls-cert {fault}")).collect()
}

fn fault_of_expiry(expiry: Option<u64>, now: u64) -> Option<String> {
    let remedy = "renew it, then reload the node (SIGHUP)";
    match expiry?.checked_sub(now) {
        None => Some(format!("has expired: {remedy}")),
        Some(left) if left < CERTIFICATE_WARNED_BEFORE.as_secs() => {
            Some(format!("expires within {} days: {remedy}", left / DAY_SECONDS + 1))
        }
        Some(_) => None,
    }
}

fn fault_of_chain(leaf: &CertificateDer<'_>, issuers: &[CertificateDer<'_>], now: u64) -> Option<String> {
    let anchors = if issuers.is_empty() { core::slice::from_ref(leaf) } else { issuers };
    let fault = match verify(leaf, anchors, now) {
        Ok(()) if issuers.is_empty() => {
            "is self-signed: clients need it as their CA file, and a new one with each renewal"
        }
        Ok(()) | Err(Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) => return None,
        Err(Error::InvalidCertificate(CertificateError::NotValidYetContext { .. })) => {
            "is not valid yet: compare its dates with the clock"
        }
        Err(Error::InvalidCertificate(CertificateError::InvalidPurposeContext { .. })) => {
            "is not valid for server authentication: reissue it with the extended key usage serverAuth"
        }
        // Match on the debug text, because the verifier has no error variant for a CA certificate used as a leaf.
        Err(error) if format!("{error:?}").contains("CaUsedAsEndEntity") => {
            "is a CA certificate: clients need it as their CA file, and those of rondo 0.2.0 and older refuse it; to \
             avoid that, make it with `-addext basicConstraints=critical,CA:FALSE`"
        }
        // Verification fails because the file holds no issuer certificate. That is normal, so give no warning.
        Err(_) if issuers.is_empty() => return None,
        Err(_) => "is not signed by any certificate that follows it: add its issuer chain to the file",
    };
    Some(fault.to_owned())
}

fn fault_of_name(leaf: &CertificateDer<'_>, host: &str) -> Option<String> {
    verify_server_name(&ParsedCertificate::try_from(leaf).ok()?, &ServerName::try_from(host).ok()?).err()?;
    Some(format!("is not for {host}, the advertised address: add that to its names, or set `advertise` to one of them"))
}

fn verify(certificate: &CertificateDer<'_>, anchors: &[CertificateDer<'_>], now: u64) -> Result<(), Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(anchors.iter().cloned());
    let (parsed, now) =
        (ParsedCertificate::try_from(certificate)?, UnixTime::since_unix_epoch(Duration::from_secs(now)));
    let algorithms = default_provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], now, algorithms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
    use time::OffsetDateTime;

    const NOW: u64 = 1_000 * DAY_SECONDS;

    fn valid(from_day: u64, to_day: u64) -> CertificateParams {
        let date = |day| OffsetDateTime::from_unix_timestamp((day * DAY_SECONDS) as i64).expect("a date");
        let mut params = CertificateParams::new(["db.example".to_owned()]).expect("a name");
        (params.not_before, params.not_after) = (date(from_day), date(to_day));
        params
    }

    fn authority(to_day: u64) -> (CertificateDer<'static>, Issuer<'static, KeyPair>) {
        let (mut params, key) = (valid(0, to_day), KeyPair::generate().expect("a key"));
        params.distinguished_name.push(DnType::CommonName, "company");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        (params.self_signed(&key).expect("signed").der().clone(), Issuer::new(params, key))
    }

    #[test]
    fn each_fault_of_a_chain_has_its_own_warning() {
        let ((ca, issuer), (other_ca, _), (old_ca, old_issuer)) = (authority(9000), authority(9000), authority(999));
        let key = KeyPair::generate().expect("a key");
        let signed = |params: CertificateParams, issuer| params.signed_by(&key, issuer).expect("signed").der().clone();
        let good = signed(valid(0, 2000), &issuer);
        let mut of_client = valid(0, 2000);
        of_client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        assert_eq!(expiry_of(&[good.clone(), ca.clone()]), Some(2000 * DAY_SECONDS));
        for (chain, host, expected) in [
            (vec![good.clone()], "db.example", None),
            (vec![good.clone(), ca.clone()], "db.example", None),
            (vec![good.clone()], "10.0.0.1", Some("is not for 10.0.0.1")),
            (vec![good, other_ca], "db.example", Some("is not signed by")),
            (vec![signed(valid(0, 999), &issuer)], "db.example", Some("has expired")),
            (vec![signed(valid(0, 2000), &old_issuer), old_ca], "db.example", Some("has expired")),
            (vec![signed(valid(0, 1005), &issuer)], "db.example", Some("expires within 6 days")),
            (vec![signed(valid(1001, 2000), &issuer)], "db.example", Some("is not valid yet")),
            (vec![signed(of_client, &issuer)], "db.example", Some("is not valid for server")),
            (vec![valid(0, 2000).self_signed(&key).expect("signed").der().clone()], "db.example", Some("self-signed")),
            (vec![ca], "db.example", Some("is a CA certificate")),
        ] {
            match (&warnings_of(&chain, host, NOW)[..], expected) {
                ([], None) => {}
                ([warning], Some(expected)) if warning.contains(expected) => {}
                (warnings, _) => panic!("{warnings:?} instead of {expected:?}"),
            }
        }
    }
}
