//! Sends operations as requests, each on the best connection with free capacity.

use rondo_client::limits::{ANSWER_GRACE, IN_FLIGHT_MAX};
use rondo_wire::message::request::{Action, Change, Condition, DataRequest, RequestOptions};
use rondo_wire::now::Instant;
use rondo_wire::ring::{ObjectKey, Token};

use super::{Operation, Worker, WorkerSlot};
use crate::limits::{BACKOFF_FIRST, TICK};
use crate::results::tally::{Kind, UNREACHABLE};
use crate::transport::dialogue::Dialogue;
use crate::workload::keys;

const ANSWER_GRACE_NANOS: u64 = ANSWER_GRACE.as_nanos() as u64;

impl Worker {
    /// Queues an operation's request on the best connection that has capacity. If none has, tries again after a short
    /// delay, or fails the operation if its retry deadline has passed.
    pub(super) fn send(&mut self, mut operation: Operation, preferred: Option<usize>, now: u64) {
        if self.plan.common.client {
            return self.call(operation, now);
        }
        let timeout_at = now + self.plan.nanos.timeout;
        // With `callers_leave`, the timeout starts at the scheduled send time. A request that is sent late therefore
        // gets an earlier deadline.
        let until = if self.plan.callers_leave { timeout_at.min(operation.retry_until) } else { timeout_at };
        operation.overdue_at = until + ANSWER_GRACE_NANOS;
        let until_clock = Instant(self.clock_at_start.0 + until);
        let mut routed = core::mem::take(&mut self.routed);
        self.plan.keys.write(operation.stamp.key_index, &mut routed);
        let is_writing = self.is_writing(&operation);
        let options = self.plan.options(is_writing);
        let is_sent = if is_writing {
            let request = self.write_request(&operation, keys::to_object_key(&routed), options);
            self.offer(operation, request.key().token(), preferred, |dialogue, operation, out| {
                dialogue.request(&request, until_clock, operation, out)
            })
        } else {
            // Gets are the most common requests, so they take a path that does not allocate.
            self.offer(operation, Token::of_routed(&routed), preferred, |dialogue, operation, out| {
                dialogue.get(&routed, &options, until_clock, operation, out)
            })
        };
        self.routed = routed;
        if is_sent {
            return;
        }
        // Even with `--retry-for 0s` a new operation waits once, or a closed loop would fail new ones without end.
        if now > operation.retry_until {
            return self.end_failed(operation, UNREACHABLE, now);
        }
        let delay = if self.is_connected() { BACKOFF_FIRST } else { TICK };
        self.retry(operation, UNREACHABLE, now + delay.as_nanos() as u64);
    }

    /// Tries to queue a request for the key with this `token`. Calls `encode` on each suitable connection, best first,
    /// until one accepts the request. Returns false if none does.
    fn offer(
        &mut self,
        operation: Operation,
        token: Token,
        preferred: Option<usize>,
        encode: impl Fn(&mut Dialogue<Operation>, Operation, &mut Vec<u8>) -> bool,
    ) -> bool {
        let groups = self.routes.groups(token, !self.is_writing(&operation));
        // At a fixed rate (open loop), `depth` limits the requests in flight on each connection. Otherwise it limits
        // only their total, which `begin_more` enforces.
        let is_open_loop = self.is_open_loop();
        let room = if is_open_loop { self.plan.depth() } else { IN_FLIGHT_MAX };
        // Rotate the list of targets, so that each retry starts at a different one. With `--unrouted`, rotate for every
        // request, to spread the load.
        let turn = if self.plan.common.unrouted { self.begun } else { operation.attempt as usize - 1 };
        let skipped = if turn == 0 { 0 } else { turn % groups.len().max(1) };
        for (choice, group) in groups.iter().cycle().skip(skipped).take(groups.len()).enumerate() {
            let first = group * self.slots_per_target;
            let members = first..first + self.slots_per_target;
            let mut slot = if is_open_loop {
                first + self.next_slot % self.slots_per_target
            } else {
                let preferred = preferred.and_then(|slot| slot.checked_sub(first));
                let is_full = |slot: &WorkerSlot| slot.is_full(self.plan.depth());
                first + slot_to_fill(&self.slots[members.clone()], preferred, &mut self.filled_slots[*group], is_full)
            };
            for _ in members.clone() {
                let had_nothing_to_send = self.slots[slot].out.is_empty();
                if let Some((dialogue, out)) = self.slots[slot].with_room(room)
                    && encode(dialogue, operation, out)
                {
                    if had_nothing_to_send {
                        self.to_send.push(slot);
                    }
                    if choice != 0 {
                        self.tally_of(&operation).rerouted += 1;
                    }
                    return true;
                }
                slot = if slot + 1 == members.end { first } else { slot + 1 };
            }
        }
        false
    }

    fn write_request(&self, operation: &Operation, key: ObjectKey, options: RequestOptions) -> DataRequest {
        let context = self.seen.get(&operation.stamp.sequence).cloned().unwrap_or_default();
        let written = (operation.kind != Kind::Delete).then(|| self.plan.value(operation.stamp, operation.content));
        let options = RequestOptions { ttl: written.as_ref().and_then(|(_, ttl)| *ttl), ..options };
        let (client, action) = match (self.changer, written) {
            (None, Some((value, _))) => return DataRequest::Put { key, options, context, value: value.into() },
            (None, None) => return DataRequest::Delete { key, options, context },
            (Some(client), Some((value, _))) => (client, Action::Put(value.into())),
            (Some(client), None) => (client, Action::Delete),
        };
        let (number, since) = (operation.stamp.sequence, self.routing.epoch());
        let change = Box::new(Change { client, number, since, context, condition: Condition::Always, action });
        DataRequest::Change { key, options, change }
    }

    /// True for a write, and for a read-modify-write whose read has completed.
    pub(super) fn is_writing(&self, operation: &Operation) -> bool {
        match operation.kind {
            Kind::Get | Kind::BatchGet => false,
            Kind::Put | Kind::Delete | Kind::BatchPut => true,
            Kind::Modify => self.seen.contains_key(&operation.stamp.sequence),
        }
    }
}

/// Chooses a connection for the next request in a run without a fixed rate. `slots` are the connections to one shard.
/// Returns `preferred` if that connection has capacity. Otherwise returns `filled`, and first advances it if that
/// connection is full. Filling one connection at a time batches requests as a pipelining client would.
fn slot_to_fill<L>(slots: &[L], preferred: Option<usize>, filled: &mut usize, is_full: impl Fn(&L) -> bool) -> usize {
    let has_room = |place: &usize| slots.get(*place).is_some_and(|slot| !is_full(slot));
    preferred.filter(has_room).or(Some(*filled).filter(has_room)).unwrap_or_else(|| {
        *filled = (*filled + 1) % slots.len();
        *filled
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preferred_slot_is_filled_first_and_then_one_after_the_other() {
        let (mut in_flight, mut filled) = ([0; 3], 0);
        let places = [(); 8].map(|()| {
            let place = slot_to_fill(&in_flight, Some(2), &mut filled, |requests| 2 <= *requests);
            in_flight[place] += 1;
            place
        });
        assert_eq!(places, [2, 2, 0, 0, 1, 1, 2, 0], "full slots share the rest");
    }
}
