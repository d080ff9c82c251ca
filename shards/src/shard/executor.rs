//! Starts the tasks of one shard's executor, and runs them until the shard stops.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::vec::IntoIter;

use flume::{Receiver, Sender};
use rondo_driver::{Introduction, ShardLog};
use rondo_protocol::causality::ActorId;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::topology::DurableState;
use rondo_protocol::view::ClusterView;
use rondo_storage::{FETCHED_TOGETHER_MAX, StoreAnswer, WalLimits};

use crate::limits::INBOX_BATCHES_A_TURN;
use crate::net::{Port, Source, accept_loop, dial_loop, read_loop};
use crate::node::boot::OpenShard;
use crate::runtime::{Listener, ThreadDisk, spawn_detached, yield_if_needed, yield_to_events};
use crate::shard::log_loop::{housekeeping_loop, log_loop};
use crate::shard::mesh::{Inbound, Inbox, MeshReply};
use crate::shard::reactor::{Reactor, ReactorParts, SharedReactor, turn_loop};
use crate::shard::tick::tick_loop;
use crate::shard::turn_meter::TurnWork;

/// Everything that an executor needs to start.
#[derive(Debug)]
pub(crate) struct ExecutorParts {
    pub(crate) reactor: ReactorParts,
    pub(crate) view: Arc<ClusterView>,
    /// The persisted state of the consensus protocol that decides the cluster topology. Only shard 0 gets it.
    pub(crate) durable_state: Option<DurableState>,
    pub(crate) actor: ActorId,
    pub(crate) directory: PathBuf,
    /// The file I/O handle that the write-ahead log uses for the shard's directory.
    pub(crate) disk: ThreadDisk,
    /// A handle on the same directory with another thread, for the manifest and for old and new segments.
    pub(crate) housekeeping_disk: ThreadDisk,
    pub(crate) open: OpenShard,
    pub(crate) inbox: Inbox,
    /// The node's listening sockets, which only shard 0 gets.
    pub(crate) listeners: Vec<(Port, TcpListener)>,
    /// Signals once that the shard is ready to serve. Dropped without a message if startup fails.
    pub(crate) ready: Sender<ShardIndex>,
}

/// Runs a shard until it receives the stop command. Returns true if all records appended to its log are durable.
pub(crate) async fn run_shard(parts: ExecutorParts) -> bool {
    let ExecutorParts { reactor: reactor_parts, open, inbox, listeners, ready, .. } = parts;
    let (index, local) = (reactor_parts.index, &reactor_parts.local);
    parts.disk.prepare_buffer();
    let log = ShardLog::resume(parts.disk, &open.recovered, WalLimits::default());
    let (log, housekeeper) = log.split(parts.housekeeping_disk);
    let mut driver = rondo_driver::Shard::new(rondo_driver::ShardParts {
        index,
        introduction: Introduction {
            cluster: local.cluster.as_str().into(),
            program: local.program,
            shards: local.shards,
            life: local.life,
            client_addr: Some(local.advertised.as_str().into()),
            addresses: local.addresses.clone(),
            admin: local.admin.clone(),
            redis_addr: local.redis_addr.clone(),
            key: Some(local.tls.key),
            has_cluster_key: local.proof.is_needed(),
            is_open: local.is_open,
        },
        actor: parts.actor,
        view: parts.view,
        durable_state: parts.durable_state,
        recovered: open.recovered,
        directory: parts.directory,
        repair: open.repair,
        now: local.clock.instant(),
    });
    if local.rewinds_clock && driver.rewind_clock(local.clock.now()) {
        tracing::warn!(shard = index.0, "the log has timestamps in the future; continuing at the wall clock's time");
    }
    let store_answers = open.store_thread.answers().clone();
    let reactor = Reactor::assemble(reactor_parts, driver, open.store_thread, open.maintenance);

    spawn_detached(tick_loop(reactor.clone()));
    spawn_detached(super::wake_timer::wake_loop(reactor.clone()));
    spawn_detached(housekeeping_loop(reactor.clone(), housekeeper));
    spawn_detached(answer_pump(reactor.clone(), store_answers));
    spawn_detached(super::device_reads::read_pump(reactor.clone()));
    spawn_detached(reply_pump(reactor.clone(), inbox.clone()));
    spawn_detached(work_pump(reactor.clone(), inbox));
    spawn_detached(dial_loop(reactor.clone()));
    spawn_detached(turn_loop(reactor.clone()));
    for (port, listener) in listeners {
        let listener = Listener::new(listener).unwrap_or_else(|error| panic!("cannot accept connections: {error}"));
        spawn_detached(accept_loop(reactor.clone(), port, listener));
    }
    reactor.turn(TurnWork::Report, Reactor::report);
    // Ignore a failed send: it means that startup has given up waiting for the shards, and is stopping the node.
    let _ = ready.send(index);
    // Drop the sender here, so that the channel can close. Otherwise startup would keep waiting for a shard that has
    // failed.
    drop(ready);

    let is_durable = log_loop(reactor.clone(), log).await;
    close_sockets(&reactor);
    is_durable
}

