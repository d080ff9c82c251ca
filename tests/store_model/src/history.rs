//! A history and its text form: the setup on the first line, and then one operation a line, each as JSON.
//!
//! Each operation is valid in every state, and does nothing where it does not apply. So any part of a history is one too.

use core::fmt;
use core::str::FromStr;

use serde::{Deserialize, Serialize};

/// The virtual nodes that have keys.
pub(crate) const VNODES: u8 = 4;

#[derive(Clone, PartialEq, Debug)]
pub struct History {
    pub(crate) setup: Setup,
    pub(crate) ops: Vec<Op>,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Setup {
    pub(crate) keys: u8,
    pub(crate) shares_tokens: bool,
    /// With 2, the virtual nodes that have keys are the whole ring.
    pub(crate) vnode_bits: u8,
    pub(crate) object_bytes: usize,
    /// True if no other replica has the keys, so that no wound is repaired.
    pub(crate) is_only_copy: bool,
    pub(crate) compresses: bool,
    /// The first life that encrypts its files, counted from 1.
    pub(crate) encrypts_from: Option<u64>,
    pub(crate) has_catalogue: bool,
    pub(crate) piece_bytes: u64,
    pub(crate) runs_merged: usize,
    pub(crate) stretch_bytes: usize,
    pub(crate) cache_bytes: usize,
    /// For the even and the odd lives.
    pub(crate) memtable_bytes: [usize; 2],
    pub(crate) index_bytes: [usize; 2],
    /// The cap on the limits that [`rondo_protocol::probe::small`] lowers.
    pub(crate) small_limits: usize,
    /// True if a power cut keeps any subset of the unsynced changes of names, and not only the first ones.
    pub(crate) reorders_names: bool,
    pub(crate) can_punch: bool,
    /// True if the checks after each operation meet damage. Otherwise they read past it, so that a merge or a fill can be
    /// the first to find it.
    pub(crate) checks_meet_damage: bool,
}

/// Keys and virtual nodes are given by their index.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Op {
    Put(u8),
    Tombstone(u8),
    Remove(u8),
    Get(u8),
    /// Completes one of the device reads that gets wait for.
    DeviceRead(u8),
    Scan {
        kind: ScanKind,
        vnode: u8,
        entries_max: u8,
    },
    Export {
        vnode: u8,
        is_small: bool,
        is_paged: bool,
    },
    CheckCursors,
    CheckCache,
    /// Adds an increment to the chain of backups.
    Backup,
    Freeze,
    /// Steps each of the actors, in so many rounds.
    Run(Actors, u8),
    Flush(Pause),
    /// Lets compaction choose the runs among which its next step works.
    BeginMerge,
    Merge(Pause),
    /// The store thread's queue was full, so the last request but one is sent after the last.
    Resend,
    /// A page for these virtual nodes, or for the next ones of the slot's piece. `keys` has two bits for each key.
    Fill {
        slot: u8,
        vnode: u8,
        vnodes: u8,
        keys: u32,
        places: bool,
    },
    /// Drops the virtual nodes whose bits are set.
    Drop(u8),
    DropKeyspace,
    /// Lets the tombstones be purged, except those of so many last versions.
    Sweep(u8),
    SetHorizonBack,
    ToggleCompression,
    Full {
        free_kib: u16,
    },
    FreeSpace,
    Fail(Errors),
    /// Damages the newest record of a key.
    Rot {
        key: u8,
        kind: RotKind,
        hits_index: bool,
    },
    /// Flips a bit in any file beside the runs, or in a run.
    RotAnywhere {
        file: u8,
        offset: u16,
    },
    /// All rot goes away, or comes back.
    Flicker,
    BreakCatalogue,
    Scrub,
    Repair,
    Restart(Restart),
    /// Ends all errors, and lets the shard work until nothing is left to do. All keys must then be readable.
    Calm,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ScanKind {
    Whole,
    /// By a cursor that is so many records old.
    Since(u8),
    SmallKeyspace,
    Listing,
}

/// After `at` reads and writes of records, the next `ops` operations run beside the flush or merge.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Pause {
    pub(crate) at: u8,
    pub(crate) ops: u8,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Actor {
    Log,
    Store,
    Flush,
    Executor,
    Housekeeper,
    Merge,
    Tick,
}

/// A set of actors, with one bit for each of [`Actor::ALL`].
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(from = "Vec<Actor>", into = "Vec<Actor>")]
pub(crate) struct Actors(pub(crate) u8);

