//! The faults of a single node, and what each may cost a program.

use core::time::Duration;

use crate::costs::DiskStall;
use crate::fault::{DiskMode, Fault, Seat};
use crate::world::World;

const MILLI: Duration = Duration::from_millis(1);
/// The largest step of a clock.
pub(super) const CLOCK_STEP_MAX: Duration = Duration::from_secs(3 * 3600);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub enum NodeFault {
    Restart,
    Kill,
    Hang,
    /// The node reaches its clients but no peer.
    CutOff,
    NotHeard,
    NotHearing,
    LossyLinks,
    SlowReads,
    SlowSyncs,
    SlowDisk,
    HungReads,
    HungSyncs,
    HungDisk,
    FailingDisk,
    FullDisk,
    ClockAhead,
    ClockBehind,
}

impl NodeFault {
    /// Whether a write that was sent to the node may end as unknown. With the other faults the node's peers still get
    /// each write that it has begun.
    pub(super) fn loses_writes(self) -> bool {
        match self {
            NodeFault::Kill | NodeFault::Hang | NodeFault::CutOff | NodeFault::NotHeard | NodeFault::NotHearing => true,
            NodeFault::Restart
            | NodeFault::LossyLinks
            | NodeFault::SlowReads
            | NodeFault::SlowSyncs
            | NodeFault::SlowDisk
            | NodeFault::HungReads
            | NodeFault::HungSyncs
            | NodeFault::HungDisk
            | NodeFault::FailingDisk
            | NodeFault::FullDisk
            | NodeFault::ClockAhead
            | NodeFault::ClockBehind => false,
        }
    }

    /// Begins the fault at `node` now, and plans its end after `time`.
    pub(super) fn inflict(self, world: &mut World, node: Seat, time: Duration) {
        let (now, nodes) = (world.now(), vec![node]);
        let peers: Vec<Seat> = world.cluster.seats().filter(|seat| *seat != node).collect();
        let slow = *world.random.pick(&[MILLI * 30, MILLI * 150, MILLI * 400, MILLI * 900, MILLI * 2500]);
        let mut stall = |read_delay, log_delay| {
            world.hardware[node.0].stall = DiskStall { read_delay, log_delay, until: now + time };
            (Vec::new(), None)
        };
        let mode = |mode| (vec![Fault::Disk { node, mode }], Some(Fault::Disk { node, mode: DiskMode::Healthy }));
        let (faults, recovery) = match self {
            NodeFault::Restart => (vec![Fault::Stop { nodes: nodes.clone() }], Some(Fault::Start { nodes })),
            NodeFault::Kill => (vec![Fault::Crash { nodes: nodes.clone() }], Some(Fault::Start { nodes })),
            NodeFault::Hang => {
                let shards = 0..world.cluster.shards(node).get();
                (shards.map(|shard| Fault::Stall { node, shard, time }).collect(), None)
            }
            NodeFault::CutOff => (vec![Fault::Partition { left: nodes, right: peers }], Some(Fault::Reconnect)),
            NodeFault::NotHeard => {
                (peers.into_iter().map(|to| Fault::OneWay { from: node, to }).collect(), Some(Fault::Reconnect))
            }
            NodeFault::NotHearing => {
                (peers.into_iter().map(|from| Fault::OneWay { from, to: node }).collect(), Some(Fault::Reconnect))
            }
            NodeFault::LossyLinks => {
                world.network.lossy = Some(node);
                (Vec::new(), Some(Fault::Reconnect))
            }
            NodeFault::SlowReads => stall(slow, Duration::ZERO),
            NodeFault::SlowSyncs => stall(Duration::ZERO, slow),
            NodeFault::SlowDisk => stall(slow, slow),
            NodeFault::HungReads => stall(time, Duration::ZERO),
            NodeFault::HungSyncs => stall(Duration::ZERO, time),
            NodeFault::HungDisk => mode(DiskMode::Hung),
            NodeFault::FailingDisk => mode(DiskMode::Failing),
            NodeFault::FullDisk => mode(*world.random.pick(&[DiskMode::Full, DiskMode::FullUnseen])),
            NodeFault::ClockAhead | NodeFault::ClockBehind => {
                let step = *world.random.pick(&[MILLI * 2000, MILLI * 60_000, CLOCK_STEP_MAX]);
                let millis = step.as_millis() as i64 * if self == NodeFault::ClockAhead { 1 } else { -1 };
                (vec![Fault::ClockJump { node, millis }], Some(Fault::ClockJump { node, millis: -millis }))
            }
        };
        for fault in faults {
            world.plan_fault(now, fault);
        }
        if let Some(recovery) = recovery {
            world.plan_fault(now + time, recovery);
        }
    }
}
