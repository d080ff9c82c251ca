//! The decisions of a restore into a running cluster, as a state machine without I/O, clock or threads.
//!
//! ```text
//! Open(position..last) ──► Read ──► a group for each keyspace ──► Write(GroupMachine) ──► tally, progress
//! Open(first..position) ──► the same
//! ```
//! The backup is in the order of tokens, which mixes the keyspaces. A batch has one keyspace, so each fills a group of
//! its own.
//!
//! Invariants:
//!
//! 1. Each run compares every selected key with the cluster. The saved position only chooses where it starts, so that
//!    the keys which no run has reached come first. No sample or epoch could prove that the others are still there.
//! 2. A key that takes several puts is in the durable progress before its first put, and until its last one. Without
//!    that list its oldest siblings look like a conflict that a client has resolved, which a restore must keep.
//! 3. If the list may lack such keys, the progress says so, and each key with only its oldest siblings is reported.
//!
//! `simulation` checks them against a model, under seeded faults.

mod action;
mod group;
#[cfg(test)]
mod simulation;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rondo_common::exit::Failure;
use rondo_protocol::causality::Hlc;
use rondo_protocol::planted::{Planted, is_planted};
use rondo_protocol::ring::{Token, TokenRange};
use serde::{Deserialize, Serialize};

use super::Existing;
use super::fit::Keyspaces;
use super::merged::Restored;
use super::tally::Tally;
use crate::limits::{
    RESTORE_GROUP_BYTES, RESTORE_GROUP_KEYS, RESTORE_GROUPS_AT_ONCE, RESTORE_SAVE_INTERVAL, RESTORE_UNFINISHED_MAX,
    RESTORE_VALUE_OVERHEAD_BYTES, RESTORE_WINDOW_BYTES,
};
use action::KeyRules;
pub(super) use group::{GroupEnd, GroupMachine, GroupStep};

pub(super) struct RestoreMachine {
    keyspaces: Keyspaces,
    existing: Existing,
    /// The keys of a full group.
    group_keys: usize,
    /// The ranges that are not opened yet, the next one last.
    ranges: Vec<TokenRange>,
    is_reading: bool,
    /// The group that each keyspace fills, with its bytes.
    filling: BTreeMap<Vec<u8>, (Vec<Restored>, u64)>,
    full: VecDeque<Vec<Restored>>,
    /// The bytes that were read since `filling` was last emptied.
    window_bytes: u64,
    progress: RestoreProgress,
    /// The keys that the interrupted runs have written.
    earlier_restored: u64,
    is_resumed: bool,
    groups_ended: u64,
    save_at: Hlc,
    tally: Tally,
    failure: Option<Failure>,
}

/// The content of the progress file.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
pub(super) struct RestoreProgress {
    /// The token in the backups up to which the restore has read.
    next: u128,
    /// The number of keys that all runs have written.
    pub(super) restored: u64,
    /// The tokens of the keys of which only some siblings may be written (invariant 2).
    begun: BTreeSet<u128>,
    /// True if `begun` may lack such keys (invariant 3).
    has_unlisted: bool,
}

/// The progress file that a restore finds at its start.
pub(super) enum EarlierRun {
    Same(RestoreProgress),
    /// The file is of another command or version, or damaged.
    Unusable,
    None,
}

/// What a caller that has no group must do next.
pub(super) enum RestoreStep {
    /// Position the reader of the backups at the first of these tokens.
    Open(TokenRange),
    /// Read a key, and call [`RestoreMachine::on_read`].
    Read,
    /// Perform the steps of this group. Several groups may be in progress.
    Write(Box<GroupMachine>),
    /// No further group follows. Call [`RestoreMachine::finish`] when all have ended.
    Done,
}

impl RestoreProgress {
    /// The progress with which a restore starts. `is_own_cluster` is true if the backup is of the same cluster, whose
    /// clients may have written the keys without any restore.
    pub(super) fn after(earlier: EarlierRun, resumes: bool, is_own_cluster: bool) -> RestoreProgress {
        let new = RestoreProgress::default();
        match earlier {
            EarlierRun::Same(saved) if resumes => saved,
            // A repeated command completes the same keys as a resumed one.
            EarlierRun::Same(RestoreProgress { begun, has_unlisted, .. }) => {
                RestoreProgress { begun, has_unlisted, ..new }
            }
            EarlierRun::Unusable => RestoreProgress { has_unlisted: true, ..new },
            EarlierRun::None => RestoreProgress { has_unlisted: resumes || !is_own_cluster, ..new },
        }
    }
}

impl RestoreMachine {
    /// Starts a restore of the keys that have one of `tokens` in the backups.
    pub(super) fn new(
        keyspaces: Keyspaces,
        existing: Existing,
        tokens: TokenRange,
        progress: RestoreProgress,
    ) -> RestoreMachine {
        let rest = TokenRange { first: Token(progress.next).clamp(tokens.first, tokens.last), ..tokens };
        let mut ranges = if is_planted(Planted::RestoreTrustsPosition) { Vec::new() } else { tokens.without(&[rest]) };
        ranges.push(rest);
        RestoreMachine {
            keyspaces,
            existing,
            group_keys: RESTORE_GROUP_KEYS,
            ranges,
            is_reading: false,
            filling: BTreeMap::new(),
            full: VecDeque::new(),
            window_bytes: 0,
            earlier_restored: progress.restored,
            is_resumed: 0 < progress.next,
            progress,
            groups_ended: 0,
            save_at: Hlc(0),
            tally: Tally::default(),
            failure: None,
        }
    }

