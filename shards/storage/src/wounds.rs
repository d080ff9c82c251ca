//! What a shard has lost and has not been given back.
//!
//! A wound is a range of tokens and a record: of the keys in that range, what was written up to that record may be missing.
//! What such a key still holds, or that it holds nothing, is doubtful; what was written later is not. Whether anybody is told is
//! decided elsewhere. A wound stays, over restarts, until the keys have been given back or an operator accepts the loss.

use crate::checked_json::CheckedJson;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::limits::{WOUND_TEXT_BYTES_MAX, WOUNDS_MAX};
use crate::manifest::Manifest;
use crate::mirrored_file::{Choice, MirroredFile};
use crate::record::Lsn;
use core::fmt;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WoundCause {
    /// Records of the log had rotted.
    LogRot,
    /// Records at the end of the log were gone.
    LogEnd,
    /// Segments of the log were gone.
    LogGap,
    /// Objects of the sorted store were damaged.
    StoreRot,
    /// The sorted store as a whole could not be used.
    StoreLost,
    /// Nothing said any more how far the store and the log had gone.
    ManifestLost,
    /// The directory is new, or as old as a backup: it lacks what the other replicas have.
    NewDirectory,
    /// Nothing is missing any more, but this replica may have forgotten what it promised about registers, and does not vote yet.
    Promises,
}

impl WoundCause {
    pub const ALL: [WoundCause; 8] = [
        WoundCause::LogRot,
        WoundCause::LogEnd,
        WoundCause::LogGap,
        WoundCause::StoreRot,
        WoundCause::StoreLost,
        WoundCause::ManifestLost,
        WoundCause::NewDirectory,
        WoundCause::Promises,
    ];

    /// Its name, for reports and labels.
    pub fn name(self) -> &'static str {
        match self {
            WoundCause::LogRot => "log-rot",
            WoundCause::LogEnd => "log-end",
            WoundCause::LogGap => "log-gap",
            WoundCause::StoreRot => "store-rot",
            WoundCause::StoreLost => "store-lost",
            WoundCause::ManifestLost => "manifest-lost",
            WoundCause::NewDirectory => "new-directory",
            WoundCause::Promises => "promises",
        }
    }

    /// Is something missing that this directory had?
    pub fn is_loss(self) -> bool {
        !matches!(self, WoundCause::NewDirectory | WoundCause::Promises)
    }
}

impl fmt::Display for WoundCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Keys that may miss what was written to them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wound {
    pub from: u128,
    pub to: u128,
    /// What was written up to this record may be missing.
    pub upto: Lsn,
    /// How many objects are missing, where that is known exactly.
    pub keys: Option<u64>,
    pub cause: WoundCause,
    /// Where, expected and found: a sentence for the operator.
    pub what: String,
    /// When it was found, in seconds since 1970.
    pub found_at_unix: u64,
}

impl Wound {
    /// Of what the sorted store had under the tokens from `from` to `to`, something cannot be read.
    pub(crate) fn of_store(
        (from, to): (u128, u128),
        upto: Lsn,
        keys: Option<u64>,
        what: &str,
        found_at_unix: u64,
    ) -> Wound {
        Wound { from, to, upto, keys, cause: WoundCause::StoreRot, what: what.to_owned(), found_at_unix }
    }

    /// Of a directory that was just made, or restored: whatever is not there may be at the other replicas.
    pub fn of_new_directory(found_at_unix: u64) -> Wound {
        let what = "the directory was made without what the replicas have";
        let lost = Wound::of_store((0, u128::MAX), Lsn(0), None, what, found_at_unix);
        Wound { cause: WoundCause::NewDirectory, ..lost }
    }

    fn merge(&mut self, other: Wound) {
        self.from = self.from.min(other.from);
        self.to = self.to.max(other.to);
        self.upto = self.upto.max(other.upto);
        self.keys = self.keys.zip(other.keys).map(|(mine, its)| mine.saturating_add(its));
        self.found_at_unix = self.found_at_unix.max(other.found_at_unix);
        if self.what != other.what && !self.what.ends_with(AND_MORE) {
            self.what.push_str(AND_MORE);
        }
    }
}

const AND_MORE: &str = " (and more)";

/// All wounds of a shard, by their first token.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Wound>", into = "Vec<Wound>")]
pub struct Wounds {
    wounds: Vec<Wound>,
    /// For each wound the largest last token among those up to it.
    reach: Vec<u128>,
}

