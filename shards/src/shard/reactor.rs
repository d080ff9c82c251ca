//! The event loop of one shard. The driver makes all decisions; this loop only performs the actions that the driver
//! outputs.
//!
//! A *turn* is one pass of the loop, in which all tasks that have input, such as those of ready sockets, run one after
//! the other. Each input (bytes from a socket, a batch from another shard, a result of a log write) is passed to the
//! driver, and each output is performed immediately. At the end of the turn, the buffered output is flushed: one send
//! per client, one send per peer, one batch per other shard and one batch for the log.
//!
//! Tasks borrow the reactor only for the duration of a call, never across an `await`.
//!
//! The reactor routes between parts, each of which owns the state of one job. Only this folder and [`crate::net`] use
//! its fields. Other threads call its methods, mainly those in `commands.rs`.

use core::any::Any;
use core::cell::RefCell;
use core::panic::AssertUnwindSafe;
use core::time::Duration;
use std::panic::{catch_unwind, resume_unwind};
use std::rc::Rc;
use std::sync::Arc;

use flume::Sender;
use rondo_driver::admission::limits::COST_BYTES;
use rondo_driver::background::TurnCpu;
use rondo_driver::calls::CallAnswer;
use rondo_driver::clients::{Clients, Destination, ScriptCall, busy};
use rondo_driver::{HousekeepingTask, LogTask, Output, Outputs, ReadId, WriterTask};
use rondo_protocol::ClientRequest;
use rondo_protocol::Event;
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Now;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::standby::{StandbyOutcome, StandbyReply, StandbyRequest};
use rondo_protocol::ticket::Origin;
use rondo_storage::{FETCHED_TOGETHER_MAX, ShardThrottle, StoreRequest, StoreThread};

use crate::limits::TURN_AGE_MAX;
use crate::net::{Arrivals, ClientSockets, Peers};
use crate::node::call_queue::IncomingCall;
use crate::node::local_node::LocalNode;
use crate::node::scripts::{RefusedScript, ScriptThread};
use crate::node::topology::TopologyTask;
use crate::runtime::{DeviceReader, DeviceTimes};
use crate::shard::cache_limit::CacheLimit;
use crate::shard::connection_limit::ConnectionLimit;
use crate::shard::free_space::FreeSpace;
use crate::shard::maintenance::Maintenance;
use crate::shard::mesh::{Mesh, MeshReply};
use crate::shard::seconds::Seconds;
use crate::shard::task_slot::TaskSlot;
use crate::shard::tick::Ticks;
use crate::shard::turn::Turn;
use crate::shard::turn_meter::{TurnMeter, TurnWork};
use crate::shard::waiting_threads::{WaitingThreads, is_of_thread};
use crate::shard::wake_timer::WakeTimer;
use crate::status::counters::IoCounters;
use crate::status::reporter::Reporter;
use crate::status::watch::ShardWatch;

/// The state of one shard's event loop.
#[derive(Debug)]
pub(crate) struct Reactor {
    pub(crate) index: ShardIndex,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) turn: Turn,
    pub(super) turn_meter: TurnMeter,
    /// The time at which the current turn started.
    pub(crate) now: Now,

    pub(crate) driver: rondo_driver::Shard,
    /// True during a call into the driver. A panic during such a call terminates the whole shard, instead of just
    /// closing one connection.
    is_inside_core: bool,
    outputs: Outputs,
    /// Requests collected by [`Reactor::gather`], to be handled as one batch.
    gathered: Vec<ClientRequest>,

    store_thread: StoreThread,
    pub(super) device_reader: DeviceReader<ReadId>,
    throttle: ShardThrottle,
    pub(super) maintenance: Maintenance,
    pub(super) log_task: TaskSlot<WriterTask>,
    pub(super) housekeeping_task: TaskSlot<HousekeepingTask>,

    pub(crate) mesh: Mesh,
    /// Reusable buffer for the requests that a full inbox has refused.
    refused: Vec<ClientRequest>,
    pub(crate) arrivals: Arrivals,
    /// The protocol state of the client connections; `client_sockets` holds their sockets.
    pub(crate) clients: Clients,
    pub(crate) client_sockets: ClientSockets,
    pub(super) connection_limit: ConnectionLimit,
    pub(crate) peers: Peers,

    pub(super) scripts: ScriptThread,
    pub(super) waiting_threads: WaitingThreads,
    topology_thread: Sender<TopologyTask>,

    pub(super) ticks: Ticks,
    pub(super) wake_timer: WakeTimer,
    pub(crate) counters: IoCounters,
    pub(super) seconds: Seconds,
    pub(super) reporter: Reporter,
}

