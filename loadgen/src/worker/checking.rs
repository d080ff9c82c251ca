//! Decides whether a read has found what it must.

use rondo_wire::ring::Token;

use super::recent_writes::{AcknowledgedWrite, RecentWrite, RecentWrites};
use super::{Operation, Worker};
use crate::cli::ForeignValues;
use crate::limits::NODE_CLOCKS_APART;
use crate::record::expected::{Expected, time_of_context};
use crate::record::file::RecordedWrite;
use crate::results::tally::Kind;
use crate::workload::value::{Stamp, UNDATED, Wrong};

/// The answer to the read of one key.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadValues<'a> {
    pub(super) key_index: u64,
    /// Siblings are several.
    pub(super) values: &'a [Result<Option<Stamp>, Wrong>],
    /// The length of the longest value.
    pub(super) bytes: usize,
    pub(super) context: &'a [u8],
}

impl Worker {
    /// Notes a write for later reads, and appends it to the record. Its outcome is unknown without `acknowledged_at`.
    pub(super) fn record(&mut self, operation: &Operation, key_index: u64, acknowledged_at: Option<u64>) {
        let (sequence, is_delete) = (operation.stamp.sequence, operation.kind == Kind::Delete);
        let acknowledged_at = acknowledged_at.map(|now| self.wall_clock_at_start + now);
        if let (Some(recent), Some(acknowledged_at)) = (&mut self.recent_writes, acknowledged_at) {
            let is_settled = !operation.is_suspect;
            recent.add(AcknowledgedWrite { key_index, began_at: sequence, acknowledged_at, is_settled });
        }
        if self.plan.is_recording() {
            let took = acknowledged_at.map_or(0, |at| at.saturating_sub(sequence));
            let is_acknowledged = acknowledged_at.is_some();
            RecordedWrite { key_index, sequence, took, is_acknowledged, is_delete }.append_line(&mut self.record_lines);
        }
    }

    /// Checks a read of a run. A wrong one misses the verdict, even in the warm-up.
    #[inline(always)]
    pub(super) fn check(&mut self, operation: &Operation, read: ReadValues<'_>) -> Result<(), Wrong> {
        let is_plain = match read.values {
            [Ok(Some(stamp))] => {
                self.measured.record_write_time(stamp.sequence);
                let recent = self.recent_write(read.key_index, operation.stamp.sequence);
                recent.is_none_or(|(all, write)| !all.has_replaced(write, stamp.sequence, self.wall_clock_at_start))
            }
            [Ok(None)] => true,
            _ => false,
        };
        if is_plain { Ok(()) } else { self.check_closely(operation, read) }
    }

    #[inline]
    fn recent_write(&self, key_index: u64, began_at: u64) -> Option<(&RecentWrites, &RecentWrite)> {
        self.recent_writes.as_ref().and_then(|all| Some((all, all.before(key_index, began_at)?)))
    }

    #[inline(never)]
    fn check_closely(&mut self, operation: &Operation, read: ReadValues<'_>) -> Result<(), Wrong> {
        match self.judge(operation.stamp.sequence, read) {
            Ok(()) => self.tally_of(operation).unchecked += u64::from(is_all_foreign(read)),
            Err(wrong) => {
                self.measured.record_wrong(wrong.name(), || self.plan.keys.name(read.key_index));
                return Err(wrong);
            }
        }
        Ok(())
    }

