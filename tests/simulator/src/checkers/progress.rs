//! Checks that a piece of background work ends during steady writes, and costs no more than what it concerns.
//!
//! The checker runs the world from the command or the start of a node until the cluster is at rest. Meanwhile a client
//! writes, and a brief fault may recur. `budget` derives the limits from what the replicas lack. The checker fails if:
//!
//! 1. The work exceeds its limit for time, for reading or for sending, or is given up.
//! 2. The cluster is at rest, and a replica still lacks an object.
//! 3. A node takes its clock for wrong, or suspects a peer, without such a fault.
//! 4. Fewer than half of the writes are acknowledged.
//! 5. A fill ends because a node pauses briefly. It continues at its token, but its group must then be compared.

mod budget;

use core::time::Duration;

use rondo_protocol::limits::LINK_PAUSE_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::probe::{Probe, is_reached};
use rondo_protocol::trouble::Trouble;
use rondo_protocol::wire::request::Level;

use super::Violation;
use crate::client::PlannedRequest;
use crate::coverage::WorkShares;
use crate::fault::{Fault, Seat};
use crate::history::{Key, Kind};
use crate::shard::SimShard;
use crate::world::{CONNECT_TIME_MAX, World};
use budget::{Budget, Usage};

/// The client that loads keys and writes steadily. Scenarios name the others.
pub const WRITER: usize = 0;
/// The time between two checks, and the least between two steady writes.
const CHECK_GAP: Duration = Duration::from_secs(1);
/// A store can read this many names between two steady writes. Routine pulls read four for each write, so a faster writer
/// would overload it. A shard of `docs/capacity.md` can read 1,200.
const NAMES_A_WRITE: usize = 24;
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The writer overwrites one key in this many, so that most objects keep their size.
const WRITTEN_EVERY: usize = 4;
/// The time for a node to start, or to join with an empty directory.
const START_TIME_MAX: Duration = Duration::from_secs(10);
/// The work has ended when the cluster has been at rest for this long. Each command has an effect by then.
const REST_TIME: Duration = Duration::from_secs(4);
/// The duration of a recurring partition. It is long enough to break the links.
const PARTITION_TIME: Duration = Duration::from_secs(4);
/// The time after a partition until the links are back: a dial that began during it times out, and the next one
/// follows a pause.
const RELINK_TIME: Duration = CONNECT_TIME_MAX.saturating_add(LINK_PAUSE_MAX);

/// The kinds of background work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WorkKind {
    /// One node compares all its keys with the other replicas.
    Comparison,
    /// A replica catches up on the writes that it has missed.
    Pull,
    Hints,
    /// A node with an empty directory gets its keys back.
    Fill,
    Move,
    /// A change of N.
    Copies,
    /// Tombstones are purged, which needs all replicas to be in sync.
    Sweep,
    /// A node that has missed nothing starts.
    Start,
}

/// The scenario step `progress KIND [every TIME FAULT]`.
#[derive(Clone, Debug)]
pub struct ProgressStep {
    kind: WorkKind,
    interruption: Option<(Duration, Fault)>,
}

/// Keeps a slow writer out of step with a recurring fault, which may rightly fail each write that it meets.
#[derive(Default)]
struct WriteMix {
    /// The writes between faults, less those during one.
    surplus: usize,
}

impl WriteMix {
    /// Counts a write, or returns false if it must wait, because more than half of all would meet a fault.
    fn admit(&mut self, meets_fault: bool) -> bool {
        let surplus = if meets_fault { self.surplus.checked_sub(1) } else { Some(self.surplus + 1) };
        surplus.inspect(|surplus| self.surplus = *surplus).is_some()
    }
}

impl WorkKind {
    pub const ALL: [WorkKind; 8] = {
        use WorkKind::{Comparison, Copies, Fill, Hints, Move, Pull, Start, Sweep};
        [Comparison, Pull, Hints, Fill, Move, Copies, Sweep, Start]
    };

