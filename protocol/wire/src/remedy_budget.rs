//! A token bucket for remedies: the additional messages with which a request gets around a slow node.
//!
//! If all nodes are slow, every request wants its remedy, and the remedies only add load. So they are limited to a
//! share of the requests.

use crate::limits::READS_PER_HEDGE;

/// Allows one remedy for every [`READS_PER_HEDGE`] requests, and saves up to `SAVED_MAX` of them. It starts full.
#[derive(Clone, Debug)]
pub struct RemedyBudget<const SAVED_MAX: u32> {
    /// Each request adds 1, and each remedy costs [`READS_PER_HEDGE`].
    credit: u32,
}

impl<const SAVED_MAX: u32> Default for RemedyBudget<SAVED_MAX> {
    fn default() -> Self {
        RemedyBudget { credit: Self::CREDIT_MAX }
    }
}

impl<const SAVED_MAX: u32> RemedyBudget<SAVED_MAX> {
    const CREDIT_MAX: u32 = READS_PER_HEDGE * SAVED_MAX;

    /// Records a request.
    #[inline]
    pub fn earn(&mut self) {
        self.credit = (self.credit + 1).min(Self::CREDIT_MAX);
    }

    /// Takes one remedy from the budget. Returns false if there is none.
    #[inline]
    pub fn spend(&mut self) -> bool {
        let left = self.credit.checked_sub(READS_PER_HEDGE);
        self.credit = left.unwrap_or(self.credit);
        left.is_some()
    }

    /// Returns one remedy to the budget.
    #[inline]
    pub fn refund(&mut self) {
        self.credit = (self.credit + READS_PER_HEDGE).min(Self::CREDIT_MAX);
    }
}
