//! The faults that destroy stored data. Each one records what the node held, for [`crate::checkers::losses`].
//!
//! In a run with [`survives_losses`](crate::profile::Profile::survives_losses), such a fault is skipped unless the
//! cluster must survive it. It then excuses nothing.

use rondo_protocol::causality::VersionVector;
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::ObjectKey;
use rondo_storage::testing::DiskContents;
use rondo_storage::{StorageError, Wounds};

use super::{MajorityLoss, World};
use crate::checkers::losses::KeyLoss;
use crate::cluster::Cluster;
use crate::disk::{SimDisk, Work, poll};
use crate::fault::{FaultKind, Seat, StoredFile};
use crate::history::Key;
use crate::node::{Node, NodeState};
use crate::registers;
use crate::store::SharedStore;

impl World {
    /// Cuts the power of a machine and destroys its data directory.
    pub(super) fn lose_disk(&mut self, seat: Seat) {
        // A recovering node keeps its disk.
        if matches!(self.nodes[seat.0].state, NodeState::Recovering { .. })
            || !self.admit_loss(seat, &self.history.keys())
        {
            return;
        }
        self.lose_registers(seat);
        if self.nodes[seat.0].serving().is_some() {
            self.coverage.met(FaultKind::LostDisk);
        }
        self.empty_disk(seat);
    }

    /// Destroys the data directories of all members in the rack of `seat`, if the cluster must survive that. It counts as
    /// one loss, so it excuses no write that a majority of nodes has acknowledged, with or without stand-ins.
    pub(super) fn lose_rack(&mut self, seat: Seat) {
        self.close_repaired_losses();
        let latest = self.cluster.latest();
        let Some(rack) = latest.member(self.cluster.id(seat)).map(|member| &member.rack) else { return };
        let is_lost = |node: NodeId| latest.member(node).is_some_and(|member| member.rack == *rack);
        let members = self.cluster.members();
        let lost: Vec<Seat> = members.iter().copied().filter(|member| is_lost(self.cluster.id(*member))).collect();
        let keepers = latest.keepers();
        let has_keepers = 2 * keepers.iter().filter(|keeper| is_lost(**keeper)).count() < keepers.len();
        let is_at_rest = |member: &Seat| {
            let is_recovering = matches!(self.nodes[member.0].state, NodeState::Recovering { .. });
            self.is_recorded(*member) && self.knows_latest(*member) && !is_recovering
        };
        let is_repaired = self.losses.open().next().is_none() && self.lost_registers.is_empty();
        if !has_keepers || !is_repaired || !members.iter().all(is_at_rest) {
            return;
        }
        for member in &lost {
            for key in self.history.keys() {
                let loss = KeyLoss { origin: seat, ..self.loss_of(*member, key) };
                self.losses.record_and_excuse(loss, &self.history, &self.dots);
            }
        }
        for member in lost {
            self.forget_durable_copies(member);
            self.lost_registers.insert(member);
            self.empty_disk(member);
        }
        self.coverage.met(FaultKind::LostRack);
    }

    fn empty_disk(&mut self, seat: Seat) {
        if self.nodes[seat.0].serving().is_some() {
            self.crash(&[seat]);
        }
        let (node, mix) = (&mut self.nodes[seat.0], self.profile.disk);
        let disks = (0..node.shards.get()).map(|_| SimDisk::new(mix, self.random.fork())).collect();
        node.lose_disk(disks);
        self.dots.forget_clocks(node.id);
    }

    /// Cuts the power of a serving machine, and removes one of its files or swaps it for another node's.
    pub(super) fn lose_file(&mut self, seat: Seat, file: StoredFile, is_swapped: bool) {
        let (StoredFile::Run(number) | StoredFile::Segment(number)) = file;
        let node = &self.nodes[seat.0];
        let before = files_of(node, file);
        // While the log is idle, it has no obsolete segments, whose marks do not count.
        let is_idle = node.serving().is_some() && node.shards().iter().all(|shard| shard.driver.is_log_idle());
        if !is_idle || before.is_empty() || !self.admit_loss(seat, &self.history.keys()) {
            return;
        }
        self.lose_registers(seat);
        self.crash(&[seat]);
        self.dots.forget_clocks(self.cluster.id(seat));
        let node = &self.nodes[seat.0];
        let mut files = files_of(node, file);
        files.retain(|left| before.contains(left));
        let Some((shard, path)) = files.get(number % files.len().max(1)) else { return };
        let mut others = self.nodes.iter().filter(|other| is_swapped && other.seat != seat);
        let bytes = others.find_map(|other| {
            let (shard, path) = files_of(other, file).into_iter().next()?;
            with_contents(other, shard, file, |contents| contents.bytes_of(&path))
        });
        with_contents(node, *shard, file, |contents| contents.replace(path, bytes));
        node.sorted[*shard].reopen();
        self.coverage.met(FaultKind::LostFile);
        self.trace.note(self.schedule.now(), "lost", &[], || format!("{seat}/{shard}: {path}"));
    }