impl Wounds {
    /// Adds a wound. Past [`WOUNDS_MAX`] the two neighbours that lie closest become one, which covers both and what is between.
    pub fn add(&mut self, mut wound: Wound) {
        wound.what.truncate(wound.what.floor_char_boundary(WOUND_TEXT_BYTES_MAX));
        // The same is found again by a recovery that was interrupted.
        let is_same = |known: &Wound| {
            let of = |wound: &Wound| (wound.from, wound.to, wound.upto, wound.keys, wound.cause);
            of(known) == of(&wound) && known.what == wound.what
        };
        if self.wounds.iter().any(is_same) {
            return;
        }
        let place = self.wounds.partition_point(|known| known.from <= wound.from);
        self.wounds.insert(place, wound);
        if self.wounds.len() > WOUNDS_MAX {
            self.join_closest();
        }
        let reaches = self.wounds.iter().scan(0, |reach, wound| {
            *reach = wound.to.max(*reach);
            Some(*reach)
        });
        self.reach = reaches.collect();
    }

    /// Does one of them say all that `loss` says?
    pub(crate) fn include(&self, loss: &Wound) -> bool {
        self.wounds.iter().any(|known| known.from <= loss.from && loss.to <= known.to && loss.upto <= known.upto)
    }

    fn join_closest(&mut self) {
        let gap = |at: &usize| self.wounds[at + 1].from.saturating_sub(self.wounds[*at].to);
        let closest =
            (0..self.wounds.len() - 1).min_by_key(gap).expect("there are more than the bound, which is not 0");
        let later = self.wounds.remove(closest + 1);
        self.wounds[closest].merge(later);
    }

    /// The wound that covers `token` up to the latest record; `None` if there is none. Quick when there are no wounds.
    pub fn covers(&self, token: u128) -> Option<&Wound> {
        self.around(token).max_by_key(|wound| wound.upto)
    }

    fn around(&self, token: u128) -> impl Iterator<Item = &Wound> {
        let begun = self.wounds.partition_point(|wound| wound.from <= token);
        let candidates = (0..begun).rev().take_while(move |&at| token <= self.reach[at]).map(|at| &self.wounds[at]);
        candidates.filter(move |wound| token <= wound.to && wound.cause != WoundCause::Promises)
    }

    /// May what record `lsn` wrote under `token` be old? `Lsn(0)` stands for "nothing is stored".
    /// A new directory has not lost anything.
    pub fn doubt(&self, token: u128, lsn: Lsn) -> bool {
        let is_loss = |wound: &&Wound| wound.cause.is_loss() && lsn <= wound.upto;
        !self.wounds.is_empty() && self.around(token).any(|wound| is_loss(&wound))
    }

    /// The others, if this directory lacks nothing that somebody else could have.
    pub(crate) fn losses(&self) -> Wounds {
        self.iter().filter(|wound| wound.cause.is_loss()).cloned().collect::<Vec<_>>().into()
    }

    /// What is left of them when the other replicas have given back what they had: only losses of keys without another copy, if there
    /// are such keys; and that this replica does not vote on registers there, unless it `votes`.
    pub(crate) fn healed(&self, has_single_copies: bool, votes: bool) -> Wounds {
        let mut left = if has_single_copies { self.losses() } else { Wounds::default() };
        if !votes {
            let what = "given back by the replicas; it votes on registers after another comparison";
            left.extend(self.iter().map(|wound| Wound {
                upto: Lsn(0),
                keys: None,
                cause: WoundCause::Promises,
                what: what.to_owned(),
                ..*wound
            }));
        }
        left
    }

    pub fn iter(&self) -> impl Iterator<Item = &Wound> {
        self.wounds.iter()
    }

    pub fn len(&self) -> usize {
        self.wounds.len()
    }

    pub fn is_empty(&self) -> bool {
        self.wounds.is_empty()
    }
}

impl From<Vec<Wound>> for Wounds {
    fn from(all: Vec<Wound>) -> Wounds {
        let mut wounds = Wounds::default();
        wounds.extend(all);
        wounds
    }
}

impl From<Wounds> for Vec<Wound> {
    fn from(wounds: Wounds) -> Vec<Wound> {
        wounds.wounds
    }
}

impl Extend<Wound> for Wounds {
    fn extend<T: IntoIterator<Item = Wound>>(&mut self, more: T) {
        more.into_iter().for_each(|wound| self.add(wound));
    }
}

