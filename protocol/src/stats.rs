//! The counters of a shard's protocol state machine. The code that drives the state machine publishes them.
//!
//! Each job keeps its own counters. `ShardCore::stats` adds them up.

use crate::repair::self_checks::kinds::SelfCheck;

/// The counters of a shard's protocol state machine since startup, and a few gauges.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stats {
    pub gets: u64,
    pub puts: u64,
    pub deletes: u64,
    /// Requests that succeeded or found nothing.
    pub replies_done: u64,
    pub replies_refused: u64,
    pub replies_unknown: u64,
    /// Requests that were refused, or ended with an unknown outcome, because too few replicas were available.
    pub quorum_failures: u64,
    /// Answers from peers that arrived after their request had ended.
    pub late_answers: u64,
    /// Reads that asked further replicas because the first were slow.
    pub read_hedges: u64,
    /// Slow reads that skipped their hedged request to another replica, because too many reads had been hedged already.
    pub read_hedges_saved: u64,
    /// Reads that shared the answer of another read of the same key.
    pub reads_shared: u64,
    /// Rounds in which reads have asked stand-ins, because their replicas may have lacked a write.
    pub reads_searched: u64,
    pub read_mismatches: u64,
    /// Key names, of any keyspace, that this replica has read for key listings.
    pub list_scanned_keys: u64,
    /// Reads that sent a repair cursor.
    pub reads_with_cursor: u64,
    /// Reads that counted a replica's answer that it has nothing after the cursor, which saved a device read.
    pub reads_covered: u64,
    /// Reads that compared such a replica's object with the local copy instead.
    pub covers_checked: u64,
    /// Those of `covers_checked` in which the replica had a version that the local copy lacked. Anything but 0 means a
    /// bug or undetected corruption.
    pub cover_misses: u64,
    /// Changed keys reported to watching clients in replies to `CHANGES` requests.
    pub watch_notifications: u64,
    /// Watch (`CHANGES`) requests that could not resume from the shard's buffer of recent writes, and so loaded all
    /// watched keys from the store.
    pub watch_listings: u64,
    /// Watch (`CHANGES`) requests that were refused because the shard had reached its limit on watches.
    pub watches_refused: u64,
    /// The number of get requests made on behalf of watches. They are also counted in `gets`.
    pub watch_gets: u64,
    /// The number of reads on behalf of watches that wrote their result back to the replicas. Excludes reads of
    /// registers.
    pub watch_write_backs: u64,
    /// Change feed requests that were refused because their cursor had expired.
    pub feed_resets: u64,
    /// Keys that were read from the store for change feeds.
    pub feed_scanned_keys: u64,
    /// Objects sent to standbys.
    pub standby_objects_sent: u64,
    /// Objects of the primary that a majority of this standby's replicas has taken.
    pub standby_objects_copied: u64,
    /// Objects of the primary that this replica has stored without its log.
    pub standby_objects_imported: u64,
    /// Expired objects whose values were dropped while a standby delayed the sweeps.
    pub standby_objects_trimmed: u64,
    /// Gauge: change feed requests in progress.
    pub feeds: u64,
    /// Gauge: the largest lag among the change feeds that were recently behind, in milliseconds. A feed's lag is the
    /// age of its watermark, the time up to which it has been notified of all changes.
    pub feed_lag_millis: u64,
    /// Gauge: `CHANGES` requests for single keys in progress.
    pub watches: u64,
    /// Gauge: memory of the `CHANGES` requests in progress, in bytes.
    pub watch_bytes: u64,
    /// Concurrent versions dropped by last-write-wins.
    pub lww_discarded: u64,
    /// Writes that left a key with more siblings than [`crate::limits::SIBLINGS_WARN`].
    pub siblings_warned: u64,
    /// Writes from peers that were refused because a queue was full.
    pub busy: u64,
    /// Writes that had to wait for another write to the same key.
    pub writers_queued: u64,
    /// Writes that made a second version, because a replica had one that the first did not replace.
    pub writes_repeated: u64,
    /// Writes that flow control has held before they started.
    pub writes_held: u64,
    /// Copies that were not sent, because their replica was left behind.
    pub copies_withheld: u64,
    /// Times that a slow write has sent no further copies, because their budget was used up.
    pub copies_deferred: u64,
    /// Gauge: copies of writes that peers have not answered yet.
    pub copies_unanswered: u64,
    /// Reads of peers that were dropped, because their coordinator had stopped waiting.
    pub reads_abandoned: u64,
    /// Messages from an older epoch that were refused.
    pub epoch_refused: u64,
    /// Messages of peers that named a virtual node that does not exist, or exceeded a limit. Each closes its link.
    pub invalid_messages: u64,
    /// Writes from peers that were refused because their timestamps are too far ahead of this node's clock.
    pub clock_refused: u64,
    /// Missing write acknowledgements: for each write, the number of replicas that had not acknowledged it when it
    /// ended.
    pub copies_missed: u64,
    /// Objects received from peers and merged into the local store.
    pub replicated_in: u64,
    /// Objects fetched because a read found this replica stale.
    pub read_repairs: u64,
    /// Stale keys that read repair did not fetch, because its limit was reached or the other replica did not answer.
    pub read_repairs_dropped: u64,
    /// Completed repair pulls, each of which repairs one replica group from one other replica. Indexed by the reason
    /// for the pull (see [`crate::repair::scheduler::Urgency`]).
    pub pulls_done: [u64; 5],
    /// Completed repair pulls that were incremental: they fetched only the changes after a repair cursor.
    pub pulls_by_cursor: u64,
    /// Objects that a full Merkle tree comparison found although incremental repair should have delivered them.
    /// Anything but 0 means a bug or undetected corruption.
    pub cursor_misses: u64,
    /// Failed self-checks, indexed by [`SelfCheck`].
    pub self_checks_failed: [u64; SelfCheck::COUNT],
    /// Keys that scans for repair have listed or read.
    pub repair_scanned_keys: u64,
    /// The number of sweeps. A deleted object is purged by the third sweep after the delete.
    pub sweeps: u64,
    /// Repair pulls that failed. Failed pulls are retried.
    pub pulls_failed: u64,
    /// Bytes of digests received from other replicas for repair.
    pub repair_compared_bytes: u64,
    /// Bytes of keys and objects received from other replicas for repair.
    pub repair_moved_bytes: u64,
    /// Objects received from other replicas for repair.
    pub repair_objects: u64,
    /// Operator-requested replica comparisons that were skipped because the other replica was unreachable.
    pub comparisons_missed: u64,
    /// Requested comparisons that have found objects which this replica refuses to store.
    pub comparisons_refused: u64,
    /// Virtual nodes that were repaired after a loss of data.
    pub vnodes_healed: u64,
    /// Virtual nodes that were repaired from a replica that had lost data too. A write that was stored on only these
    /// two replicas may have been lost on both.
    pub heals_uncertain: u64,
    /// Hints stored for other nodes.
    pub hints_taken: u64,
    /// Hints removed because all replicas have received them.
    pub hints_handed_over: u64,
    /// Virtual nodes whose local data were dropped in one piece after they had moved to other nodes.
    pub vnodes_dropped: u64,
    /// Hints refused because there was no space.
    pub hints_refused: u64,
    /// Gauge: memory used by the Merkle tree fingerprints, in bytes.
    pub fingerprint_bytes: u64,
    /// Gauge: the configured rate limit for filling empty ranges in bulk, in bytes per second.
    pub fill_bytes_a_second: u64,
    /// Gauge: bytes of hints.
    pub hint_bytes: u64,
    /// Gauge: the limit on the total size of hints, in bytes.
    pub hint_bytes_max: u64,
    /// Gauge: virtual nodes that lack data.
    pub vnodes_wounded: u64,
    /// Gauge: the number of repair pairs. A pair consists of a replica group of this shard and one other replica of
    /// that group.
    pub pairs: u64,
    /// Gauge: the number of (replica group, other replica) pairs that can be repaired incrementally, from a saved log
    /// position.
    pub pairs_with_cursor: u64,
    /// Gauge: the number of (replica group, other replica) pairs that await repair. They have not been compared since
    /// startup, or since either side was last unreachable.
    pub pairs_behind: u64,
    /// Gauge: repair pairs whose comparison is postponed, because the other replica is unreachable. They are also
    /// counted in `pairs_behind`.
    pub pairs_put_off: u64,
    /// Gauge: the number of (replica group, other replica) pairs still waiting for a comparison requested by an
    /// operator.
    pub pairs_asked: u64,
    /// Gauge: client requests that have not been answered yet.
    pub in_flight: u64,
}

