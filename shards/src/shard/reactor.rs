//! The event loop of one shard. The *driver*, the shard's I/O-free logic, makes all decisions; this loop only performs
//! the actions that the driver outputs.
//!
//! A *turn* is one pass of the loop, in which all tasks that have input, such as those of ready sockets, run one after
//! the other. Each input (bytes from a socket, a batch from another shard, a result of a log write) is passed to the
//! driver, and each output is performed immediately. At the end of the turn, the buffered output is flushed: one send
//! per client, one send per peer, one batch per other shard and one batch for the log.
//!
//! Tasks borrow the reactor (the loop's state) only for the duration of a call, never across an `await`.

use core::any::Any;
use core::cell::RefCell;
use core::panic::AssertUnwindSafe;
use std::panic::{catch_unwind, resume_unwind};
use std::rc::Rc;
use std::sync::Arc;

use flume::Sender;
use rondo_driver::calls::CallAnswer;
use rondo_driver::clients::{Clients, Destination, busy};
use rondo_driver::{HousekeepingTask, LogTask, Output, Outputs, ReadId, WriterTask};
use rondo_protocol::ClientRequest;
use rondo_protocol::Event;
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Now;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::standby::{StandbyOutcome, StandbyReply, StandbyRequest};
use rondo_protocol::ticket::Origin;
use rondo_storage::{FETCHED_TOGETHER_MAX, SharedDevice, StoreRequest, StoreThread};

use crate::config::Tuning;
use crate::limits::{LONG_TURN, PEER_UNSENT_BYTES_MAX, TURN_BYTES_MAX, TURN_REQUESTS_MAX};
use crate::net::{Arrivals, ClientSockets, Peers, Socket};
use crate::node::call_queue::IncomingCall;
use crate::node::local_node::LocalNode;
use crate::node::scripts::ScriptThread;
use crate::node::topology::TopologyTask;
use crate::runtime::{DeviceReader, DeviceTimes, Notify};
use crate::shard::cache_limit::CacheLimit;
use crate::shard::free_space::FreeSpace;
use crate::shard::load::Load;
use crate::shard::losses::Losses;
use crate::shard::maintenance::Maintenance;
use crate::shard::mesh::{Mesh, MeshReply};
use crate::shard::seconds::Seconds;
use crate::shard::tick::Ticks;
use crate::shard::waiting_threads::{CallOutcome, ChangeOutcome, KeyInspected, OF_THREAD, WaitingThreads};
use crate::shard::wake_timer::WakeTimer;
use crate::status::catch_up::CatchUp;
use crate::status::counters::IoCounters;
use crate::status::watch::ShardWatch;

