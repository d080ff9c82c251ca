//! Wounds: the record of data that a shard has lost and that is not repaired yet.
//!
//! A wound is a token range and an LSN: writes to keys in that range up to that LSN may be missing. An older object of
//! such a key, or its absence, is *doubtful*; a later write is not. Callers decide how to answer doubtful reads. A
//! wound persists across restarts, until the keys are repaired or an operator accepts the loss.

use crate::checked_json::CheckedJson;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::limits::{WOUND_TEXT_BYTES_MAX, WOUNDS_MAX};
use crate::manifest::Manifest;
use crate::mirrored_file::{Choice, MirroredFile};
use crate::record::{Lsn, LsnNumber, TokenNumber};
use core::fmt;
use rondo_protocol::ring::{Token, TokenRange};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WoundCause {
    /// Log records were corrupt.
    LogRot,
    /// Records at the end of the log were missing.
    LogEnd,
    /// Log segments were missing.
    LogGap,
    /// Objects of the sorted store were damaged.
    StoreRot,
    /// The sorted store as a whole could not be used.
    StoreLost,
    /// The shard's manifest was lost. Without it, the shard cannot tell whether its sorted store and its log are
    /// complete.
    ManifestLost,
    /// The directory is new or restored from a backup: it lacks data that the other replicas have.
    NewDirectory,
    /// The data has been repaired, but this replica may have forgotten the Paxos promises that it made for register
    /// keys. It therefore does not take part in Paxos yet.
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

    /// The name of the cause, for reports and metric labels.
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

    /// True if this cause means that the data directory has lost data that it once had. False for `NewDirectory` and
    /// `Promises`.
    pub fn is_loss(self) -> bool {
        !matches!(self, WoundCause::NewDirectory | WoundCause::Promises)
    }

    /// True if records of the log may be lost, or the manifest that sums up the older ones.
    pub fn is_loss_of_log(self) -> bool {
        match self {
            WoundCause::LogRot | WoundCause::LogEnd | WoundCause::LogGap | WoundCause::ManifestLost => true,
            WoundCause::StoreRot | WoundCause::StoreLost | WoundCause::NewDirectory | WoundCause::Promises => false,
        }
    }
}

impl fmt::Display for WoundCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Records a data loss: writes to the keys in this token range may be missing from this replica.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wound {
    #[serde(with = "TokenNumber")]
    pub from: Token,
    #[serde(with = "TokenNumber")]
    pub to: Token,
    /// Writes up to and including this LSN may be missing. Later writes are not affected.
    #[serde(with = "LsnNumber")]
    pub upto: Lsn,
    /// The number of missing objects, if it is known exactly.
    pub keys: Option<u64>,
    pub cause: WoundCause,
    /// A description for the operator: the location, and what was expected and found.
    pub what: String,
    /// The time at which the loss was found, in seconds since 1970.
    pub found_at_unix: u64,
}

impl Wound {
    /// Creates a wound for unreadable data of the sorted store in `tokens`.
    pub(crate) fn of_store(tokens: TokenRange, upto: Lsn, keys: Option<u64>, what: &str, found_at_unix: u64) -> Wound {
        let TokenRange { first: from, last: to } = tokens;
        Wound { from, to, upto, keys, cause: WoundCause::StoreRot, what: what.to_owned(), found_at_unix }
    }

    /// Creates the wound for a new or restored data directory. Any key that is absent here may exist on the other
    /// replicas.
    pub fn of_new_directory(found_at_unix: u64) -> Wound {
        let what = "the data directory is new and does not have the data of the other replicas yet";
        let lost = Wound::of_store(TokenRange::ALL, Lsn(0), None, what, found_at_unix);
        Wound { cause: WoundCause::NewDirectory, ..lost }
    }

