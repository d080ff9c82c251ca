//! A `CHANGES` request and its outcome, as the driver and the core exchange them.

use super::{ChangesFilter, ChangesQuery, ChangesReply};
use crate::access::Principal;
use crate::ticket::Origin;
use crate::wire::reply::Refusal;

/// A [`ChangesQuery`] together with the identity of its sender. It is served by the shard that holds the client's
/// connection.
#[derive(Clone, Debug)]
pub struct ChangesRequest<Filter = ChangesFilter> {
    /// The return address of the request. The shard passes it back unchanged with the reply, in
    /// [`crate::Effect::Changes`].
    pub origin: Origin,
    pub principal: Principal,
    pub query: ChangesQuery<Filter>,
}

/// A shard's answer to a [`ChangesRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangesOutcome {
    Reply(Box<ChangesReply>),
    Refused(Refusal),
    /// The shard has reached its limit of watches. A retry can succeed once other watches have ended.
    TooManyWatches,
}

impl<Filter> ChangesRequest<Filter> {
    pub(super) fn take_filter(self) -> (ChangesRequest<()>, Filter) {
        let ChangesRequest { origin, principal, query: ChangesQuery { epoch, wait, position, filter } } = self;
        (ChangesRequest { origin, principal, query: ChangesQuery { epoch, wait, position, filter: () } }, filter)
    }

    pub(super) fn with_filter<Other>(self, filter: Other) -> ChangesRequest<Other> {
        let ChangesRequest { origin, principal, query: ChangesQuery { epoch, wait, position, .. } } = self;
        ChangesRequest { origin, principal, query: ChangesQuery { epoch, wait, position, filter } }
    }
}
