//! The REST API of real nodes, used by a plain HTTP client.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown};

use rustix::process::Signal;
use serde_json::Value;

use crate::support::http::Http;
use crate::support::{REGISTERS, TestCluster, connect_from, eventually, http_get, metric};

#[test]
fn any_value_goes_there_and_back_under_any_key() {
    let mut cluster = TestCluster::start(3, 2);
    let http = &mut Http::connect(cluster.node(0).http);
    let every_byte: Vec<u8> = (0..=255).collect();
    let every_key: String = every_byte.iter().map(|byte| format!("%{byte:02x}")).collect();
    let largest = vec![7; 1 << 20];
    for (key, value) in [("greeting", &b"hello"[..]), ("a/b//c", b""), (&every_key, &every_byte), ("large", &largest)] {
        let path = format!("/v1/kv/default/{key}");
        let put = http.ask(&format!("PUT {path}"), "", value);
        assert_eq!((put.status, put.header("rondo-versions")), (201, Some("1")), "{put:?}");
        assert!(put.header("rondo-receipt").is_some_and(|receipt| receipt.contains("required=2")), "{put:?}");
        let got = http.ask(&format!("GET {path}"), "", b"");
        assert_eq!((got.status, got.header("etag")), (200, put.header("etag")), "{key}");
        assert!(got.body == value, "{key} has another value");
        assert_eq!(got.header("rondo-context"), put.header("rondo-context"));
        let head = http.ask(&format!("HEAD {path}"), "", b"");
        assert_eq!((head.status, head.header("content-length")), (200, Some(&*value.len().to_string())));
        let seen = format!("if-none-match: {}\r\n", got.header("etag").expect("a tag"));
        assert_eq!(http.ask(&format!("GET {path}"), &seen, b"").status, 304);
        let context = format!("rondo-context: {}\r\n", got.header("rondo-context").expect("a context"));
        assert_eq!(http.ask(&format!("DELETE {path}"), &context, b"").status, 204);
        let gone = http.ask(&format!("GET {path}"), &seen, b"");
        assert_eq!(gone.problem(), (404, "not_found".to_owned(), "no".to_owned()));
        assert!(gone.header("rondo-context").is_some(), "who writes it again has seen that it was deleted");
    }
    // A value written over HTTP is visible to other clients.
    http.ask("PUT /v1/kv/default/%c3%a9", "", b"x");
    assert_eq!(cluster.rondo(&["get", "\u{e9}"]).stdout, b"x");
}