    pub fn tokens(&self) -> TokenRange {
        TokenRange { first: self.from, last: self.to }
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

/// All wounds of a shard, sorted by first token.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Wound>", into = "Vec<Wound>")]
pub struct Wounds {
    wounds: Vec<Wound>,
    /// The running maximum of the end tokens in `wounds`: element `i` is the maximum over `wounds[..=i]`. It bounds the
    /// search for the ranges that contain a token.
    reach: Vec<Token>,
}

impl Wounds {
    /// Adds a wound. If that exceeds [`WOUNDS_MAX`], the two closest wounds are merged into one that also covers the
    /// gap between them.
    pub fn add(&mut self, mut wound: Wound) {
        wound.what.truncate(wound.what.floor_char_boundary(WOUND_TEXT_BYTES_MAX));
        // Skip duplicates, because each repeated recovery reports the same loss again.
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
        let reaches = self.wounds.iter().scan(Token::MIN, |reach, wound| {
            *reach = wound.to.max(*reach);
            Some(*reach)
        });
        self.reach = reaches.collect();
    }

    /// True if `loss` is already recorded: a single wound in this list covers both its tokens and its LSNs.
    pub(crate) fn include(&self, loss: &Wound) -> bool {
        self.wounds.iter().any(|known| known.from <= loss.from && loss.to <= known.to && loss.upto <= known.upto)
    }

    /// True if a single loss covers all of `tokens`.
    pub(crate) fn has_loss_of(&self, tokens: TokenRange) -> bool {
        self.around(tokens.first).any(|known| known.cause.is_loss() && tokens.last <= known.to)
    }

    fn join_closest(&mut self) {
        let gap = |at: &usize| self.wounds[at + 1].from.0.saturating_sub(self.wounds[*at].to.0);
        let closest =
            (0..self.wounds.len() - 1).min_by_key(gap).expect("there are more than the bound, which is not 0");
        let later = self.wounds.remove(closest + 1);
        self.wounds[closest].merge(later);
    }

    /// Returns the wound that covers `token`, or `None` if there is none. Among several, returns the one with the
    /// highest `upto`. Fast if there are no wounds.
    pub fn covers(&self, token: Token) -> Option<&Wound> {
        self.around(token).max_by_key(|wound| wound.upto)
    }

    fn around(&self, token: Token) -> impl Iterator<Item = &Wound> {
        let begun = self.wounds.partition_point(|wound| wound.from <= token);
        let candidates = (0..begun).rev().take_while(move |&at| token <= self.reach[at]).map(|at| &self.wounds[at]);
        candidates.filter(move |wound| token <= wound.to && wound.cause != WoundCause::Promises)
    }

    /// True if a newer version of an object may have been lost. The object has the token `token`, and was written at
    /// `lsn`. Pass `Lsn(0)` for an absent key. Data that is missing only because the data directory is new does not
    /// count as lost.
    pub fn doubt(&self, token: Token, lsn: Lsn) -> bool {
        let is_loss = |wound: &&Wound| wound.cause.is_loss() && lsn <= wound.upto;
        !self.wounds.is_empty() && self.around(token).any(|wound| is_loss(&wound))
    }

    /// Returns only the wounds in which this data directory has actually lost data. Omits those with the causes
    /// `NewDirectory` and `Promises`.
    pub(crate) fn losses(&self) -> Wounds {
        self.iter().filter(|wound| wound.cause.is_loss()).cloned().collect::<Vec<_>>().into()
    }

    /// Returns the wounds that remain after a repair from the other replicas.
    ///
    /// `has_single_copies` is true if some keys have no other replica, and so cannot be repaired. The wounds for actual
    /// data losses then remain. `votes` is false if this replica must not take part in Paxos yet. Each range then keeps
    /// a `Promises` wound, which records that restriction.
    pub(crate) fn healed(&self, has_single_copies: bool, votes: bool) -> Wounds {
        let mut left = if has_single_copies { self.losses() } else { Wounds::default() };
        if !votes {
            let what = "repaired from the other replicas; it votes on registers again after the next comparison";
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
    /// Reads a shard's list of wounds from `disk`. The list is empty if there is no file.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] if both copies of the file are damaged, [`StorageError::Foreign`] if another version
    /// wrote them.
    pub async fn read<D: Disk>(disk: &D) -> Result<Wounds, StorageError> {
        let remedy = "Start the node: it then treats all data that it cannot verify as lost";
        Ok(Wounds::read_copies(disk).await?.or_damaged(remedy)?.unwrap_or_default())
    }

    /// Reads both copies of the `wounds` file, and reports any damage in them.
    pub(crate) async fn read_copies<D: Disk>(disk: &D) -> Result<Choice<Wounds>, StorageError> {
        FILE.read(disk).await
    }

    pub(crate) async fn write<D: Disk>(&self, disk: &D) -> Result<(), StorageError> {
        FILE.write(disk, self).await
    }

    /// Durably saves the wounds of a running shard. `self` must be the complete list, which is empty after a repair.
    /// `manifest` is the current manifest, and is updated to record whether there are wounds. The caller must not write
    /// another manifest concurrently.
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

    /// Durably adds a wound to a stopped shard. Does nothing if its manifest or its list of wounds is lost, because the
    /// next start then wounds all its keys anyway.
    pub async fn add_stopped<D: Disk>(disk: &D, wound: Wound) -> Result<(), StorageError> {
        let Some(mut manifest) = Manifest::read_copies(disk).await?.value else { return Ok(()) };
        let choice = Wounds::read_copies(disk).await?;
        if choice.value.is_none() && (manifest.is_wounded || !choice.bad.is_empty()) {
            return Ok(());
        }
        let mut wounds = choice.value.unwrap_or_default();
        wounds.add(wound);
        wounds.note(disk, &mut manifest).await
    }

    /// Accepts the data loss of a stopped shard by clearing its wounds, so that reads are answered from the remaining
    /// data again. Returns the cleared wounds.
    ///
    /// # Errors
    /// The same as for [`Manifest::read`] and [`Wounds::read`]. After an error, some or all of the wounds may already
    /// be cleared.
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
        Wound {
            from: Token(from),
            to: Token(to),
            upto: Lsn(upto),
            keys: Some(1),
            cause: WoundCause::LogRot,
            what,
            found_at_unix: 9,
        }
    }

    fn wounds(all: &[(u128, u128, u64)]) -> Wounds {
        all.iter().map(|&(from, to, upto)| wound(from, to, upto)).collect::<Vec<_>>().into()
    }

    #[test]
    fn a_key_is_doubted_up_to_the_wound_that_goes_furthest() {
        let wounds = wounds(&[(10, 90, 5), (20, 30, 9), (25, 25, 7), (95, 95, 3)]);
        let upto = |token: u128| wounds.covers(Token(token)).map(|wound| wound.upto.0);
        let found = [9, 10, 20, 25, 30, 31, 90, 91, 95, 96].map(upto);
        assert_eq!(found, [None, Some(5), Some(9), Some(9), Some(9), Some(5), Some(5), None, Some(3), None]);
        assert!(
            wounds.doubt(Token(25), Lsn(9)) && !wounds.doubt(Token(25), Lsn(10)) && !wounds.doubt(Token(9), Lsn(0))
        );
    }

    #[test]
    fn too_many_wounds_become_fewer_that_cover_as_much() {
        let all: Vec<(u128, u128, u64)> =
            (0..WOUNDS_MAX as u128 + 200).map(|n| (n * n * 10, n * n * 10, n as u64)).collect();
        let wounds = wounds(&all);
        assert_eq!(wounds.len(), WOUNDS_MAX);
        assert!(all.iter().all(|&(token, _, upto)| wounds.doubt(Token(token), Lsn(upto))));
        let keys: u64 = wounds.iter().filter_map(|wound| wound.keys).sum();
        assert_eq!(keys, all.len() as u64);
    }
}
