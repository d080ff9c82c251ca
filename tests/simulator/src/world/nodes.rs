//! Starts, stops, crashes and recovers machines, and applies the fault steps.

use core::time::Duration;
use std::path::PathBuf;

use rondo_driver::{Introduction, Shard as Driver, ShardJob, ShardParts};
use rondo_protocol::Event;
use rondo_protocol::causality::Hlc;
use rondo_protocol::cluster::KnownAddresses;
use rondo_protocol::repair::{RepairCommand, RepairLimits};
use rondo_protocol::topology::TopologyChange;
use rondo_protocol::view::Keyspace;
use rondo_protocol::wire::PeerVersion;
use rondo_storage::{RecoverOptions, StoreLimits, WalLimits, recover};

use super::{Occurrence, ShardLife, World};
use crate::catalogue;
use crate::cluster;
use crate::costs::Hardware;
use crate::disk::poll;
use crate::fault::{DiskMode, Fault, FaultKind, RunsMode, Seat};
use crate::node::{NodeState, Recovery};
use crate::profile::Profile;
use crate::random::{Permille, Random};
use crate::shard::SimShard;
use crate::store_cost::{SlowReads, StoreCost};

/// Small, so that a short run sees checkpoints, full memtables and new segments.
const STORE_LIMITS: StoreLimits = StoreLimits {
    memtable_bytes_max: 24 * 1024,
    cache_bytes_max: 8 * 1024,
    log_bytes_max: 256 * 1024,
    pending_bytes_max: 1024 * 1024,
};
/// A checkpoint after every few writes, and a cache for a few small objects.
const COLD_STORE_LIMITS: StoreLimits = StoreLimits { cache_bytes_max: 4 * 1024, log_bytes_max: 1500, ..STORE_LIMITS };
/// For runs with costs or large stores: no checkpoint unless one is ordered, and a cache that holds next to nothing.
const COSTS_STORE_LIMITS: StoreLimits = StoreLimits {
    memtable_bytes_max: 1 << 28,
    cache_bytes_max: 1024,
    log_bytes_max: 1 << 30,
    pending_bytes_max: 1 << 24,
};
/// The most keys in a slice of a large store, whose virtual nodes have some hundred.
const LARGE_SLICE_OBJECTS: u32 = 16;
const WAL_LIMITS: WalLimits = WalLimits { segment_bytes: 128 * 1024, reserve_bytes: 64 * 1024 };
/// The interval at which a stopping node is checked for having drained.
const DRAIN_LOOK: Duration = Duration::from_millis(5);

impl World {
    pub fn begin(&mut self) {
        for seat in self.cluster.seats() {
            self.start(seat);
        }
        self.expect_visit();
    }

    /// Schedules a fault step.
    pub fn plan_fault(&mut self, at: rondo_protocol::now::Instant, fault: Fault) {
        self.schedule.at(at, Occurrence::Fault(fault));
    }

    /// Heals all faults and disables further ones.
    pub fn heal(&mut self) {
        (self.faults_on, self.healed_at) = (false, Some(self.now()));
        self.network.calm_down();
        self.store_cost = StoreCost::default();
        for seat in self.cluster.seats() {
            let node = &mut self.nodes[seat.0];
            node.clock_off_millis = node.clock_off_millis.clamp(-100, 100);
            for disk in &node.disks {
                disk.set_speed(1);
            }
            if node.is_down() {
                self.start(seat);
            }
            self.set_mode(seat, DiskMode::Healthy);
            self.set_runs_mode(seat, RunsMode::Healthy);
        }
        let now = self.now();
        self.trace.note(now, "heal", &[], || "everything is whole again".into());
    }

    /// Restarts a node with `rewind-clock`, as an operator does. Later starts keep that setting.
    pub(crate) fn restart_with_rewind(&mut self, seat: Seat) {
        self.profile.rewinds_clocks = true;
        self.crash_one(seat);
        self.start(seat);
    }