/// The handles that connect a shard's reactor to the rest of its node.
#[derive(Debug)]
pub(crate) struct ReactorParts {
    pub(crate) index: ShardIndex,
    pub(crate) log_times: Arc<DeviceTimes>,
    pub(crate) local: Arc<LocalNode>,
    /// The shared status of every shard of the node.
    pub(crate) watches: Vec<Arc<ShardWatch>>,
    pub(crate) mesh: Mesh,
    pub(crate) tasks: Sender<TopologyTask>,
    pub(crate) space: Arc<FreeSpace>,
    pub(crate) throttle: ShardThrottle,
    pub(crate) cache_limit: CacheLimit,
    pub(crate) scripts: ScriptThread,
}

/// The reactor, shared by the tasks of its executor.
#[derive(Clone, Debug)]
pub(crate) struct SharedReactor(Rc<RefCell<Reactor>>);

impl SharedReactor {
    /// Calls `call` with the reactor. `call` must not spawn a task that also borrows the reactor, because a new task is
    /// polled immediately, while the reactor is still borrowed.
    pub(crate) fn with<R>(&self, call: impl FnOnce(&mut Reactor) -> R) -> R {
        call(&mut self.0.borrow_mut())
    }

    /// Runs `call` to handle an input within the current turn, starting a new turn if none is in progress.
    pub(crate) fn turn<R>(&self, work: TurnWork, call: impl FnOnce(&mut Reactor) -> R) -> R {
        self.with(|shard| {
            shard.begin_turn(work);
            let outcome = call(shard);
            shard.end_turn_if_full();
            outcome
        })
    }

    /// Like [`SharedReactor::with`], but returns `None` if `call` panics. A panic inside the protocol state machine or
    /// the store still terminates the shard, because their state is unknown afterwards.
    pub(crate) fn guarded<R>(&self, call: impl FnOnce(&mut Reactor) -> R) -> Option<R> {
        catch_unwind(AssertUnwindSafe(|| self.with(call))).map_err(|panic| self.survive(panic)).ok()
    }

    fn survive(&self, panic: Box<dyn Any + Send>) {
        if self.with(|reactor| reactor.is_inside_core) {
            resume_unwind(panic);
        }
        self.with(|reactor| reactor.counters.panics += 1);
    }
}

/// The task that ends each turn and flushes its output. It is woken when a turn begins. Tasks run in the order in which
/// they were woken, so it runs after all tasks that had input at that moment.
pub(crate) async fn turn_loop(reactor: SharedReactor) {
    let notify = reactor.with(|reactor| reactor.turn.signal());
    loop {
        notify.wait().await;
        reactor.guarded(|reactor| {
            if reactor.turn.is_open() {
                reactor.end_turn();
            }
        });
    }
}

impl Reactor {
    /// Builds the reactor. Must be called inside the shard's executor.
    pub(crate) fn assemble(
        parts: ReactorParts,
        mut driver: rondo_driver::Shard,
        store_thread: StoreThread,
        maintenance: Maintenance,
    ) -> SharedReactor {
        driver.await_sites();
        let mut clients = Clients::new(parts.index, parts.local.descriptors.connections_max());
        *clients.node_facts() = parts.local.redis_facts();
        let connection_limit = ConnectionLimit::new(parts.index, &parts.local, &mut clients);
        clients.set_keyspaces(&driver.view().keyspaces, parts.local.clock.instant());
        clients.set_layout(driver.view().ring.bits(), parts.local.shards);
        clients.set_users(driver.view(), parts.local.clock.instant());
        clients.set_slow_after(parts.local.tuning.slow_after);
        let device_reader = DeviceReader::new(&format!("read-{}", parts.index.0))
            .unwrap_or_else(|error| panic!("the shard cannot read from its disk: {error}"));
        let watch = Arc::clone(&parts.watches[usize::from(parts.index.0)]);
        SharedReactor(Rc::new(RefCell::new(Reactor {
            index: parts.index,
            local: Arc::clone(&parts.local),
            turn: Turn::default(),
            turn_meter: TurnMeter::default(),
            now: parts.local.clock.now(),
            driver,
            is_inside_core: false,
            outputs: Outputs::new(),
            gathered: Vec::new(),
            store_thread,
            device_reader,
            throttle: parts.throttle,
            maintenance,
            log_task: TaskSlot::empty(),
            housekeeping_task: TaskSlot::empty(),
            mesh: parts.mesh,
            refused: Vec::new(),
            arrivals: Arrivals::default(),
            clients,
            client_sockets: ClientSockets::default(),
            peers: Peers::default(),
            scripts: parts.scripts,
            waiting_threads: WaitingThreads::default(),
            topology_thread: parts.tasks,
            ticks: Ticks::new(watch, parts.space, parts.cache_limit),
            wake_timer: WakeTimer::default(),
            counters: IoCounters::default(),
            connection_limit,
            seconds: Seconds::new(parts.index, parts.log_times, parts.local.tuning.slow_after),
            reporter: Reporter::new(parts.index, parts.local, parts.watches),
        })))
    }

