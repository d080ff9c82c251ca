//! Applies the commands of a transaction to its key, and measures their work.
//!
//! A hash is decoded for its first command and encoded after the last, so that the work grows with the number of
//! commands and not with its square. Meanwhile the key's state holds an outdated hash. That is enough for the commands
//! that are not on hashes: they see only its type and expiry, or replace it. `MEMORY USAGE` is the exception.

use crate::error::CommandError;
use crate::expiry::Moment;
use crate::hash::HashCommand;
use crate::hash_fields::Fields;
use crate::key_command::KeyCommand;
use crate::key_request::KeyRequest;
use crate::key_state::KeyState;
use crate::reply::{Protocol, Reply};

/// The bytes that a core copies in the time of one step through a hash.
const BYTES_PER_STEP: usize = 32;

/// A key during a transaction. The caller must discard it after a reply for which [`CommandError::is_limit`] holds.
#[derive(Debug)]
pub struct OpenKey {
    state: KeyState,
    moment: Moment,
    /// The current fields, if the key holds a hash and a command has decoded it.
    hash: Option<Fields>,
    /// True if `hash` has changes that `state` lacks.
    is_outdated: bool,
    is_written: bool,
    work: usize,
}

impl OpenKey {
    pub fn new(state: KeyState, moment: Moment) -> OpenKey {
        OpenKey { state, moment, hash: None, is_outdated: false, is_written: false, work: 0 }
    }

    /// Applies a request that names only this key, and appends the reply.
    pub fn apply(&mut self, request: &KeyRequest, protocol: Protocol, out: &mut Vec<u8>) {
        if let KeyRequest::One(_, KeyCommand::Hash(command)) = request {
            let mut reply = Reply::new(out, protocol);
            if let Err(error) = self.apply_to_hash(command, &mut reply) {
                reply.error(&error.to_string());
            }
            return;
        }
        if let KeyRequest::One(_, KeyCommand::MemoryUsage) = request {
            self.store_hash();
        }
        if let Ok(Some(text)) = self.state.text() {
            self.work += request.items().len() * text.len();
        }
        self.is_written |= request.apply(&self.moment, &mut self.state, protocol, out);
        self.forget_replaced_hash();
    }

    /// The work of all commands, as the bytes that a core copies in the same time.
    pub fn work(&self) -> usize {
        self.work
    }

    /// Returns the state after all commands, and whether one of them has written the key.
    pub fn close(mut self) -> (KeyState, bool) {
        self.store_hash();
        (self.state, self.is_written)
    }

    fn apply_to_hash(&mut self, command: &HashCommand, reply: &mut Reply<'_>) -> Result<(), CommandError> {
        self.state.expire(self.moment.now);
        self.forget_replaced_hash();
        let fields = match &mut self.hash {
            Some(fields) => fields,
            undecoded => {
                self.work += BYTES_PER_STEP * self.state.hash()?.map_or(0, |encoded| encoded.len());
                undecoded.insert(Fields::of(&self.state)?)
            }
        };
        self.work += BYTES_PER_STEP * command.steps(fields.bytes());
        if command.apply_to_fields(fields, reply)? {
            self.is_written = true;
            self.is_outdated = true;
            // The other commands must see at once that the key is created or deleted.
            if self.state.value.is_none() || fields.count() == 0 {
                self.store_hash();
            }
        }
        Ok(())
    }

    /// Drops the decoded hash if the key has been deleted, or holds a string.
    fn forget_replaced_hash(&mut self) {
        if self.state.text().is_ok() {
            self.hash = None;
            self.is_outdated = false;
        }
    }

    fn store_hash(&mut self) {
        if core::mem::take(&mut self.is_outdated)
            && let Some(fields) = &self.hash
        {
            self.work += BYTES_PER_STEP * fields.bytes();
            fields.store(&self.moment, &mut self.state);
        }
    }
}
