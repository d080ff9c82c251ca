//! The commands of a single-key transaction, which may include scripts.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::CommandError;
use crate::expiry::Moment;
use crate::hash::{HashCommand, set_together};
use crate::key_command::KeyCommand;
use crate::key_request::KeyRequest;
use crate::key_state::KeyState;
use crate::reply::Reply;
use crate::script::ScriptTask;

/// One parsed command of a single-key `MULTI` transaction.
#[derive(Clone, PartialEq, Debug)]
pub enum Queued {
    /// A command that names no key. It has already been answered, and this is its encoded reply.
    Answered(Bytes),
    Keys(KeyRequest),
    Script(Arc<ScriptTask>),
}

impl Queued {
    /// Returns the number of bytes of memory that this queued command occupies.
    pub fn size(&self) -> usize {
        size_of::<Queued>()
            + match self {
                Queued::Answered(reply) => reply.len(),
                Queued::Keys(request) => request.size(),
                Queued::Script(task) => task.size(),
            }
    }

    /// Applies the `HSET` and `HMSET` at the start of `commands` in one pass over the hash, and appends their replies.
    /// Returns their number, which is 0 if the key holds another type, or has expired.
    ///
    /// # Errors
    /// The hash would be too large, or is malformed. Nothing has changed.
    pub fn apply_hash_sets(
        commands: &[Queued],
        moment: &Moment,
        state: &mut KeyState,
        reply: &mut Reply<'_>,
    ) -> Result<usize, CommandError> {
        let has_expired = state.expires_at.is_some_and(|at| at <= moment.now);
        if has_expired || state.hash().is_err() {
            return Ok(0);
        }
        let sets: Vec<_> = commands.iter().map_while(Queued::as_hash_set).collect();
        if !sets.is_empty() {
            set_together(&sets, moment, state, reply)?;
        }
        Ok(sets.len())
    }

    fn as_hash_set(&self) -> Option<(&[(Bytes, Bytes)], bool)> {
        let Queued::Keys(KeyRequest::One(_, KeyCommand::Hash(command))) = self else { return None };
        let HashCommand::Set { fields, says_ok } = &**command else { return None };
        Some((fields, *says_ok))
    }
}
