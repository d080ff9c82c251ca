//! Chooses the next operation of one thread, and its key.

use core::ops::Range;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, PoisonError};

use ahash::AHashMap;
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::limits::{KEYS_TAKEN, UNSTORED_INSERTS_MAX};
use crate::plan::{Plan, Work};
use crate::random;
use crate::record::expected::Expected;
use crate::results::tally::Kind;
use crate::workload::Shares;
use crate::workload::own_keys::OwnKeys;
use crate::workload::part::Part;

#[derive(Debug)]
pub(crate) struct OperationSource {
    plan: Arc<Plan>,
    /// Used for nothing that depends on timing, so that a seed repeats the operations.
    random: SmallRng,
    /// This thread inserts these keys.
    own: Part,
    /// This thread overwrites and deletes these keys. It reads all.
    written: OwnKeys,
    /// The operations of this thread, and its rate relative to an equal share. The owner of a hot key writes more.
    pub(super) shares: Shares,
    pub(super) rate_factor: f64,
    /// The number of inserts that this thread has started.
    pub(crate) inserts: u64,
    /// The highest number of a finished insert, plus one.
    inserted: u64,
    /// The numbers of the inserts that are in progress or have failed. Their keys are not read.
    unstored: BTreeSet<u64>,
    /// The inserts before this one are not read either.
    known_from: u64,
    /// The steps of `load` or `verify` that this thread has taken and not begun.
    steps: Range<u64>,
    /// With `--resume`, the steps that have begun and not succeeded.
    unfinished: BTreeSet<u64>,
    /// The allowed values of the keys that are being verified.
    pub(super) expected: AHashMap<u64, Expected>,
    /// The error that has ended the reading of the record.
    pub(crate) error: Option<io::Error>,
}

impl OperationSource {
    pub(super) fn new(plan: Arc<Plan>, thread: usize) -> OperationSource {
        let own = plan.part_of_thread(thread);
        let (keys, hot) = (plan.workload.keys.get(), plan.hot_keys());
        let written = OwnKeys::new(plan.written_by(thread, plan.expectations.has_registers), keys, hot);
        let (shares, rate_factor) = plan.workload.operations.0.weighted(written.weight());
        let first = plan.pass().map_or(0, |pass| pass.skipped);
        OperationSource {
            random: random::stream(plan.seed, own.index),
            own,
            written,
            shares,
            rate_factor,
            unstored: BTreeSet::new(),
            known_from: 0,
            inserts: plan.earlier_inserts,
            inserted: plan.earlier_inserts,
            steps: first..first,
            unfinished: BTreeSet::new(),
            expected: AHashMap::new(),
            error: None,
            plan,
        }
    }

    /// Returns the next operation's kind and key index, or `None` once `load` or `verify` has no more keys.
    pub(super) fn next(&mut self) -> Option<(Kind, u64)> {
        let (kind, pass) = match &self.plan.work {
            Work::Run(..) => return Some(self.draw_operation()),
            Work::Load { pass, .. } => (if pass.replaces { Kind::Modify } else { Kind::Put }, pass),
            Work::Verify { pass, record: None, .. } => (Kind::Get, pass),
            Work::Verify { pass, record: Some(record), .. } => {
                // The step is taken under the lock, because the record is read in order.
                let mut record = record.lock().unwrap_or_else(PoisonError::into_inner);
                let taken = record.take(pass.position(pass.take(1).next()?, self.plan.seed));
                let (key_index, expected) = taken.map_err(|error| self.error = Some(error)).ok()?;
                self.expected.insert(key_index, expected);
                return Some((Kind::Get, key_index));
            }
        };
        if self.steps.is_empty() {
            self.steps = pass.take(KEYS_TAKEN);
        }
        let step = self.steps.next()?;
        if self.plan.resume().is_some() {
            self.unfinished.insert(step);
        }
        Some((kind, self.plan.common.part.key(pass.position(step, self.plan.seed))))
    }

    fn draw_operation(&mut self) -> (Kind, u64) {
        let shares = &self.shares;
        let mut dice: f64 = self.random.random();
        if dice < shares.insert {
            self.unstored.insert(self.inserts);
            if UNSTORED_INSERTS_MAX < self.unstored.len() {
                self.known_from = self.unstored.pop_first().map_or(0, |first| first + 1);
            }
            self.inserts += 1;
            return (Kind::Put, self.new_key(self.inserts - 1));
        }
        dice -= shares.insert;
        let kind = Kind::ALL.into_iter().find(|kind| {
            dice -= shares.of_existing_keys(*kind);
            dice < 0.0
        });
        // The shares may add up to a little less than 1.
        let kind = kind.unwrap_or(Kind::Get);
        (kind, self.draw_key(kind))
    }

    pub(super) fn draw_key(&mut self, kind: Kind) -> u64 {
        let Work::Run(_, keys) = &self.plan.work else { unreachable!("only runs draw keys") };
        let (count, draw) = (self.plan.workload.keys.get(), |random: &mut SmallRng| keys.draw(self.inserted, random));
        let drawn = match kind.writes() {
            true => self.written.choose(self.plan.hot_keys(), &mut self.random, draw),
            false => draw(&mut self.random),
        };
        match drawn.checked_sub(count) {
            Some(insert) => self.stored_key_near(insert),
            None => drawn,
        }
    }

    /// The key of this insert, or else that of the last acknowledged one, which is among the hottest anyway.
    fn stored_key_near(&self, insert: u64) -> u64 {
        let is_stored = self.known_from <= insert && !self.unstored.contains(&insert);
        self.new_key(if is_stored { insert } else { self.inserted - 1 })
    }

    /// The seed for the value of the next write. In a load it does not depend on the thread that gets the key.
    pub(super) fn draw_content(&mut self) -> u64 {
        if self.plan.run().is_some() { self.random.random() } else { self.plan.seed }
    }

    /// Returns the index of the key of this thread's `insert`-th insert.
    fn new_key(&self, insert: u64) -> u64 {
        self.own.key(self.own.among(self.plan.workload.keys.get()) + insert)
    }

    /// Notes that a put has succeeded. An inserted key can then be read.
    pub(super) fn on_stored(&mut self, key_index: u64) {
        if self.plan.workload.keys.get() <= key_index {
            let insert = (key_index - self.new_key(0)) / self.own.count;
            self.unstored.remove(&insert);
            self.inserted = self.inserted.max(insert + 1);
        } else if !self.unfinished.is_empty() {
            self.unfinished.remove(&(key_index / self.plan.common.part.count));
        }
    }

    /// With `--resume`, this thread has finished all of its steps before this one.
    pub(crate) fn finished_before(&self) -> u64 {
        self.unfinished.first().copied().unwrap_or(self.steps.start)
    }
}
