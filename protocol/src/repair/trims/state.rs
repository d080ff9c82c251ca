//! When a shard next trims its expired objects, and the keys that its current pass has found.

use core::time::Duration;
use std::collections::VecDeque;

use crate::causality::Hlc;
use crate::now::Instant;
use crate::ring::ObjectKey;
use crate::ticket::Ticket;

#[derive(Debug)]
pub(crate) struct Trims {
    interval: Duration,
    /// The start of the current interval, and the time that most clocks had reached then.
    pub(super) noted: Option<(Instant, Hlc)>,
    pub(super) pass: Option<TrimPass>,
}

#[derive(Debug, Default)]
pub(super) struct TrimPass {
    /// The latest purge time of an object to trim.
    pub(super) upto: Hlc,
    /// The keys of one page, with the sizes of their objects.
    pub(super) queued: VecDeque<(ObjectKey, u32)>,
    pub(super) begun: Vec<(Ticket, ObjectKey)>,
    pub(super) begun_at: Instant,
}

impl Trims {
    pub(crate) fn new(interval: Duration) -> Trims {
        Trims { interval, noted: None, pass: None }
    }

    /// The end of the current interval, unless a pass still runs.
    pub(crate) fn next_at(&self) -> Option<Instant> {
        if self.pass.is_some() {
            return None;
        }
        self.noted.map(|(at, _)| at + self.interval)
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.pass.is_none() && self.next_at().is_none_or(|at| at <= now)
    }

    pub(in crate::repair) fn on_scan_ended(&mut self) {
        self.pass = None;
    }
}