    pub fn name(self) -> &'static str {
        match self {
            WorkKind::Comparison => "comparison",
            WorkKind::Pull => "pull",
            WorkKind::Hints => "hints",
            WorkKind::Fill => "fill",
            WorkKind::Move => "move",
            WorkKind::Copies => "copies",
            WorkKind::Sweep => "sweep",
            WorkKind::Start => "start",
        }
    }
}

impl ProgressStep {
    /// Reads the words after `progress`.
    pub fn parse(words: &[&str]) -> Result<ProgressStep, String> {
        let (name, interruption) = match words {
            [name] => (name, None),
            [name, "every", gap, fault @ ..] => (name, Some((crate::fault::time(gap)?, Fault::parse(fault)?))),
            _ => return Err("progress wants: KIND, or KIND every TIME FAULT".into()),
        };
        let kind = WorkKind::ALL.into_iter().find(|kind| kind.name() == *name);
        Ok(ProgressStep { kind: kind.ok_or_else(|| format!("not a kind of work: {name}"))?, interruption })
    }

    /// Runs the world until the work has ended.
    pub fn check(&self, world: &mut World) -> Result<(), Violation> {
        let (before, rings, operations) = (Usage::of(world), world.ring_changes.len(), world.history.iter().count());
        let serves = |world: &World, seat: &Seat| world.nodes[seat.0].serving().is_some();
        world.run(START_TIME_MAX, |world| world.cluster.members().iter().all(|seat| serves(world, seat)))?;
        let (mut budget, keys, suspected) = (Budget::new(self.kind, world), written_keys(world), suspicions(world));
        let had_failed_fill = is_reached(Probe::FillResumed);
        let (started, mut worked) = (world.now(), Usage::of(world).time);
        let used = |world: &World, worked| Usage { time: worked, ..Usage::of(world) }.since(before);
        let (mut interrupted, mut next_write, mut mix) = (started, started, WriteMix::default());
        while Usage::of(world).time - worked < REST_TIME {
            let meets_fault = self.due_fault(interrupted, world.now()).is_some()
                || started < interrupted && world.now() < interrupted + self.outage();
            if next_write <= world.now() && mix.admit(meets_fault) {
                next_write = world.now() + world.store_cost.time(NAMES_A_WRITE, 0);
                write(world, &keys);
            }
            self.interrupt_if_due(world, &mut interrupted);
            world.run(CHECK_GAP, |_| false)?;
            self.check_health(world, suspected)?;
            budget.follow_ring(world);
            // Repair does not rest while it refuses an object.
            let has_ended = match budget.has_future_objects(world) {
                true => budget.check_delivery(world).is_ok(),
                false => self.is_at_rest(world, rings),
            };
            if !has_ended {
                worked = Usage::of(world).time;
            }
            budget.check(used(world, worked), world).map_err(|what| self.broken(&what, world))?;
        }
        if matches!(self.interruption, Some((_, Fault::Stall { .. })))
            && !had_failed_fill
            && is_reached(Probe::FillResumed)
        {
            return Err(self.broken("gives up a fill for a brief pause", world));
        }
        let used = used(world, worked);
        budget.check_delivery(world).map_err(|what| self.broken(&what, world))?;
        world.run(WRITE_TIMEOUT, |world| world.clients[WRITER].is_idle())?;
        let writes = || world.history.iter().skip(operations).filter(|(_, operation)| operation.client == WRITER);
        let (all, done) = (writes().count(), writes().filter(|(_, operation)| operation.is_done()).count());
        if done * 2 < all {
            return Err(self.broken(&format!("lets only {done} of {all} writes succeed"), world));
        }
        let shares = WorkShares { count: 1, longest: used.time, ..budget.shares(used, world) };
        world.coverage.size.count_work(self.kind.name(), shares);
        Ok(())
    }

    /// The time from the start of an interruption during which it may fail writes.
    fn outage(&self) -> Duration {
        let breaks_links = matches!(self.interruption, Some((_, Fault::Partition { .. })));
        if breaks_links { PARTITION_TIME + RELINK_TIME } else { PARTITION_TIME }
    }

