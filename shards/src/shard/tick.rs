//! The shard's periodic timer.
//!
//! The shard runs one check every few milliseconds, called a *tick*. A tick handles repair, link liveness, slow
//! connections, commands to drain or stop, and the periodic reports. An idle shard skips the ticks that would have
//! nothing to do. Requests cannot wait that long for their hedges, and use the [`super::wake_timer`].

use core::time::Duration;
use std::rc::Rc;
use std::sync::Arc;

use rondo_driver::ShardPhase;
use rondo_protocol::now::Instant;

use crate::limits::{PART_INTERVAL, REPORT_INTERVAL};
use crate::runtime::{Rest, set_crowded, sleep, unread_for};
use crate::shard::cache_limit::CacheLimit;
use crate::shard::free_space::FreeSpace;
use crate::shard::load::Load;
use crate::shard::mesh::{FIRST_SHARD, WaitForRoom};
use crate::shard::reactor::{Reactor, SharedReactor};
use crate::shard::turn_meter::TurnWork;
use crate::status::counters::IoCounters;
use crate::status::reporter::IoStatus;
use crate::status::watch::ShardWatch;

/// The interval between ticks, which check deadlines. It is short compared with the worst-case request latency of 10
/// ms, and long compared with the 2 microseconds that a tick costs.
const TICK_INTERVAL: Duration = Duration::from_millis(5);

/// The executor counts as stalled if its tick is late by more than this duration.
const STALL: Duration = Duration::from_millis(100);

/// Longest time between two ticks of an idle shard.
const IDLE_BEAT_INTERVAL: Duration = Duration::from_millis(100);

/// The state that only ticks use: their schedule, and the values that they poll.
#[derive(Debug)]
pub(super) struct Ticks {
    schedule: TickSchedule,
    /// An interruptible sleep, which lets an idle shard skip ticks.
    rest: Rc<Rest>,
    last_report: Instant,
    last_part: Instant,
    /// Takes the shard's heartbeat, and holds the node's command to drain or stop.
    watch: Arc<ShardWatch>,
    space: Arc<FreeSpace>,
    load: Load,
    cache_limit: CacheLimit,
    is_cache_shrinking: bool,
}

#[derive(Debug, Default)]
struct TickSchedule {
    /// When the next tick is planned. `None` before the first one.
    due: Option<Instant>,
}

impl Ticks {
    /// Must be called on the shard's thread, whose load the ticks measure.
    pub(super) fn new(watch: Arc<ShardWatch>, space: Arc<FreeSpace>, cache_limit: CacheLimit) -> Ticks {
        Ticks {
            schedule: TickSchedule::default(),
            rest: Rc::default(),
            last_report: Instant::default(),
            last_part: Instant::default(),
            watch,
            space,
            load: Load::new(),
            cache_limit,
            is_cache_shrinking: false,
        }
    }

    /// Resumes the ticks of an idle shard. Called for each input.
    #[inline]
    pub(super) fn end_rest(&self) {
        self.rest.end();
    }
}

impl TickSchedule {
    /// Schedules the next tick for `idle_time` after `now`. The delay is at least `TICK_INTERVAL`.
    fn plan(&mut self, now: Instant, idle_time: Duration) {
        self.due = Some(now + idle_time.max(TICK_INTERVAL));
    }

    /// True if a tick that runs at `now` is so late that the executor must have been stalled.
    fn is_late(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| STALL < now - due)
    }
}

/// Runs the ticks of a shard as long as its executor runs.
pub(crate) async fn tick_loop(reactor: SharedReactor) {
    let rest = reactor.with(|reactor| Rc::clone(&reactor.ticks.rest));
    loop {
        reactor.turn(TurnWork::Timers, Reactor::tick);
        let (ticked, idle_time) = reactor.with(|reactor| {
            let idle_time = reactor.idle_time();
            reactor.ticks.schedule.plan(reactor.now.instant, idle_time);
            (reactor.now.instant, idle_time)
        });
        if idle_time <= TICK_INTERVAL {
            timed_sleep(&reactor, TICK_INTERVAL).await;
        } else if rest.take(idle_time).await {
            // After a long rest the tick follows the input's turn at once, which saves a second wake-up.
            let left = reactor.with(|reactor| TICK_INTERVAL.saturating_sub(reactor.now.instant - ticked));
            if !left.is_zero() {
                timed_sleep(&reactor, left).await;
            }
        }
    }
}

/// Sleeps, and reports how late the shard wakes up. Other work waits for the shard as long as this timer does.
async fn timed_sleep(reactor: &SharedReactor, duration: Duration) {
    let began = std::time::Instant::now();
    sleep(duration).await;
    reactor.with(|reactor| reactor.driver.note_timer(duration, began.elapsed().saturating_sub(duration)));
}

