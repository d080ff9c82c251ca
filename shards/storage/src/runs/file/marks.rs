//! Marks the unreadable blocks of one run. [`crate::runs::unreadable`] has the rules.

use super::run::Run;
use crate::panics::lock;
use crate::runs::RunDisk;
use crate::runs::findings::FindingQueue;
use core::sync::atomic::{AtomicBool, Ordering};
use rondo_protocol::ring::TokenRange;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};

/// The marked blocks of one run.
#[derive(Debug, Default)]
pub(super) struct UnreadableBlocks {
    /// Set if the run belongs to an open store. Scrubs and backups open the file by themselves, and mark nothing.
    findings: OnceLock<Arc<FindingQueue>>,
    /// Spares a get the lock.
    has_any: AtomicBool,
    /// The index of each block, with the number of its report.
    blocks: Mutex<BTreeMap<usize, u64>>,
}

impl<D: RunDisk> Run<D> {
    /// Makes the run mark its unreadable blocks, and report them to `findings`.
    pub(in crate::runs) fn report_to(&self, findings: &Arc<FindingQueue>) {
        self.unreadable.findings.get_or_init(|| Arc::clone(findings));
    }

    pub(in crate::runs) fn mark_unreadable(&self, stretch: usize, error: &io::Error) {
        let Some(findings) = self.unreadable.findings.get() else { return };
        let mut blocks = lock(&self.unreadable.blocks);
        self.unreadable.has_any.store(true, Ordering::Release);
        blocks.entry(stretch).or_insert_with(|| findings.add_block(self.lost_stretch(stretch, TokenRange::ALL, error)));
    }

    #[inline]
    pub(in crate::runs) fn has_marks(&self) -> bool {
        self.unreadable.has_any.load(Ordering::Acquire)
    }

    pub(in crate::runs) fn is_marked(&self, stretch: usize) -> bool {
        self.has_marks() && lock(&self.unreadable.blocks).contains_key(&stretch)
    }

    /// The marked blocks whose report has a number below `reports`, in ascending order.
    pub(in crate::runs) fn marked_stretches(&self, reports: u64) -> Vec<usize> {
        lock(&self.unreadable.blocks).iter().filter(|(_, report)| **report < reports).map(|(at, _)| *at).collect()
    }
}