    fn due_fault(&self, last: Instant, now: Instant) -> Option<&Fault> {
        self.interruption.as_ref().filter(|(gap, _)| last + *gap <= now).map(|(_, fault)| fault)
    }

    fn interrupt_if_due(&self, world: &mut World, last: &mut Instant) {
        let Some(fault) = self.due_fault(*last, world.now()) else { return };
        *last = world.now();
        world.coverage.size.interruptions += 1;
        world.plan_fault(*last, fault.clone());
        world.plan_fault(*last + PARTITION_TIME, Fault::Reconnect);
    }

    fn check_health(&self, world: &World, suspected: u64) -> Result<(), Violation> {
        for node in world.nodes.iter().filter(|_| world.profile.clock_jump.is_zero()) {
            let is_off = |shard: &SimShard| shard.core().troubles(node.now(world.now())).contains(Trouble::ClockApart);
            if node.shards().iter().any(is_off) {
                return Err(self.broken(&format!("makes {} take its clock for wrong", node.seat), world));
            }
        }
        if world.shards().any(|shard| 0 < shard.core().stats().comparisons_missed) {
            return Err(self.broken("is given up", world));
        }
        let may_be_silent = self.interruption.as_ref().is_some_and(|(_, fault)| *fault != Fault::NewView);
        match suspected < suspicions(world) && !may_be_silent {
            true => Err(self.broken("makes a healthy node look dead", world)),
            false => Ok(()),
        }
    }

    /// `rings` is the number of ring changes before the work.
    fn is_at_rest(&self, world: &World, rings: usize) -> bool {
        let has_effect = match self.kind {
            WorkKind::Move | WorkKind::Copies => rings < world.ring_changes.len(),
            WorkKind::Sweep => world.shards().all(|shard| shard.driver.dead_objects() == 0),
            WorkKind::Comparison | WorkKind::Pull | WorkKind::Hints | WorkKind::Fill | WorkKind::Start => true,
        };
        let is_idle = |shard: &SimShard| {
            let stats = shard.core().stats();
            let left = stats.vnodes_wounded + stats.pairs_behind + stats.pairs_asked + stats.hint_bytes;
            left == 0
                && shard.core().foreign_keys().is_some_and(|foreign| foreign.former_groups == 0)
                && !shard.reads.is_reading()
        };
        has_effect && world.cluster.latest().steps_left() == 0 && world.shards().all(is_idle)
    }

    fn broken(&self, what: &str, world: &World) -> Violation {
        let failed: u64 = world.shards().map(|shard| shard.core().stats().pulls_failed).sum();
        Violation::new("progress", format!("the work `{}` {what}; {failed} pulls have failed", self.kind.name()))
    }
}

/// The keys that the writer overwrites.
fn written_keys(world: &World) -> Vec<Key> {
    world.history.keys().into_iter().filter(|key| key.lww).step_by(WRITTEN_EVERY).collect()
}

/// Sends a put of one of `keys` to one of its replicas, unless the previous one is still in progress.
fn write(world: &mut World, keys: &[Key]) {
    if keys.is_empty() || !world.clients[WRITER].is_idle() {
        return;
    }
    let key = *world.random.pick(keys);
    // The replicas take turns. By chance, most of a few puts could go to one that refuses them for its clock.
    let mut replicas = world.cluster.replicas(key);
    replicas.sort_unstable();
    let seat = replicas[world.history.iter().count() % replicas.len()];
    let (items, shard) =
        (vec![(key, Kind::Put { value_bytes: 16 })], world.cluster.owning_shard(seat, &key.object_key()));
    let (level, timeout, target) = (Level::Default, WRITE_TIMEOUT, (seat, shard.0));
    world.ask(WRITER, PlannedRequest { items, level, is_sloppy: false, timeout, ttl: None, informed: false, target });
}

fn suspicions(world: &World) -> u64 {
    world.shards().map(|shard| shard.driver.links().suspicions()).sum()
}
