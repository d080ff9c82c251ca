//! Buffers a shard's messages to its peers until [`SendDelay`] releases them, like the send buffers of a real node.
//!
//! A power cut loses the buffered messages, although the core counts them as sent.

use rondo_driver::SendDelay;

use crate::shard::{LinkCommand, Output};

/// The unsent commands of all links of one shard, in order.
#[derive(Debug, Default)]
pub struct PeerOutbox {
    pub delay: SendDelay,
    unsent: Vec<LinkCommand>,
    /// The total over all links, so the per-link limit is reached with fewer messages than in a real node.
    unsent_bytes: usize,
}

impl PeerOutbox {
    pub fn push(&mut self, command: LinkCommand) {
        match &command {
            LinkCommand::Message { bytes, message, .. } => {
                self.unsent_bytes += bytes.len();
                self.delay.note_message(message, self.unsent_bytes);
            }
            LinkCommand::Dial(..) | LinkCommand::Drain(_) | LinkCommand::Break(_) => self.delay.expire(),
        }
        self.unsent.push(command);
    }

    /// Moves the commands to `output` if they are due. `has_backlog`: records wait for the next batch of the log.
    pub fn end_turn(&mut self, has_backlog: bool, output: &mut Output) {
        if self.delay.take_due(has_backlog) {
            output.words.append(&mut self.unsent);
            self.unsent_bytes = 0;
        } else if !self.unsent.is_empty() {
            output.sends_delayed += 1;
        }
    }
}