/// Defines the counters of one job. Each has the name and the meaning of a field of [`Stats`].
macro_rules! counters {
    ($(#[$doc:meta])* $name:ident: $($field:ident),+) => {
        $(#[$doc])*
        #[derive(Debug, Default)]
        pub(crate) struct $name {
            $(pub(crate) $field: u64,)+
        }

        impl $name {
            pub(crate) fn add_stats(&self, stats: &mut Stats) {
                $(stats.$field += self.$field;)+
            }
        }
    };
}

counters! {
    /// Counters of all requests that this shard coordinates.
    RequestCounters: gets, puts, deletes, replies_done, replies_refused, replies_unknown, quorum_failures, late_answers,
        in_flight
}

counters! {
    /// Counters of the reads that this shard coordinates.
    ReadCounters: read_hedges, read_hedges_saved, reads_shared, read_mismatches, reads_with_cursor,
        reads_covered, covers_checked, cover_misses, list_scanned_keys, reads_searched, watch_gets, watch_write_backs
}

counters! {
    /// Counters of the writes that this shard applies and replicates.
    WriteCounters: lww_discarded, siblings_warned, writers_queued, writes_repeated, writes_held, copies_withheld,
        copies_deferred, copies_missed
}

counters! {
    /// Counters of the messages and objects that this shard receives as a replica.
    ReplicaCounters: busy, epoch_refused, invalid_messages, clock_refused, replicated_in, cursor_misses, hints_taken,
        hints_refused, reads_abandoned
}

counters! {
    /// Counters of pulls, scans, wounds and hinted handoff.
    RepairCounters: pulls_by_cursor, pulls_failed, repair_scanned_keys, repair_compared_bytes, repair_moved_bytes,
        repair_objects, sweeps, comparisons_missed, comparisons_refused, vnodes_healed, heals_uncertain,
        hints_handed_over, vnodes_dropped
}

counters! {
    /// Counters of the objects that pass between a primary and its standbys.
    StandbyCounters: standby_objects_sent, standby_objects_copied, standby_objects_imported, standby_objects_trimmed
}