    /// Corrupts the workload's keys and registers in a machine's sorted stores.
    pub(super) fn rot(&mut self, seat: Seat) {
        let keys = self.endanger_runs(seat).unwrap_or_default();
        self.coverage.met_times(FaultKind::Rot, keys.len() as u64);
        for key in keys {
            self.store_of(seat, &key).rot(key.token(), key.routed());
        }
    }

    /// Records the loss of the keys and registers in a machine's runs, and returns them. `None` if there are none, or if
    /// the fault must be skipped.
    pub(super) fn endanger_runs(&mut self, seat: Seat) -> Option<Vec<ObjectKey>> {
        let has = |world: &World, key: &ObjectKey| world.store_of(seat, key).has_record(key.token(), key.routed());
        let keys: Vec<Key> = self.history.keys().into_iter().filter(|key| has(self, &key.object_key())).collect();
        let registers: Vec<ObjectKey> = self.register_keys().filter(|key| has(self, key)).collect();
        if keys.is_empty() && registers.is_empty() || !self.admit_loss(seat, &keys) {
            return None;
        }
        if !registers.is_empty() {
            self.lose_registers(seat);
        }
        Some(keys.into_iter().map(Key::object_key).chain(registers).collect())
    }

    /// Removes the wounds from the disks of a machine that is down.
    pub(super) fn accept_loss(&self, seat: Seat) {
        self.change_stopped_disks(seat, |disk| Box::pin(async move { Wounds::accept(&disk).await.map(drop) }));
    }

    /// Runs `change` to its end on each disk of a machine that is down.
    pub(super) fn change_stopped_disks(&self, seat: Seat, change: impl Fn(SimDisk) -> Work<Result<(), StorageError>>) {
        let node = &self.nodes[seat.0];
        for disk in node.disks.iter().filter(|_| node.is_down()) {
            let mut work = change(disk.clone());
            let changed = loop {
                if let Some(changed) = poll(&mut work) {
                    break changed;
                }
                let begun = disk.take_begun();
                assert!(
                    !begun.is_empty() && begun.iter().all(|(operation, _)| disk.complete(*operation)),
                    "a hung disk"
                );
            };
            changed.expect("only disks that work are changed");
        }
    }

    /// Closes the losses that their nodes have repaired.
    pub(crate) fn close_repaired_losses(&mut self) {
        for node in &mut self.nodes {
            for index in 0..node.shards().len() {
                let core = node.shards()[index].core();
                let has_noticed = core.is_rolled_back() || 0 < core.stats().vnodes_healed;
                node.unaware[index] &= !has_noticed;
            }
        }
        let (cluster, nodes) = (&self.cluster, &self.nodes);
        self.losses.close(|seat, key| is_intact(cluster, &nodes[seat.0], &key.object_key()));
        let registers: Vec<ObjectKey> = self.register_keys().collect();
        self.lost_registers.retain(|seat| {
            let node = &nodes[seat.0];
            let votes = node.serving().is_some() && node.shards().iter().all(|shard| shard.core().is_whole());
            !votes || !registers.iter().all(|key| is_intact(cluster, node, key))
        });
    }

    /// Records that a machine is about to lose its copies of `keys`. Returns false if the fault must be skipped.
    pub(super) fn admit_loss(&mut self, seat: Seat, keys: &[Key]) -> bool {
        // The history has none of the keys of two sites, so it cannot tell that one of them would lose its only copy.
        let view = self.cluster.latest_view();
        if self.profile.site.is_some() && view.keyspaces.iter().any(|keyspace| view.copies_of(keyspace) == 1) {
            return false;
        }
        self.close_repaired_losses();
        let losses: Vec<KeyLoss> = keys.iter().map(|key| self.loss_of(seat, *key)).collect();
        if !self.profile.survives_losses {
            losses.into_iter().for_each(|loss| self.losses.record_and_excuse(loss, &self.history, &self.dots));
            self.forget_durable_copies(seat);
            return true;
        }
        let is_repaired = self.losses.open().next().is_none() && self.lost_registers.is_empty();
        if !is_repaired || !losses.iter().all(|loss| loss.is_survivable(&self.history, &self.dots)) {
            return false;
        }
        losses.into_iter().for_each(|loss| self.losses.record(loss));
        self.coverage.survivable_losses += 1;
        self.forget_durable_copies(seat);
        true
    }

