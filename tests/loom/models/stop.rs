//! A shard that exits on the node's command is not reported as failed.

use std::sync::Arc;

use loom::sync::Mutex;
use loom::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use crate::support::spawn;

product!("shards/driver/src/phase.rs", "pub enum ShardPhase");
product!("shards/src/status/watch.rs", "struct ShardWatch");

struct Instant(u64);
type ShardReport = ();

product!("shards/src/node/mod.rs", "struct Life");

impl ShardWatch {
    product!("shards/src/status/watch.rs", "fn new(now");
    product!("shards/src/status/watch.rs", "fn order(", "fn ordered(");
}

struct Node {
    life: Life,
    watches: [ShardWatch; 1],
}

impl Node {
    fn stop(&self) {
        product!("shards/src/node/stop.rs", "is_stopping.store", "ShardPhase::Stopping");
    }
}

mod rondo_driver {
    pub(super) use super::ShardPhase;
}

mod tracing {
    macro_rules! error {
        ($($field:tt)*) => {};
    }
    pub(super) use error;
}

struct ShardFailure {
    shard: (),
    reason: String,
}

/// The work of the thread that waits for an executor, once that has exited.
fn on_exit(life: &Life) {
    let (shard, ended, (failed, _)) = ((), Ok::<(), String>(()), flume::unbounded());
    product!("shards/src/node/executors.rs", "if !life.is_stopping");
}

fn model() {
    let node = Arc::new(Node { life: Life::default(), watches: [ShardWatch::new(Instant(0))] });
    let stopper = spawn(&node, |node| node.stop());
    let shard = spawn(&node, |node| {
        if node.watches[0].ordered() == ShardPhase::Stopping {
            on_exit(&node.life);
        }
    });
    stopper.join();
    shard.join();
    assert!(!node.life.has_failed.load(Ordering::Relaxed), "a stop counts as a failure");
}

planted!("relaxed_command", "a stop counts as a failure", "as u8, Ordering::Release", "as u8, Ordering::Relaxed");
