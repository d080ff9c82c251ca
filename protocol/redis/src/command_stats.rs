//! The counters of `INFO commandstats`.

use core::fmt::Write;
use core::time::Duration;

use crate::commands::{COMMANDS, index_of};

/// A command of the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommandIndex(u8);

/// The counters of all commands. It allocates at the first command.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommandStats(Vec<CommandCounts>);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct CommandCounts {
    calls: u64,
    failed: u64,
    micros: u64,
}

impl CommandIndex {
    /// `None` for an unknown command.
    pub fn of(name: &[u8]) -> Option<CommandIndex> {
        index_of(name).map(|index| CommandIndex(index as u8))
    }
}

impl CommandStats {
    pub fn count_calls(&mut self, command: CommandIndex, calls: u64) {
        self.0.resize(COMMANDS.len(), CommandCounts::default());
        self.0[usize::from(command.0)].calls += calls;
    }

    /// Counts the reply to a call that was counted before. `time` has passed since the command was read.
    pub fn count_reply(&mut self, command: CommandIndex, time: Duration, is_error: bool) {
        let counts = &mut self.0[usize::from(command.0)];
        counts.micros += time.as_micros() as u64;
        counts.failed += u64::from(is_error);
    }

    pub fn add(&mut self, other: &CommandStats) {
        self.0.resize(self.0.len().max(other.0.len()), CommandCounts::default());
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            (own.calls, own.failed) = (own.calls + other.calls, own.failed + other.failed);
            own.micros += other.micros;
        }
    }

    /// The section of `INFO`. All errors count as failed calls, also those that Redis counts as rejected.
    pub(crate) fn lines(&self) -> String {
        let mut lines = String::new();
        for (info, CommandCounts { calls, failed, micros }) in COMMANDS.iter().zip(&self.0) {
            if *calls != 0 {
                let (name, mean) = (info.name, *micros as f64 / *calls as f64);
                // Writing to a `String` cannot fail.
                let _ = write!(lines, "cmdstat_{name}:calls={calls},usec={micros},usec_per_call={mean:.2},");
                let _ = write!(lines, "rejected_calls=0,failed_calls={failed}\r\n");
            }
        }
        lines
    }
}
