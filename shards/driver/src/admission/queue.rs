//! The requests that wait for admission, in the order of self-clocked fair queueing.
//!
//! Each request gets a *tag*: its cost, added to the tag of its sender's previous waiting request or else to the tag of
//! the request that has started last. The least tag starts first. So senders with a backlog get equal shares by cost,
//! and a cheap request of a sender without one starts next.
//!
//! Large interactive requests count as one sender. Otherwise a program would get a share for each of its connections,
//! and all their requests would become due together.

use std::collections::BTreeMap;

use rondo_protocol::ClientRequest;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;

use super::Claim;
use super::limits::LARGE_COST_MIN;
use crate::clients::Destination;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Priority {
    /// Starts before all others.
    Urgent,
    /// May be refused if too many such requests wait.
    Interactive,
    Bulk,
}

#[derive(Debug, Default)]
pub(super) struct FairQueue {
    interactive: BTreeMap<Position, Waiting>,
    others: BTreeMap<Position, Waiting>,
    interactive_cost: u64,
    /// For each sender with waiting requests, the tag of the last one, and their number.
    senders: BTreeMap<Sender, (u64, usize)>,
    started_tag: u64,
    /// The tag of the last large interactive request.
    large_tag: u64,
    arrivals: u64,
}

/// The tag of a request, and the number of its arrival.
type Position = (u64, u64);
/// A connection: its shard, and its index there.
type Sender = (ShardIndex, u32);

#[derive(Debug)]
struct Waiting {
    request: Box<ClientRequest>,
    since: Instant,
}

impl FairQueue {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.senders.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.interactive.len() + self.others.len()
    }

    pub(super) fn senders(&self) -> usize {
        self.senders.len()
    }

    pub(super) fn interactive_cost(&self) -> u64 {
        self.interactive_cost
    }

    pub(super) fn push(&mut self, priority: Priority, request: ClientRequest, now: Instant) {
        let cost = u64::from(Claim::of(request.origin).cost);
        let (last_tag, count) = self.senders.entry(sender_of(&request)).or_default();
        *last_tag = self.started_tag.max(*last_tag) + cost;
        if priority == Priority::Interactive && u64::from(LARGE_COST_MIN) <= cost {
            *last_tag = (*last_tag).max(self.large_tag + cost);
            self.large_tag = *last_tag;
        }
        *count += 1;
        self.arrivals += 1;
        let waiting = Waiting { request: Box::new(request), since: now };
        match priority {
            Priority::Urgent => self.others.insert((self.started_tag, self.arrivals), waiting),
            Priority::Bulk => self.others.insert((*last_tag, self.arrivals), waiting),
            Priority::Interactive => {
                self.interactive_cost += cost;
                self.interactive.insert((*last_tag, self.arrivals), waiting)
            }
        };
    }

    /// Removes the first request if `has_room` accepts its claim. Returns it with the time since which it has waited.
    pub(super) fn pop_first_if(&mut self, has_room: impl FnOnce(Claim) -> bool) -> Option<(ClientRequest, Instant)> {
        let heads = [(self.interactive.first_entry(), true), (self.others.first_entry(), false)];
        let heads = heads.into_iter().filter_map(|(head, is_interactive)| Some((head?, is_interactive)));
        let (first, is_interactive) = heads.min_by_key(|(head, _)| *head.key())?;
        if !has_room(Claim::of(first.get().request.origin)) {
            return None;
        }
        let ((tag, _), Waiting { request, since }) = first.remove_entry();
        self.started_tag = tag;
        Some((self.forget(*request, is_interactive), since))
    }

    pub(super) fn pop_last_interactive(&mut self) -> Option<ClientRequest> {
        let ((tag, _), Waiting { request, .. }) = self.interactive.pop_last()?;
        self.large_tag = self.large_tag.min(tag - u64::from(Claim::of(request.origin).cost));
        Some(self.forget(*request, true))
    }

    pub(super) fn remove_if(&mut self, is_meant: impl Fn(&ClientRequest) -> bool) -> Vec<ClientRequest> {
        let interactive = self.interactive.extract_if(.., |_, waiting| is_meant(&waiting.request));
        let others = self.others.extract_if(.., |_, waiting| is_meant(&waiting.request));
        let removed: Vec<_> =
            interactive.map(|entry| (entry, true)).chain(others.map(|entry| (entry, false))).collect();
        removed
            .into_iter()
            .map(|((_, waiting), is_interactive)| self.forget(*waiting.request, is_interactive))
            .collect()
    }

    /// Takes a request that has left the queue out of the sums.
    fn forget(&mut self, request: ClientRequest, is_interactive: bool) -> ClientRequest {
        if is_interactive {
            self.interactive_cost -= u64::from(Claim::of(request.origin).cost);
        }
        let sender = sender_of(&request);
        let (_, count) = self.senders.get_mut(&sender).expect("each waiting request counts for its sender");
        *count -= 1;
        if *count == 0 {
            self.senders.remove(&sender);
        }
        request
    }
}

fn sender_of(request: &ClientRequest) -> Sender {
    (Destination::from_origin(request.origin).home, Claim::of(request.origin).connection)
}
