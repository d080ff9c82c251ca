//! The layout of the machine's processors: which of them share a physical core, and which a NUMA node.
//!
//! Settings and messages call each logical processor a *core*, as the kernel numbers them.

use std::collections::BTreeMap;

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// A logical processor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Processor {
    pub number: usize,
    pub physical_core: usize,
    pub numa_node: usize,
}

/// The processors that the process may use, in the order in which shards take them: one of each physical core first,
/// from each NUMA node in turn.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Processors(Vec<Processor>);

impl Processors {
    pub fn new(mut all: Vec<Processor>) -> Processors {
        all.sort_by_key(|processor| processor.number);
        let (mut of_core, mut of_node) = (BTreeMap::new(), BTreeMap::new());
        let rank = |processor: Processor| {
            let sibling = count(&mut of_core, processor.physical_core);
            ((sibling, count(&mut of_node, (processor.numa_node, sibling)), processor.numa_node), processor)
        };
        Processors(all.into_iter().map(rank).collect::<BTreeMap<_, _>>().into_values().collect())
    }

    /// Processors that are physical cores of one NUMA node.
    pub fn uniform(numbers: impl IntoIterator<Item = usize>) -> Processors {
        Processors::new(
            numbers.into_iter().map(|number| Processor { number, physical_core: number, numa_node: 0 }).collect(),
        )
    }

    /// The processors of the current thread's affinity mask. They count as uniform if the system does not describe them all.
    pub fn of_thread() -> Processors {
        let numbers: Vec<usize> = sched_getaffinity(None)
            .map_or_else(|_| vec![0], |mask| (0..CpuSet::MAX_CPU).filter(|number| mask.is_set(*number)).collect());
        let online = glommio::CpuSet::online().into_iter().flatten().filter(|found| numbers.contains(&found.cpu));
        let known: Vec<Processor> = online
            .map(|found| Processor { number: found.cpu, physical_core: found.core, numa_node: found.numa_node })
            .collect();
        if known.len() == numbers.len() { Processors::new(known) } else { Processors::uniform(numbers) }
    }

    pub fn numbers(&self) -> Vec<usize> {
        self.0.iter().map(|processor| processor.number).collect()
    }

    /// True if `shards` leave half of the physical cores free. Another node may then run on the same machine, and both
    /// would choose the same cores.
    pub fn is_share(&self, shards: usize) -> bool {
        let mut cores: Vec<usize> = self.0.iter().map(|processor| processor.physical_core).collect();
        cores.sort_unstable();
        cores.dedup();
        2 * shards <= cores.len()
    }

    /// Runs `spawn` on the NUMA node of the processor `number`. The threads that it starts stay there, and so does the
    /// memory that they touch first.
    pub(crate) fn beside<T>(&self, number: Option<usize>, spawn: impl FnOnce() -> T) -> T {
        let (Some(neighbours), Ok(before)) =
            (number.and_then(|number| self.neighbours(number)), sched_getaffinity(None))
        else {
            return spawn();
        };
        let confine = |mask: &CpuSet| {
            if let Err(error) = sched_setaffinity(None, mask) {
                tracing::warn!(%error, "cannot choose the cores of a shard's helper threads");
            }
        };
        confine(&neighbours);
        let spawned = spawn();
        confine(&before);
        spawned
    }

    /// The processors on the NUMA node of the processor `number`. `None` if that is all of them.
    fn neighbours(&self, number: usize) -> Option<CpuSet> {
        let node = self.0.iter().find(|processor| processor.number == number)?.numa_node;
        let mut mask = CpuSet::new();
        self.0.iter().filter(|processor| processor.numa_node == node).for_each(|processor| mask.set(processor.number));
        ((mask.count() as usize) < self.0.len()).then_some(mask)
    }
}

/// Returns how often it was called with `key` before.
fn count<K: Ord>(counts: &mut BTreeMap<K, usize>, key: K) -> usize {
    let count = counts.entry(key).or_default();
    core::mem::replace(count, *count + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two NUMA nodes of two physical cores, each with two processors.
    fn two_sockets(core_of: fn(usize) -> usize) -> Processors {
        let processor = |number| Processor { number, physical_core: core_of(number), numa_node: core_of(number) / 2 };
        Processors::new((0..8).map(processor).collect())
    }

    #[test]
    fn shards_take_physical_cores_first_and_from_each_numa_node_in_turn() {
        assert_eq!(two_sockets(|number| number / 2).numbers(), [0, 4, 2, 6, 1, 5, 3, 7]);
        assert_eq!(two_sockets(|number| number % 4).numbers(), [0, 2, 1, 3, 4, 6, 5, 7]);
        assert_eq!(Processors::uniform([5, 2, 3]).numbers(), [2, 3, 5]);
    }

    #[test]
    fn half_of_the_physical_cores_are_a_share_of_the_machine() {
        let processors = two_sockets(|number| number / 2);
        assert_eq!([1, 2, 3, 4].map(|shards| processors.is_share(shards)), [true, true, false, false]);
        assert!(!Processors::uniform([0]).is_share(1));
    }

    #[test]
    fn a_helper_thread_stays_in_the_numa_node_of_its_shard() {
        let all = Processors::of_thread().numbers();
        let apart = |number: &usize| Processor { number: *number, physical_core: *number, numa_node: *number };
        let of_helper = || std::thread::spawn(Processors::of_thread).join().expect("it returns").numbers();
        assert_eq!(Processors::new(all.iter().map(apart).collect()).beside(Some(all[0]), of_helper), [all[0]]);
        assert_eq!(of_helper(), all);
    }
}
