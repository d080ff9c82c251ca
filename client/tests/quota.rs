//! Tests of rate refusals under each retry policy. The conformance suite tests the pacing.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use bytes::BytesMut;
use rondo_client::retry::RetryPolicy;
use rondo_client::{Changed, Client, Error, KeysWanted, Operation, QuotaRefusal, Refusal};
use rondo_wire::limits::FRAME_BODY_BYTES_MAX;
use rondo_wire::message::hello::PROTOCOL_VERSION;
use rondo_wire::message::reply::DataReply;
use rondo_wire::message::{
    ClientMessage, Decoded, Limits, ServerHello, TopologyReply, decode_client, encode_data_reply, encode_pong,
    next_frame,
};
use rondo_wire::node::NodeId;
use rondo_wire::ring::{Ring, RingNode, VNodeBits};
use rondo_wire::view::{ConflictPolicy, Keyspace};

use crate::late_nodes::{eventually, patient};

/// A node that counts items. It answers the first ones with a rate refusal, and later ones with `BadTtl`.
struct LimitedNode {
    address: String,
    requests: Arc<AtomicUsize>,
}

impl LimitedNode {
    fn start(rate_refusals: usize) -> LimitedNode {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let node = LimitedNode { address: listener.local_addr().expect("bound").to_string(), requests: Arc::default() };
        let requests = Arc::clone(&node.requests);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let requests = Arc::clone(&requests);
                thread::spawn(move || {
                    serve(stream, |items| requests.fetch_add(items, Ordering::SeqCst) < rate_refusals)
                });
            }
        });
        node
    }
}

fn serve(mut stream: TcpStream, is_over_quota: impl Fn(usize) -> bool) -> std::io::Result<()> {
    let (mut buffer, mut chunk) = (BytesMut::new(), [0; 4096]);
    while let read @ 1.. = stream.read(&mut chunk)? {
        buffer.extend_from_slice(&chunk[..read]);
        while let Some(frame) = next_frame(&mut buffer, FRAME_BODY_BYTES_MAX).expect("a valid frame") {
            let (id, mut out) = (frame.header.request_id, Vec::new());
            let rate = QuotaRefusal::Rate { after: QuotaRefusal::DELAY_MIN };
            let request = decode_client(frame.header, frame.body).expect("a valid request");
            let items =
                if let Decoded::Message(ClientMessage::Batch(batch)) = &request { batch.items.len() } else { 1 };
            match request {
                Decoded::Message(ClientMessage::Hello(_)) => welcome().encode(id, &mut out),
                Decoded::Message(ClientMessage::Ping { echo }) => encode_pong(id, Default::default(), &echo, &mut out),
                _ if is_over_quota(items) => encode_data_reply(id, &rate.reply(), &mut out),
                _ => {
                    encode_data_reply(id, &DataReply::Refused { refusal: Refusal::BadTtl, retry_after: None }, &mut out)
                }
            }
            stream.write_all(&out)?;
        }
    }
    Ok(())
}

fn node_id() -> NodeId {
    RingNode::new("n", "rack").id
}

fn welcome() -> ServerHello {
    let ring = Ring::lay_out(VNodeBits::new(6).expect("valid"), vec![RingNode::new("n", "rack")]).expect("a ring");
    ServerHello {
        version: PROTOCOL_VERSION,
        node: node_id(),
        node_name: "n".to_owned(),
        cluster_id: 7,
        shard: Default::default(),
        shards: 1,
        clock: Default::default(),
        limits: Limits::OURS,
        topology: TopologyReply::new(1, &ring, &[Keyspace::new("default", 1, ConflictPolicy::Lww)], |_| {}),
        admin: None,
        troubles: Default::default(),
        extras: Some(Default::default()),
    }
}

#[test]
async fn a_rate_refusal_costs_no_attempt_and_no_retry() {
    for is_listing in [false, true] {
        let (node, policy) = (LimitedNode::start(4), RetryPolicy { attempts_max: 2, ..RetryPolicy::default() });
        let client = Client::connect_with(policy, &[&node.address]).await.expect("it answers");
        let budget = client.retry_budget();
        let error = match is_listing {
            true => client.keys(&KeysWanted::new(), &patient()).await.err(),
            false => client.put("k", "v", &patient()).await.err(),
        };
        assert!(matches!(error, Some(Error::Refused { refusal: Refusal::BadTtl, .. })), "{error:?}");
        assert_eq!((node.requests.load(Ordering::SeqCst), client.retry_budget()), (5, budget));
    }
}

#[test]
async fn a_client_without_retries_and_one_beside_a_node_report_each_refusal() {
    let node = LimitedNode::start(usize::MAX);
    let never = Client::connect_with(RetryPolicy::never(), &[&node.address]).await.expect("it answers");
    let beside = Client::connect_beside(node_id(), &node.address).await.expect("it answers");
    // With a pause after each refusal, these would outlast the test's time limit.
    for client in [never, beside] {
        for _ in 0..3000 {
            let error = client.put("k", "v", &patient()).await.expect_err("it is refused");
            assert!(matches!(error.quota(), Some(QuotaRefusal::Rate { .. })), "{error}");
        }
    }
    assert_eq!(node.requests.load(Ordering::SeqCst), 6000);
}

#[test]
async fn a_refused_batch_is_sent_again_in_small_frames() {
    let node = LimitedNode::start(501);
    let client = Client::connect(&[&node.address]).await.expect("it answers");
    let results = client.batch(vec![Operation::put("k", "v"); 500], &patient()).await;
    assert!(results.iter().all(|result| matches!(result, Err(Error::Refused { refusal: Refusal::BadTtl, .. }))));
    let sent = node.requests.load(Ordering::SeqCst);
    assert!((1000..1010).contains(&sent), "two frames were refused, and {sent} items sent");
}

#[test]
async fn a_batch_that_gets_no_quota_has_changed_nothing_in_its_unsent_part() {
    let node = LimitedNode::start(usize::MAX);
    let client = Client::connect(&[&node.address]).await.expect("it answers");
    let hasty = patient().timeout(Duration::from_secs(2));
    // This call keeps the gate closed.
    let other = client.clone();
    tokio::spawn(async move { other.put("k", "v", &patient()).await });
    eventually(async || 2 <= node.requests.load(Ordering::SeqCst)).await;
    for result in client.batch(vec![Operation::put("k", "v"); 20_000], &hasty).await.into_iter().take(10_000) {
        let error = result.expect_err("it is refused");
        assert!(error.quota().is_some() && error.changed() == Changed::Nothing, "{error}");
    }
}
