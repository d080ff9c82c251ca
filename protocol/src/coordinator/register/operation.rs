//! The state of one Paxos operation on a register: its requests, its stage and its timers.

use core::time::Duration;

use super::requests::{Failure, RegisterRequest};
use crate::causality::Ballot;
use crate::coordinator::plan::Plan;
use crate::limits::REGISTER_PAUSE;
use crate::now::Instant;
use crate::register::OlderOutcomes;
use crate::register::record::RegisterRecord;
use crate::ring::ObjectKey;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::wire::reply::Refusal;

#[derive(Debug)]
pub(crate) struct Register {
    /// The batch of requests that this operation serves, all for the same register. A get is batched with other
    /// requests only if it had to wait in the register's queue.
    pub(super) requests: Vec<RegisterRequest>,
    pub(super) key: ObjectKey,
    /// The replicas, quorum and deadline of the current Paxos attempt. Each request also has its own deadline.
    pub(crate) plan: Plan,
    pub(super) stage: RegisterStage,
    /// True if this operation may run Paxos attempts for its key. Only one operation per key on this shard may do so;
    /// the others wait in a queue.
    pub(super) has_turn: bool,
    /// The ballot under which this operation first proposed its writes to the replicas. Once it is set, the writes may
    /// take effect even if the Paxos attempt fails.
    pub(super) first_sent: Option<Ballot>,
    /// True if the last Paxos round was an accept round. Some replicas may then have stored the new record while others
    /// have not.
    pub(super) is_spreading: bool,
    /// The highest competing ballot seen in this Paxos attempt. A replica that rejects the attempt reports the higher
    /// ballot that it has promised.
    pub(super) outbid: Option<Ballot>,
    /// The replicas that had not answered yet when the read hedged, that is, asked further replicas because it was
    /// slow.
    pub(super) silent: ReplicaSet,
    pub(super) hedged_at: Instant,
    /// The replicas that have reported their record as sealed in this round.
    pub(super) sealed: ReplicaSet,
    pub(super) pauses: u32,
    /// When the current ballot was chosen, or the operation began if it has none.
    pub(super) bid_at: Instant,
    /// The reason for the most recent refusal by a replica. Within a round, one that soon passes takes precedence.
    pub(super) refusal: Refusal,
    /// True if a replica has refused this round for a reason that soon passes, so that another round may succeed.
    pub(super) has_passing_refusal: bool,
}

#[derive(Debug)]
pub(super) enum RegisterStage {
    /// No Paxos round is running. The operation is waiting in its key's queue, backing off after a conflict, or waiting
    /// until a higher upper bound of the hybrid clock is on disk.
    Waiting,
    /// The operation is reading from the replicas. `newest` is the highest accepted ballot seen so far, and `holders`
    /// are the replicas that reported it. `is_first` marks the first round, which asks only as many replicas as the
    /// quorum needs.
    Reading {
        is_first: bool,
        newest: Ballot,
        holders: ReplicaSet,
        record: Option<RegisterRecord>,
    },
    /// A read has found `record` expired long ago, and asks the replicas `awaited` whether they have sealed it too.
    Confirming {
        record: RegisterRecord,
        awaited: ReplicaSet,
    },
    Preparing {
        ballot: Ballot,
        record: RegisterRecord,
    },
    /// The Paxos accept phase. `older` has the outcomes that no longer fit in `record`, with which the next change
    /// recognizes retries. It is `None` if a read writes back an existing record, which keeps its original ballot.
    Accepting {
        record: RegisterRecord,
        older: Option<OlderOutcomes>,
    },
}

impl Register {
    /// The bytes that the batched requests hold in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.requests.iter().map(RegisterRequest::bytes).sum()
    }

    pub(super) fn may_add(&self) -> bool {
        self.requests.iter().any(RegisterRequest::may_add)
    }

    pub(super) fn is_out(&self) -> bool {
        self.first_sent.is_some()
    }

    /// The next wake time: the end of the current attempt or the earliest request deadline, whichever comes first.
    pub(super) fn wake(&self) -> Instant {
        let attempt_end = match self.stage {
            RegisterStage::Waiting => None,
            _ => Some(self.plan.deadline),
        };
        let deadlines = self.requests.iter().map(|request| request.deadline);
        deadlines.chain(attempt_end).min().unwrap_or(self.plan.deadline)
    }

    /// Fails and removes the requests for which `ended` returns true.
    pub(super) fn fail(&mut self, refusal: Refusal, ended: impl Fn(&RegisterRequest) -> bool, cx: &mut Context<'_>) {
        let (failure, receipt) = (Failure { refusal, is_out: self.is_out() }, self.plan.receipt());
        let is_proposing = matches!(self.stage, RegisterStage::Accepting { .. });
        for request in self.requests.extract_if(.., |request| ended(request)) {
            debug_assert!(
                failure.is_out || !is_proposing || !request.is_change(),
                "invariant 5: a change is refused after it was sent to the replicas"
            );
            request.fail(failure, receipt, &self.key, cx);
        }
    }

    /// Returns a random backoff after a conflict with another coordinator. The backoff grows with the duration of the
    /// last Paxos attempt, so that the other coordinator has time to finish. A hash of key, time and node ID serves as
    /// the random number.
    pub(super) fn pause(&self, now: Instant) -> Duration {
        let dice = xxhash_rust::xxh3::xxh3_64_with_seed(self.key.routed(), now.0 ^ u64::from(self.plan.coordinator.0));
        let longest = REGISTER_PAUSE.max(now - self.bid_at) * (1 << self.pauses.min(4));
        Duration::from_nanos(dice % longest.as_nanos() as u64)
    }
}
