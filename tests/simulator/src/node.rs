//! A simulated machine. Each start of the process on it begins a new "life".
//!
//! The disks, the sorted stores and the identity (incarnation and clean-shutdown mark) survive a power cut. The
//! volatile state is in [`NodeState`].

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::BytesMut;
use rondo_protocol::causality::{ActorId, Hlc, Incarnation};
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::planted::{self, Planted};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::topology::DurableState;
use rondo_protocol::wire::PeerVersion;
use rondo_storage::catalogue::MemoryHome;
use rondo_storage::{Recovered, StorageError};

use crate::client::Target;
use crate::cluster::{first_address, first_disk};
use crate::disk::{SimDisk, Work};
use crate::fault::Seat;
use crate::handover::Handover;
use crate::network::Life;
use crate::shard::SimShard;
use crate::shard_event::ShardEvent;
use crate::store::SharedStore;

/// The Unix time at which every simulation begins, in milliseconds.
const EPOCH_MILLIS: u64 = 1_790_000_000_000;

pub struct Node {
    pub seat: Seat,
    pub id: NodeId,
    /// The number of shards.
    pub shards: NonZeroU16,
    pub life: u64,
    pub state: NodeState,
    pub disks: Vec<SimDisk>,
    /// Each shard's sorted store.
    pub sorted: Vec<SharedStore>,
    pub catalogues: Vec<MemoryHome>,
    /// The start of the current life. The process's monotonic clock counts from here, so it differs between nodes.
    began: Instant,
    /// The offset of the wall clock, in milliseconds.
    pub clock_off_millis: i64,
    /// The time until which each core is stalled.
    pub stalled: Vec<Instant>,
    /// The time until which each kind of hand-over is delayed.
    pub(crate) lags: BTreeMap<Handover, Instant>,
    /// The events queued for each stalled core.
    pub(crate) waiting: Vec<VecDeque<ShardEvent>>,
    /// The time of each core's next scheduled tick.
    pub ticks: Vec<Option<Instant>>,
    /// The time at which each shard last sent its state to the first shard.
    pub parts_told: Vec<Instant>,
    /// The time of each store worker's next scheduled step.
    pub store_steps: Vec<Option<Instant>>,
    /// Connections of clients, by number.
    pub connections: BTreeMap<u64, Connection>,
    /// The peer address.
    pub address: String,
    pub disk: u64,
    /// The highest version of the peer protocol that the current life speaks.
    pub peer_version: PeerVersion,
    /// The durable topology state.
    pub durable_state: Option<DurableState>,
    /// The topology state that is being written and is not yet durable.
    pub keeping: Option<DurableState>,
    /// The time of the next attempt to join the cluster.
    pub knocks_at: Instant,
    /// Whether the node has left the cluster.
    pub has_left: bool,
    /// Whether the next start finds that the data directory is a copy.
    pub is_copy: bool,
    /// The shards that run on a snapshot, and have not noticed that yet.
    pub unaware: Vec<bool>,
    /// A saved copy of the data directory.
    copy: Option<Copy>,
    identity: Identity,
    dealt: u16,
}

/// The server side of a client connection.
#[derive(Debug)]
pub struct Connection {
    pub(crate) client: usize,
    /// The target under which the client stores the connection.
    pub(crate) target: Target,
    /// The shard that serves the connection.
    pub(crate) shard: ShardIndex,
    /// The shard's ticket for the connection, once the client has sent its greeting.
    pub(crate) place: Option<Ticket>,
    /// Bytes that have arrived and that the shard has not read yet.
    pub(crate) unread: BytesMut,
    /// The arrival time of the last byte sent to the client.
    pub(crate) last_to_client: Instant,
}

/// The recovery of one shard, in progress.
pub type Recovery = Work<Result<Recovered, StorageError>>;

/// The state of the process on a machine.
pub enum NodeState {
    Down,
    /// The shards are recovering from their disks.
    Recovering {
        recoveries: Vec<Recovery>,
        /// The shards that have finished recovery.
        ready: Vec<Option<SimShard>>,
    },
    Serving {
        shards: Vec<SimShard>,
        /// Whether a clean shutdown is in progress.
        stopping: bool,
    },
}

