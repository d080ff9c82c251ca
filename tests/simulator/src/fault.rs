//! The fault steps.
//!
//! Seeds ([`crate::nemesis`]) and scenario files use the same steps, so the faults of a failing seed can be printed and
//! turned into a scenario.

mod text;

use core::num::NonZeroU64;
use core::time::Duration;

use clap::ValueEnum;
use rondo_protocol::probe::Probe;

use crate::handover::Handover;
use crate::store_cost::StoreCost;

pub use text::{number, seat, seats, time, time_text, unit};

/// A node's index in the cluster, counted from 0. Written `n1`, `n2`, ….
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Seat(pub usize);

/// One step of a fault script: a fault, a recovery or an operator command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Blocks all messages between the two groups.
    Partition { left: Vec<Seat>, right: Vec<Seat> },
    /// Blocks messages from `from` to `to`, but not in the other direction.
    OneWay {
        /// The node whose messages are lost.
        from: Seat,
        to: Seat,
    },
    /// Removes all partitions.
    Reconnect,
    /// Cuts the power of these nodes. Each unsynced piece is lost, kept or garbled.
    Crash { nodes: Vec<Seat> },
    /// Cuts the power of a node and replaces its data directory with an empty one.
    LoseDisk { node: Seat },
    /// Cuts the power of a serving node and removes one of its files.
    LoseFile { node: Seat, file: StoredFile },
    /// Cuts the power of a serving node and replaces one of its files with one of the same kind from another node.
    SwapFile { node: Seat, file: StoredFile },
    /// Accepts the recorded losses of a stopped node, as `rondo damage accept --data` does.
    AcceptLoss { node: Seat },
    /// A majority of the keepers lose their directories at once. An operator declares them lost, and the members vote
    /// in their place.
    LoseKeepers,
    /// Copies the data directory of a node that is down.
    Copy { node: Seat },
    /// Replaces the node's data directory with the copy made earlier. The directory keeps its ID.
    PutBack { node: Seat },
    /// Cuts the power of these nodes. They continue on copies of their directories, which get new IDs.
    Clone { nodes: Vec<Seat> },
    /// Cuts the power of a node. It continues on the copy made earlier, which gets a new ID.
    RollBack { node: Seat },
    /// Like `RollBack`, but the directory keeps its ID and its incarnation, as with a snapshot of the machine. It is
    /// skipped unless all partners have seen a later state.
    Revert { node: Seat },
    /// All members in the rack of this node lose their power and their data directories.
    LoseRack { node: Seat },
    /// These nodes write their memtables to the sorted stores, as before a backup.
    Checkpoint { nodes: Vec<Seat> },
    /// Corrupts all objects in a node's sorted stores. The node notices only when it reads them.
    Rot { node: Seat },
    /// Stops these nodes cleanly.
    Stop { nodes: Vec<Seat> },
    /// Starts these nodes, unless they are running.
    Start { nodes: Vec<Seat> },
    /// Cuts the power of these nodes and changes their addresses: they get new ones or swap theirs.
    Move { nodes: Vec<Seat> },
    /// Each disk operation of the node takes this many times as long; 1 is its usual speed.
    SlowDisk {
        node: Seat,
        /// How many times as long.
        times: u32,
    },
    /// Sets the fault mode of the node's disks, if the node is serving.
    Disk { node: Seat, mode: DiskMode },
    /// The node's wall clock jumps by this many milliseconds, either way.
    ClockJump { node: Seat, millis: i64 },
    /// Pauses one core of the node for a while.
    Stall { node: Seat, shard: u16, time: Duration },
    /// Starts a new epoch, which reaches the shards one after the other.
    NewView,
    /// A machine asks to join the cluster.
    Join { node: Seat },
    /// Redistributes the keys over all members.
    Rebalance,
    /// Gives the current time to all versions in the future, as `rondo cluster retime` does.
    Retime,
    /// An operator halves each virtual node.
    Split,
    /// A member hands its keys to the others and leaves.
    Leave { node: Seat },
    /// Changes the rack of a member.
    SetRack { node: Seat, rack: String },
    /// Replaces a member that is down with one that holds no keys.
    Replace { old: Seat, new: Seat },
    /// Changes the N of a keyspace.
    Replicas { keyspace: String, copies: u8 },
    /// Turns the compression of a keyspace on or off.
    Compress { keyspace: String, is_on: bool },
    /// The node pulls the changes of the workload's keys ahead of time, which advances its repair cursors.
    Pull { node: Seat },
    /// An operator makes the node compare all its keys with the other replicas.
    Compare { node: Seat },
    /// Sets the time that all stores take to read.
    StoreCost(StoreCost),
    /// Limits each direction of each link to this many kbit/s.
    Bandwidth { kbits: NonZeroU64 },
    /// Drops a test keyspace with all its keys, or creates it again.
    RenewKeyspace,
    /// Every key of that keyspace is written or read through every node.
    VisitAll { writes: bool },
    /// Adds or removes a user, while an unauthorized node tries to join.
    ChangeUsers,
    /// Aborts the ring change in progress.
    Abort,
    /// Reorders the move in progress, so that its first step does not need this node.
    Detour { node: Seat },
    /// All client connections of the node break.
    Disconnect { node: Seat },
    /// For this time, no shard of the node completes a hand-over of this kind.
    Lag { node: Seat, handover: Handover, time: Duration },
    /// Sets the fault mode of the disk that has the node's runs.
    Runs { node: Seat, mode: RunsMode },
    /// A client asks the node for the latest keys with R = 1.
    ReadOne { node: Seat },
    /// Waits until a node reaches the probe. Each reaction follows after its time. It is the text of a fault, in which
    /// the word `here` stands for that node.
    When { probe: Probe, reactions: Vec<(Duration, String)> },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum RunsMode {
    #[default]
    Healthy,
    /// Each operation takes a hundred times as long.
    Slow,
    /// No file can grow.
    Full,
    /// All reads of the present runs fail, as those of bad sectors do. New runs can be read.
    Unreadable,
    /// Likewise, but the error is no sign of damage.
    Denied,
}

