//! Detects that this shard runs on an earlier state of its data, as after the revert of a snapshot.
//!
//! Nothing on the disk shows a revert, but the peers have seen a later state. The measure of that is the clock bound in
//! the log: it never decreases, each start raises it before the first write, and writes raise it every 400 ms.
//!
//! 1. A shard announces each durable bound to its partners, which save it.
//! 2. The first message on a link returns the bound that the peer has announced last.
//! 3. A shard that gets back a bound which it does not remember has been rolled back. It treats that as the loss
//!    of all its data: it takes a new actor, and serves nothing until it has pulled from all replicas.
//!
//! A comparison with the current bound would fail, because a peer that knows nothing may connect first, and its writes
//! raise that bound. The memory of a machine may be reverted too, so every link is checked, and not only the first.
//! A shard that has written and restarted before it meets a peer recognises the bound by its saved downtimes.
//!
//! Invariants:
//!
//! 1. A shard answers a peer, and counts its answers, only after that peer's check. Messages on a link keep their order.
//! 2. It announces nothing on a link before that check, because an announcement replaces the evidence.
//! 3. No sibling of a rolled back shard spreads under its old actor. Its version vector would cover the forgotten
//!    siblings of that actor, and so delete them on all replicas. After a start, such writes wait for the checks, or get
//!    a new actor. A reverted process cannot know that it should wait. So its peers refuse its copies, and it removes
//!    the objects that no peer has taken.

pub(crate) mod announced;
pub(crate) mod state;

use crate::causality::Hlc;
use crate::cluster::links::Partner;
use crate::effect::Effect;
use crate::node::PeerShard;
use crate::operations::in_flight::InFlight;
use crate::operations::wake;
use crate::repair::wounds::losses;
use crate::ring::TokenRange;
use crate::shard_state::context::Context;
use crate::wire::peer::PeerMessage;
use announced::AnnouncedBounds;

/// Handles the first message of a link.
#[cold]
pub(crate) fn on_known_bounds(
    peer: PeerShard,
    (announced, received): (&AnnouncedBounds, Hlc),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    cx.state.rollback.check_peer(peer, announced, cx.now.instant);
    let was_down = cx.state.feeds.is_foreign_bound(received);
    if !cx.state.rollback.check_own(peer, (received, was_down), cx.now.instant) {
        on_rollback(peer, operations, cx);
    }
    // A peer may have saved its old bound but not the next announcement. It must not find a loss twice.
    if cx.state.clock.bound() < received && cx.state.durability.check_append(false).is_ok() {
        cx.raise_bound();
    }
    release_writes(operations, cx);
}

fn on_rollback(witness: PeerShard, operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.effects.push(Effect::RolledBack { witness });
    losses::on_loss(&[TokenRange::ALL], operations, cx);
    for key in cx.state.rollback.take_unshared() {
        if let Some(group) = cx.members.group(&key)
            && cx.state.local_replica().is_recovering(group, key.token())
            && cx.may_remove()
        {
            cx.remove(group, &key);
        }
    }
}

/// Announces the durable bound to the partners that lack it.
pub(crate) fn announce(partners: &[Partner], operations: &mut InFlight, cx: &mut Context<'_>) {
    let bound = cx.state.clock.bound();
    for partner in partners.iter().filter(|partner| partner.is_linked && !partner.is_older) {
        if cx.state.rollback.take_announcement(partner.peer, bound) {
            cx.send_back(partner.peer, PeerMessage::Bound { bound });
        }
    }
    cx.state.rollback.set_partners(partners);
    release_writes(operations, cx);
}

/// Resumes the writes of siblings once the checks after the start have passed, or take too long.
fn release_writes(operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.rollback.end_wait(cx.now.instant) {
        wake::retry_waiting(operations, cx);
    }
}

/// Prepares a dot for a sibling. Returns false if the write must wait for the checks that follow a start.
#[inline]
pub(crate) fn confirm_actor(cx: &mut Context<'_>) -> bool {
    match cx.state.rollback.actor {
        state::ActorCheck::Passed => true,
        state::ActorCheck::Awaited { .. } => false,
        state::ActorCheck::Incomplete => {
            cx.state.clock.renew_actor(cx.now);
            cx.state.rollback.actor = state::ActorCheck::Passed;
            true
        }
    }
}
