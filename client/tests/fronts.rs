//! Tests the async and the blocking client against correct, faulty and silent servers.
//!
//! The servers run in this process. The tests wait for replies and never sleep.

use std::time::{Duration, Instant};

use rondo_client::limits::ANSWER_GRACE;
use rondo_client::retry::RetryPolicy;
use rondo_client::{
    Action, BadInput, CacheBounds, Changed, Client, Condition, Context, Error, KeysWanted, Operation, Options, Outcome,
    Refusal, blocking,
};
use rondo_fake_server::{Behaviour, FakeServer};
use rondo_wire::node::ShardIndex;
use rondo_wire::ring::ObjectKey;

fn options() -> Options {
    Options::new()
}

async fn connect(servers: &[FakeServer]) -> Client {
    let addresses: Vec<String> = servers.iter().map(FakeServer::address).collect();
    Client::connect(&addresses).await.expect("a server answers")
}

/// Opens the connections to all shards. Until then, a write goes to another node if its connection takes long to open.
async fn open_connections(client: &Client, servers: &[FakeServer]) {
    const ATTEMPTS_MAX: usize = 100;
    let routing = client.routing();
    'keys: for key in (0..100).map(|number| format!("opening{number}")) {
        let token = ObjectKey::new(b"default", key.as_bytes()).expect("a short key").token();
        let target = routing.targets(routing.ring().vnode(token)).next().expect("a replica");
        let owner = servers.iter().find(|server| server.address() == *target.address).expect("a member");
        let before = owner.requests();
        for _ in 0..ATTEMPTS_MAX {
            client.put(key.clone(), "v", &options()).await.expect("stored");
            if before < owner.requests() {
                continue 'keys;
            }
        }
        panic!("no put of {key} has reached its owner");
    }
}

async fn never_retrying(server: &FakeServer) -> Client {
    Client::connect_with(RetryPolicy::never(), &[server.address()]).await.expect("a server answers")
}

#[test]
async fn keys_are_listed_page_by_page() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    for key in ["user:1", "user:2", "user:3", "cart:1"] {
        client.put(key, "v", &options()).await.expect("stored");
    }
    let (mut wanted, mut listed) = (KeysWanted::new().prefix("user:").count(2), Vec::new());
    loop {
        let page = client.keys(&wanted, &options()).await.expect("a page");
        assert!(page.keys.len() <= 2);
        listed.extend(page.keys);
        let Some(next) = page.next else { break };
        wanted = wanted.cursor(next);
    }
    listed.sort();
    assert_eq!(listed, ["user:1", "user:2", "user:3"]);
    let nowhere = client.keys(&KeysWanted::new(), &options().keyspace("siblings")).await.expect("a page");
    assert_eq!((nowhere.keys.len(), nowhere.next), (0, None));
}

#[test]
async fn keys_and_values_may_be_borrowed_from_anywhere() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    let line = String::from("k v");
    let (key, value) = line.split_once(' ').expect("two words");
    client.put_slice(key, value, &options()).await.expect("stored");
    client.put_slice(key.as_bytes(), &line.as_bytes()[2..], &options()).await.expect("stored");
    assert_eq!(client.get(key, &options()).await.expect("an answer").values, ["v"]);
    let operations = vec![Operation::put_slice(value, key), Operation::get_slice(key), Operation::delete_slice(key)];
    assert!(client.batch(operations, &options()).await.iter().all(Result::is_ok));
    assert_eq!(client.get(value, &options()).await.expect("an answer").values, ["k"]);
    assert!(!client.get(key, &options()).await.expect("an answer").is_found());
}

