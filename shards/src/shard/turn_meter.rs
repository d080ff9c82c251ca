//! Measures the long turns of a shard in CPU time, and logs what they did.
//!
//! The wall clock also counts the time in which other threads had the core. The thread's CPU clock does not, but reading
//! it is a system call. So a turn starts from a recent reading, and only a long turn takes another one at its end.

use core::time::Duration;

use rondo_protocol::node::ShardIndex;
use rondo_storage::{StoreAnswer, thread_cpu};

use crate::limits::{LOGGED_TURN, LONG_TURN, TURN_TIME_PER_CPU_READING};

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

/// The words for the log.
const WORDS: [(TurnWork, &str); 12] = [
    (TurnWork::Clients, "client requests"),
    (TurnWork::Peers, "peer messages"),
    (TurnWork::Connections, "connections"),
    (TurnWork::Mesh, "messages of other threads"),
    (TurnWork::Command, "a command or a new topology"),
    (TurnWork::DeviceReads, "disk reads"),
    (TurnWork::Log, "the log"),
    (TurnWork::Scan, "a scan"),
    (TurnWork::Fill, "a fill or hand-over"),
    (TurnWork::Store, "answers of the store"),
    (TurnWork::Timers, "timers"),
    (TurnWork::Report, "the status report"),
];

impl TurnWork {
    fn bit(self) -> u16 {
        1 << self as u16
    }

    pub(super) fn of_store(answer: &StoreAnswer) -> TurnWork {
        match answer {
            StoreAnswer::Got(_) => TurnWork::DeviceReads,
            StoreAnswer::Scanned(_) => TurnWork::Scan,
            StoreAnswer::Exported(_) | StoreAnswer::Ingested { .. } => TurnWork::Fill,
            StoreAnswer::Filter(_)
            | StoreAnswer::Applied(_)
            | StoreAnswer::Found(_)
            | StoreAnswer::Digests(..)
            | StoreAnswer::UnreadableRemoved { .. }
            | StoreAnswer::Down(_)
            | StoreAnswer::Up
            | StoreAnswer::Failed(_)
            | StoreAnswer::Stopped => TurnWork::Store,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct TurnMeter {
    /// A reading of the CPU clock, and the time of further turns that may start from it.
    cpu: Duration,
    valid_for: Duration,
    /// A bit for each kind of work in the current turn.
    work: u16,
    longest: Duration,
    /// The last turn that was logged at the default level.
    logged: Duration,
}

impl TurnMeter {
    #[inline]
    pub(super) fn begin(&mut self) {
        self.work = 0;
        if self.valid_for.is_zero() {
            self.cpu = thread_cpu();
            self.valid_for = TURN_TIME_PER_CPU_READING;
        }
    }

    #[inline]
    pub(super) fn note(&mut self, work: TurnWork) {
        self.work |= work.bit();
    }

    /// Ends a turn that has taken `wall` by the wall clock. Returns its CPU time if it was long.
    #[inline]
    pub(super) fn end(&mut self, shard: ShardIndex, wall: Duration) -> Option<Duration> {
        self.valid_for = self.valid_for.saturating_sub(wall);
        (LONG_TURN < wall).then(|| self.end_long(shard, wall))
    }

    #[cold]
    fn end_long(&mut self, shard: ShardIndex, wall: Duration) -> Duration {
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
        cpu
    }

    pub(super) fn longest(&self) -> Duration {
        self.longest
    }

    fn words(&self) -> String {
        let noted = WORDS.into_iter().filter(|(work, _)| self.work & work.bit() != 0);
        noted.map(|(_, word)| word).collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_counts_the_time_that_it_has_run_and_names_its_own_work() {
        let (mut meter, waited) = (TurnMeter::default(), Duration::from_secs(3600));
        meter.begin();
        meter.note(TurnWork::Log);
        meter.begin();
        [TurnWork::Report, TurnWork::Clients].into_iter().for_each(|work| meter.note(work));
        while thread_cpu() < meter.cpu + LONG_TURN {}
        assert!(meter.end(ShardIndex(0), waited).is_some());
        assert!((LONG_TURN..=thread_cpu()).contains(&meter.longest()), "{meter:?}");
        assert_eq!(meter.words(), "client requests, the status report");
    }

    #[test]
    fn short_turns_share_a_reading_of_the_cpu_clock() {
        let mut meter = TurnMeter::default();
        let [first, second, third] = [(); 3].map(|()| {
            meter.begin();
            while thread_cpu() == meter.cpu {}
            assert!(meter.end(ShardIndex(0), TURN_TIME_PER_CPU_READING / 2).is_none());
            meter.cpu
        });
        assert!(first == second && second < third);
    }
}
