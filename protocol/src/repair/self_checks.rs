//! Responds to a failed self-check, whether the store, a comparison or a get has made it.
//!
//! 1. The failure is counted, and reported with [`Effect::CheckFailed`].
//! 2. The running pulls of its virtual nodes end, because their success would restore a cursor.
//! 3. These virtual nodes lose their cursors and cached leaves, and are compared with all other replicas.
//! 4. A wrong leaf also makes its virtual node a wound: the store has changed without a write, so it may have lost
//!    acknowledged ones. The store records the wounds of its own checks. A wrong cursor is no loss of stored data.
//! 5. The shard has [`Trouble::SelfCheckFailed`](crate::trouble::Trouble) until an operator's recheck finds nothing.
//!    The comparison of step 3 does not end it: that repairs the data, but the cause is still unknown.

pub(crate) mod kinds;
pub(crate) mod state;

use super::wounds::losses;
use crate::effect::Effect;
use crate::operations::in_flight::InFlight;
use crate::shard_state::context::Context;
use kinds::{FailedCheck, SelfCheck};

#[cold]
pub(crate) fn on_failed(failed: FailedCheck, operations: &mut InFlight, cx: &mut Context<'_>) {
    let FailedCheck { check, tokens } = failed;
    cx.effects.push(Effect::CheckFailed(failed));
    let bits = cx.members.view().ring.bits();
    let vnodes = bits.vnode(tokens.first)..=bits.vnode(tokens.last);
    super::fail_pulls(operations, cx, |group| vnodes.contains(&group.vnode));
    cx.note_failed_check(failed);
    match check == SelfCheck::Digest {
        true => losses::on_loss(&[tokens], operations, cx),
        false => super::proceed(operations, cx),
    }
}
