//! The I/O layer of a watch or change feed. A state machine without I/O (the follower) decides which requests to send.
//! This module sends them and passes the outcomes back.
//!
//! Requests are started only inside [`Exchange::run`], so an application that stops reading events causes no further
//! work.

use core::num::NonZeroU16;
use std::sync::Arc;

use ahash::AHashMap;
use bytes::Bytes;
use rondo_wire::message::DataAnswer;
use rondo_wire::message::reply::Refusal;
use rondo_wire::node::NodeId;
use rondo_wire::now;
use rondo_wire::ring::ObjectKey;
use rondo_wire::watch::{FollowerFailure, Following};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::epoch_survey::survey;
use super::memory::{Permits, ValueMemory};
use super::requests::{self, EndedRequest};
use crate::client::Client;
use crate::error::{Error, wrong_kind};
use crate::options::Options;
use crate::outcome::{Get, Outcome};
use crate::routing::Routing;
use crate::session::{WatchReply, outcome_of};

/// The error for a keyspace that was dropped, or that the user may not read.
const UNKNOWN_KEYSPACE: Error = Error::Refused { refusal: Refusal::UnknownKeyspace, retry_after: None };

#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) client: Client,
    pub(crate) options: Options,
    /// The topology that the watch's or feed's state machine currently uses. Set it to `None` to have the topology
    /// passed to the state machine again.
    pub(crate) routing: Option<Arc<Routing>>,
    /// The error that has ended the watch.
    pub(crate) fatal: Option<Error>,
    /// An optional memory limit for received values that the application has not consumed yet.
    pub(crate) memory: Option<ValueMemory>,
    /// The memory reserved for received values until they are delivered to the application. Each permit stands for one
    /// byte of the `memory` limit.
    permits: Vec<Permits>,
    /// The channel on which finished requests report their outcomes. It can be unbounded because the watch's state
    /// machine limits the number of requests in flight.
    ended: (mpsc::UnboundedSender<EndedRequest>, mpsc::UnboundedReceiver<EndedRequest>),
    /// The most recent error of a request to each node.
    errors: AHashMap<NodeId, Error>,
    /// The number of the client's moves between sites that the state machine has followed.
    moves: u64,
}

impl Exchange {
    pub(crate) fn new(client: &Client, options: &Options) -> Exchange {
        Exchange {
            client: client.clone(),
            options: options.clone(),
            routing: None,
            fatal: options.check().map_err(Error::BadInput).err(),
            memory: None,
            permits: Vec::new(),
            ended: mpsc::unbounded_channel(),
            errors: AHashMap::new(),
            moves: client.pool().moves(),
        }
    }

    /// Returns true if the client has moved to another site. The replies of the old site are then dropped, and the
    /// caller must start its state machine over.
    pub(crate) fn take_move(&mut self) -> bool {
        let moves = self.client.pool().moves();
        if moves == self.moves {
            return false;
        }
        (self.moves, self.routing, self.ended) = (moves, None, mpsc::unbounded_channel());
        self.errors.clear();
        true
    }

    /// Checks whether the watch's or feed's state machine needs a new topology. If so, returns that topology and the
    /// keyspace's replication factor; otherwise `None`. The caller must pass both to the state machine, and then store
    /// the topology in `self.routing`.
    pub(crate) async fn new_routing(&mut self) -> Result<Option<(Arc<Routing>, u8)>, Error> {
        if self.routing.as_ref().is_some_and(|known| Arc::ptr_eq(known, &self.client.routing())) {
            return Ok(None);
        }
        let found = self.client.keyspace(&self.options).await.and_then(|_| {
            let routing = self.client.routing();
            let keyspace = routing.keyspace(&self.options.keyspace);
            Ok((keyspace.ok_or(UNKNOWN_KEYSPACE)?.replicas, routing))
        });
        let (copies, routing) = found.inspect_err(|error| self.end_if_unknown(error))?;
        self.errors.retain(|node, _| routing.node(*node).is_some());
        Ok(Some((routing, copies)))
    }

