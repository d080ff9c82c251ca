//! The coverage counters of runs with large stores and slow links.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;

use rondo_protocol::limits::CLOCK_SKEW_MAX;
use rondo_protocol::object::KeyedObject;
use rondo_protocol::wire::peer::PeerMessage;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SizeCoverage {
    /// The time that stores have spent on reading.
    pub read_time: Duration,
    /// The pages that repair has sent, also empty ones, and the bytes of their objects and records.
    pub pages: usize,
    pub page_bytes: usize,
    /// Messages that spent more time in the queue of their link than two clocks may differ.
    pub queued_messages: u64,
    /// Faults that have interrupted a piece of work.
    pub interruptions: u64,
    /// The pieces of work that have ended, by the name of their kind.
    pub work: BTreeMap<&'static str, WorkShares>,
}

/// A number of pieces of work, and the largest shares of their limits that they have used, in percent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WorkShares {
    pub count: u64,
    pub longest: Duration,
    pub time: u64,
    pub read: u64,
    pub sent: u64,
    pub pages: u64,
}

impl SizeCoverage {
    pub fn count_message(&mut self, message: &PeerMessage, queued: Duration) {
        self.pages += usize::from(message.is_page());
        self.page_bytes += data_bytes(message);
        self.queued_messages += u64::from(CLOCK_SKEW_MAX < queued);
    }

    pub fn count_work(&mut self, kind: &'static str, more: WorkShares) {
        let known = self.work.entry(kind).or_default();
        *known = WorkShares {
            count: known.count + more.count,
            longest: known.longest.max(more.longest),
            time: known.time.max(more.time),
            read: known.read.max(more.read),
            sent: known.sent.max(more.sent),
            pages: known.pages.max(more.pages),
        };
    }

    pub fn add(&mut self, other: &SizeCoverage) {
        self.read_time += other.read_time;
        self.pages += other.pages;
        self.page_bytes += other.page_bytes;
        self.queued_messages += other.queued_messages;
        self.interruptions += other.interruptions;
        other.work.iter().for_each(|(kind, shares)| self.count_work(kind, *shares));
    }
}

/// The bytes of the objects and records in a page.
fn data_bytes(message: &PeerMessage) -> usize {
    match message {
        PeerMessage::Objects { objects, .. } => objects.iter().map(KeyedObject::bytes).sum(),
        PeerMessage::Changes { answer, .. } => {
            answer.iter().flat_map(|answer| &answer.objects).map(KeyedObject::bytes).sum()
        }
        PeerMessage::Page { page, .. } => page.records.bytes(),
        other => {
            debug_assert!(!other.is_page(), "the bytes of {other:?} are not counted");
            0
        }
    }
}

impl fmt::Display for SizeCoverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.work.is_empty() {
            return Ok(());
        }
        let SizeCoverage { read_time, queued_messages, interruptions, .. } = self;
        let seconds = read_time.as_secs();
        writeln!(
            f,
            "large stores read for {seconds} s, {queued_messages} messages queued, {interruptions} interruptions"
        )?;
        for (kind, WorkShares { count, longest, time, read, sent, pages }) in &self.work {
            let seconds = longest.as_secs();
            write!(f, "  {kind}: {count} ended, in up to {seconds} s; ")?;
            writeln!(f, "of the limits: time {time} %, read {read} %, sent {sent} %, pages {pages} %")?;
        }
        Ok(())
    }
}
