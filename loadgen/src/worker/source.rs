//! Chooses the next operation of one thread, and its key.

use std::sync::Arc;

use ahash::AHashSet;
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::plan::{Plan, Work};
use crate::results::tally::Kind;

#[derive(Debug)]
pub(super) struct OperationSource {
    plan: Arc<Plan>,
    thread: u64,
    random: SmallRng,
    /// This thread's position in the list of keys. Used by the commands `load` and `verify`, which visit every key
    /// once.
    cursor: u64,
    /// The number of inserts that this thread has started.
    inserts: u64,
    /// The high-water mark of this thread's finished inserts: the highest finished insert number plus one. Inserts are
    /// numbered from 0.
    inserted: u64,
    /// Whether each key may have only one write in flight. This is required if writes are logged for verification
    /// (`--record`), or if the keyspace holds registers.
    has_exclusive_writes: bool,
    /// The indices of the keys with a write in progress. Used only if `has_exclusive_writes` is true.
    written: AHashSet<u64>,
}

/// Maximum number of attempts to draw a key that has no write in progress. If all fail, the operation becomes a get.
const DRAWS_MAX: usize = 16;

impl OperationSource {
    pub(super) fn new(plan: Arc<Plan>, thread: usize, has_registers: bool) -> OperationSource {
        let (random, thread, has_exclusive_writes) =
            (plan.random(thread), thread as u64, has_registers || plan.is_recording());
        OperationSource {
            plan,
            thread,
            random,
            cursor: thread,
            inserts: 0,
            inserted: 0,
            has_exclusive_writes,
            written: AHashSet::new(),
        }
    }

    /// Returns the next operation's kind and key index. Returns `None` once the `load` or `verify` command has visited
    /// all keys.
    pub(super) fn next(&mut self) -> Option<(Kind, u64)> {
        let places = match &self.plan.work {
            Work::Run(..) => return Some(self.draw_operation()),
            Work::Load => self.plan.workload.keys.get(),
            Work::Verify { keys, .. } => keys.len() as u64,
        };
        let place = self.visit(places)?;
        Some(match &self.plan.work {
            Work::Run(..) | Work::Load => (Kind::Put, place),
            Work::Verify { keys, .. } => (Kind::Get, keys[place as usize]),
        })
    }

    fn draw_operation(&mut self) -> (Kind, u64) {
        let shares = self.plan.workload.operations.0;
        let mut dice: f64 = self.random.random();
        for (kind, share) in [(Kind::Get, shares.get), (Kind::Put, shares.put), (Kind::Modify, shares.modify)] {
            if dice < share {
                let is_exclusive = kind != Kind::Get && self.has_exclusive_writes;
                let key_index = if is_exclusive { self.own_key() } else { Some(self.draw()) };
                return key_index.map_or_else(|| (Kind::Get, self.draw()), |key_index| (kind, key_index));
            }
            dice -= share;
        }
        if shares.insert == 0.0 {
            // Only floating-point rounding can lead here: the workload has no inserts, so the other fractions should
            // add up to 1. Fall back to a get.
            return (Kind::Get, self.draw());
        }
        self.inserts += 1;
        (Kind::Put, self.new_key(self.inserts - 1))
    }

    fn draw(&mut self) -> u64 {
        let Work::Run(_, keys) = &self.plan.work else { unreachable!("only runs draw keys") };
        let (count, place) = (self.plan.workload.keys.get(), keys.draw(self.inserted, &mut self.random));
        if place < count { place } else { self.new_key(place - count) }
    }

    /// Returns the index of the new key for this thread's `insert`-th insert. Each thread inserts different keys, so
    /// the threads need no coordination.
    fn new_key(&self, insert: u64) -> u64 {
        let threads = self.plan.threads() as u64;
        (self.plan.workload.keys.get().div_ceil(threads) + insert) * threads + self.thread
    }

    /// Picks a random key for an exclusive write, and marks it as being written. The key belongs to this thread and has
    /// no other write in progress. Returns `None` if several tries find no such key.
    fn own_key(&mut self) -> Option<u64> {
        let (threads, count) = (self.plan.threads() as u64, self.plan.workload.keys.get());
        for _ in 0..DRAWS_MAX {
            let drawn = self.draw();
            // Replace the random key with a neighbouring one that this thread owns. Keys inserted during the run
            // (`drawn >= count`) already belong to this thread.
            let key_index = if drawn < count { drawn - drawn % threads + self.thread } else { drawn };
            let is_there = key_index < count || key_index == drawn;
            if is_there && self.written.insert(key_index) {
                return Some(key_index);
            }
        }
        None
    }

    /// Records that a write has ended. The key can then be written again, and a newly inserted key becomes eligible for
    /// reads.
    pub(super) fn written(&mut self, key_index: u64) {
        self.written.remove(&key_index);
        if let Some(later) = key_index.checked_sub(self.new_key(0)) {
            self.inserted = self.inserted.max(later / self.plan.threads() as u64 + 1);
        }
    }

    /// Returns this thread's next position in a list of `count` keys, or `None` at the end. The threads divide the
    /// list: with n threads, each takes every n-th key.
    fn visit(&mut self, count: u64) -> Option<u64> {
        let place = self.cursor;
        if place >= count {
            return None;
        }
        self.cursor += self.plan.threads() as u64;
        Some(place)
    }

    pub(super) fn random(&mut self) -> &mut SmallRng {
        &mut self.random
    }
}
