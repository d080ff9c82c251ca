//! Performs the I/O for a follower (the protocol's state machine for a watch or feed): sends its requests and reports
//! their outcomes to it.
//!
//! Requests are started only inside [`Exchange::run`], so a program that stops reading events causes no further work.

use core::num::NonZeroU16;
use std::sync::Arc;

use ahash::AHashMap;
use bytes::Bytes;
use rondo_protocol::node::NodeId;
use rondo_protocol::now;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::watch::{FollowerFailure, Following};
use rondo_protocol::wire::DataAnswer;
use rondo_protocol::wire::reply::Refusal;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::memory::{Permits, ValueMemory};
use super::requests::{self, EndedRequest};
use crate::client::{Client, wrong_kind};
use crate::error::Error;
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
    /// The topology that was last passed to the state machine of the watch or feed. `None` means that the topology must
    /// be passed to it again.
    pub(crate) routing: Option<Arc<Routing>>,
    /// The error that has ended the watch.
    pub(crate) fatal: Option<Error>,
    /// An optional semaphore that limits the bytes of received values that the program has not consumed yet.
    pub(crate) memory: Option<ValueMemory>,
    /// The permits held from the `memory` semaphore, one per byte, for received values that have not been delivered to
    /// the program yet.
    permits: Vec<Permits>,
    /// The channel on which finished requests report their outcomes. It can be unbounded because the watch's state
    /// machine limits the number of requests in flight.
    ended: (mpsc::UnboundedSender<EndedRequest>, mpsc::UnboundedReceiver<EndedRequest>),
    /// The most recent error of a request to each node.
    errors: AHashMap<NodeId, Error>,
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
        }
    }

    /// Returns the client's topology and the keyspace's replica count (N) for the state machine of the watch or feed.
    /// Returns `None` if the state machine already has that topology. The caller must pass both values to the state
    /// machine, and then store the topology in `self.routing`.
    pub(crate) async fn new_routing(&mut self) -> Result<Option<(Arc<Routing>, u8)>, Error> {
        if self.routing.as_ref().is_some_and(|known| Arc::ptr_eq(known, &self.client.routing())) {
            return Ok(None);
        }
        let found = self.client.keyspace(&self.options).await.and_then(|_| {
            let routing = self.client.routing();
            let keyspace = routing.keyspaces().iter().find(|known| known.name.as_bytes() == self.options.keyspace);
            Ok((keyspace.ok_or(UNKNOWN_KEYSPACE)?.replicas, routing))
        });
        let (copies, routing) = found.inspect_err(|error| self.end_if_unknown(error))?;
        self.errors.retain(|node, _| routing.node(*node).is_some());
        Ok(Some((routing, copies)))
    }

    /// Runs one round of I/O for `follower`, the state machine of a watch or feed. Sends the requests that it has
    /// prepared, and then waits until a request finishes or the state machine's timer fires. `follower` must have no
    /// undelivered events.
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
                // Trust "unknown keyspace" only from a `CHANGES` request. A read can also get that error from a node
                // whose topology is older than the client's.
                if !is_read {
                    self.end_if_unknown(&error);
                }
                let is_lasting = matches!(error, Error::Rejected { .. });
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

    /// Returns the error that explains why the watch or feed gets no usable replies from `node`.
    pub(crate) fn error_at(&self, node: NodeId) -> Error {
        // If no error is recorded, the follower itself failed the read, which it does only when the node's clock is
        // behind.
        self.errors.get(&node).cloned().unwrap_or(Error::Refused { refusal: Refusal::ClockSkew, retry_after: None })
    }

    /// Returns the current time as the watch's state machine counts it: from the creation of the connection pool.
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

/// Converts the reply to a watch's read into the key, without its keyspace, and a get result.
pub(crate) fn state_of(key: &ObjectKey, answer: DataAnswer) -> Result<(Bytes, Get), Error> {
    match outcome_of(answer)? {
        Outcome::Get(get) => Ok((key.routed().slice_ref(key.key()), get)),
        Outcome::Written(_) | Outcome::Change(_) => Err(wrong_kind()),
    }
}
