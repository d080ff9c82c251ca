//! Fails the operations whose time is over, so that a command ends on time whatever the cluster does.

use rand::RngExt;
use rondo_client::Error;

use super::{Operation, Worker};
use crate::limits::TICK;
use crate::results::tally::Kind;

impl Worker {
    /// Retries or fails the requests that have timed out. Replies that arrive for them later are dropped.
    pub(super) fn expire(&mut self, now: u64) {
        if now < self.expiry_at {
            return;
        }
        self.expiry_at = now + TICK.as_nanos() as u64;
        let (timeout, retry_for) = (self.plan.nanos.timeout, self.plan.nanos.retry_for);
        // Failing ten billion keys one by one would take years.
        let is_hopeless = self.last_done_at < self.last_failed_at && self.last_done_at + retry_for + 2 * timeout < now;
        if let Some(pass) = self.plan.pass().filter(|_| is_hopeless) {
            pass.stop();
            self.is_over = true;
        }
        self.is_over |= self.plan.deadline() <= now;
        let is_over = self.is_over;
        let patience = if self.plan.callers_leave { timeout } else { timeout.max(retry_for) };
        self.drop_due_before(if is_over { now } else { now.saturating_sub(patience) });
        for slot in 0..self.slots.len() {
            let Some(dialogue) = &mut self.slots[slot].dialogue else { continue };
            for operation in dialogue.give_up_where(|operation| operation.overdue_at <= now || is_over) {
                self.time_out(operation, &self.target(slot).address, now);
            }
        }
        if is_over {
            self.is_done = true;
            for operation in core::mem::take(&mut self.called).into_values() {
                self.time_out(operation, "the cluster", now);
            }
        }
    }

    fn time_out(&mut self, operation: Operation, address: &str, now: u64) {
        let error = Error::NoAnswer { address: address.into(), waited: self.plan.common.timeout };
        if self.is_over && now < operation.overdue_at {
            self.recent.record_message(error.kind(), &format_args!("no answer from {address} by the end"));
        }
        self.failed(operation, &error, now);
    }

    /// Counts the requests that were due before `until` as unsent, divided among the kinds by their shares.
    pub(super) fn drop_due_before(&mut self, until: u64) {
        let Some(pacing) = &mut self.pacing else { return };
        let (until, shares) = (until.min(self.plan.schedule_end()), &self.source.shares);
        let share_of = |kind| shares.of_existing_keys(kind) + if kind == Kind::Put { shares.insert } else { 0.0 };
        for (tally, until) in [(&mut self.recent_beside, until.min(self.plan.window().0)), (&mut self.recent, until)] {
            let count = pacing.skip_before(until);
            if count == 0 {
                continue;
            }
            // A random offset rounds each kind's count fairly, however few requests are dropped at once.
            let (offset, total): (f64, f64) = (self.jitter.random(), Kind::ALL.map(share_of).iter().sum());
            let (mut share, mut given) = (0.0, 0);
            for kind in Kind::ALL {
                share += share_of(kind);
                let so_far = ((count as f64 * (share / total) + offset) as u64).min(count);
                tally.record_unsent(kind, so_far - given);
                given = so_far;
            }
        }
    }
}