/// A copy of a data directory.
#[derive(Clone)]
struct Copy {
    disks: Vec<SimDisk>,
    sorted: Vec<SharedStore>,
    catalogues: Vec<MemoryHome>,
    durable_state: Option<DurableState>,
    identity: Identity,
    /// The clock bound in the log of each shard. It is known once the shard has recovered from that log.
    bounds: Vec<Option<Hlc>>,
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
            lags: BTreeMap::new(),
            waiting: vec![VecDeque::new(); count],
            ticks: vec![None; count],
            parts_told: vec![Instant(0); count],
            store_steps: vec![None; count],
            connections: BTreeMap::new(),
            address: first_address(seat),
            disk: first_disk(seat),
            peer_version: PeerVersion::HIGHEST,
            durable_state: None,
            keeping: None,
            knocks_at: Instant(0),
            has_left: false,
            is_copy: false,
            unaware: vec![false; count],
            copy: None,
            identity: Identity::default(),
            dealt: 0,
        }
    }

    /// The node's clocks at the simulation time `world`.
    pub fn now(&self, world: Instant) -> Now {
        let epoch = Duration::from_millis(EPOCH_MILLIS.saturating_add_signed(self.clock_off_millis));
        Now { instant: Instant(world.0 - self.began.0), wall: Hlc::from_unix(epoch + Duration::from_nanos(world.0)) }
    }

    /// The simulation time at which the monotonic clock of the current life shows `own`.
    pub fn true_instant(&self, own: Instant) -> Instant {
        Instant(self.began.0 + own.0)
    }

    /// True if the node listens for clients. One that stops has closed its listeners.
    pub fn is_listening(&self) -> bool {
        matches!(self.state, NodeState::Serving { stopping: false, .. })
    }

    /// The number of the current life, if the node is serving.
    pub fn serving(&self) -> Life {
        match &self.state {
            NodeState::Serving { .. } => Some(self.life),
            NodeState::Down | NodeState::Recovering { .. } => None,
        }
    }

    pub fn is_down(&self) -> bool {
        matches!(self.state, NodeState::Down)
    }

    /// The shards; empty unless the node is serving.
    pub fn shards_mut(&mut self) -> &mut [SimShard] {
        match &mut self.state {
            NodeState::Serving { shards, .. } => shards,
            NodeState::Down | NodeState::Recovering { .. } => &mut [],
        }
    }

    /// The shards; empty unless the node is serving.
    pub fn shards(&self) -> &[SimShard] {
        match &self.state {
            NodeState::Serving { shards, .. } => shards,
            NodeState::Down | NodeState::Recovering { .. } => &[],
        }
    }

    /// Starts a new life and returns the actor for its dots. Renews the incarnation unless the last shutdown was clean,
    /// and clears the clean mark.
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
        self.lags.clear();
        self.ticks.fill(None);
        self.store_steps.fill(None);
        self.waiting.iter_mut().for_each(VecDeque::clear);
        self.actor()
    }

    /// Replaces the data directory with an empty one. The node must be down.
    pub fn lose_disk(&mut self, disks: Vec<SimDisk>) {
        self.sorted = self.sorted.iter().map(SharedStore::emptied).collect();
        self.catalogues.fill_with(MemoryHome::default);
        // Keep the incarnation: a replacement takes over a second, so the one derived from the clock would be newer
        // anyway.
        let incarnation = self.identity.incarnation;
        (self.durable_state, self.keeping, self.is_copy) = (None, None, false);
        self.disk += 1000 << 32;
        (self.disks, self.identity) = (disks, Identity { incarnation, is_clean: false });
    }

    /// Saves a copy of the data directory, if the node is down.
    pub fn copy_directory(&mut self) {
        if !self.is_down() {
            return;
        }
        let disks = self.disks.iter().map(SimDisk::copy).collect();
        let sorted = self.sorted.iter().map(SharedStore::copy).collect();
        let catalogues = self.catalogues.iter().map(MemoryHome::copy).collect();
        let (durable_state, bounds) = (self.durable_state.clone(), vec![None; self.disks.len()]);
        self.copy = Some(Copy { disks, sorted, catalogues, durable_state, identity: self.identity, bounds });
    }

    /// Records the clock bound with which a shard starts, if that is its first start since the copy.
    pub fn note_recovered_bound(&mut self, shard: usize, bound: Hlc) {
        if let Some(copy) = &mut self.copy {
            copy.bounds[shard].get_or_insert(bound);
        }
    }

    /// The clock bound of a shard in the saved copy.
    pub fn bound_of_copy(&self, shard: usize) -> Option<Hlc> {
        self.copy.as_ref()?.bounds[shard]
    }

    /// Restores the saved copy with its identity, so that nothing on the machine shows the change.
    pub fn revert(&mut self) {
        let Some(identity) = self.copy.as_ref().map(|copy| copy.identity) else { return };
        self.put_copy_back();
        self.identity = identity;
        self.unaware.fill(true);
    }

    /// Whether the saved copy is of the current data directory. The cluster refuses a copy of a former one.
    pub fn has_copy(&self) -> bool {
        let saved = self.copy.as_ref().and_then(|copy| copy.durable_state.as_ref());
        saved.is_some_and(|state| state.disk == self.disk)
    }

    /// Makes the next start recognise the data directory as a copy.
    pub fn become_copy(&mut self) {
        (self.is_copy, self.identity.is_clean) = (true, false);
    }

    /// Restores the saved copy. The node starts with a new incarnation.
    pub fn put_copy_back(&mut self) {
        let Some(Copy { disks, sorted, catalogues, durable_state, .. }) = self.copy.take() else { return };
        self.catalogues = catalogues;
        (self.disks, self.sorted, self.durable_state) = (disks, sorted, durable_state);
        self.identity.is_clean = false;
    }

    /// Records a clean shutdown.
    pub fn mark_clean(&mut self) {
        self.identity.is_clean = true;
    }

    /// The actor of the dots that the node creates in this run.
    pub fn actor(&self) -> ActorId {
        ActorId { node: self.id, incarnation: Incarnation(self.identity.incarnation) }
    }

    /// Picks a shard round-robin, for a connection that asks for no particular one.
    pub fn deal(&mut self) -> ShardIndex {
        self.dealt = self.dealt.wrapping_add(1);
        ShardIndex(self.dealt % self.shards.get())
    }
}

/// The moment at which a correct clock shows `wall`.
pub fn true_time(wall: Hlc) -> Instant {
    Instant::from_millis(wall.millis().saturating_sub(EPOCH_MILLIS))
}
