//! Seals a register that has expired long ago, so that a get can report the expiry without a round of Paxos.
//!
//! A get that finds an expired record normally has the replicas agree on its deletion. That round excludes two ways in
//! which the value could return:
//!
//! 1. A later request finds the value alive, because the clock of its coordinator is behind.
//! 2. A renewal from before the expiry has reached only a minority, or is still in transit. A later request would find
//!    it and complete it. Waiting does not exclude this, and no majority can rule it out: the renewal may have skipped
//!    its prepare round, and so have left no promise.
//!
//! A replica regards its record as *sealed* from [`REGISTER_SEALED_AFTER`] after the expiry, by its own clock. It then
//! refuses every ballot under which a coordinator can have found the value alive, as if it had promised a later one. A
//! refusal is always safe in Paxos, so the seal needs no write.
//!
//! A get may skip the round if *all* replicas report the same record as sealed:
//!
//! - Way 1 needs a clock that is seconds behind those of all replicas. Its node detects that, and serves no value that
//!   expires. If most clocks are set back that far, they all find the value alive again.
//! - Way 2 needs a node that has the renewal, or takes it later. No replica has it, and none takes it. A former replica
//!   would hand it over as a hint, so the get also checks that there is none.
//!
//! A replica of release 0.6.0 seals nothing and reports no seal, so its keys keep the round.

use super::RegisterRecord;
use crate::causality::{Ballot, Dot, Hlc};
use crate::limits::{REGISTER_SEAL_BALLOT_AFTER, REGISTER_SEALED_AFTER};
use crate::shard_state::context::Context;

/// True if `record` is sealed at the wall time `wall`.
pub(crate) fn is_sealed_at(record: &RegisterRecord, wall: Hlc) -> bool {
    record.expires_at.is_some_and(|expiry| expiry.plus(REGISTER_SEALED_AFTER) <= wall)
}

/// True if this replica regards `record` as sealed. If its own clock is wrong, it follows those of its peers.
pub(super) fn is_sealed(record: &RegisterRecord, cx: &Context<'_>) -> bool {
    let (clocks, now) = (&cx.state.clock_skew, cx.now);
    if record.expires_at.is_some() && clocks.is_ours_off(now) {
        return clocks.majority_time(now).is_some_and(|time| is_sealed_at(record, time));
    }
    is_sealed_at(record, now.wall)
}

/// The promise with which the seal of `record` refuses `ballot`. `None` if the ballot is late enough.
pub(super) fn promise_against(record: &RegisterRecord, ballot: Ballot) -> Option<Ballot> {
    let hlc = record.expires_at?.plus(REGISTER_SEAL_BALLOT_AFTER);
    (ballot.dot.hlc < hlc).then_some(Ballot { dot: Dot { hlc, ..ballot.dot }, ..ballot })
}
