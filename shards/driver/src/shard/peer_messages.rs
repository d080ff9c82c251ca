//! Decodes the messages of peers and passes each to the part of the shard that handles it.

use bytes::BytesMut;
use rondo_protocol::cluster::Words;
use rondo_protocol::event::LoadResult;
use rondo_protocol::limits::PEER_BODY_BYTES_MAX;
use rondo_protocol::node::{NodeId, PeerShard};
use rondo_protocol::now::Now;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::{DecodeError, PeerVersion, decode_message, next_frame};
use rondo_storage::{FETCHED_TOGETHER_MAX, Purpose};

use super::Shard;
use super::own_copies::Expected;
use crate::calls::{CallAnswer, Calls};
use crate::output::Outputs;

impl Shard {
    /// Decodes and handles all complete messages in `said`, the bytes received from `from`.
    ///
    /// # Errors
    /// The bytes are malformed, and the link must be closed.
    pub fn on_message(
        &mut self,
        now: Now,
        (link, from): (Ticket, PeerShard),
        said: &mut BytesMut,
        out: &mut Outputs,
    ) -> Result<(), DecodeError> {
        let (version, mut words) = (self.peers.links().version(link), Words::default());
        let mut heard = core::mem::take(&mut self.heard);
        let mut decoded = Ok(true);
        while let Ok(true) = decoded {
            decoded = decode_some(version, said, &mut heard);
            self.steps += heard.len() as u64;
            // A single message has no other work that its prefetch could overlap with.
            if 1 < heard.len() {
                self.fetch_ahead_for(&heard);
            }
            if let Some((stamp, _)) = heard.first() {
                self.link_delays.on_message((link, from.node), stamp.clock, now.instant);
            }
            for (stamp, message) in heard.drain(..) {
                words.add(stamp, &message);
                self.notice_epoch(now, from.node, stamp.epoch, out);
                self.on_peer_message(now, from, (stamp, message), out);
            }
        }
        self.heard = heard;
        decoded?;
        self.peers.update(|links, actions| links.heard(link, words, now.instant, actions));
        Ok(())
    }

    /// Requests the current topology from the node `from`, if its message carried a newer topology version (`epoch`)
    /// than this shard knows.
    #[inline]
    fn notice_epoch(&mut self, now: Now, from: NodeId, epoch: u64, out: &mut Outputs) {
        if self.core.epoch() < epoch {
            self.with_control(now, out, |control, cx| control.on_newer_epoch(cx, from, epoch));
        }
    }

    /// Prefetches into the CPU cache the stored objects and the in-progress operations that these peer messages refer
    /// to.
    #[inline(never)]
    fn fetch_ahead_for(&self, messages: &[(Stamp, PeerMessage)]) {
        // Few fetches ask for the full object.
        let mut read = Expected::new(Purpose::Digest);
        let mut merged = Expected::new(Purpose::Write);
        for (_, message) in messages {
            match message {
                PeerMessage::Fetch { key, .. } => read.add(key.token()),
                PeerMessage::Replicate { key, .. } => merged.add(key.token()),
                PeerMessage::Replicated { ticket, .. } | PeerMessage::Fetched { ticket, .. } => {
                    self.core.prefetch_call(*ticket);
                }
                _ => {}
            }
        }
        self.expect_all(&[read, merged]);
    }

    fn on_peer_message(
        &mut self,
        now: Now,
        from: PeerShard,
        (stamp, mut message): (Stamp, PeerMessage),
        out: &mut Outputs,
    ) {
        self.background.note_message(&message);
        if let PeerMessage::Fetch { ticket, key, digest_only, cover, .. } = &mut message
            && let Some(answer) = self.answer_fetch(now, (from, stamp), (*ticket, key), *digest_only, cover)
        {
            let answer =
                PeerMessage::Fetched { ticket: *ticket, answer, doubt: self.core.doubt_of(now, key.borrowed()) };
            return self.peers.send_at_once(from, stamp.epoch, answer, now.instant, out);
        }
        match message {
            PeerMessage::Gossip { gossip } => {
                self.with_control(now, out, |control, cx| control.on_gossip(cx, from.node, stamp.epoch, gossip));
            }
            PeerMessage::Agree { word } => {
                self.with_control(now, out, |control, cx| control.on_agreement_message(cx, from.node, *word));
            }
            // Only the node's first shard accepts these. It is the only shard on which `control` is set.
            PeerMessage::Quotas { .. } | PeerMessage::Call { .. } if self.control.is_none() => {}
            PeerMessage::Quotas { report } => self.quotas.on_report(now.instant, from.node, *report),
            PeerMessage::Call { ticket, kind, body } => Calls::on_call(from.node, (ticket, kind, body), out),
            PeerMessage::Called { ticket, status, body } => {
                self.calls.on_answer(from.node, ticket, CallAnswer { status, body }, out);
            }
            message => {
                let known = match &message {
                    PeerMessage::Replicate { key, object, .. } => {
                        match self.store.in_memory(key.token(), key.routed()) {
                            // A merge with no object has the same result as one with an earlier object.
                            None if self.floor.overwrites(key, object, &self.core, &mut self.shortcuts) => {
                                self.counters.blind_overwrites += 1;
                                Some(LoadResult::Nothing)
                            }
                            found => self.load_result_of(key, found),
                        }
                    }
                    _ => None,
                };
                self.send_message_to_core(now, (from, stamp), message, known);
                self.perform_all(now, out);
            }
        }
    }
}

/// Decodes up to [`FETCHED_TOGETHER_MAX`] messages from `said` into `heard`. Returns true if it stopped at that limit,
/// so more may follow.
fn decode_some(
    version: PeerVersion,
    said: &mut BytesMut,
    heard: &mut Vec<(Stamp, PeerMessage)>,
) -> Result<bool, DecodeError> {
    while heard.len() < FETCHED_TOGETHER_MAX {
        let Some(frame) = next_frame(said, PEER_BODY_BYTES_MAX)? else { return Ok(false) };
        heard.push(decode_message(version, frame.header, frame.body)?);
    }
    Ok(true)
}
