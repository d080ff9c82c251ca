//! The budgets of a coordinator's remedies, other than that of its hedges, which [`crate::lateness`] has.
//!
//! | Remedy | Needs no budget if | Without budget |
//! |---|---|---|
//! | hedge | the get is stuck, and the next replica is far quicker | the get tries again later |
//! | further copies of a slow write | a node that it awaits is silent, and others are not | the write tries again later |
//! | notice of a missed copy | the replica is unreachable, so that nothing is sent | one notice a second, for all keys |
//! | read repair | the get was not slow | the same |
//!
//! One faulty node meets the conditions in the middle, and an overloaded cluster does not. The copies without which a
//! quorum is impossible are no remedy, and have no budget.

use crate::limits::{READ_HEDGES_SAVED_MAX, READ_REPAIRS_MAX};
use crate::remedy_budget::RemedyBudget;

/// A replica fetches no more keys at once, so a longer burst would repair nothing.
const REPAIRS_SAVED_MAX: u32 = READ_REPAIRS_MAX as u32;

#[derive(Debug, Default)]
pub(crate) struct Remedies {
    /// For the copies to stand-ins and overloaded replicas in place of slow nodes. Writes earn it.
    pub(crate) copies: RemedyBudget<READ_HEDGES_SAVED_MAX>,
    /// For the notices of single keys that a replica has missed. Writes earn it.
    pub(crate) notices: RemedyBudget<REPAIRS_SAVED_MAX>,
    /// For the repairs of slow gets. Slow gets earn it.
    pub(crate) read_repairs: RemedyBudget<REPAIRS_SAVED_MAX>,
}
