//! Authentication and authorisation on the HTTP ports: over TLS, in plain HTTP and over the admin socket.

use std::fs::Permissions;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rondo_client::blocking::Client;
use rondo_client::{Login, Options};
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};

use crate::support::eavesdrop::{Heard, eavesdrop};
use crate::support::{TestCluster, TestNode, eventually, http, http_get};

const JSON: &str = "content-type: application/json\r\n";

/// The login that a user sends with each request.
fn header_of(user: &str, password: &str) -> String {
    format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

fn ask_over(mut stream: impl Read + Write, request: &str, headers: &str, body: &str) -> (u16, String) {
    let length = body.len();
    let request = format!("{request} HTTP/1.0\r\nhost: localhost\r\n{headers}content-length: {length}\r\n\r\n{body}");
    stream.write_all(request.as_bytes()).and_then(|()| stream.flush()).expect("it listens");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the whole answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    (head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status"), body.to_owned())
}

fn user_order(node: &TestNode, order: &Value) -> (u16, Value) {
    let (status, body) = http(node.admin, "POST /admin/users", JSON, &order.to_string()).expect("it answers");
    (status, serde_json::from_str(&body).unwrap_or(Value::String(body)))
}

/// Creates a user, and returns the password.
fn create(node: &TestNode, order: Value) -> String {
    let (status, created) = user_order(node, &order);
    assert_eq!(status, 200, "{created}");
    created["password"].as_str().expect("a password").to_owned()
}

#[test]
fn a_closed_cluster_serves_its_users_alone_and_each_by_the_rights_given() {
    let mut cluster = TestCluster::start(3, 1);
    let node = &cluster.nodes()[0];
    let shop = create(node, json!({ "do": "create", "name": "shop", "write": ["carts"] }));
    let reader = create(node, json!({ "do": "create", "name": "reader", "read": ["carts"], "monitor": true }));
    let close = |yes| user_order(node, &json!({ "do": "remove", "name": "anonymous", "yes": yes }));
    let (status, warning) = close(false);
    assert!(status == 409 && warning["needs"] == "yes" && warning["users"][1]["name"] == "shop", "{warning}");
    assert_eq!(http_get(node.admin, "/status").expect("it answers").0, 200);
    // A program at the second node has no login yet, and the first node reports that.
    let late = &cluster.nodes()[1];
    let got = http(late.http, "GET /v1/kv/default/1", "user-agent: late\r\n", "").expect("it answers");
    assert_eq!(got.0, 404);
    let clients_of = |warning: &Value, node: usize| warning["clients_without_login"][node]["clients"].as_u64();
    assert!(eventually(|| clients_of(&close(false).1, 1).is_some_and(|clients| 0 < clients)));
    let status = http_get(late.admin, "/status").expect("it answers").1;
    let status: Value = serde_json::from_str(&status).expect("JSON");
    let listed = status["anonymous_clients"].as_array().expect("a list");
    assert!(listed.iter().any(|client| client["name"] == "late" && client["address"] == "127.0.0.1"), "{listed:?}");
    assert!(listed.iter().all(|client| client["name"] != "rondo-rest"), "{listed:?}");
    assert_eq!(close(true).0, 200);
    for node in cluster.nodes() {
        assert!(eventually(|| http_get(node.admin, "/status").is_some_and(|(status, _)| status == 401)));
        assert_eq!(http_get(node.admin, "/health/ready"), Some((200, "ready\n".to_owned())));
        assert_eq!(http_get(node.http, "/v1/kv/carts/1").expect("it answers").0, 401);
    }

    // Each node serves all keys with the rights of the calling user.
    let ca = http_get(cluster.nodes()[0].admin, "/admin/ca").expect("it is public").1;
    let tls = Login::anonymous().trust_pem(ca).expect("certificates").tls().expect("it has authorities");
    let (as_shop, as_reader) = (header_of("shop", &shop), header_of("reader", &reader));
    for (number, node) in cluster.nodes().iter().cycle().take(12).enumerate() {
        let ask = |request: &str, headers: &str| {
            let host = ServerName::IpAddress(node.http.ip().into());
            let session = ClientConnection::new(tls.clone(), host).expect("a session");
            let stream = StreamOwned::new(session, TcpStream::connect(node.http).expect("the port is open"));
            ask_over(stream, request, headers, "apples")
        };
        let key = format!("/v1/kv/carts/{number}");
        assert_eq!(ask(&format!("PUT {key}"), &as_shop).0, 201);
        assert_eq!(ask(&format!("GET {key}"), &as_reader), (200, "apples".to_owned()));
        let (status, problem) = ask(&format!("PUT {key}"), &as_reader);
        assert!(status == 403 && problem.contains("not_allowed") && problem.contains("--write carts"), "{problem}");
        assert_eq!(ask("GET /v1/kv/default/1", &as_shop).0, 403);
        assert_eq!(ask("GET /v1/kv/nowhere/1", &as_shop).0, 404);
        assert_eq!(ask(&format!("GET {key}"), &header_of("shop", "wrong")).0, 401);
    }
    assert_eq!(http(cluster.nodes()[0].admin, "GET /status", &as_reader, "").expect("it answers").0, 200);
    assert_eq!(http(cluster.nodes()[0].admin, "GET /admin/users", &as_reader, "").expect("it answers").0, 403);

    // The socket needs no login, so a lost password does not lock the operator out.
    let data = cluster.directory.path().join("n0");
    cluster.node(0).stop();
    cluster.node(0).restart();
    let socket = || UnixStream::connect(data.join("admin.sock")).expect("it listens");
    let order = json!({ "do": "remove", "name": "shop" }).to_string();
    let (status, answer) = ask_over(socket(), "POST /admin/users", JSON, &order);
    assert_eq!(status, 200, "{answer}");
    assert!(ask_over(socket(), "GET /admin/users", "", "").1.contains("\"name\":\"reader\""));
    let is_gone = |node: &TestNode| http(node.http, "GET /v1/kv/carts/1", &as_shop, "").is_some_and(|it| it.0 == 401);
    assert!(eventually(|| cluster.nodes().iter().all(is_gone)));

    let logs: String = cluster.nodes().iter().map(TestNode::log).collect();
    for line in ["login refused", "POST /admin/users", "\\\"name\\\":\\\"shop\\\"", "user=\"admin socket\""] {
        assert!(logs.contains(line), "{line} is missing");
    }
    assert!(!logs.contains(&shop) && !logs.contains(&reader) && !logs.contains("apples"));
}

#[test]
fn a_new_cluster_with_a_cluster_key_gets_its_first_user_over_the_admin_socket() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let key = cluster.directory.path().join("cluster.key");
    std::fs::write(&key, "ab".repeat(32)).expect("written");
    std::fs::set_permissions(&key, Permissions::from_mode(0o600)).expect("it is ours");
    let socket = cluster.directory.path().join("n0/admin.sock");
    let node = cluster.node(0);
    node.set("--cluster-key-file", key.to_str().expect("text"));
    node.restart();
    let order = json!({ "do": "create", "name": "ops", "admin": true });
    let (status, refused) = user_order(node, &order);
    assert_eq!(status, 401, "{refused}");
    // A login is required even from this machine.
    assert_eq!(http_get(node.admin, "/status").expect("it answers").0, 401);
    assert_eq!(http_get(node.http, "/v1/kv/default/1").expect("it answers").0, 401);
    let error = Client::connect(&[node.client.to_string()]).expect_err("it has no login").to_string();
    assert!(error.contains("log in"), "{error}");
    let stream = UnixStream::connect(socket).expect("it listens");
    let (status, created) = ask_over(stream, "POST /admin/users", JSON, &order.to_string());
    assert_eq!(status, 200, "{created}");
    let created: Value = serde_json::from_str(&created).expect("JSON");
    let as_ops = header_of("ops", created["password"].as_str().expect("a password"));
    assert!(eventually(|| http(node.admin, "GET /admin/users", &as_ops, "").is_some_and(|(status, _)| status == 200)));
}

#[test]
fn nothing_that_clients_send_over_tls_can_be_read_on_the_way() {
    let (mut cluster, heard) = (TestCluster::lay_out(1, 1), Heard::default());
    let node = cluster.node(0);
    let [client_port, http_port] = [node.client, node.http].map(|port| eavesdrop(port, &heard));
    // Advertise the eavesdropper's address to clients.
    node.set("--advertise", &client_port.to_string());
    node.restart();
    let password = create(node, json!({ "do": "create", "name": "shop", "write": ["default"] }));
    let headers = header_of("shop", &password);
    let plain = Login::new("shop", &password);
    let tls =
        plain.clone().trust_pem(http_get(node.admin, "/admin/ca").expect("it is public").1).expect("certificates");
    for login in [plain, tls] {
        heard.lock().expect("nobody panics").clear();
        let client = Client::connect_as(login.clone(), &[client_port.to_string()]).expect("shop may log in");
        client.put("marker-of-a-key", "marker-of-a-value", &Options::new()).expect("stored");
        assert!(client.get("marker-of-a-key", &Options::new()).expect("read").value().is_some());
        let stream = TcpStream::connect(http_port).expect("the port is open");
        let request = "PUT /v1/kv/default/marker-of-a-path";
        let status = match login.tls() {
            None => ask_over(stream, request, &headers, "marker-of-a-body").0,
            Some(config) => {
                let session = ClientConnection::new(config, ServerName::IpAddress(http_port.ip().into()));
                ask_over(StreamOwned::new(session.expect("a session"), stream), request, &headers, "marker-of-a-body").0
            }
        };
        assert_eq!(status, 201);
        let heard = heard.lock().expect("nobody panics");
        let secrets = [
            "marker-of-a-key",
            "marker-of-a-value",
            "marker-of-a-path",
            "marker-of-a-body",
            &password,
            headers.trim_end(),
        ];
        for secret in secrets {
            let is_heard = heard.windows(secret.len()).any(|bytes| bytes == secret.as_bytes());
            assert_eq!(is_heard, login.tls().is_none(), "{secret}");
        }
    }
}

#[test]
fn the_first_http_request_over_tls_need_not_wait_for_a_delayed_ack() {
    let cluster = TestCluster::start(1, 1);
    let node = &cluster.nodes()[0];
    // Creating the first user also creates the certificate authority.
    let password = create(node, json!({ "do": "create", "name": "shop", "write": ["default"] }));
    let (headers, authority) =
        (header_of("shop", &password), http_get(node.admin, "/admin/ca").expect("it is public").1);
    let config =
        Login::new("shop", &password).trust_pem(authority).expect("certificates").tls().expect("it trusts them");
    let answered_within = |is_nodelay| {
        let stream = TcpStream::connect(node.http).expect("the port is open");
        stream.set_nodelay(is_nodelay).expect("a TCP socket");
        let session = ClientConnection::new(Arc::clone(&config), ServerName::IpAddress(node.http.ip().into()));
        let stream = StreamOwned::new(session.expect("a session"), stream);
        let begin = Instant::now();
        assert_eq!(ask_over(stream, "GET /v1/kv/default/nothing", &headers, "").0, 404);
        begin.elapsed()
    };
    // Without `TCP_NODELAY`, the request waits until the end of the handshake is acknowledged, which the kernel would
    // delay by 40 ms. A busy machine delays both kinds of connection alike.
    let mut waits: Vec<_> = (0..51).map(|_| answered_within(false).saturating_sub(answered_within(true))).collect();
    waits.sort();
    assert!(waits[waits.len() / 2] < Duration::from_millis(20), "{waits:?}");
}
