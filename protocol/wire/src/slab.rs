//! A slab whose tickets (handles to its values) are never reused.
//!
//! A ticket consists of a slot index and the slot's generation, which changes each time the slot is reused. So an old
//! ticket does not match a later value in the same slot.

use crate::ticket::Ticket;

/// A generational slab. Insertion, lookup and removal take constant time. Slots are reused, generations are not.
#[derive(Debug)]
pub struct Slab<T> {
    places: Vec<Place<T>>,
    vacant: Vec<u32>,
    /// The generation at which each new slot starts.
    generation_first: u32,
}

#[derive(Debug)]
struct Place<T> {
    generation: u32,
    thing: Option<T>,
}

impl<T> Default for Slab<T> {
    fn default() -> Slab<T> {
        Slab::new(0)
    }
}

impl<T> Slab<T> {
    /// Creates an empty slab. `salt` determines the generation at which slots start. It must differ between process
    /// starts if the slab's tickets are sent to other nodes. Otherwise a peer's late answer to a request from before a
    /// restart could match a new ticket.
    pub fn new(salt: u64) -> Slab<T> {
        // Scramble the salt by multiplication. Salts may be close together, as timestamps are, but each process start
        // must use different generations.
        let generation_first = (salt.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as u32;
        Slab { places: Vec::new(), vacant: Vec::new(), generation_first }
    }

    pub fn len(&self) -> usize {
        self.places.len() - self.vacant.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Inserts a value and returns its ticket. Always inlined, because otherwise a small enum variant is copied with
    /// the size of the largest variant.
    #[inline(always)]
    pub fn insert(&mut self, thing: T) -> Ticket {
        let index = self.vacant.pop().unwrap_or_else(|| {
            self.places.push(Place { generation: self.generation_first, thing: None });
            u32::try_from(self.places.len() - 1).expect("admission keeps the count far below 2^32")
        });
        if let Some(next) = self.vacant.last() {
            rondo_prefetch::for_write(&self.places[*next as usize]);
        }
        let place = &mut self.places[index as usize];
        place.thing = Some(thing);
        Ticket { index, generation: place.generation }
    }

    /// Prefetches the slot of `ticket` into the CPU cache, for a write that follows soon.
    #[inline]
    pub fn prefetch(&self, ticket: Ticket) {
        self.places.get(ticket.index as usize).into_iter().for_each(rondo_prefetch::for_write);
    }

    /// The value of `ticket`, unless it was removed.
    #[inline]
    pub fn get(&self, ticket: Ticket) -> Option<&T> {
        let place = self.places.get(ticket.index as usize)?;
        if place.generation == ticket.generation { place.thing.as_ref() } else { None }
    }

    /// The value of `ticket`, unless it was removed.
    #[inline]
    pub fn get_mut(&mut self, ticket: Ticket) -> Option<&mut T> {
        let place = self.places.get_mut(ticket.index as usize)?;
        if place.generation == ticket.generation { place.thing.as_mut() } else { None }
    }

    /// Removes the value of `ticket`.
    pub fn remove(&mut self, ticket: Ticket) -> Option<T> {
        let thing = self.leave_place(ticket)?.thing.take();
        self.vacant.push(ticket.index);
        thing
    }

    /// Drops the value of `ticket` without moving it. Returns false if it was removed already.
    pub fn discard(&mut self, ticket: Ticket) -> bool {
        let Some(place) = self.leave_place(ticket) else { return false };
        place.thing = None;
        self.vacant.push(ticket.index);
        true
    }

    /// Invalidates `ticket` by advancing its slot's generation, and returns the slot for the caller to empty.
    fn leave_place(&mut self, ticket: Ticket) -> Option<&mut Place<T>> {
        let place = self.places.get_mut(ticket.index as usize)?;
        if place.generation != ticket.generation || place.thing.is_none() {
            return None;
        }
        place.generation = place.generation.wrapping_add(1);
        Some(place)
    }

    /// The number of slots, used or vacant: the upper bound for [`Slab::ticket_at`].
    pub fn places(&self) -> usize {
        self.places.len()
    }

    /// Returns the ticket of the value in the slot at `index`, or `None` if that slot is vacant.
    pub fn ticket_at(&self, index: usize) -> Option<Ticket> {
        let place = self.places.get(index)?;
        place.thing.as_ref()?;
        Some(Ticket { index: u32::try_from(index).ok()?, generation: place.generation })
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.places.iter().filter_map(|place| place.thing.as_ref())
    }

    /// All values with their tickets.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (Ticket, &mut T)> {
        (0..).zip(&mut self.places).filter_map(|(index, place)| {
            let generation = place.generation;
            Some((Ticket { index, generation }, place.thing.as_mut()?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_ticket_names_nobody() {
        let mut slab = Slab::new(7);
        let first = slab.insert("first");
        assert_eq!(slab.remove(first), Some("first"));
        let second = slab.insert("second");
        assert_eq!(second.index, first.index, "the place is used again");
        assert_eq!(slab.get(first), None);
        assert_eq!(slab.remove(first), None);
        assert_eq!((slab.get(second), slab.len()), (Some(&"second"), 1));
    }

    #[test]
    fn tickets_of_another_life_name_nobody() {
        let (mut before, mut now) = (Slab::new(1000), Slab::new(1001));
        let old = before.insert(());
        now.insert(());
        assert_eq!(now.get(old), None);
    }

    #[test]
    fn a_walk_meets_what_is_there() {
        let mut slab = Slab::default();
        let tickets: Vec<_> = (0..4).map(|thing| slab.insert(thing)).collect();
        slab.remove(tickets[1]);
        let met: Vec<_> = slab.iter_mut().map(|(ticket, thing)| (ticket, *thing)).collect();
        assert_eq!(met, [(tickets[0], 0), (tickets[2], 2), (tickets[3], 3)]);
        assert_eq!((slab.ticket_at(1), slab.ticket_at(2)), (None, Some(tickets[2])));
    }
}
