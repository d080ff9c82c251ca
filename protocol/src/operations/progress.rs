//! The result of one step of an operation.

use crate::now::Instant;

/// The state of an operation after an event: it is still waiting, has replied, or has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum Progress {
    Waits,
    /// The operation waits, and its timer is set to this time.
    WaitsUntil(Instant),
    /// The reply has been sent. The operation keeps waiting for the remaining replicas, unless
    /// [`crate::limits::REPLIED_IN_FLIGHT_MAX`] operations are already waiting in this state.
    Replied,
    /// The operation begins another round at the end of the event. It gets a new ticket, so that late answers to this
    /// round do not count.
    NextRound,
    Settled,
}
