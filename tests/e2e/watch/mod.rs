//! Watches of keys on real processes.

mod commands;
pub mod feed;
mod http;
mod other_histories;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rondo_client::blocking::{Client, Watch};
use rondo_client::{Error, Level, Login, Options, Refusal, WatchEvent};

use crate::support::account::patient;
use crate::support::{REGISTERS, SOON, TestCluster, eventually};

/// The next state that a watch reports: the key, and its values as sorted text. Retryable errors are skipped.
pub fn next_state(watch: &mut Watch) -> Result<(String, Vec<String>), Error> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let until = Instant::now() + SOON;
    loop {
        match watch.next_within(until.saturating_duration_since(Instant::now())) {
            Ok(Some(WatchEvent::Key { key, get })) => {
                let mut values: Vec<String> = get.values.iter().map(|value| text(value)).collect();
                values.sort();
                return Ok((text(&key), values));
            }
            Err(error) if !error.is_retryable() => return Err(error),
            Ok(_) | Err(_) => assert!(Instant::now() < until, "no state within {SOON:?}"),
        }
    }
}

pub fn next_values(watch: &mut Watch) -> Vec<String> {
    next_state(watch).expect("the watch goes on").1
}

fn is_unknown_keyspace<T>(result: Result<T, Error>) -> bool {
    matches!(result, Err(Error::Refused { refusal: Refusal::UnknownKeyspace, .. }))
}

#[test]
fn a_watch_reports_the_current_state_then_puts_deletes_and_expiry_of_every_policy() {
    let cluster = TestCluster::start_with(3, 2, REGISTERS);
    let client = cluster.connect();
    for keyspace in ["default", "registers", "carts"] {
        let options = patient().keyspace(keyspace);
        let first = client.put("key", "first", &options).expect("stored");
        let mut watch = client.watch(["key"], &options);
        assert_eq!(next_values(&mut watch), ["first"], "{keyspace}");
        assert!(matches!(watch.next(), Ok(WatchEvent::Current { .. })), "{keyspace}");
        let second = client.put("key", "second", &options.clone().context(first.context)).expect("stored");
        assert_eq!(next_values(&mut watch), ["second"], "{keyspace}");
        let deleted = client.delete("key", &options.clone().context(second.context)).expect("deleted");
        assert_eq!(next_values(&mut watch), [""; 0], "{keyspace}");
        client.put("key", "brief", &options.context(deleted.context).ttl(Duration::from_secs(3))).expect("stored");
        assert_eq!(next_values(&mut watch), ["brief"], "{keyspace}");
        assert_eq!(next_values(&mut watch), [""; 0], "{keyspace}");
    }
    let carts = patient().keyspace("carts");
    let mut watch = client.watch(["cart"], &carts);
    assert_eq!(next_values(&mut watch), [""; 0]);
    client.put("cart", "apples", &carts).expect("stored");
    assert_eq!(next_values(&mut watch), ["apples"]);
    client.put("cart", "pears", &carts).expect("stored");
    assert_eq!(next_values(&mut watch), ["apples", "pears"]);
}

#[test]
fn a_watch_of_many_keys_stays_in_order_through_kills_and_a_lost_disk() {
    let mut cluster = TestCluster::start(3, 2);
    let (writer, keys) = (cluster.connect(), (0..40).map(|number| format!("key-{number}")).collect::<Vec<_>>());
    let mut watch = cluster.connect().watch(&keys, &patient());
    let mut seen = BTreeMap::<String, u32>::new();
    let mut write_and_follow = |round: u32| {
        for key in &keys {
            let options = patient().repeatable(true).context(writer.get(key, &patient()).expect("read").context);
            writer.put(key, round.to_string(), &options).expect("stored");
        }
        while seen.len() < keys.len() || seen.values().any(|number| *number < round) {
            let (key, values) = next_state(&mut watch).expect("the watch goes on");
            let number = values.first().map_or(0, |value| value.parse().expect("a number"));
            assert!(seen.insert(key, number) <= Some(number), "an older state in round {round}");
        }
    };
    write_and_follow(1);
    for node in 0..3 {
        cluster.node(node).kill();
        write_and_follow(2 * node as u32 + 2);
        if node == 2 {
            cluster.node(node).lose_disk();
        }
        cluster.node(node).restart();
        cluster.wait_until_in_sync();
        write_and_follow(2 * node as u32 + 3);
    }
}

