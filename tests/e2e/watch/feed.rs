//! Feeds on real processes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rondo_client::blocking::{Client, Feed};
use rondo_client::{Bytes, CursorError, FeedCursor, FeedEvent, FeedWanted, Level, Operation, Options};

use crate::support::account::patient;
use crate::support::{REGISTERS, SOON, TestCluster, eventually, metric};

/// A consumer that keeps a copy of the keys.
#[derive(Default)]
pub struct Mirror {
    pub values: BTreeMap<Bytes, Vec<Bytes>>,
    pub cursor: Option<FeedCursor>,
    /// The keys without an event in the listing in progress.
    unnamed: BTreeSet<Bytes>,
    pub resets: usize,
    events: usize,
}

impl Mirror {
    /// Applies events until they cover all writes so far.
    pub fn catch_up(&mut self, feed: &mut Feed) {
        let began = Instant::now();
        loop {
            assert!(began.elapsed() < SOON, "the feed is not current");
            match feed.next_within(SOON) {
                Ok(Some(FeedEvent::Key { key, get })) => {
                    self.events += 1;
                    self.unnamed.remove(&key);
                    match get.is_found() {
                        true => self.values.insert(key, get.values),
                        false => self.values.remove(&key),
                    };
                }
                Ok(Some(FeedEvent::Reset)) => {
                    (self.unnamed, self.resets) = (self.values.keys().cloned().collect(), self.resets + 1)
                }
                Ok(Some(FeedEvent::Loaded { cursor })) => {
                    self.values.retain(|key, _| !self.unnamed.contains(key));
                    self.cursor = Some(cursor);
                }
                Ok(Some(FeedEvent::Progress { cursor, current })) => {
                    self.cursor = Some(cursor.to_string().parse().expect("it is the text of a cursor"));
                    if Some(began) <= current {
                        return;
                    }
                }
                Err(error) => assert!(error.is_retryable(), "{error}"),
                Ok(_) => {}
            }
        }
    }

    /// Starts a feed from the last cursor, and catches up.
    pub fn resume(&mut self, client: &Client, wanted: &FeedWanted, options: &Options) {
        self.catch_up(&mut client.feed(&wanted.clone().cursor(self.cursor.clone()), options));
    }
}

/// Writes `value` to the keys `user:N`, or deletes them, and notes that in `expected`.
fn write(client: &Client, numbers: impl Iterator<Item = u32>, value: Option<&'static str>, expected: &mut Mirror) {
    let keys: Vec<Bytes> = numbers.map(|number| format!("user:{number}").into()).collect();
    let operation =
        |key: &Bytes| value.map_or(Operation::delete(key.clone()), |value| Operation::put(key.clone(), value));
    for result in client.batch(keys.iter().map(operation).collect(), &patient().repeatable(true)) {
        result.expect("written");
    }
    for key in keys {
        match value {
            Some(value) => expected.values.insert(key, vec![value.into()]),
            None => expected.values.remove(&key),
        };
    }
}

fn order(cluster: &TestCluster, words: &str) {
    let is_done = || cluster.nodes()[0].order(&words.split(' ').collect::<Vec<_>>()).status.success();
    assert!(eventually(is_done), "{words}");
}

