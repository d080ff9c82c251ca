use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use rondo_fake_server::{Behaviour, FakeServer};
use rondo_wire::message::request::{DataRequest, RequestOptions};
use rondo_wire::ring::ObjectKey;

use super::*;

fn peers_of(servers: &[FakeServer]) -> Vec<SocketAddr> {
    servers.iter().map(|server| server.address().parse().expect("a numeric address")).collect()
}

fn target() -> Target {
    Target { address: "store.test:7600".into(), shard: None }
}

#[test]
async fn a_name_leads_to_its_one_address_that_answers() {
    for answering in 0..4 {
        let servers = FakeServer::start_cluster(4, 1);
        servers[(answering + 1) % 4].behave(Behaviour::Dead);
        servers[(answering + 2) % 4].stop();
        servers[(answering + 3) % 4].behave(Behaviour::Dead);
        let peers = peers_of(&servers);
        let opened = Opening::with_any(&peers, &target(), &Login::anonymous(), None).await.expect("one answers");
        assert_eq!(opened.stream.peer_addr().expect("it is connected"), peers[answering]);
    }
}

#[test]
async fn a_node_of_another_cluster_is_refused_and_named_before_a_dead_one() {
    let servers = FakeServer::start_cluster(2, 1);
    servers[1].stop();
    let opened = Opening::with_any(&peers_of(&servers), &target(), &Login::anonymous(), Some(1)).await;
    let error = opened.err().expect("it is not of cluster 1");
    assert!(error.not_opened() == Some(NotOpened::NodeRefused) && error.to_string().contains("another cluster"));
}

/// A value that counts how many of its kind are in memory.
struct CountedValue(Vec<u8>, Arc<AtomicUsize>);

impl AsRef<[u8]> for CountedValue {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for CountedValue {
    fn drop(&mut self) {
        self.1.fetch_sub(1, Ordering::SeqCst);
    }
}

#[test]
async fn requests_that_have_timed_out_in_a_stuck_queue_are_not_sent_and_bounded_in_bytes() {
    const VALUE_BYTES: usize = 1_000_000;
    let ((commands, _stuck), alive) = (mpsc::channel(QUEUED_PER_CONNECTION_MAX), Arc::new(AtomicUsize::new(0)));
    let queue_bytes = Arc::new(Semaphore::new(QUEUED_BYTES_PER_CONNECTION_MAX));
    let (connection, mut puts) =
        (Connection { address: target().address, commands, queue_bytes }, tokio::task::JoinSet::new());
    for _ in 0..40 {
        alive.fetch_add(1, Ordering::SeqCst);
        let value = Bytes::from_owner(CountedValue(vec![0; VALUE_BYTES], Arc::clone(&alive)));
        let (key, connection) = (ObjectKey::new(b"default", b"k").expect("a short key"), connection.clone());
        let put = DataRequest::Put { key, options: RequestOptions::default(), context: Bytes::new(), value };
        let ask = Ask::Data { request: put, sent_frames: None };
        puts.spawn(async move { connection.ask(ask, Instant::now() + Duration::from_millis(50)).await });
    }
    let unsent = puts.join_all().await.iter().filter(|put| matches!(put, Err(Error::NotSent))).count();
    let queued = alive.load(Ordering::SeqCst);
    assert!(queued <= QUEUED_BYTES_PER_CONNECTION_MAX / VALUE_BYTES && unsent == 40, "{queued} {unsent}");
}
