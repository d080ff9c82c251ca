//! Memory, status codes and stops of gRPC and REST on a real node, with a client that needs no other program.

use bytes::Bytes;
use prost::Message;
use rustix::process::Signal;
use tokio::task::JoinSet;
use tonic::{Code, Status};

use crate::support::grpc::messages::answer::Answer;
use crate::support::grpc::messages::operation::Op;
use crate::support::grpc::messages::{
    AddRequest, BatchReply, BatchRequest, GetReply, GetRequest, KeysReply, KeysRequest, Operation, PutRequest,
    WatchRequest,
};
use crate::support::grpc::{Grpc, end_of, framed};
use crate::support::http::Http;
use crate::support::{REGISTERS, TestCluster, TestNode};

const MIB: usize = 1 << 20;
const WATCH: &str = "grpc.health.v1.Health/Watch";
const REFLECTION: &str = "grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
/// `list_services: ""`
const LIST_SERVICES: [u8; 2] = [7 << 3 | 2, 0];

fn one_node() -> TestCluster {
    TestCluster::start_with(1, 1, &format!("vnode-bits = 4\n{REGISTERS}"))
}

fn get(key: &str) -> GetRequest {
    GetRequest { key: key.to_owned().into(), ..GetRequest::default() }
}

fn put(key: &str, value: impl Into<Bytes>) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.into(), ..PutRequest::default() }
}

fn batch(operations: impl IntoIterator<Item = Op>) -> BatchRequest {
    BatchRequest { operations: operations.into_iter().map(|op| Operation { op: Some(op) }).collect() }
}

/// The peak memory of the process.
fn peak_bytes(node: &TestNode) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).expect("it runs");
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok());
    kib.map(|kib: usize| kib << 10).expect("Linux has this line")
}

/// The answers to `count` batches that are sent at once.
async fn at_once(grpc: &Grpc, count: usize, request: impl Fn(usize) -> BatchRequest) -> Vec<Answer> {
    let mut calls = JoinSet::new();
    for number in 0..count {
        let (grpc, request) = (grpc.clone(), request(number));
        calls.spawn(async move { grpc.call("Batch", &request).await.reply::<BatchReply>() });
    }
    let replies = calls.join_all().await.into_iter();
    replies.flat_map(|reply| reply.answers).map(|answer| answer.answer.expect("an answer")).collect()
}

#[test]
async fn a_hundred_small_batches_at_once_are_all_answered() {
    let cluster = one_node();
    let grpc = Grpc::connect(cluster.nodes()[0].http).await;
    let request = |number: usize| batch([Op::Put(put(&number.to_string(), "v")), Op::Get(get(&number.to_string()))]);
    let answers = at_once(&grpc, 100, request).await;
    let is_right = |pair: &[Answer]| matches!(pair, [Answer::Written(_), Answer::Get(found)] if found.values == ["v"]);
    assert!(answers.len() == 200 && answers.chunks(2).all(is_right), "{answers:?}");
}

