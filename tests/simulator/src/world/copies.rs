//! The faults in which a node continues on a copy of its data directory.
//!
//! A *clone* is a copy of the newest state, as after a move to another disk. A *rollback* returns to an earlier copy. The
//! node recognises both as copies. A *revert* returns to a snapshot, which only the peers can tell from the newest state.
//! The last two are losses of that node's data, and excuse no more than a lost disk.

use rondo_protocol::node::{PeerShard, ShardIndex};
use rondo_protocol::topology::{DurableState, Member};
use rondo_storage::{Wound, Wounds};

use super::{MajorityLoss, World};
use crate::cluster::original;
use crate::disk::Work;
use crate::fault::{DiskMode, FaultKind, Seat};
use crate::node::Node;
use crate::shard::SimShard;

impl World {
    /// Cuts the power of these machines, and replaces their data directories with copies.
    pub(super) fn clone_directories(&mut self, seats: &[Seat]) {
        // Each directory that the cluster has not recorded yet costs a vote.
        let is_recorded = |seat: &Seat| self.is_recorded(*seat) && self.knows_latest(*seat);
        let members = self.cluster.members();
        if !members.iter().all(is_recorded) {
            return;
        }
        let cloned: Vec<Seat> = members.into_iter().filter(|member| seats.contains(member)).collect();
        self.crash(&cloned);
        for seat in cloned {
            self.nodes[seat.0].become_copy();
            self.coverage.met(FaultKind::Cloned);
        }
    }

    /// Cuts the power of a machine and puts its earlier copy in place, if the cluster must survive that.
    pub(super) fn roll_back(&mut self, seat: Seat) {
        let is_possible = self.nodes[seat.0].has_copy() && self.is_recorded(seat);
        if !is_possible || !self.has_keepers_without(Some(seat)) || !self.admit_loss(seat, &self.history.keys()) {
            return;
        }
        self.lose_past(seat, Node::put_copy_back);
        self.nodes[seat.0].become_copy();
        self.coverage.met(FaultKind::RolledBack);
    }

    /// Like [`World::roll_back`], for a snapshot of the machine.
    pub(super) fn revert(&mut self, seat: Seat) {
        let is_possible = self.nodes[seat.0].has_copy() && self.is_recorded(seat) && self.have_seen_later_state(seat);
        if is_possible && self.has_keepers_without(Some(seat)) && self.admit_loss(seat, &self.history.keys()) {
            self.lose_past(seat, Node::revert);
            self.coverage.met(FaultKind::Reverted);
        }
    }

    fn lose_past(&mut self, seat: Seat, put_back: fn(&mut Node)) {
        self.lose_registers(seat);
        self.crash(&[seat]);
        put_back(&mut self.nodes[seat.0]);
        self.dots.forget_clocks(self.cluster.id(seat));
        self.majority_loss.get_or_insert(MajorityLoss::Rollback);
        self.passing.on_rollback();
    }

    /// Whether each partner of each shard of a serving machine has seen a later state of it than the saved copy.
    fn have_seen_later_state(&self, seat: Seat) -> bool {
        let node = &self.nodes[seat.0];
        let is_seen = |(index, shard): (usize, &SimShard)| {
            let own = PeerShard { node: node.id, shard: ShardIndex(index as u16) };
            shard.driver.links().partners().all(|partner| {
                let shards = self.nodes[self.cluster.seat(partner.peer.node).0].shards();
                let seen = shards.get(usize::from(partner.peer.shard.0)).map(|other| other.core().bound_of(own));
                node.bound_of_copy(index).is_some_and(|bound| Some(bound) < seen)
            })
        };
        node.serving().is_some() && node.shards().iter().enumerate().all(is_seen)
    }

    /// Gives a starting node's directory a new ID if it is a copy, with the newest topology that a member can tell it.
    pub(super) fn recognise_copy(&mut self, seat: Seat, stored: DurableState) -> DurableState {
        if !core::mem::take(&mut self.nodes[seat.0].is_copy) {
            return stored;
        }
        let serving = self.nodes.iter().filter(|node| node.serving().is_some());
        let known = serving.filter_map(|node| node.durable_state.as_ref()).chain([&stored]);
        let newest = known.map(|state| &state.topology).max_by_key(|topology| topology.epoch);
        // A node that is no member any more learns that as any other node does.
        let newest = newest.filter(|topology| topology.member(self.cluster.id(seat)).is_some());
        let topology = newest.unwrap_or(&stored.topology).clone();
        self.nodes[seat.0].disks.iter().for_each(|disk| disk.set_mode(DiskMode::Healthy));
        let wound =
            |disk| -> Work<_> { Box::pin(async move { Wounds::add_stopped(&disk, Wound::of_new_directory(0)).await }) };
        self.change_stopped_disks(seat, wound);
        let state = DurableState::of_copy(stored, self.random.draw(), &seat.to_string(), topology);
        self.nodes[seat.0].disk = state.disk;
        state
    }

    /// Whether each member that runs on a copy has got its vote back.
    pub(crate) fn are_copies_recorded(&self) -> bool {
        let is_unrecorded_copy = |member: &Member| {
            let disk = self.nodes[self.cluster.seat(member.id()).0].disk;
            member.disk != disk && original(member.disk) == original(disk)
        };
        !self.cluster.latest().members.iter().any(is_unrecorded_copy)
    }

    /// Whether the latest topology names the directory on which a machine runs or will start.
    pub(super) fn is_recorded(&self, seat: Seat) -> bool {
        let node = &self.nodes[seat.0];
        !node.is_copy && self.cluster.latest().member(node.id).is_some_and(|member| member.disk == node.disk)
    }
}
