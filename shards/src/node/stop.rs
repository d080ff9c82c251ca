//! Stops a node: drains its requests, waits for its executors, and records a clean shutdown.

use core::time::Duration;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};

use rondo_driver::limits::STOP_TRIES_FOR;
use rondo_storage::{DiskCondition, NodeDir};

use super::Node;
use crate::limits::STOP_WITHIN;
use crate::status::Phase;
use crate::status::watch::ShardWatch;

/// The time between two checks for unanswered requests while the node drains.
const DRAIN_LOOK_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stopped {
    /// True if all acknowledged writes are durable and the data directory is marked as cleanly shut down. At the next
    /// start, the node then keeps its incarnation number, which is part of its version IDs.
    pub is_clean: bool,
    /// The number of requests that were still unanswered when the time limit for draining expired.
    pub cut_short: usize,
    /// The number of shards that did not stop and were abandoned, for example because of a hung disk.
    pub left: usize,
}

impl Node {
    /// Makes the node report the phase [`Phase::Draining`], and with it that it is not ready. It serves as usual until
    /// [`Node::drain`].
    pub fn announce_stop(&self) {
        self.life.is_draining.store(true, Ordering::Release);
    }

    /// True from [`Node::announce_stop`] or [`Node::drain`] on.
    pub fn is_stop_announced(&self) -> bool {
        self.life.is_draining.load(Ordering::Acquire)
    }

    /// Refuses new connections and requests, then waits until the requests in progress are answered or `limit` has
    /// passed. Returns the number still unanswered. The node keeps serving peers until [`Node::stop`].
    pub fn drain(&self, limit: Duration) -> usize {
        self.announce_stop();
        self.watches.iter().for_each(|watch| watch.order(rondo_driver::ShardPhase::Draining));
        for listener in &self.listeners {
            // Shutting the listener down wakes the accepting task, which then exits. Ignore errors, because it may have
            // exited already.
            let _ = rustix::net::shutdown(listener, rustix::net::Shutdown::Both);
        }
        let until = self.local.clock.instant() + limit;
        while self.unanswered() > 0 && self.local.clock.instant() < until && self.phase() != Phase::Failed {
            thread::sleep(DRAIN_LOOK_INTERVAL);
        }
        self.watches.iter().map(|watch| watch.in_flight()).sum()
    }

    /// Stops the node. Waits up to `limit` for requests in progress, then makes everything durable, closes every
    /// connection and joins the executor threads.
    pub fn stop(self, limit: Duration) -> Stopped {
        let cut_short = self.drain(limit);
        self.life.is_stopping.store(true, Ordering::Release);
        self.watches.iter().for_each(|watch| watch.order(rondo_driver::ShardPhase::Stopping));
        let wanted = self.watches.len();
        let began = self.local.clock.instant();
        while self.executors.iter().any(|executor| !executor.is_finished()) {
            let waited = self.local.clock.instant() - began;
            let is_vain = STOP_TRIES_FOR <= waited && self.only_stalled_shards_are_left();
            if is_vain || STOP_WITHIN <= waited {
                break;
            }
            thread::sleep(DRAIN_LOOK_INTERVAL);
        }
        let left = self.log_unfinished_shards();
        let ended = self.executors.into_iter().filter(JoinHandle::is_finished);
        let durable = ended.map(|executor| executor.join().unwrap_or(false));
        let is_durable = durable.filter(|durable| *durable).count() == wanted;
        let is_clean = is_durable && mark_clean(self.directory);
        Stopped { is_clean, cut_short, left }
    }

    /// True if every shard that has not stopped yet is waiting for a hung disk.
    fn only_stalled_shards_are_left(&self) -> bool {
        let left = self.executors.iter().zip(&self.watches).filter(|(executor, _)| !executor.is_finished());
        left.map(|(_, watch)| watch.report().disk.condition).all(|condition| condition == DiskCondition::Stalled)
    }

    /// Returns the number of shards that have not stopped, and logs an error if there are any.
    fn log_unfinished_shards(&self) -> usize {
        let shards = self.executors.iter().filter(|executor| !executor.is_finished()).count();
        match shards {
            0 => {}
            _ if self.only_stalled_shards_are_left() => tracing::error!(
                shards,
                "the disk is not responding; stopping without the blocked shards. Acknowledged writes are on disk. The \
                 process exits when the kernel releases its threads"
            ),
            _ => tracing::error!(shards, "some shards did not stop; exiting without waiting for them"),
        }
        shards
    }

    fn unanswered(&self) -> usize {
        let of_one = |watch: &Arc<ShardWatch>| if watch.is_draining() { watch.in_flight() } else { 1 };
        self.watches.iter().map(of_one).sum()
    }
}

fn mark_clean(directory: NodeDir) -> bool {
    match directory.close_clean() {
        Ok(()) => true,
        Err(error) => {
            tracing::error!(
                %error,
                "cannot record a clean shutdown in the data directory; the next start treats this shutdown as a crash"
            );
            false
        }
    }
}