impl Reactor {
    /// Runs the shard's periodic checks, such as those of request deadlines, once.
    fn tick(&mut self) {
        let now = self.now.instant;
        self.ticks.watch.tick(now);
        self.peers.expire_send_delay();
        self.clients.release_replies();
        self.clients.set_congested(self.driver.is_congested());
        self.driver.note_unread(unread_for(), now);
        set_crowded(self.driver.accept_pause(now).is_some());
        self.counters.stalls += u64::from(self.ticks.schedule.is_late(now));
        self.enter_phase(self.ticks.watch.ordered());
        let look = self.ticks.space.last_look();
        self.maintenance.poll(&mut self.driver);
        self.clients.take_repeated(now).into_iter().for_each(|request| self.route(request));
        self.admit_gathered();
        self.drive(|driver, now, out| driver.tick(now, look, out));
        if self.driver.phase() >= ShardPhase::Draining {
            self.clients.send_cluster_clients_away(now);
            self.ticks.watch.set_in_flight(self.unanswered());
            if self.driver.core().has_released_peers(now) {
                self.ticks.watch.set_draining();
            }
        }
        if self.driver.phase() == ShardPhase::Stopping {
            // Each tick, because a connection may have had a request in progress at the tick before.
            self.clients.end_idle(now);
            self.log_task.wake();
        }
        if self.index != FIRST_SHARD && PART_INTERVAL <= now - self.ticks.last_part {
            self.ticks.last_part = now;
            let (from, part) = (self.index, self.driver.part(self.now));
            // Send this shard's state to shard 0. If that shard's inbox is full, the update is dropped, and the next
            // one makes up for it.
            self.mesh.run(FIRST_SHARD, WaitForRoom::No, move |reactor| {
                reactor.driver.on_shard_state(reactor.now, from, part);
            });
        }
        self.report_quota_use();
        self.seconds.end_if_due(now, &mut self.driver, &mut self.clients, &self.ticks.load, self.local.cpu_quota());
        if now - self.ticks.last_report >= REPORT_INTERVAL {
            self.ticks.last_report = now;
            self.sweep();
            if self.index == FIRST_SHARD {
                self.driver.set_anonymous_clients(self.local.anonymous_clients.count());
            }
            if let Some(busy_percent) = self.ticks.load.look(now) {
                self.peers.note_load(busy_percent);
            }
            self.connection_limit.set_links(self.driver.links().of_node_max(), &mut self.clients);
            self.ticks.cache_limit.update(&self.driver.store().stats());
            self.report();
        }
        self.ticks.is_cache_shrinking = self.driver.resize_cache(self.ticks.cache_limit.bytes());
    }

    /// Returns how long the shard can sleep without a tick, provided that no input arrives.
    fn idle_time(&self) -> Duration {
        let has_work = self.clients.has_repeated() || self.ticks.is_cache_shrinking;
        let longest = if has_work { TICK_INTERVAL } else { IDLE_BEAT_INTERVAL };
        (self.driver.next_tick(self.now) - self.now.instant).min(longest)
    }

    /// Carries out the node's command to drain or stop this shard. Commands arrive through shared state instead of as
    /// messages, so a full inbox cannot lose one.
    fn enter_phase(&mut self, ordered: ShardPhase) {
        if ordered <= self.driver.phase() {
            return;
        }
        match ordered {
            ShardPhase::Serving => {}
            ShardPhase::Draining => self.driver.drain(),
            ShardPhase::Stopping => self.driver.stop(),
        }
        self.report();
    }

    fn sweep(&mut self) {
        let now = self.now.instant;
        self.counters.handshakes_late += self.arrivals.sweep(now);
        self.sweep_clients();
    }

    /// Publishes a new status report of the shard, for other threads to read.
    pub(super) fn report(&mut self) {
        self.turn_meter.note(TurnWork::Report);
        let io = IoStatus {
            counters: self.total_counters(),
            links: self.peers.link_statuses(&self.driver),
            headroom: self.seconds.headroom(),
            script_troubles: self.scripts.troubles(self.now.instant),
        };
        self.reporter.report(self.now, &mut self.driver, &mut self.clients, io);
        self.ticks.watch.set_in_flight(self.unanswered());
    }

    /// The reactor's counters, completed with those that sockets and links keep.
    fn total_counters(&self) -> IoCounters {
        let mut counters = self.counters;
        counters.client_bytes_in = self.client_sockets.traffic.bytes_in.get();
        counters.client_bytes_out = self.client_sockets.traffic.bytes_out.get();
        counters.peer_bytes_in = self.peers.traffic.bytes_in.get();
        counters.peer_bytes_out = self.peers.traffic.bytes_out.get();
        counters.outbox_drops += self.driver.links().dropped();
        counters.link_reconnects = self.driver.links().states().map(|state| state.opened.saturating_sub(1)).sum();
        counters.peers_silent = self.driver.links().suspicions();
        counters.longest_turn = self.turn_meter.longest();
        counters.peers_lost = self.driver.links().losses();
        counters
    }

    /// Returns the number of client requests that are waiting for an answer from this shard or another one.
    fn unanswered(&self) -> usize {
        self.clients.calls().max(self.driver.unanswered())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_shard_does_not_count_as_stalled() {
        let mut ticks = TickSchedule::default();
        let start = Instant(1);
        assert!(!ticks.is_late(start + STALL * 2), "there was no tick before");
        for idle_time in [Duration::ZERO, IDLE_BEAT_INTERVAL] {
            ticks.plan(start, idle_time);
            let due = start + idle_time.max(TICK_INTERVAL);
            assert!(!ticks.is_late(due + TICK_INTERVAL), "idle for {idle_time:?}");
            assert!(ticks.is_late(due + STALL + TICK_INTERVAL), "idle for {idle_time:?}");
        }
    }
}
