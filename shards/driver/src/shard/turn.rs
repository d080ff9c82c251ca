//! The steps of a turn of the event loop, and the shutdown. The [parent module](super) has the invariants.

use rondo_protocol::effect::RequestTimings;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::{ClientRequest, Event};
use rondo_storage::StoreRequest;

use super::Shard;
use super::own_copies::FromMemory;
use crate::admission::limits::EXPIRY_INTERVAL;
use crate::disk::DiskLook;
use crate::limits::IDLE_TICK_INTERVAL;
use crate::output::{Output, Outputs};
use crate::phase::ShardPhase;

impl Shard {
    /// Passes an event to the core and performs the resulting effects.
    pub fn handle(&mut self, now: Now, event: Event, out: &mut Outputs) {
        self.send_to_core(now, event);
        self.perform_all(now, out);
    }

    /// Handles a client request: answers it from memory, passes it to the core, or lets it wait for admission.
    pub fn handle_request(&mut self, now: Now, request: ClientRequest, out: &mut Outputs) {
        self.steps += 1;
        let own = match self.read_own_copy(now, &request) {
            FromMemory::Reply(reply) => {
                let timings = RequestTimings::at_once(now.instant);
                return out.push(Output::Reply { origin: request.origin, reply, timings });
            }
            FromMemory::Copy(own) => Some(own),
            FromMemory::Nothing => None,
        };
        if self.admission.try_start(&request, now.instant) {
            self.core.request(now, request, own, &mut self.effects);
            self.perform_all(now, out);
        } else {
            self.admission.enqueue(request, now.instant, out);
        }
    }

    /// Starts the requests that have waited for admission, as far as the limit has room.
    #[inline(never)]
    fn start_admitted(&mut self, now: Now, out: &mut Outputs) {
        while let Some(request) = self.admission.next(now.instant, out) {
            let own = match self.read_own_copy(now, &request) {
                FromMemory::Copy(own) => Some(own),
                FromMemory::Reply(_) | FromMemory::Nothing => None,
            };
            self.core.request(now, request, own, &mut self.effects);
            self.perform_all(now, out);
        }
    }

    /// Runs timeouts and periodic work. Call it every few milliseconds or at [`Shard::next_tick`], and call
    /// [`Shard::end_turn`] afterwards.
    pub fn tick(&mut self, now: Now, look: DiskLook, out: &mut Outputs) {
        self.floor.begin(now, self.core.latest_time());
        self.disk.take_look(now, look);
        self.core.set_below_reserve(self.disk.is_below_reserve());
        self.disk.log_move_pause(self.index, self.core.is_move_paused());
        self.look_at_disk(now, out);
        self.reserve_for_checkpoints(now);
        if !self.log.is_sealing() && self.core.is_future_search_due(now) {
            self.core.handle_deadline(now, &mut self.effects);
            self.perform_all(now, out);
        }
        self.wake(now, out);
        self.admission.tick(now, out);
        self.core.announce_stop(now, &mut self.effects);
        if self.peers.look_if_due(now.instant) {
            self.inform_partners(now);
            self.perform_all(now, out);
            self.look_at_members(now, out);
        }
        self.save_suspected_range(false);
        let Shard { phase, core, store, store_thread, .. } = self;
        store_thread.refresh_filter(*phase, store, out);
        if *phase == ShardPhase::Serving && store_thread.trouble().is_none() {
            self.maintenance.measure_if_due(now.instant, self.throttle.limits_rate(), out);
            self.cache_checks.sample_if_due(now.instant, store);
        }
        self.cursor_saver.save_if_due(now.instant, core, store_thread);
        self.bound_saver.save_if_due(now.instant, core, store_thread);
        self.sibling_keys.save(now.instant, false, core.view(), store_thread);
        self.catalogue.tick(
            now,
            *phase,
            self.background.is_in_debt(now.instant),
            (store, core.foreign_keys()),
            store_thread,
        );
        self.delete_flush.flush_if_due(now.instant, core.keyspaces_removed(), self.checkpoint.finished_at(), store);
        if !core.view().dropped.is_empty()
            && core.is_settled()
            && let Some(job) = self.drop_marking.proceed(&core.view().dropped, store)
        {
            store_thread.run(job);
        }
    }