#[test]
#[ignore = "second tier: slow"]
fn a_copy_equals_the_keyspace_after_kills_a_lost_disk_a_join_and_restarts_of_the_consumer() {
    let mut cluster = TestCluster::three_of_five();
    let client = Client::connect(&cluster.addresses()[..3]).expect("connected");
    let (wanted, mut expected) = (FeedWanted::new().prefix("user:"), Mirror::default());
    write(&client, 0..2000, Some("listed"), &mut expected);
    client.put("other", "value", &patient()).expect("stored");
    let (mut running, mut restarted) = (Mirror::default(), Mirror::default());
    let mut feed = client.feed(&wanted, &patient());
    let mut check = |expected: &Mirror, step: &str| {
        restarted.resume(&client, &wanted, &patient());
        // An idle feed learns only after ten seconds that it is current.
        let is_equal = eventually(|| {
            client.put("user:0", "listed", &patient().repeatable(true)).expect("stored");
            while let Ok(Some(event)) = feed.next_within(Duration::from_millis(100)) {
                let FeedEvent::Key { key, get } = event else { continue };
                running.values.insert(key, get.values);
            }
            running.values.retain(|_, values| !values.is_empty());
            running.values == expected.values
        });
        assert!(is_equal && restarted.values == expected.values && restarted.resets == 1, "after {step}");
    };
    check(&expected, "the listing");

    cluster.node(1).kill();
    write(&client, 1..300, None, &mut expected);
    check(&expected, "a kill");
    write(&client, 200..500, Some("during the absence"), &mut expected);
    cluster.node(1).restart();
    assert!(eventually(|| cluster.nodes()[..3].iter().all(|node| node.is_in_sync())));
    // These changes reach the consumers only through disks that are filled in bulk.
    for node in 0..3 {
        cluster.node(node).kill();
        cluster.node(node).lose_disk();
        cluster.node(node).restart();
        assert!(eventually(|| cluster.nodes()[..3].iter().all(|node| node.is_in_sync())));
    }
    check(&expected, "lost disks");

    (3..5).for_each(|node| cluster.node(node).restart());
    write(&client, 400..700, None, &mut expected);
    order(&cluster, "cluster add --yes");
    write(&client, 600..900, Some("during the move"), &mut expected);
    order(&cluster, "cluster status");
    write(&client, 800..1000, None, &mut expected);
    check(&expected, "a join");
}

#[test]
#[ignore = "second tier: slow"]
fn a_feed_lists_and_follows_while_a_rack_of_two_nodes_is_down() {
    let mut cluster = TestCluster::lay_out(6, 1);
    (0..6).for_each(|node| cluster.node(node).set("--rack", &format!("r{}", node % 3)));
    cluster.found();
    let (client, mut expected, mut mirror) = (cluster.connect(), Mirror::default(), Mirror::default());
    write(&client, 0..100, Some("listed"), &mut expected);
    [2, 5].into_iter().for_each(|node| cluster.node(node).kill());
    mirror.resume(&client, &FeedWanted::new(), &patient());
    write(&client, 0..50, None, &mut expected);
    mirror.resume(&client, &FeedWanted::new(), &patient());
    assert_eq!((mirror.values, mirror.resets), (expected.values, 1));
}

#[test]
fn parts_divide_the_keys_of_every_policy() {
    let cluster = TestCluster::start_with(3, 2, REGISTERS);
    let client = cluster.connect();
    for keyspace in ["default", "registers", "carts"] {
        let (options, mut parts) = (patient().keyspace(keyspace), [(); 3].map(|()| Mirror::default()));
        for (round, count) in [(0, 30), (1, 60)] {
            for number in 30 * round..count {
                client.put(format!("key-{number}"), "value", &options).expect("stored");
            }
            (0..)
                .zip(&mut parts)
                .for_each(|(index, part)| part.resume(&client, &FeedWanted::new().part(index, 3), &options));
            let keys: Vec<&Bytes> = parts.iter().flat_map(|part| part.values.keys()).collect();
            assert_eq!((keys.len(), BTreeSet::from_iter(&keys).len()), (count, count), "{keyspace}");
        }
    }
}

#[test]
fn a_resume_after_a_restart_of_the_node_reads_only_later_writes() {
    let mut cluster = TestCluster::start(1, 1);
    let (client, mut expected, mut mirror) = (cluster.connect(), Mirror::default(), Mirror::default());
    write(&client, 0..5000, Some("old"), &mut expected);
    let wanted = FeedWanted::new().from_now(true);
    let scanned = |cluster: &TestCluster| metric(cluster.nodes()[0].admin, "rondo_feed_scanned_keys_total");
    mirror.resume(&client, &wanted, &patient());
    assert_eq!((mirror.resets, scanned(&cluster)), (0, 0.0), "a feed from now reads nothing");
    // A resume reaches back by a few seconds. The wait counts events, because shards publish their metrics late.
    assert!(eventually(|| {
        mirror.events = 0;
        mirror.resume(&client, &wanted, &patient());
        mirror.events == 0
    }));
    write(&client, 0..10, Some("new"), &mut expected);
    cluster.node(0).stop();
    cluster.node(0).restart();
    mirror.resume(&client, &wanted, &patient());
    assert!(eventually(|| 10.0 <= scanned(&cluster)));
    assert_eq!((mirror.events, scanned(&cluster)), (10, 10.0));
}