#[test]
async fn a_register_that_has_forgotten_its_writers_counts_a_new_one_once_and_is_not_sure_of_a_retry() {
    let servers = FakeServer::start_cluster(2, 1);
    let options = options().keyspace("registers");
    let add = async |client: Client| client.change("seats", Condition::Always, Action::Add(1), &options).await;
    for number in 1..=100 {
        let added = add(connect(&servers).await).await.expect("a new client looks and asks again");
        assert_eq!(added.value, Some(number.to_string().into()));
    }
    // The first node does not report whether it has applied the write, and the other one has no record of it.
    let routing = connect(&servers).await.routing();
    let key = ObjectKey::new(b"registers", b"seats").expect("a short name");
    let target = routing.targets(routing.ring().vnode(key.token())).next().expect("a member");
    let first = servers.iter().find(|server| *server.address() == *target.address).expect("a member");
    first.behave(Behaviour::HangingUp);
    let error = add(connect(&servers).await).await.expect_err("it may have been made");
    assert_eq!(error.changed(), Changed::Perhaps, "{error}");
    first.behave(Behaviour::Proper);
    assert_eq!(connect(&servers).await.get("seats", &options).await.expect("an answer").values, ["100"]);
}

#[test]
async fn a_comparison_with_a_version_that_is_gone_fails_though_its_client_was_forgotten() {
    let servers = [FakeServer::start()];
    let options = options().keyspace("registers");
    let client = connect(&servers).await;
    let first = client.change("seats", Condition::Absent, Action::Add(1), &options).await.expect("made");
    let put = async |context| {
        let options = options.clone().context(context);
        connect(&servers).await.change("seats", Condition::Unchanged, Action::Put("7".into()), &options).await
    };
    for _ in 0..100 {
        let add = connect(&servers).await.change("seats", Condition::Always, Action::Add(1), &options).await;
        assert!(add.expect("made").is_made);
    }
    let refused = put(first.context).await.expect("an answer");
    assert_eq!((refused.is_made, refused.value.as_deref()), (false, Some(&b"101"[..])));
    assert!(put(refused.context).await.expect("an answer").is_made);
}

#[test]
async fn an_old_context_replaces_nothing_in_a_register() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    let options = options().keyspace("registers");
    let seen = client.put("lock", "mine", &options).await.expect("stored").context;
    let old = options.clone().context(seen);
    let next = client.put("lock", "still mine", &old).await.expect("nobody has changed it");
    for refused in [client.delete("lock", &old).await, client.put("lock", "mine again", &old).await] {
        let error = refused.expect_err("it was changed since");
        assert!(matches!(error, Error::Refused { refusal: Refusal::BadContext, .. }), "{error}");
        assert_eq!((error.changed(), error.is_retryable()), (Changed::Nothing, false));
    }
    assert_eq!(client.get("lock", &options).await.expect("an answer").values, ["still mine"]);
    client.delete("lock", &options.clone().context(next.context)).await.expect("it is as it was left");
    client.put("lock", "whoever comes", &options).await.expect("without a context nothing is compared");
}

#[test]
async fn a_context_that_is_none_is_refused_and_nothing_happens() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    let garbage = options().context(Context::from_bytes(&b"garbage"[..]));
    let error = client.put("k", "v", &garbage).await.expect_err("refused");
    assert!(matches!(error, Error::Refused { refusal: Refusal::BadContext, .. }));
    assert_eq!((error.changed(), error.is_retryable()), (Changed::Nothing, false));
    assert_eq!(servers[0].requests(), 1);
}

#[test]
async fn bad_input_is_refused_here_and_never_sent() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    let long = vec![b'k'; 4097];
    for key in [&b""[..], &long] {
        let error = client.get(key, &options()).await.expect_err("no key");
        assert!(matches!(error, Error::BadInput(BadInput::Key { bytes }) if bytes == key.len()));
    }
    let error = client.put("k", vec![0; (1 << 20) + 1], &options()).await.expect_err("too long");
    assert!(matches!(error, Error::BadInput(BadInput::Value { .. })));
    let error = client.get("k", &options().timeout(Duration::ZERO)).await.expect_err("no time");
    assert!(matches!(error, Error::BadInput(BadInput::Timeout { .. })));
    assert_eq!(servers[0].requests(), 0);
    assert!(matches!(Client::connect::<&str>(&[]).await, Err(Error::BadInput(BadInput::NoAddress))));
}