#[test]
fn a_watch_without_a_majority_reports_that_and_continues_when_it_is_back() {
    let mut cluster = TestCluster::start(1, 1);
    let client = cluster.connect();
    let mut watch = client.watch(["key"], &Options::new().timeout(Duration::from_millis(500)));
    assert_eq!(next_values(&mut watch), [""; 0]);
    cluster.node(0).kill();
    assert!(eventually(|| watch.next_within(SOON).is_err_and(|error| error.is_retryable())));
    cluster.node(0).restart();
    client.put("key", "back", &patient().level(Level::One).repeatable(true)).expect("stored");
    assert_eq!(next_values(&mut watch), ["back"]);
}

#[test]
fn a_watch_ends_when_its_right_is_revoked_or_its_keyspace_is_dropped() {
    let cluster = TestCluster::start(1, 2);
    cluster.log_in();
    let order = |words: &str| {
        let output = cluster.nodes()[0].order(&words.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stdout).expect("text").trim_end().to_owned()
    };
    order("keyspace create settings");
    let password = order("user create reader --read default,settings");
    let connect = || Client::connect_as(Login::new("reader", &password), &cluster.addresses());
    assert!(eventually(|| connect().is_ok()));
    let client = connect().expect("the user exists");
    let [mut revoked, mut dropped] =
        ["default", "settings"].map(|name| client.watch(["key"], &patient().keyspace(name)));
    assert!(next_values(&mut revoked).is_empty() && next_values(&mut dropped).is_empty());

    order("user set reader --read settings");
    assert!(is_unknown_keyspace(next_state(&mut revoked)));
    order("user set reader --read default,settings");
    assert!(is_unknown_keyspace(revoked.next()), "it has ended for good");
    order("keyspace drop settings --yes");
    assert!(is_unknown_keyspace(next_state(&mut dropped)));
}

#[test]
fn an_open_watch_does_not_delay_the_stop_of_a_node() {
    let mut cluster = TestCluster::start(1, 2);
    let mut watch = cluster.connect().watch(["key"], &patient());
    assert_eq!(next_values(&mut watch), [""; 0]);
    let is_waiting = |watch: &mut Watch| matches!(watch.next_within(Duration::from_millis(100)), Ok(None));
    assert!(eventually(|| is_waiting(&mut watch)));
    let began = Instant::now();
    // Fails unless the node has answered all requests.
    cluster.node(0).stop();
    assert!(began.elapsed() < Duration::from_secs(5), "a request waits for ten seconds: {:?}", began.elapsed());
}

#[test]
fn invalid_and_too_many_watches_are_refused_and_the_others_go_on() {
    let cluster = TestCluster::start(1, 1);
    let client = cluster.connect();
    let keys = |count: usize, bytes: usize| (0..count).map(move |number| format!("{number:0bytes$}"));
    for (count, bytes) in [(0, 1), (1025, 4), (65, 4096), (1, 4097)] {
        let error = client.watch(keys(count, bytes), &patient()).next().expect_err("invalid");
        assert!(!error.is_retryable() && error.to_string().contains("key"), "{count} of {bytes} bytes: {error}");
    }
    assert!(is_unknown_keyspace(client.watch(["key"], &patient().keyspace("nowhere")).next()));

    let mut small = client.watch(["key"], &patient());
    assert_eq!(next_values(&mut small), [""; 0]);
    let mut open = Vec::new();
    let error = loop {
        assert!(open.len() < 1000, "there is no limit");
        let mut watch = client.watch(keys(64, 4096), &patient());
        // The request that waits is sent before the first state arrives.
        match next_state(&mut watch) {
            Ok(_) => open.push(watch),
            Err(error) => break error,
        }
    };
    assert!(50 <= open.len() && error.to_string().contains("too many watches"), "{}: {error}", open.len());
    client.put("key", "value", &patient()).expect("stored");
    assert_eq!(next_values(&mut small), ["value"]);
}