    pub(super) fn next_step(&mut self) -> RestoreStep {
        if self.failure.is_some() {
            return RestoreStep::Done;
        }
        if let Some(keys) = self.full.pop_front() {
            let keyspace = self.keyspaces[keys[0].key.keyspace()].clone();
            let rules = KeyRules { keyspace, existing: self.existing, is_resumed: self.is_resumed };
            let is_begun = |token: Token| self.progress.begun.contains(&token.0);
            return RestoreStep::Write(Box::new(GroupMachine::new(rules, keys, is_begun)));
        }
        if self.is_reading {
            return RestoreStep::Read;
        }
        self.is_reading = !self.ranges.is_empty();
        self.ranges.pop().map_or(RestoreStep::Done, RestoreStep::Open)
    }

    /// Takes a key, the name of one that cannot be decoded, or `None` at the end of the range. `next` is the token of
    /// the following key, if a restore may start there.
    pub(super) fn on_read(&mut self, read: Option<Result<Restored, String>>, next: Option<Token>) {
        self.progress.next = self.progress.next.max(next.map_or(0, |next| next.0));
        self.window_bytes += RESTORE_VALUE_OVERHEAD_BYTES;
        match read {
            Some(Ok(restored)) => self.add(restored),
            Some(Err(name)) => {
                self.tally.undecodable += 1;
                self.tally.name(format!("{name}: the backup record is corrupt and cannot be decoded"));
            }
            None => self.is_reading = false,
        }
        if !self.is_reading || RESTORE_WINDOW_BYTES <= self.window_bytes {
            self.window_bytes = 0;
            self.full.extend(core::mem::take(&mut self.filling).into_values().map(|(keys, _)| keys));
        }
    }

    /// Returns the progress that must be durable before the group proceeds.
    pub(super) fn on_announced(&mut self, keys: &[Token]) -> &RestoreProgress {
        self.progress.begun.extend(keys.iter().map(|token| token.0));
        &self.progress
    }

    /// Returns the progress if it is due to be saved. A failure ends the restore.
    pub(super) fn on_group_end(&mut self, end: Result<GroupEnd, Failure>, now: Hlc) -> Option<&RestoreProgress> {
        let GroupEnd { tally, finished } = end.map_err(|failure| self.on_failure(failure)).ok()?;
        let begun = &mut self.progress.begun;
        finished.iter().for_each(|token| _ = begun.remove(&token.0));
        // Only refused keys stay in the list after their group.
        if RESTORE_UNFINISHED_MAX + RESTORE_GROUPS_AT_ONCE * RESTORE_GROUP_KEYS < begun.len() {
            begun.clear();
            self.progress.has_unlisted = true;
        }
        self.progress.restored += tally.restored;
        self.tally.add(tally);
        self.groups_ended += 1;
        // The first saves are early, so that even a series of short runs advances.
        let is_due = self.groups_ended.is_power_of_two() || self.save_at <= now;
        is_due.then(|| {
            self.save_at = now.plus(RESTORE_SAVE_INTERVAL);
            &self.progress
        })
    }

    /// Ends the restore after the groups in progress.
    pub(super) fn on_failure(&mut self, failure: Failure) {
        self.failure.get_or_insert(failure);
    }

    /// Returns the result, and the progress if a further run needs it.
    pub(super) fn finish(self) -> (Result<Tally, Failure>, Option<RestoreProgress>) {
        let RestoreMachine { mut tally, progress, failure, earlier_restored, .. } = self;
        // The keys of the interrupted runs count only as far as this one has found them.
        let confirmed = tally.already.min(earlier_restored);
        (tally.restored, tally.already) = (tally.restored + confirmed, tally.already - confirmed);
        if !progress.has_unlisted {
            tally.partial = 0;
        }
        let is_unfinished = failure.is_some() || 0 < tally.refused || 0 < tally.partial;
        (failure.map_or(Ok(tally), Err), is_unfinished.then_some(progress))
    }

    fn add(&mut self, restored: Restored) {
        let (name, bytes) = (restored.key.keyspace(), restored.disk_bytes());
        self.window_bytes += bytes;
        // A keyspace that is missing here was dropped before the backup. Otherwise `fit` would have reported it.
        if restored.values.is_empty() || !self.keyspaces.contains_key(name) {
            self.tally.deleted += 1;
            self.tally.expired += u64::from(restored.values.is_empty() && restored.has_expired_value);
            return;
        }
        let mut group = match self.filling.entry(name.to_vec()) {
            Entry::Occupied(group) => group,
            Entry::Vacant(new) => new.insert_entry((Vec::new(), 0)),
        };
        let (keys, group_bytes) = group.get_mut();
        keys.push(restored);
        *group_bytes += bytes;
        if self.group_keys <= keys.len() || RESTORE_GROUP_BYTES as u64 <= *group_bytes {
            self.full.push_back(group.remove().0);
        }
    }
}
