//! The answer of a replica to a request about a register.

use crate::causality::Ballot;
use crate::encoding::kinds;
use crate::object::EncodedObject;
use crate::wire::reply::Refusal;

/// A replica's answer to a Paxos request. The state that it reports is durable on the replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Vote {
    Nothing,
    /// The replica's accepted ballot. This answers a read that does not need the value.
    Held(Ballot),
    /// The replica's stored record. In answer to a prepare request it also confirms the promise.
    Record(EncodedObject),
    /// The replica has accepted and stored the proposed record.
    Taken,
    /// The replica rejects the ballot, because it has promised this higher one.
    Promised(Ballot),
    /// The replica cannot answer, for example because it lacks data.
    Refused(Refusal),
    /// Like `Held`, for a record that has expired so long ago that the replica accepts no renewal of it. Links before
    /// version 9 carry it as `Held`.
    Sealed(Ballot),
}

kinds!(
    Vote: Nothing = 1, Held(ballot) = 2, Record(record) = 3, Taken = 4, Promised(ballot) = 5, Refused(refusal) = 6,
    Sealed(ballot) = 7
);
