//! Computes the digests by which a watching client recognises the states of a key.

use xxhash_rust::xxh3::xxh3_64;

use crate::causality::Ballot;
use crate::encoding::Field;
use crate::object::EncodedObject;
use crate::register::RegisterRecord;

/// Returns the digest by which watch notifications identify a stored object. For a register, it covers only the
/// accepted Paxos ballot. The promised ballot is left out, because it can differ between replicas that hold the same
/// value.
pub(crate) fn digest(object: &EncodedObject) -> u64 {
    RegisterRecord::of(object).map_or_else(|| object.digest(), |record| ballot_digest(record.accepted))
}

pub(super) fn ballot_digest(ballot: Ballot) -> u64 {
    if ballot == Ballot::default() {
        return 0;
    }
    let mut bytes = Vec::with_capacity(size_of::<Ballot>());
    ballot.append(&mut bytes);
    xxh3_64(&bytes)
}
