//! Checks for a resumed import that the keyspace still holds the records which the interrupted one has stored.
//!
//! A key with another value is accepted only if its version is later than the import's last write. A client has then
//! overwritten it, as it could after any import. An absent key or an older value means that the keyspace was emptied
//! or has returned to an earlier state.

use std::collections::HashMap;

use rondo_common::exit::Failure;
use rondo_common::text::key_text;
use rondo_protocol::causality::Hlc;
use rondo_protocol::planted::{Planted, is_planted};
use xxhash_rust::xxh3::xxh3_64;

use super::store::{Row, Store};
use crate::limits::IMPORT_KEYS_REMEMBERED_MAX;
use crate::transfer::{bad_input, fence_counter};

#[derive(Default)]
pub(super) struct EarlierRecords {
    /// The keys that differ from their last row so far, by hash. A later row of the key may still match.
    differing: HashMap<u64, Difference>,
    /// Why the import cannot resume. It is reported last, because a changed input has absent keys too.
    refusal: Option<Failure>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Difference {
    Older,
    Later,
}

impl EarlierRecords {
    /// Compares the next rows of the input with the keyspace. Writes nothing.
    pub(super) fn compare(&mut self, store: &Store, rows: &[Row]) -> Result<(), Failure> {
        if is_planted(Planted::ImportTrustsPosition) {
            return Ok(());
        }
        if self.refusal.is_some() {
            return Ok(());
        }
        let written_at = store.written_at.get();
        for ((_, record), found) in store.get(rows)? {
            if !found.is_found() {
                self.refusal = Some(changed(&format!("the key {} is gone", key_text(&record.key))));
                return Ok(());
            }
            let is_same = found.values.iter().all(|value| record.values.iter().any(|known| known.bytes == value))
                && record.values.iter().all(|known| found.values.contains(&known.bytes));
            if is_same || fence_counter::is_counter(&store.keyspace, &record.key) {
                self.forget(&record.key);
                continue;
            }
            let is_later = written_at != Hlc(0) && Some(written_at) < store.time_of(&record.key, &found.context);
            self.differing.insert(xxh3_64(&record.key), if is_later { Difference::Later } else { Difference::Older });
        }
        self.refusal = (IMPORT_KEYS_REMEMBERED_MAX < self.differing.len()).then(|| changed("too many keys differ"));
        Ok(())
    }

    /// Call it after the last row that the interrupted import may have stored.
    pub(super) fn conclude(&self) -> Result<(), Failure> {
        let has_older = self.differing.values().any(|difference| *difference == Difference::Older);
        self.refusal.clone().or_else(|| has_older.then(|| changed("some keys have other values"))).map_or(Ok(()), Err)
    }

    /// Notes that `key` has the value of its last row.
    pub(super) fn forget(&mut self, key: &[u8]) {
        if !self.differing.is_empty() {
            self.differing.remove(&xxh3_64(key));
        }
    }

    /// The number of keys that keep a value which a client has written since the interruption.
    pub(super) fn overwritten(&self) -> usize {
        self.differing.len()
    }
}

fn changed(what: &str) -> Failure {
    bad_input(format!(
        "cannot resume: the keyspace does not hold what the interrupted import has stored: {what}; omit --resume to \
         start again"
    ))
}
