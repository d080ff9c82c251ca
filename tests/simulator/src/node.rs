//! A machine and the lives of the process on it.
//!
//! What outlives a power cut is here in plain sight: the disks, the sorted stores, and the identity with its incarnation
//! and clean mark. Everything else is [`NodeState`] and gone when the power is.

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use rondo_protocol::causality::{ActorId, Hlc, Incarnation};
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::planted::{self, Planted};
use rondo_protocol::topology::DurableState;
use rondo_storage::catalogue::MemoryHome;
use rondo_storage::{Recovered, StorageError};

use crate::cluster::{first_address, first_disk};
use crate::disk::{SimDisk, Work};
use crate::fault::Seat;
use crate::network::Life;
use crate::shard::SimShard;
use crate::store::SharedStore;
use crate::world::{Connection, ShardEvent};

/// The Unix time at which every simulation begins, in milliseconds.
const EPOCH_MILLIS: u64 = 1_790_000_000_000;

pub struct Node {
    pub seat: Seat,
    pub id: NodeId,
    /// How many shards it has.
    pub shards: NonZeroU16,
    pub life: u64,
    pub state: NodeState,
    pub disks: Vec<SimDisk>,
    /// Each shard's sorted store.
    pub sorted: Vec<SharedStore>,
    pub catalogues: Vec<MemoryHome>,
    /// When its present life began: what the process shows is counted from there, so no two nodes show the same.
    began: Instant,
    /// How far its wall clock is off, in milliseconds.
    pub clock_off_millis: i64,
    /// Until when each core stands still.
    pub stalled: Vec<Instant>,
    /// What each core that stands still has to do then, in order.
    pub(crate) waiting: Vec<VecDeque<ShardEvent>>,
    /// When each core's next tick is planned.
    pub ticks: Vec<Option<Instant>>,
    /// When each core last told the first one how it is.
    pub parts_told: Vec<Instant>,
    /// When each store worker's next step is planned.
    pub store_steps: Vec<Option<Instant>>,
    /// Connections of clients, by number.
    pub connections: BTreeMap<u64, Connection>,
    /// Where its peers reach it.
    pub address: String,
    pub disk: u64,
    /// What it keeps of what the cluster has agreed on.
    pub durable_state: Option<DurableState>,
    /// The same, as it is being written.
    pub keeping: Option<DurableState>,
    /// When it next asks to become a member.
    pub knocks_at: Instant,
    /// It was a member, and is none any more.
    pub has_left: bool,
    /// Of its directory, as somebody has made it.
    copy: Option<Copy>,
    identity: Identity,
    dealt: u16,
}

/// A shard that finds out what it holds.
pub type Recovery = Work<Result<Recovered, StorageError>>;

/// What runs on a machine.
pub enum NodeState {
    Down,
    /// The shards are finding out what they hold.
    Recovering {
        recoveries: Vec<Recovery>,
        /// The shards that know already.
        ready: Vec<Option<SimShard>>,
    },
    Serving {
        shards: Vec<SimShard>,
        /// Is it on its way down, in good order?
        stopping: bool,
    },
}

/// What a directory held once.
#[derive(Clone)]
struct Copy {
    disks: Vec<SimDisk>,
    sorted: Vec<SharedStore>,
    catalogues: Vec<MemoryHome>,
    durable_state: Option<DurableState>,
}

/// The durable identity, as the data directory keeps it.
#[derive(Clone, Copy, Debug, Default)]
struct Identity {
    incarnation: u32,
    is_clean: bool,
}

impl Node {
    /// A machine that never ran.
    pub fn new(seat: Seat, shards: NonZeroU16, disks: Vec<SimDisk>) -> Node {
        let count = usize::from(shards.get());
        Node {
            seat,
            id: NodeId::of_name(&seat.to_string()),
            shards,
            life: 0,
            state: NodeState::Down,
            disks,
            sorted: vec![(); count].into_iter().map(|()| SharedStore::default()).collect(),
            catalogues: (0..count).map(|_| MemoryHome::default()).collect(),
            began: Instant(0),
            clock_off_millis: 0,
            stalled: vec![Instant(0); count],
            waiting: vec![VecDeque::new(); count],
            ticks: vec![None; count],
            parts_told: vec![Instant(0); count],
            store_steps: vec![None; count],
            connections: BTreeMap::new(),
            address: first_address(seat),
            disk: first_disk(seat),
            durable_state: None,
            keeping: None,
            knocks_at: Instant(0),
            has_left: false,
            copy: None,
            identity: Identity::default(),
            dealt: 0,
        }
    }