    fn judge(&self, began_at: u64, read: ReadValues<'_>) -> Result<(), Wrong> {
        let expectations = &self.plan.expectations;
        let recent = self.recent_write(read.key_index, began_at);
        // Without the flag, a key of a file may hold a user's value until this thread has overwritten it.
        let is_accepted = match expectations.foreign {
            Some(foreign) => foreign == ForeignValues::Accept,
            None => recent.is_none() || !is_all_foreign(read),
        };
        first_wrong(read, is_accepted)?;
        let Some((all, write)) = recent else { return Ok(()) };
        let is_replaced = |value: &Result<Option<Stamp>, Wrong>| {
            let began_at = match value {
                Ok(Some(Stamp { sequence: UNDATED, .. })) if self.plan.writes_undated() => return false,
                Ok(Some(Stamp { sequence: UNDATED, .. })) => self.stored_at(read).unwrap_or(UNDATED),
                Ok(Some(stamp)) => stamp.sequence,
                Ok(None) | Err(_) => return false,
            };
            all.has_replaced(write, began_at, self.wall_clock_at_start)
        };
        match read.values {
            [] if expectations.keys.may_be_absent => Ok(()),
            [] => Err(Wrong::Missing),
            values if values.iter().all(is_replaced) => Err(Wrong::Stale),
            _ => Ok(()),
        }
    }

    /// Checks and counts a read of `verify`.
    #[inline(never)]
    pub(super) fn verify(&mut self, read: ReadValues<'_>, now: u64) {
        let (key_index, expectations) = (read.key_index, &self.plan.expectations);
        let expected = if self.source.expected.is_empty() { None } else { self.source.expected.remove(&key_index) };
        self.measured.expected_values += u64::from(expected.as_ref().is_none_or(Expected::needs_value));
        if let (None, [Ok(Some(stamp))]) = (&expected, read.values) {
            self.measured.record_write_time(stamp.sequence);
        }
        let verdict = match &expected {
            Some(expected) => expected.judge(read.values, || self.stored_at(read)),
            None if read.values.is_empty() => Err(Wrong::Missing),
            None => first_wrong(read, expectations.foreign != Some(ForeignValues::Reject) && !is_all_foreign(read)),
        };
        let Err(wrong) = verdict else { return };
        let has_expired = |expected: &Expected| {
            let lifetime = expectations.lifetime.map(|lifetime| lifetime.saturating_sub(NODE_CLOCKS_APART));
            lifetime.is_some_and(|lifetime| expected.may_have_expired(lifetime, self.wall_clock_at_start + now))
        };
        let is_cut = self.plan.keys.file.size(key_index).is_some_and(|listed| read.bytes < listed);
        let tally = &mut self.measured;
        match (wrong, expectations.foreign) {
            (Wrong::Missing, _) if expected.as_ref().is_some_and(has_expired) => tally.expired += 1,
            (Wrong::Missing, _) if expected.is_none() && expectations.keys.may_be_absent => tally.perhaps_gone += 1,
            (_, Some(ForeignValues::Accept)) if wrong.may_be_foreign() && is_cut => {
                tally.record_wrong(Wrong::Short.name(), || self.plan.keys.name(key_index));
            }
            (_, Some(ForeignValues::Accept)) if wrong.may_be_foreign() => tally.unchecked += 1,
            (_, None) if wrong.may_be_foreign() => tally.perhaps_foreign += 1,
            _ => tally.record_wrong(wrong.name(), || self.plan.keys.name(key_index)),
        }
    }

    /// The time of the key's last write by the cluster's clock.
    fn stored_at(&self, read: ReadValues<'_>) -> Option<u64> {
        let mut routed = Vec::new();
        self.plan.keys.write(read.key_index, &mut routed);
        time_of_context(read.context, Token::of_routed(&routed))
    }
}

fn first_wrong(read: ReadValues<'_>, accepts_foreign: bool) -> Result<(), Wrong> {
    let wrongs = read.values.iter().filter_map(|value| value.err());
    // Damage comes first, so that a foreign sibling cannot hide it.
    let wrong = wrongs.min_by_key(|wrong| wrong.may_be_foreign());
    wrong.filter(|wrong| !(accepts_foreign && wrong.may_be_foreign())).map_or(Ok(()), Err)
}

fn is_all_foreign(read: ReadValues<'_>) -> bool {
    !read.values.is_empty() && read.values.iter().all(|value| value.is_err_and(Wrong::may_be_foreign))
}
