//! Collects the records that are missing from the log. A loss is attributed to a key if the record's header is still
//! readable.

use crate::limits::LOST_RECORDS_MAX;
use crate::record::{LogRecord, Lsn};
use crate::wal::RecordHead;
use crate::wounds::{Wound, WoundCause};
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::HashMap;

/// Identifies the key of a damaged record by the fields of its header: the token, and the length and checksum of the
/// routed key.
type LostKey = (Token, usize, u32);

/// The log records that recovery could not read.
#[derive(Debug, Default)]
pub(super) struct Losses {
    keys: HashMap<LostKey, (Lsn, String)>,
    ranges: Vec<Wound>,
    records: u64,
}

impl Losses {
    /// Records the loss of a log record whose header is readable.
    pub(super) fn lose_record(&mut self, lsn: Lsn, head: &RecordHead, what: String) {
        if !head.has_key() {
            self.records += 1; // A clock bound: no key has lost data.
        } else if self.keys.len() < LOST_RECORDS_MAX {
            self.records += 1;
            self.keys.insert((head.token, head.routed_bytes, head.routed_crc), (lsn, what));
        } else {
            self.lose_range(lsn, lsn, WoundCause::LogRot, &what);
        }
    }

    /// Records the loss of the log records with LSNs `from` to `to`, whose keys are unknown.
    pub(super) fn lose_range(&mut self, from: Lsn, to: Lsn, cause: WoundCause, what: &str) {
        let records = to.0 - from.0 + 1;
        self.records += records;
        let what = format!("{records} records, lsn {} to {}, are missing: {what}", from.0, to.0);
        self.push_range(to, cause, what);
    }

    /// Notes that an unknown number of log entries were lost, somewhere between the LSNs `from` and `upto`.
    pub(super) fn lose_unknown(&mut self, from: Lsn, upto: Lsn, cause: WoundCause, what: &str) {
        self.records += 1;
        let what = format!("an unknown number of records from lsn {} on are missing: {what}", from.0);
        self.push_range(upto, cause, what);
    }

    fn push_range(&mut self, upto: Lsn, cause: WoundCause, what: String) {
        self.ranges.push(Wound { cause, ..Wound::of_store(TokenRange::ALL, upto, None, &what, 0) });
    }

    /// Removes the key of `record` from the set of lost keys. The intact `record` overwrites the key, so the loss of an
    /// older write to it does not matter.
    pub(super) fn heal(&mut self, record: &LogRecord<'_>) {
        let (LogRecord::Object { token, routed, .. } | LogRecord::Removed { token, routed }) = record else { return };
        if !self.keys.is_empty() {
            self.keys.remove(&(*token, routed.len(), rondo_checksum::crc32c(routed)));
        }
    }

    /// Returns the number of lost log records, including those whose keys were overwritten later.
    pub(super) fn records(&self) -> u64 {
        self.records
    }

    /// Converts the collected losses to wounds, the persistent records of lost token ranges.
    pub(super) fn into_wounds(self, unix_seconds: u64) -> Vec<Wound> {
        let of_key = |((token, ..), (upto, what)): (LostKey, (Lsn, String))| Wound {
            cause: WoundCause::LogRot,
            ..Wound::of_store(TokenRange::single(token), upto, Some(1), &what, 0)
        };
        let keys = self.keys.into_iter().map(of_key);
        let mut wounds: Vec<Wound> = keys.chain(self.ranges).collect();
        wounds.sort_by_key(|wound| (wound.from, wound.upto));
        wounds.iter_mut().for_each(|wound| wound.found_at_unix = unix_seconds);
        wounds
    }
}
