//! Changes a shard's wounds, and tracks whether the manifest records the changes.

use rondo_protocol::ShardCore;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::{ShardStore, Wound, WoundCause, Wounds};

use crate::limits::NOTE_AGAIN_AFTER;

/// The changes of the wounds that the manifest lacks. The wounds themselves are in the store.
#[derive(Debug, Default)]
pub(crate) struct WoundRecorder {
    /// True if the set of wounds has changes that are not yet recorded durably.
    has_changes: bool,
    /// True if a newly found data loss is not yet recorded durably. Until then the damaged object must not be
    /// overwritten: after a crash, it would be the only evidence of the loss.
    has_unrecorded_loss: bool,
    note_not_before: Instant,
}

impl WoundRecorder {
    /// Marks the ranges of `wounds` as lost.
    pub(crate) fn add(&mut self, shard: ShardIndex, wounds: Vec<Wound>, store: &mut ShardStore, core: &mut ShardCore) {
        tracing::error!(
            shard = shard.0,
            wounds = wounds.len(),
            "stored values are corrupt; their keys are marked as lost on this replica"
        );
        store.add_wounds(wounds);
        core.set_recorded_losses(losses_of(store.wounds()));
        (self.has_changes, self.has_unrecorded_loss) = (true, true);
    }

    /// Unmarks the token ranges whose lost data was repaired from other replicas. Data without another replica stays
    /// marked as lost. If `votes` is false, this replica remains barred from Paxos votes on keys in these ranges.
    pub(crate) fn clear(&mut self, shard: ShardIndex, votes: bool, store: &mut ShardStore, core: &mut ShardCore) {
        let view = core.view();
        let has_single_copies = view.keyspaces.iter().any(|keyspace| view.copies_of(keyspace) == 1);
        if store.clear_wounds(has_single_copies, votes) {
            tracing::info!(shard = shard.0, votes, "the missing data was repaired from the other replicas");
            core.set_recorded_losses(losses_of(store.wounds()));
            self.has_changes = true;
        }
    }

    /// Returns the wounds to write to the manifest, if they have changed and no retry is being delayed.
    #[inline]
    pub(crate) fn take_due(&mut self, now: Instant, store: &ShardStore) -> Option<Wounds> {
        if !self.has_changes || now < self.note_not_before {
            return None;
        }
        self.has_changes = false;
        Some(store.wounds().clone())
    }

    /// Records that the manifest has the wounds from [`WoundRecorder::take_due`].
    pub(crate) fn noted(&mut self) {
        // Clear the flag, unless more damage was found while the manifest was being written.
        self.has_unrecorded_loss &= self.has_changes;
    }

    /// Schedules a retry, because the manifest could not be written.
    pub(crate) fn retry_later(&mut self, now: Instant) {
        self.has_changes = true;
        self.note_not_before = now + NOTE_AGAIN_AFTER;
    }

    #[inline]
    pub(crate) fn has_changes(&self) -> bool {
        self.has_changes
    }

    #[inline]
    pub(crate) fn has_unrecorded_loss(&self) -> bool {
        self.has_unrecorded_loss
    }
}

/// Builds a `Wound` for the one damaged object at `token`.
pub(crate) fn lost_object(store: &ShardStore, token: Token) -> Wound {
    let what = "a stored object is damaged".to_owned();
    let (upto, cause) = (store.committed_lsn(), WoundCause::StoreRot);
    Wound { from: token, to: token, upto, keys: Some(1), cause, what, found_at_unix: 0 }
}

/// The ranges in which the data directory has lost data that it once had.
pub(crate) fn losses_of(wounds: &Wounds) -> Vec<TokenRange> {
    ranges_of(wounds.iter().filter(|wound| wound.cause.is_loss()))
}

pub(crate) fn ranges_of<'a>(wounds: impl Iterator<Item = &'a Wound>) -> Vec<TokenRange> {
    wounds.map(Wound::tokens).collect()
}
