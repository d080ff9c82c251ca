//! Plays the histories of consecutive seeds on several threads.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::sync::{Mutex, MutexGuard};
use std::thread;

use rondo_storage::planted::{StorageBug, plant};
use rustix::time::{ClockId, clock_gettime};

use crate::history::History;
use crate::play::play;

#[derive(Clone, Copy, Debug)]
pub struct Search {
    pub first_seed: u64,
    pub histories: u64,
    pub threads: usize,
    /// Each thread stops after this much CPU time.
    pub cpu_max: Duration,
    /// The search stops after so many failures.
    pub failures_max: usize,
    pub planted: Option<StorageBug>,
}

#[derive(Debug)]
pub struct Failure {
    pub seed: u64,
    pub fault: String,
}

#[derive(Debug, Default)]
pub struct Searched {
    pub histories: u64,
    pub operations: u64,
    pub cpu: Duration,
    pub failures: Vec<Failure>,
}

impl Search {
    pub fn run(self) -> Searched {
        let (next, searched) = (AtomicU64::new(0), Mutex::default());
        thread::scope(|scope| (0..self.threads).for_each(|_| drop(scope.spawn(|| self.work(&next, &searched)))));
        core::mem::take(&mut lock(&searched))
    }

    fn work(self, next: &AtomicU64, searched: &Mutex<Searched>) {
        plant(self.planted);
        while thread_cpu() < self.cpu_max && lock(searched).failures.len() < self.failures_max {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if self.histories <= index {
                break;
            }
            let seed = self.first_seed.wrapping_add(index);
            let history = History::draw(seed);
            let failure = play(&history).map(|fault| Failure { seed, fault });
            let searched = &mut *lock(searched);
            searched.histories += 1;
            searched.operations += history.operations() as u64;
            searched.failures.extend(failure);
        }
        lock(searched).cpu += thread_cpu();
    }
}

impl Failure {
    /// The kind of the fault, by which failures are grouped.
    pub fn kind(&self) -> &str {
        self.fault.split(": ").next().unwrap_or_default()
    }
}

fn lock(searched: &Mutex<Searched>) -> MutexGuard<'_, Searched> {
    searched.lock().expect("a history's panic is caught outside this lock")
}

fn thread_cpu() -> Duration {
    let used = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(used.tv_sec as u64, used.tv_nsec as u32)
}
