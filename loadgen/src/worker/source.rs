//! Chooses the next operation of one thread, and its key.

use std::sync::Arc;

use ahash::AHashSet;
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::plan::{Plan, Work};
use crate::tally::Kind;

#[derive(Debug)]
pub(super) struct OperationSource {
    plan: Arc<Plan>,
    thread: u64,
    random: SmallRng,
    /// The index of the next key that this thread visits in `load` or `verify`, which go through all keys once.
    cursor: u64,
    /// The number of inserts that this thread has started.
    inserts: u64,
    /// One more than the highest number of an insert that this thread has finished. Inserts are numbered from 0.
    inserted: u64,
    /// Whether each key is limited to one write at a time. This is required when writes are recorded or the keyspace
    /// holds registers.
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

    /// Returns the kind and the key index of the next operation, or `None` when `load` or `verify` has visited all
    /// keys.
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
            // The workload has no inserts, so this point is reached only if rounding makes the shares add up to less
            // than 1.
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

    /// Returns the key index for this thread's insert number `insert`. Threads insert disjoint keys, so that they need
    /// no coordination.
    fn new_key(&self, insert: u64) -> u64 {
        let threads = self.plan.threads() as u64;
        (self.plan.workload.keys.get().div_ceil(threads) + insert) * threads + self.thread
    }

    /// Draws a key that is assigned to this thread and has no write in progress, and marks it as being written. Returns
    /// `None` if repeated draws find none.
    fn own_key(&mut self) -> Option<u64> {
        let (threads, count) = (self.plan.threads() as u64, self.plan.workload.keys.get());
        for _ in 0..DRAWS_MAX {
            let drawn = self.draw();
            // Map the drawn key to one that this thread owns. Newly inserted keys already belong to this thread.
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

    /// Returns the next index for this thread in a list of `count` keys, or `None` at the end of the list. With n
    /// threads, each visits every n-th index.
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
