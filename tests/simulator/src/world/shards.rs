//! Delivers events to shards and schedules the effects of their outputs.

use core::time::Duration;

use rondo_driver::clients::Destination;
use rondo_driver::{Outputs, Shard as Driver};
use rondo_protocol::Event;
use rondo_protocol::causality::ActorId;
use rondo_protocol::node::{PeerShard, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_storage::DeviceOperation;

use super::{Occurrence, ShardLife, World};
use crate::checkers::limits;
use crate::fault::{FaultKind, Seat};
use crate::handover::Handover;
use crate::history::Key;
use crate::node::NodeState;
use crate::shard::{Output, SimShard};
use crate::shard_event::ShardEvent;

/// The minimum time between ticks, so that a shard with an unchanged deadline does not loop at the same instant.
const TICK_GAP: Duration = Duration::from_millis(1);
/// The time between two ticks of a real shard that has requests.
const TICK_INTERVAL: Duration = Duration::from_millis(5);
/// The delay of each tick on a core without spare time. Its mean is above the budget's target at one tick in 100 ms.
const FULL_CORE_WAIT: Duration = Duration::from_millis(20);
/// The minimum interval at which a shard sends its state to the first shard of its node.
const PART_INTERVAL: Duration = Duration::from_millis(200);

impl World {
    /// Delivers an event to a shard. Drops it if that life has ended, and queues it while the core is stalled.
    pub(super) fn at_shard(&mut self, of: ShardLife, event: ShardEvent) {
        let node = &self.nodes[of.seat.0];
        if node.life != of.life || node.is_down() {
            return;
        }
        if let Some(until) = event.handover().and_then(|handover| self.lagged_until(of.seat, handover)) {
            return self.schedule.at(until, Occurrence::Shard(of, event));
        }
        let (node, place) = (&self.nodes[of.seat.0], usize::from(of.shard.0));
        let free_at = node.stalled[place];
        let queued = !node.waiting[place].is_empty();
        if free_at > self.now() || queued {
            self.coverage.met(FaultKind::Stall);
            self.nodes[of.seat.0].waiting[place].push_back(event);
            if !queued {
                self.schedule.at(free_at, Occurrence::Resume(of));
            }
            return;
        }
        self.do_at_shard(of, event);
    }

    /// Resumes a stalled core and handles its queued events in order.
    pub(super) fn resume(&mut self, of: ShardLife) {
        let node = &mut self.nodes[of.seat.0];
        let place = usize::from(of.shard.0);
        if node.life != of.life {
            return;
        }
        if node.stalled[place] > self.schedule.now() {
            return self.schedule.at(node.stalled[place], Occurrence::Resume(of));
        }
        // With costs, each event makes the core busy again.
        if self.profile.has_costs {
            let Some(event) = node.waiting[place].pop_front() else { return };
            let has_more = !node.waiting[place].is_empty();
            self.do_at_shard(of, event);
            if has_more {
                self.schedule.at(self.nodes[of.seat.0].stalled[place], Occurrence::Resume(of));
            }
            return;
        }
        for event in core::mem::take(&mut node.waiting[place]) {
            self.do_at_shard(of, event);
        }
    }

    fn do_at_shard(&mut self, of: ShardLife, event: ShardEvent) {
        match event {
            ShardEvent::Disk(operation) => self.disk_ended(of, operation),
            ShardEvent::Call(end, word) => self.on_message(of, end, word),
            ShardEvent::Client(connection) => self.serve(of, connection),
            ShardEvent::Reply(origin, reply, timings) => {
                self.act(of, "reply", |shard, now, output| shard.answer_client(now, (origin, reply, timings), output));
            }
            ShardEvent::Redis(event) => self.serve_redis(of, event),
            ShardEvent::StateDurable => self.on_state_durable(of),
            ShardEvent::PeerAdmitted(from, told) => {
                self.drive(of, "told", |driver, now, out| driver.on_topology(now, from, *told, out));
            }
            ShardEvent::Part(from, part) => {
                self.act(of, "part", |shard, now, _| shard.driver.on_shard_state(now, from, *part));
            }
            ShardEvent::QuotaUse(used) => self.share_quotas(of, *used),
            ShardEvent::QuotaShares(shares) => {
                self.act(of, "shares", |shard, now, _| shard.clients.set_shares(*shares, now.instant));
            }
            ShardEvent::View(epoch) => {
                let (view, shards) = (self.cluster.view(of.seat, epoch), self.cluster.shards(of.seat));
                self.coverage.met(FaultKind::NewView);
                self.act(of, "view", |shard, now, output| {
                    shard.turn(now, output, |driver, now, out| driver.adopt(now, &view, out));
                    shard.clients.set_users(shard.driver.view(), now.instant);
                    shard.clients.set_layout(view.ring.bits(), shards);
                });
            }
            ShardEvent::Request(request) => {
                self.drive(of, "request", |driver, now, out| driver.handle_request(now, request, out));
            }
            ShardEvent::Changes(request) => {
                self.drive(of, "changes", |driver, now, out| driver.handle(now, Event::Changes(request), out));
            }
            ShardEvent::SiteRequest(number, request) => self.serve_site(of, number, *request),
            ShardEvent::SiteTask(number, task) => self.run_site_task(of, number, task),
            ShardEvent::StoreStep => {
                let planned = &mut self.nodes[of.seat.0].store_steps[usize::from(of.shard.0)];
                // A large store is seldom idle, so a superseded step would schedule further steps without end.
                if self.profile.page.is_some() && planned.is_none_or(|planned| self.schedule.now() < planned) {
                    return;
                }
                *planned = None;
                let cost = self.store_cost;
                self.act(of, "store", |shard, now, output| shard.store_step(cost, now, output));
                self.plan_compaction(of);
            }
            ShardEvent::StoreTask => {
                let shard = self.nodes[of.seat.0].shards_mut().get_mut(usize::from(of.shard.0));
                shard.into_iter().for_each(SimShard::run_store_task);
                match self.lagged_until(of.seat, Handover::Flushed) {
                    Some(until) => {
                        self.schedule.at(until, Occurrence::Shard(of, ShardEvent::StoreTaskDone));
                        self.plan_compaction(of);
                    }
                    None => self.do_at_shard(of, ShardEvent::StoreTaskDone),
                }
            }
            ShardEvent::StoreTaskDone => {
                self.act(of, "store-task", SimShard::end_store_task);
                self.plan_compaction(of);
            }
            ShardEvent::Read(id, pages) => self.read_ended(of, id, pages),
            ShardEvent::Compact => self.compact(of),
            ShardEvent::Tick => self.tick(of),
        }
    }

    /// Calls `action` on a shard's driver and schedules the effects.
    pub(crate) fn drive(&mut self, of: ShardLife, what: &str, action: impl FnOnce(&mut Driver, Now, &mut Outputs)) {
        self.act(of, what, |shard, now, output| shard.turn(now, output, action));
    }

    /// Calls `action` on a shard and schedules the effects.
    pub(crate) fn act(&mut self, of: ShardLife, what: &str, action: impl FnOnce(&mut SimShard, Now, &mut Output)) {
        let node = &mut self.nodes[of.seat.0];
        let now = node.now(self.schedule.now());
        let Some(shard) = node.shards_mut().get_mut(usize::from(of.shard.0)) else { return };
        let (mut output, before) = (Output::default(), shard.core().actor());
        action(shard, now, &mut output);
        if let Some(hardware) = self.hardware.get(of.seat.0) {
            let busy_until = &mut node.stalled[usize::from(of.shard.0)];
            let time = hardware.event_time(&output, *busy_until < self.schedule.now());
            *busy_until = (*busy_until).max(self.schedule.now()) + time;
        }
        let counts = [
            of.seat.0 as u64,
            u64::from(of.shard.0),
            output.words.len() as u64,
            output.replies.len() as u64,
            output.appended.len() as u64,
        ];
        self.trace.note(self.schedule.now(), what, &counts, || {
            format!("{}/{}: {} sends, {} replies, {} appends", of.seat, of.shard.0, counts[2], counts[3], counts[4])
        });
        self.coverage.deletes_on_full += output.deletes_on_full;
        self.coverage.sends_delayed += output.sends_delayed;
        self.coverage.size.read_time += output.read_time;
        self.carry_out(of, before, output);
        self.plan_disk(of);
        self.plan_tick(of);
        self.plan_store(of);
        let shard = &self.nodes[of.seat.0].shards().get(usize::from(of.shard.0));
        if let Some(Err(violation)) = shard.map(limits::check) {
            self.broken(violation.checker, violation.what);
        }
        self.check_replica(of);
        self.spring_traps(of.seat);
    }

    /// Performs a shard's outputs. `before` is its actor at the start of the turn, which may have changed since.
    fn carry_out(&mut self, of: ShardLife, before: ActorId, mut output: Output) {
        if self.profile.site.is_some() {
            self.post_site_mail(&mut output);
        }
        if let Some(what) = output.broken {
            self.broken("storage", what);
        }
        let place = self.place(of);
        let shard = self.nodes[of.seat.0].shards().get(usize::from(of.shard.0));
        let actors = [before, shard.map_or(before, |shard| shard.core().actor())];
        for (key, object) in &output.appended {
            let Some(key) = Key::of(key).filter(|_| !self.profile.retimes) else { continue };
            self.trace.note(self.schedule.now(), "append", &[object.digest()], || {
                let dots: Vec<_> = object.siblings().map(|sibling| sibling.dot).collect();
                format!("{}/{} {key} {dots:?}", of.seat, of.shard.0)
            });
            if let Err(violation) = self.dots.observe(&self.history, self.schedule.now(), place, &actors, key, object) {
                self.broken(violation.checker, violation.what);
            }
        }
        // The checks read the store, which is too slow for a run with thousands of keys.
        if !self.profile.has_costs {
            output.shortcuts.into_iter().for_each(|shortcut| self.check_shortcut(of, shortcut));
        }
        output.reads.into_iter().for_each(|(id, pages)| self.plan_read(of, id, pages));
        if let Some(durable_state) = output.keep {
            self.keep(of, *durable_state);
        }
        output.adopted.iter().for_each(|topology| self.adopt(of, topology));
        for word in output.words {
            self.call(of, word);
        }
        for request in output.requests {
            let owner = self.cluster.owning_shard(of.seat, request.request.key());
            let time = if owner == of.shard { Duration::ZERO } else { self.mesh_time() };
            self.schedule
                .after(time, Occurrence::Shard(ShardLife { shard: owner, ..of }, ShardEvent::Request(request)));
        }
        output.changes.into_iter().for_each(|(origin, outcome)| self.answer_changes(of.seat, origin, outcome));
        for (origin, reply, timings) in output.replies {
            if self.answer_list(origin, &reply)
                || self.answer_register(origin, &reply)
                || self.answer_watcher(of.seat, origin, &reply)
                || self.answer_visit(origin, &reply)
            {
                continue;
            }
            let home = Destination::from_origin(origin).home;
            let time = if home == of.shard { Duration::ZERO } else { self.mesh_time() };
            self.schedule.after(
                time,
                Occurrence::Shard(ShardLife { shard: home, ..of }, ShardEvent::Reply(origin, reply, timings)),
            );
        }
        for (client, bytes) in output.told {
            if !self.reply_to_redis_client(of, client, &bytes) {
                self.send_to_client(of, client, bytes);
            }
        }
        self.plan_redis_work(of, output.scripts);
    }

    fn disk_ended(&mut self, of: ShardLife, operation: u64) {
        let node = &mut self.nodes[of.seat.0];
        if !node.disks[usize::from(of.shard.0)].complete(operation) {
            return;
        }
        match &node.state {
            NodeState::Recovering { .. } => self.recovery_goes_on(of),
            NodeState::Serving { .. } => self.act(of, "disk", SimShard::go_on),
            NodeState::Down => {}
        }
    }

    fn tick(&mut self, of: ShardLife) {
        let now = self.now();
        let planned = &mut self.nodes[of.seat.0].ticks[usize::from(of.shard.0)];
        // Ignore a stale tick event that an earlier tick has superseded.
        if let Some(planned) = planned.take_if(|planned| *planned <= now) {
            // With large stores every core counts as full, so all work must end at the floor of the CPU budget.
            let delay = if self.profile.page.is_some() { FULL_CORE_WAIT } else { now - planned };
            self.act(of, "tick", |shard, now, output| {
                shard.driver.note_timer(TICK_INTERVAL, delay);
                shard.tick(now, output);
            });
            self.send_shard_state(of);
            self.report_quota_use(of);
        }
    }

    /// Periodically sends a shard's state to the first shard of its node.
    fn send_shard_state(&mut self, of: ShardLife) {
        let now = self.now();
        let node = &mut self.nodes[of.seat.0];
        let (place, clock) = (usize::from(of.shard.0), node.now(now));
        if place == 0 || now - node.parts_told[place] < PART_INTERVAL {
            return;
        }
        node.parts_told[place] = now;
        if let Some(part) = node.shards().get(place).map(|shard| Box::new(shard.driver.part(clock))) {
            let time = self.mesh_time();
            let to = ShardLife { shard: ShardIndex(0), ..of };
            self.schedule.after(time, Occurrence::Shard(to, ShardEvent::Part(of.shard, part)));
        }
    }

    /// Schedules the completion of the disk operations that a shard has started.
    pub(super) fn plan_disk(&mut self, of: ShardLife) {
        let disk = &self.nodes[of.seat.0].disks[usize::from(of.shard.0)];
        for (operation, time) in disk.take_begun() {
            let time = self.device_time(of, DeviceOperation::LogSync).unwrap_or(time);
            self.schedule.after(time, Occurrence::Shard(of, ShardEvent::Disk(operation)));
        }
    }

    /// Queues a read or a log operation at the node's device, and returns its duration. `None` without costs.
    pub(super) fn device_time(&mut self, of: ShardLife, operation: DeviceOperation) -> Option<Duration> {
        Some(self.hardware.get_mut(of.seat.0)?.operation_time(operation, self.schedule.now(), &mut self.random))
    }

    /// Does one piece of a node's background work, and schedules the next one unless the work ends by then.
    pub(super) fn work_in_background(&mut self, seat: Seat, until: Instant) {
        let next = self.now() + self.hardware[seat.0].piece_time(self.schedule.now(), &mut self.random);
        if next < until {
            self.schedule.at(next, Occurrence::Background(seat, until));
        }
    }

    fn plan_tick(&mut self, of: ShardLife) {
        let now = self.now();
        let node = &mut self.nodes[of.seat.0];
        let clock = node.now(now);
        let next = node.shards().get(usize::from(of.shard.0)).map(|shard| shard.driver.next_tick(clock));
        next.into_iter().for_each(|next| self.tick_at(of, now + (next - clock.instant).max(TICK_GAP)));
    }

    /// Schedules a tick at `next`, unless an earlier one is scheduled.
    pub(super) fn tick_at(&mut self, of: ShardLife, next: Instant) {
        let planned = &mut self.nodes[of.seat.0].ticks[usize::from(of.shard.0)];
        if planned.is_none_or(|planned: Instant| next < planned) {
            *planned = Some(next);
            self.schedule.at(next, Occurrence::Shard(of, ShardEvent::Tick));
        }
    }

    /// Schedules the store worker's next step and the completion of its flush task.
    fn plan_store(&mut self, of: ShardLife) {
        let now = self.now();
        let (quickest, slowest) = self.profile.disk.latency;
        let (node, place) = (&mut self.nodes[of.seat.0], usize::from(of.shard.0));
        let time = self.random.time(quickest, slowest) * node.sorted[place].directory().slowness();
        let clock = node.now(now);
        let Some(shard) = node.shards_mut().get_mut(place) else { return };
        if shard.take_store_task() {
            self.schedule.after(time, Occurrence::Shard(of, ShardEvent::StoreTask));
        }
        let Some(wait) = shard.next_store_step(clock) else { return };
        let next = now + wait + time;
        let planned = &mut node.store_steps[place];
        if planned.is_none_or(|planned| next < planned) {
            *planned = Some(next);
            self.schedule.at(next, Occurrence::Shard(of, ShardEvent::StoreStep));
        }
    }

    /// A random latency for a message between two cores of a node.
    pub(super) fn mesh_time(&mut self) -> Duration {
        self.random.time(Duration::from_micros(1), Duration::from_micros(300))
    }

    /// The node id and shard index by which peers know a shard.
    pub(super) fn place(&self, of: ShardLife) -> PeerShard {
        PeerShard { node: self.cluster.id(of.seat), shard: of.shard }
    }

    /// All shards of a node in its current life.
    pub(crate) fn lives(&self, seat: Seat) -> Vec<ShardLife> {
        let node = &self.nodes[seat.0];
        let shards = 0..node.shards.get();
        shards.map(|shard| ShardLife { seat, life: node.life, shard: ShardIndex(shard) }).collect()
    }
}
