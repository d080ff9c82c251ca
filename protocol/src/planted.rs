//! Bugs that tests plant on purpose, to prove that the checkers find them. They are never in a release: without the
//! feature `planted`, [`is_planted`] is always `false`.

/// The protocol bugs that tests can inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Planted {
    /// A replica, or the coordinator for its own copy, acknowledges before its record is durable.
    AckBeforeDurable,
    /// A get or fetch is answered at once from memory with an object that is not durable.
    CopyServedBeforeDurable,
    /// A put succeeds with W-1 acknowledgements.
    AckOneShort,
    /// The incarnation is not renewed after an unclean restart, and dots repeat.
    DotReuseAfterRestart,
    /// The clock restarts from the wall clock alone, below its durable bound.
    HlcBackwards,
    /// A put ignores the context it carries.
    ContextIgnored,
    /// Merge keeps only the left side where it should keep both.
    MergeNotCommutative,
    /// Wall clock times are whole milliseconds.
    CoarseClock,
    /// A late answer is delivered to a newer operation that reuses the slot of its ticket.
    StaleTicketAnswered,
    /// A request's timeout starts when it arrives, however long it was delayed in the network.
    DeadlineIgnored,
    /// A hint counts like a replica's copy in a strict quorum.
    HintCountsAsStrict,
    /// A replica answers reads in ranges whose data it has lost.
    WoundedAnswers,
    /// A range counts as repaired after one replica was asked.
    HealedAfterOne,
    /// Hints are removed when the first replica has them.
    HintsGoEarly,
    /// Pulled data count as stored before they are durable: other nodes remove their hints, and a wound is closed.
    PulledBeforeSync,
    /// The objects of a bulk fill count as stored before the store has written them.
    FilledBeforeStored,
    /// During a ring change, a quorum of the current ring is enough.
    NextRingIgnored,
    /// A new replica counts as complete although its source lacked data.
    WoundedSourceCounts,
    /// The ring is replaced before the new replicas are complete.
    RingReplacedEarly,
    /// A keeper accepts a ballot that it has promised to refuse.
    KeeperForgetsItsPromise,
    /// A keeper still votes with lost keepers after it has agreed to a recovery without them.
    LostKeepersDecide,
    /// A proposer ignores proposals that were accepted before.
    ProposerIgnoresOthers,
    /// The remaining objects of a wounded range are not given to other replicas.
    WoundedGivesNothing,
    /// A node that has handed over its hints writes as if it had never created dots for them.
    FallbackForgetsItsDots,
    /// A read shares the answer of another one that had asked the replicas before the read arrived.
    ReadJoinsLate,
    /// A pull overwrites objects instead of merging them.
    PullOverwrites,
    /// A replica that has lost objects asks only for those that are newer than its cursors.
    CursorOutlivesWound,
    /// A source accepts cursors from before a bulk fill, whose objects have no record numbers.
    CursorOutlivesFill,
    /// The next ballot of a register is used without a prepare phase, although a later one was chosen since.
    BallotTwice,
    /// A register is written under any ballot without a prepare phase.
    NotAskedFirst,
    /// A retried change of a register is applied as a new one.
    RetryIsNew,
    /// A retried register change that may have been applied, but whose outcome is forgotten, is applied as a new one.
    ForgottenIsNew,
    /// An edit of a register is applied again under the next ballot, although the previous ballot has applied it.
    EditMadeTwice,
    /// In a batch of register changes, only the reply to the first waits for a majority.
    ToldBeforeMajority,
    /// The commands of a Redis connection on one key are sent without waiting for each other.
    CommandsOvertake,
    /// The commands of a Redis transaction on several keys are sent together.
    TransactionUnordered,
    /// The rest of a Redis transaction is dropped when its client has gone.
    TransactionAbandoned,
    /// `WATCH` misses a value that was set and deleted again.
    WriteLeavesNoTrace,
    /// A key listing skips keys that did not fit into a replica's answer.
    ListSkipsKeys,
    /// Replicas that have missed a change of a register are not repaired.
    MissedChangeForgotten,
    /// A register does not remember that a change was refused because of its condition.
    ConflictForgotten,
    /// A read of a register returns a record that only some replicas have, and does not write it to a majority.
    ReadLeavesDoubt,
    /// A replica sends a promise before it is durable.
    PromiseBeforeDurable,
    /// A pull overwrites a register in spite of a higher promise.
    CopyBreaksPromise,
    /// A pulled register record counts as merged although the replica refused it.
    RefusedCopyCounts,
    /// An expired value is returned.
    ExpiredIsServed,
    /// A value expires after half of its lifetime.
    ExpiresEarly,
    /// A coordinator reports an expired register as absent without an agreement of the replicas.
    ExpiryNotAgreed,
    /// A deleted object is purged too early, by the first sweep.
    GoneAtFirstSweep,
    /// Deleted objects are removed while a member still keeps hints.
    HintsHoldUpNoSweep,
    /// Objects that a loss of data has brought back are kept, although other replicas have removed them.
    DoubtIgnored,
    /// A node without any credentials may join the cluster.
    StrangerAdmitted,
    /// A removed member is sent passwords and the keys of authorities.
    SecretsTold,
    /// The clock bound stays 400 ms ahead, however long the disk takes to make it durable.
    BoundIgnoresSlowDisk,
    /// A node that reaches too few replicas does not report it.
    MissingQuorumUnreported,
    /// The status ignores which members cannot reach each other.
    PartitionUnreported,
    /// A watch's position from before a restart, a wound or a view change counts as up to date.
    TailOutlivesRestart,
    /// A follower reads a key at any replica, not at the one that sent the notification.
    GetAnywhere,
    /// A watch get returns versions that only a minority may hold.
    NoWriteBack,
    /// A write-back counts the answers to its read as acknowledgements.
    WriteBackCountsReads,
    /// A follower counts replies of any epoch, and those during a move, towards `Current`.
    CurrentAcrossEpochs,
    /// A feed's position from before a restart, a wound or a ring change counts as up to date.
    FeedTailOutlivesRestart,
    /// A scan for a feed skips the objects that came without a log record.
    FillNeverNotifies,
    /// A scan for a feed takes its watermark and its position after the last page.
    WatermarkAtScanEnd,
    /// A feed's cursor advances before the notified keys are read.
    CursorBeforeEvents,
    /// A feed's cursor omits the members that are behind.
    CursorForgetsAbsent,
    /// A shard serves a cursor although tombstones after it may be purged.
    NoReset,
    /// A watermark is the wall time, whatever the durable bound of the clock.
    WatermarkNotDurable,
}

#[cfg(feature = "planted")]
mod switch {
    use super::Planted;
    use core::cell::Cell;

    std::thread_local!(static ACTIVE: Cell<Option<Planted>> = const { Cell::new(None) });

    /// Plants `bug`, or none, for this thread.
    pub fn plant(bug: Option<Planted>) {
        ACTIVE.set(bug);
    }

    pub fn is_planted(bug: Planted) -> bool {
        ACTIVE.get() == Some(bug)
    }
}

#[cfg(not(feature = "planted"))]
mod switch {
    /// Panics if `bug` is `Some`, because this build cannot inject bugs.
    pub fn plant(bug: Option<super::Planted>) {
        assert_eq!(bug, None, "planted bugs need the feature `planted`");
    }

    /// Always false in this build.
    #[inline(always)]
    pub fn is_planted(_bug: super::Planted) -> bool {
        false
    }
}

pub use switch::*;