    /// Starts a turn, unless one is in progress. Must be called before each input is handled.
    pub(crate) fn begin_turn(&mut self, work: TurnWork) {
        if !self.turn.is_open() {
            self.now = self.local.clock.now();
            self.turn.open();
            self.turn_meter.begin();
        }
        self.turn_meter.note(work);
        // Woken last, so that a tick delays no reply of this turn.
        self.ticks.end_rest();
    }

    /// Ends the current turn early if the turn has accumulated too much input or output. Must be called after each
    /// input.
    ///
    /// A longer turn would not make batching more efficient, and would delay the replies to the clients served first.
    /// It could also overflow a peer's send buffer, in which case messages are dropped.
    pub(crate) fn end_turn_if_full(&mut self) {
        if self.turn.is_full() || self.clients.has_much_to_send() || self.peers.has_much_to_send() {
            self.end_turn();
        }
    }

    /// Ends a turn in which the shard has stalled. A message that arrived during the stall is later than the time of that
    /// turn, so this node's clock would seem to be behind.
    pub(crate) fn end_turn_if_old(&mut self) {
        if self.turn.is_open() && self.now.instant + TURN_AGE_MAX < self.local.clock.instant() {
            self.end_turn();
        }
    }

    /// Ends the current turn, and sends all output that it has buffered.
    pub(crate) fn end_turn(&mut self) {
        self.turn.close();
        self.process_postponed();
        let received_bytes = self.turn.reset_counts();
        self.drive(|driver, now, out| driver.end_turn(now, out));
        self.device_reader.submit();
        self.flush_mesh();
        self.peers.flush_if_due(self.driver.store().has_pending());
        self.flush_clients();
        self.wake_timer.set(self.driver.next_wake());
        self.measure(received_bytes);
    }

    /// The shard of this node that owns a key.
    pub(crate) fn owner_of(&self, key: &ObjectKey) -> ShardIndex {
        self.driver.view().ring.bits().shard_at(key.token(), self.local.shards)
    }

    /// Runs `call` on the driver, and then performs the actions that the driver has requested.
    pub(crate) fn drive<T>(&mut self, call: impl FnOnce(&mut rondo_driver::Shard, Now, &mut Outputs) -> T) -> T {
        let mut outputs = core::mem::take(&mut self.outputs);
        self.is_inside_core = true;
        let outcome = call(&mut self.driver, self.now, &mut outputs);
        self.is_inside_core = false;
        for output in &outputs {
            if let Output::Reply { origin, .. } = output {
                self.clients.prefetch_call(*origin);
            }
        }
        outputs.drain(..).for_each(|output| self.perform(output));
        self.outputs = outputs;
        outcome
    }

    /// Passes the results of finished disk reads to the driver.
    pub(super) fn take_reads(&mut self) {
        let Reactor { device_reader, driver, now, outputs, is_inside_core, .. } = self;
        *is_inside_core = true;
        device_reader.completed(|id, pages| driver.read_done(*now, id, pages, outputs));
        // Call `drive` with an empty closure, only to carry out the actions that `read_done` has queued in `outputs`.
        self.drive(|_, _, _| ());
    }

    /// Passes an event to the driver.
    pub(crate) fn deliver(&mut self, event: Event) {
        self.drive(|driver, now, out| driver.handle(now, event, out));
    }

    pub(crate) fn serve_standby(&mut self, origin: Origin, request: StandbyRequest) {
        if let Some(reply) = self.drive(|driver, now, out| driver.serve_standby(now, origin, request, out)) {
            self.clients.answer_standby(origin, reply, self.now.instant);
        }
    }

    /// Adds a request for one of this shard's keys to a batch. The request can come from one of this shard's clients or
    /// from another shard. The caller must later call [`Reactor::admit_gathered`] to process the batch.
    #[inline]
    pub(crate) fn gather(&mut self, request: ClientRequest) {
        self.gathered.push(request);
        if self.gathered.len() == FETCHED_TOGETHER_MAX {
            self.admit_gathered();
        }
    }

