//! The limits of a piece of work, derived from the copies that the replicas lack when it begins.
//!
//! | The work concerns | Which is |
//! |---|---|
//! | bytes | each lacking copy, once. The store reads it, and a link carries it |
//! | names | those of the keys with a lacking copy, as often as [`Budget::reads_of_name`] says. In a comparison, all |
//!
//! The limits are multiples of these, plus some pages for what is in flight at each interruption.
//!
//! Pages are limited by their number, and their objects by bytes. A simulated page has one to four names instead of 512,
//! so the bytes of its header would outweigh those of the objects.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rondo_protocol::limits::{CLOCK_LEAD_MAX, PULLS_MAX};
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::ReplicaGroup;

use super::WorkKind;
use crate::checkers::shortcuts::includes;
use crate::coverage::WorkShares;
use crate::fault::Seat;
use crate::history::Key;
use crate::node::true_time;
use crate::simulation::held;
use crate::world::World;

/// The work ends within this multiple of the time to read and then send what it concerns, plus [`TIME_SPARE`].
const TIME_TIMES: u32 = 3;
const TIME_SPARE: Duration = Duration::from_secs(30);
/// All stores together read for at most this multiple of the time that the concerned names and bytes take.
const READ_TIMES: u32 = 2;
/// The objects and records of all pages together have at most this share of the concerned bytes, in percent.
const SENT_PERCENT: usize = 150;
/// The bytes of key and header beside an object, in a run or in a message.
const RECORD_BYTES: usize = 100;
/// The bytes for each steady write, which two replicas may have to fetch.
const SENT_SPARE_A_WRITE: usize = 300;
/// The size to which a low ceiling shrinks the pages of a fill.
const PAGE_BYTES_MIN: usize = 4096;
/// The pages for each second, which covers the steady writes and the empty answers of periodic pulls.
const PAGES_SPARE_A_SECOND: usize = 1;
/// The pages for the beginning and for each interruption, after which each of 24 pairs is pulled twice.
const PAGES_SPARE: usize = 48;

/// The time, reads and bytes that the cluster has used.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) time: Duration,
    pub(super) read: Duration,
    pub(super) sent: usize,
    pub(super) pages: usize,
    pub(super) writes: usize,
    pub(super) interruptions: u64,
}

pub(super) struct Budget {
    kind: WorkKind,
    /// The latest object of each key at the beginning, and the nodes that held it.
    objects: BTreeMap<Key, (EncodedObject, Vec<Seat>)>,
    /// The replicas of each key in all rings since then.
    replicas: BTreeMap<Key, BTreeSet<Seat>>,
    epoch: u64,
    names: usize,
    bytes: usize,
}

impl Usage {
    /// The totals of the run so far.
    pub(super) fn of(world: &World) -> Usage {
        let (time, size) = (world.now() - Instant(0), &world.coverage.size);
        let (pages, writes) = (size.pages, world.history.iter().count());
        Usage { time, read: size.read_time, sent: size.page_bytes, pages, writes, interruptions: size.interruptions }
    }

    pub(super) fn since(self, before: Usage) -> Usage {
        Usage {
            time: self.time - before.time,
            read: self.read - before.read,
            sent: self.sent - before.sent,
            pages: self.pages - before.pages,
            writes: self.writes - before.writes,
            interruptions: self.interruptions - before.interruptions,
        }
    }
}

impl Budget {
    pub(super) fn new(kind: WorkKind, world: &mut World) -> Budget {
        let mut objects = BTreeMap::new();
        for key in world.history.keys() {
            let (seats, name) = (world.cluster.seats(), key.object_key());
            let copies: Vec<_> = seats.filter_map(|seat| Some((seat, held(world, seat, &name).1?))).collect();
            let Some((_, latest)) = copies.iter().max_by_key(|(_, object)| object.latest()) else { continue };
            let holders = copies.iter().filter(|(_, object)| object == latest).map(|(seat, _)| *seat).collect();
            objects.insert(key, (latest.clone(), holders));
        }
        let mut budget = Budget { kind, objects, replicas: BTreeMap::new(), epoch: 0, names: 0, bytes: 0 };
        budget.follow_ring(world);
        budget
    }

    /// Adds the copies that the replicas of a new epoch lack.
    pub(super) fn follow_ring(&mut self, world: &World) {
        let view = world.cluster.latest_view();
        if core::mem::replace(&mut self.epoch, view.epoch) == view.epoch {
            return;
        }
        (self.names, self.bytes) = (0, 0);
        for (key, (object, holders)) in &self.objects {
            let Some((_, copies)) = view.place(key.keyspace().as_bytes()) else { continue };
            let placement = view.placement(ReplicaGroup { vnode: view.ring.vnode(key.object_key().token()), copies });
            let replicas = self.replicas.entry(*key).or_default();
            replicas.extend(placement.replicas().map(|node| world.cluster.seat(node)));
            let lacking = replicas.iter().filter(|seat| !holders.contains(seat)).count();
            self.bytes += lacking * (object.bytes().len() + RECORD_BYTES);
            if 0 < lacking || self.kind == WorkKind::Comparison {
                self.names += Budget::reads_of_name(self.kind, replicas.len());
            }
        }
    }

