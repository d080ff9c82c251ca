//! Gives the threads of a process one [`DeviceLimiter`] for each device, one [`CpuBudget`] for each shard, and their clocks.

use super::cpu_budget::CpuBudget;
use super::limiters::Limiters;
use super::pace::{DeviceLimiter, DeviceWork};
use crate::JobProgress;
use crate::limits::{INDEX_ENTRY_BYTES, PIECE_BYTES};
use crate::panics::lock;
use core::cell::Cell;
use core::sync::atomic::Ordering;
use core::time::Duration;
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, Weak};
use std::time::Instant;

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A handle on the limiters of one shard's background work.
#[derive(Clone, Debug)]
pub struct ShardThrottle {
    device: Arc<Mutex<DeviceLimiter>>,
    cpu: Arc<Mutex<CpuBudget>>,
}

/// The limiters that are in use, by the numbers of a device or of a directory.
type Registry<K, T> = Mutex<BTreeMap<Option<K>, Weak<Mutex<T>>>>;

impl ShardThrottle {
    /// The limiters of the shard in the directory `shard_path`. Each file system counts as a device. Blocks.
    pub fn of(shard_path: &Path) -> ShardThrottle {
        static DEVICES: Registry<u64, DeviceLimiter> = Mutex::new(BTreeMap::new());
        static SHARDS: Registry<(u64, u64), CpuBudget> = Mutex::new(BTreeMap::new());
        // Work on a path that cannot be examined fails with an error of its own, so its limiters do not matter.
        let numbers = shard_path.metadata().ok().map(|about| (about.dev(), about.ino()));
        ShardThrottle { device: find(&DEVICES, numbers.map(|(device, _)| device)), cpu: find(&SHARDS, numbers) }
    }

    /// Calls `call` with the limiters, unless another thread is using one. An executor must not wait for that thread, which
    /// may have a low priority.
    pub fn try_with(&self, call: impl FnOnce(Limiters<'_>)) {
        if let (Ok(mut device), Ok(mut cpu)) = (self.device.try_lock(), self.cpu.try_lock()) {
            call(Limiters { device: &mut device, cpu: &mut cpu, now: ORIGIN.elapsed() });
        }
    }

    /// Charges `bytes`, and the CPU time that this thread has used since its last charge. See [`Limiters::charge`].
    pub(in crate::runs) fn charge(&self, work: DeviceWork, bytes: u64) -> Duration {
        let used = take_thread_cpu();
        let (mut device, mut cpu) = (lock(&self.device), lock(&self.cpu));
        Limiters { device: &mut device, cpu: &mut cpu, now: ORIGIN.elapsed() }.charge(work, bytes, used)
    }

    /// Charges the CPU time of a thread that must not pause. The work that it serves pauses instead.
    pub(crate) fn charge_thread(&self) {
        let used = take_thread_cpu();
        lock(&self.cpu).charge(used, ORIGIN.elapsed());
    }

    /// See [`CpuBudget::debt`].
    pub fn cpu_debt(&self) -> Duration {
        lock(&self.cpu).debt(ORIGIN.elapsed())
    }

    /// See [`DeviceLimiter::piece_bytes`].
    pub(in crate::runs) fn piece_bytes(&self, work: DeviceWork) -> usize {
        lock(&self.device).piece_bytes(work, ORIGIN.elapsed())
    }
}

/// Returns the limiter for `key`, which is new if no handle has it.
fn find<K: Ord, T: Default>(registry: &Registry<K, T>, key: Option<K>) -> Arc<Mutex<T>> {
    let mut limiters = lock(registry);
    limiters.retain(|_, limiter| limiter.strong_count() != 0);
    let limiter = limiters.get(&key).and_then(Weak::upgrade).unwrap_or_default();
    limiters.insert(key, Arc::downgrade(&limiter));
    limiter
}

/// The CPU time that the calling thread has used. Reading it is a system call.
pub fn thread_cpu() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the CPU time that the calling thread has used since its last call.
fn take_thread_cpu() -> Duration {
    thread_local!(static TAKEN: Cell<Duration> = const { Cell::new(Duration::ZERO) });
    let total = thread_cpu();
    total.saturating_sub(TAKEN.replace(total))
}

/// Adds up the bytes of a worker, so that it takes the locks once for each piece.
#[derive(Debug, Default)]
pub(in crate::runs) struct Unpaid(Cell<u64>);

impl Unpaid {
    /// Adds `bytes`. Returns the sum and resets it if it has reached a piece.
    pub(in crate::runs) fn add(&self, bytes: u64) -> Option<u64> {
        self.0.set(self.0.get() + bytes);
        (PIECE_BYTES as u64 <= self.0.get()).then(|| self.0.take())
    }
}

/// Limits one thread of a backup or a scrub to its share of the spare capacity.
#[derive(Debug)]
pub(crate) struct SpareThrottle {
    throttle: ShardThrottle,
    unpaid: Unpaid,
}

impl SpareThrottle {
    pub(crate) fn new(throttle: ShardThrottle) -> SpareThrottle {
        SpareThrottle { throttle, unpaid: Unpaid::default() }
    }

    /// Charges the reading of `keys` index entries and `bytes` bytes of records, and sleeps if a pause is due.
    pub(crate) fn spend(&self, keys: u64, bytes: u64, progress: &JobProgress) {
        if let Some(bytes) = self.unpaid.add(keys * INDEX_ENTRY_BYTES + bytes) {
            std::thread::sleep(self.throttle.charge(DeviceWork::Spare, bytes));
            progress.is_held_back.store(lock(&self.throttle.cpu).is_held_back(ORIGIN.elapsed()), Ordering::Relaxed);
        }
    }
}
