//! Tests that the client waits for no node that is silent or refuses, while others answer.

use std::time::Duration;

use rondo_client::retry::RetryPolicy;
use rondo_client::{Action, Changed, Client, Condition, Error, KeysWanted, Login, Operation, Options, Refusal};
use rondo_fake_server::{Behaviour, FakeServer};
use rondo_wire::ring::ObjectKey;
use tokio::task::JoinSet;
use tokio::time::{interval, timeout};

/// Half of the timeout of [`patient`] calls. A call that waits for a silent node exceeds it.
pub const SOON: Duration = Duration::from_secs(30);

pub fn patient() -> Options {
    Options::new().timeout(2 * SOON)
}

async fn connect(servers: &[FakeServer]) -> Client {
    Client::connect(&servers.iter().map(FakeServer::address).collect::<Vec<_>>()).await.expect("a server answers")
}

pub async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    let mut ticks = interval(Duration::from_millis(5));
    let poll = async {
        while !condition().await {
            ticks.tick().await;
        }
    };
    timeout(SOON, poll).await.expect("the condition becomes true");
}

/// Starts three servers, and a client that is connected to the owner of the key `k`. The owner comes first.
async fn with_owner_first(keyspace: &str) -> (Vec<FakeServer>, Client) {
    let mut servers = FakeServer::start_cluster(3, 1);
    let client = connect(&servers).await;
    let (routing, key) = (client.routing(), ObjectKey::new(keyspace.as_bytes(), b"k").expect("a short name"));
    let owner = routing.targets(routing.ring().vnode(key.token())).next().expect("a member");
    servers.sort_by_key(|server| *server.address() != *owner.address);
    let options = patient().keyspace(keyspace);
    eventually(async || client.delete("k", &options).await.is_ok() && 0 < servers[0].requests()).await;
    (servers, client)
}

#[test]
async fn a_node_that_returns_without_its_data_gets_no_requests_until_it_is_refilled() {
    let (servers, client) = with_owner_first("default").await;
    // A get may be hedged to any node, so these are puts.
    let asks_owner = async || {
        let before = servers[0].requests();
        client.put("k", "v", &patient()).await.is_err() || before < servers[0].requests()
    };
    servers[0].set_wounded_vnodes(1 << 16);
    servers[0].disconnect_all();
    let mut others = 0;
    eventually(async || {
        others = if asks_owner().await { 0 } else { others + 1 };
        others == 250
    })
    .await;
    servers[0].set_wounded_vnodes(0);
    eventually(asks_owner).await;
}

#[test]
async fn gets_prefer_the_own_rack_until_its_replica_is_silent() {
    let (servers, _) = with_owner_first("default").await;
    servers[0].set_replicas(3);
    let client = connect(&servers).await;
    let (routing, near) = (client.routing(), &servers[2]);
    let is_near = |address: &str| address == near.address();
    let node = routing.nodes().iter().find(|node| node.client_addr.as_deref().is_some_and(is_near));
    client.set_rack(&node.expect("a member").rack);
    eventually(async || {
        let before = servers.iter().map(FakeServer::requests).collect::<Vec<_>>();
        client.get("k", &patient()).await.expect("an answer");
        servers.iter().zip(before).map(|(server, before)| server.requests() - before).eq([0, 0, 1])
    })
    .await;
    near.behave(Behaviour::Silent);
    timeout(SOON, client.get("k", &patient())).await.expect("another rack answers").expect("an answer");
}

#[test]
async fn all_reads_in_flight_survive_a_node_that_falls_silent_whatever_the_budget_for_hedges() {
    let (servers, client) = with_owner_first("default").await;
    servers[0].behave(Behaviour::Silent);
    let mut reads = JoinSet::new();
    for _ in 0..300 {
        let client = client.clone();
        reads.spawn(async move { client.get("k", &patient()).await.is_ok() });
    }
    let batch = vec![Operation::get("k"); 100];
    reads.spawn(async move { client.batch(batch, &patient()).await.iter().all(Result::is_ok) });
    assert!(timeout(SOON, reads.join_all()).await.expect("no read waits").into_iter().all(|is_ok| is_ok));
}

#[test]
async fn a_get_and_a_listing_find_the_one_node_that_answers() {
    for answering in 0..3 {
        for others in [Behaviour::Silent, Behaviour::Dead] {
            let servers = FakeServer::start_cluster(3, 1);
            let (reader, lister) = (connect(&servers).await, connect(&servers).await);
            (0..3).filter(|index| *index != answering).for_each(|index| servers[index].behave(others));
            timeout(SOON, reader.get("k", &patient())).await.expect("soon").expect("an answer");
            timeout(SOON, lister.keys(&KeysWanted::new(), &patient())).await.expect("soon").expect("a page");
        }
    }
}

#[test]
async fn a_put_is_never_hedged_and_later_ones_avoid_its_node_until_that_is_back() {
    let (servers, client) = with_owner_first("default").await;
    let requests = || servers.iter().map(FakeServer::requests).collect::<Vec<_>>();
    servers[0].behave(Behaviour::Silent);
    let mut expected = requests();
    let error = client.put("k", "v", &Options::new().timeout(Duration::from_secs(1))).await.expect_err("no answer");
    assert!(matches!(error, Error::NoAnswer { .. }) && error.changed() == Changed::Perhaps, "{error}");
    expected[0] += 1;
    assert_eq!(requests(), expected);

    // The client closes the silent connection, and tries in vain to open another one.
    servers[0].behave(Behaviour::Dead);
    let handshakes = servers[0].wanted_shards().len();
    let put = async || timeout(SOON, client.put("k", "v", &patient())).await.expect("soon").expect("stored");
    eventually(async || (put().await, handshakes < servers[0].wanted_shards().len()).1).await;
    assert_eq!(servers[0].requests(), expected[0]);

    servers[0].behave(Behaviour::Proper);
    eventually(async || (put().await, expected[0] < servers[0].requests()).1).await;
}