    /// How often the name of a concerned key with this many replicas has to be read.
    fn reads_of_name(kind: WorkKind, replicas: usize) -> usize {
        match kind {
            // The node and each other replica read it, for each other replica.
            WorkKind::Comparison => 2 * (replicas - 1),
            // Each replica lists its changes for each other one.
            WorkKind::Pull | WorkKind::Sweep | WorkKind::Start => replicas * (replicas - 1),
            // The holder finds, sends and removes it.
            WorkKind::Hints => 3 * replicas,
            WorkKind::Fill | WorkKind::Move | WorkKind::Copies => replicas,
        }
    }

    /// Fails with the limit that `used` exceeds.
    pub(super) fn check(&self, used: Usage, world: &World) -> Result<(), String> {
        let limits = self.limits(used, world);
        let exceeded = match () {
            () if limits.read < used.read => "reads too much",
            () if limits.sent < used.sent => "sends too much",
            () if limits.pages < used.pages => "sends too many pages",
            () if limits.time < used.time => "does not end",
            () => return Ok(()),
        };
        let show = |Usage { time, read, sent, pages, .. }| {
            format!("{time:.0?}, {read:.0?} of reading, {sent} bytes sent in {pages} pages")
        };
        let (names, bytes, used, limits) = (self.names, self.bytes, show(used), show(limits));
        Err(format!("{exceeded}: {used}. For {names} names and {bytes} bytes the limits are {limits}"))
    }

    pub(super) fn shares(&self, used: Usage, world: &World) -> WorkShares {
        let limits = self.limits(used, world);
        let percent = |used: u128, limit: u128| (used * 100 / limit.max(1)) as u64;
        WorkShares {
            time: percent(used.time.as_millis(), limits.time.as_millis()),
            read: percent(used.read.as_millis(), limits.read.as_millis()),
            sent: percent(used.sent as u128, limits.sent as u128),
            pages: percent(used.pages as u128, limits.pages as u128),
            ..WorkShares::default()
        }
    }

    fn limits(&self, used: Usage, world: &World) -> Usage {
        let (cost, ceiling) = (world.store_cost, world.profile.fill_bytes_a_second);
        let rate = world.network.bytes_a_second().map_or(ceiling, |link| link.min(ceiling));
        let (reading, sending) =
            (cost.time(self.names, self.bytes), Duration::from_millis(self.bytes as u64 * 1000 / rate));
        let pages = PULLS_MAX * (2 + used.interruptions as usize);
        let (spare_names, spare_bytes) =
            world.profile.page.map_or((0, 0), |page| (page.names * pages, page.bytes * pages));
        let concerned_pages =
            world.profile.page.map_or(0, |page| self.names / page.names + self.bytes / page.bytes.min(PAGE_BYTES_MIN));
        let spare_pages =
            PAGES_SPARE * (1 + used.interruptions as usize) + PAGES_SPARE_A_SECOND * used.time.as_secs() as usize;
        Usage {
            time: (reading + sending) * TIME_TIMES + TIME_SPARE,
            read: reading * READ_TIMES + cost.time(spare_names, spare_bytes),
            sent: self.bytes * SENT_PERCENT / 100 + spare_bytes + SENT_SPARE_A_WRITE * used.writes,
            pages: concerned_pages + spare_pages,
            ..used
        }
    }

    pub(super) fn has_future_objects(&self, world: &World) -> bool {
        self.objects.values().any(|(object, _)| is_in_future(object, world))
    }

    /// Fails if a replica lacks a value that a node held at the beginning. A value from the future may be lacking.
    pub(super) fn check_delivery(&self, world: &mut World) -> Result<(), String> {
        for (key, (object, _)) in self.objects.iter().filter(|(_, (object, _))| !object.is_deleted()) {
            for seat in world.cluster.replicas(*key) {
                let copy = held(world, seat, &key.object_key()).1;
                if !is_in_future(object, world) && copy.is_none_or(|copy| !includes(&copy, object, key.policy())) {
                    return Err(format!("leaves {seat} without {key}"));
                }
            }
        }
        Ok(())
    }
}

fn is_in_future(object: &EncodedObject, world: &World) -> bool {
    world.now() + CLOCK_LEAD_MAX < true_time(object.latest())
}
