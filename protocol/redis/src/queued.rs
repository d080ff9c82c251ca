//! The commands of a single-key transaction, which may include scripts.

use std::sync::Arc;

use bytes::Bytes;

use crate::key_request::KeyRequest;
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
}
