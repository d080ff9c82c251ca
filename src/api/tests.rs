//! Tests of the port with slow clients. They need no running node.

use std::fs::read_to_string;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Version, header};
use rondo_protocol::access::Rights;
use rondo_protocol::limits::VALUE_BYTES_MAX;
use tonic::Code;

use super::{Interfaces, OverloadRefusal, Patience, Rest, RestPort, RestTotals, Services, answer, start};
use crate::http_server::Arrival;
use crate::http_server::entrance_tests::{basic, closed, entrance, network};
use crate::limits::{API_REQUEST_BYTES, API_SMALL_BODY_BYTES};
use crate::supervisor::Lifecycle;

/// Longer than any step of these tests, and shorter than the port's default idle timeout.
const SOON: Duration = Duration::from_secs(30);
const NEVER: Duration = Duration::from_secs(3600);
const PUT: &str = "PUT /v1/kv/default/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1048576\r\n\r\n";

fn open(patience: Patience) -> (RestPort, SocketAddr, Arc<RestTotals>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("there are ports left");
    let (address, totals) = (listener.local_addr().expect("it is bound"), Arc::new(RestTotals::default()));
    let lifecycle = Arc::new(Lifecycle::starting());
    let (entrance, _data) = entrance(None);
    let port = start(vec![listener], entrance, lifecycle, Arc::clone(&totals), patience);
    (port.expect("it starts"), address, totals)
}

/// Sends `beginning`, then repeats `more` until the port closes the connection. Returns all that the port sent.
fn trickle(server: SocketAddr, beginning: &str, more: &[u8]) -> String {
    let mut stream = TcpStream::connect(server).expect("the port is open");
    stream.write_all(beginning.as_bytes()).expect("it listens");
    stream.set_read_timeout(Some(Duration::from_millis(5))).expect("a timeout can be set");
    let (began, mut answer, mut piece) = (Instant::now(), Vec::new(), [0; 4096]);
    while began.elapsed() < SOON {
        // The port may have closed the connection already; the read detects that.
        let _ = stream.write_all(more);
        match stream.read(&mut piece) {
            Ok(0) => return String::from_utf8(answer).expect("text"),
            Ok(read) => answer.extend_from_slice(&piece[..read]),
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(_) => return String::from_utf8(answer).expect("text"),
        }
    }
    panic!("it listens for ever; so far it said {:?}", String::from_utf8_lossy(&answer));
}

#[test]
fn connections_that_are_idle_or_never_end_a_head_are_closed() {
    let (_port, server, _) = open(Patience { head: Duration::from_millis(50), ..Patience::default() });
    assert_eq!(trickle(server, "", b""), "");
    assert_eq!(trickle(server, "GET /v1/openapi.json HTTP/1.1\r\nhost: localhost\r\na: ", b"b"), "");
    let answered = trickle(server, "GET /nowhere HTTP/1.1\r\nhost: localhost\r\n\r\n", b"");
    assert!(answered.starts_with("HTTP/1.1 404 "), "{answered}");
}

#[test]
fn a_body_that_trickles_is_told_that_it_is_too_slow() {
    let (_port, server, _) = open(Patience { body: Duration::from_millis(50), ..Patience::default() });
    let answered = trickle(server, PUT, b"x");
    assert!(answered.starts_with("HTTP/1.1 408 ") && answered.contains("too_slow"), "{answered}");
}

#[test]
fn a_tls_handshake_that_is_never_completed_is_closed_like_an_idle_connection() {
    let (_port, server, _) = open(Patience { head: Duration::from_millis(50), ..Patience::default() });
    // The header of a 512-byte TLS record whose body never arrives.
    assert_eq!(trickle(server, "\x16\x03\x01\x02\0", b""), "");
    assert_eq!(trickle(server, "\x16", b""), "");
}

/// Puts a megabyte, and returns the status code.
fn put(server: SocketAddr) -> String {
    let mut client = TcpStream::connect(server).expect("the port is open");
    client.set_read_timeout(Some(SOON)).expect("a timeout can be set");
    let head =
        "PUT /v1/kv/default/k HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: 1000000\r\n\r\n";
    client.write_all(&[head.as_bytes(), &[0; 1_000_000]].concat()).expect("it listens");
    let mut answer = String::new();
    client.read_to_string(&mut answer).expect("it answers");
    answer.split(' ').nth(1).expect("a status").to_owned()
}