    /// Passes the batch of requests collected by `gather` to the driver, after prefetching their data.
    pub(crate) fn admit_gathered(&mut self) {
        let mut requests = core::mem::take(&mut self.gathered);
        self.driver.prefetch_requests(&requests);
        self.drive(|driver, now, out| requests.drain(..).for_each(|request| driver.handle_request(now, request, out)));
        self.gathered = requests;
    }

    /// Sends the reply to a request through the shard that owns the client's connection.
    pub(crate) fn reply(&mut self, answer: MeshReply) {
        let home = Destination::from_origin(answer.0).home;
        if home == self.index {
            let (origin, reply, timings) = answer;
            self.clients.answer(origin, reply, timings, self.now.instant);
        } else {
            self.mesh.reply(home, answer);
        }
    }

    /// Passes a script to the interpreter thread, or answers it with the reason why that is impossible.
    pub(crate) fn interpret(&mut self, call: Box<ScriptCall>) {
        if let Err(RefusedScript { call, reply }) = self.scripts.submit(call) {
            self.finish_script(*call, reply);
        }
    }

    fn perform(&mut self, output: Output) {
        match output {
            Output::Reply { origin, reply, timings } => self.reply((origin, reply, timings)),
            Output::Changes { origin, outcome } => self.clients.answer_changes(origin, &outcome, self.now.instant),
            Output::KeyInspected { origin, outcome } => self.waiting_threads.on_key_inspected(origin, outcome),
            Output::Standby { origin, outcome } => match *outcome {
                StandbyOutcome::Pulled(outcome) if !is_of_thread(origin) => {
                    self.clients.answer_standby(origin, StandbyReply::Pulled(outcome), self.now.instant);
                }
                outcome => self.waiting_threads.on_standby_outcome(origin, outcome),
            },
            Output::Link(action) => self.perform_link(action),
            Output::Log(LogTask::Housekeeping(task)) => self.housekeeping_task.put(task),
            Output::Log(LogTask::Writer(task)) => self.log_task.put(task),
            Output::Read { id, pages } => self.read_pages(id, pages),
            Output::Store(request) => self.ask_store(request),
            Output::Measure => self.maintenance.measure_files(&self.store_thread),
            // The send result can be ignored, because the topology thread runs as long as the node does.
            Output::Keep(durable_state) => drop(self.topology_thread.send(TopologyTask::Keep(durable_state))),
            Output::Adopt(topology) => drop(self.topology_thread.send(TopologyTask::Adopt(topology))),
            Output::Decided { id, outcome } => self.waiting_threads.on_decided(id, outcome),
            Output::Call { caller, kind, body } => self.hand_on_call(IncomingCall { caller, kind, body }),
            Output::CallEnded { id, outcome } => self.waiting_threads.on_call_ended(id, outcome),
        }
    }

    /// Passes a received call to the admin service.
    fn hand_on_call(&mut self, call: IncomingCall) {
        let caller = call.caller;
        if !self.local.calls.try_push(call) {
            self.drive(|driver, now, out| driver.answer_call(now, caller, CallAnswer::BUSY, out));
        }
    }

    fn ask_store(&mut self, request: StoreRequest) {
        if let Err(request) = self.store_thread.ask(request) {
            self.driver.take_back(request);
        }
    }

    fn flush_mesh(&mut self) {
        let mut refused = core::mem::take(&mut self.refused);
        self.mesh.flush(&mut refused);
        self.counters.mesh_full += refused.len() as u64;
        let timings = RequestTimings::at_once(self.now.instant);
        refused.drain(..).for_each(|request| self.reply((request.origin, busy(), timings)));
        self.refused = refused;
    }

    fn measure(&mut self, received_bytes: usize) {
        let now = self.local.clock.instant();
        let wall = now - self.now.instant;
        let long = self.turn_meter.end(self.index, wall);
        self.counters.long_turns += u64::from(long.is_some());
        let (steps, cpu) = (self.clients.measure(now) + self.driver.take_steps(), long.unwrap_or(wall));
        self.seconds.on_turn(steps + (received_bytes / COST_BYTES) as u64, cpu);
        if self.driver.wants_limiters(self.now) {
            self.share_limiters(steps, cpu);
        }
    }

    #[inline(never)]
    fn share_limiters(&mut self, steps: u64, cpu: Duration) {
        let available = (self.local.cpu_quota() / f64::from(self.local.shards.get())).min(1.0);
        let turn = TurnCpu { background: self.seconds.beyond(steps, cpu), available };
        self.throttle.try_with(|limiters| self.driver.share_limiters(self.now, turn, limiters));
    }
}
