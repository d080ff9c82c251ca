//! The check before a restart refuses keys, certificates and addresses with which a node would not return.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use rcgen::{CertificateParams, date_time_ymd};

use super::{REFUSED, expect, own_settings, restart, restarts};
use crate::support::certificates::write_own;
use crate::support::{TestCluster, rondo};

const FLAGS: [&str; 2] = ["--yes", "--allow-downtime"];

#[test]
fn a_cluster_key_must_open_the_files_and_a_new_one_is_no_damage() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let [file, socket] = ["key", "n0/admin.sock"].map(|name| cluster.directory.path().join(name));
    let write_keys = |digits: &[&str]| {
        fs::write(&file, digits.iter().map(|digit| digit.repeat(64) + "\n").collect::<String>()).expect("it is ours");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).expect("it is ours");
    };
    let socket = socket.to_str().expect("the path is text");
    let restart = || rondo(&[&["cluster", "restart", "--watch", "0s", "--admin", socket], &FLAGS[..]].concat());
    let (configure, setting) = (own_settings(&mut cluster, 0), format!("cluster-key-file = '{}'", file.display()));
    write_keys(&["1"]);
    configure(&setting);
    cluster.node(0).restart();
    assert!(rondo(&["scrub", "--admin", socket]).status.success());

    write_keys(&["2"]);
    expect(restart(), REFUSED, "n0: it would not start");
    configure("");
    expect(restart(), REFUSED, "n0: it would not start");
    configure(&setting);
    for keys in [&["2", "1"][..], &["2"]] {
        write_keys(keys);
        expect(restart(), 0, "All members have restarted");
    }
    let log = cluster.nodes()[0].log();
    assert!(log.contains("the cluster key has changed") && !log.contains("damaged"), "{log}");
}

#[test]
fn a_certificate_must_not_have_expired_and_addresses_must_be_usable() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let (configure, http) = (own_settings(&mut cluster, 0), cluster.nodes()[0].http);
    cluster.node(0).unset("--http-listen");
    let usual = format!("http-listen = '{http}'\n");
    configure(&usual);
    cluster.found();
    let mut certificate = CertificateParams::new([http.ip().to_string()]).expect("a name");
    certificate.not_after = date_time_ymd(2001, 1, 1);
    let expired = write_own(cluster.directory.path(), &certificate).0;
    let taken = TcpListener::bind((http.ip(), 0)).expect("a port");
    let moved = format!("http-listen = '{}'", taken.local_addr().expect("it is bound"));
    for (lines, words) in [
        (format!("{usual}{expired}"), "has expired, while the one in use is valid"),
        (moved.clone(), "correct `http-listen`"),
        ("insecure-no-auth = true\nhttp-listen = '192.0.2.1:7603'".to_owned(), "correct `http-listen`"),
        (format!("{usual}peer-advertise = 'nobody.invalid:7601'"), "correct `peer-advertise`"),
    ] {
        configure(&lines);
        expect(restart(&cluster, &FLAGS), REFUSED, words);
    }
    configure(&usual);
    expect(restart(&cluster, &["--only", "n7"]), 2, "choose from n0");
    expect(restart(&cluster, &["--despite", "rain"]), 2, "clients-fail");
    assert_eq!(restarts(&cluster), [0]);
    drop(taken);
    configure(&moved);
    expect(restart(&cluster, &FLAGS), 0, "All members have restarted");
}