    /// Applies one fault step.
    pub(super) fn inject(&mut self, fault: &Fault) {
        if !self.faults_on {
            return;
        }
        let now = self.now();
        self.trace.note(now, "fault", &[], || fault.to_string());
        match fault {
            Fault::Partition { left, right } => {
                for (from, to) in left.iter().flat_map(|from| right.iter().map(move |to| (*from, *to))) {
                    self.network.set_closed(from, to, true);
                    self.network.set_closed(to, from, true);
                }
            }
            Fault::OneWay { from, to } => self.network.set_closed(*from, *to, true),
            Fault::Reconnect => self.network.reconnect(),
            Fault::Crash { nodes } => self.crash(nodes),
            // Skip the fault if the remaining keepers would not be a majority.
            Fault::LoseDisk { node } if !self.has_keepers_without(Some(*node)) => {}
            Fault::LoseDisk { node } => self.lose_disk(*node),
            Fault::LoseFile { node, file } => self.lose_file(*node, *file, false),
            Fault::SwapFile { node, file } => self.lose_file(*node, *file, true),
            Fault::AcceptLoss { node } => self.accept_loss(*node),
            Fault::LoseKeepers => self.lose_keepers(),
            Fault::Copy { node } => self.nodes[node.0].copy_directory(),
            Fault::Clone { nodes } => self.clone_directories(nodes),
            Fault::RollBack { node } => self.roll_back(*node),
            Fault::Revert { node } => self.revert(*node),
            Fault::LoseRack { node } => self.lose_rack(*node),
            Fault::PutBack { node } => {
                self.forget_durable_copies(*node);
                self.nodes[node.0].put_copy_back();
            }
            Fault::Checkpoint { nodes } => {
                let checkpoint =
                    |driver: &mut Driver| driver.run(ShardJob::new(Default::default(), drop).after_checkpoint());
                nodes.iter().for_each(|seat| self.order(*seat, checkpoint));
            }
            Fault::Rot { node } => self.rot(*node),
            Fault::Stop { nodes } => nodes.iter().for_each(|seat| self.stop(*seat)),
            Fault::Start { nodes } => nodes.iter().for_each(|seat| self.start_once_stopped(*seat)),
            Fault::Move { nodes } => self.move_away(nodes),
            Fault::SlowDisk { node, times } => {
                self.nodes[node.0].disks.iter().for_each(|disk| disk.set_speed(*times));
            }
            Fault::Disk { node, mode } => self.set_mode(*node, *mode),
            Fault::ClockJump { node, millis } => {
                let reach = self.profile.clock_jump.max(self.profile.clock_skew).as_millis() as i64;
                let node = &mut self.nodes[node.0];
                node.clock_off_millis = (node.clock_off_millis + millis).clamp(-reach, reach);
                if node.serving().is_some() {
                    self.coverage.met(FaultKind::ClockJump);
                }
            }
            Fault::Stall { node, shard, time } => {
                if let Some(stalled) = self.nodes[node.0].stalled.get_mut(usize::from(*shard)) {
                    *stalled = (*stalled).max(now + *time);
                }
            }
            Fault::NewView => {
                let Some(known) = self.cluster.latest().keyspace("lww") else { return };
                self.request(TopologyChange::AlterKeyspace { wanted: known.clone(), known });
            }
            Fault::Join { node } => self.knock(*node),
            Fault::Rebalance => self.rebalance(None),
            Fault::Retime => self.retime(),
            Fault::Split => self.split(),
            Fault::Leave { node } => self.rebalance(Some(*node)),
            Fault::SetRack { node, rack } => self.set_rack(*node, rack),
            Fault::Replace { old, new } => self.replace(*old, *new),
            Fault::Replicas { keyspace, copies } => {
                if let Some(known) = self.cluster.latest().keyspace(keyspace) {
                    let wanted = Keyspace { replicas: *copies, ..known.clone() };
                    self.request(TopologyChange::AlterKeyspace { known, wanted });
                }
            }
            Fault::Compress { keyspace, is_on } => {
                self.request(TopologyChange::SetCompression { name: keyspace.clone(), is_on: *is_on });
            }
            Fault::Pull { node } => self.pull_early(*node),
            Fault::Compare { node } => self.compare(*node),
            Fault::StoreCost(cost) => self.store_cost = *cost,
            Fault::Bandwidth { kbits } => self.network.set_bandwidth(*kbits),
            Fault::RenewKeyspace => self.renew_keyspace(),
            Fault::VisitAll { writes } => self.visit_all(*writes),
            Fault::ChangeUsers => self.change_users(),
            Fault::Abort => self.abort(),
            Fault::Detour { node } => self.take_detour(*node),
            Fault::Disconnect { node } => {
                let broken = self.break_connections(*node);
                self.coverage.met_times(FaultKind::Disconnect, broken);
            }
            Fault::Lag { node, handover, time } => self.lag(*node, *handover, *time),
            Fault::Runs { node, mode } => self.set_runs_mode(*node, *mode),
            Fault::ReadOne { node } => self.read_one(*node),
            Fault::When { probe, reactions } => self.traps.push((*probe, reactions.clone())),
        }
    }

