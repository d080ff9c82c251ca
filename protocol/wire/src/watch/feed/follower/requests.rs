//! Builds the `CHANGES` requests of a feed.

use core::time::Duration;

use super::reply_sizes::{ReplySize, ReplySizes};
use super::{FeedFollower, FeedStage};
use crate::limits::WATCH_RETRY_AFTER;
use crate::now::Instant;
use crate::watch::feed::{FeedFilter, FeedResume, FeedStart, Watermark};
use crate::watch::following::retry_at;
use crate::watch::{ChangesFilter, ChangesQuery, FollowerQuery, FollowerRequest};

impl FeedFollower {
    /// Appends a request for each stream that is ready for its next reply.
    pub(super) fn add_polls(&mut self, requests: &mut Vec<FollowerRequest>, now: Instant) {
        let sizes = ReplySizes::new(self.memory_bytes, &self.streams, &self.reads);
        let is_starting = matches!(self.stage, FeedStage::Starting { .. });
        let after = |watermark| FeedStart::After(FeedResume { watermark, floor: self.floor.time });
        for (id, stream) in self.streams.iter_mut().filter(|(_, stream)| retry_at(stream.failures) <= now) {
            let Some(size) = sizes.of(*id, stream, &self.reads) else { continue };
            let mut tokens = self.selection.tokens;
            let (start, wait) = match (stream.ahead.watermark, self.unconfirmed) {
                _ if id.is_listing => {
                    if stream.ahead.position.is_empty() {
                        tokens.first = self.listed.clamp(tokens.first, tokens.last);
                    }
                    (FeedStart::Listing, Duration::ZERO)
                }
                // Only the status of the reply counts, so the request selects a single token.
                (_, Some((issuer, time))) if issuer == *id => {
                    tokens.last = tokens.first;
                    (after(Watermark { time, ..self.floor }), Duration::ZERO)
                }
                (None, _) => (FeedStart::Now, WATCH_RETRY_AFTER),
                (Some(_), _) if is_starting => continue,
                // Use no long polling until the shard has answered once in this topology epoch. Without that answer,
                // the feed's overall progress times (`current` and `floor`) cannot advance. A long poll would also keep
                // its turn for a large reply from the other streams.
                (Some(watermark), _) => {
                    let may_wait = stream.is_answered && size != ReplySize::Large;
                    (after(watermark), if may_wait { self.wait } else { Duration::ZERO })
                }
            };
            self.last_id.0 += 1;
            (stream.asked, stream.last_request) = (Some((self.last_id, now)), self.last_id);
            stream.has_turn = size == ReplySize::Large;
            let (mut selection, node, shard, shards) =
                (self.selection.clone(), id.to.node, id.to.shard.0, stream.shards);
            selection.tokens = tokens;
            let filter = FeedFilter { selection, node, shard, shards, bytes_max: size.bytes() as u32, start };
            let (epoch, position) = (self.routed.epoch, stream.ahead.position.clone());
            let query = ChangesQuery { epoch, wait, position, filter: ChangesFilter::Feed(Box::new(filter)) };
            requests.push(FollowerRequest { id: self.last_id, to: id.to, query: FollowerQuery::Changes(query) });
        }
    }
}
