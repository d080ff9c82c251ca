//! Measures the long turns of a shard in CPU time, and logs what they did.
//!
//! The wall clock also counts the time in which other threads had the core. The thread's CPU clock does not, but reading
//! it is a system call. So a turn starts from a recent reading, and only a long turn takes another one at its end.

use core::time::Duration;

use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_storage::StoreAnswer;
use rustix::time::{ClockId, clock_gettime};

use crate::limits::{CPU_READING_AGE_MAX, LOGGED_TURN, LONG_TURN};

/// A kind of input that a turn handles.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TurnWork {
    Clients,
    Peers,
    Connections,
    Mesh,
    Command,
    DeviceReads,
    Log,
    Scan,
    Fill,
    Store,
    Timers,
    Report,
}

/// The words for the log, in the order of the variants.
const WORDS: [&str; TurnWork::Report as usize + 1] = [
    "client requests",
    "peer messages",
    "connections",
    "messages of other threads",
    "a command or a new topology",
    "disk reads",
    "the log",
    "a scan",
    "a fill or hand-over",
    "answers of the store",
    "timers",
    "the status report",
];

impl TurnWork {
    pub(super) fn of_store(answer: &StoreAnswer) -> TurnWork {
        match answer {
            StoreAnswer::Got(_) => TurnWork::DeviceReads,
            StoreAnswer::Scanned(_) => TurnWork::Scan,
            StoreAnswer::Exported(_) | StoreAnswer::Ingested { .. } => TurnWork::Fill,
            StoreAnswer::Filter(_)
            | StoreAnswer::Applied(_)
            | StoreAnswer::Lost(_)
            | StoreAnswer::Down(_)
            | StoreAnswer::Up
            | StoreAnswer::Failed(_)
            | StoreAnswer::Stopped => TurnWork::Store,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct TurnMeter {
    /// A reading of the CPU clock, and the time until which a turn may start from it.
    cpu: Duration,
    valid_until: Instant,
    /// A bit for each kind of work in the current turn.
    work: u16,
    longest: Duration,
    /// The last turn that was logged at the default level.
    logged: Duration,
}

impl TurnMeter {
    #[inline]
    pub(super) fn begin(&mut self, now: Instant) {
        self.work = 0;
        if self.valid_until <= now {
            self.cpu = thread_cpu();
            self.valid_until = now + CPU_READING_AGE_MAX;
        }
    }

    #[inline]
    pub(super) fn note(&mut self, work: TurnWork) {
        self.work |= 1 << work as u16;
    }

    /// Ends a turn that has taken more than [`LONG_TURN`] by the wall clock.
    #[cold]
    pub(super) fn end_long(&mut self, shard: ShardIndex, wall: Duration) {
        let cpu = thread_cpu().saturating_sub(self.cpu).min(wall);
        self.longest = self.longest.max(cpu);
        let (shard, cpu_us) = (shard.0, cpu.as_micros() as u64);
        // The threshold doubles, so a slow machine logs only a few lines.
        if LOGGED_TURN.max(2 * self.logged) <= cpu {
            self.logged = cpu;
            tracing::info!(shard, cpu_us, work = self.words(), "a long turn of the event loop has delayed requests");
        } else if 2 * LONG_TURN < cpu {
            tracing::debug!(shard, cpu_us, work = self.words(), "a long turn of the event loop has delayed requests");
        }
    }

    pub(super) fn longest(&self) -> Duration {
        self.longest
    }

    fn words(&self) -> String {
        let noted = (0..).zip(WORDS).filter(|(bit, _)| self.work & 1 << bit != 0);
        noted.map(|(_, word)| word).collect::<Vec<_>>().join(", ")
    }
}

fn thread_cpu() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_counts_the_time_that_it_has_run_and_names_its_own_work() {
        let (mut meter, waited) = (TurnMeter::default(), Duration::from_secs(3600));
        meter.begin(Instant(0));
        meter.note(TurnWork::Log);
        meter.begin(Instant(1));
        [TurnWork::Report, TurnWork::Clients].into_iter().for_each(|work| meter.note(work));
        while thread_cpu() < meter.cpu + LONG_TURN {}
        meter.end_long(ShardIndex(0), waited);
        assert!((LONG_TURN..=thread_cpu()).contains(&meter.longest()), "{meter:?}");
        assert_eq!(meter.words(), "client requests, the status report");
    }
}
