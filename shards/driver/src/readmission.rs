//! Detects members that run on copied data directories, and proposes to restore their right to vote on the topology.

use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::topology::{NOBODY, TopologyChange};

use crate::limits::{CONCLUDE_AFTER, CONCLUDE_LOOK_INTERVAL, READMIT_AFTER};
use crate::output::Outputs;
use crate::shard::Shard;

/// Tracks the members that have lost their right to vote on the topology because they run on copied data directories.
#[derive(Debug, Default)]
pub(crate) struct Readmission {
    looked: Instant,
    /// When the list of members on copied data directories (`copies`) last changed. The list must be stable before
    /// those members may vote on the topology again. If two nodes run under one name, one on the original directory and
    /// one on a copy, the list keeps changing. Neither node then regains its right to vote.
    since: Instant,
    copies: Vec<(u64, u64)>,
}

impl Shard {
    /// Proposes to let the members that run on copied data directories vote on the topology again, once the list of
    /// these members is stable. Call it a few times a second.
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
        // Only keepers (voting members) propose, and each waits longer than the one ranked before it.
        let Some(rank) = rank.filter(|_| !control.readmission.copies.is_empty()) else { return };
        if control.readmission.since + READMIT_AFTER + CONCLUDE_AFTER * rank as u32 <= now.instant {
            control.readmission.since = now.instant;
            let copies = control.readmission.copies.clone();
            self.request(now, NOBODY, TopologyChange::Readmit { copies }, out);
        }
    }
}