    /// Makes a node compare all its keys with the other replicas, as `rondo repair` does.
    pub(crate) fn compare(&mut self, seat: Seat) {
        for of in self.lives(seat) {
            let order = RepairCommand::Compare { copies: None, source: None };
            self.drive(of, "compare", |driver, now, out| driver.handle(now, Event::Ordered { order }, out));
        }
    }

    /// Sets the fault mode of a machine's disks. A start resets it, so disks fail only while the node is serving.
    fn set_mode(&mut self, seat: Seat, mode: DiskMode) {
        let node = &self.nodes[seat.0];
        if mode != DiskMode::Healthy && node.serving().is_none() {
            return;
        }
        node.disks.iter().for_each(|disk| disk.set_mode(mode));
        for sorted in &node.sorted {
            sorted.directory().set_failing((mode == DiskMode::Failing).then(|| self.random.fork()));
            sorted.directory().set_tight(matches!(mode, DiskMode::Tight | DiskMode::NearlyFull));
        }
        let now = self.now();
        for of in self.lives(seat) {
            self.plan_disk(of);
            // A real node checks its free space once a second.
            let time = self.random.time(Duration::ZERO, Duration::from_secs(1));
            self.tick_at(of, now + time);
        }
    }

    /// Like [`World::start`], but waits for a clean shutdown that is under way, as a service manager does.
    fn start_once_stopped(&mut self, seat: Seat) {
        match self.nodes[seat.0].state {
            NodeState::Serving { stopping: true, .. } => {
                self.plan_fault(self.now() + DRAIN_LOOK * 4, Fault::Start { nodes: vec![seat] });
            }
            NodeState::Serving { .. } | NodeState::Recovering { .. } | NodeState::Down => self.start(seat),
        }
    }