impl RunsMode {
    pub fn fails_reads(self) -> bool {
        matches!(self, RunsMode::Unreadable | RunsMode::Denied)
    }
}

/// One of a node's files with data. They are counted shard by shard, newest first, and the count wraps around.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoredFile {
    Run(usize),
    /// A log segment. Only those with a mark count, because recovery cannot know of the others.
    Segment(usize),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DiskMode {
    #[default]
    Healthy,
    /// Half of all writes, syncs and directory changes fail. Later syncs do not make the data of a failed sync durable.
    Failing,
    /// The free space is below the reserve, and above the limit for puts.
    Tight,
    /// The free space is a little below the limit for puts. Allocations succeed.
    NearlyFull,
    /// The disk is full and reports no free space.
    Full,
    /// The disk is full but reports free space; only allocations fail.
    FullUnseen,
    Hung,
}

impl DiskMode {
    pub const ALL: [DiskMode; 7] = [
        DiskMode::Healthy,
        DiskMode::Failing,
        DiskMode::Tight,
        DiskMode::NearlyFull,
        DiskMode::Full,
        DiskMode::FullUnseen,
        DiskMode::Hung,
    ];
}

/// The kinds of fault whose effects the coverage check counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub enum FaultKind {
    /// A peer message was lost on an open link.
    Drop,
    /// A peer message was delivered twice.
    Duplicate,
    /// A peer message overtook another on its link.
    Reorder,
    /// A peer message took at least ten times the minimum latency.
    Delay,
    /// A peer message was held during a partition and delivered later.
    HeldBack,
    /// A client's request was held in the network and delivered later.
    LateRequest,
    /// A partition blocked a peer message.
    Partition,
    /// A one-way partition blocked a peer message.
    OneWay,
    /// A serving node lost power.
    Crash,
    /// All nodes lost their power at once.
    CrashAll,
    /// A node lost its directory.
    LostDisk,
    /// A run or a log segment vanished, or was replaced by another one.
    LostFile,
    /// A node continued on a copy of its directory.
    Cloned,
    /// A node continued on an earlier state of its directory.
    RolledBack,
    /// A node continued on a snapshot, which only its peers can tell from its latest state.
    Reverted,
    /// All nodes of a rack lost their directories at once.
    LostRack,
    /// A stored object was corrupted.
    Rot,
    /// A crash lost unsynced bytes.
    LostBytes,
    /// A crash garbled unsynced pieces, or kept only some of them.
    TornWrite,
    /// A node stopped cleanly and restarted.
    CleanRestart,
    /// The members agreed on a new address for one of them.
    Moved,
    /// A disk operation took many times as long as usual.
    SlowDisk,
    /// A write failed on a failing disk.
    FailedWrite,
    /// A sync failed on a failing disk.
    FailedSync,
    /// An operation failed for lack of disk space.
    FullDisk,
    HungDisk,
    /// The wall clock of a serving node jumped.
    ClockJump,
    /// An event had to wait for a stalled core.
    Stall,
    /// A client connection to a serving node broke.
    Disconnect,
    /// A serving shard learned of a new view.
    NewView,
    /// The ring was replaced by another one.
    NewRing,
    /// The virtual nodes were split.
    Split,
    /// Tombstones were swept between two steps of a move.
    SweptInMove,
    /// A member's rack changed.
    NewRack,
    /// A new member replaced one that was down.
    Replaced,
    /// The members voted in place of lost keepers.
    Recovered,
    /// The N of a keyspace changed.
    NewCopies,
    /// A keyspace was created with the name of a dropped one that had keys.
    NewKeyspace,
    /// The members agreed on a change of users. The first such change also records their node keys.
    NewUsers,
    /// A link was opened with an earlier version of the peer protocol.
    OldPeer,
    /// A small limit cut an answer of repair short.
    SmallLimits,
    /// The compression of a keyspace was turned on or off.
    Compression,
    /// A hand-over between threads was delayed.
    Lag,
    /// A probe has triggered a fault.
    Trap,
    /// The disk of a node's runs was slow, full or unreadable.
    RunsDisk,
}
