//! Collects the damage that readers of the runs find on any thread, until the store thread reports it to the shard.

use crate::panics::lock;
use crate::wounds::{Wound, Wounds};
use core::sync::atomic::{AtomicBool, Ordering};
use rondo_protocol::repair::FailedCheck;
use std::sync::Mutex;

/// What a sorted store has found since its last report.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Findings {
    pub wounds: Wounds,
    /// True if some wounds are those of unreadable blocks, which stay in the runs until they are repaired and removed.
    pub has_blocks: bool,
    /// The store worker's number for a report that has blocks.
    pub report: u64,
    /// Each kind of self-check that has failed, with a range that spans its failures.
    pub failed_checks: Vec<FailedCheck>,
}

impl Findings {
    pub(crate) fn add_failed_check(&mut self, failed: FailedCheck, wound: Option<Wound>) {
        self.wounds.extend(wound);
        match self.failed_checks.iter_mut().find(|known| known.check == failed.check) {
            Some(FailedCheck { tokens, .. }) => {
                tokens.first = tokens.first.min(failed.tokens.first);
                tokens.last = tokens.last.max(failed.tokens.last);
            }
            None => self.failed_checks.push(failed),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct FindingQueue {
    has_any: AtomicBool,
    /// The findings, and the number of the report that will have them.
    next: Mutex<(Findings, u64)>,
}

impl FindingQueue {
    /// Queues the loss of a record.
    pub(super) fn add_record(&self, wound: Wound) {
        self.add(|findings| findings.wounds.add(wound));
    }

    /// Queues the loss of a block, and returns the number of its report.
    pub(super) fn add_block(&self, wound: Wound) -> u64 {
        self.add(|findings| {
            findings.wounds.add(wound);
            findings.has_blocks = true;
        })
    }

    pub(super) fn add_failed_check(&self, failed: FailedCheck, wound: Option<Wound>) {
        self.add(|findings| findings.add_failed_check(failed, wound));
    }

    fn add(&self, add: impl FnOnce(&mut Findings)) -> u64 {
        let (findings, number) = &mut *lock(&self.next);
        add(findings);
        self.has_any.store(true, Ordering::Release);
        *number
    }

    /// Takes the next report, unless it is empty.
    pub(super) fn take(&self) -> Option<Findings> {
        if !self.has_any.load(Ordering::Acquire) {
            return None;
        }
        let (findings, number) = &mut *lock(&self.next);
        self.has_any.store(false, Ordering::Release);
        *number += 1;
        Some(core::mem::take(findings))
    }

    /// The number of reports that were taken.
    pub(super) fn taken(&self) -> u64 {
        lock(&self.next).1
    }
}