    fn loss_of(&mut self, node: Seat, key: Key) -> KeyLoss {
        let object_key = key.object_key();
        // A node that does not serve may hold any version.
        let held = self.versions_at(node, &object_key);
        let held = held.unwrap_or_else(|| self.dots.of_key(key).map(|(dot, _)| dot).collect());
        let mut others = self.cluster.replicas(key);
        others.retain(|other| {
            let index = usize::from(self.cluster.owning_shard(*other, &object_key).0);
            let is_durable = self.nodes[other.0].shards().get(index).is_some_and(|shard| shard.driver.is_log_idle());
            *other != node && is_durable && !self.losses.open().any(|open| open == (*other, key))
        });
        let elsewhere = others.into_iter().filter_map(|other| self.versions_at(other, &object_key)).collect();
        KeyLoss { node, origin: node, key, held, elsewhere }
    }

    /// The versions of a key that a node holds. `None` unless it serves.
    fn versions_at(&mut self, seat: Seat, key: &ObjectKey) -> Option<VersionVector> {
        let index = usize::from(self.cluster.owning_shard(seat, key).0);
        let shard = self.nodes[seat.0].shards_mut().get_mut(index)?;
        Some(shard.copy_of(key).map(|object| object.seen()).unwrap_or_default())
    }

    /// Records that a machine loses register state. If another machine has not yet recovered from such a loss, a
    /// majority may have lost the state.
    pub(super) fn lose_registers(&mut self, seat: Seat) {
        self.lost_registers.insert(seat);
        if 1 < self.lost_registers.len() {
            self.has_lost_majority = true;
            self.majority_loss = Some(MajorityLoss::Overlapping);
        }
    }

    fn register_keys(&self) -> impl Iterator<Item = ObjectKey> + use<> {
        (0..self.profile.registers.keys).map(registers::object_key)
    }

    fn store_of(&self, seat: Seat, key: &ObjectKey) -> &SharedStore {
        &self.nodes[seat.0].sorted[usize::from(self.cluster.owning_shard(seat, key).0)]
    }
}

/// Whether a node serves, has no wound or unnoticed revert in the virtual node of `key`, and no damaged record of it.
fn is_intact(cluster: &Cluster, node: &Node, key: &ObjectKey) -> bool {
    let index = usize::from(cluster.owning_shard(node.seat, key).0);
    node.shards().get(index).is_some_and(|shard| !shard.is_wounded_at(key))
        && !node.unaware[index]
        && !node.sorted[index].directory().has_unreadable_files()
        && node.sorted[index].is_readable(key.token(), key.routed())
}

/// The shard and path of each of a node's files of this kind.
fn files_of(node: &Node, kind: StoredFile) -> Vec<(usize, String)> {
    let paths = |contents: &mut DiskContents| -> Vec<String> {
        let names = contents.list("").unwrap_or_default().into_iter();
        let mut paths: Vec<String> = match kind {
            StoredFile::Run(_) => names.filter(|name| name.starts_with("run-")).collect(),
            // The mark of `wal/ID.log` is `has-SALT-ID`.
            StoredFile::Segment(_) => names
                .filter_map(|name| Some(format!("wal/{}.log", name.strip_prefix("has-")?.split_once('-')?.1)))
                .collect(),
        };
        paths.retain(|path| contents.open(path).is_ok());
        paths.sort_unstable();
        paths
    };
    let of_shard = |shard| with_contents(node, shard, kind, paths).into_iter().rev().map(move |path| (shard, path));
    (0..node.disks.len()).flat_map(of_shard).collect()
}

/// Calls `work` with the directory that holds a shard's files of this kind.
fn with_contents<T>(node: &Node, shard: usize, kind: StoredFile, work: impl FnOnce(&mut DiskContents) -> T) -> T {
    match kind {
        StoredFile::Run(_) => node.sorted[shard].directory().with_contents(work),
        StoredFile::Segment(_) => node.disks[shard].with_contents(work),
    }
}
