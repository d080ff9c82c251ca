//! The clock bounds that a shard remembers announcing to one peer.

use crate::causality::Hlc;
use crate::encoding::fields;
use crate::limits::ANNOUNCED_BOUNDS_MAX;

/// The latest announcements one by one, and a limit for all earlier ones.
///
/// The latest bound alone would not do. A process that resumes from a snapshot may announce a new one on a link that is
/// dead, and that bound is later than all that it has forgotten.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnnouncedBounds {
    pub upto: Hlc,
    /// In ascending order.
    pub later: Vec<Hlc>,
}

fields!(AnnouncedBounds: upto, later);

impl AnnouncedBounds {
    /// The limit for a shard that knows of a loss. It includes every bound, so the loss is not found again.
    pub(super) const AFTER_LOSS: Hlc = Hlc(u64::MAX);

    pub(super) fn upto(upto: Hlc) -> AnnouncedBounds {
        AnnouncedBounds { upto, later: Vec::new() }
    }

    pub(super) fn includes(&self, bound: Hlc) -> bool {
        bound <= self.upto || self.later.contains(&bound)
    }

    pub(super) fn latest(&self) -> Hlc {
        self.later.last().copied().unwrap_or(self.upto)
    }

    /// After a loss, takes the bound that the peer has `received` for an own announcement. The peer returns it until a
    /// new one reaches it.
    pub(super) fn adopt_after_loss(&mut self, received: Hlc) {
        if self.upto == AnnouncedBounds::AFTER_LOSS {
            self.upto = received;
        }
    }

    pub(super) fn add(&mut self, bound: Hlc) {
        if self.upto == AnnouncedBounds::AFTER_LOSS {
            self.upto = bound;
        } else if self.latest() < bound {
            self.later.push(bound);
        }
        if ANNOUNCED_BOUNDS_MAX < self.later.len() {
            self.upto = self.later.remove(0);
        }
    }
}