#[test]
async fn many_requests_share_a_connection_and_their_answers_may_come_in_any_order() {
    let servers = [FakeServer::start()];
    servers[0].behave(Behaviour::Reversed);
    let client = connect(&servers).await;
    let mut puts = tokio::task::JoinSet::new();
    for number in 0..500 {
        let client = client.clone();
        puts.spawn(async move { client.put(format!("k{number}"), format!("v{number}"), &options()).await });
    }
    assert!(puts.join_all().await.iter().all(Result::is_ok));
    let mut gets = tokio::task::JoinSet::new();
    for number in 0..500 {
        let client = client.clone();
        gets.spawn(async move { (number, client.get(format!("k{number}"), &options()).await) });
    }
    for (number, got) in gets.join_all().await {
        assert_eq!(got.expect("an answer").values, [format!("v{number}")]);
    }
    // One connection to the seed address, one to the shard that owns the keys.
    assert_eq!(servers[0].wanted_shards(), [None, Some(ShardIndex(0))]);
}

#[test]
async fn each_key_goes_to_the_shard_that_owns_it() {
    let servers = FakeServer::start_cluster(3, 4);
    let client = connect(&servers).await;
    for number in 0..200 {
        client.put(format!("k{number}"), "v", &options()).await.expect("stored");
    }
    let routing = client.routing();
    for server in &servers {
        let mut wanted: Vec<_> = server.wanted_shards().into_iter().flatten().map(|shard| shard.0).collect();
        wanted.sort_unstable();
        assert_eq!(wanted, [0, 1, 2, 3]);
        assert!(server.requests() > 0);
    }
    assert_eq!(routing.nodes().len(), 3);
}

#[test]
async fn who_stands_beside_a_node_asks_it_for_every_key_and_others_when_it_is_gone() {
    let servers = FakeServer::start_cluster(3, 2);
    let neighbour = &servers[1];
    let routing = connect(&servers).await.routing();
    let is_neighbour = |address: &str| address == neighbour.address();
    let node = routing.nodes().iter().find(|node| node.client_addr.as_deref().is_some_and(is_neighbour));
    let client = Client::connect_beside(node.expect("a member").id, &neighbour.address()).await.expect("it answers");
    for number in 0..100 {
        client.put(format!("k{number}"), "v", &options()).await.expect("stored");
    }
    assert_eq!(servers.iter().map(FakeServer::requests).collect::<Vec<_>>(), [0, 100, 0]);
    neighbour.stop();
    assert!(client.get("k0", &options()).await.expect("another node knows it").is_found());
}

#[test]
async fn a_dead_owner_is_passed_over() {
    let servers = FakeServer::start_cluster(3, 1);
    let client = connect(&servers).await;
    servers[0].stop();
    for number in 0..50 {
        client.put(format!("k{number}"), "v", &options()).await.expect("stored by another node");
    }
    assert_eq!(servers[0].requests(), 0);
}

#[test]
async fn a_machine_without_power_is_waited_for_once_by_all_together() {
    let servers = FakeServer::start_cluster(3, 1);
    let client = connect(&servers[1..]).await;
    servers[0].behave(Behaviour::Dead);
    let puts = (0..50).map(|number| {
        let client = client.clone();
        let patient = options().timeout(Duration::from_secs(60));
        tokio::spawn(async move { client.put(format!("k{number}"), "v", &patient).await.map(|_| ()) })
    });
    let puts: Vec<_> = puts.collect();
    let all = async {
        for put in puts {
            put.await.expect("no panic").expect("stored by another node");
        }
    };
    // If the puts waited for the connect timeout one after another, they would take half a minute.
    tokio::time::timeout(Duration::from_secs(10), all).await.expect("no request waits for earlier ones");
}

#[test]
async fn a_lost_connection_is_opened_again() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    client.put("k", "v", &options()).await.expect("stored");
    servers[0].disconnect_all();
    assert_eq!(client.get("k", &options()).await.expect("an answer").values, ["v"]);
}

#[test]
async fn a_put_whose_connection_is_lost_is_not_sent_again_but_a_get_is() {
    let options = || Options::new().timeout(Duration::from_millis(300));
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    servers[0].behave(Behaviour::HangingUp);
    let error = client.put("k", "v", &options()).await.expect_err("lost");
    assert!(matches!(error, Error::ConnectionLost { .. }), "{error}");
    assert_eq!((error.changed(), servers[0].requests()), (Changed::Perhaps, 1));
    let error = client.put("k", "v", &options().repeatable(true)).await.expect_err("lost again and again");
    assert!(error.is_retryable());
    assert!(servers[0].requests() > 2);
    let before = servers[0].requests();
    client.get("k", &options()).await.expect_err("lost again and again");
    assert!(servers[0].requests() > before + 1);
}

