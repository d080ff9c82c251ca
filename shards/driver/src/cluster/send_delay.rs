//! Decides whether messages to peers are sent at the end of an event-loop iteration, or delayed to be batched with
//! later ones.
//!
//! Batching pays, because the fixed cost of one socket send equals that of sending ten replicated objects. A write
//! cannot become durable locally before its log batch starts anyway. So a busy shard holds the write's replication
//! messages ("copies" below) until then, and sends them together with later messages. Any one of the four events in the
//! diagram ends the delay.
//!
//! ```text
//! copies wait ──the log finishes a task | a tick | any other message | many bytes──► all are sent
//! ```
//! A lightly loaded shard sends immediately, because the delay can increase a write's latency by the duration of one
//! log commit.

use rondo_protocol::wire::peer::PeerMessage;

use crate::limits::{SEND_DELAY_BUSY_PERCENT_MIN, SEND_DELAY_BYTES_MAX};

/// Decides when to flush batched replication messages, for all links of a shard.
#[derive(Debug, Default)]
pub struct SendDelay {
    is_busy: bool,
    /// True if all pending messages must be sent at the end of the current event loop turn.
    is_due: bool,
}

impl SendDelay {
    /// Records the shard's recent utilisation, in percent.
    pub fn note_load(&mut self, busy_percent: u8) {
        self.is_busy = SEND_DELAY_BUSY_PERCENT_MIN <= busy_percent;
    }

    /// Records that a message was appended to a peer link. `unsent_bytes` is the link's total of unsent bytes,
    /// including this message.
    #[inline]
    pub fn note_message(&mut self, message: &PeerMessage, unsent_bytes: usize) {
        let is_copy = matches!(message, PeerMessage::Replicate { .. });
        self.is_due |= !is_copy || SEND_DELAY_BYTES_MAX <= unsent_bytes;
    }

    /// Makes the delayed replication messages due for sending. Must be called whenever the log writer has finished an
    /// operation. Must also be called at each tick, so that a hung disk does not hold back replication.
    pub fn expire(&mut self) {
        self.is_due = true;
    }

    /// Returns true if the pending messages to peers must be sent at the end of this event-loop iteration.
    /// `has_backlog` is true if writes are waiting for the next group commit of the log.
    pub fn take_due(&mut self, has_backlog: bool) -> bool {
        core::mem::take(&mut self.is_due) || !self.is_busy || !has_backlog
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use rondo_protocol::causality::{ActorId, Dot, Hlc, Incarnation, VersionVector};
    use rondo_protocol::node::NodeId;
    use rondo_protocol::object::{EncodedObject, SiblingKind};
    use rondo_protocol::ring::ObjectKey;
    use rondo_protocol::ticket::Ticket;
    use rondo_protocol::view::ConflictPolicy;

    use super::*;

    fn key() -> ObjectKey {
        ObjectKey::new(b"default", b"key").expect("a short key")
    }

    fn copy() -> PeerMessage {
        let dot = Dot { hlc: Hlc(1), actor: ActorId { node: NodeId::of_name("a"), incarnation: Incarnation(1) } };
        let (seen, value) = (VersionVector::default(), SiblingKind::Value(b"value"));
        let made = EncodedObject::put(None, ConflictPolicy::Lww, dot, &seen, value, &mut BytesMut::new());
        PeerMessage::Replicate {
            ticket: Ticket::from_u64(0),
            key: key(),
            object: made.expect("it is small").object,
            terms: Default::default(),
        }
    }

    /// A busy shard with one copy that waits.
    fn waiting() -> SendDelay {
        let mut delay = SendDelay::default();
        delay.note_load(SEND_DELAY_BUSY_PERCENT_MIN);
        delay.note_message(&copy(), SEND_DELAY_BYTES_MAX - 1);
        assert!(!delay.take_due(true));
        delay
    }

    #[test]
    fn copies_wait_only_while_the_shard_is_busy_and_its_log_has_a_backlog() {
        assert!(waiting().take_due(false));
        let mut delay = waiting();
        delay.note_load(SEND_DELAY_BUSY_PERCENT_MIN - 1);
        assert!(delay.take_due(true));
        assert!(SendDelay::default().take_due(true), "the load is unknown");
    }

    #[test]
    fn a_read_waits_for_no_log() {
        let mut delay = waiting();
        delay.note_message(
            &PeerMessage::Fetch {
                ticket: Ticket::from_u64(1),
                key: key(),
                digest_only: true,
                cover: None,
                deadline: Default::default(),
            },
            100,
        );
        delay.note_message(&copy(), 200);
        assert!(delay.take_due(true));
    }

    #[test]
    fn time_or_many_bytes_end_the_wait_once() {
        let ends: [fn(&mut SendDelay); 2] =
            [SendDelay::expire, |delay| delay.note_message(&copy(), SEND_DELAY_BYTES_MAX)];
        for end in ends {
            let mut delay = waiting();
            end(&mut delay);
            assert!(delay.take_due(true));
            assert!(!delay.take_due(true), "the next copies wait again");
        }
    }
}