#[test]
async fn a_change_at_a_silent_node_is_repeated_elsewhere_unless_the_policy_forbids_retries() {
    for (policy, sum, copies) in [(RetryPolicy::until_timeout(), Some("1"), 2), (RetryPolicy::never(), None, 1)] {
        let (servers, _) = with_owner_first("registers").await;
        servers[0].set_replicas(3);
        let client = Client::connect_with(policy, &[servers[0].address()]).await.expect("it answers");
        let (requests, registers) = (|| servers.iter().map(FakeServer::requests), patient().keyspace("registers"));
        eventually(async || {
            let before = servers[0].requests();
            client.delete("k", &registers).await.is_ok() && before < servers[0].requests()
        })
        .await;
        servers[0].behave(Behaviour::Silent);
        let before = requests().reduce(|a, b| a + b).expect("three servers");
        let options = if sum.is_some() { registers } else { registers.timeout(Duration::from_secs(2)) };
        let added = timeout(SOON, client.change("k", Condition::Always, Action::Add(1), &options)).await.expect("soon");
        let expected = sum.map(|sum| Some(sum.into())).ok_or(Changed::Perhaps);
        assert_eq!(added.map(|change| change.value).map_err(|error| error.changed()), expected);
        assert_eq!(requests().reduce(|a, b| a + b), Some(before + copies));
    }
}

#[test]
async fn a_cancelled_call_teaches_the_client_too() {
    let (servers, client) = with_owner_first("default").await;
    servers[0].behave(Behaviour::Silent);
    timeout(Duration::from_millis(500), client.put("k", "v", &patient())).await.expect_err("it is cancelled");
    timeout(SOON, client.put("k", "v", &patient())).await.expect("soon").expect("stored by another node");
}

#[test]
async fn a_timeout_shorter_than_that_of_a_handshake_fails_no_put() {
    let servers = FakeServer::start_cluster(3, 1);
    servers[0].behave(Behaviour::Dead);
    let client = connect(&servers).await;
    let hasty = Options::new().timeout(Duration::from_millis(1900));
    for number in 0..30 {
        client.put(format!("k{number}"), "v", &hasty).await.expect("stored by another node");
    }
}

#[test]
async fn ping_and_refresh_need_any_one_node() {
    for answering in 0..3 {
        let servers = FakeServer::start_cluster(3, 1);
        let client = connect(&servers).await;
        servers[(answering + 1) % 3].stop();
        servers[(answering + 2) % 3].behave(Behaviour::Dead);
        client.ping(None).await.expect("a pong");
        client.refresh().await.expect("a topology");
    }
}

#[test]
async fn a_node_that_refuses_everything_does_not_use_up_the_retry_budget() {
    for refusal in [Refusal::NotEnoughReplicas, Refusal::EpochTooOld] {
        let (servers, client) = with_owner_first("default").await;
        servers[0].behave(Behaviour::Refusing(refusal));
        let (left, _) = client.retry_budget();
        for _ in 0..200 {
            client.put("k", "v", &patient()).await.expect("stored by another node");
        }
        assert!(left <= client.retry_budget().0);
    }
}

#[test]
async fn a_batch_that_is_larger_than_the_retry_budget_survives_a_lost_connection() {
    let (servers, client) = with_owner_first("default").await;
    servers[0].behave(Behaviour::HangingUp);
    let gets = vec![Operation::get("k"); 4 * client.retry_budget().0 as usize];
    assert!(client.batch(gets, &patient()).await.iter().all(Result::is_ok));
}

#[test]
async fn a_lock_is_renewed_at_another_node_while_its_own_is_silent() {
    let (servers, client) = with_owner_first("registers").await;
    let (registers, observer) = (patient().keyspace("registers"), connect(&servers).await);
    let lock = client.lock("k", Duration::from_secs(7), &registers).await.expect("it is free");
    servers[0].behave(Behaviour::Silent);
    let expiry = async || observer.get("k", &registers).await.expect("an answer").expires_at;
    let first = expiry().await;
    eventually(async || first < expiry().await || !lock.is_held()).await;
    assert!(lock.release().await.expect("released"), "the lock was lost");
}

#[test]
async fn an_endless_timeout_is_bad_input() {
    let servers = [FakeServer::start()];
    let error = connect(&servers).await.get("k", &Options::new().timeout(Duration::MAX)).await.expect_err("too long");
    assert!(matches!(error, Error::BadInput(_)), "{error}");
}

#[test]
async fn a_client_for_a_named_cluster_uses_no_other() {
    let servers = [FakeServer::start()];
    let (own, addresses) = (connect(&servers).await.routing().cluster_id(), [servers[0].address()]);
    Client::connect_to_cluster(own, Login::anonymous(), &addresses).await.expect("it is that cluster");
    let error = Client::connect_to_cluster(own + 1, Login::anonymous(), &addresses).await.expect_err("it is not");
    assert!(error.kind() == "rejected" && error.to_string().contains("another cluster"), "{error}");
}