/// The state of one shard's event loop: its driver (the I/O-free logic), connections, channels and counters.
#[derive(Debug)]
pub(crate) struct Reactor {
    pub(crate) index: ShardIndex,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) watch: Arc<ShardWatch>,
    /// The shared status of every shard of the node.
    pub(crate) watches: Vec<Arc<ShardWatch>>,
    pub(crate) driver: rondo_driver::Shard,
    pub(crate) store_thread: StoreThread,
    pub(super) device_reader: DeviceReader<ReadId>,
    device: SharedDevice,
    pub(crate) maintenance: Maintenance,
    pub(crate) mesh: Mesh,
    pub(crate) arrivals: Arrivals,
    /// The I/O-free state of the client connections; `client_sockets` holds their sockets.
    pub(crate) clients: Clients,
    pub(crate) client_sockets: ClientSockets,
    pub(crate) peers: Peers,
    pub(crate) counters: IoCounters,
    /// The time at which the current turn of the event loop started.
    pub(crate) now: Now,
    pub(crate) ticks: Ticks,
    pub(super) wake_timer: WakeTimer,
    is_in_turn: bool,
    /// Wakes the task `turn_loop`, which ends the current event-loop iteration and flushes the buffered output.
    turn_notify: Rc<Notify>,
    /// Bytes received in the current turn of the event loop.
    pub(crate) received: usize,
    /// The number of client requests started in the current turn of the event loop.
    pub(crate) begun: usize,
    pub(crate) space: Arc<FreeSpace>,
    pub(crate) cache_limit: CacheLimit,
    pub(crate) scripts: ScriptThread,
    pub(crate) catch_up: CatchUp,
    pub(crate) losses: Losses,
    pub(crate) load: Load,
    pub(crate) log_times: Arc<DeviceTimes>,
    pub(crate) seconds: Seconds,
    pub(crate) tuning: Tuning,
    /// Threads that wait for a key inspection, which reports what each replica stores for a key. The protocol's limit
    /// on concurrent operations bounds their number.
    pub(crate) inspections: WaitingThreads<KeyInspected>,
    pub(crate) standby_tasks: WaitingThreads<StandbyOutcome>,
    /// Threads that wait for the outcome of a topology change.
    pub(crate) changes: WaitingThreads<ChangeOutcome>,
    /// Threads that wait for the answer to a call to another node.
    pub(crate) calls: WaitingThreads<CallOutcome>,
    /// The channel to the thread that persists the topology.
    tasks: Sender<TopologyTask>,
    /// The next disk operation for the write-ahead log, such as writing a batch. `log_notify` wakes the task that
    /// performs it.
    pub(crate) log_task: Option<WriterTask>,
    pub(crate) log_notify: Rc<Notify>,
    /// The same for the log's housekeeper.
    pub(crate) housekeeping_task: Option<HousekeepingTask>,
    pub(crate) housekeeping_notify: Rc<Notify>,
    /// True during a call into the driver (the shard's I/O-free logic). A panic during such a call terminates the whole
    /// shard, instead of just closing one connection.
    pub(crate) is_inside_core: bool,
    pub(super) outputs: Outputs,
    /// Peer sockets with unsent messages, to be flushed at the end of a turn of the event loop. See
    /// [`rondo_driver::SendDelay`].
    listed: Vec<Rc<Socket>>,
    refused: Vec<ClientRequest>,
    /// Requests collected by [`Reactor::gather`], to be handled as one batch.
    gathered: Vec<ClientRequest>,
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
    pub(crate) device: SharedDevice,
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

    /// Runs `call` to handle an input within the current turn of the event loop, starting a new turn if none is in
    /// progress.
    pub(crate) fn turn<R>(&self, call: impl FnOnce(&mut Reactor) -> R) -> R {
        self.with(|shard| {
            shard.begin_turn();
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

/// The task that ends each turn (iteration) of the event loop and flushes its output. It is woken when a turn begins.
/// Tasks run in the order in which they were woken, so it runs after all tasks that had input at that moment.
pub(crate) async fn turn_loop(reactor: SharedReactor) {
    let notify = reactor.with(|reactor| Rc::clone(&reactor.turn_notify));
    loop {
        notify.wait().await;
        reactor.guarded(|reactor| {
            if reactor.is_in_turn {
                reactor.end_turn();
            }
        });
    }
}

impl Reactor {
    /// Builds the reactor. Must be called inside the shard's executor.
    pub(crate) fn assemble(
        parts: ReactorParts,
        driver: rondo_driver::Shard,
        store_thread: StoreThread,
        maintenance: Maintenance,
    ) -> SharedReactor {
        let mut clients = Clients::new(parts.index, parts.local.connections_max);
        *clients.node_facts() = parts.local.redis_facts();
        clients.set_keyspaces(&driver.view().keyspaces, parts.local.clock.instant());
        clients.set_layout(driver.view().ring.bits(), parts.local.shards);
        clients.set_users(driver.view(), parts.local.clock.instant());
        clients.set_slow_after(parts.local.tuning.slow_after);
        let device_reader = DeviceReader::new(&format!("read-{}", parts.index.0))
            .unwrap_or_else(|error| panic!("the shard cannot read from its disk: {error}"));
        SharedReactor(Rc::new(RefCell::new(Reactor {
            index: parts.index,
            peers: Peers::default(),
            now: parts.local.clock.now(),
            seconds: Seconds::default(),
            tuning: parts.local.tuning,
            local: parts.local,
            watch: Arc::clone(&parts.watches[usize::from(parts.index.0)]),
            watches: parts.watches,
            driver,
            store_thread,
            device_reader,
            device: parts.device,
            maintenance,
            mesh: parts.mesh,
            arrivals: Arrivals::default(),
            clients,
            client_sockets: ClientSockets::default(),
            counters: IoCounters::default(),
            ticks: Ticks::default(),
            wake_timer: WakeTimer::default(),
            is_in_turn: false,
            turn_notify: Rc::default(),
            received: 0,
            begun: 0,
            space: parts.space,
            cache_limit: parts.cache_limit,
            scripts: parts.scripts,
            catch_up: CatchUp::default(),
            losses: Losses::default(),
            load: Load::new(),
            log_times: parts.log_times,
            inspections: WaitingThreads::default(),
            standby_tasks: WaitingThreads::default(),
            changes: WaitingThreads::default(),
            calls: WaitingThreads::default(),
            tasks: parts.tasks,
            log_task: None,
            log_notify: Rc::default(),
            housekeeping_task: None,
            housekeeping_notify: Rc::default(),
            is_inside_core: false,
            outputs: Outputs::new(),
            listed: Vec::new(),
            refused: Vec::new(),
            gathered: Vec::new(),
        })))
    }

    /// Starts a turn of the event loop, unless one is in progress. Must be called before each input is handled.
    pub(crate) fn begin_turn(&mut self) {
        if !core::mem::replace(&mut self.is_in_turn, true) {
            self.now = self.local.clock.now();
            self.turn_notify.notify();
        }
        // Woken last, so that a tick delays no reply of this turn.
        self.ticks.rest.end();
    }

    /// Ends the current turn of the event loop early if the turn has accumulated too much input or output. Must be
    /// called after each input.
    ///
    /// A longer turn would not make batching more efficient, and would delay the replies to the clients served first.
    /// It could also overflow a peer's send buffer, in which case messages are dropped.
    pub(crate) fn end_turn_if_full(&mut self) {
        if TURN_BYTES_MAX <= self.received
            || TURN_REQUESTS_MAX <= self.begun
            || self.clients.has_much_to_send()
            || self.listed.iter().any(|socket| PEER_UNSENT_BYTES_MAX <= socket.unsent())
        {
            self.end_turn();
        }
    }

    /// Ends the current turn of the event loop, and sends all output that it has buffered.
    pub(crate) fn end_turn(&mut self) {
        self.is_in_turn = false;
        self.process_postponed();
        (self.received, self.begun) = (0, 0);
        self.drive(|driver, now, out| driver.end_turn(now, out));
        self.device_reader.submit();
        self.flush_mesh();
        if self.peers.send_delay.take_due(self.driver.store().has_pending()) {
            self.listed.drain(..).for_each(|socket| socket.flush());
        }
        self.flush_clients();
        self.wake_timer.set(self.driver.next_wake());
        if self.driver.wants_device(self.now) {
            self.device.try_with(|limiter, device_now| self.driver.share_device(self.now, limiter, device_now));
        }
        self.measure();
    }

    /// The shard of this node that owns a key.
    pub(crate) fn owner_of(&self, key: &ObjectKey) -> ShardIndex {
        self.driver.view().ring.bits().shard_at(key.token(), self.local.shards)
    }

    /// Runs `call` on the driver (the shard's I/O-free logic), and then performs the actions that the driver has
    /// requested.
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
            self.clients.answer_standby(origin, &reply, self.now.instant);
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

    /// Adds `socket` to the list of peer sockets that have messages to flush.
    pub(crate) fn list(&mut self, socket: &Rc<Socket>) {
        self.listed.push(Rc::clone(socket));
    }

    fn perform(&mut self, output: Output) {
        match output {
            Output::Reply { origin, reply, timings } => self.reply((origin, reply, timings)),
            Output::Changes { origin, outcome } => self.clients.answer_changes(origin, &outcome, self.now.instant),
            Output::KeyInspected { origin, outcome } => self.inspections.complete(origin.0, outcome),
            Output::Standby { origin, outcome } => match *outcome {
                StandbyOutcome::Pulled(outcome) if origin.1 != OF_THREAD => {
                    self.clients.answer_standby(origin, &StandbyReply::Pulled(outcome), self.now.instant);
                }
                outcome => self.standby_tasks.complete(origin.0, outcome),
            },
            Output::Link(action) => self.perform_link(action),
            Output::Log(LogTask::Housekeeping(task)) => {
                self.housekeeping_task = Some(task);
                self.housekeeping_notify.notify();
            }
            Output::Log(LogTask::Writer(task)) => {
                self.log_task = Some(task);
                self.log_notify.notify();
            }
            Output::Read { id, pages } => self.read_pages(id, pages),
            Output::Store(request) => self.ask_store(request),
            Output::Measure => self.maintenance.measure_files(&self.store_thread),
            // The send result can be ignored, because the topology thread runs as long as the node does.
            Output::Keep(durable_state) => drop(self.tasks.send(TopologyTask::Keep(durable_state))),
            Output::Adopt(topology) => drop(self.tasks.send(TopologyTask::Adopt(topology))),
            Output::Decided { id, outcome } => self.changes.complete(id, outcome),
            Output::Call { caller, kind, body } => self.hand_on_call(IncomingCall { caller, kind, body }),
            Output::CallEnded { id, outcome } => self.calls.complete(id, outcome),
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

    fn measure(&mut self) {
        let now = self.local.clock.instant();
        self.counters.long_turns += u64::from(now - self.now.instant > LONG_TURN);
        self.clients.measure(now);
    }
}
