//! A self-signed certificate that is marked as a CA, as `openssl req -x509` makes it, is its own CA file.

use std::process::Command;

use rcgen::{CertificateParams, date_time_ymd};

use crate::support::TestCluster;
use crate::support::certificates::write_self_signed;

#[test]
fn a_client_accepts_the_certificate_in_its_ca_file_if_name_and_dates_are_right() {
    let named = |names: &[&str]| {
        CertificateParams::new(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).expect("names")
    };
    let mut cluster = TestCluster::start(1, 1);
    let host = cluster.node(0).client.ip().to_string();
    let mut expired = named(&[&host]);
    expired.not_after = date_time_ymd(2001, 1, 1);
    let directory = cluster.directory.path().to_owned();
    let (settings, other) = write_self_signed(&directory, named(&[&host]));
    cluster.configure(&settings);
    for (certificate, is_trusted, refusal) in [
        (named(&[&host]), true, None),
        (named(&[&host]), false, Some("not signed by the given CA file")),
        (named(&["db.example"]), true, Some("its certificate is not for")),
        (named(&[]), true, Some("has no subjectAltName")),
        (expired, true, Some("expired")),
    ] {
        let (_, own) = write_self_signed(&directory, certificate);
        let ca_file = directory.join("trusted.pem");
        std::fs::write(&ca_file, if is_trusted { &own } else { &other }).expect("written");
        cluster.node(0).stop();
        cluster.node(0).restart();
        let mut put = Command::new(env!("CARGO_BIN_EXE_rondo"));
        put.args(["put", "key", "value", "--addr", &cluster.addresses()[0]]).env("RONDO_CACERT", &ca_file);
        let put = put.output().expect("the program starts");
        match refusal {
            None => assert!(put.status.success(), "{put:?}"),
            Some(words) => {
                assert!(!put.status.success() && String::from_utf8_lossy(&put.stderr).contains(words), "{put:?}")
            }
        }
    }
}
