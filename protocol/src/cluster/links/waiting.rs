//! Messages that are queued until a link opens. They are not encoded yet, because their deadlines must be converted to
//! the receiver's clock first.

use crate::key_list::messages::KeyAnswer;
use crate::register::vote::Vote;
use crate::wire::peer::{FetchAnswer, PeerMessage};

/// The messages queued for a link that is not open yet, each with the topology epoch in which it was created.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    messages: Vec<(u64, PeerMessage)>,
    bytes: usize,
}

impl Waiting {
    pub(super) fn push(&mut self, epoch: u64, message: PeerMessage) {
        self.bytes += size_of::<PeerMessage>() + payload_bytes(&message);
        self.messages.push((epoch, message));
    }

    /// The memory used by the queued messages, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Removes all messages, and returns them in order.
    pub(super) fn take(&mut self) -> Vec<(u64, PeerMessage)> {
        self.bytes = 0;
        core::mem::take(&mut self.messages)
    }
}

/// True if `message` is a notice: a one-way message, whose loss the sender cannot detect from a missing reply.
pub(super) fn is_notice(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Stale { .. } | PeerMessage::Missed)
}

/// The heap memory of a message's keys and objects, in bytes.
fn payload_bytes(message: &PeerMessage) -> usize {
    match message {
        PeerMessage::Replicate { key, object, .. } => key.routed().len() + object.bytes().len(),
        PeerMessage::Fetch { key, .. } => key.routed().len(),
        PeerMessage::Fetched { answer: FetchAnswer::Object(object), .. } => object.bytes().len(),
        PeerMessage::Forward { request, .. } => request.key().routed().len() + request.payload_bytes(),
        PeerMessage::Forwarded { reply, .. } => reply.object().map_or(0, |(object, _)| object.bytes().len()),
        PeerMessage::Stale { key, .. } | PeerMessage::RegRead { key, .. } | PeerMessage::RegPrepare { key, .. } => {
            key.routed().len()
        }
        PeerMessage::RegAccept { key, record, .. } => key.routed().len() + record.bytes().len(),
        PeerMessage::RegVote { vote: Vote::Record(record), .. } => record.bytes().len(),
        PeerMessage::ListKeys { ask, .. } => ask.keyspace.len() + ask.prefix.len() + size_of_val(&ask.vnodes[..]),
        PeerMessage::KeysListed { answer: KeyAnswer::Held(held), .. } => {
            held.keys.iter().map(|held| size_of_val(held) + held.key.routed().len()).sum()
        }
        PeerMessage::Compare { parts, .. } => size_of_val(parts.as_slice()),
        PeerMessage::Compared { summaries, .. } => size_of_val(summaries.as_slice()),
        PeerMessage::Want { wanted, .. } => wanted.iter().map(|part| size_of_val(part) + part.known.len() * 8).sum(),
        PeerMessage::Objects { objects, .. } | PeerMessage::CopyBatch { objects, .. } => {
            objects.iter().map(|given| size_of_val(given) + given.key.routed().len() + given.object.bytes().len()).sum()
        }
        PeerMessage::WantChanges { ask, .. } => size_of_val(ask.known.as_slice()),
        PeerMessage::Changes { answer, .. } => {
            answer.iter().flat_map(|answer| &answer.objects).map(|keyed| size_of_val(keyed) + keyed.bytes()).sum()
        }
        PeerMessage::Start { offer, .. } => size_of_val(offer.cursors.as_slice()),
        PeerMessage::WantPage { ask, .. } => size_of_val(ask.dictionaries.as_slice()),
        PeerMessage::Page { page, .. } => page.records.bytes(),
        PeerMessage::Gossip { gossip } => {
            size_of_val(&gossip.versions[..]) + size_of_val(&gossip.news[..]) + size_of_val(&gossip.wanted[..])
        }
        PeerMessage::Quotas { report } => size_of_val(&report.users[..]) + size_of_val(&report.keyspaces[..]),
        PeerMessage::KnownBounds { announced, .. } => size_of_val(announced.later.as_slice()),
        PeerMessage::WriteConflict { seen, .. } => size_of_val(seen.as_slice()),
        PeerMessage::Lease { hinted, .. } => size_of_val(hinted.as_slice()),
        PeerMessage::Agree { word } => word.payload_bytes(),
        PeerMessage::Call { body, .. } | PeerMessage::Called { body, .. } => body.len(),
        PeerMessage::Fetched { .. }
        | PeerMessage::Replicated { .. }
        | PeerMessage::RegVote { .. }
        | PeerMessage::KeysListed { .. }
        | PeerMessage::WantStart { .. }
        | PeerMessage::WantScanStatus { .. }
        | PeerMessage::ScanStatus { .. }
        | PeerMessage::PullRefused { .. }
        | PeerMessage::HintsHeld { .. }
        | PeerMessage::HintsTaken { .. }
        | PeerMessage::Missed
        | PeerMessage::Stopping
        | PeerMessage::StoppingNoted
        | PeerMessage::Bound { .. }
        | PeerMessage::WantLease { .. }
        | PeerMessage::Alive { .. } => 0,
    }
}