/// Waits until the port has read all that `client` has sent, or has closed the connection.
fn wait_until_read(client: &TcpStream) {
    let address = format!("0100007F:{:04X}", client.local_addr().expect("it is bound").port());
    let is_queued = |line: &str| {
        // The columns: number, local address, remote address, state, and the bytes to send and to read.
        let columns: Vec<&str> = line.split_whitespace().take(5).collect();
        let is_established = columns[3] == "01";
        is_established && columns[1..3].contains(&address.as_str()) && columns[4] != "00000000:00000000"
    };
    let has_answer = || rustix::io::ioctl_fionread(client).is_ok_and(|bytes| 0 < bytes);
    let began = Instant::now();
    while !has_answer() && read_to_string("/proc/net/tcp").expect("the sockets are listed").lines().any(is_queued) {
        assert!(began.elapsed() < SOON, "the port does not read");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn whoever_holds_room_and_sends_no_more_makes_room_for_others() {
    let unfinished = [PUT.as_bytes(), &vec![0; (1 << 20) - 1]].concat();
    for (in_need, are_all_served) in [(Duration::ZERO, true), (NEVER, false)] {
        let (_port, server, totals) = open(Patience { in_need, ..Patience::default() });
        let mut others = Vec::new();
        // The budget holds half of these bodies.
        let statuses = (0..64).map(|_| {
            let mut other = TcpStream::connect(server).expect("the port is open");
            // The port may refuse the request before all of it is sent.
            let _ = other.write_all(&unfinished);
            // Otherwise both bodies would compete for the last room, and the put could win each time.
            wait_until_read(&other);
            others.push(other);
            put(server)
        });
        let refused = statuses.filter(|status| status != "503").inspect(|status| assert_eq!(status, "429")).count();
        // Admitted requests get 503, because there is no node.
        assert_eq!((refused == 0, 0 < totals.evicted()), (are_all_served, are_all_served), "{refused} had no room");
    }
}

/// The port connects to its node locally, so the node alone would treat every caller as a local one.
#[test]
async fn a_request_from_another_machine_needs_a_login_whatever_the_node_behind_the_port_would_say() {
    let (own, other) = ((network(true, false), None), network(false, true));
    let user = basic("shop", "shop");
    for access in [None, Some(closed(&[("shop", Rights::default())]))] {
        let (is_closed, (entrance, _data)) = (access.is_some(), entrance(access));
        let (lifecycle, totals) = (Arc::new(Lifecycle::starting()), Arc::new(RestTotals::default()));
        let (_is_open, port) = tokio::sync::watch::channel(());
        let rest = Arc::new(Rest::new(entrance, lifecycle, totals, Patience::default(), port));
        let turns = Arc::clone(&rest.turns);
        tokio::spawn(async move { turns.run().await });
        let interfaces = Interfaces { grpc: Services::new(&rest), rest };
        for request in [
            "GET /v1/kv/default/k",
            "PUT /v1/kv/default/k",
            "DELETE /v1/kv/default/k",
            "POST /v1/batch",
            "GET /v1/openapi.json",
            "POST /rondo.v1.KV/Get",
            "POST /grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        ] {
            let (method, path) = request.split_once(' ').expect("two words");
            let ask = async |(arrival, login): (Arrival, Option<&str>)| {
                let head = Request::builder().version(Version::HTTP_2).method(method).uri(path).extension(arrival);
                let head = login.iter().fold(head, |head, login| head.header(header::AUTHORIZATION, *login));
                let kind = if path.starts_with("/v1/") { "application/json" } else { "application/grpc" };
                let head = head.header(header::CONTENT_TYPE, kind);
                let answer = answer(State(interfaces.clone()), head.body(Body::empty()).expect("a request"));
                let task_bytes = size_of_val(&answer);
                assert!(task_bytes + 2 * API_SMALL_BODY_BYTES <= API_REQUEST_BYTES, "a task has {task_bytes} bytes");
                let answer = answer.await;
                match answer.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes())) {
                    Some(Code::Unauthenticated) => 401,
                    Some(Code::PermissionDenied) => 403,
                    _ => answer.status().as_u16(),
                }
            };
            assert_eq!(ask((other, None)).await, 401, "{request}");
            assert_eq!(ask((network(false, false), Some(&user))).await, 403, "{request} in plain");
            assert_eq!(ask(own).await == 401, is_closed, "{request} from this machine");
            if is_closed {
                assert_eq!(ask((other, Some(&basic("shop", "pig")))).await, 401, "{request}");
                assert!(![401, 403].contains(&ask((other, Some(&user))).await), "{request}");
            }
        }
    }
}

