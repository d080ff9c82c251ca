//! A shard that sees a new state of its disk also sees the figures of that state.

use std::sync::Arc;
use std::time::Instant;

use loom::sync::atomic::{AtomicU64, Ordering};

use crate::support::spawn;

product!("shards/storage/src/disk_health.rs", "pub enum Room");
product!("shards/storage/src/disk_health.rs", "impl Room {");
product!("shards/src/shard/free_space.rs", "struct FreeSpace", "impl Default for Started");

impl FreeSpace {
    product!("shards/src/shard/free_space.rs", "fn room(&self)");
    product!("shards/src/shard/free_space.rs", "fn set(&self");
}

fn model() {
    let (space, measured) = (Arc::new(FreeSpace::default()), Room::NoInodes { free_bytes: 4096, free_inodes: 3 });
    let monitor = spawn(&space, move |space| space.set(measured));
    let shard = spawn(&space, |space| space.room());
    let seen = shard.join();
    assert!(seen == Room::Unknown || seen == measured, "the figures are stale: {seen:?}");
    monitor.join();
}

planted!("relaxed_store", "the figures are stale", "store(kind, Ordering::Release)", "store(kind, Ordering::Relaxed)");
planted!("relaxed_load", "the figures are stale", "kind.load(Ordering::Acquire)", "kind.load(Ordering::Relaxed)");
