//! The keyspaces of a cluster, indexed so that their number does not slow a request.

use core::ops::Deref;
use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use super::keyspace::Keyspace;
use crate::ring::Copies;

const EMPTY_SLOT: usize = usize::MAX;

/// An immutable list of keyspaces, with an index by name and their distinct replication factors.
#[derive(Clone, PartialEq, Eq)]
pub struct Keyspaces {
    all: Vec<Keyspace>,
    /// A hash table of indexes into `all`, with linear probing. Its length is a power of two, and at least half of it
    /// is empty.
    slots: Vec<usize>,
    factors: Vec<Copies>,
}

impl Keyspaces {
    /// The keyspace `name`.
    #[inline]
    pub fn named(&self, name: &[u8]) -> Option<&Keyspace> {
        self.index_of(name).map(|index| &self.all[index])
    }

    #[inline]
    pub fn index_of(&self, name: &[u8]) -> Option<usize> {
        // Many clusters have one keyspace, and comparing its name costs less than hashing it.
        if self.all.first()?.name.as_bytes() == name { Some(0) } else { self.search(name) }
    }

    #[inline(never)]
    fn search(&self, name: &[u8]) -> Option<usize> {
        let mut indexes = probes(name, self.slots.len()).map(|slot| self.slots[slot]);
        let found = indexes.find(|index| *index == EMPTY_SLOT || self.all[*index].name.as_bytes() == name);
        found.filter(|index| *index != EMPTY_SLOT)
    }

    /// The distinct replication factors while the ring does not change, in ascending order.
    #[inline]
    pub fn factors(&self) -> &[Copies] {
        &self.factors
    }
}

/// The slots in which `name` is searched, in a table of `length` slots.
fn probes(name: &[u8], length: usize) -> impl Iterator<Item = usize> + use<> {
    let first = xxh3_64(name) as usize & (length - 1);
    (first..first + length).map(move |slot| slot & (length - 1))
}

impl From<Vec<Keyspace>> for Keyspaces {
    fn from(all: Vec<Keyspace>) -> Keyspaces {
        let mut slots = vec![EMPTY_SLOT; (2 * all.len()).next_power_of_two()];
        for (index, keyspace) in all.iter().enumerate() {
            let free = probes(keyspace.name.as_bytes(), slots.len()).find(|slot| slots[*slot] == EMPTY_SLOT);
            slots[free.expect("half of the slots are empty")] = index;
        }
        let factors: BTreeSet<Copies> = all.iter().map(|keyspace| Copies::steady(keyspace.replicas)).collect();
        Keyspaces { all, slots, factors: factors.into_iter().collect() }
    }
}

impl Deref for Keyspaces {
    type Target = [Keyspace];

    #[inline]
    fn deref(&self) -> &[Keyspace] {
        &self.all
    }
}

impl<'a> IntoIterator for &'a Keyspaces {
    type Item = &'a Keyspace;
    type IntoIter = core::slice::Iter<'a, Keyspace>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        self.all.iter()
    }
}

impl core::fmt::Debug for Keyspaces {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.all.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::KEYSPACES_MAX;
    use crate::object::ConflictPolicy;

    fn numbered(count: usize) -> Keyspaces {
        let keyspace = |number| Keyspace::new(&format!("tenant-{number}"), 1 + (number % 3) as u8, ConflictPolicy::Lww);
        Keyspaces::from((0..count).map(keyspace).collect::<Vec<_>>())
    }

    #[test]
    fn each_keyspace_is_found_by_its_name_and_no_other_name_is() {
        for count in [0, 1, 2, 3, 100, KEYSPACES_MAX] {
            let keyspaces = numbered(count);
            assert!(keyspaces.iter().all(|keyspace| keyspaces.named(keyspace.name.as_bytes()) == Some(keyspace)));
            for name in ["", "tenant-", &format!("tenant-{count}")] {
                assert_eq!(keyspaces.named(name.as_bytes()), None);
            }
            assert!(keyspaces.factors().iter().copied().eq((1..=3).map(Copies::steady).take(count)));
        }
    }

    #[test]
    fn a_search_among_the_most_keyspaces_compares_fewer_than_two_names_on_average() {
        let keyspaces = numbered(KEYSPACES_MAX);
        let compared = |(index, keyspace): (usize, &Keyspace)| {
            let slots = probes(keyspace.name.as_bytes(), keyspaces.slots.len());
            1 + slots.take_while(|slot| keyspaces.slots[*slot] != index).count()
        };
        assert!(keyspaces.iter().enumerate().map(compared).sum::<usize>() < 2 * KEYSPACES_MAX);
    }
}