#[test]
async fn a_refusal_under_overload_says_in_each_protocol_that_nothing_has_happened() {
    let request = |path: &str, kind: &str| {
        let head = Request::builder().version(Version::HTTP_2).method("POST").uri(path);
        head.header(header::CONTENT_TYPE, kind).body(Body::empty()).expect("a request")
    };
    let refusal = OverloadRefusal::default();
    let (head, body) = refusal.answer(request("/v1/kv/default/k", "text/plain")).await.into_parts();
    let body = axum::body::to_bytes(body, 4096).await.expect("it is short");
    let problem: serde_json::Value = serde_json::from_slice(&body).expect("it is JSON");
    assert_eq!((head.status.as_u16(), head.headers[header::RETRY_AFTER].as_bytes()), (503, &b"1"[..]));
    assert_eq!([&problem["type"], &problem["changed"]], ["urn:rondo:problem:busy", "no"]);

    let answer = refusal.answer(request("/rondo.v1.KV/Put", "application/grpc")).await;
    let status = tonic::Status::from_header_map(answer.headers()).expect("it has a status");
    assert_eq!((answer.status().as_u16(), status.code()), (200, Code::Unavailable));
    assert_eq!(answer.headers()["rondo-changed"], "no");

    let applies = |path: &str| OverloadRefusal::applies_to(&request(path, "application/grpc"));
    assert!(["/v1/kv/default/k", "/rondo.v1.KV/Get", "/rondo.v1.KV/Add"].into_iter().all(applies));
    let waiting =
        ["/v1/batch", "/v1/watch/a", "/rondo.v1.KV/Batch", "/rondo.v1.KV/Keys", "/grpc.health.v1.Health/Check"];
    assert!(!waiting.into_iter().any(applies));
}

const DATA: u8 = 0;
const SETTINGS: u8 = 4;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// The frames of one health check. After the first call its path is in the HPACK table, as with real clients.
fn health_check(stream: u32) -> Vec<u8> {
    let indexed = |name: u8, value: &str| [&[0x40 | name, value.len() as u8], value.as_bytes()].concat();
    let (path, kind) = (indexed(4, "/grpc.health.v1.Health/Check"), indexed(31, "application/grpc"));
    let known = if stream == 1 { [indexed(1, "localhost"), path, kind].concat() } else { vec![0xc0, 0xbf, 0xbe] };
    [frame(1, 4, stream, &[&[0x83, 0x86], &known[..]].concat()), frame(DATA, 1, stream, &[0; 5])].concat()
}

/// Sends `frames` on a new connection of HTTP/2. Returns kind, stream and payload of the port's frames.
fn http2(server: SocketAddr, frames: &[u8]) -> impl Iterator<Item = (u8, u32, Vec<u8>)> + use<> {
    let mut stream = TcpStream::connect(server).expect("the port is open");
    stream.set_read_timeout(Some(SOON)).expect("a timeout can be set");
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    stream.write_all(&[preface, &frame(SETTINGS, 0, 0, &[])[..], frames].concat()).expect("it listens");
    std::iter::from_fn(move || {
        let mut head = [0; 9];
        stream.read_exact(&mut head).ok()?;
        let [a, b, c, kind, _, id @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        stream.read_exact(&mut payload).ok()?;
        Some((kind, u32::from_be_bytes(id), payload))
    })
}

#[test]
fn a_burst_of_cancelled_calls_does_not_end_the_connection() {
    let (_port, server, _) = open(Patience::default());
    let cancelled = |stream| [health_check(stream), frame(3, 0, stream, &8u32.to_be_bytes())].concat();
    let burst = (1..6000).step_by(2).flat_map(cancelled).chain(health_check(6001)).collect::<Vec<u8>>();
    let last = http2(server, &burst).find(|(kind, stream, _)| *kind == GO_AWAY || (*kind, *stream) == (DATA, 6001));
    assert!(matches!(last, Some((DATA, ..))), "{last:?}");
}

#[test]
fn the_largest_value_fits_into_the_windows_of_http2() {
    let (_port, server, _) = open(Patience::default());
    let number = |bytes: &[u8]| u32::from_be_bytes(bytes.try_into().expect("four bytes")) as usize;
    let (mut of_stream, mut of_connection) = (65_535, 65_535);
    for (kind, _, payload) in http2(server, &health_check(1)).take_while(|(kind, ..)| *kind != DATA) {
        match kind {
            SETTINGS => payload.chunks(6).filter(|pair| pair[1] == 4).for_each(|pair| of_stream = number(&pair[2..])),
            WINDOW_UPDATE => of_connection += number(&payload),
            _ => {}
        }
    }
    // A window is renewed when half of it is used.
    assert!(2 * VALUE_BYTES_MAX < of_stream.min(of_connection), "{of_stream} and {of_connection}");
}
