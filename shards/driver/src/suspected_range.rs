//! Saves the tokens in which self-checks have failed in the shard's catalogue, so that a restart neither ends the
//! trouble nor restores a cursor that was saved before the failure.

use std::collections::BTreeMap;

use bytes::Bytes;
use rondo_protocol::ring::TokenRange;
use rondo_storage::StoreJob;

const NAME: &str = "failed-checks";

/// The range as it was last saved.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SuspectedRange(Option<TokenRange>);

impl SuspectedRange {
    /// A value that cannot be read counts for all tokens.
    pub(crate) fn load(values: &BTreeMap<String, Bytes>) -> SuspectedRange {
        SuspectedRange(values.get(NAME).map(|value| match value.as_chunks() {
            (&[first, last], []) => TokenRange::new(u128::from_le_bytes(first), u128::from_le_bytes(last)),
            _ => TokenRange::ALL,
        }))
    }

    pub(crate) fn saved(self) -> Option<TokenRange> {
        self.0
    }

    /// Returns the job that saves `current`, if it has changed. A stop saves any range again, because a start discards the
    /// values of a catalogue that a fill has changed since it was last saved.
    pub(crate) fn update(&mut self, current: Option<TokenRange>, is_stopping: bool) -> Option<StoreJob> {
        if core::mem::replace(&mut self.0, current) == current && !(is_stopping && current.is_some()) {
            return None;
        }
        let value = current.into_iter().flat_map(|tokens| [tokens.first, tokens.last]);
        Some(StoreJob::keep_value(NAME, value.flat_map(|token| token.0.to_le_bytes()).collect()))
    }
}