    /// Starts a machine, unless it is running.
    pub(super) fn start(&mut self, seat: Seat) {
        let instant = self.now();
        let salt = self.random.draw();
        let Some(durable_state) = self.minutes_of(seat).filter(|_| self.nodes[seat.0].is_down()) else {
            // A former member rejoins with its new directory. Other machines join only on a `Join` step.
            if 0 < self.nodes[seat.0].life {
                self.knock(seat);
            }
            return;
        };
        let durable_state = self.recognise_copy(seat, durable_state);
        // The node may have persisted a topology that it did not get to adopt.
        if !self.enter_epoch(seat, &durable_state.topology) {
            return;
        }
        let vnode_bits = durable_state.topology.vnode_bits.unsplit().get();
        let is_founding = self.is_founding(seat);
        let (store, wal) = (self.store_limits(), self.wal_limits());
        let node = &mut self.nodes[seat.0];
        node.durable_state = Some(durable_state);
        // Most such clusters are mixed, and their nodes are upgraded and downgraded.
        if self.profile.has_old_peers {
            node.peer_version = *self.version_random.pick(&PeerVersion::ALL);
        }
        node.disks.iter().for_each(|disk| disk.set_mode(DiskMode::Healthy));
        node.sorted.iter().for_each(|sorted| sorted.directory().set_failing(None));
        node.sorted.iter().for_each(|sorted| sorted.directory().set_tight(false));
        node.sorted.iter().for_each(|sorted| sorted.directory().set_mode(RunsMode::Healthy));
        let actor = node.begin_life(instant);
        let lacks_nothing = is_founding || self.profile.loses_nothing && !self.lost_registers.contains(&seat);
        let recover = |shard: u16| {
            let place = usize::from(shard);
            let options = RecoverOptions { shard, salt, unix_seconds: 0, vnode_bits, lacks_nothing, store, wal };
            let disk = node.disks[place].clone();
            let mut sorted = catalogue::open(node.sorted[place].clone(), &node.catalogues[place]);
            Box::pin(async move { recover(&disk, &mut sorted, options).await }) as Recovery
        };
        let recoveries = (0..node.shards.get()).map(recover).collect();
        let ready = (0..node.shards.get()).map(|_| None).collect();
        node.state = NodeState::Recovering { recoveries, ready };
        self.trace.note(instant, "start", &[seat.0 as u64, actor.to_u64()], || format!("{seat} as {actor:?}"));
        for of in self.lives(seat) {
            self.recovery_goes_on(of);
        }
    }

    fn store_limits(&self) -> StoreLimits {
        let limits = match &self.profile {
            profile if profile.has_costs || profile.page.is_some() => COSTS_STORE_LIMITS,
            // Only a key that is not in memory gets a covered answer.
            profile if profile.is_cold && profile.pull_gap.is_some() => {
                StoreLimits { cache_bytes_max: 600, ..COLD_STORE_LIMITS }
            }
            profile if profile.is_cold => COLD_STORE_LIMITS,
            _ => STORE_LIMITS,
        };
        let small = self.profile.small_limits;
        small.map_or(limits, |small| StoreLimits { pending_bytes_max: small.pending_bytes_max, ..limits })
    }

    fn wal_limits(&self) -> WalLimits {
        let small = self.profile.small_limits;
        small.map_or(WAL_LIMITS, |small| WalLimits { segment_bytes: small.segment_bytes, ..WAL_LIMITS })
    }

    fn repair_limits(&self) -> RepairLimits {
        let Profile { sweep_interval, fill_bytes_a_second, .. } = self.profile;
        let mut limits = RepairLimits { sweep_interval, fill_bytes_a_second, ..RepairLimits::default() };
        if self.profile.page.is_some() {
            limits.slice_objects = LARGE_SLICE_OBJECTS;
        }
        let small = self.profile.small_limits;
        small.map_or(limits, |small| RepairLimits { hint_bytes_max: small.hint_bytes_max, ..limits })
    }

