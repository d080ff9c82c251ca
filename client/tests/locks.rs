//! Tests of locks in a program that has deadlines, load and bugs.

use std::time::Duration;

use rondo_client::limits::IN_FLIGHT_MAX;
use rondo_client::{Changed, Client, Options};
use rondo_fake_server::{Behaviour, FakeServer};
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::late_nodes::{SOON, eventually, patient};

/// It outlasts every test.
const LEASE: Duration = Duration::from_secs(3600);
const WAIT: Duration = Duration::from_millis(100);

fn registers() -> Options {
    patient().keyspace("registers")
}

async fn start() -> (FakeServer, Client) {
    let server = FakeServer::start();
    let client = Client::connect(&[server.address()]).await.expect("it answers");
    (server, client)
}

#[test]
async fn a_wait_ends_although_the_node_hangs() {
    for keyspace in ["registers", "not in the topology"] {
        let ((server, client), options) = (start().await, patient().keyspace(keyspace));
        server.behave(Behaviour::Dead);
        let waited = timeout(SOON, client.lock_within("job", LEASE, WAIT, &options)).await.expect("the wait ends");
        assert_eq!(waited.expect_err("no holder is known").changed(), Changed::Nothing);
    }
}

#[test]
async fn a_full_connection_does_not_delay_a_release() {
    let (server, client) = start().await;
    let lock = client.lock("job", LEASE, &registers()).await.expect("it is free");
    let (before, mut puts) = (server.requests(), JoinSet::new());
    server.behave(Behaviour::Silent);
    for _ in 0..2 * IN_FLIGHT_MAX {
        let client = client.clone();
        puts.spawn(async move { client.put("k", "v", &patient()).await });
    }
    eventually(async || before + IN_FLIGHT_MAX as u64 <= server.requests()).await;
    server.behave(Behaviour::Proper);
    assert!(timeout(SOON, lock.release()).await.expect("it does not queue").expect("an answer"));
}

#[test]
async fn a_panic_in_the_stop_future_leaves_the_queue_empty() {
    let (_server, client) = start().await;
    let _lock = client.lock("job", LEASE, &registers()).await.expect("it is free");
    let is_queued = async || client.get("rondo:queue:job", &registers()).await.expect("an answer").is_found();
    let ((panics_when_dropped, dropped), waiter) = (tokio::sync::oneshot::channel::<()>(), client.clone());
    let stop = async { dropped.await.expect("this panics") };
    let waiting = tokio::spawn(async move { waiter.lock_until("job", LEASE, stop, &registers()).await });
    eventually(is_queued).await;
    drop(panics_when_dropped);
    assert!(waiting.await.expect_err("the caller gets the panic").is_panic());
    eventually(async || !is_queued().await).await;
}

#[test]
fn a_loss_is_signalled_although_the_runtime_of_the_renewals_is_blocked() {
    let [blocked, other] = [(); 2].map(|()| Builder::new_current_thread().enable_all().build().expect("a runtime"));
    let (_server, client) = blocked.block_on(start());
    let lock = blocked.block_on(client.lock("job", Duration::from_secs(2), &registers())).expect("it is free");
    other.block_on(async {
        tokio::select! {
            () = lock.lost() => assert!(!lock.is_held()),
            () = sleep(SOON) => panic!("the lease has ended long ago"),
        }
    });
}
