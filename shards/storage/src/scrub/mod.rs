//! Scrubbing: verifies the checksums of all stored data.
//!
//! Disks corrupt data silently, and without a scrub unread data may be lost on all replicas before it is missed. A
//! scrub reads all files of a shard on a thread that may block, using a limited share of the time. A running node
//! replaces and removes files meanwhile; a file that has disappeared is damage only if the shard still needs it.

mod cache;
mod files;
mod position;
mod store;

pub use cache::{ScrubbedCache, check_shard_cache};
pub use files::{check_shard_files, check_shard_log, missing_files};
pub use position::{forget_scrub_position, save_scrub_findings};
pub(crate) use store::StretchCheck;
pub use store::{ScrubOptions, check_shard_store};

use crate::limits::BACKUP_LOSSES_MAX;
use crate::wounds::Wound;
use serde::{Deserialize, Serialize};

/// One piece of damage found by a scrub.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Damage {
    /// The location of the damage: a file and byte offset, and the token of a record. It names no key.
    pub place: String,
    pub what: String,
    /// The routed key of a damaged record. Show it only to users who may read its keyspace.
    #[serde(skip)]
    pub routed: Option<Vec<u8>>,
}

/// The findings of a scrub so far.
#[derive(Serialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Scrubbed {
    pub objects: u64,
    pub files: u64,
    /// The number of bytes that the scrub has read.
    pub bytes: u64,
    pub damaged: u64,
    /// Details of the first [`BACKUP_LOSSES_MAX`] findings.
    pub damage: Vec<Damage>,
    /// Wounds for the damage found. Pass them to [`crate::ShardStore::add_wounds`].
    #[serde(skip)]
    pub wounds: Vec<Wound>,
    /// Why the scrub stopped early, if it did. The unchecked data may be damaged too.
    #[serde(skip)]
    pub cut_short: Option<String>,
    /// The work before an interruption that still counts. `objects`, `files` and `bytes` do not include it.
    #[serde(skip)]
    pub earlier: ScrubWork,
    /// The entries of `damage` from before an interruption that were not found again. Each place counts once.
    #[serde(skip)]
    unconfirmed: Vec<Damage>,
}

/// The amount of data that a part of a scrub has checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ScrubWork {
    pub objects: u64,
    pub files: u64,
    pub bytes: u64,
}

impl Damage {
    fn is_same(&self, other: &Damage) -> bool {
        self.place == other.place && self.what == other.what
    }
}

impl Scrubbed {
    pub fn note(&mut self, place: String, what: String) {
        self.note_damage(Damage { place, what, routed: None });
    }

    fn note_damage(&mut self, damage: Damage) {
        if let Some(index) = self.unconfirmed.iter().position(|known| known.is_same(&damage)) {
            self.unconfirmed.swap_remove(index);
            // The saved entry lacks the key.
            self.damage.iter_mut().filter(|known| known.is_same(&damage)).for_each(|known| known.clone_from(&damage));
            return;
        }
        self.damaged += 1;
        if self.damage.len() < BACKUP_LOSSES_MAX {
            self.damage.push(damage);
        }
    }

    /// Adds the findings of another part of the scrub.
    pub fn add(&mut self, other: Scrubbed) {
        self.objects += other.objects;
        self.files += other.files;
        self.bytes += other.bytes;
        self.earlier.objects += other.earlier.objects;
        self.earlier.files += other.earlier.files;
        self.earlier.bytes += other.earlier.bytes;
        self.damaged += other.damaged.saturating_sub(other.damage.len() as u64);
        other.damage.into_iter().for_each(|damage| self.note_damage(damage));
        self.wounds.extend(other.wounds);
        self.cut_short = self.cut_short.take().or(other.cut_short);
    }
}

/// Converts a scrub's duty cycle, `share_percent` (1 to 100), into the ratio of its sleep time to its work time.
pub fn rest_times(share_percent: u8) -> u32 {
    let share = u32::from(share_percent.clamp(1, 100));
    (100 - share).div_ceil(share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_the_part_of_the_time_that_is_not_rest() {
        assert_eq!([100, 50, 25, 10, 1, 0].map(rest_times), [0, 1, 3, 9, 99, 99]);
    }
}
