//! Checks that a keyspace that is dropped and created again does not return the data of its predecessor.
//!
//! A "visit" is a request through a random node that writes the visit's number to a key, or reads the key. The
//! simulation does not wait for its reply.

use core::time::Duration;
use std::collections::BTreeSet;

use rondo_protocol::ClientRequest;
use rondo_protocol::access::Principal;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Origin;
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};

use super::{Occurrence, ShardLife, World};
use crate::cluster::REPLICAS;
use crate::fault::{FaultKind, Seat};
use crate::random::Permille;
use crate::shard_event::ShardEvent;

const KEYSPACE: &str = "passing";
/// The number of keys: few, so that reads hit written keys.
const KEYS: usize = 4;
/// A fake shard index that marks replies to visits, which have no connection.
const HOME: u64 = u16::MAX as u64 - 1;
const VISIT_GAP_MAX: Duration = Duration::from_millis(50);

/// The visits to the keyspace, and when it was dropped and created again.
#[derive(Debug, Default)]
pub(crate) struct Passing {
    /// The start time of each visit and, for a write, the time of its acknowledgement.
    visits: Vec<(Instant, Option<Instant>)>,
    dropped: Instant,
    created: Instant,
    /// The last drop before a data directory was rolled back.
    undone_drop: Instant,
    /// The nodes that have lost data.
    losers: BTreeSet<Seat>,
}

impl Passing {
    pub(super) fn on_rollback(&mut self) {
        self.undone_drop = self.dropped;
    }

    pub(super) fn on_loss(&mut self, seat: Seat) {
        self.losers.insert(seat);
    }

    /// The time from which M8 covers the writes of former keyspaces. It needs an intact replica to undo a rollback.
    fn covered_from(&self) -> Instant {
        if self.losers.len() < 2 { Instant(0) } else { self.undone_drop }
    }
}

impl World {
    /// Whether the keyspace currently exists.
    pub(crate) fn has_passing(&self) -> bool {
        has_passing(self.cluster.latest())
    }

    /// Drops the keyspace if it exists, and creates it otherwise.
    pub(crate) fn renew_keyspace(&mut self) {
        self.request(match self.has_passing() {
            true => TopologyChange::DropKeyspace { name: KEYSPACE.to_owned() },
            false => TopologyChange::CreateKeyspace(Keyspace::new(KEYSPACE, REPLICAS, ConflictPolicy::Lww)),
        });
    }

    /// Records whether the change from the topology `before` dropped or created the keyspace.
    pub(super) fn note_passing(&mut self, before: &Topology) {
        let (now, passing) = (self.schedule.now(), &mut self.passing);
        match (has_passing(before), has_passing(self.cluster.latest())) {
            (true, false) => passing.dropped = now,
            (false, true) => {
                passing.created = now;
                if passing.visits.iter().any(|(_, stored)| stored.is_some()) {
                    self.coverage.met(FaultKind::NewKeyspace);
                }
            }
            (true, true) | (false, false) => {}
        }
    }

    /// Schedules the next visit, as long as faults are active.
    pub(super) fn expect_visit(&mut self) {
        if self.faults_on && self.profile.steps.has(&[FaultKind::NewKeyspace]) {
            let gap = self.random.time(Duration::from_millis(1), VISIT_GAP_MAX);
            self.schedule.after(gap, Occurrence::Visit);
        }
    }

    /// Writes or reads a random key through a random node.
    pub(super) fn take_visit(&mut self) {
        let seat = Seat(self.random.index(self.cluster.nodes()));
        let (key, writes) = (self.random.index(KEYS), self.random.happens(Permille(500)));
        self.visit(seat, key, writes);
        self.expect_visit();
    }

    /// Writes or reads every key through every node.
    pub(crate) fn visit_all(&mut self, writes: bool) {
        for seat in self.cluster.seats() {
            (0..KEYS).for_each(|key| self.visit(seat, key, writes));
        }
    }

    fn visit(&mut self, seat: Seat, key: usize, writes: bool) {
        let (now, number) = (self.now(), self.passing.visits.len());
        self.passing.visits.push((now, None));
        let key = ObjectKey::new(KEYSPACE.as_bytes(), format!("k{key}").as_bytes()).expect("a short name");
        let (life, shard) = (self.nodes[seat.0].life, self.cluster.owning_shard(seat, &key));
        let request = match writes {
            true => {
                let (context, value) = (Default::default(), number.to_string().into());
                DataRequest::Put { key, options: RequestOptions::default(), context, value }
            }
            // With R = 1, any node that still has an old version returns it.
            false => {
                DataRequest::Get { key, options: RequestOptions { level: Level::One, ..RequestOptions::default() } }
            }
        };
        let arrived = self.nodes[seat.0].now(now).instant;
        let (to, principal) = (ShardLife { seat, life, shard }, Principal::Anonymous);
        let request = ClientRequest { origin: Origin(number as u64, HOME), principal, arrived, request };
        self.schedule.after(Duration::ZERO, Occurrence::Shard(to, ShardEvent::Request(request)));
    }

    /// Takes a reply that leaves a node. Returns false if it does not belong to a visit.
    pub(super) fn answer_visit(&mut self, origin: Origin, reply: &DataReply) -> bool {
        if origin.1 != HOME {
            return false;
        }
        let (now, covered_from) = (self.schedule.now(), self.passing.covered_from());
        let Passing { visits, dropped, created, .. } = &mut self.passing;
        let visit = &mut visits[origin.0 as usize];
        match reply {
            DataReply::Stored { .. } => visit.1 = Some(now),
            // Check only reads that began after the re-creation. Before it, some nodes may not yet know of the drop.
            DataReply::Found { object, .. } if *dropped < *created && *created < visit.0 => {
                let numbers = object
                    .siblings()
                    .filter_map(|sibling| core::str::from_utf8(sibling.kind.value()?).ok()?.parse().ok());
                let is_former =
                    |number: &usize| visits[*number].1.is_some_and(|stored| (covered_from..*dropped).contains(&stored));
                if let Some(former) = numbers.into_iter().find(is_former) {
                    let what = format!("visit {} found what visit {former} has left in a former keyspace", origin.0);
                    self.broken("passing", what);
                }
            }
            _ => {}
        }
        true
    }
}

fn has_passing(topology: &Topology) -> bool {
    topology.keyspaces.iter().any(|keyspace| keyspace.name == KEYSPACE)
}
