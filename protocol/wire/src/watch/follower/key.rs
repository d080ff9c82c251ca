//! The state of one watched key: its unread notifications, the read in progress, and the last accepted state.

use super::{Failures, FollowerFailure, FollowerRequestId, Streams, retry_at};
use crate::causality::Hlc;
use crate::limits::{REPLICAS_MAX, WATCH_EXPIRY_READ_WITHIN, WATCH_READ_SLOW_AFTER};
use crate::message::DataAnswer;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::watch::{StateIdentity, WatchedAnswer};

#[derive(Debug, Default)]
pub(super) struct WatchedKey {
    replicas: Vec<ReplicaState>,
    /// True once the key has been added to the `CHANGES` requests for its replicas. False for a newly watched key.
    is_routed: bool,
    /// The digests and expiry times of the key, from the last read whose result the watch accepted.
    state: Option<StateIdentity>,
    /// The latest expiry time among the values that earlier reads found expired. A read that returns a value expiring
    /// by then is rejected, so that expired values do not reappear.
    expired_until: Hlc,
    /// The time at which one of the key's values expires. Replicas send no notification for an expiry, so the watch
    /// must read the key again at that time.
    expires_at: Option<Instant>,
    /// Set if the caller wants the key's state reported again, even if it is unchanged. The first successful read with
    /// a greater request ID than this one reports it.
    repeat_after: Option<FollowerRequestId>,
    read: Option<Read>,
    last_read: FollowerRequestId,
    /// The time as of which `state` is up to date. It reflects all writes that a majority of the replicas had
    /// acknowledged by then.
    current: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct ReplicaState {
    shard: PeerShard,
    /// This replica's latest change notification, if the key has not been read since. It holds the reported digest, and
    /// the last request ID issued before it arrived. Only a read with a greater ID resolves it.
    unread: Option<(u64, FollowerRequestId)>,
    failures: Option<Failures>,
}

#[derive(Clone, Copy, Debug)]
struct Read {
    id: FollowerRequestId,
    /// The replica to which the read was sent. If the read succeeds, it clears that replica's pending change
    /// notification.
    replica: PeerShard,
    asked_at: Instant,
    /// How many reads of this key in a row were abandoned as too slow before this one. Each was replaced by a read at
    /// another replica.
    replaced: u32,
}

/// A completed read whose result is accepted as the key's new state.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcceptedRead {
    pub(super) asked_at: Instant,
    pub(super) is_event: bool,
}

impl WatchedKey {
    /// Replaces the key's list of replicas. Replicas that remain on the list keep their unread notifications.
    pub(super) fn set_replicas(&mut self, shards: impl Iterator<Item = PeerShard>) {
        let known = |shard| self.replicas.iter().find(|replica| replica.shard == shard).copied();
        let new = |shard| ReplicaState { shard, unread: None, failures: None };
        self.replicas = shards.take(REPLICAS_MAX).map(|shard| known(shard).unwrap_or(new(shard))).collect();
    }

    pub(super) fn replicas(&self) -> impl Iterator<Item = PeerShard> {
        self.replicas.iter().map(|replica| replica.shard)
    }

    pub(super) fn is_routed(&self) -> bool {
        self.is_routed
    }

    pub(super) fn set_routed(&mut self) {
        self.is_routed = true;
    }

    pub(super) fn repeat(&mut self, last_id: FollowerRequestId) {
        self.repeat_after = Some(last_id);
    }

    pub(super) fn notify(&mut self, shard: PeerShard, digest: u64, last_id: FollowerRequestId) {
        self.replica(shard).into_iter().for_each(|replica| replica.unread = Some((digest, last_id)));
        self.drop_known_notifications();
    }

    /// Drops the change notifications that report the digest of the key's known state, because they need no read. Does
    /// nothing while a read is in progress, since its result may replace that state.
    fn drop_known_notifications(&mut self) {
        let (None, Some(state)) = (self.read, self.state) else { return };
        for replica in &mut self.replicas {
            replica.unread.take_if(|(digest, _)| *digest == state.digest);
        }
    }

    pub(super) fn last_read(&self) -> FollowerRequestId {
        self.last_read
    }

    /// Returns the earliest time at which the key may be read at each replica. Replicas at which no read is needed are
    /// skipped.
    pub(super) fn read_times(&self) -> impl Iterator<Item = Instant> {
        self.replicas.iter().filter_map(|replica| self.read_time(replica))
    }

    fn read_time(&self, replica: &ReplicaState) -> Option<Instant> {
        let is_wanted = replica.unread.is_some() || self.repeat_after.is_some();
        let wanted_at = if is_wanted { Instant(0) } else { self.expires_at? };
        let free_at = match self.read {
            None => Instant(0),
            Some(read) if read.replica == replica.shard => return None,
            // A hung node must not block the key until the timeout, so try another replica after a delay. The delay
            // doubles each time, so that a read eventually finishes even if all replicas are slow.
            Some(read) => read.asked_at + WATCH_READ_SLOW_AFTER.saturating_mul(2u32.saturating_pow(read.replaced)),
        };
        Some(wanted_at.max(free_at).max(retry_at(replica.failures)))
    }