    /// Advances a shard's recovery as far as its disk allows.
    pub(super) fn recovery_goes_on(&mut self, of: ShardLife) {
        let (now, index) = (self.now(), usize::from(of.shard.0));
        let node = &mut self.nodes[of.seat.0];
        let Some(durable_state) = node.durable_state.clone() else { return };
        let NodeState::Recovering { recoveries, .. } = &mut node.state else { return };
        let recovered = match poll(&mut recoveries[index]) {
            None => return self.plan_disk(of),
            Some(Ok(recovered)) => recovered,
            Some(Err(error)) => {
                return self.broken("storage", format!("{:?} cannot recover: {error}", self.place(of)));
            }
        };
        self.coverage.recoveries += u64::from(recovered.report.records_replayed > 0);
        self.trace.note(now, "recovered", &[of.seat.0 as u64, recovered.store.last_lsn().0], || {
            format!("{}/{}: {:?}", of.seat, of.shard.0, recovered.report)
        });
        let (repair, wal) = (self.repair_limits(), self.wal_limits());
        self.nodes[of.seat.0].note_recovered_bound(index, Hlc(recovered.store.hlc_bound()));
        let named = self.nodes.iter().map(|node| node.address.as_str().into()).collect();
        let node = &mut self.nodes[of.seat.0];
        let parts = ShardParts {
            index: of.shard,
            introduction: Introduction {
                cluster: "sim".into(),
                program: "simulated",
                shards: node.shards,
                life: node.life,
                client_addr: Some(format!("{}:7600", node.id).into()),
                addresses: KnownAddresses { own: Some(node.address.as_str().into()), named },
                admin: None,
                redis_addr: None,
                key: Some(cluster::node_key(node.disk)),
                has_cluster_key: true,
                is_open: false,
            },
            actor: node.actor(),
            view: self.cluster.view(of.seat, durable_state.topology.epoch),
            durable_state: Some(durable_state).filter(|_| index == 0),
            recovered,
            directory: PathBuf::new(),
            repair,
            now: node.now(now).instant,
        };
        let (disk, sorted) = (node.disks[index].clone(), node.sorted[index].clone());
        let mut shard = SimShard::new(parts, disk, sorted, &node.catalogues[index], wal);
        shard.reads = SlowReads::new(self.profile.page);
        if self.profile.has_costs || self.profile.page.is_some() {
            shard.repair_cpu = Hardware::REPAIR_TIME;
        }
        if self.profile.rewinds_clocks {
            shard.driver.rewind_clock(node.now(now));
        }
        // Half of the shards count as busy and delay their replication messages. A restart swaps the halves.
        let is_busy = !self.profile.has_costs && (node.life + (of.seat.0 + index) as u64).is_multiple_of(2);
        shard.outbox.delay.note_load(if is_busy { 100 } else { 0 });
        if let NodeState::Recovering { ready, .. } = &mut node.state {
            ready[index] = Some(shard);
        }
        self.serve_if_ready(of.seat);
        self.spring_traps(of.seat);
    }

    fn serve_if_ready(&mut self, seat: Seat) {
        let node = &mut self.nodes[seat.0];
        let NodeState::Recovering { ready, .. } = &mut node.state else { return };
        if ready.iter().any(Option::is_none) {
            return;
        }
        let shards = core::mem::take(ready).into_iter().flatten().collect();
        node.state = NodeState::Serving { shards, stopping: false };
        let now = self.schedule.now();
        self.trace.note(now, "serve", &[seat.0 as u64], || format!("{seat} serves"));
        self.lives(seat).into_iter().for_each(|of| self.tick_at(of, now));
    }

    /// Cuts the power of these machines.
    pub(super) fn crash(&mut self, seats: &[Seat]) {
        let serving = seats.iter().filter(|seat| self.nodes[seat.0].serving().is_some()).count() as u64;
        self.coverage.met_times(FaultKind::Crash, serving);
        if serving == self.nodes.len() as u64 {
            self.coverage.met(FaultKind::CrashAll);
        }
        for seat in seats {
            self.crash_one(*seat);
        }
    }

    pub(super) fn crash_one(&mut self, seat: Seat) {
        self.count_before_the_end(seat);
        self.forget_what_is_being_kept(seat);
        let node = &mut self.nodes[seat.0];
        // Checkpoints and merges stop after a random number of further file changes.
        node.sorted.iter().for_each(|sorted| sorted.directory().cut_power_after(self.random.index(30)));
        node.shards_mut().iter_mut().for_each(SimShard::interrupt_store_task);
        // Drop the futures before crashing the disks.
        node.state = NodeState::Down;
        let random = &mut self.random;
        for (disk, sorted) in node.disks.iter().zip(&node.sorted) {
            let damage = disk.crash();
            sorted.crash(&self.profile.disk, random);
            self.coverage.met_times(FaultKind::LostBytes, damage.lost + damage.garbled + damage.names_lost);
            self.coverage
                .met_times(FaultKind::TornWrite, if damage.lost > 0 { damage.kept } else { 0 } + damage.garbled);
        }
        let mut random = Random::from_seed(self.schedule.now().0 + seat.0 as u64);
        node.catalogues.iter().for_each(|home| catalogue::crash(home, &mut random));
        self.break_connections(seat);
        self.drop_lines(seat);
    }