/// A burst of disk errors: `skip` operations of its kind succeed, and the next `count` fail.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Errors {
    pub(crate) kind: ErrorKind,
    pub(crate) skip: u8,
    pub(crate) count: u8,
    /// True if a failed change of a file or a name is made all the same.
    pub(crate) takes_effect: bool,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ErrorKind {
    /// `EIO` from any change.
    Change,
    /// The same, but the burst begins at a sync of a directory, after `skip` others.
    ChangeFromDirectorySync,
    /// `ENOSPC` from any change but a removal.
    NoSpace,
    /// `EIO` from reads of any file.
    Read,
    /// The same, but the piece of a fill is spared.
    ReadOfStored,
    /// Like `ReadOfStored`, but the burst begins when a file is created, after `skip` others.
    ReadFromCreation,
    /// `ENOMEM` from reads, and from opening, listing and measuring.
    Lookup,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RotKind {
    WrongBit,
    /// Reads of the page fail.
    BadSector,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Restart {
    pub(crate) ending: Ending,
    /// The number of changes that the disk still makes before the end.
    pub(crate) after: u8,
    /// Chooses what a power cut keeps, and which file `meanwhile` hits.
    pub(crate) choice: u8,
    pub(crate) meanwhile: Option<Meanwhile>,
    pub(crate) hindrance: Option<Hindrance>,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Ending {
    Stop,
    Kill,
    PowerCut,
    /// The life was one of version 0.5.0, which has just written deletes ahead of their checkpoint.
    KillOfOldVersion,
}

/// What happens while the shard is down.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Meanwhile {
    LoseRun,
    LoseNewestRun,
    LoseInventory,
    LoseManifest,
    LoseWounds,
    LoseSegment,
    RotInLog(RotKind),
    /// An operator accepts the losses of keys without another replica.
    AcceptLosses,
    /// The shard is divided into so many, which are joined again.
    Reshard(u8),
}

/// What happens to the first attempt of the start.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Hindrance {
    CrashAfter(u8),
    Errors(Errors),
}

impl ErrorKind {
    pub(crate) fn hits_reads(self) -> bool {
        !matches!(self, ErrorKind::Change | ErrorKind::ChangeFromDirectorySync | ErrorKind::NoSpace)
    }
}

impl Actor {
    pub(crate) const ALL: [Actor; 7] =
        [Actor::Log, Actor::Store, Actor::Flush, Actor::Executor, Actor::Housekeeper, Actor::Merge, Actor::Tick];
}

impl Actors {
    pub(crate) const ALL: Actors = Actors((1 << Actor::ALL.len()) - 1);

    pub(crate) const fn only(actor: Actor) -> Actors {
        Actors(1 << actor as u8)
    }

    pub(crate) const fn without(self, actor: Actor) -> Actors {
        Actors(self.0 & !Actors::only(actor).0)
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Actor> {
        Actor::ALL.into_iter().filter(move |actor| self.without(*actor) != self)
    }
}

impl From<Vec<Actor>> for Actors {
    fn from(actors: Vec<Actor>) -> Actors {
        Actors(actors.into_iter().fold(0, |bits, actor| bits | Actors::only(actor).0))
    }
}

impl From<Actors> for Vec<Actor> {
    fn from(actors: Actors) -> Vec<Actor> {
        actors.iter().collect()
    }
}

impl History {
    pub fn operations(&self) -> usize {
        self.ops.len()
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = [serde_json::to_string(&self.setup)].into_iter().chain(self.ops.iter().map(serde_json::to_string));
        lines.into_iter().try_for_each(|line| writeln!(f, "{}", line.map_err(|_| fmt::Error)?))
    }
}

impl FromStr for History {
    type Err = String;

    fn from_str(text: &str) -> Result<History, String> {
        let mut lines =
            (1..).zip(text.trim_start_matches('\u{feff}').lines()).filter(|(_, line)| !line.trim().is_empty());
        let (number, setup) = lines.next().ok_or("the history is empty; its first line must be the setup")?;
        let setup = serde_json::from_str(setup).map_err(|error| format!("line {number} is not a setup: {error}"))?;
        let op = |(number, line)| serde_json::from_str(line).map_err(|error| format!("line {number}: {error}"));
        Ok(History { setup, ops: lines.map(op).collect::<Result<_, _>>()? })
    }
}
