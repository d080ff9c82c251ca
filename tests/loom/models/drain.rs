//! A node does not end its drain while a shard has an unanswered request.

use std::sync::Arc;

use loom::sync::Mutex;
use loom::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use crate::support::spawn;

product!("shards/driver/src/phase.rs", "pub enum ShardPhase");
product!("shards/src/status/watch.rs", "struct ShardWatch");

struct Instant(u64);
type ShardReport = ();

impl ShardWatch {
    product!("shards/src/status/watch.rs", "fn new(now");
    product!("shards/src/status/watch.rs", "fn set_in_flight", "fn in_flight");
    product!("shards/src/status/watch.rs", "fn set_draining", "fn is_draining");
}

struct Node {
    watches: Vec<Arc<ShardWatch>>,
}

impl Node {
    product!("shards/src/node/stop.rs", "fn unanswered");
}

/// A draining shard with one unanswered request.
struct Reactor {
    ticks: Ticks,
    driver: Driver,
    clients: Clients,
}

struct Ticks {
    watch: Arc<ShardWatch>,
}

struct Driver;

impl Driver {
    fn phase(&self) -> ShardPhase {
        ShardPhase::Draining
    }

    fn core(&self) -> &Driver {
        self
    }

    fn has_released_peers(&self, _: ()) -> bool {
        true
    }
}

struct Clients;

impl Clients {
    fn send_cluster_clients_away(&self, _: ()) {}
}

impl Reactor {
    fn unanswered(&self) -> usize {
        1
    }

    fn tick(&self, now: ()) {
        product!("shards/src/shard/tick.rs", "if self.driver.phase() >= ShardPhase::Draining");
    }
}

fn model() {
    let watch = Arc::new(ShardWatch::new(Instant(0)));
    let shard = spawn(&watch, |watch| {
        Reactor { ticks: Ticks { watch: Arc::clone(watch) }, driver: Driver, clients: Clients }.tick(())
    });
    let node = spawn(&watch, |watch| Node { watches: vec![Arc::clone(watch)] }.unanswered());
    assert_ne!(node.join(), 0, "the drain ends early");
    shard.join();
}

planted!("relaxed_store", "the drain ends early", "store(true, Ordering::Release)", "store(true, Ordering::Relaxed)");
planted!(
    "relaxed_load",
    "the drain ends early",
    "is_draining.load(Ordering::Acquire)",
    "is_draining.load(Ordering::Relaxed)",
);