#[test]
async fn an_unknown_outcome_is_called_unknown() {
    let server = FakeServer::start();
    let client = never_retrying(&server).await;
    server.behave(Behaviour::Unsure);
    let error = client.put("k", "v", &options()).await.expect_err("unknown");
    assert!(matches!(error, Error::Unknown { .. }));
    assert_eq!(error.changed(), Changed::Perhaps);
}

#[test]
async fn refusals_are_retried_until_the_budget_is_empty() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    servers[0].behave(Behaviour::Refusing(Refusal::NotEnoughReplicas));
    let (left, _) = client.retry_budget();
    let short = options().timeout(Duration::from_millis(200));
    let error = client.put("k", "v", &short).await.expect_err("refused every time");
    assert!(matches!(error, Error::Refused { refusal: Refusal::NotEnoughReplicas, .. }));
    assert!(servers[0].requests() > 1);
    assert!(client.retry_budget().0 < left);
}

#[test]
async fn a_silent_server_costs_no_more_than_the_timeout() {
    let server = FakeServer::start();
    let client = never_retrying(&server).await;
    client.get("k", &options()).await.expect("the connection is open");
    server.behave(Behaviour::Silent);
    let timeout = Duration::from_millis(200);
    let (options, limit) = (options().timeout(timeout), timeout + ANSWER_GRACE + timeout / 2);
    let began = Instant::now();
    // A busy machine delays the timers of the get and of the limit alike. The limit starts after the get and is polled
    // after it, so it wins only if the get has set a later time.
    let error = tokio::select! {
        biased;
        answer = client.get("k", &options) => answer.expect_err("no answer"),
        () = async { tokio::time::sleep(limit).await } => panic!("the get still waits after {limit:?}"),
    };
    assert!(matches!(error, Error::NoAnswer { .. }), "{error}");
    assert!(timeout <= began.elapsed(), "the get gave up after {:?}", began.elapsed());
}

#[test]
async fn hostile_servers_get_an_error_and_no_further_word() {
    for behaviour in [Behaviour::Garbling, Behaviour::Boasting, Behaviour::Inventing] {
        let server = FakeServer::start();
        let client = never_retrying(&server).await;
        server.behave(behaviour);
        let error = client.get("k", &options()).await.expect_err("nonsense");
        assert!(matches!(error, Error::Protocol { .. }), "{behaviour:?}: {error}");
        server.behave(Behaviour::Proper);
        client.get("k", &options()).await.expect("a new connection makes sense again");
    }
}

#[test]
async fn a_newer_epoch_in_a_receipt_makes_the_client_ask_for_the_topology() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    servers[0].set_epoch(7);
    client.get("k", &options()).await.expect("an answer");
    while client.routing().epoch() != 7 {
        tokio::task::yield_now().await;
    }
}

#[test]
async fn a_batch_is_split_by_owner_and_answered_in_order_each_item_for_itself() {
    let servers = FakeServer::start_cluster(3, 2);
    let client = connect(&servers).await;
    open_connections(&client, &servers).await;
    let before: Vec<u64> = servers.iter().map(FakeServer::requests).collect();
    let puts = (0..3000).map(|number| Operation::put(format!("k{number}"), format!("v{number}"))).collect();
    assert!(client.batch(puts, &options()).await.iter().all(Result::is_ok));
    let mut mixed: Vec<Operation> = (0..100).map(|number| Operation::get(format!("k{number}"))).collect();
    mixed[50] = Operation::get("");
    mixed[51] = Operation::delete("nothing");
    for (number, answer) in client.batch(mixed, &options()).await.into_iter().enumerate() {
        match (number, answer) {
            (50, Err(Error::BadInput(BadInput::Key { bytes: 0 }))) | (51, Ok(Outcome::Written(_))) => {}
            (_, Ok(Outcome::Get(get))) => assert_eq!(get.values, [format!("v{number}")]),
            other => panic!("{other:?}"),
        }
    }
    let received: Vec<u64> = servers.iter().zip(before).map(|(server, before)| server.requests() - before).collect();
    assert!(received.iter().all(|requests| *requests > 500), "{received:?}");
}

