//! Writes saved keys unless they have changed. `saved.rs` explains why that loses no write.

use rondo_client::{Error, Get, Operation, Refusal};
use rondo_common::exit::Failure;
use rondo_protocol::view::ConflictPolicy;

use super::chunks::Reject;
use super::store::Store;
use crate::limits::SAVED_WRITE_ROUNDS_MAX;
use crate::transfer::bulk::{Round, write_all};
use crate::transfer::retry::Retrier;
use crate::transfer::saved_write::{KeyState, SavedWrite};
use crate::transfer::{ExpiringValue, Record, fence_counter, now_millis};

pub(super) enum SavedOutcome {
    Stored,
    /// The key has the saved values already.
    Unchanged,
    Expired,
    /// The key has this state, which is not the compared one, or is later than the saved write.
    Conflict(KeyState),
    Rejected(String),
}

impl Store {
    /// Applies `writes`, and returns each with its outcome. `is_reviewed` is false for the files that an operator
    /// imports without a review.
    pub(super) fn apply_saved(
        &self,
        writes: Vec<SavedWrite>,
        is_reviewed: bool,
    ) -> Result<Vec<(SavedWrite, SavedOutcome)>, Failure> {
        let mut outcomes: Vec<Option<SavedOutcome>> = Vec::with_capacity(writes.len());
        for write in &writes {
            outcomes.push(self.settle_without_read(write)?);
        }
        // A register refuses a change if a program has come first, and the next read shows that.
        for _ in 0..SAVED_WRITE_ROUNDS_MAX {
            let (open, mut failed) =
                ((0..writes.len()).filter(|index| outcomes[*index].is_none()).collect(), Vec::new());
            let attempt = |open, round: &mut Round<usize>| {
                self.apply_once((&writes, open), is_reviewed, &mut outcomes, round);
                Ok(())
            };
            let give_up = |index, error: Error| match error {
                Error::Refused { refusal: Refusal::BadContext, .. } => {
                    failed.push((index, None));
                    Ok(())
                }
                Error::Refused { refusal: Refusal::TooManySiblings | Refusal::BadTtl, .. } => {
                    failed.push((index, Some(SavedOutcome::Rejected(error.to_string()))));
                    Ok(())
                }
                _ => Err(self.failure(&error)),
            };
            write_all(Retrier::WRITES, open, attempt, give_up)?;
            failed.into_iter().for_each(|(index, outcome)| outcomes[index] = outcome);
        }
        let contended = || SavedOutcome::Rejected("programs keep changing the key".to_owned());
        Ok(writes.into_iter().zip(outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(contended))).collect())
    }

    fn settle_without_read(&self, SavedWrite { key, own, .. }: &SavedWrite) -> Result<Option<SavedOutcome>, Failure> {
        if own.values.is_empty() {
            return Ok(None);
        }
        let rejected = |reject: Reject| SavedOutcome::Rejected(reject.reason);
        Ok(match self.check(Record { key: key.clone(), values: own.values.clone() }) {
            Err(reject) => Some(rejected(reject)),
            Ok(None) => Some(SavedOutcome::Expired),
            // The counter only rises, so it needs no condition.
            Ok(Some(record)) if fence_counter::is_counter(&self.keyspace, key) && !self.is_dry_run => {
                Some(self.raise_fence_counter(&record)?.map_or(SavedOutcome::Stored, rejected))
            }
            Ok(Some(_)) => None,
        })
    }

    /// Reads the keys of the writes with the indices `open`, and writes those that are as they were compared.
    fn apply_once(
        &self,
        (writes, open): (&[SavedWrite], Vec<usize>),
        is_reviewed: bool,
        outcomes: &mut [Option<SavedOutcome>],
        round: &mut Round<usize>,
    ) {
        let mut changes = Vec::new();
        for (index, found) in round.get(open, |index| writes[*index].key.clone(), |gets| self.read_majority(gets)) {
            let (SavedWrite { key, own, primary, .. }, now) = (&writes[index], now_millis());
            let values =
                own.values.iter().filter(|value| value.expires_at.is_none_or(|at| now < at)).cloned().collect();
            let (own, current) = (KeyState { values, ..*own }, self.state_of(key, &found));
            let has_changed = !primary.has_values(&found.values) || primary.written < current.written;
            // Version 0.6.0 files some writes as missing that the new primary has replaced.
            let is_replaced = !is_reviewed && self.shows_later_write(&writes[index]);
            outcomes[index] = Some(match outcomes[index].take() {
                // An attempt with an unknown outcome has stored it.
                earlier if own.has_values(&found.values) => earlier.unwrap_or(SavedOutcome::Unchanged),
                _ if has_changed => SavedOutcome::Conflict(current),
                _ if is_replaced => SavedOutcome::Conflict(current),
                _ if own.values.is_empty() && !writes[index].own.values.is_empty() => SavedOutcome::Expired,
                _ => {
                    let put = |value: &ExpiringValue| {
                        Operation::put(key.clone(), value.bytes.clone()).ttl(self.ttl_of(value, now))
                    };
                    let mut operations = own.values.iter().map(put);
                    let first = operations.next().unwrap_or_else(|| Operation::delete(key.clone())).seen(found.context);
                    changes.push((index, [first].into_iter().chain(operations).collect::<Vec<_>>().into_iter()));
                    SavedOutcome::Stored
                }
            });
        }
        if !self.is_dry_run {
            round.put(changes, |operations| self.write_backdated(operations));
        }
    }

    /// True if the line has a write of the new primary that is later than the saved one.
    fn shows_later_write(&self, SavedWrite { own, primary, .. }: &SavedWrite) -> bool {
        // A register without a value has the time of its last refused change, or none.
        let is_undated = |state: &KeyState| self.keyspace.policy == ConflictPolicy::Register && state.values.is_empty();
        own.written < primary.written && !is_undated(own) && !is_undated(primary)
    }

    fn state_of(&self, key: &[u8], found: &Get) -> KeyState {
        let values = found.values.iter().map(|bytes| ExpiringValue { bytes: bytes.clone(), expires_at: None });
        KeyState { values: values.collect(), written: self.time_of(key, &found.context).unwrap_or_default() }
    }
}