    /// Runs the timeouts that are due, without the periodic work of a tick. Call it at [`Shard::next_wake`].
    pub fn wake(&mut self, now: Now, out: &mut Outputs) {
        if !self.log.is_sealing() && self.core.next_deadline().is_some_and(|deadline| deadline <= now.instant) {
            self.core.handle_deadline(now, &mut self.effects);
            self.perform_all(now, out);
        }
    }

    /// When a request must be woken next. A hedge is due within milliseconds, so it cannot wait for a tick.
    #[inline]
    pub fn next_wake(&self) -> Option<Instant> {
        self.core.next_wake().filter(|_| !self.log.is_sealing())
    }

    /// When the next [`Shard::tick`] is due if no event comes first.
    pub fn next_tick(&self, now: Now) -> Instant {
        let deadline = self.core.next_deadline().filter(|_| !self.log.is_sealing());
        let writes = self.throttle.batch_waits_until(now.instant, self.phase, &self.store, &self.checkpoint);
        let wanted = deadline.into_iter().chain(self.disk.next_look(now)).chain(writes).chain(self.peers.next_look());
        let longest = if self.admission.has_waiting() { EXPIRY_INTERVAL } else { IDLE_TICK_INTERVAL };
        wanted.fold(now.instant + longest, Instant::min)
    }

    /// Ends an iteration of the event loop. Emits the work collected during the iteration: operations on the log,
    /// requests to the store, and background jobs.
    pub fn end_turn(&mut self, now: Now, out: &mut Outputs) {
        self.perform_all(now, out);
        self.notify_overload(now, out);
        if self.admission.has_waiting() {
            self.start_admitted(now, out);
        }
        debug_assert!(
            self.core.in_flight() != 0 || !self.admission.has_started_requests(),
            "invariant 3 of admission control: a request has ended without a reply"
        );
        self.begin_gets(now, out);
        self.cold_reads.flush(out);
        self.cache_checks.flush(out);
        self.bulk.flush(&mut self.store, out);
        self.relieve_disk(now);
        self.begin_checkpoint_if_due(now, out);
        self.jobs.begin(self.store.wounds());
        self.store_thread.flush(out);
        self.begin_log_task(now, out);
        if self.log.take_stop() && !self.store_thread.has_ended() {
            out.push(Output::Store(StoreRequest::Stop));
        }
    }

    /// Tells the protocol core when overload begins or ends. The core refuses writes while the log or a memtable flush
    /// cannot keep up.
    fn notify_overload(&mut self, now: Now, out: &mut Outputs) {
        let is_overloaded = self.store.is_overloaded();
        if is_overloaded != self.has_told_overload {
            self.has_told_overload = is_overloaded;
            self.handle(now, Event::OverloadChanged { is_overloaded }, out);
        }
    }

    /// Refuses new client requests; those in progress continue.
    pub fn drain(&mut self) {
        self.core.stop();
        self.admission.open();
        self.phase = self.phase.max(ShardPhase::Draining);
    }

    /// Starts the shutdown: the shard makes all records durable and then ends. See [`Shard::ended`].
    pub fn stop(&mut self) {
        self.drain();
        self.save_suspected_range(true);
        self.cursor_saver.save(&self.core, &mut self.store_thread);
        self.bound_saver.save(&self.core, &mut self.store_thread);
        self.sibling_keys.save(self.peers.looked_at(), true, self.core.view(), &mut self.store_thread);
        self.phase = ShardPhase::Stopping;
    }

    /// Returns whether the shard has stopped cleanly, or `None` if it has not finished stopping. A stop is clean if all
    /// log records are durable and no data was lost. Only then may the restarted node reuse its incarnation number,
    /// which is part of its version IDs.
    pub fn ended(&self) -> Option<bool> {
        let is_durable = self.log.ended().filter(|_| self.store_thread.has_ended())?;
        Some(is_durable && self.core.may_keep_actor())
    }
}
