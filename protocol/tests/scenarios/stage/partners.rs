//! The lines of the exchange between partners: checks for a rollback, and leases.
//!
//! ```text
//! meet partners                     the core has just started, and has a link to each reachable node
//! tick                              it informs its partners; `wait` does that four times a second, `stall 2000` does not
//! n2 checks                         a new link: each side remembers what the other has seen
//! n2 checks later | n2 checks forgetful   n2 has seen a later state of the core | has forgotten its own announcement
//! n2 announces                      n2 has raised its bound
//! n2 wants lease | n2 grants lease [absent] [hinted k]   n2 has taken writes without the core | has hints of k
//! n2 doubts k n3 n4 [owing]         the next answer of n2 has this doubt
//! ```

use bytes::Bytes;
use core::time::Duration;
use rondo_protocol::causality::Hlc;
use rondo_protocol::cluster::links::Partner;
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::replica_set::ReplicaSet;
use rondo_protocol::ring::{Copies, ReplicaGroup};
use rondo_protocol::wire::peer::{AnnouncedBounds, Doubt, PeerMessage};

use super::{Played, Stage, moved, number};
use crate::support;

const TICK: Duration = Duration::from_millis(250);

impl Stage {
    pub(super) fn exchange(&mut self, words: &[&str]) -> Played {
        match *words {
            ["meet", "partners"] => {
                let (now, partners) = (self.now.instant, self.partners());
                self.has_partners = true;
                self.core()?.await_partners(now, &partners, Bytes::new(), false);
                Ok(())
            }
            ["tick"] => self.tick(),
            ["stall", millis] => {
                support::pass(&mut self.now, Duration::from_millis(number(millis)?));
                Ok(())
            }
            [node, "checks", ref how @ ..] => {
                let upto = if how == ["forgetful"] { Hlc(0) } else { self.now.wall };
                let received = if how == ["later"] { moved(self.now.wall, 450) } else { Hlc(0) };
                self.core()?.open_link(support::peer(NodeId::of_name(node)));
                let announced = AnnouncedBounds { upto, later: Vec::new() };
                self.send_message(node, PeerMessage::KnownBounds { announced, received })
            }
            [node, "announces"] => self.send_message(node, PeerMessage::Bound { bound: self.now.wall }),
            [node, "wants", "lease"] => self.send_message(node, PeerMessage::WantLease { asked_at: self.now.instant }),
            [node, "grants", "lease", ref what @ ..] => {
                let hinted = match what {
                    [.., "hinted", key] => vec![self.group(key)?],
                    _ => Vec::new(),
                };
                let (asked_at, absences) = (self.now.instant, u64::from(what.contains(&"absent")));
                self.send_message(node, PeerMessage::Lease { asked_at, absences, hinted, is_complete: true })
            }
            [node, "doubts", key, ref doubted @ ..] => {
                let nodes = self.places(key, doubted)?;
                let owing = if doubted.contains(&"owing") { nodes } else { ReplicaSet::NONE };
                self.doubts.insert(node.to_owned(), Doubt { nodes, owing });
                Ok(())
            }
            _ => Err("no such line".to_owned()),
        }
    }

    pub(super) fn wait_with_ticks(&mut self, mut time: Duration) -> Played {
        while self.has_partners && TICK <= time {
            self.wait(TICK)?;
            self.tick()?;
            time -= TICK;
        }
        self.wait(time)
    }

    /// The indexes of the nodes among `words` in the preference list of `key`.
    pub(super) fn places(&self, key: &str, words: &[&str]) -> Played<ReplicaSet> {
        let (ring, vnode) = (self.ring(), self.group(key)?.vnode);
        let is_named = |node: &NodeId| words.iter().any(|word| NodeId::of_name(word) == *node);
        Ok(ring
            .preference_list(vnode)
            .iter()
            .enumerate()
            .filter(|(_, node)| is_named(node))
            .map(|(at, _)| at)
            .collect())
    }

    fn group(&self, key: &str) -> Played<ReplicaGroup> {
        Ok(ReplicaGroup { vnode: self.ring().vnode(self.key(key)?.token()), copies: Copies { ring: 3, next: 3 } })
    }

    fn tick(&mut self) -> Played {
        let (now, partners, mut effects) = (self.now, self.partners(), core::mem::take(&mut self.effects));
        self.core()?.inform_partners(now, &partners, &mut effects);
        self.take_in(effects)
    }

    fn partners(&self) -> Vec<Partner> {
        let partner = |name: &String| {
            let (peer, is_linked) = (support::peer(NodeId::of_name(name)), !self.unlinked.contains(name));
            Partner { peer, is_reachable: is_linked, is_linked, is_older: false }
        };
        self.nodes[1..].iter().map(partner).collect()
    }
}
