//! Frees expired values while a standby delays the sweeps that would purge them.
//!
//! The standby needs a trace of each such value, because it may hold an older one that never expires. It does not need
//! the value. So once in each sweep interval, a shard reads its key names, and *trims* the expired objects.
//!
//! ```text
//! idle ──a standby delays the next sweep──► time noted ──a sweep interval──► scanning ◄──► trimming a few keys
//!   ▲                                         │    ▲                            │
//!   ╰────────no standby delays it─────────────╯    ╰─────all names are read─────╯
//! ```
//! A pass keeps no record of the keys that it could not trim: the next one finds them again.
//!
//! Invariants:
//!
//! 1. A trimmed value has expired by most clocks at two moments that are a sweep interval apart, by the monotonic clock.
//!    So a short jump of all clocks destroys nothing.
//! 2. A trim is a write after the latest sweep, as invariant 3 of sweeps demands. Values that expired earlier stay, but
//!    they are no more than a cluster without a standby holds.
//! 3. Only a cluster that takes writes trims, so a trim disturbs no handover.
//!
//! `Trim::apply` checks 2 and 3 for each key. The simulator's checker `trims` holds 1, and that the values are freed.

pub(crate) mod operation;
pub(crate) mod state;

use crate::causality::Hlc;
use crate::event::ScannedObject;
use crate::key_queue;
use crate::limits::{PEER_WAIT_MAX, TRIM_BYTES_AT_ONCE, TRIM_BYTES_MIN, TRIMS_AT_ONCE};
use crate::operations::in_flight::{InFlight, Operation};
use crate::planted::{Planted, is_planted};
use crate::shard_state::context::Context;
use operation::{Trim, trimmed_here};
use state::TrimPass;

/// True while this shard has a reason to trim.
pub(super) fn is_needed(cx: &Context<'_>) -> bool {
    let view = cx.members.view();
    let is_delayed = view.site.unconfirmed(view.sweeps.latest.epoch).next().is_some();
    if is_planted(Planted::ExpiredValuesKept) {
        return false;
    }
    is_delayed && view.site.is_primary() && !cx.state.is_stopping
}

/// Begins a pass if one is due. Returns true if so; the caller then starts its scan.
pub(super) fn begin_pass(cx: &mut Context<'_>) -> bool {
    if !is_needed(cx) {
        cx.state.trims.noted = None;
        return false;
    }
    if !cx.state.trims.is_due(cx.now.instant) {
        return false;
    }
    let time = agreed_time(cx);
    let trims = &mut cx.state.trims;
    let Some((_, earlier)) = trims.noted.replace((cx.now.instant, time)) else { return false };
    let upto = time.min(earlier);
    trims.pass = (cx.members.view().sweeps.latest.time < upto).then(|| TrimPass { upto, ..TrimPass::default() });
    trims.pass.is_some()
}

/// A time that this node's clock and most others have reached, or 0 if no peer is heard.
fn agreed_time(cx: &Context<'_>) -> Hlc {
    let is_alone = cx.members.view().ring.nodes().len() == 1;
    if is_alone { cx.now.wall } else { cx.state.clock_skew.majority_time(cx.now).unwrap_or_default().min(cx.now.wall) }
}

/// Queues a scanned key, if its entry suggests an expired value.
pub(super) fn on_found(found: ScannedObject, cx: &mut Context<'_>) {
    let is_wanted = TRIM_BYTES_MIN <= found.object_bytes && trimmed_here(&found.key, found.purge_at, cx).is_some();
    if let Some(pass) = cx.state.trims.pass.as_mut().filter(|pass| is_wanted && found.purge_at <= pass.upto) {
        pass.queued.push_back((found.key, found.object_bytes));
    }
}

/// Starts the next queued trims, once the last ones have ended. Returns the bytes that they load, or `None` if the
/// scan may read its next page.
pub(super) fn step(operations: &mut InFlight, cx: &mut Context<'_>) -> Option<u64> {
    let now = cx.now.instant;
    let mut pass = cx.state.trims.pass.take_if(|pass| !pass.queued.is_empty())?;
    // The trim of a register goes on as a Paxos round. A key that clients keep busy must not stop the pass.
    let is_in_time = now < pass.begun_at + PEER_WAIT_MAX;
    pass.begun.retain(|(ticket, key)| operations.has(*ticket) || is_in_time && cx.state.registers.is_active(key));
    let mut bytes = 0;
    if pass.begun.is_empty() && !cx.state.is_overloaded {
        while pass.begun.len() < TRIMS_AT_ONCE && bytes < TRIM_BYTES_AT_ONCE && operations.has_room_for_write(0) {
            let Some((key, object_bytes)) = pass.queued.pop_front() else { break };
            bytes += u64::from(object_bytes);
            let trim = Trim { key: key.copied(), upto: pass.upto };
            let ticket = operations.insert(Operation::Trim(trim), Some(now + PEER_WAIT_MAX));
            pass.begun.push((ticket, key));
            key_queue::begin(ticket, operations, cx);
        }
        pass.begun_at = now;
    }
    cx.state.trims.pass = Some(pass);
    Some(bytes)
}
