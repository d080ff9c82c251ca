//! Restores the voting rights of members that run on a copy of their data directory. Such members cannot vote on
//! topology changes until they are readmitted. This module detects them and proposes their readmission.

use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::topology::{NOBODY, TopologyChange};

use crate::limits::{CONCLUDE_AFTER, CONCLUDE_LOOK_INTERVAL, READMIT_AFTER};
use crate::output::Outputs;
use crate::shard::Shard;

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

impl Shard {
    /// Proposes to restore the voting rights of members that run on a copy of their data directory. Waits until the
    /// list of such members is stable. Call it a few times a second.
    pub(crate) fn readmit_copies(&mut self, now: Now, out: &mut Outputs) {
        let Some(control) = &mut self.control else { return };
        if now.instant - control.readmission.looked < CONCLUDE_LOOK_INTERVAL {
            return;
        }
        control.readmission.looked = now.instant;
        let (topology, me) = (control.agreement.topology(), self.core.view().me);
        let own = topology.member(me).map(|own| own.peer_addr.as_str());
        let is_in_place = self.introduction.addresses.own.as_deref().is_none_or(|address| own == Some(address));
        let disk = |node: NodeId| match node == me {
            true => Some(control.agreement.disk()),
            false => control.gossip.said_by(node).map(|said| said.disk).filter(|_| self.links.is_up(node)),
        };
        let copies = topology.copies_to_readmit(disk).filter(|_| is_in_place).unwrap_or_default();
        let rank = topology.keepers().iter().position(|keeper| *keeper == me);
        control.agreement.set_in_place(is_in_place);
        if copies != control.readmission.copies {
            (control.readmission.copies, control.readmission.since) = (copies, now.instant);
        }
        // Only voting members propose. To avoid collisions, each waits longer than the one ranked before it.
        let Some(rank) = rank.filter(|_| !control.readmission.copies.is_empty()) else { return };
        if control.readmission.since + READMIT_AFTER + CONCLUDE_AFTER * rank as u32 <= now.instant {
            control.readmission.since = now.instant;
            let copies = control.readmission.copies.clone();
            self.request(now, NOBODY, TopologyChange::Readmit { copies }, out);
        }
    }
}