pub(crate) const FILE: MirroredFile = MirroredFile { format: CheckedJson::new("wounds", 2), growth_bytes: None };

impl Wounds {
    /// Reads the wounds of the shard in `disk`; none if there is no file.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] if neither file is good, [`StorageError::Foreign`] if they are of another version.
    pub async fn read<D: Disk>(disk: &D) -> Result<Wounds, StorageError> {
        let remedy = "Start the node: it then takes everything for lost that it cannot vouch for";
        Ok(Wounds::read_copies(disk).await?.or_damaged(remedy)?.unwrap_or_default())
    }

    /// Reads both files, and says what is wrong with them.
    pub(crate) async fn read_copies<D: Disk>(disk: &D) -> Result<Choice<Wounds>, StorageError> {
        FILE.read(disk).await
    }

    pub(crate) async fn write<D: Disk>(&self, disk: &D) -> Result<(), StorageError> {
        FILE.write(disk, self).await
    }

    /// Makes the wounds of a running shard durable: `self` are all that it has, none if they are healed. `manifest` is the one in
    /// force, which says from then on whether there are any; whoever writes it must write no other meanwhile.
    pub async fn note<D: Disk>(&self, disk: &D, manifest: &mut Manifest) -> Result<(), StorageError> {
        manifest.count_wounds(disk).await?;
        self.write(disk).await?;
        let is_wounded = !self.is_empty();
        if manifest.is_wounded != is_wounded {
            let next = Manifest { is_wounded, ..manifest.clone() };
            next.write(disk).await?;
            *manifest = next;
        }
        Ok(())
    }

    /// Accepts the losses of a stopped shard: its keys are answered again, with what is there. Gives what was forgotten.
    ///
    /// # Errors
    /// As [`Manifest::read`] and [`Wounds::read`]; after an error some or all of it may be accepted already.
    pub async fn accept<D: Disk>(disk: &D) -> Result<Wounds, StorageError> {
        let choice = Wounds::read_copies(disk).await?;
        let wounds = choice.value.unwrap_or_default();
        if wounds.is_empty() && choice.bad.is_empty() {
            return Ok(wounds);
        }
        let mut manifest = Manifest::read(disk).await?;
        if let Some(manifest) = &mut manifest {
            manifest.count_wounds(disk).await?;
        }
        Wounds::default().write(disk).await?;
        if let Some(mut manifest) = manifest {
            manifest.is_wounded = false;
            manifest.write(disk).await?;
        }
        Ok(wounds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wound(from: u128, to: u128, upto: u64) -> Wound {
        let what = format!("{from} to {to}");
        Wound { from, to, upto: Lsn(upto), keys: Some(1), cause: WoundCause::LogRot, what, found_at_unix: 9 }
    }

    fn wounds(all: &[(u128, u128, u64)]) -> Wounds {
        all.iter().map(|&(from, to, upto)| wound(from, to, upto)).collect::<Vec<_>>().into()
    }

    #[test]
    fn a_key_is_doubted_up_to_the_wound_that_goes_furthest() {
        let wounds = wounds(&[(10, 90, 5), (20, 30, 9), (25, 25, 7), (95, 95, 3)]);
        let upto = |token: u128| wounds.covers(token).map(|wound| wound.upto.0);
        let found = [9, 10, 20, 25, 30, 31, 90, 91, 95, 96].map(upto);
        assert_eq!(found, [None, Some(5), Some(9), Some(9), Some(9), Some(5), Some(5), None, Some(3), None]);
        assert!(wounds.doubt(25, Lsn(9)) && !wounds.doubt(25, Lsn(10)) && !wounds.doubt(9, Lsn(0)));
    }

    #[test]
    fn too_many_wounds_become_fewer_that_cover_as_much() {
        let all: Vec<(u128, u128, u64)> =
            (0..WOUNDS_MAX as u128 + 200).map(|n| (n * n * 10, n * n * 10, n as u64)).collect();
        let wounds = wounds(&all);
        assert_eq!(wounds.len(), WOUNDS_MAX);
        assert!(all.iter().all(|&(token, _, upto)| wounds.doubt(token, Lsn(upto))));
        let keys: u64 = wounds.iter().filter_map(|wound| wound.keys).sum();
        assert_eq!(keys, all.len() as u64);
    }
}
