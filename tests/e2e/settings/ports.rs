//! Settings of the ports, and of access to them.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use rcgen::CertificateParams;
use rondo_client::Login;
use rondo_protocol::wire::ClientHello;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};
use tonic::Code;

use super::{configure, restart_with, started};
use crate::support::certificates::write_own;
use crate::support::grpc::Grpc;
use crate::support::grpc::messages::PutRequest;
use crate::support::raw::RawClient;
use crate::support::redis::replies;
use crate::support::switch::Switch;
use crate::support::{TestCluster, eventually, http, http_get, metric, skip};

fn redis(server: SocketAddr, lines: &str) -> String {
    String::from_utf8_lossy(&replies(server, lines)).into_owned()
}

/// Settings: `listen`, `peer-listen`, `admin-listen`, `http-listen`, `redis-listen`
#[test]
fn each_port_is_where_the_file_says() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let node = cluster.node(0);
    let (clients, peers, admin, rest, for_redis) = (node.client, node.peer, node.admin, node.http, node.redis);
    let settings = format!(
        "listen = \"{clients}\"\npeer-listen = \"{peers}\"\nadmin-listen = \"{admin}\"\nhttp-listen = \"{rest}\"\nredis-listen = \"{for_redis}\"\n"
    );
    configure(&mut cluster, 0, &settings);
    cluster.found();
    cluster.put("key", "value");
    assert_eq!(http_get(rest, "/v1/kv/default/key"), Some((200, "value".to_owned())));
    assert!(redis(for_redis, "PING").starts_with("+PONG"));
    assert!(TcpStream::connect(peers).is_ok());
}

/// Settings: `http-hosts`
#[test]
fn only_listed_host_names_are_answered() {
    let cluster = started(1, "http-hosts = [\"db.example\"]\n");
    for (host, status) in [("db.example", 200), ("other.example", 421)] {
        let answer = http(cluster.nodes()[0].http, "GET /v1/openapi.json", &format!("host: {host}\r\n"), "");
        assert_eq!(answer.expect("it answers").0, status);
    }
}

/// Settings: `redis-flush`, `redis-multi`, `redis-cluster`
#[test]
fn redis_clients_get_the_rules_that_are_set() {
    let mut cluster = started(1, "");
    let (server, multi) = (cluster.node(0).redis, "MULTI\nSET {t}a 1\nSET {t}b 1\nEXEC");
    assert!(redis(server, multi).contains("-CROSSSLOT"));
    assert!(redis(server, "FLUSHDB").starts_with("-ERR") && redis(server, "INFO").contains("cluster_enabled:0"));
    restart_with(&mut cluster, "redis-flush = true\nredis-multi = \"in-order\"\nredis-cluster = true\n");
    assert!(eventually(|| redis(server, multi).contains("*2\r\n+OK\r\n+OK")));
    assert!(redis(server, "INFO").contains("cluster_enabled:1"));
    assert!(eventually(|| redis(server, "FLUSHDB\nEXISTS {t}a").starts_with("+OK\r\n:0")));
}

/// Settings: `redis-master-names`
#[test]
fn a_sentinel_lists_the_names_that_are_set() {
    let mut cluster = started(1, "redis-master-names = [\"shop\"]\n");
    let masters = redis(cluster.node(0).redis, "SENTINEL MASTERS");
    assert!(masters.contains("\r\nshop\r\n") && !masters.contains("mymaster"), "{masters}");
}

/// Settings: `connections-max`
#[test]
fn a_connection_beyond_the_limit_is_refused() {
    let cluster = started(1, "connections-max = 2\n");
    let node = &cluster.nodes()[0];
    let mut admitted = [(); 2].map(|()| RawClient::greeted(node.client));
    assert!(RawClient::open(node.client, &ClientHello::new("test", None)).is_err());
    assert!(admitted.iter_mut().all(RawClient::is_alive));
    assert!(eventually(|| metric(node.admin, "rondo_connections_refused_total") == 1.0));
}