    /// What time it is here, when it is `world` in the simulation.
    pub fn now(&self, world: Instant) -> Now {
        let epoch = Duration::from_millis(EPOCH_MILLIS.saturating_add_signed(self.clock_off_millis));
        Now { instant: Instant(world.0 - self.began.0), wall: Hlc::from_unix(epoch + Duration::from_nanos(world.0)) }
    }

    /// Its life, if it serves.
    pub fn serving(&self) -> Life {
        match &self.state {
            NodeState::Serving { .. } => Some(self.life),
            NodeState::Down | NodeState::Recovering { .. } => None,
        }
    }

    pub fn is_down(&self) -> bool {
        matches!(self.state, NodeState::Down)
    }

    /// Its shards, if it serves.
    pub fn shards_mut(&mut self) -> &mut [SimShard] {
        match &mut self.state {
            NodeState::Serving { shards, .. } => shards,
            NodeState::Down | NodeState::Recovering { .. } => &mut [],
        }
    }

    /// Its shards, if it serves.
    pub fn shards(&self) -> &[SimShard] {
        match &self.state {
            NodeState::Serving { shards, .. } => shards,
            NodeState::Down | NodeState::Recovering { .. } => &[],
        }
    }

    /// A new life begins: who gives its dots? The incarnation is renewed unless the last life ended in good order, and
    /// the clean mark is gone, before anything else happens.
    pub fn begin_life(&mut self, instant: Instant) -> ActorId {
        self.life += 1;
        self.began = instant;
        let is_first = self.identity.incarnation == 0;
        let forgets_to_renew = planted::is_planted(Planted::DotReuseAfterRestart) && !is_first;
        if !self.identity.is_clean && !forgets_to_renew {
            let seconds = u32::try_from(self.now(instant).wall.millis() / 1000).unwrap_or(u32::MAX);
            self.identity.incarnation = (self.identity.incarnation + 1).max(seconds);
        }
        self.identity.is_clean = false;
        self.ticks.fill(None);
        self.store_steps.fill(None);
        self.waiting.iter_mut().for_each(VecDeque::clear);
        self.actor()
    }

    /// Its directory is gone. Nothing runs on it.
    pub fn lose_disk(&mut self, disks: Vec<SimDisk>) {
        self.sorted = self.sorted.iter().map(|_| SharedStore::default()).collect();
        self.catalogues.fill_with(MemoryHome::default);
        // A new one is not there within a second, and the clock that names its life is right by then.
        let incarnation = self.identity.incarnation;
        (self.durable_state, self.keeping) = (None, None);
        self.disk += 1000 << 32;
        (self.disks, self.identity) = (disks, Identity { incarnation, is_clean: false });
    }

    /// Somebody copies its directory, on which nothing runs.
    pub fn copy_directory(&mut self) {
        let disks = self.disks.iter().map(SimDisk::copy).collect();
        let sorted = self.sorted.iter().map(SharedStore::copy).collect();
        let catalogues = self.catalogues.iter().map(MemoryHome::copy).collect();
        self.copy = Some(Copy { disks, sorted, catalogues, durable_state: self.durable_state.clone() });
    }

    /// Restores the copy. The node notices that the files are copies, and starts with a new incarnation.
    pub fn put_copy_back(&mut self) {
        let Some(Copy { disks, sorted, catalogues, durable_state }) = self.copy.take() else { return };
        self.catalogues = catalogues;
        (self.disks, self.sorted, self.durable_state) = (disks, sorted, durable_state);
        self.identity.is_clean = false;
    }

    /// The last life ended in good order.
    pub fn mark_clean(&mut self) {
        self.identity.is_clean = true;
    }

    /// The actor of the dots that the node creates in this run.
    pub fn actor(&self) -> ActorId {
        ActorId { node: self.id, incarnation: Incarnation(self.identity.incarnation) }
    }

    /// The next shard in turn, for a connection that wants any.
    pub fn deal(&mut self) -> ShardIndex {
        self.dealt = self.dealt.wrapping_add(1);
        ShardIndex(self.dealt % self.shards.get())
    }
}
