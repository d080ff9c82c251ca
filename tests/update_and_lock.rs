//! The Rust client's `update` and `lock` against real nodes.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use rondo_client::blocking::Client;
use rondo_client::{Bytes, Changed, Options};

use crate::support::{REGISTERS, TestCluster, eventually};

const WRITERS: usize = 6;
const LEASE: Duration = Duration::from_secs(30);

fn within(keyspace: &str) -> Options {
    Options::new().keyspace(keyspace).timeout(Duration::from_secs(60))
}

fn items_of(values: &[Bytes]) -> BTreeSet<Vec<u8>> {
    values.iter().flat_map(|cart| cart.split(|byte| *byte == b',')).map(<[u8]>::to_vec).collect()
}

fn add_item(client: &Client, keyspace: &str, item: &str) {
    let add =
        |values: &[Bytes]| Some(items_of(values).into_iter().chain([item.into()]).collect::<Vec<_>>().join(&b','));
    client.update("cart", &within(keyspace), add).expect("two of three nodes answer");
}

#[test]
fn concurrent_updates_lose_no_item_while_a_node_is_killed() {
    let mut cluster = TestCluster::start_with(3, 1, REGISTERS);
    let client = &cluster.connect();
    let count = |keyspace| items_of(&client.get("cart", &within(keyspace)).expect("a quorum").values).len();
    std::thread::scope(|scope| {
        for (writer, keyspace) in (0..WRITERS).flat_map(|writer| [(writer, "carts"), (writer, "registers")]) {
            scope.spawn(move || (0..15).for_each(|item| add_item(client, keyspace, &format!("{writer}-{item}"))));
        }
        assert!(eventually(|| 10 < count("carts")));
        cluster.node(1).kill();
    });
    assert_eq!([count("carts"), count("registers")], [15 * WRITERS; 2]);
    for keyspace in ["carts", "registers"] {
        assert_eq!(client.update("cart", &within(keyspace), |_| None::<Bytes>).expect("it is deleted"), None);
        assert_eq!(count(keyspace), 0);
    }
    let refused = client.update("cart", &within("default"), |_| Some("a")).expect_err("the last write wins");
    assert!(refused.changed() == Changed::Nothing && refused.to_string().contains("siblings"), "{refused}");
}

#[test]
fn holders_of_a_lock_take_turns_with_growing_fencing_numbers() {
    let cluster = TestCluster::start_with(3, 1, REGISTERS);
    let (client, fences) = (cluster.connect(), Mutex::new(Vec::new()));
    let work = || {
        let lock = client.lock("job", LEASE, &within("registers")).expect("it is acquired");
        let mut fences = fences.try_lock().expect("no other holder is here");
        assert!(client.try_lock("job", LEASE, &within("registers")).expect("an answer").is_none());
        fences.push(lock.fence());
        drop(fences);
        assert!(lock.release().expect("it is released"));
    };
    std::thread::scope(|scope| (0..WRITERS).for_each(|_| drop(scope.spawn(|| (0..3).for_each(|_| work())))));
    let fences = fences.into_inner().expect("no holder has panicked");
    assert!(fences.len() == 3 * WRITERS && fences.is_sorted_by(|one, next| one < next), "{fences:?}");
    for (keyspace, lease) in [("carts", LEASE), ("registers", Duration::from_secs(1)), ("none", LEASE)] {
        assert_eq!(client.lock("job", lease, &within(keyspace)).expect_err(keyspace).changed(), Changed::Nothing);
    }
}

#[test]
fn a_lease_is_renewed_until_the_lock_is_taken_away_or_the_cluster_is_gone() {
    let mut cluster = TestCluster::start_with(1, 1, REGISTERS);
    let (client, registers) = (cluster.connect(), within("registers"));
    let acquire = || client.lock("job", Duration::from_secs(6), &registers).expect("it is acquired");
    let expires_at = || client.get("job", &registers).expect("an answer").expires_at;
    let (lock, first_end) = (acquire(), expires_at());
    assert!(eventually(|| first_end < expires_at()) && lock.is_held());

    client.put("job", "another holder", &registers).expect("stored");
    assert!(eventually(|| !lock.is_held()));
    assert!(!lock.release().expect("an answer"));
    assert_eq!(client.get("job", &registers).expect("an answer").values, ["another holder"]);

    client.delete("job", &registers).expect("deleted");
    let (lock, holder) = (acquire(), client.get("job", &registers).expect("an answer").values.remove(0));
    client.put("job", "another holder", &registers).expect("stored");
    assert!(eventually(|| !lock.is_held()));
    client.put("job", holder.clone(), &registers).expect("stored");
    assert_eq!(client.get("job", &registers).expect("an answer").values, [holder]);
    assert!(!lock.release().expect("an answer"));
    assert!(
        !client.get("job", &registers).expect("an answer").is_found(),
        "the release frees a lost lock, not the loss"
    );

    drop(acquire());
    assert_eq!(expires_at(), None, "a dropped lock is released");
    let lock = acquire();
    cluster.node(0).kill();
    assert!(eventually(|| !lock.is_held()));
    cluster.node(0).restart();
}
