//! The table of requests in flight, by request id.

use rondo_wire::slab::Slab;
use rondo_wire::ticket::Ticket;

use super::RequestId;

/// How many bits of a request id hold its slot number in the in-flight table. The remaining bits are a generation
/// counter, so that a late reply cannot match a newer request in the same slot. Slot numbers start at 1, because id 0
/// is reserved for the handshake and internal pings.
const PLACE_BITS: u32 = 11;

const _: () = assert!(crate::limits::IN_FLIGHT_MAX < 1 << PLACE_BITS);

/// The kind of reply that a request expects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Expected {
    Data,
    Batch { items: usize },
    Pong,
    Topology,
    Keys,
    Changes,
    WatchGet,
}

/// A request in flight. `requester` identifies the caller that waits for the reply, and is `None` if that caller has
/// given up.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Asked<T> {
    pub(super) requester: Option<T>,
    pub(super) expected: Expected,
}

#[derive(Debug)]
pub(super) struct Unanswered<T>(Slab<Asked<T>>);

impl<T> Default for Unanswered<T> {
    fn default() -> Unanswered<T> {
        Unanswered(Slab::default())
    }
}

impl<T> Unanswered<T> {
    /// The number of requests in flight, including abandoned ones, on which the server is still working.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn insert(&mut self, requester: T, expected: Expected) -> RequestId {
        id_of(self.0.insert(Asked { requester: Some(requester), expected }))
    }

    /// Removes a request that was answered or never sent. Returns `None` for an unknown id.
    pub(super) fn remove(&mut self, id: RequestId) -> Option<Asked<T>> {
        self.0.remove(self.ticket(id)?)
    }

    /// Abandons a request and returns its requester. The request keeps its slot until the reply arrives.
    pub(super) fn give_up(&mut self, id: RequestId) -> Option<T> {
        self.0.get_mut(self.ticket(id)?)?.requester.take()
    }

    /// Abandons all requests whose requester satisfies `wants_to_leave`, and returns those requesters.
    pub(super) fn give_up_where(&mut self, wants_to_leave: impl Fn(&T) -> bool) -> Vec<T> {
        let asked = self.0.iter_mut().map(|(_, asked)| asked);
        asked.filter_map(|asked| asked.requester.take_if(|requester| wants_to_leave(requester))).collect()
    }

    /// Removes all requests and returns the requesters that were still waiting.
    pub(super) fn drain(&mut self) -> Vec<T> {
        let mut all = core::mem::take(&mut self.0);
        all.iter_mut().filter_map(|(_, asked)| asked.requester.take()).collect()
    }

    fn ticket(&self, id: RequestId) -> Option<Ticket> {
        let place = (id.0 & ((1 << PLACE_BITS) - 1)).checked_sub(1)?;
        self.0.ticket_at(place as usize).filter(|ticket| id_of(*ticket) == id)
    }
}

fn id_of(ticket: Ticket) -> RequestId {
    RequestId(ticket.generation << PLACE_BITS | (ticket.index + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered(all: &mut Unanswered<char>, id: RequestId) -> Option<Option<char>> {
        all.remove(id).map(|asked| asked.requester)
    }

    #[test]
    fn an_answer_finds_its_requester_once() {
        let mut all = Unanswered::default();
        let [a, b] = ['a', 'b'].map(|requester| all.insert(requester, Expected::Data));
        assert_eq!(answered(&mut all, b), Some(Some('b')));
        assert_eq!(answered(&mut all, b), None);
        assert_eq!(answered(&mut all, a), Some(Some('a')));
        assert_eq!(all.len(), 0);
    }

    #[test]
    fn a_late_answer_is_recognised_and_never_given_to_the_next_request_of_its_place() {
        let mut all = Unanswered::default();
        let a = all.insert('a', Expected::Data);
        assert_eq!((all.give_up(a), all.give_up(a), all.len()), (Some('a'), None, 1));
        assert_eq!(answered(&mut all, a), Some(None));
        let b = all.insert('b', Expected::Data);
        assert_ne!(a, b);
        assert_eq!(answered(&mut all, a), None);
        all.insert('c', Expected::Data);
        assert_eq!((all.give_up_where(|requester| *requester == 'c'), all.len()), (vec!['c'], 2));
        assert_eq!(all.drain(), ['b']);
    }

    #[test]
    fn no_request_has_the_sessions_own_id() {
        let mut all = Unanswered::default();
        assert_ne!(all.insert('a', Expected::Data), RequestId(0));
        assert_eq!(answered(&mut all, RequestId(0)), None);
    }
}
