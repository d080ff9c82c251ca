//! The causes for which requests are refused, and whether a retry can succeed.
//!
//! [`Refusal::cause`] is an exhaustive match, so a new kind of refusal does not compile until it is given a cause.

use super::reply::Refusal;
use crate::trouble::Trouble;

/// The cause of a refusal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    Request,
    /// A transient condition: a queue is full, or a deadline has passed.
    Moment,
    /// Replicas are unreachable, or lack data until they are repaired.
    Replicas,
    /// The refusing node is unhealthy. Holds the health problems that can lead to this refusal.
    Node(&'static [Trouble]),
}

impl Refusal {
    pub fn cause(self) -> Cause {
        match self {
            Refusal::Busy | Refusal::DeadlinePassed | Refusal::ReplyFull | Refusal::EpochTooOld => Cause::Moment,
            Refusal::NotEnoughReplicas | Refusal::Unreadable | Refusal::HintsFull => Cause::Replicas,
            Refusal::ClockSkew => Cause::Node(&[Trouble::ClockApart, Trouble::ClockAhead]),
            Refusal::DiskFailed => Cause::Node(&[Trouble::DiskFailing, Trouble::DiskStalled]),
            Refusal::DiskFull => Cause::Node(&[Trouble::DiskFull]),
            Refusal::Stopping => Cause::Node(&[Trouble::Stopping]),
            Refusal::UnknownKeyspace
            | Refusal::BadKey
            | Refusal::ValueTooLarge
            | Refusal::BadContext
            | Refusal::ContextFromFuture
            | Refusal::BadQuorum
            | Refusal::TooManySiblings
            | Refusal::BadRequest
            | Refusal::OtherPolicy
            | Refusal::NotRemembered
            | Refusal::BadTtl => Cause::Request,
        }
    }

    /// True if the same request may succeed later or at another node. If false, the request itself must change.
    pub fn is_retryable(self) -> bool {
        self.cause() != Cause::Request
    }
}