#[test]
async fn a_batch_goes_on_when_a_node_dies() {
    let servers = FakeServer::start_cluster(3, 1);
    let client = connect(&servers).await;
    servers[1].stop();
    let puts = (0..300).map(|number| Operation::put(format!("k{number}"), "v")).collect();
    assert!(client.batch(puts, &options()).await.iter().all(Result::is_ok));
}

#[test]
fn an_address_where_nobody_listens_is_said_to_be_unreachable() {
    let server = FakeServer::start();
    let address = server.address();
    drop(server);
    let error = blocking::Client::connect(std::slice::from_ref(&address)).expect_err("nobody there");
    assert!(error.to_string().contains(&address), "{error}");
    assert_eq!(error.changed(), Changed::Nothing);
}

fn content_with(max_staleness: Duration) -> Options {
    options().max_staleness(max_staleness)
}

#[test]
async fn gets_that_are_content_with_an_older_answer_ask_once() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    client.put("hot", "v", &options()).await.expect("stored");
    let asked_before = servers[0].requests();
    let mut gets = tokio::task::JoinSet::new();
    for _ in 0..50 {
        let client = client.clone();
        gets.spawn(async move { client.get("hot", &content_with(Duration::from_secs(3600))).await });
    }
    assert!(gets.join_all().await.into_iter().all(|got| got.expect("an answer").values == ["v"]));
    assert_eq!(servers[0].requests() - asked_before, 1);

    // A get without a bound on staleness, or with a tighter one, goes to the server.
    client.get("hot", &options()).await.expect("an answer");
    client.get("hot", &content_with(Duration::from_nanos(1))).await.expect("an answer");
    assert_eq!(servers[0].requests() - asked_before, 3);
}

#[test]
async fn what_a_client_writes_it_sees_at_once_however_content_it_is() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    let content = content_with(Duration::from_secs(3600));
    for round in 0..3 {
        let value = format!("v{round}");
        client.clone().put("k", value.clone(), &options()).await.expect("stored");
        assert_eq!(client.get("k", &content).await.expect("an answer").values, [value]);
        let operations = vec![Operation::put("k", "of a batch")];
        client.batch(operations, &options()).await.remove(0).expect("stored");
        assert_eq!(client.get("k", &content).await.expect("an answer").values, ["of a batch"]);
        client.delete("k", &options()).await.expect("deleted");
        assert!(!client.get("k", &content).await.expect("an answer").is_found());
    }
}

#[test]
async fn who_waits_for_anothers_answer_does_not_share_its_failure() {
    let servers = [FakeServer::start()];
    let client = connect(&servers).await;
    client.put("k", "v", &options()).await.expect("stored");
    servers[0].behave(Behaviour::Silent);
    let content = content_with(Duration::from_secs(3600));
    let mut hasty = Box::pin(client.get("k", &content));
    let mut patient = Box::pin(client.get("k", &content));
    tokio::select! {
        biased;
        _ = &mut hasty => panic!("nobody answers"),
        _ = &mut patient => panic!("nobody answers"),
        () = tokio::task::yield_now() => {}
    }
    drop(hasty);
    servers[0].behave(Behaviour::Proper);
    assert_eq!(patient.await.expect("it asks itself").values, ["v"]);
}

#[test]
fn the_blocking_front_keeps_answers_too_and_within_bounds() {
    let server = FakeServer::start();
    let client = blocking::Client::connect(&[server.address()]).expect("a server answers");
    let content = content_with(Duration::from_secs(3600));
    for _ in 0..5 {
        client.get("k", &content).expect("an answer");
    }
    assert_eq!(server.requests(), 1);
    client.bound_cache(CacheBounds { entries: 0, bytes: 0 });
    for _ in 0..5 {
        client.get("k", &content).expect("an answer");
    }
    assert_eq!(server.requests(), 6);
}