    /// Runs one round of I/O for `follower`, the state machine of a watch or feed. Sends its pending requests, and then
    /// waits until a request finishes or its timer fires. Call this only after taking all of its events.
    pub(crate) async fn run(&mut self, follower: &mut (impl Following + Send), now: now::Instant) {
        let Some(routing) = &self.routing else { return };
        self.permits.clear();
        for request in follower.take_requests(now) {
            let ended = (self.ended.0.clone(), self.memory.clone());
            requests::spawn(self.client.pool(), routing, request, self.options.timeout, ended);
        }
        let wake = follower.next_wake(now).map(|wake| self.instant_of(wake));
        let mut ended = tokio::select! {
            ended = self.ended.1.recv() => ended,
            () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => None,
            () = self.client.pool().moved(self.moves) => None,
        };
        while let Some(request) = ended {
            self.on_ended(request, follower);
            ended = self.ended.1.try_recv().ok();
        }
    }

    fn on_ended(
        &mut self,
        EndedRequest { id, node, is_read, outcome, permit }: EndedRequest,
        follower: &mut impl Following,
    ) {
        self.permits.extend(permit);
        match outcome {
            Ok(WatchReply::Changes(reply)) => follower.on_changes(id, &reply),
            Ok(WatchReply::Read(answer)) => drop(follower.on_read(id, *answer, self.now())),
            Err(error) => {
                // End the watch on "unknown keyspace" only if a long poll reported it. A read can also get that error
                // from a node whose topology is merely outdated.
                if !is_read {
                    self.end_if_unknown(&error);
                }
                let is_lasting = matches!(error, Error::Rejected { .. }) && !error.awaits_primary();
                let failure = if is_lasting { FollowerFailure::Lasting } else { FollowerFailure::Transient };
                self.errors.insert(node, error);
                follower.on_failure(id, failure, self.now());
            }
        }
    }

    fn end_if_unknown(&mut self, error: &Error) {
        if matches!(error, Error::Refused { refusal: Refusal::UnknownKeyspace, .. }) {
            self.fatal = Some(error.clone());
        }
    }

    /// Asks all members for their topology, and returns the latest epoch if most of them answer.
    pub(crate) fn survey(&self) -> impl Future<Output = Option<u64>> + Send + use<> {
        survey(Arc::clone(self.client.pool()))
    }

    /// Returns the error that explains why the watch or feed gets no usable replies from `node`. If members keep
    /// refusing the epoch, it also checks in the background whether the cluster is back at an earlier one.
    pub(crate) fn on_stalled(&self, node: NodeId) -> Error {
        if self.errors.values().any(|error| matches!(error, Error::Refused { refusal: Refusal::EpochTooOld, .. })) {
            tokio::spawn(self.survey());
        }
        // Without a recorded I/O error, the watch's state machine must have rejected the node's reply. It does that
        // only if the node's clock is behind.
        self.errors.get(&node).cloned().unwrap_or(Error::Refused { refusal: Refusal::ClockSkew, retry_after: None })
    }

    /// Returns the current time on the clock of the watch's state machine. That clock starts when the connection pool
    /// is created.
    pub(crate) fn now(&self) -> now::Instant {
        now::Instant::default() + self.client.pool().age(Instant::now())
    }

    pub(crate) fn instant_of(&self, time: now::Instant) -> Instant {
        self.client.pool().started_at + (time - now::Instant::default())
    }
}

/// Returns a function that gives a node's number of shards according to `routing`, or 1 if the number is unknown.
pub(crate) fn shards_in(routing: &Routing) -> impl Fn(NodeId) -> NonZeroU16 {
    |node| routing.node(node).and_then(|node| node.shards).unwrap_or(NonZeroU16::MIN)
}

/// Converts a read reply for a watched key into a `(key, get result)` pair. The returned key has no keyspace prefix.
pub(crate) fn state_of(key: &ObjectKey, answer: DataAnswer) -> Result<(Bytes, Get), Error> {
    match outcome_of(answer)?.with_context_of_absence() {
        Outcome::Get(get) => Ok((key.routed().slice_ref(key.key()), get)),
        Outcome::Written(_) | Outcome::Change(_) => Err(wrong_kind()),
    }
}
