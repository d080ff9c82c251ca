//! Measures how late the messages of each peer arrive, which shows links that lose packets.
//!
//! Each message has the sender's clock. Its difference to the receiver's clock is the transit time plus an unknown
//! offset. The least recent difference of a link is its *base*, and anything above the base is a delay. A lost packet
//! delays all messages behind it until TCP has sent it again. A sender or receiver that stalls looks the same, but on
//! all of its links.

use core::time::Duration;
use std::collections::BTreeMap;

use rondo_protocol::node::NodeId;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;

use crate::limits::{LINK_BASE_FOR, LINK_DELAY_MIN};

#[derive(Debug, Default)]
pub(crate) struct LinkDelays {
    /// By the index of the link's ticket.
    links: Vec<Option<LinkTimes>>,
    renewed_at: Instant,
}

/// Differences between the clocks of the receiver and the sender, in nanoseconds.
#[derive(Debug)]
struct LinkTimes {
    link: Ticket,
    from: NodeId,
    /// The least difference in the previous period of [`LINK_BASE_FOR`], and in the current one.
    least: [i64; 2],
    /// The largest difference since the last report.
    largest: i64,
}

impl LinkDelays {
    /// Records a message that `from` has sent at `sent` by its own clock.
    #[inline]
    pub(crate) fn on_message(&mut self, (link, from): (Ticket, NodeId), sent: Instant, now: Instant) {
        let difference = now.0.wrapping_sub(sent.0).cast_signed();
        match self.links.get_mut(link.index as usize) {
            Some(Some(times)) if times.link == link => {
                times.least[1] = times.least[1].min(difference);
                times.largest = times.largest.max(difference);
            }
            Some(_) | None => self.add(LinkTimes { link, from, least: [i64::MAX, difference], largest: difference }),
        }
    }

    #[cold]
    fn add(&mut self, times: LinkTimes) {
        let index = times.link.index as usize;
        self.links.resize_with(self.links.len().max(index + 1), || None);
        self.links[index] = Some(times);
    }

    /// Returns the longest delay of each late peer since the last call.
    pub(crate) fn take(&mut self, now: Instant) -> BTreeMap<NodeId, Duration> {
        let mut delays = BTreeMap::new();
        for LinkTimes { from, least, largest, .. } in self.links.iter_mut().flatten() {
            let nanos = core::mem::replace(largest, i64::MIN).saturating_sub(least[0].min(least[1]));
            let delay = Duration::from_nanos(nanos.max(0).cast_unsigned());
            if LINK_DELAY_MIN <= delay {
                delays.entry(*from).and_modify(|longest| *longest = delay.max(*longest)).or_insert(delay);
            }
        }
        if LINK_BASE_FOR <= now - self.renewed_at {
            self.renewed_at = now;
            // An open link carries heartbeats, so a link without a message in a whole period is closed.
            for slot in &mut self.links {
                slot.take_if(|times| times.least[1] == i64::MAX);
                slot.iter_mut().for_each(|times| times.least = [times.least[1], i64::MAX]);
            }
        }
        delays
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_counts_from_the_quickest_message_whatever_the_offset_of_the_clocks() {
        let (mut delays, at) = (LinkDelays::default(), Instant::from_millis);
        let [ahead, behind] = [1, 2].map(|number| (Ticket { index: number, generation: 0 }, NodeId(number)));
        delays.on_message(ahead, at(90_000), at(1000));
        delays.on_message(behind, at(0), at(1000));
        delays.on_message(ahead, at(90_100), at(1350));
        delays.on_message(behind, at(100), at(1102));
        assert_eq!(delays.take(at(2000)), [(NodeId(1), Duration::from_millis(250))].into());
        assert!(delays.take(at(40_000)).is_empty() && delays.take(at(80_000)).is_empty());
        assert!(delays.links.iter().all(Option::is_none), "closed links are forgotten");
    }
}