#[test]
fn siblings_are_shown_together_and_merged_by_their_context() {
    let mut cluster = TestCluster::start(3, 1);
    let http = &mut Http::connect(cluster.node(1).http);
    let basket = "/v1/kv/carts/basket";
    http.ask(&format!("PUT {basket}"), "", b"milk");
    assert_eq!(http.ask(&format!("PUT {basket}"), "", b"\xff").header("rondo-versions"), Some("2"));
    let got = http.ask(&format!("GET {basket}"), "", b"");
    let both = got.json();
    assert_eq!((got.status, got.header("rondo-context")), (300, both["context"].as_str()));
    let mut values: Vec<String> = both["values"].as_array().expect("a list").iter().map(Value::to_string).collect();
    values.sort();
    assert_eq!(values, [r#"{"base64":"/w=="}"#, r#"{"text":"milk"}"#]);
    let context = format!("rondo-context: {}\r\n", both["context"].as_str().expect("a context"));
    assert_eq!(http.ask(&format!("PUT {basket}"), &context, b"milk, bread").header("rondo-versions"), Some("1"));
    assert_eq!(http.ask(&format!("GET {basket}"), "", b"").body, b"milk, bread");
    let one = http.ask(&format!("GET {basket}"), "accept: text/html, application/json;q=0.9\r\n", b"");
    assert_eq!((one.status, &one.json()["values"][0]["text"]), (200, &Value::from("milk, bread")));
}

#[test]
fn no_response_has_a_context_for_siblings_that_it_lacks() {
    let mut cluster = TestCluster::start(1, 1);
    let http = &mut Http::connect(cluster.node(0).http);
    let mut ask = |method: &str, headers: &str, body: &str| {
        http.ask(&format!("{method} /v1/kv/carts/basket"), headers, body.as_bytes())
    };
    ask("PUT", "", "tea");
    let mut context = String::new();
    for (method, body, left) in [("PUT", "milk", "2"), ("PUT", "eggs", "2"), ("DELETE", "", "1"), ("DELETE", "", "1")] {
        let written = ask(method, &context, body);
        assert_eq!(written.header("rondo-versions"), Some(left), "{method} {body}");
        context = format!("rondo-context: {}\r\n", written.header("rondo-context").expect("a context"));
    }
    assert_eq!(ask("GET", "", "").body, b"tea");
    for (method, headers, status) in
        [("HEAD", "", 200), ("GET", "if-none-match: *\r\n", 304), ("GET", "if-match: \"other\"\r\n", 412)]
    {
        let answer = ask(method, headers, "");
        assert_eq!((answer.status, answer.header("rondo-context")), (status, None));
        assert!(!String::from_utf8_lossy(&answer.body).contains("context"), "{answer:?}");
    }
}

#[test]
fn a_conditional_write_is_repeated_until_it_wins_however_many_compete() {
    let mut cluster = TestCluster::start_with(1, 1, REGISTERS);
    let (address, request) = (cluster.node(0).http, "PUT /v1/kv/registers/busy?timeout_ms=60000");
    assert_eq!(Http::connect(address).ask(request, "", b"first").status, 201);
    std::thread::scope(|scope| {
        for mut http in (0..40).map(|_| Http::connect(address)) {
            scope
                .spawn(move || (0..5).for_each(|_| assert_eq!(http.ask(request, "if-match: *\r\n", b"x").status, 201)));
        }
    });
}

#[test]
fn registers_are_counted_and_written_under_conditions() {
    let mut cluster = TestCluster::start_with(1, 1, REGISTERS);
    let http = &mut Http::connect(cluster.node(0).http);
    assert_eq!(http.ask("POST /v1/kv/registers/visits", "", b"5").body, b"5");
    assert_eq!(http.ask("POST /v1/kv/registers/visits", "", b"-7\n").body, b"-2");
    let leader = "PUT /v1/kv/registers/leader";
    let put = http.ask(leader, "if-none-match: *\r\n", b"n1");
    assert_eq!(put.status, 201);
    let conflict = (412, "conflict".to_owned(), "no".to_owned());
    assert_eq!(http.ask(leader, "if-none-match: *\r\n", b"n2").problem(), conflict);
    let unchanged = format!("if-match: {}\r\n", put.header("etag").expect("a tag"));
    assert_eq!(http.ask(leader, &unchanged, b"n2").status, 201);
    assert_eq!(http.ask(leader, &unchanged, b"n3").problem(), conflict);
    let got = http.ask("GET /v1/kv/registers/leader", "", b"");
    assert_eq!(got.body, b"n2");

    // The raw and the JSON representation have different ETags. In a condition, both match the same state.
    let raw = got.header("etag").expect("a tag").to_owned();
    let json = http.ask("GET /v1/kv/registers/leader", "accept: application/json\r\n", b"");
    let tag = json.header("etag").expect("a tag").to_owned();
    assert_ne!(raw, tag);
    let seen = |accept: &str, tag: &str| format!("accept: {accept}\r\nif-none-match: {tag}\r\n");
    for (headers, status) in [
        (seen("*/*", &raw), 304),
        (seen("*/*", &format!("W/{raw}")), 304),
        (seen("application/json", &tag), 304),
        (seen("application/json", &raw), 200),
        (seen("*/*", &tag), 200),
        (format!("if-match: {raw}\r\n"), 200),
        ("if-match: \"else\"\r\n".to_owned(), 412),
    ] {
        assert_eq!(http.ask("GET /v1/kv/registers/leader", &headers, b"").status, status, "{headers}");
    }
    assert_eq!(http.ask("PUT /v1/kv/registers/nobody", "if-match: *\r\n", b"n3").problem(), conflict);
    assert_eq!(http.ask("PUT /v1/kv/registers/nobody", &format!("if-match: {raw}\r\n"), b"n3").problem(), conflict);
    // The `Accept` header of axios allows any type, so it gets the raw value.
    let axios = http.ask("GET /v1/kv/registers/leader", "accept: application/json, text/plain, */*\r\n", b"");
    assert_eq!(axios.body, b"n2");
}

#[test]
fn a_batch_means_the_same_as_its_operations_one_after_the_other() {
    let mut cluster = TestCluster::start(3, 2);
    let http = &mut Http::connect(cluster.node(2).http);
    let json = "content-type: application/json\r\n";
    let operations = r#"{"operations": [
        {"op": "put", "key": "a", "value": "1"}, {"op": "put", "key": "a", "value": "2"}, {"op": "get", "key": "a"},
        {"op": "put", "keyspace": "carts", "key_base64": "/w==", "value_base64": "/w=="}, {"op": "put", "keyspace": "nowhere", "key": "a", "value": "3"},
        {"op": "delete", "key": "a"}, {"op": "get", "key": "a"}]}"#;
    let answer = http.ask("POST /v1/batch", json, operations.as_bytes());
    assert_eq!(answer.status, 200, "{answer:?}");
    let results = answer.json()["results"].take();
    let statuses: Vec<&Value> = results.as_array().expect("a list").iter().map(|result| &result["status"]).collect();
    assert_eq!(statuses, [201, 201, 200, 201, 404, 204, 404], "{results}");
    assert_eq!((&results[2]["values"][0]["text"], &results[4]["changed"]), (&"2".into(), &"no".into()));
    assert_eq!(http.ask("GET /v1/kv/carts/%ff", "", b"").body, b"\xff");
    // If one operation is invalid, none is executed.
    for (headers, body, status) in [
        (json, r#"{"operations": [{"op": "put", "key": "b", "value": "1"}, {"op": "put", "key": "b"}]}"#, 400),
        (json, "{", 400),
        ("content-type: text/plain\r\n", r#"{"operations": [{"op": "put", "key": "b", "value": "1"}]}"#, 415),
        (json, &format!(r#"{{"operations": [{}]}}"#, [r#"{"op": "get", "key": "b"}"#; 1025].join(",")), 413),
    ] {
        assert_eq!(http.ask("POST /v1/batch", headers, body.as_bytes()).problem().0, status, "{body}");
    }
    assert_eq!(http.ask("GET /v1/kv/default/b", "", b"").status, 404);
    // The results exceed the response limit: those that do not fit are reported, and can be requested again.
    let large = vec![b'x'; 1 << 20];
    (0..40).for_each(|number| assert_eq!(http.ask(&format!("PUT /v1/kv/default/l{number}"), "", &large).status, 201));
    let gets: Vec<String> = (0..40).map(|number| format!(r#"{{"op": "get", "key": "l{number}"}}"#)).collect();
    let order = format!(r#"{{"operations": [{}]}}"#, gets.join(","));
    let answer = http.ask("POST /v1/batch?timeout_ms=25000", json, order.as_bytes());
    let results = answer.json()["results"].take();
    let is =
        |status: u16| results.as_array().expect("a list").iter().filter(|result| result["status"] == status).count();
    assert!(0 < is(200) && 0 < is(429) && is(200) + is(429) == 40, "{} found, {} without room", is(200), is(429));
}

#[test]
fn keys_are_listed_page_by_page_and_each_once() {
    let mut cluster = TestCluster::start(3, 1);
    let http = &mut Http::connect(cluster.node(0).http);
    for number in 0..50 {
        assert_eq!(http.ask(&format!("PUT /v1/kv/default/user:{number}"), "", b"v").status, 201);
        assert_eq!(http.ask(&format!("PUT /v1/kv/default/gone:{number}"), "", b"v").status, 201);
        assert_eq!(http.ask(&format!("DELETE /v1/kv/default/gone:{number}"), "", b"").status, 204);
    }
    assert_eq!(http.ask("PUT /v1/kv/default/%00%ff", "", b"v").status, 201);
    for (query, count) in [("count=7", 51), ("prefix=user:1", 11), ("prefix=%00", 1), ("prefix=none&count=10000", 0)] {
        let (mut cursor, mut keys) = ("0".to_owned(), Vec::new());
        for page in 0.. {
            // Each page comes from another node.
            let http = &mut Http::connect(cluster.node(page % 3).http);
            let answer = http.ask(&format!("GET /v1/kv/default?{query}&cursor={cursor}"), "", b"");
            assert_eq!(answer.status, 200, "{answer:?}");
            let page: serde_json::Value = serde_json::from_slice(&answer.body).expect("JSON");
            keys.extend(page["keys"].as_array().expect("a list").iter().map(ToString::to_string));
            cursor = page["cursor"].as_str().expect("a text").to_owned();
            if cursor == "0" {
                break;
            }
        }
        let listed = keys.len();
        keys.sort();
        keys.dedup();
        assert_eq!((keys.len(), listed), (count, count), "{query}: {keys:?}");
    }
}

#[test]
fn what_cannot_be_done_is_said_and_changes_nothing() {
    let mut cluster = TestCluster::start(1, 1);
    let server = cluster.node(0).http;
    let http = &mut Http::connect(server);
    let long = format!("PUT /v1/kv/default/{}", "k".repeat(4097));
    for (request, headers, status, kind) in [
        ("GET /", "", 404, "no_such_path"),
        ("GET /v1/kv/default/%zz", "", 400, "bad_request"),
        ("PUT /v1/kv/default/a/%2E%2e/b", "", 400, "bad_request"),
        ("PUT /v1/kv/default/", "", 400, "bad_input"),
        (&long, "", 400, "bad_input"),
        ("PUT /v1/kv/nowhere/k", "", 404, "unknown_keyspace"),
        ("GET /v1/kv/default?count=0", "", 400, "bad_request"),
        ("GET /v1/kv/default?cursor=x", "", 400, "bad_request"),
        ("GET /v1/kv/nowhere", "", 404, "unknown_keyspace"),
        ("POST /v1/kv/default/k", "", 400, "bad_request"),
        ("PATCH /v1/kv/default/k", "", 405, "method_not_allowed"),
        ("BREW /v1/kv/default/k", "", 405, "method_not_allowed"),
        ("PUT /v1/kv/default/k?w=none", "", 400, "bad_request"),
        ("PUT /v1/kv/default/k?w=2", "", 400, "bad_quorum"),
        ("PUT /v1/kv/default/k?ttl_ms=0", "", 400, "bad_request"),
        ("GET /v1/kv/default/k?ttl_ms=1000", "", 400, "bad_request"),
        ("PUT /v1/kv/default/k", "if-none-match: *\r\n", 400, "other_policy"),
        ("PUT /v1/kv/default/k", "rondo-context: ?\r\n", 400, "bad_request"),
        ("PUT /v1/kv/default/k", "rondo-context: AAAA\r\n", 400, "bad_context"),
        ("PUT /v1/kv/default/k", "content-encoding: gzip\r\n", 415, "unsupported_content"),
        ("PUT /v1/kv/default/k", "content-type: multipart/form-data; boundary=x\r\n", 415, "unsupported_content"),
        ("PUT /v1/kv/default/k", "origin: https://evil.example\r\n", 403, "turned_away"),
        ("GET /v1/kv/default/k", "", 404, "not_found"),
    ] {
        let answer = http.ask(request, headers, if request.starts_with("PUT") { b"value" } else { b"" });
        assert_eq!(answer.problem(), (status, kind.to_owned(), "no".to_owned()), "{request} {headers}");
    }
    assert_eq!(http.ask("OPTIONS /v1/kv/default/k", "", b"").header("allow"), Some("GET, HEAD, PUT, DELETE, POST"));
    for rubbish in [
        "GET\r\n\r\n",
        "\0\r\n\r\n",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nno frame of HTTP/2",
        "PUT /v1/kv/default/k HTTP/1.1\r\ncontent-length: -1\r\n\r\n",
    ] {
        let mut http = Http::connect(server);
        http.send(rubbish.as_bytes());
        let mut answer = Vec::new();
        // The server may close the connection before it has read everything.
        let _ = http.0.read_to_end(&mut answer);
        assert!(!answer.starts_with(b"HTTP/1.1 2"), "{rubbish:?}: {}", String::from_utf8_lossy(&answer));
    }
    assert_eq!(http.ask("GET /v1/kv/default/k", "", b"").status, 404);
}

#[test]
fn a_body_that_is_too_large_is_refused_before_it_is_taken() {
    let mut cluster = TestCluster::start(1, 1);
    let server = cluster.node(0).http;
    let put = "PUT /v1/kv/default/k HTTP/1.1\r\nhost: localhost\r\n";
    let too_large = (413, "too_large".to_owned(), "no".to_owned());
    // A client that sends `Expect` learns whether to continue.
    let mut polite = Http::connect(server);
    polite.send(format!("{put}expect: 100-continue\r\ncontent-length: 5\r\n\r\n").as_bytes());
    assert_eq!(polite.answer(false).status, 100);
    polite.send(b"hello");
    assert_eq!(polite.answer(false).status, 201);
    polite.send(format!("{put}expect: 100-continue\r\ncontent-length: 1048577\r\n\r\n").as_bytes());
    assert_eq!(polite.answer(false).problem(), too_large);
    // Without `Expect` the server drains the body for a while, so that the client receives the answer.
    let mut hasty = Http::connect(server);
    assert_eq!(hasty.ask("PUT /v1/kv/default/k", "", &vec![0; 3 << 20]).problem(), too_large);
    // A client with an endless body gets the same answer.
    let mut endless = Http::connect(server);
    endless.send(format!("{put}transfer-encoding: chunked\r\n\r\n").as_bytes());
    let chunk = [&b"10000\r\n"[..], &[7; 0x10000], b"\r\n"].concat();
    let stream = endless.0.get_ref().try_clone().expect("a second handle");
    let sender = std::thread::spawn(move || while (&stream).write_all(&chunk).is_ok() {});
    assert_eq!(endless.answer(false).problem(), too_large);
    sender.join().expect("the node hangs up");
    assert_eq!(Http::connect(server).ask("GET /v1/kv/default/k", "", b"").body, b"hello");
}

#[test]
fn nodes_that_are_away_are_told_apart_from_writes_that_nobody_knows_of() {
    let mut cluster = TestCluster::start(3, 1);
    let http = &mut Http::connect(cluster.node(0).http);
    cluster.node(1).kill();
    for number in 0..20 {
        let path = format!("/v1/kv/default/k{number}");
        assert_eq!(http.ask(&format!("PUT {path}"), "", b"v").status, 201);
        assert_eq!(http.ask(&format!("GET {path}"), "", b"").body, b"v");
    }
    // The node is paused: the write reaches it, but is never acknowledged.
    cluster.node(2).signal(Signal::STOP);
    let unknown = http.ask("PUT /v1/kv/default/k?w=2&quorum=strict&timeout_ms=300", "", b"w");
    assert_eq!(unknown.problem(), (504, "unknown".to_owned(), "perhaps".to_owned()));
    let refused = (503, "not_enough_replicas".to_owned(), "no".to_owned());
    let write = "PUT /v1/kv/default/other?w=2&quorum=strict&timeout_ms=300";
    let is_refused = eventually(|| {
        let (answer, other) = (http.ask(write, "", b"w"), &cluster.nodes()[2]);
        assert_ne!(
            answer.status,
            201,
            "{answer:?}; the other replica is paused: {}\n{}",
            other.is_paused(),
            other.log()
        );
        answer.problem() == refused
    });
    assert!(is_refused, "it never notices that it is alone");
    cluster.node(2).signal(Signal::CONT);
}

#[test]
fn a_stop_amid_a_request_is_no_silence() {
    let mut cluster = TestCluster::start(1, 1);
    let server = cluster.node(0).http;
    let (mut idle, mut busy) = (Http::connect(server), Http::connect(server));
    assert_eq!(idle.ask("GET /v1/kv/default/k", "", b"").status, 404);
    busy.send(b"PUT /v1/kv/default/k HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\ncontent-length: 2\r\n\r\n");
    assert_eq!(busy.answer(false).status, 100, "the request is under way");
    cluster.node(0).signal(Signal::TERM);
    assert_eq!(idle.0.read(&mut [0]).expect("closed in good order"), 0);
    assert!(eventually(|| http_get(cluster.nodes()[0].admin, "/health/ready").is_none_or(|(status, _)| status == 503)));
    busy.send(b"ab");
    // The request either completed in time, or is refused without effect.
    let answer = busy.answer(false);
    assert!(answer.status == 201 || answer.problem() == (503, "stopping".to_owned(), "no".to_owned()), "{answer:?}");
    busy.0.get_ref().shutdown(Shutdown::Both).expect("we go");
    assert!(cluster.node(0).wait().success());
}

#[test]
fn clients_that_ask_and_take_nothing_keep_nobody_from_his_answer() {
    let mut cluster = TestCluster::start(1, 1);
    let (server, admin) = (cluster.node(0).http, cluster.node(0).admin);
    let value = vec![7; 1 << 20];
    assert_eq!(Http::connect(server).ask("PUT /v1/kv/default/large", "", &value).status, 201);
    // The kernel's buffers take a part; the rest exceeds the node's memory limit.
    let asked = b"GET /v1/kv/default/large HTTP/1.1\r\nhost: localhost\r\n\r\n".repeat(16);
    let _deaf: Vec<Http> = (0..64)
        .map(|_| {
            let mut client = Http::connect(server);
            client.send(&asked);
            client
        })
        .collect();
    let evicted = || metric(admin, "rondo_rest_connections_evicted_total");
    let get = || Http::connect(server).ask("GET /v1/kv/default/large", "", b"");
    assert!(eventually(|| get().body == value && 0.0 < evicted()), "{} had to go for others", evicted());
}

#[test]
fn floods_half_requests_and_endless_heads_keep_nobody_from_his_answer() {
    let mut cluster = TestCluster::start(1, 1);
    let (server, admin) = (cluster.node(0).http, cluster.node(0).admin);
    let (mut flood, before) = (Vec::new(), metric(admin, "process_resident_memory_bytes"));
    let half = format!("PUT /v1/kv/default/k HTTP/1.1\r\nhost: localhost\r\na: {}", "b".repeat(19_000));
    // Open connections until the port is over its limit, which takes a second or two.
    let is_full = eventually(|| {
        for _ in 0..100 {
            let mut stream = connect_from(Ipv4Addr::new(127, 0, 0, 2), server);
            // The server may close the connection immediately.
            let _ = stream.write_all(half.as_bytes());
            flood.push(stream);
        }
        flood.drain(..flood.len().saturating_sub(3000));
        1000.0 < metric(admin, "rondo_rest_connections_evicted_total")
    });
    assert!(is_full);
    let grown = metric(admin, "process_resident_memory_bytes") - before;
    // 32 MiB for requests in progress, and as much again for allocator overhead.
    assert!(grown < f64::from(64 << 20), "half requests take {grown} bytes");
    for head in ["a: b\r\n".repeat(1 << 16), format!("a: {}", "b".repeat(1 << 20))] {
        let mut bomb = Http::connect(server);
        // The server may close the connection before it has read everything.
        let _ = bomb.0.get_mut().write_all(format!("GET /v1/kv/default/k HTTP/1.1\r\n{head}").as_bytes());
        let mut answer = Vec::new();
        let _ = bomb.0.read_to_end(&mut answer);
        assert!(answer.is_empty() || answer.starts_with(b"HTTP/1.1 431 "), "{}", String::from_utf8_lossy(&answer));
        assert_eq!(Http::connect(server).ask("GET /v1/kv/default/k", "", b"").status, 404);
    }
}
