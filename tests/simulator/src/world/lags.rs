//! Delays hand-overs between threads, fails the disk of the runs, and injects the faults that wait for a probe.

use core::time::Duration;

use rondo_protocol::now::Instant;
use rondo_protocol::probe;
use rondo_protocol::wire::request::Level;

use super::World;
use crate::client::PlannedRequest;
use crate::fault::{Fault, FaultKind, RunsMode, Seat};
use crate::handover::Handover;
use crate::history::Kind;

/// The keys that a client reads with [`Fault::ReadOne`].
const KEYS_READ: usize = 5;

impl World {
    pub(super) fn lag(&mut self, seat: Seat, handover: Handover, time: Duration) {
        let until = self.now() + time;
        let node = &mut self.nodes[seat.0];
        node.lags.entry(handover).and_modify(|known| *known = until.max(*known)).or_insert(until);
        if handover == Handover::Answer {
            let until = node.now(until).instant;
            node.shards_mut().iter_mut().for_each(|shard| shard.reads.hold(until));
        }
    }

    /// The end of the lag that delays `handover` at a node.
    pub(super) fn lagged_until(&mut self, seat: Seat, handover: Handover) -> Option<Instant> {
        let until = self.nodes[seat.0].lags.get(&handover).copied().filter(|until| self.now() < *until)?;
        self.coverage.met(FaultKind::Lag);
        Some(until)
    }

    /// A start resets the mode, so it applies only to a node that serves.
    pub(super) fn set_runs_mode(&mut self, seat: Seat, mode: RunsMode) {
        if mode != RunsMode::Healthy {
            if self.nodes[seat.0].serving().is_none() || mode.fails_reads() && self.endanger_runs(seat).is_none() {
                return;
            }
            self.coverage.met(FaultKind::RunsDisk);
        }
        self.nodes[seat.0].sorted.iter().for_each(|sorted| sorted.directory().set_mode(mode));
    }

    /// Injects the first fault that waits for each probe which `seat` has just reached.
    pub(super) fn spring_traps(&mut self, seat: Seat) {
        let reached = probe::take_recent();
        if reached == Default::default() {
            return;
        }
        let mut sprung = Vec::new();
        let is_due = |(probe, _): &mut (_, _)| {
            let is_due = reached.contains(*probe) && !sprung.contains(probe);
            sprung.extend(is_due.then_some(*probe));
            is_due
        };
        let due: Vec<_> = self.traps.extract_if(.., is_due).collect();
        for (after, text) in due.into_iter().flat_map(|(_, reactions)| reactions) {
            self.coverage.met_times(FaultKind::Trap, u64::from(self.faults_on));
            let fault = Fault::of_reaction(&text, seat).expect("reactions are checked when they are read");
            self.plan_fault(self.now() + after, fault);
        }
    }

    pub(super) fn read_one(&mut self, seat: Seat) {
        // A node that restarts gets the request as soon as it serves.
        if !self.nodes[seat.0].is_down() && self.nodes[seat.0].serving().is_none() {
            return self.plan_fault(self.now() + Duration::from_millis(1), Fault::ReadOne { node: seat });
        }
        let written = self.history.iter().rev().filter(|(_, operation)| operation.is_on_all());
        let items: Vec<_> = written.take(KEYS_READ).map(|(_, write)| (write.key, Kind::Get)).collect();
        // The meaning of one answer changes with N.
        if items.is_empty() || self.profile.steps.has(&[FaultKind::NewCopies]) {
            return;
        }
        let (level, timeout, target) = (Level::One, self.profile.workload.timeout, (seat, 0));
        let read = PlannedRequest { items, level, is_sloppy: false, timeout, ttl: None, informed: false, target };
        self.ask(self.operator(), read);
    }
}
