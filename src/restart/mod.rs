//! The rolling restart of `rondo cluster restart`.
//!
//! ```text
//! command ──► any member ──► each member
//!   plan        Check, and Begin unless it continues a restart
//!   step        State ─► Reserve ─► State ─► SetUnfinished ─► Stop     then the command polls until all are in sync
//!   end         SetUnfinished
//! ```
//! The command holds the loop, because every member is down at some time. It decides when to go on, and when to give up
//! ([`rondo_common::rollout`]). The member that it asks decides which members may stop ([`plan`], [`step`]), and
//! `insight::restart` makes its calls. Each member ([`member`], [`marks`]) stops as on SIGTERM, and then executes the
//! installed [`program`] in its own process, so it needs no supervisor, and a supervisor sees no exit.
//!
//! Invariants:
//!
//! 1. A step begins only if every member says that it is in sync and reaches all others. The word of the member that
//!    has just returned is not enough: the others may not have noticed it, or one of them may have failed meanwhile.
//! 2. Two commands never stop different members at once. Each reserves its members first, and then looks for other
//!    reservations, so at least one sees the other.
//! 3. A step names a member by its *start ID*, which changes with each start. So a step can be repeated.
//! 4. Progress needs no file. Being *due* is a flag in a member's memory, which any restart clears, also one by hand.
//! 5. A member stops only for the installation that the plan has checked.

pub(crate) mod exec_signals;
pub(crate) mod limits;
mod marks;
pub(crate) mod member;
#[cfg(test)]
mod model;
mod next_start;
pub(crate) mod plan;
pub(crate) mod program;
pub(crate) mod step;
