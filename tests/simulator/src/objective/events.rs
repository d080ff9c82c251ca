//! The events during which the objective must hold, and the faults that make each.

use core::time::Duration;

use super::{MILLI, Run};
use crate::checkers::Violation;
use crate::fault::{Fault, Seat};
use crate::world::Occurrence;

/// The node that an event hits.
pub const FAULTY: Seat = Seat(2);

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Event {
    Steady,
    /// Each core stalls for 15 ms, 3 % of the time. A put is never hedged, so it waits for a stalled coordinator:
    /// only the P99 of gets is checked.
    Stalls,
    /// One disk takes 30 ms longer for each operation.
    SlowDisk,
    /// The same, for a program that always asks the first replica and never hedges, like a Redis client.
    SlowDiskPlainClient,
    /// One node hangs, and continues.
    Hang,
    /// One node loses its power, and starts again.
    Kill,
    /// One node stops cleanly, and starts again.
    Restart,
    /// One node starts with an empty disk, and is filled.
    Wipe,
    /// A sixteenth node joins, and gets its part of the keys.
    Join,
    /// All 16 shards of each node read their data for a backup or a scrub.
    Backup,
    /// A new epoch begins four times a second.
    Epochs,
    /// One node reaches its clients but no peer.
    CutOff,
    /// A second program has 3,000 gets in progress, on three nodes.
    Flood,
    /// The same over 48 connections, with a program that takes a fifth of the highest rate.
    WideFlood,
    /// The same with puts of new keys.
    PutFlood,
    /// A program puts as fast as it can, on three nodes of which one has a slower core.
    BulkLoad,
    /// A program puts faster than the disk of one of three nodes can sync.
    SickReplica,
    /// Gets come at twice the highest rate of three nodes, with a timeout of 200 ms.
    Overload,
    /// The same with puts of new keys.
    PutOverload,
    /// The same with gets and changes of registers.
    RegisterOverload,
    /// The disks of all three nodes take 6 ms longer for each operation, which makes each of them overdue.
    BusyDisks,
    /// A user floods at ten times its quota, while one of three nodes is killed and starts again.
    QuotaRestart,
    /// The same, while one link is broken, and then one node is cut off.
    QuotaPartition,
}

impl Event {
    /// The number of nodes, and how many of them join later. Saturating 15 nodes would take minutes to simulate.
    pub(super) fn nodes(self) -> (usize, usize) {
        match self {
            Event::Flood | Event::WideFlood | Event::PutFlood | Event::BulkLoad | Event::SickReplica => (3, 0),
            Event::Overload | Event::PutOverload | Event::RegisterOverload => (3, 0),
            Event::BusyDisks | Event::QuotaRestart | Event::QuotaPartition => (3, 0),
            Event::Join => (16, 1),
            _ => (15, 0),
        }
    }

    pub(super) fn shards(self) -> u16 {
        if matches!(self, Event::QuotaRestart | Event::QuotaPartition) { 2 } else { 1 }
    }

    /// How long after the fault a program may still send puts to the faulty node, which then fail.
    pub(super) fn unnoticed_for(self) -> Option<Duration> {
        match self {
            Event::Hang | Event::Kill | Event::Wipe => Some(MILLI * 60),
            // The node answers gets with its own copy at first, and stops starting puts after 100 ms of silence.
            Event::CutOff => Some(MILLI * 150),
            Event::SickReplica => Some(Duration::MAX),
            _ => None,
        }
    }
}

impl Run {
    /// Lets `event` happen, and runs the world for `time`. A fault that ends does so after two thirds of it.
    pub(super) fn inject(&mut self, event: Event, time: Duration) -> Result<(), Violation> {
        let (world, nodes) = (&mut self.world, vec![FAULTY]);
        let (now, lasts) = (world.now(), time * 2 / 3);
        let mut faults = Vec::new();
        match event {
            Event::Steady
            | Event::Flood
            | Event::WideFlood
            | Event::PutFlood
            | Event::Overload
            | Event::PutOverload
            | Event::RegisterOverload
            | Event::QuotaRestart
            | Event::QuotaPartition => {}
            Event::Stalls => {
                for node in world.cluster.seats() {
                    let stall = || Fault::Stall { node, shard: 0, time: MILLI * 15 };
                    let count = time.as_millis() / 500;
                    faults.extend((0..count).map(|_| (world.random.time(Duration::ZERO, time), stall())));
                }
            }
            Event::Backup => {
                for seat in world.cluster.seats() {
                    (0..16).for_each(|_| world.schedule.at(now, Occurrence::Background(seat, now + time)));
                }
            }
            Event::SlowDisk | Event::SlowDiskPlainClient => world.hardware[FAULTY.0].disk_delay = MILLI * 30,
            Event::BusyDisks => world.hardware.iter_mut().for_each(|hardware| hardware.disk_delay = MILLI * 6),
            Event::Hang => faults.push((Duration::ZERO, Fault::Stall { node: FAULTY, shard: 0, time: lasts })),
            Event::Kill => {
                faults
                    .extend([(Duration::ZERO, Fault::Crash { nodes: nodes.clone() }), (lasts, Fault::Start { nodes })]);
            }
            Event::Restart => {
                faults
                    .extend([(Duration::ZERO, Fault::Stop { nodes: nodes.clone() }), (lasts, Fault::Start { nodes })]);
            }
            Event::Wipe => {
                faults.extend([(Duration::ZERO, Fault::LoseDisk { node: FAULTY }), (time / 5, Fault::Start { nodes })]);
            }
            Event::Join => {
                faults.extend([(Duration::ZERO, Fault::Join { node: Seat(15) }), (time / 3, Fault::Rebalance)]);
            }
            Event::Epochs => {
                faults.extend((0..time.as_millis() as u32 / 250).map(|step| (MILLI * 250 * step, Fault::NewView)))
            }
            Event::CutOff => {
                let right = world.cluster.seats().filter(|seat| *seat != FAULTY).collect();
                faults.extend([(Duration::ZERO, Fault::Partition { left: nodes, right }), (lasts, Fault::Reconnect)]);
            }
            Event::BulkLoad => world.hardware[FAULTY.0].core_times = 3,
            Event::SickReplica => world.hardware[FAULTY.0].disk_delay = MILLI * 200,
        }
        faults.into_iter().for_each(|(after, fault)| world.plan_fault(now + after, fault));
        world.run(time, |_| false)
    }
}
