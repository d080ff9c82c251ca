//! The conditions of the claims of two sites: which writes a loss of data may have taken from a majority.
//!
//! One loss at a time excuses nothing. Losses that overlap affect only the writes that were sent before
//! them. A standby has no excuse once an operator has declared its loss, or has made it copy again.

use rondo_protocol::ring::ObjectKey;

use crate::world::{MajorityLoss, World};

/// The numbers of the first writes that the losses of a cluster do not affect.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Unaffected {
    /// A majority may lack an earlier write, at least until it is repaired.
    pub(super) held_from: usize,
    /// All replicas may lack an earlier write.
    pub(super) kept_from: usize,
}

#[derive(Debug, Default)]
pub(super) struct SiteLosses {
    /// Includes the losses of earlier primaries, and those of this one while it was a standby.
    pub(super) of_primary: Unaffected,
    of_standby: Unaffected,
    /// The standby's latest link.
    link: Option<u64>,
    is_declared: bool,
    /// For each site, the number of writes before it last dropped its keys to follow, and the same at its last rollback.
    dropped_before: [usize; 2],
    undropped_before: [usize; 2],
}

impl Unaffected {
    fn by_both(self, other: Unaffected) -> Unaffected {
        Unaffected { held_from: self.held_from.max(other.held_from), kept_from: self.kept_from.max(other.kept_from) }
    }
}

impl SiteLosses {
    /// Takes the losses of the last turn. `sent` is the number of writes so far.
    pub(super) fn update(&mut self, worlds: &mut [World; 2], standby: usize, sent: usize) {
        if let Some(link) = worlds[standby].cluster.latest().site.link() {
            if self.link.replace(link.since) != Some(link.since) {
                self.of_standby = Unaffected::default();
                self.is_declared = false;
                if link.coverage.as_of().0 == 0 {
                    self.dropped_before[standby] = sent;
                }
            }
            self.is_declared |= has_declared_loss(&worlds[standby], link.since);
        }
        for (site, world) in worlds.iter_mut().enumerate() {
            let unaffected = if site == standby { &mut self.of_standby } else { &mut self.of_primary };
            match world.majority_loss.take() {
                Some(MajorityLoss::Rollback) => self.undropped_before[site] = self.dropped_before[site],
                Some(MajorityLoss::Overlapping) => *unaffected = Unaffected { held_from: sent, kept_from: sent },
                None => {}
            }
        }
    }

    pub(super) fn on_takeover(&mut self) {
        let of_primary = self.of_primary.by_both(self.of_standby);
        *self = SiteLosses { of_primary, of_standby: Unaffected::default(), link: None, is_declared: false, ..*self };
    }

    /// True if a rolled-back directory of `site` may show its write `number` again, which the site had dropped. Claim M8
    /// does not cover such a directory.
    pub(super) fn may_be_undropped(&self, site: usize, number: usize) -> bool {
        number < self.undropped_before[site]
    }

    pub(super) fn of_standby(&self) -> Unaffected {
        if self.is_declared { self.of_primary } else { self.of_primary.by_both(self.of_standby) }
    }
}

/// True if most replicas of a sample key were declared lost after the epoch `since`.
fn has_declared_loss(world: &World, since: u64) -> bool {
    let latest = world.cluster.latest();
    if latest.lost.is_empty() || !world.cluster.up_to(since).lost.is_empty() {
        return false;
    }
    let replicas = world.cluster.replicas_of(&ObjectKey::new(b"lww", b"r0").expect("a short name"));
    let members = replicas.iter().filter_map(|seat| latest.member(world.cluster.id(*seat)));
    replicas.len() / 2 < members.filter(|member| latest.lost(member).is_some()).count()
}
