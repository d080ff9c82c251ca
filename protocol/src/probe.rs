//! Probes in rare branches and at delicate moments, and small limits that make such branches less rare. The simulator
//! injects faults when a probe is reached, and reports those that no seed reaches. Without the feature `planted` they do
//! nothing.

macro_rules! probes {
    ($($(#[$comment:meta])* $name:ident,)*) => {
        /// A rare branch, or one of the [`Probe::WINDOWS`].
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Probe {
            $($(#[$comment])* $name,)*
        }

        impl Probe {
            pub const ALL: &[Probe] = &[$(Probe::$name,)*];
        }
    };
}

probes! {
    /// A pull goes on at the token that an earlier one had reached.
    PassResumed,
    PullYields,
    /// A slice of a comparison has too many keys, and is divided.
    SliceDivided,
    RequestRepeated,
    /// A fill goes on where one that has failed had stopped.
    FillResumed,
    /// A pull ends without some objects, which this replica has refused.
    ObjectsRefused,
    /// A source with damaged records answers a pull by cursor.
    DamagedSourceKeepsCursor,
    CursorRefused,
    /// The round leaves out a pull, because its source has written nothing.
    QuietPairSkipped,
    /// A scan takes the names of its keyspaces from the catalogue, and searches for each key.
    KeyspacesSearched,
    ObjectsAnswerFull,
    ChangeScanFull,
    ChangesPreviewed,
    ChangeScanOutOfTime,
    TooManyPeerScans,
    PeerScanOutlivesEpoch,
    OutdatedPageDropped,
    PeerScanMeetsDamage,
    /// A replica removes an old object that its loss has resurrected.
    ResurrectedObjectRemoved,
    /// A pull without a cursor starts from the source's base.
    BaseUsed,
    CursorInherited,
    /// A comparison finds empty parts, and fills only those.
    PartsFilled,
    /// A piece takes the records of a further virtual node.
    PieceContinued,
    /// A piece is merged with the oldest runs of its range.
    PieceMerged,
    /// A piece is copied into a newest run, because its range has more other data.
    PieceCopied,
    CompressedRecordImported,
    RunsJoined,
    FillPageContinued,
    RingChangesDuringBulkWrite,
    HealedFromWoundedSource,
    DamagedObjectRemoved,
    HintsFull,
    FeedCursorExpired,
    TooManyFeedScans,
    FeedScanRestarted,
    FeedPageFull,
    MergeKeepsRemoval,
    MergeMeetsDamage,
    /// The runs that a merge has read were replaced before it could publish its piece.
    MergeOvertaken,
    MergeWaitsForMissingRun,
    MergeLacksSpace,
    DictionaryTrained,
    /// A merge compresses a record again, because its dictionary is rare or outdated.
    DictionaryRetired,
    /// A get asks a replica again without a cursor, because the local copy is late or has failed.
    CoverWithdrawn,

    /// A get needs the store thread, because the executor cannot read its key.
    GetNeedsStoreThread,
    /// A read is refused, because a newer object of its key may have been lost.
    DoubtfulReadRefused,
    FlushFailed,
    BulkChangeFailed,
    UnreadableBlocksRemoved,
    /// A keeper refuses a proposal for the topology, because it has promised a higher ballot.
    ProposalOverruled,
    /// A proposer continues the proposal that a keeper has accepted.
    ProposalTakenOver,
    /// A node learns of a topology without the one before it.
    EpochSkipped,
    /// A member of a standby copies a range of a silent member.
    CopierTakenOver,
    StandbyCopyRefused,
    StandbyImportBegun,
    StandbyImportHidden,
    StandbyPullRests,
    StandbyPullsOverlap,
    StandbyPassAborted,

    ShardRestarted,
    CheckpointBegun,
    DigestPageRequested,
    ObjectPageRequested,
    ImportStepBegun,
    /// The step also places its piece.
    PlacementBegun,
    DropBegun,
    /// All pieces of a fill are placed, and its second pull is queued.
    FillPlaced,
    /// A shard adopts a view in which keys have other replicas.
    RingAdopted,
    DamageMet,
    TopologyAccepted,
}

impl Probe {
    /// The probes that are not rare. Each begins a span in which two threads or nodes know different things.
    pub const WINDOWS: [Probe; 11] = [
        Probe::ShardRestarted,
        Probe::CheckpointBegun,
        Probe::DigestPageRequested,
        Probe::ObjectPageRequested,
        Probe::ImportStepBegun,
        Probe::PlacementBegun,
        Probe::DropBegun,
        Probe::FillPlaced,
        Probe::RingAdopted,
        Probe::DamageMet,
        Probe::TopologyAccepted,
    ];
}

impl core::str::FromStr for Probe {
    type Err = String;

    fn from_str(name: &str) -> Result<Probe, String> {
        let probe = Probe::ALL.iter().find(|probe| format!("{probe:?}") == name);
        probe.copied().ok_or_else(|| format!("not a probe: {name}"))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ProbeSet(u128);

const _: () = assert!(Probe::ALL.len() <= u128::BITS as usize);

impl ProbeSet {
    pub fn contains(self, probe: Probe) -> bool {
        self.0 & 1 << probe as u8 != 0
    }
}

/// False in a build in which [`is_reached`] is always false.
pub const ARE_RECORDED: bool = cfg!(feature = "planted");

#[cfg(feature = "planted")]
mod switch {
    use super::{Probe, ProbeSet};
    use core::cell::Cell;

    std::thread_local! {
        static REACHED: Cell<u128> = const { Cell::new(0) };
        static RECENT: Cell<u128> = const { Cell::new(0) };
        static COUNT_MAX: Cell<usize> = const { Cell::new(usize::MAX) };
    }

    /// Forgets the probes that the current thread has reached, and caps its [`small`] limits at `count_max`.
    pub fn reset(count_max: usize) {
        REACHED.set(0);
        RECENT.set(0);
        COUNT_MAX.set(count_max);
    }

    /// Records that the current thread has reached `probe`.
    pub fn reach(probe: Probe) {
        REACHED.set(REACHED.get() | 1 << probe as u8);
        RECENT.set(RECENT.get() | 1 << probe as u8);
    }

    /// The probes that the current thread has reached since the last call.
    pub fn take_recent() -> ProbeSet {
        ProbeSet(RECENT.take())
    }

    /// Whether the current thread has reached `probe` since [`reset`].
    pub fn is_reached(probe: Probe) -> bool {
        ProbeSet(REACHED.get()).contains(probe)
    }

    /// Returns `limit`, or the cap of the current thread if that is smaller. The code must be correct from 1 on.
    pub fn small(limit: usize) -> usize {
        limit.min(COUNT_MAX.get())
    }
}

#[cfg(not(feature = "planted"))]
mod switch {
    use super::{Probe, ProbeSet};

    /// Does nothing in this build.
    pub fn reset(_count_max: usize) {}

    /// Always empty in this build.
    pub fn take_recent() -> ProbeSet {
        ProbeSet::default()
    }

    /// Does nothing in this build.
    #[inline(always)]
    pub fn reach(_probe: Probe) {}

    /// Always false in this build.
    pub fn is_reached(_probe: Probe) -> bool {
        false
    }

    /// Returns `limit` in this build.
    #[inline(always)]
    pub fn small(limit: usize) -> usize {
        limit
    }
}

pub use switch::*;