    /// Starts a read of this key with the request ID `id`, and returns the replica to send it to. It picks the replica
    /// with the fewest failures among those where a read is due. If an earlier read is still in progress, its result
    /// will be ignored.
    pub(super) fn begin_read(
        &mut self,
        id: FollowerRequestId,
        has_capacity: impl Fn(PeerShard) -> bool,
        streams: &Streams,
        now: Instant,
    ) -> Option<PeerShard> {
        let is_due = |replica: &&ReplicaState| self.read_time(replica).is_some_and(|at| at <= now);
        let due = self.replicas.iter().filter(is_due).filter(|replica| has_capacity(replica.shard));
        let rank = |replica: &&ReplicaState| {
            let failures = replica.all_failures(streams).map(|failures| u64::from(failures.count)).sum::<u64>();
            (failures, replica.unread.map(|(_, arrived)| arrived))
        };
        let replica = due.min_by_key(rank)?.shard;
        let replaced = self.read.map_or(0, |read| read.replaced + 1);
        (self.read, self.last_read) = (Some(Read { id, replica, asked_at: now, replaced }), id);
        Some(replica)
    }

    /// Handles the reply to the read with request ID `id`. Returns `None` if the reply is ignored. That happens if a
    /// later read has superseded this one, or if the reply contains a value already seen to expire.
    pub(super) fn end_read(
        &mut self,
        id: FollowerRequestId,
        WatchedAnswer { identity, answer }: &WatchedAnswer,
        now: Instant,
    ) -> Option<AcceptedRead> {
        let Read { replica, asked_at, .. } = self.read.filter(|read| read.id == id)?;
        // The answer contains a value that an earlier read treated as expired, so the answering node's clock is behind.
        // Retry, because accepting it could bring the expired value back.
        if matches!(answer, DataAnswer::Found { expires_at: Some(expiry), .. } if *expiry <= self.expired_until) {
            self.fail_read(id, replica, FollowerFailure::Transient, now);
            return None;
        }
        if let Some(replica) = self.replica(replica) {
            replica.unread.take_if(|(_, arrived)| *arrived < id);
        }
        let is_repeated = self.repeat_after.take_if(|after| *after < id).is_some();
        let is_event = is_repeated || self.state.is_none_or(|state| state.live_digest != identity.live_digest);
        let expires_in = Some(identity.expires_in).filter(|time| !time.is_zero());
        self.expires_at = expires_in.map(|time| now + time.min(WATCH_EXPIRY_READ_WITHIN));
        self.expired_until = self.expired_until.max(identity.expired_until);
        (self.read, self.state, self.current) = (None, Some(*identity), self.current.max(Some(asked_at)));
        self.drop_known_notifications();
        let has_recovered = |state: &&mut ReplicaState| state.shard == replica || state.unread.is_none();
        self.replicas.iter_mut().filter(has_recovered).for_each(|state| state.failures = None);
        Some(AcceptedRead { asked_at, is_event })
    }

    pub(super) fn fail_read(
        &mut self,
        id: FollowerRequestId,
        shard: PeerShard,
        failure: FollowerFailure,
        now: Instant,
    ) {
        if let Some(replica) = self.replica(shard) {
            replica.failures = Some(Failures::add(replica.failures, failure, now));
        }
        self.read.take_if(|read| read.id == id);
        self.drop_known_notifications();
    }

    /// Checks whether this key has too few working replicas for a majority, which stalls the watch. If so, returns one
    /// of the failing replicas. `is_down` decides whether a replica counts as failing.
    pub(super) fn stalled_by(&self, streams: &Streams, is_down: impl Fn(&Failures) -> bool) -> Option<NodeId> {
        let mut down = self.replicas.iter().filter(|replica| replica.all_failures(streams).any(|all| is_down(&all)));
        down.nth(self.replicas.len().checked_sub(self.majority())?).map(|replica| replica.shard.node)
    }

    /// Advances and returns the time up to which the watch has seen all acknowledged writes to this key. See invariant
    /// 5 of `rondo_protocol::watch`.
    pub(super) fn advance_current(&mut self, streams: &Streams, epoch: u64) -> Option<Instant> {
        let mut times = [None; REPLICAS_MAX];
        for (replica, time) in self.replicas.iter().zip(&mut times).filter(|(replica, _)| replica.unread.is_none()) {
            let answered = streams.get(&replica.shard).and_then(|stream| stream.answered);
            let counts = |(of, _): &(u64, Instant)| *of == epoch;
            *time = answered.filter(counts).map(|(_, asked_at)| asked_at);
        }
        let times = &mut times[..self.replicas.len()];
        times.sort_unstable();
        let of_majority = times.iter().rev().nth(self.majority() - 1).copied().flatten();
        self.current = self.current.max(of_majority.filter(|_| self.state.is_some()));
        self.current
    }

    fn majority(&self) -> usize {
        self.replicas.len() / 2 + 1
    }

    fn replica(&mut self, shard: PeerShard) -> Option<&mut ReplicaState> {
        self.replicas.iter_mut().find(|replica| replica.shard == shard)
    }
}

impl ReplicaState {
    /// Returns up to two backoff states for this replica: one for failed reads of the key, and one for failed `CHANGES`
    /// requests to its shard.
    fn all_failures(&self, streams: &Streams) -> impl Iterator<Item = Failures> + use<> {
        self.failures.into_iter().chain(streams.get(&self.shard).and_then(|stream| stream.failures))
    }
}