/// The task that passes the store thread's results to the shard. It runs until the store thread ends.
async fn answer_pump(reactor: SharedReactor, answers: Receiver<StoreAnswer>) {
    while let Ok(answer) = answers.recv_async().await {
        let work = TurnWork::of_store(&answer);
        reactor.turn(work, |reactor| reactor.drive(|driver, now, out| driver.store_answered(now, answer, out)));
        // A page is as much work as a turn should have.
        if matches!(work, TurnWork::Scan | TurnWork::Fill) { yield_to_events().await } else { yield_if_needed().await }
    }
}

async fn work_pump(reactor: SharedReactor, inbox: Inbox) {
    while let Ok(first) = inbox.work.recv_async().await {
        let more = inbox.work.try_iter().take(INBOX_BATCHES_A_TURN - 1);
        let arrived = reactor.turn(TurnWork::Mesh, |reactor| {
            core::iter::once(first).chain(more).filter_map(|inbound| reactor.take_inbound(inbound)).collect::<Vec<_>>()
        });
        arrived.into_iter().for_each(|source| spawn_detached(read_loop(reactor.clone(), source)));
        yield_if_needed().await;
    }
}

async fn reply_pump(reactor: SharedReactor, inbox: Inbox) {
    while let Ok(first) = inbox.replies.recv_async().await {
        let more = inbox.replies.try_iter().take(INBOX_BATCHES_A_TURN - 1);
        for batch in core::iter::once(first).chain(more) {
            let mut replies = batch.into_iter();
            while replies.len() != 0 {
                reactor.turn(TurnWork::Mesh, |reactor| reactor.take_replies(&mut replies));
                yield_if_needed().await;
            }
        }
    }
}

/// Publishes the shard's final status report and closes all its sockets. Called when a stopping shard has finished
/// writing its log.
fn close_sockets(reactor: &SharedReactor) {
    reactor.turn(TurnWork::Connections, |reactor| {
        reactor.report();
        reactor.end_turn();
        reactor.arrivals.close_all();
        reactor.client_sockets.close_all();
        reactor.peers.close_all();
    });
}

impl Reactor {
    /// Passes the next few `replies` from another shard to their client connections, after prefetching their data into
    /// the CPU cache. Stops early if much output is already waiting to be sent to clients.
    fn take_replies(&mut self, replies: &mut IntoIter<MeshReply>) {
        for (origin, reply, _) in replies.as_slice().iter().take(FETCHED_TOGETHER_MAX) {
            self.clients.prefetch_remote_call(*origin, reply);
        }
        for answer in replies.take(FETCHED_TOGETHER_MAX) {
            self.reply(answer);
            if self.clients.has_much_to_send() {
                return;
            }
        }
    }

    /// Handles a message from another shard or thread. If the message hands over a connection, returns the `Source` for
    /// which the caller must spawn a read task.
    fn take_inbound(&mut self, inbound: Inbound) -> Option<Source> {
        match inbound {
            Inbound::Requests(requests) => {
                requests.into_iter().for_each(|request| self.gather(request));
                self.admit_gathered();
            }
            Inbound::Connection(connection) => return self.accept_handed(*connection),
            Inbound::Task(task) => {
                self.turn_meter.note(TurnWork::Command);
                task.run(self);
            }
        }
        None
    }
}