    /// Cuts the power of these machines and changes their addresses.
    fn move_away(&mut self, seats: &[Seat]) {
        self.crash(seats);
        let trades = self.random.happens(Permille(500));
        let old: Vec<String> = seats.iter().map(|seat| self.nodes[seat.0].address.clone()).collect();
        for (place, seat) in seats.iter().enumerate() {
            self.nodes[seat.0].address = match trades && 1 < seats.len() {
                true => old[(place + 1) % old.len()].clone(),
                false => format!("{seat}:{}", self.now().millis()),
            };
        }
    }

    /// Begins the clean shutdown of a machine.
    fn stop(&mut self, seat: Seat) {
        let node = &mut self.nodes[seat.0];
        let NodeState::Serving { stopping, .. } = &mut node.state else { return };
        if !core::mem::replace(stopping, true) {
            let life = node.life;
            self.order(seat, Driver::drain);
            // A real shard learns of the stop in a tick, which also tells its peers.
            for of in self.lives(seat) {
                self.tick_at(of, self.now());
            }
            self.schedule.after(DRAIN_LOOK, Occurrence::Drained(seat, life));
        }
    }

    /// Applies a command to the drivers of all shards of a machine.
    fn order(&mut self, seat: Seat, order: fn(&mut Driver)) {
        for of in self.lives(seat) {
            self.drive(of, "order", |driver, _, _| order(driver));
        }
    }

    /// Completes the clean shutdown of a machine once it has no work in progress.
    pub(super) fn stop_if_drained(&mut self, seat: Seat, life: u64) {
        let node = &mut self.nodes[seat.0];
        if node.life != life || node.serving().is_none() {
            return;
        }
        let ends: Vec<Option<bool>> = node.shards().iter().map(|shard| shard.driver.ended()).collect();
        if ends.contains(&None) {
            let now = node.now(self.schedule.now()).instant;
            if node.shards().iter().all(|shard| shard.is_drained() && shard.core().has_released_peers(now)) {
                self.order(seat, Driver::stop);
                // Only the programs of a run with costs understand this notice.
                if self.profile.has_costs {
                    self.lives(seat).into_iter().for_each(|of| self.act(of, "notice", SimShard::end_idle_clients));
                }
            }
            self.schedule.after(DRAIN_LOOK, Occurrence::Drained(seat, life));
            return;
        }
        if !ends.contains(&Some(false)) {
            node.mark_clean();
        }
        self.count_before_the_end(seat);
        let node = &mut self.nodes[seat.0];
        node.state = NodeState::Down;
        self.coverage.met(FaultKind::CleanRestart);
        self.break_connections(seat);
        self.drop_lines(seat);
        let now = self.now();
        self.trace.note(now, "stopped", &[seat.0 as u64], || format!("{seat} in good order"));
        if !self.faults_on {
            self.start(seat);
        }
    }

    /// Adds the counters of a node's cores and stores to the coverage, before its life ends.
    pub(crate) fn count_before_the_end(&mut self, seat: Seat) {
        let node = &self.nodes[seat.0];
        for shard in node.shards() {
            self.coverage.mismatches += shard.core().stats().read_mismatches;
            self.coverage.reads_shared += shard.core().stats().reads_shared;
            self.coverage.checkpoints += shard.driver.store().stats().checkpoints_total;
        }
    }
}
