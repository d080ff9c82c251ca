//! Restores the voting rights of members that run on a copy of their data directory. Such members cannot vote on
//! topology changes until they are readmitted. This module detects them and proposes their readmission.

use rondo_protocol::cluster::{Gossip, Links};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::Instant;
use rondo_protocol::topology::{Agreement, TopologyChange};

use super::introduction::Introduction;
use crate::limits::{CONCLUDE_AFTER, CONCLUDE_LOOK_INTERVAL, READMIT_AFTER};

/// Tracks the members that run on a copy of their data directory. They cannot vote on topology changes until they are
/// readmitted.
#[derive(Debug, Default)]
pub(crate) struct Readmission {
    looked: Instant,
    /// When `copies`, the list of members on copied data directories, last changed. These members regain their voting
    /// rights only once the list is stable. If the original and the copy both run under one name, the list keeps
    /// changing, so neither regains them.
    since: Instant,
    copies: Vec<(u64, u64)>,
}

impl Readmission {
    /// Returns the proposal to restore the voting rights of members that run on a copy of their data directory, if
    /// it is due. Waits until the list of such members is stable. Call it a few times a second.
    pub(crate) fn next_change(
        &mut self,
        now: Instant,
        me: NodeId,
        introduction: &Introduction,
        agreement: &mut Agreement,
        gossip: &Gossip,
        links: &Links,
    ) -> Option<TopologyChange> {
        if now - self.looked < CONCLUDE_LOOK_INTERVAL {
            return None;
        }
        self.looked = now;
        let topology = agreement.topology();
        let own = topology.member(me).map(|own| own.peer_addr.as_str());
        let is_in_place = introduction.addresses.own.as_deref().is_none_or(|address| own == Some(address));
        let disk = |node: NodeId| match node == me {
            true => Some(agreement.disk()),
            false => gossip.said_by(node).map(|said| said.disk).filter(|_| links.is_up(node)),
        };
        let copies = topology.copies_to_readmit(disk).filter(|_| is_in_place).unwrap_or_default();
        let rank = topology.keepers().iter().position(|keeper| *keeper == me);
        agreement.set_in_place(is_in_place);
        if copies != self.copies {
            (self.copies, self.since) = (copies, now);
        }
        // Only voting members propose. To avoid collisions, each waits longer than the one ranked before it.
        let rank = rank.filter(|_| !self.copies.is_empty())?;
        (self.since + READMIT_AFTER + CONCLUDE_AFTER * rank as u32 <= now).then(|| {
            self.since = now;
            TopologyChange::Readmit { copies: self.copies.clone() }
        })
    }
}