#[test]
async fn reads_of_three_times_the_memory_wait_for_space() {
    let cluster = one_node();
    let grpc = Grpc::connect(cluster.nodes()[0].http).await;
    assert_eq!(grpc.call("Put", &put("large", vec![7; MIB])).await.status.code(), Code::Ok);
    // Two groups, so that each batch holds memory while it needs more.
    let read = |read| Op::Get(GetRequest { read, ..get("large") });
    let answers = at_once(&grpc, 24, |_| batch([1, 1, 1, 2, 2, 2].map(read))).await;
    assert_eq!(answers.len(), 24 * 6);
    for answer in answers {
        match answer {
            Answer::Get(found) => assert_eq!(found.values[0].len(), MIB),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
async fn requests_that_expand_or_never_end_take_little_memory() {
    let cluster = one_node();
    let node = &cluster.nodes()[0];
    let (grpc, before) = (Grpc::connect(node.http).await, peak_bytes(node));
    // Decoded, each of these 500,000 empty operations would take some 200 bytes.
    let refused = grpc.call_with("rondo.v1.KV/Batch", framed(&[1 << 3 | 2, 0].repeat(500_000))).await.status;
    assert!(refused.code() == Code::InvalidArgument && refused.message().ends_with("has 500000"), "{refused}");
    let json = format!(r#"{{"operations":[{}]}}"#, vec![r#"{"op":"get"}"#; 300_000].join(","));
    let answer = Http::connect(node.http).ask("POST /v1/batch", "content-type: application/json\r\n", json.as_bytes());
    assert_eq!(answer.problem().0, 413);
    let unfinished = Bytes::from(framed(&vec![0; MIB])).slice(..MIB);
    for path in ["grpc.health.v1.Health/Check", WATCH, REFLECTION].repeat(20) {
        let (response, mut stream) = grpc.begin(path).await;
        stream.send_data(unfinished.clone(), false).expect("the stream is open");
        assert!(end_of(response).await.messages.is_empty(), "{path}");
    }
    let grown = peak_bytes(node) - before;
    assert!(grown < 32 * MIB, "it has grown by {} MiB", grown / MIB);
}

#[test]
async fn each_error_has_the_status_of_the_manual() {
    let cluster = one_node();
    let grpc = Grpc::connect(cluster.nodes()[0].http).await;
    let text = PutRequest { keyspace: "registers".into(), ..put("text", "word") };
    assert_eq!(grpc.call("Put", &text).await.status.code(), Code::Ok);
    let add = AddRequest { keyspace: "registers".into(), key: "text".into(), more: 1, ttl_ms: 0 };
    let nowhere = KeysRequest { keyspace: "nowhere".into(), ..KeysRequest::default() };
    for (ended, code, words) in [
        (grpc.call_with("rondo.v1.KV/Get", framed(&[0xff])).await, Code::InvalidArgument, "decode"),
        (grpc.call_with("rondo.v1.KV/Get", "").await, Code::InvalidArgument, "one gRPC message"),
        (grpc.call_with("rondo.v1.KV/Get", vec![1, 0, 0, 0, 0]).await, Code::Unimplemented, "compress"),
        (grpc.call("Fly", &get("k")).await, Code::Unimplemented, "method"),
        (grpc.call("Get", &get("")).await, Code::InvalidArgument, "a key must have"),
        (grpc.call("Add", &add).await, Code::FailedPrecondition, "not an integer"),
        (grpc.call("Keys", &nowhere).await, Code::NotFound, "there are: carts, default, registers"),
    ] {
        let metadata = ended.status.metadata();
        assert!(ended.status.code() == code && ended.status.message().contains(words), "{words}: {ended:?}");
        assert!(ended.is_trailers_only && !metadata.contains_key("grpc-retry-pushback-ms"), "{ended:?}");
        assert_eq!(metadata.get("rondo-changed").expect("each error has it"), "no");
    }
    let listed = grpc.call("Keys", &KeysRequest { keyspace: "registers".into(), ..nowhere }).await;
    assert_eq!(listed.reply::<KeysReply>().keys, ["text"]);
    let services = grpc.call_with(REFLECTION, framed(&LIST_SERVICES)).await;
    assert!(String::from_utf8_lossy(&services.messages).contains("rondo.v1.KV"), "{services:?}");
}

#[test]
async fn a_call_whose_status_could_not_arrive_writes_nothing() {
    let cluster = one_node();
    let (address, request) = (cluster.nodes()[0].http, put("k", "v"));
    let message = framed(&prost::Message::encode_to_vec(&request));
    let answer = Http::connect(address).ask("POST /rondo.v1.KV/Put", "content-type: application/grpc\r\n", &message);
    assert_eq!((answer.status, answer.header("grpc-status")), (505, Some("12")));
    let grpc = Grpc::connect(address).await;
    let mut web = grpc.clone();
    web.headers.insert("content-type", "application/grpc-web".parse().expect("a value"));
    assert_eq!(web.call("Put", &request).await.status.code(), Code::Unimplemented);
    assert!(grpc.call("Get", &get("k")).await.reply::<GetReply>().values.is_empty());
}

#[test]
async fn a_channel_with_the_most_watches_serves_gets() {
    let cluster = one_node();
    let (grpc, mut watches) = (Grpc::connect(cluster.nodes()[0].http).await, Vec::new());
    let request = WatchRequest { keys: vec!["key".into()], ..WatchRequest::default() }.encode_to_vec();
    let refusal = loop {
        let (response, mut stream) = grpc.begin("rondo.v1.KV/Watch").await;
        stream.send_data(framed(&request).into(), true).expect("the stream is open");
        let response = response.await.expect("an answer");
        match Status::from_header_map(response.headers()) {
            Some(status) => break status,
            None => watches.push(response),
        }
    };
    assert!(650 <= watches.len() && refusal.message().contains("limit"), "{}: {refusal}", watches.len());
    assert_eq!(grpc.call("Get", &get("key")).await.status.code(), Code::Ok);
}

#[test]
async fn no_open_stream_holds_up_a_stop() {
    let mut cluster = TestCluster::start_with(1, 1, "vnode-bits = 4\ndrain-seconds = 600\n");
    let node = cluster.node(0);
    let grpc = Grpc::connect(node.http).await;
    let mut open = Vec::new();
    for (path, body, is_whole) in
        [(WATCH, framed(&[]), true), (REFLECTION, framed(&LIST_SERVICES), false), ("rondo.v1.KV/Put", vec![0], false)]
    {
        let (response, mut stream) = grpc.begin(path).await;
        stream.send_data(body.into(), is_whole).expect("the stream is open");
        open.push((response, stream));
    }
    assert_eq!(grpc.call("Put", &put("large", vec![7; MIB])).await.status.code(), Code::Ok);
    // This client never reads its responses.
    let mut stalled = Http::connect(node.http);
    assert_eq!(stalled.ask("HEAD /v1/kv/default/large", "", b"").status, 200);
    stalled.send("GET /v1/kv/default/large HTTP/1.1\r\nhost: localhost\r\n\r\n".repeat(30).as_bytes());
    node.signal(Signal::TERM);
    for (index, (response, _stream)) in open.into_iter().enumerate() {
        let ended = end_of(response).await;
        assert_eq!(ended.status.code(), [Code::Unavailable, Code::Ok, Code::Unavailable][index], "{ended:?}");
        assert!(index != 0 || ended.messages.ends_with(&framed(&[1 << 3, 2])), "the last status is NOT_SERVING");
    }
    // The runtime is blocked meanwhile, so the gRPC connection answers no ping.
    assert!(node.wait().success() && !node.log().contains("the drain timeout expired"), "{}", node.log());
}
