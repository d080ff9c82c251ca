//! A copier copies one range of tokens, in one pass after another.
//!
//! ```text
//! idle ──the interval since the last start is over──► in a pass ──complete──► idle
//!   ▲                                                     │
//!   ╰──a new epoch of either cluster, or copying must stop╯
//! ```
//! A pass usually covers the whole range. If a part is far behind, as after an interrupted first copy, the pass takes
//! only that part.

use super::pass::{Pass, PassContext, PassMemory};
use super::problem::LinkProblem;
use crate::now::Instant;
use crate::probe::{self, Probe};
use crate::ring::TokenRange;
use crate::standby::limits::{COPIER_PIECES_MAX, CURSORS_APART_MAX, HURRIED_INTERVAL, PASS_INTERVAL};
use crate::standby::{CopyOutcome, StandbyReply};
use crate::topology::site::SiteRole;

#[derive(Debug)]
pub(super) struct RangeCopier {
    range: TokenRange,
    pass: Option<Pass>,
    begun: Option<Instant>,
    /// Valid only for passes over the whole range, because a log position says that all of its changes are copied.
    memory: PassMemory,
    /// Why the last pass has not advanced the standby.
    problem: Option<LinkProblem>,
    /// Set from a pass that has deferred an object until one that has not: when the copier last returned to its cursors,
    /// and the primary's epoch then. A part stays behind meanwhile, and passes over it alone would starve the rest.
    deferring_since: Option<(Instant, u64)>,
}

impl RangeCopier {
    pub(super) fn new(range: TokenRange) -> RangeCopier {
        RangeCopier {
            range,
            pass: None,
            begun: None,
            memory: PassMemory::default(),
            problem: None,
            deferring_since: None,
        }
    }

    pub(super) fn step(&mut self, cx: &mut PassContext<'_>) {
        let now = cx.now.instant;
        if self.pass.as_ref().is_some_and(|pass| pass.is_outdated(cx)) {
            self.abort(now);
        }
        let is_paused = matches!(cx.primary.topology.site.role, SiteRole::Paused(_));
        let interval = if is_paused { HURRIED_INTERVAL } else { PASS_INTERVAL };
        if self.pass.is_none() && self.begun.is_none_or(|begun| begun + interval <= now) {
            self.begin_pass(cx);
        }
        let Some(pass) = &mut self.pass else { return };
        pass.step(&self.memory, cx);
        if let Some(pass) = self.pass.take_if(|pass| pass.is_complete()) {
            self.end_pass(pass, cx);
        }
    }

    fn begin_pass(&mut self, cx: &mut PassContext<'_>) {
        cx.coverage.join(self.range, COPIER_PIECES_MAX);
        let range = if self.deferring_since.is_some() { self.range } else { cx.coverage.most_behind(self.range) };
        if range != self.range {
            self.memory = PassMemory::default();
        }
        // Each return reads all writes since the cursors again, so there is a pause between two.
        // In a later epoch the primary may have retimed the object.
        let epoch = cx.primary.topology.epoch;
        if let Some((deferred, (since, then))) = self.memory.deferred.as_ref().zip(self.deferring_since)
            && (deferred.time <= cx.lease || cx.own.keyspace(&deferred.keyspace).is_none() || then != epoch)
            && since + CURSORS_APART_MAX <= cx.now.instant
        {
            self.memory = PassMemory::default();
            self.deferring_since = Some((cx.now.instant, epoch));
        }
        self.pass = Some(Pass::new(range, &self.memory, cx));
        self.begun = Some(cx.now.instant);
    }

    fn end_pass(&mut self, pass: Pass, cx: &mut PassContext<'_>) {
        let is_whole = pass.range() == self.range;
        let outcome = pass.end(&mut self.memory, cx);
        let deferred = self.memory.deferred.as_ref();
        self.problem = outcome.err().or(deferred.map(|deferred| LinkProblem::Deferred(deferred.keyspace.clone())));
        self.deferring_since =
            deferred.map(|_| self.deferring_since.unwrap_or((cx.now.instant, cx.primary.topology.epoch)));
        if !is_whole {
            self.memory = PassMemory::default();
        }
    }

    /// Drops the pass in progress. The cursors that it has set stay.
    pub(super) fn abort(&mut self, now: Instant) {
        let Some(_aborted) = self.pass.take() else { return };
        probe::reach(Probe::StandbyPassAborted);
        // Without `begun`, the next pass starts at once.
        let begun = self.begun.take();
        // After a long pass these cursors are far better than the positions from before it.
        if begun.is_some_and(|begun| begun + CURSORS_APART_MAX < now) {
            self.memory = PassMemory::default();
        }
    }

    /// The bytes of the received objects that are not stored yet, and of those of them that wait only for the replicas.
    pub(super) fn unstored_bytes(&self) -> (usize, usize) {
        self.pass.as_ref().map_or((0, 0), |pass| (pass.copies.bytes(), pass.copies.released_bytes()))
    }

    pub(super) fn has_request(&self, id: u64) -> bool {
        self.pass.as_ref().is_some_and(|pass| pass.has_request(id))
    }

    pub(super) fn on_reply(&mut self, id: u64, reply: Result<StandbyReply, String>, now: Instant) {
        if let Some(pass) = &mut self.pass {
            pass.on_reply(id, reply, now);
        }
    }

    pub(super) fn on_copied(&mut self, id: u64, outcome: CopyOutcome, now: Instant) {
        if let Some(pass) = &mut self.pass {
            pass.copies.on_copied(id, outcome, now);
        }
    }

    pub(super) fn problem(&self, now: Instant) -> Option<LinkProblem> {
        self.pass.as_ref().and_then(|pass| pass.copies.problem(now)).or_else(|| self.problem.clone())
    }
}