#[test]
fn an_expired_cursor_gives_a_reset_that_removes_deleted_keys() {
    let cluster = TestCluster::start_with(1, 2, "sweep-interval-seconds = 1\n");
    let (client, mut expected, mut mirror) = (cluster.connect(), Mirror::default(), Mirror::default());
    write(&client, 0..20, Some("value"), &mut expected);
    mirror.resume(&client, &FeedWanted::new(), &patient());
    write(&client, 0..10, None, &mut expected);
    let count = |name| metric(cluster.nodes()[0].admin, name);
    let (sweeps, resets) = (count("rondo_swept_total"), mirror.resets);
    assert!(eventually(|| sweeps + 3.0 <= count("rondo_swept_total")));
    mirror.resume(&client, &FeedWanted::new(), &patient());
    assert_eq!(mirror.values, expected.values);
    assert!(resets < mirror.resets, "the cursor has expired");
    assert!(eventually(|| 0.0 < count("rondo_feed_resets_total")), "shards publish their counters periodically");
}

#[test]
fn a_cursor_of_another_cluster_prefix_or_dropped_keyspace_is_refused() {
    let (mut cluster, other) = (TestCluster::start(1, 2), TestCluster::start(1, 1));
    order(&cluster, "keyspace create events");
    let (client, options, mut mirror) = (cluster.connect(), patient().keyspace("events"), Mirror::default());
    client.put("key", "value", &options).expect("stored");
    mirror.resume(&client, &FeedWanted::new(), &options);
    let wanted = FeedWanted::new().cursor(mirror.cursor);
    let refusal = |client: &Client, wanted: &FeedWanted, options: &Options| {
        let mut feed = client.feed(wanted, options);
        let error = feed.next().expect_err("the cursor does not fit");
        assert!(!error.is_retryable() && error.to_string().contains("without a cursor"), "{error}");
        feed.cursor_error().expect("it is the cause")
    };
    assert_eq!(refusal(&other.connect(), &wanted, &patient()), CursorError::OtherCluster);
    assert_eq!(refusal(&client, &wanted, &patient()), CursorError::OtherSelection);
    assert_eq!(refusal(&client, &wanted.clone().prefix("k"), &options), CursorError::OtherSelection);
    assert_eq!(refusal(&client, &wanted.clone().part(0, 2), &options), CursorError::OtherSelection);

    let mut open = client.feed(&FeedWanted::new(), &options);
    Mirror::default().catch_up(&mut open);
    order(&cluster, "keyspace drop events --yes");
    assert!(eventually(|| open.next().is_err_and(|error| error.kind() == "unknown_keyspace")));
    order(&cluster, "keyspace create events");
    assert_eq!(refusal(&cluster.connect(), &wanted, &options), CursorError::KeyspaceDropped);
    cluster.node(0).stop();
    cluster.node(0).restart();
    assert_eq!(refusal(&cluster.connect(), &wanted, &options), CursorError::KeyspaceDropped);
}

#[test]
#[ignore = "second tier: slow"]
fn a_consumer_that_stops_reading_falls_out_of_the_tail_and_misses_nothing() {
    let cluster = TestCluster::start(1, 1);
    let (client, mut mirror) = (cluster.connect(), Mirror::default());
    let mut feed = client.feed(&FeedWanted::new(), &patient());
    mirror.catch_up(&mut feed);
    // More than the 4 MiB of the tail.
    let puts = (0..1500).map(|number| Operation::put(format!("{number:04000}"), "value")).collect();
    assert!(client.batch(puts, &patient().level(Level::One)).iter().all(Result::is_ok));
    mirror.catch_up(&mut feed);
    assert_eq!((mirror.values.len(), mirror.resets), (1500, 1));
    assert!(eventually(|| 1000.0 < metric(cluster.nodes()[0].admin, "rondo_feed_scanned_keys_total")));
}
