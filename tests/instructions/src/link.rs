//! One end of a link between two nodes, in memory.

use bytes::BytesMut;
use rondo_driver::ReceiveBuffer;
use rondo_protocol::node::PeerShard;
use rondo_protocol::ticket::Ticket;
use rondo_shards::TlsSession;

pub struct Link {
    pub ticket: Ticket,
    pub peer: PeerShard,
    /// The index of the peer's node, and that of its link to this node.
    pub other_end: (usize, usize),
    /// Messages that are encoded but not yet delivered to the peer.
    pub sent: Vec<u8>,
    pub tls: Option<TlsSession>,
}

/// The buffers through which all links pass their bytes.
#[derive(Default)]
pub struct Wire {
    records: Vec<u8>,
    received: ReceiveBuffer,
}

impl Wire {
    /// Takes the messages that `from` has sent, and returns them as `to` receives them. Pass the result to
    /// [`Wire::take_back`] afterwards.
    pub fn carry(&mut self, from: &mut Link, to: &mut Link) -> BytesMut {
        let (room, mut taken) = (self.received.room(&[]), 0);
        while taken < from.sent.len() {
            let (Some(sender), Some(receiver)) = (&mut from.tls, &mut to.tls) else {
                room.extend_from_slice(&from.sent);
                break;
            };
            taken += sender.seal(&from.sent[taken..]).expect("the session is open");
            sender.write_records(&mut self.records).expect("it is memory");
            receiver.open(&self.records, room).expect("the records are intact");
            self.records.clear();
        }
        let mut received = BytesMut::new();
        self.received.lend(&mut received);
        assert_eq!(received.len(), from.sent.len(), "the messages of a turn fit into one read");
        from.sent.clear();
        received
    }

    pub fn take_back(&mut self, mut received: BytesMut) {
        assert!(received.is_empty(), "all messages are complete");
        self.received.take_back(&mut received, true);
    }
}
