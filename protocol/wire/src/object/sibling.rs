//! One version of a key.

use crate::causality::{Dot, Hlc};

/// One version of a key: its dot and its content.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sibling<'a> {
    pub dot: Dot,
    pub kind: SiblingKind<'a>,
}

/// The content of a version: a value or a tombstone. The sort order is arbitrary, but must be the same on all nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SiblingKind<'a> {
    Value(&'a [u8]),
    /// A value and its expiry time, which is a whole millisecond.
    Expiring(&'a [u8], Hlc),
    Tombstone,
}

impl Sibling<'_> {
    /// The content at the time `now`: an expired value is a tombstone.
    pub(super) fn at(self, now: Hlc) -> Self {
        let is_over = self.kind.expires_at().is_some_and(|expiry| expiry <= now);
        Sibling { dot: self.dot, kind: if is_over { SiblingKind::Tombstone } else { self.kind } }
    }
}

impl<'a> SiblingKind<'a> {
    /// The value, expired or not.
    #[inline]
    pub fn value(self) -> Option<&'a [u8]> {
        match self {
            SiblingKind::Value(value) | SiblingKind::Expiring(value, _) => Some(value),
            SiblingKind::Tombstone => None,
        }
    }

    /// When the value expires, if it does.
    #[inline]
    pub fn expires_at(self) -> Option<Hlc> {
        match self {
            SiblingKind::Expiring(_, at) => Some(at),
            SiblingKind::Value(_) | SiblingKind::Tombstone => None,
        }
    }
}
