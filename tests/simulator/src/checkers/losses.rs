//! Decides which writes a loss of stored data excuses (D2).
//!
//! A loss is recorded for each key, with the versions that the node held. It is *open* until the node reports the key's
//! virtual node as repaired. That report is taken on trust, so a repair that omits a write earns no excuse for it.
//!
//! 1. A write that a strict majority has acknowledged is excused only if W nodes that held it have open losses at the
//!    same time. Each repair restores a copy, so any number of losses one after another excuse nothing.
//! 2. Repair need not restore the other writes: they may be on one replica, or on fallbacks. Such a write is also
//!    excused if W different nodes that held it have ever lost it, and no intact replica had it at the last loss.

use std::collections::BTreeSet;

use rondo_protocol::causality::{Dot, VersionVector};

use super::acknowledged::has_seen;
use super::dots::Dots;
use crate::fault::Seat;
use crate::history::{History, Key, OpId, Operation};

/// One node's loss of its copy of one key.
#[derive(Clone, Debug)]
pub struct KeyLoss {
    pub node: Seat,
    /// The node that the fault has aimed at. The losses of a rack have one origin, and count as that of one node.
    pub origin: Seat,
    pub key: Key,
    /// The versions that the node held.
    pub held: VersionVector,
    /// The versions that each other intact replica is known to hold durably.
    pub elsewhere: Vec<VersionVector>,
}

/// The losses of a run, and the writes that they excuse.
#[derive(Debug, Default)]
pub struct Losses {
    open: Vec<KeyLoss>,
    repaired: Vec<KeyLoss>,
    excused: BTreeSet<OpId>,
    /// The writes whose only known copy was lost.
    unreplicated: BTreeSet<OpId>,
    nodes_at_once: usize,
}

impl KeyLoss {
    /// Whether the cluster must keep every version of the key in spite of this loss, if no other loss is open.
    pub fn is_survivable(&self, history: &History, dots: &Dots) -> bool {
        self.versions(dots).all(|(dot, id)| self.is_elsewhere(dot) || is_on_majority(history.operation(id)))
    }

    fn versions(&self, dots: &Dots) -> impl Iterator<Item = (Dot, OpId)> {
        dots.of_key(self.key).filter(|(dot, _)| self.has(*dot)).map(|(dot, birth)| (dot, birth.writer))
    }

    fn has(&self, dot: Dot) -> bool {
        has_seen(self.key, &self.held, dot)
    }

    fn is_elsewhere(&self, dot: Dot) -> bool {
        self.elsewhere.iter().any(|seen| has_seen(self.key, seen, dot))
    }
}

impl Losses {
    /// Records a loss that excuses nothing.
    pub fn record(&mut self, loss: KeyLoss) {
        let key = loss.key;
        self.open.push(loss);
        self.nodes_at_once = self.nodes_at_once.max(count_nodes(self.open.iter().filter(|open| open.key == key)));
    }

    /// Records a loss, and excuses the writes that it may have destroyed.
    pub fn record_and_excuse(&mut self, loss: KeyLoss, history: &History, dots: &Dots) {
        self.record(loss.clone());
        for (dot, id) in loss.versions(dots) {
            let write = history.operation(id);
            let has_held = |other: &&KeyLoss| other.key == loss.key && other.has(dot);
            let at_once = count_nodes(self.open.iter().filter(has_held));
            let ever = count_nodes(self.open.iter().chain(&self.repaired).filter(has_held));
            let required = usize::from(write.required);
            let is_last_copy = !is_on_majority(write) && !loss.is_elsewhere(dot);
            if write.is_of_most() && required <= at_once || is_last_copy && required <= ever {
                self.excused.insert(id);
            }
            if is_last_copy {
                self.unreplicated.insert(id);
            }
        }
    }

    /// Closes the losses of the nodes and keys for which `is_repaired` returns true.
    pub fn close(&mut self, is_repaired: impl Fn(Seat, Key) -> bool) {
        self.repaired.extend(self.open.extract_if(.., |loss| is_repaired(loss.node, loss.key)));
    }

    /// The nodes and keys of the open losses.
    pub fn open(&self) -> impl Iterator<Item = (Seat, Key)> {
        self.open.iter().map(|loss| (loss.node, loss.key))
    }

    /// Whether `node` has ever lost its copy of `key`.
    pub fn has_hit(&self, node: Seat, key: Key) -> bool {
        self.open.iter().chain(&self.repaired).any(|loss| (loss.node, loss.key) == (node, key))
    }

    /// Whether any node has ever lost its copy of `key`.
    pub fn has_hit_key(&self, key: Key) -> bool {
        self.open.iter().chain(&self.repaired).any(|loss| loss.key == key)
    }

    /// Whether this write may be lost, although it was acknowledged.
    pub fn excuses(&self, id: OpId) -> bool {
        self.excused.contains(&id)
    }

    /// Whether this write may be lost, although a read has returned its value.
    pub fn excuses_shown(&self, id: OpId) -> bool {
        self.excuses(id) || self.unreplicated.contains(&id)
    }

    /// The greatest number of nodes that had open losses of one key at the same time.
    pub fn nodes_at_once(&self) -> usize {
        self.nodes_at_once
    }
}

fn is_on_majority(write: &Operation) -> bool {
    write.is_strict() && write.is_of_most()
}

fn count_nodes<'a>(losses: impl Iterator<Item = &'a KeyLoss>) -> usize {
    losses.map(|loss| loss.origin).collect::<BTreeSet<_>>().len()
}