/// Settings: `insecure-no-auth`
#[test]
#[ignore = "second tier: needs root and ip"]
fn other_machines_get_in_without_a_login_only_if_that_is_set() {
    let switch = match Switch::build(2) {
        Ok(switch) => switch,
        Err(why) => return skip(&why),
    };
    let mut cluster = TestCluster::lay_out_at(&[Switch::address(0)], 1);
    configure(&mut cluster, 0, "insecure-no-auth = false\n");
    switch.at(0, || cluster.node(0).launch());
    assert!(!cluster.node(0).wait().success());
    configure(&mut cluster, 0, "insecure-no-auth = true\n");
    switch.at(0, || cluster.node(0).restart());
    let answer = switch.at(1, || http(cluster.node(0).http, "PUT /v1/kv/default/k", "", "v"));
    assert_eq!(answer.expect("it answers").0, 201);
}

#[test]
#[ignore = "second tier: needs root and ip"]
fn a_user_watches_over_http_when_the_members_have_certificates_of_the_operator() {
    let switch = match Switch::build(3) {
        Ok(switch) => switch,
        Err(why) => return skip(&why),
    };
    let mut cluster = TestCluster::lay_out_at(&[0, 1, 2].map(Switch::address), 1);
    let certificate = CertificateParams::new(["db.example".to_owned()]).expect("a name");
    let (settings, _) = write_own(cluster.directory.path(), &certificate);
    for index in 0..3 {
        configure(&mut cluster, index, &format!("insecure-no-auth = true\n{settings}"));
        switch.at(index, || cluster.node(index).launch());
    }
    switch.at(0, || {
        cluster.init();
        cluster.put("key", "value");
        cluster.log_in();
        let login = BASE64_STANDARD.encode(format!("tester:{}", cluster.password()));
        let mut stream = TcpStream::connect(cluster.nodes()[0].http).expect("the port is open");
        write!(stream, "GET /v1/watch/default HTTP/1.0\r\nauthorization: Basic {login}\r\n\r\n").expect("it listens");
        // The listing is complete only after a majority of the members has answered.
        let mut lines = BufReader::new(stream).lines().map(|line| line.expect("text"));
        let end = lines.find(|line| line == "event: loaded" || line == "event: stalled");
        assert_eq!(end.as_deref(), Some("event: loaded"), "{:?}", lines.next());
    });
}

/// Settings: `tls-cert`, `tls-key`
#[test]
async fn rest_and_grpc_serve_users_with_the_certificate_of_the_operator() {
    let mut cluster = TestCluster::lay_out(1, 1);
    // It names no address of the node.
    let certificate = CertificateParams::new(["db.example".to_owned()]).expect("a name");
    let (settings, ca_file) = write_own(cluster.directory.path(), &certificate);
    assert!(settings.starts_with("tls-cert = ") && settings.contains("tls-key = "));
    configure(&mut cluster, 0, &settings);
    cluster.found();
    cluster.log_in();
    let login = format!("Basic {}", BASE64_STANDARD.encode(format!("tester:{}", cluster.password())));
    let (address, name) = (cluster.node(0).http, || "db.example".try_into().expect("a name"));
    let config = Login::anonymous().trust_pem(ca_file).expect("a certificate").tls().expect("it has an authority");

    // As a proxy, which offers both versions.
    let mut offering = (*config).clone();
    offering.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    let stream = tokio::net::TcpStream::connect(address).await.expect("the port is open");
    let stream = TlsConnector::from(Arc::new(offering)).connect(name(), stream).await.expect("it is the certificate");
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
    let mut grpc = Grpc::over(stream).await;
    grpc.headers.insert("authorization", login.parse().expect("a value"));
    let ended = grpc.call("Put", &PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() }).await;
    assert_eq!(ended.status.code(), Code::Ok, "{ended:?}");

    let session = ClientConnection::new(config, name()).expect("a session");
    let mut stream = StreamOwned::new(session, TcpStream::connect(address).expect("the port is open"));
    write!(stream, "GET /v1/kv/default/k HTTP/1.0\r\nauthorization: {login}\r\n\r\n").expect("it listens");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the whole answer");
    assert!(answer.starts_with("HTTP/1.0 200") && answer.ends_with("\r\n\r\nv"), "{answer}");
}
